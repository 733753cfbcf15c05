"""Measures what it costs to flush and compact everything: time, CPU time, memory and additional disk space. README.md explains the figures."""
import argparse
import itertools
import json
import os
import sys
import threading
import time

import quiet
from processes import ROOT, cpu_s

sys.path.insert(0, ROOT + "/tests/support")
import tidemark  # noqa: E402
import years  # noqa: E402

WATCH_S = 0.05
DAILY_BLOCKS = 8


def disk_bytes(node):
    """Returns the size of all blocks and temporary files, with those that are deleted but still open. Hard links count once, and holes do not."""
    sizes = {}
    paths = [os.path.join(folder, name) for top in ("blocks", "merge") for folder, _, names in os.walk(os.path.join(node.data_dir, top))
             for name in names]
    descriptors = "/proc/%d/fd/" % node.process.pid
    for path in paths + [descriptors + name for name in os.listdir(descriptors)]:
        try:
            if not path.startswith(descriptors) or os.readlink(path).startswith((node.data_dir + "/blocks/", node.data_dir + "/merge/")):
                status = os.stat(path)
                sizes[status.st_ino] = min(status.st_size, status.st_blocks * 512)
        except FileNotFoundError:
            pass
    return sum(sizes.values())


def expect(reply, status=204):
    if reply.status != status:
        sys.exit("compaction: %r" % reply)


def flush(node):
    """Moves all samples into blocks, as a backup does."""
    expect(node.request("POST", "/api/v1/admin/backup", timeout=3600), 200)


def timed(node, name, work):
    before = time.monotonic(), cpu_s(node)
    work(node)
    return {name + "_s": time.monotonic() - before[0], name + "_cpu_s": cpu_s(node) - before[1]}


def compact(node):
    expect(node.request("POST", "/api/v1/admin/compact?wait=true", timeout=3600))


def compact_watched(node):
    """Compacts, and samples the memory and the disk space meanwhile."""
    disk, memory, done = [disk_bytes(node)], [quiet.memory_bytes(node)], threading.Event()

    def watch():
        while not done.wait(WATCH_S):
            disk.append(disk_bytes(node))
            memory.append(quiet.memory_bytes(node))

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        figures = timed(node, "compact", compact)
    finally:
        done.set()
        watcher.join()
    after = disk_bytes(node)
    return dict(figures, disk_before_mb=disk[0] / 1e6, disk_after_mb=after / 1e6, disk_peak_ratio=max(disk + [after]) / max(disk[0], after),
                more_memory_mib=(max(memory) - memory[0]) / 2**20)


def measure_tenants(node, options):
    """Each tenant gets two blocks in each shard, which are then merged."""
    bodies, figures = quiet.Bodies(), {}
    first_ms = int(time.time() * 1000) // years.DAY_MS * years.DAY_MS
    for scrape in range(2):
        quiet.send(node, bodies, 1, first_ms + scrape, lambda tenant: "tenant-%04d" % tenant, 0, quiet.TENANTS // options.tenants)
        figures = timed(node, "flush", flush)
    return dict(figures, **timed(node, "compact", compact))


def measure_fleet(node, fleet):
    """Loads a backfill. Some blocks are merged meanwhile; the rest is flushed and compacted afterwards."""
    figures = timed(node, "load", lambda _: fleet.write(node.port))
    figures.update(timed(node, "flush", flush))
    figures.update(compact_watched(node))
    metrics = node.metrics()
    return dict(figures, all_merges_s=metrics["tide_compactor_compaction_duration_seconds_sum"],
                merges_of_a_sample=metrics["tide_compactor_written_samples_total"] / fleet.samples)


def measure_daily(node, load):
    """Flushes a block for each of the last days, and then merges them. These merges cover the whole store, so they need the most disk."""
    end_ms = int(time.time() * 1000) // years.DAY_MS * years.DAY_MS
    fleet, per_day = load(days=DAILY_BLOCKS, end_ms=end_ms), sum(1 for _ in load(days=1).requests())
    bodies = fleet.requests()
    for _ in range(DAILY_BLOCKS):
        fleet.write(node.port, itertools.islice(bodies, per_day))
        flush(node)
    return compact_watched(node)


def main():
    measures = {"tenants": measure_tenants,
                "daily_churn": lambda node, _: measure_daily(node, years.churn),
                "daily_dense": lambda node, _: measure_daily(node, years.dense),
                "churn": lambda node, options: measure_fleet(node, years.churn(days=options.days)),
                "wide": lambda node, options: measure_fleet(node, years.wide(options.series))}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin")
    parser.add_argument("--only", action="append", choices=measures)
    parser.add_argument("--tenants", type=int, default=quiet.TENANTS, help="a divisor of the default (default: %(default)s)")
    parser.add_argument("--days", type=int, default=30, help="of churn (default: %(default)s)")
    parser.add_argument("--series", type=int, default=1_000_000, help="of wide (default: %(default)s)")
    options = parser.parse_args()
    tidemark.PROGRAM = options.build + "/tidemark"

    figures = {}
    for name in options.only or measures:
        with tidemark.Tidemark() as node:
            for key, value in measures[name](node, options).items():
                figures[name + "_" + key] = round(value, 3)
                print("%-46s %14s" % (name + "_" + key, round(value, 3)), flush=True)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
