"""A node that responds but does not work stops nothing. Progress is checked while the fault lasts."""
import tempfile
import unittest

import gray_failures as gray
from alertmanager import Alertmanager
from cluster import Cluster
from waiting import wait_until


class GrayFailures(unittest.TestCase):
    def cluster(self, more=""):
        cluster = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=3, more=more)
        for node in cluster.ingesters:
            gray.control_disk(node)
        return cluster

    def serves_through(self, cause):
        manager = Alertmanager()
        self.addCleanup(manager.close)
        rules = self.enterContext(tempfile.NamedTemporaryFile("w"))
        print(gray.RULES, file=rules, flush=True)
        with self.cluster(f"ruler: {{rule_files: ['{rules.name}'], alertmanagers: ['{manager.url}']}}") as cluster:
            number = cluster.wait_settled()["controlLeader"]  # It also leads a shard.
            victim = cluster.by_number(number)
            gray.set_fault(victim, gray.FAULTS[cause])

            def write_until_noticed():
                """Some of these writes find the faulty node still leading."""
                gray.write(victim, "early")
                return victim.metrics()[f'tide_raft_node_fault{{cause="{cause}"}}'] == 1

            wait_until(write_until_noticed)
            gray.write(victim, cause)
            for node in cluster.ingesters:
                gray.write(node, node.name)
                self.assertEqual(gray.count(node, cause), gray.SERIES)
            gray.wait_for_alerts(manager, cause)
            for node in cluster.ingesters:
                wait_until(lambda: f"node {number}: {cause}" in gray.alarm(node), lambda: gray.alarm(node))
            wait_until(lambda: cause.encode() in (reply := victim.get("/-/ready")).body and reply.status == 503)

            def leaders():
                status = cluster.status()
                return {status["controlLeader"]} | {s[key] for s in status["shards"] for key in ("leader", "preferred")}

            wait_until(lambda: not leaders() & {0, number}, leaders)
            gray.set_fault(victim, 0)
            wait_until(lambda: not gray.alarm(victim) and number in cluster.leaders().values())
            cluster.wait_ready().compare_digests()

    def test_stalled_disk(self):
        self.serves_through("disk_stalled")

    def test_slow_disk(self):
        self.serves_through("disk_slow")

    def test_failing_disk(self):
        self.serves_through("disk_failing")

    def test_stuck_thread(self):
        self.serves_through("thread_stuck")

    def test_no_disk_is_blamed_if_all_are_slow(self):
        with self.cluster() as cluster:
            cluster.wait_settled()
            for node, sync_ms in zip(cluster.ingesters, (800, 800, 1000)):
                gray.set_fault(node, sync_ms)
            for n in range(6):
                gray.write(cluster.ingesters[n % 3], str(n))
            for node in cluster.ingesters:
                self.assertNotIn("cause=disk_slow", node.whole_log())


if __name__ == "__main__":
    unittest.main()
