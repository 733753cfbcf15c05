"""Sealed chunks leave the heap for the head chunk file, also after a start, and stay on the heap if the disk has no
room for them."""
import os
import random
import subprocess
import tempfile
import time
import unittest

from tidemark import Tidemark, no_room_for_chunks, v1_series

SERIES, SCRAPES = 100, 800
FILE_BYTES, HEAP_BYTES = "tide_head_chunk_file_bytes", 'tide_head_memory_bytes{purpose="sealed_chunks"}'
BYTES_MIN = SERIES * SCRAPES * 6  # The values are random.
FILE_SYSTEM = subprocess.run(
    ["stat", "-f", "-c", "%T", tempfile.gettempdir()], capture_output=True, text=True, check=True
).stdout.strip()


@unittest.skipIf(FILE_SYSTEM == "tmpfs", "there is no head chunk file in a tmpfs")
class HeadChunks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        values, cls.end_s = random.Random(1), int(time.time())
        cls.samples = {
            str(i): [((cls.end_s - k) * 1000, values.random()) for k in range(SCRAPES, 0, -1)] for i in range(SERIES)
        }
        cls.body = b"".join(v1_series({"__name__": "m", "i": i}, samples) for i, samples in cls.samples.items())

    def start(self, storage=""):
        tide = Tidemark(config="shards: 1\nstorage: {%s}\n" % storage).start()
        self.addCleanup(tide.close)
        self.assertEqual(tide.write(self.body).status, 204)
        return tide

    def check(self, tide):
        found = {
            s["metric"]["i"]: [(round(at * 1000), float(value)) for at, value in s["values"]]
            for s in tide.query("m[1h]", self.end_s)
        }
        self.assertTrue(found == self.samples)

    def check_mapped(self, tide):
        tide.await_idle()
        self.assertLess(tide.metrics()[HEAP_BYTES], BYTES_MIN / 3)
        self.assertGreater(tide.metrics()[FILE_BYTES], BYTES_MIN * 2 / 3)
        self.check(tide)
        self.assertEqual([name for name in os.listdir(tide.data_dir) if "chunks" in name], [])

    def test_chunks_are_mapped_until_they_are_flushed(self):
        tide = self.start()
        self.check_mapped(tide)
        tide.kill()
        self.check_mapped(tide.start())  # From the Raft log.
        self.assertEqual(tide.stop(), 0)
        self.check_mapped(tide.start())  # From a checkpoint.
        self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        tide.await_idle()
        self.assertEqual(tide.metrics()[FILE_BYTES], 0)
        self.check(tide)

    def test_chunks_stay_on_the_heap_while_the_disk_is_nearly_full(self):
        tide = self.start(no_room_for_chunks())
        tide.wait_for_log("chunks stay in memory")
        self.assertEqual(tide.stop(), 0)
        metrics = tide.start().metrics()
        self.assertGreater(metrics["tide_head_chunk_file_write_failures_total"], 0)
        self.assertGreater(metrics[HEAP_BYTES], BYTES_MIN)
        self.assertEqual(metrics[FILE_BYTES], 0)
        self.check(tide)


if __name__ == "__main__":
    unittest.main()
