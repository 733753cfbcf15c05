"""Senders get new names and addresses with each rollout. The lists of senders must not fill up with former ones."""
import time
import unittest

from clocks import HOUR, PASSED_TIME, Clock
from tidemark import V1, Tidemark, snappy, v1_series


class Rollouts(unittest.TestCase):
    def setUp(self):
        self.clock = Clock(PASSED_TIME)
        self.addCleanup(self.clock.close)
        config = "shards: 1\nha: {replica_label: __replica__}\n"
        self.tide = self.enterContext(Tidemark(config=config, env=self.clock.env)).wait_for("/-/ready")
        self.now_ms = int(time.time() * 1000)

    def send(self, name, sample_count):
        samples = [(self.now_ms - 1000 * age, 1.0) for age in range(sample_count, 0, -1)]
        body = snappy(v1_series({"__name__": "x", "pod": name, "__replica__": name}, samples))
        headers = {"Content-Type": V1, "Content-Encoding": "snappy", "User-Agent": name}
        self.assertEqual(self.tide.request("POST", "/api/v1/write", body, headers).status, 204)

    def test_former_senders_give_way_after_an_hour(self):
        for n in range(128):
            self.send("old-%d" % n, 5 if n == 0 else 100)
        self.clock.move(2 * HOUR)
        for name in ["new-a", "new-b"] * 3:
            self.send(name, 1)
        senders = self.tide.get("/api/v1/status/senders").json()["data"]
        self.assertEqual([one["requests"] for one in senders if one["userAgent"].startswith("new")], [3, 3])
        replicas = [name for name in self.tide.metrics() if name.startswith("tide_ingester_ha_replica_samples_total{")]
        self.assertEqual(["new-" in name for name in replicas], [True, True])


if __name__ == "__main__":
    unittest.main()
