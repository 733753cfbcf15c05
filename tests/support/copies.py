"""The blocks on the disks of a cluster whose ingesters keep them: compares them with the catalogs in the shards' logs,
and damages them."""
import contextlib
import glob
import hashlib
import os
import shutil
import subprocess
import time

from proto import fields, message
from rpc import call
from tidemark import PROGRAM
from waiting import TIMEOUT_S

CATALOG = 5  # shard.Request.Ask in proto/shard.proto.


def folder(node):
    return os.path.join(node.data_dir, "blocks")


def files(node, shard="*"):
    """Returns the sizes of a node's blocks by their names in the catalog."""
    sizes = {}
    for path in glob.glob("%s/*/%s/*.block" % (folder(node), shard)):
        with contextlib.suppress(FileNotFoundError):
            sizes[os.path.relpath(path, folder(node))] = os.path.getsize(path)
    return sizes


def catalog(leader, shard):
    """Returns the sizes of a shard's hot blocks by name, or None if the node does not lead the shard."""
    answer = call(leader.rpc, "/tide.Shard/Ask", message({1: CATALOG, 2: shard}))
    if answer is None:
        return None
    entries = fields(fields(answer).get(4, [b""])[0]).get(1, [])
    return {entry[3][0].decode(): entry[6][0] for entry in map(fields, entries)}


def is_listed(cluster, name):
    """Returns whether the catalog of its shard has a block. Without a leader, it may have."""
    shard = cluster.status()["shards"][int(name.split("/")[1])]
    listed = catalog(cluster.by_number(shard["leader"]), shard["shard"]) if shard["leader"] else None
    return listed is None or name in listed


def differences(cluster):
    """Compares the folder of every replica with the catalog of its shard. Returns a message for each difference."""
    found = []
    for shard in cluster.status()["shards"]:
        number = shard["shard"]
        listed = catalog(cluster.by_number(shard["leader"]), number) if shard["leader"] else None
        if listed is None:
            found.append("shard %d has no leader" % number)
            continue
        for replica in shard["replicas"]:
            node = cluster.by_number(replica["node"])
            there = files(node, number)
            found += ["%s lacks %s" % (node.name, name) for name in sorted(listed.keys() - there.keys())]
            found += [
                "%s has %s, which is not in the catalog" % (node.name, name)
                for name in sorted(there.keys() - listed.keys())
            ]
            found += [
                "%s has %d bytes of %s" % (node.name, there[name], name)
                for name in sorted(listed.keys() & there.keys())
                if there[name] != listed[name]
            ]
    return found


def assert_complete(cluster):
    """Waits for the background work, and checks that each replica has the blocks of its shard's catalog and no
    others."""
    cluster.queriers[0].await_idle()
    found = differences(cluster)
    assert not found, "%d differences: %s" % (len(found), "; ".join(found[:5]))


def missing(cluster):
    """Returns the differences without the surplus blocks, or why they cannot be found now."""
    try:
        return [text for text in differences(cluster) if "not in the catalog" not in text]
    except (OSError, KeyError, RuntimeError) as err:
        return [repr(err)]


def digests(node, names=None):
    """Checks these blocks on a node, or all. Returns the SHA-256 of each file by name."""
    names = sorted(names or files(node))
    paths = [os.path.join(folder(node), name) for name in names]
    done = (
        subprocess.run([PROGRAM, "block", "verify", *paths], capture_output=True, text=True, timeout=300)
        if paths
        else None
    )
    if done and done.returncode != 0:
        raise AssertionError("%s: %s" % (node.name, done.stderr))
    result = {}
    for name, path in zip(names, paths):
        with open(path, "rb") as file:
            result[name] = hashlib.sha256(file.read()).hexdigest()
    return result


def empty(path):
    """Deletes everything in a folder, which may be a mounted disk."""
    for entry in os.scandir(path):
        if entry.is_dir():
            shutil.rmtree(entry.path)
        else:
            os.unlink(entry.path)


def flip_bits(node, rng, count=4):
    """Changes one bit in some blocks of a node and keeps their times, like a failing disk. Returns the damaged contents
    by name."""
    damaged = {}
    names = sorted(files(node))
    for name in rng.sample(names, min(count, len(names))):
        path = os.path.join(folder(node), name)
        with contextlib.suppress(FileNotFoundError), open(path, "r+b") as file:
            content, stat = bytearray(file.read()), os.fstat(file.fileno())
            at = rng.randrange(len(content))
            content[at] ^= 1 << rng.randrange(8)
            file.seek(at)
            file.write(content[at : at + 1])
            file.flush()
            os.utime(path, ns=(stat.st_atime_ns, stat.st_mtime_ns))
            damaged[name] = bytes(content)
    return damaged


def wait_mended(cluster, node, damaged, timeout=TIMEOUT_S):
    """Waits until no block that flip_bits() damaged is in the catalog and still as it was."""

    def is_damaged(name):
        with contextlib.suppress(FileNotFoundError), open(os.path.join(folder(node), name), "rb") as file:
            return file.read() == damaged[name]
        return False

    deadline = time.monotonic() + timeout
    while left := [name for name in damaged if is_damaged(name) and is_listed(cluster, name)]:
        if time.monotonic() >= deadline:
            raise AssertionError(
                "after %d s, %d of %d damaged blocks are still there: %s" % (timeout, len(left), len(damaged), left)
            )
        time.sleep(0.1)
