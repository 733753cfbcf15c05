"""A cluster whose history survives the loss of its disks: docs/how-to/disaster-recovery.md."""
import contextlib
import json
import pathlib
import re
import shlex
import shutil
import signal
import tempfile
import time
import unittest

import backups
import history
import object_store
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from label_access import USERS, log_in
from moving import collect_garbage
from seed import SEED
from steps import Load
from tidemark import PROGRAM, Client, Tidemark, v1_series
from tiers import ALL, OLD_MS, admin, counts, flush, names, write
from waiting import TIMEOUT_S, answered, eventually, wait_until

RUNBOOK = pathlib.Path(__file__).parents[2] / "docs/how-to/disaster-recovery.md"
QUIET = ONLY_LOAD_OF_TEST + "span_metrics: {interval: 0s}\n"
PAIRS = "ha: {replica_label: replica, cluster_label: cluster}\n"


def cluster_of(count, more, **options):
    return Cluster(ingesters=0, all_roles=count, distributors=0, queriers=0, more=more, **options)


def nodes(cluster):
    return [node for node in cluster.nodes.values() if node.alive()]


def runbook_block(language):
    """Returns the first example in a language under the heading "Taking over"."""
    section = RUNBOOK.read_text(encoding="utf-8").partition("\n## Taking over\n")[2]
    return re.search(r"```%s\n(.*?)```" % language, section, re.S)[1]


def runbook_words(command, cluster, node):
    """Returns a command of the runbook for one of three nodes, with the addresses and paths of the test."""
    replacements = {
        "^tidemark": PROGRAM,
        "tidemark.yaml": node.config_path,
        "web.yaml": cluster.dir + "/web.yaml",
        "/var/lib/tidemark": node.data_dir,
    }
    replacements["(?<=--advertise )a:9095"] = node.rpc
    replacements.update({name + ":9095": seed for name, seed in zip("abc", cluster.seeds)})
    for pattern, text in replacements.items():
        command = re.sub(pattern, text, command)
    return shlex.split(command, comments=True)


def scrape_by_pair(node, ms):
    for replica in "ab":
        series = v1_series({"__name__": "up", "cluster": "eu", "replica": replica}, [(ms, 1.0)])
        assert answered(lambda: node.write(series, tenant="pair")).status == 204


def keep_only_blocks(node):
    for path in pathlib.Path(node.data_dir).iterdir():
        if path.name != "blocks":
            shutil.rmtree(path) if path.is_dir() else path.unlink()


def take_over(node):
    node.args += history.take_over()


def repair_folder(node, *more):
    code, said = history.node_store_command(node, "repair", "--apply", *more)
    assert code == 0, said


def newest_manifest(folder, shard):
    """Returns the highest number among the manifests of a shard, or 0."""
    paths = pathlib.Path(folder, "store/manifests", str(shard)).glob("*-*")
    return max((int(path.name.partition("-")[0]) for path in paths), default=0)


def await_local_manifests(cluster):
    """Waits until all replicas of each shard have its last manifest."""

    def are_equal(shard):
        folders = [cluster.by_number(replica["node"]).data_dir + "/blocks" for replica in shard["replicas"]]
        numbers = {newest_manifest(folder, shard["shard"]) for folder in folders}
        return len(numbers) == 1 and numbers != {0}

    wait_until(lambda: all(map(are_equal, cluster.wait_settled()["shards"])))


