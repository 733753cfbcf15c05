"""Each repeatable part of the query languages, as long as the limits allow, stays within the memory and time of a query."""

import os
import pathlib
import re
import time
import unittest
import urllib.parse

import logs
import traces
from log_lifecycle import NOW
from tidemark import Tidemark, v1_series

CONFIG = "query: {max_memory_per_query: 32MiB, max_total_memory: 48MiB, timeout: 1s}\nself_scrape: {interval: 0s}\n"
# The syntax tree and the regular expressions have limits of their own, and the allocator keeps some pages.
GROWTH_MIB_MAX = 160
# The timeout is a second, and a query has a thread for each core.
CPU_SECONDS_MAX = 2 + 2 * os.process_cpu_count()
TEXT_BYTES_MAX = 1 << 20
# Each form is a frame, the part that is repeated in it with a number for #, and what separates those parts.
PROMQL = (
    ("sum by (@) (m)", "a#", ","),
    ("sum without (@) (m)", "a#", ","),
    ("topk by (@) (3, m)", "a#", ","),
    ("quantile by (@) (0.5, m)", "a#", ","),
    ('count_values by (@) ("v", m)', "a#", ","),
    ("sum by (@) (rate(m[5m]))", "a#", ","),
    ("m + on (n, @) m", "a#", ","),
    ("m + ignoring (@) m", "a#", ","),
    ("m + on (n) group_left (@) m", "a#", ","),
    ("m and on (@) m", "a#", ","),
    ("m{@}", 'a#!="x"', ","),
    ('m{n=~"@"}', "v#", "|"),
    ('m{n=~"@"}', "p.#.*", "|"),
    ('m{n=~"@"}', "#x{0,9}", "|"),
    ('label_join(m, "x", "-", @)', '"n"', ","),
    ('label_replace(m, "x", "@", "n", "(.*)")', "$1", ""),
    ("sort_by_label(m, @)", '"a#"', ","),
    ("@", "m", " or "),
    ("@", "sum by (a, b, c, d, e, f, g, h) (m)", "+"),
)
LOGQL = (
    ('sum by (@) (count_over_time({app="a"}[5m]))', "a#", ","),
    ('sum without (@) (count_over_time({app="a"}[5m]))', "a#", ","),
    ('{app="a",@}', 'a#!="x"', ","),
    ('{app="a"} @', '!= "v#"', " "),
    ('{app="a"} |= @', '"v#"', " or "),
    ('{app="a"} | logfmt | @', 'a#="x"', " or "),
    ('{app="a"} | json @', 'a#="b"', ","),
    ('{app="a"} | logfmt @', "a#", ","),
    ('{app="a"} | drop @', "a#", ","),
    ('{app="a"} | label_format @', 'a#="x"', ","),
    ('{app="a"} | pattern "@"', "<a#>", " "),
    ('{app="a"} | line_format "@"', "{{.app}}", ""),
    ('{app="a"} @', "| logfmt", " "),
)
TRACEQL = (
    ("{@}", ".a#=1", "||"),
    ("@", "{.a#=1}", "||"),
    ("{} | select(@)", ".a#", ","),
    ("{} @", "| by(.a#)", " "),
)

# These forms begin with a path and a type of content.
RULE = "/config/v1/rules/long", "application/yaml"
RULES = (
    (*RULE, "name: g\nrules:\n@", "- {record: r#, expr: m}", "\n"),
    (*RULE, "name: g\nrules: [{record: r, expr: m, labels: {@}}]", "a#: x", ","),
    (*RULE, "name: g\nrules: [{alert: a, expr: m, annotations: {@}}]", 'a#: "{{ $value }}"', ","),
    (*RULE, 'name: g\nrules: [{alert: a, expr: m, annotations: {a: "@"}}]', "{{ $labels.n }}", ""),
    (*RULE, 'name: g\nrules: [{record: r, expr: "sum by (@) (m)"}]', "a#", ","),
)
FORM, JSON = "application/x-www-form-urlencoded", "application/json"
OTLP_LOGS = '{"resourceLogs":[{"resource":{"attributes":[%s]},"scopeLogs":[{"logRecords":[%s]}]}]}'
ATTRIBUTE = '{"key":"a#","value":{"stringValue":"x"}}'
STREAM = '{"stream":{"a":"#"},"values":[["' + str(NOW * logs.S) + '","x"]]}'
REQUESTS = (
    ("/api/v1/series", FORM, "@", "match[]=m#", "&"),
    ("/api/v1/labels", FORM, "@", "match[]=m", "&"),
    ("/api/v1/query", FORM, "query=m&@", "a#=x", "&"),
    ("/api/v1/import/prometheus", "text/plain", "@", "m# 1", "\n"),
    ("/api/v1/import/prometheus", "text/plain", "m{@} 1", 'a#="x"', ","),
    ("/api/v2/write", "text/plain", "m @", "f#=1", ","),
    ("/loki/api/v1/push", JSON, '{"streams":[@]}', STREAM, ","),
    ("/otlp/v1/logs", JSON, OTLP_LOGS % ("@", ",".join(['{"body":{"stringValue":"x"}}'] * 1000)), ATTRIBUTE, ","),
    ("/otlp/v1/logs", JSON, OTLP_LOGS % ("", '{"attributes":[@]}'), ATTRIBUTE, ","),
)


