"""A process with a limited address space rejects writes before it runs out of memory. It still answers queries, and it
restarts after a crash with the same limit. No acknowledged sample is lost."""
import random
import shutil
import subprocess
import unittest

from tidemark import PROGRAM, Tidemark, v1_series

AT_MS = 1_700_000_000_000
# Code, libraries and the stacks of threads take 670 to 690 MiB of it. An eighth is kept free, and old samples are
# refused from 90 % of the rest on. That leaves room for about 40 requests, far more than the test demands.
LIMIT = 1024 << 20
BATCH = 1000


class AddressSpace(unittest.TestCase):
    def body(self, rng, batch):
        return b"".join(
            v1_series({"__name__": "m", "b": str(batch), "n": str(n), "v": rng.randbytes(900).hex()}, [(AT_MS, 1.0)])
            for n in range(BATCH)
        )

    def check(self, server, stored):
        result = server.query("count by (b) (m)", AT_MS / 1000 + 10)
        found = {int(row["metric"]["b"]): int(row["value"][1]) for row in result}
        self.assertEqual({batch: found.get(batch) for batch in stored}, {batch: BATCH for batch in stored})

    def test_writes_are_refused_and_the_process_lives(self):
        if shutil.which("prlimit") is None:
            self.skipTest("prlimit is not installed")
        rng, stored, refused = random.Random(1), [], []
        with Tidemark(prefix=["prlimit", "--as=%d" % LIMIT], config="blocks: {flush_delay: 24h}\n") as server:
            for batch in range(1000):
                reply = server.write(self.body(rng, batch))
                if reply.status == 204:
                    stored.append(batch)
                else:
                    self.assertEqual(reply.status, 503, reply)
                    refused.append(reply.body)
                if len(refused) == 20:
                    break
            self.assertEqual(len(refused), 20, "the limit was never reached")
            self.assertIn(b"memory", refused[0])
            self.assertGreater(len(stored), 5)
            self.check(server, stored)
            server.kill()
            server.start()
            self.check(server, stored)
            self.assertTrue(server.alive())


class Allocator(unittest.TestCase):
    def test_threads_cache_only_small_allocations(self):
        """jemalloc ignores the program's options in silence if the linker has hidden them."""
        done = subprocess.run([PROGRAM, "--version"], env={"MALLOC_CONF": "stats_print:true"}, capture_output=True)
        self.assertIn(b"opt.tcache_max: 4096", done.stderr)


if __name__ == "__main__":
    unittest.main()
