"""Queries that use rows return the same results as with samples, as long as the samples exist. Afterwards, rows are the
only data."""
import json
import os
import random
import subprocess
import tempfile
import time
import unittest

from backups import run
from clocks import PASSED_TIME, Clock
from cluster import Cluster
from history import command
from noise import write_noise
from tidemark import PROGRAM, STALE_BITS, Tidemark, histogram, v1_series
from waiting import answered, wait_until

DAY = 86400000
BLOCK_RANGE = 14 * DAY
STEP = 60000  # Of scrapes.

# Functions whose windows consist of whole rows.
EXACT = [
    "min_over_time(g[1h])",
    "max_over_time(g[2h])",
    "count_over_time(g[1h])",
    "min_over_time(c[5m])",
    "last_over_time(g[1h])",
    "first_over_time(g[1h])",
    "present_over_time(g[5m])",
    "g",
    "c",
    "timestamp(g)",
    "count_over_time(h[1h])",
    "h",
    "max_over_time(g[1h] offset 1d)",
    "max_over_time(c[3h:1h])",
    "count(g)",
    "last_over_time(h[1h])",
]
ROUNDED = [
    "sum_over_time(g[1h])",
    "avg_over_time(g[1h])",
    "avg_over_time(c[1d])",
    "histogram_sum(sum_over_time(h[1h]))",
    "histogram_avg(avg_over_time(h[3h]))",
]
# Functions that extrapolate by the number of samples.
EXTRAPOLATED = [
    "delta(c[1h])",
    "increase(c[1h])",
    "rate(c[2h])",
    "sum by (i) (rate(c[10h]))",
    "rate(c[61m])",
    "histogram_count(increase(h[12h]))",
    "rate(c[12h])",
]
# Functions that need samples.
OF_SAMPLES = [
    "quantile_over_time(0.3, g[1h])",
    "stddev_over_time(g[1h])",
    "changes(g[1h])",
    "irate(c[1h])",
    "resets(c[1h])",
]


