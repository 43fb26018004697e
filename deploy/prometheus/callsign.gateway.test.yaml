# promtool test rules callsign.gateway.test.yaml
# In each test, the gateway is healthy for 20 minutes.
rule_files: [callsign.gateway.rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="callsign-gateway", instance="a"}'
        values: '1x20 0x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayDown, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayDown
        exp_alerts:
          - exp_labels: {severity: page, job: callsign-gateway, instance: a}
            exp_annotations:
              summary: Gateway a does not respond.
              action: Read its log, and start it. If it runs, check the secret and the CA of the scrape.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_fault{job="callsign-gateway", instance="a", fault="cluster_lost"}'
        values: '0x20 1x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayClusterLost, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayClusterLost
        exp_alerts:
          - exp_labels: {severity: page, job: callsign-gateway, instance: a, fault: cluster_lost}
            exp_annotations:
              summary: Gateway a reaches no majority of the replicas.
              action: Run "callsign doctor" on its host, with its endpoints, CA and token.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_fault{job="callsign-gateway", instance="a", fault="token_refused"}'
        values: '0x20 1x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayTokenRefused, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayTokenRefused
        exp_alerts:
          - exp_labels: {severity: page, job: callsign-gateway, instance: a, fault: token_refused}
            exp_annotations:
              summary: Gateway a has a token that the cluster refuses.
              action: Put a valid token with write and own-leases into its token file. With systemd, also restart it.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_fault{job="callsign-gateway", instance="a", fault="quota_full"}'
        values: '0x20 1x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayQuotaFull, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayQuotaFull
        exp_alerts:
          - exp_labels: {severity: page, job: callsign-gateway, instance: a, fault: quota_full}
            exp_annotations:
              summary: Gateway a cannot write, because a quota is full.
              action: Its log names the quota. Remove keys or sessions, or raise the quota of the replicas.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_fault{job="callsign-gateway", instance="a", fault="node_name_shared"}'
        values: '0x20 1x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayNameShared, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayNameShared
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign-gateway, instance: a, fault: node_name_shared}
            exp_annotations:
              summary: Gateway a shares its node name with another gateway.
              action: Give each gateway its own --node-name.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_fault{job="callsign-gateway", instance="a", fault="publishing_failed"}'
        values: '0x20 1x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayNotPublishing, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayNotPublishing
        exp_alerts:
          - exp_labels: {severity: page, job: callsign-gateway, instance: a, fault: publishing_failed}
            exp_annotations:
              summary: Gateway a cannot publish its services.
              action: Remove the cause that publishing_failed names in its log. It retries by itself.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_fault{job="callsign-gateway", instance="a", fault="reload_failed"}'
        values: '0x20 1x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayFileUnusable, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayFileUnusable
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign-gateway, instance: a, fault: reload_failed}
            exp_annotations:
              summary: Gateway a cannot use one of its files.
              action: Its log names the file. Correct a secret or certificate and send SIGHUP, or free space for the services file.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_requests_total{job="callsign-gateway", instance="a", code="200"}'
        values: '0+100x40'
      - series: 'callsign_gateway_requests_total{job="callsign-gateway", instance="a", code="500"}'
        values: '0+1x20 40+20x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayRequestsFail, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayRequestsFail
        exp_alerts:
          - exp_labels: {severity: page, job: callsign-gateway, instance: a}
            exp_annotations:
              summary: Gateway a fails more than 5% of its requests.
              action: Read its log, and the responses that its programs get. After 429, spread them over more gateways.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_connections{job="callsign-gateway", instance="a"}'
        values: '2000x20 3072x20'
      - series: 'callsign_gateway_connections_max{job="callsign-gateway", instance="a"}'
        values: '4096x40'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayConnectionsHigh, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayConnectionsHigh
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign-gateway, instance: a}
            exp_annotations:
              summary: Gateway a uses more than 70% of its connections.
              action: Find the program that opens them with "ss -tnp", and let the gateway open 9,216 files.
  - interval: 1m
    input_series:
      - series: 'callsign_gateway_certificate_expiry_seconds{job="callsign-gateway", instance="a"}'
        values: '0x20 1000000x20'
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignGatewayCertificateExpires, exp_alerts: []}
      - eval_time: 30m
        alertname: CallsignGatewayCertificateExpires
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign-gateway, instance: a}
            exp_annotations:
              summary: Gateway a has a certificate that expires within 14 days.
              action: Replace the files of --http-cert and --http-key, and send SIGHUP.
