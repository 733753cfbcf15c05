"""The processes of a cluster use the same settings and report differences. One has a file without settings, and one has
a shorter retention. The directory of blocks is unavailable for a while, and an operator changes shared settings while
everything runs. No query result may be incomplete, and no sample may be lost."""
import itertools
import json
import os
import pathlib
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from tidemark import v1_series
from waiting import answered, wait_until

HOUR_MS = 3600 * 1000


def body(name, at_ms, series=20):
    return b"".join(v1_series({"__name__": name, "s": str(s)}, [(at_ms, float(s))]) for s in range(series))


def write(node, request, tenant=None):
    """Returns the final status. A stall of the machine causes elections, and so 503."""
    return answered(lambda: node.write(request, tenant=tenant)).status


def compact(node):
    return answered(lambda: node.request("POST", "/api/v1/admin/compact?wait=true"))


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
        self.assertEqual(write(self.distributor, body(name, self.now_ms - age_ms)), 204)

    def archive(self):
        return compact(self.querier)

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
        self.until_alarm("store_unavailable")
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
        self.distributor.wait_for_log("it applies when all ingesters have it")
        self.assertEqual(self.distributor.metrics()["tide_config_keys_pending_restart"], 0)
        self.cluster.wait_settled()
        wait_until(lambda: self.alarms().get("settings_mismatch") == 2, self.cluster.status)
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
        self.assertEqual(write(self.distributor, body("ancient", self.now_ms - 40 * 24 * HOUR_MS)), 400)
        code, text = self.cluster.cli("set", "retention=60d", "limits.tenants.team.retention=1y")
        self.assertEqual(text, "limits.tenants.team.retention: unset -> 1y\nretention: 30d -> 60d\n")
        wait_until(
            lambda: self.distributor.write(body("ancient", self.now_ms - 40 * 24 * HOUR_MS)).status == 204,
            "the retention holds",
        )
        self.assertEqual(write(self.distributor, body("ancient", self.now_ms - 70 * 24 * HOUR_MS)), 400)
        self.assertEqual(write(self.distributor, body("ancient", self.now_ms - 70 * 24 * HOUR_MS), tenant="team"), 204)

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


