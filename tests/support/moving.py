"""Background activity while samples move from heads to blocks: writes of any age, compactions, and deletions that are
checked immediately."""
import contextlib
import glob
import http.client
import os
import shutil
import threading
import time
import urllib.parse

from seed import kernel_time
from tidemark import block_paths, v1_series
from waiting import TIMEOUT_S, wait_until

HOUR_MS = 3600 * 1000
NOW_MS = int(time.time() * 1000)

# For steps.Load: new samples, late ones in random order, and a backfill that starts ten days ago.
TIMES = (
    lambda step: NOW_MS + step * 25,
    lambda step: NOW_MS - 7 * HOUR_MS + step * 7919 % 1000003 * 25,
    lambda step: NOW_MS - 240 * HOUR_MS + step * 1500,
)
# At this time, a range of 30 days includes all of them.
AT = NOW_MS / 1000 + 10 * 86400

# A crash waits for a new one of these files in the data directory, which shows that a step is finished or half finished.
MOMENTS = {
    "a block is being built": "archive/*",
    "a block is in the store": "blocks/*/*/*-0-*.block",
    "blocks are being merged": "merge*/*",
    "a merged block is in the store": "blocks/*/*/*-[1-9]*-*.block",
    "a checkpoint is being written": "shards/*/checkpoint-*.tmp",
    "any": None,
}

# For tiered().

# Errors that are allowed while the store rejects writes.
REFUSED = b"/in progress"


def hours_pass(store, but_last=0):
    """Makes the files in the store (a directory) look hours old, except those of the last seconds. Unlisted files then
    count as unreferenced."""
    now = kernel_time()
    for path in glob.glob(store + "/*/*/*.block"):
        try:
            if os.stat(path).st_ctime < now - but_last:
                os.utime(path, (now - 7200, now - 7200))
        except FileNotFoundError:
            pass


def collect_garbage(node, *stores):
    """Asks for the deletion of all marked blocks, and removes the unreferenced ones in some directories, which killed
    processes leave. A request may fail, so callers repeat this until they see what they expect."""
    node.request("POST", "/api/v1/admin/blocks/purge")
    for store in stores:
        hours_pass(store)
    reply = node.get("/api/v1/admin/blocks/unreferenced")
    for each in reply.json()["data"] if stores and reply.status == 200 else ():
        node.request("POST", "/api/v1/admin/blocks/remove?block=" + urllib.parse.quote(each["block"]))


class Refusing:
    """Within `with Refusing(store)`, the directory accepts no new files, but reads work. New files are first written to
    this subdirectory."""

    def __init__(self, store):
        self.place = store + "/in progress"

    def __enter__(self):
        def replace():
            shutil.rmtree(self.place, ignore_errors=True)
            # Every upload creates the subdirectory again.
            with contextlib.suppress(FileExistsError), open(self.place, "x"):
                return True

        os.makedirs(os.path.dirname(self.place), exist_ok=True)
        wait_until(replace)

    def __exit__(self, *_):
        os.unlink(self.place)


def until_answered(ask):
    """Repeats a request while the process is down or unavailable, or reports that the store rejects writes."""
    while True:
        try:
            reply = ask()
            if reply.status != 503 and not (reply.status >= 400 and REFUSED in reply.body):
                return reply
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.01)


class Repeated(threading.Thread):
    """Repeats an action until an assertion fails."""

    def __init__(self, what):
        super().__init__(daemon=True)
        self.what, self.done, self.stopping, self.wrong = what, 0, False, None

    def run(self):
        while not self.stopping and self.wrong is None:
            try:
                self.what()
                self.done += 1
            except AssertionError as err:
                self.wrong = err

    def stop(self):
        self.stopping = True
        self.join(timeout=300)
        if self.wrong:
            raise self.wrong


def compacting(node):
    """Moves all samples in memory to blocks, and merges the blocks."""

    def compact():
        reply = until_answered(lambda: node.request("POST", "/api/v1/admin/compact?wait=true", timeout=300))
        assert reply.status == 204, reply

    return Repeated(compact)


def tidy(node, store, left_max, timeout=TIMEOUT_S):
    """Merges everything, and waits until the store has at most the given number of blocks. Returns their number."""
    for _ in range(2):  # The second merge removes the blocks that the first one replaced.
        assert (
            until_answered(lambda: node.request("POST", "/api/v1/admin/compact?wait=true", timeout=300)).status == 204
        )
    deadline, left = time.monotonic() + timeout, []
    while time.monotonic() < deadline:
        collect_garbage(node, store)
        left = block_paths(store)
        if len(left) <= left_max:
            return len(left)
        time.sleep(0.3)
    raise AssertionError("%d blocks are left in the store: %s" % (len(left), left[:5]))


def deleting(writer, querier):
    """Writes its own series, deletes parts of them and then all, writes them again, and checks the result each time."""
    begin = NOW_MS - 30 * HOUR_MS
    body = b"".join(
        v1_series({"__name__": "gone", "s": str(s)}, [(begin + i * 60000, float(i)) for i in range(20)])
        for s in range(20)
    )

    def write():
        reply = until_answered(lambda: writer.write(body))
        assert reply.status == 204, reply

    def delete(more=""):
        reply = until_answered(
            lambda: querier.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=gone" + more, timeout=300)
        )
        assert reply.status == 204, reply

    def expect(count, when):
        reply = until_answered(lambda: querier.get("/api/v1/query", query="sum(count_over_time(gone[30d]))", time=AT))
        result = reply.json()["data"]["result"]
        found = int(result[0]["value"][1]) if result else 0
        assert found == count, "%s there are %d samples, not %d" % (when, found, count)

    def everything():
        write()
        expect(400, "written")
        delete("&end=%f" % ((begin + 9 * 60000) / 1000))
        expect(200, "half deleted")
        write()
        expect(400, "written again")
        delete()
        expect(0, "deleted")

    return Repeated(everything)
