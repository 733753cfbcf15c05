"""A single process becomes a cluster in place, and keeps serving its data. A directory that cannot become one is
refused, and unchanged."""
import filecmp
import glob
import os
import shutil
import tempfile
import time
import unittest

import golden
from cluster import Cluster
from proto import fields
from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S, answered, wait_until

HOUR_MS = 3600 * 1000
NOW_MS = int(time.time()) * 1000
SERIES = 100
SHARDS = 3


def write(node, at_ms, name="x"):
    body = b"".join(v1_series({"__name__": name, "s": str(s)}, [(at_ms, float(s))]) for s in range(SERIES))
    reply = answered(lambda: node.write(body))
    assert reply.status == 204, reply


def samples(node):
    reply = answered(lambda: node.get("/api/v1/query", query="x[30d]", time=NOW_MS / 1000))
    assert reply.status == 200, reply
    return reply.body


def blocks(node):
    return sorted(glob.glob("anonymous/*/*.block", root_dir=node.data_dir + "/blocks"))


def saved_format_level(node):
    """See docs/format/cluster-map.md."""
    with open(node.data_dir + "/cluster.map", "rb") as file:
        return fields(file.read()[:-4])[12][0]


def fill(data_dir, config=""):
    """Leaves samples in blocks, in checkpoints and in the log alone. Returns the response to a query of all of them."""
    with Tidemark(data_dir=data_dir, config="shards: %d\n%s" % (SHARDS, config)) as alone:
        write(alone, NOW_MS - 48 * HOUR_MS)
        assert alone.request("POST", "/api/v1/admin/backup?flush=true").status == 200
        write(alone, NOW_MS - 2000)
        assert alone.stop() == 0
        write(alone.start(), NOW_MS - 1000)
        expected = samples(alone)
        alone.kill()
    return expected


class Conversion(unittest.TestCase):
    def cluster(self, nodes):
        cluster = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=nodes, shards=SHARDS)
        self.addCleanup(cluster.close)
        return cluster

    def assert_refused(self, node, reason):
        before = sorted(os.listdir(node.data_dir))
        self.assertEqual(node.launch().process.wait(TIMEOUT_S), 1)
        self.assertRegex(node.whole_log().splitlines()[-1], "belongs to a standalone process.*" + reason)
        self.assertEqual(sorted(os.listdir(node.data_dir)), before)

    def test_the_others_get_all_data(self):
        cluster = self.cluster(3)
        # The first seed is empty, and would bootstrap a cluster of its own if the others were.
        *empty, old = sorted(cluster.ingesters, key=lambda node: node.rpc)
        expected = fill(old.data_dir)
        old_blocks = blocks(old)
        self.assertEqual(len(old_blocks), SHARDS)
        with cluster:
            written = 0
            deadline = time.monotonic() + TIMEOUT_S
            while True:
                status = cluster.status()
                written += 1
                write(old, NOW_MS + written, "y")
                self.assertEqual(samples(cluster.ingesters[written % 3]), expected)
                if status["stable"] and all(len(shard["replicas"]) == 3 for shard in status["shards"]):
                    break
                self.assertLess(time.monotonic(), deadline, status)
                time.sleep(0.1)
            self.assertEqual(cluster.compare_digests(), 3 * SHARDS)
            old.await_idle()
            for node in empty:
                self.assertEqual(blocks(node), old_blocks)
                same, _, _ = filecmp.cmpfiles(
                    old.data_dir + "/blocks", node.data_dir + "/blocks", old_blocks, shallow=False
                )
                self.assertEqual(same, old_blocks)

            old.kill()
            self.assertEqual(samples(empty[0]), expected)
            write(empty[0], NOW_MS + written + 1, "y")
            old.launch().wait_for("/-/ready")
            self.assertEqual(
                old.query("sum(count_over_time(y[1h]))", NOW_MS / 1000 + 60)[0]["value"][1], str(SERIES * (written + 1))
            )
            self.assertEqual(answered(lambda: old.request("POST", "/api/v1/admin/backup?flush=true")).status, 200)
            self.assertEqual(samples(old), expected)

    def test_a_cluster_of_level_6_opens_no_shard_before_level_9(self):
        cluster, folder = golden.cluster_of("0.1.0", self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(cluster.close)
        for node in cluster.ingesters:
            node.launch()
        # The order of the log lines proves nothing: the control leader logs the upgrade only after it has taken effect.
        cluster.ingesters[0].wait_for_log("opened a replica")
        self.assertEqual(saved_format_level(cluster.ingesters[0]), 9)
        cluster.wait_ready()
        for node in cluster.ingesters:
            node.wait_for_log("cannot write the format level of the cluster")
        wait_until(lambda: any("upgraded the format level" in node.whole_log() for node in cluster.ingesters))
        self.assertEqual(cluster.status()["format"]["level"], 9)
        golden.compare_responses(self, cluster.ingesters[1], folder, "cluster")

    def test_it_goes_on_after_a_crash(self):
        node = self.cluster(1).ingesters[0]
        expected = fill(node.data_dir)
        os.mkdir(node.data_dir + "/store.tmp")  # The last step fails, after the identity was saved and the log adopted.
        self.assertEqual(node.launch().process.wait(TIMEOUT_S), 1)
        self.assertIn("cluster.identity", os.listdir(node.data_dir))
        os.rmdir(node.data_dir + "/store.tmp")
        alone = Tidemark(data_dir=node.data_dir, config="shards: %d" % SHARDS)
        self.addCleanup(alone.close)
        self.assertEqual(alone.launch().process.wait(TIMEOUT_S), 1)
        self.assertIn("has begun to become a cluster", alone.whole_log())
        self.assertEqual(samples(node.launch().wait_for("/-/ready")), expected)

    def test_it_is_refused_if_a_seed_has_a_cluster(self):
        cluster = self.cluster(2).start()
        member, node = cluster.ingesters
        node.kill()
        shutil.rmtree(node.data_dir)
        expected = fill(node.data_dir)
        self.assert_refused(node, "seed %s is a member of a cluster" % member.rpc)
        with Tidemark(data_dir=node.data_dir, config="shards: %d" % SHARDS) as alone:
            self.assertEqual(samples(alone), expected)

    def test_it_is_refused_if_the_cluster_would_lack_the_blocks(self):
        cluster = self.cluster(1)
        node, store = cluster.ingesters[0], cluster.dir + "/elsewhere"
        os.mkdir(store)
        fill(node.data_dir, "blocks: {store: %s}" % store)
        self.assert_refused(node, "blocks.store is not the store that has its blocks")
        node.args += ["--set", "blocks.store=" + store]
        self.assert_refused(node, "other ingesters may not see the directory")

    def test_it_is_refused_with_a_store_that_the_process_has_left_or_a_directory(self):
        cluster = self.cluster(1)
        node = cluster.ingesters[0]
        fill(node.data_dir)
        with Tidemark(
            data_dir=node.data_dir, config="shards: %d\nblocks: {store: %s/new}" % (SHARDS, cluster.dir)
        ) as alone:
            alone.wait_for_log("migration is complete")
        self.assert_refused(node, "blocks.store is not the store that has its blocks")
        node.args += ["--set", "tiering.store=" + cluster.dir + "/tiering"]
        self.assert_refused(node, "other ingesters may not see the directory of the store")


if __name__ == "__main__":
    unittest.main()
