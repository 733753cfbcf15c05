"""The interface of an ingester: the methods of proto/services.proto, and the port of the TCP transport."""
import pathlib
import re
import socket
import subprocess
import tempfile
import unittest

from cluster import own_loopback
from rpc import Connection, call
from tidemark import Tidemark, free_port

ROOT = pathlib.Path(__file__).resolve().parents[2]
UNIMPLEMENTED = 12
TCP_PORT = 9085


def declared():
    """Returns the comment of each method by its path."""
    text = (ROOT / "proto/services.proto").read_text(encoding="utf-8")
    package = re.search(r"(?m)^package (\w+);", text)[1]
    return {
        "/%s.%s/%s" % (package, service, method): comment
        for service, body in re.findall(r"(?ms)^service (\w+) \{(.*?)^\}", text)
        for comment, method in re.findall(r"(?m)((?:^ *//.*\n)*)^ *rpc (\w+)", body)
    }


def in_sources():
    """Returns the paths that the code serves, calls or authorizes. Comments do not count."""
    names = subprocess.check_output(
        ["git", "grep", "--untracked", "-lF", '"/tide.', "*.c", "*.h", ":!*/test/*"], cwd=ROOT, text=True
    )
    code = "".join(re.sub(r"(?s)/\*.*?\*/", "", (ROOT / name).read_text(encoding="utf-8")) for name in names.split())
    return set(re.findall(r'"(/tide\.\w+/\w+)', code))


class Services(unittest.TestCase):
    def ingester(self, host="127.0.0.1", port=None, more=""):
        """Starts a cluster of one process, and returns its RPC address."""
        address = "%s:%d" % (host, port or free_port())
        tide = Tidemark(
            config="cluster: {seeds: ['%s'], listen: '%s', replication_factor: 1%s}" % (address, address, more)
        )
        self.addCleanup(tide.close)
        tide.start().wait_for("/-/ready")
        return address

    def tcp_port(self, address):
        """Returns the port that an ingester announces, after connecting to it."""
        port = int.from_bytes(call(address, "/tide.Direct/Ask", b"/tide.Push/Stream")[16:], "little")
        socket.create_connection((address.split(":")[0], port), 60).close()
        return port

    def test_the_declarations_compile_and_have_comments(self):
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["protoc-c", "--c_out", folder, "services.proto"], cwd=ROOT / "proto", check=True)
        self.assertEqual([path for path, comment in declared().items() if not comment], [])

    def test_the_code_has_exactly_the_declared_methods(self):
        self.assertEqual(in_sources(), set(declared()))
        self.assertGreater(len(declared()), 20)

    def test_an_ingester_serves_each_declared_method(self):
        address, results = self.ingester(), {}
        for path in [*declared(), "/tide.Cluster/Unknown"]:
            with Connection(address) as connection:  # It cannot read the compressed headers of a second response.
                results[path] = connection.result(connection.call(path, b"\xff"))
        unknown = [path for path, (status, text) in results.items() if status == UNIMPLEMENTED and path in text]
        self.assertEqual(unknown, ["/tide.Cluster/Unknown"])

    @own_loopback()
    def test_the_tcp_port_has_a_default_that_gives_way(self):
        self.assertEqual(self.tcp_port(self.ingester("127.0.0.2")), TCP_PORT)
        self.assertNotEqual(self.tcp_port(self.ingester("127.0.0.2")), TCP_PORT)
        self.assertNotEqual(self.tcp_port(self.ingester("127.0.0.3", TCP_PORT)), TCP_PORT)
        self.assertNotEqual(self.tcp_port(self.ingester("127.0.0.4", more=", tcp_port: 0")), TCP_PORT)


if __name__ == "__main__":
    unittest.main()
