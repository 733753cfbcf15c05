"""The ports for gRPC: that for OTLP, which the HTTP server serves, and that between the processes of a cluster."""
import gzip
import os
import resource
import socket
import struct
import time
import unittest

from rpc import CONTINUATION, END_HEADERS, HEADERS, SETTINGS, Connection, frame, header
from test_otlp import EXPORT, NOW, metric, number, request
from tidemark import Tidemark, free_port

OK, RESOURCE_EXHAUSTED, UNIMPLEMENTED, UNAUTHENTICATED = 0, 8, 12, 16


def point(name):
    return request(metric(name, 5, [number(1.0)]))


def exhaust_descriptors(tide, port):
    """Lets a connection to the port arrive while the process cannot open anything."""
    limits = resource.prlimit(tide.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(tide.process.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
    with socket.create_connection(("127.0.0.1", port), 60):
        time.sleep(0.3)
    resource.prlimit(tide.process.pid, resource.RLIMIT_NOFILE, limits)


class Otlp(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.port = free_port()
        cls.address = "127.0.0.2:%d" % cls.port
        cls.tide = Tidemark(config="write: {max_recv_msg_size: 32KiB}\notlp: {grpc_listen: ':%d'}\n" % cls.port).start()

    @classmethod
    def tearDownClass(cls):
        cls.tide.close()

    def export(self, message, **options):
        with Connection(self.address) as connection:
            return connection.result(connection.call(EXPORT, message, **options))

    def test_calls_have_tenants_encodings_and_limits(self):
        self.assertEqual(
            self.export(
                gzip.compress(point("packed")), compressed=True, headers={"grpc-encoding": "gzip", "x-scope-orgid": "a"}
            ),
            (OK, ""),
        )
        self.assertEqual(len(self.tide.query("packed", NOW, tenant="a")), 1)
        self.assertEqual(self.tide.query("packed", NOW), [])
        (sender,) = self.tide.get("/api/v1/status/senders", tenant="a").json()["data"]
        self.assertIn("127.0.0.", sender["address"])
        status, text = self.export(b"x", compressed=True, headers={"grpc-encoding": "br"})
        self.assertEqual((status, "gzip" in text), (UNIMPLEMENTED, True), text)
        status, text = self.export(bytes(40000))
        self.assertEqual((status, "at most 32768" in text), (RESOURCE_EXHAUSTED, True), text)

    def test_a_client_that_takes_no_answers_stops_nobody(self):
        with Connection(self.address) as greedy:
            greedy.socket.sendall(frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 0)))
            for i in range(300):
                greedy.call(EXPORT, point("greedy_%d" % i), headers={"x-scope-orgid": "greedy"})
            # An error needs no window. Once it is here, the server has read all calls before it.
            self.assertEqual(greedy.result(greedy.call("/no.Such/Method", b""))[0], UNIMPLEMENTED)
            self.assertEqual(self.export(point("modest")), (OK, ""))

    def test_tenants_take_turns(self):
        """A point of one tenant is answered before all the slow messages that another one has sent earlier."""
        slow = gzip.compress(b"\x78\0" * (4 << 20))  # Unknown fields, which are skipped one by one.
        headers = {"grpc-encoding": "gzip", "x-scope-orgid": "slow"}
        with Connection(self.address) as connection:
            calls = [
                connection.call(EXPORT, slow, headers=headers, compressed=True)
                for _ in range(min(400, 50 * os.cpu_count()))
            ]
            self.assertEqual(connection.result(connection.call(EXPORT, point("quick"))), (OK, ""))
            self.assertLess(len(connection.results), len(calls) // 2)

    def test_a_long_header_ends_the_connection(self):
        block = header(b"x", b"a" * 60000)
        with Connection(self.address) as connection:
            connection.socket.sendall(
                frame(HEADERS, 0, 1, b"\x83\x86\x84" + header(b":authority", b"x"))
                + b"".join(
                    frame(CONTINUATION, END_HEADERS if at + 16000 > len(block) else 0, 1, block[at : at + 16000])
                    for at in range(0, len(block), 16000)
                )
            )
            self.assertIsNone(connection.result(1))

    def test_the_port_recovers_from_failed_accepts(self):
        exhaust_descriptors(self.tide, self.port)
        self.assertEqual(self.export(point("later")), (OK, ""))


class BetweenProcesses(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.port = free_port()
        cls.address = "127.0.0.1:%d" % cls.port
        cls.tide = (
            Tidemark(
                config="shards: 1\ncluster: {seeds: ['%s'], advertise: '%s', listen: ':%d', replication_factor: 1}\n"
                % (cls.address, cls.address, cls.port),
                env={"TIDEMARK_JOIN_TOKEN": "a-token-of-sixteen-characters"},
            )
            .start()
            .wait_for("/-/ready")
        )

    @classmethod
    def tearDownClass(cls):
        cls.tide.close()

    def test_a_stranger_is_refused_before_its_message_is_read(self):
        with Connection(self.address) as stranger:
            self.assertEqual(stranger.result(stranger.call("/tide.Direct/Ask", None))[0], UNAUTHENTICATED)

    def test_the_port_recovers_from_failed_accepts(self):
        exhaust_descriptors(self.tide, self.port)
        with Connection(self.address) as connection:
            self.assertEqual(connection.result(connection.call("/no.Such/Method", b""))[0], UNIMPLEMENTED)


if __name__ == "__main__":
    unittest.main()
