#!/usr/bin/env python3
"""Makes and checks a release. It neither commits nor publishes.

    scripts/release.py prepare VERSION    sets the version, dates the changelog, and writes the golden files
    scripts/release.py check [--list]     runs the steps that this commit has not passed yet, or only names them

`check` needs root permissions, and exits with 0 if the version may be tagged. It keeps its state in
$XDG_STATE_HOME/tidemark/release, so it can be stopped and goes on with the step that it was in."""
import argparse
import datetime
import os
import pathlib
import re
import subprocess
import sys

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
FIRST_SEED = 1_000_000  # CI and people use the seeds below.
SIM_RUNS, SIM_SEEDS = 3, 1000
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


def clean_tree():
    """Returns the hash of the files of the current commit. Exits if the work tree differs from it."""
    if changes := output_of("git", "status", "--porcelain", "--untracked-files=all"):
        sys.exit("release: these changes are not committed:\n" + changes)
    return output_of("git", "rev-parse", "HEAD^{tree}").strip()


def runs_of(tree):
    """Yields the name, the step and the variables of each run. The seeds follow from the files, so a failure repeats
    until it is mended, and the mend gets new ones."""
    seed = FIRST_SEED + int(tree[:5], 16) * SIM_SEEDS
    for step in output_of("scripts/test.sh", "--list", "release").split():
        if step == "sim":
            for n in range(SIM_RUNS):
                yield f"sim-{n + 1}", step, {
                    "TEST_SEED": seed + n * SIM_SEEDS,
                    "SIM_SEEDS": SIM_SEEDS,
                    "TEST_LONG": int(n == 0),
                }
        else:
            yield step, step, {"TEST_SEED": seed, "TEST_LONG": int(step == "power_cuts")}


def passes(step, variables):
    """Returns False if this machine cannot run the step. Exits if it fails."""
    command = ["env", "TEST_NO_SKIP=1", "TEST_WERROR=1", *(f"{name}={value}" for name, value in variables.items())]
    command += ["scripts/test.sh", step]
    print("release: " + " ".join(command), flush=True)
    code = subprocess.call(command, env=environment())
    if code not in (0, EXIT_SKIPPED):
        sys.exit(f"release: {step} has not passed")
    return code == 0


def check(list_only):
    tree, version = clean_tree(), versions_in("CMakeLists.txt")[0]
    if found := list(faults(version)):  # Their mend would void the steps.
        sys.exit("\n".join("release: " + fault for fault in found))
    state = pathlib.Path(os.environ.get("XDG_STATE_HOME") or pathlib.Path.home() / ".local/state")
    passed = state / "tidemark/release" / tree
    missing = []
    for name, step, variables in runs_of(tree):
        if (passed / name).exists():
            continue
        if list_only or not passes(step, variables):
            missing.append(name)
            continue
        if clean_tree() != tree:
            sys.exit(f"release: the commit has changed while {step} ran")
        passed.mkdir(parents=True, exist_ok=True)
        (passed / name).touch()

    if missing:
        sys.exit("release: these have not run: " + " ".join(missing))
    print(f"release: {version} has passed. Tag this commit as v{version}.")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("prepare").add_argument("version")
    commands.add_parser("check").add_argument("--list", action="store_true")
    options = parser.parse_args()
    os.chdir(ROOT)
    if options.command == "prepare":
        prepare(options.version)
    else:
        check(options.list)


if __name__ == "__main__":
    main()
