"""Which ingesters serve a query: one for all shards, each in turn, the same one for each refresh of a panel, and the
one in the querier's zone. Followers miss no acknowledged sample."""
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import TIMEOUT_S, wait_until

AT_S = 1_700_000_000
SERIES = 100
STEPS = 100


class FollowerReads(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(distributors=1, queriers=2, shards=6)
        cls.addClassCleanup(cls.cluster.close)
        for name, zone in (("i1", "a"), ("i2", "b"), ("i3", "c"), ("q2", "b")):
            cls.cluster.nodes[name].args += ["--zone", zone]
        cls.cluster.start().wait_settled()
        cls.querier, cls.in_zone_b = cls.cluster.queriers
        cls.write("x", range(STEPS))

    @classmethod
    def write(cls, name, steps):
        reply = cls.cluster.distributors[0].write(
            b"".join(
                v1_series({"__name__": name, "s": str(s)}, [((AT_S + 15 * step) * 1000, float(step)) for step in steps])
                for s in range(SERIES)
            )
        )
        assert reply.status == 204, reply

    def get(self, querier, path, **params):
        reply = querier.get(path, **params)
        self.assertEqual(reply.status, 200, reply)
        return reply.json().get("data")

    def sum(self, querier, name="x", step=1):
        result = self.get(querier, "/api/v1/query", query="sum(%s)" % name, time=AT_S + 15 * step, nocache=1)["result"]
        self.assertEqual([row["value"][1] for row in result], [str(SERIES * step)])

    def panel(self, number):
        self.get(
            self.querier,
            "/api/v1/query_range",
            query="sum(x) + %d" % number,
            start=AT_S,
            end=AT_S + 15 * (STEPS - 1),
            step=15,
        )

    def increase(self, metric, queries):
        """Returns by how much the queries raise a counter of each ingester."""
        before = [node.metrics()[metric] for node in self.cluster.ingesters]
        queries()
        return [node.metrics()[metric] - count for node, count in zip(self.cluster.ingesters, before)]

    def assert_increase(self, queries, is_expected, metric="tide_shardrpc_reads_served_total"):
        """On a busy machine an ingester may be late, and is then rightly avoided for some seconds."""
        deadline = time.monotonic() + TIMEOUT_S
        while not is_expected(counts := self.increase(metric, queries)):
            self.assertLess(time.monotonic(), deadline, counts)
            time.sleep(0.1)

    def test_one_ingester_serves_all_shards_and_queries_take_turns(self):
        for query in (lambda: self.sum(self.querier), lambda: self.get(self.querier, "/loki/api/v1/labels")):
            self.assert_increase(query, lambda served: sorted(served) == [0, 0, 1])
            self.assert_increase(lambda: [query() for _ in range(6)], lambda served: served == [2, 2, 2])

    def test_a_panel_stays_with_the_ingester_that_has_cached_it(self):
        self.assert_increase(lambda: [self.panel(0) for _ in range(6)], lambda served: sorted(served) == [0, 0, 6])
        self.assert_increase(
            lambda: [self.panel(n) for n in range(30)],
            lambda hits: sum(hits) == 30 * STEPS and min(hits) > 0,
            "tide_promql_cache_hit_steps_total",
        )

    def test_a_query_confirms_each_shard_once(self):
        self.assert_increase(
            lambda: self.get(self.querier, "/api/v1/query", query="sum(x) / count(x) + max(x)", time=AT_S, nocache=1),
            lambda reads: sorted(reads) == [0, 0, 6],
            "tide_raft_reads_total",
        )

    def test_reads_share_lasting_connections(self):
        def multiplexed():
            before = self.querier.metrics()["tide_rpc_multiplexed_streams_total"]
            for _ in range(6):
                self.sum(self.querier)
            return self.querier.metrics()["tide_rpc_multiplexed_streams_total"] - before

        wait_until(lambda: multiplexed() == 6)

    def test_a_querier_prefers_its_zone(self):
        self.assert_increase(lambda: [self.sum(self.in_zone_b) for _ in range(6)], lambda served: served == [0, 6, 0])

    def test_a_follower_that_was_paused_catches_up_first(self):
        follower = self.cluster.nodes["i2"]
        follower.suspend()
        try:
            self.sum(self.querier)
            self.write("y", range(STEPS))
        finally:
            follower.resume()
        self.sum(self.in_zone_b, "y", STEPS - 1)
        for step in range(STEPS, STEPS + 20):  # Followers learn after the distributor that a write is committed.
            self.write("y", [step])
            self.sum(self.in_zone_b, "y", step)


if __name__ == "__main__":
    unittest.main()
