"""Kills the process while samples move from heads to blocks, and while blocks are merged and samples deleted. Queries
run all the time and must always return every acknowledged sample once.

BLOCKS_SECONDS and TEST_SEED set the duration and the seed."""
import glob
import os
import random
import subprocess
import time
import unittest

from long_mode import amount
from moving import AT, MOMENTS, TIMES, Refusing, compacting, deleting, tidy
from seed import SEED
from steps import Load, Watcher
from tidemark import PROGRAM, Tidemark, no_room_for_chunks, v1_series

SECONDS = amount("BLOCKS_SECONDS", short=15, long=300)

# The most blocks of a shard after all merges: some block ranges, and one with samples across their borders.
BLOCKS_MAX = 6


def wait_for(pattern, timeout=1.5):
    before, deadline = set(glob.glob(pattern)), time.monotonic() + timeout
    while time.monotonic() < deadline and not set(glob.glob(pattern)) - before:
        time.sleep(0.001)


class Crash(unittest.TestCase):
    def test_every_sample_once_whatever_dies(self):
        rng, kills, deadline = random.Random(SEED), 0, time.monotonic() + SECONDS
        with Tidemark(
            config="shards: 2\nstorage: {checkpoint_threshold: 256KiB}\nblocks: {downsample: true}\n"
        ) as tide:
            load = Load(
                None, writers=6, series=40, samples_per_second=12000, seed=SEED, nodes=lambda: [tide], times=TIMES
            )
            watcher = Watcher(lambda: [tide], load.writers, AT, seed=SEED)
            helpers = [compacting(tide), deleting(tide, tide)]
            with load:
                for thread in (watcher, *helpers):
                    thread.start()
                while time.monotonic() < deadline and not watcher.wrong and not any(h.wrong for h in helpers):
                    moment = rng.choice(sorted(MOMENTS))
                    time.sleep(rng.uniform(0, 1.5))
                    if MOMENTS[moment]:
                        wait_for(os.path.join(tide.data_dir, MOMENTS[moment]))
                    tide.kill()
                    kills += 1
                    tide.start()
                load.wait_for_progress()
                for thread in (*helpers, watcher):  # Merges end first: deletions that go on do not keep them from it.
                    thread.stop()
            print(
                "seed %d: %d kills, %d answers, %d compactions, %d deletions; the longest answer took %.1f s; not answered: %s"
                % (
                    SEED,
                    kills,
                    watcher.asked,
                    helpers[0].done,
                    helpers[1].done,
                    watcher.longest,
                    watcher.unanswered or "none",
                )
            )
            print(load.figures())
            checked = load.check(tide)
            blocks = tidy(tide, tide.data_dir + "/blocks", 2 * BLOCKS_MAX)
            self.assertEqual(load.check(tide), checked)
            self.assertEqual(tide.head_samples(), 0)
            self.assertEqual(watcher.unanswered, {})
            print("%d samples are there, each once, in %d blocks" % (checked, blocks))

    def test_a_store_that_refuses_costs_no_more_than_time(self):
        """Memory fills up to its limit, and writes wait while queries still work. Then the store accepts blocks again,
        and everything continues. The disk has no room for the head chunk file, which would take the samples."""
        series, scrapes, loading = 45_000, 0, None
        load = [
            PROGRAM,
            "bench",
            "load",
            "--series",
            str(series),
            "--at-once",
            "20",
            "--retry",
            "--metrics",
            "service_saturation_percent",
            "--start-ms",
            str(int((time.time() - 50 * 3600) * 1000)),
        ]
        with Tidemark(config="storage: {memory_limit: 64MiB, %s}\n" % no_room_for_chunks()) as tide:

            def count():
                result = tide.query("sum(count_over_time(service_saturation_percent[60h]))", time.time())
                return int(result[0]["value"][1]) if result else 0

            def refuses():
                reply = tide.write(v1_series({"__name__": "new"}, [(int(time.time() * 1000), 1.0)]))
                self.assertIn(reply.status, (204, 503), reply)
                return reply.status == 503 and b"memory" in reply.body

            def send(more):
                nonlocal scrapes, loading
                part = ["--scrapes", str(more)] + (["--before", str(scrapes)] if scrapes else [])
                loading = subprocess.Popen(
                    [*load, *part, "--url", "http://127.0.0.1:%d/api/v1/write" % tide.port], stdout=subprocess.DEVNULL
                )
                self.addCleanup(loading.wait)
                self.addCleanup(loading.kill)  # It would retry for ever after a failure.
                scrapes += more

            def await_refusal():
                # Requests that end free some memory, so a single write may succeed between two refusals.
                while not refuses():
                    # About 15 million samples fit; how many exactly depends on the allocator.
                    if loading.poll() is not None:
                        self.assertEqual(loading.returncode, 0)
                        self.assertLess(series * scrapes, 30_000_000, "all fitted into memory")
                        send(40)
                    time.sleep(0.05)

            with Refusing(tide.data_dir + "/blocks"):
                send(300)
                await_refusal()
                with open("/proc/%d/status" % tide.process.pid) as status:
                    mib = {
                        line.split(":")[0]: int(line.split()[1]) // 1024
                        for line in status
                        if line.startswith(("VmHWM", "RssFile"))
                    }
                peak = mib["VmHWM"] - mib["RssFile"]  # The limit does not count the program's own pages.
                found = count()
                self.assertGreater(found, 0)
                for _ in range(20):
                    self.assertGreaterEqual(count(), found)
                    time.sleep(0.1)
                await_refusal()
            healed = time.monotonic()
            while refuses():
                self.assertLess(time.monotonic() - healed, 120, tide.log_tail())
                time.sleep(0.05)
            print(
                "%d samples fitted, peak %d MiB; writes went on %.1f s after the store did"
                % (found, peak, time.monotonic() - healed)
            )
            self.assertLess(peak, 1.5 * 64)
            self.assertEqual(loading.wait(timeout=300), 0)
            self.assertEqual(count(), series * scrapes)


if __name__ == "__main__":
    unittest.main()
