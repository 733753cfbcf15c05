"""Splits of shards change neither what the limits of a tenant allow, nor which blocks the object stores keep."""
import base64
import glob
import os
import random
import shutil
import tempfile
import time
import unittest

import logs
import traces
from cluster import ONLY_LOAD_OF_TEST, Cluster
from moving import Refusing
from object_store import Server
from tidemark import snappy, v1_series
from waiting import answered, wait_until

HOUR_MS = 3600 * 1000
NOW_MS = int(time.time() * 1000)
SERIES = 200


class SplitTest(unittest.TestCase):
    def start(self, more=""):
        self.cluster = Cluster(
            ingesters=0, distributors=0, queriers=0, all_roles=3, shards=1, more=more + ONLY_LOAD_OF_TEST
        )
        self.enterContext(self.cluster)
        self.cluster.wait_settled()
        self.node = self.cluster.nodes["a1"]
        self.written = 0

    def begin_split(self, shard):
        """The command is refused while a replica still copies blocks, or has not reported yet."""
        count = len(self.cluster.leaders())
        wait_until(
            lambda: len(self.cluster.leaders()) > count or self.cluster.cli("split", str(shard), check=False)[0] == 0
        )
        wait_until(lambda: len(self.cluster.leaders()) > count)

    def split(self, shard):
        self.begin_split(shard)
        self.cluster.wait_settled()

    def post(self, path):
        reply = answered(lambda: self.node.request("POST", "/api/v1/admin/" + path))
        self.assertEqual(reply.status, 204, reply)

    def write(self, days_ago):
        times = [NOW_MS - days_ago * 24 * HOUR_MS - n * 1000 for n in range(5, 0, -1)]
        body = b"".join(
            v1_series({"__name__": "x", "s": str(s)}, [(at, float(s)) for at in times]) for s in range(SERIES)
        )
        self.assertEqual(answered(lambda: self.node.write(body)).status, 204)
        self.written += SERIES * len(times)

    def expect_all(self):
        reply = answered(
            lambda: self.node.get(
                "/api/v1/query", query="sum(count_over_time(x[100d]))", time=NOW_MS / 1000, cache="false"
            )
        )
        self.assertEqual(reply.status, 200, reply)
        self.assertEqual(int(reply.json()["data"]["result"][0]["value"][1]), self.written)

    def offer(self, tenant, metric, count):
        """Writes so many series until each is stored or rejected for good. Returns how many the metric has."""
        body = b"".join(v1_series({"__name__": metric, "n": str(n)}, [(NOW_MS, 1.0)]) for n in range(count))
        self.assertIn(answered(lambda: self.node.write(body, tenant=tenant)).status, (204, 400))
        return self.count(tenant, metric)

    def count(self, tenant, metric):
        return int(self.node.query("count(%s) or vector(0)" % metric, NOW_MS / 1000, tenant=tenant)[0]["value"][1])

    def usage(self, tenant):
        items = answered(lambda: self.node.get("/api/v1/status/limits", tenant=tenant)).json()["data"]
        return next(item for item in items if item["limit"] == "max_global_series_per_user")

    def blocks(self):
        return wait_until(
            lambda: [
                data
                for data in [self.node.get("/api/v1/status/blocks").json()["data"]]
                if not data["unreachableShards"]
            ]
        )[0]


class SeriesLimits(SplitTest):
    def test_limits_stay_exact(self):
        self.start("limits: {max_global_series_per_user: 1000, max_global_series_per_metric: 100}\n")
        metrics = ["m%d" % n for n in range(9)]
        for metric in metrics:
            self.assertEqual(self.offer("large", metric, 100), 100)
        for shard in (0, 1):
            self.split(shard)
        # No half of a full metric may fill what would be its equal part.
        self.assertEqual([self.offer("large", metric, 200) for metric in metrics], [100] * len(metrics))
        self.assertEqual(self.offer("large", "a", 60), 60)
        self.assertEqual(self.offer("large", "b", 90), 40)
        self.split(0)
        self.assertEqual(self.offer("large", "c", 50), 0)
        self.assertEqual(self.usage("large")["used"], 1000)
        # A tenant in one shard of four has its whole limit there, and need not ask for quota.
        body = b"".join(v1_series({"__name__": "m%d" % (n % 10), "n": str(n)}, [(NOW_MS, 1.0)]) for n in range(1000))
        self.assertEqual(self.node.write(body, tenant="small").status, 204)
        self.assertEqual(self.offer("small", "a", 10), 0)
        self.cluster.compare_digests()


