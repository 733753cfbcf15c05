"""The time from a gray failure of the control leader until writes, queries and alerts work again, and until its alarm.

A further process takes the writes and queries, and is one of the rulers. Faults of the network and of DNS need root.
It also prints the table of docs/clusters.md."""
import collections
import concurrent.futures
import functools
import tempfile
import threading
import time

import gray_failures as gray
from alertmanager import Alertmanager
from cluster import Cluster
from harness.stores import TidemarkCluster
from waiting import wait_until

STORES, SUPPORTS = "cluster:nodes=3:shards=6", TidemarkCluster
# A write that takes longer has waited for the faulty node.
FAST_S = 0.9
DNS_LATE_S = 5

# The victim is the control leader, the peer another ingester, and the front the further process.
Nodes = collections.namedtuple("Nodes", "cluster victim peer front")
Fault = collections.namedtuple("Fault", "title make_cluster begin alarm cause")


def disk_fault(title, cause):
    return Fault(title, Cluster, lambda n: gray.set_fault(n.victim, gray.FAULTS[cause]), "unhealthy_node", cause)


def partition(title, begin):
    return Fault(title, functools.partial(Cluster, network=True), begin, "unreachable_node", "partial_partition")


def dns_fault(title, begin, cause):
    return Fault(title, gray.NamedCluster, begin, "unreachable_node", cause)


def cut(nodes, other):
    nodes.cluster.network.cut(other.name, nodes.victim.name)
    nodes.cluster.network.cut(nodes.victim.name, other.name)


def block(nodes, callers):
    for caller in set(callers) - {nodes.victim}:
        nodes.cluster.network.block_connections(caller.name, nodes.victim.name)


def restart_with_name_at(nodes, address):
    nodes.cluster.publish(0, {nodes.victim: address})
    nodes.victim.kill()
    nodes.victim.launch()


def swap_addresses(nodes):
    for node in nodes.cluster.ingesters:
        node.kill()
    nodes.cluster.move(1)
    for node in nodes.cluster.ingesters:
        node.launch()
    threading.Timer(DNS_LATE_S, nodes.cluster.publish, [1]).start()


FAULTS = {
    "disk_stalled": disk_fault("Its syncs never return", "disk_stalled"),
    "disk_slow": disk_fault("Its syncs take 1 s", "disk_slow"),
    "disk_failing": disk_fault("Its syncs fail", "disk_failing"),
    "thread_stuck": disk_fault("Its apply thread blocks", "thread_stuck"),
    "cut_from_front": partition("It is cut off from the distributor, querier and ruler", lambda n: cut(n, n.front)),
    "cut_from_peer": partition("It is cut off from another ingester", lambda n: cut(n, n.peer)),
    "one_way": partition("One ingester cannot connect to it (one-way)", lambda n: block(n, [n.peer])),
    "no_inbound": partition("No process can connect to it (one-way)", lambda n: block(n, n.cluster.nodes.values())),
    "late_dns": dns_fault(
        "It restarts, and DNS lacks its name", lambda n: restart_with_name_at(n, None), "name_not_resolved"
    ),
    "reused_address": dns_fault(
        "It restarts, and its name leads to another ingester",
        lambda n: restart_with_name_at(n, n.cluster.addresses(0)[n.peer]),
        "address_reused",
    ),
    # It ends before an alarm is due.
    "swapped_addresses": dns_fault(
        f"All restart with each other's addresses, and DNS is {DNS_LATE_S} s late", swap_addresses, None
    ),
}


def prepare(store, manager):
    """Restarts the cluster with disks that can fail, the Alertmanager and the front. Returns Nodes."""
    cluster, name = store.cluster, str(time.time())
    gateway = cluster.network.subnet + "254" if cluster.network else "127.0.0.1"
    store.kill()
    front = store.configure(cluster.add("f1", "distributor,querier,ruler"), store.setup, store.options)
    store.nodes.append(front)
    for node in store.nodes:
        gray.control_disk(node)
        node.args += ["--set", f'ruler.alertmanagers=["http://{gateway}:{manager.port}"]']
    store.start()
    gray.write(front, name)
    gray.wait_for_alerts(manager, name)
    victim = cluster.by_number(cluster.wait_settled()["controlLeader"])
    return Nodes(cluster, victim, next(node for node in cluster.ingesters if node is not victim), front)


def measure(bench, store, manager, key):
    """Returns a row of the table."""
    fault, nodes, name = FAULTS[key], prepare(store, manager), str(time.time())
    text = f"node {nodes.cluster.number_of(nodes.victim)}: {fault.cause}"

    def write_is_fast():
        start = time.monotonic()
        gray.write(nodes.front, name)
        return time.monotonic() - start < FAST_S

    def until(state, condition):
        wait_until(condition, state)
        seconds = time.monotonic() - begun
        bench.record(store, f"{key}: s until {state}", seconds)
        return f"{seconds:.1f}"

    begun = time.monotonic()
    fault.begin(nodes)
    time.sleep(0.5)  # A thread gets stuck only at its next look at the disk.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        alarm = fault.cause and pool.submit(until, "the alarm", lambda: text in gray.alarm(nodes.front, fault.alarm))
        cells = [
            fault.title,
            until("writes are fast", write_is_fast),
            until("a query has them", lambda: gray.count(nodes.front, name) == gray.SERIES),
            until("their alerts are sent", lambda: not gray.wait_for_alerts(manager, name)),
            f"{alarm.result()}, `{fault.alarm}`: `{fault.cause}`" if alarm else "Over before it is due",
        ]
    return f"| {' | '.join(cells)} |"


def run(bench, faults=tuple(FAULTS)):
    manager, rows = Alertmanager("0.0.0.0"), []
    with tempfile.NamedTemporaryFile("w") as rules:
        print(gray.RULES, file=rules, flush=True)
        for key in faults:
            rows += bench.each(measure, manager, key, rule_files=(rules.name,), make_cluster=FAULTS[key].make_cluster)
    manager.close()
    print("| Fault | Writes | Queries | Alerts | Alarm |", "|---|---|---|---|---|", *rows, "", sep="\n")
