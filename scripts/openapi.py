#!/usr/bin/env python3
"""Regenerates docs/openapi.json and docs/reference/endpoints.md. Usage: [TIDEMARK=PROGRAM] scripts/openapi.py

The program lists its routes with their methods and permissions. This script adds what they mean, and fails if a route
has no description or a description has no route. tests/api/test_openapi.py checks that both files are current,
and compares the first with responses."""
import collections
import json
import pathlib
import posixpath
import re
import sys
import urllib.parse

ROOT = pathlib.Path(__file__).resolve().parents[1]
OUTPUT = ROOT / "docs/openapi.json"
ENDPOINTS = ROOT / "docs/reference/endpoints.md"
INTRODUCTION = (
    "Every path is also served below `/prometheus`. HEAD works wherever GET does. In a cluster, a process serves the paths of its roles. "
    "Credentials are only needed if users are configured, and a client certificate may replace them; `x-permission` is what the user "
    "needs. Responses may have more fields than their schemas. The documents of the tags have the details."
)
ENDPOINTS_HEAD = """# HTTP endpoints

<!-- Generated from the program's routes by scripts/openapi.py. Do not edit. -->

This page lists every path that a single process serves. [HTTP API](api.md) has the rules for all
requests, and [openapi.json](../openapi.json) has the parameters and responses of each path.

**Permission** is what a [user](../how-to/security.md#users) needs. `user` means that any valid
credentials are enough, and `nothing` that none are needed. **Restricted users** are those with
[access by label](../how-to/label-access.md): an endpoint `refuses` them, `filters` its data for
them, or is `shared` by all users.
"""
# Each group of operations has a heading, and a page with the details.
Tag = collections.namedtuple("Tag", "heading page")
TAGS = {
    "write": Tag("Sending metrics", "reference/api.md#writing"),
    "promql": Tag("Querying metrics", "reference/api.md#queries"),
    "status": Tag("Status and health", "reference/api.md#status-endpoints"),
    "rules": Tag("Rules, alerts and silences", "reference/api.md#managing-rules"),
    "dashboards": Tag("Dashboards", "reference/dashboards.md#http-api"),
    "admin": Tag("Administration", "reference/api.md#admin-endpoints"),
    "backup": Tag("Backups", "reference/api.md#backups"),
    "send logs": Tag("Sending logs", "reference/logs-ingestion.md"),
    "loki": Tag("Querying logs", "reference/logs-api.md"),
    "send traces": Tag("Sending traces", "reference/traces-ingestion.md"),
    "tempo": Tag("Querying traces as in Tempo", "reference/traces-api.md#tempos-api"),
    "jaeger": Tag("Querying traces as in Jaeger", "reference/traces-api.md#jaegers-apis"),
    "stubs": Tag("Stubs for the clients of other programs", "reference/api.md#stubs"),
}

# ---- Schemas ----

STRING, INTEGER, NUMBER, BOOLEAN, OBJECT = (
    {"type": name} for name in ("string", "integer", "number", "boolean", "object")
)


def ref(kind, name):
    return {"$ref": "#/components/%s/%s" % (kind, name)}


def array(items):
    return {"type": "array", "items": items}


def mapping(values):
    return {**OBJECT, "additionalProperties": values}


def enum(*values):
    return {**STRING, "enum": list(values)}


def record(**fields):
    """Returns the schema of an object. A field whose name ends with _ is optional."""
    required = [name for name in fields if not name.endswith("_")]
    return {
        **OBJECT,
        **({"required": required} if required else {}),
        "properties": {name.rstrip("_"): field for name, field in fields.items()},
    }


LABELS, STRINGS, OBJECTS = ref("schemas", "Labels"), array(STRING), array(OBJECT)
POINT = {
    "type": "array",
    "minItems": 2,
    "maxItems": 2,
    "description": "Unix seconds, and the value as a string or a histogram.",
}
SCHEMAS = {
    "Labels": mapping(STRING),
    "Series": record(metric=LABELS, value_=POINT, histogram_=POINT, values_=array(POINT), histograms_=array(POINT)),
    "Stream": record(
        stream=LABELS,
        values=array({"type": "array", "description": "Unix nanoseconds as a string, the line, and optional labels."}),
    ),
    "Result": {
        "oneOf": [
            record(resultType=enum("vector", "matrix"), result=array(ref("schemas", "Series")), stats_=OBJECT),
            record(resultType=enum("streams"), result=array(ref("schemas", "Stream")), stats_=OBJECT),
            record(resultType=enum("scalar", "string"), result=POINT, stats_=OBJECT),
        ]
    },
    "BuildInfo": record(application=STRING, version=STRING, revision=STRING, buildDate=STRING),
    "Success": record(status=enum("success"), warnings_=STRINGS, infos_=STRINGS),
    "Error": record(status=enum("error"), errorType=STRING, error=STRING),
}

# ---- Bodies ----


def content(*types):
    return {name: {} for name in types}


def as_json(schema):
    return {"application/json": {"schema": schema}}


def data(schema):
    """Returns a body with the envelope of Prometheus' API."""
    return as_json({"allOf": [ref("schemas", "Success"), record(data=schema)]})


def jaeger(schema):
    return as_json(record(data=schema))


TEXT, YAML, BYTES = content("text/plain"), content("application/yaml"), content("application/octet-stream")
PROTOBUF, NDJSON = content("application/x-protobuf"), content("application/x-ndjson")
OTLP = content("application/x-protobuf", "application/json")
RESULT, BUILD_INFO = data(ref("schemas", "Result")), ref("schemas", "BuildInfo")
RESPONSES = {
    "Error": {
        "description": "4xx: do not repeat the request, except after 408 and 429. 5xx: repeat it.",
        "content": as_json(ref("schemas", "Error")),
    },
    "OtherError": {
        "description": "The same statuses, with that body or the one that clients of this protocol expect.",
        "content": {**TEXT, **OTLP},
    },
}
FORM = {
    "description": "The parameters may be sent as a form instead.",
    "content": content("application/x-www-form-urlencoded"),
}

