# promtool test rules callsign.locks.test.yaml
rule_files: [callsign.rules.yaml]
evaluation_interval: 30s
tests:
  # Three hosts are restarted in the worst order. The lock is free for a moment, and the last host
  # needs four minutes to return.
  - interval: 30s
    input_series:
      - {series: 'up{job="callsign", instance="a"}', values: '1x120'}
      - series: &held 'callsign_lock_held{job="callsign-locks", instance="a", env_id="1", lock="mailer"}'
        values: '1 1 0 0 1+0x20'
      - series: &holder 'callsign_lock_holder{job="callsign-locks", instance="a", env_id="1", lock="mailer"}'
        values: '3 3 stale _ 6 9 12+0x18'
      - series: &standbys 'callsign_lock_standbys{job="callsign-locks", instance="a", env_id="1", lock="mailer"}'
        values: '2 2 0+0x8 2+0x13'
    promql_expr_test:
      - {eval_time: 12m, expr: 'count_over_time(ALERTS{alertstate="firing"}[12m])', exp_samples: []}

  # A move hangs in the stop, and then in the start. Another service starts within 14 minutes.
  - interval: 1m
    input_series:
      - series: 'callsign_lock_condition{job="callsign-locks", env_id="1", lock="mailer", condition="stopping"}'
        values: '1+0x9 stale'
      - series: 'callsign_lock_condition{job="callsign-locks", env_id="1", lock="mailer", condition="starting"}'
        values: '_x10 1+0x9 stale'
      - series: 'callsign_lock_condition{job="callsign-locks", env_id="1", lock="search", condition="starting"}'
        values: '1+0x13 stale'
      - series: 'callsign_lock_condition{job="callsign-locks", env_id="1", lock="search", condition="running"}'
        values: '_x14 1+0x9'
    alert_rule_test:
      - {eval_time: 14m, alertname: CallsignLockStuck, exp_alerts: []}
      - eval_time: 15m
        alertname: CallsignLockStuck
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign-locks, env_id: '1', lock: mailer}
            exp_annotations:
              summary: The holder of the lock mailer has been starting or stopping for 15 minutes.
              action: >-
                Run "callsign ps" with its name, and read the log of the host that it shows.
                See docs/operations/alerts.md#callsignlockstuck
      - {eval_time: 20m, alertname: CallsignLockStuck, exp_alerts: []}

  # All candidates are gone, and return after ten minutes.
  - interval: 1m
    input_series:
      - {series: *held, values: '0+0x9 1'}
      - {series: *standbys, values: '0+0x9 1'}
    alert_rule_test:
      - eval_time: 1m
        alertname: CallsignLockNoHolder
        exp_alerts:
          - exp_labels: &mailer {severity: page, job: callsign-locks, env_id: '1', lock: mailer}
            exp_annotations:
              summary: No process holds the lock mailer, so its service runs nowhere.
              action: >-
                Read the logs of its hosts, and start it. "callsign get" shows what delays a grant.
                See docs/operations/alerts.md#callsignlocknoholder
      - eval_time: 5m
        alertname: CallsignLockNoStandby
        exp_alerts:
          - exp_labels: *mailer
            exp_annotations:
              summary: No connected process waits for the lock mailer.
              action: >-
                Start the service on another host, or repair that host's connection to the cluster.
                A standby on a drained host does not count.
                See docs/operations/alerts.md#callsignlocknostandby
      - {eval_time: 10m, alertname: CallsignLockNoHolder, exp_alerts: []}
      - {eval_time: 10m, alertname: CallsignLockNoStandby, exp_alerts: []}

  # The service is paused and shut down for ten minutes. It is resumed, but not started again.
  - interval: 1m
    input_series:
      - {series: 'up{job="callsign", instance="a"}', values: '1x120'}
      - {series: *held, values: '0+0x15'}
      - {series: *standbys, values: '0+0x15'}
      - series: 'callsign_lock_paused{job="callsign-locks", instance="a", env_id="1", lock="mailer"}'
        values: '1+0x9 0+0x5'
      - series: 'callsign_lock_paused{job="callsign-locks", instance="a", env_id="2", lock="mailer"}'
        values: '1+0x15'
    promql_expr_test:
      - {eval_time: 9m, expr: 'count_over_time(ALERTS[9m])', exp_samples: []}
      - {eval_time: 15m, expr: 'count(ALERTS{alertstate="firing"})', exp_samples: [{value: 2}]}

  # Each holder fails its check after half a minute, and the lock is then free for as long.
  - interval: 30s
    input_series:
      - {series: *holder, values: '1 stale 2 stale 3 stale 4 stale 5 stale 6 stale 7+0x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: CallsignLockUnstable, exp_alerts: []}
      - eval_time: 6m
        alertname: CallsignLockUnstable
        exp_alerts: &unstable
          - exp_labels: *mailer
            exp_annotations:
              summary: The holder of the lock mailer keeps changing.
              action: >-
                Run "callsign history" with its name, and read the logs of the hosts that it shows.
                See docs/operations/alerts.md#callsignlockunstable
      - {eval_time: 16m, alertname: CallsignLockUnstable, exp_alerts: []}

  # A rolling reboot moves the service eight times. Then each holder fails.
  - interval: 30s
    input_series:
      - {series: *holder, values: '1+1x14'}
      - series: 'callsign_lock_moved{job="callsign-locks", instance="a", env_id="1", lock="mailer"}'
        values: '0+1x8 8+0x5'
    alert_rule_test:
      - {eval_time: 6m30s, alertname: CallsignLockUnstable, exp_alerts: []}
      - {eval_time: 7m, alertname: CallsignLockUnstable, exp_alerts: *unstable}

  # One process without a lock keeps having the name for half a minute, and losing it for as long.
  - interval: 30s
    input_series:
      - {series: *holder, values: '1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1'}
      - {series: *held, values: '1 0 1 0 1 0 1 0 1 0 1 0 1'}
    alert_rule_test:
      - {eval_time: 5m, alertname: CallsignLockUnstable, exp_alerts: []}
      - {eval_time: 6m, alertname: CallsignLockUnstable, exp_alerts: *unstable}

  # Replica b fails, and ten minutes later the cluster does.
  - interval: 1m
    input_series:
      - {series: *held, values: '1+0x9 stale'}
      - {series: 'up{job="callsign-locks", instance="a"}', values: '1+0x9 0+0x10'}
      - {series: 'up{job="callsign-locks", instance="b"}', values: '0+0x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: CallsignLocksUnknown, exp_alerts: []}
      - {eval_time: 15m, alertname: CallsignLockNoHolder, exp_alerts: []}
      - eval_time: 15m
        alertname: CallsignLocksUnknown
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign-locks}
            exp_annotations:
              summary: No replica reports the locks of callsign-locks, so their services are not watched.
              action: >-
                If the cluster works, read the error of this job on the page of targets in Prometheus.
                See docs/operations/alerts.md#callsignlocksunknown
