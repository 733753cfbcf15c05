"""SIGHUP and POST /-/reload read the configuration again. An invalid file changes nothing."""
import os
import pathlib
import shutil
import signal
import socket
import tempfile
import time
import unittest

from object_store import KEYS, Server
from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S, wait_until

GOOD = "write: {max_label_value_length: %d}\nhttp: {max_connections: %d}\n"


def read(path):
    with open(path) as f:
        return f.read()


class WithoutDataDirFlag(Tidemark):
    def command(self):
        return [word for word in super().command() if word not in ("--data-dir", self.data_dir)]


class Reload(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config=GOOD % (4096, 100)).start()
        self.addCleanup(self.tide.close)
        self.at = int(time.time() * 1000)
        self.made = 0

    def configure(self, text):
        with open(self.tide.config_path, "w") as f:
            f.write(text)

    def write_value_of(self, length):
        """Writes a new series each time, because the limit applies only to these."""
        self.made += 1
        return self.tide.write(v1_series({"__name__": "x%d" % self.made, "a": "v" * length}, [(self.at, 1.0)])).status

    def test_an_emptied_file_is_refused(self):
        self.configure("# Only the heading of a template.\n")
        self.assertIn(b"the file is empty", self.tide.request("POST", "/-/reload").body)

    def test_a_signal_applies_limits_and_names_what_needs_a_restart(self):
        self.assertEqual(self.write_value_of(9), 204)
        self.configure(GOOD % (8, 101) + "blocks: {flush_delay: 2h}\nlimits: {tenants: [{name: a}]}\n")
        self.tide.process.send_signal(signal.SIGHUP)
        self.tide.wait_for_log("some changed keys need a restart")
        self.assertRegex(self.tide.whole_log(), r"keys=\S*http.max_connections,\S*blocks.flush_delay")
        self.assertNotIn("max_label_value_length", self.tide.whole_log())
        self.assertEqual(self.write_value_of(9), 400)
        self.assertEqual(self.write_value_of(8), 204)
        self.assertGreaterEqual(self.tide.metrics()["tide_config_keys_pending_restart"], 2)
        self.configure(GOOD % (8, 100))
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(self.tide.metrics()["tide_config_keys_pending_restart"], 0)

    def test_runtime_information_follows_reloads(self):
        def info(tenant=None):
            return self.tide.get("/api/v1/status/runtimeinfo", tenant=tenant).json()["data"]

        first = info()
        self.assertEqual((first["reloadConfigSuccess"], first["storageRetention"]), (True, ""))
        self.assertEqual(first["hostname"], socket.gethostname())
        self.assertEqual(first["CWD"], os.readlink("/proc/%d/cwd" % self.tide.process.pid))
        self.assertLessEqual(first["startTime"], first["lastConfigTime"])
        wait_until(lambda: info()["serverTime"] > first["lastConfigTime"])

        self.configure("no_such_key: 1\n")
        self.assertNotEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual((info()["reloadConfigSuccess"], info()["lastConfigTime"]), (False, first["lastConfigTime"]))

        self.configure("retention: 30d\nlimits: {tenants: [{name: small, retention: 2d, retention_size: 1GiB}]}\n")
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual((info()["reloadConfigSuccess"], info()["storageRetention"]), (True, "30d"))
        self.assertEqual(info("small")["storageRetention"], "2d or 1073741824B")
        self.assertGreater(info()["lastConfigTime"], first["lastConfigTime"])

    def test_request_metrics_are_validated(self):
        for keys, message in (
            ("requests: '{job=\"a\"}'", "the name of a metric must come first"),
            ("requests: 'rate(calls_total[5m])'", "requests"),
            ("requests: calls_total, duration: 'seconds{'", "duration"),
            ("requests: calls_total, failure_regex: '('", "failure_regex"),
        ):
            self.configure("services: {request_metrics: [{status_label: code, %s}]}\n" % keys)
            reply = self.tide.request("POST", "/-/reload")
            self.assertNotEqual(reply.status, 200, keys)
            self.assertIn(message, reply.body.decode())

    def test_retention_and_limits_are_applied(self):
        old = v1_series({"__name__": "old"}, [(self.at - 5 * 3600 * 1000, 1.0)])
        self.configure(
            GOOD % (4096, 100)
            + "retention: 2h\nlimits: {max_future_skew: 2d, tenants: [{name: team, retention: 1d}]}\n"
        )
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        deadline = time.monotonic() + TIMEOUT_S
        ahead = v1_series({"__name__": "old"}, [(self.at + 24 * 3600 * 1000, 1.0)])
        while self.tide.write(ahead).status != 204:  # Wait until the new limits are in the log of the shard.
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        # The retention has nothing to delete, so it applies at once.
        self.assertEqual(self.tide.write(old).status, 400)
        self.assertEqual(self.tide.write(old, tenant="team").status, 204)
        self.assertEqual(self.tide.metrics()["tide_config_keys_pending_restart"], 0)

    def test_a_tenant_has_its_own_limits(self):
        series = v1_series({"__name__": "x", "a": "v" * 9}, [(self.at, 1.0)])
        self.configure(
            GOOD % (8, 100)
            + "limits: {tenants: [{name: team, max_label_value_length: 9}, {name: small, max_label_names_per_series: 1}]}\n"
        )
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(self.tide.write(series, tenant="other").status, 400)
        self.assertEqual(self.tide.write(series, tenant="team").status, 204)
        reply = self.tide.write(v1_series({"__name__": "x", "a": "v"}, [(self.at, 1.0)]), tenant="small")
        self.assertEqual((reply.status, b"labels" in reply.body), (400, True), reply.body)
        self.assertEqual(self.tide.metrics()["tide_config_keys_pending_restart"], 0)

    def test_a_store_that_cannot_be_written_is_named_with_the_cause(self):
        unwritable = "/proc/self/fdinfo"  # It can be listed, but not even root can create a file in it.
        self.assertEqual(self.write_value_of(1), 204)
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.configure(GOOD % (4096, 100) + "blocks: {store: %s}\n" % unwritable)
        self.tide.process.send_signal(signal.SIGHUP)
        self.assertRegex(
            self.tide.wait_for_log("cannot change the block store"), unwritable + ".*: No such file or directory"
        )

    def test_blocks_move_to_s3_and_back(self):
        def reload_changes_the_store():
            """The process keeps its store if the new one does not answer within two seconds."""
            self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
            return "s3://" in read(self.tide.data_dir + "/blocks-store")

        def total():
            return self.tide.query("sum(count_over_time(old[2d]))", self.at / 1000)[0]["value"][1]

        server = Server()
        self.addCleanup(server.close)
        self.tide.kill()
        self.tide.env.update(KEYS, no_proxy="*")
        self.tide.start()
        hour_ms, folder = 3600 * 1000, self.tide.data_dir + "/blocks"
        for hour in range(5, 30, 5):
            samples = [(self.at - hour * hour_ms + i, float(i)) for i in range(10)]
            self.assertEqual(self.tide.write(v1_series({"__name__": "old", "hour": str(hour)}, samples)).status, 204)
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.configure(
            GOOD % (4096, 100)
            + "blocks: {store: s3://blocks/a, s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}}\n" % server.port
        )
        wait_until(reload_changes_the_store, self.tide.log_tail)
        self.assertEqual(self.tide.metrics()["tide_config_keys_pending_restart"], 0)
        self.assertEqual(total(), "50")
        self.tide.await_idle()
        shutil.rmtree(folder)
        self.assertEqual(total(), "50")
        # A restart with another file does the same.
        self.configure(GOOD % (4096, 100))
        self.tide.kill()
        self.tide.start()
        self.assertEqual(total(), "50")
        self.tide.await_idle()
        server.process.kill()
        self.tide.kill()
        self.tide.start()
        self.assertEqual(total(), "50")

    def test_open_blocks_follow_to_the_new_store(self):
        server = Server()
        self.addCleanup(server.close)
        self.tide.close()
        self.tide = Tidemark(
            config=GOOD % (4096, 100)
            + "blocks: {store: s3://blocks/a, s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}}\n" % server.port,
            env=dict(KEYS, no_proxy="*"),
        ).start()
        self.addCleanup(self.tide.close)
        start = self.at - 5 * 3600 * 1000
        body = b"".join(
            v1_series({"__name__": "old", "s": str(s)}, [(start + i, (i + s) ** 0.5) for i in range(2000)])
            for s in range(20)
        )
        self.assertEqual(self.tide.write(body).status, 204)
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        # Opens the blocks, and reads no samples.
        self.assertEqual(len(self.tide.get("/api/v1/label/s/values").json()["data"]), 20)
        self.configure(GOOD % (4096, 100))
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.tide.wait_for_log("block store migration is complete")
        server.process.kill()
        self.assertEqual(sum(len(series["values"]) for series in self.tide.query("old[1d]", self.at / 1000)), 40000)

    def test_a_bad_file_changes_nothing(self):
        self.configure(GOOD % (8, 100) + "query: {timeout: soon}\n")
        reply = self.tide.request("POST", "/-/reload")
        self.assertEqual(reply.status, 500)
        self.assertIn(b"query.timeout", reply.body)
        self.assertEqual(self.tide.metrics()["tide_config_last_reload_successful"], 0)
        self.assertEqual(self.write_value_of(9), 204)
        self.configure(GOOD % (8, 100) + "query: {timeout: 1m, max_samples: 1}\n")
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(self.tide.metrics()["tide_config_last_reload_successful"], 1)
        self.assertEqual(self.write_value_of(9), 400)
        self.assertEqual(self.write_value_of(7), 204)
        self.assertEqual(self.tide.get("/api/v1/query", query='{__name__=~"x.+"}').status, 422)

    def test_the_store_follows_no_key_that_needs_a_restart(self):
        with tempfile.TemporaryDirectory() as folder:
            text = "data_dir: %s/%%s\n" % folder
            with WithoutDataDirFlag(config=text % "old") as node:
                for config, says in (
                    (text % "new", b"data_dir: a change needs a restart"),
                    (text % "old" + "cluster: {seeds: ['127.0.0.1:1'], advertise: '127.0.0.1:1'}", b"cluster: joining"),
                ):
                    pathlib.Path(node.config_path).write_text(config)
                    self.assertIn(says, node.request("POST", "/-/reload").body)

    def test_a_bad_web_configuration_changes_no_rules(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "web.yml").write_text("{}\n")
        (folder / "rules.yml").write_text("groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]\n")
        config = "http: {web_config_file: %s/web.yml}\n" % folder
        with Tidemark(config=config + "ruler: {rule_files: [%s/rules.yml]}\n" % folder) as node:
            (folder / "web.yml").write_text("nonsense: 1\n")
            pathlib.Path(node.config_path).write_text(config)
            self.assertEqual(node.request("POST", "/-/reload").status, 500)
            self.assertEqual(len(node.get("/api/v1/rules").json()["data"]["groups"]), 1)

    def test_reloading_beside_writes_and_queries(self):
        for i in range(40):
            self.configure(GOOD % (8 + i % 2, 100))
            self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
            self.assertEqual(self.write_value_of(9), 204 if i % 2 else 400)


if __name__ == "__main__":
    unittest.main()
