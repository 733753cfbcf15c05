"""Backups of a running process, and what is restored from them."""
import glob
import json
import os
import random
import re
import shutil
import signal
import tempfile
import time
import unittest

import object_store
from backups import check_steps, run, start, titles
from clocks import YEAR, Clock
from noise import write_noise
from steps import Load
from seed import kernel_time
from tidemark import OWN_TENANT, STALE_BITS, Tidemark, block_paths, histogram, v1_metadata, v1_series
from waiting import TIMEOUT_S

HOUR = 3600
DAY = 24 * HOUR
START = 1700006400
RULES = "name: g\ninterval: 1m\nrules:\n- record: doubled\n  expr: 2 * m\n"


def write(tide, tenant, first, end, seed):
    """Writes floats, stale markers and histograms, a sample a minute."""
    rng = random.Random(seed)
    body = b"".join(
        v1_series(
            {"__name__": "m", "i": str(i), "job": 'a\u00fc\n"'},
            [(t * 1000 + i, STALE_BITS if rng.random() < 0.01 else rng.gauss(0, 9)) for t in range(first, end, 60)],
        )
        for i in range(20)
    )
    records = [
        histogram(t * 1000, n + 1, 2.5 * n, positive=[(0, (n + 1,))]) for n, t in enumerate(range(first, end, 60))
    ]
    reply = tide.write(body + v1_series({"__name__": "h"}, [], histograms=records), tenant=tenant)
    assert reply.status == 204, reply


def samples(tide, tenant):
    """Returns all raw samples by series."""
    return {
        json.dumps(series["metric"], sort_keys=True): (series.get("values"), series.get("histograms"))
        for series in tide.query('{__name__=~"m|h"}[100d]', START + 50 * DAY, tenant=tenant)
    }


def count(tide, tenant):
    """Counts the series of each hour by a query whose results are kept."""
    reply = tide.get(
        "/api/v1/query_range",
        tenant=tenant,
        query="count(last_over_time(m[1h]))",
        start=START + HOUR,
        end=START + 4 * HOUR,
        step=HOUR,
    )
    return [int(value) for series in reply.json()["data"]["result"] for _, value in series["values"]]


def admin(tide, path, tenant="anonymous"):
    reply = tide.request("POST", "/api/v1/admin/" + path, headers={"X-Scope-OrgID": tenant})
    assert reply.status == 204, reply


