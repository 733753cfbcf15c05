"""Holds what the queries of real clients read against what they need. tests/support/corpus has the queries.

The costs are counts of the server's own metrics, so they do not depend on the machine. Run with CORPUS_REPORT=1 to see
them all."""
import json
import os
import unittest
import urllib.parse

import corpus.logs
import corpus.metrics
import corpus.traces
import logs
import traces
from tidemark import Tidemark

# With several shards, chance would decide which series share a block, and so which have room for summaries.
# With several threads, it would decide how far a search reads beyond its limit.
CONFIG = "self_scrape: {interval: 0s}\nshards: 1\nquery: {threads: 1}\n"
LOOKBACK_MS = 300000
# A query may read a quarter more than it needs, because data is read in chunks.
SLACK = 1.25
# Blocks encode the values of the corpus in fewer bytes than this. A series has chunks that are larger than a short window.
SAMPLE_BYTES, SERIES_BYTES = 8, 1024


def selectors_of(node, before_ms=0):
    """Yields (selector, milliseconds that it reads before the first step) for a tree of /api/v1/parse_query."""
    if node["type"] in ("vectorSelector", "matrixSelector"):
        matchers = ",".join(json.dumps(m["name"]) + m["type"] + json.dumps(m["value"]) for m in node["matchers"])
        yield "{%s}" % matchers, before_ms + node.get("range", LOOKBACK_MS)
        return
    for child in *node.get("args", ()), *map(node.get, ("expr", "param", "lhs", "rhs")):
        if child:
            yield from selectors_of(child, before_ms + node.get("range", 0))


def has_result(body):
    data = body.get("data", body)
    if isinstance(data, list):
        return bool(data)
    keys = "result", "detectedLabels", "fields", "entries", "scopes", "tagValues", "trace", "traces", "series"
    return any(map(data.get, keys))


class Corpus(unittest.TestCase):
    def setUp(self):
        self.totals = {}

    def tearDown(self):
        self.assertNotIn(0, self.totals.values(), "a metric counts nothing")

    def start(self, send, requests):
        self.tide = self.enterContext(Tidemark(config=CONFIG))
        for body in requests:
            reply = send(body)
            self.assertIn(reply.status, (200, 204), reply)
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status // 100, 2)

    def cost(self, query):
        """Sends a query, and returns by how much it has raised each metric."""
        before = self.tide.metrics()
        reply = self.tide.request("GET", query.path + "?" + urllib.parse.urlencode({**query.parameters, "nocache": 1}))
        self.assertEqual(reply.status, 200, reply)
        self.assertTrue(has_result(reply.json()), reply)
        return {name: value - before.get(name, 0) for name, value in self.tide.metrics().items()}

    def check(self, query, unit, read, needed):
        if os.environ.get("CORPUS_REPORT"):
            print("%10d of %10d %-8s%s: %s" % (read, needed, unit, query.client, query.text))
        self.totals[unit] = self.totals.get(unit, 0) + read
        self.assertLessEqual(read, needed * SLACK, unit + " read, and those needed")

    def needed_samples(self, query):
        """Returns the numbers of series and of samples that a query of metrics needs."""
        if query.need is None:
            return 0, 0
        tree = self.tide.get("/api/v1/parse_query", query=query.need.selectors).json()["data"]
        span_ms = (corpus.metrics.END_S - query.parameters.get("start", corpus.metrics.END_S)) * 1000
        counts = [
            float(series["value"][1])
            for selector, before_ms in selectors_of(tree)
            for series in self.tide.query(
                "count_over_time(%s[%dms])" % (selector, span_ms + before_ms), corpus.metrics.END_S
            )
        ]
        return len(counts), sum(counts) * query.need.share

    def test_metrics(self):
        self.start(lambda body: self.tide.write(body, compress=False), corpus.metrics.requests())
        for query in corpus.metrics.QUERIES:
            with self.subTest(client=query.client, query=query.text):
                cost, (series, samples) = self.cost(query), self.needed_samples(query)
                read = cost["tide_querier_samples_read_total"] - cost["tide_block_summarized_samples_total"]
                self.check(query, "samples", read, samples)
                self.check(
                    query,
                    "bytes",
                    cost["tide_block_needed_bytes_total"],
                    samples * SAMPLE_BYTES + series * SERIES_BYTES,
                )

    def test_logs(self):
        self.start(lambda body: logs.post(self.tide, logs.PUSH, body, traces.PROTOBUF), corpus.logs.requests())
        selector = {**corpus.logs.RANGE, "query": corpus.logs.PROD}
        stored = self.tide.get("/loki/api/v1/index/stats", **selector).json()
        self.assertEqual(stored["entries"], corpus.logs.LINES)
        for query in corpus.logs.QUERIES:
            with self.subTest(client=query.client, query=query.text):
                cost = self.cost(query)
                self.check(query, "lines", cost["tide_logs_query_lines_total"], query.need * stored["entries"])
                self.check(query, "bytes", cost["tide_logs_query_bytes_total"], query.need * stored["bytes"])

    def test_traces(self):
        self.start(lambda body: logs.post(self.tide, traces.PATH, body, traces.JSON), corpus.traces.requests())
        for query in corpus.traces.QUERIES:
            with self.subTest(client=query.client, query=query.text):
                read = self.cost(query)["tide_querier_spans_read_total"]
                self.check(query, "spans", read, query.need * 3 * corpus.traces.TRACES)


if __name__ == "__main__":
    unittest.main()
