"""Each repeatable part of the query languages, as long as the limits allow, stays within the memory of a query."""

import pathlib
import re
import unittest
import urllib.parse

import logs
import traces
from log_lifecycle import NOW
from tidemark import Tidemark, v1_series

CONFIG = "query: {max_memory_per_query: 32MiB, max_total_memory: 48MiB, timeout: 1s}\nself_scrape: {interval: 0s}\n"
# The syntax tree and the regular expressions have limits of their own, and the allocator keeps some pages.
GROWTH_MIB_MAX = 160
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

    def runs(self, path, params):
        """Sends a query, and returns whether it was within the limits of its language."""
        (self.proc / "clear_refs").write_text("5")  # This resets the peak.
        before = self.mib("VmRSS")
        body = urllib.parse.urlencode(params)
        reply = self.tide.request("POST", path, body, {"Content-Type": "application/x-www-form-urlencoded"})
        self.assertIn(reply.status, (200, 400, 422, 503, 504), reply.body[:200])
        self.assertLess(self.mib("VmHWM") - before, GROWTH_MIB_MAX)
        return reply.status != 400 or b"memory limit" in reply.body

    def check(self, forms, path, key, **params):
        for form in forms:
            with self.subTest(form=form):
                self.assertTrue(any(self.runs(path, {key: text, **params}) for text in texts_of(*form)))

    def test_promql(self):
        body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(NOW * 1000, 1.0)]) for n in range(1000))
        self.assertEqual(self.tide.write(body).status, 204)
        self.check(PROMQL, "/api/v1/query", "query", time=NOW)

    def test_logql(self):
        logs.push(self.tide, [({"app": "a", "n": str(n)}, [((NOW - 5) * logs.S, "k=v")]) for n in range(1000)])
        self.check(LOGQL, "/loki/api/v1/query_range", "query", start=NOW - 60, end=NOW, step=60, limit=1000)

    def test_traceql(self):
        traces.store(self.tide, [traces.Span(1 + n, 1, (NOW - 5) * logs.S) for n in range(1000)])
        self.check(TRACEQL, "/tempo/api/search", "q", start=NOW - 60, end=NOW, limit=1000)


if __name__ == "__main__":
    unittest.main()
