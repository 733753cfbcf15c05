"""Span metrics beside limits on series, Collectors and deletions. The counting is tested in its library."""
import itertools
import time
import unittest
import urllib.parse

import traces
from tidemark import Tidemark, v1_series
from traces import CLIENT, MS, S, SERVER, Span
from waiting import eventually

CONFIG = """
span_metrics: {interval: 1s, dimensions: [http.status_code]}
limits:
  tenants:
    - {name: limited, max_global_series_per_user: 3, span_metrics_max_label_sets_per_service: 2}
    - {name: users, span_metrics_dimensions: [user.id]}
    - {name: forgetful, span_metrics_remembered_spans: 1000}
"""
CALLS = "traces_spanmetrics_calls_total"
trace_ids = itertools.count(1)


def span(duration=MS, age=0, **fields):
    return Span(next(trace_ids), 1, time.time_ns() - duration - age, duration, **fields)


class SpanMetrics(unittest.TestCase):
    def setUp(self):
        self.tide = self.enterContext(Tidemark(config=CONFIG))

    def values(self, query, label, tenant=None, at=None):
        result = self.tide.query("sum by (%s) (%s)" % (label, query), at or time.time(), tenant)
        return {series["metric"].get(label): float(series["value"][1]) for series in result}

    def expect(self, expected, *args, **options):
        eventually(lambda: self.assertEqual(self.values(*args, **options), expected))

    def write(self, name, value=1, tenant=None, **labels):
        return self.tide.write(
            v1_series({"__name__": name, **labels}, [(time.time_ns() // MS, float(value))]), tenant=tenant
        )

    def admin(self, path, tenant=None):
        reply = self.tide.request("POST", "/api/v1/admin/" + path, headers={"X-Scope-OrgID": tenant or "anonymous"})
        self.assertEqual(reply.status, 204, reply)

    def test_forgetting_spans_within_the_time_of_retries_is_logged(self):
        traces.store(self.tide, [span() for _ in range(2000)], tenant="forgetful")
        self.tide.wait_for_log("a retry may count twice")

    def test_their_quota_is_apart_from_that_of_samples(self):
        def write(name):
            return self.write(name, tenant="limited").status

        traces.store(self.tide, [span(name="n%d" % n) for n in range(5)], tenant="limited")
        self.expect({None: 2, "true": 3}, CALLS, "otel_metric_overflow", "limited")
        self.tide.wait_for_log("span metrics are at a limit")
        self.assertEqual(write("a"), 204)
        self.admin("compact?wait=true")
        self.assertEqual(write("b"), 204)
        self.assertEqual(self.tide.stop(), 0)
        self.tide.start()
        self.assertEqual([write("c"), write("d"), write(CALLS)], [204, 400, 400])
        self.admin('tsdb/delete_series?match[]={service="service"}', "limited")
        self.assertEqual([write("e%d" % n) for n in range(8)], [400] * 8)

    def test_native_histograms_are_revised_and_give_the_latencies(self):
        began = time.time()
        for count in 1, 2:
            late = span(90 * S, 30 * S, kind=SERVER, attributes={"http.status_code": 200})
            late.start = int(began - 120) * S
            traces.store(self.tide, [late])
            self.expect(
                {"200": count}, "histogram_count(traces_spanmetrics_latency)", "http_status_code", at=began - 20
            )
        [series] = self.tide.get("/jaeger/api/metrics/latencies", service="service", quantile=0.99).json()["metrics"]
        self.assertEqual(series["labels"], [{"name": "service_name", "value": "service"}])
        self.assertAlmostEqual(series["metricPoints"][-1]["gaugeValue"]["doubleValue"], 90000, delta=8200)

    def test_a_collector_takes_over_the_series_of_its_services(self):
        shared, graph = "traces_span_metrics_calls_total", "traces_service_graph_request_total"
        self.write(shared, 10, service_name="a", job="a")
        traces.store(self.tide, [span(service=name, kind=SERVER) for name in "abc"])
        self.expect({"a": 10, "b": 1, "c": 1}, shared, "service_name")
        self.write(shared, 20, service_name="b", job="b")
        self.write(graph, 30, client="user", server="c", failed="false")
        self.expect({"a": 10, "b": 20, "c": 1}, shared, "service_name")
        self.expect({"a": 1, "b": 1, "c": 30}, graph, "server")
        self.expect({"a": 1, "b": 1, "c": 1}, CALLS, "service")
        self.assertEqual(self.values('count_over_time(%s{service_name="a"}[1h])' % shared, "job"), {"a": 1})

    def test_deleted_text_neither_stays_nor_returns(self):
        def store(*spans):
            traces.store(self.tide, spans, tenant="users")

        def delete(path, **params):
            self.admin(path + "?" + urllib.parse.urlencode(params), "users")

        def texts():
            found = self.tide.get("/api/v1/series", "users", match='{__name__=~".+"}').json()["data"]
            return {labels.get(name) for labels in found for name in ("span_name", "user_id", "server")} - {None}

        gone, by_id = {"gone": True}, span(name="long" * 100)
        store(
            span(attributes={"user.id": "7"}),
            span(attributes={"user.id": 7, **gone}),
            span(attributes={"user.id": 8, **gone}),
            span(name='GET "a.b"', attributes=gone),
            span(name='GET "a-b"'),
            span(name="by series"),
            by_id,
            span(kind=CLIENT, attributes={"db.name": "private", **gone}),
            span(kind=CLIENT, attributes={"db.name": "shared", **gone}),
            span(kind=CLIENT, attributes={"db.namespace": "shared"}),
        )
        self.expect({"service": 10}, CALLS, "service", "users")
        store(span(name="not written yet", attributes=gone))
        delete("traces/delete", query="{.gone} | select(name) with(most_recent=true)", start=0)
        delete("traces/delete", trace_id="%x" % by_id.trace_id)
        delete("tsdb/delete_series", **{"match[]": '{span_name=~"by.*"}'})
        self.tide.kill()
        self.tide.start()
        store(span(service="last"))
        self.expect({"service": 6, "last": 1}, CALLS, "service", "users")
        self.assertEqual(texts(), {"operation", "7", 'GET "a-b"', "shared"})

    def test_a_deletion_of_spans_keeps_the_counts_of_expired_ones(self):
        last_month = int(time.time()) - 30 * 86400
        self.tide.write(v1_series({"__name__": CALLS, "span_name": "monthly"}, [(last_month * 1000, 5.0)]))
        traces.store(self.tide, [span(name="monthly"), span(name="once")])
        self.expect({"monthly": 1, "once": 1}, CALLS, "span_name")
        self.admin("compact?wait=true")
        reply = self.tide.request("POST", "/api/v1/admin/traces/delete?start=0&query={}")
        self.assertEqual(self.values(CALLS, "span_name", at=last_month), {"monthly": 5})
        self.assertEqual(self.values(CALLS, "span_name"), {"monthly": 1})
        self.assertEqual(reply.json()["data"], {"spans": 2})
        self.assertEqual([text.split()[3] for text in reply.json()["warnings"]], ['span_name="monthly"'])


if __name__ == "__main__":
    unittest.main()
