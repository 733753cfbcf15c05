"""Ingesters use the results of parts again, while samples of any age and the leaders of shards change. No answer is
older than the samples."""
import unittest

from cluster import Cluster
from reusing import Reusing

SHARDS = 5


class Reuse(Reusing, unittest.TestCase):
    def change(self):
        if self.random.randrange(8) == 0:
            # The shard keeps its leader if the other replica is not up to date.
            self.cluster.cli(
                "transfer-leader", str(self.random.randrange(SHARDS)), str(self.random.randint(1, 3)), check=False
            )
        super().change()

    def test_answers_are_those_without_results_of_others(self):
        with Cluster(distributors=1, queriers=1, shards=SHARDS) as self.cluster:
            self.begin(self.cluster.distributors[0], self.cluster.queriers[0], rounds=40)
            self.compare_answers()
            reused = sum(node.metrics()["tide_promql_cache_hit_steps_total"] for node in self.cluster.ingesters)
            print("%d steps used again" % reused)
        self.assertGreater(reused, 2000)  # By all together: each query has its own ingester.


if __name__ == "__main__":
    unittest.main()
