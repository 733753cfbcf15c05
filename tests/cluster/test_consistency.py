"""Queries that other replicas than the leader answer: while a node is paused or slow, and with the token of a write.
Canceled queries end on all nodes."""
import http.client
import threading
import time
import unittest
import urllib.parse

from cluster import Cluster
from tidemark import v1_series
from waiting import TIMEOUT_S

AT_MS = 1_700_000_000_000
SERIES = 400
# Takes long where the samples are.
SLOW = "sum(max_over_time(quantile_over_time(0.5, x[10m:1s])[1h:1s]))"
LESS_SLOW = "sum(max_over_time(quantile_over_time(0.5, x[10m:1s])[5m:1s]))"


def body(step):
    return b"".join(
        v1_series({"__name__": "x", "s": "%03d" % s}, [(AT_MS + step * 1000, float(step))]) for s in range(SERIES)
    )


class Slowed:
    """Gives a node a twentieth of the time. It goes on leading its shards."""

    def __init__(self, node):
        self.node, self.ends = node, threading.Event()
        self.thread = threading.Thread(target=self.run)

    def run(self):
        while not self.ends.is_set():
            self.node.suspend()
            time.sleep(0.19)
            self.node.resume()
            time.sleep(0.01)

    def __enter__(self):
        self.thread.start()

    def __exit__(self, *_):
        self.ends.set()
        self.thread.join()


class Consistency(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(distributors=1, queriers=1, shards=4).start()
        cls.distributor, cls.querier = cls.cluster.nodes["d1"], cls.cluster.nodes["q1"]
        cls.cluster.wait_settled()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def write(self, step):
        """Returns the token of the write."""
        reply = self.distributor.write(body(step))
        self.assertEqual(reply.status, 204, reply)
        return reply.headers["X-Tidemark-Token"]

    def sum(self, step, headers=None, **params):
        """Returns the sum of all series at a step."""
        path = "/api/v1/query?" + urllib.parse.urlencode(
            dict(params, query="sum(x)", time=AT_MS / 1000 + step, lookback_delta="1s")
        )
        reply = self.querier.request("GET", path, headers=headers)
        self.assertEqual(reply.status, 200, reply)
        result = reply.json()["data"]["result"]
        return float(result[0]["value"][1]) if result else 0

    def a_leader(self):
        return self.cluster.by_number(self.cluster.wait_settled()["shards"][0]["leader"])

    def test_a_token_is_seen_on_every_replica(self):
        for step in range(1, 7):
            token = self.write(step)
            self.assertEqual(token.count(":"), 4, token)
            self.assertEqual(self.sum(step, consistency="any", token=token), SERIES * step)
            self.assertEqual(
                self.sum(step, {"X-Tidemark-Consistency": "any", "X-Tidemark-Token": token}), SERIES * step
            )

    def test_others_answer_for_a_paused_node(self):
        token = self.write(100)
        self.cluster.compare_digests()  # Then every replica has applied the write.
        victim = self.a_leader()
        victim.suspend()
        try:
            for params in (
                {"consistency": "any"},
                {"consistency": "bounded"},
                {"consistency": "bounded:1m", "token": token},
            ):
                for _ in range(3):  # Queries take turns among the nodes.
                    self.assertEqual(self.sum(100, **params), SERIES * 100)
            # The paused node cannot answer for what others have taken since, whatever it thinks that it leads.
            token = self.write(101)
            self.assertEqual(self.sum(101), SERIES * 101)
        finally:
            victim.resume()
        self.assertEqual(self.sum(101), SERIES * 101)
        self.assertEqual(self.sum(101, consistency="any", token=token), SERIES * 101)

    def test_others_answer_for_a_slow_node(self):
        self.write(150)

        def ask(n):
            reply = self.querier.get(
                "/api/v1/query", query=LESS_SLOW, time=AT_MS / 1000 + 3000 + n, lookback_delta="2h", timeout="60s"
            )
            self.assertEqual(reply.status, 200, reply)
            return reply.json()["data"]["result"]

        def its_ingester():
            """The text of a query selects its ingester. Long before the samples it is cheap."""

            def served():
                return {node: node.metrics()["tide_shardrpc_reads_served_total"] for node in self.cluster.ingesters}

            before = served()
            ask(-100_000)
            return next(node for node, count in served().items() if count > before[node])

        def wins():
            return self.querier.metrics()["tide_shardrpc_reads_hedged_won_total"]

        results, before, deadline = [], wins(), time.monotonic() + TIMEOUT_S
        while wins() == before:
            self.assertLess(time.monotonic(), deadline, "no second try was needed")
            with Slowed(its_ingester()):  # It changes when the slow node fails a probe.
                results.append(ask(len(results)))
        self.assertEqual(results, [ask(n) for n in range(len(results))])
        self.assertGreaterEqual(float(results[0][0]["value"][1]), SERIES * 150)

    def test_what_is_no_level_or_token_is_refused(self):
        token = self.write(300)
        for params in (
            {"consistency": "weak"},
            {"consistency": "bounded:"},
            {"consistency": "bounded:-1s"},
            {"token": "0:1"},
            {"token": token + ","},
            {"token": "x" * 20000},
        ):
            reply = self.querier.get("/api/v1/query", query="x", **params)
            self.assertEqual((reply.status, reply.json()["errorType"]), (400, "bad_data"), reply)

    def reads_open(self):
        return sum(node.metrics()["tide_shardrpc_reads_in_flight"] for node in self.cluster.ingesters)

    def wait_reads(self, wanted):
        """Waits until ingesters work for a query, or no longer do."""
        deadline = time.monotonic() + 50
        while (self.reads_open() > 0) != wanted:
            self.assertLess(time.monotonic(), deadline, "reads are open: %d" % self.reads_open())

    def test_a_canceled_query_ends_on_all_nodes(self):
        self.write(200)
        path = "/api/v1/query?" + urllib.parse.urlencode(
            {"query": SLOW, "time": AT_MS / 1000 + 3800, "lookback_delta": "2h", "timeout": "60s"}
        )
        waiting = threading.Thread(target=self.querier.request, args=("GET", path))
        waiting.start()
        self.wait_reads(True)
        running = self.querier.get("/api/v1/status/active_queries").json()["data"]
        self.assertEqual(
            self.querier.request("DELETE", "/api/v1/status/active_queries/" + running[0]["id"]).status, 200
        )
        self.wait_reads(False)
        waiting.join()
        gone = http.client.HTTPConnection(self.querier.host, self.querier.port)
        gone.request("GET", path)
        self.wait_reads(True)
        gone.close()
        self.wait_reads(False)


if __name__ == "__main__":
    unittest.main()