class SizeLimit(SplitTest):
    def add_blocks(self, days_ago, series):
        """Adds about 70 kB, and returns the number of samples."""
        times = [NOW_MS - days_ago * 24 * HOUR_MS + n for n in range(10000 // series)]
        body = b"".join(
            v1_series({"__name__": "x", "s": str(s)}, [(at, random.random()) for at in times]) for s in range(series)
        )
        self.assertEqual(answered(lambda: self.node.write(body)).status, 204)
        self.post("compact?wait=true")
        return 10000

    def test_it_holds_for_the_total_of_a_tenant(self):
        self.start("retention_size: 190000\n")
        self.written = self.add_blocks(90, series=1)
        self.split(0)
        self.written += self.add_blocks(70, series=1)
        self.expect_all()  # One shard has more than half of the limit.
        for days_ago in (50, 30, 10):
            self.add_blocks(days_ago, series=50)

        def fits():
            # The leader that flushed first would look again in ten minutes. New settings make it look now.
            self.cluster.cli("set", "limits.max_tenants=%d" % random.randrange(100, 1000))
            return self.blocks()["bytes"] <= 190000

        wait_until(fits)
        # The last two writes fit. So may one shard's half of the write before them.
        newest = self.node.query("sum(count_over_time(x[40d]))", NOW_MS / 1000)
        self.assertEqual(newest[0]["value"][1], "20000")
        self.cluster.compare_digests()


class BulkSizeLimit(SplitTest):
    LIMIT = 250000

    def add_blocks(self, days_ago, keys):
        """Adds about 100 kB each of logs and of traces, in so many streams and traces."""
        ns = (NOW_MS - days_ago * 24 * HOUR_MS) * traces.MS
        texts = [base64.b64encode(random.randbytes(470)).decode() for _ in range(200)]
        streams = [({"n": str(n % keys)}, [(ns + n, text)]) for n, text in enumerate(texts)]
        spans = [traces.Span(n % keys + 1, ns + n, ns, attributes={"a": text}) for n, text in enumerate(texts)]
        self.assertEqual(answered(lambda: logs.push(self.node, streams)).status, 204)
        self.assertEqual(answered(lambda: traces.push(self.node, spans)).status, 200)
        self.post("compact?wait=true")

    def counts(self):
        """Makes the leaders apply the retention, and returns the lines and spans."""
        self.cluster.cli("set", "limits.max_tenants=%d" % random.randrange(100, 1000))
        blocks = self.node.get("/api/v1/status/blocks").json()["data"]
        return blocks.get("logLines"), blocks.get("spans")

    def test_it_holds_for_the_total_and_waits_for_an_unreachable_shard(self):
        more = "logs: {retention_size: %d}\ntraces: {retention_size: %d}\n" % (self.LIMIT, self.LIMIT)
        self.cluster = Cluster(
            distributors=0, queriers=0, ingesters=0, all_roles=3, shards=2, replication=1, more=more + ONLY_LOAD_OF_TEST
        )
        shards = self.enterContext(self.cluster).wait_settled()["shards"]
        self.node, other = (self.cluster.by_number(shard["leader"]) for shard in shards)
        for days_ago in (6, 5):
            self.add_blocks(days_ago, keys=1)
        self.assertEqual(self.counts(), (400, 400))  # One shard has more than half of each limit.
        for days_ago in (3, 2):
            self.add_blocks(days_ago, keys=200)
        wait_until(lambda: self.counts() == (400, 400), self.counts)
        self.assertLessEqual(max(self.blocks()[key] for key in ("logBytes", "traceBytes")), self.LIMIT)
        other.stop()
        self.cluster.cli("set", "limits.max_tenants=99")
        wait_until(lambda: "failed to list the blocks of a shard" in self.node.whole_log())
        other.start()
        self.assertEqual([self.blocks()[key] for key in ("logLines", "spans")], [400, 400])


class Positions(SplitTest):
    def test_one_split_halves_the_series_although_another_tenant_writes_more(self):
        self.start()
        busy = snappy(v1_series({"__name__": "busy"}, [(NOW_MS - 5000 + n, n / 7) for n in range(5000)]))
        for _ in range(200):
            self.assertEqual(answered(lambda: self.node.write(busy, tenant="busy", compress=False)).status, 204)
        self.assertEqual(self.offer("many", "x", 6000), 6000)

        def series_of_shards():
            series = [shard["series"] for shard in self.cluster.status()["shards"]]
            return series if sum(series) == 6001 and max(series) < 4000 else None

        self.assertEqual(len(wait_until(series_of_shards)), 2)


class Blocks(SplitTest):
    def copies(self):
        return sum(
            node.metrics()['tide_object_operations_total{operation="copy",outcome="ok"}']
            for node in self.cluster.ingesters
        )

    def test_a_node_that_missed_the_links_gets_the_blocks(self):
        self.start()
        for days_ago in (60, 30):
            self.write(days_ago)
            self.post("compact?wait=true")
        self.write(0)
        self.node.await_idle()  # A split cuts where the leader's last report says.
        absent = self.cluster.nodes["a3"]
        with Refusing(absent.data_dir + "/blocks"):
            self.begin_split(0)
            wait_until(lambda: absent.metrics()["tide_ingester_blocks_under_replicated"] >= 2)
            self.expect_all()
        self.cluster.wait_settled()
        self.post("compact?wait=true")

        def names(node):
            return {os.path.relpath(path, node.data_dir) for path in glob.glob(node.data_dir + "/blocks/*/1/*.block")}

        self.node.await_idle()
        self.assertGreaterEqual(len(names(absent)), 3)
        self.assertLessEqual(names(self.node), names(absent))
        self.assertEqual(self.blocks()["samples"], self.written)
        self.expect_all()
        self.cluster.compare_digests()

    def test_a_migration_to_s3_begins_during_a_split_that_is_held_up(self):
        server, folder = Server(), tempfile.mkdtemp(prefix="tidemark-stores-")
        self.addCleanup(server.close)
        self.addCleanup(shutil.rmtree, folder, True)
        self.start("blocks: {store: %s, s3: {access_key_id: 'test:tester', secret_access_key: testing}}\n" % folder)
        self.write(60)
        self.post("compact?wait=true")
        self.write(30)
        self.node.await_idle()  # A split cuts where the leader's last report says.
        # The migration copies nothing while these directories are in the way.
        obstacles = [node.data_dir + "/archive/shard-copy.tmp" for node in self.cluster.ingesters]
        for path in obstacles:
            os.makedirs(path)
        # These files keep the new shard from opening.
        files = [node.data_dir + "/shards/1" for node in self.cluster.ingesters]
        for path in files:
            open(path, "w").close()
        self.begin_split(0)
        self.node.wait_for_log("failed to open a replica")
        wait_until(lambda: [node.get("/-/ready").status for node in self.cluster.ingesters] == [200] * 3)
        self.cluster.cli(
            "set", "blocks.store=s3://blocks/split", "blocks.s3.endpoint=http://127.0.0.1:%d" % server.port
        )
        for path in files:
            os.remove(path)
        self.cluster.wait_settled()
        self.assertEqual(glob.glob(folder + "/*/1/*.block"), [])
        self.cluster.cli("set", "limits.max_global_series_per_user=300")
        # The status of a tenant speaks only of its own shards, and the two shards have different tenants.
        for tenant in ("a", "b", "c"):
            wait_until(lambda: (self.usage(tenant)["max"], self.usage(tenant)["applied"]) == (300, True))
        self.assertEqual([self.offer(tenant, "y", 400) for tenant in ("a", "b", "c")], [300] * 3)
        self.expect_all()
        for path in obstacles:
            os.rmdir(path)
        self.post("compact?wait=true")
        self.node.await_idle()
        shutil.rmtree(folder)
        self.write(0)
        before = self.copies()
        self.split(1)
        self.assertGreater(self.copies(), before)
        self.expect_all()
        self.assertEqual([self.count(tenant, "y") for tenant in ("a", "b", "c")], [300] * 3)
        self.post("compact?wait=true")
        self.assertEqual(self.blocks()["samples"], self.written)
        self.expect_all()


if __name__ == "__main__":
    unittest.main()
