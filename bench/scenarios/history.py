"""The cost of a long history: loading it, its size, and cold and warm queries over all of it.

  --load      --series                           --length
  wide        1 M: 100 services with 100 pods    56 weeks, a sample a week
  churn       10,000, replaced every 2 hours     30 days, a sample every 5 minutes
  dense       2,000                              30 days, a sample a minute
  buckets     2,000 buckets of histograms        the same
  gauges      2,000 gauges with two decimals     the same
  few-gauges  20 of them                         the same

The first three have nine queries, whose answers tests/support/years.py calculates. The others are written in time
order, so Prometheus accepts them, too, and each of their queries reads all samples. --queries selects by parts of
names. With --data, later runs use the loaded data again.

A cold query is the first after a restart, with the background work that follows a start. The operating system's
cache is not emptied. A warm query is the fastest repetition. "MB read" counts read() calls, or what the bucket sends.
VictoriaMetrics maps its files, so most of its reads are not counted, and "MiB", the growth of the resident size,
includes them. "read / needed" divides the bytes read from blocks by those of the chunks that the query used."""
import collections
import json
import pathlib
import shutil
import statistics
import time

import years
from harness import DAY_S, HOUR_S, MIB, Failed
from harness.bench import Choice, Size
from harness.loads import BUCKETS, GAUGE, Fleet
from harness.queries import graph, instant, repeat
from harness.stores import METRICS_STORES

STORES, SUPPORTS = "tidemark,victoriametrics", METRICS_STORES
PLOT = "stored series", [
    f"one service, {name}" for name in ("cold, CPU ms", "cold, MB read", "cold, MiB", "warm, CPU ms")
]
# A warm query is repeated for so long in each store, but at most so often.
WARM_S, WARM_ROUNDS = 0.5, Size(2000, 3)
# Prometheus rejects samples that are more than an hour older than its newest one.
MINUTES_PER_REQUEST = 30

# The name, query and step in seconds. None means an instant query at the end.
BUCKET_QUERIES = [
    ("rate by service, 5m", f"sum by (service) (rate({BUCKETS}[5m]))", 300),
    ("rate by service, 1h", f"sum by (service) (rate({BUCKETS}[1h]))", HOUR_S),
    ("rate of 5m each hour", f"sum by (service) (rate({BUCKETS}[5m]))", HOUR_S),
    ("p99 by service", f"histogram_quantile(0.99, sum by (service, le) (rate({BUCKETS}[1h])))", HOUR_S),
    ("top 5 instances", f"topk(5, sum by (instance) (rate({BUCKETS}[1h])))", HOUR_S),
    ("busiest 5m of each day", f"max_over_time(sum(rate({BUCKETS}[5m]))[1d:5m])", DAY_S),
    ("increase over all", f"sum by (service) (increase({BUCKETS}[30d]))", None),
]
GAUGE_QUERIES = [
    ("average, 1h", f"avg by (service) (avg_over_time({GAUGE}[1h]))", HOUR_S),
    ("maximum, 1h", f"max by (service) (max_over_time({GAUGE}[1h]))", HOUR_S),
    ("quantile, 1h", f"max by (service) (quantile_over_time(0.95, {GAUGE}[1h]))", HOUR_S),
    ("deviation, 1h", f"avg by (service) (stddev_over_time({GAUGE}[1h]))", HOUR_S),
    ("sum each 10m", f"sum by (service) ({GAUGE})", 600),
    ("sum each hour", f"sum by (service) ({GAUGE})", HOUR_S),
    ("each series, 6h", GAUGE, 6 * HOUR_S),
]
FUNCTION_QUERIES = [
    *((f"{f}_over_time, 30 days", f"{f}_over_time({GAUGE}[30d])", None) for f in ("max", "min", "avg", "sum", "count")),
    *((f"{f}_over_time, each hour", f"{f}_over_time({GAUGE}[1h])", HOUR_S) for f in ("max", "avg")),
]
CALCULATED = {"wide": years.wide, "churn": years.churn, "dense": years.dense}
ONE_METRIC = {
    "buckets": (BUCKETS, BUCKET_QUERIES),
    "gauges": (GAUGE, GAUGE_QUERIES),
    "few-gauges": (GAUGE, FUNCTION_QUERIES),
}
# The series and the length.
SIZES = {
    "wide": (Size(1_000_000, 10_000), Size(56, 5)),
    "churn": (Size(10_000, 200), Size(30, 1)),
    "dense": (Size(2000, 100), Size(30, 1)),
    "buckets": (Size(2000, 48), Size(30, 2)),
    "gauges": (Size(2000, 20), Size(30, 2)),
    "few-gauges": (Size(20, 2), Size(30, 2)),
}


def size_of(load, scale, *given):
    """Returns the series and the length. Those of the load stand for a given 0."""
    return [Size(value or size.full, size.least).times(scale) for value, size in zip(given, SIZES[load])]


