#!/usr/bin/env python3
"""Prints the line coverage of each library, and the files with the most lines that no test has run.

    scripts/coverage_report.py BUILD_DIR    after `scripts/test.sh coverage`, which also calls it

BUILD_DIR/coverage.lcov gets the count of each line."""
import collections
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
WORST_COUNT = 30


def export(build):
    """Returns the counts of all programs for the lines of `tidemark`, in the format of lcov."""
    merged = build / "coverage.profdata"
    # A process that was killed while it started may leave an incomplete file.
    subprocess.run(["llvm-profdata-22", "merge", "-failure-mode=all", "-o", merged, build / "profiles"], check=True)
    command = [
        "llvm-cov-22",
        "export",
        "-format=lcov",
        "-skip-functions",
        "-instr-profile",
        merged,
        build / "bin/tidemark",
    ]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def main(build):
    lcov = export(build)
    (build / "coverage.lcov").write_text(lcov, encoding="utf-8")
    lines, covered, missed = collections.Counter(), collections.Counter(), collections.Counter()
    for path, found, hit in re.findall(r"(?ms)^SF:([^\n]*).*?^LF:(\d+)\nLH:(\d+)", lcov):
        if source := re.fullmatch(re.escape(str(ROOT)) + r"/((.*?)/(?:src|include|cli|config)/.*)", path):
            missed[source[1]] = int(found) - int(hit)
            lines[source[2]] += int(found)
            covered[source[2]] += int(hit)
    for library in sorted(+lines):
        print("%5.1f %% of %6d lines  %s" % (100 * covered[library] / lines[library], lines[library], library))
    print("%5.1f %% of %6d lines  in all" % (100 * covered.total() / lines.total(), lines.total()))
    print("\nLines that no test has run:")
    for path, count in missed.most_common(WORST_COUNT):
        print("%6d  %s" % (count, path))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]))
