"""An ingester becomes unreachable, or its disk fills, while samples are written (tests/support/under_load.py)."""
import unittest

from under_load import UnderLoad


class NetworkFaults(UnderLoad):
    def test_1_nothing_an_ingester_sends_arrives(self):
        self.one("nothing an ingester sends arrives")

    def test_2_nothing_reaches_an_ingester(self):
        self.one("nothing reaches an ingester")

    def test_3_an_ingester_is_cut_off(self):
        self.one("an ingester is cut off")

    def test_4_two_ingesters_are_cut_apart(self):
        self.one("two ingesters are cut apart")

    def test_5_a_disk_is_full(self):
        self.one("an ingester's disk is full")

    def test_6_an_ingester_is_suspended(self):
        self.one("suspend an ingester")


if __name__ == "__main__":
    unittest.main()
