"""Writes, queries and deletions of all signals while shards are split. Clients notice nothing of it."""
import json
import tempfile
import threading
import time
import unittest

import logs
import traces
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tail import Tail
from tidemark import v1_metadata, v1_series
from traces import ERROR, MS, S, SERVER, Span
from waiting import TIMEOUT_S, answered, eventually, wait_until

WIDTH = 40  # Series, streams or traces in a request.
TENANTS = ("large", "small-1", "small-2")
RULES = "groups: [{name: g, rules: [{record: copy, expr: 'last_over_time(constant[1h])'}]}]"
# A request gets 503 only after it has waited at least this long for a leader, as it may on a busy machine.
PATIENCE_S = 5


def served(request):
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        begin = time.monotonic()
        reply = request()
        if reply.status != 503 or not begin + PATIENCE_S < time.monotonic() < deadline:
            return reply


class Client(threading.Thread):
    """Calls step(0), step(1) and so on, until it is stopped."""

    def __init__(self, step):
        super().__init__(daemon=True)
        self.step, self.steps, self.failure, self.stops = step, 0, None, False
        self.start()

    def run(self):
        try:
            while not self.stops:
                self.step(self.steps)
                self.steps += 1
                time.sleep(0.02)
        except BaseException as err:
            self.failure = err

    def await_steps(self):
        wanted = self.steps + 2
        wait_until(lambda: self.steps >= wanted or self.failure)
        if self.failure:
            raise self.failure

    def stop(self):
        self.stops = True
        self.join()
        if self.failure:
            raise self.failure
        return self.steps


