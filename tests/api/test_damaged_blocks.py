"""A damaged or lost block of any signal fails the queries of its time, and no others."""
import os
import shutil
import time
import unittest

import logs
import traces
from tidemark import Tidemark, v1_series
from traces import S, Span

NOW = int(time.time())
OLD = NOW - 30 * 86400


def write(tide, at):
    assert tide.write(v1_series({"__name__": "m"}, [(at * 1000, 1.0)])).status == 204
    assert logs.push(tide, [({"app": "a"}, [(at * S, "line")])]).status == 204
    traces.store(tide, [Span(at + n, 1, at * S, service="s%d" % at) for n in range(100)])


def statuses(tide, at):
    requests = {
        "/api/v1/query_range": {"query": "rate(m[1d])", "step": 60},
        "/api/v1/series": {"match": "m"},
        "/api/v1/labels": {},
        "/loki/api/v1/query_range": {"query": '{app="a"}'},
        "/loki/api/v1/labels": {},
        "/loki/api/v1/index/volume": {"query": '{app="a"}'},
        "/tempo/api/search": {},
        "/tempo/api/search/tag/name/values": {},
        "/jaeger/api/traces/%x" % at: {},
    }
    return {path: tide.get(path, start=at - 600, end=at + 600, **params).status for path, params in requests.items()}


class DamagedBlocks(unittest.TestCase):
    def test_queries_of_other_times_succeed(self):
        with Tidemark(config="span_metrics: {interval: 0s}") as tide:
            write(tide, OLD)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            blocks = tide.block_files()
            write(tide, NOW)
            for damage in lambda path: os.truncate(path, os.path.getsize(path) // 2), os.remove:
                self.assertEqual(tide.stop(), 0)
                for path in blocks:
                    damage(path)
                shutil.rmtree(tide.data_dir + "/trace-index", ignore_errors=True)
                tide.start()
                for path, status in statuses(tide, NOW).items():
                    self.assertEqual(status, 200, path)
                services = tide.get("/jaeger/api/services").json()
                self.assertEqual(services["data"], ["s%d" % NOW])
                self.assertIn("damaged", services["warnings"][0])
                if damage is not os.remove:  # Those queries would first wait for the blocks.
                    for path, status in statuses(tide, OLD).items():
                        self.assertEqual(status, 500, path)
                    for path, texts in ("/api/v1/labels", ["__name__"]), ("/api/v1/label/__name__/values", ["m"]):
                        listed = tide.get(path).json()
                        self.assertEqual((listed.get("data"), "block" in listed["warnings"][0]), (texts, True))
                        self.assertEqual(tide.get(path, partial_response="false").status, 500)
                    deletion = "/api/v1/admin/traces/delete?start=%d&trace_id=%x" % (NOW, NOW + 1)
                    self.assertEqual(tide.request("POST", deletion).status, 204)


if __name__ == "__main__":
    unittest.main()
