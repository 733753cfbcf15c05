"""The lists of queries that took the most time, and of senders."""
import tempfile
import time
import unittest

from label_access import account, bearer
from targets import write_json
from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S, wait_until


class Lists(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark().start()
        self.addCleanup(self.tide.close)

    def data(self, path, tenant=None):
        return self.tide.get("/api/v1/status/" + path, tenant=tenant).json()["data"]

    def test_queries_are_remembered_for_their_tenant(self):
        for _ in range(3):
            self.tide.query("vector(1)", 0, tenant="a")
        self.tide.query("vector(2)", 0, tenant="b")
        deadline = time.monotonic() + TIMEOUT_S
        queries = self.data("top_queries", "a")
        # A reply comes a moment before its query is in the list.
        while sum(query["count"] for query in queries) < 3 and time.monotonic() < deadline:
            queries = self.data("top_queries", "a")
        (query,) = queries
        self.assertEqual((query["endpoint"], query["query"], query["count"]), ("/api/v1/query", "vector(1)", 3))
        self.assertGreater(query["totalSeconds"], query["maxSeconds"])

    def test_browsing_is_marked_until_somebody_asks_the_same(self):
        def marks():
            return [(one["count"], one.get("browse")) for one in self.data("top_queries", "browser")]

        self.tide.get("/api/v1/query", query="vector(1)", browse="1", tenant="browser")
        wait_until(lambda: marks() == [(1, True)])
        self.tide.get("/api/v1/query", query="vector(1)", tenant="browser")
        wait_until(lambda: marks() == [(2, None)])

    def test_slow_queries_are_logged(self):
        with Tidemark(config="query: {log_queries_longer_than: 1ms}") as tide:
            tide.query("sum_over_time(vector(1)[1000000s:1s])", 0, tenant="a")
            self.assertEqual(tide.stop(), 0)  # Then the log is complete.
            line = next(line for line in tide.whole_log().splitlines() if "slow query" in line)
            self.assertRegex(
                line, r"component=querier .* tenant=a call=/api/v1/query samples=0 memory_bytes=\d+ query=sum_over"
            )

    def test_senders_are_listed_with_their_last_error(self):
        now = int(time.time() * 1000)
        good = v1_series({"__name__": "a"}, [(now, 1.0), (now + 1, 1.0)])
        self.assertEqual(self.tide.write(good, tenant="a").status, 204)
        self.assertNotIn("lastError", self.data("senders", "a")[0])
        self.assertEqual(self.tide.write(v1_series({"__name__": "a"}, [(now, 2.0)]), tenant="a").status, 400)
        (sender,) = self.data("senders", "a")
        self.assertEqual(
            [sender[key] for key in ("address", "requests", "requestsRefused", "samplesStored", "samplesRefused")],
            ["127.0.0.1", 2, 1, 2, 1],
        )
        self.assertRegex(sender["lastError"], "^400 .*a different value")
        self.assertEqual(self.data("senders"), [])


class Origins(unittest.TestCase):
    def test_a_slow_query_names_its_user_its_panel_and_its_range(self):
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/web.yaml"
        users = [
            account("grafana", tenants=["shop"]),
            account("owner", tenants=["bank"], rights=["read", "admin"]),
            account("watcher"),
            account("root", rights=["read", "admin"]),
        ]
        write_json(path, {"users": users})
        tide = self.enterContext(
            Tidemark(config="query: {log_queries_longer_than: 1ms}", args=["--web.config.file", path])
        )
        query = "/api/v1/query_range?query=sum_over_time(vector(time())[1d:1s])&start=1700000000&end=1700604800&step=1h"
        headers = bearer("grafana", X_Dashboard_Uid="checkout", X_Panel_Id="12", X_Grafana_User="ann" * 50)
        self.assertEqual(tide.request("GET", query, headers=headers).status, 200)
        self.assertIn(
            " user=grafana address=127.0.0.1 grafana_user=%s dashboard=checkout panel=12 start=1700000000"
            " end=1700604800 step=1h tenant=shop " % ("ann" * 50)[:95],
            tide.wait_for_log("slow query"),
        )

        def of_all(user, name="top_queries"):
            return tide.request("GET", "/api/v1/status/%s?all_tenants=true" % name, headers=bearer(user))

        (listed,) = wait_until(lambda: of_all("root").json()["data"])
        self.assertEqual(
            [listed[key] for key in ("tenant", "user", "address", "dashboardUid", "panelId", "rangeStart", "rangeEnd")],
            ["shop", "grafana", "127.0.0.1", "checkout", "12", "1700000000", "1700604800"],
        )
        for user in ("grafana", "owner", "watcher"):
            self.assertEqual([of_all(user).status, of_all(user, "active_queries").status], [403, 403], user)


if __name__ == "__main__":
    unittest.main()
