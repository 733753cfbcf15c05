"""Shows that no response to a restricted user depends on hidden data (docs/design/label-access.md).

The reference is a store with only the visible data. Another store has the same, and hidden data of the same metrics,
streams and traces. The program lists its routes, and each must refuse restricted users, or respond as the reference
does. A route that filters needs requests in PROBES."""
import hashlib
import json
import os
import tempfile
import time
import unittest
import urllib.parse

import logs
import traces
from tail import Tail
from targets import Targets, targets_of, write_json
from tidemark import Reply, Tidemark, field_bytes, field_varint, histogram, snappy, v1_metadata, v1_series
from traces import CLIENT, ERROR, MS, S, SERVER, Event, Span
from under_load import Retrying
from waiting import answered, wait_until

START = int(time.time()) // 60 * 60 - 1800
END = START + 600
OWN = [{"team": "a", "zone": "1"}, {"team": "a", "zone": "2"}, {"team": "b", "zone": "1"}, {"team": "b"}]
SCRAPED = OWN[:2]  # These have a target.
HIDDEN = [{"team": "secret", "zone": "1"}, {"team": "aa", "zone": "secret"}, {"zone": "1", "secret": "yes"}]
# Both allow exactly OWN. The selectors of the second one overlap.
POLICIES = {
    "ann": ['{team="a"}', '{team="b"}'],
    "bob": ['{team="a", zone="1"}', '{zone="1", team=~"a|b"}', '{team=~"[ab]"}'],
}
SERIES_OF_SCRAPE = [
    "up",
    "scrape_duration_seconds",
    "scrape_samples_scraped",
    "scrape_samples_post_metric_relabeling",
    "scrape_series_added",
]
CONFIG = """query: {lookback_delta: 6h, max_fetched_series_per_query: 300}
traces: {max_spans_per_trace: 20}
span_metrics: {interval: 0s}
limits: {cost_attribution_label: team}
ha: {replica_label: ""}
"""


# ---- Users ----


def account(name, **keys):
    """Returns an entry of `users` whose token is its name."""
    token = hashlib.sha256(name.encode()).hexdigest()
    return {"username": name, "bearer_token": token, "tenants": ["*"], "rights": ["read"], **keys}


def bearer(token, **more):
    return {"Authorization": "Bearer " + token, **{name.replace("_", "-"): value for name, value in more.items()}}


def policy_header(selectors, tenant="anonymous"):
    return ",".join("%s:%s" % (tenant, urllib.parse.quote(selector)) for selector in selectors)


ALL_RIGHTS = ["read", "write", "rules", "dashboards", "admin"]
USERS = [
    account("root", rights=ALL_RIGHTS),
    account("proxy", rights=ALL_RIGHTS, label_policy_header="optional"),
    *(account(name, selectors=selectors) for name, selectors in POLICIES.items()),
]
ROOT = bearer("root")
# It has all rights, so only its policy can be the reason of a refusal.
PROXY = bearer("proxy", X_Prom_Label_Policy=policy_header(POLICIES["bob"]))
TWO_TENANTS = "anonymous|empty"


def log_in(node, web_config):
    """Gives a process that has not started a file of users. Requests without credentials are then those of root."""
    request = node.request
    node.args += ["--web.config.file", web_config]
    node.request = lambda method, path, body=None, headers=None, **options: request(
        method, path, body, {**ROOT, **(headers or {})}, **options
    )


# ---- Data. There are two halves, so that a series, a stream and a trace can be in a block and in a head. ----


def seconds_of(half):
    return range(START + 300 * half, START + 300 * (half + 1), 15)


