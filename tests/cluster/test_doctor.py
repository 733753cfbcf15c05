"""Runs `tidemark doctor` against real processes, a small cluster, and servers that are no Tidemark.
tidemark/doctor/test has each check's cases, and test_tutorials.py those that need a bucket."""
import contextlib
import hashlib
import http.server
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading
import time
import unittest

import logs
from alertmanager import RealAlertmanager
from clocks import Clock
from cluster import JOIN_TOKEN, Cluster
from tidemark import PROGRAM, Tidemark, free_port, v1_series
from waiting import eventually, wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
QUICK = "self_scrape: {interval: 1s, evaluation_interval: 1s}\n"


def doctor(port, *words, env=None):
    command = [PROGRAM, "doctor", "--url", "http://127.0.0.1:%d" % port, *words]
    return subprocess.run(command, capture_output=True, text=True, env=dict(os.environ, **(env or {})))


def checks_of(port, **options):
    return {check["name"]: check for check in json.loads(doctor(port, "--json", **options).stdout)["checks"]}


def textlines(*lines):
    return "".join(line + "\n" for line in lines)


def is_volatile(path):
    return subprocess.check_output(["stat", "-f", "-c", "%T", path], text=True).strip() in ("tmpfs", "overlayfs")


class Case(unittest.TestCase):
    def expect(self, server, env=None, **expected):
        """Waits until each named check has an outcome, and perhaps a text, as in backup="failed: No backup"."""

        def check():
            checks = checks_of(server.port, env=env)
            for name, wanted in expected.items():
                found, (outcome, _, text) = checks[name.replace("_", "-")], wanted.partition(": ")
                if found["outcome"] != outcome or text not in found["seen"]:
                    time.sleep(0.3)
                    self.fail("expected %s, got %s" % (wanted, found))

        eventually(check)


