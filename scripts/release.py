#!/usr/bin/env python3
"""Makes and checks a release. It neither commits nor publishes.

    scripts/release.py prepare VERSION    sets the version, dates the changelog, and writes the golden files
    scripts/release.py check [STEP...]    says which steps the record lacks for the current commit, and runs them
        --list                            runs nothing
        --minutes N                       starts no run that would end later, judging by its last time or else by 30 minutes

`check` needs root permissions. It adds each run to tests/release-record.jsonl, which you then commit. It exits with 0 if
nothing is missing, apart from the steps that need the internet. With STEP, only those steps count. A check
of `sim` may run beside one of another step, once the programs are built."""
import argparse
import contextlib
import datetime
import fcntl
import functools
import math
import os
import pathlib
import re
import subprocess
import sys
import time

import release_record as record
from release_steps import STEPS

ROOT = pathlib.Path(__file__).resolve().parents[1]
VERSION = r"\d+\.\d+\.\d+"
# The files that name the version, and what stands before it there.
PLACES = {
    "CMakeLists.txt": r"^project\(tidemark VERSION ",
    "helm/tidemark/Chart.yaml": r"^(?:version|appVersion): ",
    "docs/how-to/installation.md": r"\btidemark[-_:]",
    "docs/tutorials/kube-prometheus-stack.md": r"/tidemark:",
    "docs/openapi.json": r'^  "version": "',
}
UNRELEASED = "tests/golden/unreleased.tar.gz"
EXIT_SKIPPED = 77  # This machine cannot run the step.
EXIT_INTERRUPTED = 130
# Steps get only the variables that describe the machine and its way to the package registries. Others, such as TIDEMARK
# or CRASH_ROUNDS, would test another program or test less.
INHERITED = re.compile(
    r"PATH|HOME|USER|LOGNAME|LANG|TERM|TMPDIR|MIXINS|KUBE_PROMETHEUS(_STACK)?"
    r"|(LC_|GO|PIP_|PYENV_|NPM_|NODE_|COREPACK_|CONDA|MAMBA_|CCACHE_).*|CMAKE_.*_LAUNCHER|.*(PROXY|SSL|CA_BUNDLE).*",
    re.IGNORECASE,
)


def read(path):
    return pathlib.Path(path).read_text(encoding="utf-8")


def replace(path, pattern, text):
    pathlib.Path(path).write_text(re.sub(pattern, text, read(path), flags=re.M), encoding="utf-8")


def versions_in(path):
    return re.findall(f"{PLACES[path]}({VERSION})", read(path), re.M)


def output_of(*command):
    return subprocess.check_output(command, text=True)


def environment():
    inherited = {name: value for name, value in os.environ.items() if INHERITED.fullmatch(name)}
    return {**inherited, "PYTHONPATH": "tests/support"}


def run(command):
    print("release: " + command, flush=True)
    if subprocess.call(command.split(), env=environment()) != 0:
        sys.exit(f"release: {command} has failed")


def numbers(version):
    return [int(part) for part in version.split(".")]


def prepare(version):
    previous = re.search(f"^## ({VERSION}), ", read("CHANGELOG.md"), re.M)[1]
    if not re.fullmatch(VERSION, version) or numbers(version) <= numbers(previous):
        sys.exit(f"release: {version} is not a version after {previous}")
    if "\n## Unreleased\n" not in read("CHANGELOG.md"):
        sys.exit("release: CHANGELOG.md has no section Unreleased")
    for path, before in PLACES.items():
        replace(path, f"({before}){VERSION}", r"\g<1>" + version)
    run("scripts/build.sh")
    run(f"python3 tests/support/golden.py tests/golden/{version}.tar.gz")
    pathlib.Path(UNRELEASED).unlink(missing_ok=True)
    replace("CHANGELOG.md", "^## Unreleased$", f"## {version}, {datetime.date.today()}")
    print("release: update the status in README.md, commit, and run scripts/release.py check")


def faults(version):
    """Yields what keeps the files from being those of a release."""
    for path in PLACES:
        if set(versions_in(path)) != {version}:
            yield f"{path} names {versions_in(path)} instead of {version}"
    latest, previous, *_ = re.findall(r"^## ([\w.]+)", read("CHANGELOG.md"), re.M)
    if latest != version:
        yield f"CHANGELOG.md begins with {latest} instead of {version}"
    if f"\nversion={previous}\n" not in read("scripts/build-previous.sh"):
        yield f"scripts/build-previous.sh does not build {previous}"
    if version not in read("README.md"):
        yield f"README.md does not name {version}"
    if os.path.exists(UNRELEASED) or not os.path.exists(f"tests/golden/{version}.tar.gz"):
        yield f"tests/golden needs {version}.tar.gz in the place of unreleased.tar.gz"


def steps_of(tier):
    return output_of("scripts/test.sh", "--list", tier).split()


def committed_tree(commit="HEAD"):
    """Returns {path: mode and hash} of a commit."""
    rows = output_of("git", "ls-tree", "-r", "-z", commit).split("\0")[:-1]
    return {path: content for content, path in (row.split("\t", 1) for row in rows)}


@functools.cache
def key_at(step, commit):
    """Returns the key of a step for the hash of a commit, or None if the history lacks it."""
    if subprocess.run(["git", "merge-base", "--is-ancestor", commit, "HEAD"], capture_output=True).returncode != 0:
        return None
    return record.key_of(step, committed_tree(commit))


def uncommitted_paths():
    """Returns the paths that differ from the current commit, except that of the record."""
    rows = output_of("git", "status", "--porcelain", "-z", "--no-renames", "--untracked-files=all").split("\0")[:-1]
    return [row[3:] for row in rows if row[3:] != record.PATH]


