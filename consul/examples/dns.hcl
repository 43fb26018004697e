# DNS for services, on 127.0.0.1:8600: consul-template -config dns.hcl

# Accept old results, and retry without a limit. With the defaults, consul-template cannot start
# during an outage, and a long one makes it exit together with dnsmasq.
max_stale = "87600h"
consul {
  retry {
    attempts    = 0
    max_backoff = "2s"
  }
}

kill_signal = "SIGTERM"

template {
  source      = "dnsmasq.conf.tpl"
  destination = "dnsmasq.conf"

  # Changes that are close together cause only one restart.
  wait {
    min = "500ms"
    max = "2s"
  }
}

# dnsmasq reads its configuration only when it starts, so each change restarts it.
exec {
  command     = ["dnsmasq", "--keep-in-foreground", "--conf-file=dnsmasq.conf"]
  kill_signal = "SIGTERM"
}
