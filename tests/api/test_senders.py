"""Real senders write to Tidemark at the same time with their default settings, and no sample is missing. Each scrapes
its own page, which counts the scrapes. An npm client pushes samples. A test is skipped if its sender is not
available."""
import concurrent.futures
import http.server
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import threading
import time
import unittest

import oracle
from tidemark import Tidemark, free_port
from waiting import TIMEOUT_S

ROOT = pathlib.Path(__file__).resolve().parents[2]
SCRAPES, SERIES = 3, 200
UNAVAILABLE = 3  # The exit code of scripts/get-*.sh if a program is not available.
CLIENT = "prometheus-remote-write@0.5.1"


def scraped(n):
    """Returns the n-th page, with unsorted labels and some without a value."""
    return "# TYPE requests counter\n" + "".join(
        'requests{zone="z%d",code="200",App="",method="get",id="%d"} %d\n' % (i % 7, i, n * SERIES + i)
        for i in range(SERIES)
    )


class Target:
    """A page that can be scraped a given number of times."""

    def __init__(self):
        served = [0]

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                served[0] += 1
                body = scraped(served[0]).encode() if served[0] <= SCRAPES else b""
                self.send_response(200 if body else 503)
                self.send_header("Content-Type", "text/plain; version=0.0.4")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.address = "127.0.0.1:%d" % self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()


def fetched(*command):
    """Returns the path that a script prints. Raises SkipTest if the program is not available."""
    done = subprocess.run(
        [str(ROOT / "scripts" / command[0]), *command[1:]], capture_output=True, text=True, timeout=300, check=False
    )
    if done.returncode == UNAVAILABLE:
        raise unittest.SkipTest(done.stderr.strip())
    if done.returncode != 0:
        raise RuntimeError("%s failed:\n%s" % (command[0], done.stderr))
    return done.stdout.strip()


def old_vmagent():
    return os.environ.get("VMAGENT_OLD") or fetched("get-vmagent.sh", "old")


def new_vmagent():
    return os.environ.get("VMAGENT_NEW") or fetched("get-vmagent.sh", "new")


def prometheus3():
    try:
        return oracle.binary()
    except oracle.Unavailable as why:
        raise unittest.SkipTest(str(why)) from why


def installed(program):
    path = shutil.which(program)
    if path is None:
        raise unittest.SkipTest("no %s here" % program)
    return path


def debians_prometheus():
    return installed("prometheus")


