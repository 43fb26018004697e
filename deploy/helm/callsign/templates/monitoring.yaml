{{- $name := include "callsign.name" . }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "monitoring") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "callsign.selector" (list . "peers") | nindent 6 }}
  endpoints:
    {{- /* The first one, without names, has the metrics of the replicas. */}}
    {{- range $index, $locks := prepend (.Values.monitoring.locks | default list) dict }}
    - port: http
      scheme: https
      interval: {{ $.Values.monitoring.interval }}
      {{- $label := $job }}
      {{- if $locks.names }}
      {{- $label = printf "callsign-locks-%d/%s" $index $job }}
      path: /metrics/locks
      params:
        env_id: [{{ $locks.env | default "1" | quote }}]
        name: {{ toJson $locks.names }}
      {{- end }}
      authorization:
        credentials: {name: {{ $name }}-metrics, key: token}
      tlsConfig:
        serverName: {{ $name }}
        ca:
          secret: {name: {{ $name }}-metrics, key: ca.crt}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $label }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- with $locks.runsEvery }}
        - {action: replace, targetLabel: runs_every, replacement: {{ . }}}
        {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- $rules := .Files.Get "files/callsign.rules.yaml" }}
{{- $rules = $rules | replace "callsign-locks.*" (printf "callsign-locks-[0-9]+/%s" $job) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "monitoring") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $rules | replace "job=\"callsign\"" (printf "job=%q" $job) | fromYaml | toYaml | nindent 2 }}
{{- end }}
