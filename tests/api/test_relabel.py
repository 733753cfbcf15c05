"""write_relabel_configs applies to all versions of remote_write and can be changed while Tidemark runs. `check-config
--relabel` shows the result. tests/conformance/test_relabel.py compares the rules themselves with Prometheus."""
import json
import subprocess
import time
import unittest

from tidemark import PROGRAM, V2, Tidemark, v1_series, v2_request

RULES = [
    {"source_labels": ["drop"], "regex": "yes", "action": "drop"},
    {"source_labels": ["__name__"], "regex": "old_(.*)", "target_label": "__name__"},
]
OWN = [{"regex": "pod", "action": "labeldrop"}]


def config(rules, own=()):
    return json.dumps(
        {"write_relabel_configs": rules, "limits": {"tenants": [{"name": "team", "write_relabel_configs": list(own)}]}}
    )


class Relabel(unittest.TestCase):
    def write(self, version, tenant, at_ms):
        """Writes four series in one request, of which the rules drop one."""
        labels = [
            {"__name__": name, "drop": drop, "pod": "a"}
            for name in ("old_%d" % version, "new_%d" % version)
            for drop in ("no", "yes")
        ][:3]
        samples = [(at_ms, 1.0)]
        metadata = (2, "Help.", "")
        body = (
            v2_request([(one, samples, [], metadata) for one in labels])
            if version == 2
            else b"".join(v1_series(one, samples) for one in labels)
        )
        reply = self.tide.write(body, tenant=tenant, **({"content_type": V2} if version == 2 else {}))
        self.assertEqual(reply.status, 204, reply)
        self.assertEqual(reply.headers["X-Prometheus-Remote-Write-Samples-Written"], "3")

    def names(self, tenant):
        return {tuple(sorted(s["metric"].items())) for s in self.tide.query('{drop!=""}', time.time(), tenant=tenant)}

    def test_rules_apply_to_each_version_and_can_change(self):
        with Tidemark(config=config(RULES, OWN)) as self.tide:
            now_ms = int(time.time() * 1000)
            for version in (1, 2):
                for again in range(2):  # The second time the series are known.
                    self.write(version, "team", now_ms - 1000 + again)
                    self.write(version, "other", now_ms - 1000 + again)
            wanted = {("%d" % version, "no") for version in (1, 2)} | {("new_%d" % version, "no") for version in (1, 2)}
            self.assertEqual(self.names("team"), {(("__name__", name), ("drop", drop)) for name, drop in wanted})
            self.assertEqual(
                self.names("other"), {(("__name__", name), ("drop", drop), ("pod", "a")) for name, drop in wanted}
            )
            self.assertEqual(self.tide.metrics()['tide_distributor_samples_total{outcome="dropped"}'], 8)
            self.assertEqual(set(self.tide.get("/api/v1/metadata", tenant="team").json()["data"]), {"2", "new_2"})

            with open(self.tide.config_path, "w", encoding="utf-8") as f:
                f.write(config([]))
            self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
            self.write(1, "team", now_ms)
            self.assertIn((("__name__", "old_1"), ("drop", "yes"), ("pod", "a")), self.names("team"))
            self.assertEqual(self.tide.metrics()["tide_config_keys_pending_restart"], 0)

            with open(self.tide.config_path, "w", encoding="utf-8") as f:
                f.write(config([], [{"regex": "("}]))
            reply = self.tide.request("POST", "/-/reload")
            self.assertIn(b"write_relabel_configs: tenant team, rule 1: 'regex' is invalid: missing )", reply.body)

    def test_the_metadata_of_a_histogram_belongs_to_its_family(self):
        with Tidemark(config=config(RULES)) as tide:
            series = [
                ({"__name__": "old_h" + end}, [(int(time.time() * 1000), 1.0)], [], (3, "Help.", ""))
                for end in ("_sum", "_count")
            ]
            self.assertEqual(tide.write(v2_request(series), content_type=V2, tenant="team").status, 204)
            self.assertEqual(set(tide.get("/api/v1/metadata", tenant="team").json()["data"]), {"h"})

    def test_limits_of_labels_apply_after_the_rules(self):
        rules = [{"regex": "extra.*", "action": "labeldrop"}, RULES[0]]
        extras = [{"extra": "x" * 100000}, {"extra" + "x" * 2000: "v"}, {"extra%d" % i: "v" for i in range(300)}]

        def send(protocol, name, labels):
            if protocol == "1.0":
                return tide.write(v1_series(dict(labels, __name__=name), [(1000, 1.0)]))
            if protocol == "2.0":
                return tide.write(v2_request([(dict(labels, __name__=name), [(1000, 1.0)], [], None)]), content_type=V2)
            if protocol == "text":
                return tide.request(
                    "POST",
                    "/api/v1/import/prometheus",
                    "%s{%s} 1 1000\n" % (name, ",".join('%s="%s"' % pair for pair in labels.items())),
                )
            point = {
                "timeUnixNano": "1000000000",
                "asInt": "1",
                "attributes": [{"key": k, "value": {"stringValue": v}} for k, v in labels.items()],
            }
            body = {
                "resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": name, "gauge": {"dataPoints": [point]}}]}]}]
            }
            return tide.request("POST", "/v1/metrics", json.dumps(body), {"Content-Type": "application/json"})

        with Tidemark(config=config(rules)) as tide:
            for p, protocol in enumerate(("1.0", "2.0", "text", "otlp")):
                with self.subTest(protocol):
                    for i, labels in enumerate(extras + [{"drop": "yes", "kept": "x" * 5000}]):
                        reply = send(protocol, "p%d" % p, dict(labels, i=str(i)))
                        self.assertIn((reply.status, reply.body), ((204, b""), (200, b""), (200, b"{}")))
                    self.assertEqual(sorted(s["metric"]["i"] for s in tide.query("p%d[1h]" % p, 1001)), ["0", "1", "2"])
                    self.assertIn(b"write.max_label_value_length", send(protocol, "refused", {"kept": "x" * 5000}).body)
                    self.assertIn(
                        b"write.max_label_names_per_series",
                        send(protocol, "refused", {"kept%d" % i: "v" for i in range(64)}).body,
                    )
            self.assertEqual(tide.query("refused[1h]", 1001), [])
            long = dict.fromkeys(("extra%d" % i for i in range(2000)), "x" * 1000000)  # One symbol, which makes 2 GB.
            self.assertEqual(send("2.0", "refused", long).status, 413)

    def send(self, version, replica, ms, value, tenant=None, **labels):
        labels = dict({"__name__": "x", "__replica__": replica}, **labels)
        body = (
            v2_request([(labels, [(ms, float(value))], [], None)])
            if version == 2
            else v1_series(labels, [(ms, float(value))])
        )
        reply = self.tide.write(body, tenant=tenant, **({"content_type": V2} if version == 2 else {}))
        self.assertEqual((reply.status, reply.headers["X-Prometheus-Remote-Write-Samples-Written"]), (204, "1"), reply)

    def test_replicas_write_one_series(self):
        settings = {
            "ha": {"replica_label": "__replica__", "cluster_label": "cluster"},
            "limits": {"tenants": [{"name": "apart", "ha": {"replica_label": ""}}]},
        }
        with Tidemark(config=json.dumps(settings)) as self.tide:
            start = int(time.time()) * 1000 - 100000
            for i in range(6):
                for k, replica in enumerate("ab"):  # From the second round on their references are known.
                    self.send(1 + i % 2, replica, start + 10000 * i + 4000 * k, k, cluster="eu")
                    self.send(1, replica, start + 10000 * i + 4000 * k, k)
                    self.send(1, replica, start + 10000 * i + 4000 * k, k, tenant="apart", cluster="eu")

            def found(tenant=None):
                result = self.tide.query("x[5m]", start / 1000 + 100, tenant=tenant)
                return {tuple(sorted(s["metric"].items()))[1:]: [v for _, v in s["values"]] for s in result}

            alone = {(("__replica__", "a"),): ["0"] * 6, (("__replica__", "b"),): ["1"] * 6}
            # In this cluster, `b` is preferred.
            self.assertEqual(found(), {(("cluster", "eu"),): ["1"] * 6, **alone})
            self.assertEqual(found("apart"), {key + (("cluster", "eu"),): values for key, values in alone.items()})
            metrics = self.tide.metrics()
            self.assertEqual(
                metrics['tide_ingester_ha_replica_samples_total{cluster="eu", replica="a", tenant="anonymous"}'], 6
            )
            self.assertEqual(
                metrics['tide_ingester_ha_replica_samples_total{cluster="eu", replica="b", tenant="anonymous"}'], 6
            )
            self.assertEqual(metrics["tide_ingester_ha_deduplicated_samples_total"], 6)

    def test_a_pair_is_deduplicated_without_a_setting(self):
        """A request has series without the label before and after those with it, and later ones find them all known."""
        with Tidemark() as tide:
            start = int(time.time()) * 1000 - 100000
            for i in range(6):
                for k, replica in enumerate("ab"):
                    point = [(start + 10000 * i + 4000 * k, 1.0)]
                    series = [
                        {"__name__": "x", "n": "before-" + replica},
                        {"__name__": "x", "n": "pair", "__replica__": replica},
                        {"__name__": "x", "n": "after-" + replica},
                    ]
                    if i % 3 == 2:
                        reply = tide.write(v2_request([(one, point, [], None) for one in series]), content_type=V2)
                    else:
                        reply = tide.write(b"".join(v1_series(one, point) for one in series))
                    self.assertEqual(reply.status, 204, reply)
            counts = tide.query("count_over_time(x[5m])", start / 1000 + 100)
            self.assertCountEqual(
                [(one["metric"], one["value"][1]) for one in counts],
                [({"n": n}, "6") for n in ("before-a", "before-b", "pair", "after-a", "after-b")],
            )

    def test_check_config_shows_the_result(self):
        with Tidemark(config=config(RULES, OWN)) as tide:
            for tenant, series, wanted in (
                ("a", 'old_x{pod="1"}', 'x{pod="1"}'),
                ("team", 'old_x{pod="1"}', "x"),
                ("a", '{drop="yes"}', "dropped"),
            ):
                done = subprocess.run(
                    [PROGRAM, "check-config", tide.config_path, "--relabel", series, "--tenant", tenant],
                    capture_output=True,
                    text=True,
                    timeout=60,
                    check=True,
                )
                self.assertEqual(done.stdout, wanted + "\n")


if __name__ == "__main__":
    unittest.main()
