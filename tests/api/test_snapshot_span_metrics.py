"""Span metrics after the disk has gone back to a recent snapshot: docs/design/wal-archive.md#a-rollback."""

import contextlib
import itertools
import shutil
import signal
import tempfile
import time
import unittest

import traces
from clocks import MINUTE, Clock
from tidemark import Tidemark
from traces import MS, S, Span
from waiting import eventually

CALLS = "traces_spanmetrics_calls_total"


class Rollback(unittest.TestCase):
    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.clock = self.enterContext(contextlib.closing(Clock()))
        config = f"span_metrics: {{interval: 1s}}\nblocks: {{store: '{self.folder}/store', archive_interval: 1h}}\n"
        self.node = self.enterContext(Tidemark(config=config, env=self.clock.env)).wait_for("/-/ready")
        self.ids = itertools.count(1)

    def now(self):
        return time.time() + self.clock.seconds

    def values(self, query):
        return [float(series["value"][1]) for series in self.node.query(query, self.now())]

    def send(self, count, total):
        traces.store(self.node, [Span(next(self.ids), 1, int(self.now() * S) - MS) for _ in range(count)])
        eventually(lambda: self.assertEqual(self.values(CALLS), [total]))

    def check(self, downtime):
        self.send(1000, 1000)
        self.node.await_idle()
        self.send(5, 1005)  # The snapshot has counted these, but has not uploaded them.
        self.node.process.send_signal(signal.SIGSTOP)
        snapshot = shutil.copytree(self.node.data_dir, self.folder + "/data")
        self.node.process.send_signal(signal.SIGCONT)
        self.send(20, 1025)
        self.node.await_idle()
        self.node.kill()
        shutil.rmtree(self.node.data_dir)
        shutil.move(snapshot, self.node.data_dir)
        self.clock.move(downtime)
        self.node.start().wait_for("/-/ready").await_idle()
        self.send(3, 1028)
        self.assertEqual(self.values(f"resets({CALLS}[1h])"), [0])

    def test_the_totals_go_on_from_the_lost_ones(self):
        self.check(0)

    def test_they_do_so_after_a_long_downtime(self):
        self.check(20 * MINUTE)


if __name__ == "__main__":
    unittest.main()
