"""A long history is queried with a cache that is much smaller than its blocks, and a query reads only what it selects.
bench/years.py measures the same at full size."""
import unittest
import urllib.parse

import years
from tidemark import Tidemark

CONFIG = "blocks: {cache_size: 4MiB}"
READ_BYTES_MAX = 5000000


def read_bytes(tide):
    with open("/proc/%d/io" % tide.process.pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith("rchar"))


class Years(unittest.TestCase):
    def load(self, fleet):
        tide = self.enterContext(Tidemark(config=CONFIG))
        fleet.write(tide.port)
        self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.assertEqual(tide.metrics()["tide_head_samples"], 0)
        return tide

    def check(self, tide, query):
        reply = tide.request("GET", query.path + "?" + urllib.parse.urlencode(query.parameters))
        self.assertEqual(reply.status, 200, reply)
        self.assertIsNone(years.difference(years.answer_of(reply.json()["data"]), query.expected()))

    def test_a_year_of_many_series(self):
        fleet = years.wide(series=20000, pods=10)
        tide = self.load(fleet)
        stored = tide.get("/api/v1/admin/blocks").json()["data"]["bytes"]
        self.assertGreater(stored, 3 * READ_BYTES_MAX)
        for query in fleet.queries():
            with self.subTest(query.name):
                tide.stop()
                tide.start().wait_for("/-/ready")
                before = read_bytes(tide)
                self.check(tide, query)
                # A pod has a series in the pages of every metric, and in these small blocks that is nearly every page.
                self.assertLess(read_bytes(tide) - before, 2 * stored if query.name == "one pod" else READ_BYTES_MAX)

    def test_series_that_are_replaced_every_two_hours(self):
        fleet = years.churn(series=300, days=4)
        tide = self.load(fleet)
        for query in fleet.queries():
            with self.subTest(query.name):
                self.check(tide, query)


if __name__ == "__main__":
    unittest.main()