# ---- Parameters ----

# A name with a prefix such as "loki-" is a parameter whose meaning differs in that API. Each has a schema, a
# description, and maybe an example.
TIME, DURATION = "Unix seconds or RFC 3339.", "Seconds, or a duration such as 5m."
LOKI_TIME = "Unix seconds, Unix nanoseconds (more than ten digits) or RFC 3339."
PARAMETERS = {
    "query": (STRING, "PromQL.", "up"),
    "time": (STRING, TIME + " Default: now."),
    "step": (STRING, DURATION, "60"),
    "start": (STRING, TIME, "1700000000"),
    "end": (STRING, TIME, "1700000600"),
    "lookback_delta": (STRING, DURATION),
    "match[]": (STRINGS, "Selectors.", ['{job="api"}']),
    "limit": (INTEGER, "The most items to return."),
    "timeout": (STRING, DURATION),
    "max_source_resolution": (STRING, "The coarsest downsampled data to use: 0, 5m, 1h or auto."),
    "resolution": (STRING, "Reads only the data of this resolution: 0, 5m or 1h."),
    "aggregate": (enum("first", "last", "resets", "min", "max", "sum", "count"), "The aggregate of downsampled data."),
    "nocache": (STRING, "1 bypasses the results cache."),
    "optimize": (BOOLEAN, "False evaluates the query as it is written."),
    "disable_passes": (STRING, "Names of passes that the plan must do without, separated by commas."),
    "browse": (STRING, "1: the query does not count as a use of its metrics."),
    "stats": (STRING, "Any value adds statistics, and `all` those of each step."),
    "partial_response": (BOOLEAN, "Omit unavailable shards instead of failing."),
    "consistency": (STRING, "strong (default), bounded, bounded:DURATION or any."),
    "token": (STRING, "The header X-Tidemark-Token of a write that the query must see."),
    "metric": (STRING, "The name of a metric."),
    "owner": (STRING, "Only this owner, with its fastest-growing metric and label."),
    "scrapePool": (STRING, "The name of a scrape job.", "node"),
    "match_target": (STRING, "A selector of target labels."),
    "limit_per_metric": (INTEGER, "The most records of each metric."),
    "dry_run": (BOOLEAN, "Delete nothing, and respond with the counts."),
    "spans-query": (STRING, "TraceQL.", "{}"),
    "deleted-trace_id": (STRINGS, "Instead of query: traces to delete. They need no start."),
    "block": (STRING, "The name of a block."),
    "cause": (STRING, "What is reverted: `retention` or `deletion`."),
    "deletion": (INTEGER, "Only this deletion, by the `Tidemark-Deletion` of its response."),
    "within": (STRING, "Only what was removed this long ago or later, such as 30m."),
    "marks-tenant": (STRING, "Only the blocks of this tenant."),
    "targets-state": (enum("active", "dropped", "any"), "Which targets to list."),
    "targets-labels": (STRING, "The discovered labels, as a JSON object.", "{}"),
    "wait": (BOOLEAN, "Respond when the work is finished."),
    "version": (INTEGER, "Fail with 409 unless the stored dashboard has this version."),
    "extra_label": (STRINGS, "NAME=VALUE: a label for all that is written."),
    "db": (STRING, "Becomes the label db."),
    "bucket": (STRING, "Becomes the label bucket."),
    "precision": (enum("ns", "us", "ms", "s", "m", "h"), "The unit of timestamps."),
    "label_fields": (STRING, "Fields that become labels, separated by commas."),
    "time_field": (STRING, "The field that has the time."),
    "type": (enum("alert", "record"), "The kind of rules."),
    "exclude_alerts": (BOOLEAN, "Omit the alerts of the rules."),
    "rule_name[]": (STRINGS, "Names of rules."),
    "rule_group[]": (STRINGS, "Names of groups."),
    "file[]": (STRINGS, "Files or namespaces."),
    "group_limit": (INTEGER, "Groups on a page."),
    "group_next_token": (STRING, "From the previous page."),
    "file": (STRING, "A file or namespace."),
    "group": (STRING, "The name of a group."),
    "rule": (STRING, "The name of a rule."),
    "replace": (BOOLEAN, "With false, a group of the same name stays, and the status is 409. Default: true."),
    "logql": (BOOLEAN, "Whether it is a group of LogQL rules."),
    "loki-query": (STRING, "LogQL.", '{job="api"}'),
    "metric-query": (STRING, "A metric query in LogQL.", 'rate({job="api"}[5m])'),
    "loki-start": (STRING, LOKI_TIME + " Inclusive.", "1700000000"),
    "loki-end": (STRING, LOKI_TIME + " Exclusive. Default: now.", "1700000600"),
    "loki-time": (STRING, LOKI_TIME + " Default: now."),
    "since": (STRING, "The length of the range without `start`. Default: 1h."),
    "direction": (enum("backward", "forward"), "The order of the entries."),
    "interval": (STRING, "The least time between two entries."),
    "targetLabels": (STRING, "Labels to group by, separated by commas."),
    "aggregateBy": (enum("series", "labels"), "What a volume is of."),
    "line_limit": (INTEGER, "The lines to look at."),
    "delay_for": (INTEGER, "Seconds between two looks for new entries, at most 5."),
    "sample_mb": (INTEGER, "Of more megabytes of lines than this, an ingester reads a sample. The default is 256."),
    "q": (STRING, "TraceQL.", "{}"),
    "metrics-q": (STRING, "A metrics query in TraceQL.", "{} | rate()"),
    "spss": (INTEGER, "Spans of each span set."),
    "tempo-tags": (STRING, "Instead of q: attributes in logfmt."),
    "minDuration": (STRING, "A duration such as 100ms."),
    "maxDuration": (STRING, "A duration such as 100ms."),
    "scope": (STRING, "The scope of attributes, such as span or resource."),
    "exemplars": (INTEGER, "The most exemplars to return."),
    "service": (STRING, "The name of a service.", "api"),
    "monitor-service": (STRINGS, "Names of services.", ["api"]),
    "operation": (STRING, "The name of a span."),
    "spanKind": (STRING, "The kind of a span, such as server."),
    "tags": (STRING, "Attributes as a JSON object."),
    "tag": (STRINGS, "KEY:VALUE."),
    "traceID": (STRINGS, "Instead of a search: trace ids."),
    "jaeger-start": (INTEGER, "Unix microseconds.", 1700000000000000),
    "jaeger-end": (INTEGER, "Unix microseconds.", 1700000600000000),
    "endTs": (INTEGER, "Unix milliseconds. Default: now.", 1700000600000),
    "lookback": (INTEGER, "Milliseconds."),
    "jaeger-step": (INTEGER, "Milliseconds."),
    "ratePer": (INTEGER, "Milliseconds."),
    "groupByOperation": (BOOLEAN, "Return a series for each operation."),
    "quantile": (NUMBER, "From 0 to 1.", 0.95),
    "startTime": (STRING, "RFC 3339.", "2023-11-14T22:00:00Z"),
    "endTime": (STRING, "RFC 3339.", "2023-11-14T23:00:00Z"),
    "query.startTimeMin": (STRING, "RFC 3339.", "2023-11-14T22:00:00Z"),
    "query.startTimeMax": (STRING, "RFC 3339.", "2023-11-14T23:00:00Z"),
    "query.serviceName": (STRING, "The name of a service."),
    "query.operationName": (STRING, "The name of a span."),
    "query.durationMin": (STRING, "A duration such as 100ms."),
    "query.durationMax": (STRING, "A duration such as 100ms."),
    "query.attributes": (STRING, "A JSON object."),
    "query.searchDepth": (INTEGER, "The most traces to return."),
}
# The variables of paths, with an example.
VARIABLES = {
    "name": ("The name of a label or field.", "job"),
    "field": ("A field of TraceQL.", "name"),
    "alert": ("The name of a built-in alert.", "TidemarkClusterAlarm"),
    "service": ("The name of a service.", "api"),
    "traceId": ("Hexadecimal.", "1"),
    "id": ("The id of a query.", "1"),
    "uid": ("The uid of a dashboard.", "home"),
    "namespace": ("A namespace of rule groups.", "team"),
    "group": ("The name of a rule group.", "api"),
    "index": ("An index.", "logs"),
    "job": ("The label job. More labels may follow as /NAME/VALUE.", "api"),
    "path": ("One segment or more.", "_license"),
}
TENANT = {
    "name": "X-Scope-OrgID",
    "in": "header",
    "schema": STRING,
    "description": "The tenant. Default: the user's only tenant, or `anonymous`. Queries of metrics may name several, separated by |.",
}

