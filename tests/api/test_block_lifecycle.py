"""Queries return the same results after samples moved to blocks, blocks were merged, other samples were deleted, and the process
restarted."""
import glob
import os
import time
import unittest

import aging
from tidemark import Tidemark, v1_series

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
        self.data.write_first(self.tide)
        before = aging.ask_all(self.tide, self.data)
        self.post("compact?wait=true")
        self.assertEqual(self.tide.metrics()["tide_head_samples"], 0)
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


class Exemplars(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config="shards: 2\n").start()
        self.addCleanup(self.tide.close)
        self.now = int(time.time() * 1000)

    def write(self, name, trace, age_ms, sample=True):
        at = self.now - age_ms
        body = v1_series({"__name__": name, "pod": "a"}, [(at, 1.0)] if sample else [], [({"trace_id": trace}, 0.5, at)])
        reply = self.tide.write(body)
        self.assertEqual((reply.status, reply.headers["X-Prometheus-Remote-Write-Exemplars-Written"]), (204, "1"))

    def post(self, path):
        reply = self.tide.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(reply.status, 204, reply)

    def traces(self, query, **span):
        """Returns the exemplars of each series."""
        data = self.tide.get("/api/v1/query_exemplars", query=query, **span).json()["data"]
        return [(s["seriesLabels"]["__name__"], [e["labels"]["trace_id"] for e in s["exemplars"]]) for s in data]

    def test_they_outlive_the_series_in_memory(self):
        self.write("b", "b1", 9000)
        self.write("a", "a1", 9000)
        self.post("compact?wait=true")
        self.assertEqual(self.tide.metrics()["tide_head_series"], 0)
        self.assertEqual(self.traces("b + a"), [("a", ["a1"]), ("b", ["b1"])])
        # The series continues. Its samples are in memory and in a block.
        self.write("a", "a2", 8000)
        self.write("b", "b2", 8000, sample=False)
        expected = [("a", ["a1", "a2"]), ("b", ["b1", "b2"])]
        self.assertEqual(self.traces("a + b + a"), expected)
        self.tide.kill()
        self.tide.start()
        self.assertEqual(self.traces("a + b"), expected)
        self.assertEqual(self.tide.stop(), 0) # With a checkpoint.
        self.tide.start()
        self.assertEqual(self.traces("a + b"), expected)
        self.assertEqual(self.traces("a", start=(self.now - 8500) / 1000), [("a", ["a2"])])

    def test_an_exemplar_alone_makes_no_series(self):
        self.write("alone", "x", 5000, sample=False)
        self.assertEqual(self.traces("alone"), [("alone", ["x"])])
        self.assertEqual(self.tide.get("/api/v1/labels").json()["data"], [])
        self.assertEqual(self.tide.metrics()["tide_head_series"], 0)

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


if __name__ == "__main__":
    unittest.main()
