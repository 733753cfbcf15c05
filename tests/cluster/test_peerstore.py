"""A cluster keeps its blocks on the disks of its ingesters, which is the default. Every acknowledged sample is in the
answers, once, while ingesters fail."""
import contextlib
import filecmp
import glob
import os
import re
import shutil
import time
import unittest

from cluster import Cluster
from moving import Refusing
from tidemark import v1_series
from waiting import TIMEOUT_S, answered, wait_until

HOUR_MS = 3600 * 1000
SERIES = 100
# The name of a block selects the replica that is read. With so many blocks, every replica is.
SHARDS = 12


class OwnDisks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(distributors=1, queriers=1, shards=SHARDS)
        try:
            cls.cluster.start()
            cls.cluster.wait_settled()
        except BaseException:
            cls.cluster.show_logs()
            cls.cluster.close()
            raise
        cls.distributor, cls.querier = cls.cluster.distributors[0], cls.cluster.queriers[0]
        cls.now_ms = int(time.time() * 1000)
        cls.written = 0
        cls.ever_listed = set()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def write(self, hours_ago):
        """Writes a sample of each series."""
        body = b"".join(
            v1_series({"__name__": "x", "s": str(s)}, [(self.now_ms - hours_ago * HOUR_MS, float(s))])
            for s in range(SERIES)
        )
        self.assertEqual(answered(lambda: self.distributor.write(body)).status, 204)
        type(self).written += SERIES

    def compact(self):
        """Moves all samples from memory to blocks, and merges the blocks."""
        self.listed(flush="true")
        reply = answered(lambda: self.querier.request("POST", "/api/v1/admin/compact?wait=true"))
        self.assertEqual(reply.status, 204, reply)

    def listed(self, flush="false"):
        """Returns the names of the blocks in the catalogs. The disks may have others for an hour: those that a node has
        uploaded just before it was killed or lost the leadership."""
        reply = answered(lambda: self.querier.request("POST", "/api/v1/admin/backup?flush=" + flush))
        self.assertEqual(reply.status, 200, reply)
        names = {name.decode() for name in re.findall(rb"anonymous/\d+/[-\w]+\.block", reply.body)}
        self.assertGreaterEqual(len(names), SHARDS - 2)  # So few series may miss a shard.
        self.ever_listed.update(names)
        return names

    def expect_all(self, **params):
        reply = self.querier.get(
            "/api/v1/query", query="sum(count_over_time(x[30d]))", time="%.3f" % (self.now_ms / 1000), **params
        )
        self.assertEqual(reply.status, 200, reply)
        self.assertEqual(int(reply.json()["data"]["result"][0]["value"][1]), self.written)

    def blocks(self, node):
        """Returns the names of the blocks on the disk of a node."""
        folder = os.path.join(node.data_dir, "blocks")
        return {os.path.relpath(path, folder) for path in glob.glob(folder + "/*/*/*.block")}

    def test_1_each_replica_has_the_blocks(self):
        for hours_ago in (50, 30, 10):
            self.write(hours_ago)
            self.compact()
            self.expect_all()
        self.assertGreater(len(self.blocks(self.cluster.ingesters[0])), 0)
        # A slow replica does not hold up the others, and copies what it lacks a moment later.
        wait_until(
            lambda: all(self.listed() <= self.blocks(node) for node in self.cluster.ingesters),
            "each replica has all blocks",
        )
        # The leader of each shard has merged its blocks. The replaced ones are removed when no query reads them.
        storage = self.querier.get("/api/v1/admin/blocks").json()["data"]
        self.assertLessEqual(self.querier.block_stats()["blocks"], SHARDS * 2)
        # An election interrupts a check, which is recorded and retried.
        failures = [
            one
            for one in storage["compactor"].pop("failures")
            if not re.search("temporarily unavailable|leader", one["error"])
        ]
        self.assertEqual(
            (storage["compactor"], failures), ({"pendingCompactions": 0, "pendingBytes": 0, "running": []}, [])
        )
        # A settled cluster may have a node that was slow a moment ago.
        wait_until(lambda: self.cluster.wait_settled()["alarms"] == [], self.cluster.alarms)

    def test_2_replaced_blocks_leave_the_disks(self):
        listed = self.listed()
        replaced = self.ever_listed - listed
        self.assertGreater(len(replaced), SHARDS)

        def size(node, names):
            total = 0
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    total += os.path.getsize(os.path.join(node.data_dir, "blocks", name))
            return total

        # Up to 3 % stay for the query timeout.
        bytes_max = self.querier.get("/api/v1/admin/blocks").json()["data"]["bytes"] / 32
        self.assertLess(bytes_max, size(self.cluster.ingesters[0], listed))
        for node in self.cluster.ingesters:
            wait_until(lambda: size(node, replaced) <= bytes_max, "replaced blocks are removed")
        self.expect_all()

    def test_3_an_ingester_fails(self):
        node = self.cluster.ingesters[0]
        node.kill()
        self.expect_all()
        self.write(8)
        self.compact()
        self.expect_all()
        node.launch().wait_for("/-/ready")
        self.expect_all()

    def differing(self, node, other):
        """Returns the listed blocks of which two nodes do not have the same bytes."""
        folders = [os.path.join(n.data_dir, "blocks") for n in (node, other)]
        _, wrong, missing = filecmp.cmpfiles(*folders, self.listed(), shallow=False)
        return wrong + missing

    def test_3_bits_flip(self):
        """Of each block only one copy is good. No query notices, and the damaged copies that were read are repaired."""
        *damaged, good = self.cluster.ingesters
        readers = [self.querier, *self.cluster.ingesters]  # Parts of queries run on ingesters.
        for node in readers:
            node.kill()  # They have no pages in their caches afterwards.
        for node in readers:
            node.launch()
        self.cluster.wait_ready()
        self.querier.await_idle()
        self.assertEqual([self.differing(node, good) for node in damaged], [[], []])
        for node in damaged:
            for name in self.listed():
                with open(os.path.join(node.data_dir, "blocks", name), "r+b") as file:
                    file.seek(20)
                    byte = file.read(1)
                    file.seek(20)
                    file.write(bytes([byte[0] ^ 4]))
        before = sum(len(self.differing(node, good)) for node in damaged)
        self.assertEqual(before, 2 * len(self.listed()))

        def reads_damage():
            """One ingester serves a query, which may be the good one. Without the results cache, queries take turns."""
            self.expect_all(nocache=1)
            return sum(node.metrics()["tide_peerstore_corrupted_reads_total"] for node in readers) > 0

        wait_until(reads_damage, "a query reads a damaged copy")

        def found(node):
            return set(re.findall(r"is corrupted; copying it from another node.* block=(\S+)", node.whole_log()))

        wait_until(
            lambda: any(map(found, damaged))
            and not any(found(node).intersection(self.differing(node, good)) for node in damaged),
            "damage that was found is repaired",
        )

    def test_4_a_disk_is_lost(self):
        node, other = self.cluster.ingesters[0], self.cluster.ingesters[2]
        node.kill()
        shutil.rmtree(os.path.join(node.data_dir, "blocks"))
        node.launch().wait_for("/-/ready")
        self.expect_all()
        self.querier.await_idle()
        self.assertEqual(self.differing(node, other), [])

    def test_5_an_ingester_is_replaced(self):
        old = self.cluster.ingesters[0]
        before = self.listed()
        new = self.cluster.add("i4", "ingester").launch()
        new.wait_for("/-/healthy")
        self.cluster.cli("drain", str(self.cluster.number_of(old)), "--wait", "--timeout", "%ds" % TIMEOUT_S)
        self.assertEqual(self.blocks(old) & before, set())
        old.kill()
        self.assertEqual(self.listed() - self.blocks(new), set())
        self.expect_all()


