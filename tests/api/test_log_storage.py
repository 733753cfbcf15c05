"""Log lines in one process: crashes, flushes, compaction, deletion, retention and backups.
tests/cluster/test_log_storage.py has the same for a cluster."""
import json
import subprocess
import tempfile
import unittest

import backups
import logs
import object_store
from clocks import DAY, PASSED_TIME, Clock
from log_lifecycle import NOW, Lifecycle, admin, delete, entries, send, stored
from log_steps import LogWriter
from tidemark import PROGRAM, Tidemark, v1_series
from waiting import wait_until

SAMPLE = v1_series({"__name__": "x", "app": "a"}, [((NOW - 5 * DAY) * 1000, 1.0)])


def samples(tide, tenant=None):
    return len(tide.query("x[30d]", NOW, tenant))


class OneProcess(Lifecycle, unittest.TestCase):
    def start(self, config="", **options):
        tide = Tidemark(config=config, **options)
        self.addCleanup(tide.close)
        return tide.start()

    def configure(self, tide, config):
        with open(tide.config_path, "w") as file:
            file.write(config)
        self.assertEqual(tide.request("POST", "/-/reload").status, 200)

    def test_lifecycle(self):
        tide, other = self.start("shards: 2\n"), self.start("shards: 3\n")

        def crash():
            tide.kill()
            tide.start()

        self.check_lifecycle(tide, crash, other)
        admin(other, "compact?wait=true")
        files = other.block_files()  # A crash may leave files that the catalog does not list.
        said = subprocess.run([PROGRAM, "block", "inspect", "--json", *files], capture_output=True, check=True).stdout
        described = [json.loads(line) for line in said.splitlines()]
        self.assertEqual(
            sum(block.get("lines", 0) for block in described),
            other.get("/api/v1/admin/blocks").json()["data"]["logLines"],
        )
        subprocess.run([PROGRAM, "block", "verify", *files], capture_output=True, check=True)
        damaged = next(block["file"] for block in described if "lines" in block)
        with open(damaged, "r+b") as file:
            file.seek(20)
            file.write(b"damage")
        self.assertEqual(subprocess.run([PROGRAM, "block", "verify", damaged], capture_output=True).returncode, 1)

    def test_kills_between_flushes_lose_nothing(self):
        """With so many threads, several shards are flushed at once."""
        tide = self.start(
            "query: {threads: 8}\nlogs: {head_memory_limit: 64KiB}\nstorage: {checkpoint_threshold: 64KiB}\n"
        )
        with LogWriter(lambda: [tide], steps_per_second=1000) as writer:
            for steps in (20, 50, 30):
                writer.wait_for_progress(steps)
                self.assertLess(tide.metrics()["tide_logs_head_bytes"], 110 << 10)
                tide.kill()
                tide.start()
            writer.wait_for_progress()
        writer.check(tide)
        self.assertGreater(tide.get("/api/v1/status/blocks").json()["data"]["logLines"], 0)

    def test_a_deletion_takes_only_what_it_names(self):
        tide = self.start()
        self.assertEqual(tide.write(SAMPLE).status, 204)
        lines = [(NOW * logs.S, line) for line in ("a.b", "axb", "c(d", "two\nlines", "NOISE 1", "keep")]
        for tenant in (None, "other"):
            send(tide, {"a": lines}, tenant)
        admin(tide, "tsdb/delete_series?match[]={app='a'}&start=%d" % (NOW - DAY))
        for query, params, text in (
            ('{app="a"}', {"start": ""}, b"start"),
            ('{app="a"', {}, b"parse error"),
            ('{app="a", user=""}', {}, b"empty text"),
            ('{app="a"} | json | __error__="" and user=""', {}, b"empty text"),
            ('{app="a"} |= ""', {}, b"empty text"),
            ('rate({app="a"}[1m])', {}, b""),
            ('{app="a"}', {"start": 2, "end": 1}, b"after"),
            ('{app="a"}', {"end": NOW * 1000}, b"Unix seconds"),
        ):
            reply = delete(tide, query, **params)
            self.assertEqual((reply.status, text in reply.body), (400, True), reply)
        self.assertEqual(delete(tide, "{}", tenant="anonymous|other").status, 400)
        self.assertEqual(tide.request("DELETE", "/loki/api/v1/delete?request_id=1").status, 404)
        self.assertEqual(tide.request("GET", "/loki/api/v1/delete?query={}&start=0").json(), [])
        self.assertEqual(stored(tide), {"a": lines})
        for query in (
            '{app="a"} |= "a.b" or "c(d"',
            '{app="a"} |~ "two.lines"',
            '{app="a"} |~ "(?i)noise" != "2"',
            '{app="a"} !~ "x" or "e"',
        ):
            self.assertEqual(delete(tide, query).status, 204)
        self.assertEqual([line for _, line in stored(tide)["a"]], ["axb", "two\nlines", "keep"])
        self.assertEqual(delete(tide, "{}").status, 204)
        self.assertEqual((stored(tide), stored(tide, "other"), samples(tide)), ({}, {"a": lines}, 1))

    def test_each_signal_has_its_own_retention(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        tide = self.start("shards: 1\n", env=clock.env)
        old, older, new = entries(5, 2), entries(9, 2), entries(0, 2)
        for tenant in ("anonymous", "short"):
            self.assertEqual(tide.write(SAMPLE, tenant=tenant).status, 204)
            send(tide, {"a": older + old + new, "b": older + old + new, "c": older}, tenant)
        admin(tide, "compact?wait=true")
        self.configure(
            tide,
            """shards: 1
logs: {retention: 7d, retention_selectors: [{match: '{app="a"}', retention: 3d}, {match: '{app="c"}', retention: 1y}]}
limits:
  tenants:
    - name: short
      retention: 2d
      retention_selectors: [{match: '{app="b"}', retention: 1d}]
      logs_retention_selectors: [{match: '{app="none"}', retention: 1d}]
""",
        )
        send(tide, {"a": entries(4, 1)})  # This stays in the head for now.
        self.assertEqual(len(stored(tide)["a"]), 7, "nothing is deleted during the grace period")
        clock.pass_grace_period(tide)
        self.assertEqual(stored(tide), {"a": new, "b": old + new, "c": older})
        self.assertEqual(stored(tide, "short"), {"a": old + new, "b": old + new})
        wait_until(lambda: samples(tide, "short") == 0)
        self.assertEqual(samples(tide), 1)
        admin(tide, "compact?wait=true")
        self.assertEqual(tide.get("/api/v1/status/blocks").json()["data"]["logLines"], 8)

    def test_a_longer_retention_renews_the_cached_results_of_a_tenant_without_a_head(self):
        def count():
            query = {"query": 'sum(count_over_time({app="a"}[1m]))', "start": hour - 3600, "end": hour + 7200}
            (series,) = logs.get(tide, "query_range", step=60, **query)["result"]
            return sum(int(value) for _, value in series["values"])

        hour = (NOW - 5 * DAY) // DAY * DAY  # Both lines are in one block.
        source = self.start("shards: 1\n")
        tide = self.start("shards: 1\nlogs: {retention: %ds}\n" % (NOW - hour - 3000))
        send(source, {"a": [((hour + seconds) * logs.S, "line") for seconds in (30, 3570)]})
        with tempfile.TemporaryDirectory() as place:
            backups.run("backup", source, place)
            backups.run("restore", tide, place, "--skip-expired")
        tide.await_idle()
        self.assertEqual([count() for _ in range(3)], [1] * 3)
        self.configure(tide, "shards: 1\nlogs: {retention: 7d}\n")
        tide.await_idle()
        self.assertEqual(count(), 2)

    def test_logs_leave_the_disk_to_samples(self):
        tide = self.start("logs: {min_free_disk_space: 1000TiB}\n")
        wait_until(lambda: tide.metrics()["tide_disk_free_bytes"] > 0)
        self.assertEqual(logs.push(tide, [({"app": "a"}, entries(0, 1))]).status, 503)
        self.assertEqual(tide.write(SAMPLE).status, 204)

    def test_s3(self):
        server = object_store.Server()
        self.addCleanup(server.close)
        tide = self.start(
            "shards: 1\nblocks: {store: 's3://blocks/logs', s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}}\n"
            % server.port,
            env=backups.ENV,
        )
        for lines in (entries(0, 3), entries(0, 6)):
            send(tide, {"a": lines})
            admin(tide, "compact?wait=true")
        self.assertEqual((stored(tide), tide.metrics()["tide_logs_head_lines"]), ({"a": entries(0, 6)}, 0))


if __name__ == "__main__":
    unittest.main()
