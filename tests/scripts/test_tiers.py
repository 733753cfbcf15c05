"""The lists of tests/tiers.cmake name real tests, and the quick tier has a test for every library."""
import collections
import json
import pathlib
import re
import subprocess
import tempfile
import unittest

from tidemark import PROGRAM

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(PROGRAM).resolve().parent.parent

# The libraries without unit tests, each with a test of the quick tier that runs its code.
TESTED_BY = {
    "blockfile": "block/test_block",
    "logmodel": "api/test_logs_query",
    "pushhead": "logingest/test_logingest",
    "scatter": "cluster/test_log_queries",
    "tracemodel": "api/test_traces_query",
}


def tests(*options):
    """Returns the names of the tests that CTest selects with these options."""
    # CTest writes a log into the folder in which it runs, and the log of the build is in use.
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "CTestTestfile.cmake").write_text('subdirs("%s")\n' % BUILD, encoding="utf-8")
        listing = subprocess.check_output(["ctest", "--show-only=json-v1", *options], cwd=folder)
    return [test["name"] for test in json.loads(listing)["tests"]]


class Tiers(unittest.TestCase):
    def test_the_quick_tier_has_a_test_for_every_library(self):
        calls = subprocess.check_output(
            ["git", "grep", "--untracked", "-h", "tide_library(", "*CMakeLists.txt"], cwd=ROOT, text=True
        )
        libraries = re.findall(r"tide_library\((\w+)", calls)
        quick = tests("-LE", "slow")
        with_unit_tests = {name.split("/")[0] for name in tests("-LE", "slow", "-L", "unit")}
        untested = [name for name in libraries if name not in with_unit_tests and TESTED_BY.get(name) not in quick]
        self.assertEqual(untested, [])
        self.assertGreater(len(libraries), 50)

    def test_the_lists_name_only_tests_that_exist(self):
        text = re.sub(r"#.*", "", (ROOT / "tests/tiers.cmake").read_text(encoding="utf-8"))
        named = set(re.findall(r"\w+/\w+", text))
        self.assertEqual(named - set(tests()), set())
        self.assertGreater(len(named), 50)

    def test_ci_runs_the_tests_of_the_pages_and_the_unit_tests_with_sanitizers(self):
        steps = subprocess.check_output([ROOT / "scripts/test.sh", "--list", "ci"], text=True).split()
        self.assertLessEqual({"lint", "format", "extended", "asan_unit"}, set(steps))
        pages = {"api/" + path.stem for path in ROOT.glob("tests/api/test_web*.py")}
        self.assertIn("api/test_web", pages)
        self.assertLessEqual(pages, set(tests("-L", "extended")))

    def test_no_two_tests_have_the_same_name(self):
        """CTest would give both the labels of one of them. The library `cluster` and tests/cluster share a prefix."""
        self.assertEqual([name for name, count in collections.Counter(tests()).items() if count > 1], [])


if __name__ == "__main__":
    unittest.main()