READ = " timeout consistency token"
PARTIAL = READ + " partial_response"
PROMQL = " limit lookback_delta max_source_resolution nocache optimize disable_passes browse stats" + PARTIAL
RANGE = " loki-start loki-end since" + PARTIAL
LOG_FIELDS = "extra_label label_fields time_field"
MONITOR = "monitor-service! spanKind groupByOperation endTs lookback jaeger-step ratePer" + PARTIAL
JAEGER_SEARCH = (
    "query.startTimeMin! query.startTimeMax! query.serviceName query.operationName query.attributes query.durationMin "
    "query.durationMax query.searchDepth" + PARTIAL
)

# ---- Operations ----

# paths: one or several, maybe after the methods if the description is not for all methods of the route. parameters: a
# required one ends with !. response: the body of the usual response, whose status is `status`.
Operation = collections.namedtuple(
    "Operation", "paths summary response parameters body status", defaults=(None, "", None, 200)
)


def rule_groups(language, *prefixes):
    def below(path):
        return " ".join(prefix + path for prefix in prefixes)

    return [
        # /api/v1/rules itself is Prometheus' list.
        Operation(
            " ".join(prefix for prefix in prefixes if prefix != "/api/v1/rules"),
            "List the %s rule groups of all namespaces" % language,
            YAML,
        ),
        Operation("GET " + below("/{namespace}"), "List the %s rule groups of a namespace" % language, YAML),
        Operation(
            "POST " + below("/{namespace}"),
            "Create or replace a %s rule group" % language,
            parameters="replace",
            body=YAML,
            status=202,
        ),
        Operation("DELETE " + below("/{namespace}"), "Delete a namespace of %s rules" % language, status=202),
        Operation("GET " + below("/{namespace}/{group}"), "Get a %s rule group" % language, YAML),
        Operation("DELETE " + below("/{namespace}/{group}"), "Delete a %s rule group" % language, status=202),
    ]


def otlp(signal):
    return Operation(
        "/v1/{0} /otlp/v1/{0} /api/v1/otlp/v1/{0}".format(signal), "Send %s by OTLP" % signal, OTLP, body=OTLP
    )


