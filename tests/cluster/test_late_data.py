"""Rules repeat the evaluations that have missed data, and need no bucket for recent data: docs/design/late-data.md."""

import contextlib
import datetime
import json
import pathlib
import tempfile
import time
import unittest

import logs
import object_store
from alertmanager import Alertmanager
from cluster import Cluster
from tidemark import STALE_BITS, Tidemark, histogram, v1_series
from waiting import answered, eventually, repeat, wait_until

RECORDS = {
    "total": "sum(rate(requests[4s]))",
    "by_region": "sum by (region) (requests)",
    "lacking": 'absent_over_time(requests{region="us"}[2s])',
    "latency": "sum(last_over_time(seconds[2s]))",
}


def now_ms():
    return int(time.time() * 1000)


def group(name, *rules):
    return {"name": name, "interval": "1s", "rules": list(rules)}


class Case(unittest.TestCase):
    def setUp(self):
        self.since = time.time()  # Earlier results are not read.
        self.stack = self.enterContext(contextlib.ExitStack())
        self.manager = self.stack.enter_context(contextlib.closing(Alertmanager()))
        self.rules = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory()), "rules.yml")

    def config(self, *groups, key="rule_files"):
        self.rules.write_text(json.dumps({"groups": groups}))
        return f"ruler: {{{key}: ['{self.rules}'], alertmanagers: ['{self.manager.url}'], resend_delay: 2s}}\n"

    def start(self, config):
        self.writer = self.reader = self.stack.enter_context(Tidemark(config=config)).wait_for("/-/ready")

    def start_cluster(self, config, rulers=2):
        self.cluster = Cluster(distributors=1, queriers=1, shards=2, more=config)
        for number in range(rulers):
            self.cluster.add(f"r{number}", "ruler")
        self.stack.enter_context(self.cluster)
        self.writer, self.reader = self.cluster.distributors[0], self.cluster.queriers[0]

    def write(self, body):
        self.assertEqual(answered(lambda: self.writer.write(body)).status, 204)

    def data(self, path, **params):
        reply = answered(lambda: self.reader.get("/api/v1/" + path, **params))
        self.assertEqual(reply.status, 200, reply)
        return reply.json()["data"]

    def at(self, query, seconds):
        """Returns a result without its names."""
        result = self.data("query", query=query, time=seconds)["result"]
        return {frozenset((one.pop("metric") | {"__name__": ""}).items()): one for one in result}

    def times(self, name="tick"):
        result = self.data("query", query=f"{name}[{time.time() - self.since + 0.1}]")["result"]
        return [at for at, _ in result[0]["values"]] if result else []

    def await_evaluations(self, count, name="tick"):
        now = time.time()
        wait_until(lambda: sum(at > now for at in self.times(name)) >= count)

    def starts(self, name):
        return {alert["startsAt"] for alert in self.manager.told(name)}


class Healing:
    """The link of one of two senders is down for a while."""

    def scrape(self):
        ms = now_ms()
        for region in "eu", "us":
            count = ms % 10**6
            body = v1_series({"__name__": "requests", "region": region}, [(ms, count / 10)])
            body += v1_series({"__name__": "failing", "region": region}, [(ms, float(self.fails and region == "us"))])
            seconds = histogram(ms, count, count / 2, positive=[(0, [count])])
            body += v1_series({"__name__": "seconds", "region": region}, [], histograms=[seconds])
            if region == "us" and self.is_cut:
                self.backlog.append(body)
            else:
                self.write(body)

    def test_results_and_alerts_heal(self):
        self.is_cut, self.fails, self.backlog = False, False, []
        twins = [{"record": "twin", "expr": f'requests{{region="{region}"}}'} for region in ("eu", "us")]
        records = [{"record": name, "expr": expr} for name, expr in RECORDS.items()]
        alerts = [
            {"alert": "Failing", "expr": "failing > 0", "for": "2s", "annotations": {"where": "{{ $labels.region }}"}},
            {"alert": "TooShort", "expr": "failing > 0", "for": "1h"},
            {"alert": "Seen", "expr": "lacking"},
        ]
        self.begin(
            self.config(
                group("first", *records, *twins, *alerts, {"record": "tick", "expr": "vector(1)"}),
                group("second", {"record": "doubled", "expr": "2 * total offset 1s"}),
            )
        )
        repeat(self.stack, 0.3, self.scrape)
        self.await_evaluations(4)
        self.is_cut = self.fails = True
        self.await_evaluations(5)
        self.fails = False
        self.await_evaluations(2)
        wait_until(lambda: self.starts("Seen"))
        self.assertEqual(self.starts("Failing"), set())
        self.is_cut = False
        self.await_evaluations(1)
        self.write(b"".join(self.backlog))
        times = {"tick": self.times(), "doubled": self.times("doubled")}
        checks = [(name, expr, "tick") for name, expr in (RECORDS | {"twin": "requests"}).items()]

        def compare():
            for name, expr, clock in [*checks, ("doubled", "2 * total offset 1s", "doubled")]:
                for at in times[clock]:
                    self.assertEqual(self.at(name, at), self.at(expr, at), name)

        wait_until(lambda: self.starts("Failing"))
        eventually(compare)
        self.assertEqual(self.manager.told("Failing")[0]["annotations"].keys(), {"where", "late"})
        # The same backlog again: the alert has been sent.
        repeated = self.repeated()
        self.write(b"".join(self.backlog))
        wait_until(lambda: self.repeated() >= repeated + 7)
        self.await_evaluations(2)
        self.assertEqual((len(self.starts("Failing")), self.starts("TooShort")), (1, set()))
        self.assertEqual({alert["labels"]["region"] for alert in self.manager.told("Failing")}, {"us"})