def series_of(owners, half, word):
    """Returns a write request. `word` is in the names and values that only these owners have."""
    times = [second * 1000 for second in seconds_of(half)]
    body = v1_metadata(word + "_total", 1, "Help for " + word) + v1_metadata(word + "_seconds", 3, "Help for " + word)
    body += v1_metadata("requests_total", 1, "Help for " + word)  # All owners have this metric.
    for n, owner in enumerate(owners, len(word)):
        growing = [(ms, (ms / 1000 - START) * n) for ms in times]
        constant = [(ms, float(n)) for ms in times]
        service = {"service_name": "api", "span_kind": "SPAN_KIND_SERVER", "span_name": word}
        slo = {"sloth_id": word + str(n), "sloth_service": word, "sloth_slo": "up"}
        for name, labels, samples in [
            ("requests_total", {"job": "api", "instance": word + str(n)}, growing),
            (word + "_total", {word + "_label": str(n)}, growing),
            (word + "_seconds_bucket", {"le": "+Inf"}, growing),
            ("lag", {}, constant),
            ("wide", {}, constant),
            *(("up", {"__replica__": replica}, constant) for replica in "ab"),
            ("target_info", {"job": "api", "instance": "own3", "version": word + str(n)}, constant[: 2 - n % 3]),
            ("slo:objective:ratio", slo, constant),
            ("traces_span_metrics_calls_total", {**service, "status_code": "STATUS_CODE_OK"}, growing),
            ("traces_span_metrics_calls_total", {**service, "status_code": "STATUS_CODE_ERROR"}, constant),
            ("traces_span_metrics_duration_milliseconds_bucket", {**service, "le": str(len(word))}, growing),
            ("traces_span_metrics_duration_milliseconds_bucket", {**service, "le": "+Inf"}, growing),
        ]:
            if samples:
                exemplars = [({"trace_id": word + str(n)}, 1.0, times[n])] if name == "requests_total" else []
                body += v1_series({"__name__": name, **owner, **labels}, samples, exemplars)
        records = [histogram(ms, n, float(n), positive=[(n, [n])]) for ms in times]
        body += v1_series({"__name__": "latency", **owner}, [], histograms=records)
    return body


def hidden_series(half):
    """Adds more series than a query may select, and a float among histograms, which makes sum() warn."""
    sample = [(seconds_of(half)[0] * 1000, 1.0)]
    body = series_of(HIDDEN, half, "secret") + v1_series({"__name__": "latency", "team": "secret", "n": "1"}, sample)
    return body + b"".join(v1_series({"__name__": "wide", "team": "secret", "n": str(n)}, sample) for n in range(310))


def streams_of(owners, half, word):
    def entry(second, n):
        line = "level=info took=%d %s_field=%d msg=done" % (n * second % 7 + len(word), word, n)
        return second * S + n, line, {word + "_id": str(second)}

    return [
        ({"service_name": "api", word + "_label": "x", **owner}, [entry(second, n) for second in seconds_of(half)])
        for n, owner in enumerate(owners, len(word))
    ]


def hidden_streams(half):
    """Adds a line that fails `unwrap`."""
    return streams_of(HIDDEN, half, "secret") + [({"service_name": "api"}, [(START * S + half, "took=secret")])]


def span(trace, number, parent, offset_ms, owner, service, **more):
    """A trace begins `trace` seconds after START, unless it has earlier hidden spans."""
    start = (START + trace) * S + offset_ms * MS
    return Span(trace, number, start, service=service, parent_id=parent, resource=owner, **{"kind": SERVER, **more})


def own_spans(half):
    spans = []
    for trace in range(100, 112):
        first, second = OWN[trace % 4], OWN[(trace + 1) % 4]
        if half == 0:  # The parent of every other trace is hidden, and so is that of its span 4.
            root = {"name": "get", "duration": 40 * MS, "attributes": {"n": trace % 3}}
            spans.append(span(trace, 2, trace % 2, 0, first, "api", **root))
            spans.append(span(trace, 3, 2, 5, second, "db", name="read", kind=CLIENT, attributes={"own": "x"}))
        elif trace % 3 == 0:
            spans.append(span(trace, 4, 5, 20, first, "db", name="write", status=ERROR))
    if half == 0:  # It is truncated.
        spans += [span(120, n, 0, n, OWN[0], "batch", name="step") for n in range(10, 35)]
    return spans


def hidden_spans(half):
    secret = {"name": "secret", "attributes": {"n": 9, "a_secret": "x"}, "events": [Event(START * S, "secret", {})]}
    spans = []
    for trace in range(100, 112):
        owner = HIDDEN[trace % 3]
        if half == 0:  # These roots would reverse the order of the traces.
            spans.append(span(trace, 1, 0, (100 - trace) * 2000 - 9, owner, "secret", duration=60 * S, **secret))
            spans.append(span(trace + 100, 1, 0, 0, owner, "api", status=ERROR, **secret))
        spans.append(span(trace, 5 + half, 2, 10, owner, "secret", status=ERROR, **secret))
    # These would make a trace too large, are in one that is, and only claim to be of a team.
    spans += [span(100, 100 * half + n, 2, 1, HIDDEN[0], "secret") for n in range(10, 40)]
    spans.append(span(120, 1 + half, 0, 0, HIDDEN[0], "secret", **secret))
    spans.append(span(130, 1 + half, 0, 0, {}, "secret", attributes={"team": "a"}))
    return spans


