"""Two real Prometheus scrape the same targets and write the same series, and one at a time is killed, stopped or
restarted. The series have no gap, no time twice, and no counter reset that did not happen."""
import http.server
import json
import os
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.parse
import urllib.request

from seed import SEED
from tidemark import Tidemark, free_port
from waiting import eventually, wait_until

SECONDS = int(os.environ.get("PAIRS_SECONDS", "6"))
INTERVAL = 0.5
MERGED = "ha: {replica_label: __replica__, cluster_label: cluster}\n"
PROGRAM = os.environ.get("PROMETHEUS", "prometheus")

CONFIG = """
global:
  scrape_interval: 500ms
  scrape_timeout: 400ms
  external_labels: {cluster: here, __replica__: %(replica)s}
scrape_configs:
  - {job_name: counters, params: {ahead: ["%(ahead)d"]}, static_configs: [{targets: ["127.0.0.1:%(counters)d"]}]}
  - {job_name: tidemark, static_configs: [{targets: ["127.0.0.1:%(tidemark)d"]}]}
remote_write:
  - url: http://127.0.0.1:%(tidemark)d/api/v1/write
    queue_config: {batch_send_deadline: 300ms, min_backoff: 30ms, max_backoff: 200ms}
"""


class Counters(http.server.BaseHTTPRequestHandler):
    """Two counters of milliseconds. The second one begins again during the test. They have the time of a clock that is
    `ahead` ms ahead."""

    start = again = time.monotonic() - 3600  # So the first value after the reset is lower, however late it is scraped.
    wall_ahead = time.time() - time.monotonic()

    def do_GET(self):
        # Values and timestamps come from one reading: this thread may be descheduled between two.
        now = time.monotonic()
        shown = (now + Counters.wall_ahead) * 1000 + int(self.path.rpartition("=")[2])
        text = "ticks_total %d %d\nagain_total %d %d\n" % (
            (now - Counters.start) * 1000,
            shown,
            (now - Counters.again) * 1000,
            shown,
        )
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *args):
        pass


class Prometheus:
    def __init__(self, replica, **ports):
        self.dir, self.port = tempfile.mkdtemp(prefix="tidemark-pairs-"), free_port()
        self.away_at = []  # A time within each outage.
        with open(self.dir + "/prometheus.yml", "w") as f:
            f.write(CONFIG % dict(ports, replica=replica))
        self.start()

    def start(self):
        with open(self.dir + "/log", "a") as log:
            self.process = subprocess.Popen(
                [
                    PROGRAM,
                    "--config.file=" + self.dir + "/prometheus.yml",
                    "--storage.tsdb.path=" + self.dir + "/data",
                    "--web.listen-address=127.0.0.1:%d" % self.port,
                ],
                stdout=log,
                stderr=log,
            )

    def end(self, how):
        self.process.send_signal(how)
        self.process.wait()

    def trouble(self, chance, seconds):
        """Is away for some time."""
        self.away_at.append(time.time() + seconds)
        how = chance.choice([signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP])
        if how == signal.SIGSTOP:
            self.process.send_signal(how)
            time.sleep(seconds)
            self.process.send_signal(signal.SIGCONT)
        else:
            self.end(how)
            time.sleep(seconds)
            self.start()
        return how.name

    def longest_interval(self, start, end):
        """Returns the longest time between two scrapes without an outage between them."""
        return max(
            (
                after - before
                for times in samples(self.port, "ticks_total", start, end).values()
                for before, after in zip(times, times[1:])
                if not any(before < t < after for t in self.away_at)
            ),
            default=0,
        )


def samples(port, selector, start, end):
    """Returns {labels: [times]} for [start, end]."""
    query = urllib.parse.urlencode({"query": "%s[%dms]" % (selector, (end - start) * 1000), "time": "%.3f" % end})
    with urllib.request.urlopen("http://127.0.0.1:%d/api/v1/query?%s" % (port, query), timeout=60) as reply:
        return {
            json.dumps(series["metric"], sort_keys=True): [t for t, _ in series["values"]]
            for series in json.load(reply)["data"]["result"]
        }


def newest(port):
    """Returns the time until which both counters are there."""
    try:
        now = time.time() + 1  # A clock may be ahead.
        return min(
            (times[-1] for times in samples(port, '{job="counters",__name__=~".+_total"}', now - 60, now).values()),
            default=0,
        )
    except OSError:
        return 0


