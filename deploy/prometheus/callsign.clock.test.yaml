# promtool test rules callsign.clock.test.yaml
rule_files: [callsign.rules.yaml]
evaluation_interval: 1m
tests:
  # The clock of c is a minute ahead. The others see that too, but only c is named.
  - interval: 1m
    input_series:
      - series: 'callsign_peer_clock_offset_seconds{job="callsign", instance="a", peer="2"}'
        values: '0.02+0x10'
      - series: 'callsign_peer_clock_offset_seconds{job="callsign", instance="a", peer="3"}'
        values: '60+0x10'
      - series: 'callsign_peer_clock_offset_seconds{job="callsign", instance="b", peer="1"}'
        values: '-0.02+0x10'
      - series: 'callsign_peer_clock_offset_seconds{job="callsign", instance="b", peer="3"}'
        values: '60+0x10'
      - series: 'callsign_peer_clock_offset_seconds{job="callsign", instance="c", peer="1"}'
        values: '-60+0x10'
      - series: 'callsign_peer_clock_offset_seconds{job="callsign", instance="c", peer="2"}'
        values: '-60+0x10'
    alert_rule_test:
      - {eval_time: 4m, alertname: CallsignClockDiffers, exp_alerts: []}
      - eval_time: 6m
        alertname: CallsignClockDiffers
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: c}
            exp_annotations:
              summary: The clock of c differs from those of the other replicas by more than 5 s.
              action: >-
                Synchronize the clock of this host. "callsign doctor" shows the difference.
                See docs/operations/alerts.md#callsignclockdiffers
