"""The CPU time of a dashboard that is refreshed while samples arrive, with and without the results cache.

It has 20 panels over the last hour. Time is simulated: a refresh follows as soon as the samples of the next 15 s are
written. All responses to a panel must have the same bytes."""
import collections

from harness.bench import Size
from harness.loads import BUCKETS, REQUESTS, Fleet
from harness.queries import graph, repeat
from harness.stores import Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
STEPS = 240
HISTORY = STEPS + 60


def panels():
    for of in ('service=~".+"', 'service=~"[a-m].*"'):  # All, and half of them.
        yield f"sum by (service) (rate({REQUESTS}{{{of}}}[5m]))"
        yield f"sum by (code) (rate({REQUESTS}{{{of}}}[5m]))"
        yield f"sum(rate({REQUESTS}{{{of}}}[1m]))"
        yield f'sum(rate({REQUESTS}{{code=~"5..",{of}}}[5m])) / sum(rate({REQUESTS}{{{of}}}[5m]))'
        yield f"histogram_quantile(0.99, sum by (service, le) (rate({BUCKETS}{{{of}}}[5m])))"
        yield f"histogram_quantile(0.5, sum by (le) (rate({BUCKETS}{{{of}}}[5m])))"
        yield f"sum by (service) (process_resident_memory_bytes{{{of}}})"
        yield f"topk(5, rate(process_cpu_seconds_total{{{of}}}[5m]))"
        yield f"max by (service) (go_goroutines{{{of}}})"
        yield f"avg(rate(container_network_receive_bytes_total{{{of}}}[5m])) * 8"


def refresh(bench, stores, fleet, before, scrapes):
    """Writes some scrapes, and runs all panels up to them. Returns the CPU ms by store and case."""
    for store in stores:
        fleet.write(store, before=before, scrapes=scrapes)
    end_s, cpu_ms = fleet.start_s + (before + scrapes) * fleet.interval_s, collections.Counter()
    for text in panels():
        query = graph(text, text, end_s - (STEPS - 1) * fleet.interval_s, end_s, fleet.interval_s)
        parameters = {name: value for name, value in query.parameters.items() if name != "nocache"}
        cached = repeat(stores, query._replace(parameters=parameters), 1, warmup=0)
        for store, fresh in bench.query(stores, query, 1, warmup=0).items():
            bench.expect(store, "cached response to " + text, cached[store].body, fresh.body)
            cpu_ms.update({(store, "with"): cached[store].cpu_ms[0], (store, "without"): fresh.cpu_ms[0]})
    return cpu_ms


def run(bench, series=Size(20_000, 300), refreshes=Size(20, 2)):
    with bench.together() as stores:
        fleet, cpu_ms = Fleet(series, HISTORY + refreshes), collections.Counter()
        refresh(bench, stores, fleet, 0, HISTORY)
        for store in stores:
            store.wait_steady(0)
        before = {store: store.metrics() for store in stores}
        for n in range(refreshes):
            cpu_ms.update(refresh(bench, stores, fleet, HISTORY + n, 1))
        for (store, case), total in cpu_ms.items():
            bench.record(store, f"a refresh {case} the cache, CPU ms", total / refreshes)
        for store in stores:
            grown = store.metrics() - before[store]
            hits, misses = (grown[f"tide_promql_cache_{kind}_steps_total"] for kind in ("hit", "miss"))
            bench.record(store, "steps from the cache, %", 100 * hits / max(1, hits + misses))
