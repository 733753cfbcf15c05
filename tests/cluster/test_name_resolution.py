"""Clusters with host names, while the name server is in trouble."""
import select
import signal
import socket
import unittest

from cluster import JOIN_TOKEN, namespaces_allowed
from machines import Site
from waiting import wait_until


@unittest.skipUnless(namespaces_allowed(), "needs root permissions, for network namespaces")
class SilentNameServer(unittest.TestCase):
    def setUp(self):
        self.site = Site(["a", "b", "c", "querier"])
        self.site.env.update(TIDEMARK_JOIN_TOKEN=JOIN_TOKEN, TIDEMARK_LISTEN=":9009")
        self.addCleanup(self.site.close)
        self.name_server = self.enterContext(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        self.name_server.bind((self.site.gateway, 53))
        self.site.write("/etc/nsswitch.conf", "hosts: files dns\n")
        self.site.write("/etc/resolv.conf", f"nameserver {self.site.gateway}\n")

    def start(self, name, seeds):
        role = "querier" if name == "querier" else f"ingester --advertise {name}:9095"
        return self.site[name].start(f"tidemark run --data-dir /var/lib/tidemark --seeds {seeds} --target {role}")

    def was_queried(self):
        return bool(select.select([self.name_server], [], [], 0)[0])

    def test_names_of_the_hosts_file_need_no_name_server(self):
        """The default resolver of gRPC would query it, and may shut down any socket when that fails."""
        for server in [self.start(name, "a:9095,b:9095") for name in self.site.machines]:
            server.wait_ready()
        self.assertFalse(self.was_queried())

    def test_a_process_stops_during_lookups(self):
        self.site.env["RES_OPTIONS"] = "timeout:30 attempts:5"
        server = self.start("a", "a:9095,x:9095,y:9095")
        wait_until(self.was_queried, server.describe)
        server.process.send_signal(signal.SIGTERM)
        self.assertEqual(server.process.wait(60), 0, server.describe())

    def test_processes_join_while_the_lookup_of_one_seed_hangs(self):
        self.site.env["RES_OPTIONS"] = "timeout:3 attempts:1"
        for server in [self.start(name, "a:9095,b:9095") for name in "ab"]:
            server.wait_ready()
        for server in [self.start(name, "a:9095,b:9095,x:9095") for name in ("c", "querier")]:
            server.wait_ready()


if __name__ == "__main__":
    unittest.main()
