"""At the memory limit, only what cannot fit is refused: docs/design/series-admission.md."""

import random
import struct
import time
import unittest

from control_group import MemoryGroup
from tidemark import STALE_BITS, Tidemark, v1_series
from waiting import wait_until

STALE = struct.unpack("<d", struct.pack("<Q", STALE_BITS))[0]
POD_SERIES = 200
# Long values fill the memory with few series.
VALUE_BYTES = 2000


def scrape(pod, value=1.0, namespace="shop", metrics=10):
    rng, now_ms = random.Random(pod), time.time_ns() // 1_000_000
    target = {"job": "pods", "namespace": namespace, "instance": pod}
    return b"".join(
        v1_series(
            {"__name__": f"m{n % metrics}", "id": rng.randbytes(VALUE_BYTES // 2).hex(), **target}, [(now_ms, value)]
        )
        for n in range(POD_SERIES)
    )


class Room(unittest.TestCase):
    def setUp(self):
        self.tide = self.enterContext(Tidemark(config="storage: {memory_limit: 96MiB}\n"))

    def deliver(self, body):
        """Repeats a request as a sender does, and returns the final reply."""
        return wait_until(lambda: [reply] if (reply := self.tide.write(body)).status < 500 else None)[0]

    def test_pods_are_replaced_until_they_have_had_the_memory_twice(self):
        live, replaced = 50, 450
        for pod in range(live + replaced):
            self.assertEqual(self.deliver(scrape(f"pod-{pod}")).status, 204)
            if pod >= live:
                self.assertEqual(self.deliver(scrape(f"pod-{pod - live}", STALE)).status, 204)
        total = self.tide.query("sum(count_over_time(m0[1h]))", time.time())[0]["value"][1]
        self.assertEqual(int(total), (live + replaced) * POD_SERIES // 10)
        wait_until(lambda: 0.8 < self.tide.metrics()["tide_ingester_live_series"] / (live * POD_SERIES) < 1.4)
        metrics = self.tide.metrics()
        self.assertGreater(metrics["tide_ingester_evictions_total"], 0)
        self.assertLess(metrics["tide_ingester_series_capacity"] * VALUE_BYTES, 96 << 20)
        self.assertEqual([name for name in metrics if "shortage" in name], [])

    def test_a_flood_costs_no_other_pod_of_its_job_and_ends_with_its_markers(self):
        def flood(pod, value=1.0):
            return self.deliver(scrape(f"flood-{pod}", value, "search", metrics=1))

        pods = next(pod for pod in range(1000) if flood(pod).status == 400)
        self.assertIn(b'job="pods" in the namespace "search" have grown most, by the metric m0', flood(pods + 1).body)
        self.assertTrue(any('origin_namespace="search"' in name for name in self.tide.metrics()))
        self.assertEqual(self.deliver(scrape("new-pod")).status, 204)
        for pod in range(pods):
            self.assertEqual(flood(pod, STALE).status, 204)
        wait_until(lambda: flood(pods + 2).status == 204)


class LargeRequests(unittest.TestCase):
    def test_a_body_that_can_never_fit_is_not_retried(self):
        group = MemoryGroup("large-requests", 128 << 20)
        if group.path is None:
            self.skipTest("needs a control group")
        self.addCleanup(group.close)
        tide = self.enterContext(Tidemark(prefix=group.prefix()))
        rng, now_ns = random.Random(1), time.time_ns()

        def push(mib):
            lines = ",".join(f'["{now_ns + n}","{rng.randbytes(2048).hex()}"]' for n in range(256 * mib))
            body = '{"streams":[{"stream":{"app":"a"},"values":[' + lines + "]}]}"
            return tide.request("POST", "/loki/api/v1/push", body, {"Content-Type": "application/json"}).status

        self.assertEqual([push(40), push(22), push(4)], [413, 413, 204])


if __name__ == "__main__":
    unittest.main()
