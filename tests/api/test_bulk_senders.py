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


def unpacked_syslog_ng():
    """Returns a folder with Debian's syslog-ng and the libraries that it lacks here. It cannot be installed beside
    rsyslog."""
    folder = ROOT / "build/syslog-ng"
    if not folder.exists():
        wanted = ["syslog-ng-core", "syslog-ng-mod-http", "syslog-ng-scl"]
        plan = subprocess.run(
            ["apt-get", "install", "--simulate", "--no-install-recommends", *wanted], capture_output=True, text=True
        )
        if plan.returncode != 0:
            raise unittest.SkipTest("apt has no syslog-ng here")
        with tempfile.TemporaryDirectory(dir=folder.parent) as work:
            packages = {*wanted, *re.findall(r"(?m)^Inst (\S+)", plan.stdout)}
            subprocess.run(["apt-get", "download", *packages], cwd=work, check=True, capture_output=True)
            for package in pathlib.Path(work).glob("*.deb"):
                subprocess.run(["dpkg", "--extract", package, work + "/root"], check=True)
            os.rename(work + "/root", folder)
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

    def example(self, language):
        page = (ROOT / "docs/how-to/sending-logs.md").read_text(encoding="utf-8")
        text = re.search(r"```%s\n(.*?)```" % language, page, re.S)[1]
        return re.sub(r'(?<=["/])tidemark\b', "127.0.0.1", text).replace("9009", str(self.tide.port))

    def check_syslog(self, path):
        """Sends lines whose words name another level than their severity, and a burst of equal ones."""
        levels = ["fatal", "critical", "critical", "error", "warn", "info", "info", "debug"]
        texts = ['I/O "failure" %d, see debug output and \\info' % n for n in range(len(levels))]
        self.wait_for(lambda: os.path.exists(path))
        began_ns = int(time.time()) * logs.S
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
            for severity, text in enumerate(texts):
                syslog.sendto(b"<%d>mdadm[7]: %s" % (8 + severity, text.encode()), path)
            for _ in range(1000):
                syslog.sendto(b"<13>sshd: denied", path)

        def entries(query):
            return logs.entries(self.tide, query, began_ns - DAY_NS, began_ns + DAY_NS)

        self.wait_for(lambda: len(entries('{service_name=~"sshd|mdadm"}')) >= 1000 + len(texts))
        self.assertEqual(len(entries('{index="syslog", service_name="sshd"}')), 1000)
        found = {}
        for ns, line, labels in entries('{service_name="mdadm"} |= "I/O"'):
            self.assertTrue(began_ns <= ns <= time.time_ns(), ns)
            fields = json.loads(line)
            found[fields.get("message", fields.get("MESSAGE")).strip()] = labels["detected_level"]
        self.assertEqual(found, dict(zip(texts, levels)))

    def test_rsyslog_as_the_manual_configures_it(self):
        program = shutil.which("rsyslogd", path=os.environ["PATH"] + ":/usr/sbin")
        if program is None or not list(pathlib.Path("/usr/lib").glob("*/rsyslog/omelasticsearch.so")):
            self.skipTest("no rsyslog with omelasticsearch here")
        path = self.folder + "/socket"
        pathlib.Path(self.folder, "rsyslog.conf").write_text(
            'module(load="imuxsock" SysSock.Use="off")\ninput(type="imuxsock" Socket="%s")\n' % path
            + self.example("rsyslog")
        )
        self.start(program, "-n", "-i", "NONE", "-f", self.folder + "/rsyslog.conf", cwd=self.folder)
        self.check_syslog(path)

    def test_syslog_ng_as_the_manual_configures_it(self):
        root, path = unpacked_syslog_ng(), self.folder + "/socket"
        (block,) = root.glob("usr/share/syslog-ng/include/scl/elasticsearch/elastic-http.conf")
        (modules,) = {module.parent for module in root.glob("usr/lib/**/libhttp.so")}
        libraries = ":".join({str(library.parent) for library in root.glob("**/lib*.so.*")})
        pathlib.Path(self.folder, "syslog-ng.conf").write_text(
            '@version: current\n@include "%s"\nsource s_src { unix-dgram("%s"); };\n' % (block, path)
            + self.example("syslog-ng")
        )
        state = ["--%s=%s/%s" % (name, self.folder, name) for name in ("persist-file", "pidfile", "control")]
        config = "--cfgfile=%s/syslog-ng.conf" % self.folder
        program = ["env", "LD_LIBRARY_PATH=" + libraries, "no_proxy=*", root / "usr/sbin/syslog-ng"]
        self.start(*program, "-F", "--no-caps", "--module-path=%s" % modules, config, *state, cwd=self.folder)
        self.check_syslog(path)


if __name__ == "__main__":
    unittest.main()
