"""The memory before, during and after a backfill of several days, without an explicit compaction.

The store has --series with 40 recent scrapes, and then receives --old-series with a sample a minute."""
import time

from harness import DAY_S, MIB
from harness.bench import Size
from harness.loads import Fleet
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
# The allocator returns freed pages after about a minute.
STEADY_S = 70
FLUSH_MAX_S = 600


def settled_mib(bench, store):
    """Waits until no more samples leave memory, and returns the resident size."""
    before = None
    while (now := store.metrics()["tide_head_samples"]) != before:
        before = now
        bench.settle(store, STEADY_S)
    return store.probe.rss_bytes() / MIB


def measure(bench, store, series, old_series, days):
    recent = Fleet(series, 40)
    old = Fleet.of_days(old_series, days, recent.end_s - DAY_S, at_once=30, seed=2)
    recent.write(store)
    bench.record(store, "RSS before, MiB", settled_mib(bench, store))
    in_memory = store.metrics()["tide_head_samples"]
    old.write(store)
    deadline = time.monotonic() + bench.duration(FLUSH_MAX_S)
    while time.monotonic() < deadline and store.metrics()["tide_head_samples"] > in_memory * 1.2:
        time.sleep(1)
    bench.record(store, "RSS after, MiB", settled_mib(bench, store))
    bench.record(store, "peak RSS, MiB", store.probe.peak_rss_bytes() / MIB)
    bench.record(store, "samples left in memory", store.metrics()["tide_head_samples"])
    old.verify(bench, store)


def run(bench, series=Size(100_000, 500), old_series=Size(2000, 50), days=Size(10, 1)):
    bench.each(measure, series, old_series, days, settings=NO_SELF_SCRAPE)