def history_of(load, series, length, now_s):
    """Returns the fleet, a function that writes it to a store, and its queries."""
    if load in CALCULATED:
        step_s = 7 * DAY_S if load == "wide" else HOUR_S  # VictoriaMetrics aligns the steps of graphs.
        fleet = CALCULATED[load](series, length, end_ms=(now_s - 4 * HOUR_S) // step_s * step_s * 1000)
        return fleet, lambda store: store.writer.write(fleet.requests()), fleet.queries()
    metric, rows = ONE_METRIC[load]
    order = {"connections": 1, "at_once": MINUTES_PER_REQUEST, "per_request": series * MINUTES_PER_REQUEST}
    fleet = Fleet.of_days(series, length, now_s - 120, metrics=metric, services=20, **order)
    queries = [
        graph(name, text, fleet.start_s, fleet.end_s, step_s) if step_s else instant(name, text, fleet.end_s)
        for name, text, step_s in rows
    ]
    return fleet, fleet.write, queries


def remembered(path, calculate):
    """Returns what an earlier run has calculated for this file, or else calculate()."""
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(calculate()))
    return json.loads(path.read_text())


def fill(bench, store, fleet, write):
    """Returns the figures of loading."""
    if bench.data and store.keeps_data:  # An interrupted run may have left a part of the samples.
        store.kill()
        shutil.rmtree(store.data_dir)
        for path in store.folder.glob("bucket/*"):
            path.unlink()
        store.start()
    figures, before = {"stored series": fleet.series}, store.probe.cpu_s()
    for name, work in (("write", lambda: write(store)), ("compact", store.compact)):
        with store.probe.measure() as cost:
            work()
        figures["CPU s to " + name] = cost.cpu_s
        figures["s to " + name] = cost.wall_s
        figures["MiB to " + name] = cost.memory_bytes / MIB
    size = store.stored_bytes()
    store.probe.wait_until_quiet(bench.duration(3))
    figures["loading until quiet, CPU s per M samples"] = (store.probe.cpu_s() - before) / fleet.samples * 1e6
    return {"disk, MB": size / 1e6, "bytes a sample": size / fleet.samples, **figures}


def measure_cold(bench, store, query):
    """Returns the Timing, and records the other figures."""
    store.stop()
    store.start()
    store.reader.number("vector(1)", 1)  # Opens the connection.
    with store.storage_probe.measure() as storage, store.probe.measure() as cost:
        timing = repeat([store], query, 1, warmup=0)[store]
    metrics, name = store.metrics(), query.name + ", cold, "
    bench.record(store, name + "MB read", storage.read_bytes / 1e6)
    bench.record(store, name + "reads", storage.reads)
    bench.record(store, name + "MiB", cost.memory_bytes / MIB)
    if needed := metrics["tide_block_needed_bytes_total"]:
        bench.record(store, name + "read / needed", metrics["tide_block_read_bytes_total"] / needed)
    if cached := metrics["tide_block_cache_bytes"]:
        bench.record(store, name + "block cache MB", cached / 1e6)
    return timing


def measure_queries(bench, stores, queries):
    times, rounds = collections.defaultdict(list), WARM_ROUNDS.times(bench.scale)
    for query in queries:
        cold = {store: measure_cold(bench, store, query) for store in stores}
        warm = repeat(stores, query, rounds, WARM_S * len(stores), warmup=0)
        bench.check(query, {store: timing.body for store, timing in cold.items()})
        for state, timings in (("cold", cold), ("warm", warm)):
            for store, timing in timings.items():
                for unit, value in zip(("ms", "CPU ms"), min(zip(timing.ms, timing.cpu_ms))):
                    bench.record(store, f"{query.name}, {state}, {unit}", value)
                    # The kernel may not yet have counted the CPU time of a thread that still runs.
                    times[store, f"{state}, {unit}"].append(max(value, 0.01))
    for (store, name), values in times.items():
        bench.record(store, "geometric mean of the queries, " + name, statistics.geometric_mean(values))


def run(bench, load=Choice(SIZES), series=0, length=0, queries=()):
    series, length = size_of(load, bench.scale, series, length)
    name = f"{load}-{series}-{length}"
    now_s = remembered(pathlib.Path(bench.data, name, "time.json"), time.time) if bench.data else time.time()
    fleet, write, known = history_of(load, series, length, int(now_s))
    chosen = [query for query in known if not queries or any(part in query.name for part in queries)]
    if not chosen:
        raise Failed("the queries of this load are: " + "; ".join(query.name for query in known))
    with bench.together(reuse=name, sparse=load == "wide") as stores:
        for store in stores:
            figures = remembered(store.folder / "loaded.json", lambda: fill(bench, store, fleet, write))
            for figure, value in figures.items():
                bench.record(store, figure, value)
            if load in ONE_METRIC:
                fleet.verify(bench, store)
        measure_queries(bench, stores, chosen)
