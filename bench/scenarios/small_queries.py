"""The time of requests that take milliseconds: lists of series and labels, and queries of 20 series.

The samples are recent ones. The stores take turns with each request, and the figures are medians."""
import statistics

from harness.bench import Size
from harness.loads import REQUESTS, Fleet
from harness.queries import Query, graph, instant
from harness.stores import METRICS_STORES

STORES, SUPPORTS = "tidemark,prometheus,victoriametrics", METRICS_STORES
# A request is repeated for at most so long.
REQUEST_S = 15


def queries_of(fleet, instance):
    # A part of the time whose samples are in memory, as the last hour usually is.
    start_s, end_s = (fleet.start_s + fleet.end_s) // 2, fleet.end_s
    few = f'{REQUESTS}{{instance="{instance}"}}'

    def listing(name, path, selector=None):
        match = {"match[]": selector} if selector else {}
        return Query(name, "/api/v1/" + path, {**match, "start": start_s, "end": end_s, "nocache": 1}, None)

    return [
        listing("series", "series", '{__name__!=""}'),
        listing("series of a metric", "series", REQUESTS),
        listing("all metric names", "label/__name__/values"),
        listing("instances of a metric", "label/instance/values", REQUESTS),
        listing("services of a metric", "label/service/values", REQUESTS),
        listing("label names of a metric", "labels", REQUESTS),
        instant("20 series", few, end_s),
        instant("rate of 20 series", f"sum by (code) (rate({few}[5m]))", end_s),
        graph("rate of 20 series, as graph", f"sum by (code) (rate({few}[5m]))", start_s, end_s, fleet.interval_s),
    ]


def run(bench, series=Size(100_000, 500), scrapes=20, repeats=Size(200, 3)):
    with bench.together() as stores:
        fleet = Fleet(series, scrapes)
        for store in stores:
            fleet.write(store)
            bench.settle(store, 0)
            store.probe.wait_until_quiet(bench.duration(3))
        for query in queries_of(fleet, stores[0].reader.data("/api/v1/label/instance/values")[0]):
            timings = bench.query(stores, query, repeats, seconds=REQUEST_S, warmup=max(2, repeats // 10))
            for store, timing in timings.items():
                bench.record(store, query.name + ", ms", statistics.median(timing.ms))
                bench.record(store, query.name + ", CPU ms", statistics.median(timing.cpu_ms))
        for store in stores:
            fleet.verify(bench, store)
