"""The resources of the Prometheus Operator, from a fake API server. tests/kubernetes/operator_cluster.py has a real
one."""
import http.server
import pathlib
import subprocess
import tempfile
import threading
import time
import unittest

from alertmanager import Alertmanager
from kubernetes_api import KubernetesApi
from operator_objects import firing_since, groups_of, healthy_targets, rules, settings, static, status_of
from operator_objects import wait_for_state
from targets import Scraper, Targets, targets_of, write_json
from tidemark import PROGRAM
from waiting import eventually, wait_until

ALWAYS = {"alert": "Always", "expr": "vector(1)"}


class Operator(unittest.TestCase):
    def setUp(self):
        self.api = self.enterContext(KubernetesApi())
        self.server = self.enterContext(Targets({"metrics": 'm{namespace="forged"} 1\n', "probe": "probed 1\n"}))
        self.path = self.enterContext(tempfile.TemporaryDirectory()) + "/operator.yaml"

    def start(self, *jobs, args=(), **more):
        write_json(self.path, settings(self.api.url, **more))
        self.store = self.enterContext(Scraper(*jobs, args=["--operator.config", self.path, *args]))
        return self.store

    def wait_for_jobs(self, *names):
        eventually(lambda: self.assertEqual(sorted(healthy_targets(self.store)), sorted(names)))

    def wait_for_scrape(self, path="metrics"):
        """Returns the parameters and the headers of a request that begins after this call."""
        requests = self.server.requests[path, "tidemark"]
        count = len(requests)
        return wait_until(lambda: requests[count + 1 :])[0]

    def test_each_kind_has_the_jobs_and_labels_of_the_operator(self):
        host, port = self.server.server_address
        labels = {"app.kubernetes.io/name": "web", "team": "a"}
        container = {"name": "main", "ports": [{"name": "http", "containerPort": port}, {"containerPort": 1}]}
        for name, phase, more in (("web-0", "Running", {}), ("ended", "Succeeded", {}), ("b", "Running", {"x": "y"})):
            status = {"podIP": host, "phase": phase}
            self.api.put("Pod", "shop", name, labels | more, spec={"containers": [container]}, status=status)
        address = {"ip": host, "targetRef": {"kind": "Pod", "name": "web-0", "namespace": "shop"}}
        subsets = [{"addresses": [address], "ports": [{"name": "web", "port": port}]}]
        for name, own in (("front", labels), ("other", {})):
            self.api.put("Service", "shop", name, own, spec={})
            self.api.put("Endpoints", "shop", name, subsets=subsets)
        self.api.put("Ingress", "shop", "door", labels, spec={"rules": [{"host": "shop.test"}]})
        store = self.start(self.server.job("file", "metrics"))

        selector = {"matchLabels": {"team": "a"}, "matchExpressions": [{"key": "x", "operator": "DoesNotExist"}]}
        spec = {"selector": selector, "jobLabel": "app.kubernetes.io/name", "targetLabels": ["team"]}
        spec |= {"endpoints": [{"port": "web"}], "namespaceSelector": {"matchNames": ["shop"]}}
        self.api.put("ServiceMonitor", "ops", "s", spec=spec)
        self.api.put("PodMonitor", "shop", "p", spec={"selector": selector, "podMetricsEndpoints": [{"port": "http"}]})
        probe = {"prober": {"url": self.server.address}, "module": "http_2xx"}
        self.api.put("Probe", "shop", "i", spec=probe | {"targets": {"ingress": {"selector": selector}}})
        self.api.put("ScrapeConfig", "shop", "c", spec=static(self.server.address, jobName="named"))
        pod = {"instance": self.server.address, "namespace": "shop", "pod": "web-0", "container": "main"}
        expected = {
            "file": {"job": "file", "instance": "metrics"},
            "serviceMonitor/ops/s/0": pod | {"job": "web", "service": "front", "endpoint": "web", "team": "a"},
            "podMonitor/shop/p/0": pod | {"job": "shop/p", "endpoint": "http"},
            "probe/shop/i": {
                "job": "probe/shop/i",
                "instance": "http://shop.test/",
                "namespace": "shop",
                "ingress": "door",
            },
            "scrapeConfig/shop/c": {"job": "named", "instance": self.server.address},
        }
        eventually(lambda: self.assertEqual(healthy_targets(store), expected))
        self.assertEqual(len(targets_of(store)), len(expected))
        self.assertEqual(self.wait_for_scrape("probe")[0], {"module": ["http_2xx"], "target": ["http://shop.test/"]})
        self.assertEqual(status_of(store, tenant="another"), {"kinds": [], "objects": []})

        # The file and the objects change independently.
        self.assertEqual(store.configure().status, 200)
        self.api.delete("Probe", "shop", "i")
        self.wait_for_jobs(*set(expected) - {"file", "probe/shop/i"})
        eventually(lambda: self.assertEqual(set(store.now("up", "job")), {"web", "shop/p", "named"}))

    def test_objects_are_selected_by_their_labels_and_those_of_their_namespace(self):
        self.api.fail({"probes": 404})
        self.api.put("Namespace", "", "a", {"watched": "yes"})
        self.api.put("Namespace", "", "b")
        for namespace, name, labels in (("a", "chosen", {"by": "us"}), ("a", "plain", {}), ("b", "far", {"by": "us"})):
            self.api.put("ScrapeConfig", namespace, name, labels, spec=static(self.server.address))
        store = self.start(
            scrapeConfigSelector={"matchLabels": {"by": "us"}},
            scrapeConfigNamespaceSelector={"matchExpressions": [{"key": "watched", "operator": "Exists"}]},
            serviceMonitorSelector=None,
            podMonitorNamespaceSelector=None,
            namespace="own",
        )
        self.wait_for_jobs("scrapeConfig/a/chosen")
        wait_for_state(store, "plain", "ignored", "do not match scrapeConfigSelector")
        wait_for_state(store, "far", "ignored", "do not match scrapeConfigNamespaceSelector")
        wait_for_state(store, "Probe", "not_installed")
        wait_for_state(store, "PodMonitor", "ready")
        monitors = [path for path, _ in self.api.paths if path.endswith("monitors")]
        self.assertEqual(monitors, ["/apis/monitoring.coreos.com/v1/namespaces/own/podmonitors"])
        self.api.put("Namespace", "", "a")
        self.api.put("Namespace", "", "b", {"watched": "now"})
        self.wait_for_jobs("scrapeConfig/b/far")

    def test_secrets_are_read_by_reference_and_never_shown(self):
        def spec(name):
            return static(self.server.address, authorization={"credentials": {"name": name, "key": "token"}})

        def wait_for_token(token):
            wait_until(lambda: self.wait_for_scrape()[1]["Authorization"] == "Bearer " + token)

        self.api.put_secret("a", "own", token="hush-1")
        self.api.put_secret("b", "foreign", token="hush-foreign")
        self.api.put("ScrapeConfig", "a", "good", spec=spec("own"))
        self.api.put("ScrapeConfig", "a", "thief", spec=spec("foreign"))
        store = self.start(args=["--log.level", "debug"])
        wait_for_token("hush-1")
        wait_for_state(store, "thief", "rejected", "the Secret foreign does not exist in this namespace")
        self.api.put_secret("a", "own", token="hush-2")
        wait_for_token("hush-2")
        self.assertEqual(
            {one for one in self.api.paths if "secrets" in one[0]},
            {("/api/v1/namespaces/a/secrets", "metadata.name=" + name) for name in ("own", "foreign")},
        )

        # A version whose Secret cannot be read waits, and the one before it goes on.
        self.api.fail({"secrets": 403})
        self.api.put("ScrapeConfig", "a", "good", spec=spec("next"))
        wait_for_state(store, "good", "pending", "cannot read the Secret next")
        wait_for_token("hush-2")
        self.api.put_secret("a", "next", token="hush-3")
        self.api.fail({})
        wait_for_token("hush-3")

        shown = [store.get("/api/v1/" + path).body for path in ("targets", "operator/objects", "status/config")]
        shown += [store.whole_log().encode(), pathlib.Path(store.data_dir, "operator-objects").read_bytes()]
        self.assertEqual([text for text in shown if b"hush" in text or b"aHVza" in text], [])
        self.api.put_secret("a", "next", other="x")
        wait_for_state(store, "good", "rejected", 'the Secret next has no key "token"')
        self.wait_for_jobs()

    def test_a_bad_object_costs_only_itself(self):
        pathlib.Path(self.path + ".token").write_text("own", encoding="ascii")
        address, token = self.server.address, {"bearerTokenFile": self.path + ".token"}
        # Each of these groups is allowed, but they would leave little to the other rules of the tenant.
        inherited = {"labels": {"l": "x" * 10000}, "rules": [{"record": "r", "expr": "1"}] * 1000}
        large = {"groups": [{"name": "g%d" % n, **inherited} for n in range(4)]}
        bad = {
            "regex": ("ScrapeConfig", static(address, relabelings=[{"regex": "(", "targetLabel": "a"}]), "regex"),
            "timeout": ("ScrapeConfig", static(address, scrapeTimeout="1h"), "scrape_timeout is longer"),
            "cloud": ("ScrapeConfig", {"ec2SDConfigs": [{}]}, "ec2SDConfigs is not supported"),
            "token": ("ServiceMonitor", {"endpoints": [{}, token]}, "endpoints[1]: bearerTokenFile would use"),
            "large": ("PrometheusRule", large, "together need more than 32 MiB"),
            "syntax": ("PrometheusRule", rules(ALWAYS, {"alert": "A", "expr": "sum("}), 'group "g", rule 2'),
        }
        self.api.put("ScrapeConfig", "a", "good", spec=static(address))
        self.api.put("PrometheusRule", "a", "fine", spec=rules(ALWAYS))
        self.api.put("ServiceMonitor", "trusted", "allowed", spec={"endpoints": [token]})
        for name, (kind, spec, _) in bad.items():
            self.api.put(kind, "a", name, spec=spec)
        socket = {"targetLabel": "__unix_socket__", "replacement": "/run/docker.sock"}
        self.api.put("ScrapeConfig", "a", "socket", spec=static(address, relabelings=[socket]))
        store = self.start(arbitraryFSAccessThroughSMs={"exceptNamespaces": ["trusted"]})
        for name, (_, _, reason) in bad.items():
            wait_for_state(store, name, "rejected", reason)
        for name in ("good", "fine", "allowed"):
            wait_for_state(store, name, "accepted")
        self.wait_for_jobs("scrapeConfig/a/good")
        wait_until(lambda: [one["scrapePool"] for one in targets_of(store, "dropped")] == ["scrapeConfig/a/socket"])
        eventually(lambda: self.assertEqual(groups_of(store), [("prometheusRule/a/fine", "g")]))
        self.assertEqual(store.metrics()['tide_operator_rejected_objects{type="jobs"}'], 4)

        # An object that is repaired begins, and one that breaks ends. The others keep their targets.
        self.api.put("ScrapeConfig", "a", "regex", spec=static(address))
        self.api.put("PrometheusRule", "a", "fine", spec=bad["syntax"][1])
        self.wait_for_jobs("scrapeConfig/a/good", "scrapeConfig/a/regex")
        eventually(lambda: self.assertEqual(groups_of(store), []))
        added = 'sum_over_time(scrape_series_added{job="scrapeConfig/a/good"}[1h])'
        self.wait_for_scrape()
        eventually(lambda: self.assertEqual(store.now(added), {address: 1}))

    def test_the_reason_names_the_field_with_a_wrong_value(self):
        address, odd = self.server.address, {"targetLabel": "a", "replacement": "\u00e9\u0085\x7f" * 50}
        second = {"groups": [{"name": "g", "rules": [ALWAYS]}, {"name": "h", "rules": [{**ALWAYS, "for": ["1m"]}]}]}
        bad = [
            ("ScrapeConfig", static(address, scrapeInterval=["1s"]), "spec.scrapeInterval: "),
            ("ScrapeConfig", static(address, relabelings=[odd, {"separator": {}, "targetLabel": [1]}]), "ings[1]."),
            ("ScrapeConfig", {"staticConfigs": [{"targets": [address, {"a": 1}]}]}, "staticConfigs[0].targets[1]: "),
            ("ScrapeConfig", static(address, params={"k" * 2000: ["v"]}), "spec.params: "),
            ("ServiceMonitor", {"endpoints": [{}, {"honorLabels": "maybe"}]}, "spec.endpoints[1].honorLabels: "),
            ("PrometheusRule", second, "spec.groups[1].rules[0].for: "),
        ]
        for number, (kind, spec, _) in enumerate(bad):
            self.api.put(kind, "a", "o%d" % number, spec=spec)
        self.start()
        for number, (_, _, reason) in enumerate(bad):
            wait_for_state(self.store, "o%d" % number, "rejected", reason)

    def test_intervals_are_raised_to_the_least_ones(self):
        relabeled = [{"targetLabel": "__scrape_%s__" % name, "replacement": "1ms"} for name in ("interval", "timeout")]
        specs = {"own": {"scrapeInterval": "1ms"}, "relabeled": {"relabelings": relabeled}, "default": {}}
        for name, spec in (specs | {"long": {"scrapeInterval": "1h"}}).items():
            self.api.put("ScrapeConfig", "a", name, spec=static(self.server.address, **spec))
        groups = [{"name": "own", "interval": "2s"}, {"name": "default"}, {"name": "long", "interval": "1h"}]
        self.api.put("PrometheusRule", "a", "r", spec={"groups": [{**one, "rules": [ALWAYS]} for one in groups]})
        store = self.start(enforcedMinScrapeInterval="20s", enforcedMinEvaluationInterval="40s")

        def intervals():
            groups = store.get("/api/v1/rules").json()["data"]["groups"]
            scrapes = {one["scrapePool"].split("/")[-1]: one["scrapeInterval"] for one in targets_of(store)}
            return scrapes, {one["name"]: one["interval"] for one in groups}

        expected = dict.fromkeys(specs, "20s") | {"long": "1h"}, {"own": 40, "default": 40, "long": 3600}
        eventually(lambda: self.assertEqual(intervals(), expected))

    def test_a_namespace_has_only_its_share_of_the_memory_for_targets_and_rules(self):
        long_labels = [{"targetLabel": "l%d" % n, "replacement": "x" * 10000} for n in range(20)]

        def wide(count):
            targets = ["127.0.0.%d:1" % (1 + n) for n in range(count)]
            return {"staticConfigs": [{"targets": targets}], "relabelings": long_labels, "scrapeInterval": "2s"}

        def refused():
            return store.metrics().get("tide_scraper_refused_targets")

        # Targets may take 32 MiB, of which one namespace gets three quarters: about 125 of these.
        store = self.start(args=["--set", "storage.memory_limit=512MiB"], enforcedTargetLimit=1)
        self.api.put("ScrapeConfig", "guest", "first", spec=wide(200))
        wait_until(lambda: 70 <= (refused() or 0) <= 80, refused)
        before = refused()
        self.api.put("ScrapeConfig", "guest", "second", spec=wide(10))
        self.api.put("ScrapeConfig", "shop", "same", spec=wide(10))
        wait_until(lambda: store.metrics()["tide_scraper_targets"] == 210 - before)
        wait_until(lambda: refused() == before + 10, refused)
        warnings = store.get("/api/v1/targets", scrapePool="scrapeConfig/guest/second").json()["warnings"]
        self.assertIn('10 targets of job "scrapeConfig/guest/second" are left out', warnings[0])
        self.api.delete("ScrapeConfig", "guest", "first")
        wait_until(lambda: (refused(), store.metrics()["tide_scraper_targets"]) == (0, 20))

        # Each of these objects takes 3.5 of the tenant's 16 MiB for the text of its rules.
        rule = {**ALWAYS, "annotations": {"a": "x" * 50000}}
        large = {"groups": [{"name": "g%d" % n, "interval": "1h", "rules": [rule] * 18} for n in range(4)]}
        for name in "r1", "r2", "r3":
            self.api.put("PrometheusRule", "guest", name, spec=large)
            wait_for_state(store, name, "accepted")
        self.api.put("PrometheusRule", "guest", "r4", spec=large)
        wait_for_state(store, "r4", "rejected", "the namespace guest has its share")
        self.api.put("PrometheusRule", "shop", "small", spec=rules(rule))
        wait_for_state(store, "small", "accepted")

    def test_a_monitor_is_no_local_administrator(self):
        store = self.start()
        own, path = "localhost:%d" % store.port, "api/v1/admin/blocks"
        self.assertEqual(store.get("/" + path).status, 200)

        class Redirect(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(302)
                self.send_header("Location", "http://%s/%s" % (own, path))
                self.end_headers()

            def log_message(self, *_):
                pass

        redirect = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Redirect))
        threading.Thread(target=redirect.serve_forever, daemon=True).start()
        self.addCleanup(redirect.shutdown)
        secret = {"name": "s", "key": "k"}
        oauth2 = {"tokenUrl": "http://%s/-/reload" % own, "clientId": {"secret": secret}, "clientSecret": secret}
        self.api.put("Secret", "a", "s", data={"k": "dg=="})
        specs = {
            "scrape": static(own, path),
            "redirect": static("127.0.0.1:%d" % redirect.server_address[1]),
            "proxy": static(own, path, proxyUrl="http://" + own),
            "token": static(self.server.address, oauth2=oauth2),
        }
        for name, spec in specs.items():
            self.api.put("ScrapeConfig", "a", name, spec=spec)
        self.api.put("ScrapeConfig", "a", "found", spec={"httpSDConfigs": [{"url": "http://%s/%s" % (own, path)}]})

        def check():
            errors = [one["lastError"] for one in targets_of(store)]
            errors += store.get("/api/v1/targets").json().get("warnings", [])
            self.assertEqual(["403" in error for error in errors], [True] * 5, errors)

        eventually(check)

    def test_the_namespace_is_enforced_on_series_and_rules(self):
        forge = [{"targetLabel": "namespace", "replacement": "forged"}]
        spec = static(self.server.address, honorLabels=True, relabelings=forge, metricRelabelings=forge)
        for namespace in ("a", "b", "free"):
            self.api.put("ScrapeConfig", namespace, "c", spec=spec)
        seen = {"record": "seen", "expr": 'count(m{namespace=~".+"})', "labels": {"namespace": "forged"}}
        for namespace in ("a", "free"):
            self.api.put("PrometheusRule", namespace, "r", spec=rules(seen))
        spy = ALWAYS | {"annotations": {"all": '{{ "m" | query }}'}}
        self.api.put("PrometheusRule", "a", "spy", spec=rules(spy))
        excluded = [{"resource": resource, "namespace": "free"} for resource in ("scrapeconfigs", "prometheusrules")]
        store = self.start(enforcedNamespaceLabel="namespace", excludedFromEnforcement=excluded)
        for name in ("m", "up"):
            eventually(lambda: self.assertEqual(store.now(name, "namespace"), {"a": 1, "b": 1, "forged": 1}))
        eventually(lambda: self.assertEqual(store.now("seen", "namespace"), {"a": 1, "forged": 3}))
        wait_for_state(store, "spy", "rejected", "annotations.all: query and logs are not allowed")

    def test_alerts_and_jobs_outlast_changes_and_an_unreachable_api_server(self):
        alertmanager = Alertmanager()
        self.addCleanup(alertmanager.close)
        self.api.put("ScrapeConfig", "a", "c", spec=static(self.server.address))
        self.api.put("ScrapeConfig", "a", "gone", spec=static(self.server.address))
        self.api.put("PrometheusRule", "a", "r", spec=rules(ALWAYS))
        self.api.put("PrometheusRule", "a", "gone", spec=rules({"record": "gone", "expr": 1}))
        store = self.start(args=["--set", "ruler.alertmanagers=[%s]" % alertmanager.url])
        manual = "name: g\nrules: [{record: manual, expr: '1'}]"
        self.assertEqual(store.request("POST", "/config/v1/rules/manual", manual).status, 202)
        since = wait_until(lambda: firing_since(store, "Always"))
        wait_until(lambda: alertmanager.told("Always"))

        # The alert moves to another group, which has one more rule.
        self.api.put("PrometheusRule", "a", "r", spec=rules({"record": "more", "expr": "2"}, ALWAYS, group="h"))
        groups = [("manual", "g"), ("prometheusRule/a/gone", "g"), ("prometheusRule/a/r", "h")]
        eventually(lambda: self.assertEqual(groups_of(store), groups))
        self.assertEqual(wait_until(lambda: firing_since(store, "Always")), since)
        self.wait_for_jobs("scrapeConfig/a/c", "scrapeConfig/a/gone")

        for status, state in ((503, "failing"), (404, "not_installed")):
            self.api.fail({"": status})
            self.assertEqual(store.stop(), 0)
            started = time.time()
            store.start()
            wait_for_state(store, "PrometheusRule", state)
            wait_for_state(store, "ScrapeConfig", state)
            self.wait_for_jobs("scrapeConfig/a/c", "scrapeConfig/a/gone")
            wait_until(lambda: store.now("timestamp(gone) > %f" % started))
            self.assertEqual(groups_of(store), groups)
            self.assertEqual(firing_since(store, "Always"), since)

        # What was deleted while the process was down ends, too.
        self.assertEqual(store.stop(), 0)
        self.api.delete("ScrapeConfig", "a", "gone")
        self.api.delete("PrometheusRule", "a", "gone")
        self.api.fail({})
        store.start()
        eventually(lambda: self.assertEqual(groups_of(store), [groups[0], groups[2]]))
        self.wait_for_jobs("scrapeConfig/a/c")

    def test_a_misspelled_setting_is_refused(self):
        pathlib.Path(self.path).write_text("namespace: a\nenforcedNamespaceLable: namespace\n", encoding="ascii")
        done = subprocess.run([PROGRAM, "check-config", "--operator.config", self.path], capture_output=True, text=True)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn('operator.yaml: 2:1: the field "enforcedNamespaceLable" is unknown', done.stderr)


if __name__ == "__main__":
    unittest.main()
