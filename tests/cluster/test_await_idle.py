"""/api/v1/admin/await_idle returns when the background work that is due has ended, or says what has not. After each
call, these tests look once."""
import os
import tempfile
import unittest

import copies
import history
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import Tidemark, block_paths


def error_after(node, timeout):
    reply = node.request("POST", "/api/v1/admin/await_idle?timeout=" + timeout)
    assert reply.status == 503, reply
    return reply.json()["error"]


class OneProcess(unittest.TestCase):
    def test_blocks_are_in_the_manifest(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        with Tidemark(config=tiers.config(store)) as tide:
            tiers.write(tide, tiers.OLD_MS)
            tiers.flush(tide)
            tide.await_idle()
            tide.kill()
        listed = b"".join(path.read_bytes() for path in history.manifests(store))
        self.assertGreaterEqual(len(tiers.names(store)), 3)
        for name in tiers.names(store):
            self.assertIn(os.path.basename(name).encode(), listed)

    def test_a_compaction_that_nobody_waits_for(self):
        with Tidemark(config=tiers.SETTINGS) as tide:
            tiers.write(tide, tiers.NOW_MS)
            tiers.admin(tide, "compact")
            tide.await_idle()
            self.assertEqual(tide.block_stats("a")["samples"], tiers.COUNT)

    def test_the_timeout_names_the_work_that_fails(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        with Tidemark(config=tiers.SETTINGS) as tide:
            tiers.write(tide, tiers.OLD_MS)
            tiers.flush(tide)
            with open(block_paths(tide.data_dir + "/blocks")[0], "r+b") as block:
                block.write(b"damage")
            with open(tide.config_path, "w") as file:
                file.write(tiers.config(store))
            self.assertEqual(tide.request("POST", "/-/reload").status, 200)
            self.assertIn("moves between stores", error_after(tide, "1s"))
            self.assertEqual(tide.request("POST", "/api/v1/admin/await_idle?timeout=soon").status, 400)


class Clusters(unittest.TestCase):
    def test_reports_repair_a_split_and_a_silent_node(self):
        with Cluster(distributors=0, queriers=0, shards=1, more=ONLY_LOAD_OF_TEST + tiers.SETTINGS) as cluster:
            front = cluster.add("f1", "distributor,querier").start()
            tiers.write(front, tiers.NOW_MS)
            front.await_idle()
            self.assertEqual(cluster.status()["shards"][0]["series"], tiers.COUNT)

            tiers.flush(front)
            front.await_idle()
            victim = cluster.ingesters[0]
            complete = copies.files(victim)
            os.remove(os.path.join(copies.folder(victim), min(complete)))
            front.await_idle()
            self.assertEqual(copies.files(victim), complete)

            cluster.cli("split", "0")
            front.await_idle()
            status = cluster.status()
            self.assertEqual((len(status["shards"]), status["reason"]), (2, ""))

            victim.kill()
            self.assertIn("background work has not ended", error_after(front, "1s"))


if __name__ == "__main__":
    unittest.main()
