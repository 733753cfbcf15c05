"""The time from a fault of the control leader's disk or apply thread until writes, queries and alerts work again."""
import tempfile
import time

import gray_failures as gray
from alertmanager import Alertmanager
from harness.bench import Size
from harness.stores import TidemarkCluster
from waiting import wait_until

STORES, SUPPORTS = "cluster:nodes=3:shards=6", TidemarkCluster
# A write that takes longer has waited for the faulty node.
FAST_S = 0.9


def measure(bench, store, manager, cause):
    cluster, name = store.cluster, str(time.time())
    store.kill()
    for node in cluster.ingesters:
        gray.control_disk(node)
    store.start()
    gray.write(store.nodes[0], name + "before")
    gray.wait_for_alerts(manager, name + "before")
    number = cluster.wait_settled()["controlLeader"]
    victim = cluster.by_number(number)
    other = next(node for node in cluster.ingesters if node is not victim)

    def write_is_fast():
        start = time.monotonic()
        gray.write(other, name)
        return time.monotonic() - start < FAST_S

    gray.set_fault(victim, gray.FAULTS[cause])
    begun = time.monotonic()
    time.sleep(0.5)  # A thread gets stuck only at its next look at the disk.
    for state, wait in (
        ("writes are fast", lambda: wait_until(write_is_fast)),
        ("a query has them", lambda: bench.expect(store, "series", gray.count(other, name), gray.SERIES)),
        ("their alerts are sent", lambda: gray.wait_for_alerts(manager, name)),
        ("the alarm is seen", lambda: wait_until(lambda: f"node {number}: {cause}" in gray.alarm(other))),
    ):
        wait()
        bench.record(store, f"{cause}: s until {state}", time.monotonic() - begun)


def run(bench, faults=Size(len(gray.FAULTS), 1)):
    manager = Alertmanager()
    with tempfile.NamedTemporaryFile("w") as rules:
        print(gray.RULES, file=rules, flush=True)
        settings = {"ruler.alertmanagers": f'["{manager.url}"]'}
        for cause in list(gray.FAULTS)[:faults]:
            bench.each(measure, manager, cause, rule_files=(rules.name,), settings=settings)
    manager.close()
