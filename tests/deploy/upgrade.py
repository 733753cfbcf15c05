"""The previous release and this program in one cluster: a rolling upgrade and a downgrade, while samples, log lines and
spans are written, rules are evaluated and targets are scraped. scripts/build-previous.sh builds that release, unless TIDEMARK_PREVIOUS names
its program."""
import collections
import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest

import backups
import golden
import history
import label_access
import programs
import strangers
import tiers
from clocks import DAY
from cluster import JOIN_TOKEN, Cluster, namespaces_allowed
from log_lifecycle import admin
from log_steps import LogWriter
from rolling import TwoVersions
from seed import SEED
from span_steps import SpanWriter
from steps import START_MS, Load, Watcher, time_ms, value
from targets import Targets, targets_of, write_json
from tidemark import PROGRAM, Tidemark, v1_series
from under_load import Retrying
from waiting import TIMEOUT_S, answered, eventually, wait_until

SERIES = 101  # Odd, so that the median is one of the values.
RULES = {
    "name": "g",
    "interval": "1s",
    "rules": [
        {"record": "load:sum", "expr": "sum(last_over_time(load[1d]))"},
        {"alert": "Loaded", "expr": "load:sum > 0"},
    ],
}
# The processes that get another version in each stage, and whether that is the newer one. Every role works with
# ingesters that are all older, all newer, and mixed.
STAGES = [
    ("d1 q1 r1 d2 q2 r2", True),
    ("i1", True),
    ("i2 i3", True),
    ("d1 q1 r1", False),
    ("d2 q2 r2", False),
    ("i3", False),
    ("i2 i1", False),
]


class WithPrevious(TwoVersions):
    previous = os.environ.get("TIDEMARK_PREVIOUS")

    def switch(self, node, newer):
        node.program = PROGRAM if newer else self.previous


