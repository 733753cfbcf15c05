"""Real senders of logs and spans write to Tidemark with their default settings, and nothing is missing. A test is
skipped if its sender is not available."""
import filecmp
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import tempfile
import time
import unittest

import logs
import traces
from tidemark import Tidemark, free_port
from waiting import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
LINES = ["line %d" % i for i in range(50)]
DAY_NS = 86400 * logs.S


def npm_senders():
    """Returns a directory with the scripts and their packages, which are installed when the lock file has changed."""
    source, folder = ROOT / "tests/support/senders", ROOT / "build/npm-senders"
    installed = folder / "node_modules/installed-lock.json"
    shutil.copytree(source, folder, dirs_exist_ok=True)
    if not installed.exists() or not filecmp.cmp(source / "package-lock.json", installed, shallow=False):
        if shutil.which("npm") is None:
            raise unittest.SkipTest("no npm here")
        done = subprocess.run(
            ["npm", "ci", "--prefer-offline"], cwd=folder, capture_output=True, text=True, timeout=600, check=False
        )
        if done.returncode != 0:
            raise unittest.SkipTest("npm cannot install the senders: " + done.stderr[-300:])
        shutil.copy(source / "package-lock.json", installed)
    return folder


class Senders(unittest.TestCase):
    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory(prefix="tidemark-senders-"))
        self.ports = free_port(), free_port()
        self.tide = self.enterContext(
            Tidemark(
                config="otlp: {grpc_listen: '127.0.0.1:%d'}\njaeger: {thrift_binary_listen: '127.0.0.1:%d'}"
                % self.ports
            )
        )

    def start(self, *command, cwd):
        with open(self.folder + "/output", "w") as output:
            self.sender = subprocess.Popen(command, cwd=cwd, stdout=output, stderr=output)
        self.addCleanup(self.sender.wait)
        self.addCleanup(self.sender.kill)

    def output(self):
        return pathlib.Path(self.folder, "output").read_text()

    def wait_for(self, condition):
        """Waits while the sender runs and nothing is rejected."""

        def is_true():
            self.assertIsNone(self.sender.poll(), self.output())
            metrics = self.tide.metrics()
            for name in ("log_requests", "log_entries", "trace_requests", "spans"):
                self.assertEqual(
                    metrics['tide_distributor_%s_total{outcome="refused"}' % name], 0, self.tide.log_tail()
                )
            return condition()

        return wait_until(is_true, self.output)

    def all_entries(self, selector):
        def complete():
            entries = logs.entries(self.tide, selector, time.time_ns() - DAY_NS, time.time_ns() + DAY_NS)
            return entries if len(entries) >= len(LINES) else None

        return self.wait_for(complete)

    def test_libraries_for_javascript(self):
        self.start("node", "logs.js", "http://127.0.0.1:%d" % self.tide.port, str(len(LINES)), cwd=npm_senders())
        selectors = [
            '{service_name="%s"}' % name
            for name in ("otel-json", "otel-protobuf", "pino", "winston-json", "winston-protobuf")
        ]
        for selector in selectors + ['{index="elastic"}']:
            with self.subTest(selector=selector):
                levels = [
                    (re.search(r"line \d+", line)[0], labels["detected_level"])
                    for _, line, labels in self.all_entries(selector)
                ]
                self.assertCountEqual(levels, [(line, "warn" if i % 2 else "info") for i, line in enumerate(LINES)])
        self.wait_for(lambda: "acknowledged" in self.output())

    def test_spans_of_the_sdk_for_javascript(self):
        self.tide.wait_for("/-/ready")  # Nobody repeats a datagram.
        self.start("node", "traces.js", *map(str, (self.tide.port, *self.ports)), cwd=npm_senders())
        ids = json.loads(self.wait_for(lambda: re.search(r"exported (.*)\n", self.output()))[1])
        self.assertEqual(list(ids), ["json", "protobuf", "grpc", "jaeger"])
        for service, trace_id in ids.items():
            with self.subTest(service=service):
                self.wait_for(lambda: len(traces.trace(self.tide, int(trace_id, 16))) == 2)
                root, child = sorted(traces.trace(self.tide, int(trace_id, 16)), key=lambda span: span.name)
                self.assertEqual(
                    (root.service, root.scope, root.name, root.kind, root.parent_id),
                    (service, "shop", "GET /cart", traces.SERVER, 0),
                )
                self.assertLessEqual(
                    {"user": "ü", "items": 7, "amount": 99.5, "cached": False}.items(), root.attributes.items()
                )
                self.assertEqual(
                    (child.parent_id, child.kind, child.status, child.message),
                    (root.span_id, traces.CLIENT, traces.ERROR, "timeout"),
                )
                self.assertEqual([event[1:] for event in child.events], [("retry", {"attempt": 2})])
                self.assertEqual([link[:2] for link in child.links], [(root.trace_id, root.span_id)])

    def test_rsyslog_as_the_manual_configures_it(self):
        program = shutil.which("rsyslogd", path=os.environ["PATH"] + ":/usr/sbin")
        if program is None or not list(pathlib.Path("/usr/lib").glob("*/rsyslog/omelasticsearch.so")):
            self.skipTest("no rsyslog with omelasticsearch here")
        example = re.search(
            r"```rsyslog\n(.*?)```", (ROOT / "docs/how-to/sending-logs.md").read_text(encoding="utf-8"), re.S
        )[1]
        path = self.folder + "/socket"
        pathlib.Path(self.folder, "rsyslog.conf").write_text(
            'module(load="imuxsock" SysSock.Use="off")\ninput(type="imuxsock" Socket="%s")\n' % path
            + example.replace('"tidemark"', '"127.0.0.1"').replace("9009", str(self.tide.port))
        )
        self.start(program, "-n", "-i", "NONE", "-f", self.folder + "/rsyslog.conf", cwd=self.folder)
        self.wait_for(lambda: os.path.exists(path))
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
            for line in LINES:
                syslog.sendto(b"<13>test: " + line.encode(), path)
        self.assertCountEqual(
            [json.loads(line)["message"].strip() for _, line, _ in self.all_entries('{index="syslog"} |= "line "')],
            LINES,
        )


if __name__ == "__main__":
    unittest.main()
