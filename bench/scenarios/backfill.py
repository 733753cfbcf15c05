"""The cost of old samples in several orders of arrival, compared with new ones.

Each store gets the same load with the timestamps of today, and with those of 100 days ago. The CPU time is read 15 s
after the load, and again when all samples are in merged blocks. "labels per series" is 1 if no series left memory
while its samples still arrived. Single rounds differ much, so use --rounds."""
import time

from harness import DAY_S, MIB
from harness.bench import Size
from harness.loads import Fleet
from harness.stores import Tidemark, VictoriaMetrics

STORES, SUPPORTS = "tidemark", (Tidemark, VictoriaMetrics)
AGE_S = 100 * DAY_S
# The parts of the time range as they are sent. Part 0 is the oldest.
ORDERS = {"oldest-first": (0,), "newest-first": (4, 3, 2, 1, 0), "by-series": (0,), "mixed": (2, 0, 4, 1, 3)}


def measure(bench, store, order, series, scrapes, interval_s, at_once):
    """Returns the CPU seconds for a million samples, by the state that they have reached."""
    parts = ORDERS.get(order, (0,))
    each, end_s = scrapes // len(parts), int(time.time()) - (AGE_S if order in ORDERS else 0)
    fleet = Fleet(series, each * len(parts), interval_s, end_s, at_once=each if order == "by-series" else at_once)
    before = store.probe.cpu_s()
    for part in parts:
        fleet.write(store, scrapes=each, before=part * each)
    bench.settle(store)
    costs = {"written": store.probe.cpu_s() - before}
    store.compact()
    costs["merged"] = store.probe.cpu_s() - before
    bench.record(store, order + ": peak RSS, MiB", store.probe.peak_rss_bytes() / MIB)
    if labels := store.metrics()["tide_ingester_series_with_labels_total"]:
        bench.record(store, order + ": labels per series", labels / series)
    fleet.verify(bench, store)
    return {state: cpu_s / fleet.samples * 1e6 for state, cpu_s in costs.items()}


def run(bench, series=Size(1_000_000, 500), scrapes=15, interval_s=15, at_once=1, orders=tuple(ORDERS)):
    for spec in bench.specs:
        costs = {}
        for order in ("new", *orders):
            with bench.open(spec) as store:
                costs[order] = measure(bench, store, order, series, scrapes, interval_s, at_once)
            for state, cost in costs[order].items():
                bench.record(store, f"{order}: {state}, CPU s per M samples", cost)
                bench.record(store, f"{order}: {state}, times that of new samples", cost / costs["new"][state])
