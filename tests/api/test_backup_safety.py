"""A backup can be trusted, and a restore does no harm: damaged copies, retention, the reserve of the disk, backups of
several installations, and selections."""
import glob
import os
import re
import shutil
import tempfile
import time
import unittest
import urllib.parse

import log_lifecycle
import object_store
import traces
from backups import run
from log_lifecycle import NOW, admin
from noise import write_noise
from seed import kernel_time
from tidemark import Client, Tidemark, block_paths, v1_metadata, v1_series
from waiting import wait_until

DAY = 86400
QUIET = "self_scrape: {interval: 0s}\n"
RULES = "name: g\ninterval: 1h\nrules:\n- record: doubled\n  expr: 2 * m\n"


def ago(days):
    return NOW - days * DAY


def write(tide, days_ago, tenant=None, series=({},)):
    """Writes a sample of each series for each of the days. Its value is the day."""
    samples = [(ago(days) * 1000, float(days)) for days in sorted(days_ago, reverse=True)]
    reply = tide.write(b"".join(v1_series({"__name__": "m", **labels}, samples) for labels in series), tenant=tenant)
    assert reply.status == 204, reply


def days(tide, tenant=None):
    """Returns the days that have a sample, in rising order."""
    found = tide.query("m[1y]", NOW, tenant=tenant)
    return sorted({int(value) for series in found for _, value in series["values"]})


