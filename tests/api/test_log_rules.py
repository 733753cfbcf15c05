"""Rules on logs, from files and by Loki's API: their alerts show lines, their results are metrics, and lines that are
late count, too."""
import json
import pathlib
import subprocess
import tempfile
import time
import unittest

import logs
from alertmanager import Alertmanager
from clocks import PASSED_TIME, Clock
from tidemark import PROGRAM, Tidemark, v1_series
from waiting import wait_until

LOKI, MIMIR = "/loki/api/v1/rules", "/prometheus/config/v1/rules"
CONFIG = 'ruler: {rule_files: ["%s/*.yml"], logql_rule_files: ["%s/logs*.yml"], alertmanagers: ["%s"], %s}\nquery: {timeout: 1h}\n'
ERRORS = 'sum(count_over_time({app=~".+"}|= `error`[1h]))by(app)'


def group(*rules):
    return {"name": "g", "rules": list(rules)}


class LogRules(unittest.TestCase):
    def start(self, settings, promql=(), logql=(), **options):
        self.manager = Alertmanager()
        self.addCleanup(self.manager.close)
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "metrics.yml").write_text(json.dumps({"groups": promql}))
        (self.folder / "logs.yml").write_text(json.dumps({"namespace": "for-lokitool", "groups": logql}))
        self.tide = self.enterContext(
            Tidemark(config=CONFIG % (self.folder, self.folder, self.manager.url, settings), **options)
        )

    def push(self, app, *entries):
        """Each entry is (seconds since 1970, line)."""
        self.assertEqual(
            logs.push(self.tide, [({"app": app}, [(int(at * logs.S), line) for at, line in entries])]).status, 204
        )

    def until(self, what):
        return wait_until(what, self.tide.log_tail)

    def run_command(self, command, tide, *words):
        done = subprocess.run(
            [PROGRAM, command, "--url", "http://127.0.0.1:%d" % tide.port, *map(str, words)],
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
        )
        self.assertEqual(done.returncode, 0, done)

    @staticmethod
    def queries(tide):
        return [
            rule["query"]
            for one in tide.get("/prometheus/api/v1/rules").json()["data"]["groups"]
            for rule in one["rules"]
        ]

    def test_files(self):
        self.start(
            "evaluation_interval: 250ms, max_ingestion_wait: 0s",
            promql=[group({"record": "ratio", "expr": "logql(%s) / requests" % json.dumps(ERRORS)})],
            logql=[
                group(
                    {"record": "errors", "expr": ERRORS},
                    {"alert": "Errors", "expr": ERRORS + " > 2", "annotations": {"lines": "{{ logs 2 }}"}},
                )
            ],
        )
        now = time.time()
        self.push("b", (now - 1, "error of another app"))
        self.push("a", (now - 5, "error 1"), (now - 4, "error 2"), (now - 3, "error 3"), (now - 2, "fine"))
        self.assertEqual(
            self.tide.write(v1_series({"__name__": "requests", "app": "a"}, [(int(now * 1000), 12.0)])).status, 204
        )
        alert = self.until(lambda: self.manager.told("Errors"))[0]
        self.assertEqual(
            (alert["labels"], alert["annotations"]),
            ({"alertname": "Errors", "app": "a"}, {"lines": "error 2\nerror 3"}),
        )
        values = lambda name: {s["metric"]["app"]: s["value"][1] for s in self.tide.query(name, time.time())}
        self.until(lambda: values("errors") == {"a": "3", "b": "1"} and values("ratio") == {"a": "0.25"})
        self.assertEqual(self.queries(self.tide)[:2], [ERRORS, ERRORS + " > 2"])
        self.assertEqual(
            [a["labels"]["app"] for a in self.tide.get("/prometheus/api/v1/alerts").json()["data"]["alerts"]], ["a"]
        )

        (self.folder / "logs.yml").write_text(json.dumps({"groups": [group({"record": "errors", "expr": "up"})]}))
        reply = self.tide.request("POST", "/-/reload")
        self.assertEqual(
            (reply.status, b'logs.yml: 1:37: group "g", rule 1, "errors": could not parse' in reply.body),
            (500, True),
            reply,
        )
        (self.folder / "logs.yml").write_text("")
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(len(self.queries(self.tide)), 1)

    def test_each_api_has_its_own_groups(self):
        """Both have the same names, and an expression that is valid in both languages."""
        self.start("evaluation_interval: 1s, max_ingestion_wait: 0s")
        expr = 'sum(count_over_time({app="a"}[1h]))'
        self.push("a", (time.time() - 5, "one"), (time.time() - 4, "two"))
        self.assertEqual(
            self.tide.write(v1_series({"__name__": "x", "app": "a"}, [(int(time.time() * 1000), 1.0)])).status, 204
        )
        reply = self.tide.get("/api/prom/rules/test/test")  # So Grafana finds out that rules can be edited.
        self.assertEqual((reply.status, reply.body), (404, b"group does not exist\n"))
        for api, name in (("/api/prom/rules", "Lines"), (MIMIR, "Samples")):
            body = json.dumps(group({"alert": name, "expr": expr, "annotations": {"value": "{{ $value }}"}}))
            self.assertEqual(self.tide.request("POST", api + "/team%2Fa", body).status, 202)
        for name, value in (("Lines", "2"), ("Samples", "1")):
            self.assertEqual(self.until(lambda: self.manager.told(name))[0]["annotations"], {"value": value})
        reply = self.tide.request("POST", LOKI + "/x", json.dumps(group({"alert": "A", "expr": '{app="a"}'})))
        self.assertEqual((reply.status, b"a rule needs a metric query" in reply.body), (400, True), reply)

        def began(tide):
            return {
                a["labels"]["alertname"]: a["activeAt"] for a in tide.get("/api/v1/alerts").json()["data"]["alerts"]
            }

        def listed(tide):
            return [
                [name for name in ("Lines", "Samples") if name.encode() in tide.get(api).body] for api in (LOKI, MIMIR)
            ]

        alerts = began(self.tide)
        self.assertEqual((len(alerts), listed(self.tide)), (2, [["Lines"], ["Samples"]]))
        self.run_command("backup", self.tide, "--to", self.folder / "backup")
        with Tidemark() as other:
            self.run_command("restore", other, "--from", self.folder / "backup")
            self.assertEqual(listed(other), [["Lines"], ["Samples"]])
            wait_until(lambda: began(other) == alerts, other.log_tail)
            self.assertEqual(other.request("DELETE", LOKI + "/team%2Fa/g").status, 202)
            self.assertEqual(listed(other), [[], ["Samples"]])
        self.assertEqual([self.tide.request("DELETE", MIMIR + "/team%2Fa").status for _ in range(2)], [202, 404])
        self.assertEqual(listed(self.tide), [["Lines"], []])

    def test_alerts_wait_for_senders_after_a_restart(self):
        """The sender of `a` comes back late. `b` has crashed during the outage, and its last line arrives."""
        clock = Clock()
        self.addCleanup(clock.close)
        self.start(
            "evaluation_interval: 5s, max_ingestion_wait: 0s",
            env=clock.env,
            logql=[
                group(
                    {"alert": "Missing", "expr": 'absent_over_time({app="a"}[30s])', "for": "1m"},
                    {"alert": "Errors", "expr": 'count_over_time({app="a"} |= "error" [30s]) > 0'},
                    {"alert": "Panic", "expr": 'count_over_time({app="b"} |= "panic" [2m]) > 0'},
                    {"record": "at", "expr": "vector(1)"},
                )
            ],
        )

        def alerts():
            return {
                a["labels"]["alertname"]: a["activeAt"]
                for a in self.tide.get("/api/v1/alerts").json()["data"]["alerts"]
            }

        now = int(time.time())
        self.push("a", *((at, "error") for at in range(now - 60, now + 300)))
        self.push("b", (now + 250, "started"), (now + 330, "panic"))
        self.until(lambda: list(alerts()) == ["Errors"])
        errors = alerts()["Errors"]
        self.tide.stop()
        clock.move(400)
        self.tide.start()
        back = int(time.time()) + 400
        self.until(lambda: self.tide.query("last_over_time(at[10s])", back))
        self.assertEqual((alerts().get("Errors"), "Missing" in alerts()), (errors, False))
        self.until(lambda: self.manager.told("Panic"))
        self.push("a", *((at, "fine") for at in range(back, back + 300)))
        clock.move(410)
        self.until(lambda: "Errors" not in alerts())
        # Not because the grace period is over.
        self.assertFalse(self.tide.query("last_over_time(at[1h])", back + 3600 + 290))
        self.assertEqual(self.manager.told("Missing"), [])

    def test_late_lines_and_the_past(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        self.start(
            "evaluation_interval: 1m",
            logql=[group({"record": "errors", "expr": ERRORS})],
            promql=[group({"record": "twice", "expr": "2 * errors"})],
            env=clock.env,
        )

        def stored(name):
            return {
                at: value
                for series in self.tide.query(name + "[1d]", time.time() + 3600)
                for at, value in series["values"]
            }

        now = int(time.time())
        self.push("a", (now - 1200, "error in time"))
        self.until(lambda: stored("twice") or clock.move(min(clock.seconds + 10, 150)))
        self.assertEqual(set(stored("errors").values()), {"1"})
        first = min(stored("errors"))
        self.push("a", (now - 600, "error that is late"))
        clock.move(900)
        self.until(lambda: max(stored("errors")) > now + 800 and "4" in stored("twice").values())
        self.until(lambda: stored("errors")[first] == "2")

        self.run_command("backfill-rules", self.tide, "--from", now - 900, "--to", now - 300, "--rule", "errors")
        self.assertEqual([value for at, value in stored("errors").items() if at < now - 300], ["1"] * 5 + ["2"] * 5)


if __name__ == "__main__":
    unittest.main()
