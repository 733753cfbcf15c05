"""Installs real clients and peers at the versions that tests/programs pins, once, into build/programs.

    programs.py NAME...               prints the paths of Go programs
    programs.py --download NAME...    only downloads their modules

All functions need the network the first time, so call them outside of a sandbox."""
import fcntl
import functools
import hashlib
import pathlib
import re
import shutil
import subprocess
import sys
import unittest

import conda

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCES, FOLDER = ROOT / "tests/programs", ROOT / "build/programs"
GO_VERSION = (1, 27, 0)  # It reads our files go.mod, and downloads the toolchain that they ask for.
# The last arguments of `go build`. Optimization and the discovery of clouds would take minutes longer to compile.
GO_BUILDS = {
    "fakegcs": ["-gcflags=all=-N -l -dwarf=false", "-tags=disable_grpc_modules", "github.com/fsouza/fake-gcs-server"],
    # Without optimization, the standard library would need both cores to compress a flood.
    "otelcol": ["-gcflags=all=-N -l -dwarf=false", "-gcflags=std=-dwarf=false", "."],
    "prometheus": ["-tags=remove_all_sd", "github.com/prometheus/prometheus/cmd/prometheus"],
    "prometheus-consul": ["-tags=remove_all_sd,enable_consul_sd", "github.com/prometheus/prometheus/cmd/prometheus"],
    "prometheus-kubernetes": [
        "-tags=remove_all_sd,enable_kubernetes_sd",
        "github.com/prometheus/prometheus/cmd/prometheus",
    ],
    "victorialogs": ["github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs"],
    "victoriametrics": ["github.com/VictoriaMetrics/VictoriaMetrics/app/victoria-metrics"],
}
# Their makers' builds have the C library of Zstandard, which is faster than the one in Go.
WITH_CGO = "victorialogs", "victoriametrics"


@functools.cache
def go_command():
    """Returns the machine's Go if it is new enough, which that of Debian 12 is not, and otherwise conda-forge's."""
    found = shutil.which("go") and re.search(
        r"go(\d+)\.(\d+)\.(\d+)", subprocess.check_output(["go", "version"], text=True)
    )
    if found and tuple(map(int, found.groups())) >= GO_VERSION:
        return "go"
    return conda.install("go", "go-nocgo>=%d.%d.%d" % GO_VERSION) / "go"


def go(name, *arguments):
    env = ["env", "CGO_ENABLED=%d" % (name in WITH_CGO), "CC=cc", "GOTOOLCHAIN=auto"]
    return subprocess.check_output([*env, go_command(), *arguments], cwd=SOURCES / name, text=True)


def installed(name, inputs, install):
    """Returns FOLDER/name. Calls install() with it first, unless that has succeeded for the same input files."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(inputs))).hexdigest()
    with open(FOLDER / (name + ".digest"), "a+", encoding="ascii") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)
        stamp.seek(0)
        if stamp.read() != digest:
            stamp.truncate(0)
            install(FOLDER / name)
            stamp.write(digest)
    return FOLDER / name


def go_program(name):
    """Returns the path of a program of GO_BUILDS. Its name up to a hyphen is its folder."""
    folder = name.partition("-")[0]

    def build(path):
        go(
            folder,
            "build",
            "-buildvcs=false",
            "-ldflags=-s -w",
            "-gcflags=all=-dwarf=false",
            "-o",
            path,
            *GO_BUILDS[name],
        )

    return str(installed(name, (SOURCES / folder).iterdir(), build))


def go_download(name):
    """Downloads what a program needs. Go does not retry a request that has timed out."""
    for attempts_left in 2, 1, 0:
        try:
            return go(name.partition("-")[0], "list", "-deps", *GO_BUILDS[name])
        except subprocess.CalledProcessError:
            if not attempts_left:
                raise


def go_module(name, module):
    """Returns the folder with the source of a module that tests/programs/NAME requires."""
    go(name, "mod", "download", module)
    return pathlib.Path(go(name, "list", "-m", "-f", "{{.Dir}}", module).strip())


def python_with(name):
    """Returns the path of a Python that has the packages of tests/programs/NAME.txt."""
    requirements = SOURCES / (name + ".txt")

    def install(path):
        subprocess.run([sys.executable, "-m", "venv", "--clear", path], check=True)
        options = ["--quiet", "--disable-pip-version-check", "--no-compile"]
        subprocess.run([path / "bin/python", "-m", "pip", "install", *options, "-r", requirements], check=True)

    return str(installed(name, [requirements], install) / "bin/python")


def node_programs(name):
    """Returns the folder with the programs of the packages of tests/programs/NAME."""

    def install(path):
        shutil.copytree(SOURCES / name, path, dirs_exist_ok=True)
        subprocess.run(
            ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"], cwd=path, check=True
        )

    return installed(name, (SOURCES / name).iterdir(), install) / "node_modules/.bin"


def format_level():
    """Returns the highest format level of the sources."""
    header = (ROOT / "libcommon/foundation/base/include/tide/base/format.h").read_text(encoding="utf-8")
    return int(re.search(r"#define TIDE_FORMAT_LAST (\d+)", header)[1])


def previous_packages():
    """Returns the folder with the packages and the chart of the previous release, and its version."""
    done = subprocess.run([ROOT / "scripts/build-previous.sh", "--packages"], stdout=subprocess.PIPE, text=True)
    if done.returncode == 77:
        raise unittest.SkipTest("the git history lacks the previous release")
    done.check_returncode()
    folder = pathlib.Path(done.stdout.strip())
    return folder, folder.parent.name.removeprefix("tidemark-")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--download"]:
        for program in sys.argv[2:]:
            go_download(program)
    else:
        print(*map(go_program, sys.argv[1:]), sep="\n")
