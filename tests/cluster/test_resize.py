"""Changes a cluster from 3 to 5 and back to 3 ingesters under load. Repeated writes must succeed, the number of active
series must not change, replicas must be evenly distributed, and every acknowledged sample must be stored once."""
import threading
import time
import unittest

from cluster import Cluster
from steps import Load
from waiting import TIMEOUT_S, answered, eventually

SHARDS = 16


class Counter(threading.Thread):
    """Counts the series continuously on each querier."""

    def __init__(self, cluster, series):
        super().__init__(daemon=True)
        self.cluster, self.series = cluster, series
        self.stopping, self.counts, self.failures = False, 0, []

    def run(self):
        while not self.stopping:
            for querier in self.cluster.queriers:
                reply = querier.get("/api/v1/query", query="count(last_over_time(x[1d]))", time="1700000600")
                if reply.status != 200:
                    self.failures.append(repr(reply))
                    continue
                result = reply.json()["data"]["result"]
                self.counts += 1
                if not result or result[0]["value"][1] != str(self.series):
                    self.failures.append("%r series instead of %d" % (result, self.series))
            time.sleep(0.2)


class Resize(unittest.TestCase):
    def assert_even(self, cluster, numbers):
        nodes = {node["id"]: node for node in cluster.wait_settled(180)["nodes"]}
        replicas = [nodes[number]["replicas"] for number in numbers]
        self.assertEqual(sum(replicas), SHARDS * 3)
        self.assertLessEqual(max(replicas) - min(replicas), 1, replicas)
        print("replicas: %s, leaders: %s" % (replicas, [nodes[number]["leaders"] for number in numbers]))

    def wait_even(self, cluster, numbers):
        """Waits for an even distribution. Replicas are moved one after the other, so there may be moments without a
        move."""
        return eventually(lambda: self.assert_even(cluster, numbers))

    def wait_decommissioned(self, node):
        deadline = time.monotonic() + TIMEOUT_S
        reply = node.get("/-/ready")
        while reply.status == 200 and time.monotonic() < deadline:
            time.sleep(0.1)
            reply = node.get("/-/ready")
        self.assertEqual(reply.status, 503)
        self.assertIn("decommissioned", str(reply))

    def test_three_to_five_to_three(self):
        with Cluster(shards=SHARDS) as cluster:
            cluster.wait_settled()
            with Load(cluster, samples_per_second=20_000) as load:
                load.wait_for_progress()
                counter = Counter(cluster, sum(w.series for w in load.writers))
                counter.start()
                started = time.monotonic()
                added = [cluster.add(name, "ingester").launch() for name in ("i4", "i5")]
                for node in added:
                    node.wait_for("/-/healthy", 60)
                numbers = [1, 2, 3] + [cluster.number_of(node) for node in added]
                self.wait_even(cluster, numbers)
                print("five ingesters after %.1f s" % (time.monotonic() - started))
                load.wait_for_progress()

                started = time.monotonic()
                # Nodes outside of the pattern stay, too.
                staying = ",".join(cluster.nodes[name].rpc for name in ("i2", "i3", "i5"))
                self.assertNotIn("draining", cluster.cli("drain", "elsewhere-*", "--except", staying, "--wait")[1])
                cluster.cli("drain", "*", "--except", staying, "--wait", "--timeout", "%ds" % TIMEOUT_S)
                eventually(
                    lambda: self.assertEqual(
                        {node["address"] for node in cluster.status()["nodes"] if node["state"] != "drained"},
                        set(staying.split(",")),
                    )
                )
                for name in ("i1", "i4"):
                    number = cluster.number_of(cluster.nodes[name])
                    node = cluster.nodes[name]
                    cluster.cli("drain", node.rpc, "--wait", "--timeout", "180s", timeout=200)
                    # A node is not ready while its peers find it slow.
                    self.assertEqual(answered(lambda: node.get("/-/ready")).status, 200)
                    cluster.cli("decommission", node.rpc, "--wait", "--timeout", "%ds" % TIMEOUT_S)
                    self.wait_decommissioned(node)
                    self.assertEqual(node.stop(), 0, node.log_tail())
                    numbers.remove(number)
                self.wait_even(cluster, numbers)
                print("three ingesters after %.1f s" % (time.monotonic() - started))
                load.wait_for_progress()
                counter.stopping = True
                counter.join()
            print(load.figures())
            self.assertEqual(counter.failures, [])
            self.assertGreater(counter.counts, 10)
            count = load.check(*cluster.queriers)
            print(
                "%d samples are there, each once; %d replicas are the same; series were counted %d times"
                % (count, cluster.compare_digests(), counter.counts)
            )


if __name__ == "__main__":
    unittest.main()
