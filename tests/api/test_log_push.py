"""Logs are written by each protocol and encoding, within the limits of their tenant, and are read back.
distributor/test/test_logs.c has the details of the decoders."""
import contextlib
import gzip
import json
import socket
import time
import unittest
import zlib

import logs
from logs import PUSH, S, otlp_body
from rpc import Connection
from tidemark import Tidemark, field_bytes, free_port, snappy, v1_series
from waiting import answered, wait_until

NOW = int(time.time()) * S
JSON, PROTOBUF = "application/json", "application/x-protobuf"
EXPORT = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
GRPC_OK, GRPC_UNAVAILABLE = 0, 14
CONFIG = """otlp: {grpc_listen: '127.0.0.1:%d'}
logs: {promote_resource_attributes: [host.name]}
limits:
  tenants:
    - {name: small, max_log_entry_size: 1KiB, max_label_names_per_series: 2, logs_retention: 1d}
    - {name: slow, log_ingestion_rate: 1, log_ingestion_burst_size: 100}
    - {name: labels, log_ingestion_rate: 1, log_ingestion_burst_size: 100}
    - {name: few, max_streams_per_user: 2}
"""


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

    def test_names_that_become_equal_are_reported(self):
        counter = 'tide_distributor_client_errors_total{reason="value_ignored"}'
        before = self.tide.metrics()[counter]
        metadata = {"a.b": "1", "a_b": "2", "c.d": "same", "c_d": "same"}
        self.assertEqual(logs.push(self.tide, [({"app": "names"}, [(NOW, "line", metadata)])]).status, 204)
        wait_until(lambda: self.tide.metrics()[counter] == before + 1)

    def test_parts_of_json_that_are_left_out_are_reported(self):
        counter = 'tide_distributor_client_errors_total{reason="value_ignored"}'
        stream = {"stream": {"app": "both"}, "values": [[str(NOW), "line"]]}
        resource = {"attributes": [{"key": "x", "value": 5}]}
        for path, body, count in (
            (PUSH, {"streams": [dict(stream, labels={})]}, 0),
            (PUSH, {"streams": [dict(stream, labels='{zone="a"}')]}, 1),
            ("/v1/logs", {"resourceLogs": [{"resource": resource}] * 2}, 2),
        ):
            with self.subTest(body=body):
                before = self.tide.metrics()[counter]
                reply = self.tide.request("POST", path, json.dumps(body).encode(), {"Content-Type": JSON})
                self.assertIn(reply.status, (200, 204), reply)
                self.assertEqual(self.tide.metrics()[counter], before + count)

    def test_equal_entries_that_loki_would_drop_are_reported(self):
        counter = 'tide_distributor_client_errors_total{reason="value_ignored"}'
        before = self.tide.metrics()[counter]
        for entries in [(NOW, "a"), (NOW, "b")], [(NOW, "a"), (NOW, "b")], [(NOW, "c")] * 3:
            self.assertEqual(logs.push(self.tide, [({"app": "equal"}, entries)]).status, 204)
        self.assertEqual(self.tide.metrics()[counter], before + 2)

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
            (415, "text/plain", logs.post(self.tide, "/v1/logs", otlp_body("whole", (NOW, "x")), "text/plain")),
        ]:
            self.assertEqual((reply.status, text.encode() in reply.body), (status, True), reply)
        self.assertEqual(self.lines("whole"), [])

    def test_otlp_over_http_and_grpc(self):
        for i, path in enumerate(("/otlp/v1/logs", "/v1/logs", "/api/v1/otlp/v1/logs")):
            reply = logs.post(self.tide, path, gzip.compress(otlp_body("otel", (NOW + i, path))), PROTOBUF, "gzip")
            self.assertEqual((reply.status, reply.body), (200, b""))
        self.assertEqual(self.export(otlp_body("otel", (NOW + 3, "grpc"))), (GRPC_OK, ""))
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
        metrics = field_bytes(1, field_bytes(2, field_bytes(2, field_bytes(1, "name_of_a_metric"))))
        self.assertIn(b"for another path", logs.post(self.tide, "/v1/logs", metrics, PROTOBUF).body)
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
            ("HEAD", "/logstash", 200),
            ("PUT", "/%3Clogstash-%7Bnow%2Fd%7D-000001%3E", 200),
            ("PUT", "/x/_mapping", 200),
            ("POST", "/_aliases", 200),
            ("GET", "/x/_doc/1", 404),
            ("POST", "/x/_update/1", 404),
            ("POST", "/x/_search", 404),
        ]:
            reply = self.tide.request(method, "/elasticsearch" + path)
            self.assertEqual((reply.status, reply.headers["X-Elastic-Product"]), (status, "Elasticsearch"), path)
        wanted = []
        for i, (path, index) in enumerate(
            [
                ("/elasticsearch/_bulk", None),
                ("/elasticsearch/a/_bulk", "a"),
                ("/_bulk", None),
                ("/metrics/_bulk", "metrics"),
                ("/elasticsearch/c/_doc/_bulk", "c"),
            ]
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

    def test_single_documents_count_once_by_their_id(self):
        document = json.dumps({"service": {"name": "ecs"}}, indent=1)
        for method, path, id in [
            ("POST", "/one/_doc", ".{16}"),
            ("POST", "/elasticsearch/one/_doc", ".{16}"),
            ("PUT", "/elasticsearch/one/_doc/a%2Fb", "^a/b$"),
            ("PUT", "/elasticsearch/one/_create/a%2Fb", "^a/b$"),
        ]:
            reply = self.tide.request(method, path, document)
            self.assertEqual((reply.status, reply.json()["_index"], reply.json()["result"]), (201, "one", "created"))
            self.assertRegex(reply.json()["_id"], id)
        self.assertEqual(self.lines("ecs"), [document] * 3)

    def test_repeated_events_count_each_time_and_retries_once(self):
        a, b = (json.dumps({"@timestamp": NOW, "text": text}) for text in "ab")
        events = [a, a, b, a] * 5
        with Tidemark() as tide:
            for step in ("memory", "restart", "blocks", "retry of what is in blocks"):
                logs.post(tide, "/_bulk?extra_label=app=bulk", logs.bulk_body(events))
                logs.post(tide, "/api/v1/import/logs?extra_label=app=lines", "\n".join(events))
                logs.post(tide, "/v1/logs", otlp_body("otlp", *((NOW, line) for line in events)), PROTOBUF)
                for at in range(0, len(events), len(step)):  # Each retry has other batches.
                    body = logs.bulk_body(events[at : at + len(step)], range(at, len(events)))
                    logs.post(tide, "/_bulk?extra_label=app=ids", body)
                if step == "restart":
                    tide.kill()
                    tide.start().wait_for("/-/ready")
                elif step != "memory":
                    tide.block_files()
                for service in "bulk", "lines", "otlp", "ids":
                    query = '{service_name="%s"}' % service
                    self.assertEqual(logs.lines(tide, query, NOW, NOW + 1), events, (step, service))
                    result = logs.get(tide, "query", query="count_over_time(%s[1m])" % query, time=NOW + S)["result"]
                    self.assertEqual([series["value"][1] for series in result], ["20"], (step, service))

    def test_an_unreadable_time_in_a_field_of_unknown_meaning_is_reported(self):
        logs.post(self.tide, "/api/v1/import/logs?extra_label=app=a", '{"time":"noon"}', tenant="noon")
        (sender,) = self.tide.get("/api/v1/status/senders", tenant="noon").json()["data"]
        self.assertIn('204 the field "time" is not a time', sender["lastError"])
        self.assertEqual(len(self.lines("a", "noon")), 1)

    def test_a_document_keeps_its_time_and_labels_despite_durations_dots_and_a_byte_order_mark(self):
        line = "\ufeff" + json.dumps({"time": 1500000000, "ts": str(NOW), "log.origin": {"file.name": "a.go"}})
        path = "/api/v1/import/logs?extra_label=app=odd&label_fields=log.origin.file.name"
        self.assertEqual(logs.post(self.tide, path, line.encode()).status, 204)
        ((ns, _, labels),) = self.entries("odd")
        self.assertEqual((ns, labels.get("log_origin_file_name")), (NOW, "a.go"))
        local = json.dumps({"timestamp": NOW, "time": "2020-01-01 07:00:00"})
        self.assertEqual(logs.post(self.tide, "/api/v1/import/logs?extra_label=app=zone", local).status, 204)
        self.assertEqual([ns for ns, _, _ in self.entries("zone")], [NOW])

    def test_resource_attributes_can_become_labels(self):
        self.export(otlp_body("host", (NOW, "x"), attributes={"host.name": "h", "os.type": "linux"}))
        self.assertEqual(logs.lines(self.tide, '{host_name="h", os_type=""}', NOW, NOW + 1), ["x"])

    def test_the_default_batches_of_the_collector_fit(self):
        for tenant, count, size in ("backlog", 8200, 2200), ("piece", 1, 1 << 20):
            body = otlp_body("large", *((NOW + i, "x" * size) for i in range(count)), attributes={"file": "a.log"})
            reply = answered(lambda: logs.post(self.tide, "/v1/logs", body, PROTOBUF, tenant=tenant))
            self.assertEqual((reply.status, reply.body), (200, b""))
            data = logs.get(
                self.tide, "query", tenant, query='bytes_over_time({service_name="large"}[1m])', time=NOW + S
            )
            self.assertEqual(int(data["result"][0]["value"][1]), count * size)

    def test_labels_count_towards_the_rate_limit(self):
        streams = [({"request": "x" * 4000}, [(NOW, "")])]
        self.assertEqual([logs.push(self.tide, streams, "labels").status for _ in range(2)], [204, 429])

    def test_streams_can_be_limited(self):
        for ns, names in (NOW, "abc"), (NOW + 1, "dba"):
            reply = logs.push(self.tide, [({"app": "few", "n": name}, [(ns, name)]) for name in names], "few")
            self.assertEqual((reply.status, b"limits.max_streams_per_user" in reply.body), (400, True))
        self.assertEqual(sorted(self.lines("few", "few")), list("aabb"))
        self.assertEqual(self.tide.metrics()['tide_tenant_refused_total{tenant="few",limit="max_streams_per_user"}'], 2)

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
            self.export(otlp_body("rate", (NOW, "more")), headers={"x-scope-orgid": "slow"})[0], GRPC_UNAVAILABLE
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


class EqualLines(unittest.TestCase):
    def test_each_request_counts_until_its_connection_has_closed(self):
        """syslog-ng sends whole seconds and no id, on several connections that stay open."""
        now = int(time.time())
        body = logs.bulk_body(['{"message": "denied", "@timestamp": %d}' % (now * 1000)])
        with Tidemark() as tide:

            def send(connection, tenant):
                headers = {"Content-Type": "application/x-ndjson", "X-Scope-OrgID": tenant}
                connection.request("POST", "/elasticsearch/syslog/_bulk", body, headers)
                self.assertIn(b'"errors":false', connection.getresponse().read())

            def count(tenant):
                return len(logs.entries(tide, '{index="syslog"}', (now - 1) * logs.S, (now + 1) * logs.S, tenant))

            connections = [self.enterContext(contextlib.closing(tide.connect(60))) for _ in range(4)]
            for connection in connections * 10:
                send(connection, "burst")
            self.assertEqual(count("burst"), 40)
            # A sender that has missed the response closes its connection, and retries on a new one.
            for connection in connections:
                send(connection, "retry")
                connection.sock.shutdown(socket.SHUT_WR)
                self.assertEqual(connection.sock.recv(1), b"")
            self.assertEqual(count("retry"), 1)


if __name__ == "__main__":
    unittest.main()
