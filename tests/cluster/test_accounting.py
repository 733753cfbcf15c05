"""Each received sample, log entry and span is counted as stored, duplicate or rejected, and each rejection shows with
its sender and reason: in one process, and in a cluster."""
import concurrent.futures
import json
import re
import struct
import time
import unittest
import zlib

import logs
import traces
from cluster import Cluster
from proto import Fixed64, fields, message
from rpc import Connection
from tidemark import OWN_TENANT, Tidemark, crc32c, free_port, histogram, snappy, v1_series
from waiting import eventually, wait_until

NOW_S = int(time.time())
NOW_MS, NOW_NS = NOW_S * 1000, NOW_S * 10**9
DAY_MS, DAY_NS = 86400 * 1000, 86400 * 10**9
JSON, PROTOBUF = "application/json", "application/x-protobuf"
CONFIG = """write: {max_recv_msg_size: 16KiB}
ha: {replica_label: replica, cluster_label: cluster}
write_relabel_configs: [{source_labels: [__name__], regex: unwanted, action: drop}]
limits: {tenants: [{name: slow, ingestion_rate: 1, ingestion_burst_size: 1}]}
"""


def otlp_bodies(ns):
    """Returns a request with one item for each signal."""
    gauge = message({1: "gauge", 5: message({1: message({3: Fixed64(ns), 4: Fixed64(1)})})})
    return {
        "metrics": message({1: message({2: message({2: gauge})})}),
        "logs": logs.otlp_body("a", (ns, "line")),
        "traces": traces.protobuf_body([traces.Span(1, ns, ns)]),
    }


def snappy_stream(data):
    crc = crc32c(data)
    chunk = struct.pack("<I", ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF) + snappy(data)
    return b"\xff\6\0\0sNaPpY" + struct.pack("<I", len(chunk) << 8) + chunk


