"""Long windows have the same results from the summaries of blocks as from all samples, wherever the samples are."""
import itertools
import math
import random
import unittest

from cluster import Cluster
from seed import SEED
from tidemark import STALE_BITS, Tidemark, histogram, v1_series
from waiting import answered

DAY, INTERVAL, SERIES = 86400, 30, 8
# A block range ends in the middle.
START = (1400 * 14 - 2) * DAY
END = START + 4 * DAY
FUNCTIONS = ["rate", "increase"] + [name + "_over_time" for name in "min max sum avg count last".split()]
CONFIG = "retention: 0s\nblocks: {downsample: true}\n"


def labels(n):
    return {"__name__": "x_total", "n": str(n)}


class LongWindows(unittest.TestCase):
    def write(self, body):
        self.assertEqual(answered(lambda: self.writer.write(body)).status, 204)

    def write_series(self, start, end):
        """Even series are counters that restart, odd ones gauges."""
        rng = self.random
        for n in range(SERIES):
            value, samples = 0.0, []
            for at in range(start, end, INTERVAL):
                value = float(rng.randrange(10**6) + (value if n % 2 == 0 and rng.randrange(5000) else 0))
                special = n > 3 and rng.randrange(5000) == 0
                samples.append(
                    (at * 1000 + rng.randrange(1 + n), rng.choice((STALE_BITS, math.nan)) if special else value)
                )
            self.write(v1_series(labels(n), samples))

    def admin(self, path):
        self.assertEqual(answered(lambda: self.reader.request("POST", "/api/v1/admin/" + path)).status, 204)

    def result(self, **params):
        reply = answered(lambda: self.reader.get("/api/v1/query_range", nocache=1, **params))
        self.assertEqual(reply.status, 200, reply)
        return reply.json()["data"]["result"]

    def compare(self):
        rng = self.random
        for function, outer in itertools.product(FUNCTIONS, ("", "sum by (n)")):
            start, step = rng.randrange(END - DAY, END + DAY), rng.randrange(1, DAY)
            query = "%s(%s(x_total[%ds]))" % (outer, function, rng.randrange(2 * DAY, 5 * DAY))
            params = dict(
                query=query,
                start=start,
                end=start + rng.randrange(3) * step,
                step=step,
                max_source_resolution=rng.choice(("0s", "0s", "auto")),
            )
            # Statistics need all samples.
            self.assertEqual(self.result(**params), self.result(stats="all", **params), params)

    def check(self, writer, reader, ingesters):
        self.writer, self.reader, self.random = writer, reader, random.Random(SEED)
        self.write_series(START, END)
        self.admin("compact?wait=true")
        self.write_series(END, END + 3600)
        self.compare()
        self.assertGreater(sum(node.metrics()["tide_block_summarized_samples_total"] for node in ingesters), 100_000)
        for n, at in enumerate((END - DAY, END - DAY, END + 60, END + 60)):
            self.write(v1_series(labels(n), [(at * 1000 + 500, 0.1)]))
        self.write(v1_series(labels(4), [], histograms=[histogram((END + 4000) * 1000, 0, 0.0)]))
        self.compare()
        self.admin('tsdb/delete_series?match[]=x_total{n=~"5|6"}&start=%d&end=%d' % (END - DAY, END - DAY // 2))
        self.compare()
        self.admin("tsdb/clean_tombstones")
        self.admin("compact?wait=true")
        self.compare()

    def test_one_process(self):
        with Tidemark(config=CONFIG + "shards: 2\n") as tide:
            self.check(tide, tide, [tide])

    def test_cluster(self):
        with Cluster(distributors=1, queriers=1, shards=2, more=CONFIG) as cluster:
            self.check(cluster.distributors[0], cluster.queriers[0], cluster.ingesters)


if __name__ == "__main__":
    unittest.main()
