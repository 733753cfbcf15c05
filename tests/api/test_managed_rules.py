"""Clients manage groups of rules over HTTP, as Grafana and mimirtool do. Each tenant has its own, which read and write
its data and survive a restart."""
import concurrent.futures
import itertools
import json
import time
import unittest

from tidemark import Tidemark, histogram, v1_series
from waiting import answered, wait_until

GROUP = """name: %s
interval: 1s
rules:
- {record: one, expr: "vector(%d)"}
"""
API = "/prometheus/config/v1/rules"


class Client(unittest.TestCase):
    def call(self, method, path="", body=None, tenant="a", prefix=API):
        return self.tide.request(method, prefix + path, body=body, headers={"X-Scope-OrgID": tenant})

    def refused(self, body, why):
        reply = self.call("POST", "/x", body)
        self.assertEqual((reply.status, why in reply.body), (400, True), reply)

    def names(self, tenant):
        groups = self.tide.get("/api/v1/rules", tenant=tenant).json()["data"]["groups"]
        return [(g["file"], g["name"]) for g in groups]

    def rules(self, **params):
        """Returns the rules of tenant a by name."""
        groups = answered(lambda: self.tide.get("/api/v1/rules", tenant="a", **params)).json()["data"]["groups"]
        return {rule["name"]: rule for group in groups for rule in group["rules"]}

    def evaluate(self, rules):
        """Adds a group, and returns its rules after an evaluation."""
        group = {"name": "g", "interval": "1s", "rules": rules + [{"record": "last", "expr": "vector(1)"}]}
        self.assertEqual(self.call("POST", "/x", json.dumps(group)).status, 202)
        self.until(lambda: self.rules(exclude_alerts="true").get("last", {}).get("health") == "ok")
        return self.rules()

    def until(self, what):
        wait_until(what, self.tide.log_tail)


