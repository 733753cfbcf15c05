"""An undelete brings back all that a deletion has taken, flushed or not: docs/how-to/undeleting.md."""

import contextlib
import pathlib
import tempfile
import unittest
import urllib.parse

import logs
import tiers
import traces
from clocks import PASSED_TIME, Clock
from history import TENANT, command, take_over
from tidemark import Tidemark, v1_series
from tiers import ALL, COUNT, NOW_MS, OLD_MS, admin, counts, flush, write
from waiting import wait_until

SAMPLES, LINES, SPANS = "/api/v1/admin/tsdb/delete_series", "/loki/api/v1/delete", "/api/v1/admin/traces/delete"


class Undelete(unittest.TestCase):
    def setUp(self):
        self.store = self.enterContext(tempfile.TemporaryDirectory())
        self.node = self.start()

    def start(self, **options):
        config = tiers.SETTINGS + f"self_scrape: {{interval: 0s}}\nblocks: {{store: '{self.store}'}}\n"
        return self.enterContext(Tidemark(config=config, **options)).wait_for("/-/ready")

    def delete(self, path, **parameters):
        """Returns the id of the deletion."""
        query = urllib.parse.urlencode({"start": 0, **parameters}).replace("match=", "match[]=")
        reply = self.node.request("POST", f"{path}?{query}", headers=TENANT)
        self.assertEqual(reply.status, 204, reply)
        return reply.headers["Tidemark-Deletion"]

    def undelete(self, deletion):
        code, said = command(self.node, "undelete", "--deletion", deletion)
        self.assertEqual(code, 0, said)

    def assert_counts(self, expected):
        self.assertEqual([counts(self.node, ms) for ms in (OLD_MS, NOW_MS)], [expected] * 2)

    def fill(self):
        write(self.node, OLD_MS)
        flush(self.node)
        write(self.node, NOW_MS)

    def delete_all(self):
        return [
            self.delete(SAMPLES, match="m"),
            self.delete(LINES, query='{app="a"} |= "line"'),
            self.delete(SPANS, query="{duration >= 0s}"),
        ]

    def test_each_signal_comes_back_whole_by_its_id(self):
        self.fill()
        expected = [0, 0, 0]
        for signal, deletion in enumerate(self.delete_all()):
            self.assert_counts(tuple(expected))
            self.undelete(deletion)
            expected[signal] = COUNT
        self.assert_counts(ALL)
        admin(self.node, "compact?wait=true")
        self.assert_counts(ALL)

    def test_a_longer_retention_brings_back_nothing_that_was_deleted_while_it_was_hidden(self):
        def retain(lines, spans):
            pathlib.Path(self.node.config_path).write_text(config + f"logs: {{{lines}}}\ntraces: {{{spans}}}\n")
            self.assertEqual(self.node.request("POST", "/-/reload").status, 200)

        def found():
            lines = logs.entries(self.node, '{app="a"}', at_ns, at_ns + traces.MS, "a")
            return len(lines), len(traces.search(self.node, at_ns, at_ns + traces.MS, "a"))

        def counted():
            return self.node.get("/api/v1/label/span_name/values", "a").json()["data"]

        config = "shards: 1\nspan_metrics: {interval: 1s}\n"
        clock = self.enterContext(contextlib.closing(Clock(PASSED_TIME)))
        self.node = self.enterContext(Tidemark(config=config, env=clock.env))
        at_ns = (NOW_MS // tiers.DAY_MS - 2) * tiers.DAY_MS * traces.MS
        # The later items keep the blocks from expiring.
        for ns, texts in (at_ns, ("secret", "other")), (at_ns + 7000 * logs.S, ("later",)):
            self.assertEqual(logs.push(self.node, [({"app": "a"}, [(ns, text) for text in texts])], "a").status, 204)
            spans = [traces.Span(ns + n, 1, ns, name=text, kind=traces.SERVER) for n, text in enumerate(texts)]
            traces.store(self.node, spans, tenant="a")
        wait_until(lambda: counted() == ["later", "other", "secret"])
        admin(self.node, "compact?wait=true")
        age = f"{(NOW_MS * traces.MS - at_ns) // logs.S - 60}s"
        retain(f"retention_selectors: [{{match: '{{app=\"a\"}}', retention: {age}}}]", f"retention: {age}")
        clock.pass_grace_period(self.node)
        self.assertEqual(found(), (0, 0))

        self.delete(LINES, query='{app="a"} |= "secret"')
        self.delete(SPANS, query='{name="secret"}')
        retain("", "")
        self.node.await_idle()
        self.assertEqual((found(), counted()), ((1, 1), ["later", "other"]))

    def test_a_selector_that_is_refused_keeps_the_earlier_ones_from_deleting(self):
        self.fill()
        large = '{a=~"%s"}' % ("[a-c]{1000}" * 60)
        query = urllib.parse.urlencode([("match[]", "m"), ("match[]", large)])
        reply = self.node.request("POST", f"{SAMPLES}?{query}", headers=TENANT)
        self.assertEqual((reply.status, b"too large for a deletion" in reply.body), (400, True), reply)
        self.assert_counts(ALL)

    def test_it_works_after_a_compaction_and_the_loss_of_the_disk(self):
        self.fill()
        deletions = self.delete_all()
        admin(self.node, "compact?wait=true")
        self.node.await_idle()
        self.node.kill()
        self.node = self.start(args=take_over())
        self.node.await_idle()
        self.assert_counts((0, 0, 0))
        for deletion in deletions:
            self.undelete(deletion)
        self.assert_counts(ALL)

    def test_many_lines_come_back_that_a_regular_expression_has_deleted(self):
        def count():
            reply = self.node.get(
                "/loki/api/v1/query", "a", query='sum(count_over_time({app="shop"}[1m]))', time=NOW_MS // 1000
            )
            return [series["value"][1] for series in reply.json()["data"]["result"]]

        entries = [(NOW_MS * 10**6 - n, "x") for n in range(100001)]
        self.assertEqual(logs.push(self.node, [({"app": "shop"}, entries)], "a").status, 204)
        deletion = self.delete(LINES, query='{app=~"s[a-z]+p"}')
        self.assertEqual(count(), [])
        self.undelete(deletion)
        self.assertEqual(count(), ["100001"])

    def test_other_deletions_stay_in_force(self):
        self.fill()
        before = self.delete(SAMPLES, match='m{n="1"}')
        mistake = self.delete(SAMPLES, match='m{n=~"1.*"}')
        self.delete(SAMPLES, match='m{n="12"}')
        admin(self.node, "compact?wait=true")
        self.undelete(mistake)
        self.assert_counts((COUNT - 2, COUNT, COUNT))
        self.undelete(before)
        self.assert_counts((COUNT - 1, COUNT, COUNT))

    def test_a_sample_that_has_come_back_is_compared_with_later_writes(self):
        write(self.node, NOW_MS)
        self.undelete(self.delete(SAMPLES, match="m"))
        statuses = [
            self.node.write(v1_series({"__name__": "m", "n": "1"}, [(NOW_MS, value)]), tenant="a").status
            for value in (1.0, 2.0)
        ]
        self.assertEqual(statuses, [204, 400])
        self.assertEqual(self.node.query("sum(sum_over_time(m[1m]))", NOW_MS / 1000, "a")[0]["value"][1], str(COUNT))

    def test_a_deletion_flushes_nothing_of_other_tenants_or_series(self):
        write(self.node, NOW_MS)
        write(self.node, NOW_MS, "b")
        self.delete(SAMPLES, match='m{n="1"}')
        self.delete(LINES, query='{app="a", n="1"}')
        self.assertEqual((self.node.block_stats("b")["blocks"], self.node.head_samples("a")), (0, COUNT - 1))
        blocks = self.node.block_stats("a")["blocks"]
        for _ in range(5):
            self.delete(SAMPLES, match='m{n="1"}')
        self.assertLessEqual(self.node.block_stats("a")["blocks"], blocks)

    def test_an_unknown_id_is_an_error(self):
        self.fill()
        self.delete(SAMPLES, match="m")
        for deletion, message in ("7", "no data is left of a deletion with this id"), ("x", "Tidemark-Deletion"):
            code, said = command(self.node, "undelete", "--deletion", deletion)
            self.assertEqual((code, message in said), (1, True), said)
        self.assert_counts((0, COUNT, COUNT))


if __name__ == "__main__":
    unittest.main()
