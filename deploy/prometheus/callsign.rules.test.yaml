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
                Run "callsign doctor". Start or reconnect replicas until a majority is connected.
                See docs/operations/alerts.md#callsignnoleader
      - {eval_time: 3m, alertname: CallsignReplicaWithoutLeader, exp_alerts: []}

  - name: a leader that cannot commit pages once
    interval: 10s
    input_series:
      - {series: 'callsign_cannot_commit{job="callsign", instance="a"}', values: '0x5 1x10 0x10'}
      - {series: 'callsign_cannot_commit{job="callsign", instance="b"}', values: '0x5 1x10 0x10'}
    alert_rule_test:
      - {eval_time: 50s, alertname: CallsignCannotCommit, exp_alerts: []}
      - eval_time: 2m
        alertname: CallsignCannotCommit
        exp_alerts:
          - exp_labels: {severity: page, job: callsign}
            exp_annotations:
              summary: The leader of callsign cannot commit writes, usually because disks are full or hang.
              action: >-
                Run "callsign doctor", which names the replicas without space. Restart no replica.
                See docs/operations/alerts.md#callsigncannotcommit
      - {eval_time: 4m, alertname: CallsignCannotCommit, exp_alerts: []}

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
              action: >-
                Check its disk and its link to the leader.
                See docs/operations/alerts.md#callsignreplicastale
      - eval_time: 8m
        alertname: CallsignReloadFailed
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a still uses old certificates or tokens.
              action: >-
                Correct the file that its log names.
                See docs/operations/alerts.md#callsignreloadfailed
      - eval_time: 8m
        alertname: CallsignTokensDiffer
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The replicas of callsign accept different tokens.
              action: >-
                Copy the right token file to all replicas.
                See docs/operations/alerts.md#callsigntokensdiffer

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
              action: >-
                Run "callsign status" with its address for the reason. Repair its links, or let it catch up.
                See docs/operations/alerts.md#callsignreplicawithoutleader

  - name: a replica that is down, and another that lacks a further link
    interval: 10s
    input_series:
      - {series: 'up{job="callsign", instance="a"}', values: '1x40'}
      - {series: 'up{job="callsign", instance="b"}', values: '1x40'}
      - {series: 'up{job="callsign", instance="c"}', values: '0x40'}
      - {series: 'callsign_peers_connected{job="callsign", instance="a"}', values: '0x40'}
      - {series: 'callsign_peers_connected{job="callsign", instance="b"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 2m
        alertname: CallsignReplicaDown
        exp_alerts:
          - exp_labels: {severity: page, job: callsign, instance: c}
            exp_annotations:
              summary: Replica c does not answer.
              action: >-
                Read its log, and start it. If it runs, check the token and the CA of the scrape.
                See docs/operations/alerts.md#callsignreplicadown
      - eval_time: 3m
        alertname: CallsignPeersMissing
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a has links to only 0 other replicas.
              action: >-
                Check the peer port between the replicas, and their certificates.
                See docs/operations/alerts.md#callsignpeersmissing

  # tests/lib/replica_alerts.py has further cases.
  - name: a pod restarts, and later stays pending for five minutes
    interval: 1m
    input_series:
      - {series: 'callsign_voters{job="callsign", instance="a"}', values: '3x10'}
      - {series: 'up{job="callsign", instance="a"}', values: '1x10'}
      - {series: 'up{job="callsign", instance="b"}', values: '1x10'}
      - {series: 'up{job="callsign", instance="c"}', values: '1 stale _ 1 stale _ _ _ _ 1'}
    alert_rule_test:
      - {eval_time: 2m50s, alertname: CallsignReplicasMissing, exp_alerts: []}
      - eval_time: 6m
        alertname: CallsignReplicasMissing
        exp_alerts:
          - exp_labels: {severity: page, job: callsign}
            exp_annotations:
              summary: Some or all voters of callsign are missing from the targets of Prometheus.
              action: >-
                Look for pods that are pending or deleted. If all replicas run, correct the targets.
                See docs/operations/alerts.md#callsignreplicasmissing
      - {eval_time: 9m, alertname: CallsignReplicasMissing, exp_alerts: []}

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
                Look for stalls, slow disks and a slow network. If they must stay, raise --election-timeout-ms.
                See docs/operations/alerts.md#callsignleaderchanges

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
              action: >-
                Unless it is catching up, give it a faster disk or network, or reduce the writes.
                See docs/operations/alerts.md#callsignreplicabehind

  - name: a transfer that stays too slow alerts, also if it restarts, but a short burst of writes does not
    interval: 1m
    input_series:
      - {series: 'callsign_catchup_too_slow{job="callsign", instance="a", receiver="2"}', values: '1 1 1 0 1 1 1'}
      - {series: 'callsign_catchup_too_slow{job="callsign", instance="a", receiver="3"}', values: '0 0 0 0 1 1 0'}
    alert_rule_test:
      - eval_time: 6m
        alertname: CallsignReplicaCannotCatchUp
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, receiver: "2"}
            exp_annotations:
              summary: Replica 2 of callsign cannot catch up.
              action: >-
                Run callsign doctor, which names the cause. Stop no other replica meanwhile.
                See docs/operations/alerts.md#callsignreplicacannotcatchup

  - name: a large snapshot is due later
    interval: 1m
    input_series:
      - {series: 'callsign_applied_index{job="callsign", instance="a"}', values: '250000x20'}
      - {series: 'callsign_snapshot_index{job="callsign", instance="a"}', values: '1x20'}
      - {series: 'callsign_snapshot_bytes{job="callsign", instance="a"}', values: '900000000x20'}
    alert_rule_test:
      - {eval_time: 20m, alertname: CallsignSnapshotsOverdue, exp_alerts: []}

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
              action: >-
                Check its network links, its disk and the disk of the leader.
                See docs/operations/alerts.md#callsignoutcomesunknown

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
              action: >-
                Slow down the client that sends most requests, or use faster disks and CPUs.
                See docs/operations/alerts.md#callsignrefuseswork
      - eval_time: 15m
        alertname: CallsignServerErrors
        exp_alerts:
          - exp_labels: {severity: page, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a answers 10% of its requests with 5xx.
              action: >-
                Run "callsign doctor", and read the lines with event=request in the log of this replica.
                See docs/operations/alerts.md#callsignservererrors
      - eval_time: 20m
        alertname: CallsignWritesSlow
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The slowest 1% of the writes at a take 199ms.
              action: >-
                Check callsign_storage_write_duration_seconds, and then the network between the replicas.
                See docs/operations/alerts.md#callsignwritesslow
      - eval_time: 12m
        alertname: CallsignStalls
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The core thread of a was blocked for 250ms.
              action: >-
                Check whether the host swaps or has no free CPU, and give the replica more memory or CPU.
                See docs/operations/alerts.md#callsignstalls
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
              action: >-
                Free some space, but delete nothing in the data directory.
                See docs/operations/alerts.md#callsigndisklow
      - eval_time: 20m
        alertname: CallsignDiskSlow
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The slowest 1% of the synced writes at a take 99.5ms.
              action: >-
                Find out which other programs use this disk, and move them or the replica to another one.
                See docs/operations/alerts.md#callsigndiskslow
      - eval_time: 10m
        alertname: CallsignAlmostFull
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The names of callsign take 90% of --names-max-mib; at 100% new names are refused.
              action: >-
                Find the largest environment with "callsign top", and remove its unused names.
                See docs/operations/alerts.md#callsignalmostfull
      - eval_time: 10m
        alertname: CallsignValuesAlmostFull
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The values of callsign take 90% of --values-max-mib; at 100% new values are refused.
              action: >-
                Find the largest environment with "callsign top" and remove its unused values, or raise the quota on all replicas.
                See docs/operations/alerts.md#callsignvaluesalmostfull
      - eval_time: 10m
        alertname: CallsignFilesShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: Replica a uses 90% of its open file limit.
              action: >-
                Raise LimitNOFILE of the service, or lower --http-connections.
                See docs/operations/alerts.md#callsignfilesshort
      - eval_time: 10m
        alertname: CallsignCertificateEnds
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: A certificate of a expires within two weeks.
              action: >-
                Renew your own certificate. In a managed cluster, check the log and --certificate-lifetime-s.
                See docs/operations/alerts.md#callsigncertificateends
      - eval_time: 12m
        alertname: CallsignLogLost
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The log of a is read too slowly, and lines are lost.
              action: >-
                Check the program that reads its standard error, such as journald.
                See docs/operations/alerts.md#callsignloglost
      - {eval_time: 9m, alertname: CallsignSnapshotsOverdue, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignSnapshotsOverdue
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign, instance: a}
            exp_annotations:
              summary: The newest snapshot of a is 210000 log entries old.
              action: >-
                Check its free disk space, and whether --snapshot-threshold is meant to be so large.
                See docs/operations/alerts.md#callsignsnapshotsoverdue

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
              action: >-
                If "callsign top" shows no leak, raise --watch-streams on each replica, and the limit of open files with it.
                See docs/operations/alerts.md#callsignstreamsshort
      - {eval_time: 10m, alertname: CallsignConnectionsShort, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignConnectionsShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: Without one replica, the clients of callsign need 90% of --http-connections.
              action: >-
                If "callsign top" shows no leak, raise --http-connections on each replica, and the limit of open files with it.
                See docs/operations/alerts.md#callsignconnectionsshort

  - name: leases, tickets and claims leak
    interval: 1m
    input_series:
      - {series: 'callsign_nodes_up{job="callsign",instance="a"}', values: 30x10 60x10}
      - {series: 'callsign_nodes_max{job="callsign",instance="a"}', values: 100x21}
      - {series: 'callsign_lock_tickets{job="callsign",instance="a"}', values: 30x10 60x10}
      - {series: 'callsign_lock_tickets_max{job="callsign",instance="a"}', values: 100x21}
      - {series: 'callsign_claims{job="callsign",instance="a"}', values: 30x10 60x10}
      - {series: 'callsign_claims_max{job="callsign",instance="a"}', values: 100x21}
    alert_rule_test:
      - {eval_time: 10m, alertname: CallsignLeasesShort, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignLeasesShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The leases of callsign take 60% of their limit.
              action: >-
                Find the client with the most in "callsign top", and check it for a leak.
                See docs/operations/alerts.md#callsignleasesshort
      - {eval_time: 10m, alertname: CallsignTicketsShort, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignTicketsShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The lock tickets of callsign take 60% of their limit.
              action: >-
                Find the environment with the most in "callsign top", and check it for a leak.
                See docs/operations/alerts.md#callsignticketsshort
      - {eval_time: 10m, alertname: CallsignClaimsShort, exp_alerts: []}
      - eval_time: 20m
        alertname: CallsignClaimsShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: callsign}
            exp_annotations:
              summary: The claims of callsign take 60% of their limit.
              action: >-
                Find the environment with the most in "callsign top", and check it for a leak.
                See docs/operations/alerts.md#callsignclaimsshort
