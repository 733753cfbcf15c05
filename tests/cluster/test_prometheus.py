"""A real Prometheus writes while Tidemark is killed again and again. Afterwards both must have the same samples, bit
for bit."""
import json
import shutil
import subprocess
import tempfile
import time
import unittest
import urllib.parse
import urllib.request

from long_mode import amount
from tidemark import Tidemark, free_port
from waiting import eventually, wait_until

SECONDS = amount("PROMETHEUS_SECONDS", short=10, long=60)

CONFIG = """
global: {scrape_interval: 500ms, scrape_timeout: 400ms}
scrape_configs:
  - {job_name: prometheus, static_configs: [{targets: ["127.0.0.1:%(prometheus)d"]}]}
  - {job_name: tidemark, static_configs: [{targets: ["127.0.0.1:%(tidemark)d"]}]}
remote_write:
  - url: http://127.0.0.1:%(tidemark)d/api/v1/write
    queue_config: {batch_send_deadline: 500ms, min_backoff: 30ms, max_backoff: 200ms}
    metadata_config: {send_interval: 2s}
"""


def ask(port, query, at):
    url = "http://127.0.0.1:%d/api/v1/query?%s" % (port, urllib.parse.urlencode({"query": query, "time": "%.3f" % at}))
    with urllib.request.urlopen(url, timeout=60) as reply:
        return json.load(reply)["data"]["result"]


def samples(port, start, end):
    """Returns {labels: {time: value as text}} for [start, end]. The window begins earlier, because only Prometheus 2
    includes its left border."""
    window = int((end - start + 1) * 1000)
    return {
        json.dumps(series["metric"], sort_keys=True): {t: v for t, v in series["values"] if start <= t <= end}
        for series in ask(port, '{__name__!=""}[%dms]' % window, end)
    }


@unittest.skipUnless(shutil.which("prometheus"), "no prometheus program here")
class RealPrometheus(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix="tidemark-prometheus-")
        self.tide = Tidemark().start()
        self.port = free_port()
        with open(self.dir + "/prometheus.yml", "w") as f:
            f.write(CONFIG % {"prometheus": self.port, "tidemark": self.tide.port})
        with open(self.dir + "/log", "w") as log:
            self.prometheus = subprocess.Popen(
                [
                    "prometheus",
                    "--config.file=" + self.dir + "/prometheus.yml",
                    "--storage.tsdb.path=" + self.dir + "/data",
                    "--web.listen-address=127.0.0.1:%d" % self.port,
                ],
                stdout=log,
                stderr=log,
            )

    def tearDown(self):
        self.prometheus.terminate()
        self.prometheus.wait()
        self.tide.close()
        shutil.rmtree(self.dir, ignore_errors=True)

    def test_kills_lose_nothing_that_prometheus_has(self):
        # Prometheus does not send samples from before its queue was ready.
        wait_until(lambda: len(ask(self.tide.port, "up", time.time())) == 2, "samples arrive")
        time.sleep(1)
        start = time.time()
        end = start + SECONDS
        kills = 0
        while time.time() < end:
            time.sleep(1.1)
            self.tide.kill()
            self.tide.start()
            kills += 1
        # Wait until the newest sample of the tested time range has been sent.
        wait_until(
            lambda: ask(self.tide.port, "min(timestamp(up)) > %.3f" % (end + 1), time.time()),
            "Prometheus has caught up",
        )

        def compare():
            theirs, ours = samples(self.port, start, end), samples(self.tide.port, start, end)
            for labels, values in theirs.items():
                self.assertEqual(ours.get(labels, {} if not values else None), values, labels)
            self.assertEqual({k for k, v in ours.items() if v}, {k for k, v in theirs.items() if v})
            return theirs

        theirs = eventually(compare)  # With a backlog, Prometheus sends other series than `up` through other queues.
        count = sum(len(values) for values in theirs.values())
        print("%d kills, %d samples of %d series" % (kills, count, len(theirs)))
        self.assertGreater(count, 1000)

    def test_metadata_arrives(self):
        def known():
            found = self.tide.get("/api/v1/metadata").json()["data"]
            return found.get("prometheus_http_requests_total", [{}])[0].get("type") == "counter"

        wait_until(known)


if __name__ == "__main__":
    unittest.main()
