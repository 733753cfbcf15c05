"""Queries as Grafana sends them have about the same results when only hourly data is left. Here that is so in one shard
only: the other one keeps its raw samples, because they are smaller than their hourly data."""
import os
import pathlib
import random
import subprocess
import time
import unittest

from cluster import Cluster
from importing import url_of
from tidemark import PROGRAM, STALE_BITS, Tidemark, histogram, v1_series
from waiting import answered, wait_until

THANOS = pathlib.Path(__file__).resolve().parents[2] / "signals/metrics/formats/test/golden/thanos"
HOUR, DAY, SCRAPE, PODS = 3600, 86400, 30, 40
START = (int(time.time()) // (14 * DAY) - 5) * 14 * DAY
END = START + DAY
CONFIG = "retention: %s\nblocks: {downsample: true, downsample_hourly_only: true, retention_1h: 0s}\n"
GRAPH = {"start": START + HOUR + 13, "end": END + HOUR, "step": 290}
SAME = [
    "sum(up)",
    "count(up)",
    "count(ended)",
    "count(marked)",
    "max(timestamp(up))",
    "sum(last_over_time(up[2m]))",
    "sum(count_over_time(up[5m]))",
    "sum(sum_over_time(up[90m]))",
    "sum(avg_over_time(up[1m]))",
    "sum(min_over_time(up[5m]))",
    "sum(max_over_time(up[5m]))",
    "sum(quantile_over_time(0.5, up[5m]))",
    "sum(changes(up[5m]))",
    "absent_over_time(ended[5m])",
    "sum(irate(requests_total[5m]))",
    "sum(rate(requests_total[2m]))",
    "sum(idelta(requests_total[1m30s]))",
    "sum(deriv(requests_total[10m]))",
    "sum(histogram_count(irate(latency[5m])))",
    "sum(histogram_count(sum_over_time(sizes[5m])))",
]


def scrapes(start, end):
    """Returns a request. The series with the names `ended` and `marked` end, the latter with a stale marker."""
    body = b""
    for pod in range(PODS):
        times = [1000 * t for t in range(start + 1 + pod % 20, end, SCRAPE)]
        counts = [(pod + 1) * (ms // 1000 - START) for ms in times]
        short = [(ms, 1.0) for ms in times if ms < 1000 * (START + 2 * HOUR + pod * 1111)]
        for name, samples in {
            "up": [(ms, 1.0) for ms in times],
            "requests_total": [(ms, float(n)) for ms, n in zip(times, counts)],
            "ended": short,
            "marked": short and short[:-1] + [(short[-1][0], STALE_BITS)],
        }.items():
            body += v1_series({"__name__": name, "pod": str(pod)}, samples) if samples else b""
        for name, values in (("latency", counts), ("sizes", [3] * len(times))) if pod < 18 else ():
            records = [histogram(ms, n, 2.0 * n, positive=[(0, (n,))]) for ms, n in zip(times, values)]
            body += v1_series({"__name__": name, "pod": str(pod)}, [], (), records)
    return body


class OldData(unittest.TestCase):
    def write(self, body):
        self.assertEqual(answered(lambda: self.writer.write(body)).status, 204)

    def admin(self, path):
        self.assertEqual(answered(lambda: self.reader.request("POST", "/api/v1/admin/" + path)).status, 204)

    def graph(self, query, **params):
        """Returns the values of the only series by time, and the warnings."""
        reply = answered(lambda: self.reader.get("/api/v1/query_range", query=query, **{**GRAPH, **params}))
        self.assertEqual(reply.status, 200, reply)
        points = {at: value for series in reply.json()["data"]["result"] for at, value in series["values"]}
        return points, reply.json().get("warnings", [])

    def check(self, writer, reader, expire):
        self.writer, self.reader, rng = writer, reader, random.Random(1)
        body = scrapes(START, END)
        # Hourly data of sparse series is larger than their samples. Only the shard of `noise` makes up for that.
        for i in range(200):
            sparse = [(1000 * t, rng.random()) for t in range(START + 7, END, HOUR // 2)]
            body += v1_series({"__name__": "sparse", "i": str(i)}, sparse)
        self.write(body)
        self.write(v1_series({"__name__": "noise"}, [(1000 * t, rng.random()) for t in range(START, END, 2)]))
        self.admin("compact?wait=true")
        self.write(scrapes(END, END + HOUR))  # The graphs cross into these, which stay raw.
        raw = {query: self.graph(query) for query in SAME}
        expire()
        wait_until(lambda: self.graph("count(up)", nocache=1)[1], "raw samples have expired")
        stored = answered(lambda: reader.get("/api/v1/query", query="up[1h]", time=START + 5 * HOUR))
        self.assertEqual({len(series["values"]) for series in stored.json()["data"]["result"]}, {2, HOUR // SCRAPE})

        for query, (expected, no_warnings) in raw.items():
            points, warnings = self.graph(query)
            self.assertEqual((no_warnings, len(warnings)), ([], 1), query)
            self.assertIn("resolution of 1h", warnings[0])
            self.assertGreater(len(points), 50, query)
            self.assertEqual(points.keys(), expected.keys(), query)
            for at, value in expected.items():
                self.assertAlmostEqual(float(points[at]), float(value), delta=1e-9 * abs(float(value)), msg=(query, at))
            # A step has the same value in a shorter query with other steps, and in a repeated one.
            some = sorted(points)[7::9][:10]
            part = self.graph(query, start=some[0], end=some[-1], step=9 * GRAPH["step"])[0]
            self.assertEqual(part, {at: points[at] for at in some}, query)
            self.assertEqual(self.graph(query), (points, warnings), query)

        self.admin("tsdb/delete_series?match[]=noise&start=%d.001&end=%d" % (START + HOUR, START + 2 * HOUR))
        self.assertEqual(self.graph("noise", start=START + HOUR + 1800, end=START + HOUR + 2400)[0], {})

    def test_one_process(self):
        def expire():
            with open(tide.config_path, "w") as file:
                file.write(CONFIG % "30d" + "shards: 2\n")
            self.assertEqual(tide.request("POST", "/-/reload").status, 200)

        with Tidemark(config=CONFIG % "0s" + "shards: 2\n") as tide:
            self.check(tide, tide, expire)

    def test_cluster(self):
        with Cluster(distributors=1, queriers=1, shards=2, more=CONFIG % "0s") as cluster:
            self.check(cluster.distributors[0], cluster.queriers[0], lambda: cluster.cli("set", "retention=30d"))
            # Downsampled blocks of Thanos go to a querier, which adds them to both shards.
            urls = "--url", url_of(cluster.distributors[0]), "--querier-url", url_of(cluster.queriers[0])
            for mode in ("--state", os.devnull), ("--verify",):
                words = [PROGRAM, "import", *urls, *mode, "--tenant", "thanos", max(THANOS.iterdir())]
                done = subprocess.run(words, capture_output=True, text=True)
                self.assertEqual(done.returncode, 0, done)
                self.assertIn(" 36 samples", done.stdout)


if __name__ == "__main__":
    unittest.main()
