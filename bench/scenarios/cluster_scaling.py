"""How costs grow with the number of ingesters.

The figures are sums of all processes, after the shards have split: for samples of known series from 50 and from 4
connections, for the series of one metric and instance, and for a tenant with 50 series. These loads are the same for all
clusters. The proportional load has a tenth of --series for each ingester, with a sample a second. Clusters of more than
24 ingesters are only measured while idle."""
import collections
import contextlib
import time

from harness.bench import Size
from harness.loads import REQUESTS, Fleet
from harness.probe import Probe
from harness.queries import instant
from harness.stores import NO_SELF_SCRAPE, TidemarkCluster

STORES, SUPPORTS = ",".join(f"cluster:ingesters={count}" for count in (3, 6, 12, 24, 48)), TidemarkCluster
PLOT = "ingesters", [
    "CPU s per M samples, 50 connections",
    "CPU s per M samples, 4 connections",
    "CPU s per M samples, proportional load",
    "idle ingester, CPU ms a second",
]
LOADED_INGESTERS_MAX = 24
# The first scrapes create the series, and are not measured.
FIRST_SCRAPES = 2
# Splits and moves have ended if the shards stay as they are for this long. Their connections are closed by then.
STEADY_S = 15
IDLE_S = 10
QUERIES = Size(100, 3)
SMALL_TENANT_SERIES = 50
COUNTERS = {
    "messages": "tide_rpc_sent_messages_total",
    "bytes": "tide_rpc_sent_bytes_total",
    "syncs": "tide_raft_log_fsyncs_total",
}


@contextlib.contextmanager
def recorded(bench, store, nodes, figure, amount, cpu_unit="ms"):
    """Records what the nodes use during the block, divided by the amount. In `figure`, {} stands for the resource."""
    before = store.metrics(nodes)
    with Probe(nodes).measure() as cost:
        yield
    grown = store.metrics(nodes) - before
    bench.record(store, figure.format("CPU " + cpu_unit), cost.cpu_s * {"s": 1, "ms": 1e3}[cpu_unit] / amount)
    for name, metric in COUNTERS.items():
        bench.record(store, figure.format(name), grown[metric] / amount)


def measure_queries(bench, store, fleet):
    Fleet(SMALL_TENANT_SERIES, 1, end_s=fleet.end_s, tenant="small", services=1).write(store)
    instance, repeats = store.reader.data("/api/v1/label/instance/values")[0], QUERIES.times(bench.scale)
    count = {frozenset(): {fleet.end_s * 1000: SMALL_TENANT_SERIES}}
    for tenant, query in (
        ("small", instant("query of a small tenant", 'count({__name__!=""})', fleet.end_s, lambda: count)),
        (None, instant("query of a few series of this load", f'{REQUESTS}{{instance="{instance}"}}', fleet.end_s)),
    ):
        store.reader.tenant = tenant
        with recorded(bench, store, store.nodes, query.name + ", {}", repeats):
            bench.query([store], query, repeats, warmup=0)


def measure_proportional_load(bench, store, series, scrapes, start_s):
    """Writes to the tenant whose shards have split, after its other samples."""
    count = FIRST_SCRAPES + scrapes
    fleet = Fleet(series, count, 1, start_s + count, connections=2 * len(store.cluster.ingesters))
    fleet.write(store, scrapes=FIRST_SCRAPES)
    store.wait_steady(bench.duration(STEADY_S))
    with recorded(bench, store, store.nodes, "{} per M samples, proportional load", series * scrapes / 1e6, "s"):
        fleet.write(store, before=FIRST_SCRAPES, scrapes=scrapes, rate=series)
    fleet.verify(bench, store)


def measure(bench, store, series, scrapes):
    by_connections, ingesters = {50: scrapes, 4: max(1, scrapes // 3)}, store.cluster.ingesters
    fleet, sent = Fleet(series, FIRST_SCRAPES + sum(by_connections.values())), FIRST_SCRAPES
    fleet.write(store, scrapes=FIRST_SCRAPES)
    store.wait_steady(bench.duration(STEADY_S))
    bench.record(store, "ingesters", len(ingesters))
    bench.record(store, "shards", len(store.cluster.leaders()))
    with recorded(bench, store, ingesters, "idle ingester, {} a second", bench.duration(IDLE_S) * len(ingesters)):
        time.sleep(bench.duration(IDLE_S))
    if len(ingesters) > LOADED_INGESTERS_MAX:
        return
    for connections, count in by_connections.items():
        figure = f"{{}} per M samples, {connections} connections"
        with recorded(bench, store, store.nodes, figure, series * count / 1e6, "s"):
            fleet.write(store, before=sent, scrapes=count, connections=connections)
            bench.settle(store, 1)  # Followers apply the last entries, and shards become quiescent.
        sent += count
    held = collections.Counter()
    for shard in store.cluster.wait_settled()["shards"]:
        held.update({replica["node"]: shard["series"] for replica in shard["replicas"]})
    bench.record(store, "series of an ingester, most / mean", max(held.values()) * len(ingesters) / (held.total() or 1))
    measure_queries(bench, store, fleet)
    fleet.verify(bench, store)
    measure_proportional_load(bench, store, series // 10 * len(ingesters), by_connections[4], fleet.end_s + 2)


def run(bench, series=Size(100_000, 500), scrapes=Size(120, 3)):
    bench.each(measure, series, scrapes, settings=NO_SELF_SCRAPE)
