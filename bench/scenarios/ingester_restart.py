"""The time from the restart of a killed ingester until it serves, follows, leads, and no replica is being moved."""
import time

from harness.bench import Size
from harness.loads import Fleet
from harness.stores import TidemarkCluster
from waiting import wait_until

STORES, SUPPORTS = "cluster:shards=16", TidemarkCluster
# The others elect new leaders meanwhile.
DOWN_S = 3


def measure(bench, store, fleet):
    cluster, node = store.cluster, store.cluster.ingesters[0]
    fleet.write(store)
    number = cluster.number_of(node)
    node.kill()
    time.sleep(DOWN_S)
    begun = time.monotonic()
    for state, wait in (
        ("its port is open", node.start),
        ("it is ready", lambda: node.wait_for("/-/ready")),
        ("it leads again", lambda: wait_until(lambda: number in cluster.leaders().values())),
        ("the cluster is stable", cluster.wait_settled),
    ):
        wait()
        bench.record(store, "s until " + state, time.monotonic() - begun)
    fleet.verify(bench, store)


def run(bench, series=Size(1_000_000, 500), scrapes=15):
    bench.each(measure, Fleet(series, scrapes))
