"""The store of blocks is changed while the cluster runs: from a directory to the disks of the ingesters, then to
another directory. An ingester that leads shards is killed while blocks are being copied. Queries must always return
every acknowledged sample once, also after the old store is gone."""
import glob
import os
import shutil
import tempfile
import time
import unittest

from cluster import Cluster
from moving import AT, TIMES, compacting, hours_pass
from steps import Load, Watcher
from waiting import TIMEOUT_S, eventually, wait_until


def age(path):
    try:
        return time.time() - os.stat(path).st_mtime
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

    def until_copied(self, cluster, timeout=TIMEOUT_S):
        deadline, left = time.monotonic() + timeout, None
        while time.monotonic() < deadline:
            left = cluster.status().get("storeMigration")
            if left is None:
                return
            time.sleep(0.05)
        self.fail("blocks are still being copied: %s" % left)

    def until_cleared(self, cluster, timeout=TIMEOUT_S):
        """Waits until the ingesters have removed the blocks that were on their disks before the last change."""
        deadline, old = time.monotonic() + timeout, None
        while old != [] and time.monotonic() < deadline:
            files = [path for node in cluster.ingesters for path in glob.glob(node.data_dir + "/blocks/*/*/*.block")]
            old = [path for path in files if age(path) > 3600]
            time.sleep(0.05)
        self.assertEqual(old, [])

    def test_every_sample_once_while_the_store_changes(self):
        first, last = self.folder("first"), self.folder("last")
        cluster = Cluster(ingesters=3, distributors=1, queriers=1, shards=4, more="blocks: {store: %s}\n" % first)
        with cluster:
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
                self.until_copied(cluster)
                shutil.rmtree(first)
                load.wait_for_progress()

                compacts.stop()  # Else new blocks would look old, and be removed before they are published.
                for node in cluster.ingesters:
                    hours_pass(node.data_dir + "/blocks")
                self.change(cluster, "blocks.store=" + last)
                self.until_copied(cluster)
                self.until_cleared(cluster)
                load.wait_for_progress()
                watcher.stop()
            self.assertEqual(watcher.unanswered, {})
            print("%d samples are there, each once" % load.check(querier))
            self.assertFalse(os.path.exists(first))


if __name__ == "__main__":
    unittest.main()