@unittest.skipUnless(shutil.which(PROGRAM), "no prometheus program here")
class Pairs(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config=MERGED).start()
        self.addCleanup(self.tide.close)
        target = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), Counters)
        threading.Thread(target=target.serve_forever, daemon=True).start()
        self.addCleanup(target.server_close)
        self.addCleanup(target.shutdown)
        self.pair = []
        for replica, ahead in ("a", 0), ("b", 150):
            prometheus = Prometheus(replica, ahead=ahead, counters=target.server_port, tidemark=self.tide.port)
            self.pair.append(prometheus)
            self.addCleanup(shutil.rmtree, prometheus.dir, ignore_errors=True)
            self.addCleanup(prometheus.end, signal.SIGKILL)

    def wait_for(self, what, condition):
        wait_until(condition, "gave up waiting until %s" % what)

    def both_send(self, since):
        """Waits until both have sent samples that are newer than `since`, and returns the time of the newest."""

        def senders():
            return {
                line.split('replica="')[1][0]
                for line in self.tide.get("/metrics").body.decode().splitlines()
                if line.startswith("tide_ingester_ha_replica_samples_total{")
            }

        self.wait_for("both scrape", lambda: all(newest(p.port) > since for p in self.pair))
        self.wait_for("both write", lambda: len(senders()) == 2)
        self.wait_for("samples arrive", lambda: newest(self.tide.port) > since)
        return newest(self.tide.port)

    def test_one_at_a_time_leaves_no_trace(self):
        seed = SEED
        chance, done = random.Random(seed), []
        print("seed %d" % seed)
        start = self.both_send(time.time()) - 0.01  # The first sample belongs to it.
        # A sample of the other replica may yet replace that one, so the reset needs some more before it.
        self.both_send(start + 3 * INTERVAL)
        end = start
        while end < start + SECONDS:
            if Counters.again == Counters.start:
                Counters.again = time.monotonic()
            which = chance.randrange(2)
            done.append("ab"[which] + " " + self.pair[which].trouble(chance, chance.uniform(0.5, min(SECONDS / 5, 20))))
            end = self.both_send(time.time() + 2 * INTERVAL)
        print(", ".join(done))
        eventually(lambda: self.check(start, end))  # The samples that fill a gap may still be on their way.

    def check(self, start, end):
        ours = samples(self.tide.port, '{job=~".+"}', start, end)
        theirs = [samples(p.port, "ticks_total", start, end) for p in self.pair]
        scraped = sorted(t for one in theirs for times in one.values() for t in times)
        widest = 0
        # Tidemark measures the interval, which is longer than configured if a busy machine scrapes late.
        interval = max(INTERVAL, *(p.longest_interval(start - 60, end) for p in self.pair))
        self.assertGreater(len(ours), 100)
        for labels, times in ours.items():
            self.assertNotIn("__replica__", labels)
            for before, after in zip(times, times[1:]):
                self.assertGreater(after, before, labels)
        for labels, times in samples(self.tide.port, '{job="counters"}', start, end).items():
            for before, after in zip([start] + times, times + [end]):
                widest = max(widest, after - before)
                # Nobody may have had a sample for the gap.
                self.assertEqual(
                    [t for t in scraped if before + interval < t < after - interval], [], (labels, before, after)
                )
        print("%d series, longest interval %.3f s, widest gap %.3f s" % (len(ours), interval, widest))
        window = "[%dms]" % ((end - start) * 1000)
        # All that the clocks differ by, and a slow scrape, changes this by less than a tenth.
        rate = self.tide.get("/api/v1/query", query="sum(rate(ticks_total%s))" % window, time="%.3f" % end).json()[
            "data"
        ]["result"]
        self.assertAlmostEqual(float(rate[0]["value"][1]), 1000, delta=100)
        for query, expected in (
            ("resets(ticks_total%s)", 0),
            ("resets(again_total%s)", 1),
            ('max(resets({job="tidemark",__name__=~".+_(total|count|bucket)"}%s))', 0),
        ):
            result = self.tide.get("/api/v1/query", query=query % window, time="%.3f" % end).json()["data"]["result"]
            self.assertEqual([float(r["value"][1]) for r in result], [expected], query)


if __name__ == "__main__":
    unittest.main()
