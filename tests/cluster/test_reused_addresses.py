"""Ingesters restart with each other's IP addresses, as pods do, and their names follow only later."""
import pathlib
import time
import unittest

from cluster import Cluster, mounts_allowed
from tidemark import free_port, v1_series
from waiting import answered, wait_until


class NamedCluster(Cluster):
    """Its ingesters have names in a private /etc/hosts, and the same port at different loopback addresses."""

    def __init__(self, **options):
        self.port = free_port()
        super().__init__(**options)
        self.move(0)
        self.publish(0)

    def place(self, name):
        script = 'mount --bind "$0/hosts" /etc/hosts && exec "$@"'
        return "127.0.0.1", f"{name}.test:{self.port}", ["unshare", "--mount", "sh", "-c", script, self.dir]

    def make(self, name, role, host, rpc, prefix):
        node = super().make(name, role, host, rpc, [])
        node.prefix = prefix
        return node

    def addresses(self, shift):
        return {node: f"127.0.0.{2 + (n + shift) % len(self.ingesters)}" for n, node in enumerate(self.ingesters)}

    def move(self, shift):
        for node, address in self.addresses(shift).items():
            node.args = ["--target", node.role, "--advertise", node.rpc, "--rpc-listen", f"{address}:{self.port}"]

    def publish(self, shift):
        path = pathlib.Path(self.dir, "hosts")
        path.touch()
        with path.open("r+") as hosts:  # It is never empty, so no name server is asked.
            for node, address in self.addresses(shift).items():
                hosts.write(f"{address} {node.name}.test\n::ffff:{address} {node.name}.test\n")


@unittest.skipUnless(mounts_allowed(), "needs the permission to mount")
class ReusedAddresses(unittest.TestCase):
    def test_all_roles_find_the_right_nodes(self):
        with NamedCluster(distributors=1, queriers=1, shards=3) as cluster:
            for node in cluster.ingesters:
                node.kill()
            cluster.move(1)
            for node in cluster.ingesters:
                node.launch()
            for node in cluster.nodes.values():
                wait_until(lambda: "belongs to another node" in node.whole_log())
            cluster.publish(1)
            now = int(time.time())
            body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(now * 1000, 1)]) for n in range(50))
            self.assertEqual(answered(lambda: cluster.distributors[0].write(body)).status, 204)
            cluster.wait_settled()
            reply = answered(lambda: cluster.queriers[0].get("/api/v1/query", query="m", time=now))
            self.assertEqual(len(reply.json()["data"]["result"]), 50)


if __name__ == "__main__":
    unittest.main()
