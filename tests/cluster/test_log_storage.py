"""Log lines in a cluster that keeps its blocks on its own disks: crashes, flushes, deletion and backups, and a node
that replaces another."""
import glob
import os
import unittest

from cluster import Cluster
from log_lifecycle import Lifecycle, block_status, entries, send, stored
from tidemark import Tidemark
from waiting import wait_until


def head_lines(node):
    return node.metrics()["tide_logs_head_lines"]


def log_bytes(node):
    return sum(map(os.path.getsize, glob.glob(node.data_dir + "/blocks/*/*/*.1.block")))


class Replicated(Lifecycle, unittest.TestCase):
    def test_lifecycle_and_moves(self):
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=2) as cluster, Tidemark() as other:
            first, second, third = cluster.nodes.values()

            def crash():
                for node in cluster.nodes.values():
                    node.kill()
                cluster.start()

            self.check_lifecycle(first, crash, other)

            # After a restart the Raft logs are cut, so the new node gets the heads from checkpoints, and the blocks by
            # repair.
            send(first, {"g": entries(0, 5), "h": entries(0, 5)})
            expected, listed = stored(first), block_status(first)["logBytes"]
            for node in (first, second):
                self.assertEqual(node.stop(), 0)
                node.launch().wait_for("/-/ready")
            new = cluster.add("a4", "all").launch().wait_for("/-/ready")
            cluster.cli("drain", str(cluster.number_of(third)))
            # A push that was repeated after an election may be in the heads twice.
            wait_until(lambda: head_lines(new) == head_lines(first) >= 10, cluster.status)
            wait_until(lambda: log_bytes(new) >= listed, lambda: (log_bytes(new), listed))
            cluster.wait_settled()
            cluster.compare_digests()
            self.assertEqual(stored(new), expected)


if __name__ == "__main__":
    unittest.main()
