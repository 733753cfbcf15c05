"""A node that its peers find much slower than the others loses its leaderships and its queries."""
import time
import unittest

import gray_failures as gray
from cluster import ONLY_LOAD_OF_TEST, Cluster, slow_links_allowed
from waiting import wait_until

# A querier avoids a node for 5 s after a failed read, as when leaders change. This is longer.
AVOIDED_S = 7


class SlowNodes(unittest.TestCase):
    def wait_until_evicted(self, cluster, front, number, cause):
        def leaders():
            status = cluster.status()
            return {status["controlLeader"]} | {s[key] for s in status["shards"] for key in ("leader", "preferred")}

        wait_until(lambda: f"node {number}: {cause}" in gray.alarm(front), lambda: gray.alarm(front))
        wait_until(lambda: not leaders() & {0, number}, leaders)

    @unittest.skipUnless(slow_links_allowed(), "needs network namespaces and TAP devices")
    def test_the_control_leader_has_a_slow_link(self):
        with Cluster(distributors=0, queriers=0, shards=3, network=True) as cluster:
            front = cluster.add("f1", "distributor,querier").start()
            number = cluster.wait_settled()["controlLeader"]  # It also leads a shard.
            cluster.network.slow_down(cluster.by_number(number).name, delay_ms=300)
            self.wait_until_evicted(cluster, front, number, "network_slow")
            gray.write(front, "meanwhile")
            self.assertEqual(gray.count(front, "meanwhile"), gray.SERIES)
            cluster.network.remove_slow_link()
            wait_until(lambda: not gray.alarm(front) and number in cluster.leaders().values())

    def test_queries_avoid_an_idle_node_with_a_slow_disk(self):
        """Without writes its reads are fast, so the querier cannot find out by itself."""
        cluster = Cluster(distributors=0, queriers=1, shards=3, more=ONLY_LOAD_OF_TEST)
        for node in cluster.ingesters:
            gray.control_disk(node)
        with cluster:
            (querier,) = cluster.queriers
            number = cluster.wait_settled()["shards"][0]["leader"]
            victim = cluster.by_number(number)

            def gets_reads():
                before = victim.metrics()["tide_raft_reads_total"]
                for _ in range(6):  # The replicas take turns.
                    gray.count(querier, "nothing")
                return victim.metrics()["tide_raft_reads_total"] > before

            wait_until(gets_reads)
            gray.set_fault(victim, gray.FAULTS["disk_slow"])
            self.wait_until_evicted(cluster, querier, number, "disk_slow")
            last_read = time.monotonic()

            def is_avoided():
                nonlocal last_read
                if gets_reads():
                    last_read = time.monotonic()
                return time.monotonic() - last_read > AVOIDED_S

            wait_until(is_avoided)


if __name__ == "__main__":
    unittest.main()
