"""OpenTelemetry metrics over HTTP: their series, and the responses to data that cannot be stored."""
import gzip
import json
import struct
import time
import unittest

from rpc import END_STREAM, Stream
from tidemark import Tidemark, field_bytes, field_double, field_varint, free_port, varint
from waiting import wait_until

PATH = "/api/v1/otlp/v1/metrics"
PROTOBUF, JSON = "application/x-protobuf", "application/json"
NOW = 1700000000
DELTA, CUMULATIVE = 1, 2
EXPORT = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"


def fixed(number, value):
    return varint(number << 3 | 1) + struct.pack("<Q", value)


def attributes(number, values):
    return b"".join(
        field_bytes(number, field_bytes(1, key) + field_bytes(2, field_bytes(1, value)))
        for key, value in values.items()
    )


def request(*metrics, resource=None):
    resource = {"service.name": "shop", "host.name": "h1"} if resource is None else resource
    scope = b"".join(field_bytes(2, metric) for metric in metrics)
    return field_bytes(1, field_bytes(1, attributes(1, resource)) + field_bytes(2, scope))


def metric(name, field, points, unit="", temporality=0, monotonic=False):
    data = (
        b"".join(field_bytes(1, point) for point in points) + field_varint(2, temporality) + field_varint(3, monotonic)
    )
    return field_bytes(1, name) + field_bytes(2, "Its help.") + field_bytes(3, unit) + field_bytes(field, data)


def number(value, second=NOW, labels=None):
    return fixed(3, second * 10**9) + field_double(4, value) + attributes(7, labels or {})


def histogram(bounds, counts, total):
    packed = field_bytes(6, struct.pack("<%dQ" % len(counts), *counts)) + field_bytes(
        7, struct.pack("<%dd" % len(bounds), *bounds)
    )
    return fixed(3, NOW * 10**9) + fixed(4, sum(counts)) + field_double(5, total) + packed


def partial(body):
    """Reads ExportMetricsServiceResponse.partial_success as (rejected data points, message)."""
    if not body:
        return 0, ""
    inner = body[2:] if body[1] < 0x80 else body[3:]
    start = inner.index(b"\x12")
    return inner[1], inner[start + (2 if inner[start + 1] < 0x80 else 3) :].decode()


