"""What the tests in tests/clients share: the configurations in the documents, applications, crashes and counts."""
import contextlib
import os
import pathlib
import re
import select
import socket
import socketserver
import subprocess
import tempfile
import threading
import time
import unittest

import logs
import programs
from tidemark import Tidemark, free_port
from waiting import TIMEOUT_S, eventually, wait_until

ROUNDS = 3


def documented(page, text):
    """Returns the first YAML or TOML example on a page of docs/ that contains the text."""
    page = (programs.ROOT / "docs" / page).read_text(encoding="utf-8")
    return next(example for example in re.findall(r"(?s)```(?:yaml|toml)\n(.*?)```", page) if text in example)


class CrashingProxy(socketserver.ThreadingTCPServer):
    """Passes connections on to a port of a Tidemark. Once `armed` is set, it drops the next response, and kills and
    restarts the process. That is the hardest moment: the data is stored, and the client must send it again."""

    daemon_threads = True

    def __init__(self, tide, port):
        super().__init__(("127.0.0.1", free_port()), None)
        self.tide, self.port, self.armed, self.lock = tide, port, False, threading.Lock()
        self.address = "%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client, _):
        with contextlib.suppress(OSError), socket.socket() as server:
            with self.lock:
                server.connect(("127.0.0.1", self.port))
            while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                with self.lock:
                    if source is server and self.armed:
                        self.tide.kill()
                        self.tide.start().wait_for("/-/ready")
                        self.armed = False
                        return
                (client if source is server else server).sendall(data)

    @contextlib.contextmanager
    def crash(self):
        self.armed = True
        yield
        wait_until(lambda: not self.armed, "no request came")

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class ClientTest(unittest.TestCase):
    def start(self, config=None, port=None):
        """Starts Tidemark, and a proxy in front of `port`, which is by default that of HTTP."""
        self.tide = self.enterContext(Tidemark(config=config)).wait_for("/-/ready")
        self.proxy = self.enterContext(CrashingProxy(self.tide, port or self.tide.port))

    def launch(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, **options))
        self.addCleanup(process.kill)
        return process

    def application(self, packages, name, argument, **env):
        """Starts a program of tests/clients/applications. Returns a function that makes it send a number of events."""
        script = programs.ROOT / "tests/clients/applications" / (name + ".py")
        # A restart on a busy machine can take longer than the 10 s after which OpenTelemetry's SDK gives up.
        env = dict(os.environ, OTEL_SERVICE_NAME="shop", OTEL_EXPORTER_OTLP_TIMEOUT=str(TIMEOUT_S), **env)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = self.launch(programs.python_with(packages), "-I", script, str(argument), env=env, **pipes)

        def send(count):
            print(count, file=process.stdin, flush=True)
            self.assertEqual(process.stdout.readline(), "\n", name + " has failed")

        return send

    def send_through_crash(self, send, count):
        """Sends `count` events before, during and after a crash, and returns their total."""
        send(count)
        with self.proxy.crash():
            send(count)
        send(count)
        return ROUNDS * count

    def value(self, query):
        return sum(float(series["value"][1]) for series in self.tide.query(query, time.time()))

    def lines(self, query):
        data = logs.get(self.tide, "query", query="sum(count_over_time(%s [1h]))" % query)
        return sum(int(series["value"][1]) for series in data["result"])

    def spans(self, query):
        now = int(time.time())
        reply = self.tide.get("/tempo/api/search", q=query, start=now - 3600, end=now + 60, limit=1000)
        return sum(spans["matched"] for trace in reply.json()["traces"] for spans in trace["spanSets"])

    def expect(self, count, query, expected):
        eventually(lambda: self.assertEqual(count(query), expected, query))

    def expect_metrics_of_sdk(self, count):
        for query in ("orders_total", "order_duration_seconds_sum * 4", "histogram_count(order_value)"):
            self.expect(self.value, query, ROUNDS * count)
        for total in range(count, ROUNDS * count, count):  # The samples before the last one.
            self.expect(lambda query: total in self.samples(query), "orders_total[1h]", True)

    def expect_deltas_of_sdk(self, total):
        for query in (
            "increase(orders_total[1h])",
            "increase(order_duration_seconds_sum[1h]) * 4",
            "histogram_count(increase(order_value[1h]))",
        ):
            self.expect(self.value, query, total)

    def samples(self, query):
        return [float(value) for series in self.tide.query(query, time.time()) for _, value in series["values"]]

    def expect_all_of_sdk(self, count):
        self.expect_metrics_of_sdk(count)
        self.expect(self.lines, '{service_name="shop"} | detected_level="error"', ROUNDS * count)
        self.expect(self.spans, '{resource.service.name="shop"}', 2 * ROUNDS * count)


class CollectorTest(ClientTest):
    # Its own metrics would need a fixed port.
    QUIET = "service: {telemetry: {metrics: {level: none}, logs: {level: warn}}}"

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def collector(self, *configs, flags=(), port=None):
        """Starts a Collector, which merges `configs` into the basic configuration. Returns its URL for OTLP."""
        port, flags = port or free_port(), list(flags)
        places = {
            "tidemark:9009": self.proxy.address,
            "tidemark:4317": self.proxy.address,
            "0.0.0.0:4317": "127.0.0.1:%d" % free_port(),
            "0.0.0.0:4318": "127.0.0.1:%d" % port,
            "/var/log/shop": str(self.folder),
        }
        for number, config in enumerate([documented("how-to/opentelemetry.md", "otlp_http:"), self.QUIET, *configs]):
            for place, here in places.items():
                config = config.replace(place, here)
            (path := self.folder / ("%d.yaml" % number)).write_text(config)
            flags += ["--config", path]
        self.process = process = self.launch(programs.go_program("otelcol"), *flags)

        def listens():
            self.assertIsNone(process.poll())
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until(listens)
        return "http://127.0.0.1:%d" % port
