"""No two libraries define the same symbol. The linker does not report that for static libraries: it silently takes the
first definition."""
import collections
import pathlib
import subprocess
import unittest

from tidemark import PROGRAM

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
BUILD = pathlib.Path(PROGRAM).resolve().parent.parent


class Symbols(unittest.TestCase):
    def test_each_has_one_library(self):
        # A build directory keeps the files of libraries that were moved or removed.
        libraries = [
            path
            for path in BUILD.rglob("libtide_*.a")
            if (ROOT / path.parent.relative_to(BUILD) / "CMakeLists.txt").exists()
            and not path.stem.endswith("_support")
        ]
        self.assertGreater(len(libraries), 30)
        owners = collections.defaultdict(set)
        for library in libraries:
            lines = subprocess.check_output(
                ["nm", "--portability", "--extern-only", "--defined-only", library], text=True
            ).splitlines()
            for name, kind in (line.split()[:2] for line in lines if not line.endswith(":")):
                if kind in "TDBR":
                    owners[name].add(library.name)
        self.assertEqual({name: sorted(each) for name, each in owners.items() if len(each) > 1}, {})


if __name__ == "__main__":
    unittest.main()
