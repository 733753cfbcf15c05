"""Samples of several ages, and a check that the API shows those that the retention of their series keeps, and no
others."""
import glob
import json
import os
import subprocess

from tidemark import PROGRAM, v1_series

DAY_MS = 24 * 3600 * 1000
EVERY = '{__name__=~".+"}'
# The metrics, and how many days ago each of their series has a sample.
ALL = {"keep": (1, 5, 20), "debug_a": (1, 5, 20), "debug_old": (4,), "devs": (1, 5, 20)}
SERIES = 4  # Of each metric.


class Kept:
    def __init__(self, test, now_ms):
        self.test, self.now = test, now_ms

    def write(self, node):
        for name, days in ALL.items():
            days = sorted(days, reverse=True)
            for n in range(SERIES):  # In several shards.
                labels = {"__name__": name, "n": str(n), "env": "dev" if name == "devs" else "prod", "of_" + name: "1"}
                samples = [(self.now - day * DAY_MS, float(day)) for day in days]
                exemplars = [({"trace_id": "t%d" % day}, 1.0, self.now - day * DAY_MS) for day in days]
                self.test.assertEqual(node.write(v1_series(labels, samples, exemplars)).status, 204)

    def data(self, node, path, since=25, until=0, **params):
        """Asks about the time between so many days ago."""
        reply = node.get(
            path, start=(self.now - since * DAY_MS) / 1000, end=(self.now - until * DAY_MS) / 1000, **params
        )
        self.test.assertEqual(reply.status, 200, reply)
        return reply.json()["data"]

    def check(self, node, expected, exemplars=None, **params):
        """Compares the answers of a node with the days of each metric that are left. Exemplars are only hidden, never
        erased by merging: if no selector is in force any more, `exemplars` has their days."""
        test, at = self.test, self.now / 1000
        vector = node.query("last_over_time(%s[25d])" % EVERY, at, **params)
        test.assertEqual({s["metric"]["__name__"] for s in vector}, set(expected))
        for name, days in expected.items():
            matrix = node.query(name + "[25d]", at, **params)
            test.assertEqual([{int(float(v)) for _, v in s["values"]} for s in matrix], [set(days)] * SERIES, name)
            counted = node.query("sum(count_over_time(%s[25d]))" % name, at, **params)
            test.assertEqual(counted[0]["value"][1], str(SERIES * len(days)), name)
        for name in set(ALL) - set(expected):
            test.assertEqual(node.query("count_over_time(%s[25d])" % name, at, **params), [])
        steps = self.data(
            node,
            "/api/v1/query_range",
            query="count by (__name__) (last_over_time(%s[1h]))" % EVERY,
            step="3600",
            **params,
        )
        test.assertEqual({s["metric"]["__name__"] for s in steps["result"]}, set(expected))
        series = self.data(node, "/api/v1/series", match=EVERY, **params)
        test.assertEqual({s["__name__"] for s in series}, set(expected))
        test.assertEqual(set(self.data(node, "/api/v1/label/__name__/values", **params)), set(expected))
        names = self.data(node, "/api/v1/labels", **params)
        test.assertEqual({name for name in names if name.startswith("of_")}, {"of_" + name for name in expected})
        for s in self.data(node, "/api/v1/query_exemplars", query=EVERY, **params):
            days = {int(e["labels"]["trace_id"][1:]) for e in s["exemplars"]}
            test.assertLessEqual(days, set((exemplars or expected)[s["seriesLabels"]["__name__"]]))
        # A time of which nothing is left of a series, although it has newer samples.
        old = self.data(node, "/api/v1/series", since=21, until=19, match=EVERY, **params)
        test.assertEqual({s["__name__"] for s in old}, {name for name, days in expected.items() if 20 in days})

    def check_files(self, node, expected):
        """Compares the samples in all blocks of a node's data directory with the days of each metric that are left."""
        found = {}
        for path in glob.glob(os.path.join(node.data_dir, "blocks", "anonymous", "*", "*.block")):
            told = subprocess.run(
                [PROGRAM, "block", "inspect", "--json", "--series", path], capture_output=True, text=True, timeout=60
            )
            self.test.assertEqual(told.returncode, 0, told.stderr)
            for series in json.loads(told.stdout)["labelSets"]:
                name = series["labels"]["__name__"]
                found[name] = found.get(name, 0) + series["samples"]
        self.test.assertEqual(found, {name: SERIES * len(days) for name, days in expected.items()})
