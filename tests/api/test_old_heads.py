"""A snapshot of a volume takes the store over: docs/design/history.md#old-heads."""

import contextlib
import itertools
import os
import shutil
import signal
import tempfile
import time
import unittest

import tiers
import traces
from clocks import MINUTE, Clock
from history import command, take_over
from tidemark import Tidemark, v1_series
from tiers import ALL, admin, counts, flush, write
from traces import MS, S, Span
from waiting import eventually, wait_until

NONE = (0, 0, 0)
HOUR_MS = 3600_000
COPIED_MS = tiers.NOW_MS - HOUR_MS // 2
CALLS = "traces_spanmetrics_calls_total"


class Snapshots(unittest.TestCase):
    settings = tiers.SETTINGS

    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.clock = self.enterContext(contextlib.closing(Clock()))
        self.copies = itertools.count()

    def start(self, data_dir=None, args=(), blocks="", more=""):
        config = f"{self.settings}{more}shards: 2\nblocks: {{store: '{self.folder}/store', {blocks}}}\n"
        return self.enterContext(Tidemark(data_dir, config, args, env=self.clock.env))

    def writer(self, **options):
        node = self.start(**options).wait_for("/-/ready")
        node.await_idle()
        return node

    def snapshot(self, node):
        node.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED | os.WNOWAIT)
        copy = shutil.copytree(node.data_dir, f"{self.folder}/copy-{next(self.copies)}")
        node.process.send_signal(signal.SIGCONT)
        return copy

    def fenced(self, copy, **options):
        node = self.start(copy, **options)
        wait_until(lambda: node.metrics()["tide_ingester_fenced_shards"] == 2)
        return node

    def take_over(self, node):
        node.kill()
        node.args = take_over()
        node.start().wait_for("/-/ready").await_idle()
        return node


class Deletions(Snapshots):
    def delete(self, node, tenant="a"):
        times = f"start={COPIED_MS // 1000 - 60}"
        headers = {"X-Scope-OrgID": tenant}
        admin(node, "tsdb/delete_series?match[]=m", tenant)
        for path in '/loki/api/v1/delete?query={app="a"}&' + times, "/api/v1/admin/traces/delete?" + times:
            reply = node.request("POST", path, headers=headers)
            self.assertEqual(reply.status, 204, reply)
        self.assertEqual(counts(node, COPIED_MS, tenant), NONE)

    def check(self, then=lambda node: None, **options):
        """The snapshot has two tenants in its heads. One is deleted, and the snapshot then gets new writes of both."""
        original = self.writer(**options)
        for tenant in "ab":
            write(original, COPIED_MS, tenant)
        copy = self.snapshot(original)
        self.delete(original)
        then(original)
        original.await_idle()
        original.kill()
        restored = self.fenced(copy, **options)
        for tenant in "ab":
            write(restored, COPIED_MS + 5000, tenant)
        self.take_over(restored)
        for step in self.take_over, flush, lambda node: None:
            self.assertEqual([counts(restored, COPIED_MS, tenant) for tenant in "ab"], [NONE, ALL])
            self.assertEqual([counts(restored, COPIED_MS + 5000, tenant) for tenant in "ab"], [ALL, ALL])
            step(restored)
        self.assertNotIn("keeps its heads", restored.whole_log())
        return restored

    def test_what_was_deleted_stays_deleted_and_can_be_undeleted(self):
        restored = self.check()
        self.assertEqual(command(restored, "undelete", "--deletions", "--within", "1h")[0], 0)
        self.assertEqual(counts(restored, COPIED_MS), ALL)

    def test_also_without_the_archive(self):
        self.check(blocks="archive_interval: 0s")

    def test_also_after_its_tombstones_were_purged(self):
        def erase(node):
            admin(node, "compact?wait=true")
            tiers.purge(node)

        self.check(erase)

    def test_also_after_restarts_of_the_original(self):
        def restart(node):
            for _ in range(3):
                node.kill()
                flush(node.start().wait_for("/-/ready"))

        self.check(restart)

    def test_a_snapshot_of_a_stopped_process(self):
        original = self.writer()
        write(original, COPIED_MS)
        original.stop()
        copy = shutil.copytree(original.data_dir, self.folder + "/copy")
        self.delete(original.start().wait_for("/-/ready"))
        original.kill()
        self.assertEqual(counts(self.take_over(self.fenced(copy)), COPIED_MS), NONE)

    def test_what_was_written_again_after_the_deletion_stays(self):
        original = self.writer()
        write(original, COPIED_MS)
        copy = self.snapshot(original)
        self.delete(original)
        original.write(v1_series({"__name__": "m", "n": "0"}, [(COPIED_MS, 7.0)]), tenant="a")
        original.await_idle()
        original.kill()
        restored = self.take_over(self.fenced(copy))
        self.assertEqual([series["value"][1] for series in restored.query("m", COPIED_MS / 1000, "a")], ["7"])

    def test_old_data_that_the_snapshot_has_accepted_stays(self):
        original = self.writer()
        write(original, COPIED_MS)
        copy = self.snapshot(original)
        flush(original)
        original.kill()
        restored = self.fenced(copy)
        write(restored, COPIED_MS - HOUR_MS)
        self.take_over(restored)
        self.assertEqual([counts(restored, ms) for ms in (COPIED_MS, COPIED_MS - HOUR_MS)], [ALL, ALL])

    def test_a_lost_block_comes_back_from_the_heads(self):
        original = self.writer()
        write(original, COPIED_MS)
        copy = self.snapshot(original)
        flush(original)
        original.kill()
        lost = tiers.names(self.folder + "/store")
        for name in lost:
            os.remove(f"{self.folder}/store/{name}")
        restored = self.take_over(self.fenced(copy))
        self.assertEqual(command(restored, "lost-blocks", "--forget", *lost)[0], 0)
        self.assertEqual(counts(restored, COPIED_MS), ALL)

    def test_an_old_exemplar_keeps_nothing(self):
        original = self.writer()
        write(original, COPIED_MS)
        copy = self.snapshot(original)
        self.delete(original)
        original.kill()
        restored = self.fenced(copy)
        exemplars = [({"id": "1"}, 1.0, COPIED_MS - HOUR_MS)]
        body = b"".join(v1_series({"__name__": "x", "n": n}, [(tiers.NOW_MS, 1.0)], exemplars) for n in "abcdefgh")
        self.assertEqual(restored.write(body, tenant="a").status, 204)
        self.assertEqual(counts(self.take_over(restored), COPIED_MS), NONE)

    def test_an_original_keeps_the_writes_that_its_clone_has_not_had(self):
        options = {"blocks": "archive_interval: 0s"}
        original = self.writer(**options)
        write(original, COPIED_MS)
        copy = self.snapshot(original)
        write(original, COPIED_MS + 5000)
        original.kill()
        clone = self.writer(data_dir=copy, **options)
        flush(clone)
        clone.kill()
        self.take_over(original)
        self.assertEqual([counts(original, ms) for ms in (COPIED_MS, COPIED_MS + 5000)], [ALL, ALL])
        self.assertIn("keeps its heads", original.whole_log())