class ManagedRules(Client):
    def setUp(self):
        self.tide = Tidemark(config="storage: {memory_limit: 8GiB}").start()  # The limits of a tenant follow from this.
        self.addCleanup(self.tide.close)

    def test_a_list_without_alerts_has_the_state_and_the_health_of_each_rule(self):
        two = 'label_replace(vector(1), "n", "1", "", "") or label_replace(vector(2), "n", "2", "", "")'
        self.evaluate(
            [
                {"alert": "Firing", "expr": two},
                {"alert": "Pending", "expr": two, "for": "1h"},
                {"alert": "Quiet", "expr": "vector(0) > 1"},
                {"alert": "Failing", "expr": two, "labels": {"n": "equal"}},
            ]
        )
        expected = [("firing", "ok"), ("pending", "ok"), ("inactive", "ok"), ("inactive", "err")]
        for params in {}, {"exclude_alerts": "true"}:
            rules = list(self.rules(type="alert", **params).values())
            self.assertEqual([(rule["state"], rule["health"]) for rule in rules], expected)
            self.assertEqual([len(rule["alerts"]) for rule in rules], [0] * 4 if params else [2, 2, 0, 0])
        self.assertEqual(len(self.rules(rule_name="Pending")["Pending"]["alerts"]), 2)

    def test_keys_of_other_programs_are_applied_or_named(self):
        group = {"name": "g", "interval": "1s", "rules": [{"record": "one", "expr": "vector(1)"}]}
        self.refused(json.dumps(dict(group, params={"extra_label": ["a=b"]})), b"params is not supported")
        reply = self.call("POST", "/x", json.dumps(dict(group, concurrency=2, eval_offset="250ms")))
        self.assertEqual((reply.status, reply.json()["warnings"]), (202, ["these keys have no effect: concurrency"]))
        self.until(lambda: self.tide.query("one", time.time(), tenant="a"))
        self.assertEqual(self.tide.query("timestamp(one) % 1", time.time(), tenant="a")[0]["value"][1], "0.25")

    def test_a_result_that_cannot_be_stored_costs_only_its_rule(self):
        now_ms = int(time.time() * 1000)
        for i in range(2):
            wide = histogram(now_ms, 6000, 1.0, schema=8, positive=[(i * 6000, [1] * 6000)])
            body = v1_series({"__name__": "wide", "i": str(i)}, [], histograms=[wide])
            self.assertEqual(self.tide.write(body, tenant="a").status, 204)
        expressions = {"before": "vector(1)", "too_wide": "sum(wide)", "nameless": 'absent(none{""="x"})'}
        rules = [{"record": name, "expr": expr} for name, expr in expressions.items()]
        self.assertEqual(
            self.call("POST", "/x", json.dumps({"name": "g", "interval": "1s", "rules": rules})).status, 202
        )
        self.until(lambda: "10000 buckets" in self.rules().get("too_wide", {}).get("lastError", ""))
        self.until(lambda: len(self.tide.query('{__name__=~"before|nameless"}', time.time(), tenant="a")) == 2)

    def test_only_one_of_simultaneous_uploads_creates_a_group(self):
        def upload(name, value):
            return self.call("POST", "/x?replace=false", GROUP % (name, value)).status

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            for name in map("g{}".format, range(20)):
                statuses = list(pool.map(upload, itertools.repeat(name), range(8)))
                self.assertEqual(sorted(statuses), [202] + [409] * 7)
                self.assertIn(b"vector(%d)" % statuses.index(202), self.call("GET", "/x/" + name).body)

    def test_no_group_is_lost_unasked(self):
        group = "{name: %s, rules: [{record: one, expr: vector(1)}]}\n"
        self.assertNotIn("warnings", self.call("POST", "/x", "---\n" + group % "g" + "---\n").json())
        reply = self.call("POST", "/x", group % "g" + "---\n" + group % "h")
        self.assertIn("all after the first YAML document", reply.json()["warnings"][0])
        self.assertEqual(self.call("POST", "/x?replace=false", group % "g").status, 409)
        self.assertEqual(self.call("POST", "/x?replace=false", group % "h").status, 202)
        self.assertEqual(self.call("POST", "/x?replace=no", group % "h").status, 400)
        self.assertEqual(self.call("DELETE", "//x").status, 400)

    def test_groups_belong_to_a_tenant_and_stay(self):
        self.assertEqual(
            self.tide.get("/api/v1/status/buildinfo").json()["data"]["features"]["ruler_config_api"], "true"
        )
        self.assertEqual((self.call("GET").status, self.call("GET").body), (200, b"{}\n"))
        for tenant, value in (("a", 1), ("b", 2)):
            reply = self.call("POST", "/team%2Fx?subtype=mimir", GROUP % ("g/1", value), tenant)
            self.assertEqual((reply.status, reply.json()), (202, {"status": "success"}))
        for tenant, value in (("a", "1"), ("b", "2")):
            self.until(lambda: self.tide.query("one", time.time(), tenant=tenant))
            self.assertEqual(self.tide.query("one", time.time(), tenant=tenant)[0]["value"][1], value)
            self.assertEqual(self.names(tenant), [("team/x", "g/1")])
        self.assertEqual(self.names("anonymous"), [])
        group = self.call("GET", "/team%2Fx/g%2F1")
        self.assertEqual(
            (group.status, group.headers["Content-Type"], group.body.decode()),
            (200, "application/yaml", GROUP % ("g/1", 1)),
        )
        listed = self.call("GET", prefix="/rules").body.decode()
        self.assertEqual(listed, '"team/x":\n- ' + (GROUP % ("g/1", 1)).strip().replace("\n", "\n  ") + "\n")
        self.assertEqual(self.call("DELETE", "/team%2Fx/g%2F1").status, 202)
        self.until(lambda: not self.names("a"))
        # Its series end at once, not after the lookback.
        self.until(lambda: not self.tide.query("one", time.time(), tenant="a"))
        self.tide.kill()
        self.tide.start()
        self.until(lambda: self.names("b") == [("team/x", "g/1")])
        self.assertEqual(self.call("DELETE", "/team%2Fx", tenant="b").status, 202)
        self.assertEqual(self.call("GET", tenant="b").body, b"{}\n")

    def test_alerts_survive_renames(self):
        def post(namespace, name, *alerts, tenant="a"):
            rules = [{"alert": alert, "expr": "vector(1)", "for": "1h"} for alert in alerts]
            self.assertEqual(
                self.call(
                    "POST", "/" + namespace, json.dumps({"name": name, "interval": "1s", "rules": rules}), tenant
                ).status,
                202,
            )

        def began(*names, tenant="a"):
            """Returns when each alert began, once these are all groups and have alerts."""

            def alerts():
                groups = self.tide.get("/api/v1/rules", tenant=tenant).json()["data"]["groups"]
                rules = [rule for group in groups for rule in group["rules"]]
                return (
                    tuple(g["file"] + "/" + g["name"] for g in groups) == names
                    and all(rule["alerts"] for rule in rules)
                    and {(rule["name"], rule["alerts"][0]["activeAt"]) for rule in rules}
                )

            return wait_until(alerts, self.tide.log_tail)

        post("x", "g", "A", "B")
        first = began("x/g")
        post("y", "h", "A", "B")  # Grafana adds the new group first.
        self.assertEqual(began("x/g", "y/h"), first)
        for namespace in "xy":  # Terraform deletes the old one first.
            self.assertEqual(self.call("DELETE", "/" + namespace).status, 202)
        self.until(lambda: not self.names("a"))
        post("z", "g", "A", "B", tenant="b")
        self.assertFalse(began("z/g", tenant="b") & first)
        post("z", "g", "A", "B")
        self.assertEqual(began("z/g"), first)
        post("z", "g", "A", "C")
        self.until(lambda: "C" in self.rules())
        moved = began("z/g")
        post("z", "g", "A")  # One rule moves.
        self.until(lambda: "C" not in self.rules())
        post("z", "h", "C")
        self.assertEqual(began("z/g", "z/h"), moved)

    def test_an_alert_that_has_ended_does_not_come_back_with_a_second_move(self):
        def write(value):
            sample = v1_series({"__name__": "x"}, [(int(time.time() * 1000), value)])
            self.assertEqual(self.tide.write(sample, tenant="a").status, 204)

        def move(old, new):
            self.call("DELETE", "/" + old)
            self.until(lambda: not self.names("a"))
            group = {"name": "g", "interval": "1s", "rules": [{"alert": "A", "expr": "x > 0", "for": "1h"}]}
            self.assertEqual(self.call("POST", "/" + new, json.dumps(group)).status, 202)

        def began():
            return [alert["activeAt"] for alert in self.rules().get("A", {}).get("alerts", [])]

        write(1.0)
        move("none", "x")
        first = wait_until(began)
        move("x", "y")
        self.assertEqual(wait_until(began), first)
        write(0.0)
        self.until(lambda: not began())
        self.call("DELETE", "/y")
        self.until(lambda: not self.names("a"))
        write(1.0)
        move("none", "z")
        self.assertNotEqual(wait_until(began), first)

    def test_an_edited_group_shows_each_alert_under_its_rule(self):
        """Until its next evaluation, the stored state has the old rules."""
        self.evaluate([{"alert": name, "expr": "vector(1)"} for name in "AB"])
        rules = [{"alert": name, "expr": "vector(1)"} for name in "CA"] + [{"record": "last", "expr": "vector(1)"}]
        self.assertEqual(
            self.call("POST", "/x", json.dumps({"name": "g", "interval": "5y", "rules": rules})).status, 202
        )
        self.until(lambda: "C" in self.rules())
        self.assertEqual(
            [[a["labels"]["alertname"] for a in self.rules()[name]["alerts"]] for name in "CA"], [[], ["A"]]
        )

    def test_changes_by_one_tenant_do_not_stop_rules_of_another(self):
        # Takes about a second.
        slow = "- {record: slow, expr: 'sum(count_over_time((vector(time()) * 2 + vector(1))[1h:1ms]))'}\n"
        self.assertEqual(
            self.call(
                "POST",
                "/x",
                "name: slow\ninterval: 5s\nrules:\n" + 3 * slow + "- {record: done, expr: 'vector(1)'}",
                "b",
            ).status,
            202,
        )
        changes = itertools.count()
        self.until(
            lambda: self.call("POST", "/x", GROUP % ("g", next(changes))).status == 202
            and self.tide.query("done", time.time(), tenant="b")
        )

    def test_texts_that_multiply(self):
        """Rules whose texts or labels would take more than the machine has fail, and the process goes on."""
        twice = (
            "label_replace(" * 40
            + 'label_replace(vector(1), "a", "%s", "", "")' % ("x" * 9000)
            + ', "a", "$1$1", "a", "(.*)")' * 40
        )
        rules = [
            ("deep", "vector(1)", "{{ $a := args 1 }}{{ range 100000 }}{{ $a = args $a }}{{ end }}{{ $a }}"),
            ("bytes", 'label_replace(vector(1), "a", "\\xff", "", "")', "x"),
            ("kept", "vector(1)", "x"),
        ]
        made = self.evaluate(
            [{"alert": name, "expr": expr, "annotations": {"x": text}} for name, expr, text in rules]
            + [
                {"record": "twice", "expr": twice},
                {"record": "long", "expr": 'label_replace(vector(1), "a", "%s", "", "")' % ("x" * 66000)},
            ]
        )
        self.assertIn("nested deeper", made["deep"]["alerts"][0]["annotations"]["x"])
        self.assertEqual([len(made[name]["alerts"]) for name in ("bytes", "kept")], [1, 1])
        self.assertIn("would take more than 16 MiB", made["twice"]["lastError"])
        self.assertIn("longer than 65535 bytes", made["long"]["lastError"])
        self.until(lambda: self.tide.query("ALERTS", time.time(), tenant="a"))
        shown = {s["metric"]["alertname"] for s in self.tide.query("ALERTS", time.time(), tenant="a")}
        self.assertEqual(shown, {"deep", "kept"})

    def test_long_texts_of_many_alerts(self):
        """What the alerts of a rule say is limited in total, and all of them are sent."""
        at = int(time.time() * 1000)
        body = b"".join(
            v1_series({"__name__": "down", "i": str(i)}, [(at - 60000, 1), (at + 180000, 1)]) for i in range(80)
        )
        self.assertEqual(self.tide.write(body, tenant="a").status, 204)
        text = '{{ $a := printf "%%10000d" 1 }}{{ print %s }}' % ("$a " * 100)
        made = self.evaluate(
            [
                {"alert": "notes", "expr": "down", "annotations": {"x": text}},
                {"alert": "labels", "expr": "down", "labels": {"x": text}},
            ]
        )
        lengths = [len(alert["annotations"]["x"]) for alert in made["notes"]["alerts"]]
        self.assertEqual((len(lengths), lengths.count(1000000)), (80, 13))
        self.assertIn("take more than 64 MiB", made["labels"]["lastError"])

    def test_sync_like_mimirtool(self):
        """It asks for all groups first, and then changes 32 at a time."""
        self.assertEqual(self.call("GET", "/team%20a/g0").status, 404)  # `load` creates the group then.
        paths = ["/team%%20%s/g%d" % ("ab"[n % 2], n) for n in range(64)]
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            made = pool.map(
                lambda path: self.call("POST", path.rsplit("/", 1)[0], GROUP % (path.rsplit("/", 1)[1], 1)).status,
                paths,
            )
            self.assertEqual(set(made), {202})
            self.assertEqual(self.call("GET").body.count(b"- name: g"), 64)
            self.assertEqual(self.call("GET", "/team%20b").body.count(b"- name: g"), 32)
            self.assertEqual(set(pool.map(lambda path: self.call("DELETE", path).status, paths)), {202})
        self.assertEqual(self.call("GET").body, b"{}\n")

    def test_load_like_mimirtool(self):
        """It sends a group with its own indentation, and later compares the answer with the file."""
        body = "name: g\nrules:\n    - record: a:b\n      expr: |\n        avg(\n          up\n        )\n"
        for status in (404, 200):
            group = self.call("GET", "/team%20a%2Fb/g")
            self.assertEqual(group.status, status)
            self.assertEqual(self.call("POST", "/team%20a%2Fb", body).status, 202)
        self.assertEqual(group.body, b"name: g\nrules:\n- record: a:b\n  expr: |\n    avg(\n      up\n    )\n")
        self.assertEqual(
            self.call("POST", "/x", "name: g\nrules:\n- &a {record: a, expr: b}\n- {<<: *a, record: c}").status, 202
        )
        self.assertEqual(
            self.call("GET", "/x/g").body, b"name: g\nrules:\n- {record: a, expr: b}\n- {record: c, expr: b}\n"
        )

    def test_legacy_routes_of_mimirtool(self):
        """They are below a call of Prometheus, which still lists all rules."""
        legacy = "/prometheus/api/v1/rules"
        self.assertEqual(self.call("GET", "/x/g", prefix=legacy).status, 404)
        self.assertEqual(self.call("POST", "/x", GROUP % ("g", 1), prefix=legacy).status, 202)
        self.assertEqual(self.call("GET", "/x/g", prefix=legacy).body, self.call("GET", "/x/g").body)
        self.until(lambda: self.names("a") == [("x", "g")])
        self.assertEqual(self.call("DELETE", "/x/g", prefix=legacy).status, 202)
        self.assertEqual(self.call("GET").body, b"{}\n")

    def test_unsupported_calls_of_mimirtool_say_so(self):
        """It would hide the text of a 404, and repeat the request after a 5xx."""
        for method, path, why in (
            ("POST", "/api/v1/alerts", b"no Alertmanager"),
            ("DELETE", "/api/v1/alerts", b"no Alertmanager"),
            ("POST", "/api/v1/upload/block/01F8/start", b"tidemark import"),
            ("POST", "/api/v1/backfill/start", b"tidemark import"),
        ):
            reply = self.call(method, "", b"{}", prefix=path)
            self.assertEqual((reply.status, why in reply.body), (400, True), reply)

    def test_filters_of_grafana(self):
        """It names them as for Mimir, or as for Prometheus, or both."""
        for namespace, group in (("x/y", "g"), ("x/y", "h"), ("z", "g")):
            self.assertEqual(self.call("POST", "/" + namespace.replace("/", "%2F"), GROUP % (group, 1)).status, 202)
        self.until(lambda: len(self.names("a")) == 3)
        for filters, names in (
            ({"rule_group": "g"}, [("x/y", "g"), ("z", "g")]),
            ({"rule_name": "two"}, []),
            ({"file": "x/y", "file[]": "x/y", "rule_group": "h", "rule_group[]": "h"}, [("x/y", "h")]),
        ):
            groups = self.tide.get("/api/v1/rules", tenant="a", **filters).json()["data"]["groups"]
            self.assertEqual([(g["file"], g["name"]) for g in groups], names, filters)

    def test_errors_say_what_is_wrong_and_where(self):
        for method, path, why in (
            ("GET", "/test/test", b"group does not exist"),
            ("DELETE", "/x/y", b"group does not exist"),
            ("DELETE", "/x", b"group namespace does not exist"),
        ):
            reply = self.call(method, path)
            self.assertEqual((reply.status, reply.body.strip()), (404, why))
        # A script without the name of the group deletes no namespace.
        self.assertEqual(self.call("DELETE", "/x/").status, 400)
        self.refused(
            GROUP % ("g", 1) + "- {alert: Down, expr: up ==}",
            b'5:3: group "g", rule 2, "Down": could not parse expression',
        )
        self.refused("groups: []", b'1:1: unknown key "groups"')
        self.refused("name: g\ninterval: 10ms\nrules: []", b"shortest interval is 1s")
        self.refused("", b"expected a rule group")
        self.assertEqual(self.call("POST", "/x", GROUP % ("g", 1), tenant="_tidemark").status, 403)
        # Such texts would take minutes.
        self.refused("[" * 1000000, b"nested too deeply")
        self.refused(
            "name: g\nrules: [&a0 [x], %s]" % ", ".join("&a%d [*a%d, *a%d]" % (n + 1, n, n) for n in range(25)),
            b"aliases written out",
        )
        self.refused("%TAG !a! b\n" * 50000, b"directives")
        self.refused("name: g\nrules: [{record: a, expr: '%s'}]" % ("1" * (1 << 20)), b"more than 1048576 bytes")


