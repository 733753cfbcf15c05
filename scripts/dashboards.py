#!/usr/bin/env python3
"""Writes the dashboards for Grafana, docs/dashboards/*.json, from the tables below. tests/api/test_docs.py runs their
queries."""
import json
import pathlib

OUT = pathlib.Path(__file__).resolve().parents[1] / "docs" / "dashboards"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}


def rate(metric, by="", more=""):
    """The rate of a counter, as a sum over the chosen processes or for each value of a label."""
    return "sum%s(rate(%s{F%s}[$__rate_interval]))" % (" by (%s) " % by if by else " ", metric, more)


def p99(metric, by="instance"):
    return "histogram_quantile(0.99, sum by (le, %s) (rate(%s_bucket{F}[$__rate_interval])))" % (by, metric)


def ingestion(signal, items, size):
    """The panels that logs and traces have alike. `signal` is "log" or "trace"."""
    return [
        ("Write requests", "reqps", {rate("tide_distributor_%s_requests_total" % signal, "outcome"): "{{outcome}}"}),
        ("Received items", "cps", {rate(items, "outcome"): "{{outcome}}"}),
        ("Stored bytes, uncompressed", "Bps", {rate(size, "instance"): ALL}),
        ("Write latency (p99)", "s", {p99("tide_distributor_%s_write_duration_seconds" % signal): ALL}),
        ("Throttled requests", "reqps", {rate("tide_distributor_%s_throttled_total" % signal, "reason"): "{{reason}}"}),
        ("Limited pushes", "cps", {rate("tide_ingester_%s_pushes_limited_total" % signal, "resource"): "{{resource}}"}),
        ("Memory of heads", "bytes", {"tide_%ss_head_bytes{F}" % signal: ALL}),
    ]