class Pairs(Snapshots):
    def test_a_scrape_that_only_one_replica_had_delivered_counts_once(self):
        def scrape(node, replica, seconds):
            labels = {"__name__": "up", "job": "j", "instance": "i", "__replica__": replica}
            samples = [(COPIED_MS + second * 1000, 1.0) for second in seconds]
            self.assertEqual(node.write(v1_series(labels, samples), tenant="a").status, 204)

        def count(node):
            return node.query("count_over_time(up[1h])", COPIED_MS / 1000 + 600, "a")[0]["value"][1]

        pair = {"more": "ha: {replica_label: __replica__}\n"}
        for early, late in "ab", "ba":  # One of them is the preferred one.
            with self.subTest(early), tempfile.TemporaryDirectory() as self.folder:
                original = self.writer(**pair)
                scrape(original, early, range(0, 150, 15))
                copy = self.snapshot(original)
                scrape(original, late, range(7, 150, 15))
                flush(original)
                expected = count(original)
                original.kill()
                restored = self.take_over(self.fenced(copy, **pair))
                self.assertEqual(count(restored), expected)
                restored.kill()


class SpanMetrics(Snapshots):
    settings = "span_metrics: {interval: 1s}\n"

    def now(self):
        return time.time() + self.clock.seconds

    def values(self, node, query):
        return [float(series["value"][1]) for series in node.query(query, self.now())]

    def send(self, node, ids):
        traces.store(node, [Span(n, 1, int(self.now() * S) - MS) for n in ids])

    def await_total(self, node, total):
        eventually(lambda: self.assertEqual(self.values(node, CALLS), [total]))

    def test_the_totals_begin_at_0_and_have_the_spans_since_the_start(self):
        original = self.writer()
        self.send(original, range(1, 1001))
        self.await_total(original, 1000)
        self.send(original, range(2001, 2006))  # The snapshot has counted these, but has not written them.
        copy = self.snapshot(original)
        self.send(original, range(3001, 3021))
        self.await_total(original, 1025)
        flush(original)
        original.kill()
        self.clock.move(20 * MINUTE)
        restored = self.fenced(copy)
        self.send(restored, range(4001, 4004))
        time.sleep(3)  # It would write its old totals within this time.
        self.await_total(self.take_over(restored), 3)
        self.assertEqual(self.values(restored, f"max_over_time({CALLS}[10m])"), [3])


if __name__ == "__main__":
    unittest.main()
