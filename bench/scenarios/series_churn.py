"""The memory of a replica after a month of churn and after splits, beside that of a new one with the same series.

Each day, all series are replaced except for 1 % of the new ones, which stay for good. These are scattered among the
others in the order of their first samples, which is the worst case for all that is indexed by series reference."""
import time

from harness.bench import Size
from harness.stores import NO_SELF_SCRAPE, TidemarkCluster
from tidemark import snappy, v1_series

STORES, SUPPORTS = "cluster", TidemarkCluster
SERIES_PER_POD, STAYING_EVERY, PER_REQUEST = 50, 100, 5000
DAY_MS = 86400 * 1000


def labels_of(n):
    pod = n // SERIES_PER_POD
    return {
        "__name__": f"metric_{n % SERIES_PER_POD}",
        "instance": f"10.{pod >> 16}.{pod >> 8 & 255}.{pod & 255}:8080",
        "job": f"service-{pod % 125}",
        "namespace": f"team-{pod % 25}",
        "pod": f"service-{pod % 125}-7d9f8b6c54-{pod:05x}",
    }


def write(store, samples):
    """Writes a list of (number of the series, ms)."""
    encoded = [v1_series(labels_of(n), [(ms, 1.0)]) for n, ms in samples]
    store.writer.write(snappy(b"".join(encoded[at : at + PER_REQUEST])) for at in range(0, len(encoded), PER_REQUEST))


def churn(store, series, days, now_ms):
    """Writes and flushes one day after another. A flush on request keeps only the series with recent samples."""
    for day in range(days):
        day_ms = now_ms - (days + 1 - day) * DAY_MS
        numbers = range(day * series, (day + 1) * series)
        write(store, [(n, day_ms if n % STAYING_EVERY else now_ms) for n in numbers])
        store.flush()


def split(store, shards):
    """Splits all shards, until there are so many."""
    while (count := len(store.cluster.wait_settled()["shards"])) < shards:
        for shard in range(min(count, shards - count)):
            store.cluster.cli("split", str(shard), "--wait")


def memory(bench, store, series, title):
    """Records the memory of an ingester. Returns that of its heads."""
    bench.settle(store)
    ingesters = store.cluster.ingesters
    metrics = store.metrics(ingesters)
    heads = sum(value for name, value in metrics.items() if name.startswith("tide_head_memory_bytes"))
    allocated = metrics['tide_allocator_bytes{state="allocated"}']
    bench.expect(store, f"series, {title}", metrics["tide_head_series"], series * len(ingesters))
    bench.record(store, f"{title}: heads, bytes a series", heads / len(ingesters) / series)
    bench.record(store, f"{title}: allocated, MB", allocated / len(ingesters) / 1e6)
    return heads


def run(bench, series=Size(200_000, 500), days=Size(30, 2), shards=Size(16, 2)):
    settings = {**NO_SELF_SCRAPE, "cluster.split_series": 0}
    now_ms = int(time.time() * 1000)
    numbers = [*range(0, days * series, STAYING_EVERY), *range(days * series, (days + 1) * series)]
    last_scrape = [(n, now_ms + 1) for n in numbers]
    for spec in bench.specs:
        with bench.open(spec, settings=settings) as store:
            churn(store, series, days, now_ms)
            write(store, last_scrape)
            split(store, shards)
            old = memory(bench, store, len(numbers), "after churn and splits")
        # Splits of empty shards would divide the tenants, and leave all series of this one in the same shard.
        with bench.open(spec, settings={**settings, "shards": shards}) as store:
            write(store, last_scrape)
            new = memory(bench, store, len(numbers), "new")
            bench.record(store, "heads, times those of the new replica", old / new)
