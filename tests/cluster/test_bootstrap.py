"""A new cluster is created only once, even if its ingesters crash. The test kills ingesters at random times and starts
them again. Afterwards all must have the same cluster id and their own numbers, and the cluster must accept writes.
BEGIN_ROUNDS sets the number of clusters, and TEST_SEED the first seed."""
import os
import random
import shutil
import time
import unittest

from cluster import Cluster
from gray_failures import alarm
from long_mode import amount
from seed import SEED
from tidemark import Tidemark
from waiting import TIMEOUT_S, wait_until

ROUNDS = amount("BEGIN_ROUNDS", short=3, long=20)


def identity(node):
    with open(os.path.join(node.data_dir, "cluster.identity")) as f:
        return dict(line.split(" ", 1) for line in f.read().splitlines())


class Begin(unittest.TestCase):
    def test_kills_while_it_begins(self):
        ids = set()
        for seed in range(SEED, SEED + ROUNDS):
            draw = random.Random(seed)
            killed = []

            class Troubled(Cluster):
                def start(self, timeout=TIMEOUT_S):
                    for node in self.nodes.values():
                        node.launch()
                    # The critical phase takes a few tenths of a second.
                    for _ in range(5):
                        time.sleep(draw.uniform(0, 0.35))
                        node = draw.choice(self.ingesters)
                        node.kill()
                        killed.append(node.name)
                        time.sleep(draw.choice([0, 0, 0.2]))
                        node.launch()
                    return self.wait_ready(timeout)

            with self.subTest(seed=seed), Troubled(ingesters=3, distributors=0, queriers=0, shards=4) as cluster:
                settled = cluster.wait_settled()
                identities = [identity(node) for node in cluster.ingesters]
                self.assertEqual({i["cluster"] for i in identities}, {settled["clusterId"]}, identities)
                self.assertEqual(sorted(i["node"] for i in identities), ["1", "2", "3"])
                self.assertEqual([n["state"] for n in settled["nodes"]], ["active"] * 3)
                ids.add(settled["clusterId"])
                print("seed %d: killed %s" % (seed, " ".join(killed)), flush=True)
        self.assertEqual(len(ids), ROUNDS)


class EmptySeed(unittest.TestCase):
    def test_the_only_seed_joins_its_cluster_again(self):
        cluster = Cluster(ingesters=1, distributors=0, queriers=0, shards=1)
        (seed,) = cluster.ingesters
        others = [cluster.add(name, "ingester") for name in ("i2", "i3")]
        with cluster:
            before = cluster.wait_settled()["clusterId"]
            seed.stop()
            shutil.rmtree(seed.data_dir)
            wait_until(lambda: cluster.cli("decommission", "1", "--force", check=False)[0] == 0)
            for node in others:
                node.suspend()
            seed.launch()
            # This is logged every five seconds, which is longer than it would listen for the others.
            wait_until(
                lambda: seed.whole_log().split("part of the cluster")[-1].count("does not create a cluster") >= 2
            )
            for node in others:
                node.resume()
            seed.wait_for("/-/ready")
            self.assertEqual((identity(seed)["cluster"], identity(seed)["node"]), (before, "4"))

    def test_both_sides_notice_a_second_cluster(self):
        with Cluster(ingesters=1, distributors=0, queriers=0, shards=1, replication=1) as cluster:
            (seed,) = cluster.ingesters
            other = cluster.add("i2", "ingester").start()
            other.kill()
            seed.kill()
            shutil.rmtree(seed.data_dir)
            seed.launch().wait_for("/-/ready")
            other.launch()
            wait_until(lambda: f"node 1: refused calls (from {other.rpc})" in alarm(seed, "cluster_id_mismatch"))
            other.wait_for_log(f"node 1: other_cluster (from {other.rpc})")

    def test_it_waits_if_it_may_not_bootstrap(self):
        cluster = Cluster(ingesters=1, distributors=0, queriers=0, replication=1, more="  bootstrap: false")
        self.addCleanup(cluster.close)
        seed = cluster.ingesters[0].launch()
        wait_until(lambda: "cluster.bootstrap is false" in seed.whole_log())
        self.assertNotIn("cluster.identity", os.listdir(seed.data_dir))


class UsedDirectory(unittest.TestCase):
    def test_that_of_a_standalone_process_is_refused_before_joining(self):
        """The Debian package starts such a process. An ingester that had joined would keep its address from the next
        attempt."""
        with Cluster(ingesters=1, distributors=0, queriers=0, shards=1, replication=1) as cluster:
            node = cluster.add("i2", "ingester")
            with Tidemark(data_dir=node.data_dir) as standalone:
                self.assertEqual(standalone.stop(), 0)
            self.assertEqual(node.launch().process.wait(TIMEOUT_S), 1)
            self.assertIn("belongs to a standalone process", node.whole_log())
            self.assertNotIn("cluster.identity", os.listdir(node.data_dir))
            shutil.rmtree(node.data_dir)
            node.launch().wait_for("/-/ready")


class LostMap(unittest.TestCase):
    """An ingester whose file cluster.map is damaged or missing gets the map from another one, or exits and names the
    file."""

    def assert_exits(self, node, reason):
        self.assertEqual(node.launch().process.wait(120), 1)
        self.assertRegex(node.whole_log().splitlines()[-1], r"cluster\.map.*%s.*copy this file" % reason)

    def test_the_only_ingester_starts_with_the_file_of_a_querier(self):
        with Cluster(ingesters=1, distributors=0, queriers=1, shards=1, replication=1) as cluster:
            node, querier = cluster.ingesters[0], cluster.queriers[0]
            path = node.data_dir + "/cluster.map"
            node.kill()
            os.truncate(path, 40)
            self.assert_exits(node, "checksum")
            os.remove(path)
            self.assert_exits(node, "No such file")
            shutil.copy(querier.data_dir + "/cluster.map", path)
            node.launch().wait_for("/-/ready")

    def test_another_seed_sends_the_map_if_it_runs(self):
        with Cluster(ingesters=2, distributors=0, queriers=0, shards=1, replication=1) as cluster:
            node, other = cluster.ingesters
            node.kill()
            other.kill()
            os.truncate(node.data_dir + "/cluster.map", 40)
            self.assert_exits(node, "checksum")
            other.start()
            node.launch().wait_for("/-/ready")


if __name__ == "__main__":
    unittest.main()
