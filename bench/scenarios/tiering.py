"""What tiered storage saves on the disks, and what it costs in requests and in the time of a query.

It loads --days of samples, one each --interval-s, and then turns tiering on with its default of 30 days. The bucket
responds after --latency-ms. The query is a graph of one service over the whole history. It runs after a restart: from
the disks, from the bucket, and from the disk cache.

"requests a day" has those of the moves, divided by the days that were moved, and 144 times those of a sweep."""
import contextlib
import json
import pathlib

import years
from harness import DAY_S
from harness.bench import Size
from harness.stores import NO_SELF_SCRAPE, Tidemark, TidemarkCluster, s3_bucket
from waiting import wait_until

STORES, SUPPORTS = "tidemark", (Tidemark,)
HOT_DAYS, SWEEPS_A_DAY = 30, 144


def requests(store):
    return sum(count for name, count in store.metrics().items() if name.startswith("tide_object_s3_requests_total"))


def restart(store):
    store.stop()
    store.start()


def turn_on(store, section):
    for node in store.nodes:
        with open(node.config_path or store.folder / "tiering.yml", "a") as file:
            file.write("\ntiering: %s\n" % json.dumps({**section, "interval": "100ms"}))
        node.config_path = str(file.name)
    restart(store)
    if isinstance(store, TidemarkCluster):
        store.cluster.cli(
            "set",
            "tiering.store=" + section["store"],
            "tiering.s3.endpoint=" + section["s3"]["endpoint"],
            "tiering.interval=100ms",
        )


def await_moved(store):
    """Waits until no block is due, and the disks have only the hot ones. Returns the requests of the moves."""

    def moved():
        metrics = [node.metrics() for node in store.nodes]
        return "coldBlocks" in blocks() and not any(each.get("tide_ingester_tiering_pending_bytes") for each in metrics)

    def blocks():
        return store.reader.data("/api/v1/admin/blocks")

    def removed():
        folders = [node.data_dir + "/blocks" for node in store.nodes]
        store.reader.post("/api/v1/admin/blocks/purge")
        names = {path.name for folder in folders for path in pathlib.Path(folder).glob("*/*/*.block")}
        return len(names) <= blocks()["blocks"] - blocks()["coldBlocks"]

    wait_until(moved, "blocks do not move")
    count = requests(store)
    wait_until(removed, "moved blocks stay on the disks")
    return count


def measure_query(bench, store, query, name, sweeps=True):
    """Returns the requests of the sweep that follows a start. They do not count for the query."""
    restart(store)
    for node in store.nodes:
        if sweeps and "tide_ingester_tiering_pending_bytes" in node.metrics():
            wait_until(lambda: node.metrics().get('tide_object_s3_requests_total{outcome="ok"}', 0) >= 2)
    bench.settle(store, 3)
    before = requests(store)
    timing = bench.query([store], query, 1, warmup=0)[store]
    bench.record(store, name + ", ms", timing.ms[0])
    bench.record(store, name + ", CPU ms", timing.cpu_ms[0])
    bench.record(store, name + ", requests", requests(store) - before)
    return before


def measure(bench, store, fleet, days, latency_ms):
    (query,) = [query for query in fleet.queries() if query.name == "one service"]
    store.writer.write(fleet.requests())
    store.remove_replaced_blocks()
    measure_query(bench, store, query, "query from the disks", sweeps=False)
    blocks_bytes, all_bytes = store.block_disk_bytes(), store.disk_bytes()
    bucket, section = s3_bucket(store.folder, latency_ms)
    with contextlib.closing(bucket):
        bucket.launch().wait_for("/blocks?list-type=2")
        turn_on(store, section)
        moves = await_moved(store)
        bench.record(store, "CPU s to move", store.probe.cpu_s())
        bench.record(store, "blocks on the disks without tiering, MB", blocks_bytes / 1e6)
        bench.record(store, "blocks on the disks with tiering, %", 100 * store.block_disk_bytes() / blocks_bytes)
        bench.record(store, "data directories with tiering, %", 100 * store.disk_bytes() / all_bytes)
        sweep = measure_query(bench, store, query, "query from the bucket")
        measure_query(bench, store, query, "query from the disk cache")
        bench.record(store, "disk cache, MB", store.metrics()["tide_object_cache_bytes"] / 1e6)
        bench.record(store, "requests a day, without queries", moves / (days - HOT_DAYS) + SWEEPS_A_DAY * sweep)


def run(bench, series=Size(2000, 100), days=Size(396, 75), interval_s=900, latency_ms=20):
    step_ms = DAY_S * 1000 // 2
    fleet = years.Fleet(series // years.SERIES_PER_POD, 1, interval_s * 1000, days * DAY_S * 1000, step_ms, step_ms)
    bench.each(measure, fleet, days, latency_ms, settings=NO_SELF_SCRAPE)
