"""Jaeger's and Tempo's query APIs. TraceQL itself is tested in its libraries."""
import base64
import dataclasses
import json
import math
import unittest

import logs
import proto
import traces
from tidemark import Tidemark, v1_series
from traces import CLIENT, ERROR, MS, S, SERVER, US, Event, Link, Span
from waiting import wait_until

T0 = 1_699_999_200 * S  # 2023-11-14T22:00:00Z
HIGH = 0xABC << 100
CONFIG = """
limits:
  tenants:
    - {name: small, max_spans_per_trace: 5, max_search_limit: 3, max_total_query_length: 2h, blocked_queries: [{pattern: '{ .blocked = 1 }'}]}
    - {name: tiny, max_memory_per_query: 1MiB}
"""


def order(n):
    """Returns the spans of trace n, which starts n seconds after T0. Every fifth fails in the database."""
    start, fails = T0 + n * S, n % 5 == 0
    return [
        Span(
            HIGH + n,
            1,
            start,
            (100 + n) * MS,
            "front",
            "GET /cart" if n % 2 else "POST /order",
            kind=SERVER,
            attributes={"http.status_code": 500 if fails else 200, "user": "User %d" % (n % 4)},
            resource={"app.kubernetes.io/name": "shop"},
        ),
        Span(
            HIGH + n,
            2,
            start + MS,
            20 * MS,
            "team/db",
            "SELECT",
            1,
            CLIENT,
            ERROR if fails else 0,
            "deadlock" if fails else "",
        ),
    ]


ORDERS = range(1, 21)
VALUES = {
    "text": 'ä"\n',
    "empty": "",
    "none": None,
    "no": False,
    "zero": 0,
    "id": 2**53 + 1,
    "ratio": 0.5,
    "infinite": -math.inf,
    "bytes": b"\0\xff",
    "list": [1, "a", []],
    "map": {"a": {"b": True}},
}
# A trace with an id of 64 bits, every type of value and no root.
RICH = [
    Span(
        0x1F,
        3,
        T0 - 600 * S + 1500,
        2500,
        "rich",
        "all",
        9,
        SERVER,
        ERROR,
        "why",
        VALUES,
        {"host": "h"},
        "library",
        [Event(T0, "retry", {"attempt": 2})],
        [Link(HIGH + 1, 2, {"k": "v"})],
    )
]
# Its responses are streamed.
LARGE = [
    Span(0x2F, n, T0 - 1200 * S + n, service="large%d" % (n % 2), attributes={"padding": "%04d" % n * 250})
    for n in range(1, 1501)
]


def ids(numbers):
    return ["%032x" % (HIGH + n) for n in numbers]


def tags(pairs):
    return {tag["key"]: (tag["type"], tag["value"]) for tag in pairs}


class Shared(unittest.TestCase):
    prefix, range = "", {}

    def get(self, path, **params):
        return tide.get(self.prefix + path, **{**self.range, **params})

    def ok(self, path, **params):
        reply = self.get(path, **params)
        self.assertEqual(reply.status, 200, reply)
        return json.loads(reply.body, parse_constant=self.fail)

    def refused(self, status, text, path, **params):
        reply = self.get(path, **params)
        self.assertEqual(reply.status, status, reply)
        self.assertIn(text, self.message(path, reply))


def setUpModule():
    global tide
    tide = Tidemark(config=CONFIG).start()
    unittest.addModuleCleanup(tide.close)
    traces.store(tide, [span for n in ORDERS for span in order(n)] + RICH + LARGE)
    traces.store(tide, LARGE[:10], tenant="small")
    traces.store(tide, LARGE, tenant="tiny")


