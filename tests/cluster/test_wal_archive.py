"""The WAL archive of a cluster: failovers, splits and quorum loss. api/test_wal_archive.py has the rest."""
import contextlib
import os
import shutil
import signal
import tempfile
import time
import unittest

import history
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from object_store import KEYS, Proxy, Server, change_answer, say
from tidemark import Tidemark
from tiers import ALL, NOW_MS, counts, write
from waiting import eventually, wait_until

TIMES = [NOW_MS + step * 5000 for step in range(4)]
os.environ.update(KEYS, no_proxy="*")


class WalArchive(unittest.TestCase):
    def setUp(self):
        self.store = self.enterContext(tempfile.TemporaryDirectory()) + "/store"

    def settings(self, more=""):
        """With this interval, only await_idle() makes a segment."""
        blocks = "blocks: {store: '%s', archive_interval: 1h, %s}\n" % (self.store, more)
        return ONLY_LOAD_OF_TEST + tiers.SETTINGS + blocks

    def cluster(self, more="", **options):
        return Cluster(ingesters=0, all_roles=3, distributors=0, queriers=0, more=self.settings(more), **options)

    def check(self, node, times):
        node.await_idle()
        self.assertEqual(eventually(lambda: [counts(node, ms) for ms in times]), [ALL] * len(times))

    def test_a_backlog_outlives_its_leader_and_a_split(self):
        with self.cluster(shards=1) as cluster:
            leader = cluster.by_number(cluster.wait_settled()["shards"][0]["leader"])
            node = next(other for other in cluster.ingesters if other is not leader)
            write(node, TIMES[0])
            node.await_idle()
            write(node, TIMES[1])
            leader.kill()
            write(node, TIMES[2])
            leader.start()
            cluster.wait_settled()
            wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
            write(node, TIMES[3])
            node.await_idle()
            for each in cluster.ingesters:
                each.kill()
        with self.cluster("take_over: 1") as cluster:
            self.check(cluster.queriers[0], TIMES)
            cluster.compare_digests()
            for each in cluster.ingesters:
                each.kill()
        with Tidemark(config=self.settings(), args=history.take_over(2)) as single:
            self.check(single.wait_for("/-/ready"), TIMES)

    def test_a_former_leader_uploads_nothing_before_it_has_looked_at_the_store_again(self):
        """It has been the writer, and only its successor has seen the takeover."""
        server = self.enterContext(contextlib.closing(Server("127.0.0.1", "blocks")))
        proxy = self.enterContext(contextlib.closing(Proxy(server.port)))
        s3, self.store = "s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}", "s3://blocks/fenced"

        def lead(number):
            wait_until(lambda: cluster.cli("transfer-leader", "0", str(number), "--wait", check=False)[0] == 0)

        with self.cluster(s3 % proxy.port, shards=1) as cluster:
            cluster.wait_settled()
            for number in 1, 2:
                lead(number)
                cluster.by_number(number).await_idle()
            with Tidemark(config=self.settings(s3 % server.port), args=history.take_over(1)) as other:
                other.wait_for("/-/ready").await_idle()
            cluster.by_number(2).await_idle()
            write(cluster.by_number(2), NOW_MS)
            proxy.always["GET"] = say(403)
            lead(1)
            refused = len(proxy.seen("GET"))
            wait_until(lambda: len(proxy.seen("GET")) >= refused + 3, "the leader does not retry")
            self.assertEqual([put.path for put in proxy.seen("PUT") if "/wal/" in put.path], [])

    def test_no_replica_of_a_recent_snapshot_gives_a_short_answer_without_a_warning(self):
        server = self.enterContext(contextlib.closing(Server("127.0.0.1", "blocks")))
        proxy = self.enterContext(contextlib.closing(Proxy(server.port)))
        snapshots, self.store = self.enterContext(tempfile.TemporaryDirectory()), "s3://blocks/snapshot"
        path = "/api/v1/query?query=m[1s]&time=%.3f" % (TIMES[1] / 1000 + 0.5)

        def all_are_complete():
            replies = [node.request("GET", path, headers={"X-Scope-OrgID": "a"}) for node in nodes]
            answers = [reply.json() for reply in replies if reply.status == 200]
            unwarned = [len(answer["data"]["result"]) for answer in answers if not answer.get("warnings")]
            self.assertLessEqual(set(unwarned), {tiers.COUNT})
            return len(unwarned) == len(nodes)

        with self.cluster("s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}" % proxy.port, shards=1) as cluster:
            nodes = cluster.ingesters
            cluster.wait_settled()
            write(nodes[0], TIMES[0])
            nodes[0].await_idle()
            for node in nodes:
                node.process.send_signal(signal.SIGSTOP)
            copies = [shutil.copytree(node.data_dir, "%s/%d" % (snapshots, n)) for n, node in enumerate(nodes)]
            for node in nodes:
                node.process.send_signal(signal.SIGCONT)
            write(nodes[0], TIMES[1])
            nodes[0].await_idle()
            for node, copy in zip(nodes, copies):
                node.kill()
                shutil.rmtree(node.data_dir)
                shutil.move(copy, node.data_dir)
            proxy.always["GET"] = change_answer(lambda *answer: time.sleep(0.02) or answer)
            for node in nodes:
                node.launch()
            for node in nodes:
                node.wait_for("/-/healthy")
            wait_until(all_are_complete)

    def test_a_survivor_gets_what_it_has_missed(self):
        with self.cluster(shards=2) as cluster:
            survivor, *lost = cluster.ingesters
            write(survivor, TIMES[0])
            survivor.await_idle()
            numbers = [cluster.number_of(node) for node in lost]
            survivor.kill()
            cluster.await_leaders(numbers)  # During a transfer, no node reports the lag of the shard.
            write(lost[0], TIMES[1])
            cluster.cli("set", "blocks.archive_interval=1s")
            wait_until(lambda: not any(node.metrics()["tide_ingester_archive_lag_seconds"] for node in lost))
            for node in lost:
                node.kill()
            survivor.start()
            names = [node.rpc for node in lost]
            wait_until(lambda: cluster.cli("recover", *names, "--force", check=False)[0] == 0)
            eventually(lambda: self.assertEqual([counts(survivor, ms) for ms in TIMES[:2]], [ALL] * 2))


if __name__ == "__main__":
    unittest.main()
