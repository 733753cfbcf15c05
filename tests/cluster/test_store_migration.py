"""The store of blocks is changed while the cluster runs: from a directory to the disks of the ingesters, then to
another directory. An ingester that leads shards is killed while blocks are being copied. Queries must always return
every acknowledged sample once, also after the old store is gone."""
import os
import shutil
import tempfile
import unittest

import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from moving import AT, TIMES, collect_garbage, compacting, hours_pass
from seed import kernel_time
from steps import Load, Watcher
from tidemark import v1_series
from tiers import names
from waiting import answered, eventually, wait_until

LEFTOVERS = "tide_ingester_store_migration_leftover_blocks"


def age(path):
    try:
        return kernel_time() - os.stat(path).st_mtime
    except FileNotFoundError:
        return 0


class StoreChange(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix="tidemark-stores-")
        self.addCleanup(shutil.rmtree, self.dir, True)

    def folder(self, name):
        return os.path.join(self.dir, name)

    def change(self, cluster, setting, code=0):
        found, text = cluster.cli("set", setting, check=False)
        self.assertEqual(found, code, text)
        return text

    def until_cleared(self, cluster, store):
        """Waits until the ingesters have removed the blocks that were on their disks before the last change, except for
        those that they report. Killed and aborted jobs have left these."""

        def check(node):
            folder = node.data_dir + "/blocks"
            old = {name for name in names(folder) if age(folder + "/" + name) > 3600}
            self.assertEqual(old & names(store), set())
            self.assertLessEqual(len(old), node.metrics()[LEFTOVERS])

        for node in cluster.ingesters:
            eventually(lambda: check(node))

    def test_the_disks_keep_only_the_blocks_that_nothing_explains(self):
        settings = dict(ingesters=0, distributors=0, queriers=0, all_roles=1, shards=1, replication=1)
        with Cluster(more=ONLY_LOAD_OF_TEST + tiers.SETTINGS, **settings) as cluster:
            (node,) = cluster.nodes.values()
            folder = node.data_dir + "/blocks"
            for tenant in "ab":
                tiers.write(node, tiers.OLD_MS, tenant)
            tiers.flush(node)
            stray = "a/0/1-2-0-0123456789abcdef.block"
            shutil.copy(folder + "/" + min(names(folder)), folder + "/" + stray)
            os.utime(folder + "/" + stray, (1000, 1000))

            # The blocks of one tenant are deleted while the migration cannot copy any.
            os.makedirs(node.data_dir + "/archive/shard-copy.tmp")
            self.change(cluster, "blocks.store=" + self.folder("new"))
            node.wait_for_log("failed to migrate a block")
            tiers.admin(node, "tsdb/delete_series?match[]=m", "b")
            tiers.admin(node, "compact?wait=true", "b")
            wait_until(lambda: collect_garbage(node) or "reason=erased" in node.whole_log())
            os.rmdir(node.data_dir + "/archive/shard-copy.tmp")
            cluster.queriers[0].await_idle()
            eventually(lambda: self.assertEqual((names(folder), node.metrics()[LEFTOVERS]), ({stray}, 1)))
            node.wait_for_log("first=blocks/" + stray)
            self.assertEqual(tiers.counts(node), tiers.ALL)

    def test_every_sample_once_while_the_store_changes(self):
        first, last = self.folder("first"), self.folder("last")
        cluster = Cluster(ingesters=3, distributors=1, queriers=1, shards=4, more="blocks: {store: %s}\n" % first)
        with cluster:
            # No compaction replaces the block of this tenant, so a migration cannot end without copying it.
            idle = v1_series({"__name__": "m"}, [(tiers.NOW_MS, 1.0)])
            self.assertEqual(answered(lambda: cluster.distributors[0].write(idle, tenant="idle")).status, 204)
            querier, load = cluster.queriers[0], Load(
                cluster, writers=3, series=40, samples_per_second=6000, times=TIMES
            )
            watcher, compacts = Watcher(lambda: [querier], load.writers, AT), compacting(querier)
            with load:
                load.wait_for_progress()
                watcher.start()
                compacts.start()
                wait_until(lambda: compacts.done >= 3, lambda: compacts.wrong)
                # Another Tidemark's store is refused before anything changes.
                os.makedirs(self.folder("foreign/store"))
                open(self.folder("foreign/store/identity-00000000000000ab-00000000000000cd"), "w").close()
                self.assertIn(
                    "another Tidemark", self.change(cluster, "blocks.store=" + self.folder("foreign"), code=1)
                )
                self.assertNotIn("storeMigration", cluster.status())

                # Copying fails while these directories are in the way.
                for node in cluster.ingesters:
                    os.makedirs(node.data_dir + "/archive/shard-copy.tmp")
                self.change(cluster, "blocks.store=cluster")
                self.assertIn("wait", self.change(cluster, "blocks.store=" + last, code=1))
                eventually(
                    lambda: self.assertIn("are being copied from " + first, cluster.cli("status", check=False)[1])
                )
                for node in cluster.ingesters:
                    os.rmdir(node.data_dir + "/archive/shard-copy.tmp")
                # Going back is possible at any time.
                self.change(cluster, "blocks.store=" + first)
                load.wait_for_progress()
                self.change(cluster, "blocks.store=cluster")
                leader = cluster.by_number(wait_until(lambda: max(cluster.leaders().values())))
                leader.kill()
                leader.launch()
                cluster.wait_status(lambda status: "storeMigration" not in status)
                shutil.rmtree(first)
                load.wait_for_progress()

                compacts.stop()
                for node in cluster.ingesters:
                    hours_pass(node.data_dir + "/blocks")
                self.change(cluster, "blocks.store=" + last)
                cluster.wait_status(lambda status: "storeMigration" not in status)
                self.until_cleared(cluster, last)
                load.wait_for_progress()
                watcher.stop()
            self.assertEqual(watcher.unanswered, {})
            print("%d samples are there, each once" % load.check(querier))
            self.assertFalse(os.path.exists(first))


if __name__ == "__main__":
    unittest.main()
