"""The same samples give the same results, byte for byte. The number of shards and threads does not matter, and neither
does the way of the samples into the head: in order, late, or from a checkpoint. Each process has a random seed for the
order of its series."""
import random
import shutil
import tempfile
import unittest

from tidemark import Tidemark, v1_series

START_MS = 1_700_000_000_000
SCRAPES = 400
INTERVAL_MS = 30_000
QUERIES = [
    "sum by (service) (rate(requests_total[5m]))",
    "sum(rate(requests_total[5m])) / sum(increase(requests_total[1h]))",
    "avg by (service) (load)",
    "avg(avg_over_time(load[10m]))",
    "stddev by (service) (load)",
    "stdvar(load)",
    "sum without (instance) (load * 1.1)",
    "topk(3, load)",
    "quantile by (service) (0.9, load)",
    "max by (service) (quantile_over_time(0.37, load[30m]))",
    "avg(stddev_over_time(load[30m]))",
    "histogram_quantile(0.9, sum by (service, le) (rate(seconds_bucket[5m])))",
    'count_values by (service) ("v", load > bool 50)',
    "requests_total",
    "sum(load) by (service) + on (service) group_right avg by (service, instance) (load)",
    "max_over_time(sum(rate(requests_total[5m]))[1h:5m])",
    "group by (service, instance) (load offset 7m)",
    "limitk(4, load)",
    "bottomk by (service) (2, load > bool 50)",
    "sort_desc(load > bool 50)",
    "sum by (service) (load * load) - 1e17 * count by (service) (load)",
    "limit_ratio(0.5, load)",
]


def requests():
    """Yields requests in time order with counters and resets, decimals, random bits, histogram buckets and gaps."""
    rng = random.Random(11)
    series = []
    for target in range(24):
        base = {"instance": "10.0.0.%d:80" % target, "job": "web", "service": "s%d" % (target % 5)}
        if target % 7 == 6:
            del base["job"]  # Its chunks have their own timestamps.
        series += [({**base, "__name__": "requests_total", "code": str(code)}, "counter") for code in (200, 404, 500)]
        series += [({**base, "__name__": "load", "core": str(core)}, "decimal" if core else "any") for core in (0, 1)]
        series += [({**base, "__name__": "seconds_bucket", "le": le}, "counter") for le in ("0.1", "1", "+Inf")]
    values = [rng.random() * 1000 for _ in series]
    for first in range(0, SCRAPES, 20):
        body = b""
        for i, (labels, kind) in enumerate(series):
            samples = []
            for scrape in range(first, first + 20):
                if kind == "counter":
                    reset = rng.random() < 0.003
                    values[i] = 0 if reset else float(int(values[i]) + rng.randrange(1 + i % 40))
                elif kind == "decimal":
                    values[i] = rng.randrange(10_000) / 100
                else:
                    values[i] = rng.random() * 10 ** rng.randrange(-3, 4)
                if rng.random() < 0.02:
                    continue
                jitter = rng.randrange(5) if i % 11 == 0 else 0
                at = START_MS + scrape * INTERVAL_MS + len(labels["instance"]) * 700 + jitter
                samples.append((at, values[i]))
            body += v1_series(labels, samples)
        yield body


class SameBytes(unittest.TestCase):
    def setUp(self):
        self.folders = []

    def tearDown(self):
        for folder in self.folders:
            shutil.rmtree(folder, ignore_errors=True)

    def folder(self):
        folder = tempfile.mkdtemp(prefix="tidemark-test-")
        self.folders.append(folder)
        return folder

    def answers(self, tide):
        out = {}
        end = START_MS + SCRAPES * INTERVAL_MS
        for query in QUERIES:
            for step in (30, 600):
                reply = tide.get("/api/v1/query_range", query=query, start=START_MS / 1000, end=end / 1000, step=step)
                self.assertEqual(reply.status, 200, "%s: %r" % (query, reply))
                out[query, step] = reply.body
            reply = tide.get("/api/v1/query", query=query, time=end / 1000 - 600)
            self.assertEqual(reply.status, 200, "%s: %r" % (query, reply))
            out[query, "instant"] = reply.body
        return out

    def load_and_ask(self, shards, threads, order, restart=False):
        config = "shards: %d\nquery: {threads: %d}\n" % (shards, threads)
        with Tidemark(self.folder(), config=config) as tide:
            for body in order:
                self.assertEqual(tide.write(body).status, 204)
            if restart:  # SIGTERM writes a checkpoint.
                self.assertEqual(tide.stop(), 0)
                tide.start()
            return self.answers(tide)

    def test_shards_threads_order_and_restarts_show_in_no_byte(self):
        bodies = list(requests())
        late = bodies[:5] + bodies[9:] + bodies[5:9]
        want = self.load_and_ask(4, 1, bodies)
        self.assertEqual([key for key, body in want.items() if b'"result":[{' not in body], [])  # No result is empty.
        for shards, threads, order, restart in (
            (1, 1, bodies, False),
            (4, 3, bodies, False),
            (16, 2, bodies, True),
            (64, 4, late, False),
            (2, 3, late, True),
        ):
            with self.subTest(shards=shards, threads=threads, late=order is late, restart=restart):
                got = self.load_and_ask(shards, threads, order, restart)
                for key, body in want.items():
                    self.assertEqual(got[key], body, key)


if __name__ == "__main__":
    unittest.main()