def rule_groups(with_hidden):
    """The last rule of the first group fails if there is hidden data, with an error that quotes it."""
    of_a = {"team": "a", "zone": "1"}
    rules = [
        {"alert": "Lag", "expr": "last_over_time(lag[1d])", "annotations": {"team": "{{ $labels.team }}"}},
        {"alert": "Quiet", "expr": 'nothing{team="a"}', "labels": of_a},
        {"record": "fails", "expr": "secret_total * on () secret_total", "labels": of_a},
    ]
    # The offset exceeds the longest delay that shards tell apart. Otherwise the alerts of a store would have the
    # annotation `incomplete_data` if it happened to get the two halves of the old samples in consecutive periods.
    groups = [{"name": "own", "interval": "1s", "query_offset": "40s", "rules": rules}]
    if with_hidden:
        rules.insert(0, {"alert": "Secret", "expr": "secret_total"})
        groups.append({"name": "a secret", "interval": "1s", "rules": [{"alert": "Secret", "expr": "vector(1)"}]})
    return groups


def scrape_config(server, with_hidden):
    def job(name, owners, **more):
        groups = [{"targets": [server.address], "labels": {"instance": "t", **owner}} for owner in owners]
        return {"job_name": name, "scrape_interval": "1s", "static_configs": groups, **more}

    hidden = [job("secret", HIDDEN), job("dropped", HIDDEN, relabel_configs=[{"action": "drop"}])]
    return {"scrape_configs": [job("pods", SCRAPED)] + (hidden if with_hidden else [])}


def write(node, half, with_hidden):
    """Hidden data comes in the same requests, so that it shares chunks with the rest."""
    body = series_of(OWN, half, "own") + (hidden_series(half) if with_hidden else b"")
    streams = (hidden_streams(half) if with_hidden else []) + streams_of(OWN, half, "own")
    spans = (hidden_spans(half) if with_hidden else []) + own_spans(half)
    for send, status in (
        (lambda: node.write(body), 204),
        (lambda: logs.push(node, streams), 204),
        (lambda: traces.push(node, spans), 200),
    ):
        reply = answered(send)
        assert reply.status == status, reply


# ---- Requests. Each probe is a function of a process and of headers, and returns a Reply. ----


def get(path, **params):
    query = urllib.parse.urlencode({name.replace("match", "match[]"): value for name, value in params.items()})

    def probe(node, headers):
        return answered(lambda: node.request("GET", path + "?" + query, headers=headers))

    probe.name = "%s %s" % (path, params)
    return probe


def owners(**params):
    """Leaves out the figures that scrapes and rules keep changing."""
    request = get("/api/v1/status/owners", **params)

    def probe(node, headers):
        reply = request(node, headers)
        if reply.status == 200:
            data = without(reply.json()["data"], {"since", "samples", "newSeries", "activeSeriesDayAgo"})
            reply.body = json.dumps(data)
        return reply

    probe.name = request.name
    return probe


def targets(**params):
    """A stall fails a scrape, or moves a target to another scraper. So this waits until the own targets are up."""
    request = get("/api/v1/targets", **params)

    def is_undisturbed(reply, count):
        own = [target for target in reply.json()["data"]["activeTargets"] if target["scrapePool"] == "pods"]
        states = [(target["health"], target["lastError"]) for target in own]
        return states == [("up", "")] * count and "warnings" not in reply.json()

    def probe(node, headers):
        count = 0 if "scrapePool" in params or headers.get("X-Scope-OrgID") == "empty" else len(SCRAPED)
        return wait_until(
            lambda: is_undisturbed(reply := request(node, headers), count) and reply,
            lambda: request(node, headers).body,
        )

    probe.name = request.name
    return probe


def remote_read(response_type):
    matcher = field_varint(1, 2) + field_bytes(2, "__name__") + field_bytes(3, "requests_total|latency")
    query = field_varint(1, START * 1000) + field_varint(2, END * 1000) + field_bytes(3, matcher)
    body = snappy(field_bytes(1, query) + field_varint(2, response_type))

    def probe(node, headers):
        return answered(lambda: node.request("POST", "/api/v1/read", body, headers))

    probe.name = "remote read of type %d" % response_type
    return probe


