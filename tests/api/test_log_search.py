"""Blocks skip chunks and lines by predicates, and aggregate fields from columns. Heads give the same results."""
import json
import random
import time
import unittest
import urllib.parse

import logs
from logs import S
from tidemark import NO_BUILTIN_ALERTS, Tidemark

T0 = (int(time.time()) // 86400 - 1) * 86400 * S
RANGE = {"start": T0, "end": T0 + 700 * S}
ALL, PARSED = '{app!=""}', '{app!=""} | json | logfmt | drop __error__, __error_details__'
VOLUME = "sum by (app, detected_level) (count_over_time(%s[1h]))" % ALL
# What Grafana sends for the logs of a span.
SPAN = '| label_format has_id=`{{ contains "%s" __line__ }}` | has_id="true" or trace_id="%s"'
QUERIES = (
    ALL + SPAN % ("user-2777", "user-2777"),
    PARSED + ' | user=~"user-55|user-2101" or item=~"45.*"',
    PARSED + ' | label_format code=status | code!="200" | ms < 3',
    PARSED + ' | line_format "{{.level}}: {{.user}}" |= "user-299"',
    'sum by (status) (count_over_time({app="json"} | json status [1m]))',
    'sum by (code) (count_over_time({app="logfmt"} | logfmt code="status" [1m]))',
    "sum by (page) (count_over_time(%s [1m]))" % PARSED,
    "first_over_time(%s | unwrap ms [1m]) by (page)" % PARSED,
    'sum(bytes_over_time(%s | line_format "{{.status}}{{.level}}" [1m]))' % PARSED,
    ALL + ' |= "ser-123"',
    ALL + ' |~ "(?i)USER-77.|absent"',
    PARSED + ' | user="user-55"',
    ALL + ' |= "item=12"',
    PARSED + ' | item=~"45.*"',
    PARSED + ' | app="json" | zone="east"',
    "sum by (detected_level) (count_over_time(%s[1m]))" % ALL,
    "sum by (app) (count_over_time(%s | ms > 150 [1m]))" % PARSED,
    "sum by (app) (bytes_over_time(%s[7s]))" % ALL,
    'sum by (app, status) (count_over_time(%s | level="error" [90s]))' % PARSED,
    "sum by (zone) (bytes_rate(%s | status >= 404 [1m]))" % PARSED,
    "last_over_time(%s | unwrap status [1m]) by (level)" % PARSED,
    "sum by (level) (sum_over_time(%s | unwrap ms [1m]))" % PARSED,
    "quantile_over_time(0.6, %s | unwrap status [1m]) by ()" % PARSED,
    "sum by (__error__) (count_over_time(%s | json [1m]))" % ALL,
    'sum(count_over_time(%s | user!="user-1" | key299="1" [1m]))' % PARSED,
    'sum(count_over_time(%s | key299="1" [1m]))' % PARSED,
)


def streams():
    rng = random.Random(1)
    forms = {"json": json.dumps, "logfmt": lambda fields: " ".join("%s=%s" % pair for pair in fields.items())}
    for app, form in forms.items():
        entries = []
        for i in range(3000):
            fields = {
                "level": rng.choice(("info", "error")),
                "status": rng.choice((200, 404, 503)),
                "user": f"user-{i}",
                "item": rng.randrange(10**6),
            }
            fields |= {"ms": rng.randrange(300), "id": "%032x" % rng.getrandbits(128), f"key{i % 300}": 1}
            if i % 97 == 0:  # In JSON, too, this is a field for logfmt.
                fields["note"] = "see page=%d now" % (i % 2)
            entries.append((T0 + i // 5 * S, form(fields), {"zone": "east"} if i % 7 == 0 else {}))
        yield {"app": app}, entries


class Search(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark(config=NO_BUILTIN_ALERTS).start()
        self.addCleanup(self.tide.close)
        self.push("blocks", streams())
        self.post("/api/v1/admin/compact?wait=true", "blocks")

    def push(self, tenant, pushed):
        self.assertEqual(logs.push(self.tide, list(pushed), tenant=tenant).status, 204)

    def post(self, path, tenant):
        reply = self.tide.request("POST", path, headers={"X-Scope-OrgID": tenant})
        self.assertIn(reply.status, (200, 204), reply)

    def whole_range(self, tenant, query):
        return logs.get(self.tide, "query", tenant, query=query, time=RANGE["end"])["result"]

    def ask(self, tenant, query):
        return logs.get(self.tide, "query_range", tenant, query=query, step=40, nocache=1, **RANGE)["result"]

    def compare(self):
        for query in QUERIES:
            expected = self.ask("heads", query)
            self.assertTrue(expected, query)
            self.assertEqual(self.ask("blocks", query), expected, query)
        for query in (VOLUME, "sum by (zone, status) (count_over_time(%s [1h]))" % PARSED):
            self.assertEqual(self.whole_range("blocks", query), self.whole_range("heads", query), query)
        for step in (40, 700):
            found, expected = (
                logs.get(self.tide, "patterns", tenant, query=ALL, step=step, **RANGE) for tenant in ("blocks", "heads")
            )
            self.assertTrue(expected)
            self.assertEqual(found, expected)

    def test_blocks_and_heads_agree_also_with_deletions_and_duplicates(self):
        self.push("heads", streams())
        self.compare()
        self.assertTrue(self.ask("blocks|heads", PARSED + ' | __tenant_id__="blocks"'))
        self.push("blocks", ((labels, entries[::3]) for labels, entries in streams() if labels["app"] == "json"))
        self.compare()
        for tenant in ("blocks", "heads"):
            deletion = {"query": PARSED + ' | status="404"', "start": T0 // S + 300, "end": T0 // S + 400}
            self.post("/loki/api/v1/delete?" + urllib.parse.urlencode(deletion), tenant)
        self.compare()

    def test_patterns_of_a_large_range_are_estimated_and_say_so(self):
        def patterns(query=ALL, **params):
            before = self.tide.metrics()["tide_logs_query_lines_total"]
            body = self.tide.get("/loki/api/v1/patterns", tenant="t", query=query, step=100, **RANGE | params).json()
            counts = {(p["pattern"][:4], at): lines for p in body["data"] for at, lines in p["samples"]}
            return counts, "warnings" in body, self.tide.metrics()["tide_logs_query_lines_total"] - before

        # The range cuts the first push. The rate doubles after 300 seconds.
        for second in range(-5, 695, 10):
            count, texts = 100 if second < 300 else 200, ("paid %01000d",) * 3 + ("lost: %01000d",)
            entries = [(T0 + second * S + i * 10 * S // count, texts[i % 4] % i) for i in range(count)]
            self.push("t", [({"app": "shop"}, entries)])
        # A chunk has up to 200 seconds, over which its lines are spread evenly.
        for place, seconds in (("heads", range(0, 700, 100)), ("blocks", (0, 500, 600))):
            exact, warns, all_lines = patterns()
            self.assertEqual((sum(exact.values()), warns), (all_lines, False))
            estimated, warns, lines = patterns(sample_mb=2)
            self.assertTrue(warns)
            self.assertLess(lines, all_lines / 3)
            self.assertEqual(estimated.keys(), exact.keys())
            self.assertAlmostEqual(sum(estimated.values()) / all_lines, 1, delta=0.003)
            for key in ((text, T0 // S + second) for text in ("paid", "lost") for second in seconds):
                self.assertAlmostEqual(estimated[key] / exact[key], 1, delta=0.05, msg=(place, key))
            self.post("/api/v1/admin/compact?wait=true", "t")
        self.push("t", [({"app": "slow"}, [(T0 + i * S, "%05000d" % i) for i in range(700)])])
        self.assertEqual(patterns('{app="slow"}', sample_mb=1, end=T0 + 10 * S)[1:], (False, 10))
        self.post("/api/v1/admin/compact?wait=true", "t")
        self.push("t", [({"app": "shop"}, [(T0, "rare")])])
        self.assertEqual(patterns(ALL + ' |= "rare"', sample_mb=1), ({("rare", T0 // S): 1}, False, 1))
        # A deleted stream takes no part in the sample, in blocks or in the head.
        self.push("t", [({"app": "shop"}, [(T0 + i, "%05000d" % i) for i in range(700)])])
        deletion = {"query": '{app="shop"}', "start": T0 // S - 10, "end": T0 // S + 700}
        self.post("/loki/api/v1/delete?" + urllib.parse.urlencode(deletion), "t")
        self.assertEqual(patterns(sample_mb=4)[1:], (False, 700))

    def test_a_search_for_what_is_absent_decodes_no_line(self):
        for stages in (
            '|~ "(?i)timeout"',
            '| json | user="user-3000"',
            '|= "panic" or "fatal"',
            SPAN % ("user-3000", "user-3000"),
            '| zone=~"north|south" or zone=~"w.*"',
            '| json | logfmt | label_format name=user | name="user-3000"',
            '| json | line_format "{{.user}}" |= "panic"',
            '| json | status="123"',  # The text index has this number, but the column does not.
            '| json | status="123" or item="1000001"',  # Only the text index rules out the second.
            "| json | status > 600",
        ):
            self.assertEqual(self.ask("blocks", ALL + stages), [])
            self.assertEqual(self.tide.metrics()["tide_logs_query_lines_total"], 0, stages)

    def test_aggregations_over_single_keys_and_renamed_labels_read_no_line(self):
        for stages in ("| json status", '| json code="status" | label_format status=code'):
            self.assertEqual(
                len(self.whole_range("blocks", 'sum by (status) (rate({app="json"} %s [1h]))' % stages)), 3
            )
            self.assertEqual(self.tide.metrics()["tide_logs_query_bytes_total"], 0, stages)

    def test_a_query_reads_only_the_pages_that_it_needs(self):
        self.ask("blocks", '{app="none"}')  # Opens the blocks.
        # The ids take 96,000 bytes, and the rest of the lines half as much. Earlier pages stay in the cache.
        for query, bytes_max in (
            (VOLUME, 7000),  # The directories, with 255 names each.
            ("sum by (status) (count_over_time(%s [1h]))" % PARSED, 45000),
            ('sum(count_over_time(%s |= "0123456789ab" [1h]))' % ALL, 125000),
        ):
            before = self.tide.metrics()["tide_block_read_bytes_total"]
            self.whole_range("blocks", query)
            self.assertLess(self.tide.metrics()["tide_block_read_bytes_total"] - before, bytes_max, query)
            self.assertEqual(self.tide.metrics()["tide_logs_query_bytes_total"], 0, query)


if __name__ == "__main__":
    unittest.main()
