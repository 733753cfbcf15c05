"""The sums of deltas do not depend on the order, repetition and delay of their requests, nor on what happens between."""

import json
import pathlib
import random
import subprocess
import tempfile
import time
import unittest

import backups
from cluster import Cluster
from history import take_over
from importing import ImportCase
from seed import SEED
from tidemark import PROGRAM, Tidemark
from waiting import wait_until

NOW = int(time.time())
FIRST = NOW - 30 * 3600
PODS = "abc"
WINDOWS = [(NOW, 31 * 3600), (NOW - 3600, 7 * 3600), (NOW - 20 * 3600, 3600)]


def exports(chance):
    """Returns the pod, time and count of each export. Some pauses last for hours."""
    found = []
    for pod in PODS:
        at = FIRST
        while (at := at + chance.choice([60, 60, 600, 4 * 3600]) + chance.randrange(5)) < NOW:
            found.append((pod, at, chance.randint(1, 1000)))
    return found


def body_of(pod, at, count):
    def deltas(**point):
        attributes = [{"key": "pod", "value": {"stringValue": pod}}]
        points = [{"attributes": attributes, "timeUnixNano": str(at * 10**9), **point}]
        return {"aggregationTemporality": 1, "dataPoints": points}

    metrics = [
        {"name": "orders", "sum": {"isMonotonic": True, **deltas(asInt=str(count))}},
        {"name": "classic", "histogram": deltas(count=count, sum=1, explicitBounds=[1], bucketCounts=[count, 0])},
        {"name": "native", "exponentialHistogram": deltas(count=count, sum=1, positive={"bucketCounts": [count]})},
    ]
    return json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]})


def send(node, export):
    def is_stored():
        reply = node.request("POST", "/otlp/v1/metrics", body_of(*export), {"Content-Type": "application/json"})
        assert reply.status == 503 or (reply.status == 200 and b"rejected" not in reply.body), reply
        return reply.status == 200

    wait_until(is_stored, "gave up writing")


def flush(node):
    wait_until(lambda: node.request("POST", "/api/v1/admin/backup").status == 200, "gave up flushing")


class Order(ImportCase):
    def setUp(self):
        super().setUp()
        self.chance = random.Random(SEED)
        self.exports = exports(self.chance)

    def deliver(self, writers, events):
        turns = [*self.exports, *self.chance.sample(self.exports, len(self.exports) // 2), *events]
        self.chance.shuffle(turns)
        for turn in turns:
            if callable(turn):
                turn()
            else:
                send(self.chance.choice(writers), turn)

    def check(self, node):
        for end, length in WINDOWS:
            expected = {}
            for pod, at, count in self.exports:
                if end - length < at <= end:
                    expected[pod] = expected.get(pod, 0) + count
            for query in (
                "increase(orders_total[%ds])",
                f"round(rate(orders_total[%ds]) * {length})",
                'sum by (pod) (increase(classic_bucket{le="1"}[%ds]))',
                "histogram_count(increase(native[%ds]))",
            ):
                found = {each["metric"]["pod"]: int(each["value"][1]) for each in node.query(query % length, end)}
                self.assertEqual(found, expected, (query, end - NOW, length))

    def test_a_process_with_flushes_crashes_a_restore_and_an_export(self):
        tide = self.server()

        def crash():
            tide.kill()
            tide.start()

        self.deliver([tide], [crash, lambda: flush(tide)] * 3)
        self.check(tide)
        backups.run("backup", tide, str(self.folder / "backup"))
        restored = self.server()
        backups.run("restore", restored, str(self.folder / "backup"))
        self.deliver([restored], [])
        self.check(restored)
        self.call(tide, "--from", FIRST, self.folder / "export", command="export")
        imported = self.server()
        self.call(imported, self.folder / "export")
        self.check(imported)

    def test_takeovers(self):
        config = f"blocks: {{store: {self.enterContext(tempfile.TemporaryDirectory())}}}\n"
        writers, epochs = [self.server(config)], iter(range(1, 10))

        def replace():
            writers[0].await_idle()  # The WAL archive then has all writes.
            writers[0].kill()
            writers[0] = self.server(config, args=take_over(next(epochs)))

        send(writers[0], self.exports[0])
        flush(writers[0])
        self.deliver(writers, [replace, lambda: flush(writers[0])] * 2)
        writers[0].await_idle()
        self.check(writers[0])

    def test_a_cluster_with_flushes_crashes_and_splits(self):
        with Cluster(queriers=1, shards=2) as cluster:

            def crash():
                ingester = self.chance.choice(cluster.ingesters)
                ingester.kill()
                ingester.start()

            def split():
                cluster.wait_settled()
                wait_until(lambda: cluster.cli("split", "0", check=False)[0] == 0, "gave up splitting")

            self.deliver(cluster.distributors, [crash, split, *[lambda: flush(cluster.queriers[0])] * 3])
            cluster.wait_settled()
            self.check(cluster.queriers[0])
            cluster.compare_digests()


class Queries(unittest.TestCase):
    def test_a_counter_that_turns_into_deltas_keeps_its_rate(self):
        with Tidemark() as tide:
            lines = "".join(f'orders_total{{pod="old"}} {60 * n} {(NOW - 600 + 60 * n) * 1000}\n' for n in range(11))
            self.assertEqual(tide.request("POST", "/api/v1/import/prometheus", lines).status, 204)
            for n in range(11):
                send(tide, ("new", NOW - 600 + 60 * n, 120))
            for query, value in (
                ("sum(rate(orders_total[5m]))", 3),
                ("sum(irate(orders_total[5m]))", 3),
                ("sum(increase(orders_total[5m]))", 900),
                ('idelta(orders_total{pod="new"}[5m])', 120),
                ('increase(orders_total{pod="new"}[30s])', 120),
                ('orders_total{__temporality__="delta"}', 120),
            ):
                self.assertEqual([float(each["value"][1]) for each in tide.query(query, NOW)], [value], query)

    def test_a_recorded_result_is_no_delta(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "rules.yml").write_text("groups: [{name: g, rules: [{record: level, expr: 'increase(x[1h])'}]}]")
        recorded = {"labels": '{__temporality__="unspecified"}', "value": 0}
        test = {
            "input_series": [{"series": 'x{__temporality__="delta"}', "values": "5"}],
            "promql_expr_test": [{"eval_time": "20m", "expr": "delta(level[10m])", "exp_samples": [recorded]}],
        }
        (folder / "tests.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
        subprocess.run([PROGRAM, "test-rules", folder / "tests.yml"], check=True)


if __name__ == "__main__":
    unittest.main()