def npm_client():
    """Returns a directory with the npm client."""
    folder = ROOT / "build" / "npm"
    if not (folder / "node_modules" / "prometheus-remote-write").is_dir():
        done = subprocess.run(
            [
                installed("npm"),
                "install",
                "--no-audit",
                "--no-fund",
                "--ignore-scripts",
                "--prefix",
                str(folder),
                CLIENT,
            ],
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        if done.returncode != 0:
            raise unittest.SkipTest("npm cannot install %s: %s" % (CLIENT, done.stderr[-300:]))
    return folder


class Sender:
    """A process that scrapes its own target and writes the samples to `url`. `labels` are those that its configuration
    adds."""

    def __init__(self, name, path, url, folder):
        _, flags, self.labels = SENDERS[name]
        self.target, self.folder = Target(), folder + "/" + name
        self.labels = dict(self.labels, job=name, instance=self.target.address)
        os.mkdir(self.folder)
        config = {
            "global": {"scrape_interval": "5s"},  # Also the timeout. A scrape that runs into it loses its page.
            "scrape_configs": [{"job_name": name, "static_configs": [{"targets": [self.target.address]}]}],
        }
        command = flags(config, url, self.folder)
        with open(self.folder + "/config.yml", "w") as f:
            json.dump(config, f)  # JSON is YAML.
        with open(self.folder + "/log", "w") as log:
            self.process = subprocess.Popen([path, *command], stdout=log, stderr=log, cwd=self.folder)

    def wanted(self):
        """{label set: values}"""
        return {
            tuple(
                sorted(
                    dict(
                        self.labels, __name__="requests", zone="z%d" % (i % 7), code="200", method="get", id=str(i)
                    ).items()
                )
            ): [str(n * SERIES + i) for n in range(1, SCRAPES + 1)]
            for i in range(SERIES)
        }

    def close(self):
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.target.close()


def vmagent_flags(config, url, folder):
    return [
        "-promscrape.config=config.yml",
        "-remoteWrite.url=" + url,
        "-remoteWrite.tmpDataPath=" + folder + "/queue",
        "-httpListenAddr=127.0.0.1:%d" % free_port(),
    ]


def vmagent_flags_with_labels(config, url, folder):
    config["global"]["external_labels"] = {"cluster": "x"}
    return vmagent_flags(config, url, folder) + ["-remoteWrite.label=Dc=a"]


def prometheus_flags(config, url, folder, **remote_write):
    config["global"]["external_labels"] = {"cluster": "x", "empty": ""}
    # By default Prometheus waits five seconds before it sends an incomplete request.
    config["remote_write"] = [dict(remote_write, url=url, queue_config={"batch_send_deadline": "200ms"})]
    return [
        "--config.file=config.yml",
        "--storage.tsdb.path=" + folder + "/data",
        "--web.listen-address=127.0.0.1:%d" % free_port(),
    ]


def prometheus_flags_2(config, url, folder):
    return prometheus_flags(config, url, folder, protobuf_message="io.prometheus.write.v2.Request")


SENDERS = {  # Program, flags, and the labels that the configuration adds.
    "vmagent of Debian 12": (old_vmagent, vmagent_flags, {}),
    "newest vmagent": (new_vmagent, vmagent_flags, {}),
    "newest vmagent with labels": (new_vmagent, vmagent_flags_with_labels, {"cluster": "x", "Dc": "a"}),
    "Prometheus 3, version 1.0": (prometheus3, prometheus_flags, {"cluster": "x"}),
    "Prometheus 3, version 2.0": (prometheus3, prometheus_flags_2, {"cluster": "x"}),
    "Debian's own Prometheus": (debians_prometheus, prometheus_flags, {"cluster": "x"}),
}


class Senders(unittest.TestCase):
    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="tidemark-senders-")
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        self.tide = self.enterContext(Tidemark())
        self.url = "http://127.0.0.1:%d/api/v1/write" % self.tide.port

    def held(self, selector):
        result = self.tide.query(selector + "[10m]", time.time() + 60)
        return {tuple(sorted(series["metric"].items())): [value for _, value in series["values"]] for series in result}

    def nothing_was_refused(self):
        metrics = self.tide.metrics()
        for name in ("requests", "samples"):
            self.assertEqual(metrics['tide_distributor_%s_total{outcome="refused"}' % name], 0, self.tide.log_tail())

    def test_all_that_they_scrape_is_there(self):
        with concurrent.futures.ThreadPoolExecutor() as pool:  # Each download takes a while.
            paths = {program: pool.submit(program) for program, _, _ in SENDERS.values()}
        started = {}
        for name, (program, _, _) in SENDERS.items():
            with self.subTest(sender=name):
                # Otherwise the test is skipped.
                started[name] = Sender(name, paths[program].result(), self.url, self.folder)
                self.addCleanup(started[name].close)
        deadline = time.monotonic() + TIMEOUT_S
        for name, sender in started.items():
            with self.subTest(sender=name):
                wanted, selector = sender.wanted(), "requests{job=%s}" % json.dumps(name)
                while self.held(selector) != wanted and time.monotonic() < deadline:
                    time.sleep(0.2)
                held = self.held(selector)
                self.assertEqual(len(held), SERIES)
                self.assertEqual([labels for labels in wanted if held.get(labels) != wanted[labels]][:3], [])
                self.assertGreaterEqual(len(self.tide.query("up{job=%s}" % json.dumps(name), time.time())), 1)
        self.nothing_was_refused()

    def test_a_client_of_npm(self):
        """The client sends unsorted labels and no Content-Encoding."""
        folder, node = npm_client(), installed("node")
        script = """
            const { pushTimeseries } = require("prometheus-remote-write");
            const series = [...Array(%d).keys()].map((i) => ({
                labels: { __name__: "pushed", zone: "z", app: "", id: String(i), Code: "200" }, samples: [{ value: i, timestamp: Date.now() }] }));
            pushTimeseries(series, { url: "%s", fetch }).then((r) => console.log(r.status, r.errorMessage));
        """ % (
            SERIES,
            self.url,
        )
        done = subprocess.run([node, "-e", script], cwd=folder, capture_output=True, text=True, timeout=60, check=False)
        self.assertTrue(done.stdout.startswith("204"), done)
        held = self.held("pushed")
        self.assertEqual(
            held,
            {(("Code", "200"), ("__name__", "pushed"), ("id", str(i)), ("zone", "z")): [str(i)] for i in range(SERIES)},
        )
        self.nothing_was_refused()


if __name__ == "__main__":
    unittest.main()
