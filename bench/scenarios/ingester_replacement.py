"""The time to replace an ingester with --mb of blocks, and the effect on writes and queries.

Meanwhile --rate samples a second are written, in pieces of ten seconds that each have a p99 latency, and a query
counts the samples of all days. storage.repair_rate_limit limits the speed. A run takes half an hour and 50 GB."""
import statistics
import time

from harness import HOUR_S, MIB, Failed
from harness.bench import Size
from harness.loads import SUMS, Fleet
from harness.probe import sampled
from harness.stores import TidemarkCluster

STORES, SUPPORTS = "cluster:shards=16", TidemarkCluster
SERIES_BYTES_PER_DAY = 6.6 * 1440
PIECE_S, BEFORE_S = 10, 30


def measure(bench, store, mb, days, rate):
    series = max(1, int(mb * 1e6 / SERIES_BYTES_PER_DAY / days))
    old = Fleet.of_days(series, days, int(time.time()) - HOUR_S, metrics=SUMS, at_once=60, per_request=6000)
    old.write(store)
    store.remove_replaced_blocks()
    leaving = store.cluster.ingesters[0]
    copied, piece_s, end_s = store.block_disk_bytes([leaving]), bench.duration(PIECE_S), 0

    def write():
        nonlocal end_s
        end_s = max(end_s, time.time()) + piece_s
        return Fleet(rate // 10, int(piece_s * 10), 0.1, end_s, rate=rate).write(store)["latency_p99_ms"]

    def count():
        try:
            return old.stored(store)
        except Failed:
            return None

    write()  # Its series are new.
    with sampled(count, 0.2) as counts:
        with sampled(write, 0) as before:
            time.sleep(bench.duration(BEFORE_S))
        with sampled(write, 0) as during:
            begun = time.monotonic()
            store.add_ingester()
            for step in ("drain", "decommission"):
                store.cluster.cli(step, leaving.rpc, "--wait", "--timeout", "2h", timeout=None)
            seconds = time.monotonic() - begun
    leaving.stop()
    bench.record(store, "blocks, MB", copied / 1e6)
    bench.record(store, "s until it can be switched off", seconds)
    bench.record(store, "MiB/s", copied / seconds / MIB)
    bench.record(store, "write p99 ms, median before", statistics.median(before))
    bench.record(store, "write p99 ms, median during", statistics.median(during))
    bench.record(store, "write p99 ms, worst", max(during))
    bench.record(store, "queries", len(counts))
    bench.record(store, "failed queries", counts.count(None))
    bench.expect(store, "counts of samples", set(counts) - {None}, {old.samples})
    old.verify(bench, store)


def run(bench, mb=Size(5000, 1), days=Size(30, 2), rate=Size(50_000, 1000)):
    bench.each(measure, mb, days, rate)
