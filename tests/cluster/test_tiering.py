"""Tiered storage in a cluster, with splits before and after blocks have moved, and with a migration."""
import os
import tempfile
import unittest

import backups
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from moving import collect_garbage, hours_pass
from tiers import ALL, OLD_MS, admin, await_cold, counts, flush, names, write
from waiting import eventually, wait_until

TENANTS = "abc"  # A split cuts one, and moves one whole.


class Tiering(unittest.TestCase):
    def check(self):
        for tenant in TENANTS:
            eventually(lambda: self.assertEqual(counts(self.node, tenant=tenant), ALL))

    def unreferenced(self):
        return sum(node.metrics().get("tide_ingester_blocks_unreferenced", 0) for node in self.cluster.nodes.values())

    def split(self, shard):
        wait_until(lambda: self.cluster.cli("split", str(shard), "--wait", check=False)[0] == 0)
        self.node.await_idle()

    def sweep_until(self, condition):
        """Asks for sweeps. A block that shards share may need one in each of them, in some order."""

        def sweep():
            collect_garbage(self.node)
            self.node.await_idle()
            return condition()

        wait_until(sweep)

    def await_each_block_once(self, cold):
        admin(self.node, "compact?wait=true")
        count = sum(await_cold(self.node, tenant) for tenant in TENANTS)
        disks = [node.data_dir + "/blocks" for node in self.cluster.nodes.values()]
        self.sweep_until(lambda: len(names(cold)) == count and not any(map(names, disks)))

    def test_blocks_are_kept_once_and_as_long_as_a_shard_needs_them(self):
        cold, hot, backup = (self.enterContext(tempfile.TemporaryDirectory()) for _ in range(3))
        self.cluster = cluster = self.enterContext(Cluster(0, 0, 0, 3, more=ONLY_LOAD_OF_TEST + tiers.SETTINGS))
        self.node, other, _ = cluster.nodes.values()
        cluster.wait_settled()
        for tenant in TENANTS:
            write(self.node, OLD_MS, tenant)
        self.node.await_idle()  # A split cuts where the leader's last report says.
        flush(self.node)
        self.split(0)
        cluster.cli("set", "tiering.store=" + cold, "tiering.interval=50ms")
        self.await_each_block_once(cold)
        self.assertTrue([name for name in names(cold) if "@" in name], "no link has moved")
        self.check()

        before = names(cold)
        for shard in 0, 1:
            self.split(shard)
        for n in range(2):  # When the second sweep has counted, the first is complete.
            stray = "%s/a/0/cold-0000000000000000-%d.block" % (cold, n)
            os.makedirs(os.path.dirname(stray), exist_ok=True)
            open(stray, "w").close()
            hours_pass(cold)
            self.sweep_until(lambda: self.unreferenced() == 1)
            wait_until(lambda: collect_garbage(self.node, cold) or not os.path.exists(stray))
            self.sweep_until(lambda: self.unreferenced() == 0)
        self.assertEqual(names(cold), before)
        backups.run("backup", self.node, backup)
        self.assertEqual(len(names(backup)), len(before))
        other.kill()
        other.start()
        cluster.wait_settled()
        self.check()
        self.await_each_block_once(cold)

        cluster.cli("set", "blocks.store=" + hot)
        self.node.await_idle()
        self.assertEqual(names(hot), set())
        self.check()
        cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
