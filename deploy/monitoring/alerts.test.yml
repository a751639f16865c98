# promtool test rules alerts.test.yml
# Each test has two clusters. The alert must fire for althing-bad, and not for althing-ok.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: AlthingClusterDown
    interval: 1m
    input_series:
      - { series: 'up{job="althing-bad",instance="1"}', values: 0x10 }
      - { series: 'up{job="althing-bad",instance="2"}', values: 0x10 }
      - { series: 'up{job="althing-ok",instance="1"}', values: 0x10 }
      - { series: 'up{job="althing-ok",instance="2"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingClusterDown",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingNodeDown
    interval: 1m
    input_series:
      - { series: 'up{job="althing-bad"}', values: 0x10 }
      - { series: 'up{job="althing-ok"}', values: 1 1 1 1 0 1x5 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingNodeDown",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingNoLeader
    interval: 1m
    input_series:
      - { series: 'althing_group_leader{job="althing-bad",group="1",instance="1"}', values: 0x10 }
      - { series: 'althing_group_leader{job="althing-ok",group="1",instance="1"}', values: 0x10 }
      - { series: 'althing_group_leader{job="althing-bad",group="1",instance="2"}', values: 0x10 }
      - { series: 'althing_group_leader{job="althing-ok",group="1",instance="2"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingNoLeader",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingNodeNotReady
    interval: 1m
    input_series:
      - { series: 'althing_node_ready{job="althing-bad"}', values: 0x10 }
      - { series: 'althing_node_ready{job="althing-ok"}', values: 1x7 0 0 0 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingNodeNotReady",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingFrequentElections
    interval: 1m
    input_series:
      - { series: 'etcd_server_leader_changes_seen_total{job="althing-bad"}', values: 0+1x30 }
      - { series: 'etcd_server_leader_changes_seen_total{job="althing-ok"}', values: 0x20 3x10 }
      - { series: 'althing_wal_has_space{job="althing-bad"}', values: 1x30 }
      - { series: 'althing_wal_has_space{job="althing-ok"}', values: 1x30 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingFrequentElections",alertstate="firing"})
        eval_time: 29m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingLinkDown
    interval: 1m
    input_series:
      - { series: 'althing_peers_relayed{job="althing-bad"}', values: 1x10 }
      - { series: 'althing_peers_relayed{job="althing-ok"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingLinkDown",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingRequestErrors
    interval: 1m
    input_series:
      - { series: 'althing_request_errors_total{job="althing-bad",service="sql"}', values: 0+20x20 }
      - { series: 'althing_request_errors_total{job="althing-ok",service="sql"}', values: 0+1x20 }
      - { series: 'althing_request_seconds_count{job="althing-bad",service="sql"}', values: 0+1000x20 }
      - { series: 'althing_request_seconds_count{job="althing-ok",service="sql"}', values: 0+1000x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingRequestErrors",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingTabletsUnavailable
    interval: 1m
    input_series:
      - { series: 'althing_replication_tablets{job="althing-bad",state="unavailable"}', values: 2x10 }
      - { series: 'althing_replication_tablets{job="althing-ok",state="unavailable"}', values: 0x10 }
      - { series: 'althing_replication_tablets{job="althing-bad",state="under_replicated"}', values: 0x10 }
      - { series: 'althing_replication_tablets{job="althing-ok",state="under_replicated"}', values: 2x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingTabletsUnavailable",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingTabletsUnderReplicated
    interval: 1m
    input_series:
      - { series: 'althing_replication_tablets{job="althing-bad",state="under_replicated"}', values: 2x40 }
      - { series: 'althing_replication_tablets{job="althing-ok",state="under_replicated"}', values: 2x20 0x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingTabletsUnderReplicated",alertstate="firing"})
        eval_time: 39m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingFilesUnavailable
    interval: 1m
    input_series:
      - { series: 'althing_replication_blobs{job="althing-bad",state="unavailable"}', values: 4x10 }
      - { series: 'althing_replication_blobs{job="althing-ok",state="under_replicated"}', values: 4x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingFilesUnavailable",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingFilesLost
    interval: 1m
    input_series:
      - { series: 'althing_files_lost_parts{job="althing-bad"}', values: 1x10 }
      - { series: 'althing_files_lost_parts{job="althing-ok"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingFilesLost",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingFilesUnderReplicated
    interval: 1m
    input_series:
      - { series: 'althing_files_missing_copies{job="althing-bad"}', values: 0x40 }
      - { series: 'althing_files_missing_copies{job="althing-ok"}', values: 9x20 0x20 }
      - { series: 'althing_files_damaged_copies{job="althing-bad"}', values: 3x40 }
      - { series: 'althing_files_damaged_copies{job="althing-ok"}', values: 0x40 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingFilesUnderReplicated",alertstate="firing"})
        eval_time: 39m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingBlobDiskFailed
    interval: 1m
    input_series:
      - { series: 'althing_blob_disk_failed{job="althing-bad",path="/mnt/a"}', values: 1x10 }
      - { series: 'althing_blob_disk_failed{job="althing-ok",path="/mnt/a"}', values: 0x8 1x1 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingBlobDiskFailed",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingReplicasInconsistent
    interval: 1m
    input_series:
      - { series: 'althing_scrub_inconsistent_tablets{job="althing-bad"}', values: 1x10 }
      - { series: 'althing_scrub_inconsistent_tablets{job="althing-ok"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingReplicasInconsistent",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingBackupFailing
    interval: 1m
    input_series:
      - { series: 'althing_backup_schedule_consecutive_failures{job="althing-bad",schedule="daily"}', values: 2x10 }
      - { series: 'althing_backup_schedule_consecutive_failures{job="althing-ok",schedule="daily"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingBackupFailing",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingBackupTooOld
    interval: 1m
    input_series:
      - { series: 'althing_backup_last_success_timestamp_seconds{job="althing-bad",schedule="daily"}', values: -94000x10 }
      - { series: 'althing_backup_last_success_timestamp_seconds{job="althing-ok",schedule="daily"}', values: -86400x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingBackupTooOld",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingGarbageCollectionStalled
    interval: 1m
    input_series:
      - { series: 'althing_gc_horizon_age_seconds{job="althing-bad"}', values: 100000x20 }
      - { series: 'althing_gc_horizon_age_seconds{job="althing-ok"}', values: 100000x20 }
      - { series: 'althing_gc_history_seconds{job="althing-bad"}', values: 600x20 }
      - { series: 'althing_gc_history_seconds{job="althing-ok"}', values: 86400x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingGarbageCollectionStalled",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingDiskFull
    interval: 1m
    input_series:
      - { series: 'althing_wal_has_space{job="althing-bad"}', values: 0x10 }
      - { series: 'althing_wal_has_space{job="althing-ok"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingDiskFull",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingDiskFillingUp
    interval: 1m
    input_series:
      - { series: 'althing_disk_free_bytes{job="althing-bad",instance="low"}', values: 90x30 }
      - { series: 'althing_disk_free_bytes{job="althing-ok",instance="low"}', values: 110x30 }
      - { series: 'althing_disk_free_bytes{job="althing-bad",instance="falling"}', values: 390-2x30 }
      - { series: 'althing_disk_free_bytes{job="althing-ok",instance="falling"}', values: 900-3x30 }
      - { series: 'althing_disk_capacity_bytes{job="althing-bad",instance="low"}', values: 1000x30 }
      - { series: 'althing_disk_capacity_bytes{job="althing-ok",instance="low"}', values: 1000x30 }
      - { series: 'althing_disk_capacity_bytes{job="althing-bad",instance="falling"}', values: 1000x30 }
      - { series: 'althing_disk_capacity_bytes{job="althing-ok",instance="falling"}', values: 1000x30 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingDiskFillingUp",alertstate="firing"})
        eval_time: 29m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 2 }]
  - name: AlthingDiskSlow
    interval: 1m
    input_series:
      - { series: 'althing_wal_flush_seconds_bucket{job="althing-bad",le="0.25"}', values: 0+90x20 }
      - { series: 'althing_wal_flush_seconds_bucket{job="althing-ok",le="0.25"}', values: 0+100x20 }
      - { series: 'althing_wal_flush_seconds_bucket{job="althing-bad",le="1"}', values: 0+100x20 }
      - { series: 'althing_wal_flush_seconds_bucket{job="althing-ok",le="1"}', values: 0+100x20 }
      - { series: 'althing_wal_flush_seconds_bucket{job="althing-bad",le="+Inf"}', values: 0+100x20 }
      - { series: 'althing_wal_flush_seconds_bucket{job="althing-ok",le="+Inf"}', values: 0+100x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingDiskSlow",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingCpuStarved
    interval: 1m
    input_series:
      - { series: 'althing_cpu_starved{job="althing-bad"}', values: 1x20 }
      - { series: 'althing_cpu_starved{job="althing-ok"}', values: 0x15 1 1 0 0 0 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingCpuStarved",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingConnectionsNearLimit
    interval: 1m
    input_series:
      - { series: 'althing_connections{job="althing-bad"}', values: 8500x10 }
      - { series: 'althing_connections{job="althing-ok"}', values: 7500x10 }
      - { series: 'althing_connections_limit{job="althing-bad"}', values: 10000x10 }
      - { series: 'althing_connections_limit{job="althing-ok"}', values: 10000x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingConnectionsNearLimit",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingBackgroundTaskFailing
    interval: 1m
    input_series:
      - { series: 'althing_task_consecutive_failures{job="althing-bad",task="gc"}', values: 0+1x20 }
      - { series: 'althing_task_consecutive_failures{job="althing-ok",task="gc"}', values: 3x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingBackgroundTaskFailing",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingClockSkew
    interval: 1m
    input_series:
      - { series: 'althing_clock_offset_seconds{job="althing-bad"}', values: -2x20 }
      - { series: 'althing_clock_offset_seconds{job="althing-ok"}', values: 0.3x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingClockSkew",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingLongLockWait
    interval: 1m
    input_series:
      - { series: 'althing_lock_longest_wait_seconds{job="althing-bad"}', values: 0+60x10 }
      - { series: 'althing_lock_longest_wait_seconds{job="althing-ok"}', values: 5x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingLongLockWait",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingLongTransaction
    interval: 1m
    input_series:
      - { series: 'althing_sql_oldest_transaction_seconds{job="althing-bad"}', values: 3700+60x10 }
      - { series: 'althing_sql_oldest_transaction_seconds{job="althing-ok"}', values: 0+60x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingLongTransaction",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingTransactionInDoubt
    interval: 1m
    input_series:
      - { series: 'althing_tm_oldest_in_doubt_seconds{job="althing-bad",tm_namespace="default"}', values: 40+60x10 }
      - { series: 'althing_tm_oldest_in_doubt_seconds{job="althing-ok",tm_namespace="default"}', values: 5x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingTransactionInDoubt",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingTransactionInDoubtTooLong
    interval: 1m
    input_series:
      - { series: 'althing_tm_oldest_in_doubt_seconds{job="althing-bad",tm_namespace="default"}', values: 0+60x10 }
      - { series: 'althing_tm_oldest_in_doubt_seconds{job="althing-ok",tm_namespace="default"}', values: 200x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingTransactionInDoubtTooLong",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingManyTransactionsInDoubt
    interval: 1m
    input_series:
      - { series: 'althing_tm_in_doubt{job="althing-bad",tm_namespace="default",state="committing"}', values: 60x10 }
      - { series: 'althing_tm_in_doubt{job="althing-ok",tm_namespace="default",state="committing"}', values: 60x10 }
      - { series: 'althing_tm_in_doubt{job="althing-bad",tm_namespace="default",state="aborting"}', values: 60x10 }
      - { series: 'althing_tm_in_doubt{job="althing-ok",tm_namespace="default",state="aborting"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingManyTransactionsInDoubt",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingTransactionManagersDead
    interval: 1m
    input_series:
      - { series: 'althing_tm_managers{job="althing-bad",tm_namespace="default",state="dead"}', values: 1x10 }
      - { series: 'althing_tm_managers{job="althing-ok",tm_namespace="default",state="dead"}', values: 1x10 }
      - { series: 'althing_tm_managers{job="althing-bad",tm_namespace="default",state="live"}', values: 0x10 }
      - { series: 'althing_tm_managers{job="althing-ok",tm_namespace="default",state="live"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingTransactionManagersDead",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingHeuristicOutcome
    interval: 1m
    input_series:
      - { series: 'althing_tm_heuristic_outcomes{job="althing-bad",tm_namespace="default"}', values: 1x10 }
      - { series: 'althing_tm_heuristic_outcomes{job="althing-ok",tm_namespace="default"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingHeuristicOutcome",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingDecisionLogUnreadable
    interval: 1m
    input_series:
      - { series: 'althing_tm_log_unreadable{job="althing-bad",tm_namespace="default"}', values: 1x10 }
      - { series: 'althing_tm_log_unreadable{job="althing-ok",tm_namespace="default"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingDecisionLogUnreadable",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingPreparedTransactionOld
    interval: 1m
    input_series:
      - { series: 'althing_sql_oldest_prepared_seconds{job="althing-bad"}', values: 0+60x10 }
      - { series: 'althing_sql_oldest_prepared_seconds{job="althing-ok"}', values: 200x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingPreparedTransactionOld",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingSagaRunsNeedAttention
    interval: 1m
    input_series:
      - { series: 'althing_saga_runs{job="althing-bad",saga_namespace="default",status="stuck"}', values: 1x20 }
      - { series: 'althing_saga_runs{job="althing-ok",saga_namespace="default",status="stuck"}', values: 0x20 }
      - { series: 'althing_saga_runs{job="althing-bad",saga_namespace="default",status="paused"}', values: 0x20 }
      - { series: 'althing_saga_runs{job="althing-ok",saga_namespace="default",status="paused"}', values: 4x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingSagaRunsNeedAttention",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingJobFailed
    interval: 1m
    input_series:
      - { series: 'althing_job_last_failure_timestamp_seconds{job="althing-bad"}', values: 60x10 }
      - { series: 'althing_job_last_failure_timestamp_seconds{job="althing-ok"}', values: -3600x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingJobFailed",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingChangeLogGrowing
    interval: 1m
    input_series:
      - { series: 'althing_change_log_bytes{job="althing-bad",subscriber="a"}', values: 600x10 }
      - { series: 'althing_change_log_limit_bytes{job="althing-bad",subscriber="a"}', values: 1000x10 }
      - { series: 'althing_change_log_bytes{job="althing-ok",subscriber="a"}', values: 400x10 }
      - { series: 'althing_change_log_limit_bytes{job="althing-ok",subscriber="a"}', values: 1000x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingChangeLogGrowing",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingChangeLogInvalid
    interval: 1m
    input_series:
      - { series: 'althing_change_log_invalid{job="althing-bad",subscriber="a"}', values: 1x10 }
      - { series: 'althing_change_log_invalid{job="althing-ok",subscriber="a"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingChangeLogInvalid",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingCertificateExpiring
    interval: 1m
    input_series:
      - { series: 'althing_certificate_expiry_timestamp_seconds{job="althing-bad",use="node"}', values: 2000000x20 }
      - { series: 'althing_certificate_expiry_timestamp_seconds{job="althing-ok",use="node"}', values: 3000000x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingCertificateExpiring",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingCertificateReloadFailed
    interval: 1m
    input_series:
      - { series: 'althing_certificate_reload_failed{job="althing-bad"}', values: 1x10 }
      - { series: 'althing_certificate_reload_failed{job="althing-ok"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingCertificateReloadFailed",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingLoginsThrottled
    interval: 1m
    input_series:
      - { series: 'althing_logins_total{job="althing-bad",outcome="throttled"}', values: 0+5x20 }
      - { series: 'althing_logins_total{job="althing-ok",outcome="throttled"}', values: 5x20 }
      - { series: 'althing_logins_total{job="althing-bad",outcome="success"}', values: 0x20 }
      - { series: 'althing_logins_total{job="althing-ok",outcome="success"}', values: 0+5x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingLoginsThrottled",alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingMixedVersions
    interval: 1m
    input_series:
      - { series: 'althing_build_info{job="althing-bad",instance="1",version="1"}', values: 1x260 }
      - { series: 'althing_build_info{job="althing-ok",instance="1",version="1"}', values: 1x260 }
      - { series: 'althing_build_info{job="althing-bad",instance="2",version="2"}', values: 1x260 }
      - { series: 'althing_build_info{job="althing-ok",instance="2",version="1"}', values: 1x260 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingMixedVersions",alertstate="firing"})
        eval_time: 250m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
  - name: AlthingUpgradeNotFinalized
    interval: 1m
    input_series:
      - { series: 'althing_cluster_version_supported{job="althing-bad",bound="max"}', values: 2x1460 }
      - { series: 'althing_cluster_version_supported{job="althing-ok",bound="max"}', values: 2x1460 }
      - { series: 'althing_cluster_version{job="althing-bad"}', values: 1x1460 }
      - { series: 'althing_cluster_version{job="althing-ok"}', values: 2x1460 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AlthingUpgradeNotFinalized",alertstate="firing"})
        eval_time: 1450m
        exp_samples: [{ labels: '{job="althing-bad"}', value: 1 }]
