"""Runs `tidemark backup` and `tidemark restore`, and compares what two stores have."""
import os
import re
import subprocess

from object_store import KEYS
from steps import time_ms
from tidemark import PROGRAM

ENV = dict(
    {name: value for name, value in os.environ.items() if not name.upper().startswith("AWS_")}, no_proxy="*", **KEYS
)


def start(command, node, place, *args, env=None, program=PROGRAM):
    """Starts `tidemark backup` or `tidemark restore`."""
    return subprocess.Popen(
        [
            program,
            command,
            "--to" if command == "backup" else "--from",
            place,
            "--url",
            "http://%s:%d" % (node.host, node.port),
            *args,
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=dict(ENV, **(env or {})),
    )


def run(*args, code=0, **options):
    """Returns the output. Raises if the exit code is another one."""
    with start(*args, **options) as process:
        said = process.communicate(timeout=300)[0]
    if process.returncode != code:
        raise AssertionError("%s: exit %d: %s" % (args[0], process.returncode, said))
    return said


def titles(place, env=None):
    """Returns the titles of the backups in a repository, the newest first."""
    command = [PROGRAM, "restore", "--from", place, "--list"]
    listed = subprocess.check_output(command, text=True, env=dict(ENV, **(env or {})))
    return [line.split()[0] for line in listed.splitlines()]


def newest_installation(place):
    """Returns the id of the installation that has made the newest backup in a repository."""
    listed = subprocess.check_output([PROGRAM, "restore", "--from", place, "--list"], text=True, env=ENV)
    return max(re.findall(r"^(\S+) +installation (\w+)", listed, re.M))[1]


def check_steps(node, writers, acknowledged):
    """Checks that the node has all steps that each writer had acknowledged, in each of its series. Returns the number
    of samples."""
    samples = 0
    for writer, done in zip(writers, acknowledged):
        result = node.query(
            'x{w="%d"}[10y]' % writer.number, "%.3f" % (time_ms(1_000_000) / 1000), tenant=writer.tenant
        )
        if len(result) != writer.series and done > 0:
            raise AssertionError("writer %d: %d of %d series" % (writer.number, len(result), writer.series))
        for series in result:
            there = {round(at * 1000) for at, _ in series["values"]}
            missing = [step for step in range(1, done + 1) if time_ms(step) not in there]
            if missing:
                raise AssertionError("%s lacks steps %s of %d" % (series["metric"], missing[:10], done))
            samples += len(there)
    return samples
