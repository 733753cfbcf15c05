"""What a cluster costs beside one process, or beside another cluster, for the same samples and queries.

  recent        The writes and the dashboard of `ingest`, the network between the processes, queries over one service,
                the samples that queries read, and the latency of a steady stream of --rate samples a second.
  known-series  Writes of known series, in short turns, which show differences smaller than those between two runs.
  pushdown      Graphs of 60 steps over --pushdown-series in ten namespaces, whose parts the ingesters evaluate.

All stores must return the same bytes."""
import collections
import statistics

from harness.bench import Size
from harness.loads import BUCKETS, RATE_BY_SERVICE, REQUESTS, Fleet
from harness.queries import graph, instant
from harness.stores import NO_SELF_SCRAPE, Tidemark
from scenarios.ingest import measure_dashboard, measure_writes

STORES, SUPPORTS = "tidemark,cluster:shards=16", Tidemark
SENT, RECEIVED = "tide_rpc_sent_bytes_total", "tide_promql_pushdown_received_bytes_total"
SMALL_REPEATS, TURNS, TURN_SCRAPES = Size(500, 3), Size(24, 2), 15
PACED_S = 10
STEPS, WINDOW_SCRAPES, PUSHDOWN_REPEATS = 60, 20, 3
PUSHDOWN = {
    "sum": f"sum(rate({REQUESTS}[5m]))",
    "sum by namespace": f"sum by (namespace) (rate({REQUESTS}[5m]))",
    "topk": f"topk(5, rate({REQUESTS}[5m]))",
    "median": f"quantile by (namespace) (0.5, rate({REQUESTS}[5m]))",
    "p99": f"histogram_quantile(0.99, sum by (namespace, le) (rate({BUCKETS}[5m])))",
    "p99 of each instance": f"count(histogram_quantile(0.99, rate({BUCKETS}[5m])) > 0)",
}


def measure_small_queries(bench, stores, at_s):
    selector = '%s{service="%s"}' % (REQUESTS, stores[0].reader.data("/api/v1/label/service/values")[0])
    for query in (
        instant("rate of one service", f"sum(rate({selector}[5m]))", at_s),
        instant("series of one service", selector, at_s),
        instant("no series", REQUESTS + '{service="no such service"}', at_s, expected=dict),
    ):
        for store, timing in bench.query(stores, query, SMALL_REPEATS.times(bench.scale)).items():
            bench.record(store, query.name + ", ms", statistics.median(timing.ms))
            bench.record(store, query.name + ", CPU ms", timing.mean_cpu_ms)


def samples_read(store, fleet):
    total = 0
    for text in (RATE_BY_SERVICE, f"count(last_over_time({REQUESTS}[1h]))"):
        for query in (instant(text, text, fleet.end_s), graph(text, text, fleet.start_s, fleet.end_s, 60)):
            stats = store.reader.data(query.path, **query.parameters, stats="all")["stats"]
            total += stats["samples"]["totalQueryableSamples"]
    return total


def measure_recent(bench, stores, fleet, rate):
    for store in stores:
        sent = store.metrics()[SENT]
        measure_writes(bench, store, fleet)
        bench.record(store, "network bytes per sample", (store.metrics()[SENT] - sent) / fleet.samples)
    measure_dashboard(bench, stores, fleet, 5)
    measure_small_queries(bench, stores, fleet.end_s)
    for store in stores:
        bench.record(store, "samples read by four queries", samples_read(store, fleet))
        fleet.verify(bench, store)
        scrapes = max(1, int(rate * bench.duration(PACED_S) / fleet.series))
        report = fleet.write(store, before=fleet.scrapes, scrapes=scrapes, rate=rate)
        bench.record(store, "steady stream, request p50 ms", report["latency_p50_ms"])
        bench.record(store, "steady stream, request p99 ms", report["latency_p99_ms"])


def measure_known_series(bench, stores, series):
    fleet, cpu_s = Fleet(series, 1 + TURNS.times(bench.scale) * TURN_SCRAPES), collections.Counter()
    for store in stores:
        fleet.write(store, scrapes=1)
    for before in range(1, fleet.scrapes, TURN_SCRAPES):
        for store in stores:
            with store.probe.measure() as cost:
                fleet.write(store, before=before, scrapes=TURN_SCRAPES)
                bench.settle(store, 0.5)  # Followers apply the last entries.
            cpu_s[store] += cost.cpu_s
    for store in stores:
        bench.record(store, "known series, CPU s per M samples", cpu_s[store] / (fleet.samples - series) * 1e6)
        fleet.verify(bench, store)


def measure_pushdown(bench, stores, series):
    fleet = Fleet(series, STEPS + WINDOW_SCRAPES, at_once=20)
    for store in stores:
        fleet.write(store, metrics=REQUESTS)
        fleet.write(store, metrics=BUCKETS, series=series // 10)
        bench.settle(store, 5)
    idle_cores = {store: store.probe.cores(bench.duration(5)) for store in stores}
    for name, text in PUSHDOWN.items():
        query = graph(name, text, fleet.end_s - (STEPS - 1) * fleet.interval_s, fleet.end_s, fleet.interval_s)
        before = {store: store.metrics()[RECEIVED] for store in stores}
        for store, timing in bench.query(stores, query, PUSHDOWN_REPEATS, warmup=1).items():
            cpu_ms = statistics.fmean(timing.cpu_ms) - idle_cores[store] * statistics.fmean(timing.ms)
            bench.record(store, name + ", CPU ms", cpu_ms)
            if store.roles():
                received = (store.metrics()[RECEIVED] - before[store]) / (PUSHDOWN_REPEATS + 1)
                bench.record(store, name + ", bytes from each ingester", received / len(store.cluster.ingesters))


def run(
    bench,
    parts=("recent", "known-series", "pushdown"),
    series=Size(100_000, 500),
    scrapes=120,
    rate=Size(50_000, 2000),
    pushdown_series=Size(1_000_000, 480),
):
    for part in parts:
        with bench.together(settings=NO_SELF_SCRAPE) as stores:
            if part == "recent":
                measure_recent(bench, stores, Fleet(series, scrapes), rate)
            elif part == "known-series":
                measure_known_series(bench, stores, series)
            else:
                measure_pushdown(bench, stores, pushdown_series)
