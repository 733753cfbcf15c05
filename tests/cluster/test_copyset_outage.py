"""The copyset with shard 0, which has all rules and their states, fails. A tenant of the other one is still served."""
import json
import time
import unittest

from alertmanager import Alertmanager
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import v1_series
from waiting import answered, wait_until

TENANTS = [f"team{n}" for n in range(4)]
DASHBOARDS = "/api/v1/dashboards"
GROUP = {"name": "g", "interval": "1s", "rules": [{"alert": "A", "expr": "fire"}]}


class CopysetOutage(unittest.TestCase):
    def write(self, tenant, metric, names):
        samples = [(int(time.time() * 1000), 1)]
        body = b"".join(v1_series({"__name__": metric, "n": str(name)}, samples) for name in names)
        return answered(lambda: self.cluster.distributors[0].write(body, tenant=tenant))

    def starts(self, name):
        return [alert["startsAt"] for alert in self.manager.told("A") if alert["labels"]["n"] == name]

    def fire(self, tenant, name):
        self.assertEqual(self.write(tenant, "fire", [name]).status, 204)
        wait_until(lambda: self.starts(name), name)

    def split(self):
        """Returns the ingesters of shard 0, and a tenant that has nothing there."""

        def copysets():
            nodes = [{r["node"] for r in shard["replicas"]} for shard in self.cluster.wait_settled()["shards"]]
            return len(nodes) == 2 and not nodes[0] & nodes[1] and nodes

        for tenant in TENANTS:
            self.write(tenant, "m", range(50))
        self.cluster.queriers[0].await_idle()  # A split cuts where the leader's last report says.
        wait_until(lambda: self.cluster.cli("split", "0", check=False)[0] == 0)
        first = [self.cluster.by_number(number) for number in wait_until(copysets)[0]]

        def elsewhere():
            metrics = [node.metrics() for node in first]
            return [
                t for t in TENANTS if not any(m.get(f'tide_ingester_tenant_series{{tenant="{t}"}}') for m in metrics)
            ]

        return first, wait_until(lambda: len(found := elsewhere()) in (1, 2) and found)[0]

    def expect_no_dashboards(self, querier):
        """The last replica cannot know that nobody has changed or uploaded one."""
        for method, path in ("GET", ""), ("GET", "/a"), ("GET", "/b"), ("DELETE", "/b"):
            self.assertEqual(querier.request(method, DASHBOARDS + path).status, 503, (method, path))

    def test_other_tenants_are_served(self):
        self.manager = Alertmanager()
        self.addCleanup(self.manager.close)
        config = f"ruler: {{alertmanagers: ['{self.manager.url}']}}\nlimits: {{max_global_series_per_user: 100}}"
        self.cluster = self.enterContext(Cluster(6, 1, 1, more=ONLY_LOAD_OF_TEST + config))
        ruler, querier = self.cluster.add("r1", "ruler").start(), self.cluster.queriers[0]
        first, tenant = self.split()
        for name in TENANTS:
            headers = {"X-Scope-OrgID": name}
            reply = answered(lambda: ruler.request("POST", "/config/v1/rules/f", json.dumps(GROUP), headers))
            self.assertEqual(reply.status, 202, reply)
        self.fire(tenant, "before")
        self.assertEqual(querier.request("POST", DASHBOARDS, json.dumps({"uid": "a", "title": "A"})).status, 200)
        self.assertEqual(querier.get(DASHBOARDS).json()["warnings"], [])

        for node in first[:2]:
            node.kill()
        self.fire(tenant, "without a quorum")
        wait_until(lambda: b"is ready, but 1 of 2" in self.cluster.distributors[0].get("/-/ready").body)
        wait_until(lambda: b"without a quorum" in querier.get("/api/v1/alerts", tenant).body)
        self.expect_no_dashboards(querier)

        ruler.stop()
        ruler = self.cluster.add("r2", "ruler").start()
        self.fire(tenant, "by a new ruler, with the rules of the last replica")

        first[2].kill()
        ruler.stop()
        ruler.start()
        self.fire(tenant, "after a restart, with the rules on its disk")

        # The distributor has last sent some of these series to shard 0.
        # A series is only rejected for good after the quotas have been rebalanced.
        self.assertEqual(self.write(tenant, "m", range(200)).status, 400)

        for node in first:
            node.launch()
        for name in set(TENANTS) - {tenant}:
            self.fire(name, name)
        for name in ("before", "without a quorum"):
            self.assertGreater(len(self.starts(name)), 1)
            self.assertEqual(len(set(self.starts(name))), 1, name)


if __name__ == "__main__":
    unittest.main()
