"""Remote read with samples and with streamed chunks. The test has its own client and also uses a real Prometheus."""
import json
import math
import random
import shutil
import struct
import subprocess
import tempfile
import time
import unittest
import urllib.parse
import urllib.request

from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import STALE_BITS, Tidemark, crc32c, field_bytes, field_varint, free_port, histogram, snappy, v1_series
from waiting import TIMEOUT_S, wait_until

EQ, NEQ, RE, NRE = range(4)
SAMPLES, STREAMED = 0, 1


# ---- A client ----


def query(start, end, *matchers):
    return field_bytes(
        1,
        field_varint(1, start)
        + field_varint(2, end)
        + b"".join(
            field_bytes(3, field_varint(1, kind) + field_bytes(2, name) + field_bytes(3, value))
            for kind, name, value in matchers
        ),
    )


def unsnappy(data):
    def uvarint(at):
        value = shift = 0
        while True:
            value |= (data[at] & 0x7F) << shift
            shift += 7
            at += 1
            if data[at - 1] < 0x80:
                return value, at

    length, at = uvarint(0)
    out = bytearray()
    while at < len(data):
        tag = data[at]
        at += 1
        if tag & 3 == 0:
            size = tag >> 2
            if size >= 60:
                extra = size - 59
                size = int.from_bytes(data[at : at + extra], "little")
                at += extra
            out += data[at : at + size + 1]
            at += size + 1
            continue
        if tag & 3 == 1:
            size, offset, at = (tag >> 2 & 7) + 4, (tag >> 5) << 8 | data[at], at + 1
        elif tag & 3 == 2:
            size, offset, at = (tag >> 2) + 1, int.from_bytes(data[at : at + 2], "little"), at + 2
        else:
            size, offset, at = (tag >> 2) + 1, int.from_bytes(data[at : at + 4], "little"), at + 4
        for _ in range(size):
            out.append(out[-offset])
    assert len(out) == length
    return bytes(out)


def take_uvarint(data, at):
    value = shift = 0
    while True:
        value |= (data[at] & 0x7F) << shift
        shift += 7
        at += 1
        if data[at - 1] < 0x80:
            return value, at


def fields(data):
    at = 0
    while at < len(data):
        tag, at = take_uvarint(data, at)
        if tag & 7 == 0:
            value, at = take_uvarint(data, at)
        elif tag & 7 == 1:
            value, at = int.from_bytes(data[at : at + 8], "little"), at + 8
        else:
            size, at = take_uvarint(data, at)
            value, at = data[at : at + size], at + size
        yield tag >> 3, value


def signed(value):
    return value - (1 << 64) if value >> 63 else value


def labels_of(series):
    pairs = [dict(fields(value)) for number, value in fields(series) if number == 1]
    return tuple((pair[1].decode(), pair[2].decode()) for pair in pairs)


def parse_samples(body):
    """Returns a list of (labels, [(ms, bits)]) for each query."""
    results = []
    for number, result in fields(unsnappy(body)):
        assert number == 1
        results.append([])
        for _, series in fields(result):
            samples = []
            for kind, value in fields(series):
                if kind == 2:
                    sample = dict(fields(value))
                    samples.append((signed(sample.get(2, 0)), sample.get(1, 0)))
            results[-1].append((labels_of(series), samples))
    return results


def parse_chunk(data):
    bits = int.from_bytes(data, "big")
    left = 8 * len(data)

    def take(count):
        nonlocal left
        left -= count
        return bits >> left & ((1 << count) - 1)

    def uvarint():
        value = shift = 0
        while True:
            byte = take(8)
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    out = []
    t = v = delta = leading = width = 0
    for i in range(take(16)):
        if i == 0:
            t = uvarint()
            t = t >> 1 ^ -(t & 1)
            v = take(64)
        else:
            if i == 1:
                delta = uvarint()
            else:
                size = 0
                for size in (0, 14, 17, 20, 64):
                    if size == 64 or not take(1):
                        break
                if size:
                    change = take(size)
                    delta += change - (1 << size) if change > 1 << size - 1 else change
            t += delta
            if take(1):
                if take(1):
                    leading, width = take(5), take(6) or 64
                v ^= take(width) << 64 - leading - width
        out.append((t, v))
    return out


