"""The time of a start with many blocks, and of the first query, which reads one tenant."""
import time

from harness import DAY_S
from harness.bench import Size
from harness.loads import Targets
from harness.stores import Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
# Each tenant has a block in each shard.
SHARDS = 4
SCRAPES = 20


def measure(bench, store, blocks):
    targets = Targets(blocks // SHARDS, int(time.time()) - DAY_S, interval_s=60, series=20)
    targets.write(store, range(SCRAPES), connections=16)
    store.compact()
    store.stop()
    begun = time.monotonic()
    store.start()
    ready = time.monotonic()
    targets.verify(bench, store, SCRAPES)
    bench.record(store, "first query, s", time.monotonic() - ready)
    bench.record(store, "start, s", ready - begun)
    bench.record(store, "blocks", store.reader.data("/api/v1/admin/blocks")["blocks"])


def run(bench, blocks=Size(10_000, 20)):
    bench.each(measure, blocks)
