"""A split stores no block twice, moves only its keys, can be canceled, and is not held up by a lost block."""
import contextlib
import glob
import os
import subprocess
import tempfile
import time
import unittest
import urllib.parse

import backups
import logs
import object_store
import traces
from cluster import ONLY_LOAD_OF_TEST, Cluster
from moving import collect_garbage, hours_pass
from tidemark import PROGRAM, Tidemark, histogram, v1_series
from traces import MS, Span
from waiting import answered, eventually, wait_until

NOW_S = int(time.time())
OLD_MS = (NOW_S - 3600) * 1000
COUNT = 60
S3 = """blocks:
  store: s3://blocks
  s3: {endpoint: 'http://127.0.0.1:%d', access_key_id: 'test:tester', secret_access_key: testing}
"""


def names(store):
    return {os.path.relpath(path, store) for path in glob.glob(store + "/*/*/*.block")}


class SharedBlocks(unittest.TestCase):
    def start(self, more="", tenants=("t",)):
        """Starts a cluster in which each tenant has a block of each signal."""
        self.cluster = self.enterContext(
            Cluster(distributors=1, queriers=1, more=ONLY_LOAD_OF_TEST + "span_metrics: {interval: 0s}\n" + more)
        )
        self.querier, self.tenants, node = self.cluster.queriers[0], tenants, self.cluster.distributors[0]
        samples = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(OLD_MS, 1.0)]) for n in range(COUNT))
        streams = [({"app": "a", "n": str(n)}, [(OLD_MS * MS, "line")]) for n in range(COUNT)]
        for tenant in tenants:
            wait_until(lambda: logs.push(node, streams, tenant).status == 204)
            wait_until(
                lambda: traces.push(node, [Span(n + 1, 1, OLD_MS * MS) for n in range(COUNT)], tenant).status == 200
            )
            wait_until(lambda: node.write(samples, tenant=tenant).status == 204)
        # A split cuts where the leader's last report says, and a flush that loses its leader leaves files.
        self.querier.await_idle()
        self.compact()
        self.cluster.wait_settled()

    def compact(self):
        self.assertEqual(answered(lambda: self.querier.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)

    def split(self, shard):
        wait_until(lambda: self.cluster.cli("split", str(shard), "--wait", check=False)[0] == 0)

    def check(self, samples=COUNT, node=None):
        node = node or self.querier

        def counts(tenant):
            return (
                len(node.query("m[2h]", NOW_S, tenant)),
                len(logs.entries(node, '{app="a"}', OLD_MS * MS, NOW_S * 1000 * MS, tenant)),
                len(traces.search(node, (OLD_MS - 1000) * MS, NOW_S * 1000 * MS, tenant)),
            )

        for tenant in self.tenants:
            eventually(lambda: self.assertEqual(counts(tenant), (samples, COUNT, COUNT)))

    def backup(self):
        """Returns the blocks of a new backup. Its flush also starts a sweep."""
        with tempfile.TemporaryDirectory() as place:
            backups.run("backup", self.querier, place)
            return names(place)

    def sweep(self, store):
        """Has all marked blocks deleted, and waits until two sweeps of shard 0 are complete."""

        def counted(count):
            collect_garbage(self.querier)
            return count == sum(node.metrics()["tide_ingester_blocks_unreferenced"] for node in self.cluster.ingesters)

        stray = store + "/a/0/0-0-0-0000000000000000.block"
        open(stray, "w").close()
        hours_pass(store)
        wait_until(lambda: counted(1))
        os.remove(stray)
        wait_until(lambda: counted(0))

    def migrate(self, store):
        self.cluster.cli("set", "blocks.store=" + store)
        self.querier.await_idle()

    def test_an_object_store_and_a_backup_have_each_block_once(self):
        first, second = (self.enterContext(tempfile.TemporaryDirectory()) for _ in range(2))
        self.start("blocks: {store: %s}" % first, "abc")  # One is cut, and one moves whole.
        before = names(first)
        for shard in (0, 1):
            self.split(shard)
        self.sweep(first)
        self.assertEqual(names(first), before)
        self.assertEqual(self.backup(), before)
        self.check()

        self.migrate("cluster")
        self.check()
        self.migrate(second)
        self.assertEqual(names(second), before)
        self.compact()
        listed = self.backup()
        wait_until(lambda: collect_garbage(self.querier) or names(second) & before <= listed)
        self.assertEqual(names(second) & before, listed & before)
        self.assertLess(names(second) & before, before)
        self.check()

    def test_a_replacement_is_not_ready_during_a_migration(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        self.start()
        lost = self.cluster.ingesters[0]
        number = str(self.cluster.number_of(lost))
        open(store + "/t", "w").close()  # No block can be copied.
        self.cluster.cli("set", "blocks.store=" + store)
        lost.kill()
        wait_until(lambda: self.cluster.cli("decommission", number, "--force", check=False)[0] == 0)
        new = self.cluster.add("i4", "ingester")

        def waits():
            reply = new.wait_for("/-/healthy").request("GET", "/-/ready")
            self.assertIn(b"while these are being migrated", reply.body)

        new.launch()
        self.cluster.wait_status(lambda status: "under-replicated" not in status["reason"])
        eventually(waits)
        new.kill()
        new.launch()
        eventually(waits)
        os.remove(store + "/t")
        wait_until(lambda: not os.path.exists(new.data_dir + "/cluster.joining"))  # Without a probe.
        new.wait_for("/-/ready")
        self.check()

    def test_deletion_and_restore_with_s3(self):
        server = self.enterContext(contextlib.closing(object_store.Server()))
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(server.port)))
        self.start(S3 % proxy.port, "abc")  # One is cut, and one moves whole.

        def objects(method):
            paths = {request.path.removeprefix("/blocks/") for request in proxy.seen(method)}
            return {path for path in paths if path.endswith(".block")}

        # A change of leaders may have left uploads that were never published, and that stay for an hour.
        before = self.backup()
        self.assertLessEqual(before, objects("PUT"))
        for shard in (0, 1):
            self.split(shard)
        for tenant in self.tenants:
            path = "/api/v1/admin/tsdb/delete_series?match[]=" + urllib.parse.quote('m{n=~"1."}')
            reply = answered(lambda: self.querier.request("POST", path, headers={"X-Scope-OrgID": tenant}))
            self.assertEqual(reply.status, 204, reply)
        with tempfile.TemporaryDirectory() as place, Tidemark() as restored:
            backups.run("backup", self.querier, place)
            backups.run("restore", restored, place)
            self.check(COUNT - 10, restored)

        self.compact()
        listed = self.backup()
        self.assertEqual({name.count(".") for name in listed & before}, {2})  # Only logs and traces.
        wait_until(lambda: before - listed <= objects("DELETE") or collect_garbage(self.querier))
        self.assertEqual(objects("DELETE") & listed, set())
        self.check(COUNT - 10)

    def test_a_new_replica_gets_only_its_keys(self):
        self.start()
        self.split(0)
        # A replica starts to copy once it is within 100 entries of the end of the log. By then it must know the split.
        for ms in range(NOW_S * 1000, NOW_S * 1000 + 101):
            samples = b"".join(v1_series({"__name__": "filler", "n": str(n)}, [(ms, 1.0)]) for n in range(COUNT))
            wait_until(lambda: self.cluster.distributors[0].write(samples, tenant="t").status == 204)
        shared = names(self.cluster.ingesters[0].data_dir + "/blocks")
        began = time.monotonic()
        store = self.cluster.add("i4", "ingester").start().data_dir + "/blocks"
        # It copies shared blocks only if compaction has made no progress for 15 seconds.
        if wait_until(lambda: names(store)) & shared:
            self.assertGreater(time.monotonic() - began, 15)
        wait_until(lambda: len(names(store) - shared) >= 3)
        self.cluster.wait_settled()
        self.check()

    def lost_blocks(self, *words):
        url = "http://%s:%d" % (self.querier.host, self.querier.port)
        done = subprocess.run([PROGRAM, "lost-blocks", "--url", url, *words], capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr

    def test_a_canceled_split_and_a_lost_block(self):
        self.start()
        stores = [node.data_dir + "/blocks" for node in self.cluster.ingesters]
        for store in stores:
            open(store + "/t/1", "w").close()  # No link can be made.
        wait_until(lambda: self.cluster.cli("split", "0", check=False)[0] == 0)
        self.cluster.cli("cancel-split", "0")
        self.assertNotIn("split", self.cluster.status()["reason"])
        eventually(lambda: self.assertIn("was canceled", self.cluster.cli("split", "0", "--wait", check=False)[1]))
        self.assertEqual(len(self.cluster.wait_settled()["shards"]), 1)

        (block,) = [name for name in names(stores[0]) if name.count(".") == 1]
        self.assertEqual(self.lost_blocks(), (0, ""))
        self.assertIn("is not lost", self.lost_blocks("--forget", block)[1])
        self.assertIn("must be a name", self.lost_blocks("--forget", "../x")[1])
        for store in stores:
            os.remove(store + "/t/1")
            os.remove(os.path.join(store, block))
        self.split(0)
        lost = [block, block.replace("/0/", "/1/0@")]
        self.assertEqual(self.lost_blocks(), (3, "\n".join(lost) + "\n"))

        self.cluster.ingesters[0].stop()  # It might have the block.
        eventually(lambda: self.assertIn("cannot tell", self.lost_blocks("--forget", block)[1]))
        self.cluster.ingesters[0].start()
        wait_until(lambda: all([self.lost_blocks("--forget", name) for name in lost]) and self.lost_blocks() == (0, ""))
        self.assertRegex(self.querier.whole_log(), "audit.*changed.*blocks/forget.*" + block)
        self.check(samples=0)
        self.compact()
        self.cluster.compare_digests()

    def test_each_half_of_a_large_head_has_all_kinds_of_samples(self):
        self.start()
        for ms in (OLD_MS + 2000, OLD_MS + 1000):  # The second ones are out of order.
            body = b"".join(
                v1_series({"__name__": "f", "n": str(n)}, [(ms, float(n))])
                + v1_series({"__name__": "h", "n": str(n)}, [], histograms=[histogram(ms, n, n, zero=(n, 0))])
                for n in range(1500)
            )
            reply = answered(lambda: self.cluster.distributors[0].write(body, tenant="t"))
            self.assertEqual(reply.status, 204, reply)
        before = self.querier.query('{n!=""}[2h]', NOW_S, "t")
        self.split(0)
        self.assertEqual(eventually(lambda: self.querier.query('{n!=""}[2h]', NOW_S, "t")), before)
        self.cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
