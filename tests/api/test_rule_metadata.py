"""The metadata of what rules write, and its texts in uploaded groups."""

import json
import unittest

from tidemark import Tidemark
from waiting import eventually


class RuleMetadata(unittest.TestCase):
    def setUp(self):
        self.tide = self.enterContext(Tidemark())

    def upload(self, **rule):
        group = {"name": "g", "interval": "1s", "rules": [rule | {"expr": "vector(1)"}]}
        return self.tide.request("POST", "/config/v1/rules/n", json.dumps(group))

    def expect(self, metadata):
        self.assertEqual(self.upload(record="job:busy", metadata=metadata).status, 202)
        eventually(
            lambda: self.assertIn(metadata, self.tide.get("/api/v1/metadata").json()["data"].get("job:busy", []))
        )

    def test_it_describes_the_recorded_metric(self):
        self.expect({"help": "Busy time.", "type": "gauge", "unit": "seconds"})
        self.expect({"help": "Another text.", "type": "gauge", "unit": "seconds"})

    def test_json_may_escape_a_character_as_a_surrogate_pair(self):
        self.expect({"help": "\U0001f525\\\U0010ffff \\ud83d\\udd25 \u00e9", "type": "gauge", "unit": "seconds"})
        served = self.tide.get("/config/v1/rules/n/g").body
        self.assertEqual(self.tide.request("POST", "/config/v1/rules/n", served).status, 202)
        self.assertEqual(self.upload(record="r", metadata={"help": "\ud83d"}).status, 400)

    def test_yaml_keeps_what_only_looks_like_a_pair(self):
        group = r"{name: g, rules: [{alert: A, expr: vector(1), annotations: {a: '\ud83d\udd25'}}]}"
        self.assertEqual(self.tide.request("POST", "/config/v1/rules/n", group).status, 202)
        self.assertIn(rb"\ud83d\udd25", self.tide.get("/config/v1/rules/n/g").body)

    def test_alerts_have_no_type_or_unit(self):
        expr = 'label_replace(vector(1), "__type__", "gauge", "", "")'
        rule = {"alert": "A", "expr": expr, "labels": {"__unit__": "bytes", "was": "{{ $labels.__type__ }}"}}
        group = json.dumps({"name": "g", "interval": "1s", "rules": [rule]})
        self.assertEqual(self.tide.request("POST", "/config/v1/rules/n", group).status, 202)
        labels = {"alertname": "A", "was": "gauge"}

        def check():
            alerts = self.tide.get("/api/v1/alerts").json()["data"]["alerts"]
            self.assertEqual([alert["labels"] for alert in alerts], [labels])
            self.assertCountEqual(
                self.tide.get("/api/v1/series", match='{alertname="A"}').json()["data"],
                [labels | {"__name__": "ALERTS", "alertstate": "firing"}, labels | {"__name__": "ALERTS_FOR_STATE"}],
            )

        eventually(check)

    def test_mistakes_are_named(self):
        for rule, says in (
            ({"alert": "A", "metadata": {"help": "h"}}, "invalid field 'metadata' in alerting rule"),
            ({"record": "r", "metadata": {"type": "gage"}}, 'invalid metric type "gage"'),
            ({"record": "r", "metadata": {"hepl": "h"}}, "hepl"),
        ):
            reply = self.upload(**rule)
            self.assertEqual(reply.status, 400)
            self.assertIn(says, reply.body.decode().replace('\\"', '"'))


if __name__ == "__main__":
    unittest.main()
