"""The longest write while a shard with a year of blocks is split, and the CPU time and peak memory of an ingester."""
import itertools
import time
from concurrent.futures import ThreadPoolExecutor

from harness import MIB
from harness.bench import Size
from harness.loads import Fleet
from harness.probe import Probe
from harness.stores import TidemarkCluster
from steps import Load
from tidemark import v1_series
from waiting import wait_until

STORES, SUPPORTS = "cluster", TidemarkCluster


def write(store, name, times_ms):
    """Writes 100 series, which reach both halves."""
    body = b"".join(v1_series({"__name__": name, "n": str(n)}, [(ms, n / ms) for ms in times_ms]) for n in range(100))
    wait_until(lambda: store.cluster.distributors[0].write(body).status == 204)


def split_pause(store, fleet):
    """Splits the shard. Returns the duration of the longest write, and the CPU time of all ingesters within it."""
    probe, longest = Probe(store.cluster.ingesters), (0, 0)
    with ThreadPoolExecutor() as pool:
        split = pool.submit(store.cluster.cli, "split", "0", "--wait")
        for ms in itertools.count(fleet.end_s * 1000 + 1):
            began, cpu_s = time.monotonic(), probe.cpu_s()
            write(store, "probe", [ms])
            longest = max(longest, (time.monotonic() - began, probe.cpu_s() - cpu_s))
            if split.done():
                split.result()
                return longest
            time.sleep(0.02)


def measure(bench, store, fleet, days):
    cluster = store.cluster

    def peak_mib():
        return max(Probe([node]).peak_rss_bytes() for node in cluster.ingesters) / MIB

    # A split reads no block, so only their number matters.
    for day in range(days + 14, 14, -14):
        write(store, "history", [(fleet.start_s - day * 86400 + hour * 3600) * 1000 for hour in range(0, 14 * 24, 2)])
    store.compact()
    bench.record(store, "blocks", cluster.queriers[0].block_stats()["blocks"])
    fleet.write(store)
    shards = len(cluster.wait_settled()["shards"])
    bench.record(store, "peak RSS before, MiB", peak_mib())
    with Load(cluster, writers=1, series=100, samples_per_second=2000) as writes:
        writes.wait_for_progress()
        with Probe(cluster.ingesters).measure() as cost:
            pause_s, pause_cpu_s = split_pause(store, fleet)
        writes.wait_for_progress()
    bench.record(store, "peak RSS during, MiB", peak_mib())
    bench.record(store, "CPU s of an ingester", cost.cpu_s / len(cluster.ingesters))
    bench.record(store, "longest write, s", max(pause_s, writes.longest_wait()))
    bench.record(store, "CPU s of an ingester in the pause", pause_cpu_s / len(cluster.ingesters))
    bench.record(store, "refused writes", sum(writes.writers[0].refused.values()))
    bench.expect(store, "shards", len(cluster.wait_settled()["shards"]), shards + 1)
    writes.check(*cluster.queriers)
    fleet.verify(bench, store)


def run(bench, series=Size(500_000, 500), scrapes=15, days=Size(365, 14)):
    bench.each(measure, Fleet(series, scrapes), days, settings={"cluster.split_series": 0})
