# Alerts for callsign. Check with: promtool check rules callsign.rules.yaml
# and promtool test rules *.test.yaml
#
# They expect the replicas of one cluster under one job, "callsign":
#   scrape_configs:
#     - job_name: callsign
#       static_configs: [{targets: ['10.0.0.1:8101', '10.0.0.2:8101', '10.0.0.3:8101']}]
# and where the replicas have tokens also, so that the token is sent encrypted:
#       scheme: https
#       tls_config: {ca_file: ca.crt}
#       authorization: {credentials_file: prometheus.token}
#
# page: requests fail now, or will fail after one more fault.
# ticket: an operator should look at it within a day.
groups:
  - name: callsign
    rules:
      - alert: CallsignNoLeader
        expr: max by (job) (callsign_has_leader) == 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: No replica of {{ $labels.job }} knows a leader; writes and linearizable reads are refused.
          action: >-
            Run "callsign doctor". Start or reconnect replicas until a majority is connected.
            See docs/operations/alerts.md#callsignnoleader
      - alert: CallsignCannotCommit
        expr: max by (job) (callsign_cannot_commit) == 1
        for: 10s
        labels: {severity: page}
        annotations:
          summary: The leader of {{ $labels.job }} cannot commit writes, usually because disks are full or hang.
          action: >-
            Run "callsign doctor", which names the replicas without space. Restart no replica.
            See docs/operations/alerts.md#callsigncannotcommit
      - alert: CallsignReplicaDown
        expr: up{job="callsign"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Replica {{ $labels.instance }} does not answer.
          action: >-
            Read its log, and start it. If it runs, check the token and the CA of the scrape.
            See docs/operations/alerts.md#callsignreplicadown
      - alert: CallsignReplicasMissing
        # A pod without an address is no target, so it has no "up" at all. Each target counts as a
        # voter unless it denies that: it may be down, which has its own alert. The leader's number
        # comes first, because others may have missed a removal.
        expr: >-
          sum by (job) (callsign_is_voter{job="callsign"} or on (instance) clamp_min(up{job="callsign"}, 1))
          < (max by (job) (callsign_voters and callsign_is_leader == 1) or max by (job) (callsign_voters))
          or absent(up{job="callsign"})
        for: 2m
        labels: {severity: page}
        annotations:
          summary: Some or all voters of {{ $labels.job }} are missing from the targets of Prometheus.
          action: >-
            Look for pods that are pending or deleted. If all replicas run, correct the targets.
            See docs/operations/alerts.md#callsignreplicasmissing
      - alert: CallsignReplicaWithoutLeader
        expr: callsign_has_leader == 0 and on (job) max by (job) (callsign_has_leader) == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} knows no leader, but others do.
          action: >-
            Run "callsign status" with its address for the reason. Repair its links, or let it catch up.
            See docs/operations/alerts.md#callsignreplicawithoutleader
      - alert: CallsignReplicaStale
        expr: callsign_is_stale == 1 and callsign_has_leader == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} has a leader, but is not up to date.
          action: >-
            Check its disk and its link to the leader.
            See docs/operations/alerts.md#callsignreplicastale
      - alert: CallsignPeersMissing
        # Replicas that are down or missing have their own alerts.
        expr: callsign_peers_connected < on (job) group_left () (sum by (job) (up{job="callsign"}) - 1)
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} has links to only {{ $value }} other replicas.
          action: >-
            Check the peer port between the replicas, and their certificates.
            See docs/operations/alerts.md#callsignpeersmissing
      - alert: CallsignLeaderChanges
        expr: increase(callsign_leader_changes_total[10m]) > 3
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} saw {{ $value | humanize }} changes of leader within 10 minutes.
          action: >-
            Look for stalls, slow disks and a slow network. If they must stay, raise --election-timeout-ms.
            See docs/operations/alerts.md#callsignleaderchanges
      - alert: CallsignReplicaBehind
        expr: >-
          max by (job) (callsign_applied_index) - on (job) group_right () callsign_applied_index > 20000
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} is {{ $value }} log entries behind.
          action: >-
            Unless it is catching up, give it a faster disk or network, or reduce the writes.
            See docs/operations/alerts.md#callsignreplicabehind
      - alert: CallsignReplicaCannotCatchUp
        expr: max by (job, receiver) (max_over_time(callsign_catchup_too_slow[2m])) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.receiver }} of {{ $labels.job }} cannot catch up.
          action: >-
            Run callsign doctor, which names the cause. Stop no other replica meanwhile.
            See docs/operations/alerts.md#callsignreplicacannotcatchup
      - alert: CallsignOutcomesUnknown
        expr: increase(callsign_outcomes_unknown_total[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} keeps returning 504 outcome_unknown.
          action: >-
            Check its network links, its disk and the disk of the leader.
            See docs/operations/alerts.md#callsignoutcomesunknown
      - alert: CallsignRefusesWork
        expr: increase(callsign_refused_overloaded_total[5m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Replica {{ $labels.instance }} refuses requests, because too many are waiting.
          action: >-
            Slow down the client that sends most requests, or use faster disks and CPUs.
            See docs/operations/alerts.md#callsignrefuseswork
      - alert: CallsignServerErrors
        expr: >-
          sum by (job, instance) (rate(callsign_http_requests_total{status="5xx", route!="/metrics/locks"}[5m]))
          / sum by (job, instance) (rate(callsign_http_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Replica {{ $labels.instance }} answers {{ $value | humanizePercentage }} of its requests with 5xx.
          action: >-
            Run "callsign doctor", and read the lines with event=request in the log of this replica.
            See docs/operations/alerts.md#callsignservererrors
      - alert: CallsignWritesSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(callsign_http_request_duration_seconds_bucket{kind="write"}[5m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The slowest 1% of the writes at {{ $labels.instance }} take {{ $value | humanizeDuration }}.
          action: >-
            Check callsign_storage_write_duration_seconds, and then the network between the replicas.
            See docs/operations/alerts.md#callsignwritesslow
      - alert: CallsignStalls
        expr: callsign_loop_stall_max_seconds > 0.1 and changes(callsign_loop_stall_max_seconds[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: The core thread of {{ $labels.instance }} was blocked for {{ $value | humanizeDuration }}.
          action: >-
            Check whether the host swaps or has no free CPU, and give the replica more memory or CPU.
            See docs/operations/alerts.md#callsignstalls
      - alert: CallsignDiskLow
        expr: callsign_storage_space > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The disk of {{ $labels.instance }} has little or no space left.
          action: >-
            Free some space, but delete nothing in the data directory.
            See docs/operations/alerts.md#callsigndisklow
      - alert: CallsignDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(callsign_storage_write_duration_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The slowest 1% of the synced writes at {{ $labels.instance }} take {{ $value | humanizeDuration }}.
          action: >-
            Find out which other programs use this disk, and move them or the replica to another one.
            See docs/operations/alerts.md#callsigndiskslow
      - alert: CallsignSnapshotsOverdue
        expr: >-
          callsign_applied_index - callsign_snapshot_index > 200000
          unless callsign_applied_index - callsign_snapshot_index < callsign_snapshot_bytes / 2048
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The newest snapshot of {{ $labels.instance }} is {{ $value }} log entries old.
          action: >-
            Check its free disk space, and whether --snapshot-threshold is meant to be so large.
            See docs/operations/alerts.md#callsignsnapshotsoverdue
      - alert: CallsignAlmostFull
        expr: max by (job) (callsign_names_bytes / callsign_names_max_bytes) > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The names of {{ $labels.job }} take {{ $value | humanizePercentage }} of --names-max-mib; at 100% new names are refused.
          action: >-
            Find the largest environment with "callsign top", and remove its unused names.
            See docs/operations/alerts.md#callsignalmostfull
      - alert: CallsignValuesAlmostFull
        expr: max by (job) (callsign_values_bytes / callsign_values_max_bytes) > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The values of {{ $labels.job }} take {{ $value | humanizePercentage }} of --values-max-mib; at 100% new values are refused.
          action: >-
            Find the largest environment with "callsign top" and remove its unused values, or raise the quota on all replicas.
            See docs/operations/alerts.md#callsignvaluesalmostfull
      - alert: CallsignLeasesShort
        expr: max by (job) (callsign_nodes_up / callsign_nodes_max) > 0.4
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The leases of {{ $labels.job }} take {{ $value | humanizePercentage }} of their limit.
          action: >-
            Find the client with the most in "callsign top", and check it for a leak.
            See docs/operations/alerts.md#callsignleasesshort
      - alert: CallsignTicketsShort
        expr: max by (job) (callsign_lock_tickets / callsign_lock_tickets_max) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The lock tickets of {{ $labels.job }} take {{ $value | humanizePercentage }} of their limit.
          action: >-
            Find the environment with the most in "callsign top", and check it for a leak.
            See docs/operations/alerts.md#callsignticketsshort
      - alert: CallsignClaimsShort
        expr: max by (job) (callsign_claims / callsign_claims_max) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The claims of {{ $labels.job }} take {{ $value | humanizePercentage }} of their limit.
          action: >-
            Find the environment with the most in "callsign top", and check it for a leak.
            See docs/operations/alerts.md#callsignclaimsshort
      - alert: CallsignBackupOld
        expr: time() - (max by (job) (max_over_time(callsign_backup_timestamp_seconds[14d])) > 0) > 172800
        labels: {severity: ticket}
        annotations:
          summary: The last backup of callsign was taken {{ $value | humanizeDuration }} ago.
          action: >-
            Run "callsign snapshot save" now, and find out why the scheduled backup fails.
            See docs/operations/alerts.md#callsignbackupold
      - alert: CallsignFilesShort
        expr: process_open_fds{job="callsign"} / process_max_fds{job="callsign"} > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open file limit.
          action: >-
            Raise LimitNOFILE of the service, or lower --http-connections.
            See docs/operations/alerts.md#callsignfilesshort
      - alert: CallsignStreamsShort
        # Two replicas that respond are taken for three of which one is down.
        expr: >-
          sum by (job) (callsign_http_streams) / min by (job) (callsign_http_streams_max)
          / clamp_min(count by (job) (callsign_http_streams_max) - 1, 2) > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Without one replica, the clients of {{ $labels.job }} need {{ $value | humanizePercentage }} of --watch-streams.
          action: >-
            If "callsign top" shows no leak, raise --watch-streams on each replica, and the limit of open files with it.
            See docs/operations/alerts.md#callsignstreamsshort
      - alert: CallsignConnectionsShort
        expr: >-
          sum by (job) (callsign_http_connections - callsign_http_streams)
          / min by (job) (callsign_http_connections_max)
          / clamp_min(count by (job) (callsign_http_connections_max) - 1, 2) > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Without one replica, the clients of {{ $labels.job }} need {{ $value | humanizePercentage }} of --http-connections.
          action: >-
            If "callsign top" shows no leak, raise --http-connections on each replica, and the limit of open files with it.
            See docs/operations/alerts.md#callsignconnectionsshort
      - alert: CallsignCertificateEnds
        expr: >-
          min by (job, instance) ({__name__=~"callsign_(http|peer)_certificate_expiry_seconds"} > 0)
          < time() + 14 * 86400
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: A certificate of {{ $labels.instance }} expires within two weeks.
          action: >-
            Renew your own certificate. In a managed cluster, check the log and --certificate-lifetime-s.
            See docs/operations/alerts.md#callsigncertificateends
      - alert: CallsignClockDiffers
        # A replica whose clock differs from those of more than half of its peers.
        expr: avg by (job, instance) (abs(callsign_peer_clock_offset_seconds) > bool 5) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from those of the other replicas by more than 5 s.
          action: >-
            Synchronize the clock of this host. "callsign doctor" shows the difference.
            See docs/operations/alerts.md#callsignclockdiffers
      - alert: CallsignReloadFailed
        expr: callsign_http_reload_failed == 1 or callsign_peer_reload_failed == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Replica {{ $labels.instance }} still uses old certificates or tokens.
          action: >-
            Correct the file that its log names.
            See docs/operations/alerts.md#callsignreloadfailed
      - alert: CallsignTokensDiffer
        expr: max by (job) (callsign_tokens_digest) != min by (job) (callsign_tokens_digest)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The replicas of {{ $labels.job }} accept different tokens.
          action: >-
            Copy the right token file to all replicas.
            See docs/operations/alerts.md#callsigntokensdiffer
      - alert: CallsignLogLost
        expr: increase(callsign_log_lines_dropped_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: The log of {{ $labels.instance }} is read too slowly, and lines are lost.
          action: >-
            Check the program that reads its standard error, such as journald.
            See docs/operations/alerts.md#callsignloglost

  # These need a job whose name begins with "callsign-locks", and which names the locks: see
  # docs/operations/alerts.md#alerts-for-your-services. A replica that cannot know the state of the
  # locks fails that scrape, so an outage gives no samples. The label runs_every marks the locks of
  # scheduled jobs, which are free most of the time.
  - name: callsign-locks
    rules:
      - alert: CallsignLockNoHolder
        expr: >-
          max by (job, env_id, lock) (callsign_lock_held{runs_every=""}) == 0
          unless max by (job, env_id, lock) (callsign_lock_paused) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: No process holds the lock {{ $labels.lock }}, so its service runs nowhere.
          action: >-
            Read the logs of its hosts, and start it. "callsign get" shows what delays a grant.
            See docs/operations/alerts.md#callsignlocknoholder
      - alert: CallsignLockUnstable
        # Moves do not count. The last part finds a process that keeps losing a name and returns with
        # the same ids.
        expr: >-
          max by (job, env_id, lock) (changes(callsign_lock_holder{runs_every=""}[15m])) > 5
          unless (max by (job, env_id, lock) (changes(callsign_lock_holder[15m]))
          - max by (job, env_id, lock) (changes(callsign_lock_moved[15m])) <= 5)
          or max by (job, env_id, lock) (resets(callsign_lock_held{runs_every=""}[15m])) > 5
        labels: {severity: page}
        annotations:
          summary: The holder of the lock {{ $labels.lock }} keeps changing.
          action: >-
            Run "callsign history" with its name, and read the logs of the hosts that it shows.
            See docs/operations/alerts.md#callsignlockunstable
      - alert: CallsignLockNoStandby
        expr: >-
          max by (job, env_id, lock) (callsign_lock_standbys{runs_every=""}) == 0
          unless max by (job, env_id, lock) (callsign_lock_paused) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: No connected process waits for the lock {{ $labels.lock }}.
          action: >-
            Start the service on another host, or repair that host's connection to the cluster.
            A standby on a drained host does not count.
            See docs/operations/alerts.md#callsignlocknostandby
      - alert: CallsignLockStuck
        # The time adds up over holders, as long as none of them works.
        expr: >-
          max by (job, env_id, lock) (callsign_lock_condition{condition=~"starting|stopping"}) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The holder of the lock {{ $labels.lock }} has been starting or stopping for 15 minutes.
          action: >-
            Run "callsign ps" with its name, and read the log of the host that it shows.
            See docs/operations/alerts.md#callsignlockstuck
      - alert: CallsignJobFailed
        # The replicas keep the two times in the order of the results, whatever their clocks did.
        expr: >-
          max by (job, env_id, lock) (callsign_lock_last_failure_timestamp_seconds{runs_every!=""})
          > max by (job, env_id, lock) (callsign_lock_last_success_timestamp_seconds)
        labels: {severity: ticket}
        annotations:
          summary: The scheduled job {{ $labels.lock }} has failed, and has not succeeded since.
          action: >-
            Run "callsign history" with its name, which shows the host and the reason.
            See docs/operations/alerts.md#callsignjobfailed
      - alert: CallsignJobOverdue
        # A misspelt period gets the shortest limit, so that it cannot turn the alert off.
        # Nor can a success in the future: a clock was wrong, so its age is unknown.
        expr: >-
          (time() > max by (job, env_id, lock) (
          callsign_lock_last_success_timestamp_seconds{runs_every="month"} + 32 * 86400
          or callsign_lock_last_success_timestamp_seconds{runs_every="week"} + 8 * 86400
          or callsign_lock_last_success_timestamp_seconds{runs_every="day"} + 26 * 3600
          or callsign_lock_last_success_timestamp_seconds{runs_every!=""} + 90 * 60)
          or time() + 15 * 60 < max by (job, env_id, lock) (
          callsign_lock_last_success_timestamp_seconds{runs_every!=""}))
          unless max by (job, env_id, lock) (callsign_lock_paused) == 1
        labels: {severity: ticket}
        annotations:
          summary: The scheduled job {{ $labels.lock }} has not succeeded in time.
          action: >-
            Run "callsign history" with its name. If it has not started, check cron on its hosts.
            See docs/operations/alerts.md#callsignjoboverdue
      - alert: CallsignLocksUnknown
        expr: max by (job) (up{job=~"callsign-locks.*"}) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: No replica reports the locks of {{ $labels.job }}, so their services are not watched.
          action: >-
            If the cluster works, read the error of this job on the page of targets in Prometheus.
            See docs/operations/alerts.md#callsignlocksunknown
