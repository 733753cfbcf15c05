#!/usr/bin/env python3
"""Prints the new files, which have stricter checks than the older ones.

    scripts/new_files.py [--older] PATTERN...    with --older, it prints the other files that match

A file is new if it was added after the commit BASE, even if git does not track it yet. A file that was moved stays an
older one for as long as git takes it for renamed, which needs half of its content."""

import argparse
import functools
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
BASE = "1afe330909317f353d9dbc9c85d4705c10ec6696"


def git(*arguments: str, env: dict[str, str] | None = None) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, env=env, text=True)


def all_files(*patterns: str) -> list[str]:
    """Returns the files that match, without those that git ignores or that were deleted."""
    names = git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *patterns).split("\0")
    return sorted({name for name in names if (ROOT / name).is_file()})


@functools.cache
def added() -> frozenset[str]:
    """Returns the names of all new files. Ends the program if the history lacks BASE."""
    if subprocess.run(["git", "cat-file", "-e", BASE], cwd=ROOT, stderr=subprocess.DEVNULL, check=False).returncode:
        sys.exit(f"new_files: the git history lacks commit {BASE}. Run `git fetch --unshallow`.")
    # Git finds a move only among the files of its index. A copy of the index leaves the real one as it is.
    with tempfile.TemporaryDirectory() as folder:
        index = shutil.copy2(ROOT / git("rev-parse", "--git-path", "index").strip(), folder)
        env = os.environ | {"GIT_INDEX_FILE": str(index)}
        git("add", "--intent-to-add", ".", env=env)
        names = git("diff", "-z", "--name-only", "--find-renames", "-l0", "--diff-filter=A", BASE, "--", env=env)
    return frozenset(names.split("\0"))


def new_files(*patterns: str) -> list[str]:
    return [name for name in all_files(*patterns) if name in added()]


def older_files(*patterns: str) -> list[str]:
    return [name for name in all_files(*patterns) if name not in added()]


def main() -> None:
    parser = argparse.ArgumentParser(description="Prints the new files.")
    parser.add_argument("--older", action="store_true", help="print the other files that match")
    parser.add_argument("patterns", nargs="+", metavar="PATTERN")
    arguments = parser.parse_args()
    for name in (older_files if arguments.older else new_files)(*arguments.patterns):
        print(name)


if __name__ == "__main__":
    main()
