# Alerts and recording rules for Tidemark's own metrics, for rule_files of Tidemark itself or of a Prometheus that scrapes each process.
# alerts.md tells for each alert what to do.
groups:
  - name: tidemark_records
    rules:
      - record: tidemark:samples_stored:rate5m
        expr: sum(rate(tide_distributor_samples_total{outcome="stored"}[5m]))
      - record: tidemark:write_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (le) (rate(tide_distributor_write_duration_seconds_bucket[5m])))
      - record: tidemark:query_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (le) (rate(tide_querier_query_duration_seconds_bucket[5m])))
      - record: tidemark:query_failures:ratio5m
        expr: sum(rate(tide_querier_requests_total{outcome="failed"}[5m])) / sum(rate(tide_querier_requests_total[5m]))
  - name: tidemark
    rules:
      - alert: TidemarkWritesFail
        expr: rate(tide_distributor_requests_total{outcome="failed"}[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Senders cannot write", runbook: "docs/alerts.md#tidemarkwritesfail"}
      - alert: TidemarkSamplesRefused
        expr: rate(tide_distributor_samples_total{outcome="refused"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Samples are rejected and lost", runbook: "docs/alerts.md#tidemarksamplesrefused"}
      - alert: TidemarkQueriesFail
        expr: tidemark:query_failures:ratio5m > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of all queries fail", runbook: "docs/alerts.md#tidemarkqueriesfail"}
      - alert: TidemarkRestarts
        expr: changes(process_start_time_seconds[1h]) > 2 and on (job, instance) tide_build_info
        labels: {severity: warning}
        annotations: {summary: "A process has started several times within an hour", runbook: "docs/alerts.md#tidemarkrestarts"}
      - alert: TidemarkMemoryNearlyFull
        expr: process_resident_memory_anon_bytes > 0.9 * tide_memory_limit_bytes
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Writes will soon be rejected", runbook: "docs/alerts.md#tidemarkmemorynearlyfull"}
      - alert: TidemarkReloadFailed
        expr: tide_config_last_reload_successful == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The configuration file is invalid", runbook: "docs/alerts.md#tidemarkreloadfailed"}
      - alert: TidemarkCheckpointsFail
        expr: rate(tide_ingester_checkpoint_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The log grows, and a restart takes longer", runbook: "docs/alerts.md#tidemarkcheckpointsfail"}
      - alert: TidemarkLogWritesFail
        expr: rate(tide_raft_log_failures_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The disk is full or failing", runbook: "docs/alerts.md#tidemarklogwritesfail"}
      - alert: TidemarkDiskFullSoon
        expr: tide_disk_full_timestamp_seconds - time() < 14 * 86400 and tide_disk_full_timestamp_seconds > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The disk will be full in {{ $value | humanizeDuration }}", runbook: "docs/alerts.md#tidemarkdiskfullsoon"}
      - alert: TidemarkDiskSlow
        expr: histogram_quantile(0.99, rate(tide_raft_log_write_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk delays every write", runbook: "docs/alerts.md#tidemarkdiskslow"}
      - alert: TidemarkStoreUnusable
        expr: tide_ingester_object_store_unavailable > 0
        for: 15m
        labels: {severity: critical}
        annotations: {summary: "Samples cannot move to blocks and fill the memory", runbook: "docs/alerts.md#tidemarkstoreunusable"}
      - alert: TidemarkMergesFail
        expr: increase(tide_compactor_compactions_total{outcome="failed"}[1h]) > 2
        labels: {severity: warning}
        annotations: {summary: "Blocks are not merged, and queries get slower", runbook: "docs/alerts.md#tidemarkmergesfail"}
      - alert: TidemarkBlocksDamaged
        expr: increase(tide_ingester_blocks_corrupted_total[1d]) > 0
        labels: {severity: warning}
        annotations: {summary: "The disk of an ingester has damaged blocks", runbook: "docs/alerts.md#tidemarkblocksdamaged"}
      - alert: TidemarkBlocksLost
        expr: tide_ingester_blocks_lost > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No ingester has a good copy of some blocks", runbook: "docs/alerts.md#tidemarkblockslost"}
      - alert: TidemarkNoLeader
        expr: max(tide_cluster_leaderless_shards) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Shards accept no writes and answer no queries", runbook: "docs/alerts.md#tidemarknoleader"}
      - alert: TidemarkClusterAlarm
        expr: max by (alarm) (tide_cluster_alarm{alarm!="deleted_samples"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The cluster reports {{ $labels.alarm }}", runbook: "docs/alerts.md#tidemarkclusteralarm"}