def first_tail_message(node, headers):
    def attempt():
        with Tail(node, '{service_name="api"}', headers, start=START * S, limit=7) as tail:
            if tail.status != 101:
                return Reply(tail.status, {}, tail.error.encode())
            # A tenant without lines gets no message.
            return Reply(200, {}, b"" if headers.get("X-Scope-OrgID") == "empty" else tail.frame()[1])

    return answered(attempt)


first_tail_message.name = "tail"

INSTANT = START + 330  # Its windows have data of both halves.
RANGE = {"start": START, "end": END}
STEPS = {**RANGE, "step": 60}
JAEGER = {"start": START * 10**6, "end": END * 10**6}
MONITOR = {"service": "api", "endTs": END * 1000, "lookback": 600_000, "step": 60_000, "groupByOperation": "true"}
FIRST, LAST = (time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second)) for second in (START, END))
JAEGER_V3 = {"query.serviceName": "api", "query.startTimeMin": FIRST, "query.startTimeMax": LAST}
API = '{service_name="api"}'
PROMQL = [
    "requests_total",
    "sum by (zone) (rate(requests_total[2m]))",
    "topk(1, lag)",
    "quantile(0.5, lag)",
    "count(wide)",
    "sum(latency)",
    'lag{team="secret"} or lag{team=""} or absent(secret_total)',
    "rate(requests_total[2m]) * on (team, zone) group_left lag",
    "lag / on () group_left sum(lag)",
    'info(requests_total{instance="own3"})',
    "max_over_time(sum(lag)[5m:1m])",
    "logql(`sum(count_over_time(%s[2m]))`)" % API,
]
LOGQL_METRICS = [
    "sum by (zone) (count_over_time(%s[2m]))" % API,
    "quantile_over_time(0.5, %s | logfmt | unwrap took [5m]) by (service_name)" % API,
    'absent_over_time({team="secret"}[5m])',
]
TRACEQL = [
    "{}",
    "{ status = error }",
    '{ .a_secret = "x" }',
    '{ trace:rootService = "secret" || trace:rootName = "secret" }',
    '{ trace:rootService = "api" }',
    "{ trace:duration < 1s }",
    '{ name = "get" } >> { name = "write" }',
    '{ name = "get" } !< {}',
    '{ name = "get" } && { span.n = 9 }',
    "{ span:childCount = 1 }",
    "{ nestedSetParent < 0 } | select(nestedSetLeft, nestedSetRight)",
    "{} | count() = 2",
    '{ trace:id = "c8" || trace:id = "65" }',
]
TRACEQL_METRICS = [
    "{} | count_over_time() by (resource.service.name)",
    "{ span.n >= 0 } | max_over_time(span.n) by (name)",
    "{} | compare({ status = error })",
]
# Of a trace with a hidden root, of one that hidden spans make too large, of a hidden one, and of a truncated one.
TRACE_IDS = ["%032x" % trace for trace in (101, 100, 200, 120)]


def each(path, name, values, **params):
    return [get(path, **{name: value}, **params) for value in values]


def by_id(prefix):
    return [get(prefix + trace_id) for trace_id in TRACE_IDS]


def tag_values(prefix, tags):
    probes = [get(prefix + tag + "/values", **RANGE) for tag in tags]
    return probes + [get(prefix + tags[0] + "/values", q="{ status = error }", **RANGE)]


