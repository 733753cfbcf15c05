"""A cluster keeps its blocks on the disks of its ingesters. Samples of any age move into blocks every few seconds,
blocks are merged and samples are deleted, while disks are lost, damaged and full, replicas move, processes crash and
hang, and the network fails. Queries must always return every acknowledged sample once. At the end the disks must be
equal, and one alone must have every sample.

OWN_DISKS_SECONDS and TEST_SEED set the duration and the seed. Network faults and a full disk need root
permissions."""
import random
import shutil
import time
import unittest

import copies
import faults
from clocks import DAY
from cluster import ONLY_LOAD_OF_TEST, Cluster, mounts_allowed, namespaces_allowed
from long_mode import amount
from moving import AT, TIMES, collect_garbage, compacting, deleting, until_answered
from seed import SEED
from steps import Load, Watcher
from tiers import names
from waiting import TIMEOUT_S, wait_until

SECONDS = amount("OWN_DISKS_SECONDS", short=15, long=300)
SHARDS = 4
DISK_MIB = 256
# The most blocks of a shard after all merges: some block ranges, and one with samples across their borders.
BLOCKS_MAX = 6


class Faults(unittest.TestCase):
    def setUp(self):
        self.rng = random.Random(SEED)
        self.network, self.disk = namespaces_allowed(), mounts_allowed()
        self.cluster = Cluster(
            ingesters=4,
            distributors=1,
            queriers=1,
            shards=SHARDS,
            checkpoint_threshold="256KiB",
            network=self.network,
            disk_mib=DISK_MIB if self.disk else None,
            clocks=True,
            more=ONLY_LOAD_OF_TEST,
        )
        self.addCleanup(self.cluster.close)

    # ---- Faults of disks. Each one ends when all blocks have all their copies again. ----

    def lose_blocks(self):
        """An ingester finds no block when it starts again."""
        node = self.rng.choice(self.cluster.ingesters)
        node.kill()
        shutil.rmtree(copies.folder(node), ignore_errors=True)  # Its first block creates it.
        faults.wait_ready(self.cluster, node.launch())

    def lose_disk(self):
        """An ingester starts with an empty disk, and is therefore a new one."""
        node = self.rng.choice(self.cluster.ingesters)
        number = self.cluster.number_of(node)
        node.kill()
        copies.empty(node.data_dir)
        # It counts as alive for some seconds.
        wait_until(lambda: self.cluster.cli("decommission", str(number), "--force", check=False)[0] == 0)
        faults.wait_ready(self.cluster, node.launch())

    def flip_bits(self):
        """Each block is checked once a week, and a week passes on the ingester with the damage. A new cluster map makes
        it look at the time."""
        node = self.rng.choice(self.cluster.ingesters)
        damaged = copies.flip_bits(node, self.rng)
        node.clock.move(8 * DAY)
        self.cluster.cli("set", "limits.max_global_exemplars_per_user=%d" % self.rng.randrange(10**5, 10**6))
        copies.wait_mended(self.cluster, node, damaged)
        node.clock.move(0)

    def move(self):
        """All replicas of an ingester move to the others, and it is drained when nobody needs its blocks."""
        number = str(self.cluster.number_of(self.rng.choice(self.cluster.ingesters)))
        self.cluster.cli("drain", number, "--wait", "--timeout", "%ds" % TIMEOUT_S)
        self.cluster.cli("activate", number)

    def shortly(self, fault):
        return lambda: fault(self.cluster, self.rng, seconds=self.rng.uniform(0.5, 4))

    def disk_faults(self):
        return {
            "blocks are lost": self.lose_blocks,
            "a disk is lost": self.lose_disk,
            "bits are flipped": self.flip_bits,
            "replicas move": self.move,
            **{name: self.shortly(fault) for name, fault in faults.DISK_FAULTS.items() if self.disk},
        }

    def other_faults(self):
        return {
            "kill a leader": self.shortly(faults.kill_leader),
            "suspend an ingester": self.shortly(faults.suspend_ingester),
            "restart all": self.shortly(faults.restart_all),
            **{name: self.shortly(fault) for name, fault in faults.NETWORK_FAULTS.items() if self.network},
        }

    def cause_faults(self, goes_on):
        """Causes all faults of disks in random order, then all others, and so on. Returns their names."""
        waiting, happened = [], []
        while goes_on():
            if not waiting:
                waiting = [
                    fault
                    for some in (self.other_faults(), self.disk_faults())
                    for fault in self.rng.sample(sorted(some.items()), len(some))
                ]
            name, fault = waiting.pop()
            happened.append(name)
            print("  seed %d: %s" % (SEED, name), flush=True)
            fault()
            self.cluster.wait_settled()
            # The compactions of this test go on, so the cluster is never idle.
            wait_until(lambda: not copies.missing(self.cluster), lambda: copies.missing(self.cluster))
            collect_garbage(self.cluster.queriers[0])
        return happened

    # ---- The test ----

    def test_every_sample_once_on_every_disk(self):
        cluster, (querier,), (distributor,) = self.cluster, self.cluster.queriers, self.cluster.distributors
        load = Load(cluster, writers=6, series=40, samples_per_second=12000, seed=SEED, times=TIMES)
        watcher = Watcher(lambda: [querier], load.writers, AT, seed=SEED)
        try:
            cluster.start()
            helpers = [compacting(querier), deleting(distributor, querier)]
            with load:
                load.wait_for_progress()
                for thread in (watcher, *helpers):
                    thread.start()
                deadline = time.monotonic() + SECONDS
                happened = self.cause_faults(
                    lambda: time.monotonic() < deadline and not watcher.wrong and not any(h.wrong for h in helpers)
                )
                load.wait_for_progress()
                for thread in (*reversed(helpers), watcher):  # Deletions first: merges begin again after each of them.
                    thread.stop()
            print(
                "seed %d: %d faults, %d answers, %d compactions, %d deletions; the longest answer took %.1f s; not answered: %s"
                % (
                    SEED,
                    len(happened),
                    watcher.asked,
                    helpers[0].done,
                    helpers[1].done,
                    watcher.longest,
                    watcher.unanswered or "none",
                )
            )
            print(load.figures())
            self.assertGreater(helpers[-1].done, 0)
            self.check_each_disk(load)
            self.assertEqual(watcher.unanswered, {})
        except BaseException:
            print("seed %d; not answered: %s" % (SEED, watcher.unanswered))
            cluster.show_logs()
            raise

    def merge_all(self):
        """Moves all samples into blocks, merges them, and waits until replaced blocks are gone."""
        for _ in range(2):  # The second merge removes the blocks that the first one replaced.
            reply = until_answered(
                lambda: self.cluster.queriers[0].request("POST", "/api/v1/admin/compact?wait=true", timeout=300)
            )
            self.assertEqual(reply.status, 204, reply)
        querier = self.cluster.queriers[0]

        def collected():
            collect_garbage(querier, *map(copies.folder, self.cluster.ingesters))
            blocks = querier.get("/api/v1/admin/blocks").json()["data"]
            stored = set().union(*(names(copies.folder(node)) for node in self.cluster.ingesters))
            return len(stored) <= blocks["blocks"]

        wait_until(collected)
        copies.assert_complete(self.cluster)

    def check_each_disk(self, load):
        """Leaves three ingesters, which have a replica of each shard. Then their disks must be equal, and one alone
        must have every sample."""
        cluster, (querier,) = self.cluster, self.cluster.queriers
        cluster.wait_settled()
        querier.await_idle()
        checked = load.check(querier)
        replicas = cluster.compare_digests()
        leaving = self.rng.choice(cluster.ingesters)
        cluster.cli("drain", leaving.rpc, "--wait", "--timeout", "%ds" % TIMEOUT_S)
        cluster.cli("decommission", leaving.rpc, "--wait", "--timeout", "%ds" % TIMEOUT_S)
        self.assertEqual(leaving.stop(), 0, leaving.log_tail())
        cluster.nodes.pop(leaving.name).close()
        self.merge_all()
        first, *others = [copies.digests(node) for node in cluster.ingesters]
        for other in others:
            self.assertEqual(first, other)
        self.assertLessEqual(len(first), SHARDS * BLOCKS_MAX)
        for only in cluster.ingesters if SECONDS >= 300 else [self.rng.choice(cluster.ingesters)]:
            for node in cluster.nodes.values():
                node.kill()
            for node in cluster.ingesters:
                if node is not only:
                    shutil.rmtree(copies.folder(node))
            for node in cluster.nodes.values():
                node.launch()
            cluster.wait_ready()
            self.assertEqual(load.check(querier), checked)
            copies.assert_complete(cluster)
        print(
            "%d samples are there, each once, in %d blocks on each disk; %d replicas were the same"
            % (checked, len(first), replicas)
        )


if __name__ == "__main__":
    unittest.main()
