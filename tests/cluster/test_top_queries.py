"""Each process of a cluster lists the queries of all queriers and the senders of all distributors, and can cancel their
queries."""
import concurrent.futures
import hashlib
import tempfile
import threading
import time
import unittest
import urllib.parse

from cluster import Cluster
from tidemark import v1_series
from waiting import TIMEOUT_S, answered, wait_until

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


class Users(unittest.TestCase):
    def setUp(self):
        # These two names differ only beyond what the list shows of them.
        self.owner, self.other = ("u" * 100 + end for end in "ab")
        rights = {self.owner: "read", self.other: "read", "root": "read, admin"}
        web = self.enterContext(tempfile.NamedTemporaryFile("w"))
        web.write("users:\n")
        for name in rights:
            token = hashlib.sha256(name.encode()).hexdigest()
            web.write("- {username: %s, bearer_token: %s, tenants: [a], rights: [%s]}\n" % (name, token, rights[name]))
        web.flush()
        more = "http: {web_config_file: %s}\nquery: {max_concurrency: 1}\n" % web.name
        self.cluster = self.enterContext(Cluster(ingesters=1, distributors=0, shards=1, replication=1, more=more))
        self.pool = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        self.addCleanup(self.cluster.queriers[1].kill)  # Otherwise the pool would wait for queries after a failure.

    def ask(self, node, user, method, path):
        return answered(lambda: node.request(method, path, headers={"Authorization": "Bearer " + user}))

    def test_only_its_user_or_an_admin_cancels_a_query(self):
        here, there = self.cluster.queriers
        path, headers = "/api/v1/status/active_queries", {"Authorization": "Bearer " + self.owner}
        for node, user in (here, self.owner), (there, self.owner), (here, "root"):
            query = "/api/v1/query?time=0&query=" + urllib.parse.quote(QUERY)
            replies = [self.pool.submit(there.request, "GET", query, headers=headers) for _ in range(2)]

            def listed():
                return {one["state"]: one["id"] for one in self.ask(here, self.other, "GET", path).json()["data"]}

            wait_until(lambda: len(listed()) == 2)
            for state, number in sorted(listed().items(), reverse=True):
                for suffix in "", "%0A" + self.owner:
                    refusal = self.ask(node, self.other, "DELETE", "%s/%s%s" % (path, number, suffix))
                    self.assertIn(refusal.status, (403, 404) if suffix else (403,), refusal)
                self.assertEqual(listed()[state], number)
                # 404: it was canceled, but the answer came too late.
                self.assertIn(self.ask(node, user, "POST", path + "/" + number).status, (200, 404))
                self.assertIn("user=" + user, node.wait_for_log("method=POST path=%s/%s " % (path, number)))
            self.assertEqual([reply.result().json()["errorType"] for reply in replies], ["canceled"] * 2)
            wait_until(lambda: not listed())
        self.assertRegex(here.whole_log(), "audit.*rejected a change.*user=%s.*status=403" % self.other)


if __name__ == "__main__":
    unittest.main()
