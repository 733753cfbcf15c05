"""The disks and stores of each layout in tests/golden/layouts give the answers that the program gave which was killed
on them. See tests/support/golden_layouts.py."""

import tempfile
import unittest

import golden_layouts
from tidemark import PROGRAM


class Layouts(unittest.TestCase):
    def check(self, layout):
        archives = sorted(golden_layouts.ARCHIVES.glob(f"*-{layout}-level-*.tar.xz"))
        self.assertTrue(archives)
        for archive in archives:
            for opening in golden_layouts.openings(archive):
                with self.subTest(archive=archive.name, opening=opening), tempfile.TemporaryDirectory() as parent:
                    golden_layouts.check(self, PROGRAM, archive, opening, parent)

    def test_a_cluster_on_its_own_disks(self):
        self.check("cluster")

    def test_a_bucket(self):
        self.check("bucket")

    def test_hot_blocks_on_the_disk_and_cold_ones_in_a_bucket(self):
        self.check("tiered")

    def test_two_buckets(self):
        self.check("two-buckets")

    def test_a_reader(self):
        self.check("reader")


if __name__ == "__main__":
    unittest.main()
