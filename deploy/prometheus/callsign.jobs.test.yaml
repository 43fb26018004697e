# promtool test rules callsign.jobs.test.yaml
rule_files: [callsign.rules.yaml]
evaluation_interval: 1m
tests:
  # A job's lock changes hands often, is then free, and never has a standby. A service has crashed
  # once, and never ends with a success.
  - interval: 1m
    input_series:
      - {series: 'up{job="callsign", instance="a"}', values: '1x120'}
      - series: 'callsign_lock_held{lock="report", runs_every="hour"}'
        values: '1 0 1 0 1 0 1 0 1 0 1 0+0x9'
      - {series: 'callsign_lock_holder{lock="report", runs_every="hour"}', values: '1+1x10'}
      - {series: 'callsign_lock_standbys{lock="report", runs_every="hour"}', values: '0+0x20'}
      - {series: 'callsign_lock_last_success_timestamp_seconds{lock="mailer"}', values: '0+0x120'}
      - {series: 'callsign_lock_last_failure_timestamp_seconds{lock="mailer"}', values: '1+0x120'}
    promql_expr_test:
      - {eval_time: 2h, expr: 'count_over_time(ALERTS[2h])', exp_samples: []}

  # The first run fails, and the second one succeeds. Replica b reports that later.
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_failure_timestamp_seconds{instance="a", lock="report", runs_every="day"}'
        values: '0 60 60'
      - series: 'callsign_lock_last_success_timestamp_seconds{instance="a", lock="report", runs_every="day"}'
        values: '0 0 120'
      - series: 'callsign_lock_last_success_timestamp_seconds{instance="b", lock="report", runs_every="day"}'
        values: '0 0 0'
    alert_rule_test:
      - {eval_time: 0m, alertname: CallsignJobFailed, exp_alerts: []}
      - eval_time: 1m
        alertname: CallsignJobFailed
        exp_alerts:
          - exp_labels: &report {severity: ticket, lock: report}
            exp_annotations:
              summary: The scheduled job report has failed, and has not succeeded since.
              action: >-
                Run "callsign history" with its name, which shows the host and the reason.
                See docs/operations/alerts.md#callsignjobfailed
      - {eval_time: 2m, alertname: CallsignJobFailed, exp_alerts: []}

  # The clock of these tests begins at 0. Each job reaches its limit then, and succeeds two minutes later.
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="hour"}'
        values: '-5400 -5400 120'
    alert_rule_test: &overdue
      - {eval_time: 0m, alertname: CallsignJobOverdue, exp_alerts: []}
      - eval_time: 1m
        alertname: CallsignJobOverdue
        exp_alerts:
          - exp_labels: *report
            exp_annotations:
              summary: The scheduled job report has not succeeded in time.
              action: >-
                Run "callsign history" with its name. If it has not started, check cron on its hosts.
                See docs/operations/alerts.md#callsignjoboverdue
      - {eval_time: 2m, alertname: CallsignJobOverdue, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="day"}'
        values: '-93600 -93600 120'
    alert_rule_test: *overdue
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="week"}'
        values: '-691200 -691200 120'
    alert_rule_test: *overdue
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="month"}'
        values: '-2764800 -2764800 120'
    alert_rule_test: *overdue
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="misspelt"}'
        values: '-5400 -5400 120'
    alert_rule_test: *overdue

  # A job that has missed its time is overdue only while it is not paused.
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="hour"}'
        values: '-9000+0x2'
      - {series: 'callsign_lock_paused{lock="report", runs_every="hour"}', values: '1 0 1'}
    alert_rule_test: *overdue

  # A success is 15 minutes ahead, which is tolerated. The next is 30 days ahead, and the third is right.
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="day"}'
        values: '900 2592000 120'
      - {series: 'callsign_lock_last_success_timestamp_seconds{lock="mailer"}', values: '2592000+0x2'}
    alert_rule_test: *overdue
  - interval: 1m
    input_series:
      - series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="day"}'
        values: '2592000+0x2'
      - {series: 'callsign_lock_paused{lock="report", runs_every="day"}', values: '1 0 1'}
    alert_rule_test: *overdue

  # A job succeeds right after a failure, and stays in its hold without a standby.
  - interval: 1m
    input_series:
      - {series: 'up{job="callsign", instance="a"}', values: '1x120'}
      - {series: 'callsign_lock_held{lock="report", runs_every="day"}', values: '1+0x120'}
      - {series: 'callsign_lock_standbys{lock="report", runs_every="day"}', values: '0+0x120'}
      - {series: 'callsign_lock_last_failure_timestamp_seconds{lock="report", runs_every="day"}', values: '1+0x120'}
      - {series: 'callsign_lock_last_success_timestamp_seconds{lock="report", runs_every="day"}', values: '2+0x120'}
    promql_expr_test:
      - {eval_time: 2h, expr: 'count_over_time(ALERTS[2h])', exp_samples: []}