class Readiness(unittest.TestCase):
    def test_an_ingester_waits_for_the_blocks_that_exist(self):
        with Cluster(ingesters=0, all_roles=3, distributors=0, queriers=0, shards=1) as cluster:
            first, second, node = cluster.ingesters

            def blocks(of):
                return sorted(glob.glob(of.data_dir + "/blocks/t?/*/*.block"))

            def has_alarm():
                return "incomplete_replicas" in cluster.alarms()

            body = v1_series({"__name__": "x"}, [(int(time.time() * 1000) - 50 * HOUR_MS, 1.0)])
            for tenant in ("t1", "t2"):
                self.assertEqual(answered(lambda: first.write(body, tenant=tenant)).status, 204)
            self.assertEqual(answered(lambda: first.request("POST", "/api/v1/admin/backup?flush=true")).status, 200)
            first.await_idle()
            node.stop()
            shutil.rmtree(node.data_dir + "/blocks")
            for other in (first, second):
                shutil.rmtree(other.data_dir + "/blocks/t1")  # This one is lost everywhere.
            with Refusing(node.data_dir + "/blocks"):
                node.launch().wait_for("/-/healthy")
                wait_until(lambda: node.metrics()["tide_ingester_blocks_under_replicated"] >= 2)
                self.assertEqual(node.get("/-/ready").status, 503)
                wait_until(has_alarm)
            node.wait_for("/-/ready")
            self.assertNotEqual(blocks(node), [])
            wait_until(lambda: not has_alarm())


if __name__ == "__main__":
    unittest.main()
