"""The processes of a cluster use the same settings and report differences. One has a file without settings, and one has
a shorter retention. The directory of blocks is unavailable for a while, and an operator changes shared settings while
everything runs. No query result may be incomplete, and no sample may be lost."""
import os
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from tidemark import v1_series
from waiting import wait_until

HOUR_MS = 3600 * 1000


def body(name, at_ms, series=20):
    return b"".join(v1_series({"__name__": name, "s": str(s)}, [(at_ms, float(s))]) for s in range(series))


class Agree(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(distributors=1, queriers=1, shards=2)
        cls.mount = os.path.join(cls.cluster.dir, "mount")
        os.mkdir(cls.mount)
        try:
            for node in cls.cluster.ingesters:
                cls.add_to_file(node, "blocks: {store: %s/blocks}\nretention: 30d\n" % cls.mount)
            cls.cluster.start()
            cls.cluster.wait_settled()
        except BaseException:
            cls.cluster.show_logs()
            cls.cluster.close()
            raise
        cls.distributor, cls.querier = cls.cluster.distributors[0], cls.cluster.queriers[0]
        cls.now_ms = int(time.time() * 1000)

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    @staticmethod
    def add_to_file(node, text):
        with open(node.config_path, "a") as f:
            f.write(text)

    def write(self, name, age_ms):
        self.assertEqual(self.distributor.write(body(name, self.now_ms - age_ms)).status, 204)

    def archive(self):
        return self.querier.request("POST", "/api/v1/admin/compact?wait=true")

    def ask(self, path="/api/v1/query", **params):
        return self.querier.get(path, **params)

    def alarms(self):
        return {alarm["alarm"]: alarm["count"] for alarm in self.cluster.status()["alarms"]}

    def until_alarm(self, name):
        """Waits for an alarm in the cluster's status, in a metric and in the log of an ingester."""
        metric = 'tide_cluster_alarm{alarm="%s"}' % name
        wait_until(lambda: name in self.alarms(), "status tells " + name)
        wait_until(lambda: max(node.metrics()[metric] for node in self.cluster.ingesters) > 0, "a metric tells " + name)
        wait_until(
            lambda: any("alarm=%s count" % name in node.whole_log() for node in self.cluster.ingesters),
            "a log tells " + name,
        )

    def count(self, name):
        reply = self.ask(query="count(last_over_time(%s[1d]))" % name, time="%.3f" % (self.now_ms / 1000))
        self.assertEqual(reply.status, 200, reply)
        result = reply.json()["data"]["result"]
        return int(result[0]["value"][1]) if result else 0

    def test_1_a_querier_without_a_store_in_its_file_reads_blocks(self):
        self.write("old", 12 * HOUR_MS)
        self.assertEqual(self.archive().status, 204)
        self.assertEqual(self.count("old"), 20)

    def test_2_an_empty_folder_is_not_the_store(self):
        self.write("meanwhile", 10 * HOUR_MS)
        os.rename(self.mount, self.mount + ".away")
        os.mkdir(self.mount)
        reply = self.archive()
        self.assertEqual(reply.status, 500, reply)
        self.assertIn("mounted?", reply.json()["error"])
        self.assertEqual(os.listdir(self.mount), [])
        # The samples are still in the heads. This query needs no block.
        self.assertEqual(len(self.querier.query("meanwhile", (self.now_ms - 10 * HOUR_MS) / 1000 + 1)), 20)
        self.assertEqual(self.querier.stop(), 0)  # It could still read the blocks that were open.
        self.querier.launch().wait_for("/-/ready")
        window = {"start": "%.3f" % (self.now_ms / 1000 - 86400), "end": "%.3f" % (self.now_ms / 1000)}
        asked = (
            ("/api/v1/query", {"query": "old[1d]"}),
            ("/api/v1/series", {"match": "old"}),
            ("/api/v1/labels", {"match": "old"}),
            ("/api/v1/label/s/values", {"match": "old"}),
        )
        begin = time.monotonic()
        with ThreadPoolExecutor(len(asked)) as pool:
            replies = list(pool.map(lambda of: self.ask(of[0], **of[1], **window), asked))
        self.assertLess(time.monotonic() - begin, 60)  # Long before the timeout of 2 minutes.
        for reply in replies:
            self.assertEqual(reply.status, 500, reply)
            self.assertIn("block", reply.json()["error"])
        self.until_alarm("missing_blocks")
        # The ingester still starts and accepts writes.
        ingester = self.cluster.ingesters[1]
        self.assertEqual(ingester.stop(), 0)
        ingester.launch().wait_for("/-/ready")
        self.write("meanwhile", 11 * HOUR_MS)
        os.rmdir(self.mount)
        os.rename(self.mount + ".away", self.mount)
        wait_until(lambda: self.archive().status == 204, "the blocks are back")
        self.assertEqual([self.count("old"), self.count("meanwhile")], [20, 20])

    def test_3_a_file_with_another_retention_deletes_nothing(self):
        ingester = self.cluster.ingesters[0]
        self.assertEqual(ingester.metrics()["tide_cluster_settings_mismatched"], 0)
        self.assertEqual(ingester.stop(), 0)
        ingester.args += ["--retention", "2h"]
        ingester.launch().wait_for("/-/ready")
        self.assertEqual(ingester.metrics()["tide_cluster_settings_mismatched"], 1)
        ingester.wait_for_log("retention is 2h here and 30d in the cluster")
        # The same applies if the file is changed and read again.
        self.add_to_file(self.distributor, "retention: 3h\n")
        self.assertEqual(self.distributor.request("POST", "/-/reload").status, 200)
        self.distributor.wait_for_log("retention is 3h here and 30d in the cluster")
        self.distributor.wait_for_log("tidemark cluster set")
        self.assertEqual(self.distributor.metrics()["tide_config_keys_pending_restart"], 0)
        self.cluster.wait_settled()
        wait_until(lambda: self.alarms().get("settings_mismatch") == 2, "status counts both")
        self.write("new", 0)
        self.write("old", 12 * HOUR_MS + 1)
        self.assertEqual(self.count("old"), 20)

    def test_4_one_command_changes_it_for_all(self):
        for wrong, told in (
            ("retention_size=soon", "retention_size"),
            ("retenton=1d", "retenton"),
            ("=1d", "KEY=VALUE"),
            ("shards=3", "shards"),
            ("cluster.replication_factor=2", "replication"),
            ("blocks.store=none", "there are blocks"),
            ("limits.tenants.a/b.retention=1d", "tenant name"),
            ("blocks.retention_5m=1y", "downsampled"),
        ):
            code, text = self.cluster.cli("set", "retention=3d", wrong, check=False)
            self.assertEqual(code, 1, (wrong, text))
            self.assertIn(told, text)
        self.assertIn("retention=30d\n", self.cluster.cli("set")[1])
        self.assertEqual(self.distributor.write(body("ancient", self.now_ms - 40 * 24 * HOUR_MS)).status, 400)
        code, text = self.cluster.cli("set", "retention=60d", "limits.tenants.team.retention=1y")
        self.assertEqual(text, "limits.tenants.team.retention: unset -> 1y\nretention: 30d -> 60d\n")
        wait_until(
            lambda: self.distributor.write(body("ancient", self.now_ms - 40 * 24 * HOUR_MS)).status == 204,
            "the retention holds",
        )
        self.assertEqual(self.distributor.write(body("ancient", self.now_ms - 70 * 24 * HOUR_MS)).status, 400)
        self.assertEqual(
            self.distributor.write(body("ancient", self.now_ms - 70 * 24 * HOUR_MS), tenant="team").status, 204
        )

    def test_5_a_full_disk_and_a_lost_majority_are_told(self):
        left, *lost = self.cluster.ingesters
        with open(lost[0].config_path) as f:
            text = f.read() + "storage: {min_free_disk_space: 1000TiB}\n"
        with open(lost[0].config_path, "w") as f:
            f.write(text)
        self.assertEqual(lost[0].stop(), 0)
        lost[0].launch()
        wait_until(lambda: "disk_full" in self.alarms(), "status tells a full disk")
        for node in lost:
            node.kill()
        wait_until(lambda: left.metrics()["tide_cluster_unreachable_nodes"] == 2, "the metrics tell")
        wait_until(lambda: left.metrics()['tide_cluster_alarm{alarm="lost_quorum"}'] == 2, "an alarm")
        wait_until(lambda: self.querier.metrics()["tide_cluster_leaderless_shards"] == 2, "the querier notices")
        code, text = self.cluster.cli("status", check=False)
        self.assertEqual(code, 3)
        self.assertIn("lost_quorum: 2 shards", text)
        self.assertIn(lost[0].rpc, text)


class NewCluster(unittest.TestCase):
    def test_the_retention_holds_for_the_first_write(self):
        """It reaches the leaders of the shards as soon as they are elected."""
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, more="retention: 30d") as cluster:
            old = body("old", int(time.time() * 1000) - 1000 * HOUR_MS, series=100)
            while (reply := cluster.distributors[0].write(old)).status == 503:
                pass
            self.assertEqual(reply.status, 400, reply)
            self.assertIn(b"100 of 100", reply.body)


if __name__ == "__main__":
    unittest.main()
