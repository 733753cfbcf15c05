"""Ingesters restart with each other's IP addresses, as pods do, and their names follow only later."""
import time
import unittest

from cluster import mounts_allowed
from gray_failures import NamedCluster, alarm
from tidemark import v1_series
from waiting import answered, wait_until


@unittest.skipUnless(mounts_allowed(), "needs the permission to mount")
class ReusedAddresses(unittest.TestCase):
    def test_all_roles_find_the_right_nodes(self):
        with NamedCluster(distributors=1, queriers=1, shards=3) as cluster:
            for node in cluster.ingesters:
                node.kill()
            cluster.move(1)
            for node in cluster.ingesters:
                node.launch()
            for node in cluster.nodes.values():
                wait_until(lambda: "belongs to another node" in node.whole_log())
            wait_until(lambda: "address_reused" in alarm(cluster.queriers[0], "unreachable_node"))
            cluster.publish(1)
            now = int(time.time())
            body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(now * 1000, 1)]) for n in range(50))
            self.assertEqual(answered(lambda: cluster.distributors[0].write(body)).status, 204)
            cluster.wait_settled()
            reply = answered(lambda: cluster.queriers[0].get("/api/v1/query", query="m", time=now))
            self.assertEqual(len(reply.json()["data"]["result"]), 50)


if __name__ == "__main__":
    unittest.main()
