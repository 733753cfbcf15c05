"""Lists and volumes are exact, and a response that is cut short says so (docs/design/lists.md)."""
import collections
import random
import time
import unittest
import urllib.parse

import logs
import traces
from logs import S
from tail import Tail
from tidemark import Tidemark, v1_metadata, v1_series
from traces import Event, Link, Span
from waiting import wait_until

T0 = (int(time.time()) // 60 - 30) * 60
TRUNCATED = "results truncated due to limit"
CONFIG = """limits:
  tenants:
    - {name: small, max_spans_per_trace: 5}
"""
# In seconds after T0. Each item n of the tests is at second n.
RANGES = [(0, 300), (0, 50), (75, 76), (40, 170), (290, 300), (300, 400)]


def setUpModule():
    global tide
    tide = Tidemark(config=logs.NO_DISCOVERY + CONFIG).start()
    unittest.addModuleCleanup(tide.close)


def post(path, tenant, **params):
    reply = tide.request("POST", path + "?" + urllib.parse.urlencode(params), headers={"X-Scope-OrgID": tenant})
    assert reply.status == 204, reply


def get(path, tenant, first=0, end=300, **params):
    reply = tide.get(path, tenant=tenant, start=T0 + first, end=T0 + end, **params)
    assert reply.status == 200, reply
    return reply


class Exact(unittest.TestCase):
    def check_everywhere(self, tenant, check, delete):
        """Calls check with each range and the items that are left in it: in heads, in blocks, and with tombstones."""
        left = set(range(300))
        for step in ("heads", "delete", "blocks", "delete"):
            if step == "blocks":
                post("/api/v1/admin/compact", tenant, wait="true")
            elif step == "delete":
                first = 45 if len(left) == 300 else 160
                delete(T0 + first, T0 + first + 19.5)
                left -= set(range(first, first + 20))
            for first, end in RANGES:
                with self.subTest(step=step, left=len(left), first=first, end=end):
                    check(first, end, [n for n in left if first <= n < end])

    def test_labels_of_metrics(self):
        def labels(n):
            return {"__name__": "m", "job": "j", "instance": "i", "pod": "p%d" % (n % 150 // 10), "l%d" % (n % 3): "x"}

        for n in range(300):
            self.assertEqual(tide.write(v1_series(labels(n), [((T0 + n) * 1000, 1)]), tenant="m").status, 204)

        def check(first, end, items):
            def listed(path, **params):
                return get("/api/v1/" + path, "m", first, end - 0.5, **params).json()["data"]

            self.assertEqual(listed("labels"), sorted({name for n in items for name in labels(n)}))
            self.assertEqual(listed("label/pod/values"), sorted({labels(n)["pod"] for n in items}))
            self.assertEqual(
                listed("label/pod/values", match='{l1="x"}'),
                sorted({labels(n)["pod"] for n in items if n % 3 == 1}),
            )

        def delete(start, end):
            post("/api/v1/admin/tsdb/delete_series", "m", start=start, end=end, **{"match[]": "m"})

        self.check_everywhere("m", check, delete)

    def test_labels_streams_and_volumes_of_logs(self):
        """Each stream has a gap of more than two minutes."""
        streams = {}
        for n in range(300):
            streams.setdefault("p%d" % (n % 150 // 10), []).append(((T0 + n) * S, "line"))
        self.assertEqual(logs.push(tide, [({"pod": pod}, lines) for pod, lines in streams.items()], "l").status, 204)

        def check(first, end, items):
            def listed(path, **params):
                return get("/loki/api/v1/" + path, "l", first, end, **params).json()

            pods = sorted({"p%d" % (n % 150 // 10) for n in items})
            self.assertEqual(listed("label/pod/values")["data"], pods)
            self.assertEqual([stream["pod"] for stream in listed("series")["data"]], pods)
            self.assertEqual(listed("index/stats", query='{pod!=""}')["entries"], len(items))
            volumes = listed("index/volume", query="{}")["data"]["result"]
            self.assertEqual(sum(int(volume["value"][1]) for volume in volumes), 4 * len(items))

        def delete(start, end):
            post("/loki/api/v1/delete", "l", query='{pod!=""} |= "line"', start=start, end=end)

        self.check_everywhere("l", check, delete)

    def test_attributes_of_spans(self):
        def span(n):
            """A trace has spans in two pushes."""
            return Span(
                1 + n % 150,
                1 + n,
                (T0 + n) * S,
                service="s%d" % (n % 2),
                attributes={"n": n, "k%d" % (n // 10): True, "unset": None},
                resource={"zone": "z%d" % (n // 10)},
                events=[Event((T0 + n) * S, "e", {"why": "w%d" % (n // 10)})],
                links=[Link(1, 1, {"to%d" % (n // 100): 1})],
            )

        for first in range(0, 300, 50):
            traces.store(tide, [span(n) for n in range(first, first + 50)], tenant="t")

        def check(first, end, items):
            def listed(path, **params):
                reply = get("/tempo/api/search/" + path, "t", first, end, **params)
                self.assertIsNone(reply.headers.get("Warning"))
                return set(reply.json()["tagNames" if path == "tags" else "tagValues"])

            self.assertEqual(listed("tags", scope="span"), {k for n in items for k in ("n", "k%d" % (n // 10))})
            self.assertEqual(listed("tags", scope="link"), {"to%d" % (n // 100) for n in items})
            self.assertEqual(listed("tag/span.n/values"), {str(n) for n in items})
            self.assertEqual(listed("tag/.zone/values"), {"z%d" % (n // 10) for n in items})
            self.assertEqual(listed("tag/event.why/values"), {"w%d" % (n // 10) for n in items})
            self.assertEqual(
                listed("tag/span.n/values", q='{resource.service.name="s1"}'), {str(n) for n in items if n % 2}
            )

        def delete(start, end):
            post("/api/v1/admin/traces/delete", "t", query="{}", start=start, end=end)

        self.check_everywhere("t", check, delete)

    def test_attributes_come_from_dictionaries(self):
        traces.store(tide, [Span(n, 1, T0 * S + n, attributes={"a": n % 3}) for n in range(1, 100)], tenant="d")
        for _ in ("heads", "blocks"):
            before = tide.metrics()["tide_querier_spans_read_total"]
            self.assertEqual(get("/tempo/api/search/tags", "d").json()["tagNames"], ["a", "service.name"])
            self.assertEqual(get("/tempo/api/search/tag/span.a/values", "d").json()["tagValues"], ["0", "1", "2"])
            self.assertEqual(tide.metrics()["tide_querier_spans_read_total"], before)
            post("/api/v1/admin/compact", "d", wait="true")


class Notices(unittest.TestCase):
    def warnings(self, path, tenant, **params):
        return get(path, tenant, **params).json().get("warnings", [])

    def test_the_rankings_of_cardinality_are_the_first_of_all_counts(self):
        def first(counts, limit):
            return [{"name": k, "value": v} for k, v in sorted(counts.items(), key=lambda x: (-x[1], x[0]))[:limit]]

        draw = random.Random(1)
        series = [
            {
                "__name__": "m%02d" % draw.triangular(0, 60),
                "id": "%04d" % n,
                "k%02d" % (n % 17): "%03d" % draw.randrange(n + 1),
            }
            for n in range(900)
        ]
        self.assertEqual(tide.write(b"".join(v1_series(s, [(T0 * 1000, 1)]) for s in series), tenant="r").status, 204)
        pairs = collections.Counter(pair for labels in series for pair in labels.items())
        expected = {
            "seriesCountByMetricName": collections.Counter(labels["__name__"] for labels in series),
            "labelValueCountByLabelName": collections.Counter(name for name, _ in pairs),
            "memoryInBytesByLabelName": collections.Counter(name for name, value in pairs for _ in value),
            "seriesCountByLabelValuePair": {"%s=%s" % pair: count for pair, count in pairs.items()},
        }
        for limit in 1, 7, 5000:
            found = get("/api/v1/status/tsdb", "r", limit=limit).json()["data"]
            self.assertEqual(found.pop("headStats")["numLabelPairs"], len(pairs))
            self.assertEqual(found, {key: first(counts, limit) for key, counts in expected.items()})

    def test_lists_of_prometheus(self):
        body = b"".join(v1_series({"__name__": name}, [(T0 * 1000, 1)]) + v1_metadata(name, 1, "h") for name in "ab")
        self.assertEqual(tide.write(body, tenant="p").status, 204)
        for path in ("metadata", "status/tsdb", "label/__name__/values"):
            self.assertEqual(self.warnings("/api/v1/" + path, "p", limit=1), [TRUNCATED], path)
            self.assertEqual(self.warnings("/api/v1/" + path, "p", limit=2), [], path)

    def test_lists_of_loki(self):
        streams = [({"app": "a"}, [(T0 * S, "x=1 y=1")]), ({"app": "b"}, [(T0 * S, "it was: x=2")])]
        self.assertEqual(logs.push(tide, streams, "k").status, 204)
        for path in ("index/volume", "index/volume_range", "patterns", "detected_fields", "detected_field/x/values"):
            path = "/loki/api/v1/" + path
            self.assertEqual(self.warnings(path, "k", query='{app!=""}', limit=1), [TRUNCATED], path)
            self.assertEqual(self.warnings(path, "k", query='{app!=""}', limit=10), [], path)
        [warning] = self.warnings("/loki/api/v1/detected_fields", "k", query='{app!=""}', line_limit=1)
        self.assertIn("line_limit", warning)

    def test_a_tail_gets_late_lines_or_a_warning(self):
        """A flush keeps only its last pushes for tails. If a poll comes before it, nothing is lost."""
        noise = random.Random(1)
        with Tail(tide, '{app="late"} |= "first"', delay_for=3) as tail:
            for line in ["first"] + [None] * 3:
                lines = [line] if line else [noise.randbytes(20000).hex() for _ in range(55)]
                self.assertEqual(logs.push(tide, [({"app": "late"}, [(T0 * S, text) for text in lines])]).status, 204)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            message = tail.message()
        if not message["streams"]:
            self.assertIn("may have missed late entries", message["warnings"][0])

    def tempo(self, path, tenant, **params):
        """Returns the notice. The body has no field that Tempo's clients would reject."""
        reply = get("/tempo/api/" + path, tenant, **params)
        body, notice = reply.json(), reply.headers.get("Warning", "")
        self.assertLessEqual(set(body), {"metrics", "traces", "tagNames", "tagValues", "scopes"})
        self.assertEqual(body["metrics"].get("completedJobs", 0) < body["metrics"].get("totalJobs", 0), bool(notice))
        return notice

    def test_lists_of_tempo(self):
        spans = [Span(n, 1, T0 * S, attributes={"a": n, "b": "x" * 1000 * n}) for n in (1, 2, 3)]
        traces.store(tide, spans, tenant="g")
        for version in ("", "v2/"):
            self.assertIn("limit", self.tempo(version + "search/tag/span.a/values", "g", limit=2))
            self.assertEqual(self.tempo(version + "search/tag/span.a/values", "g", limit=3), "")
            self.assertIn("limit", self.tempo(version + "search/tags", "g", scope="span", limit=1))
            self.assertEqual(self.tempo(version + "search/tags", "g", scope="span", limit=2), "")
            self.assertIn("2048 bytes", self.tempo(version + "search/tag/span.b/values", "g"))

    def test_lists_of_recent_spans_repeat_their_answers(self):
        """The first list leaves a summary of each push, which has only some of the values."""
        attributes = lambda n: {"id": "%032x" % n, "mixed": ("1", 1, 1.5, True)[n % 4]}
        traces.store(tide, [Span(n, 1, T0 * S, attributes=attributes(n)) for n in range(1, 601)], tenant="summary")
        values = lambda name: get("/tempo/api/v2/search/tag/%s/values" % name, "summary").json()["tagValues"]
        for _ in range(2):
            self.assertEqual({one["value"] for one in values("span.id")}, {"%032x" % n for n in range(1, 601)})
            self.assertEqual(
                sorted((one["type"], one["value"]) for one in values("span.mixed")),
                [("bool", "true"), ("float", "1.5"), ("int", "1"), ("string", "1")],
            )
            self.assertEqual(values("resource.mixed"), [])
            self.assertEqual(get("/tempo/api/search/tags", "summary", scope="span").json()["tagNames"], ["id", "mixed"])

    def test_a_limit_takes_as_many_of_a_long_list_as_are_in_the_range(self):
        """Only each tenth series is in the range, so the first ones that are found do not suffice."""
        labels = [{"__name__": "m", "n": "%04d" % n} for n in range(4000)]
        body = b"".join(v1_series(one, [((T0 + (n % 10 > 0) * 100) * 1000, 1.0)]) for n, one in enumerate(labels))
        self.assertEqual(tide.write(body, tenant="long").status, 204)
        wanted = {one["n"] for one in labels[::10]}
        for place in "heads", "blocks":
            for limit in 5, 300, 399, 400:
                with self.subTest(place, limit=limit):
                    params = {"match": "m", "start": T0, "end": T0 + 1, "limit": limit}
                    series = tide.get("/api/v1/series", tenant="long", **params).json()
                    values = tide.get("/api/v1/label/n/values", tenant="long", **params).json()
                    for reply, found in (series, [one["n"] for one in series["data"]]), (values, values["data"]):
                        self.assertEqual((found, len(found)), (sorted(wanted.intersection(found)), limit))
                        self.assertEqual(reply.get("warnings"), [TRUNCATED] if limit < 400 else None)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)

    def test_a_search_that_cannot_list_all_span_sets(self):
        traces.store(tide, [Span(1, n, T0 * S, attributes={"a": n}) for n in range(1, 1003)], tenant="sets")
        self.assertIn("span sets", self.tempo("search", "sets", q="{} | by(span.a)"))
        self.assertEqual(self.tempo("search", "sets", q="{ span.a < 1000 } | by(span.a)"), "")

    def test_a_search_that_has_judged_a_truncated_trace(self):
        traces.store(tide, [Span(1, n, T0 * S + n) for n in range(1, 11)], tenant="small")
        self.assertIn("max_spans_per_trace", self.tempo("search", "small", q="{} | count() > 7"))
        listed = tide.get("/jaeger/api/dependencies", tenant="small", endTs=(T0 + 60) * 1000).json()
        self.assertEqual((listed["data"], "max_spans_per_trace" in listed["warnings"][0]), ([], True))

    def test_a_full_list_of_queries(self):
        self.assertEqual(self.warnings("/api/v1/status/top_queries", "q"), [])
        for n in range(50):  # JSON takes six bytes for each control character.
            tide.query("m%d{a=`%s`}" % (n, "\1" * 4000), T0, tenant="q")
        wait_until(lambda: "more queries" in "".join(self.warnings("/api/v1/status/top_queries", "q")))


if __name__ == "__main__":
    unittest.main()
