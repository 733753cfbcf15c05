"""What the tests of docs/how-to/disaster-recovery.md share."""
import json
import pathlib
import subprocess

import tiers
from tidemark import PROGRAM
from waiting import answered, eventually

RULES = b"name: g\ninterval: 1h\nrules: [{record: r, expr: vector(1)}]\n"
DASHBOARD = {"uid": "kept", "title": "Kept", "panels": []}
TENANT = {"X-Scope-OrgID": "a"}
# What fill() leaves at OLD_MS and at NOW_MS.
EXPECTED = ((tiers.COUNT - 1, tiers.COUNT, tiers.COUNT), tiers.ALL)


def command(node, *words):
    """Runs a command of the program against a node. Returns its exit code and its output."""
    url = "http://%s:%d" % (node.host, node.port)
    done = subprocess.run([PROGRAM, *words, "--url", url], capture_output=True, text=True, timeout=300)
    return done.returncode, done.stdout + done.stderr


def take_over(epoch=1):
    """Returns the arguments with which a process takes its store over."""
    return ["--set", "blocks.take_over=%d" % epoch]


def store_command(store, *words, env=None):
    """Runs `tidemark store` on a directory or bucket. Returns its exit code and its output."""
    line = [PROGRAM, "store", *words, "--set", "blocks.store=%s" % store]
    done = subprocess.run(line, capture_output=True, text=True, timeout=300, env=env)
    return done.returncode, done.stdout + done.stderr


def node_store_command(node, *words):
    """Does the same with the arguments with which a node runs."""
    line = node.command()
    line[line.index("run") : line.index("run") + 1] = ["store", *words]
    done = subprocess.run(line, capture_output=True, text=True, timeout=300)
    return done.returncode, done.stdout + done.stderr


def manifests(store):
    return sorted(pathlib.Path(store).glob("store/manifests/*/*"))


def fill(node):
    """Stores a rule group, a dashboard, and old and new data of all signals, flushes, and deletes one old series."""
    for path, body in ("/config/v1/rules/n", RULES), ("/api/v1/dashboards", json.dumps(DASHBOARD).encode()):
        reply = answered(lambda: node.request("POST", path, body, TENANT))
        assert reply.status // 100 == 2, reply
    for ms in tiers.OLD_MS, tiers.NOW_MS:
        tiers.write(node, ms)
        tiers.flush(node)
    tiers.admin(node, "tsdb/delete_series?match[]=m{n='1'}&end=%d" % (tiers.OLD_MS // 1000))


def check(node, expected=EXPECTED):
    """Checks that the node has what fill() has stored."""
    found = answered_counts(node)
    assert found == expected, (found, node.log_tail())
    for path, text in ("/config/v1/rules/n/g", b"vector(1)"), ("/api/v1/dashboards/kept", b"Kept"):
        reply = answered(lambda: node.request("GET", path, headers=TENANT))
        assert reply.status == 200 and text in reply.body, reply


def answered_counts(node):
    """Repeats a query that fails, but not one that gives a wrong answer."""
    return eventually(lambda: (tiers.counts(node), tiers.counts(node, tiers.NOW_MS)))
