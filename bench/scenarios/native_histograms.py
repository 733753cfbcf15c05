"""Native histograms with 60 buckets, every 15 s: their writes in order and before a newer sample, their flush, and graphs."""
import functools
import random
import statistics
import time

from harness import DAY_S, HOUR_S, MIB
from harness.bench import Size
from harness.queries import graph
from harness.stores import NO_SELF_SCRAPE, Tidemark
from tidemark import field_varint, histogram, snappy, v1_series

STORES, SUPPORTS = "tidemark", Tidemark
INTERVAL_S, BUCKETS = 15, 60
# The counters restart after this time, and then repeat their values.
LIFE_S = 6 * HOUR_S


@functools.cache
def life():
    """Returns encoded histograms without their timestamps."""
    rng, counts, records = random.Random(1), [1] * BUCKETS, []
    for _ in range(LIFE_S // INTERVAL_S):
        for _ in range(30):
            counts[int(rng.triangular(0, BUCKETS - 1))] += 1
        records.append(histogram(0, sum(counts), sum(counts) / 7, 3, positive=[(-50, counts)]))
    return [record.removesuffix(field_varint(15, 0)) for record in records]


def bodies(name, start_s, end_s):
    for first_s in range(start_s, end_s, LIFE_S):
        records = [each + field_varint(15, (first_s + n * INTERVAL_S) * 1000) for n, each in enumerate(life())]
        yield snappy(v1_series({"__name__": name}, [], histograms=records))


def load(bench, store, start_s, end_s):
    store.writer.write(bodies("backfilled", end_s, end_s + LIFE_S))
    for name in ("ordered", "backfilled"):
        requests = list(bodies(name, start_s, end_s))
        with store.probe.measure() as cost:
            store.writer.write(requests)
        bench.record(store, name + ", CPU s per M samples", cost.cpu_s * 1e6 * INTERVAL_S / (end_s - start_s))
    with store.probe.measure() as cost:
        store.compact()
    bench.record(store, "flush and compaction, MiB", cost.memory_bytes / MIB)
    store.stop()  # So that queries cannot use the memory that this has freed.
    store.start()


def run(bench, days=Size(14, 1), repeats=Size(5, 1)):
    end_s = (int(time.time()) // DAY_S - 1) * DAY_S
    start_s = end_s - days * DAY_S
    with bench.together(settings=NO_SELF_SCRAPE) as stores:
        for store in stores:
            load(bench, store, start_s, end_s)
        for name, window, first_s, step_s in (
            ("all days", "1h", start_s, HOUR_S),
            ("one day", "5m", end_s - DAY_S, 30),
        ):
            text = f"histogram_quantile(0.99, sum(rate(ordered[{window}]) + rate(backfilled[{window}])))"
            query = graph(name, text, first_s + HOUR_S, end_s, step_s)
            for store, timing in bench.query(stores, query, repeats).items():
                bench.record(store, f"p99 of {name}, CPU ms", statistics.median(timing.cpu_ms))
                bench.record(store, f"p99 of {name}, peak RSS so far, MiB", store.probe.peak_rss_bytes() / MIB)
