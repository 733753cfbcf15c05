"""A query that only counts lines by the labels of their streams opens no chunk. It must count as one that reads them."""

import random
import time
import unittest

import logs
from logs import S
from seed import SEED
from tidemark import Tidemark

START = (int(time.time()) // 60 - 20) * 60 * S
# Only some streams have `env` and `detected_level`, and metadata has the names of all labels.
STREAMS = [{"app": "a", "env": "x"}, {"app": "a", "detected_level": "warn"}, {"app": "b", "env": "y"}, {"app": "c"}]
METADATA = [{}, {"app": "inner"}, {"env": "z"}, {"detected_level": "error"}]
GROUPINGS = "", "app", "env", "app, env", "detected_level", "app_extracted"
PIPELINES = "", '| env="x"', '| app!="inner"', "| drop app", "| label_format env=app"


class LineCounts(unittest.TestCase):
    def counts(self, query, step_s):
        data = logs.get(self.tide, "query_range", query=query, start=START, end=START + 700 * S, step=step_s, nocache=1)
        return sorted((sorted(series["metric"].items()), series["values"]) for series in data["result"])

    def compare(self):
        for grouping in GROUPINGS:
            for pipeline in PIPELINES:
                for range_s, step_s in (60, 60), (20, 70), (600, 350):
                    query = f'sum by ({grouping}) (count_over_time({{app=~".+"}} FILTER {pipeline} [{range_s}s]))'
                    expected = self.counts(query.replace("FILTER", '|= "line"'), step_s)
                    self.assertTrue(expected, query)
                    self.assertEqual(self.counts(query.replace("FILTER", ""), step_s), expected, query)

    def test_in_the_head_after_a_deletion_and_in_blocks(self):
        self.tide, chance = self.enterContext(Tidemark()), random.Random(SEED)
        for _ in range(60):
            first = START + chance.randrange(600) * S
            entries = [(first + chance.randrange(15) * S, f"line {n}", chance.choice(METADATA)) for n in range(5)]
            push = [(labels, entries) for labels in chance.sample(STREAMS, 2)]
            for _ in range(chance.choice((1, 1, 2))):
                self.assertEqual(logs.push(self.tide, push).status, 204)
        self.compare()
        for path in '/loki/api/v1/delete?start=0&query={app="b"}|="3"', "/api/v1/admin/compact?wait=true":
            self.assertEqual(self.tide.request("POST", path).status, 204)
            self.compare()

    def test_metadata_replaces_a_label_of_the_stream_only_under_its_second_name(self):
        self.tide = self.enterContext(Tidemark())
        entries = [(START + S, "line 1", {}), (START + 2 * S, "line 2", {"app": "inner"})]
        self.assertEqual(logs.push(self.tide, [({"app": "a", "app_extracted": "own"}, entries)]).status, 204)
        for pipeline in "", '|= "line"':
            for name, expected in ("app", {"a": "2"}), ("app_extracted", {"inner": "1", "own": "1"}):
                counts = self.counts(f'sum by ({name}) (count_over_time({{app="a"}} {pipeline} [1h]))', 600)
                self.assertEqual({labels[0][1]: values[-1][1] for labels, values in counts}, expected)


if __name__ == "__main__":
    unittest.main()