def write_all(tide, start, end, tenant=None, statuses=(204,)):
    """Writes counters with resets, gauges with gaps, NaN and stale markers, and a histogram."""
    for ms in start, end - DAY:
        write_noise(tide, ms, 24, 5000, tenant)
    rng = random.Random(5)
    for i in range(4):
        # One series has samples exactly at the borders of rows, including midnight.
        times = range(start + (0 if i == 0 else rng.randrange(STEP)), end, STEP)
        count, counts, gauges = 0.0, [], []
        for ms in times:
            count = 0.0 if rng.random() < 0.002 else count + rng.randrange(50)
            counts.append((ms, count))
            if (ms // DAY + i) % 9 != 0 and rng.random() > 0.01:
                value = (
                    STALE_BITS if rng.random() < 0.005 else float("nan") if rng.random() < 0.005 else rng.gauss(0, 100)
                )
                gauges.append((ms, value))
        # One request for every two days.
        for day in range(start, end, 2 * DAY):
            body = b"".join(
                v1_series({"__name__": name, "i": str(i)}, [s for s in all_ if day <= s[0] < day + 2 * DAY])
                for name, all_ in (("c", counts), ("g", gauges))
            )
            reply = answered(lambda: tide.write(body, tenant=tenant))
            assert reply.status in statuses, reply
    records = [
        histogram(ms, n + 1, 2.5 * n, positive=[(0, (n + 1,))]) for n, ms in enumerate(range(start + 7, end, 5 * STEP))
    ]
    assert answered(lambda: tide.write(v1_series({"__name__": "h"}, [], (), records), tenant=tenant)).status in statuses


class Downsample(unittest.TestCase):
    def setUp(self):
        now = int(time.time() * 1000)
        # Five days of one block range, and the next whole.
        self.first = (now // BLOCK_RANGE - 5) * BLOCK_RANGE + 9 * DAY
        self.end = (now // BLOCK_RANGE - 3) * BLOCK_RANGE

    def start(self, config, **options):
        tide = Tidemark(config=config, **options)
        self.addCleanup(tide.close)
        return tide.start()

    def compact(self, tide):
        reply = answered(lambda: tide.request("POST", "/api/v1/admin/compact?wait=true"))
        self.assertEqual(reply.status, 204, reply)

    def range(self, tide, query, step=3600, shift=0, start=None, end=None, **params):
        """Returns the points by labels and time, with histograms as text."""
        reply = answered(
            lambda: tide.get(
                "/api/v1/query_range",
                query=query,
                start=(start or self.first) / 1000 + shift,
                end=(end or self.end + DAY) / 1000 + shift,
                step=step,
                stats="all",
                **params,
            )
        )
        self.assertEqual(reply.status, 200, (query, reply))
        data = reply.json()["data"]
        points = {
            (str(s["metric"]), at): value
            for s in data["result"]
            for at, value in s.get("values", []) + s.get("histograms", [])
        }
        return points, data["stats"]["samples"]["samplesRead"]

    def assert_same(self, one, other, query, rounded=False):
        self.assertGreater(len(one), 10, query)
        self.assertEqual(one.keys(), other.keys(), query)
        for key, value in one.items():
            if rounded and value != other[key]:
                self.assertAlmostEqual(
                    float(other[key]), float(value), delta=1e-9 * max(1, abs(float(value))), msg=(query, key)
                )
            else:
                self.assertEqual(value, other[key], (query, key))

    def post(self, tide, path):
        reply = tide.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(reply.status, 204, reply)

    def status(self, tide):
        return tide.block_stats()

    def row_blocks(self, tide):
        """Returns the row length in minutes of each downsampled block, by object name."""
        levels = [int(os.path.basename(name).rsplit("-", 2)[1]) for name in tide.block_files()]
        return sorted(level >> 16 for level in levels if level >= 65536)

    def again(self, tide, config):
        """Kills the process and starts it with another configuration."""
        tide.kill()
        with open(tide.config_path, "w") as file:
            file.write(config)
        tide.start()

    def test_rows_answer_as_samples_do(self):
        tide = self.start("shards: 2\nblocks: {downsample: true}\n")
        write_all(tide, self.first, self.end)
        self.compact(tide)
        for query in EXACT + ROUNDED:
            exact, many = self.range(tide, query)
            rows, few = self.range(tide, query, max_source_resolution="auto")
            self.assert_same(exact, rows, query, query in ROUNDED)
            self.assertLess(few, many, query)
        for query in EXTRAPOLATED:
            exact, many = self.range(tide, query)
            rows, few = self.range(tide, query, max_source_resolution="auto")
            self.assert_same(exact, rows, query, True)
            self.assertLess(few, many, query)
        for query in OF_SAMPLES:
            self.assertEqual(self.range(tide, query), self.range(tide, query, max_source_resolution="1h"), query)
        # Steps within rows: an instant vector needs samples; a long window may miss a part of a row.
        self.assertEqual(self.range(tide, "g", shift=17), self.range(tide, "g", shift=17, max_source_resolution="1h"))
        exact, many = self.range(tide, "count_over_time(c[5d])", shift=17)
        rows, few = self.range(tide, "count_over_time(c[5d])", shift=17, max_source_resolution="1h")
        self.assertLess(few * 20, many)
        self.assertEqual(exact.keys(), rows.keys())
        for key, value in exact.items():
            self.assertAlmostEqual(float(value), float(rows[key]), delta=121)

    def test_totals_of_short_series_are_those_of_their_samples(self):
        """Pods live for one minute to three hours, and some restart. Only some of the windows have whole intervals."""
        tide = self.start("shards: 1\nblocks: {downsample: true}\n")
        rng = random.Random(2)
        write_noise(tide, self.first, 4, 20000)
        for minutes, pods in (1, 100), (7, 60), (20, 40), (180, 10):
            body = b""
            for pod in range(pods):
                start, count, samples = self.first + rng.randrange(DAY * 3 // 4), rng.choice((0, 5000)), []
                for n in range(4 * minutes):
                    count = (0 if rng.random() < 0.003 else count) + rng.randrange(10, 20)
                    samples.append((start + n * 15000 + rng.randrange(20), count))
                labels = {"life": str(minutes), "pod": str(pod)}
                records = [histogram(ms, n, 2.0 * n, positive=[(0, (n,))]) for ms, n in samples]
                floats = [(ms, float(n)) for ms, n in samples] + [(samples[-1][0] + 15000, STALE_BITS)]
                body += v1_series(dict(labels, __name__="c"), floats)
                body += v1_series(dict(labels, __name__="h"), [], (), records)
            self.assertEqual(tide.write(body).status, 204)
        self.compact(tide)
        self.assertEqual(self.row_blocks(tide), [5, 60])
        day = {"start": self.first + DAY // 2, "end": self.first + DAY}
        for query in "sum by (life) (increase(c[12h]))", "histogram_count(sum by (life) (rate(h[12h])))":
            for step, error in (3600, 1e-9), (1237, 0.01):
                exact, many = self.range(tide, query, step, **day)
                for resolution in "5m", "1h":
                    found, few = self.range(tide, query, step, max_source_resolution=resolution, **day)
                    self.assertLess(few * 2, many)
                    self.assertEqual(found.keys(), exact.keys())
                    for key, value in exact.items():
                        self.assertAlmostEqual(float(found[key]) / float(value), 1, delta=error, msg=(query, key))

    def test_samples_stay_in_place_of_larger_downsampled_data(self):
        """One block range has a sample every minute, and the next one every hour."""
        config = "shards: 1\nretention: %s\nblocks: {downsample: %s, retention_5m: %s, retention_1h: 0s}\n"
        clock, rng = Clock(PASSED_TIME), random.Random(3)
        self.addCleanup(clock.close)
        tide = self.start(config % ("0s", "true", "0s"), env=clock.env)
        for start, step in (self.first, STEP), (self.end - BLOCK_RANGE, 60 * STEP):
            for i in range(10):
                samples = [(start + 7 + n * step, rng.random()) for n in range(300)]
                self.assertEqual(tide.write(v1_series({"__name__": "g", "i": str(i)}, samples)).status, 204)
        self.compact(tide)
        self.assertEqual(self.row_blocks(tide), [60])

        # They outlive their retention, also when a deletion rewrites them and nothing is downsampled any more.
        self.again(tide, config % ("30d", "false", "1y"))
        self.post(tide, "tsdb/delete_series?match[]=g{i='0'}")
        self.post(tide, "tsdb/clean_tombstones")
        clock.pass_grace_period(tide)
        self.again(tide, config % ("30d", "true", "1y"))
        self.compact(tide)
        self.again(tide, config % ("31d", "true", "1y"))  # New settings make the retention run now.
        self.assertEqual(self.status(tide)["samples"], 2 * 2700)

        self.again(tide, config % ("31d", "true", "31d"))
        self.assertEqual(self.status(tide)["samples"], 2 * 2700)
        clock.pass_grace_period(tide)
        wait_until(lambda: self.status(tide)["samples"] == 2700)
        self.assertEqual(self.instant(tide, "sum(count_over_time(g[30d]))", self.end), (2 * 2700, []))

    def test_samples_in_place_of_5_minute_data_are_not_downsampled_again_and_again(self):
        """Their hourly data expires long before them."""
        tide, rng = self.start("shards: 1\n"), random.Random(3)
        for i in range(10):
            samples = [(self.first + 7 + n * STEP, rng.random()) for n in range(300)]
            self.assertEqual(tide.write(v1_series({"__name__": "g", "i": str(i)}, samples)).status, 204)
        self.compact(tide)
        config = "shards: 1\nretention: 30d\nblocks: {downsample: true, retention_5m: 1y}\nlimits: {max_tenants: %d}\n"
        self.again(tide, config % 100)
        self.compact(tide)
        for tenants in range(101, 104):  # New settings make the retention run now.
            with open(tide.config_path, "w") as file:
                file.write(config % tenants)
            self.assertEqual(tide.request("POST", "/-/reload").status, 200)
            tide.await_idle()
            self.compact(tide)
        self.assertEqual(tide.whole_log().count("downsampled a block"), 1)
        self.assertEqual((self.status(tide)["blocks"], self.status(tide)["samples"]), (1, 3000))

    def test_histograms_whose_sum_has_too_many_buckets_stay_single(self):
        tide = self.start("shards: 1\nblocks: {downsample: true}\n")
        write_noise(tide, self.first, 24, 5000)
        spans = [[(first, [1] * 6000)] for first in (-6000, 0)]
        wide = [histogram(self.first + 1000 + i, 6000, 1.0, schema=8, positive=each) for i, each in enumerate(spans)]
        self.assertEqual(tide.write(v1_series({"__name__": "h"}, [], histograms=wide)).status, 204)
        self.compact(tide)
        self.assertIn(60, self.row_blocks(tide))

    def test_large_histograms_of_one_slice_come_back_from_their_block(self):
        tide = self.start("shards: 1\nblocks: {downsample: true}\n")
        large = [
            histogram(self.first + 1 + 1000 * i, 1000 + i, 1.0, zero=(i, 0), positive=[(0, [1] * 1000)])
            for i in range(700)
        ]
        self.assertEqual(tide.write(v1_series({"__name__": "h"}, [], histograms=large)).status, 204)
        self.compact(tide)
        found = tide.query("h[1h]", self.first / 1000 + 1000)[0]["histograms"]
        self.assertEqual([int(each["count"]) for _, each in found], list(range(1000, 1700)))

    def test_a_flush_ends_although_no_part_of_a_series_counts_less_than_the_whole(self):
        """The chunks of many HA replicas overlap. Halving down to milliseconds would take hours."""
        tide, first = self.start("shards: 1\nha: {replica_label: replica}\n"), self.first + 1000
        large = [histogram(first + 420000 * i, 9000, 1.0, schema=8, positive=[(0, [1] * 9000)]) for i in range(16)]
        small = [histogram(first + 60000 * i, 1, 1.0, schema=8, positive=[(0, [1])]) for i in range(115)]
        for n in range(18):
            body = v1_series({"__name__": "h", "replica": str(n)}, [], histograms=large if n % 2 else small)
            self.assertEqual(tide.write(body).status, 204)
        self.compact(tide)
        self.assertEqual(tide.block_stats()["blocks"], 1)

    def test_hourly_data_can_be_kept_alone(self):
        """Without the key, the dense block range would get 5-minute data. The sparse one has a sample every hour."""
        config = (
            "shards: 1\nretention: %s\nblocks: {downsample: true, downsample_hourly_only: true, retention_1h: 0s}\n"
        )
        tide, rng = self.start(config % "0s"), random.Random(3)
        for start, step, count in (self.first, 5000, 3000), (self.end - BLOCK_RANGE, 60 * STEP, 300):
            for i in range(10):
                samples = [(start + 7 + n * step, rng.random()) for n in range(count)]
                self.assertEqual(tide.write(v1_series({"__name__": "g", "i": str(i)}, samples)).status, 204)
        self.compact(tide)
        self.assertEqual(self.row_blocks(tide), [60])
        # The sparse samples are smaller than their hourly data, so they stay for its retention.
        self.again(tide, config % "30d")
        wait_until(lambda: self.status(tide)["samples"] == 10 * 300)
        self.assertEqual(self.instant(tide, "sum(count_over_time(g[30d]))", self.end), (10 * 3300, []))

    def test_every_role_by_itself(self):
        """Three processes create, list and read the rows."""
        with tempfile.TemporaryDirectory() as store:
            more = "blocks: {store: %s, downsample: true}\n" % store
            with Cluster(distributors=1, queriers=1, shards=2, more=more) as cluster:
                write_all(cluster.distributors[0], self.first, self.end)
                querier = cluster.queriers[0]
                self.compact(querier)
                for query in ("max_over_time(g[1h])", "avg_over_time(c[1d])", "sum by (i) (rate(c[12h]))", "c"):
                    inside = {"start": self.first + DAY, "end": self.end}
                    exact, many = self.range(querier, query, **inside)
                    rows, few = self.range(querier, query, max_source_resolution="auto", **inside)
                    self.assert_same(exact, rows, query, True)
                    self.assertLess(few * 5, many, query)

    def test_without_the_key_there_are_none(self):
        tide = self.start("shards: 1\n")
        write_all(tide, self.first, self.end)
        self.compact(tide)
        self.assertEqual(self.row_blocks(tide), [])
        for query in ("max_over_time(g[1h])", "rate(c[1d])"):
            self.assertEqual(self.range(tide, query), self.range(tide, query, max_source_resolution="auto"))

    def test_late_samples_count_once(self):
        tide = self.start("shards: 1\nblocks: {downsample: true}\n")
        write_all(tide, self.first, self.end)
        self.compact(tide)
        query, day = "sum(count_over_time({__name__=~'c|g|late'}[1d]))", {"step": 86400}
        before = self.range(tide, query, **day)[0]
        # Some of these samples exist already and some are new. They are first in memory, then in a block, then in a
        # merged block.
        write_all(tide, self.first + 7 * DAY, self.first + 8 * DAY, statuses=(204, 400))
        new = [(self.first + 8 * DAY + i * STEP, float(i)) for i in range(100)]
        self.assertEqual(tide.write(v1_series({"__name__": "late"}, new)).status, 204)
        exact = self.range(tide, query, **day)[0]
        self.assertNotEqual(exact, before)
        self.assertEqual(self.range(tide, query.replace("|late", ""), max_source_resolution="auto", **day)[0], before)
        self.assertEqual(
            self.instant(tide, "count_over_time(late[2d])", self.first + 9 * DAY, max_source_resolution="auto"),
            (100, []),
        )
        self.compact(tide)
        self.assertEqual(self.range(tide, query, **day)[0], exact)
        self.assertEqual(self.range(tide, query, max_source_resolution="auto", **day)[0], exact)

    def test_rows_outlive_samples(self):
        on = "shards: 1\nretention: %s\nblocks: {downsample: true%s}\n"
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        tide = self.start(on % ("0s", ""), env=clock.env)
        write_all(tide, self.first, self.end)
        self.compact(tide)
        self.assertEqual(self.row_blocks(tide), [5, 5, 60, 60])  # Of two block ranges.
        files = tide.block_files()
        self.assertEqual(subprocess.run([PROGRAM, "block", "verify", *files], stdout=subprocess.DEVNULL).returncode, 0)
        told = subprocess.run(
            [PROGRAM, "block", "inspect", "--json", *files], stdout=subprocess.PIPE, check=True
        ).stdout
        self.assertEqual({json.loads(line).get("rowMs") for line in told.splitlines()}, {None, 300000, 3600000})
        inside = {"start": self.first + DAY, "end": self.end}
        before = {query: self.range(tide, query, **inside)[0] for query in EXACT + ROUNDED + EXTRAPOLATED}
        names = [tide.get("/api/v1/series", match="{i=~'.+'}").json(), tide.get("/api/v1/label/i/values").json()]
        self.again(tide, on % ("30d", ", retention_5m: 1y, retention_1h: 0s"))
        wait_until(lambda: self.status(tide)["samples"] == 0)
        for query, points in before.items():
            self.assert_same(points, self.range(tide, query, **inside)[0], query, query not in EXACT)
        for query in OF_SAMPLES:  # As if it had been scraped less often.
            self.assertGreater(len(self.range(tide, query)[0]), 10, query)
        self.assertEqual(
            [tide.get("/api/v1/series", match="{i=~'.+'}").json(), tide.get("/api/v1/label/i/values").json()], names
        )

        # Deleted samples are invisible after the response, and also after they are erased with their whole rows.
        at, query = self.end - 5 * DAY, "count_over_time(c{i='1'}[1h])"
        self.post(
            tide, "tsdb/delete_series?match[]=c{i='1'}&start=%d.001&end=%d" % (at / 1000 + 6900, at / 1000 + 7500)
        )
        for _ in range(2):
            left = self.range(tide, query, start=at, end=at + DAY)[0]
            self.assertEqual([float(v) for v in left.values()], [60, 60, 55, 55] + [60] * 21)
            self.post(tide, "tsdb/clean_tombstones")
        self.post(tide, "tsdb/delete_series?match[]=g")
        self.post(tide, "tsdb/clean_tombstones")
        self.assertEqual(self.range(tide, "g"), ({}, 0))

        # No new rows are created. Existing rows stay and are used as before.
        self.again(tide, on.replace("true", "false") % ("30d", ", retention_1h: 0s"))
        self.assertEqual(self.status(tide)["blocks"], 4)
        clock.pass_grace_period(tide)
        tide.await_idle()
        self.assertEqual(self.status(tide)["blocks"], 2)
        for query in ("count_over_time(h[1h])", "last_over_time(h[1h])", "histogram_avg(avg_over_time(h[3h]))"):
            self.assert_same(before[query], self.range(tide, query, **inside)[0], query, True)

    def test_undeleted_samples_are_not_hidden_by_their_rows(self):
        on = "shards: 1\nretention: %s\nblocks: {downsample: true, retention_5m: 0s, retention_1h: 0s}\n"
        tide = self.start(on % "0s")
        write_all(tide, self.first, self.end)
        self.compact(tide)
        query, at = "sum(count_over_time(c[1d:1m]) + stddev_over_time(c[1d]))", self.end - DAY
        exact = self.instant(tide, query, at)
        self.again(tide, on % "30d")
        wait_until(lambda: self.status(tide)["samples"] == 0)
        self.post(tide, "tsdb/delete_series?match[]=g")  # It gives the downsampled blocks another index.
        self.compact(tide)
        self.assertNotEqual(self.instant(tide, query, at), exact)
        self.again(tide, on % "0s")
        self.assertEqual(command(tide, "undelete")[0], 0)
        self.assertEqual(self.instant(tide, query, at), exact)
        self.compact(tide)
        self.assertEqual(self.instant(tide, query, at, max_source_resolution="1h"), exact)
        self.assertEqual(self.instant(tide, "count(count_over_time(g[1d]))", at)[0], None)

    def write_minutes(self, tide, name, first, hours, shift=7000):
        """Writes 1 every minute, in the series 0 to 7."""
        samples = [(first + shift + i * STEP, 1.0) for i in range(60 * hours)]
        self.assertEqual(
            tide.write(b"".join(v1_series({"__name__": name, "i": str(i)}, samples) for i in range(8))).status, 204
        )

    def instant(self, tide, query, at, **params):
        """Returns the only value or None, and the warnings."""
        answer = tide.get("/api/v1/query", query=query, time=at / 1000, **params).json()
        return next((float(s["value"][1]) for s in answer["data"]["result"]), None), answer.get("warnings", [])

    def only_rows(self, config, shift=7000):
        """Turns on downsampling in a store with an old day of "theirs", together with a retention that is shorter.
        Returns the store."""
        tide = self.start("shards: 2\n")
        self.write_minutes(tide, "theirs", self.first, 24, shift)
        config = "shards: 2\nretention: 30d\nblocks: {downsample: true, %s}\n" % config
        self.again(tide, config)
        self.compact(tide)
        self.again(tide, config + "limits: {max_tenants: 99}\n")  # New rules make the retention run now.
        wait_until(lambda: self.status(tide)["samples"] == 0)
        self.assertEqual(self.instant(tide, "sum(count_over_time(theirs[1d]))", self.first + DAY), (8 * 1440, []))
        return tide

    def test_a_window_shorter_than_a_row_gets_a_warning(self):
        tide, noon = self.only_rows("retention_1h: 0s"), self.first + DAY // 2
        for query, expected in (
            ("sum(sum_over_time(theirs[5m]))", 8 * 5),
            ("sum(count_over_time(theirs[59m]))", 8 * 59),
            ("sum(max_over_time(theirs[1m]))", 8),
        ):
            value, warnings = self.instant(tide, query, noon)
            self.assertEqual((value, len(warnings)), (expected, 1), query)
            self.assertIn("resolution of 1h", warnings[0])
        self.assertEqual(self.instant(tide, "sum(sum_over_time(theirs[1h]))", noon), (8 * 60, []))
        self.assertEqual(self.instant(tide, "sum(sum_over_time(others[5m]))", noon), (None, []))
        value, (warning,) = self.instant(tide, "count(rate(theirs[5m]))", noon + 20 * STEP)
        self.assertEqual(value, 8)
        self.assertIn("is an estimate", warning)
        self.assertEqual(self.instant(tide, "count(theirs)", noon), (8, []))
        self.assertEqual(len(self.instant(tide, "count(theirs)", noon + STEP)[1]), 1)
        # A window of the length of an interval is too short as well, if it cuts intervals.
        for at, expected in (self.first + 20 * STEP, 8 * 20), (self.first + DAY + 50 * STEP, 8 * 10):
            value, warnings = self.instant(tide, "sum(count_over_time(theirs[1h]))", at)
            self.assertEqual((value, len(warnings)), (expected, 1))

    def test_two_versions_of_an_interval_count_once(self):
        """The samples of two stores have different times, and so have those that are estimated from their rows."""
        source, target = (self.only_rows("retention_1h: 0s", shift) for shift in (7000, 37000))
        with tempfile.TemporaryDirectory() as place:
            run("backup", source, place)
            run("restore", target, place)
        for window, minutes in ("30m", 30), ("12h", 720):
            query = "sum(count_over_time(theirs[%s]))" % window
            self.assertEqual(self.instant(target, query, self.first + DAY // 2)[0], 8 * minutes, query)

    def test_the_last_interval_of_a_block_counts_whatever_the_range_of_the_query(self):
        """The window at `late` has the end of the last interval, but none of its samples."""
        tide = self.only_rows("retention_1h: 0s")
        late, query = self.first + DAY + 10 * 3600000 - 10000, "sum(max_over_time(theirs[10h]))"
        points = self.range(tide, query, start=late - DAY, end=late)[0]
        self.assertEqual(float(points["{}", late // 1000]), 8)
        self.assertEqual(self.instant(tide, query, late)[0], 8)

    def test_restored_rows_stand_only_for_what_they_have(self):
        source, noon = self.only_rows("retention_5m: 0s, retention_1h: 0s"), self.first + DAY // 2
        target = self.start("shards: 1\n")  # Its configuration knows nothing of rows.
        self.write_minutes(target, "mine", self.first, 24)
        self.write_minutes(target, "theirs", self.first + DAY // 2, 24)  # Half of them are in the rows, too.
        with tempfile.TemporaryDirectory() as place:
            run("backup", source, place)
            run("restore", target, place)
        for _ in ("in memory", "in blocks"):
            for resolution in ("0", "1h"):
                for query, at, value in (
                    ("sum(count_over_time(mine[2d]))", noon + DAY, 1440),
                    ("sum(sum_over_time(theirs[2d]))", noon + DAY, 2160),
                    ("sum(sum_over_time(theirs[1h]))", noon + 3600000, 60),
                    ("sum(avg_over_time(theirs[1d]))", noon, 1),
                ):
                    self.assertEqual(
                        self.instant(target, query, at, max_source_resolution=resolution), (8 * value, []), query
                    )
            # The window ends inside of a row that the target also has samples of.
            self.assertEqual(self.instant(target, "sum(sum_over_time(theirs[10m]))", noon + 32 * STEP)[0], 8 * 10)
            self.compact(target)


if __name__ == "__main__":
    unittest.main()