class Jaeger(Shared):
    prefix, range = "/jaeger/api/", {"start": T0 // US, "end": (T0 + 60 * S) // US}
    V3 = {"query.startTimeMin": "2023-11-14T22:00:00Z", "query.startTimeMax": "2023-11-14T22:00:07Z"}

    def message(self, path, reply):
        return reply.json()["error"]["message"] if path.startswith("v3/") else reply.json()["errors"][0]["msg"]

    def found(self, **params):
        return [trace["traceID"] for trace in self.ok("traces", **params)["data"]]

    def test_services_and_operations(self):
        services = ["front", "large0", "large1", "rich", "team/db"]
        self.assertEqual(self.ok("services"), {"data": services})
        self.assertEqual(self.ok("v3/services"), {"services": services})
        self.assertEqual(self.ok("services", tenant="nobody"), {"data": []})
        self.assertEqual(self.ok("services/team%2Fdb/operations"), {"data": ["SELECT"]})
        self.assertEqual(
            self.ok("operations", service="team/db", spanKind="client"),
            {"data": [{"name": "SELECT", "spanKind": "client"}]},
        )
        self.assertEqual(self.ok("v3/operations", service="team/db", span_kind="server"), {"operations": []})
        self.refused(400, "spanKind", "v3/operations", service="front", spanKind="other")

    def test_a_trace_has_jaegers_model(self):
        [trace] = self.ok("traces/1f")["data"]
        [span] = trace["spans"]
        self.assertEqual(
            tags(span.pop("tags")),
            {
                "text": ("string", 'ä"\n'),
                "empty": ("string", ""),
                "none": ("string", ""),
                "no": ("bool", False),
                "zero": ("int64", 0),
                "id": ("int64", "9007199254740993"),
                "ratio": ("float64", 0.5),
                "infinite": ("float64", "-Infinity"),
                "bytes": ("binary", "AP8="),
                "list": ("string", '[1,"a",[]]'),
                "map": ("string", '{"a":{"b":true}}'),
                "span.kind": ("string", "server"),
                "error": ("bool", True),
                "otel.status_code": ("string", "ERROR"),
                "otel.status_description": ("string", "why"),
                "otel.scope.name": ("string", "library"),
            },
        )
        self.assertEqual(
            [(log["timestamp"], tags(log["fields"])) for log in span.pop("logs")],
            [(T0 // US, {"event": ("string", "retry"), "attempt": ("int64", 2)})],
        )
        self.assertEqual(
            trace,
            {
                "traceID": "%016x" % 0x1F,
                "processes": {"p1": {"serviceName": "rich", "tags": [{"key": "host", "type": "string", "value": "h"}]}},
                "spans": [
                    {
                        "traceID": "%016x" % 0x1F,
                        "spanID": "%016x" % 3,
                        "operationName": "all",
                        "startTime": (T0 - 600 * S) // US + 1,
                        "duration": 2,
                        "processID": "p1",
                        "references": [
                            {"refType": "CHILD_OF", "traceID": "%016x" % 0x1F, "spanID": "%016x" % 9},
                            {"refType": "FOLLOWS_FROM", "traceID": ids([1])[0], "spanID": "%016x" % 2},
                        ],
                    }
                ],
            },
        )
        [large] = self.ok("traces/2f")["data"]
        self.assertEqual(
            sorted(
                (int(span["spanID"], 16), large["processes"][span["processID"]]["serviceName"])
                for span in large["spans"]
            ),
            [(span.span_id, span.service) for span in LARGE],
        )

    def test_v3_returns_what_was_sent(self):
        self.assertEqual(traces.trace(tide, 0x1F), RICH)
        self.assertEqual(traces.trace(tide, 0x2F), LARGE)

    def test_unknown_traces(self):
        for path in ("traces/", "v3/traces/"):
            self.refused(404, "not found", path + "99")
            self.refused(404, "not found", path + "1f", tenant="small")
            self.refused(400, "hexadecimal", path + "xyz")
        listed = self.ok("traces", traceID=["1f", "99", "2f"])
        self.assertEqual(
            ([len(trace["spans"]) for trace in listed["data"]], listed["errors"]),
            ([1, 1500], [{"msg": "trace not found", "traceID": "99"}]),
        )
        self.refused(400, "hexadecimal", "traces", traceID=["1f", "xyz"])

    def test_search(self):
        self.assertEqual(self.found(service="front", limit=3, minDuration="", lookback="1h"), ids([20, 19, 18]))
        self.assertEqual(
            self.found(service="front", operation="GET /cart", tags='{"http.status_code": "500"}'), ids([15, 5])
        )
        self.assertEqual(self.found(service="team/db", tag="error:true"), ids([20, 15, 10, 5]))
        self.assertEqual(self.found(service="front", minDuration="103ms", maxDuration="0.104s"), ids([4, 3]))
        self.assertEqual(self.found(service="front", start=(T0 + S) // US, end=(T0 + 2 * S) // US), ids([2, 1]))
        for name, value in (
            ("minDuration", "fast"),
            ("start", "now"),
            ("start", 2**62),
            ("limit", "many"),
            ("tags", "{"),
            ("tags", '{"a": 1}'),
            ("tag", "a"),
        ):
            self.refused(400, name, "traces", service="front", **{name: value})

    def test_v3_search(self):
        query = {**self.V3, "query.service_name": "front", "query.attributes": '{"http.status_code": "500"}'}
        self.assertEqual(traces.spans_of(self.ok("v3/traces", **query)["result"]), order(5))
        self.assertEqual(
            self.ok("v3/trace-summaries", **query),
            {
                "summaries": [
                    {
                        "traceId": ids([5])[0],
                        "rootServiceName": "front",
                        "rootOperationName": "GET /cart",
                        "minStartTimeUnixNano": str(T0 + 5 * S),
                        "maxEndTimeUnixNano": str(T0 + 5 * S + 105 * MS),
                        "spanCount": 2,
                        "errorSpanCount": 1,
                        "orphanSpanCount": 0,
                        "services": [
                            {"name": "front", "spanCount": 1, "errorSpanCount": 0},
                            {"name": "team/db", "spanCount": 1, "errorSpanCount": 1},
                        ],
                    }
                ]
            },
        )
        self.assertEqual(
            [
                each["traceId"]
                for each in self.ok("v3/trace-summaries", **self.V3, **{"query.searchDepth": 2})["summaries"]
            ],
            ids([7, 6]),
        )
        self.refused(404, "No traces", "v3/traces", **self.V3, **{"query.serviceName": "nobody"})
        self.refused(400, "required", "v3/traces")
        self.refused(400, "query.filter", "v3/traces", **self.V3, **{"query.filter": "{}"})

    def test_arrays_are_found_as_they_are_shown(self):
        for text, count in ('[1,"a",[]]', 1), ('[1,"a"]', 0):
            params = dict(service="rich", start=1, end=T0 // US, tags=json.dumps({"list": text}))
            self.assertEqual(len(self.ok("traces", **params)["data"]), count)

    def test_a_server_with_the_id_of_its_client_is_its_child(self):
        chain = [("a", 2, 0, CLIENT), ("b", 2, 0, SERVER), ("b", 3, 2, CLIENT), ("c", 3, 2, SERVER)]
        sent = [
            Span(5, id, T0 + n * US, MS, service, "", parent, kind)
            for n, (service, id, parent, kind) in enumerate(chain)
        ]
        traces.store(tide, sent, tenant="b3")
        spans = sorted(self.ok("traces/5", tenant="b3")["data"][0]["spans"], key=lambda span: span["startTime"])
        shown = [span["spanID"] for span in spans]
        self.assertEqual(len(set(shown)), 4)
        self.assertEqual([parent["spanID"] for span in spans for parent in span["references"]], shown[:-1])

    def test_dependencies(self):
        self.assertEqual(
            self.ok("dependencies", endTs=(T0 + 10 * S) // MS, lookback=5000),
            {"data": [{"parent": "front", "child": "team/db", "callCount": 5}]},
        )
        self.assertEqual(self.ok("dependencies", endTs=(T0 + 10 * S) // MS, service="rich"), {"data": []})
        self.assertEqual(
            self.ok("v3/dependencies", startTime="2023-11-14T22:00:00Z", endTime="2023-11-14T23:00:00Z"),
            {"dependencies": [{"parent": "front", "child": "team/db", "callCount": "20"}]},
        )

    def test_the_monitor_tab(self):
        def counter(name, service, operation, per_second, **labels):
            return v1_series(
                {
                    "__name__": "traces_span_metrics_" + name,
                    "service_name": service,
                    "span_name": operation,
                    "span_kind": "SPAN_KIND_SERVER",
                    **labels,
                },
                [(T0 // MS + n * 15000, n * 15.0 * per_second) for n in range(40)],
            )

        self.assertEqual(
            tide.write(
                b"".join(
                    [
                        counter("calls_total", "a.b", "x", 3, status_code="STATUS_CODE_UNSET"),
                        counter("calls_total", "a.b", "x", 1, status_code="STATUS_CODE_ERROR"),
                        counter("calls_total", "a.b", "y", 2),
                        counter("calls_total", "aXb", "x", 7),
                        counter("calls_total", "a.b", "z", 9, span_kind="SPAN_KIND_CLIENT"),
                        counter("duration_milliseconds_bucket", "a.b", "x", 4, le="100"),
                        counter("duration_milliseconds_bucket", "a.b", "x", 4, le="+Inf"),
                    ]
                )
            ).status,
            204,
        )

        def last_points(path, **params):
            family = self.ok(
                "metrics/" + path,
                **{
                    "service": "a.b",
                    "endTs": T0 // MS + 300500,
                    "lookback": 60000,
                    "step": 30000,
                    "ratePer": 60000,
                    **params,
                },
            )
            self.assertEqual(
                {tuple(point["timestamp"] for point in metric["metricPoints"]) for metric in family["metrics"]},
                {("2023-11-14T22:04:00.5Z", "2023-11-14T22:04:30.5Z", "2023-11-14T22:05:00.5Z")},
            )
            return family["name"], {
                " ".join("%(name)s=%(value)s" % label for label in metric["labels"]): round(
                    metric["metricPoints"][-1]["gaugeValue"]["doubleValue"], 9
                )
                for metric in family["metrics"]
            }

        self.assertEqual(last_points("calls"), ("service_call_rate", {"service_name=a.b": 6}))
        self.assertEqual(
            last_points("calls", service=["a.b", "aXb"], spanKind=["server", "client"])[1],
            {"service_name=a.b": 15, "service_name=aXb": 7},
        )
        self.assertEqual(
            last_points("errors", groupByOperation="true"),
            ("service_operation_error_rate", {"service_name=a.b operation=x": 0.25, "service_name=a.b operation=y": 0}),
        )
        self.assertEqual(last_points("latencies", quantile=0.75), ("service_latencies", {"service_name=a.b": 75}))
        self.assertEqual(self.ok("metrics/minstep"), {"data": 1})
        self.refused(400, "quantile", "metrics/latencies", service="a")
        self.refused(400, "service", "metrics/calls")

    def test_limits(self):
        [trace] = self.ok("traces/2f", tenant="small")["data"]
        self.assertEqual(len(trace["spans"]), 5)
        self.assertIn("max_spans_per_trace", trace["warnings"][0])
        self.assertEqual([span["warnings"] for span in trace["spans"] if "warnings" in span], [trace["warnings"]])
        self.assertIn("max_spans_per_trace", self.ok("v3/traces/2f", tenant="small")["warnings"][0])
        self.assertEqual(self.found(service="front", tenant="small"), [], "the default limit is lowered")
        self.refused(400, "max_search_limit", "traces", service="front", limit=4, tenant="small")
        self.refused(400, "max_total_query_length", "traces", service="front", start=0, tenant="small")
        self.refused(400, "max_memory_per_query", "traces/2f", tenant="tiny")


class Tempo(Shared):
    prefix, range = "/tempo/api/", {"start": T0 // S, "end": T0 // S + 60}

    def message(self, path, reply):
        return reply.body.decode()

    def found(self, **params):
        return [trace["traceID"] for trace in self.ok("search", **params)["traces"]]

    def protobuf(self, path, tenant="anonymous"):
        reply = tide.request(
            "GET", self.prefix + path, headers={"Accept": "application/protobuf", "X-Scope-OrgID": tenant}
        )
        self.assertEqual((reply.status, reply.headers["Content-Type"]), (200, "application/protobuf"))
        return reply.body

    def test_echo_and_buildinfo(self):
        self.assertEqual(self.get("echo").body, b"echo\n")
        self.assertIn("version", self.ok("status/buildinfo"))

    def test_a_trace_in_json(self):
        batches = self.ok("traces/1f")["batches"]
        self.assertEqual(self.ok("v2/traces/1f"), {"trace": {"resourceSpans": batches}})
        [span] = batches[0]["scopeSpans"][0]["spans"]
        self.assertEqual(
            (
                base64.b64decode(span["traceId"]),
                span["spanId"],
                span["kind"],
                span["status"],
                traces.attributes_of(span),
            ),
            (
                bytes(15) + b"\x1f",
                "AAAAAAAAAAM=",
                "SPAN_KIND_SERVER",
                {"code": "STATUS_CODE_ERROR", "message": "why"},
                VALUES,
            ),
        )
        self.assertEqual(self.ok("v2/traces/99"), {"trace": {"resourceSpans": []}})
        self.refused(404, "trace not found", "traces/99")

    def test_a_trace_in_protobuf(self):
        """A Trace has the fields of an export, so it can be stored again."""
        for spans in (RICH, LARGE):
            trace_id = spans[0].trace_id
            for tenant, body in (
                ("v1", self.protobuf("traces/%x" % trace_id)),
                ("v2", b"".join(proto.fields(self.protobuf("v2/traces/%x" % trace_id))[1])),
            ):
                self.assertEqual(logs.post(tide, traces.PATH, body, traces.PROTOBUF, tenant=tenant).status, 200)
                self.assertEqual(traces.trace(tide, trace_id, tenant), spans)
        self.assertEqual(proto.fields(self.protobuf("v2/traces/99")), {1: [b""]})

    def test_the_deepest_value_and_invalid_utf8(self):
        value = "bottom"
        for _ in range(15):
            value = {"k": value}
        body = traces.protobuf_body(
            [dataclasses.replace(RICH[0], name="a@b", attributes={}, events=[Event(T0, "", {"deep": value})])]
        )
        self.assertEqual(
            logs.post(tide, traces.PATH, body.replace(b"a@b", b"a\xffb"), traces.PROTOBUF, tenant="odd").status, 200
        )
        self.assertIn("bottom", json.dumps(self.ok("v2/traces/1f", tenant="odd")))
        self.assertIn("a\ufffdb".encode(), self.protobuf("v2/traces/1f", "odd"))

    def test_search(self):
        response = self.ok("search", q="{ status = error } | select(resource.service.name)", limit=1)
        [trace] = response["traces"]
        [span] = trace["spanSet"]["spans"]
        self.assertEqual(traces.attributes_of(span)["service.name"], "team/db")
        span_set = {
            "matched": 1,
            "attributes": [],
            "spans": [
                {
                    "spanID": "%016x" % 2,
                    "name": "SELECT",
                    "startTimeUnixNano": str(T0 + 20 * S + MS),
                    "durationNanos": str(20 * MS),
                    "attributes": span["attributes"],
                }
            ],
        }
        self.assertEqual(
            trace,
            {
                "traceID": ids([20])[0],
                "rootServiceName": "front",
                "rootTraceName": "POST /order",
                "startTimeUnixNano": str(T0 + 20 * S),
                "durationMs": 120,
                "spanSet": span_set,
                "spanSets": [span_set],
                "serviceStats": {
                    "front": {"spanCount": 1, "errorCount": 0},
                    "team/db": {"spanCount": 1, "errorCount": 1},
                },
            },
        )
        self.assertEqual(set(response), {"traces", "metrics"}, "Grafana rejects other fields")
        self.assertEqual(self.found(), ids(reversed(ORDERS)))
        [large] = self.ok("search", q="{}", start=T0 // S - 1200, end=T0 // S - 1100)["traces"]
        self.assertEqual((len(large["spanSet"]["spans"]), large["spanSet"]["matched"]), (3, 1500))
        self.refused(400, "", "search", q="{ .a = }")

    def test_search_by_tags(self):
        self.assertEqual(self.found(tags='user="ser 1" service.name=TEAM/'), ids([17, 13, 9, 5, 1]))
        self.assertEqual(self.found(tags="http.status_code=500 root.name=order name=sel error=true"), ids([20, 10]))
        self.assertEqual(self.found(tags="status.code=error", minDuration="110ms", maxDuration="115ms"), ids([15, 10]))
        self.assertEqual(self.found(tags="user=.*"), [])
        for text in ("a", 'a="b', "=b"):
            self.refused(400, "logfmt", "search", tags=text)
        self.refused(400, "combined", "search", q="{}", tags="a=b")

    def test_a_query_with_durations(self):
        for query in (
            "{ status = error }",
            "{ status = error } && {} | select(name) with(most_recent=true)",
            "({ status = error } | count() > 0) || { .a = 1 }",
        ):
            self.assertEqual(self.found(q=query, minDuration="110ms", maxDuration="115ms"), ids([15, 10]))

    def test_a_group_has_the_event_and_the_link_that_matched(self):
        events = [Event(T0, "e", {"type": name}) for name in "ab"]
        links = [Link(1, 1, {"type": name}) for name in "cd"]
        traces.store(tide, [Span(6, 1, T0 + S, events=events, links=links)], tenant="events")
        for condition, types in ("", "ac"), ('event.type = "b"', "bc"), ('link.type = "d"', "ad"):
            query = "{%s} | rate() by (event.type, link.type)" % condition
            [series] = self.ok("metrics/query", q=query, tenant="events")["series"]
            self.assertEqual("".join(traces.attributes_of(series, "labels").values()), types)

    def test_quantiles_and_extrapolation(self):
        request = traces.export_request([Span(7, 1, T0 + S, 270 * MS), Span(7, 2, T0 + S, 20 * MS)])
        request["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["traceState"] = "ot=th:c"
        logs.post(tide, traces.PATH, json.dumps(request).encode(), traces.JSON, tenant="sampled")
        for function, plain, weighted, error in [
            ("count_over_time()", 2, 5, 0),
            ("avg_over_time(duration)", 0.145, 0.22, 1e-9),
            ("max_over_time(duration)", 0.27, 0.27, 0),
            ("quantile_over_time(duration, .5)", 0.02, 0.27, 0.091),
        ]:
            for hint, expected in ("", plain), (" with(extrapolate=true)", weighted):
                [series] = self.ok("metrics/query", q="{} | " + function + hint, tenant="sampled")["series"]
                self.assertAlmostEqual(series["value"], expected, delta=expected * error)

    def test_tags_and_values(self):
        self.assertEqual(
            self.ok("search/tags")["tagNames"], ["app.kubernetes.io/name", "http.status_code", "service.name", "user"]
        )
        scopes = {scope["name"]: scope["tags"] for scope in self.ok("v2/search/tags")["scopes"]}
        self.assertIn("duration", scopes.pop("intrinsic"))
        self.assertEqual(
            scopes, {"resource": ["app.kubernetes.io/name", "service.name"], "span": ["http.status_code", "user"]}
        )
        self.assertEqual(
            self.ok("v2/search/tags", scope="resource", q="{ status = error }")["scopes"],
            [{"name": "resource", "tags": ["service.name"]}],
        )
        self.assertEqual(self.ok("search/tag/user/values")["tagValues"], ["User %d" % n for n in range(4)])
        self.assertEqual(
            self.ok("v2/search/tag/span.http.status_code/values")["tagValues"],
            [{"type": "int", "value": "200"}, {"type": "int", "value": "500"}],
        )
        self.assertEqual(
            self.ok("v2/search/tag/resource.app.kubernetes.io/name/values")["tagValues"],
            [{"type": "string", "value": "shop"}],
        )
        self.refused(400, "scope", "v2/search/tags", scope="other")
        self.refused(404, "values", "v2/search/tag/name")

    def test_metrics(self):
        query = "{ status = error } | count_over_time() by (resource.service.name)"
        [series] = self.ok("metrics/query_range", q=query, step="10s", end=T0 // S + 30)["series"]
        self.assertEqual(traces.attributes_of(series, "labels"), {"resource.service.name": "team/db"})
        self.assertEqual(
            {int(sample["timestampMs"]) - T0 // MS: sample["value"] for sample in series["samples"] if sample["value"]},
            {10000: 1, 20000: 2, 30000: 1},
        )
        linked = {traces.attributes_of(exemplar, "labels")["trace:id"] for exemplar in series["exemplars"]}
        self.assertTrue(linked and linked <= set(ids([5, 10, 15, 20])), linked)
        self.assertEqual(self.ok("metrics/query", q=query)["series"], [{"labels": series["labels"], "value": 4}])
        self.refused(400, "11,000", "metrics/query_range", q=query, step="1ms")

    def test_limits(self):
        trace = self.ok("v2/traces/2f", tenant="small")
        self.assertEqual(trace["status"], "PARTIAL")
        self.assertIn("max_spans_per_trace", trace["message"])
        fields = proto.fields(self.protobuf("v2/traces/2f", "small"))
        self.assertEqual((fields[3], fields[4]), ([1], [trace["message"].encode()]))
        self.refused(400, "max_spans_per_trace", "traces/2f", tenant="small")
        self.assertEqual(
            self.ok("metrics/query", q="{} | rate()", start=T0 // S - 3600, tenant="small")["status"], "PARTIAL"
        )
        self.refused(400, "blocked_queries", "search", q="{ .blocked = 1 }", tenant="small")
        self.refused(400, "max_total_query_length", "v2/search/tags", start=0, tenant="small")

    def test_a_filter_finds_any_span_of_a_truncated_trace(self):
        for number in (3, 7, 10):
            query = '{ span.padding =~ "(%04d)+" }' % number
            self.assertEqual(self.found(q=query, start=T0 // S - 3600, tenant="small"), ["%016x" % 0x2F])

    def test_a_filter_keeps_the_late_root_of_a_truncated_trace(self):
        start = T0 + 7200 * S
        spans = [Span(0x3F, n, start + n, name="op%d" % n, parent_id=0 if n == 2 else 2) for n in range(1, 11)]
        traces.store(tide, spans, tenant="small")
        reply = self.ok("search", q='{ name = "op9" }', start=start // S, end=start // S + 1, tenant="small")
        self.assertEqual([trace["rootTraceName"] for trace in reply["traces"]], ["op2"])

    def test_the_timeout_ends_a_filter_on_a_large_resource_of_many_spans(self):
        hasty = Tidemark(config="query: {timeout: 500ms}").start()
        self.addCleanup(hasty.close)
        request = traces.export_request([Span(1, n, T0 + n) for n in range(1, 8001)])
        keys = {"k%d" % n: 1 for n in range(40000)}
        request["resourceSpans"][0]["resource"]["attributes"] += traces.json_attributes(keys)
        self.assertEqual(traces.post(hasty, traces.PATH, json.dumps(request).encode(), traces.JSON).body, b"{}")
        query = "{ %s }" % " && ".join("resource.%s = 1" % key for key in list(keys)[-4:])
        before = hasty.metrics()["process_cpu_seconds_total"]
        self.assertEqual(hasty.get("/tempo/api/search", q=query, **self.range).status, 504)
        self.assertLess(hasty.metrics()["process_cpu_seconds_total"] - before, 4)

    def test_compare_counts_a_bounded_number_of_keys(self):
        spans = [Span(1, n, T0 + n, attributes={"k%d.%d" % (n, k): 1 for k in range(50)}) for n in range(1, 61)]
        traces.store(tide, spans, tenant="keys")
        reply = self.ok("metrics/query_range", q="{} | compare({ span.k60.0 = 1 })", step="1h", tenant="keys")
        keys = {label["key"] for series in reply["series"] for label in series["labels"]}
        self.assertEqual(sum(key.startswith("span.k") for key in keys), 2000 + 50)
        self.assertIn("resource.service.name", keys)
        self.assertEqual(reply["status"], "PARTIAL")
        self.assertIn("compare() counts at most 2000 names", reply["message"])
        self.assertNotIn("status", self.ok("metrics/query", q="{ span.k1.0 = 1 } | compare({})", tenant="keys"))

    def test_compare_says_when_it_leaves_out_values(self):
        traces.store(tide, [Span(1, n, T0 + n, attributes={"n": n}) for n in range(1, 2002)], tenant="values")
        self.assertNotIn("status", self.ok("metrics/query", q="{ span.n > 1 } | compare({})", tenant="values"))
        reply = self.ok("metrics/query", q="{} | compare({})", tenant="values")
        self.assertEqual(reply.get("status"), "PARTIAL")
        self.assertIn("2000 values", reply["message"])

    def test_queries_are_accounted_for(self):
        self.ok("search", q="{ .listed = 1 }", tenant="listed")
        wait_until(lambda: "{ .listed = 1 }" in tide.get("/api/v1/status/top_queries", tenant="listed").body.decode())
        self.assertGreater(tide.metrics()['tide_querier_query_duration_seconds_count{kind="trace_search"}'], 0)


if __name__ == "__main__":
    unittest.main()
