"""Spans are written by each protocol, within the limits of their tenant, and are read back.
distributor/test/test_traces.c has the details of OTLP."""
import dataclasses
import gzip
import json
import socket
import subprocess
import time
import unittest

import thrift
import traces
from logs import post
from rpc import Connection
from thrift import I32
from tidemark import PROGRAM, Tidemark, free_port, snappy
from traces import CLIENT, ERROR, JSON, MS, OK, PROTOBUF, S, SERVER, US, Event, Link, Span
from waiting import wait_until

NOW = int(time.time()) * S
GRPC_OK, GRPC_INVALID_ARGUMENT, GRPC_UNAVAILABLE = 0, 3, 14
CONFIG = """otlp: {grpc_listen: '127.0.0.1:%d'}
jaeger: {thrift_compact_listen: '127.0.0.1:%d', thrift_binary_listen: '127.0.0.1:%d', tenant: udp}
limits:
  tenants:
    - {name: small, max_span_size: 1KiB, traces_retention: 1d}
    - {name: short, traces_retention: 1d}
    - {name: slow, trace_ingestion_rate: 1, trace_ingestion_burst_size: 100}
"""
VALUES = {
    "text": "ü\n",
    "int": -(2**63),
    "double": 0.5,
    "infinite": float("inf"),
    "bool": False,
    "bytes": b"\0\xff",
    "empty": None,
    "array": [1, ["a"], {"k": []}],
}