def flip_bit(path):
    with open(path, "r+b") as file:
        content = bytearray(file.read())
        content[len(content) // 2] ^= 1
        file.seek(0)
        file.write(content)


class Case(unittest.TestCase):
    def setUp(self):
        self.place = tempfile.mkdtemp(prefix="tidemark-backup-")
        self.addCleanup(shutil.rmtree, self.place, ignore_errors=True)

    def start(self, config="", shards=1):
        tide = Tidemark(config=QUIET + "shards: %d\n" % shards + config)
        self.addCleanup(tide.close)
        return tide.start()

    def backup(self, tide, *options, **expected):
        return run("backup", tide, self.place, *options, **expected)

    def restore(self, tide, *options, **expected):
        return run("restore", tide, self.place, *options, **expected)


class Damage(Case):
    def backed_up(self, tenants):
        """Returns a process with one block for each tenant, and the copies of these blocks."""
        tide = self.start()
        for tenant in tenants:
            write(tide, [1], tenant)
        admin(tide, "compact?wait=true")
        self.backup(tide)
        return tide, sorted(block_paths(self.place))

    def test_a_damaged_copy_is_repaired(self):
        tide, copies = self.backed_up("ab")
        flip_bit(copies[0])
        said = self.backup(tide)
        self.assertIn(os.path.relpath(copies[0], self.place) + " is damaged", said)
        self.assertIn("verified 2 blocks of earlier backups, and repaired 1", said)
        self.assertIn("2 blocks are intact", self.restore(tide, "--check"))

    def test_a_200_of_a_proxy_is_no_success(self):
        source, _ = self.backed_up("a")
        login = object_store.say(200, b"Sign in", **{"Content-Type": "text/html"})
        for tide, command, path, fault, message in [
            (self.start(), self.restore, "restore/block", login, "is a web page"),
            (self.start(), self.restore, "restore/block", object_store.say(200), "status 200"),
            (source, self.backup, "flush=true", object_store.say(200), "empty response"),
        ]:
            proxy = object_store.Proxy(tide.port)
            self.addCleanup(proxy.close)
            forward = object_store.change_answer(lambda *answer: answer)
            proxy.always["POST"] = lambda *call: (fault if path in call[1].path else forward)(*call)
            self.assertIn(message, command(Client("127.0.0.1", proxy.port), code=1))

    def test_backups_verify_the_copies_in_turn(self):
        tide, copies = self.backed_up("abc")
        flip_bit(copies[2])
        for repaired in 0, 0, 1:
            said = self.backup(tide, "--verify-size", "1")
            self.assertIn("verified 1 blocks of earlier backups, and repaired %d" % repaired, said)
        flip_bit(copies[0])
        self.assertIn("repaired 1", self.backup(tide, "--verify-size", "1"))
        flip_bit(copies[0])
        said = self.backup(tide, "--verify-size", "1", "--verify-all")
        self.assertIn("verified 3 blocks of earlier backups, and repaired 1", said)

    def test_a_block_without_an_intact_copy_stays_reported(self):
        tide, copies = self.backed_up("abc")
        name = os.path.relpath(copies[2], self.place)
        flip_bit(copies[2])
        flip_bit(os.path.join(tide.data_dir, "blocks", name))
        self.assertIn("skipped " + name, self.backup(tide, code=3))
        # It is not the turn of that copy, and its size is right.
        self.assertIn("skipped " + name, self.backup(tide, "--verify-size", "1", code=3))
        self.assertIn("incomplete", self.restore(tide, "--list").splitlines()[0])
        other = self.start()
        self.assertIn("skipped " + name, self.restore(other, code=3))
        self.assertEqual([days(other, tenant) for tenant in "abc"], [[1], [1], []])
        self.restore(other, "--tenant", "a")
        self.restore(other, "--tenant", "c", code=1)

    def test_only_a_complete_backup_counts_for_the_metric(self):
        def last_success():
            return tide.metrics()["tide_backup_last_success_timestamp_seconds"]

        tide = self.start()
        write(tide, [1], "a")
        self.backup(tide, "--tenant", "a")
        self.assertEqual(last_success(), 0)
        self.backup(tide)
        recorded = last_success()
        self.assertGreaterEqual(recorded, NOW)
        tide.kill()
        tide.start()
        for path in block_paths(self.place) + block_paths(tide.data_dir + "/blocks"):
            os.remove(path)
        self.backup(tide, code=3)
        self.assertEqual(last_success(), recorded)

    def test_a_new_copy_is_read_back(self):
        server = object_store.Server()
        self.addCleanup(server.close)
        proxy = object_store.Proxy(server.port)
        self.addCleanup(proxy.close)
        tide = self.start()
        write(tide, [1])

        def spoil(status, headers, body):
            return status, headers, body if b"ListBucketResult" in body else bytes(len(body))

        env = {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % proxy.port}
        proxy.always["GET"] = object_store.change_answer(spoil)
        self.assertIn("differs from the original", run("backup", tide, "s3://blocks/x", env=env, code=1))
        self.assertIn("has no backup", run("restore", tide, "s3://blocks/x", "--list", env=env, code=1))


class Size(Case):
    def test_the_metadata_of_one_tenant_does_not_spoil_a_backup(self):
        tide, target = self.start(), self.start()
        for tenant in "large", "small":
            write(tide, [1], tenant)
        self.assertEqual(tide.write(v1_metadata("m", 1, "Helps.", ""), tenant="small").status, 204)
        for first in range(0, 70000, 5000):
            body = b"".join(v1_metadata("m%d" % i, 1, "h" * 1020, "u" * 1020) for i in range(first, first + 5000))
            self.assertEqual(tide.write(body, tenant="large").status, 204)
        self.assertIn("not the metadata and exemplars of the tenant large", self.backup(tide))
        self.restore(target)
        self.assertEqual(days(target, "large"), [1])
        self.assertIn("m", target.get("/api/v1/metadata", tenant="small").json()["data"])


class Concurrency(Case):
    SERIES = [{"i": str(i)} for i in range(20)]

    def back_up_with(self, tide, folder, action):
        """Makes a backup, and calls action() just before it reads the first block in a folder."""
        proxy, forward, actions = object_store.Proxy(tide.port), object_store.change_answer(lambda *a: a), [action]

        def get(server, request, *rest):
            if actions and "backup/block" in request.path and folder in urllib.parse.unquote(request.path):
                actions.pop()()
            forward(server, request, *rest)

        self.addCleanup(proxy.close)
        proxy.always["GET"] = get
        self.backup(Client("127.0.0.1", proxy.port))
        self.assertFalse(actions)

    def erase(self, tide, tenant, selector):
        """Deletes series, and waits until the blocks that had them are gone."""
        blocks = {path for path in tide.block_files() if "/%s/" % tenant in path}
        headers = {"X-Scope-OrgID": tenant}
        self.assertEqual(
            tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=" + selector, None, headers).status, 204
        )
        admin(tide, "compact?wait=true")
        self.assertEqual(tide.request("POST", "/api/v1/admin/blocks/purge?tenant=" + tenant).status, 200)
        wait_until(lambda: not blocks & set(tide.block_files()))

    def test_a_deletion_is_in_all_shards_of_its_tenant_and_finished_tenants_stay(self):
        tide, target = self.start(shards=2), self.start()
        for tenant in "a", "b":
            write(tide, [1], tenant, self.SERIES)

        def change():
            write(tide, [2], "a")
            self.erase(tide, "b", "m")

        self.back_up_with(tide, "b/1/", change)
        self.restore(target)
        self.assertEqual((days(target, "a"), days(target, "b")), ([1], []))

    def test_a_backup_does_not_replace_one_that_was_restored_meanwhile(self):
        old, new = self.start(), self.start()
        write(old, [1], "a")
        self.backup(old)
        write(new, [1], "b", self.SERIES)

        def change():
            self.restore(new)
            self.erase(new, "b", "m{i='0'}")

        self.back_up_with(new, "b/0/", change)
        self.assertIn("different installations", self.restore(self.start(), code=1))


class Retention(Case):
    def test_a_shorter_retention_is_refused(self):
        tide = self.start()
        write(tide, [100, 50, 1], "bank")
        self.assertEqual(tide.request("POST", "/config/v1/rules/n", RULES).status, 202)
        self.backup(tide)
        other = self.start("retention: 30d\nlimits: {tenants: [{name: archive, retention: 1y}]}\n")
        said = self.restore(other, code=1)
        self.assertIn("metrics of tenant bank: the retention of the target would delete the data before", said)
        self.assertEqual((days(other, "bank"), other.get("/config/v1/rules/n/g").status), ([], 404))
        self.assertIn(
            "all selected data is older", self.restore(other, "--skip-expired", "--end", str(ago(40)), code=1)
        )
        self.restore(other, "--tenant", "bank", "--as", "archive")
        self.assertEqual(days(other, "archive"), [1, 50, 100])
        self.restore(other, "--start", str(ago(20)))
        self.assertEqual(days(other, "bank"), [1])
        self.restore(other, "--skip-expired")

    def test_a_shorter_selector_is_refused(self):
        tide = self.start()
        write(tide, [50, 1])
        self.backup(tide)
        other = self.start("retention_selectors: [{match: m, retention: 3d}]\n")
        self.assertIn("a retention selector of the target would hide", self.restore(other, code=1))

    def test_what_has_expired_in_the_source_too_is_no_objection(self):
        tide = self.start()
        write(tide, [100, 1])
        admin(tide, "compact?wait=true")
        tide.kill()
        with open(tide.config_path, "a", encoding="utf-8") as config:
            config.write("retention: 30d\n")
        self.backup(tide.start())  # The grace period keeps the old sample.
        other = self.start("retention: 30d\n")
        self.restore(other)
        self.assertIn(1, days(other))
        self.assertIn("would delete the data before", self.restore(other, "--start", str(ago(200)), code=1))

    def test_a_restore_must_fit_into_the_size_limit(self):
        tide = self.start(shards=2)
        for days_ago in 90, 60, 30:
            write_noise(tide, ago(days_ago) * 1000, 8, 2000, "a")
        write(tide, [1], "a")
        admin(tide, "compact?wait=true")
        self.backup(tide)
        size = sum(map(os.path.getsize, block_paths(self.place)))
        other = self.start("retention_size: %d\n" % (size * 5 // 4), shards=2)
        self.restore(other)
        before = other.block_stats("a")["samples"]
        self.assertEqual(before, 3 * 8 * 2000 + 1)
        for selection in [], ["--match", '{__name__=~".+"}']:
            said = self.restore(other, *selection, code=1)
            self.assertRegex(said, "metrics of tenant a: .* would then delete the oldest data")
        self.assertEqual(other.block_stats("a")["samples"], before)
        self.assertIn("restored 1 samples", self.restore(other, "--match", "m"))
        self.assertIn("restored %d samples" % before, self.restore(other, "--ignore-size-limit"))


class Target(Case):
    def test_the_reserve_of_the_disk_stays_free(self):
        tide = self.start()
        write(tide, [1])
        self.backup(tide)
        other = self.start("storage: {min_free_disk_space: 1000TiB}\n")
        said = self.restore(other, "--timeout", "0s", code=1)
        self.assertIn("(storage.min_free_disk_space)", said)
        self.assertEqual(block_paths(other.data_dir + "/blocks"), [])

    def test_backups_of_two_installations(self):
        old, new = self.start(), self.start()
        write(old, [1])
        self.backup(old)
        for path in block_paths(self.place):  # Younger blocks are never pruned.
            os.utime(path, (kernel_time() - 2 * DAY,) * 2)
        for _ in range(2):
            self.backup(new, "--keep", "1")
        self.assertEqual(len(glob.glob(self.place + "/store/manifests/0/*")), 2)
        said = self.restore(new, code=1)
        self.assertIn("different installations", said)
        new_id, old_id = re.findall(r"installation ([0-9a-f]{16})", said)
        self.assertIn("the backup has no data", self.restore(new, "--installation", new_id, code=1))
        self.restore(new, "--installation", old_id)
        self.assertEqual(days(new), [1])


class Selection(Case):
    def test_series_and_times(self):
        tide, other = self.start(shards=3), self.start(shards=2)
        write(tide, range(1, 60), series=[{"job": job, "i": str(i)} for job in "ab" for i in range(10)] + [{}])
        self.assertEqual(tide.request("POST", "/config/v1/rules/n", RULES).status, 202)
        self.backup(tide)
        selector = 'm{job="a", i=~"[0-4]", i!="3"}'
        said = self.restore(other, "--match", selector, "--start", str(ago(40)), "--end", str(ago(10)))
        self.assertIn("restored %d samples, 0 dashboards and 0 rule groups" % (4 * 31), said)
        self.assertEqual(days(other), list(range(10, 41)))
        found = sorted(series["metric"]["job"] + series["metric"]["i"] for series in other.query("m[1y]", NOW))
        self.assertEqual(found, ["a0", "a1", "a2", "a4"])
        self.assertIn("has no such data", self.restore(other, "--match", "typo", code=1))
        self.assertIn("--match:", self.restore(other, "--match", "m{", code=2))
        self.assertIn("only once", self.restore(other, "--match", "m", "--match", "n", code=2))
        self.assertIn("--end is before --start", self.restore(other, "--start", "2", "--end", "1", code=2))

    def test_logs_and_traces(self):
        tide, by_time, by_stream = self.start(shards=2), self.start(), self.start()
        seconds = [ago(1) + n for n in range(5)]
        lines = [(second * traces.S, "line %d" % second) for second in seconds]
        log_lifecycle.send(tide, {"a": lines, "b": lines})
        spans = [traces.Span(1, 1 + n, second * traces.S) for n, second in enumerate(seconds)]
        self.assertEqual(traces.push(tide, spans).status, 200)
        self.backup(tide)
        said = self.restore(by_time, "--start", str(seconds[1]), "--end", str(seconds[3]))
        self.assertIn("restored 0 samples, 6 log lines, 3 spans", said)
        self.assertEqual(log_lifecycle.stored(by_time), {"a": lines[1:4], "b": lines[1:4]})
        self.assertIn("restored 0 samples, 5 log lines, 0 dash", self.restore(by_stream, "--match", '{app="b"}'))
        self.assertEqual(log_lifecycle.stored(by_stream), {"b": lines})

    def test_rules_and_the_newest_data_come_first(self):
        tide, other = self.start(), self.start()
        write(tide, range(1, 280, 14))
        self.assertEqual(tide.request("POST", "/config/v1/rules/n", RULES).status, 202)
        admin(tide, "compact?wait=true")
        self.backup(tide)
        proxy = object_store.Proxy(other.port)
        self.addCleanup(proxy.close)
        self.restore(other, "--url", "http://127.0.0.1:%d" % proxy.port)
        paths = [urllib.parse.unquote(request.path) for request in proxy.seen("POST")]
        uploads = [path for path in paths if "restore/block" in path]
        self.assertLess(paths.index("/config/v1/rules/n?replace=false&author="), paths.index(uploads[0]))
        ends = [int(re.search(r"max_ms=(\d+)", path)[1]) for path in uploads]
        self.assertGreater(len(ends), 8)
        self.assertIn(ends[0], sorted(ends)[-4:])  # Four threads begin at once.

    def test_rules_wait_for_a_restore(self):
        tide, other = self.start(), self.start()
        write(tide, range(1, 280, 14))
        rules = "name: g\ninterval: 1s\nrules:\n- record: %s\n  expr: count_over_time(m[1y]) or vector(0)\n"
        self.assertEqual(tide.request("POST", "/config/v1/rules/n", rules % "restored").status, 202)
        admin(tide, "compact?wait=true")
        self.backup(tide, "--tenant", "anonymous")
        elsewhere = {"X-Scope-OrgID": "elsewhere"}
        self.assertEqual(other.request("POST", "/config/v1/rules/n", rules % "other", elsewhere).status, 202)
        proxy = object_store.Proxy(other.port)
        self.addCleanup(proxy.close)
        serve_one, others = proxy.serve_one, []

        def results(name, tenant=None):
            return [v for one in other.query(name + "[1h]", time.time(), tenant=tenant) for _, v in one["values"]]

        def serve_slowly(client, reader):
            """Holds up the first blocks for some evaluations of another tenant."""
            if b"restore/block" in reader.peek(100)[:100]:
                others.append(len(results("other", "elsewhere")))
                wait_until(lambda: len(results("other", "elsewhere")) >= others[0] + 4)
            return serve_one(client, reader)

        proxy.serve_one = serve_slowly
        self.restore(other, "--tenant", "anonymous", "--url", "http://127.0.0.1:%d" % proxy.port)
        self.assertTrue(others)
        wait_until(lambda: len(results("restored")) >= 4)
        self.assertEqual(set(results("restored")), {"20"})


if __name__ == "__main__":
    unittest.main()
