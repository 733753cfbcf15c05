"""tidemark demo: its signals belong together, and a browser gets from its alert to the cause."""
import os
import subprocess
import time
import unittest

from cluster import own_loopback
from tidemark import Tidemark
from waiting import TIMEOUT_S, wait_until
from web import run_in_browser


class Demo(Tidemark):
    def command(self):
        return [
            "env",
            "TMPDIR=" + self.data_dir,
            self.program,
            "demo",
            "--web.listen-address",
            "%s:%d" % (self.host, self.port),
        ]

    def values(self, query, label="service"):
        return {one["metric"].get(label): float(one["value"][1]) for one in self.query(query, time.time())}


class Shop(unittest.TestCase):
    @own_loopback()
    def test_the_incident(self):
        with Demo() as demo:
            demo.wait_for_log("The shop is running")
            started = time.time()
            requests = demo.values("sum by (service) (last_over_time(http_requests_total[1h] offset 30m))")
            self.assertGreater(len(requests), 100)
            # In the history, the counters of the services and the span metrics have the same requests.
            at = started - 1200
            self.assertEqual(
                demo.query("sum(http_requests_total and on (service) traces_spanmetrics_calls_total)", at),
                demo.query('sum(traces_spanmetrics_calls_total{span_kind="SPAN_KIND_SERVER"})', at),
            )

            self.assertTrue(demo.query("http_requests_total unless on (service) traces_spanmetrics_calls_total", at))
            self.assertTrue(demo.query('http_requests_total{status="500"} > 0', at))
            self.assertEqual(set(demo.values("http_requests_total", "environment")), {"production", "staging"})

            found = demo.get(
                "/api/v1/query_exemplars",
                query='http_request_duration_seconds_bucket{service="payment"}',
                start=at - 3600,
                end=at,
            )
            trace_id = found.json()["data"][0]["exemplars"][0]["labels"]["trace_id"]
            self.assertIn(b"POST /charges", demo.get("/jaeger/api/traces/" + trace_id).body)

            # The script waits for the alert.
            run_in_browser("demo.test.mjs", DEMO=demo)
            self.assertEqual(
                set(demo.values('ALERTS{severity="critical"}')) - {"frontend", "checkout", "payment"}, set()
            )

            budget = 'slo:period_error_budget_remaining:ratio{sloth_slo="availability"}'
            wait_until(lambda: 0.2 < demo.values(budget).get("payment", 0) < 0.8)

            # Data keeps coming, and Tidemark counts the new spans, but not those of the history, which has 1,000 of
            # this operation.
            wait_until(lambda: demo.values("max(timestamp(http_requests_total))").get(None, 0) > started)
            first = 'sum(min_over_time((traces_span_metrics_calls_total{service_name="frontend", span_name="GET /", span_kind="SPAN_KIND_SERVER"} > 0)[1h:15s]))'
            self.assertLess(wait_until(lambda: demo.values(first))[None], 500)

            self.assertEqual(demo.stop(), 0, demo.log_tail())
            self.assertEqual(os.listdir(demo.data_dir), [])

    def test_nothing_is_sent_to_a_server_that_has_the_port(self):
        with Tidemark() as other:
            demo = Demo(port=other.port)
            self.addCleanup(demo.close)
            done = subprocess.run(demo.command(), capture_output=True, text=True, timeout=TIMEOUT_S)
            self.assertEqual(done.returncode, 1, done.stderr)
            self.assertEqual(other.get("/api/v1/labels").json()["data"], [])
            self.assertEqual(os.listdir(demo.data_dir), [])


if __name__ == "__main__":
    unittest.main()
