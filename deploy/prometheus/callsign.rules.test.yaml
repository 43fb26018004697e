# promtool test rules *.test.yaml
rule_files: [callsign.rules.yaml]
evaluation_interval: 10s

tests:
  - name: no leader anywhere pages, and nothing else does
    interval: 10s
    input_series:
      - {series: 'callsign_has_leader{job="callsign", instance="a"}', values: '1x5 0x20'}
      - {series: 'callsign_has_leader{job="callsign", instance="b"}', values: '1x5 0x20'}
    alert_rule_test:
      - {eval_time: 50s, alertname: CallsignNoLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: CallsignNoLeader
        exp_alerts:
          - exp_labels: {severity: page, job: callsign}
            exp_annotations:
              summary: No replica of callsign knows a leader; writes and linearizable reads are refused.
              action: >-
                A majority of the replicas has to be up and to reach each other. See which are
                down with "callsign status" against each, and docs/operations/troubleshooting.md.
      - {eval_time: 3m, alertname: CallsignReplicaWithoutLeader, exp_alerts: []}

  - name: one replica is stale, and has missed a reload
    interval: 10s
    input_series:
      - {series: 'callsign_has_leader{job="callsign", instance="a"}', values: '1x60'}
      - {series: 'callsign_is_stale{job="callsign", instance="a"}', values: '0x5 1x55'}
      - {series: 'callsign_http_reload_failed{job="callsign", instance="a"}', values: '0x5 1x55'}
      - {series: 'callsign_tokens_digest{job="callsign", instance="a"}', values: '7x60'}
      - {series: 'callsign_tokens_digest{job="callsign", instance="b"}', values: '7x5 9x55'}
    alert_rule_test:
      - {eval_time: 50s, alertname: CallsignReplicaStale, exp_alerts: []}
      - {eval_time: 5m, alertname: CallsignTokensDiffer, exp_alerts: []}
      - eval_time: 3m
        alertname: CallsignReplicaStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a has a leader, but is not up to date.
              action: Check its disk and its link to the leader.
      - eval_time: 8m
        alertname: CallsignReloadFailed
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a still uses old certificates or tokens.
              action: Correct the file that its log names.
      - eval_time: 8m
        alertname: CallsignTokensDiffer
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The replicas of callsign accept different tokens.
              action: Copy the right file to all replicas.

  - name: one replica cut off is a ticket
    interval: 10s
    input_series:
      - {series: 'callsign_has_leader{job="callsign", instance="a"}', values: '1x30'}
      - {series: 'callsign_has_leader{job="callsign", instance="b"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 3m, alertname: CallsignNoLeader, exp_alerts: []}
      - {eval_time: 50s, alertname: CallsignReplicaWithoutLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: CallsignReplicaWithoutLeader
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: b}
            exp_annotations:
              summary: Replica b knows no leader, but others do.
              action: It has no connection to the others, or lost its data and is catching up. "callsign status" with its address shows the reason.

  - name: a replica that is down, and its missing links
    interval: 10s
    input_series:
      - {series: 'up{job="callsign", instance="a"}', values: '1x40'}
      - {series: 'up{job="callsign", instance="b"}', values: '1x40'}
      - {series: 'up{job="callsign", instance="c"}', values: '0x40'}
      - {series: 'callsign_peers_connected{job="callsign", instance="a"}', values: '1x40'}
      - {series: 'callsign_peers_connected{job="callsign", instance="b"}', values: '2x40'}
    alert_rule_test:
      - eval_time: 2m
        alertname: CallsignReplicaDown
        exp_alerts:
          - exp_labels: {severity: page, job: callsign, instance: c}
            exp_annotations:
              summary: Replica c does not answer.
              action: Look at its log and its exit status. With three replicas, the service stops after one more fault.
      - eval_time: 3m
        alertname: CallsignPeersMissing
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a has links to only 1 other replicas.
              action: Check the peer port between the replicas, and their certificates.

  - name: a leader that changes all the time, and one failover that does not alert
    interval: 10s
    input_series:
      - {series: 'callsign_leader_changes_total{job="callsign", instance="a"}', values: '0+1x60'}
      - {series: 'callsign_leader_changes_total{job="callsign", instance="b"}', values: '1x20 2x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: CallsignLeaderChanges
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a saw 60 changes of leader within 10 minutes.
              action: >-
                The election timeout is too short for the network, the disks or the load between the
                replicas: look at callsign_loop_stall_max_seconds and the round trip.

  - name: a replica that falls behind
    interval: 10s
    input_series:
      - {series: 'callsign_applied_index{job="callsign", instance="a"}', values: '0+1000x60'}
      - {series: 'callsign_applied_index{job="callsign", instance="b"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: CallsignReplicaBehind
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: b}
            exp_annotations:
              summary: Replica b is 30000 log entries behind.
              action: Its disk or its network is too slow for the load. Only stale reads are still fast there.

  - name: unknown outcomes alert when they continue, not when a leader died
    interval: 1m
    input_series:
      - {series: 'callsign_outcomes_unknown_total{job="callsign", instance="a"}', values: '0+1x30'}
      - {series: 'callsign_outcomes_unknown_total{job="callsign", instance="b"}', values: '0x5 7x25'}
    alert_rule_test:
      - eval_time: 20m
        alertname: CallsignOutcomesUnknown
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a keeps returning 504 outcome_unknown.
              action: This is normal for a moment after a leader died, but not for ten minutes. Check its network links and its disk.

  - name: overload, errors, slow writes and stalls
    interval: 1m
    input_series:
      - {series: 'callsign_refused_overloaded_total{job="callsign", instance="a"}', values: '0+5x30'}
      - {series: 'callsign_http_requests_total{job="callsign", instance="a", status="2xx"}', values: '0+900x30'}
      - {series: 'callsign_http_requests_total{job="callsign", instance="a", status="5xx"}', values: '0+100x30'}
      - {series: 'callsign_http_request_duration_seconds_bucket{job="callsign", instance="a", kind="write", le="0.1"}', values: '0+0x30'}
      - {series: 'callsign_http_request_duration_seconds_bucket{job="callsign", instance="a", kind="write", le="0.2"}', values: '0+60x30'}
      - {series: 'callsign_http_request_duration_seconds_bucket{job="callsign", instance="a", kind="write", le="+Inf"}', values: '0+60x30'}
      - {series: 'callsign_loop_stall_max_seconds{job="callsign", instance="a"}', values: '0.002x10 0.25x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: CallsignRefusesWork
        exp_alerts:
          - exp_labels: {severity: page, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a refuses requests, because too many are waiting.
              action: Find the client that sends most requests, or use faster disks and CPUs.
      - eval_time: 15m
        alertname: CallsignServerErrors
        exp_alerts:
          - exp_labels: {severity: page, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a answers 10% of its requests with 5xx.
              action: '"callsign status" with its address shows whether it knows a leader. Its log has other reasons.'
      - eval_time: 20m
        alertname: CallsignWritesSlow
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The slowest 1% of the writes at a take 199ms.
              action: The disk (synced writes) or the network between the replicas has become slow.
      - eval_time: 12m
        alertname: CallsignStalls
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The core thread of a was blocked for 250ms.
              action: The machine had no free CPU, or is swapping. If this lasts longer than the election timeout, the replica loses its leadership.
      - {eval_time: 29m, alertname: CallsignStalls, exp_alerts: []}

  - name: disk, files, certificate and log
    interval: 1m
    input_series:
      - {series: 'callsign_storage_space{job="callsign", instance="a"}', values: '0x5 1x25'}
      - {series: 'callsign_storage_write_duration_seconds_bucket{job="callsign", instance="a", le="0.05"}', values: '0+0x30'}
      - {series: 'callsign_storage_write_duration_seconds_bucket{job="callsign", instance="a", le="0.1"}', values: '0+60x30'}
      - {series: 'callsign_storage_write_duration_seconds_bucket{job="callsign", instance="a", le="+Inf"}', values: '0+60x30'}
      - {series: 'process_open_fds{job="callsign", instance="a"}', values: '900x30'}
      - {series: 'process_max_fds{job="callsign", instance="a"}', values: '1000x30'}
      - {series: 'callsign_http_certificate_expiry_seconds{job="callsign", instance="a"}', values: '604800x30'}
      - {series: 'callsign_peer_certificate_expiry_seconds{job="callsign", instance="a"}', values: '704800x30'}
      - {series: 'callsign_peer_certificate_expiry_seconds{job="callsign", instance="b"}', values: '0x30'}
      - {series: 'callsign_log_lines_dropped_total{job="callsign", instance="a"}', values: '0x10 20x20'}
      - {series: 'callsign_applied_index{job="callsign", instance="a"}', values: '250000x30'}
      - {series: 'callsign_snapshot_index{job="callsign", instance="a"}', values: '40000x30'}
      - {series: 'callsign_names_bytes{job="callsign", instance="a"}', values: '483183820x30'}
      - {series: 'callsign_names_max_bytes{job="callsign", instance="a"}', values: '536870912x30'}
      - {series: 'callsign_values_bytes{job="callsign", instance="a"}', values: '900x30'}
      - {series: 'callsign_values_max_bytes{job="callsign", instance="a"}', values: '1000x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: CallsignDiskLow, exp_alerts: []}
      - eval_time: 10m
        alertname: CallsignDiskLow
        exp_alerts:
          - exp_labels: {severity: page, job: callsign, instance: a}
            exp_annotations:
              summary: The disk of a has little or no space left.
              action: Free some space. Until then this replica leads only if no other one can, and then refuses writes.
      - eval_time: 20m
        alertname: CallsignDiskSlow
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The slowest 1% of the synced writes at a take 99.5ms.
              action: Every write waits for the disks of a majority. Find out which other programs use this disk.
      - eval_time: 10m
        alertname: CallsignAlmostFull
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The names of callsign take 90% of --names-max-mib; at 100% new names are refused.
              action: Find the client that registers names and does not remove them, with "callsign list" or the console.
      - eval_time: 10m
        alertname: CallsignValuesAlmostFull
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The values of callsign take 90% of --values-max-mib; at 100% they cannot grow.
              action: Find unused values with "callsign value list" and remove them, or raise the quota on all replicas.
      - eval_time: 10m
        alertname: CallsignFilesShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a uses 90% of its open file limit.
              action: Raise LimitNOFILE of the service, or lower --http-connections.
      - eval_time: 10m
        alertname: CallsignCertificateEnds
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: A certificate of a expires within two weeks.
              action: Replace the file; the replica reads it again.
      - eval_time: 12m
        alertname: CallsignLogLost
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The log of a is read too slowly, and lines are lost.
              action: Check the program that reads its standard error, such as journald.
      - {eval_time: 9m, alertname: CallsignSnapshotsOverdue, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignSnapshotsOverdue
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The newest snapshot of a is 210000 log entries old.
              action: >-
                Its log grows and its restarts take longer. Check its free disk space, and whether
                --snapshot-threshold is meant to be so large.

  - name: clients that two replicas could hardly carry
    interval: 1m
    input_series:
      - {series: 'callsign_http_streams{job="callsign", instance="a"}', values: 100x10 120x10}
      - {series: 'callsign_http_streams{job="callsign", instance="b"}', values: 100x10 120x10}
      - {series: 'callsign_http_streams{job="callsign", instance="c"}', values: 100x10 120x10}
      - {series: 'callsign_http_streams_max{job="callsign", instance="a"}', values: 200x21}
      - {series: 'callsign_http_streams_max{job="callsign", instance="b"}', values: 200x21}
      - {series: 'callsign_http_streams_max{job="callsign", instance="c"}', values: 200x21}
      - {series: 'callsign_http_connections{job="callsign", instance="a"}', values: 150x10 180x10}
      - {series: 'callsign_http_connections{job="callsign", instance="b"}', values: 150x10 180x10}
      - {series: 'callsign_http_connections{job="callsign", instance="c"}', values: 150x10 180x10}
      - {series: 'callsign_http_connections_max{job="callsign", instance="a"}', values: 100x21}
      - {series: 'callsign_http_connections_max{job="callsign", instance="b"}', values: 100x21}
      - {series: 'callsign_http_connections_max{job="callsign", instance="c"}', values: 100x21}
    alert_rule_test:
      - {eval_time: 10m, alertname: CallsignStreamsShort, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignStreamsShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: Without one replica, the clients of callsign need 90% of --watch-streams.
              action: Raise the option on each replica, and the limit of open files with it.
      - {eval_time: 10m, alertname: CallsignConnectionsShort, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignConnectionsShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: Without one replica, the clients of callsign need 90% of --http-connections.
              action: Raise the option on each replica, and the limit of open files with it.