class Otlp(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tide = Tidemark(config="otlp: {promote_resource_attributes: [host.name]}\n").start()

    @classmethod
    def tearDownClass(cls):
        cls.tide.close()

    def send(self, body, content_type=PROTOBUF, path=PATH, **headers):
        return self.tide.request("POST", path, body, dict({"Content-Type": content_type}, **headers))

    def series(self, selector):
        return {tuple(sorted(s["metric"].items())): s["value"][1] for s in self.tide.query(selector, NOW)}

    def test_series_of_each_path_and_encoding(self):
        bodies = [
            (PATH, {}, request),
            ("/otlp/v1/metrics", {"Content-Encoding": "gzip"}, lambda *m: gzip.compress(request(*m))),
            ("/v1/metrics", {}, request),
        ]
        for n, (path, headers, make) in enumerate(bodies):
            for value in (1.0, 2.0):  # The second request finds its series in the cache.
                point = number(value, NOW - 2 + int(value), {"http.method": "GET"})
                reply = self.send(make(metric("path.%d" % n, 7, [point], "By", CUMULATIVE, True)), path=path, **headers)
                self.assertEqual((reply.status, reply.body, reply.headers["Content-Type"]), (200, b"", PROTOBUF), reply)
            self.assertEqual(
                self.series("path_%d_bytes_total" % n),
                {
                    (
                        ("__name__", "path_%d_bytes_total" % n),
                        ("host_name", "h1"),
                        ("http_method", "GET"),
                        ("instance", "h1"),
                        ("job", "shop"),
                    ): "2"
                },
            )
        self.assertEqual(
            self.series('target_info{job="shop"}'),
            {(("__name__", "target_info"), ("host_name", "h1"), ("instance", "h1"), ("job", "shop")): "1"},
        )
        metadata = self.tide.get("/api/v1/metadata", metric="path_0_bytes_total").json()["data"]
        self.assertEqual(metadata, {"path_0_bytes_total": [{"type": "counter", "help": "Its help.", "unit": "By"}]})

    def test_known_series_are_found_in_any_order_of_fields(self):
        def data_first(second, name="ordered", unit="s"):
            data = field_bytes(5, field_bytes(1, number(float(second - NOW), second)))
            return request(data + field_bytes(3, unit) + field_bytes(2, "Its help.") + field_bytes(1, name))

        with Tidemark(config="self_scrape: {interval: 0s}\n") as tide:
            with_labels = []
            for body in data_first(NOW - 2), data_first(NOW - 1), data_first(NOW, unit="By"), data_first(NOW, "other"):
                self.assertEqual(tide.request("POST", PATH, body, {"Content-Type": PROTOBUF}).status, 200)
                with_labels.append(tide.metrics()["tide_distributor_series_with_labels_total"])
            self.assertEqual([count - with_labels[0] for count in with_labels], [0, 0, 1, 2])
            found = {s["metric"]["__name__"]: s["value"][1] for s in tide.query('{__name__=~"o.*"}', NOW)}
            self.assertEqual(found, {"ordered_seconds": "-1", "ordered_bytes": "0", "other_seconds": "0"})

    def test_senders_without_an_instance_id_do_not_mix(self):
        pod = {"k8s.namespace.name": "n", "host.name": "node", "container.id": "changes"}
        instances = {
            "n/a": {**pod, "k8s.pod.name": "a"},
            "n/b": {**pod, "k8s.pod.name": "b"},
            "n/b/sidecar": {**pod, "k8s.pod.name": "b", "k8s.container.name": "sidecar"},
            "n/uid": {**pod, "k8s.pod.uid": "uid"},
            "c1": {"container.id": "c1", "host.name": "h"},
            "h/7": {"host.name": "h", "process.pid": "7"},
            "h/8": {"host.name": "h", "process.pid": "8"},
            "given": {**pod, "k8s.pod.name": "a", "service.instance.id": "given"},
            "": {"os.type": "linux"},
        }
        for second in range(NOW - 60, NOW + 1, 10):
            for n, resource in enumerate(instances.values()):
                total = metric("served", 7, [number(1000.0 * n + 2 * second, second)], "", CUMULATIVE, True)
                self.assertEqual(self.send(request(total, resource={"service.name": "many", **resource})).body, b"")
        rates = self.tide.query("sum by (instance) (rate(served_total[1m]))", NOW)
        self.assertEqual(
            {one["metric"].get("instance", ""): round(float(one["value"][1]), 9) for one in rates},
            dict.fromkeys(instances, 2),
        )
        self.assertEqual(len(self.series("served_total * on (job, instance) group_left target_info")), len(instances))

    def test_a_derived_instance_does_not_replace_that_of_a_point(self):
        self.send(request(metric("probed", 5, [number(1.0, labels={"instance": name}) for name in "ab"])))
        self.assertEqual(sorted(dict(labels)["instance"] for labels in self.series("probed")), ["a", "b"])

    def test_histogram(self):
        self.assertEqual(
            self.send(request(metric("h", 9, [histogram([0.5, 10], [1, 2, 4], 99.5)], "s", CUMULATIVE))).status, 200
        )
        got = {
            dict(labels)["__name__"] + dict(labels).get("le", ""): value
            for labels, value in self.series('{__name__=~"h_seconds.*"}').items()
        }
        self.assertEqual(
            got,
            {
                "h_seconds_bucket0.5": "1",
                "h_seconds_bucket10": "3",
                "h_seconds_bucket+Inf": "7",
                "h_seconds_count": "7",
                "h_seconds_sum": "99.5",
            },
        )

    def test_counts_of_exponential_buckets_need_not_be_packed(self):
        counts = field_varint(2, 300) + b"\x10\x00" + field_bytes(2, bytes([1, 2])) + field_varint(2, 4)
        point = fixed(3, NOW * 10**9) + fixed(4, 307) + field_bytes(8, counts)
        reply = self.send(request(metric("unpacked", 10, [point], "", CUMULATIVE)))
        self.assertEqual((reply.status, reply.body), (200, b""))
        (series,) = self.tide.query("unpacked", NOW)
        self.assertEqual(
            [bucket[2:] for bucket in series["histogram"][1]["buckets"]],
            [["2", "300"], ["8", "1"], ["16", "2"], ["32", "4"]],
        )

    def test_the_zero_threshold_is_kept(self):
        def send(name, threshold):
            point = fixed(3, NOW * 10**9) + fixed(4, 10) + fixed(7, 8) + field_double(14, threshold)
            point += field_bytes(8, field_varint(1, 10) + field_varint(2, 2))
            return self.send(request(metric(name, 10, [point], "", CUMULATIVE)))

        self.assertEqual(send("wide", 20.0).body, b"")
        point = {"timeUnixNano": str(NOW * 10**9), "count": 10, "zeroCount": 8, "zeroThreshold": 20}
        point["positive"] = {"offset": 5, "bucketCounts": [2]}
        one = {"name": "wide_json", "exponentialHistogram": {"aggregationTemporality": 2, "dataPoints": [point]}}
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [one]}]}]})
        self.assertEqual(self.tide.request("POST", PATH, body, {"Content-Type": JSON}).status, 200)
        for name in "wide", "wide_json":
            self.assertEqual(self.tide.query("histogram_quantile(0.5, %s)" % name, NOW)[0]["value"][1], "12.5")
        for threshold in -1.0, float("nan"), float("inf"):
            self.assertIn(b"its zero threshold is", send("no_threshold", threshold).body)
        self.assertEqual(self.tide.query("no_threshold", NOW), [])

    def test_kept_identifying_attributes_are_enough_for_target_info(self):
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]}
        one = {"name": "g", "gauge": {"dataPoints": [{"timeUnixNano": str(NOW * 10**9), "asInt": 1}]}}
        body = json.dumps({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [one]}]}]})
        with Tidemark(config="otlp: {keep_identifying_resource_attributes: true}") as tide:
            self.assertEqual(tide.request("POST", PATH, body, {"Content-Type": JSON}).status, 200)
            self.assertEqual(
                [series["metric"] for series in tide.query("target_info", NOW)],
                [{"__name__": "target_info", "job": "shop", "service_name": "shop"}],
            )

    def test_json(self):
        point = {
            "timeUnixNano": str(NOW * 10**9),
            "asInt": "7",
            "attributes": [
                {"key": "list", "value": {"arrayValue": {"values": [{"stringValue": "a"}, {"doubleValue": 0.5}]}}}
            ],
        }
        body = {
            "resourceMetrics": [
                {"scopeMetrics": [{"metrics": [{"name": "from.json", "gauge": {"dataPoints": [point]}, "new": 1}]}]}
            ]
        }
        reply = self.send(json.dumps(body), "application/json; charset=utf-8")
        self.assertEqual((reply.status, reply.json(), reply.headers["Content-Type"]), (200, {}, JSON))
        self.assertEqual(self.series("from_json"), {(("__name__", "from_json"), ("list", '["a",0.5]')): "7"})
        point["timeUnixNano"] = "0"
        reply = self.send(json.dumps(body), JSON)
        self.assertEqual(reply.json()["partialSuccess"]["rejectedDataPoints"], "1")

    def send_json(self, *metrics, resource=()):
        """Sends metrics that are JSON texts. Returns partialSuccess."""
        text = '{"resource_metrics": [{"resource": {"attributes": [%s]}, "scopeMetrics": [{"metrics": [%s]}]}]}' % (
            ",".join(resource),
            ",".join(metrics),
        )
        reply = self.send(text.replace("NOW", '"%d"' % (NOW * 10**9)).encode("latin-1"), JSON)
        self.assertEqual(reply.status, 200, reply)
        return reply.json().get("partialSuccess", {})

    def test_attribute_values_of_all_types(self):
        """Source: OpenTelemetry, "AnyValue representation for non-OTLP protocols". The Collector sorts the keys of a
        map."""
        entries = [
            {"key": "z", "value": {"boolValue": False}},
            {
                "key": "a",
                "value": {
                    "arrayValue": {"values": [{}, {"bytesValue": "AP8="}, {"stringValue": 'q"'}, {"kvlistValue": {}}]}
                },
            },
        ]
        cases = {
            "bool": ({"boolValue": True}, "true"),
            "int": ({"intValue": str(-(2**63))}, "-9223372036854775808"),
            "small": ({"doubleValue": 1e-7}, "1e-7"),
            "large": ({"doubleValue": 1e21}, "1e+21"),
            "whole": ({"doubleValue": 1e6}, "1000000"),
            "bytes": ({"bytesValue": "+/8="}, "+/8="),
            "infinite": ({"doubleValue": "-Infinity"}, "-Infinity"),
            "list": ({"arrayValue": {"values": [{"stringValue": "<R&D>"}, {"doubleValue": "NaN"}]}}, '["<R&D>","NaN"]'),
            "map": ({"kvlistValue": {"values": entries}}, r'{"a":[null,"AP8=","q\"",{}],"z":false}'),
        }
        point = {
            "timeUnixNano": NOW * 10**9,
            "asInt": 1,
            "attributes": [{"key": key, "value": case[0]} for key, case in cases.items()],
        }
        self.assertEqual(self.send_json(json.dumps({"name": "typed", "gauge": {"dataPoints": [point]}})), {})
        (series,) = self.tide.query("typed", NOW)
        self.assertEqual(series["metric"], dict({key: case[1] for key, case in cases.items()}, __name__="typed"))

    def test_labels_of_scope_and_resource(self):
        """Source: OpenTelemetry, "Prometheus and OpenMetrics Compatibility"."""
        scope = field_bytes(1, "library") + field_bytes(2, "1.2") + attributes(3, {"my.key": "v", "name": "dropped"})
        point = number(1.0, labels={"a_b": "3", "a.b": "1", "a/b": "2", "zone": "of the point"})
        resource = {
            "service.namespace": "eu",
            "service.name": "shop",
            "service.instance.id": "i1",
            "zone": "z",
            "pid": "7",
        }
        metrics = (
            field_bytes(1, scope)
            + field_bytes(2, metric("scoped", 5, [point]))
            + field_bytes(3, "https://schema.example/1")
        )
        body = field_bytes(1, field_bytes(1, attributes(1, resource)) + field_bytes(2, metrics))
        common = {
            "job": "eu/shop",
            "instance": "i1",
            "service_namespace": "eu",
            "service_name": "shop",
            "service_instance_id": "i1",
        }
        with Tidemark(
            config="otlp: {promote_scope_metadata: true, promote_all_resource_attributes: true, "
            "ignore_resource_attributes: [pid], keep_identifying_resource_attributes: true}\n"
        ) as tide:
            reply = tide.request("POST", PATH, body, {"Content-Type": PROTOBUF})
            self.assertEqual((reply.status, reply.body), (200, b""))
            self.assertEqual(
                [series["metric"] for series in tide.query("scoped", NOW)],
                [
                    dict(
                        common,
                        __name__="scoped",
                        a_b="1;2;3",
                        zone="of the point",
                        otel_scope_name="library",
                        otel_scope_version="1.2",
                        otel_scope_my_key="v",
                        otel_scope_schema_url="https://schema.example/1",
                    )
                ],
            )
            self.assertEqual(
                [series["metric"] for series in tide.query("target_info", NOW)],
                [dict(common, __name__="target_info", zone="z", pid="7")],
            )

    def test_exemplars_go_to_the_bucket_of_their_value(self):
        exemplars = b"".join(
            field_bytes(8, fixed(2, NOW * 10**9) + field_double(3, value) + attributes(7, {"user": "u"}))
            for value in (50.0, 1.0, 1.5)
        )
        self.send(request(metric("sampled", 9, [histogram([1, 10], [1, 1, 1], 52.5) + exemplars], "", CUMULATIVE)))
        found = self.tide.get(
            "/api/v1/query_exemplars", query='{__name__=~"sampled.*"}', start=NOW - 1, end=NOW + 1
        ).json()["data"]
        self.assertEqual(
            {
                series["seriesLabels"]["le"]: [(e["value"], e["labels"]["user"]) for e in series["exemplars"]]
                for series in found
            },
            {"1": [("1", "u")], "10": [("1.5", "u")], "+Inf": [("50", "u")]},
        )

    def test_all_exemplars_of_a_first_point_are_stored_once(self):
        """They are in no order, and some have the same time or value. The trace id replaces an attribute."""
        sent = [(NOW - n % 3, float(n % 2), bytes([n]) * 16) for n in (5, 12, 1, 7, 3, 6, 11)]

        def exemplars(field):
            return b"".join(
                field_bytes(
                    field,
                    fixed(2, at * 10**9)
                    + field_double(3, value)
                    + field_bytes(5, trace)
                    + attributes(7, {"trace_id": "x"}),
                )
                for at, value, trace in sent
            )

        body = request(
            metric("reservoir.sum", 7, [number(1.0) + exemplars(5)], "", CUMULATIVE, True),
            metric("reservoir.classic", 9, [histogram([1], [7, 0], 5.0) + exemplars(8)], "", CUMULATIVE),
            metric("reservoir.native", 10, [fixed(3, NOW * 10**9) + exemplars(11)], "", CUMULATIVE),
        )
        for _ in range(2):
            self.assertEqual(self.send(body).status, 200)
            found = self.tide.get("/api/v1/query_exemplars", query='{__name__=~"reservoir.*"}').json()["data"]
            self.assertEqual(
                [[(e["timestamp"], float(e["value"]), e["labels"]["trace_id"]) for e in s["exemplars"]] for s in found],
                3 * [[(at, value, trace.hex()) for at, value, trace in sorted(sent)]],
            )

    def test_a_truncated_field_is_noticed_at_every_depth(self):
        for depth in range(6):
            body = number(1.0)
            for level, field in enumerate((1, 5, 2, 2, 1, None)):  # From the data point out to the request.
                body += (field_bytes(1, "cut") if level == 2 else b"") + (
                    field_bytes(99, "unknown")[:-1] if level == depth else b""
                )
                body = field_bytes(field, body) if field else body
            reply = self.send(body)
            self.assertEqual(reply.status, 400, depth)
            self.assertIn(b"a length exceeds", reply.body)

    def assert_has_ignored(self, field, answer):
        self.assertEqual(int(answer.get("rejectedDataPoints", 0)), 0)
        self.assertIn('an item of "%s" is left out' % field, answer.get("errorMessage", ""))

    def test_json_of_protobuf_printers(self):
        self.assert_has_ignored(
            "exemplars",
            self.send_json(
                """{"name": "printed", "sum": {"aggregation_temporality": "AGGREGATION_TEMPORALITY_CUMULATIVE", "is_monotonic": true,
            "data_points": [{"time_unix_nano": NOW, "as_int": "7", "attributes": [{"key": "a", "value": {"string_value": "b"}}],
                             "exemplars": [{"time_unix_nano": NOW, "as_double": 1, "span_id": "AAECAwQFBgc="}, {"span_id": "?"}]}]}}"""
            ),
        )
        self.assertEqual(self.series("printed_total"), {(("__name__", "printed_total"), ("a", "b")): "7"})
        (found,) = self.tide.get("/api/v1/query_exemplars", query="printed_total", start=NOW - 1, end=NOW + 1).json()[
            "data"
        ]
        self.assertEqual([exemplar["labels"] for exemplar in found["exemplars"]], [{"span_id": "0001020304050607"}])

    def test_odd_values_in_json_cost_only_themselves(self):
        def gauge(name, members):
            return '{"name": "%s", "gauge": {"dataPoints": [{"timeUnixNano": NOW, %s}]}}' % (name, members)

        def labelled(value):
            return '"asInt": 1, "attributes": [{"key": "a", "value": {%s}}]' % value

        for n, (members, value, label) in enumerate(
            (
                ('"asDouble": 18446744073709552000', "18446744073709552000", None),
                ('"asInt": 18446744073709552000', "18446744073709552000", None),
                ('"asInt": "-9223372036854775808"', "-9223372036854776000", None),
                ('"asInt": 0.5', "0.5", None),
                ('"asDouble": -1e999', "-Inf", None),
                ('"asDouble": null', "NaN", None),
                ('"asDouble": NaN', "NaN", None),
                ('"asDouble": "Infinity"', "+Inf", None),
                ('"asDouble": null, "asInt": 3', "3", None),
                (labelled('"intValue": 1e21'), "1", "1e+21"),
                (labelled(r'"stringValue": "\ude00\ud83d\ude00\\ud83d\ud83d"'), "1", "\ufffd\U0001f600\\ud83d\ufffd"),
                (labelled('"stringValue": "cut\xf0\x9f", "doubleValue": null'), "1", "cut\ufffd"),
                ('"asInt": null', None, "has no value"),
                ('"asDouble": "many"', None, '"asDouble" is invalid'),
                ('"asInt": 1, "exemplars": [{"filteredAttributes": [{}], "filteredAttributes": []}]', None, "repeats"),
                (labelled('"boolValue": 5'), None, '"boolValue" is invalid'),
            )
        ):
            with self.subTest(members=members):
                answer = self.send_json(
                    gauge("odd_%d" % n, members),
                    gauge("beside_%d" % n, '"asInt": 7'),
                    resource=['{"key": "x", "value": 5}'],
                )
                self.assertEqual(list(self.series("beside_%d" % n).values()), ["7"])
                found = [(dict(labels).get("a"), sample) for labels, sample in self.series("odd_%d" % n).items()]
                if value is None:
                    self.assertEqual((found, answer["rejectedDataPoints"]), ([], "1"))
                    self.assertIn(label, answer["errorMessage"])
                else:
                    self.assertEqual(found, [(label, value)])
                    self.assert_has_ignored("attributes", answer)
        self.assertEqual(
            self.send_json(
                """{"name": "endless", "histogram": {"aggregationTemporality": 2, "dataPoints": [
            {"timeUnixNano": NOW, "count": 3, "explicitBounds": [1, null], "bucketCounts": [1, 2, 0]}]}}"""
            ),
            {},
        )
        self.assertEqual(
            {dict(labels)["le"]: value for labels, value in self.series("endless_bucket").items()},
            {"1": "1", "+Inf": "3"},
        )

    def assert_warns_of_target_info(self, reply):
        rejected, message = partial(reply.body)
        self.assertEqual((reply.status, rejected), (200, 0))
        self.assertIn("an attribute of target_info", message)

    def test_long_attributes_of_resources_and_exemplars_cost_only_themselves(self):
        point = number(1.0) + field_bytes(5, fixed(2, NOW * 10**9) + attributes(7, {"statement": "x" * 70000}))
        resource = {"service.name": "java", "process.command_line": "x" * 70000, "cut": b"\xf0\x9f", "rack": "7"}
        resource["process.command_args"] = "x" * 5000
        counter = 'tide_distributor_client_errors_total{reason="value_ignored"}'
        before = self.tide.metrics()[counter]
        reply = self.send(request(metric("of_java", 7, [point], "", CUMULATIVE), resource=resource))
        self.assert_warns_of_target_info(reply)
        self.assertEqual(
            self.series('of_java * on (job) group_left (rack) target_info{job="java"}'),
            {(("job", "java"), ("rack", "7")): "1"},
        )
        wait_until(lambda: self.tide.metrics()[counter] == before + 3)

    def test_each_point_can_be_joined_with_target_info(self):
        """Also after newer points, and with a point whose clock is wrong by years."""
        resource = {"service.name": "batch", "zone": "north"}
        for seconds in ([NOW], [NOW - 3600 + 20 * i for i in range(90)][::-1] + [1]):
            self.assertEqual(
                self.send(
                    request(metric("queue", 5, [number(5.0, second) for second in seconds]), resource=resource)
                ).body,
                b"",
            )
        for query in ("queue", "queue * on (job) group_left (zone) target_info"):
            self.assertEqual(self.tide.query("count_over_time((%s)[2h:10s])" % query, NOW)[0]["value"][1], "209")
        self.assertLess(int(self.tide.query('count_over_time(target_info{job="batch"}[60y])', NOW)[0]["value"][1]), 40)

    def test_partial_success_counts_points_and_names_the_first(self):
        good = metric("good", 5, [number(1.0)])
        cases = [
            (metric("unset", 7, [number(1.0), number(2.0)], "", 0), 2, "metric unset: its aggregation temporality"),
            (metric("...", 5, [number(1.0)]), 1, "nothing is left of its name"),
            (metric("untimed", 5, [number(1.0, 0)]), 1, "no time"),
            (metric("good", 5, [number(5.0)]), 1, "1 of 3 samples refused; first in good{"),
            (metric("long", 5, [number(1.0, NOW, {"a": "x" * 5000})]), 1, "label a: a value is too long"),
        ]
        for bad, count, words in cases:
            reply = self.send(request(good, bad))
            self.assertEqual(reply.status, 200, reply)
            rejected, message = partial(reply.body)
            self.assertEqual(rejected, count, message)
            self.assertIn(words, message)
        self.assertEqual(list(self.series("good").values()), ["1"])

    def test_little_work_for_small_requests(self):
        """Each of these would take much more CPU time than it may, if anything were read once for each series."""
        values = field_bytes(2, field_bytes(5, field_bytes(1, field_varint(2, 1)) * 10000))
        point = histogram(range(1000), [1] * 1001, 1.0) + b"".join(
            field_bytes(9, field_bytes(1, "a%d" % i) + values) for i in range(200)
        )
        numbers = [number(1.0, NOW, {"i": str(i)}) for i in range(1000)]
        for body, count, words in (
            (request(metric("buckets", 9, [point], "", CUMULATIVE)), 1, "too many attributes"),
            (request(metric("a." * 2000000, 5, numbers)), None, "its name is too long"),
            (request(metric("resource", 5, numbers), resource={"host.name": "h", "x" * 4000000: ""}), 0, ""),
        ):
            before = self.tide.cpu_seconds()
            reply = self.tide.request(
                "POST", PATH, gzip.compress(body, 1), {"Content-Type": PROTOBUF, "Content-Encoding": "gzip"}
            )
            self.assertLess(self.tide.cpu_seconds() - before, 8)
            self.assertEqual(reply.status, 200, reply)
            rejected, message = (None, reply.body.decode(errors="replace")) if count is None else partial(reply.body)
            self.assertEqual(rejected, count, message)
            self.assertIn(words, message)

    def test_target_info_without_attributes_that_have_no_name(self):
        resource = {"service.name": "named", "環境": "test", "rack": "7"}
        self.assert_warns_of_target_info(self.send(request(metric("of_named", 5, [number(1)]), resource=resource)))
        labels = (("__name__", "target_info"), ("job", "named"), ("rack", "7"))
        self.assertEqual(self.series('target_info{job="named"}'), {labels: "1"})

    def test_a_time_in_the_future_does_not_stop_target_info(self):
        resource = {"service.name": "future", "host.name": "h1"}
        for second in (int(time.time()) + 10**6, NOW):
            self.assertEqual(self.send(request(metric("f", 5, [number(1.0, second)]), resource=resource)).status, 200)
        self.assertEqual(len(self.series('target_info{job="future"}')), 1)

    def test_warnings_name_what_is_dropped_beside_data_points(self):
        crowded = dict({"a%d" % i: "v" for i in range(70)}, **{"service.name": "crowded"})
        exemplars = b"".join(
            field_bytes(5, fixed(2, second * 10**9) + field_double(3, 1.0)) for second in (NOW, 2 * NOW)
        )
        for body, words in (
            (request(metric("of_crowded", 5, [number(1.0)]), resource=crowded), "target_info: it has too many"),
            (request(metric("traced", 7, [number(1.0) + exemplars], "", CUMULATIVE)), "1 exemplars dropped"),
        ):
            rejected, message = partial(self.send(body).body)
            self.assertEqual(rejected, 0)
            self.assertIn(words, message)

    def test_refused_requests(self):
        good = request(metric("x", 5, [number(1.0)]))
        for body, content_type, headers, status in (
            (good[:-3], PROTOBUF, {}, 400),
            (b"\xff\xfe", PROTOBUF, {}, 400),
            (b"[1]", JSON, {}, 400),
            (b'{"resourceLogs": []}', JSON, {}, 400),
            (b'{"resourceMetrics": [', JSON, {}, 400),
            (b'{"resourceMetrics": [' + b"{}," * 400000 + b"{}]}", JSON, {}, 413),
            (good, "text/plain", {}, 415),
            (good, PROTOBUF, {"Content-Encoding": "br"}, 415),
            (good, PROTOBUF, {"Content-Encoding": "gzip"}, 400),
        ):
            reply = self.send(body, content_type, **headers)
            self.assertEqual(reply.status, status, reply)
            self.assertGreater(len(reply.body), 10)  # A Status message with a text.


