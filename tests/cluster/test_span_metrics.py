"""Span metrics and the service graph of a cluster are exact in spite of retries, a flush and the loss of a leader."""
import tempfile
import time
import unittest

import traces
from cluster import Cluster
from traces import CLIENT, ERROR, MS, S, SERVER, UNSET, Span
from waiting import eventually, wait_until

TRACES = 60


class SpanMetrics(unittest.TestCase):
    def test_spans_and_calls_count_once(self):
        begin = (int(time.time()) - 3600) * S
        roots, clients, servers = (
            [
                Span(
                    trace,
                    number,
                    begin + trace * S,
                    duration,
                    service,
                    "get",
                    number - 1,
                    kind,
                    ERROR if number == 3 and trace % 10 == 0 else UNSET,
                )
                for trace in range(1, TRACES + 1)
            ]
            for number, duration, service, kind in (
                (1, 90 * MS, "a", SERVER),
                (2, 40 * MS, "a", CLIENT),
                (3, 20 * MS, "b", SERVER),
            )
        )
        with tempfile.TemporaryDirectory() as store, Cluster(
            distributors=1, queriers=1, shards=3, more="blocks: {store: %s}\nspan_metrics: {interval: 1s}\n" % store
        ) as cluster:
            querier = cluster.queriers[0]

            def send(spans):
                wait_until(lambda: traces.push(cluster.distributors[0], spans).status == 200)

            def get(path, query):
                reply = querier.get("/api/v1/" + path, query=query)
                self.assertEqual(reply.status, 200, reply)
                return reply.json()["data"]

            def check(expected):
                for query, value in expected.items():
                    self.assertEqual(
                        [float(series["value"][1]) for series in get("query", "sum(%s)" % query)["result"]],
                        [value],
                        query,
                    )

            send(roots + clients[:30] + servers[30:])
            eventually(lambda: check({"traces_spanmetrics_calls_total": 2 * TRACES}))
            wait_until(lambda: querier.request("POST", "/api/v1/admin/compact?wait=true").status == 204)
            cluster.compare_digests()
            cluster.by_number(wait_until(lambda: cluster.leaders().get(0))).kill()
            send(servers[::2] + roots + clients[1::2])
            send(clients + servers)
            # Each shard counts them after the others.
            send([Span(trace, 9, begin, service="last") for trace in range(1, TRACES + 1)])
            eventually(
                lambda: check(
                    {
                        'traces_spanmetrics_calls_total{service="last"}': TRACES,
                        "traces_spanmetrics_calls_total": 4 * TRACES,
                        'traces_span_metrics_calls_total{service_name="b", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}': TRACES
                        / 10,
                        'traces_span_metrics_duration_milliseconds_sum{service_name="a"}': 130 * TRACES,
                        'traces_service_graph_request_total{client="a", server="b"}': TRACES,
                        'traces_service_graph_request_total{client="user", server="a"}': TRACES,
                        "traces_service_graph_request_failed_total": TRACES / 10,
                        "resets(traces_spanmetrics_calls_total[1h])": 0,
                    }
                )
            )
            exemplars = wait_until(
                lambda: eventually(
                    lambda: get("query_exemplars", 'traces_spanmetrics_latency_bucket{service="b", le="0.025"}')
                )
            )
            self.assertIn(int(exemplars[0]["exemplars"][0]["labels"]["trace_id"], 16), range(1, TRACES + 1))


if __name__ == "__main__":
    unittest.main()
