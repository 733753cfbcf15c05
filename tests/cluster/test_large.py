"""A cluster with so many ingesters that they form copysets, and that the control leader relays the leaders of
shards."""
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import wait_until

AT_S = 1_700_000_000
SERIES = 200


class Large(unittest.TestCase):
    def write_and_read(self, cluster, step):
        body = b"".join(v1_series({"__name__": "x", "s": str(s)}, [((AT_S + step) * 1000, 1.0)]) for s in range(SERIES))
        wait_until(lambda: cluster.distributors[0].write(body).status == 204, "a write")

        def count():
            reply = cluster.queriers[0].get("/api/v1/query", query="sum(count_over_time(x[1h]))", time=str(AT_S + step))
            return reply.status == 200 and reply.json()["data"]["result"][0]["value"][1]

        self.assertEqual(wait_until(count, "a query"), str(SERIES * step))

    def wait_relayed(self, cluster):
        """Waits until each process but one watches a single ingester. Returns the one: the control leader."""

        def relay():
            others = [node for node in cluster.nodes.values() if node.metrics()["tide_cluster_watched_nodes"] != 1]
            return others[0] if len(others) == 1 and others[0].metrics()["tide_cluster_control_is_leader"] else None

        return wait_until(relay, "one relay")

    def test_leaders_are_found_when_the_relay_hangs(self):
        with Cluster(ingesters=6, distributors=1, queriers=1, shards=12) as cluster:
            status = cluster.wait_settled()
            copysets = {frozenset(replica["node"] for replica in shard["replicas"]) for shard in status["shards"]}
            self.assertEqual(sorted(node for copyset in copysets for node in copyset), [1, 2, 3, 4, 5, 6])
            self.write_and_read(cluster, 1)
            relay = self.wait_relayed(cluster)
            relay.suspend()
            self.write_and_read(cluster, 2)
            relay.resume()
            cluster.wait_settled()
            relay = self.wait_relayed(cluster)
            next(node for node in cluster.ingesters if node is not relay).kill()
            self.write_and_read(cluster, 3)


if __name__ == "__main__":
    unittest.main()