def parse_stream(body, query_count):
    results = [[] for _ in range(query_count)]
    at = 0
    while at < len(body):
        size, at = take_uvarint(body, at)
        crc, message, at = body[at : at + 4], body[at + 4 : at + 4 + size], at + 4 + size
        assert len(message) == size and crc32c(message) == int.from_bytes(crc, "big")
        message = list(fields(message))
        index = dict(message).get(2, 0)
        for number, series in message:
            if number != 1:
                continue
            samples = []
            for kind, value in fields(series):
                if kind == 2:
                    chunk = dict(fields(value))
                    assert chunk[3] == 1
                    part = parse_chunk(chunk[4])
                    assert (signed(chunk.get(1, 0)), signed(chunk.get(2, 0))) == (part[0][0], part[-1][0])
                    assert len(part) <= 120
                    samples += part
            labels = labels_of(series)
            if results[index] and results[index][-1][0] == labels:
                results[index][-1][1].extend(samples)
            else:
                results[index].append((labels, samples))
    return results


def bits_of(value):
    return value if isinstance(value, int) else struct.unpack("<Q", struct.pack("<d", value))[0]


class Read(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tide = Tidemark(config="query: {max_memory_per_query: 8MiB}\n").start()
        rng = random.Random(4)
        cls.data = {}
        body = b""
        for i in range(30):
            labels = {"__name__": "m", "i": str(i), "ü": "é" * (i % 3 + 1)}
            samples, t = [], 0 if i else -(10**12)
            for n in range(500):
                t += rng.choice((15000, 15000, 15001, 14000, 1, 7000000))
                value = rng.choice((float(n), rng.random(), math.inf, -0.0, STALE_BITS, 0x7FF8000000000001))
                samples.append((t, value))
            cls.data[tuple(sorted(labels.items()))] = [(t, bits_of(v)) for t, v in samples]
            body += v1_series(labels, samples)
        assert cls.tide.write(body).status == 204
        for part in range(8):
            assert (
                cls.tide.write(
                    b"".join(
                        v1_series(
                            {"__name__": "wide", "n": "%05d" % n, "part": str(part)},
                            [(t, 1.0) for t in range(0, 50000, 1000)],
                        )
                        for n in range(1500)
                    )
                ).status
                == 204
            )

    @classmethod
    def tearDownClass(cls):
        cls.tide.close()

    def read(self, body, tenant=None, compress=True):
        headers = {
            "Content-Type": "application/x-protobuf",
            "Content-Encoding": "snappy",
            "X-Prometheus-Remote-Read-Version": "0.1.0",
        }
        if tenant:
            headers["X-Scope-OrgID"] = tenant
        return self.tide.request("POST", "/api/v1/read", body=snappy(body) if compress else body, headers=headers)

    def both(self, *queries):
        """Returns the responses of both types, which must be equal."""
        request = b"".join(queries)
        sampled = self.read(request)
        self.assertEqual(
            (sampled.status, sampled.headers["Content-Type"], sampled.headers["Content-Encoding"]),
            (200, "application/x-protobuf", "snappy"),
        )
        streamed = self.read(request + field_bytes(2, bytes([STREAMED, SAMPLES])))
        self.assertEqual(
            (streamed.status, streamed.headers["Content-Type"]),
            (200, "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse"),
        )
        results = parse_samples(sampled.body)
        self.assertEqual(parse_stream(streamed.body, len(queries)), results)
        return results

    def expected(self, start, end, keep=lambda labels: True):
        out = [
            (labels, [s for s in samples if start <= s[0] <= end])
            for labels, samples in self.data.items()
            if keep(dict(labels))
        ]
        return sorted((labels, samples) for labels, samples in out if samples)

    def test_all_of_it_bit_for_bit(self):
        self.assertEqual(
            self.both(query(-(1 << 60), 1 << 60, (EQ, "__name__", "m"))), [self.expected(-(1 << 60), 1 << 60)]
        )

    def test_ranges_and_matchers(self):
        for start, end, matchers, keep in (
            (100000, 2000000, [(RE, "i", "1.?")], lambda labels: labels["i"].startswith("1")),
            (15000, 15000, [(NRE, "i", "2.*")], lambda labels: not labels["i"].startswith("2")),
            (0, 10**9, [(NEQ, "i", "3"), (EQ, "ü", "é")], lambda labels: labels["i"] != "3" and labels["ü"] == "é"),
            (0, 10**9, [(EQ, "nothing", "x")], lambda labels: False),
            (5, 4, [], lambda labels: False),
        ):
            matchers = [(EQ, "__name__", "m")] + matchers
            self.assertEqual(self.both(query(start, end, *matchers)), [self.expected(start, end, keep)])

    def test_several_queries(self):
        self.assertEqual(
            self.both(query(0, 10**6, (EQ, "i", "7")), query(5, 4), query(0, 10**9, (EQ, "i", "8"))),
            [
                self.expected(0, 10**6, lambda labels: labels["i"] == "7"),
                [],
                self.expected(0, 10**9, lambda labels: labels["i"] == "8"),
            ],
        )
        self.assertEqual(self.both(), [])

    def test_a_large_answer_is_a_stream(self):
        """The server holds only a part of it for a client that does not read."""
        rng = random.Random(6)
        samples = [(t, rng.random()) for t in range(30000)]
        self.assertEqual(self.tide.write(v1_series({"__name__": "m"}, samples), tenant="large").status, 204)
        reply = self.read(query(0, 30000, (EQ, "__name__", "m")), tenant="large")
        self.assertEqual(
            (reply.status, reply.headers["Transfer-Encoding"], reply.headers["Content-Length"]), (200, "chunked", None)
        )
        self.assertEqual(parse_samples(reply.body), [[((("__name__", "m"),), [(t, bits_of(v)) for t, v in samples])]])

    def test_tenants_are_apart(self):
        self.assertEqual(parse_samples(self.read(query(0, 10**9, (EQ, "__name__", "m")), tenant="b").body), [[]])

    def test_native_histograms_are_in_sampled_answers(self):
        self.assertEqual(
            self.tide.write(
                v1_series(
                    {"__name__": "h"},
                    [(3000, 1.5)],
                    histograms=[
                        histogram(1000, 3, 4.5, positive=((0, (1, 2)),)),
                        histogram(2000, 4, 5.5, positive=((0, (2, 2)),)),
                    ],
                ),
                tenant="h",
            ).status,
            204,
        )
        request = query(0, 9000, (EQ, "__name__", "h"))
        ((_, result),) = fields(unsnappy(self.read(request, tenant="h").body))
        ((_, series),) = fields(result)
        self.assertEqual(labels_of(series), (("__name__", "h"),))
        self.assertEqual([number for number, _ in fields(series)], [1, 2, 4, 4])
        for (ms, count, total), (_, record) in zip(((1000, 3, 4.5), (2000, 4, 5.5)), list(fields(series))[2:]):
            record = dict(fields(record))
            self.assertEqual((record[15], record[2], record[3]), (ms, bits_of(float(count)), bits_of(total)))

    def test_native_histograms_are_streamed_in_chunks_of_their_own(self):
        """signals/metrics/formats/test/test_tsdb_chunk.c and conformance/test_differential.py test the contents of the
        chunks."""
        self.assertEqual(
            self.tide.write(
                v1_series(
                    {"__name__": "h"},
                    [(3000, 1.5)],
                    histograms=[
                        histogram(1000, 3, 4.5, positive=((0, (1, 2)),)),
                        histogram(2000, 4, 5.5, positive=((0, (2, 2)),)),
                        histogram(4000, 4, 5.5, positive=((0, (2.5, 1.5)),), integers=False),
                        histogram(5000, 1, 5.5, positive=((0, (1, 0)),)),
                    ],
                ),
                tenant="hs",
            ).status,
            204,
        )
        reply = self.read(query(0, 9000, (EQ, "__name__", "h")) + field_varint(2, STREAMED), tenant="hs")
        self.assertEqual(reply.status, 200, reply)
        size, at = take_uvarint(reply.body, 0)
        self.assertEqual(at + 4 + size, len(reply.body))
        ((_, series),) = fields(reply.body[at + 4 :])
        chunks = [dict(fields(chunk)) for number, chunk in fields(series) if number == 2]
        self.assertEqual(
            [(c[1], c[2], c[3], c[4][:2]) for c in chunks],
            [(1000, 2000, 2, b"\0\2"), (3000, 3000, 1, b"\0\1"), (4000, 4000, 3, b"\0\1"), (5000, 5000, 2, b"\0\1")],
        )

    def test_wrong_input(self):
        for body, word in (
            (b"\x0a\x05\x08", "malformed"),
            (query(0, 1, (RE, "a", "(")), "("),
            (query(0, 1, (4, "a", "b")), "type"),
            (query(0, 1, (EQ, "", "b")), "label name"),
            (field_varint(2, 9), "response types"),
            (query(0, 1) * 65, "64 queries"),
        ):
            reply = self.read(body)
            self.assertEqual(reply.status, 400, reply)
            self.assertIn(word, reply.json()["error"])
        self.assertEqual(self.read(b"not snappy", compress=False).status, 400)
        self.assertEqual(self.tide.get("/api/v1/read").status, 405)

    def test_the_series_beyond_those_that_are_read_ahead_follow_in_order(self):
        (result,) = self.both(query(0, 50000, (EQ, "__name__", "wide"), (EQ, "part", "0")))
        samples = [(t, bits_of(1.0)) for t in range(0, 50000, 1000)]
        self.assertEqual(
            [(dict(labels)["n"], got) for labels, got in result], [("%05d" % n, samples) for n in range(1500)]
        )
        streamed = self.read(query(0, 1000, (EQ, "__name__", "wide")) + field_bytes(2, bytes([STREAMED])))
        self.assertGreater(len(streamed.body), (8 << 20) / 16)
        wide = [
            (("__name__", "wide"), ("n", "%05d" % n), ("part", str(part))) for n in range(1500) for part in range(8)
        ]
        self.assertEqual(parse_stream(streamed.body, 1), [[(labels, samples[:2]) for labels in wide]])

    def test_a_cluster_needs_no_request_for_each_series(self):
        def sent():
            return sum(n for name, n in self.tide.metrics().items() if name.startswith("tide_rpc_sent_messages_total"))

        with Cluster(ingesters=1, distributors=1, queriers=1, replication=1, more=ONLY_LOAD_OF_TEST) as cluster:
            self.tide, now_ms, count = cluster.queriers[0], int(time.time()) * 1000, 4000
            body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(now_ms, 1.0)]) for n in range(count))
            self.assertEqual(cluster.distributors[0].write(body).status, 204)
            before = sent()
            self.assertEqual(len(self.both(query(now_ms - 300000, now_ms, (EQ, "__name__", "m")))[0]), count)
            self.assertLess(sent() - before, count / 4)

    def test_what_is_too_large_is_refused(self):
        reply = self.read(query(0, 10**9, (EQ, "__name__", "wide")))
        self.assertEqual(reply.status, 422, reply)
        self.assertIn("query.max_memory_per_query", reply.json()["error"])