class Limits(Client):
    """Tenant a takes what it can get, and tenant b goes on."""

    def start(self, config):
        self.tide = Tidemark(config=config).start()
        self.addCleanup(self.tide.close)

    def post(self, name, rules, tenant="a", interval="1s"):
        return self.call("POST", "/x", json.dumps({"name": name, "interval": interval, "rules": rules}), tenant)

    def last_beat(self):
        result = self.tide.query("beat", time.time(), tenant="b")
        return float(result[0]["value"][1]) if result else 0

    def test_memory_of_alerts_and_results(self):
        self.start("storage: {memory_limit: 320MiB}")
        megabyte = {"x": '{{ printf "%999999d" 1 }}'}
        made = self.evaluate(
            [{"alert": "A%d" % n, "expr": "vector(1)", "annotations": megabyte} for n in range(12)]
            + [{"alert": "labels", "expr": "vector(1)", "labels": {name: megabyte["x"] for name in "abcd"}}]
        )
        self.assertEqual(
            [len(made["A%d" % n]["alerts"][0]["annotations"]["x"]) > 100 for n in range(12)], [True] * 10 + [False] * 2
        )
        self.assertIn("tenant's rules take more than 20 MiB", made["labels"]["lastError"])
        self.assertEqual(
            self.post("g", [{"alert": "B", "expr": "vector(1)", "annotations": megabyte}], "b").status, 202
        )
        alerts = lambda: self.tide.get("/api/v1/alerts", tenant="b").json()["data"]["alerts"]
        self.until(alerts)
        self.assertEqual(len(alerts()[0]["annotations"]["x"]), 999999)
        # The memory is free again when the rules are gone.
        self.assertEqual(self.call("DELETE", "/x/g", tenant="b").status, 202)
        self.assertEqual(self.post("g", [{"alert": "after", "expr": "vector(1)", "annotations": megabyte}]).status, 202)
        self.until(
            lambda: [len(a["annotations"]["x"]) for a in self.rules().get("after", {}).get("alerts", [])] == [999999]
        )

    def test_memory_of_rules(self):
        self.start("")
        large = [{"alert": "A", "expr": "none", "annotations": {"x": "{{print%s}}" % (" 1" * 60000)}}]
        replies = [self.post("g%d" % n, large, interval="1h") for n in range(10)]
        self.assertEqual((replies[0].status, replies[-1].status), (202, 400))
        self.assertIn(b"a tenant's rules may use 96 MiB", replies[-1].body)
        self.assertEqual(self.post("g0", large, interval="1h").status, 202)  # In place of itself.
        self.assertEqual(self.post("g0", large, "b", "1h").status, 202)

    # Takes about a minute. No two of its queries are the same, or the results cache would answer them.
    SLOW = '{{ range 3000 }}{{ $x := printf "count_over_time(vector(%d + %v)[1d:100ms]) < 0" . now | query }}{{ end }}'

    def test_threads(self):
        self.start("query: {threads: 1, timeout: 10m}")
        self.assertEqual(self.post("g", [{"record": "beat", "expr": "time()"}], "b").status, 202)
        for name in "ghi":
            self.assertEqual(
                self.post(name, [{"alert": name, "expr": "go", "annotations": {"x": self.SLOW}}]).status, 202
            )
        self.until(lambda: [rule["health"] for rule in self.rules().values()] == ["ok"] * 3)
        self.assertEqual(
            self.tide.write(v1_series({"__name__": "go"}, [(int(time.time() * 1000), 1)]), tenant="a").status, 204
        )
        began = time.time()
        self.until(lambda: self.last_beat() > began + 2)
        self.assertEqual(self.call("DELETE", "/x").status, 202)
        self.until(lambda: not self.names("a"))

    def test_time_of_templates_and_groups(self):
        self.start("query: {timeout: 300ms}")
        self.assertEqual(
            self.post(
                "g", [{"alert": "A%d" % n, "expr": "vector(1)", "annotations": {"x": self.SLOW}} for n in range(3)]
            ).status,
            202,
        )
        self.until(
            lambda: any(
                "<error expanding" in alert["annotations"]["x"]
                for alert in self.rules().get("A0", {}).get("alerts", [])
            )
        )
        self.until(lambda: self.rules()["A2"].get("lastError") == "the evaluation of the rule group timed out")


if __name__ == "__main__":
    unittest.main()
