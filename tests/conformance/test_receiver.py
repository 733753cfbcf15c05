"""Sends random remote_write requests, from valid to malformed, to Tidemark and to a real Prometheus 3. Compares the
responses and the stored samples. RECEIVER_COUNT sets the number of requests and TEST_SEED their seed."""
import collections
import gzip
import http.client
import json
import random
import time
import unittest

import oracle
import receiver
from long_mode import amount
from seed import SEED
from tidemark import V1, Tidemark, field_bytes, field_double, field_varint, snappy, v1_series, v2_request

MINUTE_MS = 60000


def held(get, now_ms):
    """Returns {number of the request: {(label set, ms): value or histogram}}."""
    out = collections.defaultdict(dict)
    status, body = get('/api/v1/query?time=%d&query={%s!=""}[3d]' % (now_ms // 1000, receiver.MARK))
    assert status == 200, body
    for series in json.loads(body)["data"]["result"]:
        labels = tuple(sorted(series["metric"].items()))
        for at, value in series.get("values", []) + series.get("histograms", []):
            out[int(series["metric"][receiver.MARK])][labels, round(at * 1000)] = value
    return out


def exemplars(get, now_ms):
    """Returns the exemplars as {(series, labels, ms)}."""
    status, body = get(
        '/api/v1/query_exemplars?start=%d&end=%d&query={%s!=""}'
        % ((now_ms - 30 * MINUTE_MS) // 1000, now_ms // 1000, receiver.MARK)
    )
    assert status == 200, body
    return {
        (
            tuple(sorted(series["seriesLabels"].items())),
            tuple(sorted(e["labels"].items())),
            round(e["timestamp"] * 1000),
        )
        for series in json.loads(body)["data"]
        for e in series["exemplars"]
    }


class Receiver(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        try:
            path = oracle.binary()
        except oracle.Unavailable as why:
            raise unittest.SkipTest("no Prometheus to compare with: %s" % why) from why
        cls.prometheus = cls.enterClassContext(oracle.Prometheus(path, extra=["--enable-feature=exemplar-storage"]))
        cls.tide = cls.enterClassContext(Tidemark())

    def of_tidemark(self, path):
        reply = self.tide.request("GET", path)
        return reply.status, reply.body

    def of_prometheus(self, path):
        return self.prometheus.request("GET", path)

    def send(self, request):
        """Returns the status and text of both servers. The status is 0 if Prometheus closes the connection."""
        reply = self.tide.write(request.body, content_type=request.content_type)
        try:
            theirs = self.prometheus.request(
                "POST",
                "/api/v1/write",
                snappy(request.body),
                {"Content-Type": request.content_type, "Content-Encoding": "snappy"},
            )
        except (http.client.HTTPException, ConnectionError):
            theirs = 0, b""
        return (reply.status, reply.body), theirs

    def test_headers(self):
        """Types, parameters and encodings in any letter case, and with whitespace and quotes, as Prometheus and RFC
        9110 allow."""
        version_2 = "io.prometheus.write.v2.Request"
        plain, packed = (lambda body: body), snappy
        for number, (content_type, encoding, pack, expected) in enumerate(
            (
                (None, None, packed, 204),
                (V1, None, packed, 204),
                (None, "snappy", packed, 204),
                (V1, "Snappy", packed, 204),
                ("Application/X-Protobuf", "snappy", packed, 204),
                (V1 + "; charset=utf-8", "snappy", packed, 204),
                (V1 + ' ; PROTO="prometheus.WriteRequest"', " snappy , identity", packed, 204),
                (V1, "x-gzip", gzip.compress, 204),
                (V1, "identity", plain, 204),
                ("application/x-protobuf;proto=" + version_2, "snappy", packed, 204),
                ('application/x-protobuf; foo="a;b"; proto="%s"' % version_2, "snappy", packed, 204),
                ("application/json", "snappy", packed, 415),
                (V1 + ";proto=some.Other", "snappy", packed, 415),
                (V1, "br", plain, 415),
            )
        ):
            with self.subTest(content_type=content_type, encoding=encoding):
                labels, samples = {"__name__": "header_%d" % number}, [(int(time.time() * 1000), 1.0)]
                body = (
                    v2_request([(labels, samples, [], None)])
                    if version_2 in (content_type or "")
                    else v1_series(labels, samples)
                )
                headers = {
                    k: v for k, v in (("Content-Type", content_type), ("Content-Encoding", encoding)) if v is not None
                }
                theirs = self.prometheus.request("POST", "/api/v1/write", pack(body), headers)
                ours = self.tide.request("POST", "/api/v1/write", pack(body), headers)
                self.assertEqual(ours.status, expected, ours)
                if theirs[0] == 204:
                    self.assertEqual(expected, 204)

    def test_symbol_tables(self):
        """Prometheus does not check the first symbol, and closes the connection if a reference is out of range."""
        now_ms = int(time.time() * 1000)
        sample = field_bytes(2, field_double(1, 1.0) + field_varint(2, now_ms))
        for number, (symbols, refs, metadata, expected) in enumerate(
            (
                (("__name__", "%s"), (0, 1), b"", 204),
                (("", "__name__", "%s"), (1, 2, 1), b"", 400),
                (("", "__name__", "%s"), (1, 3), b"", 400),
                (("", "__name__", "%s"), (1, 2), field_varint(3, 99), 400),
            )
        ):
            with self.subTest(number=number):
                name = "symbols_%d" % number
                body = b"".join(field_bytes(4, text.replace("%s", name)) for text in symbols) + field_bytes(
                    5, field_bytes(1, bytes(refs)) + sample + field_bytes(5, metadata)
                )
                ours, theirs = self.send(receiver.Request(2, body))
                self.assertEqual(ours[0], expected, ours)
                if theirs[0] == 204:
                    self.assertEqual(expected, 204)
                self.assertEqual(len(self.tide.query(name, now_ms / 1000)), int(expected == 204))

    def test_generated_requests(self):
        seed, count = SEED, amount("RECEIVER_COUNT", short=800, long=10000)
        rng = random.Random(seed)
        now_ms = int(time.time()) * 1000
        start_ms = (now_ms - 25 * MINUTE_MS) // receiver.STEP_MS * receiver.STEP_MS
        requests = [
            (receiver.malformed if rng.random() < 0.1 else receiver.generate)(rng, number, start_ms)
            for number in range(count)
        ]
        answers = [self.send(request) for request in requests]
        ours, theirs = held(self.of_tidemark, now_ms), held(self.of_prometheus, now_ms)
        kinds = collections.Counter()
        for number, (request, (our, their)) in enumerate(zip(requests, answers)):
            with self.subTest(
                seed=seed, request=number, version=request.version, flaws=request.flaws, ours=our, theirs=their
            ):
                self.assertEqual(set(ours[number]), request.stored)
                for sample, value in theirs[number].items():  # Everything that Prometheus has stored.
                    if sample not in request.ambiguous:
                        self.assertEqual(ours[number][sample], value)
                # Tidemark must report each lost sample, even if Prometheus does not. It must not report other errors
                # that Prometheus does not report.
                if request.lost or request.malformed:
                    self.assertEqual(our[0], 400)
                elif our[0] != 204:
                    self.assertEqual((our[0], their[0]), (400, 400))
            kinds[our[0], their[0]] += 1
        print("%d requests of seed %d, by status of Tidemark and Prometheus: %s" % (count, seed, dict(kinds)))
        self.assertGreater(kinds[204, 204], count // 3)
        self.assertGreater(kinds[400, 400], count // 20)
        missing = exemplars(self.of_prometheus, now_ms) - exemplars(self.of_tidemark, now_ms)
        self.assertEqual(len(missing), 0, sorted(missing)[:3])


if __name__ == "__main__":
    unittest.main()
