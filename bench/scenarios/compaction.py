"""The cost of flushing and compacting everything: time, CPU time, memory, and the peak of disk space.

  tenants                   Small tenants get two blocks in each shard, which are then merged.
  daily-churn, daily-dense  Eight days of these loads of `history`, with a block for each day. The merges cover the
                            whole store, which is the worst case for the disk. On some dates a part is merged earlier.
  churn, wide               The loads of `history`. Flush and compaction are what is left to do after the load.

"disk peak" is the largest size of all blocks and temporary files, divided by the larger of that before and after."""
import itertools
import time

import years
from harness import DAY_S, MIB
from harness.bench import Size
from harness.loads import Targets
from harness.probe import sampled
from harness.stores import NO_SELF_SCRAPE, Tidemark
from scenarios.history import CALCULATED, size_of

STORES, SUPPORTS = "tidemark", Tidemark
LOADS = ("tenants", "daily-churn", "daily-dense", "churn", "wide")
DAILY_BLOCKS = Size(8, 2)
WATCH_S = 0.05


def timed(bench, store, name, work):
    with store.probe.measure() as cost:
        work()
    bench.record(store, name + ", s", cost.wall_s)
    bench.record(store, name + ", CPU s", cost.cpu_s)
    bench.record(store, name + ", more memory, MiB", cost.memory_bytes / MIB)


def measure_tenants(bench, store, tenants):
    targets = Targets(tenants, int(time.time()) // DAY_S * DAY_S, interval_s=1)
    targets.write(store, [0])
    store.flush()
    targets.write(store, [1])
    timed(bench, store, "tenants: flush", store.flush)
    timed(bench, store, "tenants: compact", store.compact)
    targets.verify(bench, store, 2)


def measure_fleet(bench, store, load, series, length):
    kind = load.removeprefix("daily-")
    make, (series, length) = CALCULATED[kind], size_of(kind, bench.scale, series, length)
    if kind == load:
        fleet = make(series, length)
        timed(bench, store, load + ": write", lambda: store.writer.write(fleet.requests()))
        timed(bench, store, load + ": flush", store.flush)
    else:
        days = DAILY_BLOCKS.times(bench.scale)
        fleet = make(series, days, end_ms=int(time.time()) // DAY_S * years.DAY_MS)
        bodies, per_day = fleet.requests(), sum(1 for _ in make(series, 1).requests())
        for _ in range(days):
            store.writer.write(itertools.islice(bodies, per_day))
            store.flush()
    before = store.block_disk_bytes()
    with sampled(store.block_disk_bytes, WATCH_S) as sizes:
        timed(bench, store, load + ": compact", store.compact)
    after, metrics = store.block_disk_bytes(), store.metrics()
    bench.record(store, load + ": disk before, MB", before / 1e6)
    bench.record(store, load + ": disk after, MB", after / 1e6)
    bench.record(store, load + ": disk peak", max(before, *sizes, after) / max(before, after, 1))
    bench.record(store, load + ": all merges, s", metrics["tide_compactor_compaction_duration_seconds_sum"])
    bench.record(store, load + ": merges of a sample", metrics["tide_compactor_written_samples_total"] / fleet.samples)
    bench.query([store], fleet.queries()[0], 1, warmup=0)


def run(bench, loads=LOADS, tenants=Size(2000, 5), series=0, length=0):
    for load in loads:
        if load == "tenants":
            bench.each(measure_tenants, tenants, settings=NO_SELF_SCRAPE)
        else:
            bench.each(measure_fleet, load, series, length, settings=NO_SELF_SCRAPE)
