"""The disk space of all copies of all blocks: at rest, and at most during an import and during compaction.

First --days are written and merged at once. Then a block range of 14 days is written and merged day by day."""
import time

from harness import DAY_S
from harness.bench import Size
from harness.loads import SUMS, Fleet
from harness.probe import sampled
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark,cluster:shards=16", Tidemark
RANGE_S = 14 * DAY_S
SINGLE_DAYS = Size(14, 2)
SCRAPES_PER_DAY = 1440


def measure(bench, store, fleet, phases):
    before = 0
    for phase, pieces in phases.items():
        with sampled(store.block_disk_bytes) as sizes:
            for days in pieces:
                fleet.write(store, before=before, scrapes=days * SCRAPES_PER_DAY)
                store.compact()
                before += days * SCRAPES_PER_DAY
        bench.record(store, f"at most while {phase}, MB", max(*sizes, store.block_disk_bytes()) / 1e6)
        store.remove_replaced_blocks()
    bench.record(store, "at rest, MB", store.block_disk_bytes() / 1e6)
    fleet.verify(bench, store)


def run(bench, series=Size(200, 10), days=Size(364, 2)):
    single, end_s = SINGLE_DAYS.times(bench.scale), int(time.time()) // RANGE_S * RANGE_S
    fleet = Fleet.of_days(series, days + single, end_s, metrics=SUMS, at_once=60, per_request=6000)
    bench.each(measure, fleet, {"importing": [days], "compacting": [1] * single}, settings=NO_SELF_SCRAPE)
