"""The cost of many tenants with 50 series each, compared with one tenant that gets the same requests.

"CPU s" includes the creation of the series, and 15 s after the load. "known series" is the scrapes after the first,
when a cluster has split its shards."""
import time

from harness import MIB
from harness.bench import SETTLE_S, Size
from harness.loads import Targets
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
IDLE_S = 60


def measure(bench, store, targets, scrapes, connections):
    cpu_s, rss = store.probe.cpu_s(), store.probe.rss_bytes()
    targets.write(store, [0], connections)
    store.wait_steady(bench.duration(SETTLE_S))
    before = store.probe.cpu_s()
    targets.write(store, range(1, scrapes), connections)
    known = (store.probe.cpu_s() - before) / (len(targets.bodies) * targets.series * (scrapes - 1)) * 1e6
    bench.settle(store)
    figures = {
        "CPU s": store.probe.cpu_s() - cpu_s,
        "known series, CPU s per M samples": known,
        "more RSS, MiB": (store.probe.rss_bytes() - rss) / MIB,
        "peak RSS, MiB": store.probe.peak_rss_bytes() / MIB,
        "idle, % of a core": store.probe.cores(bench.duration(IDLE_S)) * 100,
    }
    targets.verify(bench, store, scrapes)
    return figures


def run(bench, tenants=Size(2000, 5), scrapes=Size(20, 3), connections=2):
    figures = []
    for own_tenants in (False, True):
        targets = Targets(tenants, int(time.time()) - scrapes * 15, own_tenants=own_tenants)
        figures.append(bench.each(measure, targets, scrapes, connections, settings=NO_SELF_SCRAPE))
    for spec, one, many in zip(bench.specs, *figures):
        for name in one:
            bench.record(spec.name, "one tenant: " + name, one[name])
            bench.record(spec.name, "many tenants: " + name, many[name])
            if one[name] > 0:
                bench.record(spec.name, "many / one: " + name, many[name] / one[name])