class Accounting:
    """Writes go to `first`, and their retries to `second`."""

    def counts(self, tenant, signal):
        """Returns the counters that are not 0, by their reason or their name."""
        pattern = r'tide_distributor_(\w+)_(items|requests)_total\{tenant="%s",signal="%s"(?:,reason="(\w+)")?\}'
        found = {}
        for node in {self.first, self.second}:
            for name, value in node.metrics().items():
                if value and (match := re.fullmatch(pattern % (tenant, signal), name)):
                    key = (match[3] or match[1]) + (" requests" if match[2] == "requests" else "")
                    found[key] = found.get(key, 0) + value
        return found

    def assert_listed(self, tenant, pattern):
        def errors():
            senders = self.querier.get("/api/v1/status/senders", tenant=tenant).json()["data"]
            return "\n".join("%s %s" % (sender["address"], sender.get("lastError")) for sender in senders)

        eventually(lambda: self.assertRegex(errors(), "127.0.0.1 " + pattern))

    def test_samples(self):
        body = b"".join(v1_series({"__name__": "a", "n": str(n)}, [(NOW_MS, 1.0)]) for n in range(10))
        body += v1_series({"__name__": "h"}, [], histograms=[histogram(NOW_MS, 0, 0.0)])
        self.first.write(body, tenant="s")
        body += v1_series({"__name__": "a", "n": "0"}, [(NOW_MS, 2.0), (NOW_MS - 1, 2.0), (NOW_MS + DAY_MS, 2.0)])
        body += v1_series({"nameless": "x"}, [(NOW_MS - 1, 1.0), (NOW_MS, 1.0)])
        self.second.write(body + v1_series({"__name__": "unwanted"}, [(NOW_MS, 1.0)]), tenant="s")
        self.assertEqual(
            self.counts("s", "metrics"),
            dict(
                received=28, stored=12, duplicate=11, duplicate_timestamp=1, too_new=1, labels_invalid=2, relabeling=1
            ),
        )
        total = self.querier.query("sum(count_over_time(a[1m])) + sum(count_over_time(h[1m]))", NOW_S, "s")
        self.assertEqual(total[0]["value"][1], "12")

    def test_a_second_pass_of_the_distributor_is_not_a_duplicate(self):
        for fields_of_point in "a=1", "a=2,b=2,c=2":
            logs.post(self.first, "/write", "m %s %d" % (fields_of_point, NOW_NS), tenant="passes")
        self.assertEqual(self.counts("passes", "metrics"), dict(received=4, stored=4))

    def test_the_samples_of_a_second_ha_replica_are_duplicates(self):
        for n, node in enumerate((self.first, self.second)):
            node.write(v1_series({"__name__": "a", "cluster": "c", "replica": str(n)}, [(NOW_MS + n, 1.0)]), tenant="h")
        self.assertEqual(self.counts("h", "metrics"), dict(received=2, stored=1, duplicate=1))

    def test_each_sample_of_a_rejected_point_or_line_counts(self):
        def attributes(**values):
            return traces.json_attributes(values)

        point = {"timeUnixNano": NOW_NS, "count": 2, "sum": 3, "explicitBounds": [1], "bucketCounts": [1, 1]}
        points = [point, {**point, "attributes": attributes(long="x" * 5000)}]
        metric = {"name": "h", "histogram": {"aggregationTemporality": 2, "dataPoints": points}}
        resource = {"attributes": attributes(host="h", **{"service.name": "s"})}
        body = {"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]}
        logs.post(self.first, "/v1/metrics", json.dumps(body), JSON, tenant="p")
        self.assertEqual(self.counts("p", "metrics"), dict(received=9, stored=5, labels_invalid=4))
        logs.post(self.first, "/write", "m a=1,b=2\nm,long=%s a=1,b=2\nm" % ("x" * 5000), tenant="i")
        logs.post(self.first, "/api/v1/import/prometheus", "# TYPE a gauge\na 1\nb\nunwanted 1", tenant="i")
        self.assertEqual(self.counts("i", "metrics"), dict(received=8, stored=3, line_invalid=4, relabeling=1))

    def test_zipkin(self):
        body = json.dumps([{"traceId": "1", "id": "1", "timestamp": NOW_MS}])
        reply = logs.post(self.first, "/api/v2/spans", body, JSON, tenant="z")
        self.assertIn(b"seems to be in milliseconds, but must be in microseconds", reply.body)
        logs.post(self.first, "/api/v2/spans", b"x" * 20000, JSON, tenant="z")
        self.assertEqual(self.counts("z", "traces"), {"received": 1, "time_unit": 1, "too_large requests": 1})

    def test_log_entries(self):
        entries = [(NOW_NS, "a"), (NOW_NS, "a"), (NOW_NS, "b"), (NOW_NS + DAY_NS, "c")]
        for node in self.first, self.second:
            logs.push(node, [({"app": str(n)}, entries) for n in range(5)], "l")
            logs.post(node, "/_bulk", logs.bulk_body(['{"@timestamp":%d}' % NOW_MS] * 3 + ["[]"]), tenant="l")
        self.assertEqual(
            self.counts("l", "logs"), dict(received=48, stored=13, duplicate=23, too_new=10, line_invalid=2)
        )
        self.assertEqual(len(logs.lines(self.querier, '{service_name=~".+"}', NOW_NS, NOW_NS + 1, tenant="l")), 13)

    def test_spans(self):
        for node in self.first, self.second:
            traces.push(node, [traces.Span(trace_id, 1, NOW_NS) for trace_id in (0, 1, 1, 2, 3, 4)], "t")
        self.assertEqual(self.counts("t", "traces"), dict(received=12, stored=4, duplicate=6, span_invalid=2))
        self.assertEqual(len(traces.search(self.querier, NOW_NS - 10**9, NOW_NS + 10**9, "t")), 4)
        self.assert_listed("t", "200 .*the trace id is missing")

    def test_timestamps_in_the_wrong_unit(self):
        def remote_write(ms):
            return snappy(v1_series({"__name__": "a"}, [(ms, 1.0)]))

        logs.post(self.first, "/api/v1/write", remote_write(NOW_MS), PROTOBUF, tenant="u")
        requests = [
            ("/api/v1/write", remote_write(NOW_S), "seconds"),
            ("/api/v1/write", remote_write(NOW_NS), "nanoseconds"),
            ("/api/v1/import/prometheus", "a 1 %d" % (NOW_MS * 1000), "microseconds"),
            ("/write?precision=s", "a b=1 %d" % NOW_MS, "milliseconds"),
        ]
        for value, unit in (NOW_S, "seconds"), (NOW_MS, "milliseconds"), (NOW_MS * 1000, "microseconds"):
            requests += [("/v1/" + signal, body, unit) for signal, body in otlp_bodies(value).items()]
            requests += [
                ("/write", "a b=1 %d" % value, unit),
                (logs.PUSH, snappy(logs.protobuf_body([({"a": "b"}, [(value, "x")])])), unit),
            ]
        for path, body, unit in requests:
            reply = logs.post(self.first, path, body, isinstance(body, bytes) and PROTOBUF, tenant="u")
            self.assertIn(b"seems to be in " + unit.encode(), reply.body, path)
        self.assertEqual(self.counts("u", "metrics"), dict(received=11, stored=1, time_unit=10))
        self.assertEqual(self.counts("u", "logs"), dict(received=6, time_unit=6))
        self.assertEqual(self.counts("u", "traces"), dict(received=3, time_unit=3))

    def test_requests_that_fail_as_a_whole(self):
        for signal in "metrics", "logs", "traces":
            for body, kind, status, text in [
                (b"x" * 20000, PROTOBUF, 413, "20000 bytes"),
                (b"x" * 30000, JSON, 413, "30000 bytes"),
                (b"x", "text/html", 415, "text/html"),
                (b"{", JSON, 400, "JSON"),
            ]:
                reply = logs.post(self.first, "/v1/" + signal, body, kind, tenant=signal)
                self.assertIn(text, reply.json()["message"] if kind == JSON else fields(reply.body)[2][0].decode())
                self.assert_listed(signal, "%d .*%s" % (status, text))
            self.assertEqual(
                self.counts(signal, signal), {"too_large requests": 2, "media_type requests": 1, "invalid requests": 1}
            )
        self.assertEqual(logs.post(self.first, "/_bulk", b"x" * 20000).json()["status"], 413)

    def test_a_wrong_path(self):
        logs.post(self.first, "/v1/logs/v1/logs", b"", PROTOBUF, tenant="lost")
        self.assert_listed("lost", "404 /v1/logs/v1/logs")
        self.assertEqual(self.counts("", "unknown"), {"not_found requests": 1})
        logs.post(self.first, "/elasticsearch/a/_update/1", b"{}", JSON, tenant="lost")
        self.assert_listed("lost", "404 /elasticsearch/a/_update/1")

    def test_the_rate_limit(self):
        for _ in range(2):
            self.first.write(v1_series({"__name__": "a"}, [(NOW_MS + n, 1.0) for n in range(500)]), tenant="slow")
        self.assertEqual(self.counts("slow", "metrics"), {"received": 500, "stored": 500, "throttled requests": 1})

    def test_each_compression_for_each_signal(self):
        ways = {
            "deflate": zlib.compress,
            "zlib": zlib.compress,
            "snappy": snappy_stream,
            "x-snappy-framed": snappy_stream,
        }
        for signal, body in otlp_bodies(NOW_NS).items():
            for encoding, compress in ways.items():
                logs.post(self.first, "/v1/" + signal, compress(body), PROTOBUF, encoding, "c")
            self.assertEqual(self.counts("c", signal), dict(received=4, stored=1, duplicate=3))

    def test_pushes_without_timestamps_never_conflict(self):
        def push(n):
            return logs.post((self.first, self.second)[n % 2], "/metrics/job/j", "done %d\n" % n, tenant="p").status

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(push, range(200))), {200})
        self.assertEqual(logs.post(self.first, "/metrics/job/j", "twice 1\ntwice 2\n", tenant="p").status, 400)

    def test_created_databases_of_influxdb_are_listed(self):
        def databases(tenant):
            return self.second.get("/query", tenant, q="show databases;").json()["results"][0]["series"][0]["values"]

        for name in "home", "%22my+home%22+WITH+DURATION+1d", "home":
            self.assertEqual(logs.post(self.first, "/query?q=CREATE+DATABASE+" + name, b"", tenant="i").status, 200)
        eventually(lambda: self.assertEqual(databases("i"), [["my home"], ["home"]]))
        self.assertEqual(databases("other"), [])


