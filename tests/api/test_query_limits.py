"""Limits on the queries of single tenants, which a reload changes. The error says which limit it was."""
import threading
import time
import unittest

from tidemark import Tidemark, v1_series

SERIES, SAMPLES = 20, 50


class QueryLimits(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tide = Tidemark(config="query: {max_samples: 100000}\n").start()
        cls.now = int(time.time())
        body = b"".join(
            v1_series(
                {"__name__": "x", "n": str(n)}, [((cls.now - i * 15) * 1000, 1.0) for i in reversed(range(SAMPLES))]
            )
            for n in range(SERIES)
        )
        for tenant in ("small", "other"):
            assert cls.tide.write(body, tenant=tenant).status == 204

    @classmethod
    def tearDownClass(cls):
        cls.tide.close()

    def limit(self, limits, more=""):
        with open(self.tide.config_path, "w") as f:
            f.write("query: {max_samples: 100000}\nlimits: {%s tenants: [{name: small, %s}]}\n" % (more, limits))
        reply = self.tide.request("POST", "/-/reload")
        self.assertEqual(reply.status, 200, reply)

    def refused(self, words, tenant="small", path="/api/v1/query", **params):
        """Expects that the tenant's query is refused with these words, and that another tenant's is not."""
        params.setdefault("query", "sum(count_over_time(x[10m]))")
        reply = self.tide.get(path, tenant=tenant, nocache="1", **params)
        self.assertEqual(reply.status, 422, reply)
        for word in words:
            self.assertIn(word, reply.json()["error"])
        self.assertEqual(self.tide.get(path, tenant="other", nocache="1", **params).status, 200)

    def test_samples_series_and_memory(self):
        self.limit("max_samples_per_query: 100")
        self.refused(["100 samples", "limits.tenants.max_samples_per_query"])
        told = {item["limit"]: item for item in self.tide.get("/api/v1/status/limits", tenant="small").json()["data"]}[
            "max_samples_per_query"
        ]
        self.assertEqual((told["max"], told["refused"]), (100, 1))
        self.assertIn("100 samples", told["lastError"])
        self.refused(["max_samples_per_query"], tenant="other|small")
        self.refused(["max_samples_per_query"], path="/api/v1/query_range", start=self.now - 600, end=self.now, step=60)
        self.limit("max_fetched_series_per_query: 10")
        self.refused(["10 series", "limits.tenants.max_fetched_series_per_query"])
        self.refused(["max_fetched_series_per_query"], path="/api/v1/series", match="x")
        self.assertEqual(self.tide.get("/api/v1/explain", tenant="small", query="x").status, 200)
        self.limit("max_memory_per_query: 1MiB")
        self.refused(["limits.tenants.max_memory_per_query"], query="sum_over_time(x[10m:10ms])")
        self.limit("max_samples_per_query: 0")
        self.assertEqual(self.tide.get("/api/v1/query", tenant="small", query="x").status, 200)

    def test_the_longest_time(self):
        self.limit("max_total_query_length: 2h", more="max_total_query_length: 1d,")
        self.refused(["3h", "2h", "max_total_query_length"], query="rate(x[3h])")
        self.refused(["3h"], query="max_over_time(rate(x[1h])[2h:1m])")
        self.refused(["3h"], path="/api/v1/query_range", query="x", start=self.now - 3 * 3600, end=self.now, step=60)
        self.refused(["3h"], path="/api/v1/explain", query="rate(x[3h])")
        self.assertEqual(self.tide.get("/api/v1/query", tenant="small", query="rate(x[2h])").status, 200)
        self.assertEqual(self.tide.get("/api/v1/query", tenant="other", query="rate(x[2d])").status, 422)

    def test_blocked_queries(self):
        self.limit(
            'blocked_queries: [{pattern: "count by (n) (x)"}, {pattern: "topk.*", regex: true}]',
            more='blocked_queries: [{pattern: "rate", regex: true}],',
        )
        self.refused(["blocked", "count by (n) (x)"], query="count   by(n)(x)")
        self.refused(["topk.*"], query="1 + sum(topk(2, x))")
        told = {item["limit"]: item for item in self.tide.get("/api/v1/status/limits", tenant="small").json()["data"]}[
            "blocked_queries"
        ]
        self.assertIn("topk", told["lastError"])
        self.refused(
            ["topk.*"], path="/api/v1/query_range", query="topk(2, x)", start=self.now - 600, end=self.now, step=60
        )
        self.assertEqual(self.tide.get("/api/v1/query", tenant="small", query="rate(x[5m])").status, 200)
        self.assertEqual(self.tide.get("/api/v1/query", tenant="other", query="rate(x[5m])").status, 422)

    def test_running_queries(self):
        """With one query at a time, the second one waits for the first. Both succeed."""
        self.limit("max_query_concurrency: 1, query_threads: 1")
        replies = []

        def ask():
            replies.append(
                self.tide.get(
                    "/api/v1/query", tenant="small", query="sum(sum_over_time(x[10m:50ms]))", nocache="1"
                ).status
            )

        threads = [threading.Thread(target=ask) for _ in range(4)]
        for thread in threads:
            thread.start()
        most = 0
        while any(thread.is_alive() for thread in threads):
            active = self.tide.get("/api/v1/status/active_queries", tenant="small").json()["data"]
            most = max(most, sum(query["state"] == "running" for query in active))
        self.assertEqual(replies, [200] * 4)
        self.assertLessEqual(most, 1)


if __name__ == "__main__":
    unittest.main()
