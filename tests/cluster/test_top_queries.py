"""Each process of a cluster lists the queries of all queriers and the senders of all distributors, and can cancel their
queries."""
import threading
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import TIMEOUT_S

QUERY = "max_over_time(stddev_over_time(vector(1)[1000000s:1s])[1000000s:1s])"  # Runs until it is canceled.


class Lists(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(ingesters=1, distributors=2, queriers=2, shards=1, replication=1)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.here, cls.there = cls.cluster.queriers

    def ask(self, node, path, wanted, tenant="team"):
        """Repeats a call until the answer is as wanted: a process may know of another one only after a moment."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            reply = node.get("/api/v1/status/" + path, tenant=tenant).json()
            if wanted(reply):
                return reply
            self.assertLess(time.monotonic(), deadline, reply)
            time.sleep(0.05)

    def cancel_once(self, query, tenant="team"):
        return self.here.request(
            "DELETE", "/api/v1/status/active_queries/" + query["id"], headers={"X-Scope-OrgID": tenant}
        ).status

    def cancel(self, query, tenant="team"):
        """Asks again while a process does not answer in time, which happens on a busy machine."""
        deadline = time.monotonic() + TIMEOUT_S
        while (status := self.cancel_once(query, tenant)) == 503:
            self.assertLess(time.monotonic(), deadline)
        return status

    def test_a_query_is_canceled_through_another_process(self):
        replies = []
        client = threading.Thread(
            target=lambda: replies.append(self.there.get("/api/v1/query", tenant="team", query=QUERY, time=0))
        )
        client.start()
        # A query that is canceled while it waits has cost nothing, and is not among the top queries.
        active = self.ask(self.here, "active_queries", lambda reply: [q["state"] for q in reply["data"]] == ["running"])
        (query,) = active["data"]
        self.assertEqual((query["query"], query["process"]), (QUERY, "%s:%d" % (self.there.host, self.there.port)))
        self.assertEqual(self.here.get("/api/v1/status/active_queries", tenant="other").json()["data"], [])
        self.assertEqual(self.cancel(query, "other"), 404)
        self.assertIn(self.cancel(query), (200, 404))  # 404: it was canceled before, but the answer came too late.
        client.join()
        self.assertEqual(replies[0].json()["errorType"], "canceled")
        # The reply comes a moment before the query leaves the list.
        self.ask(self.here, "active_queries", lambda reply: not reply["data"])
        self.assertEqual(self.cancel(query), 404)
        self.ask(self.here, "top_queries", lambda reply: [one["query"] for one in reply["data"]] == [QUERY])

    def test_senders_of_all_distributors_are_listed(self):
        for n, distributor in enumerate(self.cluster.distributors):
            self.assertEqual(
                distributor.write(
                    v1_series({"__name__": "x", "n": str(n)}, [(int(time.time() * 1000), 1.0)]), tenant="team"
                ).status,
                204,
            )
        for node in self.cluster.nodes.values():
            self.ask(node, "senders", lambda reply: [one["samplesStored"] for one in reply["data"]] == [1, 1])
        self.assertEqual(self.here.get("/api/v1/status/senders", tenant="other").json()["data"], [])

    def test_a_process_that_hangs_is_named(self):
        self.ask(self.here, "top_queries", lambda reply: "warnings" not in reply)
        self.there.suspend()
        try:
            warning = "%s:%d did not respond, so its queries are missing" % (self.there.host, self.there.port)
            self.ask(self.here, "top_queries", lambda reply: warning in reply.get("warnings", []))
            self.assertEqual(self.cancel_once({"id": "1-1"}), 503)
        finally:
            self.there.resume()


if __name__ == "__main__":
    unittest.main()
