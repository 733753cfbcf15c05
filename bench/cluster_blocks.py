"""Measures blocks that a cluster keeps on the disks of its ingesters. cluster.py runs this, and README.md explains the figures."""
import contextlib
import os
import statistics
import sys
import threading
import time

import compare
import long
from moving import hours_pass
from processes import cpu_s, load
from tidemark import Tidemark

OWN_DISKS = "blocks: {store: cluster}\n"
DAY_S = 86400
MINUTES_PER_DAY = 1440
# The sums of histograms have random digits. Their samples take the most space of all in the fleet, so they fill a disk soonest.
LARGE = "http_request_duration_seconds_sum"
LARGE_BYTES = 6.6
AT_ONCE = 60
# Folders whose size depends on the newest samples, not on the age of the data.
LOGS = ("log", "shards")


def fill(options, node, metric, series, days, end_s):
    """Writes a sample of each series for every minute of the days before end_s. Returns the number of samples."""
    return load(options, node, series, days * MINUTES_PER_DAY, "--metrics", metric, "--interval", "60s", "--start-ms",
                str((end_s - days * DAY_S) * 1000), "--at-once", str(AT_ONCE), "--per-request", str(AT_ONCE * 100))["samples_acked"]


def merge(node):
    reply = node.request("POST", "/api/v1/admin/compact?wait=true", timeout=3600)
    if reply.status != 204:
        sys.exit("cluster: merging failed: %r" % reply)


def tidy(nodes, reader):
    """Merges everything, and lets the store remove the blocks that were replaced."""
    for _ in range(2):
        merge(reader)
        for node in nodes:
            hours_pass(node.data_dir + "/blocks")


def disk_bytes(node):
    """Returns the disk space of a node's blocks, also of those that are being written, and of deleted ones that are still open."""
    paths = []
    for path, folders, names in os.walk(node.data_dir):
        folders[:] = [name for name in folders if path != node.data_dir or name not in LOGS]
        paths += [os.path.join(path, name) for name in names]
    opened = "/proc/%d/fd/" % node.process.pid
    for name in os.listdir(opened):
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(opened + name).endswith(".block (deleted)"):
                paths.append(opened + name)
    files = {}
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            stat = os.stat(path)
            files[stat.st_ino] = stat.st_blocks * 512  # Some files have two names.
    return sum(files.values())


class During(threading.Thread):
    """Calls a function again and again within a `with` block, and keeps what it returned."""

    def __init__(self, what):
        super().__init__(daemon=True)
        self.what, self.results, self.stopping = what, [], False

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping = True
        self.join()

    def run(self):
        while not self.stopping or not self.results:
            self.results.append(self.what())


# ---- An ingester is replaced ----

def measure_replace(options, new_cluster):
    """Replaces one of three ingesters while a steady stream is written and queries read old samples."""
    end_s = int(time.time()) - 3600
    series = max(1, int(options.gigabytes * 1e9 / LARGE_BYTES / 30 / MINUTES_PER_DAY))
    query = {"query": "sum(count_over_time(%s[30d]))" % LARGE, "time": str(end_s)}
    with new_cluster(3, OWN_DISKS) as cluster:
        distributor, querier = cluster.distributors[0], cluster.queriers[0]
        samples = fill(options, distributor, LARGE, series, 30, end_s)
        tidy(cluster.ingesters, querier)
        leaving = cluster.ingesters[0]
        copied = disk_bytes(leaving)

        def write():
            told = load(options, distributor, options.rate // 10, 100, "--interval", "100ms", "--rate", str(options.rate), "--start-ms",
                        str(int(time.time() * 1000)))
            return told["latency_p99_ms"]

        def ask():
            time.sleep(0.2)
            reply = querier.get("/api/v1/query", **query)
            return reply.status == 200 and int(reply.json()["data"]["result"][0]["value"][1]) == samples

        write()  # Its series are new.
        with During(write) as before, During(ask) as asked_before:
            time.sleep(options.paced_seconds)
        started = time.monotonic()
        with During(write) as writes, During(ask) as asked:
            cluster.add("i4", "ingester").start()
            cluster.cli("drain", leaving.rpc, "--wait", "--timeout", "2h", timeout=7300)
            cluster.cli("decommission", leaving.rpc, "--wait", "--timeout", "60s")
            seconds = time.monotonic() - started
        leaving.stop()
        if not ask():
            sys.exit("cluster: samples are missing without the old ingester")
    return {"replace_gb": copied / 1e9, "replace_s": seconds, "replace_mib_per_s": copied / seconds / (1 << 20),
            "replace_p99_ms_before": statistics.median(before.results), "replace_p99_ms": statistics.median(writes.results),
            "replace_p99_ms_worst": max(writes.results), "replace_queries": len(asked.results),
            "replace_queries_wrong_or_failed": (asked.results + asked_before.results).count(False)}


