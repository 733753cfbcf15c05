"""A node that its peers find much slower than the others loses its leaderships. The simulation has the other
kinds of slowness, and checks the times."""
import unittest

import gray_failures as gray
from cluster import Cluster, slow_links_allowed
from waiting import wait_until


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


if __name__ == "__main__":
    unittest.main()
