"""Limits of single tenants, changed while the process runs."""
import time
import unittest

from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S, wait_until

CONFIG = "limits: {tenants: [{name: team, %s}]}\n"


class Limits(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config=CONFIG % "max_global_series_per_user: 50").start()
        self.addCleanup(self.tide.close)
        self.at = int(time.time() * 1000)

    def send(self, body, tenant="team"):
        """Sends again while the shards divide a limit: on a busy machine that may take longer than one request
        waits."""
        deadline = time.monotonic() + TIMEOUT_S
        reply = self.tide.write(body, tenant=tenant)
        while b"rebalanced between shards" in reply.body:
            self.assertLess(time.monotonic(), deadline)
            reply = self.tide.write(body, tenant=tenant)
        return reply

    def write(self, name, count, tenant="team"):
        body = b"".join(v1_series({"__name__": name, "n": str(n)}, [(self.at, float(n))]) for n in range(count))
        return self.send(body, tenant)

    def count(self, name, tenant="team"):
        return int(self.tide.query("count(%s)" % name, self.at / 1000, tenant=tenant)[0]["value"][1])

    def limits(self, tenant="team"):
        return {
            item.pop("limit"): item for item in self.tide.get("/api/v1/status/limits", tenant=tenant).json()["data"]
        }

    def change(self, text):
        """Reads other limits from the file, and waits until they are in force."""
        with open(self.tide.config_path, "w") as f:
            f.write(CONFIG % text)
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        wait_until(lambda: self.limits()["max_global_series_per_user"]["applied"])

    def test_series_are_exact_and_change_at_once(self):
        reply = self.write("x", 80)
        self.assertEqual(reply.status, 400)
        self.assertRegex(
            reply.body,
            rb"^30 of 80 samples refused; first in .*x\{n=.*series limit exceeded \(limits.max_global_series_per_user\)",
        )
        self.assertEqual(self.count("x"), 50)
        self.assertEqual(self.write("x", 80, tenant="other").status, 204)
        here = self.limits()["max_global_series_per_user"]
        self.assertEqual((here["max"], here["used"], here["refused"]), (50, 50, 30))
        self.assertIn("30 of 80", here["lastError"])
        self.assertEqual(
            self.tide.metrics()['tide_tenant_refused_total{tenant="team",limit="max_global_series_per_user"}'], 30
        )
        self.assertEqual(self.tide.metrics()['tide_ingester_tenant_series{tenant="team"}'], 50)
        self.change("max_global_series_per_user: 60")
        self.assertEqual(self.write("x", 80).status, 400)
        self.assertEqual(self.count("x"), 60)
        self.change("max_global_series_per_user: 0")
        self.assertEqual(self.write("x", 80).status, 204)

    def test_only_the_metric_with_too_many_series_is_refused(self):
        self.change("max_global_series_per_metric: 20")
        body = b"".join(
            v1_series({"__name__": name, "n": str(n)}, [(self.at, 1.0)])
            for n in range(30)
            for name in ("x", "y%d" % (n % 2))
        )
        reply = self.send(body)
        self.assertEqual(reply.status, 400)
        self.assertRegex(reply.body, rb"^10 of 60 samples refused; first in .*x\{.*per-metric series limit exceeded")
        self.assertEqual([self.count(name) for name in ("x", "y0", "y1")], [20, 15, 15])

    def test_samples_per_second(self):
        self.change("ingestion_rate: 1, ingestion_burst_size: 100")
        self.assertEqual(self.write("x", 5000).status, 204)  # It takes more than an hour to make up for that.
        reply = self.write("x", 1)
        self.assertEqual((reply.status, reply.headers["Retry-After"]), (503, "1"))
        self.assertIn(b"more than 1 samples a second", reply.body)
        self.assertEqual(self.write("x", 1, tenant="other").status, 204)
        here = self.limits()["ingestion_rate"]
        self.assertEqual((here["max"], here["refused"]), (1, 1))
        self.change("ingestion_rate: 1000000")
        wait_until(lambda: self.write("x", 1).status == 204)  # What was too much is made up for within a moment.

    def test_only_stored_samples_use_up_the_rate(self):
        self.change("ingestion_rate: 1, ingestion_burst_size: 100, max_global_series_per_metric: 20")
        self.assertEqual(self.write("flood", 5000).status, 400)
        for _ in range(20):  # All but the first are duplicates.
            self.assertEqual(self.write("calm", 10).status, 204)


if __name__ == "__main__":
    unittest.main()
