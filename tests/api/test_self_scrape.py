"""Processes store their own metrics in the tenant _tidemark, alone and in a cluster."""
import re
import time
import unittest

from cluster import Cluster
from tidemark import OWN_TENANT, Tidemark, v1_series
from waiting import answered, wait_until

OFTEN = ["--self-scrape.interval", "1s"]


def up(tide, query="up"):
    """Returns the instances. A cluster answers 503 while a shard has no leader."""
    reply = answered(lambda: tide.get("/api/v1/query", OWN_TENANT, query=query))
    assert reply.status == 200, reply
    return {series["metric"]["instance"] for series in reply.json()["data"]["result"]}


class OwnMetrics(unittest.TestCase):
    def test_the_metrics_are_those_of_a_scrape(self):
        with Tidemark(
            config="limits: {max_global_series_per_user: 10, max_global_series_per_metric: 2}\n", args=OFTEN
        ) as tide:
            wait_until(lambda: up(tide))
            exposed = {
                line.rsplit(" ", 1)[0] for line in tide.get("/metrics").body.decode().splitlines() if line[0] != "#"
            }
            (instance,) = up(tide)
            self.assertRegex(instance, r"^[^:]+:%d$" % tide.port)
            # Each shard stores its part of a scrape at its own time.
            (series,) = wait_until(
                lambda: tide.query(
                    'process_max_fds{job="tidemark", instance="%s"}' % instance, time.time(), tenant=OWN_TENANT
                )
            )
            self.assertEqual(series["value"][1], "%d" % tide.metrics()["process_max_fds"])
            # Some metrics begin with their first event.
            wait_until(
                lambda: not {re.split("[{ ]", series)[0] for series in exposed}
                - set(tide.get("/api/v1/label/__name__/values", tenant=OWN_TENANT).json()["data"])
            )
            self.assertEqual(tide.get("/api/v1/label/__name__/values").json()["data"], [])  # Those of the usual tenant.

    def test_nobody_else_changes_them(self):
        with Tidemark(args=OFTEN) as tide:
            wait_until(lambda: up(tide))
            now = int(time.time() * 1000)
            forged = v1_series({"__name__": "forged"}, [(now, 1.0)])
            self.assertEqual(tide.write(forged, tenant=OWN_TENANT).status, 403)
            self.assertEqual(
                tide.request("POST", "/api/v1/import/prometheus", b"forged 1\n", {"X-Scope-OrgID": OWN_TENANT}).status,
                403,
            )
            reply = tide.request(
                "POST", "/api/v1/admin/tsdb/delete_series?match[]=up", headers={"X-Scope-OrgID": OWN_TENANT}
            )
            self.assertEqual(reply.status, 403, reply)
            self.assertIn("is read-only", reply.json()["error"])
            self.assertTrue(up(tide))
            self.assertEqual(tide.query("forged", time.time(), tenant=OWN_TENANT), [])

    def test_the_labels_of_a_client_cost_only_their_series(self):
        with Tidemark(config="self_scrape: {interval: 1s}\nha: {replica_label: replica}") as tide:
            for replica in "a\tb", "a\\tb", "\1" * 1100:
                body = v1_series({"__name__": "x", "replica": replica}, [(int(time.time() * 1000), 1.0)])
                self.assertEqual(tide.write(body).status, 204)
            wait_until(lambda: tide.query("tide_ingester_ha_replica_samples_total", time.time(), OWN_TENANT))
            tide.wait_for_log("left out a metric")
            self.assertEqual(tide.metrics()['tide_self_scrapes_total{outcome="failed"}'], 0)

    def test_the_series_end_with_the_process(self):
        with Tidemark(args=OFTEN) as tide:
            wait_until(lambda: up(tide))
            self.assertEqual(tide.stop(), 0)
            stopped = time.time()
            tide.args = []
            tide.start()
            # They have been there some seconds before, so without markers the lookback would find them.
            self.assertEqual(tide.query("up", stopped, tenant=OWN_TENANT), [])
            self.assertTrue(tide.query("count_over_time(up[1m])", stopped, tenant=OWN_TENANT))

    def test_each_process_of_a_cluster_stores_its_own(self):
        cluster = Cluster(ingesters=1, distributors=1, queriers=1, replication=1, shards=4)
        for role in ("compactor", "ruler"):
            cluster.add(role[0] + "1", role)
        for node in cluster.nodes.values():
            node.args += OFTEN
        with cluster:
            querier, ingester = cluster.queriers[0], cluster.ingesters[0]
            ports = {str(node.port) for node in cluster.nodes.values()}
            wait_until(lambda: {instance.split(":")[1] for instance in up(querier)} == ports)
            # They may be stored before the shards know the settings of the cluster, which is no change of these.
            self.assertNotIn("the new retention will delete", ingester.whole_log())
            # Without the ingester nothing can be stored. Afterwards all go on.
            ingester.kill()
            ingester.start()
            started = time.time()
            wait_until(lambda: len(up(querier, "timestamp(up) > %f" % started)) == len(ports))
            # The last samples have nowhere to go. The processes end all the same.
            ingester.kill()
            for node in (cluster.distributors[0], cluster.nodes["c1"]):
                self.assertEqual(node.stop(), 0, node.log_tail())


if __name__ == "__main__":
    unittest.main()
