"""Breaks the disks (slow_disk.c) and names of running processes, and checks what a cluster serves meanwhile."""
import os
import pathlib
import time

from cluster import SLOW_DISK, Cluster
from tidemark import free_port, v1_series
from waiting import answered, wait_until

# The faults of slow_disk.c, by the cause that the alarm has for them.
FAULTS = {"disk_stalled": "stalled", "disk_slow": 1000, "disk_failing": "failing", "thread_stuck": "stuck"}
# Enough to reach every shard.
SERIES = 50
# Each write has its own alert. There are enough groups for every ruler to have one.
GROUPS = 8
RULES = "groups:\n" + "".join(
    f"- {{name: g{n}, interval: 1s, rules: [{{alert: A{n}, expr: count by (write) (probe) == {SERIES}}}]}}\n"
    for n in range(GROUPS)
)


class NamedCluster(Cluster):
    """Its ingesters have names in a private /etc/hosts, and the same port at different loopback addresses."""

    def __init__(self, *counts, **options):
        self.port = free_port()
        super().__init__(*counts, **options)
        self.move(0)
        self.publish(0)

    def place(self, name):
        script = 'mount --bind "$0/hosts" /etc/hosts && mount --bind /dev/null /etc/resolv.conf && exec "$@"'
        return "127.0.0.1", f"{name}.test:{self.port}", ["unshare", "--mount", "sh", "-c", script, self.dir]

    def make(self, name, role, host, rpc, prefix):
        node = super().make(name, role, host, rpc, [])
        node.prefix = prefix
        if node in self.ingesters:
            node.args += ["--advertise", rpc]
        return node

    def addresses(self, shift):
        return {node: f"127.0.0.{2 + (n + shift) % len(self.ingesters)}" for n, node in enumerate(self.ingesters)}

    def move(self, shift):
        for node, address in self.addresses(shift).items():
            node.args[node.args.index("--rpc-listen") + 1] = f"{address}:{self.port}"

    def publish(self, shift, wrong=None):
        """`wrong` has other addresses for some ingesters, or None for no address."""
        path = pathlib.Path(self.dir, "hosts")
        path.touch()
        with path.open("r+") as hosts:  # It is never empty.
            for node, address in {**self.addresses(shift), **(wrong or {})}.items():
                if address:
                    hosts.write(f"{address} {node.name}.test\n::ffff:{address} {node.name}.test\n")
            hosts.truncate()


def control_disk(node):
    """Must be called before the process starts."""
    node.env.update(LD_PRELOAD=os.path.abspath(SLOW_DISK), DISK_FAULT=node.side + "/fault")


def set_fault(node, fault):
    """`fault` is a value of FAULTS, or the milliseconds of a sync. 0 heals the disk."""
    path = node.env["DISK_FAULT"]
    os.symlink(str(fault), path + ".new")
    os.replace(path + ".new", path)


def write(node, name):
    """Writes series with this value of the label `write`, and retries as senders do."""
    samples = [(int(time.time() * 1000), 1)]
    body = b"".join(v1_series({"__name__": "probe", "n": str(n), "write": name}, samples) for n in range(SERIES))
    reply = answered(lambda: node.write(body))
    assert reply.status == 204, reply


def count(node, name):
    """Returns how many series of a write a query finds."""
    return len(answered(lambda: node.get("/api/v1/query", query=f'probe{{write="{name}"}}')).json()["data"]["result"])


def wait_for_alerts(manager, name):
    for n in range(GROUPS):
        wait_until(lambda: any(alert["labels"]["write"] == name for alert in manager.told(f"A{n}")), f"A{n} of {name}")


def alarm(node, name="unhealthy_node"):
    """Returns the description of an alarm, or an empty text."""
    alarms = answered(lambda: node.get("/api/v1/status/cluster")).json()["data"]["alarms"]
    return "".join(each["description"] for each in alarms if each["alarm"] == name)
