#!/usr/bin/env python3
"""Installs formatters and linters in their pinned versions, once, and links them into build/linters.

    scripts/linters.py NAME...

Each version formats differently or finds other faults, so a program that is missing or has another version is an
error."""

import json
import pathlib
import re
import shutil
import subprocess
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT / "tests/support"))
import conda
import programs

LINKS = ROOT / "build/linters"
# These are the programs of conda-forge, each with its package. Debian 12 and 13 have different versions of them.
# A newer clang-format or ShellCheck would demand changes of older files. Newer builds of shfmt print no version.
CONDA = {
    "clang-format-14": ("clang-format-14", "14.0.6"),
    "shellcheck": ("shellcheck", "0.9.0"),
    "shfmt": ("go-shfmt", "3.12.0"),
}


def npm_version(folder: str, name: str) -> str:
    lock = json.loads((ROOT / folder / "package-lock.json").read_text("utf-8"))
    return str(lock["packages"][f"node_modules/{name}"]["version"])


def install(name: str) -> tuple[pathlib.Path, str]:
    """Returns the path of a program and the version that it must have."""
    if name in CONDA:
        return conda.install("linters", *map("=".join, CONDA.values())) / name, CONDA[name][1]
    match name:
        case "black" | "mypy" | "pyflakes" | "ruff":
            pins = dict(re.findall(r"(?m)^(\w+)==(\S+)", (programs.SOURCES / "linters.txt").read_text("utf-8")))
            return pathlib.Path(programs.python_with("linters")).with_name(name), pins[name]
        case "oxlint":
            return programs.node_programs("oxlint") / name, npm_version("tests/programs/oxlint", name)
        case "prettier" | "tsc":
            subprocess.run([ROOT / "web/build.sh", ROOT / "build/web"], stdout=sys.stderr, check=True)
            return ROOT / "web/node_modules/.bin" / name, npm_version("web", "typescript" if name == "tsc" else name)
        case "clang-tidy-22":
            # scripts/install-deps.sh installs it. Debian replaces its minor versions, so only the major one is pinned.
            return pathlib.Path(shutil.which(name) or f"/usr/bin/{name}"), "22"
    sys.exit(f"linters: unknown program {name}")


def program(name: str) -> pathlib.Path:
    """Returns the path of a program. Ends this one if that is missing or has another version."""
    try:
        path, wanted = install(name)
        output = subprocess.check_output([path, "--version"], text=True)
    except (OSError, subprocess.CalledProcessError, unittest.SkipTest) as error:
        sys.exit(f"linters: {name} is missing: {error}")
    found = match[0] if (match := re.search(r"\d+(\.\d+)+", output)) else "unknown"
    if not f"{found}.".startswith(f"{wanted}."):
        sys.exit(f"linters: {path} has the version {found}, but must have {wanted}")
    return path


def main(names: list[str]) -> None:
    LINKS.mkdir(parents=True, exist_ok=True)
    for name in names:
        path, link = program(name), LINKS / name
        if link.resolve() != path.resolve():
            link.unlink(missing_ok=True)
            link.symlink_to(path)


if __name__ == "__main__":
    main(sys.argv[1:])
