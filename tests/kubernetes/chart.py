"""Tests the Helm chart on a real Kubernetes with four nodes: `scripts/test.sh kubernetes`. Exits with 77 if this
machine cannot run one.

    PYTHONPATH=tests/support python3 tests/kubernetes/chart.py [CLASS[.TEST]...]

PACKAGES names a folder with the output of scripts/package.sh. Without it, the packages are built. Those of the previous
release are built unless the arguments name only classes that do not need them.
SOAK_SECONDS runs the soak instead of the other tests."""
import collections
import hashlib
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import ssl
import subprocess
import sys
import time
import unittest

import certificates
import conda
import object_store
import oracle
import programs
import sandbox
import scraping
from alertmanager import Alertmanager
from clocks import DAY
from kubernetes import CONDA_PACKAGES, API_PORT, ROUTER, Kubernetes, run
from release import INGESTERS, NAME, ROOT, WAIT, Release, RenderedRelease, Service, address_of, is_ready
from seed import SEED
from steps import START_MS
from targets import Targets, scrape_times, targets_of
from tidemark import OWN_TENANT, Client, v1_series
from waiting import eventually, wait_until

SOAK_SECONDS = int(os.environ.get("SOAK_SECONDS", "0"))
# With these requests, five ingesters fit on four nodes with two cores, and all pods fit while a node is drained.
SMALL = {
    role: {"resources": {"requests": {"cpu": "100m", "memory": "256Mi"}}}
    for role in ("ingester", "distributor", "querier", "ruler", "compactor", "scraper")
}
# Here, the Services learn at once of a pod that stops. This saves 24 s in each rolling upgrade.
QUICK = {**SMALL, "config": {"http": {"shutdown_delay": "2s"}}}
RULES = {
    "test.yml": {
        "groups": [
            {
                "name": "test",
                "interval": "5s",
                "rules": [{"record": "recorded", "expr": "vector(time())"}, {"alert": "Always", "expr": "vector(1)"}],
            }
        ]
    }
}
TARGETS = "a", "b", "c", "d"
LIMIT = "max_global_series_per_user"
REJECTED = "join token is missing or wrong"
kubernetes = None


def runs(word):
    """Returns whether a class with this word in its name may run."""
    return len(sys.argv) == 1 or any(word in argument or argument.startswith("-") for argument in sys.argv[1:])


def setUpModule():
    global kubernetes
    version = re.search(r"(?m)^appVersion: (.*)", (ROOT / "helm/tidemark/Chart.yaml").read_text(encoding="utf-8"))[1]
    releases = [(os.environ["PACKAGES"], version)] + ([programs.previous_packages()] if runs("Previous") else [])
    images = ["%s/tidemark-%s-image.tar" % release for release in releases]
    kubernetes = Kubernetes(os.environ["KUBERNETES_FOLDER"], images, nodes=4)
    unittest.addModuleCleanup(kubernetes.close)
    kubernetes.start()


