"""Two hours of a cluster with all that keeps a history, then the loss of all disks and a recovery from the bucket.

Three nodes get the load of `soak`, with its churn, rules and counts, under a memory limit and with true clocks. Their
blocks are in a real S3 server, with tiering, and are backed up on a schedule. Shards are split during the
first third of the --periods, which is the warm-up. Nothing expires, and the only flushes are those of the program.

At the end the heads are flushed, all processes are killed, and their disks are removed. A new cluster attaches to the
bucket, and must have each sample, line and span of the whole run exactly once."""
import contextlib
import random
import statistics
import time

import object_store
from harness import HOUR_S, MIB, ROOT
from harness.bench import Size
from harness.stores import TidemarkCluster
from scenarios import soak
from waiting import wait_until

STORES, SUPPORTS = "cluster:nodes=3:shards=3", TidemarkCluster
PLOT = (
    "hours",
    ["heap, MiB", "heap without the heads, MiB", "resident memory, MiB", "file descriptors", "disk, MiB"],
    float,
)
BUCKET = {"tiering.store": "s3://bucket/history"}
# The caches are small, so that they fill during the warm-up.
SIZES = {key: value for key, value in soak.SETTINGS.items() if not key.endswith("retention")}
SIZES.update({"storage.memory_limit": "384MiB", "blocks.disk_cache_size": "16MiB"})
SPLITS = 3
# Samples stay in the heads for up to three hours, so these grow during most of a run.
HEADS = "tide_head_memory_bytes", "tide_logs_head_bytes", "tide_traces_head_bytes"


class Load:
    """Writes the rounds of `soak`, and knows how much each window of time must have."""

    def __init__(self, pods):
        self.pods, self.rng, self.times = pods, random.Random(1), []

    def write_round(self, store):
        # Data is at even seconds and windows end at odd ones, because the languages differ on their bounds.
        at_s = max([int(time.time()) // 2 * 2 - 10, *(last + 2 for last in self.times[-1:])])
        soak.write(store, range(len(self.times), len(self.times) + self.pods), at_s, self.rng)
        self.times.append(at_s)

    def check(self, bench, store, what, end_s):
        expected = sum(end_s - soak.WINDOW_S < at < end_s for at in self.times) * self.pods * soak.PER_POD
        bench.expect(store, what, soak.counts(store, end_s), [expected] * 3)


def schedule(bench):
    return {
        "tiering.after": f"{max(1, round(bench.duration(1200)))}s",
        "tiering.interval": f"{round(bench.duration(60) * 1000)}ms",
        "backup.store": "s3://bucket/backups",
        "backup.interval": f"{max(1, round(bench.duration(600)))}s",
        "backup.keep": 3,
    }


def read_resources(store):
    metrics = store.metrics()
    heap, resident = metrics['tide_allocator_bytes{state="allocated"}'], metrics["process_resident_memory_bytes"]
    heads = sum(value for name, value in metrics.items() if name.startswith(HEADS))
    return heap / MIB, (heap - heads) / MIB, resident / MIB, metrics["process_open_fds"], store.disk_bytes() / MIB


def split(store, shard):
    wait_until(lambda: store.cluster.cli("split", str(shard), "--wait", check=False)[0] == 0)


def serve(bench, store, load, periods, rounds):
    begun, warm_up = time.monotonic(), periods // 3
    shards_to_split = {warm_up * n // SPLITS: n for n in range(SPLITS)}
    for period in range(periods):
        readings = []
        for _ in range(rounds):
            load.write_round(store)
            load.check(bench, store, f"round {len(load.times)}", load.times[-1] + 1)
            readings.append(read_resources(store))
            time.sleep(max(0, begun + len(load.times) * bench.duration(soak.ROUND_S) - time.monotonic()))
        # Once in a period, a query also reads old blocks, which leave the cache later on.
        load.check(bench, store, f"the past in period {period + 1}", load.rng.choice(load.times) + 1)
        if period in shards_to_split:
            split(store, shards_to_split[period])
        figures = [(time.monotonic() - begun) / HOUR_S, *map(statistics.median, zip(*readings))]
        for name, value in zip([PLOT[0], *PLOT[1]], figures):
            bench.record(period + 1, name, value)


def record_totals(bench, store):
    """Makes sure that the backups and the moves did take place."""
    backups = 'tide_backup_scheduled_total{outcome="%s"}'
    wait_until(lambda: store.metrics()[backups % "ok"], "no backup")
    metrics = store.metrics()
    bench.record("in all", "shards", len(store.cluster.wait_settled()["shards"]))
    bench.record("in all", "backups", metrics[backups % "ok"])
    bench.record("in all", "failed backups", metrics[backups % "failed"])


def run(bench, pods=Size(300, 2), periods=Size(40, 3), rounds_per_period=Size(36, 1)):
    for spec in bench.specs:
        load = Load(pods)
        with contextlib.closing(object_store.Server("127.0.0.1", "bucket")) as server:
            env = dict(object_store.KEYS, AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.port}")
            rules = (str(ROOT / "docs/examples/alerts.yml"),)
            with bench.open(spec, settings={**BUCKET, **SIZES, **schedule(bench)}, rule_files=rules, env=env) as store:
                serve(bench, store, load, periods, rounds_per_period)
                record_totals(bench, store)
                store.flush()
                store.kill()
            with bench.open(spec, settings={**BUCKET, **SIZES, "blocks.take_over": "1"}, env=env) as store:
                for end_s in range(load.times[-1] + 1, load.times[0], -soak.WINDOW_S):
                    load.check(bench, store, f"after the recovery, until {end_s}", end_s)
        bench.record("in all", "samples, lines and spans, each", len(load.times) * pods * soak.PER_POD)
