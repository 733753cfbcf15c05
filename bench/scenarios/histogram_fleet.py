"""Many native histograms of latencies with 40 buckets, every 15 s: writes, heap, disk, and graphs of 30 minutes."""
import random
import statistics
import time

from harness.bench import Size
from harness.queries import graph
from harness.stores import NO_SELF_SCRAPE, Prometheus, Tidemark
from tidemark import field_bytes, histogram, snappy, v1_labels

STORES, SUPPORTS = "tidemark,prometheus", (Tidemark, Prometheus)
INTERVAL_S, BUCKETS, FIRST_BUCKET, SERVICES, REQUEST_SERIES = 15, 40, -45, 100, 1000
# Series repeat so many histories. They are too far apart for a store to find the repetitions.
HISTORIES = 251
QUERIES = {
    "p99 by service": "histogram_quantile(0.99, sum by (service) (rate(latency_seconds[5m])))",
    "requests by service": "sum by (service) (histogram_count(rate(latency_seconds[5m])))",
    "fast share of an hour": "histogram_fraction(0, 0.2, sum(increase(latency_seconds[1h])))",
    "median of one service": 'histogram_quantile(0.5, sum(rate(latency_seconds{service="s7"}[5m])))',
}


def history(seed, times_s):
    """Yields the encoded samples of a series: log-normal latencies of 1 to 100 requests between scrapes."""
    rng, counts, total = random.Random(seed), [1] * BUCKETS, 0.0
    requests = (1, 5, 20, 100)[seed % 4]
    for at_s in times_s:
        for _ in range(rng.randint(0, 2 * requests)):
            position = min(BUCKETS - 1, max(0, rng.gauss(20, 6)))
            counts[int(position)] += 1
            total += 2 ** ((position + FIRST_BUCKET) / 8)
        yield field_bytes(4, histogram(at_s * 1000, sum(counts), total, 3, positive=[(FIRST_BUCKET, counts)]))


def bodies(series, times_s):
    labels = [
        v1_labels([("__name__", "latency_seconds"), ("instance", f"p{n:06}"), ("service", f"s{n % SERVICES}")])
        for n in range(series)
    ]
    for scrape in zip(*(history(seed, times_s) for seed in range(min(series, HISTORIES)))):
        records = [field_bytes(1, each + scrape[n % HISTORIES]) for n, each in enumerate(labels)]
        for first in range(0, series, REQUEST_SERIES):
            yield snappy(b"".join(records[first : first + REQUEST_SERIES]))


def draw(bench, stores, place, end_s, repeats):
    for name, text in QUERIES.items():
        for store, timing in bench.query(stores, graph(name, text, end_s - 1800, end_s, 30), repeats).items():
            bench.record(store, f"{name}, {place}, CPU ms", statistics.median(timing.cpu_ms))


def run(bench, series=Size(5000, 10), scrapes=Size(400, 10), repeats=Size(3, 1)):
    end_s = int(time.time()) - 60
    requests = list(bodies(series, range(end_s - scrapes * INTERVAL_S, end_s, INTERVAL_S)))
    with bench.together(settings=NO_SELF_SCRAPE) as stores:
        for store in stores:
            empty_bytes = store.probe.anonymous_bytes()
            with store.probe.measure() as cost:
                store.writer.write(requests)
                bench.settle(store)
            bench.record(store, "writes, CPU s per M samples", cost.cpu_s * 1e6 / series / scrapes)
            bench.record(store, "heap bytes per series", (store.probe.anonymous_bytes() - empty_bytes) / series)
        draw(bench, stores, "head", end_s, repeats)
        for store in stores:
            with store.probe.measure() as cost:
                store.compact()
            bench.record(store, "writing blocks, CPU s per M samples", cost.cpu_s * 1e6 / series / scrapes)
            bench.record(store, "disk bytes per sample", store.stored_bytes() / series / scrapes)
        draw(bench, stores, "blocks", end_s, repeats)  # Prometheus still reads its head, which has the same chunks.