class Installed(unittest.TestCase):
    """One release for all tests of a class. Each test leaves it in a sound state."""

    sources = ROOT  # Of the chart that is installed.
    release_class = Release

    @classmethod
    def values(cls):
        """Creates what the release needs, and returns its values."""
        return {}

    @classmethod
    def serve_targets(cls):
        """Serves TARGETS, and returns the values with which scrapers read them."""
        targets = cls.enterClassContext(Targets(dict.fromkeys(TARGETS, "m 1\n"), host=ROUTER))
        config = {"scrape_configs": [targets.job("static", *TARGETS, scrape_interval="5s")]}
        return {"prometheus": {"files": {"prometheus.yml": config}}}

    @classmethod
    def setUpClass(cls):
        cls.release = release = cls.release_class(cls.__name__.lower())
        values = cls.values()
        cls.addClassCleanup(release.uninstall)
        try:
            release.install(values, cls.sources / "helm/tidemark")
        except AssertionError:
            print(release.describe())
            raise

    def run(self, result=None):
        before, started = len(result.failures + result.errors), time.monotonic()
        super().run(result)
        print("%.0f s" % (time.monotonic() - started))
        if len(result.failures + result.errors) > before:
            print(self.release.describe())

    def kill(self, name):
        """Kills the process of a pod, and waits until it is ready again."""
        pod = self.release.pods()[name]
        kubernetes.kill(pod)
        wait_until(lambda: is_restarted(pod, self.release.pods()[name]) or time.sleep(1), name + " is not ready again")

    def assert_passes_helm_test(self):
        self.assertIn("read it back", self.release.helm("test", "--logs"))

    def assert_refused(self, values, message):
        """Checks that an upgrade fails and replaces no ingester, and goes back."""
        revision, pods = self.release.revision(), self.release.uids("ingester")
        done = self.release.upgrade(values, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(message, done.stderr)
        self.release.helm("rollback", revision, *WAIT)
        wait_until(lambda: self.release.uids("ingester") == pods)


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class Defaults(Installed):
    def test_helm_test_writes_and_reads(self):
        release = self.release
        self.assertEqual(len({node["zone"] for node in release.settle()} - {""}), 3)
        for pod in release.pods("querier").values():
            self.assertIn("--zone=" + pod["spec"]["nodeName"].replace("node", "zone"), kubernetes.arguments(pod))
        self.assert_passes_helm_test()
        self.assertEqual(len(release.querier.query("tidemark_smoke_test", time.time(), "helm-test")), 1)
        release.upgrade({"distributor": {"replicas": 0}})
        wait_until(lambda: not release.pods("distributor"))
        self.assertIn("test-write-and-read", release.helm("test", check=False).stderr)
        release.helm("rollback", *WAIT)

    def test_a_querier_joins_only_with_the_token_of_the_release(self):
        release, other = self.release, Release("other")
        self.addCleanup(other.kubectl, "delete", "pods", "--all", "--grace-period=1")
        template = release.pods("querier").popitem()[1]["spec"]["containers"][0]
        container = {key: template[key] for key in ("image", "securityContext", "readinessProbe", "ports")}
        container["volumeMounts"] = [{"name": "data", "mountPath": "/var/lib/tidemark"}]
        container["args"] = [
            "run",
            "--target=querier",
            "--data-dir=/var/lib/tidemark/data",
            "--set=http.listen=:9009",
            "--set=cluster.seeds=[%s]" % address_of(0).replace(":", ".%s:" % release.namespace),
        ]
        for name, env in ("without", []), ("with", [{"name": "TIDEMARK_JOIN_TOKEN", "value": release.join_token()}]):
            spec = {
                "containers": [{**container, "name": name, "env": env}],
                "volumes": [{"name": "data", "emptyDir": {}}],
                "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
                # The ingesters advertise names that are relative to their namespace.
                "dnsConfig": {"searches": [release.namespace + ".svc.cluster.local"]},
            }
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
            other.kubectl("create", "--filename=-", text=json.dumps(pod))
        # Nothing enforces the network policy here, so only the token decides.
        other.kubectl("wait", "--for=condition=Ready", "pod/with", WAIT[1])
        wait_until(lambda: REJECTED in release.kubectl("logs", INGESTERS + "-0") or time.sleep(1))
        self.assertFalse(is_ready(json.loads(other.kubectl("get", "pod/without", "--output=json"))))

    def test_a_lost_join_token_needs_only_a_restart(self):
        release = self.release
        token = release.join_token()
        with release.under_load():
            release.kubectl("delete", "serviceaccount", NAME + "-join-token")
            release.kubectl("wait", "--for=delete", "secret/%s-join-token" % NAME, WAIT[1])
            release.upgrade({})
            self.assertNotEqual(release.join_token(), token)
            release.kubectl("delete", "pods", "--selector=app.kubernetes.io/instance=metrics", "--grace-period=60")
            release.settle()

    def test_rolling_upgrade_split_scaling_and_rollbacks(self):
        release = self.release
        first, pods = release.revision(), release.uids()
        with release.under_load():
            release.upgrade({**SMALL, "config": {"query": {"timeout": "1m"}}})
            release.settle()
            self.assertFalse(pods & release.uids())

            release.split()  # One shard has no replicas for the fourth and the fifth.
            release.upgrade({"ingester": {"replicas": 5}})
            release.settle(5)
            release.helm("rollback", *WAIT)
            release.settle(3)

            # They return with their volumes, on which they are drained.
            release.upgrade({"ingester": {"replicas": 5}})
            release.settle(5)
            release.upgrade({"ingester": {"replicas": 3}})
            release.settle(3)
            for ordinal in (3, 4):
                release.cluster("decommission", address_of(ordinal))
                release.kubectl("delete", "pvc", "data-%s-%d" % (INGESTERS, ordinal))

            pods = release.uids()
            release.helm("rollback", first, *WAIT)
            release.settle()
            self.assertFalse(pods & release.uids())
        release.cluster("digest")

    def test_another_mode_or_name_is_refused(self):
        self.assert_refused({"mode": "single"}, "immutable")
        self.assert_refused({"fullnameOverride": "other"}, "immutable")


class WithoutHelm(Installed):
    release_class = RenderedRelease
    # The samples of the load have old timestamps. No whole number of weeks or years is near, which would be shown so.
    DAYS = (int(time.time() - START_MS / 1000) // DAY // (7 * 365) + 1) * 7 * 365 + 1

    def change(self, key, value, config):
        """Rolls out a configuration, and waits until a cluster setting has its value from the files."""
        self.release.upgrade({"config": config})
        self.release.settle()
        wait_until(lambda: "file      %s=%s\n" % (key, value) in self.release.cluster("settings"))

    def change_retention(self, days):
        self.change("retention", "%dd" % days, {"retention": "%dd" % days})


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class Rendered(WithoutHelm):
    @classmethod
    def values(cls):
        config = {"retention": "%dd" % cls.DAYS, "limits": {"tenants": [{"name": "team", LIMIT: 5}]}}
        # The user and the groups are of the kind that OpenShift gives a pod.
        user = {"runAsUser": 1000680000, "runAsGroup": None, "fsGroup": 1000680000}
        few = {role: {**SMALL[role], "replicas": 1} for role in ("distributor", "querier")}
        return {**SMALL, **few, "config": {**QUICK["config"], **config}, "podSecurityContext": user}

    def write(self, name, series, days_ago=0):
        at_ms = int((time.time() - days_ago * DAY) * 1000)
        body = b"".join(v1_series({"__name__": name, "n": str(n)}, [(at_ms, 1.0)]) for n in range(series))
        return self.release.distributor.write(body, tenant="team").status, at_ms / 1000

    def has_grace_period(self):
        address = self.release.pods("ingester")[INGESTERS + "-0"]["status"]["podIP"]
        return not re.search(rb"(?m)^tide_ingester_retention_grace_seconds 0$", Service(address).get("/metrics").body)

    def test_a_limit_and_the_retention_follow_the_values(self):
        release = self.release
        with release.under_load():
            wait_until(lambda: self.write("many", 20)[0] == 400)
            self.assertEqual(self.write("old", 1, self.DAYS + 50)[0], 400)
            self.change("limits.tenants.team." + LIMIT, 1000, {"limits": {"tenants": [{"name": "team", LIMIT: 1000}]}})
            wait_until(lambda: self.write("many", 20)[0] == 204)

            self.change_retention(self.DAYS + 100)
            _, old_s = wait_until(lambda: (sent := self.write("old", 1, self.DAYS + 50))[0] == 204 and sent)
            self.assertFalse(self.has_grace_period())
            for days, has_grace in (self.DAYS, True), (self.DAYS + 100, False):
                self.change_retention(days)
                wait_until(lambda: self.has_grace_period() == has_grace)
            self.assertEqual(len(release.querier.query("old", old_s + 1, "team")), 1)
        release.cluster("digest")

    def test_scaling_out_and_in_and_out_again(self):
        release = self.release
        with release.under_load():
            release.split()  # One shard has no replicas for the fourth and the fifth.
            for count in 5, 3, 4, 3:
                release.upgrade({"ingester": {"replicas": count}})
                release.settle(count)
                nodes = json.loads(release.cluster("status", "--json", "--wait"))["nodes"]
                self.assertEqual(sum(node["state"] == "drained" for node in nodes), 5 - count)
        release.cluster("digest")

    def test_another_name_starts_no_pod(self):
        release = self.release
        self.assertIn("immutable", release.upgrade({"fullnameOverride": "other"}, check=False).stderr)
        reason = ["get", "pod", "other-ingester-0", "--ignore-not-found", "--output=jsonpath={..waiting.reason}"]
        wait_until(lambda: release.kubectl(*reason) == "CreateContainerConfigError" or time.sleep(1))
        others = ["statefulset/other-ingester", *("deployment/other-" + r for r in ("distributor", "querier", "ruler"))]
        release.kubectl("delete", *others)
        release.upgrade({"fullnameOverride": ""})
        release.settle()


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class RenderedPreviousRelease(WithoutHelm):
    @classmethod
    def values(cls):
        cls.sources, _ = programs.previous_packages()
        return QUICK

    def test_an_override_outlasts_the_upgrade_and_the_values_apply(self):
        release = self.release
        with release.under_load():
            release.cluster("set", "limits.max_tenants=77")
            for optional in True, False:
                release.upgrade({"joinToken": {"optional": optional}})
                release.settle()
            wait_until(lambda: "override  limits.max_tenants=77 " in release.cluster("settings"))
            self.change_retention(self.DAYS)
            self.assertIn("override  limits.max_tenants=77 ", release.cluster("settings"))
        release.cluster("digest")


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class PreviousRelease(Installed):
    """Begins with the image and the chart of the previous release, and uses the commands of the guide."""

    @classmethod
    def values(cls):
        cls.sources, cls.previous = programs.previous_packages()
        return {**QUICK, **cls.serve_targets()}

    def level(self):
        return json.loads(self.release.cluster("status", "--json", "--wait"))["format"]["level"]

    def assert_runs(self, load, newer):
        """Checks that all pods have one version, and that they store writes and scrapes."""
        self.release.settle()
        load.wait_for_progress()
        images = {pod["spec"]["containers"][0]["image"] for pod in self.release.pods().values()}
        self.assertEqual({not image.endswith(self.previous) for image in images}, {newer})
        self.assertEqual(len(self.release.pods("scraper")), 2)
        missed = missed_scrapes(self.release, len(TARGETS))
        print("%s: level %d, %d scrapes were missed so far" % (*images, self.level(), missed))
        return missed

    def assert_a_skipped_step_stops_the_rollout(self, load):
        release, pods = self.release, self.release.pods("ingester")
        self.assertIn("--reset-then-reuse-values", release.upgrade({}, check=False).stderr)
        notes = release.helm("upgrade", ROOT / "helm/tidemark", "--reset-then-reuse-values")
        self.assertIn("joinToken.optional=true", notes)
        wait_until(lambda: REJECTED in release.kubectl("logs", INGESTERS + "-2", check=False).stdout or time.sleep(1))
        until = time.monotonic() + 30
        while time.monotonic() < until:
            load.wait_for_progress()
        now = release.pods("ingester")
        self.assertFalse(is_ready(now[INGESTERS + "-2"]))
        for name in INGESTERS + "-0", INGESTERS + "-1":
            self.assertEqual(now[name]["metadata"]["uid"], pods[name]["metadata"]["uid"])
            self.assertTrue(is_ready(now[name]))

    def test_upgrade_rollback_and_the_next_format_level(self):
        release, steps = self.release, "helm upgrade metrics helm/tidemark --reset-then-reuse-values --set joinToken"
        with release.under_load() as load:
            self.assert_runs(load, newer=False)
            old_level, old_revision = self.level(), release.revision()
            self.assert_a_skipped_step_stops_the_rollout(load)
            release.follow(steps)
            self.assertEqual(self.assert_runs(load, newer=True), 0)
            token = release.join_token()

            self.assertEqual(self.level(), old_level)
            release.follow("helm rollback metrics --wait")
            release.helm("rollback", old_revision, *WAIT)
            self.assert_runs(load, newer=False)
            self.assert_passes_helm_test()

            release.follow(steps)
            release.follow("helm upgrade metrics helm/tidemark --reset-then-reuse-values --wait")
            self.assert_runs(load, newer=True)
            self.assertEqual(release.join_token(), token)
            self.assertEqual(self.level(), old_level)
            release.cluster("set", "format_upgrade_delay=0s")
            wait_until(lambda: self.level() == programs.format_level())  # It may be that of the previous release.
            self.assert_runs(load, newer=True)
        release.cluster("digest")
        self.assert_passes_helm_test()


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class Incidents(Installed):
    @classmethod
    def values(cls):
        return QUICK

    def test_drained_node(self):
        release = self.release
        node = release.pods("ingester")[INGESTERS + "-1"]["spec"]["nodeName"]
        self.addCleanup(release.kubectl, "uncordon", node)
        with release.under_load():
            release.kubectl("drain", node, "--delete-emptydir-data", WAIT[1])
            release.settle()
        self.assertNotIn(node, [pod["spec"]["nodeName"] for pod in release.pods().values()])

    def test_lost_volume(self):
        release = self.release
        before = {node["address"]: node["id"] for node in release.settle()}
        with release.under_load():
            release.kubectl("delete", "pvc/data-%s-2" % INGESTERS, "pod/%s-2" % INGESTERS)
            wait_until(lambda: release.cluster("decommission", address_of(2), "--force", check=False).returncode == 0)
            after = {node["address"]: node["id"] for node in release.settle()}
        self.assertEqual([address for address in before if before[address] != after[address]], [address_of(2)])
        release.cluster("digest")

    def test_larger_volumes(self):
        release, larger = self.release, {"ingester": {"persistence": {"size": "100Gi"}}}
        pods = release.uids("ingester")
        self.assert_refused(larger, "updates to statefulset spec")
        for ordinal in range(3):
            release.kubectl(
                "patch",
                "pvc",
                "data-%s-%d" % (INGESTERS, ordinal),
                "--patch",
                '{"spec": {"resources": {"requests": {"storage": "100Gi"}}}}',
            )
        release.kubectl("delete", "statefulset", INGESTERS, "--cascade=orphan")
        release.upgrade(larger)
        release.settle()
        self.assertEqual(release.uids("ingester"), pods)
        self.assertEqual(
            release.kubectl("get", "statefulset", INGESTERS, "--output=jsonpath={..volumeClaimTemplates..storage}"),
            "100Gi",
        )

    def test_rollback_of_an_invalid_configuration(self):
        release = self.release
        last = INGESTERS + "-2"
        with release.under_load():
            release.upgrade({"config": {"retention": "13m"}}, options=[])
            wait_until(
                lambda: release.kubectl(
                    "get", "pod", last, "--ignore-not-found", "--output=jsonpath={..lastState..exitCode}"
                )
                == "1"
                or time.sleep(1)
            )
            self.kill(INGESTERS + "-0")  # It still has the old configuration.
            release.helm("rollback", *WAIT)
            release.settle()

    def test_upgrade_waits_for_an_ingester_that_is_down(self):
        release = self.release
        for node in kubernetes.nodes:
            release.kubectl("cordon", node)
        release.kubectl("delete", "pod", INGESTERS + "-0")
        release.kubectl("wait", "statefulset", INGESTERS, "--for=jsonpath={.status.readyReplicas}=2", WAIT[1])
        # Only the first ingester cannot start now.
        release.kubectl(
            "patch",
            "pod",
            INGESTERS + "-0",
            "--patch",
            '{"spec": {"containers": [{"name": "tidemark", "image": "missing"}]}}',
        )
        release.kubectl("uncordon", *kubernetes.nodes)
        wait_until(lambda: "under_replicated" in release.querier.get("/api/v1/status/cluster").body.decode())
        last = release.pods("ingester")[INGESTERS + "-2"]
        with release.under_load() as load:
            release.upgrade({"ingester": {"podAnnotations": {"a": "b"}}}, options=[])
            wait_until(lambda: "deletionTimestamp" in release.pods("ingester")[INGESTERS + "-2"]["metadata"])
            # Without its hook, the ingester would not be ready from the first second on.
            until = time.monotonic() + 10
            while time.monotonic() < until:
                load.wait_for_progress()
            self.assertIn(last["metadata"]["uid"], release.uids("ingester"))
            self.assertEqual(Service(last["status"]["podIP"]).get("/-/ready").status, 200)
            release.kubectl("delete", "pod", INGESTERS + "-0")
            release.settle()
        self.assertNotIn(last["metadata"]["uid"], release.uids("ingester"))


def cluster_secrets(release, names=()):
    """Creates the Secrets for TLS between the pods and for the join token. Returns their values, and the files of the
    first one."""
    path = str(kubernetes.folder / release.namespace)
    certificates.authority(path + "-ca", "authority")
    certificates.certificate(
        path, path + "-ca", 1, alternatives=",".join("DNS:" + name for name in ["tidemark", *names])
    )
    files = {"ca.crt": path + "-ca.pem", "tls.crt": path + ".pem", "tls.key": path + ".key"}
    release.create("Secret", "tls", contents(files))
    release.create("Secret", "join", {"token": "0123456789abcdef"})
    return {"tls": {"secret": "tls"}, "joinToken": {"secret": "join"}}, files


def contents(files):
    return {name: pathlib.Path(path).read_text(encoding="ascii") for name, path in files.items()}


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class SecuredLater(Installed):
    @classmethod
    def values(cls):
        return QUICK

    def test_tls_is_turned_on_in_steps(self):
        release = self.release
        tls = cluster_secrets(release)[0]["tls"]
        with release.under_load():
            # Without the steps, the new pods cannot join, and the rollout stops at the first of each role.
            revision, pods = release.revision(), release.pods("ingester")
            self.assertNotEqual(release.upgrade({"tls": tls}, ["--wait", "--timeout=45s"], check=False).returncode, 0)
            self.assertLessEqual({pods["%s-%d" % (INGESTERS, n)]["metadata"]["uid"] for n in (0, 1)}, release.uids())
            release.helm("rollback", revision, *WAIT)
            release.settle()
            for mode in "allow", "prefer", "require":
                release.upgrade({"tls": {**tls, "mode": mode}})
            release.settle()
        self.assert_passes_helm_test()


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class Scraping(Installed):
    maxDiff = None

    @classmethod
    def values(cls):
        kubernetes.write("alertmanager.yml", {"route": {"receiver": "none"}, "receivers": [{"name": "none"}]})
        kubernetes.serve(
            "prometheus-alertmanager",
            "--config.file=alertmanager.yml",
            "--storage.path=alertmanager",
            "--cluster.listen-address=",
        )
        run("kubectl", "create", "--filename=-", text=scraping.workload())
        cls.addClassCleanup(run, "kubectl", "delete", "--filename=-", text=scraping.workload())
        config = {
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
            "scrape_configs": scraping.jobs(),
            "rule_files": ["rules.yml"],
            "alerting": {"alertmanagers": [{"static_configs": [{"targets": [ROUTER + ":9093"]}]}]},
        }
        return {**QUICK, "prometheus": {"files": {"prometheus.yml": config, "rules.yml": json.dumps(scraping.RULES)}}}

    def test_an_alert_reaches_the_alertmanager(self):
        wait_until(lambda: b"HighErrorRate" in Client(ROUTER, 9093).get("/api/v2/alerts").body)

    def test_no_scrape_is_lost_in_a_rollout(self):
        wait_until(lambda: len(scrape_times(self.release.querier)) == 3)
        self.release.kubectl("rollout", "restart", "statefulset/%s-scraper" % NAME)
        self.release.settle()
        self.assertEqual(missed_scrapes(self.release, 3), 0)

    def test_targets_are_those_of_prometheus(self):
        def listed(store):
            found = [one["discoveredLabels"] for one in targets_of(store, "dropped")]
            return {
                json.dumps(labels, sort_keys=True) for labels in found + [one["labels"] for one in targets_of(store)]
            }

        def check():
            self.assertEqual(len(targets_of(prometheus)), replicas)
            self.assertEqual(listed(self.release.querier), listed(prometheus))

        token = (kubernetes.folder / "tokens.csv").read_text().partition(",")[0]
        tls = {"ca_file": str(kubernetes.folder / "authority.pem")}
        jobs = scraping.jobs(api_server="https://%s:%d" % (ROUTER, API_PORT), bearer_token=token, tls_config=tls)
        config = "global: {scrape_interval: 5s}\nscrape_configs: " + json.dumps(jobs)
        process = self.enterContext(oracle.Prometheus(programs.go_program("prometheus-kubernetes"), config=config))
        prometheus = Client("127.0.0.1", process.port)
        for replicas in (4, 2):
            run("kubectl", "scale", "deployment/shop", "--replicas=%d" % replicas)
            eventually(check)


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class Single(Installed):
    @classmethod
    def values(cls):
        cls.release.distributor = cls.release.querier = cls.release.service("")
        return {"mode": "single"}

    def test_upgrade(self):
        pods = self.release.uids()
        with self.release.under_load():
            self.release.upgrade({"config": {"query": {"timeout": "1m"}}})
            self.release.kubectl("rollout", "status", "statefulset", WAIT[1])
        self.assertFalse(pods & self.release.uids())
        self.assert_passes_helm_test()


class WithEverything(Installed):
    """Mutual TLS, a join token, HTTPS with users, OTLP/gRPC, S3, rules and dashboards."""

    rules = RULES

    @classmethod
    def values(cls):
        release = cls.release
        services = [release.distributor, release.querier]
        values, files = cluster_secrets(
            release, [name for service in services for name in (service.host, service.host.split(".")[0])]
        )
        users = [
            {"username": "load", "certificate": "tidemark", "tenants": ["*"], "rights": ["read", "write", "admin"]},
            {
                "username": "test",
                "bearer_token": hashlib.sha256(b"secret").hexdigest(),
                "tenants": ["helm-test"],
                "rights": ["read", "write"],
            },
        ]
        https = {
            "cert_file": "tls.crt",
            "key_file": "tls.key",
            "client_ca_file": "ca.crt",
            "client_auth_type": "VerifyClientCertIfGiven",
        }
        release.create(
            "Secret", "web", {"web.yaml": json.dumps({"tls_server_config": https, "users": users}), **contents(files)}
        )
        login = {"authorization": {"credentials": "secret"}, "tls_config": {"ca_file": "ca.crt"}}
        release.create("Secret", "test", {"http.yaml": json.dumps(login), "ca.crt": contents(files)["ca.crt"]})
        cls.stranger = Service(release.querier.host, ssl.create_default_context(cafile=files["ca.crt"]))
        for service in services:
            service.tls = ssl.create_default_context(cafile=files["ca.crt"])
            service.tls.load_cert_chain(files["tls.crt"], files["tls.key"])

        cls.s3, cls.alertmanager = object_store.Server(ROUTER, "blocks"), Alertmanager(ROUTER)
        cls.addClassCleanup(cls.s3.close)
        cls.addClassCleanup(cls.alertmanager.close)
        release.create("Secret", "s3", object_store.KEYS)
        release.create(
            "ConfigMap", "dashboards", {"mine.json": json.dumps({"uid": "mine", "title": "Mine", "panels": []})}
        )
        return {
            **values,
            **SMALL,
            "web": {"secret": "web", "https": True},
            "test": {"secret": "test"},
            "rules": cls.rules,
            "s3": {
                "bucket": "blocks",
                "endpoint": "http://%s:%d" % (ROUTER, cls.s3.port),
                "pathStyle": True,
                "secret": "s3",
            },
            "dashboards": {"configMap": "dashboards"},
            "config": {
                "otlp": {"grpc_listen": ":4317"},
                "ruler": {"alertmanagers": [cls.alertmanager.url]},
            },
        }

    def assert_rules_are_evaluated(self):
        since = time.time()
        wait_until(
            lambda: self.release.querier.query("recorded > %f" % since, time.time(), "anonymous") or time.sleep(1),
            "no rule is recorded",
        )
        wait_until(lambda: self.alertmanager.told("Always"))


@unittest.skipIf(SOAK_SECONDS, "the soak runs")
class Secured(WithEverything):
    def test_users_and_dashboards(self):
        self.assert_passes_helm_test()
        self.assertEqual(self.stranger.get("/api/v1/dashboards/mine").status, 401)
        self.assertEqual(self.release.querier.get("/api/v1/dashboards/mine").status, 200)

    def test_rules_outlast_a_restart_of_the_queriers(self):
        self.assert_rules_are_evaluated()
        self.release.kubectl("rollout", "restart", "deployment", NAME + "-querier")
        self.release.settle()
        self.assert_rules_are_evaluated()

    def test_split_rolling_upgrade_and_scaling_with_blocks_in_s3(self):
        release = self.release
        with release.under_load() as load:
            load.wait_for_progress()
            reply = release.querier.request("POST", "/api/v1/admin/compact?wait=true")
            self.assertLess(reply.status, 300, reply)
            self.assertGreater(release.querier.get("/api/v1/admin/blocks").json()["data"]["blocks"], 0)
            release.split()
            release.upgrade({"ingester": {"replicas": 4}, "config": {"query": {"timeout": "1m"}}})
            release.settle(4)
            release.upgrade({"ingester": {"replicas": 3}})
            release.settle(3)
        release.cluster("digest")


@unittest.skipUnless(SOAK_SECONDS, "needs SOAK_SECONDS")
class Soak(WithEverything):
    """Kills a pod every five minutes, splits a shard, and upgrades after a third of the time. The built-in alerts
    watch the cluster."""

    KILL_EVERY_S = min(300, SOAK_SECONDS // 12)  # A soak of less than an hour reaches every role, too.
    # The load adds a few MiB of samples, lines and spans in an hour, and each restarted process adds its own series.
    GROWTH_MIB_MAX = 32

    @classmethod
    def values(cls):
        return {**super().values(), **cls.serve_targets()}

    def test_soak(self):
        started = time.time()
        # Each check is reported, also if an earlier one has failed.
        with self.subTest("nothing is lost"):
            with self.release.under_load():
                self.cause_events(started)
            self.release.cluster("digest")
        with self.subTest("all targets are still scraped"):
            # A scraper that is killed loses its last second, so some may be missing.
            print("%d scrapes were missed" % missed_scrapes(self.release, len(TARGETS)))
        with self.subTest("no false alert"):
            self.assert_rules_are_evaluated()
            fired = {
                (alert["labels"]["alertname"], alert["labels"].get("instance")) for _, alert in self.alertmanager.alerts
            }
            print("alerts: %s" % sorted(fired, key=str))
            right = {
                ("TidemarkRestartingFrequently", name + ":9009") for name, count in self.restarts.items() if count > 2
            }
            if self.have_only_scrapers_overlapped():
                right.add(("TidemarkItemsRejected", None))
            summaries = {alert.get("annotations", {}).get("summary") for _, alert in self.alertmanager.alerts}
            self.assertEqual(fired - right, {("Always", None)}, summaries)
        with self.subTest("memory is flat"):
            self.assertEqual(
                {role: mib for role, mib in self.memory_growth(started).items() if mib > self.GROWTH_MIB_MAX}, {}
            )

    def have_only_scrapers_overlapped(self):
        """Returns whether samples were rejected, and all because two scrapers took the same slot after a kill. None is
        missing then (docs/reference/alerts.md#tidemarkitemsrejected)."""
        selector = 'tide_distributor_rejected_items_total{reason!~"relabeling|unavailable"}'
        query = "max_over_time(%s[%ds]) > 0" % (selector, 2 * SOAK_SECONDS)
        rejected = self.release.querier.query(query, time.time(), OWN_TENANT)
        print("rejected: %s" % rejected)
        # Each scraper is the second one for at most a few slots of each target, with six series each.
        return rejected != [] and all(
            "-scraper-" in row["metric"]["instance"]
            and row["metric"]["reason"] == "duplicate_timestamp"
            and float(row["value"][1]) <= 3 * 6 * len(TARGETS)
            for row in rejected
        )

    def cause_events(self, started):
        """Every other victim is an ingester. Counts in `restarts` how often each name of a pod has got a new
        process."""
        release, self.restarts = self.release, collections.Counter()
        rng, roles = random.Random(SEED), itertools.cycle(
            role for other in SMALL if other != "ingester" for role in ("ingester", other)
        )
        kills = [(at, "kill") for at in range(self.KILL_EVERY_S // 2, SOAK_SECONDS, self.KILL_EVERY_S)]
        for at, event in sorted(
            [*kills, (SOAK_SECONDS // 6, "split"), (SOAK_SECONDS // 3, "upgrade"), (SOAK_SECONDS, "end")]
        ):
            time.sleep(max(0, started + at - time.time()))
            if event == "kill":
                names = sorted(release.pods(next(roles)))
                name = min(rng.sample(names, len(names)), key=self.restarts.__getitem__)
                self.restarts[name] += 1
                self.kill(name)
                event += " " + name
            elif event == "split":
                release.split()
            elif event == "upgrade":
                self.restarts.update(list(release.pods("ingester", "scraper")))  # Other roles get new names.
                release.upgrade({"config": {"query": {"timeout": "1m"}}})
            release.settle()
            print(
                "%4d s: %s; settled after %.0f s, with %d shards"
                % (at, event, time.time() - started - at, release.shard_count())
            )

    def memory_growth(self, started):
        """Prints the memory of the largest process of each role in six periods. Returns {role: MiB} by which the last
        exceeds the first half."""
        growth = {}
        for role in SMALL:
            query = 'max(avg_over_time(process_resident_memory_anon_bytes{instance=~".*-%s-.*"}[%ds])) / 2^20' % (
                role,
                SOAK_SECONDS // 6,
            )
            mib = [
                float(self.release.querier.query(query, started + SOAK_SECONDS * part / 6, OWN_TENANT)[0]["value"][1])
                for part in range(1, 7)
            ]
            print("MiB of a %-11s %s" % (role, " ".join("%5.0f" % value for value in mib)))
            growth[role] = mib[-1] - max(mib[:3])
        return growth


def missed_scrapes(release, target_count):
    """Waits for the next scrape of each target. Returns how many are missing before that, at an interval of 5 s."""
    now = time.time()
    wait_until(lambda: sum(ups[-1][0] > now for ups in scrape_times(release.querier).values()) == target_count)
    steps = [round((b[0] - a[0]) / 5) for ups in scrape_times(release.querier).values() for a, b in zip(ups, ups[1:])]
    assert 0 not in steps, "a target was scraped twice in one interval"
    return sum(steps) - len(steps)


def is_restarted(before, after):
    counts = [pod["status"]["containerStatuses"][0]["restartCount"] for pod in (before, after)]
    return counts[1] > counts[0] and is_ready(after)


def prepare():
    """Gets what needs the network or this machine's packages. Raises unittest.SkipTest."""
    if sandbox.unavailable():
        raise unittest.SkipTest(sandbox.unavailable())
    os.environ["PATH"] = "%s:%s" % (conda.install("kubernetes", *CONDA_PACKAGES), os.environ["PATH"])
    if runs("Scraping"):
        programs.go_program("prometheus-kubernetes")
    programs.python_with("sdks")
    if runs("Previous"):
        programs.previous_packages()
    folder = ROOT / "build/kubernetes"
    shutil.rmtree(folder, ignore_errors=True)
    if not os.environ.get("PACKAGES"):
        os.environ["PACKAGES"] = str(folder / "packages")
        subprocess.run([ROOT / "scripts/package.sh", os.environ["PACKAGES"]], check=True)
    os.environ["KUBERNETES_FOLDER"] = str(folder)


if __name__ == "__main__":
    if "KUBERNETES_FOLDER" not in os.environ:
        try:
            prepare()
        except unittest.SkipTest as reason:
            print("kubernetes: SKIPPED, the chart was not tested: %s" % reason)
            sys.exit(77)
    sandbox.continue_inside("kubernetes", cpu_weight=8)
    sys.stdout.reconfigure(line_buffering=True)
    unittest.main(verbosity=2)