class Attach(unittest.TestCase):
    def folder(self):
        return self.enterContext(tempfile.TemporaryDirectory())

    def test_six_ingesters_lose_every_disk(self):
        server = self.enterContext(contextlib.closing(object_store.Server("127.0.0.1", "bucket")))
        env = dict(object_store.KEYS, AWS_ENDPOINT_URL="http://127.0.0.1:%d" % server.port)
        stores = "blocks: {store: s3://bucket/history}\ntiering: {store: s3://bucket/tiering, interval: 1s}\n"
        old = cluster_of(6, ONLY_LOAD_OF_TEST + tiers.SETTINGS + stores + PAIRS, shards=2)
        for node in old.nodes.values():
            node.env.update(env)
        with old:
            node = nodes(old)[0]
            write(node, OLD_MS, "b")
            flush(node)
            old.wait_settled()
            for shard in "0", "2":
                wait_until(lambda: old.cli("split", shard, "--wait", check=False)[0] == 0)
                old.wait_settled()
            history.fill(node)
            scrape_by_pair(node, tiers.NOW_MS)
            node.await_idle()
            history.check(node)
            for node in nodes(old):
                node.kill()

        # The retention of logs and traces comes from the store. Their defaults would hide the old ones.
        new = cluster_of(3, "")
        (run,) = runbook_block("sh").splitlines()
        pathlib.Path(new.dir, "web.yaml").write_text(json.dumps({"users": USERS}))
        for node in new.nodes.values():
            pathlib.Path(node.config_path).write_text(
                stores + PAIRS + QUIET + "shards: 7\ncluster: {bootstrap: false}\n"
            )
            log_in(node, new.dir + "/web.yaml")
            ports = ["--rpc-listen", node.rpc, "--web.listen-address", "%s:%d" % (node.host, node.port)]
            node.command = (runbook_words(run, new, node) + ports).copy
            node.env.update(env)
        with new:
            node = nodes(new)[0]
            history.check(node)
            self.assertEqual(counts(node, tenant="b"), ALL)
            self.assertEqual(len(new.wait_settled()["shards"]), 4)
            self.assertEqual(Client(node.host, node.port).get("/api/v1/labels").status, 401)
            scrape_by_pair(node, tiers.NOW_MS + 15000)
            scrapes = node.query("count_over_time(up[1m])", tiers.NOW_MS / 1000 + 20, "pair")
            self.assertEqual([series["value"][1] for series in scrapes], ["2"])
            write(node, OLD_MS + 5000, "b")
            admin(node, "compact?wait=true")
            wait_until(lambda: new.cli("split", "1", "--wait", check=False)[0] == 0)
            new.wait_settled()
            new.compare_digests()
            history.check(node)
            self.assertEqual((counts(node, tenant="b"), counts(node, OLD_MS + 5000, "b")), (ALL, ALL))

    def test_a_number_that_was_used_creates_no_cluster_without_bootstrap(self):
        more = QUIET + "blocks: {store: '%s'}\n" % self.folder()
        for args in [], history.take_over():
            with Tidemark(config=more.replace(ONLY_LOAD_OF_TEST, ""), args=args) as alone:
                flush(alone.wait_for("/-/ready"))
        with contextlib.closing(cluster_of(1, more, replication=1)) as new:
            (node,) = new.nodes.values()
            node.args += history.take_over() + ["--set", "cluster.bootstrap=false"]
            self.assertIn("blocks.take_over=2", node.launch().wait_for_log("only a takeover creates a cluster"))
            time.sleep(2)
            self.assertTrue(node.alive())
            self.assertNotIn("attaching to the history", node.whole_log())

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

        with Tidemark(config="self_scrape: {interval: 0s}\n" + more, args=history.take_over()) as alone:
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

    def test_a_handover_under_load_and_a_reader(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with Cluster(distributors=1, queriers=1, shards=2, more=more) as old:
            tiers.write(old.distributors[0], OLD_MS)
            flush(old.queriers[0])
            alone = more.replace(ONLY_LOAD_OF_TEST, "self_scrape: {interval: 0s}\n")
            reader = self.enterContext(Tidemark(config=alone, args=["--set", "blocks.read_only=true"]))
            reader.wait_for("/-/ready")
            wait_until(lambda: old.cli("split", "0", "--wait", check=False)[0] == 0)
            with Load(old, writers=1, series=50, samples_per_second=2000, seed=SEED) as load:
                load.wait_for_progress()
                self.assertIn("blocks.take_over=2.", history.command(old.queriers[0], "handover")[1])
        reader.await_idle()
        self.assertGreater(load.check(reader), 0)
        with Tidemark(config=alone, args=history.take_over(2)) as new:
            self.assertGreater(load.check(new.wait_for("/-/ready")), 0)

    def test_the_folders_of_blocks_are_enough(self):
        with cluster_of(4, ONLY_LOAD_OF_TEST + tiers.SETTINGS, shards=2) as cluster:
            # The seed whose address sorts first bootstraps a cluster, from the manifests in its own folder.
            everyone = sorted(nodes(cluster), key=lambda node: node.rpc)
            history.fill(everyone[0])
            wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
            flush(everyone[0])
            await_local_manifests(cluster)
            self.assertIn("is in use", history.node_store_command(everyone[0], "repair", "--apply", "--set-aside")[1])
            for node in everyone:
                node.kill()
            for node in everyone:
                repair_folder(node, "--set-aside")
                self.assertTrue(any(pathlib.Path(node.data_dir).glob("set-aside-*/log")))
                take_over(node)
            # Only the last ingester still has manifests of shard 1.
            for node in everyone[:3]:
                shutil.rmtree(node.data_dir + "/blocks/store/manifests/1")
            for node in everyone:
                node.launch()
            wait_until(lambda: any("it has no manifest of shard" in node.whole_log() for node in everyone))

            for node in everyone:
                node.kill()
            for node in everyone:
                repair_folder(node, "--set-aside")
            cluster.start()
            history.check(everyone[0])
            self.assertEqual(len(cluster.wait_settled()["shards"]), 3)

            # The manifests of a shard leave a node after its blocks.
            cluster.cli("drain", str(cluster.number_of(everyone[3])), "--wait")
            wait_until(lambda: not history.manifests(everyone[3].data_dir + "/blocks"))
            history.check(everyone[0])

    def test_a_recovered_survivor_adopts_a_salvaged_folder(self):
        with cluster_of(3, ONLY_LOAD_OF_TEST + tiers.SETTINGS, shards=2) as cluster:
            survivor, *others = nodes(cluster)
            lost = [str(cluster.number_of(node)) for node in others]
            cluster.wait_settled()
            survivor.kill()
            cluster.await_leaders(lost)
            history.fill(others[0])
            for node in others:
                node.kill()
            for node in others:
                shutil.copytree(node.data_dir + "/blocks", survivor.data_dir + "/blocks", dirs_exist_ok=True)
            survivor.launch()
            wait_until(lambda: "The cluster is recovered" in cluster.cli("recover", "--force", *lost, check=False)[1])
            eventually(lambda: history.check(survivor))

    def test_a_salvage_that_comes_too_late_undoes_nothing(self):
        with cluster_of(1, ONLY_LOAD_OF_TEST + tiers.SETTINGS, shards=1, replication=1) as cluster:
            (node,) = nodes(cluster)
            write(node, OLD_MS)
            flush(node)
            node.kill()
            earlier = shutil.copytree(node.data_dir, self.folder() + "/data")
            cluster.start()
            for ms in range(1, 13):  # The history that is lost has more manifests than the one that goes on.
                write(node, OLD_MS + 5000 * ms)
                flush(node)
            node.kill()
            salvaged = shutil.move(node.data_dir, self.folder())
            shutil.move(earlier, node.data_dir)
            cluster.start()
            admin(node, "tsdb/delete_series?match[]=m{n='1'}")
            shutil.copytree(salvaged + "/blocks", node.data_dir + "/blocks", dirs_exist_ok=True)
            flush(node)
            node.wait_for_log("moved them aside")
            self.assertEqual(counts(node), history.EXPECTED[0])

    def test_the_folder_of_one_ingester_with_split_shards(self):
        with cluster_of(1, ONLY_LOAD_OF_TEST + tiers.SETTINGS, shards=1, replication=1) as cluster:
            (node,), tenants = nodes(cluster), "abcdef"
            for tenant in tenants:
                write(node, OLD_MS, tenant)
            node.await_idle()  # A split cuts where the leader's last report says.
            flush(node)
            before = names(node.data_dir + "/blocks")
            wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
            wait_until(lambda: collect_garbage(node) or before - names(node.data_dir + "/blocks"))
            flush(node)
            node.kill()
            keep_only_blocks(node)

            with self.subTest("a single process reads the links"):
                copy = shutil.copytree(node.data_dir, self.folder() + "/data")
                with Tidemark(
                    config=ONLY_LOAD_OF_TEST + tiers.SETTINGS, data_dir=copy, args=history.take_over()
                ) as alone:
                    alone.wait_for("/-/ready")
                    self.assertEqual([counts(alone, tenant=tenant) for tenant in tenants], [ALL] * len(tenants))

            with self.subTest("another cluster refuses it"), cluster_of(1, QUIET, replication=1) as other:
                joining = other.add("a2", "all")
                shutil.copytree(node.data_dir + "/blocks", joining.data_dir + "/blocks")
                self.assertEqual(joining.launch().process.wait(TIMEOUT_S), 1)
                self.assertIn("has the history of another installation", joining.whole_log())

            with self.subTest("the last shard is lost"):
                shutil.rmtree(node.data_dir + "/blocks/store/manifests/1")
                take_over(node)
                node.launch().wait_for_log("it has no manifest of shard 1")
                node.kill()
                repair_folder(node)
                cluster.start()
                self.assertEqual([counts(node, tenant=tenant) for tenant in tenants], [ALL] * len(tenants))

    def test_recover_creates_lost_shards_again(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with cluster_of(6, more, shards=4) as cluster:
            history.fill(nodes(cluster)[0])
            backups.run("backup", nodes(cluster)[0], place := self.folder())
            backups.run("restore", nodes(cluster)[0], place)
            status = cluster.wait_settled()
            copysets = [{replica["node"] for replica in shard["replicas"]} for shard in status["shards"]]
            lost = next(each for each in copysets if status["controlLeader"] not in each)
            for node in [cluster.by_number(number) for number in lost]:
                node.kill()
            words = ("recover", "--force", *map(str, lost))
            said = wait_until(lambda: "is recovered" in (text := cluster.cli(*words, check=False)[1]) and text)
            self.assertIn("creates it again from its manifests", said)
            self.assertIn("has logs until %s" % time.strftime("%FT%T", time.gmtime(tiers.NOW_MS // 1000)), said)
            node = nodes(cluster)[0]
            history.check(node)
            write(node, OLD_MS, "b")
            cluster.wait_settled()
            cluster.compare_digests()
            self.assertEqual(counts(node, tenant="b"), ALL)
            # A recovery may lose blocks, so the earlier backups no longer count as this installation's.
            backups.run("backup", node, place, "--keep", "1")
            self.assertEqual(len(backups.titles(place)), 2)
            self.assertIn("different installations", backups.run("restore", node, place, code=1))

    def test_a_recovered_survivor_adopts_what_it_has_missed(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with cluster_of(3, more, shards=2) as cluster:
            survivor, *others = nodes(cluster)
            lost = [str(cluster.number_of(node)) for node in others]
            cluster.wait_settled()
            survivor.kill()
            cluster.await_leaders(lost)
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
        cluster.start_fenced().wait_settled()

    def test_volumes_from_a_snapshot_take_over_newer_blocks_but_not_a_split(self):
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.folder()
        with cluster_of(3, more, shards=2) as cluster:
            everyone = nodes(cluster)
            with self.rolled_back(cluster):
                history.fill(everyone[0])
            wait_until(lambda: any("cluster set blocks.take_over=1 " in node.whole_log() for node in everyone))
            cluster.cli("set", "blocks.take_over=1")
            eventually(lambda: history.check(everyone[0]))
            with self.rolled_back(cluster):
                wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
                flush(everyone[0])
            wait_until(lambda: any(node.metrics()["tide_ingester_fenced_shards"] for node in everyone))
            cluster.cli("set", "blocks.take_over=2")
            wait_until(lambda: any("with empty data directories" in node.whole_log() for node in everyone))
            wait_until(lambda: cluster.cli("split", "1", check=False)[0] == 0)
            wait_until(lambda: any("has used the object store" in node.whole_log() for node in everyone))
            self.assertEqual(len(cluster.status()["shards"]), 2)

    def test_a_shard_that_no_manifest_has_gets_its_half_of_what_a_copy_has_flushed(self):
        store = pathlib.Path(self.folder(), "store")
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % store
        with cluster_of(1, more, shards=2, replication=1) as cluster:
            (node,) = nodes(cluster)
            write(node, tiers.NOW_MS)
            flush(node)
            node.await_idle()  # A split cuts where the leader's last report says.
            away = store.rename(store.with_name("away"))
            store.touch()
            node.process.send_signal(signal.SIGSTOP)
            copy = shutil.copytree(node.data_dir, self.folder() + "/copy")
            node.process.send_signal(signal.SIGCONT)
            wait_until(lambda: cluster.cli("split", "0", check=False)[0] == 0)
            cluster.wait_status(lambda status: len(status["shards"]) == 3)
            node.kill()
            store.unlink()
            away.rename(store)
            original = shutil.move(node.data_dir, self.folder() + "/original")
            shutil.move(copy, node.data_dir)
            node.start().wait_for("/-/ready")
            write(node, OLD_MS)
            flush(node)
            node.kill()
            shutil.rmtree(node.data_dir)
            shutil.move(original, node.data_dir)
            cluster.start_fenced().cli("set", "blocks.take_over=1")
            eventually(lambda: flush(node))
            node.await_idle()
            self.assertEqual((counts(node, OLD_MS), counts(node, tiers.NOW_MS)), (ALL, ALL))

    def test_a_shard_that_no_manifest_has_gets_its_half_of_what_a_later_writer_has_flushed(self):
        store = pathlib.Path(self.folder(), "store")
        more = ONLY_LOAD_OF_TEST + tiers.SETTINGS + "blocks: {store: '%s'}\n" % store
        with cluster_of(1, more, shards=2, replication=1) as cluster:
            (node,) = nodes(cluster)
            write(node, tiers.NOW_MS)
            flush(node)
            write(node, tiers.NOW_MS + 5000)
            node.await_idle()  # A split cuts where the leader's last report says.
            away = store.rename(store.with_name("away"))
            store.touch()
            wait_until(lambda: cluster.cli("split", "0", check=False)[0] == 0)
            cluster.wait_status(lambda status: len(status["shards"]) == 3)
            node.kill()
            store.unlink()
            away.rename(store)
            with Tidemark(config=more, args=history.take_over(1)) as other:
                other.await_idle()
                write(other, OLD_MS)
                flush(other)
                other.await_idle()
            cluster.start_fenced().cli("set", "blocks.take_over=2")
            eventually(lambda: flush(node))
            node.await_idle()
            self.assertEqual((counts(node, OLD_MS), counts(node, tiers.NOW_MS)), (ALL, ALL))


if __name__ == "__main__":
    unittest.main()
