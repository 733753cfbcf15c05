"""Each role is a process of its own. They must find each other, any querier must return what any distributor accepted,
and they must report their state and follow commands. Three processes with every role must work as well."""
import json
import subprocess
import time
import unittest

from cluster import Cluster
from tidemark import PROGRAM, v1_series
from waiting import TIMEOUT_S, answered, eventually, wait_until

AT_MS = 1_700_000_000_000


def body(step, series=200):
    return b"".join(
        v1_series({"__name__": "x", "s": "%04d" % s}, [(AT_MS + step * 1000, float(step * 1000 + s))])
        for s in range(series)
    )


def at(step):
    return "%.3f" % (AT_MS / 1000 + step)


class Roles(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(shards=16)
        try:
            cls.cluster.start()
            cls.cluster.wait_settled()
        except BaseException:
            cls.cluster.show_logs()
            cls.cluster.close()
            raise

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def test_any_querier_reads_what_any_distributor_took(self):
        step = 0
        for distributor in self.cluster.distributors:
            for querier in self.cluster.queriers:
                step += 1
                reply = distributor.write(body(step))
                self.assertEqual(reply.status, 204, reply)
                self.assertEqual(querier.query("count(x)", at(step))[0]["value"][1], "200")
                self.assertEqual(querier.query("sum(x)", at(step))[0]["value"][1], str(200 * step * 1000 + 199 * 100))

    def test_the_same_again_changes_nothing_and_another_value_is_refused(self):
        writes = [self.cluster.distributors[n % 2].write(body(50)) for n in range(4)]
        self.assertEqual([reply.status for reply in writes], [204] * 4)
        other = self.cluster.distributors[0].write(v1_series({"__name__": "x", "s": "0001"}, [(AT_MS + 50_000, 1.5)]))
        self.assertEqual(other.status, 400)
        self.assertEqual(self.cluster.queriers[1].query("sum(count_over_time(x[1s]))", at(50))[0]["value"][1], "200")

    def test_series_and_labels_come_from_all_shards(self):
        self.assertEqual(self.cluster.distributors[0].write(body(60)).status, 204)
        querier = self.cluster.queriers[0]
        self.assertEqual(len(querier.get("/api/v1/series", match="x", start=at(59), end=at(61)).json()["data"]), 200)
        self.assertEqual(len(querier.get("/api/v1/label/s/values", start=at(59), end=at(61)).json()["data"]), 200)

    def test_a_role_serves_its_paths_only(self):
        ingester, distributor, querier = (
            nodes[0] for nodes in (self.cluster.ingesters, self.cluster.distributors, self.cluster.queriers)
        )
        for reply, error in (
            (
                distributor.get("/api/v1/query", query="1"),
                "this process only has the role distributor. Send queries to a querier",
            ),
            (querier.write(body(70)), "this process only has the role querier. Send samples to a distributor"),
            (
                ingester.write(body(70)),
                "this process only has the role ingester. Send samples to a distributor, and queries to a querier",
            ),
        ):
            self.assertEqual((reply.status, reply.json()["error"]), (404, "not found: " + error))
        for node in (ingester, distributor, querier):
            for path in ("/-/healthy", "/-/ready", "/metrics", "/api/v1/status/cluster", "/"):
                self.assertEqual(answered(lambda: node.get(path)).status, 200, (node.name, path))

    def test_every_process_tells_the_same_state(self):
        def check(node):
            data = answered(lambda: node.get("/api/v1/status/cluster")).json()["data"]
            self.assertEqual(len(data["nodes"]), 3, node.name)
            self.assertEqual(len(data["shards"]), 16)
            for shard in data["shards"]:
                self.assertEqual(len(shard["replicas"]), 3)
                self.assertIn(shard["leader"], (1, 2, 3))

        for node in self.cluster.nodes.values():
            eventually(lambda: check(node))  # There may be an election at any time.

    def test_replicas_and_leaders_are_even(self):
        deadline = time.monotonic() + TIMEOUT_S
        leaders = []
        while leaders != [5, 5, 6] and time.monotonic() < deadline:
            nodes = self.cluster.wait_settled()["nodes"]
            leaders = sorted(node["leaders"] for node in nodes)
        self.assertEqual({node["replicas"] for node in nodes}, {16})
        self.assertEqual(leaders, [5, 5, 6])

    def test_the_command_line_shows_and_orders(self):
        code, text = self.cluster.cli("status", "--wait", "--timeout", "%ds" % TIMEOUT_S)
        self.assertIn("16 shards of 3 replicas", text)
        self.assertEqual(json.loads(self.cluster.cli("status", "--json", check=False)[1])["replicationFactor"], 3)

        def transfer():
            """Leaders stay evenly distributed, so a command that changes this has no lasting effect."""
            status = self.cluster.wait_settled()
            nodes = sorted(status["nodes"], key=lambda node: node["leaders"])
            leader, other = nodes[-1]["id"], nodes[0]["id"]
            shard = next(shard["shard"] for shard in status["shards"] if shard["leader"] == leader)
            code, text = self.cluster.cli(
                "transfer-leader", str(shard), str(other), "--wait", "--timeout", "60s", check=False
            )
            self.assertEqual((code, self.cluster.leaders()[shard]), (0, other), text)

        eventually(transfer)  # After a stall of a node, the cluster chooses new leaders.
        for words in (
            ("transfer-leader", "9999", "1"),
            ("transfer-leader", "0", "77"),
            ("drain", "77"),
            ("move", "0", "1", "2"),
            ("decommission", "1"),
        ):
            code, text = self.cluster.cli(*words, check=False)
            self.assertEqual(code, 1, (words, text))
        for words in ((), ("steer",), ("drain",), ("move", "1"), ("transfer-leader", "a", "b")):
            self.assertEqual(self.cluster.cli(*words, check=False)[0], 2, words)
        nobody = subprocess.run(
            [PROGRAM, "cluster", "status", "--address", "127.0.0.1:1"], capture_output=True, timeout=60
        )
        self.assertEqual(nobody.returncode, 1)

    def test_replicas_have_the_same_digest(self):
        self.assertEqual(self.cluster.distributors[0].write(body(80)).status, 204)
        self.assertEqual(self.cluster.compare_digests(), 16 * 3)


class Zones(unittest.TestCase):
    def test_replicas_of_a_shard_are_in_different_zones(self):
        cluster = Cluster(ingesters=4, distributors=0, queriers=0, shards=12)
        zones = {node.rpc: zone for node, zone in zip(cluster.ingesters, "aabc")}
        for node in cluster.ingesters:
            node.args += ["--zone", zones[node.rpc]]
        with cluster:
            status = cluster.wait_settled()
            zone_of = {node["id"]: zones[node["address"]] for node in status["nodes"]}
            for shard in status["shards"]:
                self.assertEqual(sorted(zone_of[replica["node"]] for replica in shard["replicas"]), ["a", "b", "c"])


class AllRoles(unittest.TestCase):
    def test_three_processes_with_every_role_are_a_cluster(self):
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3) as cluster:
            for step, node in enumerate(cluster.nodes.values(), 1):
                self.assertEqual(node.write(body(step)).status, 204)
                for reader in cluster.nodes.values():
                    self.assertEqual(reader.query("count(x)", at(step))[0]["value"][1], "200")
            killed = cluster.by_number(cluster.status()["controlLeader"])
            killed.kill()
            survivor = next(node for node in cluster.nodes.values() if node is not killed)
            survivor.wait_for("/-/ready")
            # Shards that the killed process led are without a leader for some seconds.
            wait_until(
                lambda: "control leader is node" in (text := cluster.cli("status", check=False)[1])
                and "lost_quorum" not in text,
                lambda: cluster.cli("status", check=False)[1],
            )
            self.assertEqual(answered(lambda: survivor.write(body(9))).status, 204)
            self.assertEqual(survivor.query("count(x)", at(9))[0]["value"][1], "200")
            killed.launch().wait_for("/-/ready")
            self.assertEqual(killed.query("count(x)", at(9))[0]["value"][1], "200")
            for node in cluster.nodes.values():
                self.assertEqual(node.stop(), 0, node.log_tail())


class LostQuorum(unittest.TestCase):
    def test_a_leader_that_steps_down_leaves_time_for_an_election(self):
        """A slow machine makes the measured time only longer."""
        with Cluster(distributors=0, queriers=0, shards=1) as cluster:
            cluster.wait_settled()
            time.sleep(4)  # A term that is longer than the 3 s after which a quorum counts as lost.
            led_at = time.monotonic()
            leader = cluster.by_number(cluster.status()["controlLeader"])
            for node in cluster.ingesters:
                if node is not leader:
                    node.kill()

            def is_lost():
                nonlocal led_at
                asked_at, reply = time.monotonic(), leader.get("/api/v1/status/cluster")
                number = reply.json()["data"]["controlLeader"] if reply.status == 200 else None
                if number:
                    led_at = asked_at
                return number == 0

            wait_until(is_lost)
            self.assertGreater(time.monotonic() - led_at, 1)


if __name__ == "__main__":
    unittest.main()