OPERATIONS = {
    "write": [
        Operation(
            "/api/v1/write /api/v1/push",
            "Remote write 1.0 or 2.0, by default compressed with Snappy",
            body=PROTOBUF,
            status=204,
        ),
        otlp("metrics"),
        Operation("/api/v1/import/prometheus", "Send the text format or OpenMetrics", None, "extra_label", TEXT, 204),
        Operation(
            "POST,PUT /metrics/job/{job} /api/v1/import/prometheus/metrics/job/{job}",
            "Push as to a Pushgateway",
            None,
            "extra_label",
            TEXT,
        ),
        Operation(
            "/write /api/v2/write", "Send InfluxDB line protocol", None, "precision db bucket extra_label", TEXT, 204
        ),
    ],
    "promql": [
        Operation("/api/v1/query", "Instant query", RESULT, "query! time" + PROMQL),
        Operation("/api/v1/query_range", "Range query", RESULT, "query! start! end! step!" + PROMQL),
        Operation(
            "/api/v1/explain",
            "What a query would read",
            data(record(steps=INTEGER, seriesMax=INTEGER, samplesMax=INTEGER, tree=OBJECT, operators=OBJECTS)),
            "query! time start end step optimize disable_passes" + READ,
        ),
        Operation(
            "/api/v1/query_exemplars",
            "Exemplars",
            data(array(record(seriesLabels=LABELS, exemplars=OBJECTS))),
            "query! start end" + READ,
        ),
        Operation("/api/v1/format_query", "Format a query", data(STRING), "query!"),
        Operation("/api/v1/parse_query", "The syntax tree of a query", data(record(type=STRING)), "query!"),
        Operation("/api/v1/series", "Label sets", data(array(LABELS)), "match[]! start end limit browse" + PARTIAL),
        Operation("/api/v1/labels", "Label names", data(STRINGS), "match[] start end limit" + PARTIAL),
        Operation(
            "/api/v1/label/{name}/values", "Label values", data(STRINGS), "match[] start end limit browse" + PARTIAL
        ),
        Operation(
            "/api/v1/metadata",
            "Metadata by metric",
            data(mapping(array(record(type=STRING, help=STRING, unit=STRING)))),
            "metric limit limit_per_metric",
        ),
        Operation(
            "/api/v1/read",
            "Remote read",
            content("application/x-protobuf", "application/x-streamed-protobuf"),
            "resolution aggregate",
            body=PROTOBUF,
        ),
        Operation(
            "/federate",
            "The newest sample of each series",
            content("text/plain", "application/vnd.google.protobuf"),
            "match[]!",
        ),
        Operation("/api/v1/slos", "Objectives and their error budgets", data(record(slos=OBJECTS)), "time"),
    ],
    "status": [
        Operation("/-/healthy", "Whether the process responds", TEXT),
        Operation("/-/ready /ready", "Whether the process is ready; otherwise 503", TEXT),
        Operation("/metrics", "The metrics of the process", TEXT),
        Operation("/", "The web UI", content("text/html")),
        Operation(
            "GET /graph /query", "Redirect to the web UI; /query with the parameter q responds as to POST", status=302
        ),
        Operation(
            "/version /loki/api/v1/status/buildinfo /tempo/api/status/buildinfo",
            "Version and commit",
            as_json(BUILD_INFO),
        ),
        Operation("/api/v1/status/buildinfo", "Version and commit", data(BUILD_INFO)),
        Operation(
            "/api/v1/status/runtimeinfo",
            "The start, the last reload and the retention, in the fields of Prometheus",
            data(record(startTime=STRING, reloadConfigSuccess=BOOLEAN, lastConfigTime=STRING, storageRetention=STRING)),
        ),
        Operation(
            "/api/v1/status/request_metrics",
            "The setting services.request_metrics, for the web UI",
            data(array(record(requests=STRING, statusLabel=STRING, failureRegex=STRING))),
        ),
        Operation("/api/v1/status/flags", "Some of Prometheus' flags, with the retention", data(mapping(STRING))),
        Operation(
            "/api/v1/status/config",
            "A Prometheus configuration with only the scrape interval and the retention",
            data(record(yaml=STRING)),
        ),
        Operation("/api/v1/features", "Supported features", data(mapping(mapping(BOOLEAN)))),
        Operation(
            "/api/v1/status/installation",
            "The stores, the retention and the surroundings of each process, for tidemark doctor",
            data(
                record(
                    timeMs=INTEGER,
                    blockStore=OBJECT,
                    backupStore=OBJECT,
                    retentions=OBJECTS,
                    processes=OBJECTS,
                )
            ),
        ),
        Operation(
            "/api/v1/status/identity",
            "The user of the request, and the selectors that restrict it",
            data(record(user=STRING, restricted=BOOLEAN, selectors=array(STRING))),
        ),
        Operation(
            "/api/v1/status/routes",
            "The routes of the process",
            data(array(record(methods=STRING, path=STRING, permission=STRING, restricted=STRING))),
        ),
        Operation(
            "/api/v1/status/cluster", "Nodes and shards; null in a single process", data({"type": ["object", "null"]})
        ),
        Operation("/api/v1/status/blocks", "The tenant's blocks", data({"type": ["object", "null"]})),
        Operation(
            "/api/v1/status/tsdb",
            "Cardinality",
            data(record(headStats=OBJECT, seriesCountByMetricName=OBJECTS)),
            "start end limit",
        ),
        Operation(
            "/api/v1/status/unused_metrics",
            "Metrics by their last query",
            data(record(since=NUMBER, metrics=OBJECTS)),
            "start end limit",
        ),
        Operation(
            "/api/v1/status/ha_pairs",
            "Pairs of senders that are stored without deduplication",
            data(array(record(targets=INTEGER, replicaLabel=STRING, message=STRING))),
            "time",
        ),
        Operation(
            "/api/v1/status/limits", "The tenant's limits and usage", data(array(record(limit=STRING, refused=INTEGER)))
        ),
        Operation(
            "/api/v1/status/owners",
            "What each owner of the tenant uses",
            data(record(label=STRING, since=NUMBER, owners=array(record(name=STRING, activeSeries=INTEGER)))),
            "owner",
        ),
        Operation(
            "/api/v1/status/senders",
            "The clients that write",
            data(array(record(address=STRING, userAgent=STRING, requests=INTEGER))),
        ),
        Operation(
            "/api/v1/targets",
            "Scrape targets",
            data(record(activeTargets=OBJECTS, droppedTargets=OBJECTS)),
            "targets-state scrapePool",
        ),
        Operation(
            "/api/v1/targets/metadata", "The metadata of each target", data(OBJECTS), "match_target metric limit"
        ),
        Operation(
            "/api/v1/targets/relabel_steps",
            "What each relabeling rule does to a target",
            data(record(steps=OBJECTS)),
            "scrapePool! targets-labels!",
        ),
        Operation(
            "/api/v1/operator/objects",
            "The resources of the Prometheus Operator, with their states",
            data(record(kinds=OBJECTS, objects=OBJECTS)),
        ),
        Operation("/api/v1/scrape_pools", "The names of the scrape jobs", data(record(scrapePools=STRINGS))),
        Operation(
            "/api/v1/status/top_queries",
            "The queries that took the most time",
            data(array(record(query=STRING, totalSeconds=NUMBER))),
        ),
        Operation(
            "/api/v1/status/active_queries", "Running and queued queries", data(array(record(id=STRING, state=STRING)))
        ),
        Operation("/api/v1/status/active_queries/{id}", "Cancel a query", data(record(id=STRING))),
    ],
    "rules": [
        Operation(
            "/api/v1/rules",
            "Rule groups with their state",
            data(record(groups=OBJECTS)),
            "type rule_name[] rule_group[] file[] match[] exclude_alerts group_limit group_next_token",
        ),
        Operation("/runbooks/{alert}", "The runbook of a built-in alert", TEXT),
        Operation("GET /api/v1/alerts", "Pending and firing alerts", data(record(alerts=OBJECTS))),
        Operation(
            "/api/v1/alertmanagers",
            "Discovered Alertmanagers",
            data(record(activeAlertmanagers=OBJECTS, droppedAlertmanagers=OBJECTS)),
        ),
        Operation(
            "/api/v1/status/notifications",
            "Whether alerts reach the Alertmanagers",
            data(record(rulers=INTEGER, alertmanagers=INTEGER, failing=INTEGER, dropping=INTEGER)),
        ),
        Operation(
            "GET /api/v1/silences", "List silences", data(record(silences=OBJECTS, alerts=OBJECTS, truncated=BOOLEAN))
        ),
        Operation("POST /api/v1/silences", "Create a silence", data(record(id=STRING)), "", as_json(OBJECT)),
        Operation("DELETE /api/v1/silences/{id}", "End a silence", data(OBJECT)),
        *rule_groups("PromQL", "/config/v1/rules", "/rules", "/api/v1/rules"),
        *rule_groups("LogQL", "/loki/api/v1/rules", "/api/prom/rules"),
        Operation(
            "GET /api/v1/ruler/backfill",
            "Groups in the order for a backfill",
            data(record(groups=OBJECTS)),
            "file group rule",
        ),
        Operation(
            "POST /api/v1/ruler/backfill",
            "Backfill a part of a range",
            data(record(nextMs=INTEGER)),
            "file! group! rule logql start! end!",
        ),
    ],
    "dashboards": [
        Operation(
            "GET /api/v1/dashboards",
            "List dashboards",
            data(array(record(uid=STRING, title=STRING, source=enum("file", "api")))),
        ),
        Operation(
            "POST /api/v1/dashboards",
            "Upload a dashboard",
            data(record(uid=STRING, version=INTEGER)),
            "version",
            as_json(OBJECT),
        ),
        Operation(
            "GET /api/v1/dashboards/{uid}",
            "Get a dashboard",
            data(record(uid=STRING, version=INTEGER, dashboard=OBJECT)),
        ),
        Operation(
            "DELETE /api/v1/dashboards/{uid}", "Delete an uploaded dashboard", as_json(ref("schemas", "Success"))
        ),
    ],
    "admin": [
        Operation("/-/reload", "Reload the configuration"),
        Operation("/api/v1/admin/blocks", "Blocks of all tenants, and compactions", data({"type": ["object", "null"]})),
        Operation("/api/v1/admin/blocks/lost", "Blocks that the object store lacks", data({"type": "array"})),
        Operation("/api/v1/admin/blocks/forget", "Give up a lost block", None, "block!", status=204),
        Operation("/api/v1/admin/blocks/unreferenced", "Blocks that no shard lists", data({"type": "array"})),
        Operation("/api/v1/admin/blocks/remove", "Delete an unreferenced block", None, "block!", status=204),
        Operation(
            "/api/v1/admin/blocks/undelete",
            "Undelete blocks",
            data({"type": "object"}),
            "cause deletion within marks-tenant dry_run",
        ),
        Operation("/api/v1/admin/blocks/purge", "Delete marked blocks", data({"type": "object"}), "marks-tenant"),
        Operation("/api/v1/admin/handover", "Hand the object store over", data({"type": "object"})),
        Operation("/api/v1/admin/compact", "Flush and compact", None, "wait", status=204),
        Operation("/api/v1/admin/await_idle", "Wait for background work", None, "timeout", status=204),
        Operation("/api/v1/admin/tsdb/delete_series", "Delete samples", None, "match[]! start end dry_run", status=204),
        Operation("/api/v1/admin/tsdb/clean_tombstones", "Erase deleted samples from blocks", status=204),
        Operation(
            "POST,PUT /loki/api/v1/delete", "Delete log lines", None, "loki-query! start! end dry_run", status=204
        ),
        Operation(
            "/api/v1/admin/traces/delete",
            "Delete spans",
            None,
            "spans-query deleted-trace_id start end dry_run",
            status=204,
        ),
    ],
    "backup": [
        Operation(
            " ".join(
                "/api/v1/admin/" + path
                for path in (
                    "backup",
                    "backup/block",
                    "backup/state",
                    "backup/retention",
                    "backup/announce",
                    "backup/done",
                    "restore/block",
                    "restore/push",
                    "restore/rule_state",
                    "restore/lease",
                    "restore/ancestors",
                )
            ),
            "Internal, for tidemark backup and restore",
            status="2XX",
        )
    ],
    "send logs": [
        Operation("/loki/api/v1/push /api/prom/push", "Loki's push API", body=OTLP, status=204),
        otlp("logs"),
        Operation("/api/v1/import/logs", "Send lines of text or NDJSON", None, LOG_FIELDS, {**TEXT, **NDJSON}, 204),
        Operation(
            "/_bulk /{index}/_bulk /elasticsearch/_bulk /elasticsearch/{index}/_bulk",
            "Elasticsearch's bulk API",
            as_json(record(errors=BOOLEAN, items=OBJECTS)),
            LOG_FIELDS,
            NDJSON,
        ),
        Operation(
            "/{index}/_doc /elasticsearch/{index}/_doc",
            "Send one document as to Elasticsearch",
            as_json(record(_index=STRING, _id=STRING, result=enum("created"))),
            LOG_FIELDS,
            as_json(OBJECT),
            201,
        ),
    ],
    "loki": [
        Operation("/loki/api/v1/query", "Instant metric query", RESULT, "metric-query! loki-time nocache" + PARTIAL),
        Operation(
            "/loki/api/v1/query_range",
            "Log query or metric query",
            RESULT,
            "loki-query! step limit direction interval nocache" + RANGE,
        ),
        Operation("/loki/api/v1/explain", "What a query would read", data({}), "loki-query! loki-time step" + RANGE),
        Operation(
            "/loki/api/v1/format_query", "Format a query", as_json(record(status=STRING, data=STRING)), "loki-query!"
        ),
        Operation("/loki/api/v1/labels /loki/api/v1/label", "Label names", data(STRINGS), "loki-query" + RANGE),
        Operation("/loki/api/v1/label/{name}/values", "Label values", data(STRINGS), "loki-query" + RANGE),
        Operation("/loki/api/v1/series", "Label sets of streams", data(array(LABELS)), "match[]" + RANGE),
        Operation(
            "/loki/api/v1/index/stats",
            "The size of streams",
            as_json(record(streams=INTEGER, chunks=INTEGER, entries=INTEGER, bytes=INTEGER)),
            "loki-query" + RANGE,
        ),
        Operation(
            "/loki/api/v1/index/volume", "Bytes by labels", RESULT, "loki-query! targetLabels aggregateBy limit" + RANGE
        ),
        Operation(
            "/loki/api/v1/index/volume_range",
            "Bytes by labels and step",
            RESULT,
            "loki-query! targetLabels aggregateBy limit step" + RANGE,
        ),
        Operation(
            "/loki/api/v1/detected_labels",
            "Labels with their number of values",
            as_json(record(detectedLabels=OBJECTS)),
            "loki-query" + RANGE,
        ),
        Operation(
            "/loki/api/v1/detected_fields",
            "Fields of the newest lines",
            as_json(record(fields=OBJECTS)),
            "loki-query! line_limit limit" + RANGE,
        ),
        Operation(
            "/loki/api/v1/detected_field/{name}/values",
            "Values of a field",
            as_json(record(values=STRINGS)),
            "loki-query! line_limit limit" + RANGE,
        ),
        Operation(
            "/loki/api/v1/patterns",
            "Patterns of lines, with their numbers in each step",
            as_json(record(data=OBJECTS)),
            "loki-query! limit sample_mb step" + RANGE,
        ),
        Operation(
            "/loki/api/v1/drilldown-limits",
            "Limits and features for Logs Drilldown",
            as_json(record(pattern_ingester_enabled=BOOLEAN)),
        ),
        Operation(
            "/loki/api/v1/tail",
            "Live tail, as a WebSocket or a response without an end",
            NDJSON,
            "loki-query! loki-start limit delay_for",
        ),
    ],
    "send traces": [
        otlp("traces"),
        Operation("/api/v2/spans", "Send spans in Zipkin's JSON", body=as_json(OBJECTS), status=202),
    ],
    "tempo": [
        Operation(
            "/tempo/api/traces/{traceId}",
            "A trace",
            {**as_json(record(batches=OBJECTS)), **content("application/protobuf")},
            READ,
        ),
        Operation(
            "/tempo/api/v2/traces/{traceId}",
            "A trace",
            {**as_json(record(trace=OBJECT)), **content("application/protobuf")},
            READ,
        ),
        Operation(
            "/tempo/api/search",
            "Search",
            as_json(record(traces=array(record(traceID=STRING)))),
            "q limit spss tempo-tags minDuration maxDuration" + RANGE,
        ),
        Operation(
            "/tempo/api/search/tags", "Names of attributes", as_json(record(tagNames=STRINGS)), "scope q limit" + RANGE
        ),
        Operation(
            "/tempo/api/v2/search/tags",
            "Names of attributes by scope",
            as_json(record(scopes=array(record(name=STRING, tags=STRINGS)))),
            "scope q limit" + RANGE,
        ),
        Operation(
            "/tempo/api/search/tag/{field}/values",
            "Values of a field",
            as_json(record(tagValues=STRINGS)),
            "q limit" + RANGE,
        ),
        Operation(
            "/tempo/api/v2/search/tag/{field}/values",
            "Values of a field, with types",
            as_json(record(tagValues=array(record(type=STRING, value=STRING)))),
            "q limit" + RANGE,
        ),
        Operation(
            "/tempo/api/metrics/query", "Instant metrics query", as_json(record(series=OBJECTS)), "metrics-q!" + RANGE
        ),
        Operation(
            "/tempo/api/metrics/query_range",
            "Metrics query",
            as_json(record(series=OBJECTS)),
            "metrics-q! step exemplars" + RANGE,
        ),
    ],
    "jaeger": [
        Operation("/jaeger/api/services", "Names of services", jaeger(STRINGS), PARTIAL),
        Operation("/jaeger/api/services/{service}/operations", "Names of a service's spans", jaeger(STRINGS), PARTIAL),
        Operation(
            "/jaeger/api/operations", "The same with their kinds", jaeger(OBJECTS), "service! spanKind" + PARTIAL
        ),
        Operation(
            "/jaeger/api/traces/{traceId}", "A trace", jaeger(array(record(traceID=STRING, spans=OBJECTS))), READ
        ),
        Operation(
            "/jaeger/api/traces",
            "Search",
            jaeger(array(record(traceID=STRING, spans=OBJECTS))),
            "service operation tags tag minDuration maxDuration jaeger-start jaeger-end limit traceID" + PARTIAL,
        ),
        Operation(
            "/jaeger/api/dependencies", "Calls between services", jaeger(OBJECTS), "endTs lookback service" + PARTIAL
        ),
        Operation("/jaeger/api/metrics/calls", "Calls per second", as_json(record(metrics=OBJECTS)), MONITOR),
        Operation("/jaeger/api/metrics/errors", "The share of errors", as_json(record(metrics=OBJECTS)), MONITOR),
        Operation(
            "/jaeger/api/metrics/latencies",
            "A quantile of durations",
            as_json(record(metrics=OBJECTS)),
            "quantile! " + MONITOR,
        ),
        Operation("/jaeger/api/metrics/minstep", "The smallest step", jaeger(INTEGER)),
        Operation("/jaeger/api/v3/services", "Names of services", as_json(record(services=STRINGS)), PARTIAL),
        Operation(
            "/jaeger/api/v3/operations",
            "Operations of a service",
            as_json(record(operations=OBJECTS)),
            "service! spanKind" + PARTIAL,
        ),
        Operation("/jaeger/api/v3/traces/{traceId}", "A trace in OTLP", as_json(record(result=OBJECT)), READ),
        Operation("/jaeger/api/v3/traces", "Search", as_json(record(result=OBJECT)), JAEGER_SEARCH),
        Operation(
            "/jaeger/api/v3/trace-summaries", "Search for summaries", as_json(record(summaries=OBJECTS)), JAEGER_SEARCH
        ),
        Operation(
            "/jaeger/api/v3/dependencies",
            "Calls between services",
            as_json(record(dependencies=OBJECTS)),
            "startTime! endTime!" + PARTIAL,
        ),
    ],
    # What clients of other programs ask, and what has no effect here.
    "stubs": [
        Operation(
            "/api/v1/notifications /api/v1/status/walreplay",
            "Prometheus' response, with nothing in it",
            data({}),
        ),
        Operation("POST,DELETE /api/v1/alerts", "Refused: Tidemark has no Alertmanager", status=400),
        Operation("/api/v1/upload/block/{path} /api/v1/backfill/{path}", "Refused: use tidemark import", status=400),
        Operation(
            "DELETE /metrics/job/{job} /api/v1/import/prometheus/metrics/job/{job}", "Deletes nothing", status=202
        ),
        Operation("/ping", "For clients of InfluxDB", status=204),
        Operation(
            "POST /query", "Create and list databases, for clients of InfluxDB", as_json(record(results=OBJECTS))
        ),
        Operation("/health", "Readiness, for clients of InfluxDB", as_json(record(status=enum("pass")))),
        Operation("GET /loki/api/v1/delete", "Pending deletions, of which there are none", as_json(OBJECTS)),
        Operation("DELETE /loki/api/v1/delete", "Refused: deletions take effect at once", status=404),
        Operation(
            "/elasticsearch /elasticsearch/ /elasticsearch/{path} /elasticsearch/{index}/_refresh /{index}/_refresh",
            "What clients of Elasticsearch ask around their writes",
            as_json(OBJECT),
        ),
        Operation("/tempo/api/echo", "For Grafana's test of the data source", TEXT),
    ],
}

