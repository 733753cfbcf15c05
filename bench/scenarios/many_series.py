"""The costs of very many active series in one process, beside those of a two-hundredth of them.

Each series gets three samples, as fast as the store takes them. The first creates it, and the last is the measure of a
sample. The default size needs a machine of 24 GiB."""

import statistics
import time
from typing import cast

from harness.bench import Bench, Size
from harness.loads import REQUESTS, Fleet
from harness.queries import instant
from harness.stores import Store, Tidemark

STORES, SUPPORTS = "tidemark", (Tidemark,)
# The runner replaces each size by a number.
SERIES = cast(int, Size(72_000_000, 2000))
SMALL_PART, SERVICE_SERIES = 200, 50_000
SCRAPES = "a new series", "a second sample", "a sample"


def measure(bench: Bench, store: Store, series: int) -> None:
    fleet = Fleet(series, len(SCRAPES), services=max(series // SERVICE_SERIES, 1))
    column, longest_ms = f"{store}, {series:,} series", 0.0
    for before, name in enumerate(SCRAPES):
        cpu_s = store.probe.cpu_s()
        report = fleet.write(store, scrapes=1, before=before)
        bench.record(column, name + ", CPU µs", (store.probe.cpu_s() - cpu_s) / series * 1e6)
        longest_ms = max(longest_ms, report["latency_max_ms"])
    bench.record(column, "longest write, ms", longest_ms)
    bench.record(column, "peak RSS bytes per series", store.probe.peak_rss_bytes() / series)

    service = store.reader.data("/api/v1/label/service/values", limit=1)[0]
    query = instant("a service", f'sum by (code) (rate({REQUESTS}{{service="{service}"}}[5m]))', fleet.end_s)
    bench.record(column, "a service's rates, ms", statistics.fmean(bench.query([store], query, 5)[store].ms))

    store.kill()
    begun = time.monotonic()
    store.start()
    bench.record(column, "s from kill -9 to ready", time.monotonic() - begun)
    stats = store.reader.data("/api/v1/status/tsdb", limit=1)
    bench.expect(store, "series after kill -9", stats["headStats"]["numSeries"], series)


def run(bench: Bench, series: int = SERIES) -> None:
    for size in max(series // SMALL_PART, 1000), series:
        bench.each(measure, size)
