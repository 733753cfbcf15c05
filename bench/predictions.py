"""Measures what a load needs, and compares it with what `tidemark capacity` predicts. README.md explains the figures."""
import argparse
import json
import os
import subprocess
import sys
import tempfile
import time

from processes import ROOT, load

HOUR_S, DAY_S = 3600, 86400
# Right before the blocks of two hours are built, samples of three hours are in memory. With this setting, none of them leaves it earlier.
MEMORY_S = 3 * HOUR_S
CONFIG = "blocks: {after: 3h}\n"
SETTLE_S = 12  # The allocator returns freed memory after about ten seconds.
# A block has about this many samples of each series when the head writes it. With fewer, series would count for too much.
SCRAPES = 480
ROUNDS = 9
# Of the days that are written, these are within the retention. The others are in blocks that are not deleted yet.
DISK_DAYS, DISK_RETENTION = 30, "402h"


class Store:
    """One process, or a cluster whose nodes have every role. All figures are sums of its processes."""

    def __init__(self, options):
        self.options = options
        if options.nodes == 1:
            self.env = Tidemark(config=CONFIG)
            self.nodes = [self.env]
        else:
            self.env = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=options.nodes, shards=16, checkpoint_log_bytes="64MiB", more=CONFIG)
            self.nodes = list(self.env.nodes.values())

    def __enter__(self):
        self.env.__enter__()
        if len(self.nodes) > 1:
            self.env.wait_settled()
        return self

    def __exit__(self, *what):
        self.env.__exit__(*what)

    def cpu_s(self, action):
        """Returns the CPU time that the processes need for an action."""
        def spent():
            return sum(time.clock_gettime(~node.process.pid << 3 | 2) for node in self.nodes)  # More precise than /proc.
        before = spent()
        action()
        return spent() - before

    def memory_bytes(self):
        return sum(node.metrics()["process_resident_memory_anon_bytes"] for node in self.nodes)

    def write(self, seconds, ended_s=0, interval=None, more=()):
        """Writes samples of so many seconds, the last of which is ended_s seconds old."""
        interval = interval or self.options.interval
        start_ms = int((time.time() - ended_s - seconds) * 1000)
        load(self.options, self.nodes[0], self.options.series, round(seconds / interval), "--interval", "%ds" % interval, "--start-ms",
             str(start_ms), *(["--metrics", self.options.metrics] if self.options.metrics else []), *more)

    def compact(self):
        """Moves all samples into blocks, and merges these."""
        reply = self.nodes[0].request("POST", "/api/v1/admin/compact?wait=true", timeout=1800)
        if reply.status != 204:
            sys.exit("predictions: compaction was answered %r" % reply)

    def blocks(self):
        return self.nodes[0].get("/api/v1/admin/blocks").json()["data"]


def measure_memory(options):
    with Store(options) as store:
        store.write(MEMORY_S)
        time.sleep(SETTLE_S)
        return {"memoryBytes": store.memory_bytes()}


def measure_cores(options):
    """The load is divided into its parts, and these are measured one after another without waiting for the next scrape."""
    interval, rate = options.interval, options.series / options.interval
    span = SCRAPES * interval
    with Store(options) as store:
        idle = store.cpu_s(lambda: time.sleep(5)) / 5
        store.write(span, ROUNDS * interval)
        rounds = sorted(store.cpu_s(lambda n=n: store.write(interval, (ROUNDS - 1 - n) * interval)) for n in range(ROUNDS))
        # In its life, a sample is written into three blocks: by the head, and by two merges.
        build = store.cpu_s(store.compact) / (rate * span)
        store.write(span, ROUNDS * interval + span)
        merge = (store.cpu_s(store.compact) / (rate * span) - build) / 2
        return {"cores": idle + rate * (rounds[ROUNDS // 2] / options.series + build + 2 * merge)}


def measure_disk(options):
    """Only the space for blocks. That for logs depends on when they were last replaced by checkpoints."""
    with Store(options) as store:
        store.write(DISK_DAYS * DAY_S, more=["--at-once", "30"])
        store.compact()
        return {"blocksBytes": store.blocks()["bytes"]}


def compare_last_step(options):
    """Predicts the last step of a profile from its other steps. No blocks are built in the minutes of a profile."""
    with open(options.steps) as f:
        profile = json.load(f)
    last = profile["steps"].pop()
    nodes, copies = len(last["processes"]), min(len(last["processes"]), 3)
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(profile, file)
        file.flush()
        costs = run_capacity(options, "--series", "1M", "--profile", file.name)["costs"]["alone" if nodes == 1 else "cluster"]
    # As in tidemark/cli/capacity/costs.c: each query reads a tenth of all series.
    query = costs["query_cpu"] + last["series"] / 10 * costs["select_cpu"]
    cores = nodes * costs["idle_cpu"] + (last["samples"] * (costs["write_cpu"] + copies * costs["copy_cpu"]) + last["queries"] * query) / last["seconds"]
    memory = nodes * costs["idle_bytes"] + copies * (last["series"] * costs["series_bytes"] + last["samples_total"] * costs["sample_bytes"])
    show("cores", cores, sum(process["cpu_s"] for process in last["processes"]) / last["seconds"])
    show("memoryBytes", memory, sum(process["rss_bytes_max"] for process in last["processes"]))


def run_capacity(options, *args):
    done = subprocess.run([options.build + "/tidemark", "capacity", "--json", *args], capture_output=True, text=True, check=True)
    return json.loads(done.stdout)


def show(key, predicted, measured):
    print("%-12s predicted %12.5g measured %12.5g ratio %.2f" % (key, predicted, measured, predicted / measured))


def predict(options):
    each = run_capacity(options, "--series", str(options.series), "--interval", "%ds" % options.interval, "--retention", DISK_RETENTION, "--replicas",
                        str(min(options.nodes, 3)), "--churn", "0", "--queries", "0")["eachNode"]
    # The store lists each block once, however many replicas there are.
    return {"cores": each["cores"] * options.nodes, "memoryBytes": each["memoryBytes"] * options.nodes,
            "blocksBytes": each["blocksBytes"] * options.nodes / min(options.nodes, 3)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where the programs are")
    parser.add_argument("--nodes", type=int, default=1, choices=(1, 3))
    parser.add_argument("--series", type=int, default=100_000)
    parser.add_argument("--interval", type=int, default=15, help="seconds between two samples of a series (default: %(default)s)")
    parser.add_argument("--metrics", help="only these metrics of the fleet, separated by commas")
    parser.add_argument("--steps", help="a profile of `tidemark bench`, whose last step is predicted from the others; nothing is measured then")
    parser.add_argument("--only", choices=("cores", "memory", "disk"))
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--per-request", type=int, default=2000)
    options = parser.parse_args()
    os.environ.setdefault("TIDEMARK", options.build + "/tidemark")
    sys.path.insert(0, ROOT + "/tests/support")
    global Cluster, Tidemark
    from cluster import Cluster
    from tidemark import Tidemark  # Reads the environment variable TIDEMARK.
    if options.steps:
        compare_last_step(options)
        return
    predicted = predict(options)
    for name, measure in (("cores", measure_cores), ("memory", measure_memory), ("disk", measure_disk)):
        if options.only in (None, name):
            for key, value in measure(options).items():
                show(key, predicted[key], value)


if __name__ == "__main__":
    main()
