"""A read-only installation follows the splits of its store: docs/reference/recovery.md."""
import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import tempfile
import threading
import unittest

import history
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import Tidemark
from tiers import ALL, COUNT, OLD_MS, admin, counts, flush, write
from waiting import eventually, wait_until

LATER_MS = OLD_MS + 5000
NONE = (0, 0, 0)


def settings(store, more="read_only: true"):
    return tiers.SETTINGS + "blocks: {store: '%s', %s}\n" % (store, more)


def single(config):
    return Tidemark(config="self_scrape: {interval: 0s}\n" + config)


def cluster_of(count, config, **options):
    more = ONLY_LOAD_OF_TEST + config
    return Cluster(ingesters=0, all_roles=count, distributors=0, queriers=0, replication=count, more=more, **options)


def split_twice(cluster):
    """Divides tenant a among three shards, and gives each of them new blocks."""
    (node,) = cluster.nodes.values()
    write(node, LATER_MS)
    for shard in "0", "1":
        node.await_idle()  # A split cuts where the leader's last report says.
        wait_until(lambda: cluster.cli("split", shard, "--wait", check=False)[0] == 0)
    flush(node)
    node.await_idle()


def look(reader):
    """Makes a reader look at its store, without waiting until it has caught up. Returns what keeps it busy."""
    return reader.request("POST", "/api/v1/admin/await_idle?timeout=0.2").body


def splits_of(node):
    return node.whole_log().count("split a replica")


class Reader(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """Keeps a store as it was before two splits, and after them."""
        folder = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.before, cls.after = folder + "/before", folder + "/after"
        with cluster_of(1, settings(cls.after, ""), shards=1) as writer:
            (node,) = writer.nodes.values()
            history.fill(node)
            node.await_idle()
            shutil.copytree(cls.after, cls.before)
            split_twice(writer)
            admin(node, "tsdb/delete_series?match[]=m{n='2'}&start=%d&end=%d" % ((LATER_MS // 1000,) * 2))
            node.await_idle()
            node.kill()
        assert all(os.listdir("%s/a/%d" % (cls.after, shard)) for shard in range(3))

    def setUp(self):
        self.store = shutil.copytree(self.before, self.enterContext(tempfile.TemporaryDirectory()) + "/store")

    def replicate(self, without=()):
        """Copies the later store, but not the manifests of some shards. Each object appears at once."""
        left_out = ["store/%s/%d" % (kind, shard) for kind in ("manifests", "latest") for shard in without]
        left_out += ["store/wal"] if without else []  # It would have the data of those manifests.
        for path in sorted(pathlib.Path(self.after).rglob("*")):
            name = str(path.relative_to(self.after))
            if path.is_file() and not name.startswith(tuple(left_out)):
                os.makedirs(os.path.dirname(os.path.join(self.store, name)), exist_ok=True)
                os.replace(shutil.copy(path, self.store + "/../object"), os.path.join(self.store, name))

    def check_has_all(self, node):
        history.check(node)
        self.assertEqual(eventually(lambda: counts(node, LATER_MS)), (COUNT - 1, COUNT, COUNT))

    @contextlib.contextmanager
    def queried(self, node):
        """Checks that each answer in the meantime has the old data once. A query may fail."""
        done = threading.Event()

        def query():
            answers = {history.answered_counts(node)}
            while not done.wait(0.01):
                answers.add(history.answered_counts(node))
            return answers

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            answers = pool.submit(query)
            try:
                yield
            finally:
                done.set()
        self.assertEqual(answers.result(), {history.EXPECTED})

    def test_a_single_process_follows_and_can_take_over(self):
        with single(settings(self.store)) as reader:
            reader.wait_for("/-/ready")
            with self.queried(reader):
                self.replicate()
                reader.await_idle()
            self.assertEqual(splits_of(reader), 2)
            for end in reader.kill, reader.stop:
                self.check_has_all(reader)
                end()
                reader.start().wait_for("/-/ready")
            reader.stop()
            pathlib.Path(reader.config_path).write_text(settings(self.store, "take_over: 1"))
            flush(reader.start().wait_for("/-/ready"))
            self.check_has_all(reader)
        self.assertEqual(history.store_command(self.store, "check")[0], 0)

    def test_a_cluster_follows(self):
        with cluster_of(3, settings(self.store)) as reader:
            node = reader.queriers[0]
            with self.queried(node):
                self.replicate()
                node.await_idle()
            self.assertEqual(len(reader.wait_settled()["shards"]), 3)
            self.check_has_all(node)
            reader.compare_digests()

    def test_the_manifests_of_a_parent_come_first(self):
        with single(settings(self.store)) as reader:
            reader.wait_for("/-/ready")
            self.replicate(without=[1])
            wait_until(lambda: b"shard 0 has failed" in look(reader))
            history.check(reader)
            self.assertEqual((splits_of(reader), counts(reader, LATER_MS)), (0, NONE))
            self.replicate()
            reader.await_idle()
            self.check_has_all(reader)

    def test_the_manifests_of_the_children_come_first(self):
        with single(settings(self.store)) as reader:
            reader.wait_for("/-/ready")
            self.replicate(without=[0])
            reader.await_idle()
            history.check(reader)
            self.assertEqual(splits_of(reader), 2)
            self.replicate()
            reader.await_idle()
            self.check_has_all(reader)

    def test_a_split_fails_halfway(self):
        """A file or folder in the way stops it before the new shard is durable, or just after."""
        for obstacle, make, remove in ("shards/1", pathlib.Path.touch, os.unlink), ("splits", os.mkdir, os.rmdir):
            for crashes in False, True:
                self.setUp()
                with self.subTest(obstacle, crashes=crashes), single(settings(self.store)) as reader:
                    path = pathlib.Path(reader.wait_for("/-/ready").data_dir, obstacle)
                    make(path)
                    self.replicate()
                    look(reader)
                    reader.wait_for_log("failed to follow the shards")
                    history.check(reader)
                    if crashes:
                        reader.kill()
                    remove(path)
                    if crashes:
                        reader.start().wait_for("/-/ready")
                    reader.await_idle()
                    self.check_has_all(reader)

    def test_it_is_not_ready_if_the_store_has_other_shards(self):
        with single(settings(self.store)) as reader:
            reader.wait_for("/-/ready")
            self.replicate(without=[0, 1, 2])
            shutil.rmtree(self.store + "/store/manifests")
            self.assertEqual(history.store_command(self.store, "repair", "--apply")[0], 0)
            look(reader)
            reader.wait_for_log("the store has other shards")
            self.assertIn(b"cannot follow", reader.request("GET", "/-/ready").body)

    def test_it_follows_a_store_with_tiering(self):
        tiering = tiers.config(self.store + "/../tiering")
        with cluster_of(1, tiering, shards=1) as writer:
            (node,) = writer.nodes.values()
            write(node, OLD_MS)
            flush(node)
            tiers.await_stored(node)
            with single(tiering + "blocks: {read_only: true}\n") as reader:
                self.assertEqual(counts(reader.wait_for("/-/ready")), ALL)
                split_twice(writer)
                tiers.await_stored(node)
                reader.await_idle()
                self.assertEqual((splits_of(reader), counts(reader), counts(reader, LATER_MS)), (2, ALL, ALL))


if __name__ == "__main__":
    unittest.main()
