# Written by consul-template from dnsmasq.conf.tpl.
listen-address=127.0.0.1
port=8600
bind-interfaces
local=/consul/
no-hosts
no-resolv
pid-file=
log-facility=-

{{- /*
Any client can register any text, and dnsmasq has options that run programs. So a name, tag or
address is written only if all of it matches a pattern. In Go, $ does not match before a newline.
A label of DNS has up to 63 characters, of which SRV records need one for their underscore.
*/}}
{{- $label := `^[A-Za-z0-9][A-Za-z0-9_-]{0,61}$`}}
{{- $byte := `(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])`}}
{{- $ipv4 := `^B\.B\.B\.B$` | replaceAll "B" $byte}}

{{- /* An IPv6 address has eight groups, or fewer and one "::". */}}
{{- $group := `[0-9A-Fa-f]{1,4}`}}
{{- $full := `^G(:G){7}$` | replaceAll "G" $group}}
{{- $short := `^(G(:G)*)?::(G(:G)*)?$` | replaceAll "G" $group}}
{{- $eightGroups := `G(:+G){7}` | replaceAll "G" $group}}

{{- range services}}
  {{- if not (regexMatch $label .Name)}}{{continue}}{{end}}
  {{- $name := toLower .Name}}

  {{- range service (print .Name "|passing,warning")}}
    {{- $ip := .Address}}
    {{- $isShort := and (regexMatch $short $ip) (not (regexMatch $eightGroups $ip))}}
    {{- if not (or (regexMatch $ipv4 $ip) (regexMatch $full $ip) $isShort)}}{{continue}}{{end}}
    {{- if or (lt .Port 0) (gt .Port 65535)}}{{continue}}{{end}}
    {{- $host := print (md5sum $ip) ".addr.consul"}}
    {{- $target := printf "%s,%d,1,1" $host .Port}}
host-record={{$host}},{{$ip}}
host-record={{$name}}.service.consul,{{$ip}}
srv-host={{$name}}.service.consul,{{$target}}
srv-host=_{{$name}}._tcp.service.consul,{{$target}}

    {{- range .Tags}}
      {{- if not (regexMatch $label .)}}{{continue}}{{end}}
      {{- $tag := toLower .}}
host-record={{$tag}}.{{$name}}.service.consul,{{$ip}}
srv-host={{$tag}}.{{$name}}.service.consul,{{$target}}
      {{- if ne $tag "tcp"}}
srv-host=_{{$name}}._{{$tag}}.service.consul,{{$target}}
      {{- end}}
    {{- end}}
  {{- end}}
{{- end}}
