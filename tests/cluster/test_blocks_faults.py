"""Processes of a cluster crash and hang, replicas are moved, and the shared store rejects writes for a while, as
samples move from heads to blocks. Queries must always return every acknowledged sample once. At
the end all replicas must be equal, bit for bit.

BLOCKS_SECONDS and TEST_SEED set the duration and the seed."""
import random
import tempfile
import time
import unittest

from cluster import Cluster
from faults import wait_ready
from long_mode import amount
from moving import AT, TIMES, Refusing, collect_garbage, compacting, deleting, tidy
from seed import SEED
from steps import Load, Watcher
from waiting import TIMEOUT_S

SECONDS = amount("BLOCKS_SECONDS", short=30, long=300)

SHARDS = 4
# The most blocks of a shard after all merges: some block ranges, and one with samples across their borders.
BLOCKS_MAX = 6


class Faults(unittest.TestCase):
    def setUp(self):
        self.rng = random.Random(SEED)
        self.store = tempfile.TemporaryDirectory(prefix="tidemark-store-")
        self.cluster = Cluster(
            ingesters=4,
            distributors=1,
            queriers=1,
            shards=SHARDS,
            checkpoint_threshold="256KiB",
            more="blocks: {store: %s}\n" % self.store.name,
        )
        self.compactor = self.cluster.add("c1", "compactor")

    def tearDown(self):
        self.cluster.close()
        self.store.cleanup()

    # ---- What happens ----

    def leader(self):
        leaders = sorted(set(self.cluster.leaders().values()) - {0})
        return self.cluster.by_number(self.rng.choice(leaders)) if leaders else self.rng.choice(self.cluster.ingesters)

    def kill(self, node):
        node.kill()
        time.sleep(self.rng.uniform(0, 2))
        wait_ready(self.cluster, node.launch())

    def suspend(self, node):
        node.suspend()
        time.sleep(self.rng.uniform(0.5, 6))
        node.resume()
        wait_ready(self.cluster, node)

    def refuse(self, store):
        with Refusing(store):
            time.sleep(self.rng.uniform(1, 8))

    def move(self):
        number = str(self.cluster.number_of(self.rng.choice(self.cluster.ingesters)))
        self.cluster.cli("drain", number, "--wait", "--timeout", "%ds" % TIMEOUT_S)
        self.cluster.cli("activate", number)

    def faults(self):
        return {
            "a leader is killed": lambda: self.kill(self.leader()),
            "a leader is suspended": lambda: self.suspend(self.leader()),
            "the compactor is killed": lambda: self.kill(self.compactor),
            "the compactor is suspended": lambda: self.suspend(self.compactor),
            "the querier is killed": lambda: self.kill(self.cluster.queriers[0]),
            "the store refuses": lambda: self.refuse(self.store.name),
            "replicas move": self.move,
        }

    # ---- The test ----

    def test_every_sample_once_whatever_happens(self):
        cluster, (querier,), (distributor,) = self.cluster, self.cluster.queriers, self.cluster.distributors
        faults, happened = self.faults(), {}
        try:
            cluster.start()
            load = Load(cluster, writers=6, series=40, samples_per_second=12000, seed=SEED, times=TIMES)
            watcher = Watcher(lambda: [querier], load.writers, AT, seed=SEED)
            # Two at once, because operators may not know of each other.
            helpers = [
                compacting(querier),
                compacting(querier),
                deleting(distributor, querier),
            ]
            with load:
                load.wait_for_progress()
                for thread in (watcher, *helpers):
                    thread.start()
                deadline = time.monotonic() + SECONDS
                while time.monotonic() < deadline and not watcher.wrong and not any(h.wrong for h in helpers):
                    name = self.rng.choice(sorted(faults))
                    happened[name] = happened.get(name, 0) + 1
                    faults[name]()
                    collect_garbage(querier)
                    time.sleep(self.rng.uniform(0, 1.5))
                load.wait_for_progress()
                for thread in (*reversed(helpers), watcher):  # Deletions first: merges begin again after each of them.
                    thread.stop()
            print("seed %d: %s" % (SEED, happened))
            print(
                "%d answers, %d compactions, %d deletions; the longest answer took %.1f s; not answered: %s"
                % (
                    watcher.asked,
                    helpers[0].done + helpers[1].done,
                    helpers[2].done,
                    watcher.longest,
                    watcher.unanswered or "none",
                )
            )
            print(load.figures())
            self.assertGreater(helpers[-1].done, 0)
            cluster.wait_settled()
            checked = load.check(querier)
            replicas = cluster.compare_digests()
            blocks = tidy(querier, self.store.name, SHARDS * BLOCKS_MAX)
            self.assertEqual(load.check(querier), checked)
            print(
                "%d samples are there, each once, in %d blocks; %d replicas are the same" % (checked, blocks, replicas)
            )
            self.assertEqual(watcher.unanswered, {})
        except BaseException:
            print("seed %d: %s" % (SEED, happened))
            cluster.show_logs()
            raise


if __name__ == "__main__":
    unittest.main()
