"""Some shards are unavailable. Queries must fail and name one, unless they allow partial results, which name the
missing shards. Writes must be repeated. Everything must work again when the ingesters are back."""
import concurrent.futures
import json
import time
import unittest

from alertmanager import Alertmanager
from cluster import Cluster
from tidemark import v1_series
from waiting import answered, eventually, wait_until

AT_MS = 1_700_000_000_000
SERIES = 300


def body(step):
    return b"".join(
        v1_series({"__name__": "x", "s": "%04d" % s}, [(AT_MS + step * 1000, float(s))]) for s in range(SERIES)
    )


class MissingShards(unittest.TestCase):
    def query(self, querier, step, **params):
        reply = querier.get("/api/v1/query", query="count(x)", time="%.3f" % (AT_MS / 1000 + step), **params)
        return reply.status, reply.json()

    def wait_readiness(self, node, status, why):
        def check():
            reply = node.get("/-/ready")
            self.assertEqual((reply.status, why in str(reply)), (status, True), reply)

        eventually(check)

    def assert_names_a_shard_at_its_deadline(self, querier, lost):
        started = time.monotonic()
        status, answer = self.query(querier, 1, timeout="3s")
        self.assertLess(time.monotonic() - started, 60)  # The default timeout is 2 minutes.
        self.assertEqual(status, 503, answer)
        self.assertTrue(any("shard %d" % shard in answer["error"] for shard in lost), answer)

    def assert_fails_long_before_its_deadline(self, querier, lost):
        started = time.monotonic()
        reply = querier.get("/api/v1/query", query="count(x)", timeout="90s")
        self.assertEqual(reply.status, 503, reply)
        self.assertTrue(any("shard %d:" % shard in reply.json()["error"] for shard in lost), reply)
        self.assertLess(time.monotonic() - started, 60)

    def series_by_node(self, cluster):
        """Returns how many of the test's series each ingester has, or None until all are counted."""
        counts = {
            node: int(node.metrics().get('tide_ingester_tenant_series{tenant="anonymous"}', 0))
            for node in cluster.ingesters
        }
        return counts if sum(counts.values()) == SERIES else None

    def test_one_copy_and_its_ingester_is_dead(self):
        with Cluster(distributors=1, queriers=1, replication=1, shards=8) as cluster:
            distributor, querier, victim = cluster.nodes["d1"], cluster.nodes["q1"], cluster.nodes["i2"]
            cluster.wait_settled()
            self.assertEqual(distributor.write(body(1)).status, 204)
            number = cluster.number_of(victim)
            shards = cluster.status()["shards"]
            lost = {shard["shard"] for shard in shards if shard["replicas"][0]["node"] == number}
            there = SERIES - wait_until(lambda: self.series_by_node(cluster))[victim]
            self.assertIn(len(lost), (2, 3))
            self.assertTrue(0 < there < SERIES, there)
            victim.kill()
            # Load balancers keep them, for the other shards.
            for node in (distributor, querier):
                self.wait_readiness(node, 200, "%d of 8 shards have no known leader" % len(lost))

            self.assert_names_a_shard_at_its_deadline(querier, lost)

            status, answer = self.query(querier, 1, partial_response="true")
            self.assertEqual(status, 200, answer)
            self.assertEqual(answer["data"]["result"][0]["value"][1], str(there))
            named = {shard for shard in range(8) if "shard %d" % shard in json.dumps(answer["warnings"])}
            self.assertEqual(named, lost)

            lines = "bad\n" + "".join("x,s=%d v=1\n" % s for s in range(100))
            with concurrent.futures.ThreadPoolExecutor() as pool:  # Both take 10 seconds.
                influx = pool.submit(distributor.request, "POST", "/write", lines.encode())
                reply = distributor.write(body(2))
                self.assertEqual(reply.status, 503, reply)
                self.assertGreater(int(reply.headers["Retry-After"]), 0)
                reply = influx.result()
            # Telegraf would not send the lines again if it read "partial write".
            self.assertEqual(
                (reply.status, b"partial" in reply.body, b"line 1" in reply.body), (503, False, False), reply
            )
            self.assert_fails_long_before_its_deadline(querier, lost)

            victim.launch()
            cluster.wait_ready()
            self.assertEqual(distributor.write(body(2)).status, 204)
            for step in (1, 2):
                status, answer = self.query(querier, step)
                self.assertEqual(status, 200, answer)
                self.assertNotIn("warnings", answer)
                self.assertEqual(answer["data"]["result"][0]["value"][1], str(SERIES))

            for node in cluster.ingesters:
                node.kill()
            # As if it were cut off from the network.
            for node in (distributor, querier):
                self.wait_readiness(node, 503, "8 of 8 shards have no known leader")

    def test_a_rule_group_goes_on_only_if_it_asks_for_partial_responses(self):
        manager = Alertmanager()
        self.addCleanup(manager.close)
        more = "ruler: {alertmanagers: ['%s'], resend_delay: 1s}" % manager.url
        cluster = self.enterContext(
            Cluster(ingesters=2, distributors=1, queriers=1, replication=1, shards=4, more=more)
        )
        querier, victim = cluster.nodes["q1"], cluster.nodes["i2"]
        cluster.wait_settled()
        self.assertEqual(cluster.nodes["d1"].write(body(1)).status, 204)
        there = SERIES - wait_until(lambda: self.series_by_node(cluster))[victim]
        ruler = cluster.add("r1", "ruler").start()

        def put(name, **keys):
            """The alert fires if some series are missing. The results of the other rule belong to all shards."""
            series = "x @ %d" % (AT_MS // 1000 + 1)
            rules = [
                {"record": name + ":x", "expr": "%s * 0 + time()" % series},
                {"alert": name, "expr": "count(%s) < %d" % (series, SERIES), "annotations": {"count": "{{ $value }}"}},
            ]
            group = json.dumps({"name": name, "interval": "1s", "rules": rules, **keys})
            return answered(lambda: querier.request("POST", "/config/v1/rules/n", group))

        def recorded_after(name, at):
            """Returns how many results of a group that are newer than `at` the available shards have."""
            query = "count(%s:x > %f)" % (name, at)
            reply = querier.get("/api/v1/query", query=query, partial_response="true")
            return sum(int(one["value"][1]) for one in reply.json().get("data", {}).get("result", []))

        self.assertIn(b"abort or warn", put("Wrong", partial_response_strategy="ignore").body)
        self.assertEqual(put("Partial", partial_response_strategy="WARN").status, 202)
        self.assertEqual(put("Whole").status, 202)
        wait_until(lambda: recorded_after("Partial", 0) == recorded_after("Whole", 0) == SERIES)

        victim.kill()
        killed = time.time()
        wait_until(
            lambda: [one for one in manager.told("Partial") if one["annotations"]["count"] == str(there)],
            ruler.log_tail,
        )
        self.assertIn("shards were unavailable", manager.told("Partial")[0]["annotations"]["incomplete_data"])
        wait_until(lambda: recorded_after("Partial", killed + 3), ruler.log_tail)
        self.assertGreater(ruler.metrics()["tide_ruler_partial_responses_total"], 0)
        self.assertEqual((manager.told("Whole"), recorded_after("Whole", killed)), ([], 0))

        victim.launch()
        wait_until(lambda: manager.ended("Partial") and recorded_after("Whole", killed) == SERIES, ruler.log_tail)
        self.assertEqual(manager.told("Whole"), [])


if __name__ == "__main__":
    unittest.main()
