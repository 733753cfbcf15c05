"""Logs are written by each protocol and encoding, within the limits of their tenant, and are read back.
distributor/test/test_logs.c has the details of the decoders."""
import gzip
import json
import struct
import time
import unittest
import zlib

import logs
from logs import PUSH, S
from rpc import Connection
from tidemark import Tidemark, field_bytes, free_port, snappy, v1_series

NOW = int(time.time()) * S
JSON, PROTOBUF = "application/json", "application/x-protobuf"
EXPORT = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
GRPC_OK, GRPC_UNAVAILABLE = 0, 14
CONFIG = """otlp: {grpc_listen: '127.0.0.1:%d'}
limits:
  tenants:
    - {name: small, max_log_entry_size: 1KiB, max_label_names_per_series: 2, logs_retention: 1d}
    - {name: slow, log_ingestion_rate: 1, log_ingestion_burst_size: 100}
"""


def otlp(service, *records):
    """Returns an ExportLogsServiceRequest with records of (nanoseconds, line)."""
    resource = field_bytes(1, field_bytes(1, "service.name") + field_bytes(2, field_bytes(1, service)))
    scope = b"".join(
        field_bytes(2, b"\x09" + struct.pack("<Q", ns) + field_bytes(5, field_bytes(1, line))) for ns, line in records
    )
    return field_bytes(1, field_bytes(1, resource) + field_bytes(2, scope))


