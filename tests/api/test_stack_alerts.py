"""The alerts in docs/examples fire and end, in unit tests and at a real Alertmanager. There, minutes are seconds."""
import pathlib
import re
import subprocess
import tempfile
import threading
import time
import unittest

from alertmanager import RealAlertmanager
from tidemark import PROGRAM, Tidemark, v1_series
from waiting import eventually, wait_until

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "docs/examples"
NAMES = {"HighErrorRate", "HighLatency", "PodCrashLooping", "HighMemoryUsage", "SLOBreach"}
CONFIG = 'ruler: {rule_files: ["%s/*.yml"], alertmanagers: ["http://127.0.0.1:%d"], evaluation_interval: 1s, resend_delay: 1s}\n'


def in_seconds(text):
    return re.sub(r"\b(\d+)m\b", r"\1s", text)


class Application(threading.Thread):
    """Writes a sample of each series every second until stop is set."""

    def __init__(self, tide):
        super().__init__(daemon=True)
        self.tide, self.bad, self.stop = tide, threading.Event(), threading.Event()
        self.counters = {"ok": 0.0, "failed": 0.0, "fast": 0.0, "slow": 0.0, "restarts": 0.0}

    def run(self):
        while not self.stop.wait(1):
            bad, counters = self.bad.is_set(), self.counters
            # So many good requests that the month is good again.
            for name, more in (
                ("ok", 100 if bad else 1e6),
                ("failed", 10 * bad),
                ("fast", 100 * (not bad)),
                ("slow", 100 * bad),
                ("restarts", bad),
            ):
                counters[name] += more
            every = counters["fast"] + counters["slow"]
            now_ms = int(time.time() * 1000)
            self.tide.write(
                b"".join(
                    v1_series(dict(labels, __name__=name), [(now_ms, float(value))])
                    for name, labels, value in (
                        ("http_requests_total", {"status": "200"}, counters["ok"]),
                        ("http_requests_total", {"status": "500"}, counters["failed"]),
                        ("http_request_duration_seconds_bucket", {"le": "1"}, counters["fast"]),
                        ("http_request_duration_seconds_bucket", {"le": "5"}, every),
                        ("http_request_duration_seconds_bucket", {"le": "+Inf"}, every),
                        ("kube_pod_container_status_restarts_total", {"pod": "shop-1"}, counters["restarts"]),
                        ("container_memory_usage_bytes", {"container": "shop"}, 95 if bad else 50),
                        ("container_spec_memory_limit_bytes", {"container": "shop"}, 100),
                    )
                )
            )


class StackAlerts(unittest.TestCase):
    def test_unit_tests(self):
        for command in ([PROGRAM, "test-rules"], ["promtool", "test", "rules"]):
            done = subprocess.run(
                [*command, EXAMPLES / "tests.yml"], capture_output=True, text=True, timeout=60, check=False
            )
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_from_samples_to_alertmanager(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        made = subprocess.run(
            [PROGRAM, "slo", EXAMPLES / "objectives.yml"], capture_output=True, text=True, check=True
        ).stdout
        for name, text in (
            ("alerts.yml", (EXAMPLES / "alerts.yml").read_text(encoding="utf-8")),
            ("objectives.yml", made),
        ):
            pathlib.Path(folder.name, name).write_text(in_seconds(text), encoding="utf-8")
        manager = RealAlertmanager()
        self.addCleanup(manager.close)
        tide = Tidemark(config=CONFIG % (folder.name, manager.port)).start()
        self.addCleanup(tide.close)
        application = Application(tide)
        application.bad.set()
        application.start()
        self.addCleanup(application.join)
        self.addCleanup(application.stop.set)

        def until(condition):
            return wait_until(lambda: condition(manager.alerts()), lambda: (manager.alerts(), tide.log_tail()))

        alerts = until(lambda alerts: NAMES <= alerts.keys() and alerts)
        texts = {
            name: (alerts[name]["annotations"]["summary"], alerts[name]["annotations"]["description"]) for name in NAMES
        }
        self.assertEqual(
            texts["SLOBreach"], ("SLO breach detected", "application availability is below its objective of 99.9%.")
        )
        self.assertEqual(texts["PodCrashLooping"], ("Pod is crash looping", "Pod shop-1 is restarting frequently."))
        self.assertEqual(texts["HighMemoryUsage"], ("High memory usage", "Container shop is using 95% of its memory."))

        def check_ratios():
            """They compare series of several shards, and an evaluation may see a write in only some of them."""
            alerts = until(lambda alerts: NAMES <= alerts.keys() and alerts)
            latency, errors = (alerts[name]["annotations"] for name in ("HighLatency", "HighErrorRate"))
            self.assertEqual(
                (latency["summary"], latency["description"]),
                ("High latency detected", "One of a hundred requests takes more than 4.96s."),
            )
            self.assertRegex(errors["description"], r"^9\.\d+% of requests fail; at most 1% should\.$")

        eventually(check_ratios)
        application.bad.clear()
        until(lambda alerts: not NAMES & alerts.keys())


if __name__ == "__main__":
    unittest.main()