def modification_times(step):
    """Returns {path: time} of the inputs in the work tree. The times also show a change that was undone."""
    paths = output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")[:-1]
    return {path: os.lstat(path).st_mtime_ns for path in paths if record.is_input(step, path) and os.path.lexists(path)}


def read_record():
    try:
        return record.parse_record(read(record.PATH), committed=output_of("git", "show", "HEAD:" + record.PATH))
    except record.DamagedRecord as error:
        sys.exit(f"release: {record.PATH} is damaged: {error}. Restore it with git.")


def entries_for(part):
    """Returns the record as it counts for a part."""
    return record.with_present_keys(part, read_record(), functools.partial(key_at, part.step))


def lock(name, flags=0):
    """Returns a file that is locked until it is closed."""
    os.makedirs("build", exist_ok=True)
    file = open(f"build/release-{name}.lock", "w", encoding="utf-8")
    fcntl.flock(file, fcntl.LOCK_EX | flags)
    return file


def append_to_record(entry):
    temporary = pathlib.Path(record.PATH + ".tmp")
    with lock("record"):
        temporary.write_text(record.format_record([*read_record(), entry]), encoding="utf-8")
        temporary.replace(record.PATH)


def clean_tree():
    """Returns committed_tree(). Exits if the work tree differs from it."""
    if paths := uncommitted_paths():
        sys.exit("release: these changes are not committed: " + " ".join(paths))
    return committed_tree()


def run_part(part):
    """Runs a part once, adds the run to the record, and returns its result."""
    times = modification_times(part.step)
    key = record.key_of(part.step, clean_tree())
    commit = output_of("git", "rev-parse", "--short=12", "HEAD").strip()
    seed = record.next_seed(part, read_record())
    variables = {"TEST_LONG": "1", "TEST_NO_SKIP": "1", "TEST_PART": part.fraction, "TEST_SEED": str(seed)}
    if part.step.search:
        variables[part.step.search.variable] = str(part.amount)
    command = ["env", *(f"{name}={value}" for name, value in variables.items()), "scripts/test.sh", part.step_name]
    print("release: " + " ".join(command), flush=True)

    started = time.monotonic()
    code = subprocess.call(command, env=environment())
    seconds = round(time.monotonic() - started)
    if code < 0 or code == EXIT_INTERRUPTED:
        sys.exit(f"release: {part.name} was interrupted, so the run is not recorded")
    if modification_times(part.step) != times or record.key_of(part.step, committed_tree()) != key:
        sys.exit(f"release: the inputs of {part.name} have changed while it ran, so the run is not recorded")

    result = {0: record.PASSED, EXIT_SKIPPED: record.SKIPPED}.get(code, record.FAILED)
    date = datetime.datetime.now(datetime.timezone.utc).date().isoformat()
    append_to_record(record.Entry(part.name, result, part.amount, seed, seconds, key, commit, date))
    return result


def run_missing(parts, deadline):
    """Runs the parts until they are complete, or have no time before the deadline. Exits at the first failure."""
    for part in parts:
        while True:
            entries = entries_for(part)
            if record.is_complete(part, record.key_of(part.step, clean_tree()), entries):
                break
            if time.monotonic() + record.expected_seconds(part, entries) > deadline:
                break
            result = run_part(part)
            if result == record.FAILED:
                sys.exit(f"release: {part.name} has failed. Commit the record with the mend.")
            if result == record.SKIPPED:
                break


def report(parts):
    """Prints the state of each part. Returns the names of those that are missing and required."""
    tree, need_internet = clean_tree(), steps_of("internet")
    missing = []
    for part in parts:
        key, entries = record.key_of(part.step, tree), entries_for(part)
        state = record.describe(part, key, entries)
        if not record.is_complete(part, key, entries):
            if part.step_name in need_internet:
                state += "; not required, because it needs the internet"
            else:
                missing.append(part.name)
        print(f"{part.name:16} {state}", flush=True)
    return missing


def lock_step(name):
    """Returns a file whose lock keeps a second check of the step out. Two would take the same seeds."""
    try:
        return lock(name, fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit(f"release: another check of {name} is running")


def check(names, list_only, minutes):
    all_names = steps_of("release")
    if unknown := set(names) - set(all_names):
        sys.exit("release: these are no steps: " + " ".join(sorted(unknown)))
    parts = record.parts_of({name: STEPS.get(name, record.Step()) for name in names or all_names})
    missing = report(parts)
    if not list_only:
        with contextlib.ExitStack() as locks:
            for name in set(names or all_names):
                locks.enter_context(lock_step(name))
            run_missing(parts, time.monotonic() + 60 * minutes)
        print("\nrelease: the record now has")
        missing = report(parts)

    version = versions_in("CMakeLists.txt")[0]
    found = [] if names else list(faults(version))
    if missing:
        found.append(f"{len(missing)} of {len(parts)} parts are missing")
    if found:
        sys.exit("\n".join("release: " + fault for fault in found))
    if not names:
        print(f"release: {version} has passed. Commit the record, and tag that commit as v{version}.")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("prepare").add_argument("version")
    check_parser = commands.add_parser("check")
    check_parser.add_argument("steps", nargs="*")
    check_parser.add_argument("--list", action="store_true")
    check_parser.add_argument("--minutes", type=float, default=math.inf)
    options = parser.parse_args()
    os.chdir(ROOT)
    if options.command == "prepare":
        prepare(options.version)
    else:
        check(options.steps, options.list, options.minutes)


if __name__ == "__main__":
    main()
