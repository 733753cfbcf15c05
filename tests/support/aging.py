"""Samples of every kind, and queries to every endpoint. The results must stay the same when samples move to blocks."""
import itertools
import re

from tidemark import STALE_BITS, field_bytes, field_varint, histogram, snappy, v1_metadata, v1_series, v2_request

MINUTE, HOUR, DAY = 60000, 3600000, 86400000
BLOCK_RANGE = 14 * DAY
OTHERS = {"__name__": "other"}  # What is deleted beside the rest.


class Data:
    """Samples from the start of a completed block range until now."""

    def __init__(self, now):
        self.now = now
        self.old = (now // BLOCK_RANGE - 2) * BLOCK_RANGE
        self.ended = self.old + 3 * DAY

    def histograms(self, start, step, count):
        """Yields counters with resets, with and without hints; gauges; custom buckets; integer and float counts; and a
        stale marker."""
        counts = [(n % 23 + 1) for n in range(count)]
        yield "h", [
            histogram(start + n * step, 3 * c, 1.5 * c, positive=[(0, (c, 2 * c))], reset=1 if n % 23 == 0 else 0)
            for n, c in enumerate(counts)
        ]
        yield "h_gauge", [
            histogram(start + n * step, 3 * c, 1.5 * c, positive=[(0, (c, 2 * c))], reset=3)
            for n, c in enumerate(counts)
        ]
        yield "h_custom", [
            histogram(start + n * step, c, 1.5 * c, schema=-53, positive=[(0, (c,))], custom=[0.5, 1 + n // 50])
            for n, c in enumerate(counts)
        ]
        yield "h_float", [
            histogram(start + n * step, c, STALE_BITS if n == 7 else 2.5 * c, positive=[(n % 3, (c,))], integers=False)
            for n, c in enumerate(counts)
        ]

    def write(self, node, body, kind="application/x-protobuf"):
        reply = node.write(body, content_type=kind)
        assert reply.status == 204, reply

    def write_first(self, node):
        """Writes series that ended long ago, and series that continue."""
        special = [float("nan"), float("inf"), -0.0, STALE_BITS, 5e-324, 1e308]
        body = b""
        for i in range(6):
            labels = {"__name__": "c", "i": str(i), "job": "j%d" % (i % 2)}
            times = itertools.chain(
                range(self.old + i, self.ended, 20 * MINUTE),
                range(self.now - 5 * HOUR + i, self.now - HOUR, 2 * MINUTE),
            )
            samples = [(ms, n % 97 * (i + 1.1)) for n, ms in enumerate(times) if i != 5 or ms < self.ended]
            body += v1_series(labels, samples, [({"trace_id": "t%d" % i}, i + 0.5, samples[-1][0])])
            body += v1_series(
                dict(labels, __name__="g"),
                [(ms, special[n % 6] if n % 11 == 3 else -v) for n, (ms, v) in enumerate(samples)],
            )
            body += v1_series(dict(OTHERS, i=str(i)), samples[::9])
        for name, records in self.histograms(self.old + 5, 30 * MINUTE, 100):
            body += v1_series({"__name__": name}, [], [({"trace_id": name}, 1.5, self.old + 5)], records)
        for name, records in self.histograms(self.now - 4 * HOUR, 2 * MINUTE, 90):
            body += v1_series({"__name__": name}, [], [], records)
        body += v1_series({"__name__": "short", "pod": "gone"}, [(self.ended, 1.0)], [({}, 7.0, self.ended)])
        body += v1_metadata("c", 1, "a counter", "s") + v1_metadata("g", 2, "before")
        self.write(node, body)
        starts = [
            (self.old + n * 20 * MINUTE, float(n % 50), self.old + n // 50 * 1000 * MINUTE + 1) for n in range(200)
        ]
        self.write(
            node,
            v2_request(
                [({"__name__": "started"}, starts, [({"trace_id": "s"}, 1.0, self.old)], (1, "with starts", ""))]
            ),
            "application/x-protobuf;proto=io.prometheus.write.v2.Request",
        )

    def write_late(self, node):
        """Writes samples between the existing ones, continues series, repeats samples, and changes metadata."""
        body = b""
        for i in range(3, 7):
            labels = {"__name__": "c", "i": str(i), "job": "j%d" % (i % 2)}
            times = [
                *range(self.old + 7 * MINUTE, self.ended, 3 * HOUR),
                *range(self.now - 50 * MINUTE, self.now, 2 * MINUTE),
            ]
            body += v1_series(
                labels, [(ms, float(n + i)) for n, ms in enumerate(times)], [({"trace_id": "late"}, 1.0, self.now - i)]
            )
        for name, records in self.histograms(self.old + 5 * MINUTE, 3 * HOUR, 20):
            body += v1_series({"__name__": name}, [], [], records)
        body += v1_series({"__name__": "short", "pod": "gone"}, [(self.ended, 1.0)]) + v1_metadata("g", 2, "after")
        self.write(node, body)


QUERIES = [
    "c",
    "g",
    "h",
    "h_gauge",
    "h_custom",
    "h_float",
    "started",
    "short",
    "timestamp(c)",
    "sum by (job) (rate(c[4h]))",
    "increase(h[6h])",
    "resets(h[1d])",
    "changes(h[1d])",
    "rate(h_float[3h])",
    "sum_over_time(h_gauge[2h])",
    "histogram_quantile(0.9, rate(h_custom[5h]))",
    "count_over_time(g[1d])",
    "irate(c[2h])",
    "idelta(h_gauge[3h])",
    "quantile_over_time(0.3, c[1d])",
    "absent(short)",
    "rate(started[8h])",
    "resets(started[1d])",
    "increase(started[9h])",
    "h + h_float",
    "topk(2, c)",
    "last_over_time(short[20d])",
    "sum(h)",
    "g * on (i) c",
    "delta(h_gauge[2h])",
    "limitk(2, c)",
    "mad_over_time(c[6h])",
    "first_over_time(g[1d])",
    "ts_of_max_over_time(c[1d])",
    'count({__name__=~".+",__name__!="other"})',
]


def read_request(start, end, name, streamed):
    matcher = field_bytes(3, field_varint(1, 2) + field_bytes(2, "__name__") + field_bytes(3, name))
    return field_bytes(1, field_varint(1, start) + field_varint(2, end) + matcher) + (
        field_varint(2, 1) if streamed else b""
    )


def ask_all(node, data, others=True):
    """Returns the response to each request. `others` also includes the tenants in OTHERS."""
    answers = {}

    def get(path, **params):
        reply = node.get("/api/v1/" + path, **params)
        assert reply.status == 200, (path, params, reply)
        # Merging may change how often a repeated sample is stored, and the number of chunks.
        answers[path, str(params)] = re.sub(rb'"(numSamples|chunkCount)":\d+', b"", reply.body)

    but_others = '{__name__=~".+",__name__!="other"}'
    spans = {
        "all": {},
        "old": {"start": data.old / 1000, "end": data.ended / 1000 - 3600},
        "between": {"start": data.ended / 1000 + 1800, "end": data.ended / 1000 + DAY / 1000},
        "new": {"start": data.now / 1000 - 3 * 3600, "end": data.now / 1000},
        "long": {"start": data.old / 1000, "end": data.now / 1000},
    }
    for query in QUERIES:
        for name, step in (("old", 1800), ("between", 300), ("new", 120), ("long", 6 * 3600)):
            get("query_range", query=query, step=step, **spans[name])
        for at in (data.ended + MINUTE, data.now - 2 * HOUR, data.now):
            get("query", query=query, time=at / 1000)
    for metric in ("c", "g", "h", "h_gauge", "h_custom", "h_float", "started"):
        get("query", query=metric + "[30d]", time=data.now / 1000)
    for span in spans.values():
        for limit in ({}, {"limit": 3}):
            more = dict(span, **limit)
            get("series", match=[but_others], **more)
            get("series", match=['c{i=~"[135]"}', "short", "c"], **more)
            get("labels", match=but_others, **more)
            get("labels", match="short", **more)
            get("label/i/values", match=["c", "g{job='j1'}"], **more)
            get("label/__name__/values", match=but_others, **more)
            if others:
                get("labels", **more)
                get("label/__name__/values", **more)
        get("query_exemplars", query="c + g + h", **span)
        get("query_exemplars", query='{__name__=~".+"}', **span)
    get("metadata")
    get("metadata", metric="g")
    get("metadata", limit=1)
    if others:
        get("status/tsdb")
        get("status/tsdb", limit=1000, start=0)
        get("status/tsdb", limit=1000, **spans["old"])
    for name, span in spans.items():
        for streamed in (False, True):
            start, end = (
                round(span.get(key, default) * 1000)
                for key, default in (("start", data.old / 1000), ("end", data.now / 1000))
            )
            body = read_request(start, end, "c|g|short|started|h.*", streamed)
            reply = node.request(
                "POST",
                "/api/v1/read",
                snappy(body),
                {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"},
            )
            assert reply.status == 200, reply
            answers["read", name, streamed] = reply.body
    return answers


def differences(before, after):
    """Describes differing responses: the request, and the position of the first difference."""
    told = []
    for question, old in before.items():
        new = after[question]
        if new != old:
            at = next((i for i, (a, b) in enumerate(zip(old, new)) if a != b), min(len(old), len(new)))
            told.append(
                "%s %s\n  before: %r\n  after:  %r"
                % (*question[:2], old[max(0, at - 60) : at + 100], new[max(0, at - 60) : at + 100])
            )
    return told