class LogPush(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.grpc_port = free_port()
        cls.tide = cls.enterClassContext(Tidemark(config=CONFIG % cls.grpc_port))

    def entries(self, service, tenant=None):
        return logs.entries(
            self.tide, '{service_name="%s"}' % service, NOW - 3 * 86400 * S, NOW + 86400 * S, tenant=tenant
        )

    def lines(self, service, tenant=None):
        return [line for _, line, _ in self.entries(service, tenant)]

    def export(self, message, **options):
        with Connection("127.0.0.1:%d" % self.grpc_port) as connection:
            return connection.result(connection.call(EXPORT, message, **options))

    def test_loki_in_each_encoding(self):
        ways = [
            (PUSH, JSON + "; charset=utf-8", None, bytes),
            (PUSH, JSON, "gzip", gzip.compress),
            (PUSH, JSON, "snappy", snappy),
            (PUSH, JSON, "deflate", zlib.compress),
            (PUSH, JSON, "deflate", lambda body: zlib.compress(body)[2:-4]),
            (PUSH, None, None, snappy),
            (PUSH, PROTOBUF, "snappy", snappy),
            (PUSH, PROTOBUF, "gzip", lambda body: gzip.compress(snappy(body))),
            ("/api/prom/push", PROTOBUF, None, snappy),
        ]
        wanted = []
        for i, (path, content_type, encoding, compress) in enumerate(ways):
            streams = [({"app": "loki", "note": 'a "b"\n'}, [(NOW + i, "ERROR ü %d" % i, {"trace.id": "t"})])]
            body = logs.json_body(streams) if JSON in (content_type or "") else logs.protobuf_body(streams)
            for _ in range(2):  # A retry changes nothing.
                reply = logs.post(self.tide, path, compress(body), content_type, encoding)
                self.assertEqual((reply.status, reply.body), (204, b""), (content_type, encoding))
            self.assertRegex(reply.headers["X-Tidemark-Token"], r"^\w+\.\w+:\w+$")
            wanted.append(
                (
                    NOW + i,
                    "ERROR ü %d" % i,
                    dict(streams[0][0], service_name="loki", trace_id="t", detected_level="error"),
                )
            )
        self.assertEqual(self.entries("loki"), wanted)

    def test_requests_that_are_rejected_as_a_whole(self):
        body = logs.json_body([({"app": "whole"}, [(NOW, "x")])])
        for status, text, reply in [
            (400, "Content-Type: application/json", logs.post(self.tide, PUSH, body, "text/plain")),
            (400, "invalid JSON at byte", logs.post(self.tide, PUSH, body[:-1], JSON)),
            (
                400,
                "malformed",
                logs.post(
                    self.tide, PUSH, snappy(logs.protobuf_body([({"app": "whole"}, [(NOW, "x")])]) + b"\x0a\x05")
                ),
            ),
            (400, "extra_label has no =", logs.post(self.tide, "/api/v1/import/logs?extra_label=whole", b"x")),
            (415, "br", logs.post(self.tide, PUSH, body, JSON, "br")),
            (415, "text/plain", logs.post(self.tide, "/v1/logs", otlp("whole", (NOW, "x")), "text/plain")),
        ]:
            self.assertEqual((reply.status, text.encode() in reply.body), (status, True), reply)
        self.assertEqual(self.lines("whole"), [])

    def test_otlp_over_http_and_grpc(self):
        for i, path in enumerate(("/otlp/v1/logs", "/v1/logs", "/api/v1/otlp/v1/logs")):
            reply = logs.post(self.tide, path, gzip.compress(otlp("otel", (NOW + i, path))), PROTOBUF, "gzip")
            self.assertEqual((reply.status, reply.body), (200, b""))
        self.assertEqual(self.export(otlp("otel", (NOW + 3, "grpc"))), (GRPC_OK, ""))
        records = [{"timeUnixNano": str(ns), "body": {"stringValue": "json"}} for ns in (NOW + 4, NOW + 86000 * S)]
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "otel"}}]}
        reply = logs.post(
            self.tide,
            "/v1/logs",
            json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]}),
            JSON,
        )
        self.assertEqual((reply.status, reply.json()["partialSuccess"]["rejectedLogRecords"]), (200, "1"))
        self.assertIn("limits.max_future_skew", reply.json()["partialSuccess"]["errorMessage"])
        self.assertEqual(self.lines("otel"), ["/otlp/v1/logs", "/v1/logs", "/api/v1/otlp/v1/logs", "grpc", "json"])

    def test_elasticsearch(self):
        for method, path, status in [
            ("GET", "", 200),
            ("GET", "/", 200),
            ("GET", "/_license", 200),
            ("HEAD", "/_index_template/x", 200),
            ("PUT", "/_ilm/policy/x", 200),
            ("GET", "/_cluster/health", 200),
            ("POST", "/x/_refresh", 200),
            ("POST", "/x/_doc", 404),
            ("POST", "/x/_search", 404),
        ]:
            reply = self.tide.request(method, "/elasticsearch" + path)
            self.assertEqual((reply.status, reply.headers["X-Elastic-Product"]), (status, "Elasticsearch"), path)
        wanted = []
        for i, (path, index) in enumerate(
            [("/elasticsearch/_bulk", None), ("/elasticsearch/a/_bulk", "a"), ("/_bulk", None), ("/b/_bulk", "b")]
        ):
            document = json.dumps({"@timestamp": NOW + i, "service": {"name": "bulk"}})
            reply = logs.post(
                self.tide,
                path + "?label_fields=service.name",
                '{"create":{}}\n%s\n{"index":{}}\n[]\n' % document,
                "application/x-ndjson",
            )
            self.assertEqual(
                (reply.status, reply.headers["X-Elastic-Product"], reply.json()["errors"]), (200, "Elasticsearch", True)
            )
            self.assertEqual(
                [(name, result["status"]) for item in reply.json()["items"] for name, result in item.items()],
                [("create", 201), ("index", 400)],
            )
            wanted.append((NOW + i, document, index))
        self.assertEqual([(ns, line, labels.get("index")) for ns, line, labels in self.entries("bulk")], wanted)

    def test_lines_as_curl_sends_them(self):
        before = time.time_ns()
        for _ in range(2):
            reply = logs.post(
                self.tide,
                "/api/v1/import/logs?extra_label=job=curl",
                b"extra_label=job=x&%\nsame\nsame\n\xff",
                "application/x-www-form-urlencoded",
            )
            self.assertEqual(reply.status, 204, reply)
        self.assertEqual(self.lines("curl"), ["extra_label=job=x&%", "same", "same", "\ufffd"] * 2)
        self.assertTrue(all(before <= ns <= time.time_ns() for ns, _, _ in self.entries("curl")))

    def test_limits_of_a_tenant_cost_only_the_entry(self):
        labels = {"app": "limits"}
        bad = {
            "limits.max_log_entry_size": (labels, [(NOW, "x" * 600, {"stack": "x" * 600})]),
            "logs.retention": (labels, [(NOW - 2 * 86400 * S, "old")]),
            "write.max_label_names_per_series": (dict(labels, a="1", b="2"), [(NOW, "labels")]),
        }
        before = self.tide.metrics()
        for i, (key, stream) in enumerate(bad.items()):
            reply = logs.push(self.tide, [stream, (labels, [(NOW + i, key)])], tenant="small", protobuf=True)
            self.assertEqual((reply.status, key.encode() in reply.body), (400, True), reply)
            self.assertEqual(logs.push(self.tide, [stream], tenant="other").status, 204)
        self.assertEqual(self.lines("limits", "small"), list(bad))
        self.assertEqual(len(self.lines("limits", "other")), 3)
        after = self.tide.metrics()
        grown = {
            name: after[name] - before[name] for name in after if name.startswith("tide_distributor_log_entries_total")
        }
        self.assertEqual(
            grown,
            {
                'tide_distributor_log_entries_total{outcome="stored"}': 6,
                'tide_distributor_log_entries_total{outcome="refused"}': 3,
            },
        )
        self.assertEqual(after["tide_distributor_log_in_flight_bytes"], 0)
        self.assertEqual(after['tide_tenant_refused_total{tenant="small",limit="max_log_entry_size"}'], 1)
        (sender,) = self.tide.get("/api/v1/status/senders", tenant="small").json()["data"]
        self.assertEqual((sender["entriesStored"], sender["entriesRefused"], sender["samplesStored"]), (3, 3, 0))

    def test_the_rate_limit_throttles_only_the_logs_of_its_tenant(self):
        self.assertEqual(logs.push(self.tide, [({"app": "rate"}, [(NOW, "x" * 100000)])], tenant="slow").status, 204)
        more = [({"app": "rate"}, [(NOW, "more")])]
        reply = logs.push(self.tide, more, tenant="slow")
        self.assertEqual(
            (reply.status, reply.headers["Retry-After"], b"log_ingestion_rate" in reply.body), (429, "1", True)
        )
        self.assertEqual(
            self.export(otlp("rate", (NOW, "more")), headers={"x-scope-orgid": "slow"})[0], GRPC_UNAVAILABLE
        )
        self.assertEqual(len(self.lines("rate", "slow")), 1)
        self.assertEqual(logs.push(self.tide, more).status, 204)
        self.assertEqual(
            self.tide.write(v1_series({"__name__": "x"}, [(NOW // 10**6, 1.0)]), tenant="slow").status, 204
        )
        limit = next(
            limit
            for limit in self.tide.get("/api/v1/status/limits", tenant="slow").json()["data"]
            if limit["limit"] == "log_ingestion_rate"
        )
        self.assertEqual((limit["max"], limit["refused"]), (1, 2))

    def test_discovery_can_be_turned_off(self):
        with Tidemark(config=logs.NO_DISCOVERY) as tide:
            self.assertEqual(logs.push(tide, [({"app": "a"}, [(NOW, "error")])]).status, 204)
            self.assertEqual(logs.entries(tide, '{app="a"}', NOW, NOW + 1), [(NOW, "error", {"app": "a"})])


if __name__ == "__main__":
    unittest.main()
