# What takes days is looked at every ten minutes here, not every ten seconds.
rule_files: [callsign.rules.yaml]
evaluation_interval: 10m

tests:
  - name: the newest backup counts, whichever replica it was taken through
    interval: 1h
    input_series:
      - {series: 'callsign_backup_timestamp_seconds{job="callsign", instance="a"}', values: '0x1 3600x3 0x60'}
      - {series: 'callsign_backup_timestamp_seconds{job="callsign", instance="b"}', values: '0x70'}
      - {series: 'callsign_backup_timestamp_seconds{job="never", instance="c"}', values: '0x70'}
    alert_rule_test:
      - {eval_time: 48h, alertname: CallsignBackupOld, exp_alerts: []}
      - eval_time: 50h
        alertname: CallsignBackupOld
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The last backup of callsign was taken 2d 1h 0m 0s ago.
              action: >-
                Run "callsign snapshot save" now, and find out why the scheduled backup fails.
                See docs/operations/alerts.md#callsignbackupold