class Deltas(unittest.TestCase):
    """Points with delta temporality, sent by gRPC."""

    def setUp(self):
        self.grpc = "127.0.0.1:%d" % free_port()
        self.tide = Tidemark(config="otlp: {grpc_listen: '%s'}\n" % self.grpc).start()

    def tearDown(self):
        self.tide.close()

    def export(self, body, flags=END_STREAM):
        with Stream(self.grpc, EXPORT) as call:
            call.send(body, flags)
            return call.read()

    def export_changes(self, second, change):
        exponential = (
            fixed(3, second * 10**9)
            + fixed(4, 3 * change)
            + field_double(5, 1.0)
            + field_bytes(8, field_bytes(2, bytes([change, 2 * change])))
        )
        reply = self.export(
            request(
                metric("changes", 7, [number(float(change), second)], "", DELTA, True),
                metric("native", 10, [exponential], "", DELTA),
            )
        )
        self.assertEqual(reply, b"")

    def test_they_are_stored_as_they_come(self):
        self.export_changes(NOW - 3, 5)
        self.export_changes(NOW - 1, 1)
        self.export_changes(NOW - 1, 1)  # Sent again.
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.tide.kill()
        self.tide.start()
        self.export_changes(NOW - 3, 5)  # The same, much later.
        self.export_changes(NOW - 2, 2)  # Overtaken.
        (series,) = self.tide.query("changes_total[1m]", NOW)
        self.assertEqual(series["metric"]["__temporality__"], "delta")
        self.assertEqual([value for _, value in series["values"]], ["5", "2", "1"])
        (series,) = self.tide.query("increase(native[1m])", NOW)
        h = series["histogram"][1]
        self.assertEqual((h["count"], h["sum"], [bucket[3] for bucket in h["buckets"]]), ("24", "3", ["8", "16"]))

    def export_ones(self, *nanoseconds, **resource):
        """Adds 1 to a counter and to a histogram at each time after NOW. Returns the number of rejected points."""
        times = [fixed(3, NOW * 10**9 + ns) for ns in nanoseconds]
        body = request(
            metric("ones", 7, [at + field_double(4, 1.0) for at in times], "", DELTA, True),
            metric("native", 10, [at + fixed(4, 1) + fixed(7, 1) for at in times], "", DELTA),
            resource=resource,
        )
        return partial(self.export(body))[0]

    def assert_ones(self, count):
        for query in "increase(ones_total[5m])", "histogram_count(increase(native[5m]))":
            self.assertEqual([s["value"][1] for s in self.tide.query(query, NOW + 60)], [str(count)], query)

    def test_points_of_one_millisecond_count_each_and_retries_once(self):
        for _ in "sent", "retried after a crash":
            self.assertEqual(self.export_ones(*[0] * 2000, 1000, 2000), 0)
            for n in range(50):  # The resource gives no label.
                self.assertEqual(self.export_ones(5000 + n % 2, pid=str(n // 2)), 0)
            self.assert_ones(2052)
            self.tide.kill()
            self.tide.start()

    def test_a_point_passes_those_that_have_moved_to_its_time(self):
        self.assertEqual(self.export_ones(1000, 2000, 3000), 0)
        self.assertEqual(self.export_ones(10**6), 0)
        self.assert_ones(4)

    def test_too_many_points_of_one_millisecond_are_reported(self):
        self.assertEqual(self.export_ones(*[0] * 10003), 2 * 3)
        self.assert_ones(10000)

    def test_points_of_one_series_count_once_after_its_reference_is_lost(self):
        def one(second, pid):
            """The resource gives no label, so all points belong to one series."""
            return request(metric("lost", 7, [number(1.0, second)], "", DELTA, True), resource={"pid": pid})

        self.assertEqual(self.export(one(NOW - 2, "known")), b"")
        reply = self.tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=lost_total")
        self.assertEqual(reply.status, 204)
        self.assertEqual(self.export(one(NOW - 1, "known") + one(NOW - 1, "new")), b"")
        self.assertEqual([s["value"][1] for s in self.tide.query("increase(lost_total[1m])", NOW)], ["2"])

    def test_errors(self):
        self.assertIsNone(self.export(b"\xff\xfe"))  # A status without a reply.
        rejected, message = partial(self.export(request(metric("x", 7, [number(float("nan"))], "", DELTA))))
        self.assertEqual(rejected, 1, message)


if __name__ == "__main__":
    unittest.main()
