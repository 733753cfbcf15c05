"""The share of an owner in a rate limit, and its refusals, are those of all distributors together."""
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import answered, eventually, wait_until

# A minute has room for 600 samples.
CONFIG = "limits: {cost_attribution_label: namespace, ingestion_rate: 10, ingestion_burst_size: 1}\n"


class FairShares(unittest.TestCase):
    def write(self, distributor, **counts):
        self.number += 1
        body = b"".join(
            v1_series({"__name__": "x%d" % self.number, "namespace": owner, "n": str(n)}, [(self.at, 1.0)])
            for owner, count in counts.items()
            for n in range(count)
        )
        return answered(lambda: self.cluster.distributors[distributor].write(body))

    def test_an_owner_gains_nothing_from_a_second_distributor(self):
        self.cluster = self.enterContext(Cluster(ingesters=1, replication=1, distributors=2, queriers=1, more=CONFIG))
        self.cluster.wait_settled()
        self.at, self.number = int(time.time() * 1000), 0
        # The first requests empty the buckets. Neither distributor alone then gets enough for a minute.
        for count in 3000, 400:
            for distributor in 0, 1:
                self.assertEqual(self.write(distributor, guest=count, shop=1).status, 204)
        for distributor in 0, 1:
            wait_until(lambda: b"more than its share" in self.write(distributor, guest=1).body)
            self.assertLess(self.number, 190)
            self.assertEqual(self.write(distributor, shop=1).status, 204)

        def refused():
            owners = self.cluster.queriers[0].get("/api/v1/status/owners").json()["data"]["owners"]
            return {owner["name"]: owner.get("refused", {}).get("samples") for owner in owners}

        eventually(lambda: self.assertEqual(refused(), {"guest": 2, "shop": None}))


if __name__ == "__main__":
    unittest.main()
