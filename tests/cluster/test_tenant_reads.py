"""What tenants may read in a cluster: retention by selector, of which all replicas have the same idea, and limits on
queries, which ingesters follow when they evaluate parts."""
import time
import unittest

from cluster import Cluster
from copies import assert_complete
from kept import ALL, Kept
from tidemark import v1_series
from tiers import purge
from waiting import eventually

SELECTORS = "retention_selectors: [{match: '{__name__=~\"debug_.*\"}', retention: 3d}, {match: 'devs', retention: 10d}]"
LEFT = {"keep": (1, 5, 20), "debug_a": (1,), "devs": (1, 5)}


class Reading(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(distributors=1, queriers=1, shards=4, more=SELECTORS + "\nblocks: {deletion_delay: 0s}")
        try:
            cls.cluster.start()
            cls.cluster.wait_settled()
        except BaseException:
            cls.cluster.show_logs()
            cls.cluster.close()
            raise
        cls.querier = cls.cluster.queriers[0]

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def until(self, check, *args, **params):
        """Repeats a check until all processes have heard of a change."""
        return eventually(lambda: check(*args, **params))

    def test_a_filtered_head_and_a_block_have_a_series_once(self):
        """The head has samples older than a selector's retention, so it is read through a filter."""
        old = int(time.time() * 1000) - 5 * 86_400_000

        def write(ms):
            body = b"".join(v1_series({"__name__": "late", "n": str(n)}, [(ms, 1.0)]) for n in range(20))
            self.assertEqual(self.cluster.distributors[0].write(body, tenant="late").status, 204)

        write(old)
        self.assertEqual(self.querier.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        write(old + 1000)
        reply = self.querier.get(
            "/api/v1/query", tenant="late", query="count_values('samples', count_over_time(late[6d]))"
        )
        self.assertEqual(
            [(row["metric"], row["value"][1]) for row in reply.json()["data"]["result"]], [({"samples": "2"}, "20")]
        )

    def test_selectors(self):
        kept = Kept(self, int(time.time() * 1000))
        kept.write(self.cluster.distributors[0])
        code, text = self.cluster.cli("set", "retention_selectors=[{match: '{', retention: 3d}]", check=False)
        self.assertEqual((code, "retention_selectors[0].match" in text), (1, True), text)
        self.assertIn("means minutes", self.cluster.cli("set", "retention=13m", check=False)[1])
        code, text = self.cluster.cli("set", "limits.tenants.a.retention_selectors=[]", check=False)
        self.assertEqual((code, "cannot be empty" in text), (1, True), text)
        self.until(kept.check, self.querier, LEFT)
        self.cluster.compare_digests()  # Then every replica has applied the writes.
        for _ in range(5):  # By any replica.
            kept.check(self.querier, LEFT, consistency="any")
        self.assertEqual(self.querier.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        kept.check(self.querier, LEFT)
        purge(self.querier)  # Replaced blocks may stay for the query timeout.
        assert_complete(self.cluster)
        for node in self.cluster.ingesters:
            kept.check_files(node, LEFT)
        # A selector that would erase existing samples waits for an hour.
        self.cluster.cli("set", "retention_selectors=[{match: keep, retention: 3d}]")
        for node in self.cluster.ingesters:
            node.wait_for_log("the new retention will delete data")
        self.assertEqual(self.querier.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.cluster.cli("set", "retention_selectors=")
        kept.check(self.querier, LEFT, exemplars=ALL)

    def test_limits(self):
        def refused(words):
            reply = self.querier.get("/api/v1/query", tenant="small", query="sum(count_over_time(x[1h]))", nocache="1")
            self.assertEqual((reply.status, words in reply.body.decode()), (422, True), reply)

        now = int(time.time() * 1000)
        samples = [(now - i * 1000, 1.0) for i in reversed(range(100))]
        body = b"".join(v1_series({"__name__": "x", "n": str(n)}, samples) for n in range(20))
        self.assertEqual(self.cluster.distributors[0].write(body, tenant="small").status, 204)
        self.cluster.cli("set", "limits.tenants.small.max_samples_per_query=500")
        self.until(refused, "exceeded the limit on samples")
        self.cluster.cli(
            "set",
            "limits.tenants.small.max_samples_per_query=",
            "limits.tenants.small.blocked_queries=[{pattern: 'count_.*', regex: true}]",
        )
        self.until(refused, "blocked")


if __name__ == "__main__":
    unittest.main()
