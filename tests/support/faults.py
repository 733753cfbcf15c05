"""Faults of a cluster. Each function causes a fault, waits some seconds and ends the fault, while writes continue."""
import os
import time

from clocks import DAY, HOUR, MINUTE, YEAR
from hostile import hostile_tenant, stall_readers
from waiting import TIMEOUT_S, wait_until


def wait_ready(cluster, node, timeout=TIMEOUT_S):
    node.wait_for("/-/ready", timeout)


def some_leader(cluster, rng):
    """Returns an ingester that leads a shard. During elections and transfers there may be none for a moment."""
    return cluster.by_number(rng.choice(wait_until(lambda: sorted(set(cluster.leaders().values()) - {0}))))


def kill_ingester(cluster, rng, seconds=2.0):
    """Kills an ingester and starts it again some seconds later."""
    node = rng.choice(cluster.ingesters)
    node.kill()
    time.sleep(seconds)
    wait_ready(cluster, node.launch())


def kill_leader(cluster, rng, seconds=2.0):
    """Does the same with an ingester that leads a shard."""
    node = some_leader(cluster, rng)
    node.kill()
    time.sleep(seconds)
    wait_ready(cluster, node.launch())


def miss_a_map(cluster, rng, seconds=1.0):
    """Kills an ingester, and changes the cluster map before it starts again."""
    node = rng.choice(cluster.ingesters)
    numbers = [known["id"] for known in cluster.status()["nodes"] if known["address"] != node.rpc]
    shard, leader = rng.choice(sorted(cluster.leaders().items()))
    node.kill()
    cluster.cli(
        "transfer-leader", str(shard), str(rng.choice([number for number in numbers if number != leader])), check=False
    )
    time.sleep(seconds)
    wait_ready(cluster, node.launch())


def suspend_ingester(cluster, rng, seconds=20.0):
    """Suspends an ingester with SIGSTOP, so that its connections stay open. Later it continues with its old state."""
    node = rng.choice(cluster.ingesters)
    node.suspend()
    time.sleep(seconds)
    node.resume()
    wait_ready(cluster, node)


def cut(outgoing, incoming):
    def fault(cluster, rng, seconds=6.0):
        node = rng.choice(cluster.ingesters)
        cluster.isolate(node, outgoing, incoming)
        time.sleep(seconds)
        cluster.heal()
        wait_ready(cluster, node)

    return fault


def cut_pair(cluster, rng, seconds=6.0):
    """Interrupts the network between two ingesters. All others reach both."""
    a, b = rng.sample(cluster.ingesters, 2)
    cluster.network.cut(a.name, b.name)
    cluster.network.cut(b.name, a.name)
    time.sleep(seconds)
    cluster.heal()
    wait_ready(cluster, a)
    wait_ready(cluster, b)


def fill_disk(cluster, rng, seconds=6.0):
    """Fills an ingester's disk completely, and frees the space later."""
    node = rng.choice(cluster.ingesters)
    path = os.path.join(node.data_dir, "filler")
    try:
        with open(path, "wb", buffering=0) as file:
            try:
                while True:
                    file.write(b"\0" * 65536)
            except OSError:
                pass
        time.sleep(seconds)
    finally:
        os.unlink(path)
    if not node.alive():
        node.launch()
    wait_ready(cluster, node)


def kill_two_in_turn(cluster, rng, seconds=4.0):
    """Stops an ingester for a while. While it catches up, kills an ingester from which it receives data."""
    node, other = rng.sample(cluster.ingesters, 2)
    node.kill()
    time.sleep(seconds)
    node.launch()
    time.sleep(rng.uniform(0.05, 0.6))
    other.kill()
    time.sleep(1)
    other.launch()
    wait_ready(cluster, node)
    wait_ready(cluster, other)


def kill_leader_in_fetch(cluster, rng):
    """Moves all replicas of an ingester to nodes that need checkpoints for them. Kills a leader that may be sending
    one. Needs one ingester more than there are replicas."""
    status = cluster.wait_settled()
    number = rng.choice([node["id"] for node in status["nodes"] if node["replicas"] > 0])
    cluster.cli("drain", str(number))
    time.sleep(rng.uniform(0.05, 0.5))
    node = some_leader(cluster, rng)
    node.kill()
    time.sleep(1)
    wait_ready(cluster, node.launch())
    cluster.cli("drain", str(number), "--wait", "--timeout", "%ds" % TIMEOUT_S)
    cluster.cli("activate", str(number), "--wait", "--timeout", "%ds" % TIMEOUT_S)


def restart_all(cluster, rng, seconds=0.5):
    """Kills all processes at once."""
    for node in cluster.nodes.values():
        node.kill()
    time.sleep(seconds)
    for node in cluster.nodes.values():
        node.launch()
    cluster.wait_ready()


def kill_every_role(cluster, rng, seconds=1.0):
    """Kills one process of each role in turn."""
    for nodes in (cluster.ingesters, cluster.distributors, cluster.queriers):
        node = rng.choice(nodes)
        node.kill()
        time.sleep(seconds)
        wait_ready(cluster, node.launch())


def stop_ingester(cluster, rng, seconds=1.0):
    """Stops an ingester with SIGTERM, as in a rolling restart."""
    node = rng.choice(cluster.ingesters)
    code = node.stop()
    if code != 0:
        raise AssertionError("%s ended with %s:\n%s" % (node.name, code, node.log_tail()))
    time.sleep(seconds)
    wait_ready(cluster, node.launch())


def move_clock(cluster, rng, seconds=3.0):
    """Changes the wall clock of one process by a little or by a year, and corrects it later."""
    node = rng.choice(list(cluster.nodes.values()))
    node.clock.move(rng.choice((-1, 1)) * rng.choice((5 * MINUTE, HOUR, DAY, YEAR)))
    time.sleep(seconds)
    node.clock.move(0)


PROCESS_FAULTS = {
    "kill an ingester": kill_ingester,
    "kill a leader": kill_leader,
    "suspend an ingester": suspend_ingester,
    "kill two in turn": kill_two_in_turn,
    "miss a map": miss_a_map,
    "restart all": restart_all,
    "kill every role": kill_every_role,
    "stop an ingester": stop_ingester,
    "move a clock": move_clock,
    "readers stall": stall_readers,
    "a tenant is hostile": hostile_tenant,
}
NETWORK_FAULTS = {
    "nothing an ingester sends arrives": cut(True, False),
    "nothing reaches an ingester": cut(False, True),
    "an ingester is cut off": cut(True, True),
    "two ingesters are cut apart": cut_pair,
}
DISK_FAULTS = {"an ingester's disk is full": fill_disk}
