"""Queries return the same results after samples moved to blocks, blocks were merged, other samples were deleted, and
the process restarted."""
import glob
import os
import tempfile
import time
import unittest

import aging
import backups
from backups import run
from clocks import HOUR, PASSED_TIME, Clock
from noise import write_noise
from tidemark import OWN_TENANT, Tidemark, v1_series
from waiting import eventually

CONFIG = "shards: 2\nblocks: {downsample: %s}\n"


class EveryEndpoint(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config=CONFIG % "false").start()
        self.addCleanup(self.tide.close)
        self.data = aging.Data(int(time.time() * 1000))

    def post(self, path):
        reply = self.tide.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(reply.status, 204, reply)

    def blocks(self):
        """Returns the levels of the blocks in the store."""
        names = glob.glob(os.path.join(self.tide.data_dir, "blocks", "anonymous", "*", "*.block"))
        return [int(os.path.basename(name).rsplit("-", 2)[1]) for name in names]

    def same(self, step, before, others=True):
        told = aging.differences(before, aging.ask_all(self.tide, self.data, others))
        self.assertFalse(told, "%s: %d of %d answers changed\n%s" % (step, len(told), len(before), "\n".join(told[:5])))

    def test_answers_stay_as_they_were(self):
        write_noise(self.tide, self.data.old, 16, 1000)
        self.data.write_first(self.tide)
        before = aging.ask_all(self.tide, self.data)
        self.post("compact?wait=true")
        self.assertEqual(self.tide.head_samples(), 0)
        self.same("into blocks", before)
        # Late samples for times that are already in blocks, and series that continue.
        self.data.write_late(self.tide)
        before = aging.ask_all(self.tide, self.data)
        self.tide.kill()
        self.tide.start()
        self.same("replayed", before)
        self.post("compact?wait=true")
        self.assertGreater(max(self.blocks()), 0)
        self.same("merged", before)
        with open(self.tide.config_path, "w") as file:
            file.write(CONFIG % "true")
        self.assertEqual(self.tide.stop(), 0)
        self.tide.start()
        self.same("restarted from checkpoints", before)
        self.post("compact?wait=true")
        self.assertGreater(max(self.blocks()), 65536)
        self.same("downsampled", before)
        before = aging.ask_all(self.tide, self.data, others=False)
        self.post("tsdb/delete_series?match[]=other")
        self.same("others deleted", before, others=False)
        before = aging.ask_all(self.tide, self.data)
        self.post("tsdb/clean_tombstones")
        self.same("tombstones cleaned", before)


class Conflicts(unittest.TestCase):
    def test_a_restored_value_that_differs_from_a_stored_one_is_counted_once(self):
        at_ms = int(time.time()) // 86400 * 86400 * 1000 - 3_600_000
        nan = float("nan")
        with Tidemark(config=CONFIG % "true") as tide:

            def restore_and_compact(*values):
                body = v1_series(
                    {"__name__": "m", "job": "a"}, [(at_ms + 1000 * i, value) for i, value in enumerate(values)]
                )
                with Tidemark() as source, tempfile.TemporaryDirectory() as folder:
                    self.assertEqual(source.write(body).status, 204)
                    backups.run("backup", source, folder)
                    backups.run("restore", tide, folder)
                self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
                return tide.metrics()["tide_compactor_conflicting_samples_total"]

            self.assertEqual(restore_and_compact(1.0, 5.0, 5.0, 0.0, nan), 0)
            self.assertEqual(restore_and_compact(1.0, 4.0, 6.0, -0.0, nan, 7.0), 2)
            self.assertEqual(restore_and_compact(1.0, 5.0, 6.0), 2)
            self.assertEqual(
                [value for _, value in tide.query("m[1m]", at_ms / 1000 + 2)[0]["values"]], ["1", "5", "6"]
            )
            line = r"dropped samples with the same timestamp.*samples=2 first_ms=%d first_series=.*job" % (at_ms + 1000)
            eventually(lambda: self.assertRegex(tide.whole_log(), line))


class Exemplars(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config="shards: 2\n").start()
        self.addCleanup(self.tide.close)
        self.now = int(time.time() * 1000)

    def write(self, name, trace, age_ms, sample=True):
        at = self.now - age_ms
        body = v1_series(
            {"__name__": name, "pod": "a"}, [(at, 1.0)] if sample else [], [({"trace_id": trace}, 0.5, at)]
        )
        reply = self.tide.write(body)
        self.assertEqual((reply.status, reply.headers["X-Prometheus-Remote-Write-Exemplars-Written"]), (204, "1"))

    def post(self, path):
        reply = self.tide.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(reply.status, 204, reply)

    def traces(self, query, **span):
        """Returns the exemplars of each series."""
        data = self.tide.get("/api/v1/query_exemplars", query=query, **span).json()["data"]
        return [(s["seriesLabels"]["__name__"], [e["labels"]["trace_id"] for e in s["exemplars"]]) for s in data]

    def assert_only_own_series_in_memory(self):
        self.assertEqual(self.tide.metrics()["tide_head_series"], self.tide.head_stats(OWN_TENANT)["numSeries"])

    def test_they_outlive_the_series_in_memory(self):
        self.now -= 4 * 3_600_000  # Active series would stay.
        self.write("b", "b1", 9000)
        self.write("a", "a1", 9000)
        self.post("compact?wait=true")
        self.tide.await_idle()
        self.assert_only_own_series_in_memory()
        self.assertEqual(self.traces("b + a"), [("a", ["a1"]), ("b", ["b1"])])
        # The series continues. Its samples are in memory and in a block.
        self.write("a", "a2", 8000)
        self.write("b", "b2", 8000, sample=False)
        expected = [("a", ["a1", "a2"]), ("b", ["b1", "b2"])]
        self.assertEqual(self.traces("a + b + a"), expected)
        self.tide.kill()
        self.tide.start()
        self.assertEqual(self.traces("a + b"), expected)
        self.assertEqual(self.tide.stop(), 0)  # With a checkpoint.
        self.tide.start()
        self.assertEqual(self.traces("a + b"), expected)
        self.assertEqual(self.traces("a", start=(self.now - 8500) / 1000), [("a", ["a2"])])

    def test_an_exemplar_alone_makes_no_series(self):
        self.write("alone", "x", 5000, sample=False)
        self.assertEqual(self.traces("alone"), [("alone", ["x"])])
        self.assertEqual(self.tide.get("/api/v1/labels").json()["data"], [])
        eventually(self.assert_only_own_series_in_memory)

    def test_they_are_deleted_with_the_samples(self):
        for name in ("a", "b"):
            for age in (9000, 8000, 7000):
                self.write(name, "%s%d" % (name, age), age)
        self.post("tsdb/delete_series?match[]=a&end=%f" % ((self.now - 8000) / 1000))
        self.assertEqual(self.traces("a + b"), [("a", ["a7000"]), ("b", ["b9000", "b8000", "b7000"])])
        self.post("tsdb/delete_series?match[]=b")
        self.assertEqual(self.traces("a + b"), [("a", ["a7000"])])
        self.tide.kill()
        self.tide.start()
        self.assertEqual(self.traces("a + b"), [("a", ["a7000"])])


