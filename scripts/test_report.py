#!/usr/bin/env python3
"""Prints the slowest tests, and for each failed one the command that repeats it.

    scripts/test_report.py DIR    DIR has the JUnit files of ctest, named NUMBER.PRESET.xml"""
import os
import pathlib
import sys
from xml.etree import ElementTree

SLOWEST_COUNT = 20


def main(folder):
    tests = [
        (float(case.get("time")), case.get("name"), path.suffixes[0][1:], case.get("status") == "run")
        for path in sorted(pathlib.Path(folder).glob("*.xml"))
        for case in ElementTree.parse(path).iter("testcase")
    ]
    if not tests:
        return
    print("\n== The slowest tests")
    for seconds, name, preset, _ in sorted(tests, reverse=True)[:SLOWEST_COUNT]:
        print("%6.0f s  %-8s %s" % (seconds, preset, name))
    failed = [(name, preset) for _, name, preset, passed in tests if not passed]
    if failed:
        print("\n== To repeat the failed tests")
    for name, preset in failed:
        print("TEST_SEED=%s ctest --preset %s -R '^%s$'" % (os.environ.get("TEST_SEED", "1"), preset, name))
    print("\n%d passed, %d failed" % (len(tests) - len(failed), len(failed)))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
