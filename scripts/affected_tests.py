#!/usr/bin/env python3
"""Prints the tests of a finished build that changes of some files can affect, as a regular expression for `ctest -R`.

    git diff --name-only HEAD | scripts/affected_tests.py BUILD_DIR

A test is affected if
- one of its programs is built from the file, by ninja's graph and the compiler's lists of headers;
- it is a script that imports or names the file, or names a directory that contains it, also through other scripts;
- the file is data of the test's library, such as a golden file or a fuzz corpus; or
- the file is part of the build system."""
import collections
import functools
import json
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
SCRIPT_SUFFIXES = (".py", ".sh", ".mjs")


def output(*command, cwd=ROOT):
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


@functools.cache
def read_dependents(build):
    """Returns {absolute path: the files that are made directly from it}."""
    absolute = functools.cache(lambda path: os.path.normpath(os.path.join(build, path)))
    graph = output("ninja", "-n", "-t", "graph", "all", cwd=build)
    paths = {node: absolute(path) for node, path in re.findall(r'(?m)^"(\w+)" \[label="([^"]*)"\]$', graph)}
    dependents = collections.defaultdict(set)
    for source, target, style in re.findall(r'(?m)^"(\w+)" -> "(\w+)"(.*)$', graph):
        if "dotted" not in style:  # Dotted edges only order the build.
            dependents[paths.get(source, source)].add(paths.get(target, target))
    for line in output("ninja", "-n", "-t", "deps", cwd=build).splitlines():
        if line.startswith(" "):
            dependents[absolute(line.strip())].add(target)
        elif line:
            target = absolute(line.partition(": #deps")[0])
    return dependents


def reachable(starts, successors):
    found, waiting = set(starts), list(starts)
    while waiting:
        for successor in successors(waiting.pop()):
            if successor not in found:
                found.add(successor)
                waiting.append(successor)
    return found


@functools.cache
def code_of(script):
    """Returns the text of a script without comment lines and docstrings, which name files that it does not read."""
    return re.sub(r'(?ms)^\s*(#[^\n]*|""".*?""")$', "", script.read_text(encoding="utf-8"))


@functools.cache
def uses(script, path):
    """Returns whether a script imports or names a file."""
    code = code_of(script)
    importable = path.suffix == ".py" and (path.parent in (script.parent, ROOT / "tests/support") or "sys.path" in code)
    if importable and re.search(r"(?m)^\s*(from|import) %s\b" % re.escape(path.stem), code):
        return True
    # A module of tests/support hides a folder with its name.
    is_hidden = (ROOT / "tests/support" / (path.parent.name + ".py")).exists()
    in_package = path.suffix == ".py" and path.parent.parent in script.parents and not is_hidden
    if in_package and re.search(r"(?m)^\s*from %s\b" % re.escape(path.parent.name), code):
        return True
    if '"%s/*%s"' % (path.parent.relative_to(ROOT), path.suffix) in code:
        return True
    if path.name in code and (
        script.parent in path.parents or "%s/%s" % path.parts[-2:] in code or '"%s"' % path.name in code
    ):
        return True
    if script.suffix == ".sh" and script.parent != ROOT / "scripts" and script.parent in path.parents:
        return True
    folders = "|".join(re.escape(str(folder)) for folder in path.relative_to(ROOT).parents[:-1])
    return bool(folders) and path.suffix != ".py" and bool(re.search(r"""(%s)/?["*]""" % folders, code))


def affected(build, changed):
    """Returns the names of the tests. `changed` has absolute paths."""
    tests = json.loads(output("ctest", "--show-only=json-v1", cwd=build))["tests"]
    if any(path.name in ("CMakeLists.txt", "CMakePresets.json") or path.suffix == ".cmake" for path in changed):
        return [test["name"] for test in tests]

    dependents = read_dependents(build)
    stale = reachable([str(path) for path in changed], lambda path: dependents.get(path, ()))
    data = [path for path in changed if str(path) not in dependents]
    scripts = {
        ROOT / name
        for name in output("git", "ls-files", "--cached", "--others", "--exclude-standard").splitlines()
        if name.endswith(SCRIPT_SUFFIXES) and (ROOT / name).exists()
    }
    used_by = functools.cache(lambda script: [other for other in scripts if uses(script, other)])

    def is_affected(test):
        properties = {entry["name"]: entry["value"] for entry in test.get("properties", ())}
        words = test.get("command", []) + [setting.partition("=")[2] for setting in properties.get("ENVIRONMENT", ())]
        if stale.intersection(words):
            return True
        own_scripts = reachable([path for path in map(pathlib.Path, words) if path in scripts], used_by)
        if own_scripts:
            return any(
                uses(script, path)
                for script in own_scripts
                for path in changed
                if path in data or path.suffix not in (".c", ".h")
            )
        folders = [pathlib.Path(properties["WORKING_DIRECTORY"], "test"), *map(pathlib.Path, words)]
        return any(folder in path.parents for folder in folders for path in data)

    return [test["name"] for test in tests if is_affected(test)]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    names = affected(os.path.realpath(sys.argv[1]), [ROOT / line for line in sys.stdin.read().splitlines()])
    print("^(%s)$" % "|".join(names))
