"""The memory that series still take six hours after their last sample.

The clocks of the process are moved, so this takes two minutes. It needs `scripts/build.sh passed_time`."""
import contextlib
import time

from clocks import PASSED_TIME, Clock
from harness import ROOT
from harness.bench import Size
from harness.stores import NO_SELF_SCRAPE, Tidemark
from tidemark import snappy, v1_series

STORES, SUPPORTS = "tidemark", Tidemark
ALLOCATED = 'tide_allocator_bytes{state="allocated"}'
# Idle series expire after up to four hours. Longer steps of the clock would count as a halt of the process.
STEP_S, STEPS = 15 * 60, Size(24, 2)
PER_REQUEST = 5000


def measure(bench, store, series, clock):
    before = store.metrics()[ALLOCATED]
    now_s = int(time.time())
    encoded = [v1_series({"__name__": "gone", "pod": str(n)}, [(now_s * 1000, 1.0)]) for n in range(series)]
    store.writer.write(snappy(b"".join(encoded[at : at + PER_REQUEST])) for at in range(0, series, PER_REQUEST))
    store.compact()
    bench.record(store, "after the flush, MB", (store.metrics()[ALLOCATED] - before) / 1e6)
    for passed in range(STEPS.times(bench.scale)):
        clock.move((passed + 1) * STEP_S)
        bench.settle(store, 5)
    bench.record(store, "later, MB", (store.metrics()[ALLOCATED] - before) / 1e6)
    store.reader.close()  # For the store, this connection has timed out.
    bench.expect(store, "stored series", store.reader.number("count(gone)", now_s), series)


def run(bench, series=Size(500_000, 500)):
    for spec in bench.specs:
        with contextlib.closing(Clock(ROOT / PASSED_TIME)) as clock:
            with bench.open(spec, env=clock.env, settings=NO_SELF_SCRAPE) as store:
                measure(bench, store, series, clock)