PROBES = {
    "/api/v1/query": each("/api/v1/query", "query", PROMQL, time=INSTANT)
    + [get("/api/v1/query", query="lag", time=INSTANT, limit=4, stats="all")],
    "/api/v1/query_range": each("/api/v1/query_range", "query", PROMQL, **STEPS),
    "/api/v1/query_exemplars": [get("/api/v1/query_exemplars", query="requests_total", **RANGE)],
    "/api/v1/read": [remote_read(0), remote_read(1)],
    "/federate": [get("/federate", match='{__name__=~"lag|secret_total"}')],
    "/api/v1/series": each("/api/v1/series", "match", ['{__name__=~".+"}', "lag", '{team="secret"}'], **RANGE)
    + [get("/api/v1/series", match="lag", limit=4)],
    "/api/v1/labels": [get("/api/v1/labels"), get("/api/v1/labels", match="secret_total", **RANGE)],
    "/api/v1/label/*/values": [
        get("/api/v1/label/__name__/values", **RANGE),
        get("/api/v1/label/team/values", limit=2),
        get("/api/v1/label/zone/values", match="lag"),
        get("/api/v1/label/__tenant_id__/values", match="secret_total"),
    ],
    "/api/v1/status/tsdb": [get("/api/v1/status/tsdb", limit=100, **RANGE), get("/api/v1/status/tsdb", end=END)],
    "/api/v1/status/owners": [owners(), owners(owner="secret")],
    "/api/v1/slos": [get("/api/v1/slos", time=INSTANT)],
    "/api/v1/status/ha_pairs": [get("/api/v1/status/ha_pairs", time=INSTANT)],
    "/api/v1/rules": [get("/api/v1/rules"), get("/api/v1/rules", group_limit=1, exclude_alerts="true")],
    "/api/v1/alerts": [get("/api/v1/alerts")],
    "/api/v1/targets": [targets(), targets(scrapePool="secret")],
    "/loki/api/v1/query": each("/loki/api/v1/query", "query", LOGQL_METRICS, time=INSTANT),
    "/loki/api/v1/query_range": each("/loki/api/v1/query_range", "query", LOGQL_METRICS, **STEPS)
    + each("/loki/api/v1/query_range", "query", [API, API + ' |= "secret"', '{zone="1"} | logfmt'], limit=9, **RANGE),
    "/loki/api/v1/labels": [get("/loki/api/v1/labels", **RANGE)],
    "/loki/api/v1/label": [get("/loki/api/v1/label", query=API, **RANGE)],
    "/loki/api/v1/label/*/values": [
        get("/loki/api/v1/label/%s/values" % name, **RANGE) for name in ("team", "__tenant_id__")
    ],
    "/loki/api/v1/series": [get("/loki/api/v1/series", match=API, **RANGE)],
    "/loki/api/v1/index/stats": [get("/loki/api/v1/index/stats", query=API, **RANGE)],
    "/loki/api/v1/index/volume": [get("/loki/api/v1/index/volume", query=API, targetLabels="team", **RANGE)],
    "/loki/api/v1/index/volume_range": [get("/loki/api/v1/index/volume_range", query=API, **STEPS)],
    "/loki/api/v1/detected_labels": [get("/loki/api/v1/detected_labels", query=API, **RANGE)],
    "/loki/api/v1/detected_fields": [get("/loki/api/v1/detected_fields", query=API, line_limit=200, **RANGE)],
    "/loki/api/v1/detected_field/*/values": [get("/loki/api/v1/detected_field/took/values", query=API, **RANGE)],
    "/loki/api/v1/patterns": [get("/loki/api/v1/patterns", query=API, **STEPS)],
    "/loki/api/v1/tail": [first_tail_message],
    "/tempo/api/traces/*": by_id("/tempo/api/traces/"),
    "/tempo/api/v2/traces/*": by_id("/tempo/api/v2/traces/"),
    "/tempo/api/search": each("/tempo/api/search", "q", TRACEQL, **RANGE)
    + [
        get("/tempo/api/search", q='{ name = "get" }', limit=2, **RANGE),
        get("/tempo/api/search", q="{ trace:duration > 1s }", start=START, end=START + 115),
        get("/tempo/api/search", q="{}", start=START, end=START + 100),  # Only hidden spans start then.
    ],
    "/tempo/api/search/tags": [get("/tempo/api/search/tags", **RANGE)],
    "/tempo/api/v2/search/tags": [get("/tempo/api/v2/search/tags", **RANGE)],
    "/tempo/api/search/tag/**": tag_values("/tempo/api/search/tag/", ["service.name", "n"]),
    "/tempo/api/v2/search/tag/**": tag_values(
        "/tempo/api/v2/search/tag/", ["name", "resource.team", "span.n", "event:name", "trace:rootName"]
    ),
    "/tempo/api/metrics/query": each("/tempo/api/metrics/query", "q", TRACEQL_METRICS, **RANGE),
    "/tempo/api/metrics/query_range": each("/tempo/api/metrics/query_range", "q", TRACEQL_METRICS, **STEPS),
    "/jaeger/api/services": [get("/jaeger/api/services")],
    "/jaeger/api/services/*/operations": [get("/jaeger/api/services/api/operations")],
    "/jaeger/api/operations": each("/jaeger/api/operations", "service", ["api", "secret"]),
    "/jaeger/api/traces": each("/jaeger/api/traces", "service", ["api", "secret"], limit=5, **JAEGER),
    "/jaeger/api/traces/*": by_id("/jaeger/api/traces/"),
    "/jaeger/api/dependencies": [get("/jaeger/api/dependencies")],
    "/jaeger/api/metrics/calls": [get("/jaeger/api/metrics/calls", **MONITOR)],
    "/jaeger/api/metrics/errors": [get("/jaeger/api/metrics/errors", **MONITOR)],
    "/jaeger/api/metrics/latencies": [get("/jaeger/api/metrics/latencies", quantile=0.5, **MONITOR)],
    "/jaeger/api/v3/services": [get("/jaeger/api/v3/services")],
    "/jaeger/api/v3/operations": [get("/jaeger/api/v3/operations", service="api")],
    "/jaeger/api/v3/traces": [get("/jaeger/api/v3/traces", **JAEGER_V3)],
    "/jaeger/api/v3/traces/*": by_id("/jaeger/api/v3/traces/"),
    "/jaeger/api/v3/trace-summaries": [get("/jaeger/api/v3/trace-summaries", **JAEGER_V3)],
    "/jaeger/api/v3/dependencies": [get("/jaeger/api/v3/dependencies", startTime=FIRST, endTime=LAST)],
}

