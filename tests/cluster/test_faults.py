"""Processes of a cluster are killed, restarted and abused while samples are written (tests/support/under_load.py).
The simulation checks how long writes wait for kills and restarts."""
import unittest

import faults
from long_mode import long_only
from under_load import UnderLoad

# A generous limit for the faults that the simulation lacks. Writes should continue much earlier.
REFUSAL_SECONDS_MAX = 30


class Faults(UnderLoad):
    @long_only  # Each of the other tests also begins without a fault.
    def test_1_nothing_happens(self):
        self.under_load(lambda: self.load.wait_for_progress(60))

    def test_2_an_ingester_is_killed(self):
        self.one("kill a leader")

    def test_3_all_are_restarted_one_after_the_other(self):
        def happen():
            for node in self.cluster.ingesters:
                self.assertEqual(node.stop(), 0, node.log_tail())
                faults.wait_ready(self.cluster, node.launch())
                self.cluster.wait_settled()

        self.under_load(happen)

    def test_4_a_process_of_every_role_is_killed_in_turn(self):
        self.one("kill every role")

    def test_5_all_are_killed_at_once(self):
        self.one("restart all")

    def test_6_two_are_killed_in_turn(self):
        self.one("kill two in turn")

    def test_7_a_clock_is_wrong(self):
        self.one("move a clock")

    def test_8_readers_stall(self):
        waited = self.one("readers stall")
        self.assertLess(waited, REFUSAL_SECONDS_MAX)

    def test_9_a_tenant_is_hostile(self):
        """Writes of the other tenants must continue without rejections."""
        waited = self.one("a tenant is hostile")
        print("beside a hostile tenant, writes waited %.2f s at most" % waited)
        self.assertEqual(self.refused, {})
        self.assertLess(waited, REFUSAL_SECONDS_MAX)


if __name__ == "__main__":
    unittest.main()
