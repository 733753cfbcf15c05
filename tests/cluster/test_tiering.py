"""Tiering in a cluster: docs/how-to/tiering.md."""
import tempfile
import unittest

import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tiers import ALL, OLD_MS, admin, counts, flush, names, write
from waiting import eventually, wait_until

TENANTS = "abc"  # A split cuts one, and moves one whole.


class Tiering(unittest.TestCase):
    def check(self):
        for tenant in TENANTS:
            eventually(lambda: self.assertEqual(counts(self.node, tenant=tenant), ALL))

    def on_disks(self):
        return set().union(*(names(node.data_dir + "/blocks") for node in self.cluster.nodes.values()))

    def test_the_blocks_migrate_without_a_command_and_need_no_compactor(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        self.cluster = cluster = self.enterContext(Cluster(3, 1, 1, more=ONLY_LOAD_OF_TEST + tiers.SETTINGS))
        self.node, writer = cluster.queriers[0], cluster.distributors[0]
        cluster.wait_settled()
        for tenant in TENANTS:
            write(writer, OLD_MS, tenant)
        self.node.await_idle()  # A split cuts where the leader's last report says.
        flush(self.node)
        wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
        cluster.cli("set", "tiering.store=" + store)
        cluster.ingesters[0].kill()
        cluster.ingesters[0].start()
        self.check()
        wait_until(lambda: not self.on_disks())
        self.check()

        write(writer, OLD_MS + 5000)
        flush(self.node)
        before = self.node.block_stats("a")["blocks"]
        admin(self.node, "compact?wait=true")
        self.assertLess(self.node.block_stats("a")["blocks"], before)

        code, said = cluster.cli("set", "tiering.store=", check=False)[:2]
        self.assertNotEqual(code, 0, said)
        cluster.cli("set", "tiering.store=", "blocks.store=cluster")
        self.node.await_idle()
        self.assertTrue(self.on_disks())
        self.check()
        cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
