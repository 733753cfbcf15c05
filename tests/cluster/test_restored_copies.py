"""Copies the directories of the ingesters one after another during writes, and restores all copies. Their logs
contradict each other. One log of each shard must win; the other replicas must be replaced and their old files kept."""
import os
import shutil
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import TIMEOUT_S, wait_until

AT_MS = 1_700_000_000_000
SERIES = 200


class RestoredCopies(unittest.TestCase):
    def write(self, cluster, steps):
        for step in steps:
            body = b"".join(
                v1_series({"__name__": "x", "s": "%04d" % s}, [(AT_MS + step * 1000, float(s))]) for s in range(SERIES)
            )
            deadline = time.monotonic() + TIMEOUT_S
            while (reply := cluster.nodes["d1"].write(body)).status == 503 and time.monotonic() < deadline:
                time.sleep(0.1)
            self.assertEqual(reply.status, 204, reply)

    def test_one_log_of_each_shard_wins(self):
        with Cluster(distributors=1, queriers=1, shards=4, checkpoint_threshold="64KiB") as cluster:
            cluster.wait_settled()
            ingesters = cluster.ingesters
            for n, node in enumerate(ingesters):
                self.write(cluster, range(n * 20, n * 20 + 20))
                # The others must not wait for the cluster map of the newest copy, which nobody else has.
                for hours in range(100, 120):
                    cluster.cli("set", "format_upgrade_delay=%dh" % (hours + n))
                node.stop()
                shutil.copytree(node.data_dir, node.data_dir + "-copy")
                node.start()
                cluster.wait_settled()
            for node in ingesters:
                node.kill()
                shutil.rmtree(node.data_dir)
                os.rename(node.data_dir + "-copy", node.data_dir)
            for node in ingesters[:2]:
                node.launch()
            self.write(cluster, range(100, 130))
            ingesters[2].start()  # It has the newest copy, and the others have continued without it.
            ingesters[2].wait_for_log("conflicts with its leader's")
            cluster.wait_settled()
            self.assertEqual(cluster.compare_digests(), 12)
            self.assertTrue(
                [name for name in os.listdir(ingesters[2].data_dir + "/aside") if name.startswith("shard-")]
            )
            ingesters[0].kill()
            self.write(cluster, range(200, 202))
            result = cluster.nodes["q1"].query("count_over_time(x[40s])", AT_MS / 1000 + 129)
            self.assertEqual({series["value"][1] for series in result}, {"30"})

    def test_one_copy_that_lacks_its_replicas_gets_new_ones(self):
        """All replicas of an ingester have moved away, and others to it. Then it is restored from a copy from before
        that."""
        with Cluster(ingesters=4, distributors=1, queriers=1, shards=4) as cluster:
            cluster.wait_settled()
            node = cluster.ingesters[3]
            number = cluster.number_of(node)
            self.write(cluster, range(20))
            node.stop()
            shutil.copytree(node.data_dir, node.data_dir + "-copy")
            node.start()
            cluster.cli("drain", str(number), "--wait", "--timeout", "200s", timeout=220)
            cluster.cli("activate", str(number))
            while not self.replicas(cluster, number):
                time.sleep(0.1)
            lost = self.replicas(cluster, number)
            cluster.wait_settled()
            self.write(cluster, range(20, 40))
            node.kill()
            shutil.rmtree(node.data_dir)
            os.rename(node.data_dir + "-copy", node.data_dir)
            node.start()
            wait_until(lambda: not (lost & self.replicas(cluster, number)), "nobody replaces %s" % lost)
            # The cluster is also settled between two moves.
            wait_until(
                lambda: [known["replicas"] for known in cluster.wait_settled()["nodes"]] == [3] * 4, cluster.status
            )
            self.assertEqual(cluster.compare_digests(), 12)
            result = cluster.nodes["q1"].query("count_over_time(x[40s])", AT_MS / 1000 + 39)
            self.assertEqual([series["value"][1] for series in result], ["40"] * SERIES)

    def replicas(self, cluster, number):
        """Returns the voters of shards on a node."""
        return {
            replica["number"]
            for shard in cluster.status()["shards"]
            for replica in shard["replicas"]
            if replica["node"] == number and replica["state"] == "voter"
        }


if __name__ == "__main__":
    unittest.main()
