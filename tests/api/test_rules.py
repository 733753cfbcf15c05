"""Rules are evaluated at every moment, also at those that a killed process has missed, and an Alertmanager hears of
each alert once and of its end."""
import json
import os
import tempfile
import time
import unittest

from alertmanager import Alertmanager
from tidemark import Tidemark, v1_series
from waiting import wait_until

CONFIG = """ruler:
  rule_files: ["%s/*.yml"]
  alertmanagers: ["%s"]
  evaluation_interval: 500ms
  resend_delay: 1s
  external_url: http://monitor.example/base/
  external_labels: {region: eu}
"""
RULES = """groups:
- name: g
  rules:
  - {record: "load:double", expr: "2 * load", labels: {kind: x}}
  - alert: High
    expr: load:double > 2
    for: 1s
    labels: {severity: page}
    annotations: {summary: "{{ $labels.host }} is at {{ $value | humanize }}"}
"""


class Rules(unittest.TestCase):
    def setUp(self):
        self.manager = Alertmanager()
        self.addCleanup(self.manager.close)
        self.folder = tempfile.TemporaryDirectory()
        self.addCleanup(self.folder.cleanup)
        self.rules(RULES)
        self.tide = Tidemark(config=CONFIG % (self.folder.name, self.manager.url)).start()
        self.addCleanup(self.tide.close)

    def rules(self, text):
        with open(os.path.join(self.folder.name, "a.yml"), "w") as f:
            f.write(text)

    def load(self, value, ahead=0):
        at = int((time.time() + ahead) * 1000)
        self.assertEqual(
            self.tide.write(v1_series({"__name__": "load", "host": "a"}, [(at, float(value))])).status, 204
        )

    def until(self, what):
        wait_until(what, lambda: self.tide.log_tail() + json.dumps(self.manager.alerts[-3:]))

    def test_from_a_sample_to_the_end_of_its_alert(self):
        self.load(600)
        self.until(lambda: self.manager.told("High"))
        alert = self.manager.told("High")[0]
        self.assertEqual(
            alert["labels"], {"alertname": "High", "host": "a", "kind": "x", "region": "eu", "severity": "page"}
        )
        self.assertEqual(alert["annotations"], {"summary": "a is at 1.2k"})
        self.assertEqual(
            alert["generatorURL"],
            "http://monitor.example/base/graph?g0.expr=load%3Adouble+%3E+2&g0.tab=1&tenant=anonymous",
        )
        self.tide.kill()  # SIGKILL
        time.sleep(2)
        self.tide.start()
        self.load(1)
        self.until(lambda: not self.tide.get("/api/v1/alerts").json()["data"]["alerts"])
        # A notification of a firing alert looks like this, too, if it is seconds late.
        self.until(lambda: self.manager.ended("High"))
        self.assertEqual({a["startsAt"] for a in self.manager.told("High")}, {alert["startsAt"]})
        now = time.time()
        times = [t for t, _ in self.tide.query("load:double[1m]", now)[0]["values"]]
        self.assertGreater(len(times), 5)
        self.assertEqual({round(b - a, 3) for a, b in zip(times, times[1:])}, {0.5})  # No gap, and no moment twice.
        self.assertEqual(self.tide.query("ALERTS", now), [])

    def test_shows_rules_and_keeps_the_old_ones_if_a_file_is_bad(self):
        self.load(5)
        self.until(lambda: self.tide.get("/api/v1/alerts").json()["data"]["alerts"])
        group = self.tide.get("/api/v1/rules").json()["data"]["groups"][0]
        self.assertEqual(
            [(r["name"], r["type"], r["health"]) for r in group["rules"]],
            [("load:double", "recording", "ok"), ("High", "alerting", "ok")],
        )
        self.assertEqual(
            self.tide.get("/api/v1/rules", type="record").json()["data"]["groups"][0]["rules"][0]["name"], "load:double"
        )
        self.assertEqual(self.tide.get("/api/v1/rules", tenant="other").json()["data"]["groups"], [])
        self.assertEqual(
            self.tide.get("/api/v1/alertmanagers").json()["data"]["activeAlertmanagers"],
            [{"url": self.manager.url + "/api/v2/alerts"}],
        )
        self.rules(RULES.replace("2 * load", "2 * ("))
        reply = self.tide.request("POST", "/-/reload")
        self.assertEqual(reply.status, 500)
        self.assertIn(b'a.yml: 4:5: group "g", rule 1, "load:double": could not parse expression', reply.body)
        self.assertEqual(len(self.tide.get("/api/v1/rules").json()["data"]["groups"]), 1)
        self.rules(RULES.replace("name: g", "name: h"))
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(self.tide.get("/api/v1/rules").json()["data"]["groups"][0]["name"], "h")
        self.until(lambda: self.tide.get("/api/v1/rules").json()["data"]["groups"][0]["rules"][0]["health"] == "ok")
        self.assertTrue(self.tide.query("load:double", time.time()))
        self.rules("groups: []")
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(self.tide.query("load:double", time.time()), [])  # It ends at once, not after the lookback.


if __name__ == "__main__":
    unittest.main()
