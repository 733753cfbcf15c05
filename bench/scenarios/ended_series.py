"""The memory that series still take an hour and a half after their last sample.

The clocks of the process are moved, so this takes a minute. It needs `scripts/build.sh passed_time`."""
import contextlib
import time

from clocks import PASSED_TIME, Clock
from harness import ROOT
from harness.bench import Size
from harness.stores import NO_SELF_SCRAPE, Tidemark
from tidemark import snappy, v1_series

STORES, SUPPORTS = "tidemark", Tidemark
ALLOCATED = 'tide_allocator_bytes{state="allocated"}'
# The process that receives writes looks for series that have ended this often.
FORGET_S = 30 * 60
PER_REQUEST = 5000


def measure(bench, store, series, clock):
    before = store.metrics()[ALLOCATED]
    now_s = int(time.time())
    encoded = [v1_series({"__name__": "gone", "pod": str(n)}, [(now_s * 1000, 1.0)]) for n in range(series)]
    store.writer.write(snappy(b"".join(encoded[at : at + PER_REQUEST])) for at in range(0, series, PER_REQUEST))
    store.compact()
    bench.record(store, "after the flush, MB", (store.metrics()[ALLOCATED] - before) / 1e6)
    for passed in range(1, 4):
        clock.move(passed * (FORGET_S + 60))
        bench.settle(store)
    bench.record(store, "later, MB", (store.metrics()[ALLOCATED] - before) / 1e6)
    store.reader.close()  # For the store, this connection has timed out.
    bench.expect(store, "stored series", store.reader.number("count(gone)", now_s), series)


def run(bench, series=Size(500_000, 500)):
    for spec in bench.specs:
        with contextlib.closing(Clock(ROOT / PASSED_TIME)) as clock:
            with bench.open(spec, env=clock.env, settings=NO_SELF_SCRAPE) as store:
                measure(bench, store, series, clock)