class SplitRequests(unittest.TestCase):
    maxDiff = None

    def start(self, more=""):
        """The process a1 reads some shards itself, and q1 none."""
        self.cluster = Cluster(
            ingesters=2, all_roles=1, distributors=1, queriers=1, shards=1, more=more + ONLY_LOAD_OF_TEST
        )
        self.addCleanup(self.cluster.close)
        self.cluster.start().wait_settled()
        self.a1, self.d1, self.q1 = (self.cluster.nodes[name] for name in ("a1", "d1", "q1"))

    def split(self, shard):
        """The command is refused until the replicas have reported, and have all blocks."""
        count = len(self.cluster.leaders())
        wait_until(
            lambda: len(self.cluster.leaders()) > count or self.cluster.cli("split", str(shard), check=False)[0] == 0
        )
        wait_until(lambda: self.cluster.leaders().get(count))

    def expect(self, status, request):
        reply = served(request)
        self.assertEqual(reply.status, status, reply)
        return reply

    def fill(self, tenant, width, first_s):
        times = range(first_s, first_s + 300, 30)
        series = [
            v1_series(
                {"__name__": "m%d" % (n % 5), "n": str(n)},
                [(s * 1000, n % 7 + s % 11 / 10) for s in times],
                [({"trace_id": "%x" % n}, 1.0, first_s * 1000)],
            )
            for n in range(width)
        ]
        metadata = [v1_metadata("m%d" % n, 2, "Number %d." % n) for n in range(5)]
        streams = [({"app": "t", "n": str(n)}, [(s * S, "v=%d" % (n % 3)) for s in times]) for n in range(width)]
        spans = [
            Span(n + 1, first_s % 1000 + 1, first_s * S, n % 9 * MS, "s%d" % (n % 3), kind=SERVER, status=n % 2 * ERROR)
            for n in range(width)
        ]
        self.expect(204, lambda: self.d1.write(b"".join(series + metadata), tenant=tenant))
        self.expect(204, lambda: logs.push(self.d1, streams, tenant=tenant))
        self.expect(200, lambda: traces.push(self.d1, spans, tenant=tenant))

    def test_queries_give_the_same_bytes_after_splits(self):
        begin = int(time.time()) // 600 * 600 - 1200
        span = {"start": begin, "end": begin + 600}
        queries = [
            ("/api/v1/query_range", {**span, "step": 60, "query": query})
            for query in (
                "sum by (__name__) ({n!=''})",
                "topk(3, m1)",
                "limitk(4, m2)",
                "rate(m0[2m])",
                "m3 * m3",
                "quantile(0.3, m4)",
            )
        ]
        queries += [
            ("/api/v1/query", {"time": begin + 600, "query": "{n!=''}[10m]"}),
            ("/api/v1/series", {**span, "match": "{n!=''}", "limit": 30}),
            ("/api/v1/label/n/values", span),
            ("/api/v1/metadata", {}),
            ("/api/v1/query_exemplars", {**span, "query": "m1"}),
            ("/api/v1/status/tsdb", {}),
            ("/loki/api/v1/query_range", {**span, "query": '{app="t"}', "limit": 70}),
            (
                "/loki/api/v1/query_range",
                {**span, "step": 60, "query": 'sum by (v) (count_over_time({app="t"} | logfmt [1m]))'},
            ),
            ("/loki/api/v1/series", {**span, "match": '{app="t"}'}),
            ("/tempo/api/search", {**span, "q": "{ status = error }", "limit": 7}),
            ("/tempo/api/metrics/query_range", {**span, "q": "{} | rate() by (resource.service.name)", "step": 300}),
        ]
        queries += [("/tempo/api/v2/traces/%x" % n, {}) for n in range(1, 9)]

        def answers(node):
            found = {}
            for tenant in TENANTS + ("|".join(TENANTS),):
                for path, params in queries:
                    body = self.expect(200, lambda: node.get(path, tenant=tenant, **params)).json()
                    body.pop("metrics", None)  # The cost of a query may change, and so may estimates.
                    if isinstance(body.get("data"), dict):
                        body["data"].pop("stats", None)
                        body["data"].get("headStats", {}).pop("numSamples", None)
                    found[tenant, path, str(params)] = json.dumps(body)
            return found

        self.start("span_metrics: {interval: 0s}\n")  # They would add series between the answers.
        for first_s in begin, begin + 300:  # The first half is in blocks.
            for tenant in TENANTS:
                self.fill(tenant, 200 if tenant == "large" else 10, first_s)
            if first_s == begin:
                self.assertEqual(
                    answered(lambda: self.q1.request("POST", "/api/v1/admin/compact?wait=true")).status, 204
                )
        before = answers(self.q1)
        for shard in 0, 0, 1:  # The keys are then in the order 0, 2, 1, 3.
            self.split(shard)
        for node in self.q1, self.a1:
            after = answers(node)
            for key in before:
                self.assertEqual(after[key], before[key], key)

    def test_requests_go_on_during_splits(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        with open(folder.name + "/rules.yml", "w") as f:
            f.write(RULES)
        self.start(
            "span_metrics: {interval: 1s}\n"
            "ruler: {rule_files: ['%s/rules.yml'], evaluation_interval: 1s}\n" % folder.name
        )
        begin = int(time.time()) - 1800

        def write(name, ms):
            return self.expect(
                204,
                lambda: self.d1.write(
                    b"".join(v1_series({"__name__": name, "n": str(n)}, [(ms, 1.0)]) for n in range(WIDTH))
                ),
            )

        def total(query, node=self.q1, **params):
            reply = self.expect(200, lambda: node.get("/api/v1/query", query="sum(%s)" % query, **params))
            return sum(float(series["value"][1]) for series in reply.json()["data"]["result"])

        def samples(step):
            token = write("x", begin * 1000 + step).headers["X-Tidemark-Token"]
            self.assertEqual(total("count_over_time(x[1h])", consistency="any", token=token), (step + 1) * WIDTH)
            self.assertEqual(total("count_over_time(x[1h])", self.a1), (step + 1) * WIDTH)

        def deltas(step):
            points = [
                {
                    "attributes": [{"key": "n", "value": {"intValue": n}}],
                    "timeUnixNano": str(begin * S + step * MS),
                    "asInt": 1,
                }
                for n in range(WIDTH)
            ]
            body = {
                "resourceMetrics": [
                    {
                        "scopeMetrics": [
                            {"metrics": [{"name": "d", "sum": {"aggregationTemporality": 1, "dataPoints": points}}]}
                        ]
                    }
                ]
            }
            reply = self.expect(
                200,
                lambda: self.a1.request(
                    "POST", "/otlp/v1/metrics", json.dumps(body), {"Content-Type": "application/json"}
                ),
            )
            self.assertEqual(reply.json(), {})
            self.assertEqual(total("increase(d[1h])"), (step + 1) * WIDTH)

        def lines(step):
            self.expect(
                204,
                lambda: logs.push(
                    self.d1,
                    [({"app": "t", "n": str(n)}, [(time.time_ns(), "%d %d" % (step, n))]) for n in range(WIDTH)],
                ),
            )

        def spans(step):
            ids = range(step * WIDTH + 1, (step + 1) * WIDTH + 1)
            self.expect(200, lambda: traces.push(self.d1, [Span(n, 1, begin * S) for n in ids]))
            self.expect(200, lambda: self.q1.get("/tempo/api/v2/traces/%x" % ids[0]))

        def deletions(step):
            write("deleted", begin * 1000 + step)
            self.expect(204, lambda: self.q1.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=deleted"))
            self.assertEqual(total("count_over_time(deleted[1h])"), 0)

        write("constant", begin * 1000)
        with Tail(self.q1, '{app="t"}') as tail:
            clients = {step: Client(step) for step in (samples, deltas, lines, spans, deletions)}
            for client in clients.values():
                self.addCleanup(setattr, client, "stops", True)
            for shard in 0, 0, 1, None:
                for client in clients.values():
                    client.await_steps()
                if shard is not None:
                    self.split(shard)
            steps = {step: client.stop() for step, client in clients.items()}
            written = ["%d %d" % (step, n) for step in range(steps[lines]) for n in range(WIDTH)] + ["end"]
            self.expect(204, lambda: logs.push(self.d1, [({"app": "t"}, [(time.time_ns(), "end")])]))
            self.assertCountEqual(tail.lines_until("end"), written)
        counted = logs.get(self.q1, "query", query='sum(count_over_time({app="t"}[1h]))')["result"]
        self.assertEqual(int(counted[0]["value"][1]), len(written))
        eventually(lambda: self.assertEqual(total("traces_spanmetrics_calls_total"), steps[spans] * WIDTH))
        now = time.time()
        eventually(lambda: self.assertEqual(total("timestamp(copy) > bool %f" % now), WIDTH))
        self.assertNotIn("the shard was split", self.a1.whole_log())


if __name__ == "__main__":
    unittest.main()