@unittest.skipUnless(shutil.which("prometheus"), "no prometheus program here")
class ThroughPrometheus(unittest.TestCase):
    """A Prometheus without its own data reads from Tidemark."""

    def test_queries_through_prometheus_see_the_same(self):
        folder = tempfile.mkdtemp(prefix="tidemark-read-")
        port = free_port()
        now = int(time.time()) // 60 * 60
        with Tidemark() as tide:
            rng = random.Random(5)
            body = b""
            for i in range(40):
                # No sample at a step, because versions before 3.0 include the start of a range.
                t, samples = (now - 3600) * 1000 + 123, []
                while t < now * 1000:
                    samples.append((t, STALE_BITS if rng.random() < 0.02 else rng.random() * 100))
                    t += rng.choice((15000, 16000, 14000, 61000))
                body += v1_series({"__name__": "m", "i": "%02d" % i, "g": str(i % 3)}, samples)
            self.assertEqual(tide.write(body).status, 204)
            with open(folder + "/prometheus.yml", "w") as f:
                f.write("remote_read: [{url: 'http://127.0.0.1:%d/api/v1/read', read_recent: true}]\n" % tide.port)
            with open(folder + "/log", "w") as log:
                prometheus = subprocess.Popen(
                    [
                        "prometheus",
                        "--config.file=" + folder + "/prometheus.yml",
                        "--storage.tsdb.path=" + folder + "/data",
                        "--web.listen-address=127.0.0.1:%d" % port,
                    ],
                    stdout=log,
                    stderr=log,
                )
            try:
                deadline = time.monotonic() + TIMEOUT_S
                while True:
                    try:
                        urllib.request.urlopen("http://127.0.0.1:%d/-/ready" % port, timeout=5).close()
                        break
                    except OSError:
                        self.assertLess(time.monotonic(), deadline, "prometheus does not start")
                        time.sleep(0.1)
                for text in (
                    "m",
                    "sum by (g) (m)",
                    'last_over_time(m{i=~"0.|1[^3]"}[45s])',
                    "count_over_time(m[10m])",
                    'm{g!="1"}',
                    "absent(nothing)",
                ):
                    params = urllib.parse.urlencode({"query": text, "start": now - 3600, "end": now, "step": 37})
                    with urllib.request.urlopen("http://127.0.0.1:%d/api/v1/query_range?%s" % (port, params)) as reply:
                        theirs = json.load(reply)
                    self.assertEqual(theirs.get("warnings"), None)
                    ours = tide.get("/api/v1/query_range?" + params).json()
                    self.assertEqual(self.points(theirs), self.points(ours), text)
                    self.assertTrue(theirs["data"]["result"], text)
            finally:
                prometheus.terminate()
                prometheus.wait()
                shutil.rmtree(folder, ignore_errors=True)

    @staticmethod
    def points(reply):
        # Sums may have been added in another order.
        return {
            json.dumps(series["metric"], sort_keys=True): [(t, "%.12g" % float(v)) for t, v in series["values"]]
            for series in reply["data"]["result"]
        }


class MetricUsage(unittest.TestCase):
    def test_the_variables_of_dashboards_use_their_metrics(self):
        names = ("of_values", "of_series", "browsed", "searched")
        with Tidemark() as tide:
            tide.write(b"".join(v1_series({"__name__": name, "a": "b"}, [(1000, 1.0)]) for name in names))
            tide.get("/api/v1/label/a/values", match="of_values")
            tide.get("/api/v1/series", match="of_series")
            tide.get("/api/v1/series", browse="1", match="browsed")
            tide.get("/api/v1/label/__name__/values", match='{__name__=~"search.*"}')

            def used():
                metrics = tide.get("/api/v1/status/unused_metrics").json()["data"]["metrics"]
                return {one["name"] for one in metrics if "lastQuery" in one}

            self.assertEqual(wait_until(used), set(names[:2]))  # Usage is stored once a minute.


if __name__ == "__main__":
    unittest.main()
