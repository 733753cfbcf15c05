"""The data directory, backup and configuration of each released version in tests/golden give the answers that this
version gave. See tests/support/golden.py."""
import pathlib
import tarfile
import tempfile
import unittest

import golden
from clocks import PASSED_TIME, YEAR, Clock
from tidemark import PROGRAM

RELEASES = pathlib.Path(__file__).resolve().parents[1] / "golden"


class Golden(unittest.TestCase):
    def test_files_of_releases(self):
        archives = sorted(RELEASES.glob("*.tar.gz"))
        self.assertTrue(archives)
        for path in archives:
            with self.subTest(path.name), tempfile.TemporaryDirectory() as folder, tarfile.open(path) as archive:
                archive.extractall(folder)
                golden.check(self, PROGRAM, pathlib.Path(folder, "golden"))

    def test_files_of_this_version_in_ten_years(self):
        """If an answer depended on the date or on the folder, the files of a release would fail some day."""
        clock = Clock(PASSED_TIME, wall_ahead=10 * YEAR)  # New files get that date, too.
        self.addCleanup(clock.close)
        with tempfile.TemporaryDirectory() as folder:
            golden.write(PROGRAM, pathlib.Path(folder, "golden"))
            golden.check(self, PROGRAM, pathlib.Path(folder, "golden").rename(folder + "/moved"), clock.env)


if __name__ == "__main__":
    unittest.main()