class OneProcess(Case):
    def test_careless_settings_fail(self):
        data = self.enterContext(tempfile.TemporaryDirectory(dir="/dev/shm"))
        config = QUICK + textlines(
            "http: {admin: on}",
            "retention: 2d",
            "limits: {tenants: [{name: shop, retention: 1y, retention_size: 1GiB}]}",
            "blocks: {deletion_delay: 1h}",
            "storage: {min_free_disk_space: 1MiB}",
        )
        server = self.enterContext(Tidemark(data_dir=data, config=config, host="0.0.0.0"))
        self.assertEqual(server.write(v1_series({"__name__": "old"}, [(1000, 1.0)]), tenant="t").status, 400)
        self.expect(
            server,
            replication="failed",
            machines="not_applicable",
            data_directory="failed: (tmpfs)",
            object_store="failed",
            recovery_point="failed: no WAL archive",
            backup="failed: none is scheduled",
            backup_location="unchecked",
            retention="failed: retention is 2d, retention_size of shop is 1.0 GiB",
            deletion_delay="failed: 1h",
            rejected_writes="failed: metrics of t (too_old)",
            series_limit="failed",
            clocks="unchecked: no second clock",
            alerts="failed: TidemarkItemsRejected",
            alertmanager="failed",
            external_monitoring="failed",  # The command's own request for /metrics does not count.
            authentication="failed: no users",
            admin_api="failed",
        )
        done = doctor(server.port)
        self.assertEqual((done.returncode, done.stderr), (3, ""))
        self.assertRegex(done.stdout, r"critical: admin-api\n  Seen: [^#]+  Change: [^#]+checklist.md#admin-api\n")

    def test_careful_settings_pass(self):
        alertmanager = self.enterContext(RealAlertmanager())
        backups = self.enterContext(tempfile.TemporaryDirectory())
        config = QUICK + textlines(
            "limits: {max_global_series_per_user: 1000}",
            "backup: {store: %s/new}" % backups,
            "ruler: {alertmanagers: ['http://127.0.0.1:%d']}" % alertmanager.port,
        )
        server = self.enterContext(Tidemark(config=config))
        server.metrics()
        passing = "flushing lost_blocks backup retention pending_deletion deletion_delay rejected_writes memory "
        passing += "series_limit alertmanager external_monitoring authentication admin_api"
        self.expect(
            server,
            **dict.fromkeys(passing.split(), "passed"),
            data_directory="failed" if is_volatile(server.data_dir) else "passed",
            backup_location="failed: share their file system",
        )

        # Whether these two pass depends on the disk of this machine.
        self.assertIn(checks_of(server.port)["disk-space"]["outcome"], ("passed", "failed"))
        accepted = ["--accept", "disk-space,alerts,recovery-point"]
        accepted += ["--accept=replication,data-directory,object-store,backup-location"]
        self.assertEqual(doctor(server.port, *accepted).returncode, 4)
        self.assertEqual(doctor(server.port, *accepted, "--accept", "clocks,recovery-drill").returncode, 0)
        mistyped = doctor(server.port, "--accept", "clock")
        self.assertEqual(mistyped.returncode, 2)
        self.assertIn('there is no check "clock"', mistyped.stderr)

        # With its clock a week ahead, the command finds the server behind, but does not take the backup for old.
        clock = Clock()
        self.addCleanup(clock.close)
        clock.move(7 * 86400)
        self.expect(server, env=clock.env, clocks="failed: behind", backup="passed")

    def test_a_pair_fails_until_the_advice_is_followed(self):
        # The senders lack the cluster label, so these settings have no effect.
        server = self.enterContext(Tidemark(config=QUICK + "ha: {replica_label: replica, cluster_label: cluster}"))

        def send(tenant, *replicas):
            """Each replica is given by its labels, and scrapes 4 s after the one before it."""
            now_ms = int(time.time() * 1000)
            for n, labels in enumerate(replicas):
                samples = [(now_ms - 100_000 + 4000 * n + 15_000 * scrape, 1.0) for scrape in range(6)]
                body = b"".join(v1_series({"__name__": "up", "job": job, **labels}, samples) for job in "xy")
                self.assertEqual(server.write(body, tenant=tenant).status, 204)

        def messages(tenant):
            return " ".join(pair["message"] for pair in server.get("/api/v1/status/ha_pairs", tenant).json()["data"])

        send("single", {"replica": "a"})
        send("right", *({"cluster": "eu", "replica": name} for name in "ab"))
        self.assertEqual(messages("single") + messages("right"), "")
        self.expect(server, deduplication="passed")
        send("shop", {"replica": "a"}, {"replica": "b"})
        self.expect(server, deduplication="failed: Tenant shop: Both replicas")
        self.expect(server, deduplication="failed: set ha.replica_label to replica, and leave ha.cluster_label empty.")
        send("operator", *({"prometheus": "k8s", "prometheus_replica": name} for name in "ab"))
        self.assertIn("to prometheus_replica, and ha.cluster_label to prometheus.", messages("operator"))
        send("unlabeled", {}, {})
        self.assertIn("Give each sender its own value", messages("unlabeled"))
        self.expect(server, deduplication="failed: the first of 3 tenants")

        pathlib.Path(server.config_path).write_text(QUICK + "ha: {replica_label: replica}", encoding="ascii")
        self.assertEqual(server.request("POST", "/-/reload").status, 200)
        send("later", {"replica": "a"}, {"replica": "b"})
        self.assertEqual(messages("later"), "")

    def test_settings_that_only_look_careful_do_not_pass(self):
        config = textlines(
            "retention: 2d",
            "retention_selectors: [{match: slo, retention: 1y}]",
            "ruler: {alertmanagers: ['http://127.0.0.1:%d']}" % free_port(),
            "self_scrape: {evaluation_interval: 0s}",  # No alert fires, so no notification can fail.
            "jaeger: {thrift_compact_listen: ':%d'}" % free_port(),
        )
        self.expect(
            self.enterContext(Tidemark(config=config)),
            retention="failed: some series stay for 2d",
            alertmanager="unchecked: No Alertmanager has responded",
            authentication="failed: UDP ports",
        )

    def test_a_store_that_refuses_writes_does_not_pass(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        config = textlines("blocks: {store: %s}" % store, "logs: {head_memory_limit: 64KiB}")
        server = self.enterContext(Tidemark(config=QUICK + config))
        self.expect(server, flushing="passed")
        pathlib.Path(store, "anonymous").touch()  # It is in the way of the tenant's folder.
        # Unlike samples, log lines are flushed as soon as they fill their memory.
        lines = [(time.time_ns() + n, os.urandom(1000).hex()) for n in range(64)]
        self.assertEqual(logs.push(server, [({"app": "a"}, lines)]).status, 204)
        self.expect(server, flushing="failed: have failed")

    def test_a_store_that_could_not_be_changed_does_not_pass(self):
        server = self.enterContext(Tidemark(config="{}\n"))
        now_ms = int(time.time() * 1000)
        server.write(v1_series({"__name__": "up"}, [(now_ms - 3 * 86400_000, 1.0), (now_ms, 1.0)]))
        self.assertLess(server.request("POST", "/api/v1/admin/compact?wait=true").status, 300)
        self.assertTrue(server.block_files())
        pathlib.Path(server.config_path).write_text("blocks: {store: /proc/blocks}\nretention: 1d\n", encoding="ascii")
        server.request("POST", "/-/reload")
        server.wait_for_log("cannot change the block store")
        self.expect(server, object_store="failed: " + server.data_dir, pending_deletion="failed")

    def test_without_permission_nothing_passes(self):
        web = self.enterContext(tempfile.NamedTemporaryFile("w"))
        users = [
            {
                "username": name,
                "bearer_token": hashlib.sha256(name.encode()).hexdigest(),
                "tenants": [tenant],
                "rights": ["read"],
            }
            for name, tenant in (("auditor", "*"), ("shopkeeper", "shop"))
        ]
        json.dump({"users": users}, web)
        web.flush()
        server = self.enterContext(Tidemark(config=QUICK, args=["--web.config.file", web.name], host="0.0.0.0"))
        for token, reason in ("", "wants valid credentials"), ("shopkeeper", "read all tenants"):
            env = {"TIDEMARK_TOKEN": token}
            self.assertEqual({check["outcome"] for check in checks_of(server.port, env=env).values()}, {"unchecked"})
            self.expect(server, env=env, retention="unchecked: " + reason)
            self.assertEqual(doctor(server.port, env=env).returncode, 4)
        env = {"TIDEMARK_TOKEN": "auditor"}
        self.expect(server, env=env, authentication="failed: without HTTPS", rejected_writes="passed")

    def test_its_own_scraper_and_people_are_no_external_monitoring(self):
        jobs, port = self.enterContext(tempfile.NamedTemporaryFile("w")), free_port()
        job = {"job_name": "self", "scrape_interval": "1s", "static_configs": [{"targets": ["127.0.0.1:%d" % port]}]}
        json.dump({"scrape_configs": [job]}, jobs)
        jobs.flush()
        server = self.enterContext(Tidemark(port=port, args=["--prometheus.config", jobs.name]))
        wait_until(lambda: server.query("up == 1", time.time()))
        for agent in "Mozilla/5.0 (X11; Linux x86_64)", "curl/7.88.1":
            server.request("GET", "/metrics", headers={"User-Agent": agent})
        self.expect(server, external_monitoring="failed")


class InACluster(Case):
    def test_every_process_is_asked_and_a_silent_one_is_not_passed(self):
        cluster = Cluster(distributors=1, queriers=1, more=QUICK)
        for node, zone in zip(cluster.ingesters, "abc"):
            node.args += ["--zone", zone]
        cluster.nodes["d1"].args += ["--set", "http.admin=on"]
        cluster.nodes["i3"].args += ["--rpc-listen", ":" + cluster.nodes["i3"].rpc.split(":")[1]]
        cluster.nodes["i3"].args += ["--advertise", cluster.nodes["i3"].rpc]
        cluster.nodes["i3"].args += ["--set", "cluster.join_token_optional=true"]
        cluster.nodes["i3"].env["TIDEMARK_JOIN_TOKEN"] = JOIN_TOKEN
        querier = self.enterContext(cluster).nodes["q1"]
        self.expect(
            querier,
            replication="passed",
            machines="failed: are on one machine",
            zones="passed",
            object_store="failed: only on the ingesters' disks",
            flushing="passed",
            lost_blocks="passed",
            backup="failed",
            retention="passed",
            pending_deletion="passed",
            rejected_writes="passed",
            cluster_alarms="passed",
            memory="passed",
            versions="passed",
            alerts="failed: No process evaluates",
            alertmanager="failed: No ruler",
            admin_api="failed",
            cluster_ports="failed: token: %s." % cluster.nodes["i3"].rpc,
        )
        self.expect(cluster.nodes["i1"], admin_api="failed", flushing="unchecked: not a querier")

        backups = self.enterContext(tempfile.TemporaryDirectory())
        url = "http://127.0.0.1:%d" % querier.port
        subprocess.run([PROGRAM, "backup", "--url", url, "--to", backups], check=True, capture_output=True)
        cluster.cli("set", "retention=3d", "blocks.deletion_delay=1h")
        self.expect(querier, backup="passed", retention="failed: 3d", deletion_delay="failed")

        cluster.nodes["i3"].kill()
        down = "%s is down" % cluster.nodes["i3"].rpc
        self.expect(
            querier,
            replication="failed: Only 2 of the 3",
            cluster_alarms="failed: " + down,
            cluster_ports="unchecked: " + down,
            flushing="unchecked: " + down,
            admin_api="failed",
        )


@contextlib.contextmanager
def impostor(status, body, healthy=b"Tidemark is healthy.\n"):
    """Yields the port of a server that gives one response to all but /-/healthy, and the methods of its requests. The
    status None means that it never responds."""
    methods, closing = [], threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def parse_request(self):
            methods.append(self.raw_requestline.split()[0].decode())
            return super().parse_request()

        def do_GET(self):
            code, text = (200, healthy) if healthy and self.path == "/-/healthy" else (status, body)
            if code is None:
                closing.wait()
                return
            self.send_response(code)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            with contextlib.suppress(OSError):  # The command does not read a response that is too large.
                self.wfile.write(text)

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port, methods
        finally:
            closing.set()
            server.shutdown()


class NoTidemark(unittest.TestCase):
    def assert_refused(self, done, text):
        self.assertEqual((done.returncode, done.stdout), (1, ""))
        self.assertIn(text, done.stderr)

    def test_another_program_is_an_error(self):
        with impostor(200, b"{}", healthy=b"Prometheus Server is Healthy.\n") as (port, _):
            self.assert_refused(doctor(port), "is not a Tidemark")
        with impostor(404, b"<html>", healthy=None) as (port, _):
            self.assert_refused(doctor(port), "/-/healthy has the status 404")
        with impostor(400, b"", healthy=None) as (port, _):
            self.assert_refused(doctor(port), "begin --url with https://")
        with impostor(None, b"", healthy=None) as (port, _):
            self.assert_refused(doctor(port, "--timeout", "200ms"), "127.0.0.1:%d" % port)
        port = free_port()
        self.assert_refused(doctor(port), "127.0.0.1:%d" % port)

    def test_garbage_passes_nothing(self):
        for status, body in [
            (200, b""),
            (200, bytes(range(256))),
            (200, b"[" * 100_000),
            (200, b'{"data": {"processes": [1], "result": [{}], "alerts": "\\u001b[2J"}}'),
            (200, b" " * (17 << 20)),
            (302, b""),
            (404, b"not found"),
            (500, b'{"error": "\\u001b[2J\\u009b"}'),
        ]:
            with self.subTest(status=status, body=body[:40]), impostor(status, body) as (port, methods):
                done = doctor(port)
                self.assertEqual((done.returncode, done.stderr), (4, ""))
                self.assertRegex(done.stdout, r"0 critical, 0 warning, \d+ unchecked, 0 accepted, 0 passed, 0 not")
                self.assertRegex(done.stdout, r"\A[ -~\n]+\Z")
                self.assertEqual(set(methods), {"GET"})

    def test_rejected_credentials_are_sent_once(self):
        with impostor(401, b"") as (port, methods):
            doctor(port)
            self.assertEqual(len(methods), 2)  # The first request only identifies the server.


class Checklist(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        with impostor(404, b"") as (port, _):
            cls.checks = checks_of(port)
        cls.page = (ROOT / "docs/how-to/production-checklist.md").read_text(encoding="utf-8")

    def test_it_has_the_checks_of_the_command(self):
        anchors = [heading.lower().replace(" ", "-") for heading in re.findall(r"(?m)^### (.*)", self.page)]
        self.assertEqual(
            ["docs/how-to/production-checklist.md#" + anchor for anchor in anchors],
            [check["checklist"] for check in self.checks.values()],
        )

    def test_the_advice_names_keys_and_pages_that_exist(self):
        advice = " ".join(check["change"] for check in self.checks.values())
        reference = subprocess.check_output([PROGRAM, "config-reference"], text=True)
        keys = re.findall(r"\b(?:backup|blocks|cluster|http|limits|ruler|storage)\.[a-z_.]*[a-z]", advice + self.page)
        self.assertGreater(len(keys), 20)
        self.assertEqual([key for key in keys if not key.endswith(".md") and "`" + key not in reference], [])
        self.assertEqual([page for page in re.findall(r"docs/\S+\.md", advice) if not (ROOT / page).exists()], [])


if __name__ == "__main__":
    unittest.main()
