# Alerts and recording rules for Tidemark's own metrics. They are built into Tidemark, and also work in a Prometheus that scrapes each process.
# reference/alerts.md has a runbook for each alert.
groups:
  # These rules would give wrong results with a part of their series, so they wait for unavailable shards.
  - name: tidemark_totals
    rules:
      - record: tidemark:samples_stored:rate5m
        expr: sum(rate(tide_distributor_samples_total{outcome="stored"}[5m]))
      - record: tidemark:write_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (le) (rate(tide_distributor_write_duration_seconds_bucket[5m])))
      - record: tidemark:query_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (le) (rate(tide_querier_query_duration_seconds_bucket[5m])))
      - record: tidemark:query_failures:ratio5m
        expr: sum(rate(tide_querier_requests_total{outcome="failed"}[5m])) / sum(rate(tide_querier_requests_total[5m]))
      - alert: TidemarkBackupTooOld
        expr: |
          time() - max({__name__=~"tide_backup_last_success_timestamp_seconds|tide_backup_schedule_start_timestamp_seconds"} > 0)
            > (2 * max(tide_backup_interval_seconds > 0) + 3600 or vector(2 * 86400))
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "There is no recent complete backup", runbook: "docs/reference/alerts.md#tidemarkbackuptooold"}
      - alert: TidemarkBackupsFailing
        expr: sum(increase(tide_backup_scheduled_total{outcome="failed"}[3d])) > 2 and sum(increase(tide_backup_scheduled_total{outcome="ok"}[3d])) == 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Scheduled backups are failing", runbook: "docs/reference/alerts.md#tidemarkbackupsfailing"}
      - alert: TidemarkItemsUnaccounted
        expr: |
          sum by (instance, tenant, signal) (tide_distributor_received_items_total)
          != sum by (instance, tenant, signal) ({__name__=~"tide_distributor_(stored|duplicate|rejected)_items_total"})
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The counts of {{ $labels.signal }} of the tenant {{ $labels.tenant }} do not add up", runbook: "docs/reference/alerts.md#tidemarkitemsunaccounted"}
      - alert: TidemarkQueriesFailing
        expr: tidemark:query_failures:ratio5m > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of queries are failing", runbook: "docs/reference/alerts.md#tidemarkqueriesfailing"}
      # A replica that is replaced stops sending, too. So the alert names only those that have sent since their cluster
      # last had its usual number of replicas. The quantile ignores the short times with more or fewer, as in a rollout.
      - record: tidemark:ha_replica_sending:timestamp_seconds
        expr: timestamp(sum by (tenant, cluster, replica) (rate(tide_ingester_ha_replica_samples_total[3m])) > 0)
      - record: tidemark:ha_replicas_sending:count
        expr: count by (tenant, cluster) (tidemark:ha_replica_sending:timestamp_seconds)
      - record: tidemark:ha_cluster_complete:timestamp_seconds
        expr: timestamp(tidemark:ha_replicas_sending:count >= floor(quantile_over_time(0.75, tidemark:ha_replicas_sending:count[1d])))
      - alert: TidemarkHAReplicaStopped
        expr: |
          (max_over_time(tidemark:ha_replica_sending:timestamp_seconds[1d]) unless tidemark:ha_replica_sending:timestamp_seconds)
            >= on (tenant, cluster) group_left () max_over_time(tidemark:ha_cluster_complete:timestamp_seconds[1d])
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The HA replica {{ $labels.replica }} of the tenant {{ $labels.tenant }} has stopped sending", runbook: "docs/reference/alerts.md#tidemarkhareplicastopped"}
  # While shards are unavailable, Tidemark evaluates this group with the series of the others. So missing series must not start its alerts.
  - name: tidemark
    rules:
      - alert: TidemarkWritesFailing
        expr: sum without (tenant, reason) (rate(tide_distributor_rejected_requests_total{reason=~"unavailable"}[2m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Write requests with {{ $labels.signal }} are failing", runbook: "docs/reference/alerts.md#tidemarkwritesfailing"}
      - alert: TidemarkWritesThrottled
        expr: sum by (tenant, signal) (rate(tide_distributor_rejected_requests_total{reason=~"throttled"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The {{ $labels.signal }} of the tenant {{ $labels.tenant }} are over a limit", runbook: "docs/reference/alerts.md#tidemarkwritesthrottled"}
      # These counters begin with their first rejection, which increase() does not see.
      - alert: TidemarkWritesRejected
        expr: |
          sum by (tenant, signal, reason) (
            increase(tide_distributor_rejected_requests_total{reason!~"throttled|unavailable", signal!="unknown"}[15m]) > 0
            or (tide_distributor_rejected_requests_total{reason!~"throttled|unavailable", signal!="unknown"} unless last_over_time(tide_distributor_rejected_requests_total[1h] offset 15m))
          )
        labels: {severity: warning}
        annotations: {summary: "Requests with {{ $labels.signal }} were rejected and are lost: {{ $labels.reason }}", runbook: "docs/reference/alerts.md#tidemarkwritesrejected"}
      - alert: TidemarkItemsRejected
        expr: |
          sum by (tenant, signal, reason) (
            increase(tide_distributor_rejected_items_total{reason!~"relabeling|unavailable"}[15m]) > 0
            or (tide_distributor_rejected_items_total{reason!~"relabeling|unavailable"} unless last_over_time(tide_distributor_rejected_items_total[1h] offset 15m))
          )
        labels: {severity: warning}
        annotations: {summary: "Some {{ $labels.signal }} of the tenant {{ $labels.tenant }} were rejected and are lost: {{ $labels.reason }}", runbook: "docs/reference/alerts.md#tidemarkitemsrejected"}
      - alert: TidemarkDatagramsDropped
        expr: increase(tide_distributor_jaeger_dropped_datagrams_total[15m]) > 0
        labels: {severity: warning}
        annotations: {summary: "Jaeger's agent has dropped spans: {{ $labels.reason }}", runbook: "docs/reference/alerts.md#tidemarkdatagramsdropped"}
      - alert: TidemarkRestartingFrequently
        expr: changes(process_start_time_seconds[1h]) > 2 and on (job, instance) tide_build_info
        labels: {severity: warning}
        annotations: {summary: "A process has restarted more than twice within an hour", runbook: "docs/reference/alerts.md#tidemarkrestartingfrequently"}
      - alert: TidemarkMemoryNearlyFull
        expr: tide_memory_used_bytes{use="pinned"} > ignoring (use) (0.9 * tide_memory_limit_bytes)
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Memory usage is above 90% of the limit at which writes are rejected", runbook: "docs/reference/alerts.md#tidemarkmemorynearlyfull"}
      - alert: TidemarkReloadFailed
        expr: tide_config_last_reload_successful == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The configuration file is invalid", runbook: "docs/reference/alerts.md#tidemarkreloadfailed"}
      - alert: TidemarkCheckpointsFailing
        expr: rate(tide_ingester_checkpoint_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Checkpoints are failing, so the Raft log grows and restarts take longer", runbook: "docs/reference/alerts.md#tidemarkcheckpointsfailing"}
      - alert: TidemarkRaftLogWritesFailing
        expr: rate(tide_raft_log_failures_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Writes to the Raft log are failing: the disk is full or faulty", runbook: "docs/reference/alerts.md#tidemarkraftlogwritesfailing"}
      - alert: TidemarkDiskFullSoon
        expr: tide_disk_full_timestamp_seconds - time() < 14 * 86400 and tide_disk_full_timestamp_seconds > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The disk will be full in {{ $value | humanizeDuration }}", runbook: "docs/reference/alerts.md#tidemarkdiskfullsoon"}
      - alert: TidemarkDiskSlow
        expr: histogram_quantile(0.99, rate(tide_raft_log_write_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The 99th percentile of Raft log write latency is above 0.5s", runbook: "docs/reference/alerts.md#tidemarkdiskslow"}
      - alert: TidemarkObjectStoreUnavailable
        expr: max(tide_ingester_object_store_unavailable) > 0 unless on () tide_object_store_failing_seconds
        for: 15m
        labels: {severity: critical}
        annotations: {summary: "The object store is unavailable, so samples cannot be flushed and memory usage grows", runbook: "docs/reference/alerts.md#tidemarkobjectstoreunavailable"}
      - alert: TidemarkFlushesFailing
        expr: rate(tide_ingester_flush_failures_total[15m]) > 0 unless on () tide_object_store_failing_seconds
        for: 30m
        labels: {severity: critical}
        annotations: {summary: "Flushes are failing, so recent data does not reach the object store", runbook: "docs/reference/alerts.md#tidemarkflushesfailing"}
      - alert: TidemarkManifestsFailing
        expr: increase(tide_ingester_manifest_failures_total[15m]) > 0 unless on () tide_object_store_failing_seconds
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Manifests cannot be written, so the object store alone lacks the newest blocks", runbook: "docs/reference/alerts.md#tidemarkmanifestsfailing"}
      - alert: TidemarkArchiveBehind
        expr: tide_ingester_archive_lag_seconds > 60 unless on () tide_object_store_failing_seconds
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The loss of all disks would cost the writes of the last {{ $value | humanizeDuration }}", runbook: "docs/reference/alerts.md#tidemarkarchivebehind"}
      - alert: TidemarkShardsFenced
        expr: tide_ingester_fenced_shards > 0
        labels: {severity: critical}
        annotations: {summary: "This installation is not the writer of its object store, so it flushes nothing", runbook: "docs/reference/alerts.md#tidemarkshardsfenced"}
      - alert: TidemarkRetentionWillDelete
        expr: max(tide_ingester_retention_grace_samples) > 0
        labels: {severity: critical}
        annotations:
          summary: 'A changed retention will delete data within an hour. Tenants:{{ range query "group by (tenant) (tide_ingester_retention_grace_tenant)" | sortByLabel "tenant" }} {{ .Labels.tenant }}{{ end }}'
          runbook: "docs/reference/alerts.md#tidemarkretentionwilldelete"
      - alert: TidemarkCompactionsFailing
        expr: increase(tide_compactor_compactions_total{outcome="failed"}[1h]) > 2 unless on () tide_object_store_failing_seconds
        labels: {severity: warning}
        annotations: {summary: "Compactions are failing, so queries get slower", runbook: "docs/reference/alerts.md#tidemarkcompactionsfailing"}
      - alert: TidemarkBlocksCorrupted
        expr: increase(tide_ingester_blocks_corrupted_total[1d]) > 0
        labels: {severity: warning}
        annotations: {summary: "An ingester has found corrupted blocks on its disk", runbook: "docs/reference/alerts.md#tidemarkblockscorrupted"}
      - alert: TidemarkDiscoveryFailing
        expr: tide_scraper_jobs_with_failing_discovery > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The scrape targets of {{ $labels.instance }} may be outdated", runbook: "docs/reference/alerts.md#tidemarkdiscoveryfailing"}
      - alert: TidemarkTargetsRefused
        expr: tide_scraper_refused_targets > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The scraper {{ $labels.instance }} has no room for some targets", runbook: "docs/reference/alerts.md#tidemarktargetsrefused"}
      - alert: TidemarkScrapesDropped
        expr: increase(tide_scraper_dropped_samples_total[15m]) > 0
        labels: {severity: critical}
        annotations: {summary: "The scraper {{ $labels.instance }} has dropped samples", runbook: "docs/reference/alerts.md#tidemarkscrapesdropped"}
      - alert: TidemarkBlocksLost
        expr: tide_ingester_blocks_lost > 0 or tide_ingester_blocks_missing > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Blocks are missing from the object store, so queries that need them fail", runbook: "docs/reference/alerts.md#tidemarkblockslost"}
      - alert: TidemarkRuleEvaluationsFailing
        expr: rate(tide_ruler_rule_evaluation_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Rules cannot be evaluated on {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarkruleevaluationsfailing"}
      - alert: TidemarkRuleEvaluationsMissed
        expr: rate(tide_ruler_group_evaluations_missed_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Rule groups skip evaluations on {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarkruleevaluationsmissed"}
      - alert: TidemarkNotificationsFailing
        expr: rate(tide_ruler_notification_failures_total[2m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "An Alertmanager does not receive the alerts of {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarknotificationsfailing"}
      - alert: TidemarkNotificationsDropped
        expr: increase(tide_ruler_alerts_refused_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Alerts were given up by {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarknotificationsdropped"}
      - alert: TidemarkSpanMetricsFailing
        expr: rate(tide_span_metrics_failures_total[5m]) > 0 or rate(tide_span_metrics_rejected_samples_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Span metrics cannot be written by {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarkspanmetricsfailing"}
      - alert: TidemarkTraceIndexFailing
        expr: rate(tide_traces_index_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The index of trace ids fails on {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarktraceindexfailing"}
      - alert: TidemarkLogsOrTracesLimited
        expr: rate(tide_ingester_log_pushes_limited_total[5m]) > 0 or rate(tide_ingester_trace_pushes_limited_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Logs or spans exceed their share of {{ $labels.resource }} on {{ $labels.instance }}", runbook: "docs/reference/alerts.md#tidemarklogsortraceslimited"}
      - alert: TidemarkSpanMetricsOverflow
        expr: increase(tide_span_metrics_overflows_total[15m]) > 0
        labels: {severity: warning}
        annotations: {summary: "Span metrics are at a limit, and lack the names of some operations", runbook: "docs/reference/alerts.md#tidemarkspanmetricsoverflow"}
      - alert: TidemarkNoLeader
        expr: max(tide_cluster_leaderless_shards) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Shards without a leader are unavailable for writes and queries", runbook: "docs/reference/alerts.md#tidemarknoleader"}
      - alert: TidemarkNodeUnhealthy
        expr: tide_raft_node_fault{cause!~"recovering|apply_slow"} > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The ingester {{ $labels.instance }} avoids leadership: {{ $labels.cause }}", runbook: "docs/reference/alerts.md#tidemarknodeunhealthy"}
      - alert: TidemarkInsufficientCapacity
        expr: max(tide_cluster_alarm{alarm="insufficient_capacity"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No ingester has room for the replicas of {{ $value }} shards", runbook: "docs/reference/alerts.md#tidemarkinsufficientcapacity"}
      - alert: TidemarkNodeUnreachable
        expr: max(tide_cluster_alarm{alarm="unreachable_node"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Processes cannot connect to a running ingester", runbook: "docs/reference/alerts.md#tidemarknodeunreachable"}
      - alert: TidemarkClusterIDMismatch
        expr: tide_cluster_alarm{alarm="cluster_id_mismatch"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} may have created a second cluster", runbook: "docs/reference/alerts.md#tidemarkclusteridmismatch"}
      - alert: TidemarkClusterAlarm
        expr: |
          max by (alarm) (tide_cluster_alarm{alarm!~"deleted_samples|unreachable_node|cluster_id_mismatch"}) > 0
            unless (max by (alarm) (tide_cluster_alarm{alarm="store_unavailable"}) and on () tide_object_store_failing_seconds)
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The cluster reports {{ $labels.alarm }}", runbook: "docs/reference/alerts.md#tidemarkclusteralarm"}
  # These must fire sooner than the other groups are evaluated. One process exports the metrics of owners, and may miss a round.
  - name: tidemark_owners
    interval: 15s
    rules:
      - alert: TidemarkObjectStoreUnreachable
        expr: max by (store) (tide_object_store_failing_seconds) >= 45
        labels: {severity: critical}
        annotations: {summary: "All requests to {{ $labels.store }} have failed for {{ $value | humanizeDuration }}", runbook: "docs/reference/alerts.md#tidemarkobjectstoreunreachable"}
      - alert: TidemarkNoMemoryForNewSeries
        expr: max by (tenant, origin_label, origin, origin_namespace, metric) (tide_ingester_series_shortage_seconds)
        labels: {severity: warning}
        annotations:
          summary: >-
            New series do not fit{{ with $labels.tenant }} in the tenant {{ . }}{{ end }}{{ with $labels.origin }},
            where {{ $labels.origin_label }}={{ . }}{{ with $labels.origin_namespace }} of the namespace {{ . }}{{ end }} has grown most{{ end }}{{ with $labels.metric }}, by the metric {{ . }}{{ end }}
          runbook: "docs/reference/alerts.md#tidemarknomemoryfornewseries"
      - alert: TidemarkTenantNearSeriesLimit
        expr: |
          sum by (tenant) (tide_ingester_tenant_series) > 0.8 * max by (tenant) (tide_ingester_tenant_series_limit)
            unless on (tenant) last_over_time(tide_owner_tenant_series_limit[2m])
        for: 30s
        labels: {severity: warning}
        annotations: {summary: "The tenant {{ $labels.tenant }} has used over 80% of its series limit", runbook: "docs/reference/alerts.md#tidemarktenantnearserieslimit"}
      - alert: TidemarkMetricNearSeriesLimit
        expr: sum by (tenant, metric) (tide_ingester_metric_series_limit_used_ratio) > 0.8
        for: 30s
        labels: {severity: warning}
        annotations: {summary: "The metric {{ $labels.metric }} of the tenant {{ $labels.tenant }} has used over 80% of its series limit", runbook: "docs/reference/alerts.md#tidemarkmetricnearserieslimit"}
      - alert: TidemarkOwnerNearSeriesLimit
        expr: |
          max by (tenant, owner) (last_over_time(tide_owner_limited_series[2m]))
            > 0.8 * max by (tenant, owner) (last_over_time(tide_owner_series_limit[2m]))
        labels: {severity: warning}
        annotations: {summary: "The owner {{ $labels.owner }} of the tenant {{ $labels.tenant }} has used over 80% of its series limit", runbook: "docs/reference/alerts.md#tidemarkownernearserieslimit"}
      - alert: TidemarkOwnerFillsTenantLimit
        expr: |
          topk by (tenant) (1, max by (tenant, owner) (last_over_time(tide_owner_limited_series[2m])))
            and on (tenant) (
              sum by (tenant) (max by (tenant, owner) (last_over_time(tide_owner_limited_series[2m])))
                > 0.8 * max by (tenant) (last_over_time(tide_owner_tenant_series_limit[2m])))
        labels: {severity: warning}
        annotations: {summary: "The tenant {{ $labels.tenant }} has used over 80% of its series limit, and its largest owner is {{ $labels.owner }}", runbook: "docs/reference/alerts.md#tidemarkownerfillstenantlimit"}
