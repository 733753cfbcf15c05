"""Spans of a cluster, as a collector of OpenTelemetry gets them."""
import http.server
import json
import threading
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import wait_until

NOW = int(time.time() * 1000)


class Collector(http.server.ThreadingHTTPServer):
    """Gathers spans as (instance, span)."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.lock, self.spans = threading.Lock(), []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def of_trace(self, trace):
        with self.lock:
            return [(instance, span) for instance, span in self.spans if span["traceId"] == trace]


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        found = []
        for resource in body["resourceSpans"]:
            about = {item["key"]: item["value"]["stringValue"] for item in resource["resource"]["attributes"]}
            assert about["service.name"] == "tidemark"
            found += [
                (about["service.instance.id"], span) for scope in resource["scopeSpans"] for span in scope["spans"]
            ]
        with self.server.lock:
            self.server.spans += found
        self.send_response(200 if self.path == "/v1/traces" else 404)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Tracing(unittest.TestCase):
    def setUp(self):
        self.collector = Collector()
        self.addCleanup(self.collector.server_close)
        self.addCleanup(self.collector.shutdown)
        tracing = "tracing: {endpoint: 'http://127.0.0.1:%d', sampling_fraction: 0}" % self.collector.server_address[1]
        self.cluster = Cluster(ingesters=3, distributors=1, queriers=1, shards=8, more=tracing)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def await_spans(self, trace, enough):
        wait_until(lambda: enough(self.collector.of_trace(trace)), lambda: self.collector.of_trace(trace))
        return self.collector.of_trace(trace)

    def request(self, node, method, path, body=None, trace="", flags="01"):
        headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "identity"} if body else {}
        if trace:
            headers["traceparent"] = "00-%s-%s-%s" % (trace, "ab" * 8, flags)
        reply = node.request(method, path, body, headers)
        self.assertIn(reply.status, (200, 204), reply)

    def test_traces_of_requests_go_on_in_all_roles(self):
        distributor, querier = self.cluster.distributors[0], self.cluster.queriers[0]
        body = b"".join(v1_series({"__name__": "x", "n": str(n)}, [(NOW, 1.0)]) for n in range(200))
        query = "/api/v1/query?query=sum(x)%%2Bcount(rate(x[1m]))&time=%d" % (NOW / 1000)
        write, read, unsampled = "1" * 32, "2" * 32, "3" * 32
        self.request(distributor, "POST", "/api/v1/write", body)
        self.request(querier, "GET", query, trace=unsampled, flags="00")
        self.request(distributor, "POST", "/api/v1/write", body, trace=write)
        self.request(querier, "GET", query, trace=read)

        spans = [
            span for _, span in self.await_spans(write, lambda spans: any(span["name"] == "write" for _, span in spans))
        ]
        (first,) = (span for span in spans if span["name"] == "write")
        self.assertEqual(first["parentSpanId"], "ab" * 8)
        pushes = [span for span in spans if span["name"] == "push"]
        # One for each shard.
        self.assertEqual(len({span["attributes"][0]["value"]["stringValue"] for span in pushes}), 8)
        self.assertEqual({span["parentSpanId"] for span in pushes}, {first["spanId"]})
        self.assertTrue(all(int(first["startTimeUnixNano"]) < int(span["endTimeUnixNano"]) for span in pushes))

        ports = {str(node.port) for node in self.cluster.ingesters}
        spans = self.await_spans(
            read, lambda spans: {"query", "evaluate parts of a query"} <= {span["name"] for _, span in spans}
        )
        ((instance, first),) = ((instance, span) for instance, span in spans if span["name"] == "query")
        self.assertEqual((instance.split(":")[1], first["parentSpanId"]), (str(querier.port), "ab" * 8))
        self.assertIn({"key": "url.path", "value": {"stringValue": "/api/v1/query"}}, first["attributes"])
        parts = [(instance, span) for instance, span in spans if span is not first]
        self.assertLessEqual({instance.split(":")[1] for instance, _ in parts}, ports)
        self.assertEqual({span["parentSpanId"] for _, span in parts}, {first["spanId"]})

        # Nothing else was recorded: neither what was not sampled, nor requests without a trace.
        with self.collector.lock:
            self.assertEqual({span["traceId"] for _, span in self.collector.spans}, {write, read})


if __name__ == "__main__":
    unittest.main()