class ExemplarsInBlocks(unittest.TestCase):
    """The ring is restored with room for one exemplar in each shard, so that the answers come from blocks."""

    SMALL_RING = "limits: {max_global_exemplars_per_user: 1}\n"
    MINUTE = 60000

    def start(self, config, **options):
        tide = Tidemark(config=config, **options).start()
        self.addCleanup(tide.close)
        return tide

    def post(self, tide, path):
        reply = tide.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(reply.status, 204, reply)

    def write(self, tide, minutes):
        """Writes a sample each minute. Two of three series have an exemplar with each."""
        times = [self.begin + minute * self.MINUTE for minute in minutes]
        body = b"".join(
            v1_series(
                {"__name__": "m", "i": str(i)},
                [(at, 1.0) for at in times],
                [({"trace_id": "%016x%016x" % (i, at)}, float(i), at) for at in times if i % 3],
            )
            for i in range(450)
        )
        self.assertEqual(tide.write(body).status, 204)
        self.post(tide, "compact?wait=true")

    def displace(self, tide):
        body = b"".join(v1_series({"__name__": "other", "i": str(i)}, [], [({}, 0.0, self.begin)]) for i in range(100))
        self.assertEqual(tide.write(body).status, 204)

    def restart(self, tide, config):
        with open(tide.config_path, "w") as file:
            file.write(config)
        self.assertEqual(tide.stop(), 0)
        tide.start()
        self.displace(tide)

    def found(self, tide, query="m", **span):
        """Returns the series and minute of each exemplar."""
        result = set()
        for series in tide.get("/api/v1/query_exemplars", query=query, **span).json()["data"]:
            for exemplar in series["exemplars"]:
                i, at = int(series["seriesLabels"]["i"]), round(exemplar["timestamp"] * 1000)
                self.assertEqual(
                    (exemplar["labels"], exemplar["value"]), ({"trace_id": "%016x%016x" % (i, at)}, str(i))
                )
                result.add((i, (at - self.begin) // self.MINUTE))
        return result

    def test_they_are_thinned_merged_deleted_restored_and_expire(self):
        day = 24 * 60 * self.MINUTE
        self.begin = (int(time.time() * 1000) // day - 7) * day
        seconds = lambda minute: (self.begin + minute * self.MINUTE) / 1000
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        tide = self.start("shards: 2\n", env=clock.env)
        self.write(tide, range(0, 12))
        self.write(tide, range(12, 24))
        self.restart(tide, "shards: 2\n" + self.SMALL_RING)
        expected = {(i, minute) for i in range(450) if i % 3 for minute in range(0, 24, 5)}
        self.assertEqual(self.found(tide), expected)
        self.assertEqual(self.found(tide, 'm{i="7"}', start=seconds(5), end=seconds(14)), {(7, 5), (7, 10)})

        self.post(tide, 'tsdb/delete_series?match[]=m{i=~"1.*"}&start=%d&end=%d' % (seconds(4), seconds(10)))
        expected = {(i, minute) for i, minute in expected if not (str(i)[0] == "1" and 4 <= minute <= 10)}
        self.assertEqual(self.found(tide), expected)
        with tempfile.TemporaryDirectory() as place:
            run("backup", tide, place)
            other = self.start("shards: 3\n" + self.SMALL_RING)
            run("restore", other, place)
        self.assertEqual(self.found(other), expected)
        self.post(tide, "tsdb/clean_tombstones")
        self.assertEqual(self.found(tide), expected)

        for hours, left in ((0, expected), (2, set())):  # A merge drops them only after the grace period.
            self.restart(tide, "shards: 2\ntraces: {retention: 3d}\n" + self.SMALL_RING)
            self.assertEqual(self.found(tide), set())
            clock.move(hours * HOUR)
            body = b"".join(v1_series({"__name__": "n", "i": str(i)}, [(self.begin + hours, 1.0)]) for i in range(100))
            self.assertEqual(tide.write(body).status, 204)
            self.post(tide, "compact?wait=true")
            self.restart(tide, "shards: 2\n" + self.SMALL_RING)
            self.assertEqual(self.found(tide), left)


if __name__ == "__main__":
    unittest.main()
