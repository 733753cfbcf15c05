"""Replicas go only where there is room, and lost or unhealthy ingesters are replaced without losing history."""
import base64
import glob
import os
import random
import shutil
import time
import unittest

import gray_failures as gray
import logs
from cluster import Cluster, mounts_allowed
from moving import Refusing
from tidemark import v1_series
from waiting import answered, wait_until

HOUR_MS = 3600 * 1000


def holders(cluster):
    return [replica["node"] for replica in cluster.status()["shards"][0]["replicas"]]


def fill_memory(writer, megabytes):
    samples = [(int(time.time() * 1000), 1)]
    for first in range(0, 500 * megabytes, 1000):
        body = b"".join(v1_series({"__name__": "x", "id": "%02000d" % n}, samples) for n in range(first, first + 1000))
        reply = answered(lambda: writer.write(body))
        assert reply.status == 204, reply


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
            writer = cluster.distributors[0]
            fill_memory(writer, 52)
            large = cluster.add("i4", "ingester")
            cluster.config += "storage: {memory_limit: 64MiB}\n"
            cluster.nodes["i3"].kill()
            small = cluster.add("i5", "ingester").launch()
            wait_unready(small, "no ingester has the memory")
            wait_until(lambda: "insufficient_capacity" in cluster.alarms(), cluster.status)
            gray.write(writer, "meanwhile")
            large.launch().wait_for("/-/ready")
            small.wait_for("/-/ready")
            self.assertIn(cluster.number_of(large), holders(cluster))
            self.assertNotIn("insufficient_capacity", cluster.alarms())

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
                wait_until(lambda: "incomplete_replicas" in cluster.alarms())
                wait_unready(new, "copying their blocks")
            new.wait_for("/-/ready")
            self.assertNotEqual(glob.glob(spare.data_dir + "/blocks/t/*/*.block"), [])


class FullNodes(unittest.TestCase):
    def test_a_write_that_is_rejected_for_memory_says_so(self):
        with Cluster(ingesters=1, replication=1, distributors=1, queriers=0, more="  split_series: 0") as cluster:
            node, writer = cluster.nodes["i1"], cluster.nodes["d1"]
            fill_memory(writer, 70)
            with Refusing(node.data_dir + "/blocks"):  # So no eviction can make room.
                with open(node.config_path, "a") as config:
                    config.write("storage: {memory_limit: 64MiB}\n")
                self.assertLess(node.request("POST", "/-/reload").status, 300)
                body = v1_series({"__name__": "y"}, [(int(time.time() * 1000), 1)])
                for send in (
                    lambda: writer.write(body),
                    lambda: logs.push(writer, [({"a": "b"}, [(time.time_ns(), "c")])]),
                ):
                    reply = send()
                    self.assertEqual(reply.status, 503)
                    self.assertIn(b"storage.memory_limit", reply.body)

    def push(self, writer):
        """Sends 0.75 MB that cannot be compressed, and returns whether they were accepted."""
        ns = self.begin_ns + self.pushes * 3600 * logs.S
        noise = random.Random(self.pushes)
        streams = [({"app": str(n)}, [(ns, base64.b64encode(noise.randbytes(3750)).decode())]) for n in range(200)]
        accepted = logs.push(writer, streams).status == 204
        self.pushes += accepted
        return accepted

    @unittest.skipUnless(mounts_allowed(), "cannot mount a tmpfs")
    def test_new_nodes_relieve_full_disks(self):
        self.pushes, self.begin_ns = 0, time.time_ns() - 20 * 86400 * logs.S
        more = "logs: {head_memory_limit: 4MiB}"
        with Cluster(distributors=1, queriers=1, disk_mib=128, checkpoint_threshold="1MiB", more=more) as cluster:
            writer, reader, old = cluster.distributors[0], cluster.queriers[0], cluster.ingesters
            for _ in range(30):
                wait_until(lambda: self.push(writer))
            wait_until(lambda: len(cluster.wait_settled()["shards"]) >= 2)

            def fill_until_refused(status):
                """Leaves no room even for the Raft log. The nodes may still free space after the split."""
                for node in old:
                    with open(node.data_dir + "/filler", "ab") as filler:
                        filler.write(bytes(max(0, shutil.disk_usage(node.data_dir).free - (14 << 20))))
                return all(node.get("writes", "accepted") != "accepted" for node in status["nodes"])

            cluster.wait_status(fill_until_refused)
            for name in ("i4", "i5", "i6"):
                cluster.add(name, "ingester").launch()
            for _ in range(5):
                wait_until(lambda: self.push(writer), lambda: cluster.cli("status", check=False)[1])
            query = 'sum(count_over_time({app=~".+"}[29d]))'
            result = answered(lambda: reader.get("/loki/api/v1/query", query=query)).json()["data"]["result"]
            self.assertEqual(int(result[0]["value"][1]), 200 * self.pushes)


if __name__ == "__main__":
    unittest.main()
