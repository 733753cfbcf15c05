#!/usr/bin/env python3
"""Writes the dashboards for Grafana, docs/dashboards/*.json, from the tables below. tests/api/test_docs.py runs their queries."""
import json
import pathlib

OUT = pathlib.Path(__file__).resolve().parents[1] / "docs" / "dashboards"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}


def rate(metric, by="", more=""):
    """The rate of a counter, as a sum over the chosen processes or for each value of a label."""
    return "sum%s(rate(%s{F%s}[$__rate_interval]))" % (" by (%s) " % by if by else " ", metric, more)


def p99(metric, by="instance"):
    return "histogram_quantile(0.99, sum by (le, %s) (rate(%s_bucket{F}[$__rate_interval])))" % (by, metric)


# For each dashboard its title and panels: title, unit, and queries with their legends. F stands for the filter of processes. Processes are
# the instances in the legend. A text in place of a panel begins a row.
ALL = "{{instance}}"
DASHBOARDS = {
    "overview": ("Tidemark", [
        ("Processes", "short", {"count by (version) (tide_build_info{F})": "{{version}}"}),
        ("Samples written", "cps", {rate("tide_distributor_samples_total", "outcome"): "{{outcome}}"}),
        ("Requests for reading", "reqps", {rate("tide_querier_requests_total", "outcome"): "{{outcome}}"}),
        ("Duration of write requests, 99 %", "s", {p99("tide_distributor_write_duration_seconds"): ALL}),
        ("Duration of queries, 99 %", "s", {p99("tide_querier_query_duration_seconds", "kind"): "{{kind}}"}),
        ("Alarms of the cluster", "short", {"max by (alarm) (tide_cluster_alarm{F})": "{{alarm}}"}),
        ("Memory, in parts of the limit for writes", "percentunit", {"process_resident_memory_anon_bytes{F} / tide_memory_limit_bytes{F}": ALL}),
        ("CPU", "short", {"rate(process_cpu_seconds_total{F}[$__rate_interval])": ALL}),
        ("Free part of the disk", "percentunit", {"tide_disk_free_bytes{F} / tide_disk_size_bytes{F}": ALL}),
        ("Series in memory", "short", {"tide_head_series{F}": ALL}),
        ("Time since the start", "s", {"time() - process_start_time_seconds{F}": ALL}),
        ("Open files, in parts of the limit", "percentunit", {"process_open_fds{F} / process_max_fds{F}": ALL}),
    ]),
    "writes": ("Tidemark: writes", [
        ("Requests", "reqps", {rate("tide_distributor_requests_total", "outcome"): "{{outcome}}"}),
        ("Samples", "cps", {rate("tide_distributor_samples_total", "outcome"): "{{outcome}}"}),
        ("Received bytes, compressed", "Bps", {"rate(tide_distributor_received_bytes_total{F}[$__rate_interval])": ALL}),
        ("Duration of requests, 99 %", "s", {p99("tide_distributor_write_duration_seconds"): ALL}),
        ("Time that requests wait for a thread, 99 %", "s", {p99("tide_http_queue_duration_seconds", "pool"): "{{pool}}"}),
        ("Invalid parts of requests", "cps", {rate("tide_distributor_client_errors_total", "fault"): "{{fault}}"}),
        ("Requests refused for lack of room", "reqps", {rate("tide_distributor_throttled_total", "why"): "{{why}}"}),
        ("Unanswered requests", "bytes", {"tide_distributor_in_flight_bytes{F}": ALL}),
        ("Series sent with their labels", "cps", {"rate(tide_distributor_series_with_labels_total{F}[$__rate_interval])": ALL}),
        "The log",
        ("Duration of synced writes, 99 %", "s", {p99("tide_raft_log_write_duration_seconds"): ALL}),
        ("Written bytes", "Bps", {"rate(tide_raft_log_payload_bytes_total{F}[$__rate_interval])": ALL}),
        ("Pushes that wait", "bytes", {"tide_ingester_queue_bytes{F}": ALL}),
        ("Log since the last checkpoint", "bytes", {"tide_ingester_raft_log_bytes{F}": ALL}),
        ("Samples that shards refused", "cps", {"rate(tide_ingester_samples_refused_total{F}[$__rate_interval])": ALL}),
        ("Failures", "cps", {rate("tide_raft_log_failures_total"): "writes to the log", rate("tide_ingester_checkpoint_failures_total"): "checkpoints"}),
    ]),
    "reads": ("Tidemark: reads", [
        ("Requests", "reqps", {rate("tide_querier_requests_total", "outcome"): "{{outcome}}"}),
        ("Duration of queries, 99 %", "s", {p99("tide_querier_query_duration_seconds", "kind"): "{{kind}}"}),
        ("Mean duration of queries", "s", {"%s / %s" % (rate("tide_querier_query_duration_seconds_sum", "kind"), rate("tide_querier_query_duration_seconds_count", "kind")): "{{kind}}"}),
        ("Running queries", "short", {"tide_querier_active_queries{F}": ALL}),
        ("Memory of running queries", "bytes", {"tide_querier_memory_bytes{F}": ALL}),
        ("Samples read", "cps", {"rate(tide_querier_samples_read_total{F}[$__rate_interval])": ALL}),
        ("Steps taken from earlier results", "percentunit",
         {"%s / (%s + %s)" % (rate("tide_promql_cache_hit_steps_total"), rate("tide_promql_cache_hit_steps_total"), rate("tide_promql_cache_miss_steps_total")): "steps"}),
        ("Memory of earlier results", "bytes", {"tide_promql_cache_bytes{F}": ALL}),
        ("Queries evaluated again, partial answers", "cps",
         {rate("tide_querier_query_retries_total"): "evaluated again", rate("tide_querier_partial_responses_total"): "partial"}),
        "Blocks",
        ("Pages found in the cache", "percentunit",
         {"%s / (%s + %s)" % (rate("tide_block_cache_hits_total"), rate("tide_block_cache_hits_total"), rate("tide_block_cache_misses_total")): "pages"}),
        ("Memory of pages and headers", "bytes", {"sum(tide_block_cache_bytes{F})": "pages", "sum(tide_blockstore_open_bytes{F})": "headers"}),
        ("Opened blocks", "cps", {rate("tide_blockstore_blocks_opened_total"): "opened", rate("tide_blockstore_open_failures_total"): "failures"}),
        "Rules",
        ("Evaluations of rules", "cps", {rate("tide_ruler_rule_evaluations_total"): "all", rate("tide_ruler_rule_evaluation_failures_total"): "failures"}),
        ("Late and missed evaluations of groups", "cps",
         {rate("tide_ruler_group_evaluations_late_total"): "late", rate("tide_ruler_group_evaluations_missed_total"): "missed"}),
        ("Alerts sent", "cps", {rate("tide_ruler_alerts_sent_total"): "sent", rate("tide_ruler_notification_failures_total"): "failed requests"}),
    ]),
    "cluster": ("Tidemark: cluster", [
        ("Alarms", "short", {"max by (alarm) (tide_cluster_alarm{F})": "{{alarm}}"}),
        ("Shards", "short", {"max(tide_cluster_leaderless_shards{F})": "without a leader", "max(tide_cluster_moving_shards{F})": "on the move"}),
        ("Silent ingesters", "short", {"max(tide_cluster_unreachable_nodes{F})": "ingesters"}),
        ("Shards led", "short", {"tide_raft_leaders{F}": ALL}),
        ("Elections", "cps", {"rate(tide_raft_elections_won_total{F}[$__rate_interval])": ALL}),
        ("Entries by which replicas are behind", "short", {"tide_raft_lag_entries{F}": ALL}),
        ("Settings that differ from those of the cluster", "short", {"tide_cluster_settings_mismatched{F}": ALL}),
        ("Changes of the cluster map", "cps", {rate("tide_cluster_map_changes_total", "by"): "{{by}}"}),
        ("Processes with an old cluster map", "short", {"tide_cluster_map_version{F} < bool scalar(max(tide_cluster_map_version{F}))": ALL}),
        "Between processes",
        ("Pushes sent again or failed", "cps", {rate("tide_shardrpc_pushes_retried_total"): "sent again", rate("tide_shardrpc_pushes_failed_total"): "failed"}),
        ("Unanswered pushes", "bytes", {"tide_shardrpc_pushes_in_flight_bytes{F}": ALL}),
        ("Shards asked again by queries", "cps", {"rate(tide_shardrpc_read_shards_retried_total{F}[$__rate_interval])": ALL}),
        ("Sent bytes", "Bps", {"rate(tide_rpc_sent_bytes_total{F}[$__rate_interval])": ALL}),
        ("Calls", "cps", {rate("tide_rpc_calls_total", "side, outcome"): "{{side}} {{outcome}}"}),
        ("Copied checkpoints and blocks", "Bps", {"rate(tide_file_transfer_received_bytes_total{F}[$__rate_interval])": ALL}),
    ]),
    "storage": ("Tidemark: storage", [
        ("Free part of the disk", "percentunit", {"tide_disk_free_bytes{F} / tide_disk_size_bytes{F}": ALL}),
        ("Day when the disk will be full", "dateTimeAsIso", {"tide_disk_full_timestamp_seconds{F} * 1000": ALL}),
        ("Files of the log", "bytes", {"tide_raft_log_file_bytes{F}": ALL}),
        "Memory",
        ("Series", "short", {"tide_head_series{F}": ALL}),
        ("Samples", "short", {"tide_head_samples{F}": ALL}),
        ("Use", "bytes", {"sum by (purpose) (tide_head_memory_bytes{F})": "{{purpose}}"}),
        "Blocks",
        ("Samples moved to blocks", "cps", {"rate(tide_ingester_flushed_samples_total{F}[$__rate_interval])": ALL}),
        ("Failures", "cps", {rate("tide_ingester_flush_failures_total"): "moving samples", rate("tide_compactor_compactions_total", more=',outcome="failed"'): "merging"}),
        ("Missing, lost or damaged blocks", "short",
         {"sum(tide_ingester_blocks_missing{F})": "missing", "sum(tide_ingester_blocks_lost{F})": "lost", "sum(tide_ingester_blocks_corrupted_total{F})": "damaged"}),
        ("Blocks waiting to be merged", "bytes", {"tide_compactor_pending_bytes{F}": ALL}),
        ("Merged bytes", "Bps", {rate("tide_compactor_read_bytes_total"): "read", rate("tide_compactor_written_bytes_total"): "written"}),
        ("Operations of the object store", "cps", {rate("tide_object_operations_total", "operation, outcome"): "{{operation}} {{outcome}}"}),
        ("Samples deleted by retention", "cps", {"rate(tide_ingester_retention_deleted_samples_total{F}[$__rate_interval])": ALL}),
        ("Duration of checkpoints, 99 %", "s", {p99("tide_ingester_checkpoint_duration_seconds"): ALL}),
        ("Blocks that an ingester still copies", "bytes", {"tide_ingester_blocks_under_replicated_bytes{F}": ALL}),
    ]),
    "tenants": ("Tidemark: tenants", [
        ("Tenants in the shard that has the most", "short", {"tide_ingester_tenants{F}": ALL}),
        ("Series in memory", "short", {"sum by (tenant) (tide_ingester_tenant_series{F})": "{{tenant}}"}),
        ("Samples received, of tenants with a limit", "cps", {'sum by (tenant) (tide_tenant_limit_usage{F,limit="samples_per_s_max"})': "{{tenant}}"}),
        ("Refused because of a limit", "cps", {rate("tide_tenant_refused_total", "tenant, limit"): "{{tenant}} {{limit}}"}),
        ("Limits", "short", {"max by (tenant, limit) (tide_tenant_limit{F})": "{{tenant}} {{limit}}"}),
        ("Requests refused for lack of room", "reqps", {rate("tide_distributor_throttled_total", "why"): "{{why}}"}),
    ]),
}


