# Alerts for `callsign gateway`. They expect the gateways under the job "callsign-gateway";
# docs/consul/operations.md has the scrape configuration.
#
# page: requests fail now.
# ticket: an operator should look at it within a day.
groups:
  - name: callsign-gateway
    rules:
      - alert: CallsignGatewayDown
        expr: up{job="callsign-gateway"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Gateway {{ $labels.instance }} does not respond.
          action: Read its log, and start it. If it runs, check the secret and the CA of the scrape.
      - alert: CallsignGatewayClusterLost
        expr: callsign_gateway_fault{fault="cluster_lost"} == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: Gateway {{ $labels.instance }} reaches no majority of the replicas.
          action: Run "callsign doctor" on its host, with its endpoints, CA and token.
      - alert: CallsignGatewayTokenRefused
        expr: callsign_gateway_fault{fault=~"token_refused|token_insufficient"} == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: Gateway {{ $labels.instance }} has a token that the cluster refuses.
          action: Put a valid token with write and own-leases into its token file. With systemd, also restart it.
      - alert: CallsignGatewayQuotaFull
        expr: callsign_gateway_fault{fault="quota_full"} == 1
        labels: {severity: page}
        annotations:
          summary: Gateway {{ $labels.instance }} cannot write, because a quota is full.
          action: Its log names the quota. Remove keys or sessions, or raise the quota of the replicas.
      - alert: CallsignGatewayNameShared
        expr: callsign_gateway_fault{fault="node_name_shared"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: Gateway {{ $labels.instance }} shares its node name with another gateway.
          action: Give each gateway its own --node-name.
      - alert: CallsignGatewayNotPublishing
        expr: callsign_gateway_fault{fault="publishing_failed"} == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: Gateway {{ $labels.instance }} cannot publish its services.
          action: Remove the cause that publishing_failed names in its log. It retries by itself.
      - alert: CallsignGatewayFileUnusable
        expr: callsign_gateway_fault{fault=~"reload_failed|services_file_failed"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Gateway {{ $labels.instance }} cannot use one of its files.
          action: Its log names the file. Correct a secret or certificate and send SIGHUP, or free space for the services file.
      - alert: CallsignGatewayRequestsFail
        expr: >-
          sum without (code) (rate(callsign_gateway_requests_total{code=~"429|500"}[5m]))
          / sum without (code) (rate(callsign_gateway_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Gateway {{ $labels.instance }} fails more than 5% of its requests.
          action: Read its log, and the responses that its programs get. After 429, spread them over more gateways.
      - alert: CallsignGatewayConnectionsHigh
        expr: callsign_gateway_connections / callsign_gateway_connections_max > 0.7
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Gateway {{ $labels.instance }} uses more than 70% of its connections.
          action: Find the program that opens them with "ss -tnp", and let the gateway open 9,216 files.
      - alert: CallsignGatewayCertificateExpires
        expr: (callsign_gateway_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: Gateway {{ $labels.instance }} has a certificate that expires within 14 days.
          action: Replace the files of --http-cert and --http-key, and send SIGHUP.
