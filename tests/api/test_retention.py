"""Retention by selector: after its grace period, samples past it are in no answer, and no longer in the files after
blocks were merged."""
import time
import unittest

from clocks import PASSED_TIME, Clock
from kept import ALL, Kept
from moving import collect_garbage
from tidemark import Tidemark
from tiers import purge

CONFIG = "retention: 30d\nshards: 2\nblocks: {deletion_delay: 0s}\n"
SELECTORS = "retention_selectors: [{match: '{__name__=~\"debug_.*\"}', retention: 3d}, {match: '{env=\"dev\"}', retention: 10d}]\n"


class Selectors(unittest.TestCase):
    def setUp(self):
        self.clock = Clock(PASSED_TIME)
        self.addCleanup(self.clock.close)
        self.tide = Tidemark(config=CONFIG, env=self.clock.env).start()
        self.addCleanup(self.tide.close)
        self.kept = Kept(self, int(time.time() * 1000))
        self.kept.write(self.tide)

    def configure(self, text):
        with open(self.tide.config_path, "w") as f:
            f.write(CONFIG + text)
        reply = self.tide.request("POST", "/-/reload")
        self.assertEqual(reply.status, 200, reply)

    def merge(self):
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)

    def test_samples_are_hidden_after_an_hour_and_erased_by_merging(self):
        left = {"keep": (1, 5, 20), "debug_a": (1,), "devs": (1, 5)}
        self.configure(SELECTORS)
        self.tide.wait_for_log("the new retention will delete data")
        self.merge()
        self.kept.check(self.tide, ALL)
        purge(self.tide)
        self.kept.check_files(self.tide, ALL)
        self.clock.pass_grace_period(self.tide)
        self.kept.check(self.tide, left)
        self.tide.kill()
        self.tide.start()
        self.kept.check(self.tide, left)
        self.merge()
        self.kept.check(self.tide, left)
        collect_garbage(self.tide, self.tide.data_dir + "/blocks")  # The kill may have interrupted a merge.
        purge(self.tide)
        self.kept.check_files(self.tide, left)
        self.configure("")
        self.kept.check(self.tide, left, exemplars=ALL)

    def test_some_series_are_kept_longer_than_the_others(self):
        left = {"keep": (1, 5), "debug_a": (1,), "devs": (1, 5, 20)}
        self.configure(
            "limits: {tenants: [{name: anonymous, retention: 10d, retention_selectors: ["
            "{match: '{__name__=~\"debug_.*\"}', retention: 3d}, {match: 'devs{env=\"dev\"}', retention: 25d}]}]}\n"
        )
        self.clock.pass_grace_period(self.tide)
        self.kept.check(self.tide, left)
        self.merge()
        self.kept.check(self.tide, left)
        purge(self.tide)
        self.kept.check_files(self.tide, left)

    def test_hidden_samples_come_back_if_nothing_was_merged(self):
        self.configure(SELECTORS)
        self.clock.pass_grace_period(self.tide)
        self.kept.check(self.tide, {"keep": (1, 5, 20), "debug_a": (1,), "devs": (1, 5)})
        self.configure("")
        self.kept.check(self.tide, ALL)


if __name__ == "__main__":
    unittest.main()
