"""Replicas go only where there is room, and lost or unhealthy ingesters are replaced without losing history."""
import glob
import os
import time
import unittest

import gray_failures as gray
from cluster import Cluster
from moving import Refusing
from tidemark import v1_series
from waiting import answered, wait_until

HOUR_MS = 3600 * 1000


def alarms(cluster):
    return [alarm["alarm"] for alarm in cluster.status()["alarms"]]


def holders(cluster):
    return [replica["node"] for replica in cluster.status()["shards"][0]["replicas"]]


def wait_unready(node, reason):
    """Waits for a reason. The node must not be ready before that either."""

    def has_reason():
        reply = node.get("/-/ready")
        assert reply.status == 503, reply
        return reason.encode() in reply.body

    node.wait_for("/-/healthy")
    wait_until(has_reason, lambda: node.get("/-/ready"))


class Repair(unittest.TestCase):
    def test_a_replica_waits_for_a_node_with_enough_memory(self):
        with Cluster(distributors=1, queriers=0, more="  dead_node_timeout: 3s\n  split_series: 0") as cluster:
            writer, samples = cluster.distributors[0], [(int(time.time() * 1000), 1)]
            for first in range(0, 26000, 1000):  # 50 MiB
                labels = ({"__name__": "x", "id": "%02000d" % n} for n in range(first, first + 1000))
                body = b"".join(v1_series(each, samples) for each in labels)
                self.assertEqual(answered(lambda: writer.write(body)).status, 204)
            large = cluster.add("i4", "ingester")
            cluster.config += "storage: {memory_limit: 64MiB}\n"
            cluster.nodes["i3"].kill()
            small = cluster.add("i5", "ingester").launch()
            wait_unready(small, "no ingester has the memory")
            self.assertIn("insufficient_capacity", alarms(cluster))
            gray.write(writer, "meanwhile")
            large.launch().wait_for("/-/ready")
            small.wait_for("/-/ready")
            self.assertIn(cluster.number_of(large), holders(cluster))
            self.assertNotIn("insufficient_capacity", alarms(cluster))

    def test_a_node_with_a_stalled_disk_is_replaced(self):
        cluster = Cluster(ingesters=4, distributors=1, queriers=0, more="  dead_node_timeout: 3s")
        for node in cluster.ingesters:
            gray.control_disk(node)
        with cluster:
            number = cluster.wait_settled()["shards"][0]["leader"]
            victim = cluster.by_number(number)
            gray.set_fault(victim, "stalled")
            wait_until(lambda: gray.write(cluster.distributors[0], "x") or number not in holders(cluster))
            self.assertEqual(len(holders(cluster)), 3)
            victim.kill()

    def test_a_new_address_is_not_ready_until_another_node_has_the_blocks(self):
        with Cluster(ingesters=0, all_roles=4, distributors=0, queriers=0) as cluster:
            cluster.wait_settled()
            lost, writer, _ = nodes = [cluster.by_number(number) for number in holders(cluster)]
            (spare,) = set(cluster.ingesters) - set(nodes)
            body = v1_series({"__name__": "x"}, [(int(time.time() * 1000) - 50 * HOUR_MS, 1.0)])
            self.assertEqual(answered(lambda: writer.write(body, tenant="t")).status, 204)
            self.assertEqual(answered(lambda: writer.request("POST", "/api/v1/admin/backup?flush=true")).status, 200)
            move = [str(cluster.number_of(node)) for node in (lost, spare)]
            os.makedirs(spare.data_dir + "/blocks", exist_ok=True)
            with Refusing(spare.data_dir + "/blocks"):
                lost.kill()
                new = cluster.add("i5", "ingester").launch()
                wait_unready(new, "an ingester is down")
                cluster.cli("move", "0", *move)
                wait_until(lambda: "incomplete_replicas" in alarms(cluster))
                wait_unready(new, "copying their blocks")
            new.wait_for("/-/ready")
            self.assertNotEqual(glob.glob(spare.data_dir + "/blocks/t/*/*.block"), [])


if __name__ == "__main__":
    unittest.main()
