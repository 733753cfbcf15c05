"""A cluster whose history survives the loss of its disks: docs/disaster-recovery.md."""
import contextlib
import shutil
import tempfile
import unittest

import history
import object_store
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from moving import collect_garbage
from tidemark import Tidemark
from tiers import ALL, OLD_MS, admin, counts, flush, names, write
from waiting import eventually, wait_until

S3 = "s3: {endpoint: 'http://127.0.0.1:%d', access_key_id: 'test:tester', secret_access_key: testing}"
QUIET = ONLY_LOAD_OF_TEST + "span_metrics: {interval: 0s}\n"


def cluster_of(count, more, **options):
    return Cluster(ingesters=0, all_roles=count, distributors=0, queriers=0, more=more, **options)


def nodes(cluster):
    return [node for node in cluster.nodes.values() if node.alive()]


class Attach(unittest.TestCase):
    def folder(self):
        return self.enterContext(tempfile.TemporaryDirectory())

    def test_six_ingesters_lose_every_disk(self):
        s3 = S3 % self.enterContext(contextlib.closing(object_store.Server())).port
        stores = "blocks: {store: 's3://blocks/hot', %s}\n" % s3
        stores += "tiering: {store: 's3://blocks/cold', interval: 1s, %s}\n" % s3
        with cluster_of(6, ONLY_LOAD_OF_TEST + tiers.SETTINGS + stores, shards=2) as old:
            node = nodes(old)[0]
            write(node, OLD_MS, "b")
            flush(node)
            old.wait_settled()
            for shard in "0", "2":
                wait_until(lambda: old.cli("split", shard, "--wait", check=False)[0] == 0)
                old.wait_settled()
            history.fill(node)
            wait_until(lambda: node.block_stats("a").get("coldBlocks"))
            history.check(node)
            for node in nodes(old):
                node.kill()

        # The retention of logs and traces comes from the store. Their defaults would hide the old ones.
        with cluster_of(3, QUIET + stores, shards=7) as new:
            node = nodes(new)[0]
            history.check(node)
            self.assertEqual(counts(node, tenant="b"), ALL)
            self.assertEqual(len(new.wait_settled()["shards"]), 4)
            write(node, OLD_MS + 5000, "b")
            admin(node, "compact?wait=true")
            wait_until(lambda: new.cli("split", "1", "--wait", check=False)[0] == 0)
            new.wait_settled()
            new.compare_digests()
            history.check(node)
            self.assertEqual((counts(node, tenant="b"), counts(node, OLD_MS + 5000, "b")), (ALL, ALL))

    def test_a_single_process_serves_the_store_of_a_cluster_with_splits(self):
        store = self.folder()
        more = tiers.SETTINGS + "blocks: {store: '%s'}\n" % store
        with cluster_of(1, ONLY_LOAD_OF_TEST + more, shards=1, replication=1) as old:
            node = nodes(old)[0]
            history.fill(node)
            for shard in "0", "1":
                wait_until(lambda: old.cli("split", shard, "--wait", check=False)[0] == 0)
            flush(node)
            node.kill()
        shared = names(store)

        with Tidemark(config="self_scrape: {interval: 0s}\n" + more) as alone:
            history.check(alone.wait_for("/-/ready"))
            write(alone, OLD_MS + 5000)
            alone.kill()
            alone.start().wait_for("/-/ready")
            self.assertEqual(counts(alone, OLD_MS + 5000), ALL)
            # The shards agree on when the last of them has given up a block that they shared.
            admin(alone, "compact?wait=true")
            wait_until(lambda: collect_garbage(alone) or shared - names(store))
            alone.stop()
            alone.start().wait_for("/-/ready")
            history.check(alone)
            self.assertEqual(counts(alone, OLD_MS + 5000), ALL)

    def test_recover_creates_lost_shards_again(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with cluster_of(6, more, shards=4) as cluster:
            history.fill(nodes(cluster)[0])
            status = cluster.wait_settled()
            copysets = [{replica["node"] for replica in shard["replicas"]} for shard in status["shards"]]
            lost = next(each for each in copysets if status["controlLeader"] not in each)
            for node in [cluster.by_number(number) for number in lost]:
                node.kill()
            words = ("recover", "--force", *map(str, lost))
            said = wait_until(lambda: "is recovered" in (text := cluster.cli(*words, check=False)[1]) and text)
            self.assertIn("creates it again from its manifests", said)
            node = nodes(cluster)[0]
            history.check(node)
            write(node, OLD_MS, "b")
            cluster.wait_settled()
            cluster.compare_digests()
            self.assertEqual(counts(node, tenant="b"), ALL)

    def test_a_recovered_survivor_adopts_what_it_has_missed(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with cluster_of(3, more, shards=2) as cluster:
            survivor, *others = nodes(cluster)
            lost = [str(cluster.number_of(node)) for node in others]
            cluster.wait_settled()
            survivor.kill()
            history.fill(others[0])
            for node in others:
                node.kill()
            survivor.launch()
            wait_until(lambda: "The cluster is recovered" in cluster.cli("recover", "--force", *lost, check=False)[1])
            eventually(lambda: history.check(survivor))

    @contextlib.contextmanager
    def rolled_back(self, cluster):
        """Gives all nodes the volumes back that they had before the block."""
        everyone, snapshots = nodes(cluster), self.folder()
        cluster.wait_settled()
        for node in everyone:
            node.kill()
        for node in everyone:
            shutil.copytree(node.data_dir, snapshots + "/" + node.name)
        cluster.start().wait_settled()
        yield
        for node in everyone:
            node.kill()
        for node in everyone:
            shutil.rmtree(node.data_dir)
            shutil.copytree(snapshots + "/" + node.name, node.data_dir)
        cluster.start().wait_settled()

    def test_volumes_from_a_snapshot_adopt_newer_blocks_but_not_a_split(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with cluster_of(3, more, shards=2) as cluster:
            everyone = nodes(cluster)
            with self.rolled_back(cluster):
                history.fill(everyone[0])
            eventually(lambda: history.check(everyone[0]))
            with self.rolled_back(cluster):
                wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
                flush(everyone[0])
            wait_until(lambda: any(node.metrics()["tide_ingester_fenced_shards"] for node in everyone))
            wait_until(lambda: cluster.cli("split", "1", check=False)[0] == 0)
            wait_until(lambda: any("has used the object store" in node.whole_log() for node in everyone))
            self.assertEqual(len(cluster.status()["shards"]), 2)


if __name__ == "__main__":
    unittest.main()