class Backups(unittest.TestCase):
    def setUp(self):
        self.place = tempfile.mkdtemp(prefix="tidemark-backup-")
        self.addCleanup(shutil.rmtree, self.place, ignore_errors=True)

    def start(self, config, **options):
        tide = Tidemark(config=config, **options)
        self.addCleanup(tide.close)
        return tide.start()

    def test_everything_comes_back_to_other_shards(self):
        tide = self.start("shards: 3\n")
        for i, tenant in enumerate(("a", "b", "anonymous")):
            write(tide, tenant, START, START + 5 * HOUR, i)
        admin(tide, "compact?wait=true")
        admin(tide, "tsdb/delete_series?match[]=m{i='3'}&start=%d&end=%d" % (START + HOUR, START + 2 * HOUR), "a")
        write(tide, "a", START + 20 * DAY, START + 20 * DAY + HOUR, 9)  # Still in memory.
        self.assertEqual(tide.request("POST", "/config/v1/rules/n%2Fs", RULES, {"X-Scope-OrgID": "b"}).status, 202)
        expected = {tenant: samples(tide, tenant) for tenant in ("a", "b", "anonymous")}
        self.assertEqual([len(series) for series in expected.values()], [21] * 3)
        said = run("backup", tide, self.place)
        self.assertIn("1 rule groups", said)
        self.assertEqual({tenant: samples(tide, tenant) for tenant in expected}, expected)

        for config in ("shards: 1\n", "shards: 7\n"):
            with self.subTest(config=config):
                other = self.start(config)
                run("restore", other, self.place)
                for tenant in expected:
                    self.assertEqual(samples(other, tenant), expected[tenant])
                group = other.request("GET", "/config/v1/rules/n%2Fs/g", headers={"X-Scope-OrgID": "b"})
                self.assertIn(b"doubled", group.body)
                # It may be repeated, merged and restarted, and accepts new samples.
                run("restore", other, self.place)
                admin(other, "compact?wait=true")
                other.kill()
                other.start()
                for tenant in expected:
                    self.assertEqual(samples(other, tenant), expected[tenant])
                write(other, "a", START + 30 * DAY, START + 30 * DAY + HOUR, 3)
                self.assertGreater(
                    len(samples(other, "a")['{"__name__": "h"}'][1]), len(expected["a"]['{"__name__": "h"}'][1])
                )

    def test_metadata_exemplars_and_alerts_come_back(self):
        group = "{name: g, interval: 1s, rules: [{alert: %s, expr: vector(1), for: 6h}]}"
        rule_file = os.path.join(tempfile.mkdtemp(prefix="tidemark-rules-"), "rules.yml")
        self.addCleanup(shutil.rmtree, os.path.dirname(rule_file))
        with open(rule_file, "w", encoding="utf-8") as f:
            f.write("groups: [%s]" % (group % "InFile"))
        config = "ruler: {rule_files: [%s]}\nshards: " % rule_file

        def data(tide, path, tenant=None, **params):
            return tide.get("/api/v1/" + path, tenant=tenant, **params).json()["data"]

        def alerts(tide, are_right):
            """Returns when each alert began, as soon as that is right."""
            deadline = time.monotonic() + TIMEOUT_S
            while True:
                began = {alert["labels"]["alertname"]: alert["activeAt"] for alert in data(tide, "alerts")["alerts"]}
                if are_right(began):
                    return began
                self.assertLess(time.monotonic(), deadline, began)
                time.sleep(0.1)

        def exemplars(tide, tenant):
            return sorted(
                data(tide, "query_exemplars", tenant, query="paid"), key=lambda series: series["seriesLabels"]["i"]
            )

        tide = self.start(config + "2")
        self.assertEqual(tide.request("POST", "/config/v1/rules/team", group % "Managed").status, 202)
        body = b"".join(
            v1_series(
                {"__name__": "paid", "i": str(i)},
                [(START * 1000, 1.0)],
                [({"id": str(k)}, k, START * 1000 + k) for k in range(3)],
            )
            for i in range(20)
        )
        self.assertEqual(
            tide.write(body + v1_metadata("paid", 1, "Paid.") + v1_metadata("open", 2, "Old."), tenant="a").status, 204
        )
        began = alerts(tide, lambda began: len(began) == 2)
        run("backup", tide, self.place)

        other = self.start(config + "3")
        self.assertEqual(other.write(v1_metadata("open", 2, "New."), tenant="a").status, 204)
        self.assertNotEqual(alerts(other, len)["InFile"], began["InFile"])
        run("restore", other, self.place)
        alerts(other, lambda now: now == began)
        self.assertEqual(
            {name: entries[0]["help"] for name, entries in data(other, "metadata", "a").items()},
            {"paid": "Paid.", "open": "New."},
        )
        run("restore", other, self.place, "--tenant", "a", "--as", "b")
        self.assertEqual(data(other, "metadata", "b"), data(tide, "metadata", "a"))
        self.assertEqual([len(series["exemplars"]) for series in exemplars(tide, "a")], [3] * 20)
        for tenant in "ab":
            self.assertEqual(exemplars(other, tenant), exemplars(tide, "a"))

    def test_deltas_and_ha_deduplication_go_on(self):
        config = "ha: {replica_label: replica, cluster_label: i}\nshards: "

        def send(tide, second, change, replica, scrapes):
            points = [
                {
                    "timeUnixNano": str((START + second) * 10**9),
                    "asDouble": change,
                    "attributes": [{"key": "i", "value": {"stringValue": str(i)}}],
                }
                for i in range(10)
            ]
            metric = {"name": "open", "sum": {"aggregationTemporality": 1, "dataPoints": points}}
            body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})
            self.assertEqual(tide.request("POST", "/v1/metrics", body, {"Content-Type": "application/json"}).json(), {})
            body = b"".join(
                v1_series(
                    {"__name__": "m", "i": str(i), "replica": replica},
                    [((START + 15 * n) * 1000 + ord(replica), 1.0) for n in scrapes],
                )
                for i in range(10)
            )
            self.assertEqual(tide.write(body).status, 204)

        tide, other = self.start(config + "2"), self.start(config + "3")
        send(tide, 0, 50, "a", range(10))
        run("backup", tide, self.place)
        run("restore", other, self.place)
        send(other, 60, -5, "b", range(12))
        for query, value in ("increase(open[1h])", "45"), ("count_over_time(m[1h])", "12"):
            self.assertEqual([series["value"][1] for series in other.query(query, START + 200)], [value] * 10)

    def test_one_tenant_into_a_store_in_use(self):
        tide = self.start("shards: 2\n")
        write(tide, "a", START, START + 5 * HOUR, 1)
        write(tide, "b", START, START + 5 * HOUR, 2)
        before = {tenant: samples(tide, tenant) for tenant in "ab"}
        run("backup", tide, self.place, "--tenant", "a")
        self.assertEqual({path.split("/")[-3] for path in block_paths(self.place)}, {"a"})
        admin(tide, "tsdb/delete_series?match[]={__name__!=''}", "a")
        self.assertEqual(samples(tide, "a"), {})
        self.assertIn("no backup of this data", run("restore", tide, self.place, "--tenant", "b", code=1))
        self.assertEqual(count(tide, "copy"), [])
        run("restore", tide, self.place, "--tenant", "a", "--as", "copy")
        self.assertEqual(count(tide, "copy"), [20] * 4)
        self.assertEqual((samples(tide, "copy"), samples(tide, "a")), (before["a"], {}))
        run("restore", tide, self.place, "--tenant", "a")
        self.assertEqual({tenant: samples(tide, tenant) for tenant in "ab"}, before)
        write(tide, "b", START + DAY, START + DAY + HOUR, 2)
        self.assertEqual(samples(tide, "a"), before["a"])
        admin(tide, "tsdb/delete_series?match[]=m{i='3'}", "copy")
        self.assertEqual(count(tide, "copy"), [19] * 4)

    def assert_backup_copies(self, count, tide, *options):
        """A backup copies `count` blocks, and those of the process's own metrics that are new."""
        own = "%s/%s/*/*.block" % (self.place, OWN_TENANT)
        before = set(glob.glob(own))
        said = run("backup", tide, self.place, *options)
        self.assertIn("; %d blocks with" % (count + len(set(glob.glob(own)) - before)), said)

    def test_only_new_blocks_are_copied_and_old_ones_deleted(self):
        tide = self.start("shards: 2\n")
        write(tide, "a", START, START + 5 * HOUR, 1)
        run("backup", tide, self.place)
        first = block_paths(self.place)
        self.assertEqual(len(first), 2)
        self.assert_backup_copies(0, tide, "--keep", "5")
        write(tide, "b", START, START + 5 * HOUR, 1)
        self.assert_backup_copies(2, tide)
        self.assertEqual(len(run("restore", tide, self.place, "--list").splitlines()), 3)
        admin(tide, "tsdb/delete_series?match[]={__name__!=''}", "a")
        admin(tide, "tsdb/clean_tombstones")
        others = [self.place + name for name in ("/photos/2024/summer.jpg", "/blocks/5/0/1-2-0-0123456789abcdef.block")]
        for path in others:  # Whose names look a little like those of blocks.
            os.makedirs(os.path.dirname(path))
            open(path, "w").close()
        for path in first + others:  # Younger ones may belong to a backup that is not finished.
            os.utime(path, (kernel_time() - 2 * DAY,) * 2)
        clock = Clock()
        self.addCleanup(clock.close)
        clock.move(9 * YEAR)  # That backup must not stay the newest one.
        run("backup", tide, self.place, env=clock.env)
        said = run("backup", tide, self.place, "--keep", "2")
        self.assertEqual((said.count("deleting backup"), "backup %s has" % titles(self.place)[0] in said), (3, True))
        self.assertEqual({path.split("/")[-3] for path in block_paths(self.place)}, {"b"})
        self.assertEqual([path for path in others if not os.path.exists(path)], [])
        self.assertIn("are intact", run("restore", tide, self.place, "--check"))

    def test_a_damaged_backup_restores_the_rest(self):
        tide, other = self.start("shards: 1\n"), self.start("shards: 1\n")
        write(tide, "a", START, START + 5 * HOUR, 1)
        write(tide, "b", START, START + 5 * HOUR, 1)
        run("backup", tide, self.place)
        path, count = block_paths(self.place)[1], len(glob.glob(self.place + "/*/*/*.block"))
        with open(path, "rb") as f:
            good = f.read()
        name = os.path.relpath(path, self.place)
        changed = bytearray(good)
        changed[len(good) // 2] ^= 0x3F
        for bad in (changed, good[:-1], good + b"0", None):
            os.remove(path)
            if bad is not None:
                with open(path, "wb") as f:
                    f.write(bad)
            self.assertIn(name, run("restore", other, self.place, "--check", code=1))
            said = run("restore", other, self.place, code=3)
            self.assertIn(name, said)
            self.assertIn("1 of %d blocks of the backup are missing or damaged" % count, said)
            self.assertEqual((samples(other, "a"), samples(other, "b")), (samples(tide, "a"), {}))
        run("backup", tide, self.place)  # Copies the missing block again.
        run("restore", other, self.place)
        self.assertEqual(samples(other, "b"), samples(tide, "b"))
        [description] = sorted(glob.glob(self.place + "/store/manifests/0/*"))[-1:]
        with open(description, "r+b") as f:
            for half in 0, os.path.getsize(description) // 2:
                f.seek(half + 40)
                f.write(b"xyz")
        self.assertIn(description + " is damaged", run("restore", other, self.place, code=1))
        self.assertIn(description + " is damaged\n", run("restore", other, self.place, "--list"))

    def test_a_damaged_store_has_a_backup_of_the_rest(self):
        tide = self.start("shards: 1\n")
        write(tide, "a", START, START + 5 * HOUR, 1)
        write(tide, "b", START, START + 5 * HOUR, 1)
        admin(tide, "compact?wait=true")
        damaged, lost = block_paths(tide.data_dir + "/blocks")
        with open(damaged, "r+b") as f:
            f.seek(os.path.getsize(damaged) // 2)
            f.write(b"?????")
        said = run("backup", tide, self.place, "--keep", "1", code=3)
        self.assertIn(os.path.relpath(damaged, tide.data_dir + "/blocks") + " is damaged", said)
        os.remove(lost)
        self.assertIn("2 blocks are missing", run("backup", tide, self.place + "/other", code=3))
        other = self.start("shards: 2\n")
        self.assertIn("when the backup was taken", run("restore", other, self.place, code=3))
        self.assertEqual((len(samples(other, "a")), len(samples(other, "b"))), (0, 21))

    def test_rows_that_outlived_their_samples(self):
        config = "shards: 1\nretention: %s\nblocks: {downsample: true%s}\n"
        tide = self.start(config % ("0s", ""))
        now = int(time.time()) // (14 * DAY) * 14 * DAY
        write(tide, "a", now - 50 * DAY, now - 49 * DAY, 1)
        write_noise(tide, (now - 50 * DAY) * 1000, 8, 5000, "a")
        admin(tide, "compact?wait=true")
        tide.kill()
        with open(tide.config_path, "w") as f:
            f.write(config % ("30d", ", retention_5m: 0s, retention_1h: 0s"))
        tide.start()
        tide.await_idle()
        self.assertLessEqual(tide.block_stats("a")["samples"], 0)
        query = {
            "query": "max_over_time(m[1h])",
            "start": now - 51 * DAY,
            "end": now - 48 * DAY,
            "step": HOUR,
            "tenant": "a",
        }
        expected = tide.get("/api/v1/query_range", **query).json()["data"]
        self.assertEqual(len(expected["result"]), 20)
        run("backup", tide, self.place)
        other = self.start("shards: 3\nblocks: {downsample: true}\n")
        run("restore", other, self.place)
        self.assertEqual(other.get("/api/v1/query_range", **query).json()["data"], expected)
        part, end = self.start("shards: 1\n"), now - 50 * DAY + 12 * HOUR
        run("restore", part, self.place, "--match", 'm{i="3"}', "--end", str(end))
        (series,) = part.get("/api/v1/query_range", **query).json()["data"]["result"]
        (whole,) = [other for other in expected["result"] if other["metric"]["i"] == "3"]
        self.assertEqual(series["values"], [point for point in whole["values"] if point[0] <= end])

    def test_under_load_with_kills(self):
        tide = self.start("shards: 4\nstorage: {checkpoint_threshold: 1MiB}\n")
        rng = random.Random(5)
        with Load(None, writers=3, series=40, samples_per_second=4000, nodes=lambda: [tide]) as load:
            for _ in range(4):
                load.wait_for_progress()
                process = start("backup", tide, self.place)
                time.sleep(rng.random() * 0.3)
                process.kill()
                process.communicate()
                admin(tide, "compact")  # Replaces blocks while they are copied.
            load.wait_for_progress()
            before = [writer.acknowledged for writer in load.writers]
            process = start("backup", tide, self.place)
            time.sleep(0.1)
            tide.process.send_signal(signal.SIGKILL)
            tide.process.wait()
            tide.start()
            self.assertEqual((process.communicate(timeout=120)[0], process.returncode)[1], 0)
        other = self.start("shards: 3\n")
        run("restore", other, self.place)
        self.assertGreaterEqual(check_steps(other, load.writers, before), 40 * sum(before))

    def test_s3(self):
        server = object_store.Server()
        self.addCleanup(server.close)
        tide, other = self.start("shards: 1\nself_scrape: {interval: 0s}\n"), self.start("shards: 2\n")
        write(tide, "a", START, START + 5 * HOUR, 1)
        env = {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % server.port}
        run("backup", tide, "s3://blocks/x", env=env)
        self.assertIn("; 0 blocks", run("backup", tide, "s3://blocks/x", env=env))
        run("restore", other, "s3://blocks/x", env=env)
        self.assertEqual(samples(other, "a"), samples(tide, "a"))

        def hide(status, headers, body):
            """The listing has the blocks of long ago, and instead of the new backup something else."""
            old = rb"(<Contents><Key>[^<]*\.block</Key><LastModified>)\d{4}"
            return status, headers, re.sub(old, rb"\g<1>2020", body).replace(b"x/store/", b"x/other/")

        proxy = object_store.Proxy(server.port)
        self.addCleanup(proxy.close)
        proxy.always["GET"] = object_store.change_answer(hide)
        run(
            "backup", tide, "s3://blocks/x", "--keep", "1", env={"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % proxy.port}
        )
        self.assertIn("are intact", run("restore", other, "s3://blocks/x", "--check", env=env))

    def test_what_is_wrong_is_named(self):
        tide = self.start("shards: 1\n")
        write(tide, "a", START, START + HOUR, 1)
        admin(tide, "compact?wait=true")
        self.assertIn("is the block store of a Tidemark", run("backup", tide, tide.data_dir + "/blocks", code=1))
        self.assertIn("has no backup", run("restore", tide, self.place, code=1))
        self.assertIn("--as needs --tenant", run("restore", tide, self.place, "--as", "x", code=2))
        run("backup", tide, self.place)
        self.assertIn("has no backup of this data and time", run("restore", tide, self.place, "--at", "1000", code=1))
        with open(block_paths(self.place)[0], "rb") as f:
            reply = self.start("shards: 1\n").request("POST", "/api/v1/admin/restore/block", f.read())
        self.assertEqual((reply.status, "another store" in reply.json()["error"]), (400, True))
        memory = self.start("blocks: {store: none}\n")
        self.assertIn("no object store is configured", run("backup", memory, self.place, code=1))


if __name__ == "__main__":
    unittest.main()
