"""A long history is queried with a cache that is much smaller than its blocks, and a query reads only what it selects.
bench/run.py history measures the same at full size."""
import time
import unittest
import urllib.parse

import years
from tidemark import Tidemark, histogram, v1_series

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
        self.assertEqual(tide.head_samples(), 0)
        return tide

    def check(self, tide, query):
        reply = tide.request("GET", query.path + "?" + urllib.parse.urlencode(query.parameters))
        self.assertEqual(reply.status, 200, reply)
        self.assertIsNone(years.difference(years.answer_of(reply.json()["data"]), query.expected()))

    def test_a_year_of_many_series(self):
        fleet = years.wide(series=20000, pods=10)
        tide = self.load(fleet)
        stored = tide.block_stats()["bytes"]
        self.assertGreater(stored, 3 * READ_BYTES_MAX)
        for query in fleet.queries():
            with self.subTest(query.name):
                tide.stop()
                tide.start().wait_for("/-/ready")
                before = read_bytes(tide)
                self.check(tide, query)
                read = read_bytes(tide) - before
                # A pod has a series in the pages of every metric, and in these small blocks that is nearly every page.
                self.assertLess(read, 2 * stored if query.name == "one pod" else READ_BYTES_MAX)

    def test_sparse_series_are_flushed_once_and_split_with_copies_of_the_index(self):
        config = "{shards: 1, self_scrape: {interval: 0s}, limits: {max_global_exemplars_per_user: 50}}"
        tide = self.enterContext(Tidemark(config=config))
        week_ms = 7 * 86400000
        end_ms = int(time.time() * 1000) // (2 * week_ms) * (2 * week_ms) - 2 * week_ms
        # The first and the last millisecond of 20 block ranges.
        times = [end_ms - n * 2 * week_ms + at for n in range(20, 0, -1) for at in (0, 2 * week_ms - 1)]
        samples = [(ms, float(n)) for n, ms in enumerate(times)]
        body = b"".join(v1_series({"__name__": "m", "id": str(n)}, samples) for n in range(6000))
        body += v1_series({"__name__": "h"}, [], histograms=[histogram(ms, 0, n) for ms, n in samples])
        body += v1_series({"__name__": "with_gap"}, samples[:10] + samples[12:])
        body += v1_series({"__name__": "x"}, samples, [({"trace_id": str(ms)}, n, ms) for ms, n in samples])
        self.assertEqual(tide.write(body).status, 204)

        def answers():
            texts = ('{id=~"|7|5999",__name__=~".+"}[1y]', "sum(sum_over_time(m[1y]))")
            return [tide.get("/api/v1/query", query=text, time=end_ms // 1000).json()["data"] for text in texts]

        before = answers()
        self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.assertEqual(answers(), before)
        self.assertEqual(len(before[0]["result"]), 5)
        tide.wait_for_log("blocks=1 into=20")
        self.assertEqual(tide.metrics()["tide_block_index_copies_total"], 19)
        # Newer exemplars fill the memory, so that the old ones come from the blocks.
        newer = [({"trace_id": "a"}, 1.0, end_ms + n) for n in range(200)]
        self.assertEqual(tide.write(v1_series({"__name__": "y"}, [(end_ms, 1.0)], newer)).status, 204)
        found = tide.get("/api/v1/query_exemplars", query="x", start=times[0] // 1000, end=end_ms // 1000).json()
        self.assertEqual([int(e["labels"]["trace_id"]) for e in found["data"][0]["exemplars"]], times)

    def test_series_that_are_replaced_every_two_hours(self):
        fleet = years.churn(series=300, days=4)
        tide = self.load(fleet)
        for query in fleet.queries():
            with self.subTest(query.name):
                self.check(tide, query)

    def test_a_limit_on_label_values_bounds_the_memory(self):
        tide = self.enterContext(Tidemark(config="query: {max_memory_per_query: 1MiB}"))
        values = ["%0200d" % (n * 7919 % 10007) for n in range(10000)]
        old_ms = (int(time.time()) - 100 * 86400) * 1000
        body = b"".join(
            v1_series({"__name__": "m", "id": value}, [(old_ms + n % 60 * 86400000, 1.0)])
            for n, value in enumerate(values)
        )
        self.assertEqual(tide.write(body).status, 204)
        self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.assertEqual(tide.get("/api/v1/label/id/values").status, 422)
        for limit in (1, 2, 50):
            reply = tide.get("/api/v1/label/id/values", limit=limit)
            self.assertEqual(reply.status, 200, reply)
            data = reply.json()["data"]
            self.assertEqual((data, len(data)), (sorted(set(data) & set(values)), limit))
            self.assertEqual(reply.json()["warnings"], ["results truncated due to limit"])

    def test_cardinality_is_that_of_a_day(self):
        """Each of 240 hours has its own series. By default those of the last day count, in heads as in blocks."""
        tide = self.enterContext(Tidemark(config="blocks: {flush_delay: 30d}"))
        last_s = int(time.time()) - 3 * 86400
        body = b"".join(
            v1_series({"__name__": "m", "pod": str(n)}, [((last_s - n * 3600) * 1000, 1.0)]) for n in range(240)
        )
        self.assertEqual(tide.write(body).status, 204)
        for place in ("heads", "blocks"):
            for parameters, series in (({}, 25), ({"start": 0}, 240), ({"end": last_s - 230 * 3600}, 10)):
                with self.subTest(place, **parameters):
                    data = tide.get("/api/v1/status/tsdb", **parameters).json()["data"]
                    self.assertEqual((data["headStats"]["numSeries"], data["headStats"]["numSamples"]), (series, 240))
                    self.assertEqual(data["labelValueCountByLabelName"][0], {"name": "pod", "value": series})
                    self.assertEqual(data["seriesCountByLabelValuePair"][0], {"name": "__name__=m", "value": series})
                    self.assertEqual(
                        tide.get("/api/v1/status/unused_metrics", **parameters).json()["data"]["metrics"][0]["series"],
                        series,
                    )
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)


if __name__ == "__main__":
    unittest.main()