class TracePush(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.grpc_port, cls.udp_ports = free_port(), {thrift.compact: free_port(), thrift.binary: free_port()}
        cls.tide = cls.enterClassContext(Tidemark(config=CONFIG % (cls.grpc_port, *cls.udp_ports.values())))

    def export(self, message, **options):
        with Connection("127.0.0.1:%d" % self.grpc_port) as connection:
            return connection.result(connection.call(traces.GRPC_METHOD, message, **options))

    def test_otlp_in_each_encoding(self):
        ways = [
            ("/v1/traces", JSON, None, bytes),
            ("/otlp/v1/traces", JSON, "gzip", gzip.compress),
            ("/v1/traces", PROTOBUF, "snappy", snappy),
            ("/api/v1/otlp/v1/traces", PROTOBUF, "gzip", gzip.compress),
        ]
        spans = [
            Span(
                2**127 + 1,
                2**63 + i,
                NOW + i,
                5,
                "shop",
                "pay",
                7,
                CLIENT,
                ERROR,
                "no",
                VALUES,
                {"host": "h"},
                "library",
                [Event(NOW - 1, "retry", VALUES)],
                [Link(3, 4, VALUES)],
            )
            for i in range(len(ways) + 1)
        ]
        for span, (path, content_type, encoding, compress) in zip(spans, ways):
            body = (traces.json_body if content_type == JSON else traces.protobuf_body)([span])
            reply = post(self.tide, path, compress(body), content_type, encoding)
            self.assertEqual((reply.status, reply.body), (200, b"{}" if content_type == JSON else b""))
            self.assertRegex(reply.headers["X-Tidemark-Token"], r"^\w+\.\w+:\w+$")
        self.assertEqual(self.export(traces.protobuf_body(spans)), (GRPC_OK, ""))  # The repeated spans count once.
        self.assertEqual(traces.trace(self.tide, spans[0].trace_id), spans)

    def test_requests_that_are_rejected_as_a_whole(self):
        spans = [Span(2, 1, NOW)]
        for status, text, reply in [
            (400, "invalid JSON at byte", post(self.tide, traces.PATH, traces.json_body(spans)[:-1], JSON)),
            (400, "malformed", post(self.tide, traces.PATH, traces.protobuf_body(spans) + b"\x0a\x05", PROTOBUF)),
            (403, "_tidemark", traces.push(self.tide, spans, tenant="_tidemark")),
            (415, "br", post(self.tide, traces.PATH, traces.json_body(spans), JSON, "br")),
            (415, "text/plain", post(self.tide, traces.PATH, traces.json_body(spans), "text/plain")),
        ]:
            self.assertEqual((reply.status, text.encode() in reply.body), (status, True), reply)
        self.assertEqual(self.export(traces.protobuf_body(spans) + b"\x0a\x05")[0], GRPC_INVALID_ARGUMENT)
        self.assertEqual(traces.trace(self.tide, 2), [])

    def test_limits_of_a_tenant_cost_only_the_span(self):
        bad = {
            "limits.max_span_size": Span(3, 9, NOW, resource={"stack": "x" * 1000}),
            "traces.retention": Span(3, 9, NOW - 2 * 86400 * S),
        }
        good = [Span(3, i + 1, NOW) for i in range(len(bad))]
        for (key, span), other in zip(bad.items(), good):
            result = traces.push(self.tide, [span, other], tenant="small").json()["partialSuccess"]
            self.assertEqual((result["rejectedSpans"], key in result["errorMessage"]), ("1", True), result)
            traces.store(self.tide, [span], tenant="other")
        self.assertIn(
            b"limits.max_future_skew",
            traces.push(self.tide, [Span(3, 9, NOW + 86400 * S)], tenant="small", protobuf=True).body,
        )
        self.assertEqual(traces.trace(self.tide, 3, "small"), good)
        self.assertEqual(self.tide.metrics()['tide_tenant_refused_total{tenant="small",limit="max_span_size"}'], 1)
        (sender,) = self.tide.get("/api/v1/status/senders", tenant="small").json()["data"]
        self.assertEqual((sender["spansStored"], sender["spansRefused"], sender["entriesStored"]), (2, 3, 0))

    def test_the_rate_limit_throttles_only_its_tenant(self):
        traces.store(self.tide, [Span(4, 1, NOW, name="x" * 100000)], tenant="slow")
        more = [Span(4, 2, NOW)]
        reply = traces.push(self.tide, more, tenant="slow")
        self.assertEqual(
            (reply.status, reply.headers["Retry-After"], b"trace_ingestion_rate" in reply.body), (429, "1", True)
        )
        self.assertEqual(
            self.export(traces.protobuf_body(more), headers={"x-scope-orgid": "slow"})[0], GRPC_UNAVAILABLE
        )
        self.assertEqual(len(traces.trace(self.tide, 4, "slow")), 1)
        traces.store(self.tide, more)

    def test_zipkin_with_a_repeated_key(self):
        span = '[{"traceId": "7", "id": "1", "timestamp": %d, "tags": {"a": "b"}, "tags": {}}]' % (NOW // US)
        reply = traces.post(self.tide, "/api/v2/spans", span.encode(), JSON, tenant="zipkin-repeats")
        self.assertEqual((reply.status, b"repeats the key" in reply.body), (400, True), reply)

    def test_zipkin(self):
        def post(spans, content_type=JSON):
            return traces.post(self.tide, "/api/v2/spans", json.dumps(spans).encode(), content_type, tenant="zipkin")

        least = {"traceId": "%016x" % 7, "id": "%016x" % 1, "timestamp": NOW // US}
        full = {
            **least,
            "id": "2",
            "parentId": "1",
            "name": "get",
            "kind": "CLIENT",
            "duration": 5,
            "localEndpoint": {"serviceName": "a"},
            "remoteEndpoint": {"serviceName": "b", "ipv6": "::1", "port": 80},
            "annotations": [{"timestamp": NOW // US + 1, "value": "ws"}],
            "tags": {"error": "refused", "k": "v", "otel.scope.name": "s"},
        }
        self.assertEqual(post([full]).status, 202)
        attributes = {"k": "v", "peer.service": "b", "network.peer.address": "::1", "network.peer.port": 80}
        self.assertEqual(
            traces.trace(self.tide, 7, "zipkin"),
            [
                Span(
                    7,
                    2,
                    NOW,
                    5 * US,
                    "a",
                    "get",
                    1,
                    CLIENT,
                    ERROR,
                    "refused",
                    attributes,
                    {},
                    "s",
                    [Event(NOW + US, "ws", {})],
                )
            ],
        )
        for wrong in {"id": "x"}, {"duration": "5"}, {"timestamp": None}, {"timestamp": 2**62}, {"tags": []}:
            reply = post([{**full, "id": "3"}, {**least, **wrong}])
            self.assertEqual((reply.status, b"span 2" in reply.body), (400, True), reply)
        self.assertEqual([span.span_id for span in traces.trace(self.tide, 7, "zipkin")], [2, 3])
        self.assertEqual(post([{**full, "id": "4", "duration": -3}]).status, 202)
        self.assertEqual([post(least).status, post([1]).status, post([least], PROTOBUF).status], [400, 400, 415])

    def test_thrift_is_mapped_as_by_the_collector(self):
        typed = {"text": "ü", "double": 0.5, "yes": True, "no": False, "long": -(2**63), "binary": b"\0\xff"}
        cases = [
            (
                {"span.kind": "client", "error": True, "otel.status_description": "no", **typed},
                dict(kind=CLIENT, status=ERROR, message="no", attributes=typed),
            ),
            ({"span.kind": "other", "error": False}, dict(attributes={"span.kind": "other", "error": False})),
            (
                {"otel.status_code": "OK", "http.status_code": 500, "otel.library.name": "l"},
                dict(status=OK, scope="l", attributes={"http.status_code": 500}),
            ),
            (
                {"span.kind": "server", "http.status_code": "404"},
                dict(kind=SERVER, attributes={"http.status_code": "404"}),
            ),
            (
                {"span.kind": "client", "http.status_code": 404.0},
                dict(kind=CLIENT, status=ERROR, attributes={"http.status_code": 404.0}),
            ),
        ] * 3
        for high, (protocol, port) in enumerate(self.udp_ports.items()):
            low = 2**63 + 5
            references = [{1: I32(0), 2: low, 3: high, 4: 77}, {1: I32(1), 2: 8, 3: 0, 4: 9}]
            log = {1: NOW // US + 1, 2: thrift.tags({"event": "retry", "attempt": 2})}
            python_log = {1: NOW // US + 2, 2: thrift.tags({"message": "exception"})}
            spans = [
                {
                    1: low,
                    2: high,
                    3: i + 1,
                    4: 0,
                    5: "pay",
                    6: references,
                    7: I32(1),
                    8: NOW // US,
                    9: 3000,
                    10: thrift.tags(tags),
                    11: [log, python_log],
                    99: {1: "unknown"},
                }
                for i, (tags, _) in enumerate(cases)
            ]
            datagram = thrift.emit_batch(protocol, "shop", {"hostname": "h"}, spans)
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
                for sent in (b"", datagram.replace(b"pay", b"cut")[:-1], datagram):
                    udp.sendto(sent, ("127.0.0.1", port))
            common = Span(
                high << 64 | low,
                0,
                NOW,
                3 * MS,
                "shop",
                "pay",
                77,
                resource={"host.name": "h"},
                events=[
                    Event(NOW + US, "retry", {"attempt": 2}),
                    Event(NOW + 2 * US, "exception", {"message": "exception"}),
                ],
                links=[Link(8, 9, {"opentracing.ref_type": "follows_from"})],
            )
            self.assertEqual(
                wait_until(lambda: traces.trace(self.tide, common.trace_id, "udp")),
                [dataclasses.replace(common, span_id=i + 1, **fields) for i, (_, fields) in enumerate(cases)],
            )
        self.tide.wait_for_log("is not a message in Thrift's compact or binary protocol")

    def test_bench_finds_what_it_has_written_and_notices_what_is_missing(self):
        def bench(*options):
            return subprocess.run(
                [
                    PROGRAM,
                    "bench",
                    "traces",
                    "--url",
                    "http://127.0.0.1:%d" % self.tide.port,
                    "--spans",
                    "5k",
                    "--end",
                    str(NOW // S),
                    *options,
                ],
                capture_output=True,
                text=True,
                check=False,
            )

        self.assertEqual(bench("--tenant", "bench", "--no-writes").returncode, 3)
        done = bench("--tenant", "bench")
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertIn("traces.retention", bench("--tenant", "short", "--history", "2d").stderr)


class OwnSpans(unittest.TestCase):
    def test_they_are_stored_and_their_exports_are_not_traced(self):
        port = free_port()
        with Tidemark(
            port=port, config="tracing: {store: true, endpoint: 'http://127.0.0.1:%d', sampling_fraction: 1}" % port
        ) as tide:
            # The spans of the first export would be sent before those of the second write, or with them.
            for trace_id in (1, 2):
                traces.store(
                    tide, [Span(9, 1, NOW)], tenant="user", headers={"traceparent": "00-%032x-%016x-01" % (trace_id, 1)}
                )
                for tenant in ("_tidemark", "anonymous"):
                    wait_until(
                        lambda: sorted(span.name for span in traces.trace(tide, trace_id, tenant)) == ["push", "write"]
                    )
            found = tide.get(
                "/tempo/api/search",
                tenant="_tidemark",
                q='{name = "write"}',
                start=NOW // S - 3600,
                end=NOW // S + 86400,
            ).json()
            self.assertEqual(sorted(int(trace["traceID"], 16) for trace in found["traces"]), [1, 2])


if __name__ == "__main__":
    unittest.main()