# ---- The document ----


def methods_and_templates(operation):
    """Returns the methods and the paths of an operation. No methods stand for all that the routes have."""
    words = operation.paths.split()
    return ([], words) if words[0].startswith("/") else (words[0].split(","), words[1:])


def by_method_and_pattern(routes):
    """Returns the routes of the API by (method, pattern), without HEAD and the files of the web application."""
    return {
        (method, route["path"]): route
        for route in routes
        for method in route["methods"].split(",")
        if method != "HEAD" and not route["path"].startswith(("/assets/", "/icon.svg"))
    }


def routes_of(template, permissions):
    """Returns the routes that serve a path, as (method, pattern): those with the same pattern, or else with a prefix
    and **."""
    pattern = re.sub(r"\{\w+\}", "*", template)
    return [route for route in permissions if route[1] == pattern] or [
        route for route in permissions if route[1].endswith("/**") and pattern.startswith(route[1][:-2])
    ]


def shared_parameter(word, shared):
    """Adds a parameter to the shared ones, and returns a reference to it."""
    key, required = word.rstrip("!"), word.endswith("!")
    schema, description, *example = PARAMETERS[key]
    name = key.replace("[]", "-list") + ("-required" if required else "")
    shared[name] = {
        "name": key.split("-")[-1],
        "in": "query",
        "required": required,
        "description": description,
        "schema": schema,
        **({"example": example[0]} if example else {}),
    }
    return ref("parameters", name)


