"""What a deduplicated pair of senders costs beside a single one: memory, queries and the size of blocks.

Each store is started twice, and gets two hours of samples from one sender or from both. The second scrapes 40 % of an
interval after the first, and they take turns at sending five minutes. Memory is read while all samples are in the
heads, in bytes for each series beyond those of the idle process. "Heap" is what the allocator has handed out, and
"chunk file" what the heads have mapped. The kernel cannot drop anonymous memory, of which the allocator keeps some for
a minute after it was freed.

To compare with the previous release, also in what writes and queries cost without a pair:

  bench/run.py ha_pair --store tidemark:program=OLD/bin/tidemark,tidemark
  bench/run.py instructions --store tidemark:program=OLD/bin/tidemark,tidemark"""
import statistics

from harness import HOUR_S
from harness.bench import Size
from harness.loads import DASHBOARD, Fleet
from harness.queries import graph, instant
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
# No sample is flushed before the end.
SETTINGS = {
    "ha.replica_label": "__replica__",
    "blocks.flush_delay": "3h",
    "query.results_cache_size": 0,
    **NO_SELF_SCRAPE,
}
# For each sender, the value of its replica label and the delay of its scrapes in intervals.
SENDERS = {"one sender": {None: 0}, "pair": {"a": 0, "b": 0.4}}
TURN_SCRAPES = 20


def write(store, fleet, senders):
    for before in range(0, fleet.scrapes, TURN_SCRAPES):
        for replica, delay in senders.items():
            start_ms = round((fleet.start_s + delay * fleet.interval_s) * 1000)
            scrapes = min(TURN_SCRAPES, fleet.scrapes - before)
            fleet.write(store, replica=replica, start_ms=start_ms, before=before, scrapes=scrapes)


def memory_bytes(store):
    metrics = store.metrics()
    return {
        "heap": metrics['tide_allocator_bytes{state="allocated"}'],
        "chunk file": metrics["tide_head_chunk_file_bytes"],
        "anonymous": store.probe.anonymous_bytes(),
        "resident": store.probe.rss_bytes(),
    }


def measure(bench, store, fleet, name, repeats):
    """Returns the size of the blocks."""
    idle = memory_bytes(store)
    with store.probe.measure() as cost:
        write(store, fleet, SENDERS[name])
        bench.settle(store)
    bench.record(store, name + ": writes, CPU s", cost.cpu_s)
    for kind, size in memory_bytes(store).items():
        bench.record(store, f"{name}: {kind}, bytes per series", (size - idle[kind]) / fleet.series)

    queries = {
        "instant queries": [instant(title, text, fleet.end_s) for title, text in DASHBOARD.items()],
        "graphs": [graph(title, text, fleet.end_s - HOUR_S, fleet.end_s, 15) for title, text in DASHBOARD.items()],
    }
    for kind, panels in queries.items():
        timings = [bench.query([store], query, repeats)[store] for query in panels]
        bench.record(store, f"{name}: {kind}, CPU ms", sum(statistics.median(timing.cpu_ms) for timing in timings))

    store.compact()
    stored = store.reader.data("/api/v1/status/blocks")["samples"]
    bench.expect(store, name + ": samples in blocks", stored, fleet.samples)
    bench.record(store, name + ": blocks, bytes per sample", store.stored_bytes() / fleet.samples)
    return store.stored_bytes()


def run(bench, series=Size(200_000, 200), interval_s=15, repeats=Size(7, 2)):
    fleet = Fleet(series, 2 * HOUR_S // interval_s, interval_s)
    single, pair = (bench.each(measure, fleet, name, repeats, settings=SETTINGS) for name in SENDERS)
    for spec, single_bytes, pair_bytes in zip(bench.specs, single, pair):
        bench.record(spec.name, "blocks of the pair, % of one sender's", 100 * pair_bytes / single_bytes)