# For each dashboard its title and panels: title, unit, and queries with their legends. F stands for the filter of
# processes. Processes are the instances in the legend. A text in place of a panel begins a row.
ALL = "{{instance}}"
DASHBOARDS = {
    "overview": (
        "Tidemark",
        [
            ("Processes", "short", {"count by (version) (tide_build_info{F})": "{{version}}"}),
            ("Samples written", "cps", {rate("tide_distributor_samples_total", "outcome"): "{{outcome}}"}),
            ("Read requests", "reqps", {rate("tide_querier_requests_total", "outcome"): "{{outcome}}"}),
            ("Write latency (p99)", "s", {p99("tide_distributor_write_duration_seconds"): ALL}),
            ("Query latency (p99)", "s", {p99("tide_querier_query_duration_seconds", "kind"): "{{kind}}"}),
            ("Cluster alarms", "short", {"max by (alarm) (tide_cluster_alarm{F})": "{{alarm}}"}),
            (
                "Memory usage (% of limit)",
                "percentunit",
                {"process_resident_memory_anon_bytes{F} / tide_memory_limit_bytes{F}": ALL},
            ),
            ("CPU", "short", {"rate(process_cpu_seconds_total{F}[$__rate_interval])": ALL}),
            ("Free disk space (%)", "percentunit", {"tide_disk_free_bytes{F} / tide_disk_size_bytes{F}": ALL}),
            ("In-memory series", "short", {"tide_head_series{F}": ALL}),
            ("Uptime", "s", {"time() - process_start_time_seconds{F}": ALL}),
            ("File descriptors (% of limit)", "percentunit", {"process_open_fds{F} / process_max_fds{F}": ALL}),
            ("Resident memory, with mapped files", "bytes", {"process_resident_memory_bytes{F}": ALL}),
            ("Changed keys that need a restart", "short", {"tide_config_keys_pending_restart{F}": ALL}),
            ("Dropped lines of the log", "cps", {rate("tide_log_lines_dropped_total", "instance"): ALL}),
            "HTTP",
            ("Responses", "reqps", {rate("tide_http_requests_total", "pool, code"): "{{pool}} {{code}}"}),
            ("Open connections", "short", {"tide_http_connections{F}": ALL}),
            (
                "Failures",
                "cps",
                {
                    rate("tide_http_connections_refused_total"): "refused connections",
                    rate("tide_http_tls_handshake_failures_total"): "TLS handshakes",
                    rate("tide_http_request_timeouts_total"): "incomplete requests",
                    rate("tide_http_queue_full_total"): "full queues",
                },
            ),
        ],
    ),
    "writes": (
        "Tidemark: writes",
        [
            ("Requests", "reqps", {rate("tide_distributor_requests_total", "outcome"): "{{outcome}}"}),
            ("Samples", "cps", {rate("tide_distributor_samples_total", "outcome"): "{{outcome}}"}),
            (
                "Received bytes, compressed",
                "Bps",
                {"rate(tide_distributor_received_bytes_total{F}[$__rate_interval])": ALL},
            ),
            ("Latency (p99)", "s", {p99("tide_distributor_write_duration_seconds"): ALL}),
            ("Queue time (p99)", "s", {p99("tide_http_queue_duration_seconds", "pool"): "{{pool}}"}),
            ("Stored items", "cps", {rate("tide_distributor_stored_items_total", "signal"): "{{signal}}"}),
            ("Duplicate items", "cps", {rate("tide_distributor_duplicate_items_total", "signal"): "{{signal}}"}),
            (
                "Rejected items",
                "cps",
                {
                    rate(
                        "tide_distributor_rejected_items_total", "tenant, signal, reason"
                    ): "{{tenant}} {{signal}} {{reason}}"
                },
            ),
            (
                "Rejected requests",
                "reqps",
                {
                    rate(
                        "tide_distributor_rejected_requests_total", "tenant, signal, reason"
                    ): "{{tenant}} {{signal}} {{reason}}"
                },
            ),
            ("Client errors", "cps", {rate("tide_distributor_client_errors_total", "reason"): "{{reason}}"}),
            ("Throttled requests", "reqps", {rate("tide_distributor_throttled_total", "reason"): "{{reason}}"}),
            ("In-flight requests", "bytes", {"tide_distributor_in_flight_bytes{F}": ALL}),
            (
                "Reference cache misses",
                "cps",
                {"rate(tide_distributor_series_with_labels_total{F}[$__rate_interval])": ALL},
            ),
            (
                "Samples dropped by HA deduplication",
                "cps",
                {rate("tide_ingester_ha_deduplicated_samples_total", "instance"): ALL},
            ),
            (
                "Pushes rejected for lack of memory",
                "cps",
                {rate("tide_ingester_pushes_memory_limited_total", "instance"): ALL},
            ),
            (
                "Discarded state",
                "cps",
                {
                    rate("tide_ingester_metadata_dropped_total"): "metadata",
                    rate("tide_raft_skipped_entries_total"): "corrupt entries of the Raft log",
                    rate("tide_compactor_conflicting_samples_total"): "conflicting samples in blocks",
                },
            ),
            "Raft log",
            ("Write and fsync latency (p99)", "s", {p99("tide_raft_log_write_duration_seconds"): ALL}),
            ("Written bytes", "Bps", {"rate(tide_raft_log_payload_bytes_total{F}[$__rate_interval])": ALL}),
            ("Queued pushes", "bytes", {"tide_ingester_queue_bytes{F}": ALL}),
            ("Raft log since the last checkpoint", "bytes", {"tide_ingester_raft_log_bytes{F}": ALL}),
            (
                "Samples rejected by shards",
                "cps",
                {"rate(tide_ingester_samples_refused_total{F}[$__rate_interval])": ALL},
            ),
            (
                "Failures",
                "cps",
                {
                    rate("tide_raft_log_failures_total"): "Raft log writes",
                    rate("tide_ingester_checkpoint_failures_total"): "checkpoints",
                },
            ),
        ],
    ),
    "logs": (
        "Tidemark: logs",
        [
            *ingestion("log", "tide_distributor_log_entries_total", "tide_distributor_log_bytes_total"),
            ("Flushed lines", "cps", {rate("tide_logs_flushed_lines_total", "instance"): ALL}),
            ("Bytes read by queries", "Bps", {rate("tide_logs_query_bytes_total", "instance"): ALL}),
        ],
    ),
    "traces": (
        "Tidemark: traces",
        [
            *ingestion("trace", "tide_distributor_spans_total", "tide_distributor_span_bytes_total"),
            ("Flushed spans", "cps", {rate("tide_traces_flushed_spans_total", "instance"): ALL}),
            ("Spans read by queries", "cps", {rate("tide_querier_spans_read_total", "instance"): ALL}),
            ("Index of trace ids", "bytes", {"tide_traces_index_disk_bytes{F}": ALL}),
            ("Memory of span metrics", "bytes", {"tide_span_metrics_memory_bytes{F}": ALL}),
            (
                "Failures",
                "cps",
                {
                    rate("tide_traces_index_failures_total"): "index",
                    rate("tide_span_metrics_failures_total"): "span metrics",
                },
            ),
        ],
    ),
    "ruler": (
        "Tidemark: ruler",
        [
            ("Rule evaluations", "cps", {rate("tide_ruler_rule_evaluations_total", "instance"): ALL}),
            ("Failed evaluations", "cps", {rate("tide_ruler_rule_evaluation_failures_total", "instance"): ALL}),
            (
                "Irregular group evaluations",
                "cps",
                {rate("tide_ruler_group_evaluations_%s_total" % kind): kind for kind in ("late", "missed", "partial")},
            ),
            ("Alerts", "cps", {rate("tide_ruler_alerts_%s_total" % kind): kind for kind in ("sent", "refused")}),
            (
                "Failed requests to Alertmanagers",
                "reqps",
                {rate("tide_ruler_notification_failures_total", "instance"): ALL},
            ),
            ("Rejected results", "cps", {rate("tide_ruler_refused_samples_total", "instance"): ALL}),
            (
                "Evaluations in outages",
                "cps",
                {
                    rate("tide_ruler_partial_responses_total"): "without some shards",
                    rate("tide_ruler_rule_evaluations_suppressed_total"): "alerts held back",
                },
            ),
            "Scraper",
            ("Targets", "short", {"tide_scraper_targets{F}": ALL}),
            ("Scrapes", "cps", {rate("tide_scraper_scrapes_total", "outcome"): "{{outcome}}"}),
        ],
    ),
    "reads": (
        "Tidemark: reads",
        [
            ("Requests", "reqps", {rate("tide_querier_requests_total", "outcome"): "{{outcome}}"}),
            ("Query latency (p99)", "s", {p99("tide_querier_query_duration_seconds", "kind"): "{{kind}}"}),
            (
                "Query latency (mean)",
                "s",
                {
                    "%s / %s"
                    % (
                        rate("tide_querier_query_duration_seconds_sum", "kind"),
                        rate("tide_querier_query_duration_seconds_count", "kind"),
                    ): "{{kind}}"
                },
            ),
            ("Running queries", "short", {"tide_querier_active_queries{F}": ALL}),
            ("Memory of running queries", "bytes", {"tide_querier_memory_bytes{F}": ALL}),
            ("Samples read", "cps", {"rate(tide_querier_samples_read_total{F}[$__rate_interval])": ALL}),
            (
                "Results cache hit ratio",
                "percentunit",
                {
                    "%s / (%s + %s)"
                    % (
                        rate("tide_promql_cache_hit_steps_total"),
                        rate("tide_promql_cache_hit_steps_total"),
                        rate("tide_promql_cache_miss_steps_total"),
                    ): "steps"
                },
            ),
            ("Results cache size", "bytes", {"tide_promql_cache_bytes{F}": ALL}),
            (
                "Query retries and partial responses",
                "cps",
                {
                    rate("tide_querier_query_retries_total"): "retries",
                    rate("tide_querier_partial_responses_total"): "partial",
                },
            ),
            "Blocks",
            (
                "Page cache hit ratio",
                "percentunit",
                {
                    "%s / (%s + %s)"
                    % (
                        rate("tide_block_cache_hits_total"),
                        rate("tide_block_cache_hits_total"),
                        rate("tide_block_cache_misses_total"),
                    ): "pages"
                },
            ),
            (
                "Memory of pages and headers",
                "bytes",
                {"sum(tide_block_cache_bytes{F})": "pages", "sum(tide_blockstore_open_bytes{F})": "headers"},
            ),
            (
                "Opened blocks",
                "cps",
                {
                    rate("tide_blockstore_blocks_opened_total"): "opened",
                    rate("tide_blockstore_open_failures_total"): "failures",
                },
            ),
            "Rules",
            (
                "Rule evaluations",
                "cps",
                {
                    rate("tide_ruler_rule_evaluations_total"): "all",
                    rate("tide_ruler_rule_evaluation_failures_total"): "failures",
                },
            ),
            (
                "Late and missed rule group evaluations",
                "cps",
                {
                    rate("tide_ruler_group_evaluations_late_total"): "late",
                    rate("tide_ruler_group_evaluations_missed_total"): "missed",
                },
            ),
            (
                "Alerts sent",
                "cps",
                {
                    rate("tide_ruler_alerts_sent_total"): "sent",
                    rate("tide_ruler_notification_failures_total"): "failed requests",
                },
            ),
        ],
    ),
    "cluster": (
        "Tidemark: cluster",
        [
            ("Alarms", "short", {"max by (alarm) (tide_cluster_alarm{F})": "{{alarm}}"}),
            (
                "Shards",
                "short",
                {
                    "max(tide_cluster_leaderless_shards{F})": "without a leader",
                    "max(tide_cluster_moving_shards{F})": "moving",
                },
            ),
            ("Unreachable ingesters", "short", {"max(tide_cluster_unreachable_nodes{F})": "ingesters"}),
            ("Leaders", "short", {"tide_raft_leaders{F}": ALL}),
            ("Elections", "cps", {"rate(tide_raft_elections_won_total{F}[$__rate_interval])": ALL}),
            ("Replication lag (entries)", "short", {"tide_raft_lag_entries{F}": ALL}),
            ("Mismatched settings", "short", {"tide_cluster_settings_mismatched{F}": ALL}),
            ("Cluster map changes", "cps", {rate("tide_cluster_map_changes_total", "source"): "{{source}}"}),
            (
                "Processes with a stale cluster map",
                "short",
                {"tide_cluster_map_version{F} < bool scalar(max(tide_cluster_map_version{F}))": ALL},
            ),
            ("Calls without credentials", "cps", {rate("tide_rpc_unauthenticated_calls_total", "instance"): ALL}),
            "RPC",
            (
                "Retried and failed pushes",
                "cps",
                {
                    rate("tide_shardrpc_pushes_retried_total"): "retried",
                    rate("tide_shardrpc_pushes_failed_total"): "failed",
                },
            ),
            ("In-flight pushes", "bytes", {"tide_shardrpc_pushes_in_flight_bytes{F}": ALL}),
            ("Retried shard reads", "cps", {"rate(tide_shardrpc_read_shards_retried_total{F}[$__rate_interval])": ALL}),
            ("Sent bytes", "Bps", {"rate(tide_rpc_sent_bytes_total{F}[$__rate_interval])": ALL}),
            ("Calls", "cps", {rate("tide_rpc_calls_total", "side, outcome"): "{{side}} {{outcome}}"}),
            (
                "Checkpoint and block transfers",
                "Bps",
                {"rate(tide_file_transfer_received_bytes_total{F}[$__rate_interval])": ALL},
            ),
        ],
    ),
    "storage": (
        "Tidemark: storage",
        [
            ("Free disk space (%)", "percentunit", {"tide_disk_free_bytes{F} / tide_disk_size_bytes{F}": ALL}),
            ("Predicted date of a full disk", "dateTimeAsIso", {"tide_disk_full_timestamp_seconds{F} * 1000": ALL}),
            ("Raft log size", "bytes", {"tide_raft_log_file_bytes{F}": ALL}),
            "Memory",
            ("Series", "short", {"tide_head_series{F}": ALL}),
            (
                "Live series (% of capacity)",
                "percentunit",
                {"tide_ingester_live_series{F} / (tide_ingester_series_capacity{F} > 0)": ALL},
            ),
            ("Samples", "short", {"tide_head_samples{F}": ALL}),
            ("Usage", "bytes", {"sum by (purpose) (tide_head_memory_bytes{F})": "{{purpose}}"}),
            "Blocks",
            ("Flushed samples", "cps", {"rate(tide_ingester_flushed_samples_total{F}[$__rate_interval])": ALL}),
            (
                "Failures",
                "cps",
                {
                    rate("tide_ingester_flush_failures_total"): "flushes",
                    rate("tide_ingester_store_migration_failures_total"): "migration",
                    rate("tide_compactor_compactions_total", more=',outcome="failed"'): "compactions",
                },
            ),
            (
                "Missing, lost or corrupted blocks",
                "short",
                {
                    "sum(tide_ingester_blocks_missing{F})": "missing",
                    "sum(tide_ingester_blocks_lost{F})": "lost",
                    "sum(tide_ingester_blocks_corrupted_total{F})": "corrupted",
                },
            ),
            ("Pending compactions", "bytes", {"tide_compactor_pending_bytes{F}": ALL}),
            (
                "Compaction throughput",
                "Bps",
                {
                    rate("tide_compactor_read_bytes_total"): "read",
                    rate("tide_compactor_written_bytes_total"): "written",
                },
            ),
            (
                "Object store operations",
                "cps",
                {rate("tide_object_operations_total", "operation, outcome"): "{{operation}} {{outcome}}"},
            ),
            (
                "Samples deleted by retention",
                "cps",
                {"rate(tide_ingester_retention_deleted_samples_total{F}[$__rate_interval])": ALL},
            ),
            ("Checkpoint duration (p99)", "s", {p99("tide_ingester_checkpoint_duration_seconds"): ALL}),
            (
                "Blocks to copy",
                "bytes",
                {
                    "sum(tide_ingester_blocks_under_replicated_bytes{F})": "under-replicated",
                    "sum(tide_ingester_handoff_pending_bytes{F})": "of shards that have moved",
                    "sum(tide_ingester_store_migration_pending_bytes{F})": "to another store",
                },
            ),
            ("Time until missing blocks are copied", "s", {"tide_ingester_repair_remaining_seconds{F}": ALL}),
            ("Blocks that can be undeleted", "bytes", {"tide_ingester_blocks_restorable_bytes{F}": ALL}),
            (
                "Blocks that no shard uses",
                "short",
                {
                    "sum(tide_ingester_blocks_unreferenced{F})": "unreferenced",
                    "sum(tide_ingester_store_migration_leftover_blocks{F})": "left by a migration",
                },
            ),
        ],
    ),
    "tenants": (
        "Tidemark: tenants",
        [
            ("Tenants (highest of any shard)", "short", {"tide_ingester_tenants{F}": ALL}),
            ("In-memory series", "short", {"sum by (tenant) (tide_ingester_tenant_series{F})": "{{tenant}}"}),
            (
                "Ingestion rate of tenants with limits",
                "cps",
                {'sum by (tenant) (tide_tenant_limit_usage{F,limit="ingestion_rate"})': "{{tenant}}"},
            ),
            ("Rejected by limits", "cps", {rate("tide_tenant_refused_total", "tenant, limit"): "{{tenant}} {{limit}}"}),
            ("Limits", "short", {"max by (tenant, limit) (tide_tenant_limit{F})": "{{tenant}} {{limit}}"}),
            ("Throttled requests", "reqps", {rate("tide_distributor_throttled_total", "reason"): "{{reason}}"}),
        ],
    ),
}