class FilesAreTheSource(unittest.TestCase):
    """The tests run in order. Each leaves the same file on all ingesters."""

    LIMIT = "limits.max_global_series_per_user"

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3))
        cls.nodes = cls.cluster.ingesters
        cls.base = pathlib.Path(cls.nodes[0].config_path).read_text()

    def file(self, text):
        path = pathlib.Path(self.cluster.dir, "proposed.yaml")
        path.write_text(self.base + text)
        return str(path)

    def reload(self, text, nodes=None):
        for node in nodes or self.nodes:
            pathlib.Path(node.config_path).write_text(self.base + text)
            self.assertEqual(node.request("POST", "/-/reload").status, 200)

    def setting(self, key):
        """Returns the value and the source of a key."""
        settings = json.loads(self.cluster.cli("settings", "--json")[1])
        return next((one["value"], one["source"]) for one in settings if one["key"] == key)

    def until(self, key, value, source):
        wait_until(lambda: self.setting(key) == (value, source), lambda: self.setting(key))

    def mismatch(self, status):
        return "".join(alarm["description"] for alarm in status["alarms"] if alarm["alarm"] == "settings_mismatch")

    def until_mismatch(self, *texts):
        self.cluster.wait_status(lambda status: all(text in self.mismatch(status) for text in texts))

    def test_1_a_change_applies_with_the_last_ingester_and_is_rolled_back(self):
        text, now_ms = "limits: {max_global_series_per_user: 10}\n", int(time.time() * 1000)
        self.assertEqual(self.cluster.cli("diff", self.file(text))[1], self.LIMIT + ": 0 -> 10\n")
        self.reload(text, self.nodes[:2])
        self.until_mismatch(*("node %d has another file" % self.cluster.number_of(node) for node in self.nodes[:2]))
        self.assertEqual(self.setting(self.LIMIT), ("0", "default"))
        self.reload(text, self.nodes[2:])
        self.until(self.LIMIT, "10", "file")
        names = ("m%d" % n for n in itertools.count())
        wait_until(lambda: self.nodes[0].write(body(next(names), now_ms)).status == 400, "the limit holds")
        audited = "source=files key=%s old=0 new=10" % self.LIMIT
        wait_until(lambda: any(audited in node.whole_log() for node in self.nodes))
        self.reload("")
        self.until(self.LIMIT, "0", "default")
        wait_until(lambda: self.nodes[0].write(body("more", now_ms)).status == 204, "the limit is gone")

    def test_2_an_ingester_that_returns_with_an_old_file_changes_nothing(self):
        stale, *others = self.nodes
        self.assertEqual(stale.stop(), 0)
        self.reload("retention: 1y\n", others)
        self.until("retention", "1y", "file")
        stale.launch().wait_for("/-/ready")
        self.until_mismatch("node %d has another file" % self.cluster.number_of(stale))
        self.assertEqual(self.setting("retention"), ("1y", "file"))
        self.reload("retention: 1y\n", [stale])
        self.cluster.wait_status(lambda status: not self.mismatch(status))

    def test_3_an_override_wins_until_it_is_dropped(self):
        self.assertIn("1y -> 30d (may delete data", self.cluster.cli("diff", self.file("retention: 30d\n"))[1])
        self.assertEqual(self.cluster.cli("diff", self.file("retention: 2y\n"))[1], "retention: 1y -> 2y\n")
        for change, deletes in (
            ("keep_fraction: 0", True),
            ("keep_fraction: 0.5", False),
            ("keep_slower_than: 2s", True),
            ("keep_slower_than: 0s", True),
            ("keep_slower_than: 10ms", False),
        ):
            said = self.cluster.cli("diff", self.file("retention: 1y\ntraces: {%s}\n" % change))[1]
            self.assertEqual("may delete data" in said, deletes, said)
        self.cluster.cli("set", "retention=3y")
        self.assertEqual(
            self.cluster.status()["overrides"],
            [{"key": "retention", "value": "3y", "declared": "1y", "source": "override"}],
        )
        text = "retention: 2y\nlimits: {max_tenants: 77}\n"
        self.assertIn("retention: stays 3y (an override", self.cluster.cli("diff", self.file(text))[1])
        self.reload(text)
        self.until("limits.max_tenants", "77", "file")
        self.assertIn("override: retention=3y (the files have 2y)", self.cluster.cli("status", check=False)[1])
        self.assertEqual(self.cluster.cli("set", "retention=")[1], "retention: 3y -> 2y\n")
        self.assertIn("this is no override", self.cluster.cli("set", "retention=730d")[1])
        self.assertEqual(self.cluster.status()["overrides"], [])

    def test_4_another_store_waits_for_a_confirmation(self):
        node, store = self.nodes[0], os.path.join(self.cluster.dir, "store")
        old_ms = int(time.time() * 1000) - 12 * HOUR_MS
        self.assertEqual(write(node, body("old", old_ms)), 204)
        self.assertEqual(compact(node).status, 204)
        text, command = "retention: 4y\nblocks: {store: %s}\n" % store, "tidemark cluster set blocks.store=" + store
        code, said = self.cluster.cli("diff", self.file(text), check=False)
        self.assertEqual((code, command in said), (3, True), said)
        self.reload(text)
        self.until_mismatch("needs a migration", command)
        self.assertEqual([self.setting("blocks.store")[0], self.setting("retention")[0]], ["cluster", "2y"])
        self.assertFalse(os.path.exists(store))
        self.cluster.cli("set", "blocks.store=" + store)
        self.assertEqual([self.setting("blocks.store"), self.setting("retention")], [(store, "file"), ("4y", "file")])
        self.cluster.wait_status(lambda status: "storeMigration" not in status and not self.mismatch(status))
        self.assertEqual(len(node.query("old", old_ms / 1000 + 1)), 20)

    def test_5_dropping_an_override_starts_no_migration(self):
        self.cluster.cli("set", "blocks.store=" + os.path.join(self.cluster.dir, "third"))
        code, said = self.cluster.cli("set", "blocks.store=", check=False)
        self.assertEqual((code, "needs a migration" in said), (1, True), said)

    def test_6_force_abandons_no_migration_as_a_side_effect(self):
        code, said = self.cluster.cli("set", "retention=5y", "--force", check=False)
        self.assertEqual((code, "name that store" in said), (1, True), said)