def panel(number, place, title, unit, queries):
    stat = unit == "dateTimeAsIso"
    targets = [{"refId": chr(ord("A") + i), "datasource": SOURCE, "expr": query.replace("{F", '{instance=~"$instance"'), "legendFormat": legend}
               for i, (query, legend) in enumerate(queries.items())]
    return {"id": number, "type": "stat" if stat else "timeseries", "title": title, "datasource": SOURCE, "gridPos": place,
            "fieldConfig": {"defaults": {"unit": unit, **({} if stat else {"min": 0})}, "overrides": []}, "targets": targets}


def panels(entries):
    """Places three panels beside each other."""
    x = y = 0
    for number, entry in enumerate(entries, 1):
        if isinstance(entry, str):
            y += 7 if x else 0
            yield {"id": number, "type": "row", "title": entry, "collapsed": False, "panels": [], "gridPos": {"x": 0, "y": y, "w": 24, "h": 1}}
            x, y = 0, y + 1
            continue
        yield panel(number, {"x": x, "y": y, "w": 8, "h": 7}, *entry)
        x, y = (x + 8, y) if x < 16 else (0, y + 7)


def dashboard(name, title, entries):
    variables = [{"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
                 {"name": "instance", "label": "Process", "type": "query", "datasource": SOURCE,
                  "query": {"query": "label_values(tide_build_info, instance)", "refId": "instance"}, "refresh": 2, "multi": True, "includeAll": True,
                  "allValue": ".*", "current": {"text": ["All"], "value": ["$__all"]}}]
    links = [{"type": "dashboards", "title": "Tidemark", "tags": ["tidemark"], "asDropdown": True, "keepTime": True, "includeVars": True}]
    head = {"title": title, "uid": "tidemark" if name == "overview" else "tidemark-" + name, "schemaVersion": 37, "version": 1, "editable": True,
            "refresh": "30s", "tags": ["tidemark"], "time": {"from": "now-3h", "to": "now"}, "links": links, "templating": {"list": variables}}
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
