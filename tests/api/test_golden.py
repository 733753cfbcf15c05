"""The data directory, backup and configuration of each released version in tests/golden give the answers that this
version gave. See tests/support/golden.py."""
import pathlib
import tempfile
import unittest

import golden
from clocks import PASSED_TIME, YEAR, Clock
from tidemark import PROGRAM


class Golden(unittest.TestCase):
    def test_files_of_releases(self):
        versions = sorted(path.name.removesuffix(".tar.gz") for path in golden.RELEASES.glob("*.tar.gz"))
        self.assertTrue(versions)
        for version in versions:
            with self.subTest(version), tempfile.TemporaryDirectory() as parent:
                golden.check(self, PROGRAM, golden.unpack(version, parent))

    def test_files_of_this_version_in_ten_years(self):
        """If an answer depended on the date or on the folder, the files of a release would fail some day."""
        clock = Clock(PASSED_TIME, wall_ahead=10 * YEAR)  # New files get that date, too.
        self.addCleanup(clock.close)
        with tempfile.TemporaryDirectory() as folder:
            golden.write(PROGRAM, pathlib.Path(folder, "golden"))
            golden.check(self, PROGRAM, pathlib.Path(folder, "golden").rename(folder + "/moved"), clock.env)


if __name__ == "__main__":
    unittest.main()
