"""The CPU time and network traffic of a cluster without writes. The processes do not store their own metrics."""
import time

from harness.bench import Size
from harness.loads import Fleet
from harness.probe import Probe
from harness.stores import NO_SELF_SCRAPE, TidemarkCluster

STORES, SUPPORTS = "cluster:shards=16,cluster:shards=1000", TidemarkCluster
SENT = "tide_rpc_sent_bytes_total"


def measure(bench, store, seconds):
    # Shards with samples log the time once a minute, and empty ones do not.
    fleet = Fleet(20 * len(store.cluster.leaders()), 1)
    fleet.write(store)
    fleet.verify(bench, store)
    bench.settle(store)
    sent = store.metrics()[SENT]
    probes = {"all processes": store.probe, **{f"{node.role} {node.name}": Probe([node]) for node in store.nodes}}
    before = {name: probe.cpu_s() for name, probe in probes.items()}
    time.sleep(seconds)
    for name, probe in probes.items():
        bench.record(store, name + ", % of a core", (probe.cpu_s() - before[name]) / seconds * 100)
    bench.record(store, "network, bytes a second", (store.metrics()[SENT] - sent) / seconds)


def run(bench, seconds=Size(60, 1)):
    bench.each(measure, seconds, settings=NO_SELF_SCRAPE)