def describe(operation, tag, method, permission, parameters):
    """Returns OpenAPI's description of an operation."""
    used = [shared_parameter(word, parameters) for word in operation.parameters.split()]
    # The backfill reads its parameters only from the query string.
    takes_form = method in ("POST", "PUT") and bool(used) and not operation.body and tag != "rules"
    if permission != "nothing":
        used.append(ref("parameters", "tenant"))
    usual = {"description": "The usual response.", **({"content": operation.response} if operation.response else {})}
    fields = {
        "tags": [tag],
        "summary": operation.summary,
        "x-permission": permission,
        "parameters": used,
        "requestBody": ref("requestBodies", "Form") if takes_form else operation.body and {"content": operation.body},
        "responses": {
            str(operation.status): usual,
            **(
                {
                    "200": {
                        "description": "The counts of a dry run, or with warnings.",
                        "content": data(mapping(INTEGER)),
                    }
                }
                if "dry_run" in operation.parameters
                else {}
            ),
            "default": ref("responses", "Error" if tag in ("promql", "dashboards", "backup") else "OtherError"),
        },
    }
    return {
        **{key: value for key, value in fields.items() if value},
        **({"security": []} if permission == "nothing" else {}),
    }


def without_repetition(paths):
    """Returns the paths with the parameters that all methods have in one place, and with a reference to its original
    for each alias."""
    first, shorter = {}, {}
    for template, item in paths.items():
        operations = [operation for key, operation in item.items() if key != "parameters"]
        if len(operations) > 1 and all(
            operation.get("parameters") == operations[0].get("parameters", []) for operation in operations
        ):
            item = {
                "parameters": item.get("parameters", []) + operations[0]["parameters"],
                **{k: v for k, v in item.items() if k != "parameters"},
            }
            for operation in operations:
                del operation["parameters"]
        original = first.setdefault(json.dumps(item), template)
        shorter[template] = (
            item if original == template else {"$ref": "#/paths/" + urllib.parse.quote(original.replace("/", "~1"))}
        )
    return shorter


