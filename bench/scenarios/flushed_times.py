"""The CPU time of an import into times that have blocks, with its flush, beside that of the first one.

The samples are those of six hours of yesterday. After the first import, the same is sent again, then samples of the
same series between the stored ones, and then those of other series. To compare with an earlier version:

  bench/run.py flushed_times --store tidemark:program=OLD/bin/tidemark,tidemark"""

import time
from typing import cast

from harness import DAY_S
from harness.bench import Bench, Size
from harness.loads import Fleet
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
# The runner replaces each size by a number.
SERIES, SCRAPES = cast(int, Size(20_000, 100)), cast(int, Size(720, 10))
INTERVAL_S = 30


def measure(bench: Bench, store: Tidemark, fleet: Fleet) -> None:
    imports = {
        "first import": {},
        "the same again": {},
        "between the stored samples": {"start_ms": fleet.start_s * 1000 - 500},
        "other series": {"replica": "other"},
    }
    for name, flags in imports.items():
        with store.probe.measure() as cost:
            fleet.write(store, **flags)
            store.compact()
        bench.record(store, f"{name}: CPU ns for a sample", cost.cpu_s * 1e9 / fleet.samples)
    bench.expect(store, "stored samples", fleet.stored(store), 3 * fleet.samples)


def run(bench: Bench, series: int = SERIES, scrapes: int = SCRAPES) -> None:
    end_s = int(time.time()) // DAY_S * DAY_S - DAY_S // 4
    fleet = Fleet(series, scrapes, INTERVAL_S, end_s, at_once=120)
    bench.each(measure, fleet, settings={"ha.replica_label": "", **NO_SELF_SCRAPE})
