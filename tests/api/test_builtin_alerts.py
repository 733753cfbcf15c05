"""The alerts about Tidemark itself run beside the user's rules, and a rule file can name its tenant."""
import json
import pathlib
import subprocess
import tempfile
import time
import unittest
import urllib.parse

from alertmanager import Alertmanager
from cluster import Cluster
from tidemark import OWN_TENANT, PROGRAM, Tidemark, v1_series
from waiting import answered, wait_until

SHIPPED = pathlib.Path(__file__).resolve().parents[2] / "docs/alerts.yaml"
OFTEN = "self_scrape: {interval: 1s, evaluation_interval: 1s}\n"
# It fires as soon as a process has rejected a write.
REJECTED = "TidemarkWritesRejected"
STOPPED = "TidemarkHAReplicaStopped"


def rules(tide, tenant=OWN_TENANT):
    """Returns the rules of a tenant, each with the file of its group."""
    groups = answered(lambda: tide.get("/api/v1/rules", tenant)).json()["data"]["groups"]
    return [dict(rule, file=group["file"]) for group in groups for rule in group["rules"]]


def files_with(tide, name):
    return [rule["file"] for rule in rules(tide) if rule["name"] == name]


class BuiltinAlerts(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.manager = Alertmanager()
        self.addCleanup(self.manager.close)

    def rule_file(self, alert, expr, **more):
        path = self.folder / (alert + ".yml")
        path.write_text(json.dumps({**more, "groups": [{"name": "g", "rules": [{"alert": alert, "expr": expr}]}]}))
        return str(path)

    def config(self, *files, **more):
        ruler = {"rule_files": files, "alertmanagers": [self.manager.url], "evaluation_interval": "1s", **more}
        return OFTEN + "ruler: %s\n" % json.dumps(ruler)

    def write_down(self, tide, tenant):
        series = v1_series({"__name__": "up", "job": tenant}, [(int(time.time() * 1000), 0.0)])
        self.assertEqual(tide.write(series, tenant=tenant).status, 204)

    def labels(self, name):
        return wait_until(lambda: self.manager.told(name), "no alert " + name)[-1]["labels"]

    def test_a_tenant_near_its_series_limit_is_named(self):
        with Tidemark(config=self.config() + "limits: {max_global_series_per_user: 1000}\n") as tide:
            for tenant, count in ("near", 850), ("far", 700):
                body = "".join('m{n="%d"} 1\n' % n for n in range(count))
                reply = tide.request("POST", "/api/v1/import/prometheus", body, {"X-Scope-OrgID": tenant})
                self.assertEqual(reply.status, 204)
            query = 'ALERTS{alertname="TidemarkTenantNearSeriesLimit", tenant!="%s"}' % OWN_TENANT
            alerts = wait_until(lambda: tide.query(query, time.time(), tenant=OWN_TENANT))
            self.assertEqual([alert["metric"]["tenant"] for alert in alerts], ["near"])

    def test_a_metric_near_its_series_limit_is_named(self):
        with Tidemark(config=self.config() + "shards: 3\nlimits: {max_global_series_per_metric: 1000}\n") as tide:
            for name, count in ('near "\\\n', 850), ("far", 700), ("small", 3):
                sample = [(int(time.time() * 1000), 1.0)]
                body = b"".join(v1_series({"__name__": name, "n": str(n)}, sample) for n in range(count))
                self.assertEqual(tide.write(body).status, 204)
            query = 'ALERTS{alertname="TidemarkMetricNearSeriesLimit"}'
            alerts = wait_until(lambda: tide.query(query, time.time(), tenant=OWN_TENANT))
            self.assertEqual([alert["metric"]["metric"] for alert in alerts], ['near "\\\n'])

    def test_a_shorter_retention_names_its_tenants_and_links_to_its_runbook(self):
        with Tidemark(config=self.config() + "shards: 2\nretention: 30d\n") as tide:
            for tenant, days in ("old", 20), ("older", 25), ("young", 0):
                at = int(time.time() - days * 86400) * 1000
                body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(at, 1.0)]) for n in range(20))
                self.assertEqual(tide.write(body, tenant=tenant).status, 204)
            tide.stop()
            pathlib.Path(tide.config_path).write_text(self.config() + "shards: 2\nretention: 10d\n")
            tide.start()
            summary = "A changed retention will delete data within an hour. Tenants: old older"
            name = "TidemarkRetentionWillDelete"
            alerts = wait_until(lambda: [a for a in self.manager.told(name) if a["annotations"]["summary"] == summary])
            self.assertEqual(len({json.dumps(alert["labels"]) for alert in self.manager.told(name)}), 1)
            path = urllib.parse.urlsplit(alerts[0]["annotations"]["runbook_url"]).path
            runbook = tide.get(path).body.decode()
            self.assertRegex(runbook, r"(?s)^%s\n\nA \[changed retention.*time that is left\.\n$" % name)
            self.assertEqual(tide.get(path[:-1]).status, 404)

    def test_two_entries_for_one_alertmanager_both_send(self):
        target = {"static_configs": [{"targets": [self.manager.url.removeprefix("http://")]}]}
        entries = [
            target | {"alert_relabel_configs": [{"source_labels": ["alertname"], "regex": name, "action": "keep"}]}
            for name in "AB"
        ]
        files = [self.rule_file(name, "vector(1)") for name in "AB"]
        with Tidemark(config=self.config(*files, alertmanagers=entries)):
            self.assertEqual([self.labels(name)["alertname"] for name in "AB"], ["A", "B"])

    def test_they_are_on_unless_a_setting_turns_them_off(self):
        shipped = SHIPPED.read_text().count("- alert:") + SHIPPED.read_text().count("- record:")
        for config, count in (
            ("", shipped),
            ("self_scrape: {evaluation_interval: 0s}", 0),
            ("self_scrape: {interval: 0s}", 0),
        ):
            with self.subTest(config), Tidemark(config=config) as tide:
                self.assertEqual(len(rules(tide)), count)
                self.assertEqual(rules(tide, "anonymous"), [])

    def test_a_read_only_installation_does_not_repeat_the_alerts_of_its_original(self):
        store = "shards: 1\nblocks: {store: '%s'%%s}\n" % self.folder
        with Tidemark(config=store % "") as original:
            self.write_down(original, "shop")
            self.assertEqual(original.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            original.await_idle()
        with Tidemark(config=store % ", read_only: true") as reader:
            self.assertEqual(rules(reader), [])

    def test_they_reach_the_alertmanager_beside_the_rules_of_several_tenants(self):
        files = self.rule_file("Down", "up == 0"), self.rule_file("ShopDown", "up == 0", tenant="shop")
        with Tidemark(config=self.config(*files)) as tide:
            wait_until(lambda: tide.query("tidemark:samples_stored:rate5m", time.time(), tenant=OWN_TENANT))
            self.assertEqual([rule for rule in rules(tide) if rule["health"] == "err"], [])
            # On a busy machine, the disk may really be slow.
            self.assertLessEqual({rule["name"] for rule in rules(tide) if rule.get("alerts")}, {"TidemarkDiskSlow"})

            for tenant in ("anonymous", "shop"):
                self.write_down(tide, tenant)
            self.assertEqual(tide.write(b"malformed").status, 400)
            self.assertEqual(self.labels("Down"), {"alertname": "Down", "job": "anonymous"})
            self.assertEqual(
                self.labels("ShopDown"), {"alertname": "ShopDown", "job": "shop", "tidemark_tenant": "shop"}
            )
            self.assertEqual(self.labels(REJECTED)["tidemark_tenant"], OWN_TENANT)

    def test_a_rule_of_a_file_replaces_the_one_with_its_name(self):
        changed = self.rule_file("TidemarkDiskSlow", "vector(1)", tenant=OWN_TENANT)
        with Tidemark(config=self.config(changed, self.rule_file(REJECTED, "vector(1)"))) as tide:
            self.assertEqual(files_with(tide, "TidemarkDiskSlow"), [changed])
            self.assertEqual(files_with(tide, REJECTED), ["built-in"])  # Its namesake has another tenant.
            pathlib.Path(changed).write_text("groups: []")
            self.assertEqual(tide.request("POST", "/-/reload").status, 200)
            self.assertEqual(files_with(tide, "TidemarkDiskSlow"), ["built-in"])

    def test_a_copy_of_them_in_a_file_does_not_repeat_them(self):
        with Tidemark(config=self.config(str(SHIPPED), tenant=OWN_TENANT)) as tide:
            self.assertEqual({rule["file"] for rule in rules(tide)}, {str(SHIPPED)})

    def test_the_commands_for_rule_files_know_their_tenants(self):
        def run(*words):
            return subprocess.run([PROGRAM, *words], capture_output=True, text=True)

        files = self.rule_file("Down", "up == 0"), self.rule_file("ShopDown", "up == 0", tenant="shop")
        with Tidemark() as tide:
            self.write_down(tide, "shop")
            linted = run("check-config", *files, "--store", "http://127.0.0.1:%d" % tide.port)
        self.assertIn('"Down"', linted.stdout)
        self.assertNotIn('"ShopDown"', linted.stdout)

        expected = {"eval_time": "1m", "alertname": "ShopDown", "exp_alerts": [{"exp_labels": {}}]}
        test = {"input_series": [{"series": "up", "values": "0 0"}], "alert_rule_test": [expected]}
        (self.folder / "test.yml").write_text(json.dumps({"rule_files": files, "tests": [test]}))
        tested = run("test-rules", self.folder / "test.yml")
        self.assertEqual(tested.returncode, 0, tested)

        self.assertIn("tenant", run("check-config", self.rule_file("Bad", "up", tenant="a/b")).stderr)

    def test_a_replica_that_stops_is_named_unless_it_is_replaced(self):
        """Each case has the minutes in which each replica sends, and the replicas that are named at some minutes."""
        always = range(300)
        cases = {
            "healthy": ({"a": always, "b": always}, {140: "", 200: ""}),
            "stops": ({"a": always, "b": range(120)}, {125: "", 140: "b", 290: "b"}),
            "returns": ({"a": always, "b": [*range(120), *range(150, 300)]}, {140: "b", 155: ""}),
            "restarts": ({"a": always, "b": [*range(120), *range(128, 300)]}, dict.fromkeys(range(120, 150), "")),
            "both stop": ({"a": range(120), "b": range(130)}, {150: "ab"}),
            "one of three stops": ({"a": always, "b": always, "c": range(120)}, {140: "c"}),
            "rollout with a surge": (
                {"a": range(122), "b": range(126), "c": range(120, 300), "d": range(123, 300)},
                dict.fromkeys(range(120, 290, 3), ""),
            ),
            "rollout with a pause": (
                {"a": range(120), "b": range(130), "c": range(126, 300), "d": range(136, 300)},
                dict.fromkeys(range(120, 290, 3), ""),
            ),
            "rollout that is stuck": ({"a": range(120), "b": range(130), "c": range(122, 300)}, {150: "b"}),
            "stops after a rollout": ({"a": always, "b": range(60), "c": range(60, 120)}, {140: "c"}),
            "is replaced late": ({"a": always, "b": range(120), "c": range(160, 300)}, {150: "b", 165: ""}),
        }

        def counter(replica, minutes):
            """The series begins with the replica's first sample, and stays after its last."""
            values = [str(sum(m <= now for m in minutes)) if now >= minutes[0] else "_" for now in always]
            labels = 'tenant="t",cluster="eu",replica="%s"' % replica
            return {"series": "tide_ingester_ha_replica_samples_total{%s}" % labels, "values": " ".join(values)}

        def alert(replica):
            return {
                "exp_labels": {"tenant": "t", "cluster": "eu", "replica": replica, "severity": "warning"},
                "exp_annotations": {
                    "summary": "The HA replica %s of the tenant t has stopped sending" % replica,
                    "runbook": "docs/reference/alerts.md#tidemarkhareplicastopped",
                },
            }

        tests = [
            {
                "name": name,
                "input_series": [counter(*sender) for sender in senders.items()],
                "alert_rule_test": [
                    {"eval_time": "%dm" % minute, "alertname": STOPPED, "exp_alerts": list(map(alert, replicas))}
                    for minute, replicas in named.items()
                ],
            }
            for name, (senders, named) in cases.items()
        ]
        (path := self.folder / "test.yml").write_text(json.dumps({"rule_files": [str(SHIPPED)], "tests": tests}))
        tested = subprocess.run([PROGRAM, "test-rules", path], capture_output=True, text=True)
        self.assertEqual(tested.returncode, 0, tested.stdout + tested.stderr)

    def test_a_replica_counts_as_sending_although_all_its_samples_are_duplicates(self):
        with Tidemark(config=OFTEN + "ha: {replica_label: replica}") as tide:

            def both_count():
                samples = [(int(time.time() * 1000), 1.0)]
                for replica in "ab":
                    self.assertEqual(tide.write(v1_series({"__name__": "x", "replica": replica}, samples)).status, 204)
                return tide.query("tidemark:ha_replicas_sending:count == 2", time.time(), tenant=OWN_TENANT)

            wait_until(both_count)

    def test_in_a_cluster_the_rulers_that_have_them_evaluate_them(self):
        config = self.config(self.rule_file("Always", "vector(1)"))
        with Cluster(ingesters=1, distributors=1, queriers=1, shards=1, replication=1, more=config) as cluster:
            for name in ("r1", "r2", "r3"):
                cluster.add(name, "ruler").args += ["--set", "self_scrape.evaluation_interval=0s"]
                cluster.nodes[name].start()
            cluster.add("r4", "ruler").start().wait_for_log("rulers=4")
            self.assertEqual(cluster.distributors[0].write(b"malformed").status, 400)
            self.assertEqual(self.labels(REJECTED)["tidemark_tenant"], OWN_TENANT)
            wait_until(lambda: {rule["health"] for rule in rules(cluster.queriers[0])} == {"ok"})

    def test_a_cluster_needs_no_ruler_because_of_them(self):
        with Cluster(ingesters=1, distributors=0, queriers=1, shards=1, replication=1) as cluster:
            self.assertTrue(rules(cluster.queriers[0]))
            self.assertNotIn("no_ruler", cluster.alarms())


if __name__ == "__main__":
    unittest.main()
