"""Takes log lines through all that a store does with them, in one process or in a cluster. Streams are given as {app:
[(nanoseconds, line)]}."""
import tempfile
import time
import urllib.parse

import backups
import logs
from clocks import DAY
from tidemark import OWN_TENANT, v1_series
from waiting import answered, wait_until

NOW = int(time.time())


def entries(days_ago, count):
    """Three lines at a time have the same timestamp, and are not in alphabetical order."""
    return [
        ((NOW - days_ago * DAY - 100 + n // 3) * logs.S, "%s %d" % (("zero", "one", "two")[n % 3], n))
        for n in range(count)
    ]


def send(tide, streams, tenant=None):
    reply = answered(lambda: logs.push(tide, [({"app": app}, lines) for app, lines in streams.items()], tenant))
    assert reply.status == 204, reply


def stored(tide, tenant=None):
    reply = answered(
        lambda: tide.get(
            "/loki/api/v1/query_range",
            tenant,
            query='{app=~".+"}',
            start=NOW - 29 * DAY,
            end=NOW + DAY,
            direction="forward",
            limit=5000,
        )
    )
    assert reply.status == 200, reply
    found = {}
    for stream in reply.json()["data"]["result"]:
        found.setdefault(stream["stream"]["app"], []).extend((int(ns), line) for ns, line in stream["values"])
    return found


def delete(tide, query, tenant="anonymous", **params):
    path = "/loki/api/v1/delete?" + urllib.parse.urlencode({"query": query, "start": 0, **params})
    return answered(lambda: tide.request("POST", path, headers={"X-Scope-OrgID": tenant}))


def admin(tide, call):
    reply = answered(lambda: tide.request("POST", "/api/v1/admin/" + call))
    assert reply.status // 100 == 2, reply


def block_status(tide):
    """Returns the sums of the blocks of all shards. A response leaves out those that are electing a leader."""

    def complete():
        status = answered(lambda: tide.get("/api/v1/admin/blocks")).json()["data"]
        return status["unreachableShards"] == 0 and status

    return wait_until(complete, tide.log_tail)


class Lifecycle:
    """A part of a unittest.TestCase."""

    def check_lifecycle(self, tide, crash, other):
        """crash() kills the store of `tide` and starts it again. `other` is an empty store, which gets a backup."""
        apps = "abcdef"
        self.assertEqual(
            answered(lambda: tide.write(v1_series({"__name__": "x", "app": "a"}, [(NOW * 1000, 1.0)]))).status, 204
        )
        send(tide, {app: entries(0, 10) + entries(20, 10) for app in apps})
        expected = {app: entries(20, 10) + entries(0, 10) for app in apps}
        crash()
        self.assertEqual(stored(tide), expected)

        admin(tide, "compact?wait=true")
        send(tide, {app: entries(0, 20) for app in apps})  # The first half is in blocks already.
        expected = {app: entries(20, 10) + entries(0, 20) for app in apps}
        self.assertEqual(stored(tide), expected)

        self.assertEqual(delete(tide, '{app=~"[ab]+"} |= "one"', start=NOW - DAY).status, 204)
        self.assertEqual(delete(tide, '{app="c"}').status, 204)
        send(tide, {"c": entries(0, 1)})  # A deletion does not apply to what comes later.
        for app in "ab":
            expected[app] = entries(20, 10) + [entry for entry in entries(0, 20) if "one" not in entry[1]]
        expected["c"] = entries(0, 1)
        crash()
        self.assertEqual(stored(tide), expected)

        with tempfile.TemporaryDirectory() as place:
            self.assertIn("log lines", backups.run("backup", tide, place))
            for _ in range(2):
                backups.run("restore", other, place)
        self.assertEqual(stored(other), expected)

        admin(tide, "compact?wait=true")
        status = block_status(tide)
        samples = sum(tenant["samples"] for tenant in status["tenants"] if tenant["tenant"] != OWN_TENANT)
        self.assertEqual((status["deletions"], samples), (0, 1))
        self.assertEqual(stored(tide), expected)
