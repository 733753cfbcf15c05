"""The last writer takes its store back after `tidemark store repair`: docs/how-to/lost-blocks.md."""
import pathlib
import re
import shutil
import tempfile
import unittest

import history
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from history import node_store_command
from tidemark import Tidemark
from tiers import ALL, COUNT, NOW_MS, OLD_MS, counts, flush, names, write
from waiting import eventually, wait_until

UNFLUSHED_MS = NOW_MS + 5000


def lose_last_manifests(store):
    for shard in pathlib.Path(store, "store/manifests").iterdir():
        max(shard.iterdir()).unlink()


def damage_old_logs(store):
    """Spares those of shard 1, which is never split."""
    for name in names(store):
        if name.endswith(".1.block") and "%d-" % OLD_MS in name and not name.startswith("a/1/"):
            path = pathlib.Path(store, name)
            path.write_bytes(bytes(path.stat().st_size))


class RepairedStore(unittest.TestCase):
    def setUp(self):
        self.store = self.enterContext(tempfile.TemporaryDirectory())
        self.store_config = "blocks: {store: '%s'}\n" % self.store

    def cluster(self, config, count=3):
        more = ONLY_LOAD_OF_TEST + config
        options = dict(ingesters=0, all_roles=count, distributors=0, queriers=0, shards=2, replication=count)
        return Cluster(more=more, **options)

    def repair(self, node):
        code, said = node_store_command(node, "repair", "--apply")
        self.assertEqual(code, 0, said)
        return int(re.search(r"blocks.take_over=(\d+)", said)[1])

    def check(self, node):
        """It has all but some old lines, and is the writer of stores without a fault."""
        eventually(lambda: flush(node))
        node.await_idle()
        lines = counts(node)[1]
        self.assertIn(lines, range(1, COUNT))
        history.check(node, ((COUNT - 1, lines, COUNT), ALL))
        self.assertEqual(counts(node, UNFLUSHED_MS), ALL)
        tiers.purge(node)
        code, said = node_store_command(node, "check")
        self.assertEqual(code, 0, said)
        self.assertEqual(counts(node), (COUNT - 1, lines, COUNT))

    def take_back_cluster(self, cluster):
        self.enterContext(cluster)
        node = cluster.queriers[0]
        history.fill(node)
        node.await_idle()
        wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
        node.await_idle()
        write(node, UNFLUSHED_MS)
        for each in cluster.nodes.values():
            each.kill()
        lose_last_manifests(self.store)
        damage_old_logs(self.store)
        epoch = self.repair(node)
        cluster.start_fenced().cli("set", "blocks.take_over=%d" % epoch)
        self.check(node)
        cluster.compare_digests()

    def test_a_cluster(self):
        self.take_back_cluster(self.cluster(tiers.SETTINGS + self.store_config))

    def test_a_cluster_with_tiering(self):
        self.take_back_cluster(self.cluster(tiers.config(self.store)))

    def test_a_cluster_whose_split_is_lost_with_the_manifests(self):
        cluster = self.enterContext(self.cluster(tiers.SETTINGS + self.store_config, count=1))
        (node,), manifests = cluster.nodes.values(), pathlib.Path(self.store, "store/manifests")
        write(node, OLD_MS)
        flush(node)
        write(node, NOW_MS)
        node.await_idle()  # A split cuts where the leader's last report says.
        before = set(manifests.glob("*/*"))
        wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
        flush(node)
        node.kill()
        for path in set(manifests.glob("*/*")) - before:
            path.unlink()
        of_child = {name for name in names(self.store) if name.startswith("a/2/")}
        damage_old_logs(self.store)
        epoch = self.repair(node)
        cluster.start_fenced().cli("set", "blocks.take_over=%d" % epoch)
        eventually(lambda: flush(node))
        tiers.purge(node)
        self.assertEqual(counts(node, NOW_MS), ALL)
        self.assertIn(counts(node), [(COUNT, lines, COUNT) for lines in range(1, COUNT)])
        self.assertTrue(of_child)
        self.assertEqual(node_store_command(node, "check")[0], 0, node_store_command(node, "check")[1])

    def test_a_parent_without_manifests_gets_its_half_of_the_blocks_that_its_child_lists(self):
        with self.cluster(tiers.SETTINGS + self.store_config, count=1) as old:
            (node,) = old.nodes.values()
            write(node, OLD_MS)
            flush(node)
            write(node, NOW_MS)
            node.await_idle()  # A split cuts where the leader's last report says.
            wait_until(lambda: old.cli("split", "0", "--wait", check=False)[0] == 0)
            node.await_idle()
            node.kill()
        shutil.rmtree(pathlib.Path(self.store, "store/manifests/0"))
        new = self.cluster(tiers.SETTINGS + self.store_config, count=1)
        (node,) = new.nodes.values()
        node.args += history.take_over(self.repair(node))
        with new:
            node.await_idle()
            self.assertEqual(counts(node), ALL)

    def test_a_parent_without_its_newest_manifests_gets_its_half_of_the_newest_blocks(self):
        folder = pathlib.Path(self.store, "store/manifests/0")
        with self.cluster(tiers.SETTINGS + self.store_config, 1) as cluster:
            (node,) = cluster.nodes.values()
            node.await_idle()
            before = set(folder.iterdir())
            write(node, OLD_MS)
            flush(node)
            write(node, NOW_MS)
            node.await_idle()
            wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
            node.await_idle()
            node.kill()
            for path in set(folder.iterdir()) - before:
                path.unlink()
            epoch = self.repair(node)
        with Tidemark(config=tiers.SETTINGS + self.store_config, args=history.take_over(epoch)) as node:
            eventually(node.await_idle)
            self.assertEqual(counts(node), ALL)

    def test_a_new_cluster_repairs_and_takes_over_a_store_with_tiering(self):
        with self.cluster(tiers.config(self.store), count=1) as old:
            write(old.queriers[0], OLD_MS)
            flush(old.queriers[0])
            tiers.await_stored(old.queriers[0])
        lose_last_manifests(self.store)
        new = self.cluster(tiers.config(self.store), count=1)
        (node,) = new.nodes.values()
        node.args += history.take_over(self.repair(node))
        with new:
            self.assertEqual(counts(node), ALL)

    def take_back_single(self, config):
        with Tidemark(config="self_scrape: {interval: 0s}\n" + config) as tide:
            history.fill(tide)
            tide.await_idle()
            write(tide, UNFLUSHED_MS)
            tide.kill()
            lose_last_manifests(self.store)
            damage_old_logs(self.store)
            tide.args += history.take_over(self.repair(tide))
            self.check(tide.start().wait_for("/-/ready"))

    def test_a_single_process(self):
        self.take_back_single(tiers.SETTINGS + self.store_config)

    def test_a_single_process_with_tiering(self):
        self.take_back_single(tiers.config(self.store))


if __name__ == "__main__":
    unittest.main()
