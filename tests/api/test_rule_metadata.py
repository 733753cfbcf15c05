"""The key `metadata` of recording rules."""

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