class OneProcess(Accounting, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.grpc = "127.0.0.1:%d" % free_port()
        tide = cls.enterClassContext(Tidemark(config=CONFIG + "otlp: {grpc_listen: '%s'}" % cls.grpc))
        cls.first = cls.second = cls.querier = tide

    def test_a_retried_delta_is_a_duplicate(self):
        delta = message({1: "orders", 7: message({1: message({3: Fixed64(NOW_NS), 6: Fixed64(1)}), 2: 1})})
        for _ in range(2):
            logs.post(self.first, "/v1/metrics", message({1: message({2: message({2: delta})})}), PROTOBUF, tenant="d")
        self.assertEqual(self.counts("d", "metrics"), dict(received=2, stored=1, duplicate=1))

    def test_a_call_of_grpc_that_is_too_large(self):
        with Connection(self.grpc) as connection:
            method = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
            connection.result(connection.call(method, b"x" * 20000, {"x-scope-orgid": "g"}))
        self.assertEqual(self.counts("g", "traces"), {"too_large requests": 1})
        self.assert_listed("g", "413 .*write.max_recv_msg_size")

    def test_single_rejections_raise_the_shipped_alerts(self):
        def firing():
            alerts = tide.get("/api/v1/alerts", OWN_TENANT).json()["data"]["alerts"]
            labels = [alert["labels"] for alert in alerts if alert["state"] == "firing"]
            return {(of["alertname"], of["tenant"], of["signal"], of["reason"]) for of in labels if "reason" in of}

        with Tidemark(config=CONFIG + "self_scrape: {interval: 1s, evaluation_interval: 1s}") as tide:
            tide.write(v1_series({"__name__": "unwanted"}, [(NOW_MS, 1.0)]))
            logs.post(tide, "/v1/logs", b"x" * 20000, PROTOBUF, tenant="a", headers={"User-Agent": "backlog"})
            traces.push(tide, [traces.Span(1, 1, NOW_MS)], "b")
            self.assertRegex(tide.wait_for_log("backlog"), "127.0.0.1.*413.*20000 bytes")
            wait_until(lambda: len(firing()) >= 2, firing)
            self.assertEqual(
                firing(),
                {
                    ("TidemarkWritesRejected", "a", "logs", "too_large"),
                    ("TidemarkItemsRejected", "b", "traces", "time_unit"),
                },
            )


class InACluster(Accounting, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # Without replicas no leader changes, after which a distributor would repeat a push by itself.
        cluster = cls.enterClassContext(Cluster(ingesters=2, queriers=1, shards=4, replication=1, more=CONFIG))
        cluster.wait_settled()
        cls.cluster, cls.ingester = cluster, cluster.ingesters[1]
        cls.first, cls.second = cluster.distributors
        (cls.querier,) = cluster.queriers

    def test_writes_during_an_outage_count_as_stored_once(self):
        def send_all():
            writes = [
                lambda: self.first.write(
                    b"".join(v1_series({"__name__": "a%d" % n}, [(NOW_MS, 1.0)]) for n in range(50)), tenant="o"
                ),
                lambda: logs.push(self.first, [({"app": str(n)}, [(NOW_NS, "x")]) for n in range(50)], "o"),
                lambda: traces.push(self.first, [traces.Span(n + 1, 1, NOW_NS) for n in range(50)], "o"),
            ]
            with concurrent.futures.ThreadPoolExecutor(3) as pool:
                return list(pool.map(lambda write: write().status, writes))

        self.ingester.kill()
        self.assertEqual(send_all(), [503] * 3)
        self.ingester.start()
        self.cluster.wait_ready()
        self.cluster.wait_settled()
        wait_until(lambda: max(send_all()) < 300)
        for signal in "metrics", "logs", "traces":
            counts = self.counts("o", signal)
            self.assertEqual((counts["stored"], counts["received"] % 50), (50, 0), counts)
            self.assertEqual(counts["received"], 50 + counts.get("duplicate", 0) + counts["unavailable"])
            self.assertIn("unavailable requests", counts)

    def test_a_failed_write_of_lines_without_timestamps_is_logged(self):
        def send(tenant, **fields):
            body = "\n".join(json.dumps(dict(fields, app=str(n))) for n in range(50))
            return logs.post(self.first, "/api/v1/import/logs?label_fields=app", body, tenant=tenant).status

        self.ingester.kill()
        self.assertEqual([send("dated", ts=NOW_S), send("undated")], [503, 503])
        self.assertIn("tenant=undated lines=50", self.first.wait_for_log("may store them twice"))
        self.ingester.start()
        self.cluster.wait_ready()
        self.cluster.wait_settled()


if __name__ == "__main__":
    unittest.main()
