"""A node that responds but does not work stops nothing. Progress is checked while the fault lasts.
The simulation has slow disks, and checks how long requests wait."""
import tempfile
import time
import unittest

import gray_failures as gray
import logs
from alertmanager import Alertmanager
from cluster import Cluster, namespaces_allowed
from waiting import answered, wait_until


class GrayFailures(unittest.TestCase):
    def cluster(self, more="", **options):
        cluster = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=3, more=more, **options)
        for node in cluster.ingesters:
            gray.control_disk(node)
        return cluster

    def alerting(self):
        """Returns an Alertmanager, and the configuration of rulers."""
        manager = Alertmanager("0.0.0.0")
        self.addCleanup(manager.close)
        rules = self.enterContext(tempfile.NamedTemporaryFile("w"))
        print(gray.RULES, file=rules, flush=True)
        return manager, f"ruler: {{rule_files: ['{rules.name}'], alertmanagers: ['http://GATEWAY:{manager.port}']}}"

    def serves_through(self, cause):
        manager, config = self.alerting()
        with self.cluster(config) as cluster:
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
            # It routes by the new map, even if it cannot save it.
            wait_until(lambda: len({node.metrics()["tide_cluster_map_version"] for node in cluster.ingesters}) == 1)
            gray.set_fault(victim, 0)
            wait_until(lambda: not gray.alarm(victim) and number in cluster.leaders().values())
            cluster.wait_ready().compare_digests()

    def test_stalled_disk(self):
        self.serves_through("disk_stalled")

    def test_failing_disk(self):
        self.serves_through("disk_failing")

    def test_stuck_thread(self):
        self.serves_through("thread_stuck")

    def test_stalled_reads_of_blocks(self):
        with self.cluster() as cluster:
            cluster.wait_settled()
            victim, other, _ = cluster.ingesters
            streams = [({"app": str(n)}, [(time.time_ns(), "line")]) for n in range(50)]
            self.assertEqual(answered(lambda: logs.push(other, streams)).status, 204)
            self.assertEqual(answered(lambda: other.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
            other.await_idle()
            gray.set_fault(victim, "reads")

            def search(node):
                reply = answered(lambda: node.get("/loki/api/v1/query_range", query='{app=~".+"}'))
                self.assertEqual(reply.status, 200, reply)
                self.assertEqual(len(reply.json()["data"]["result"]), len(streams))

            def search_until_noticed():
                search(other)
                return f"node {cluster.number_of(victim)}: disk_stalled" in gray.alarm(other)

            wait_until(search_until_noticed)
            wait_until(lambda: not {0, cluster.number_of(victim)} & set(cluster.leaders().values()))
            for _ in range(6):  # The replicas take turns, so it tries its own, too.
                search(victim)
            gray.set_fault(victim, 0)
            cluster.wait_ready()

    @unittest.skipUnless(namespaces_allowed(), "needs network namespaces")
    def test_partial_partitions(self):
        manager, config = self.alerting()
        with self.cluster(config, network=True) as cluster:
            front = cluster.add("f1", "distributor,querier,ruler").start()
            number = cluster.wait_settled()["controlLeader"]
            victim = cluster.by_number(number)
            peer, proxy = (node for node in cluster.ingesters if node is not victim)
            for node in (front, peer):
                cluster.network.cut(node.name, victim.name)
            for node in (front, peer, victim):
                gray.write(node, node.name)
                self.assertEqual(gray.count(node, node.name), gray.SERIES)
            gray.wait_for_alerts(manager, front.name)
            for node in (front, peer):
                route = f"node {number}: partial_partition (from {node.host}:"
                wait_until(lambda: route in gray.alarm(front, "unreachable_node"), route)
            cluster.wait_ready().wait_settled()  # All replicas keep up, too.

            def proxied_bytes_of_a_write():
                before = proxy.metrics()["tide_rpc_proxied_bytes_total"]
                gray.write(front, "again")
                return proxy.metrics()["tide_rpc_proxied_bytes_total"] - before

            wait_until(proxied_bytes_of_a_write)
            cluster.heal()
            wait_until(lambda: not gray.alarm(front, "unreachable_node") and not proxied_bytes_of_a_write())

    @unittest.skipUnless(namespaces_allowed(), "needs network namespaces")
    def test_a_node_that_only_raft_reaches_stops_leading(self):
        with self.cluster(network=True) as cluster:
            victim = cluster.by_number(cluster.wait_settled()["controlLeader"])
            others = [node for node in cluster.ingesters if node is not victim]
            for node in others:
                cluster.network.block_connections(node.name, victim.name, "9095")
            wait_until(lambda: "partial_partition" in gray.alarm(others[0], "unreachable_node"))
            gray.write(others[0], "after")
            self.assertEqual(gray.count(others[1], "after"), gray.SERIES)


if __name__ == "__main__":
    unittest.main()
