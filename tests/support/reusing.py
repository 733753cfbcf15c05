"""Compares queries that use earlier results with those that do not, while samples of any age change. REUSE_ROUNDS makes
a test longer, TEST_SEED changes its choices."""
import os
import random
import time

from seed import SEED
from tidemark import v1_series

MINUTE = 60 * 1000
HOUR = 60 * MINUTE
STEP = 15 * 1000
QUERIES = [
    "sum by (job) (rate(requests_total[5m]))",
    "avg(load) / max(load)",
    "rate(load[5m])",
    "load offset 30m",
    "quantile by (job) (0.9, load)",
    "topk(2, load)",
    "max_over_time(sum(load)[30m:1m])",
    "sum(rate(requests_total[1m])) > 0 or sum(load @ end())",
    'count({job=~"a|b"})',
]


class Reusing:
    """For a TestCase. Samples are written to `writer`; `reader` answers queries and admin calls."""

    def begin(self, writer, reader, rounds):
        self.writer, self.reader = writer, reader
        self.random = random.Random(SEED)
        self.rounds = int(os.environ.get("REUSE_ROUNDS", str(rounds)))
        self.now = int(time.time() * 1000) // STEP * STEP - HOUR - self.rounds * STEP

    def write(self, scrapes, ago=0, names=("requests_total", "load")):
        """Writes as many scrapes, of which the last was `ago` ms before now."""
        body = b""
        for name in names:
            for series in range(6):
                labels = {"__name__": name, "instance": str(series), "job": "ab"[series % 2]}
                times = [self.now - ago - i * STEP + series for i in range(scrapes - 1, -1, -1)]
                body += v1_series(labels, [(ms, ms // 1000 % 7001 * (series + 1) * 0.1) for ms in times])
        self.assertEqual(self.writer.write(body).status, 204)

    def admin(self, path):
        response = self.reader.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(response.status, 204, response)

    def ask(self, query, steps, **params):
        """Asks a range query, or an instant query if there is one step."""
        start, end = (self.now - (steps - 1) * STEP) / 1000, self.now / 1000
        if steps == 1:
            return self.reader.get("/api/v1/query", query=query, time=end, **params)
        return self.reader.get("/api/v1/query_range", query=query, start=start, end=end, step=STEP / 1000, **params)

    def change(self):
        kind = self.random.randrange(20)
        ago = self.random.randrange(6 * HOUR)
        if kind == 0:
            self.admin("compact?wait=true")
        elif kind == 1:
            start = (self.now - ago) / 1000
            self.admin(
                'tsdb/delete_series?match[]=load{instance="%d"}&start=%f&end=%f'
                % (self.random.randrange(6), start, start + 1000)
            )
        elif kind == 2:
            self.admin("tsdb/clean_tombstones")
        elif kind < 6:
            self.write(
                self.random.randrange(1, 30),
                ago // 1000 * 1000 + 500,
                self.random.choice([("load",), ("requests_total",), ("new",)]),
            )
        else:
            self.now += STEP
            self.write(1)

    def compare(self, query, steps):
        """Retention by selector hides more samples as time passes. Answers may differ only if that has happened between
        them."""
        fresh = self.ask(query, steps, nocache=1)
        while (reused := self.ask(query, steps)).body != fresh.body:
            before, fresh = fresh, self.ask(query, steps, nocache=1)
            self.assertEqual((before.status, reused.status, fresh.status), (200, 200, 200), (before, reused, fresh))
            if fresh.body == before.body:
                self.assertEqual(reused.body, fresh.body, query)
        self.assertEqual(reused.status, 200, reused)

    def compare_answers(self):
        """Changes samples and asks queries, `rounds` times. Each answer must be the one without earlier results."""
        self.write(1400)
        for _ in range(self.rounds):
            self.change()
            for query in self.random.sample(QUERIES, 3):
                self.compare(query, self.random.choice((1, 240, 240, 1000)))