# Fields that differ between any two processes: when they have done something, and their addresses.
VOLATILE = {"activeAt", "lastEvaluation", "lastScrape", "lastScrapeDuration", "scraper"}
# Fields that restricted users do not get, or get as 0, by the beginning of the path.
WITHHELD = {
    "/api/v1/query": {"stats"},
    "/api/v1/status/tsdb": {"numSamples", "chunkCount", "minTime", "maxTime"},
    "/api/v1/status/owners": {"storedBytes"},
    "/api/v1/rules": {"health", "evaluationTime", "status", "behindSeconds"},
    "/api/v1/targets": {"droppedTargetCounts"},
    "/loki/api/v1/query": {"stats"},
    "/loki/api/v1/index/stats": {"chunks"},
    "/tempo/api/": {"inspectedBytes", "inspectedTraces", "inspectedSpans"},
}


def without(value, keys):
    if isinstance(value, dict):
        return {key: without(item, keys) for key, item in value.items() if key not in keys}
    return [without(item, keys) for item in value] if isinstance(value, list) else value


def content(reply, ignored=()):
    """Returns all that a client learns from a reply. Two of the headers follow from the length of the body."""
    headers = {name: value for name, value in reply.headers.items() if name not in ("Date", "Content-Length", "Vary")}
    try:
        return reply.status, headers, without(reply.json(), VOLATILE | set(ignored))
    except ValueError:
        return reply.status, headers, reply.body


# ---- The comparison ----