def document(routes, version):
    """Returns the description of the routes that /api/v1/status/routes has listed. Raises LookupError if they differ
    from OPERATIONS."""
    permissions = {key: route["permission"] for key, route in by_method_and_pattern(routes).items()}
    parameters, paths, described = {"tenant": TENANT}, {}, set()
    for tag, operation in ((tag, operation) for tag, operations in OPERATIONS.items() for operation in operations):
        methods, templates = methods_and_templates(operation)
        for template in templates:
            served = dict(routes_of(template, permissions))
            if not served or set(methods) - set(served):
                raise LookupError("the program has no route for " + " ".join([*methods, template]))
            variables = [
                {
                    "name": name,
                    "in": "path",
                    "required": True,
                    "description": VARIABLES[name][0],
                    "schema": STRING,
                    "example": VARIABLES[name][1],
                }
                for name in re.findall(r"\{(\w+)\}", template)
            ]
            item = paths.setdefault(template, {"parameters": variables} if variables else {})
            for method in methods or served:
                described.add((method, served[method]))
                item[method.lower()] = describe(operation, tag, method, permissions[method, served[method]], parameters)
    if set(permissions) - described:
        raise LookupError("scripts/openapi.py does not describe %s" % sorted(set(permissions) - described))
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Tidemark",
            "version": version,
            "description": INTRODUCTION,
            "license": {"name": "Apache-2.0"},
        },
        "servers": [{"url": "http://localhost:9009"}],
        "security": [{}, {"basic": []}, {"bearer": []}],
        "tags": [{"name": name, "externalDocs": {"url": tag.page}} for name, tag in TAGS.items()],
        "paths": without_repetition(paths),
        "components": {
            "parameters": parameters,
            "requestBodies": {"Form": FORM},
            "responses": RESPONSES,
            "schemas": SCHEMAS,
            "securitySchemes": {scheme: {"type": "http", "scheme": scheme} for scheme in ("basic", "bearer")},
        },
    }


