"""Data of all signals for the tests of stores."""
import contextlib
import os
import time

import logs
import traces
from tidemark import block_paths, v1_series
from traces import MS, Span
from waiting import answered

DAY_MS = 86400 * 1000
NOW_MS = int(time.time()) * 1000
OLD_MS = (NOW_MS // DAY_MS - 40) * DAY_MS + 3600 * 1000
COUNT = 30
ALL = (COUNT, COUNT, COUNT)
SETTINGS = "span_metrics: {interval: 0s}\nlogs: {retention: 1y}\ntraces: {retention: 1y}\n"


def config(store, more=""):
    return SETTINGS + "tiering: {store: '%s', interval: 50ms, %s}\n" % (store, more)


def write(node, ms, tenant="a"):
    """Writes COUNT samples, lines and traces."""
    samples = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(ms, 1.0)]) for n in range(COUNT))
    for request in (
        lambda: node.write(samples, tenant=tenant),
        lambda: logs.push(node, [({"app": "a", "n": str(n)}, [(ms * MS, "line")]) for n in range(COUNT)], tenant),
        lambda: traces.push(node, [Span(ms + n, 1, ms * MS) for n in range(COUNT)], tenant),
    ):
        reply = answered(request)
        assert reply.status in (200, 204), reply


def counts(node, ms=OLD_MS, tenant="a"):
    """Returns how many of them are found."""
    begin, end = (ms - 1000) * MS, (ms + 1000) * MS
    return (
        len(node.query("m[1s]", ms / 1000, tenant)),
        len(logs.entries(node, '{app="a"}', begin, end, tenant)),
        len(traces.search(node, begin, end, tenant)),
    )


def admin(node, path, tenant="a"):
    headers = {} if path.startswith("blocks/") else {"X-Scope-OrgID": tenant}  # These are for all tenants.
    reply = answered(lambda: node.request("POST", "/api/v1/admin/" + path, headers=headers))
    assert reply.status in (200, 204), reply


def flush(node):
    """It also starts a sweep."""
    admin(node, "backup")


def await_stored(node, tenant="a"):
    """Waits for the background work, checks that no block is in the data directory, and returns how many there are."""
    node.await_idle()
    assert names(node.data_dir + "/blocks") == set()
    return node.block_stats(tenant)["blocks"]


@contextlib.contextmanager
def unmounted(folder):
    """Puts an empty folder in the place of a store. It fails at the end if anything was written there."""
    os.rename(folder, folder + ".volume")
    os.mkdir(folder)
    yield
    os.rmdir(folder)
    os.rename(folder + ".volume", folder)


def names(store):
    return {os.path.relpath(path, store) for path in block_paths(store)}


def purge(node):
    """Has all marked blocks deleted, without their delays."""
    node.await_idle()
    admin(node, "blocks/purge")
    node.await_idle()