class Stores(unittest.TestCase):
    maxDiff = 3000

    def setUp(self):
        self.dir = self.enterContext(tempfile.TemporaryDirectory())
        self.server = self.enterContext(Targets({"metrics": ""}))
        write_json(os.path.join(self.dir, "web.yaml"), {"users": USERS})
        self.reference = self.enterContext(self.prepare(Tidemark(config=CONFIG), with_hidden=False))

    def prepare(self, node, with_hidden):
        """Gives a process its users and targets, and returns it."""
        path = os.path.join(self.dir, "prometheus-%s.yml" % with_hidden)
        write_json(path, scrape_config(self.server, with_hidden))
        node.args += ["--prometheus.config", path]
        log_in(node, os.path.join(self.dir, "web.yaml"))
        return node

    def fill(self, node, with_hidden):
        """Writes the first half, and waits for the results of rules and scrapes."""
        write(node, 0, with_hidden)
        for group in rule_groups(with_hidden):
            self.assertEqual(answered(lambda: node.request("POST", "/rules/x", json.dumps(group))).status, 202)
        owners, retrying = len(OWN) + len(HIDDEN) * with_hidden, Retrying(node)

        def stored(selector):
            return len(retrying.get("/api/v1/query", query=selector).json()["data"]["result"])

        def counts():
            alerts = retrying.get("/api/v1/alerts").json()["data"]["alerts"]
            return [
                sum(alert["labels"]["alertname"] == "Lag" for alert in alerts),
                *(stored(name + '{alertname="Lag"}') for name in ("ALERTS", "ALERTS_FOR_STATE")),
                sum(target["health"] == "up" for target in targets_of(retrying)) + 2,
                *(stored(name + '{__replica__=""}') + 2 for name in SERIES_OF_SCRAPE),
            ]

        wait_until(lambda: set(counts()) == {owners}, counts)

    def routes(self, node, treatment):
        listed = node.get("/api/v1/status/routes").json()["data"]
        return [route for route in listed if route["restricted"] == treatment and route["methods"] != "GRPC"]

    def check_refusals(self, node):
        routes = self.routes(node, "refuses")
        self.assertGreater(len(routes), 50)
        for route in routes:
            path = route["path"].replace("**", "job/x").replace("*", "x")
            for method in set(route["methods"].split(",")) - {"HEAD"}:
                with self.subTest(method=method, path=path):
                    reply = node.request(method, path, headers=PROXY)
                    self.assertEqual((reply.status, b"restricted by label selectors" in reply.body), (403, True), reply)
                    self.assertEqual(node.request(method, path, headers=bearer("ann")).status, 403)

    def check_shared(self, node):
        for route in self.routes(node, "shared"):
            self.assertIn(route["permission"], ("nothing", "user", "read"), route)
            probe = get(route["path"].replace("*", "x"), query="{a='b'}", q="SHOW DATABASES")
            with self.subTest(path=route["path"]):
                # A cluster may be without a leader at any moment, and says so.
                if route["permission"] != "nothing":
                    self.assertEqual(content(probe(node, PROXY)), content(probe(self.reference, PROXY)))

    def check_probe(self, node, probe, withheld, restricted, unrestricted):
        """Returns the response of the restricted user, and that of the other."""
        visible = content(probe(self.reference, unrestricted), withheld)
        everything = content(probe(node, unrestricted), withheld)  # This fills the results cache.
        reply = probe(node, restricted)
        self.assertEqual(content(reply), content(probe(self.reference, restricted)), "hidden data shows")
        self.assertEqual(content(reply, withheld), visible, "visible data is missing")
        return visible, everything

    def check_route(self, node, path, restricted, unrestricted):
        """Returns whether the requests of a route have reached visible data, and hidden data."""
        withheld = {key for prefix, keys in WITHHELD.items() if path.startswith(prefix) for key in keys}
        reaches_visible = reaches_hidden = False
        for probe in PROBES[path]:
            with self.subTest(probe=probe.name, headers=restricted):
                visible, everything = self.check_probe(node, probe, withheld, restricted, unrestricted)
                if visible[0] == 200 and not reaches_visible:
                    nothing = probe(self.reference, bearer("root", X_Scope_OrgID="empty"))
                    reaches_visible = visible != content(nothing, withheld)
                reaches_hidden |= everything != visible
        return reaches_visible, reaches_hidden

    def check_filters(self, node, restricted):
        self.assertEqual(sorted({route["path"] for route in self.routes(node, "filters")}), sorted(PROBES))
        for path in PROBES:
            with self.subTest(path=path):
                self.assertEqual(self.check_route(node, path, restricted, ROOT), (True, True))

    def check_two_tenants(self, node):
        for path in PROBES:
            restricted, unrestricted = (bearer(name, X_Scope_OrgID=TWO_TENANTS) for name in ("bob", "root"))
            self.check_route(node, path, restricted, unrestricted)

    def check_counts(self, node, metric):
        """Checks that a query of a restricted user raises a counter, so that a fast path is not simply off."""
        probe = get("/api/v1/query_range", query="sum(rate(requests_total[2m]))", **STEPS)

        def raises_it():
            before = node.metrics()[metric]
            self.assertEqual(probe(node, bearer("bob")).status, 200)
            return node.metrics()[metric] > before

        wait_until(raises_it, metric)

    def compare(self, node):
        """Runs the whole comparison with a process of a store that is still empty."""
        stores = (self.reference, False), (node, True)
        for store, with_hidden in stores:
            self.fill(store, with_hidden)
        self.check_refusals(node)
        self.check_shared(node)
        with self.subTest(data="in heads"):
            self.check_filters(node, bearer("bob"))
        for store, _ in stores:
            self.assertEqual(answered(lambda: store.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
            store.await_idle()
        with self.subTest(data="in blocks"):
            self.check_filters(node, bearer("ann"))
        for store, with_hidden in stores:
            write(store, 1, with_hidden)
        with self.subTest(data="in both"):
            self.check_filters(node, PROXY)
            self.check_two_tenants(node)
