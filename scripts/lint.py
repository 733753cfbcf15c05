#!/usr/bin/env python3
"""Runs the linters on the new files, which scripts/new_files.py selects. `scripts/test.sh lint` calls this.

    scripts/lint.py [LINTER...]    only these of ruff, mypy, oxlint and clang-tidy

clang-tidy needs the compile commands and the generated headers of build/release. All linters run even if one fails."""

import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

from linters import program
from new_files import ROOT, all_files, new_files, older_files

TESTS = re.compile(r"^tests/|/test/")
# Scripts import modules from these folders, and from their own.
IMPORT_FOLDERS = ("scripts", "tests/support", "bench")


def run(*command: str | pathlib.Path, env: dict[str, str] | None = None) -> bool:
    """Returns whether a command succeeds. Prints its output only if it fails, and in one piece."""
    done = subprocess.run(
        command, cwd=ROOT, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    if done.returncode != 0:
        print(done.stdout, end="", flush=True)
    return done.returncode == 0


def report(linter: str, files: list[str], passed: bool) -> bool:
    print(f"{linter}: {len(files)} files{'' if passed else ', FAILED'}", flush=True)
    return passed


def ruff() -> bool:
    path, files = program("ruff"), new_files("*.py")
    checked = report("ruff check", files, not files or run(path, "check", *files))
    return report("ruff format", files, not files or run(path, "format", "--diff", *files)) and checked


def mypy() -> bool:
    path = program("mypy")
    files = [name for name in new_files("*.py") if not TESTS.search(name)]
    # Older modules and tests need no types, so calls of their functions are allowed. A folder may be a package.
    untyped = [*older_files("*.py"), *filter(TESTS.search, all_files("*.py"))]
    modules = {part.removesuffix(".py") for name in untyped for part in name.split("/")}
    options = [f"--untyped-calls-exclude={module}" for module in sorted(modules) if module.isidentifier()]
    env = os.environ | {"MYPYPATH": os.pathsep.join(IMPORT_FOLDERS)}
    # Each folder has its own run, because two of them may have modules of the same name.
    folders = itertools.groupby(sorted(files, key=os.path.dirname), key=os.path.dirname)
    results = [run(path, "--strict", *options, *names, env=env) for _, names in folders]
    return report("mypy --strict", files, all(results))


def oxlint() -> bool:
    path, files = program("oxlint"), new_files("*.ts", "*.tsx", "*.mjs")
    return report("oxlint", files, not files or run(path, "--deny-warnings", *files))


def compile_command(name: str, commands: dict[str, str]) -> dict[str, object]:
    """Returns the entry of a file in a compilation database. `commands` has the command of each source of the build.

    A file that the build does not compile, such as a header, gets the options of the nearest source."""
    path = ROOT / name
    # A public header belongs to the sources of its library, and not to its tests.
    place = pathlib.Path(re.sub(r"/include/tide/\w+/", "/src/", str(path)))
    suffix = ".c" if path.suffix == ".h" else path.suffix

    def nearness(source: str) -> tuple[int, int]:
        return len(os.path.commonpath([source, place])), -source.count("/")

    source = max((source for source in commands if source.endswith(suffix)), key=nearness)
    arguments = [*shlex.split(commands[source])[:-1], str(path)]  # CMake names the source last.
    if path.suffix == ".h":
        arguments.insert(1, "-xc-header")
    return {"directory": str(ROOT / "build/release"), "file": str(path), "arguments": arguments}


def clang_tidy() -> bool:
    path, files = program("clang-tidy-22"), new_files("*.c", "*.cc", "*.h")
    database = json.loads((ROOT / "build/release/compile_commands.json").read_text("utf-8"))
    commands = {os.path.realpath(entry["file"]): entry["command"] for entry in database}
    # The static analyzer follows as many paths as in the short mode of the step `tidy`.
    options = [f"--extra-arg={word}" for word in ("-Xclang", "-analyzer-config", "-Xclang", "max-nodes=5000")]
    # A new header has its own run, and an older one gets no check from a new file that includes it.
    options += ["--quiet", "--header-filter=^$"]
    with tempfile.TemporaryDirectory() as folder, concurrent.futures.ThreadPoolExecutor(os.process_cpu_count()) as pool:
        entries = [compile_command(name, commands) for name in files]
        pathlib.Path(folder, "compile_commands.json").write_text(json.dumps(entries), "utf-8")
        results = list(pool.map(lambda name: run(path, "-p", folder, *options, name), files))
    return report("clang-tidy", files, all(results))


# The fastest come first.
LINTERS = {"ruff": ruff, "oxlint": oxlint, "mypy": mypy, "clang-tidy": clang_tidy}


def main(names: list[str]) -> int:
    if not set(names) <= set(LINTERS):
        sys.exit(__doc__)
    results = [LINTERS[name]() for name in names or LINTERS]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