class InOneProcess(Healing, Case):
    begin = Case.start

    def repeated(self):
        return self.reader.metrics()["tide_ruler_group_evaluations_repeated_total"]


class InACluster(Healing, Case):
    begin = Case.start_cluster

    def repeated(self):
        rulers = self.cluster.of_role("ruler")
        return sum(ruler.metrics()["tide_ruler_group_evaluations_repeated_total"] for ruler in rulers)


class Fences(Case):
    def test_results_outlive_an_edit_and_a_deletion(self):
        def groups(factor):
            return [group("g", {"record": "r", "expr": f"{factor} * sum(x)"}, {"record": "tick", "expr": "vector(1)"})]

        def values():
            return [float(value) for _, value in self.data("query", query="r[1h]")["result"][0]["values"]]

        def send_late(name):
            self.write(v1_series({"__name__": "x", "n": name}, [(began_ms, 1.0)]))

        self.start(self.config(*groups(1)))
        began_ms = now_ms()
        send_late("a")
        self.await_evaluations(3)
        self.config(*groups(10))
        self.assertEqual(self.reader.request("POST", "/-/reload").status, 200)
        self.await_evaluations(3)
        send_late("b")
        eventually(lambda: self.assertEqual(set(values()), {1, 20}))

        before = values()
        self.assertEqual(self.reader.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=x").status, 204)
        self.await_evaluations(3)
        send_late("c")
        wait_until(lambda: values().count(10) >= 9)
        self.assertEqual(values()[: len(before)], before)


class SilentTargets(Case):
    def test_an_alert_waits_for_its_own_target_and_not_for_ever(self):
        def scrape():
            for name in names:
                target = {"job": "shop", "instance": name}
                self.write(v1_series({"__name__": "hot", **target}, [(now_ms(), 1.0)]))
                if name != "Pushed":
                    self.write(v1_series({"__name__": "up", **target}, [(now_ms(), 1.0)]))

        names = "Cut", "Indirect", "Pushed", "Removed"
        recent = 'count_over_time(hot{instance="%s"}[4s]) > 0'
        rules = [{"alert": name, "expr": recent % name} for name in names if name != "Indirect"]
        rules += [{"record": "r", "expr": "sum(%s)" % (recent % "Indirect")}, {"alert": "Indirect", "expr": "r"}]
        config = self.config(group("g", *rules, {"record": "tick", "expr": "vector(1)"}))
        self.start(config.replace("resend_delay", "outage_grace_period: 10s, resend_delay"))
        with contextlib.ExitStack() as scraping:
            repeat(scraping, 0.3, scrape)
            wait_until(lambda: all(self.starts(name) for name in names))
            self.await_evaluations(2)
        self.write(v1_series({"__name__": "up", "job": "shop", "instance": "Removed"}, [(now_ms(), STALE_BITS)]))
        wait_until(lambda: self.manager.ended("Pushed") and self.manager.ended("Removed"))
        wait_until(lambda: self.manager.ended("Cut") and self.manager.ended("Indirect"))
        ends = {name: datetime.datetime.fromisoformat(self.manager.told(name)[-1]["endsAt"]) for name in names}
        waits = {name: (ends[name] - ends["Pushed"]).total_seconds() for name in names}
        for name, expected_s in ("Cut", 10), ("Indirect", 10), ("Removed", 0):
            self.assertAlmostEqual(waits[name], expected_s, delta=2, msg=name)


class Lines(Case):
    def test_late_lines_are_counted_and_alert(self):
        count = {"record": "lines", "expr": 'sum(count_over_time({app="shop"}[1s]))'}
        panic = {"alert": "Panic", "expr": 'count_over_time({app="shop"} |= "panic" [1s]) > 0'}
        config = self.config(group("g", count, panic, {"record": "tick", "expr": "vector(1)"}), key="logql_rule_files")
        self.start(config.replace("resend_delay", "max_ingestion_wait: 1s, resend_delay"))
        self.await_evaluations(4)
        lines = [(int(at * 1e9) - 10**8, text) for at, text in zip(self.times(), ["up", "panic", "down"], strict=False)]
        body = logs.json_body([({"app": "shop"}, lines)])
        reply = self.writer.request("POST", "/loki/api/v1/push", body, {"Content-Type": "application/json"})
        self.assertEqual(reply.status, 204, reply)
        wait_until(lambda: self.starts("Panic"))
        self.assertEqual(self.data("query", query="sum_over_time(lines[1h])")["result"][0]["value"][1], "3")


class Bucket(Case):
    def store(self):
        server = self.stack.enter_context(contextlib.closing(object_store.Server()))
        self.proxy = self.stack.enter_context(contextlib.closing(object_store.Proxy(server.port)))
        keys = "access_key_id: '{AWS_ACCESS_KEY_ID}', secret_access_key: {AWS_SECRET_ACCESS_KEY}"
        s3 = f"endpoint: 'http://127.0.0.1:{self.proxy.port}', " + keys.format(**object_store.KEYS)
        return f"blocks: {{store: 's3://blocks/late', s3: {{{s3}}}}}\n"

    def flush_and_lose_the_store(self):
        self.assertEqual(answered(lambda: self.reader.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
        self.proxy.always.update(dict.fromkeys(("GET", "HEAD", "PUT"), object_store.say(503)))

    def groups(self):
        return {one["name"]: one for one in self.data("rules")["groups"]}

    def test_recent_blocks_are_read_without_it(self):
        # The second expression is not pushed down, so the ruler reads the blocks itself.
        rules = [{"record": "tick", "expr": "sum(count_over_time(x[1h]))"}, {"alert": "Both", "expr": "x and on () y"}]
        self.start_cluster(self.store() + self.config(group("g", *rules)), rulers=1)
        self.write(b"".join(v1_series({"__name__": "x", "n": str(n)}, [(now_ms(), 1.0)]) for n in range(20)))
        self.cluster.nodes["r0"].suspend()
        self.flush_and_lose_the_store()
        self.cluster.nodes["r0"].resume()
        self.await_evaluations(3)
        first = self.cluster.by_number(self.cluster.wait_settled()["shards"][0]["leader"])
        first.kill()
        self.write(v1_series({"__name__": "y"}, [(now_ms(), 1.0)]))
        self.await_evaluations(3)
        wait_until(lambda: len({alert["labels"]["n"] for alert in self.manager.told("Both")}) == 20)
        failing = 'tide_object_store_failing_seconds{store="s3://blocks/late/"}'
        wait_until(lambda: any(failing in node.metrics() for node in self.cluster.ingesters if node.alive()))

    def test_a_rule_that_needs_it_harms_no_other_and_heals(self):
        old = {"record": "old", "expr": "sum(x offset 1d)"}
        tick = {"record": "tick", "expr": "vector(1)"}
        groups = [group("g", old, {"alert": "Own", "expr": "old"}, tick), group("h", {"alert": "Other", "expr": "old"})]
        groups += [group(f"n{n}", {"alert": "Never", "expr": "x offset 1d < 0"}) for n in range(30)]
        config = self.store() + "query: {lookback_delta: 3s}\n"
        self.start(config + self.config(*groups))
        day_ago = now_ms() - 86400_000
        self.write(v1_series({"__name__": "x"}, [(day_ago + 1000 * n, 7.0) for n in range(900)]))
        wait_until(lambda: self.starts("Own") and self.starts("Other"))
        self.flush_and_lose_the_store()
        self.reader.stop()
        for page in pathlib.Path(self.reader.data_dir).glob("cache/*"):
            page.unlink()
        self.since = time.time()
        self.reader.start()
        wait_until(lambda: self.groups()["g"]["status"] == "failing")
        self.assertIn("object store", self.groups()["g"]["rules"][0]["lastError"])
        self.await_evaluations(10)
        self.assertEqual([self.manager.ended(name) for name in ("Own", "Other")], [False, False])
        self.proxy.always.clear()
        times = self.times()
        wait_until(lambda: set(times) <= set(self.times("old")))
        self.assertEqual([len(self.starts(name)) for name in ("Own", "Other")], [1, 1])


if __name__ == "__main__":
    unittest.main()
