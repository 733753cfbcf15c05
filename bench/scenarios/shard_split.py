"""The longest write while a shard is split, and the CPU time and peak memory of an ingester."""
from harness import MIB
from harness.bench import Size
from harness.loads import Fleet
from harness.probe import Probe
from harness.stores import TidemarkCluster
from steps import Load

STORES, SUPPORTS = "cluster", TidemarkCluster


def measure(bench, store, fleet):
    cluster = store.cluster

    def peak_mib():
        return max(Probe([node]).peak_rss_bytes() for node in cluster.ingesters) / MIB

    fleet.write(store)
    shards = len(cluster.wait_settled()["shards"])
    bench.record(store, "peak RSS before, MiB", peak_mib())
    with Load(cluster, writers=1, series=100, samples_per_second=2000) as writes:
        writes.wait_for_progress()
        with Probe(cluster.ingesters).measure() as cost:
            cluster.cli("split", "0", "--wait")
        writes.wait_for_progress()
    bench.record(store, "peak RSS during, MiB", peak_mib())
    bench.record(store, "CPU s of an ingester", cost.cpu_s / len(cluster.ingesters))
    bench.record(store, "longest write, s", writes.longest_wait())
    bench.record(store, "refused writes", sum(writes.writers[0].refused.values()))
    bench.expect(store, "shards", len(cluster.wait_settled()["shards"]), shards + 1)
    writes.check(*cluster.queriers)
    fleet.verify(bench, store)


def run(bench, series=Size(500_000, 500), scrapes=15):
    bench.each(measure, Fleet(series, scrapes), settings={"cluster.split_series": 0})