class ScaleIn(unittest.TestCase):
    def test_the_file_of_the_ingester_that_stays_lowers_the_replication_factor(self):
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=1, replication=3) as cluster:
            now_ms = int(time.time() * 1000)
            self.assertEqual(write(cluster.ingesters[0], body("m", now_ms)), 204)
            # The control leader is among those that leave with their old files.
            *leaving, staying = sorted(
                cluster.ingesters, key=lambda node: -node.metrics()["tide_cluster_control_is_leader"]
            )
            for node in leaving:
                cluster.cli("drain", node.rpc)
            self.assertIn("the drain cannot finish", cluster.cli("status", check=False)[1])
            file = pathlib.Path(staying.config_path)
            file.write_text(file.read_text().replace("replication_factor: 3", "replication_factor: 1"))
            self.assertEqual(staying.request("POST", "/-/reload").status, 200)
            cluster.wait_status(lambda status: [node["state"] for node in status["nodes"]].count("drained") == 2)
            for node in leaving:
                self.assertEqual(node.stop(), 0)
            self.assertEqual(len(staying.query("m", now_ms / 1000 + 1)), 20)


class Clone(unittest.TestCase):
    def test_read_only_in_the_file_holds_whatever_the_map_says(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        more = "blocks: {store: '%s'}\n" % store
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=1, replication=1, more=more) as cluster:
            (node,) = cluster.ingesters
            flush = "/api/v1/admin/compact?wait=true"
            self.assertEqual(write(node, body("old", int(time.time() * 1000) - 12 * HOUR_MS)), 204)
            self.assertEqual(compact(node).status, 204)
            self.assertEqual(write(node, body("older", int(time.time() * 1000) - 13 * HOUR_MS)), 204)
            cluster.cli("set", "blocks.read_only=false")  # So the map stays that of a writer.
            self.assertEqual(node.stop(), 0)
            file = pathlib.Path(node.config_path)
            original = file.read_text()
            file.write_text(original.replace("blocks: {", "blocks: {read_only: true, "))
            before = sorted(pathlib.Path(store).rglob("*"))
            node.launch().wait_for("/-/ready")
            self.assertIn(b"read-only", node.request("POST", flush).body)
            self.assertEqual(sorted(pathlib.Path(store).rglob("*")), before)
            file.write_text(original)
            self.assertEqual(node.request("POST", "/-/reload").status, 200)
            wait_until(lambda: node.request("POST", flush).status == 204, node.log_tail)


class Audit(unittest.TestCase):
    def test_a_deletion_and_a_new_ingester_are_logged_where_they_arrive(self):
        with Cluster(ingesters=1, distributors=1, queriers=1, replication=1) as cluster:
            (ingester,) = cluster.ingesters
            self.assertEqual(write(cluster.distributors[0], body("m", 5000), tenant="team"), 204)
            path = "/api/v1/admin/tsdb/delete_series?match[]=m{s='secret'}&start=1&end=9"
            reply = answered(lambda: cluster.queriers[0].request("POST", path, headers={"X-Scope-OrgID": "team"}))
            self.assertEqual(reply.status, 204)
            ingester.wait_for_log(
                "address=127.0.0.1 request=DELETE shard=0 tenant=team signal=metrics min_ms=1000 max_ms=9000"
            )
            self.assertNotIn("secret", ingester.whole_log())
            second = cluster.add("i2", "ingester").launch()
            ingester.wait_for_log("address=127.0.0.1 node=2 advertise=" + second.rpc)


class NewCluster(unittest.TestCase):
    def test_the_retention_holds_for_the_first_write(self):
        """It reaches the leaders of the shards as soon as they are elected."""
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, more="retention: 30d") as cluster:
            old = body("old", int(time.time() * 1000) - 1000 * HOUR_MS, series=100)
            reply = answered(lambda: cluster.distributors[0].write(old))
            self.assertEqual(reply.status, 400, reply)
            self.assertIn(b"100 of 100", reply.body)


if __name__ == "__main__":
    unittest.main()