def panel(number, place, title, unit, queries):
    stat = unit == "dateTimeAsIso"
    targets = [
        {
            "refId": chr(ord("A") + i),
            "datasource": SOURCE,
            "expr": query.replace("{F", '{instance=~"$instance"'),
            "legendFormat": legend,
        }
        for i, (query, legend) in enumerate(queries.items())
    ]
    return {
        "id": number,
        "type": "stat" if stat else "timeseries",
        "title": title,
        "datasource": SOURCE,
        "gridPos": place,
        "fieldConfig": {"defaults": {"unit": unit, **({} if stat else {"min": 0})}, "overrides": []},
        "targets": targets,
    }


def panels(entries):
    """Places three panels beside each other."""
    x = y = 0
    for number, entry in enumerate(entries, 1):
        if isinstance(entry, str):
            y += 7 if x else 0
            yield {
                "id": number,
                "type": "row",
                "title": entry,
                "collapsed": False,
                "panels": [],
                "gridPos": {"x": 0, "y": y, "w": 24, "h": 1},
            }
            x, y = 0, y + 1
            continue
        yield panel(number, {"x": x, "y": y, "w": 8, "h": 7}, *entry)
        x, y = (x + 8, y) if x < 16 else (0, y + 7)


def dashboard(name, title, entries):
    variables = [
        {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
        {
            "name": "instance",
            "label": "Process",
            "type": "query",
            "datasource": SOURCE,
            "query": {"query": "label_values(tide_build_info, instance)", "refId": "instance"},
            "refresh": 2,
            "multi": True,
            "includeAll": True,
            "allValue": ".*",
            "current": {"text": ["All"], "value": ["$__all"]},
        },
    ]
    links = [
        {
            "type": "dashboards",
            "title": "Tidemark",
            "tags": ["tidemark"],
            "asDropdown": True,
            "keepTime": True,
            "includeVars": True,
        }
    ]
    head = {
        "title": title,
        "uid": "tidemark" if name == "overview" else "tidemark-" + name,
        "schemaVersion": 37,
        "version": 1,
        "editable": True,
        "refresh": "30s",
        "tags": ["tidemark"],
        "time": {"from": "now-3h", "to": "now"},
        "links": links,
        "templating": {"list": variables},
    }
    lines = ["  %s: %s" % (json.dumps(key), json.dumps(value)) for key, value in head.items()]
    lines.append('  "panels": [\n    %s\n  ]' % ",\n    ".join(map(json.dumps, panels(entries))))
    return "{\n%s\n}\n" % ",\n".join(lines)


def texts():
    """Returns the text of each file by its name."""
    return {name + ".json": dashboard(name, *content) for name, content in DASHBOARDS.items()}


if __name__ == "__main__":
    OUT.mkdir(exist_ok=True)
    for file, text in texts().items():
        (OUT / file).write_text(text, encoding="utf-8")
