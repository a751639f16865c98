# Prometheus alerting rules for Althing. One scrape job, in one Kubernetes namespace if there is any, is one cluster.
# Each alert has a section in docs/guide/runbook.md, and a test: promtool test rules alerts.test.yml
groups:
  - name: althing-availability
    rules:
      - alert: AlthingClusterDown
        expr: max by (job, namespace) (up{job=~".*althing.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape any node of {{ $labels.job }}."
          runbook: docs/guide/runbook.md#althingclusterdown
      - alert: AlthingNodeDown
        expr: up{job=~".*althing.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/guide/runbook.md#althingnodedown
      - alert: AlthingNoLeader
        expr: max by (job, namespace) (althing_group_leader{group="1"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No reachable node leads the cluster, so requests fail."
          runbook: docs/guide/runbook.md#althingnoleader
      - alert: AlthingNodeNotReady
        expr: althing_node_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but cannot serve clients."
          runbook: docs/guide/runbook.md#althingnodenotready
      - alert: AlthingFrequentElections
        expr: |
          max by (job, namespace) (increase(etcd_server_leader_changes_seen_total[15m]) and althing_wal_has_space) >= 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leader has changed {{ $value | humanize }} times in 15 minutes."
          runbook: docs/guide/runbook.md#althingfrequentelections
      - alert: AlthingLinkDown
        expr: althing_peers_relayed > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches a peer only through a third node."
          runbook: docs/guide/runbook.md#althinglinkdown
      - alert: AlthingRequestErrors
        expr: rate(althing_request_errors_total[5m]) > 0.01 * rate(althing_request_seconds_count[5m])
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} fails more than 1 % of its {{ $labels.service }} requests."
          runbook: docs/guide/runbook.md#althingrequesterrors
  - name: althing-data
    rules:
      - alert: AlthingTabletsUnavailable
        expr: max by (job, namespace) (althing_replication_tablets{state="unavailable"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} tablets have no majority, so their rows cannot be read or written."
          runbook: docs/guide/runbook.md#althingtabletsunavailable
      - alert: AlthingTabletsUnderReplicated
        expr: max by (job, namespace) (althing_replication_tablets{state="under_replicated"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} tablets have too few copies."
          runbook: docs/guide/runbook.md#althingtabletsunderreplicated
      - alert: AlthingFilesUnavailable
        expr: max by (job, namespace) (althing_replication_blobs{state="unavailable"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No responding node has {{ $value }} blobs, so their files cannot be read."
          runbook: docs/guide/runbook.md#althingfilesunavailable
      - alert: AlthingFilesLost
        expr: max by (job, namespace) (althing_files_lost_parts) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No node has some parts of files."
          runbook: docs/guide/runbook.md#althingfileslost
      - alert: AlthingFilesUnderReplicated
        expr: althing_files_missing_copies + althing_files_damaged_copies > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} copies of file contents."
          runbook: docs/guide/runbook.md#althingfilesunderreplicated
      - alert: AlthingBlobDiskFailed
        expr: althing_blob_disk_failed > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The disk {{ $labels.path }} of {{ $labels.instance }} has failed."
          runbook: docs/guide/runbook.md#althingblobdiskfailed
      - alert: AlthingReplicasInconsistent
        expr: max by (job, namespace) (althing_scrub_inconsistent_tablets) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The replicas of {{ $value }} tablets differ, and no majority agrees."
          runbook: docs/guide/runbook.md#althingreplicasinconsistent
      - alert: AlthingBackupFailing
        expr: max by (job, namespace, schedule) (althing_backup_schedule_consecutive_failures) >= 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The last {{ $value }} backups of the schedule {{ $labels.schedule }} have failed."
          runbook: docs/guide/runbook.md#althingbackupfailing
      - alert: AlthingBackupTooOld
        expr: |
          time() - max by (job, namespace, schedule) (althing_backup_last_success_timestamp_seconds{schedule!=""}) > 26 * 3600
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The last backup of the schedule {{ $labels.schedule }} is {{ $value | humanizeDuration }} old."
          runbook: docs/guide/runbook.md#althingbackuptooold
      - alert: AlthingGarbageCollectionStalled
        expr: max by (job, namespace) (althing_gc_horizon_age_seconds - 3 * althing_gc_history_seconds) > 26 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Old row versions have not been removed for more than a day."
          runbook: docs/guide/runbook.md#althinggarbagecollectionstalled
  - name: althing-resources
    rules:
      - alert: AlthingDiskFull
        expr: althing_wal_has_space == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and writes are rejected."
          runbook: docs/guide/runbook.md#althingdiskfull
      - alert: AlthingDiskFillingUp
        expr: |
          althing_disk_free_bytes < 0.1 * althing_disk_capacity_bytes
          or (althing_disk_free_bytes < 0.4 * althing_disk_capacity_bytes
            and predict_linear(althing_disk_free_bytes[1h], 6 * 3600) < 0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 10 % free, or will be full within six hours."
          runbook: docs/guide/runbook.md#althingdiskfillingup
      - alert: AlthingDiskSlow
        expr: histogram_quantile(0.99, rate(althing_wal_flush_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 latency of fsync on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althingdiskslow
      - alert: AlthingCpuStarved
        expr: avg_over_time(althing_cpu_starved[10m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gets too little CPU."
          runbook: docs/guide/runbook.md#althingcpustarved
      - alert: AlthingConnectionsNearLimit
        expr: althing_connections > 0.8 * althing_connections_limit
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its client connections."
          runbook: docs/guide/runbook.md#althingconnectionsnearlimit
      - alert: AlthingBackgroundTaskFailing
        expr: althing_task_consecutive_failures >= 4
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The task {{ $labels.task }} on {{ $labels.instance }} keeps failing."
          runbook: docs/guide/runbook.md#althingbackgroundtaskfailing
      - alert: AlthingClockSkew
        expr: abs(althing_clock_offset_seconds) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the leader's by {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althingclockskew
  - name: althing-workload
    rules:
      - alert: AlthingLongLockWait
        expr: althing_lock_longest_wait_seconds > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A transaction on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for a lock."
          runbook: docs/guide/runbook.md#althinglonglockwait
      - alert: AlthingLongTransaction
        expr: althing_sql_oldest_transaction_seconds > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althinglongtransaction
      - alert: AlthingTransactionInDoubt
        expr: max by (job, namespace, tm_namespace) (althing_tm_oldest_in_doubt_seconds) > 30
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A transaction in {{ $labels.tm_namespace }} has been in doubt for {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althingtransactionindoubt
      - alert: AlthingTransactionInDoubtTooLong
        expr: max by (job, namespace, tm_namespace) (althing_tm_oldest_in_doubt_seconds) > 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A transaction in {{ $labels.tm_namespace }} has held its locks for {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althingtransactionindoubttoolong
      - alert: AlthingManyTransactionsInDoubt
        expr: sum by (job, namespace, tm_namespace) (max without (instance, pod) (althing_tm_in_doubt)) > 100
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} transactions in {{ $labels.tm_namespace }} are in doubt."
          runbook: docs/guide/runbook.md#althingmanytransactionsindoubt
      - alert: AlthingTransactionManagersDead
        expr: >-
          max by (job, namespace, tm_namespace) (althing_tm_managers{state="dead"}) > 0
          and max by (job, namespace, tm_namespace) (althing_tm_managers{state="live"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Every transaction manager of {{ $labels.tm_namespace }} is dead, so nothing finishes their prepared branches."
          runbook: docs/guide/runbook.md#althingtransactionmanagersdead
      - alert: AlthingHeuristicOutcome
        expr: max by (job, namespace, tm_namespace) (althing_tm_heuristic_outcomes) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} transactions in {{ $labels.tm_namespace }} have ended against their decision."
          runbook: docs/guide/runbook.md#althingheuristicoutcome
      - alert: AlthingDecisionLogUnreadable
        expr: max by (job, namespace, tm_namespace) (althing_tm_log_unreadable) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The nodes cannot read the decision log of {{ $labels.tm_namespace }}, so its other alerts cannot fire."
          runbook: docs/guide/runbook.md#althingdecisionlogunreadable
      - alert: AlthingPreparedTransactionOld
        expr: max by (job, namespace) (althing_sql_oldest_prepared_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A SQL transaction has been prepared for {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althingpreparedtransactionold
      - alert: AlthingSagaRunsNeedAttention
        expr: max by (job, namespace, saga_namespace, status) (althing_saga_runs{status=~"stuck|parked"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} saga runs in {{ $labels.saga_namespace }} are {{ $labels.status }}."
          runbook: docs/guide/runbook.md#althingsagarunsneedattention
      - alert: AlthingJobFailed
        expr: time() - max by (job, namespace) (althing_job_last_failure_timestamp_seconds) < 900
        labels: { severity: info }
        annotations:
          summary: "A MapReduce job has failed in the last 15 minutes."
          runbook: docs/guide/runbook.md#althingjobfailed
      - alert: AlthingChangeLogGrowing
        expr: max by (job, namespace, kind, subscriber) (althing_change_log_bytes / althing_change_log_limit_bytes) > 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.subscriber }} has used {{ $value | humanizePercentage }} of its size limit."
          runbook: docs/guide/runbook.md#althingchangeloggrowing
      - alert: AlthingChangeLogInvalid
        expr: max by (job, namespace, kind, subscriber) (althing_change_log_invalid) == 1
        labels: { severity: critical }
        annotations:
          summary: "The changes for {{ $labels.kind }} {{ $labels.subscriber }} have been discarded."
          runbook: docs/guide/runbook.md#althingchangeloginvalid
  - name: althing-maintenance
    rules:
      - alert: AlthingCertificateExpiring
        expr: althing_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/guide/runbook.md#althingcertificateexpiring
      - alert: AlthingCertificateReloadFailed
        expr: althing_certificate_reload_failed == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its changed certificate files."
          runbook: docs/guide/runbook.md#althingcertificatereloadfailed
      - alert: AlthingLoginsThrottled
        expr: rate(althing_logins_total{outcome="throttled"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting repeated failed {{ $labels.protocol }} logins."
          runbook: docs/guide/runbook.md#althingloginsthrottled
      - alert: AlthingMixedVersions
        expr: count by (job, namespace) (count by (job, namespace, version, commit) (althing_build_info)) > 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: "The nodes have run {{ $value }} different builds for hours."
          runbook: docs/guide/runbook.md#althingmixedversions
      - alert: AlthingUpgradeNotFinalized
        expr: |
          min by (job, namespace) (althing_cluster_version_supported{bound="max"}) > max by (job, namespace) (althing_cluster_version)
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "All nodes have supported a newer cluster version for a day."
          runbook: docs/guide/runbook.md#althingupgradenotfinalized
