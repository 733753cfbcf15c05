"""Ingesters with default settings use more than half of their control groups, and get queries that need more than the
rest. The kernel must kill no process, each refusal must say why, and writes and small queries must go on."""
import concurrent.futures
import http.client
import random
import struct
import time
import unittest

import logs
import traces
from cluster import ONLY_LOAD_OF_TEST, Cluster
from control_group import MemoryGroup
from long_mode import LONG
from tidemark import histogram, snappy, v1_series
from waiting import answered, wait_until

LIMIT_BYTES = 256 << 20
BATCHES, BATCH = 100, 1000  # Each series has a label of 1,000 bytes.
NOW = int(time.time())
HOUR = {"start": NOW - 3600, "end": NOW, "step": 15}
CONFIG = "query: {timeout: 280s}\n"  # A slow machine must not end a query before its memory is full.

LARGEST_SERIES = "topk(10, sum by (id) (m))"
PROMQL = ['count_values by (id) ("v", m)', "m * on (id) group_left () m"]
MORE_PROMQL = [
    "m",
    "quantile by (id) (0.9, m)",
    "m or m unless on (id) m",
    'sort_desc(label_replace(m, "x", "$1$1$1$1$1$1$1$1", "id", "(.*)"))',
    'count(count by (x) (label_join(m, "x", "", "id", "id", "id", "id")))',
]
INFLATED = '{app="a"} | label_format x=`{{ repeat 2000 __line__ }}`'
HOSTILE = [("/api/v1/query_range", dict(HOUR, query=query)) for query in PROMQL + (MORE_PROMQL if LONG else [])] + [
    ("/api/v1/series", {"match": "m"}),
    ("/api/v1/label/id/values", {}),
    ("/api/v1/status/tsdb", {}),
    ("/loki/api/v1/query_range", dict(HOUR, query="topk(1, sum by (x) (count_over_time(%s [1h])))" % INFLATED)),
    ("/loki/api/v1/query_range", dict(HOUR, query=INFLATED + " | line_format `{{ .x }}{{ .x }}`", limit=5000)),
    ("/tempo/api/metrics/query_range", dict(HOUR, q="{} | quantile_over_time(duration, .5) by (span.id)", step=1)),
]


class MemoryBudget(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(distributors=1, queriers=1, more=CONFIG)
        self.writer, self.reader = self.cluster.distributors[0], self.cluster.queriers[0]
        groups = {node: MemoryGroup(node.name, LIMIT_BYTES) for node in self.cluster.ingesters + [self.reader]}
        for group in groups.values():
            self.addCleanup(group.close)
        self.addCleanup(self.cluster.close)
        if any(group.path is None for group in groups.values()):
            self.skipTest("needs the permission to create memory control groups")
        for node, group in groups.items():
            node.prefix = group.prefix()
        self.cluster.start()

    def store(self, send):
        reply = answered(send)
        self.assertIn(reply.status, (200, 204), reply)

    def fill(self):
        rng, begin_ns = random.Random(1), (NOW - 600) * logs.S
        lines = [(begin_ns + n, "%016d" % n) for n in range(10000)]
        spans = [traces.Span(1 + n, 1, begin_ns + n, attributes={"id": str(n)}) for n in range(10000)]
        self.store(lambda: logs.push(self.writer, [({"app": "a"}, lines)]))
        self.store(lambda: traces.push(self.writer, spans))
        template = b"".join(
            v1_series({"__name__": "m", "id": "######-" + rng.randbytes(500).hex()}, [(1000 * (NOW - 60), 1.0)])
            for _ in range(BATCH)
        )
        for batch in range(BATCHES):
            self.store(lambda: self.writer.write(template.replace(b"######", b"%06d" % batch)))

    def get(self, path, params):
        try:
            return self.reader.get(path, **params)
        finally:
            for node in self.cluster.nodes.values():
                self.assertTrue(node.alive(), "%s ended during %s %s:\n%s" % (node.name, path, params, node.log_tail()))

    def ask(self, request):
        try:
            reply = answered(lambda: self.get(*request))
        except http.client.IncompleteRead:
            return  # The query was canceled while its response was being sent.
        if reply.status != 200:
            self.assertIn(reply.status, (400, 422), reply)
            self.assertIn(b"memory", reply.body, request)

    def test_no_query_kills_a_process(self):
        self.fill()
        reply = answered(lambda: self.get("/api/v1/query_range", dict(HOUR, query=LARGEST_SERIES)))
        self.assertEqual((reply.status, b"an ingester has too little memory" in reply.body), (422, True), reply)
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            list(pool.map(self.ask, HOSTILE))

        for node in self.cluster.ingesters + [self.reader]:
            wait_until(lambda: node.metrics()['tide_memory_used_bytes{use="queries"}'] == 0, node.name)
        self.store(lambda: self.writer.write(v1_series({"__name__": "m", "id": "last"}, [(1000 * NOW, 1.0)])))
        reply = answered(lambda: self.get("/api/v1/query", {"query": "count(m)", "time": NOW}))
        self.assertEqual(reply.json()["data"]["result"][0]["value"][1], str(BATCHES * BATCH + 1), reply)


class LargeRequests(unittest.TestCase):
    def test_a_large_entry_reaches_all_replicas(self):
        draw = random.Random(1)

        def series(n):
            counts = struct.unpack("<160I", draw.randbytes(640))
            buckets = [(0, [count / 7 for count in counts])]
            sample = histogram(1000 * NOW, sum(counts) / 7, 1.0, positive=buckets, integers=False)
            return v1_series({"__name__": "h", "n": str(n)}, [], histograms=[sample])

        body = snappy(b"".join(map(series, range(20000))))  # 26 MiB, which hardly compress.
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            cluster.wait_settled()
            late = cluster.ingesters[0]
            late.kill()
            self.assertEqual(answered(lambda: cluster.distributors[0].write(body, compress=False)).status, 204)
            late.launch()
            cluster.wait_settled()
            cluster.compare_digests()
            self.assertEqual(cluster.queriers[0].query("count(h)", NOW)[0]["value"][1], "20000")

    def test_requests_within_all_limits_do_not_kill_a_small_distributor(self):
        cluster, group = Cluster(1, 1, 0, replication=1), MemoryGroup("distributor", 160 << 20)
        self.addCleanup(group.close)
        self.addCleanup(cluster.close)
        if group.path is None:
            self.skipTest("needs the permission to create memory control groups")
        (writer,) = cluster.distributors
        writer.prefix = group.prefix()
        cluster.start()
        small = v1_series({"__name__": "m", "id": "x" * 1000}, [(1000 * NOW, 1.0)])
        large = snappy(small * 30000)

        def send(tenant):
            try:
                return writer.write(large, compress=False, tenant=str(tenant)).status
            except ConnectionError:
                return 503  # The response may close the connection before all of the body is sent.

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            statuses = set(pool.map(send, range(16)))
        self.assertTrue(writer.alive(), writer.log_tail())
        self.assertLessEqual(statuses, {204, 503})
        self.assertEqual(answered(lambda: writer.write(small)).status, 204)


if __name__ == "__main__":
    unittest.main()