class Upgrade(WithPrevious):
    def setUp(self):
        self.cluster = Cluster(shards=3, more="span_metrics: {interval: 1s}\n")
        self.cluster.add("r1", "ruler")
        self.cluster.add("r2", "ruler")
        self.queriers = [Retrying(node) for node in self.cluster.queriers]
        self.writers = []  # Of all stages so far.
        self.retention_days = (time.time() - START_MS / 1000) // DAY + 100

    @contextlib.contextmanager
    def running(self, newer):
        """Founds the cluster. `newer` names the processes that begin with this program."""
        for node in self.cluster.nodes.values():
            self.switch(node, node.name in newer.split())
        with self.cluster:
            self.cluster.wait_settled()
            yield

    def data(self, path, tenant=None, **params):
        """Returns the data of a response, which must be the same from all queriers."""
        replies = [querier.get(path, tenant, **params) for querier in self.queriers]
        for reply in replies:
            self.assertEqual(reply.status, 200, reply)
            self.assertEqual(reply.json()["data"], replies[0].json()["data"])
        return replies[0].json()["data"]

    def write(self, name, ms, tenant=None):
        body = v1_series({"__name__": name}, [(ms, 1.0)])
        self.assertEqual(answered(lambda: self.cluster.distributors[0].write(body, tenant=tenant)).status, 204)

    def stage(self, names, newer):
        """Restarts processes one after the other under load, and checks all that was acknowledged meanwhile."""
        cluster, tenant = self.cluster, "t%d" % len(self.writers)
        load = Load(cluster, writers=1, series=SERIES, samples_per_second=2000, tenant=tenant, seed=SEED)
        lines = LogWriter(lambda: cluster.distributors, tenant, SEED)
        spans = SpanWriter(lambda: cluster.distributors, tenant, SEED)
        watcher = Watcher(lambda: cluster.queriers, load.writers, START_MS / 1000 + DAY, seed=SEED, pause_s=0.05)
        writers = [load, lines, spans]
        with load, lines, spans:
            watcher.start()
            for name in names.split():
                # After a kill, the other version replays the Raft log. After a stop, it reads a checkpoint.
                self.restart([cluster.nodes[name]], newer, kill=name == "i2")
            admin(cluster.queriers[0], "compact?wait=true")
            for writer in writers:  # So the tenant has data in blocks and in heads.
                writer.wait_for_progress()
            spans.finish()
            wait_until(lambda: watcher.asked, lambda: watcher.unanswered)
        watcher.stop()
        counts = [writer.check(*self.queriers) for writer in writers]
        self.check_pushdown(tenant)
        cluster.compare_digests()
        self.writers += writers
        upgraded = " ".join(node.name for node in cluster.nodes.values() if node.program == PROGRAM)
        print(
            "upgraded: %s; %d samples, %d log lines and %d spans are there, each once" % (upgraded or "none", *counts),
            flush=True,
        )

    def check_pushdown(self, tenant):
        """A querier reads the series if ingesters decline a pushdown, so a right result is not enough."""
        values = [value(number, 1) for number in range(SERIES)]
        cases = {"sum(x)": sum(values), "quantile(0.5, x)": values[SERIES // 2], "topk(1, x)": values[-1]}

        def received():
            return [node.metrics()["tide_promql_pushdown_received_bytes_total"] for node in self.cluster.queriers]

        for query, expected in cases.items():
            before = received()
            result = self.data("/api/v1/query", tenant, query=query, time=time_ms(1) / 1000)["result"]
            self.assertEqual([float(series["value"][1]) for series in result], [expected], query)
            for now, then in zip(received(), before):
                self.assertGreater(now, then, query)

    def check_rules(self):
        """Waits for a new result of the recording rule, and checks that none is missing. Returns when the alert
        began."""
        now = time.time()

        def recorded():
            result = self.data("/api/v1/query", query="load:sum[1d]", time=now)["result"]
            self.assertTrue(result)
            times, values = zip(*result[0]["values"])
            self.assertGreater(times[-1], now - 2)
            self.assertLessEqual({round(b - a, 3) for a, b in zip(times, times[1:])}, {1})
            self.assertEqual(set(values), {"1"})

        eventually(recorded)
        return [alert["activeAt"] for alert in self.data("/api/v1/alerts")["alerts"]]

    def shorten_retention(self):
        """Makes the leaders write settings. The grace period that follows is part of the state that replicas
        compare."""
        self.retention_days -= 1
        self.cluster.cli("set", "retention=%dd" % self.retention_days)
        wait_until(
            lambda: all(node.metrics()["tide_ingester_retention_grace_seconds"] > 0 for node in self.cluster.ingesters)
        )

    def test_upgrade_and_downgrade(self):
        with self.running(newer=""):
            querier = self.cluster.queriers[0]
            self.write("expiring", START_MS - 1000 * DAY * 1000, "old")
            self.write("load", int(time.time() - 60) * 1000)
            self.assertEqual(
                answered(lambda: querier.request("POST", "/config/v1/rules/upgrade", body=json.dumps(RULES))).status,
                202,
            )
            wait_until(lambda: self.queriers[0].get("/api/v1/alerts").json()["data"]["alerts"])
            active_at = self.check_rules()
            for names, newer in STAGES:
                self.shorten_retention()
                self.stage(names, newer)
                self.assertEqual(self.check_rules(), active_at)
                if len({node.program for node in self.cluster.nodes.values()}) == 1:
                    for writer in self.writers:  # One version reads all that both have written.
                        writer.check(self.queriers[0])

    def test_both_versions_found_a_cluster_and_split_a_shard(self):
        with self.running(newer="i1 d1 q1 r1"):
            self.stage("", True)
            shard = max(self.cluster.wait_settled()["shards"], key=lambda shard: shard["series"])["shard"]
            wait_until(
                lambda: len(self.cluster.status()["shards"]) > 3
                or self.cluster.cli("split", str(shard), "--wait", check=False)[0] == 0
            )
            self.stage("i2", True)
            for writer in self.writers:
                writer.check(*self.queriers)


@unittest.skipUnless(namespaces_allowed(), "needs root permissions, for network namespaces")
class JoinToken(WithPrevious):
    def test_a_cluster_without_one_follows_the_changelog(self):
        cluster = self.cluster = Cluster(queriers=1, shards=2, network=True)
        optional, first = ["--set", "cluster.join_token_optional=true"], cluster.ingesters[0]
        for node in cluster.nodes.values():
            self.switch(node, False)
            del node.env["TIDEMARK_JOIN_TOKEN"]
        with cluster:
            cluster.wait_settled()
            with Load(cluster, writers=1, series=SERIES, samples_per_second=2000, seed=SEED) as load:
                # Whoever skips the step is told so, and the other ingesters go on.
                self.assertEqual(first.stop(), 0)
                self.switch(first, True)
                self.assertEqual(first.launch().process.wait(TIMEOUT_S), 1)
                self.assertIn("cluster.join_token_optional=true", first.whole_log())
                load.wait_for_progress()
                self.switch(first, False)
                first.start()
                for newer in False, True:
                    for node in cluster.nodes.values():
                        node.env["TIDEMARK_JOIN_TOKEN"] = JOIN_TOKEN
                        node.args = node.args[: -len(optional)] if newer else node.args + optional
                        self.restart([node], newer)
                        load.wait_for_progress()
            print("%d samples are there, each once" % load.check(Retrying(cluster.queriers[0])), flush=True)
            cluster.compare_digests()
            for node in cluster.ingesters:
                self.assertEqual(strangers.served_calls(node.host), [])


class Settings(WithPrevious):
    def test_overrides_outlast_the_upgrade_and_the_way_back(self):
        cluster = self.cluster = Cluster(ingesters=1, distributors=0, queriers=0, replication=1, more="retention: 1y\n")
        (node,) = cluster.ingesters
        self.switch(node, False)
        with cluster:
            cluster.wait_settled()
            cluster.cli("set", "retention=2y")
            self.restart([node], True)
            status = cluster.wait_status(lambda status: status["overrides"])
            self.assertEqual([(one["key"], one["value"]) for one in status["overrides"]], [("retention", "2y")])
            with open(node.config_path, "a") as file:
                file.write("limits: {max_tenants: 77}\n")
            self.assertEqual(node.request("POST", "/-/reload").status, 200)
            wait_until(lambda: "limits.max_tenants=77\n" in cluster.cli("set")[1])
            self.assertIn("\nretention=2y\n", cluster.cli("set")[1])
            self.restart([node], False)
            self.assertIn("\nretention=2y\n", cluster.cli("set")[1])
            cluster.cli("set", "retention=")
            self.assertIn("\nretention=1y\n", cluster.cli("set")[1])


class Manifests(WithPrevious):
    def test_a_store_with_manifests_of_both_versions_is_attached(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        more = tiers.SETTINGS + "blocks: {store: '%s'}\n" % store
        cluster = self.cluster = Cluster(distributors=1, queriers=1, shards=2, more=more)
        for node in cluster.nodes.values():
            self.switch(node, False)
        with cluster:
            querier = cluster.queriers[0]
            with Load(cluster, writers=1, series=SERIES, samples_per_second=2000, seed=SEED) as load:
                load.wait_for_progress()
                tiers.write(cluster.distributors[0], tiers.OLD_MS)
                tiers.flush(querier)
                tiers.admin(querier, "tsdb/delete_series?match[]=m{n='1'}")
                for node in cluster.nodes.values():
                    self.restart([node], True)
                cluster.cli("set", "format_upgrade_delay=0s")
                wait_until(lambda: cluster.status()["format"]["level"] == programs.format_level())
                load.wait_for_progress()
            tiers.flush(querier)
            cluster.compare_digests()
            self.assertRegex(history.store_command(store, "show")[1], "writer: +[0-9a-f]{16}, .*\nepoch: +0\n")
        self.assertEqual(history.store_command(store, "check")[0], 0)
        with Tidemark(config=more, args=history.take_over()) as attached:
            self.assertEqual(tiers.counts(attached.wait_for("/-/ready")), history.EXPECTED[0])
            self.assertGreater(load.check(attached), 0)

    def test_each_version_takes_over_the_store_and_restores_the_backup_of_the_other(self):
        for newer in True, False:
            store, place = (self.enterContext(tempfile.TemporaryDirectory()) for _ in range(2))
            config = tiers.SETTINGS + "blocks: {store: '%s'}\n" % store
            writer, heir, restored = (
                self.enterContext(contextlib.closing(Tidemark(config=each, args=args)))
                for each, args in ((config, []), (config, history.take_over()), (tiers.SETTINGS, []))
            )
            self.switch(writer, False)
            writer.start().stop()  # A new store of this version has a level that the previous one cannot read.
            self.switch(writer, newer)
            history.fill(writer.start())
            backups.run("backup", writer, place, program=writer.program)
            writer.kill()
            for tide in heir, restored:
                self.switch(tide, not newer)
            history.check(heir.start())
            backups.run("restore", restored.start(), place, program=restored.program)
            history.check(restored)


class Tiering(WithPrevious):
    def test_the_cold_store_becomes_the_store_under_load(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        cluster = self.cluster = Cluster(queriers=1, shards=2, network=True, more=tiers.config(store))
        for node in cluster.nodes.values():
            self.switch(node, False)
        writer, querier = cluster.distributors[0], cluster.queriers[0]
        written = [tiers.OLD_MS, tiers.NOW_MS]

        def check(node):
            for ms in written:
                eventually(lambda: self.assertEqual(tiers.counts(node, ms), tiers.ALL))

        with cluster:
            cluster.wait_settled()
            for ms in written:
                tiers.write(writer, ms)
                tiers.flush(querier)
            wait_until(lambda: querier.block_stats("a").get("coldBlocks"))
            with Load(cluster, writers=1, series=SERIES, samples_per_second=2000, seed=SEED) as load:
                for node in list(cluster.nodes.values()):
                    self.restart([node], True)
                    written.append(tiers.OLD_MS + 5000 * len(written))
                    tiers.write(writer, written[-1])
                    tiers.admin(querier, "compact?wait=true")
                    load.wait_for_progress()
                    check(querier)
                wait_until(lambda: not any(tiers.names(node.data_dir + "/blocks") for node in cluster.ingesters))
            print("%d samples are there, each once" % load.check(Retrying(querier)), flush=True)
            querier.await_idle()
            cluster.compare_digests()
        with Tidemark(config=tiers.config(store), args=history.take_over()) as successor:
            successor.wait_for("/-/ready").await_idle()
            check(successor)


class PairWriter(threading.Thread):
    """Two HA replicas in each of two clusters. `a` always sends first, but only in `us` is it preferred."""

    INTERVAL_MS, OFFSETS_MS, CLUSTERS, SERIES = 15000, {"a": 0, "b": 4000}, ["us", "eu"], 20

    def __init__(self, distributors):
        super().__init__(daemon=True)
        self.distributors, self.scrapes, self.stopping = distributors, 0, threading.Event()

    def send(self, replica):
        ms = START_MS + self.scrapes * self.INTERVAL_MS + self.OFFSETS_MS[replica]
        body = b"".join(
            v1_series({"__name__": "x", "n": str(n), "cluster": cluster, "__replica__": replica}, [(ms, 1.0)])
            for cluster in self.CLUSTERS
            for n in range(self.SERIES)
        )

        def is_stored(distributor):
            with contextlib.suppress(OSError, http.client.HTTPException):
                return distributor.write(body).status == 204

        wait_until(lambda: any(map(is_stored, self.distributors)))

    def run(self):
        while not self.stopping.wait(0.05):
            for replica in self.OFFSETS_MS:
                self.send(replica)
            self.scrapes += 1

    def wait_for_progress(self):
        goal = self.scrapes + 10
        wait_until(lambda: self.scrapes >= goal)


class Pair(WithPrevious):
    def check(self, pair):
        reply = Retrying(self.cluster.queriers[0]).get("/api/v1/query", query="x[1d]", time=START_MS / 1000 + DAY - 1)
        result = reply.json()["data"]["result"]
        self.assertEqual(len(result), len(pair.CLUSTERS) * pair.SERIES)
        for series in result:
            scrapes = [(round(at * 1000) - START_MS) // pair.INTERVAL_MS for at, _ in series["values"]]
            self.assertEqual(scrapes, list(range(pair.scrapes)), series["metric"])

    def test_each_scrape_is_stored_once_through_an_upgrade(self):
        cluster = self.cluster = Cluster(
            queriers=1, shards=2, more="ha: {replica_label: __replica__, cluster_label: cluster}\n"
        )
        for node in cluster.nodes.values():
            self.switch(node, False)
        with cluster:
            pair = PairWriter(cluster.distributors)
            pair.start()
            for node in cluster.nodes.values():
                pair.wait_for_progress()
                self.restart([node], True, kill=node.name == "i2")
                if node.name == "i1":
                    admin(cluster.queriers[0], "compact?wait=true")
            cluster.cli("set", "format_upgrade_delay=0s")
            wait_until(lambda: cluster.status()["format"]["level"] == programs.format_level())
            pair.wait_for_progress()
            pair.wait_for_progress()
            pair.stopping.set()
            pair.join()
            self.check(pair)
            cluster.compare_digests()
            admin(cluster.queriers[0], "compact?wait=true")
            self.check(pair)


class Scrapers(WithPrevious):
    def test_both_versions_share_and_list_the_targets(self):
        names = ["t%d" % n for n in range(30)]
        server = self.enterContext(Targets(dict.fromkeys(names, "x 1\n")))
        cluster = self.cluster = Cluster(ingesters=1, distributors=0, queriers=0, replication=1)
        self.switch(cluster.ingesters[0], False)  # A newer one would begin at a level that the others cannot read.
        group = {"name": "g", "interval": "1s", "rules": [{"record": "all:x", "expr": "sum(x)"}]}
        write_json(cluster.dir + "/rules.yml", {"groups": [group]})
        job = server.job("j", *names, scrape_interval="1s")
        write_json(cluster.dir + "/prometheus.yml", {"scrape_configs": [job], "rule_files": ["rules.yml"]})
        ruler = cluster.add("r", "ruler")
        ruler.args += ["--prometheus.config", cluster.dir + "/prometheus.yml"]
        self.switch(ruler, True)
        for newer in False, True:
            self.switch(cluster.add("q%d" % newer, "querier"), newer)
            scraper = cluster.add("s%d" % newer, "scraper")
            scraper.args += ["--prometheus.config", cluster.dir + "/prometheus.yml"]
            self.switch(scraper, newer)

        def check_shared(querier):
            """A scraper lists the targets that it owns. If it missed the claims of the other, it would own all."""
            owners = collections.Counter(one["scraper"] for one in targets_of(querier) if one["health"] == "up")
            self.assertEqual((len(owners), owners.total()), (2, len(names)))

        with cluster:
            for scraper in cluster.of_role("scraper"):
                wait_until(lambda: scraper.metrics()["tide_scraper_peers"] == 1)
            for querier in cluster.queriers:
                eventually(lambda: check_shared(querier))
            # Each ruler reads the progress of both scrapers.
            for newer in True, False:
                ruler.stop()
                self.switch(ruler, newer)
                ruler.start()
                fresh = "all:x == %d and timestamp(all:x) > %f" % (len(names), time.time())
                wait_until(lambda: cluster.queriers[0].query(fresh, time.time()))


class LabelAccess(WithPrevious):
    def test_both_versions_show_nothing_hidden(self):
        cluster = self.cluster = Cluster(ingesters=1, distributors=1, queriers=1, shards=2, replication=1)
        ingester, querier = cluster.ingesters[0], cluster.queriers[0]
        self.switch(ingester, False)
        write_json(cluster.dir + "/web.yaml", {"users": label_access.USERS})
        label_access.log_in(querier, cluster.dir + "/web.yaml")
        bob, probes = label_access.bearer("bob"), label_access.PROBES
        count = label_access.get("/api/v1/query", query="count(lag)", time=label_access.INSTANT)
        others = [probes[path][0] for path in ("/loki/api/v1/label/*/values", "/jaeger/api/services")]

        def check():
            self.assertEqual(count(querier, bob).json()["data"]["result"][0]["value"][1], "4")
            self.assertEqual(
                [probe(querier, bob).json()["data"] for probe in others], [["a", "b"], ["api", "batch", "db"]]
            )

        with cluster:
            label_access.write(cluster.distributors[0], 0, with_hidden=True)
            check()
            self.restart([querier], False)
            self.restart([ingester], True)
            check()


class Doctor(WithPrevious):
    def test_it_finds_the_older_processes_of_a_cluster(self):
        cluster = Cluster(ingesters=1, distributors=0, queriers=2, shards=1, replication=1)
        for node in cluster.ingesters[0], cluster.queriers[0]:
            self.switch(node, False)

        def check(querier):
            url = "http://%s:%d" % (querier.host, querier.port)
            done = subprocess.run([PROGRAM, "doctor", "--json", "--url", url], capture_output=True, text=True)
            self.assertEqual(done.returncode, 3, done.stderr)
            findings = {check["name"]: check for check in json.loads(done.stdout)["checks"]}
            self.assertEqual(findings["versions"]["outcome"], "failed")
            self.assertIn("runs 0.4.0", findings["versions"]["seen"])
            self.assertNotEqual(findings["authentication"]["outcome"], "unchecked")

        with cluster:
            for querier in cluster.queriers:
                eventually(lambda: check(querier))


class Level8(WithPrevious):
    """A cluster of the previous release in its first day after 0.3.0. This program cannot write its format level."""

    def setUp(self):
        self.cluster, self.folder = golden.cluster_of("0.3.0", self.enterContext(tempfile.TemporaryDirectory()))
        for node in self.cluster.nodes.values():
            self.switch(node, False)

    def check(self, level):
        self.assertEqual(self.cluster.wait_settled()["format"]["level"], level)
        self.cluster.compare_digests()
        golden.compare_responses(self, self.cluster.ingesters[-1], self.folder, "cluster")

    def test_a_rolling_restart_waits_for_the_operator(self):
        with self.cluster as cluster:
            leader = cluster.by_number(cluster.wait_settled()["controlLeader"])
            first, second = [node for node in cluster.ingesters if node is not leader]
            self.assertEqual(first.stop(), 0)
            self.switch(first, True)
            first.launch().wait_for_log("tidemark cluster set format_upgrade_delay=0s")
            self.restart([first], False, kill=True)  # It has written nothing that keeps it from going back.
            self.check(level=8)

            self.assertEqual(first.stop(), 0)
            self.switch(first, True)
            first.launch()
            cluster.cli("set", "format_upgrade_delay=0s")
            first.wait_for("/-/ready")
            for node in second, leader:
                self.restart([node], True)
            cluster.compare_digests()
            golden.compare_responses(self, first, self.folder, "cluster")

    def test_a_stopped_cluster_moves_to_level_9(self):
        with self.cluster as cluster:
            self.assertEqual(cluster.wait_settled()["format"]["level"], 8)
            for node in cluster.ingesters:
                node.kill()
            for node in cluster.ingesters:
                self.switch(node, True)
            cluster.start()
            self.check(level=9)


if __name__ == "__main__":
    if not WithPrevious.previous:
        built = subprocess.run(["scripts/build-previous.sh"], stdout=subprocess.PIPE, text=True)
        if built.returncode != 0:
            sys.exit(built.returncode)
        WithPrevious.previous = built.stdout.strip()
    unittest.main()