def layout(value, depth=0):
    """Returns JSON with a line for each operation and component, so that a diff shows which one has changed."""
    if not isinstance(value, dict) or depth == 3 or "$ref" in value:
        return json.dumps(value, separators=(",", ":"))
    lines = ["%s%s: %s" % (" " * (depth + 1), json.dumps(key), layout(item, depth + 1)) for key, item in value.items()]
    return "{\n%s\n%s}" % (",\n".join(lines), " " * depth)


# ---- The page of endpoints ----


def endpoint_rows(operation, routes):
    """Yields the rows of an operation. Paths share a row if their methods and their access are the same."""
    methods, templates = methods_and_templates(operation)
    paths_by_columns = collections.defaultdict(list)
    for template in templates:
        served = dict(routes_of(template, routes))
        methods_by_access = collections.defaultdict(list)
        for method in methods or served:
            route = routes[method, served[method]]
            methods_by_access[route["permission"], route["restricted"]].append(method)
        for access, names in methods_by_access.items():
            paths_by_columns[(", ".join(names), *access)].append("`%s`" % template)
    for columns, paths in paths_by_columns.items():
        yield "| %s |\n" % " | ".join([", ".join(paths), *columns, operation.summary])


def endpoints_page(routes):
    """Returns the page that lists all operations. document() must have accepted the routes."""
    routes, page = by_method_and_pattern(routes), ENDPOINTS_HEAD
    for name, operations in OPERATIONS.items():
        tag = TAGS[name]
        page += "\n## %s\n\nSee [the details](%s).\n\n" % (tag.heading, posixpath.relpath(tag.page, "reference"))
        page += "| Path | Methods | Permission | Restricted users | Description |\n|---|---|---|---|---|\n"
        page += "".join(row for operation in operations for row in endpoint_rows(operation, routes))
    return page


def generate(tide):
    """Returns the text that each file should have, by its path, from a running Tidemark of tests/support."""
    routes = tide.get("/api/v1/status/routes").json()["data"]
    description = document(routes, tide.get("/version").json()["version"])
    return {OUTPUT: layout(description) + "\n", ENDPOINTS: endpoints_page(routes)}


if __name__ == "__main__":
    sys.path.insert(0, str(ROOT / "tests/support"))
    from tidemark import Tidemark

    with Tidemark() as process:
        for path, text in generate(process).items():
            path.write_text(text, encoding="utf-8")
