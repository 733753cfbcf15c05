"""In a cluster, too, no response to a restricted user depends on hidden data. The process that is asked reads some
shards itself, and sends pushdowns and jobs for the others."""
import unittest

from cluster import Cluster
from label_access import CONFIG, Stores


class InCluster(Stores):
    def test_no_response_depends_on_hidden_data(self):
        cluster = Cluster(ingesters=0, all_roles=2, distributors=0, queriers=0, shards=4, replication=1, more=CONFIG)
        for node in cluster.nodes.values():
            self.prepare(node, with_hidden=True)
        self.enterContext(cluster).wait_settled()
        self.compare(cluster.nodes["a1"])
        self.check_counts(cluster.nodes["a1"], "tide_promql_pushdown_received_bytes_total")


if __name__ == "__main__":
    unittest.main()