def texts_of(frame, part, separator):
    """Yields ever shorter texts, from about the longest that any language accepts."""
    count = TEXT_BYTES_MAX // (len(part) + len(separator) + 4 * part.count("#")) - 100
    parts = [part.replace("#", f"{n:05x}") for n in range(count)]
    while count > 10:
        yield frame.replace("@", separator.join(parts[:count]))
        count //= 2


class LongQueries(unittest.TestCase):
    def setUp(self):
        self.tide = self.enterContext(Tidemark(config=CONFIG))
        self.proc = pathlib.Path(f"/proc/{self.tide.process.pid}")

    def mib(self, field):
        return int(re.search(field + r":\s+(\d+)", (self.proc / "status").read_text())[1]) // 1024

    def send(self, path, body, content_type):
        (self.proc / "clear_refs").write_text("5")  # This resets the peak.
        cpu_clock = ~self.tide.process.pid << 3 | 2
        before, before_s = self.mib("VmRSS"), time.clock_gettime(cpu_clock)
        reply = self.tide.request("POST", path, body, {"Content-Type": content_type})
        self.assertLess(self.mib("VmHWM") - before, GROWTH_MIB_MAX)
        self.assertLess(time.clock_gettime(cpu_clock) - before_s, CPU_SECONDS_MAX)
        return reply

    def runs(self, path, params):
        """Sends a query, and returns whether it was within the limits of its language."""
        reply = self.send(path, urllib.parse.urlencode(params), "application/x-www-form-urlencoded")
        self.assertIn(reply.status, (200, 400, 422, 503, 504), reply.body[:200])
        return reply.status != 400 or b"memory limit" in reply.body

    def check_bodies(self, forms):
        for path, content_type, *form in forms:
            with self.subTest(path=path, form=form):
                replies = (self.send(path, text, content_type) for text in texts_of(*form))
                reply = next(reply for reply in replies if reply.status not in (400, 413))
                # On a busy machine, the longest texts that are accepted run into the short timeout.
                self.assertTrue(reply.status < 300 or reply.json()["errorType"] == "timeout", reply)

    def check(self, forms, path, key, **params):
        for form in forms:
            with self.subTest(form=form):
                self.assertTrue(any(self.runs(path, {key: text, **params}) for text in texts_of(*form)))

    def test_promql(self):
        body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(NOW * 1000, 1.0)]) for n in range(1000))
        self.assertEqual(self.tide.write(body).status, 204)
        self.check(PROMQL, "/api/v1/query", "query", time=NOW)

    def test_rules_and_requests(self):
        body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(NOW * 1000, 1.0)]) for n in range(1000))
        self.assertEqual(self.tide.write(body).status, 204)
        self.check_bodies(REQUESTS + RULES)

    def test_logql(self):
        logs.push(self.tide, [({"app": "a", "n": str(n)}, [((NOW - 5) * logs.S, "k=v")]) for n in range(1000)])
        self.check(LOGQL, "/loki/api/v1/query_range", "query", start=NOW - 60, end=NOW, step=60, limit=1000)

    def test_traceql(self):
        traces.store(self.tide, [traces.Span(1 + n, 1, (NOW - 5) * logs.S) for n in range(1000)])
        self.check(TRACEQL, "/tempo/api/search", "q", start=NOW - 60, end=NOW, limit=1000)


if __name__ == "__main__":
    unittest.main()