# ---- Disk space ----

def measure_disk(options, new_cluster):
    """Compares the disk space of three ingesters with that of one process that has the same samples: at rest, at most while several
    block ranges are written and merged at once, and at most while another one is written and merged day by day."""
    end_s = int(time.time()) // (14 * DAY_S) * 14 * DAY_S - 14 * DAY_S
    series = max(1, options.weeks_series // 10)  # A year of them.
    rest, most, importing = {}, {}, {}
    with new_cluster(3, OWN_DISKS) as cluster, Tidemark() as alone:
        for name, nodes, writer, reader in (("one", [alone], alone, alone),
                                            ("cluster", cluster.ingesters, cluster.distributors[0], cluster.queriers[0])):
            def used(nodes=nodes):
                time.sleep(0.02)
                return sum(map(disk_bytes, nodes))

            with During(used) as using:
                fill(options, writer, LARGE, series, 14 * options.block_ranges, end_s)
                merge(reader)
            importing[name] = max(using.results)
            tidy(nodes, reader)
            with During(used) as using:
                for day in range(14):
                    fill(options, writer, LARGE, series, 1, end_s + (day + 1) * DAY_S)
                    merge(reader)
            tidy(nodes, reader)
            rest[name], most[name] = used(), max(using.results)
    return {"disk_bytes_one": rest["one"], "disk_ratio": rest["cluster"] / rest["one"],
            "disk_ratio_while_compacting": most["cluster"] / rest["one"], "disk_ratio_while_compacting_one": most["one"] / rest["one"],
            "disk_ratio_while_importing": importing["cluster"] / rest["one"],
            "disk_ratio_while_importing_one": importing["one"] / rest["one"]}


# ---- Queries over 30 days ----

class Processes:
    """Several processes as one server of long.py."""

    def __init__(self, nodes):
        self.nodes = nodes

    def cpu_s(self):
        return sum(map(cpu_s, self.nodes))


def measure_weeks(options, new_cluster):
    """Asks a cluster and one process with the same samples the queries of compare.sh long, in turns."""
    end_s = int(time.time()) - 120
    ratios = []
    for metric, queries in long.FAMILIES:
        with new_cluster(3, OWN_DISKS) as cluster, Tidemark() as alone:
            servers = {"one": (Processes([alone]), compare.Client(alone.port)),
                       "cluster": (Processes(cluster.nodes.values()), compare.Client(cluster.queriers[0].port))}
            for writer, reader in ((alone, alone), (cluster.distributors[0], cluster.queriers[0])):
                fill(options, writer, metric, options.weeks_series, 30, end_s)
                merge(reader)
            for name, query, step_s in queries:
                told, differences = long.measure_query(servers, query, step_s, end_s - 30 * DAY_S, end_s, 3)
                if differences:
                    sys.exit("cluster: %s: the cluster answers otherwise: %s" % (name, differences))
                ratios.append((told["cluster"]["wall_s"] / told["one"]["wall_s"], told["cluster"]["cpu_s"] / max(0.005, told["one"]["cpu_s"])))
                print("%-42s %8.3f s alone, %8.3f s in a cluster" % (name, told["one"]["wall_s"], told["cluster"]["wall_s"]), flush=True)
    wall, cpu = (statistics.geometric_mean(column) for column in zip(*ratios))
    return {"weeks_ratio": wall, "weeks_cpu_ratio": cpu}
