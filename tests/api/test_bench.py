"""tidemark bench measures a store, and says when samples are missing."""
import contextlib
import http.server
import json
import os
import re
import signal
import subprocess
import tempfile
import threading
import time
import unittest

from tidemark import PROGRAM, Tidemark

# Steps of a second, so that the test is short. What is measured does not matter here.
PATIENT = ("--write-p99", "0s", "--query-p99", "0s", "--lag", "5m", "--connections", "2")
SHORT = ("--interval", "1s", "--step", "1s", "--fill", "2m", "--series", "2k", *PATIENT)


def bench(*arguments, **options):
    return subprocess.run(
        [PROGRAM, "bench", *arguments], capture_output=True, text=True, timeout=300, check=False, **options
    )


class Forgetful(http.server.BaseHTTPRequestHandler):
    """A store with the paths of Mimir that acknowledges all samples. It shows the first ones, and forgets the
    others."""

    protocol_version = "HTTP/1.1"

    def reply(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.reply(
            200,
            b'mimir_build_info{branch="x",goversion="go1",version="9.9.9"} 1\nprocess_cpu_seconds_total 3\n'
            b"process_resident_memory_bytes 1e+08\n",
        )

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/api/v1/push":
            self.reply(200)
        elif not self.path.startswith("/prometheus/api/v1/query"):
            self.reply(404)
        else:
            self.reply(
                200, b'{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"7"]}]}}'
            )

    def log_message(self, *_):
        pass


class Proxy(http.server.BaseHTTPRequestHandler):
    """Passes requests on to server.tide. server.fault gets the path, the body and a function that does so, and
    returns the response."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    reply, log_message = Forgetful.reply, Forgetful.log_message

    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))

        def forward():
            reply = self.server.tide.request(self.command, self.path, body, dict(self.headers))
            return reply.status, reply.body

        with contextlib.suppress(OSError):
            self.reply(*self.server.fault(self.path, body, forward))

    do_POST = do_GET


def report_data(page):
    """Returns the JSON in a report. The tests in web/ check what the page makes of it."""
    return json.loads(re.search(r'id="report">([^<]*)<', page)[1])


class Bench(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tidemark-bench-")
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    def path(self, name):
        return os.path.join(self.folder, name)

    def read(self, name):
        with open(self.path(name), encoding="utf-8") as file:
            return json.load(file)

    def serve(self, handler):
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server

    def proxy(self):
        server = self.serve(Proxy)
        server.tide = self.enterContext(Tidemark())
        return server

    def record(self, page):
        """Returns the path of a recording of exposition text."""
        with open(self.path("page"), "w", encoding="utf-8") as file:
            file.write(page)
        subprocess.run([PROGRAM, "record", file.name, "-o", self.path("recording")], capture_output=True, check=True)
        return self.path("recording")

    def run_small(self, port, *options, status=0):
        """Returns the output and the saved run."""
        done = bench(
            "http://127.0.0.1:%d" % port,
            *SHORT,
            "--fill",
            "30s",
            *(() if "--recording" in options else ("--queries", "20")),
            "--save",
            self.path("a.json"),
            *options,
        )
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout, self.read("a.json")

    def test_failed_empty_wrong_and_missing_answers_break_an_objective(self):
        ended, queried = threading.Event(), threading.Event()
        self.addCleanup(ended.set)

        def graphs(respond):
            return lambda path, body, forward: respond() if "range" in path and b"nocache" not in body else forward()

        def raise_values(path, _, forward):
            status, body = forward()
            return status, re.sub(rb',"(\d+)', lambda n: b',"1' + n[1], body) if "range" in path else body

        def stall_writes(path, body, forward):
            if "range" in path:
                queried.set()
            if "write" in path and queried.is_set():
                ended.wait()
            return forward()

        replay = ("--recording", self.record("wheels_total 10\n"), "--tenant", "replay", "--step", "20s")
        proxy = self.proxy()
        for seed, (proxy.fault, more, objective, words) in enumerate(
            (
                (graphs(lambda: (422, b'{"error":"too much"}')), (), "query_failures", "too much"),
                (graphs(lambda: (200, b'{"data": {"result": []}}')), (), "query_failures", "is empty"),
                (
                    graphs(lambda: ended.wait() and (503, b"")),
                    ("--query-p99", "500ms"),
                    "query_p99_s",
                    "one query of 100",
                ),
                (raise_values, (), "wrong_answers", "instead of"),
                (raise_values, replay, "wrong_answers", "instead of"),
                (stall_writes, ("--lag", "2s", "--step", "1m"), "lag_s", "newest readable"),
            )
        ):
            # The series grow slowly, so the run goes on until a step has met such a query.
            options = ("--series", "200", "--grow", "1.01", "--series-max", "240", "--seed", str(seed), *more)
            text, saved = self.run_small(proxy.server_port, *options, status=3 * (objective == "wrong_answers"))
            self.assertEqual(saved["broke"]["objective"], objective, text)
            self.assertIn(words, text)

    def test_the_limit_is_narrowed_to_a_tenth(self):
        proxy = self.proxy()
        limited = "limits: {max_global_series_per_user: 1000}\n"

        def reset(path, _, forward):
            if path != "/reset":
                return forward()
            proxy.tide = self.enterContext(Tidemark(config=limited))
            return 200, b""

        proxy.fault = reset
        command = "curl -s http://127.0.0.1:%d/reset" % proxy.server_port
        text, saved = self.run_small(
            proxy.server_port, "--series", "500", "--grow", "3", "--step", "200ms", "--reset", command
        )
        held, broke = saved["steps"][saved["broke"]["step"] - 1 :][:2]
        self.assertTrue(700 < held["series"] < broke["series"] <= 1.1 * held["series"] < 1400, text)
        self.assertEqual((held["broke"], held["flushed"], saved["broke"]["resource"]), (None, True, "limits"))
        self.assertIn("The limit is between", text)

    def test_the_recovery_from_incidents_is_measured(self):
        proxy, refuses_until = self.proxy(), float("inf")

        def refuse(path, _, forward):
            nonlocal refuses_until
            if "query" in path and refuses_until == float("inf"):  # The senders are back.
                refuses_until = time.monotonic() + 1.5
            return (503, b"out of memory") if "write" in path and time.monotonic() < refuses_until else forward()

        proxy.fault = refuse
        options = "--series 184 --churn 0 --fill 0 --catch-up 1m --rollout 1s --step 1500ms".split()
        _, saved = self.run_small(proxy.server_port, *options, "--seed", "1")
        self.assertEqual([incident["kind"] for incident in saved["incidents"]], ["catch-up", "rollout"])
        self.assertGreater(saved["incidents"][0]["recovered_s"], 1.4)
        counts = sorted(int(s["value"][1]) for s in proxy.tide.query("count_over_time(up[1h])", time.time()))
        self.assertEqual((len(counts), counts[2] >= 59), (4, True))
        sentences = report_data(bench("report", self.path("a.json")).stdout)["runs"][0]["sentences"]
        self.assertIn("After a rollout of 1s", sentences["incidents"][1])
        refuses_until += 1000
        text, _ = self.run_small(proxy.server_port, *options, "--recovery", "1s", "--seed", "2", status=3)
        self.assertIn("did not recover", text)

    def test_a_generator_that_fails_ends_the_run(self):
        done = bench("http://127.0.0.1:%d" % self.serve(Forgetful).server_port, *SHORT, "--generator", "false")
        self.assertEqual(done.returncode, 1)
        self.assertIn("the generator `false` has ended", done.stderr)

    def test_a_run_counts_what_is_there_and_makes_a_report(self):
        with Tidemark() as tide:
            url = "http://127.0.0.1:%d" % tide.port
            done = bench(
                url,
                *SHORT,
                "--series-max",
                "4k",
                "--churn",
                "0",
                "--seed",
                "5",
                "--save",
                self.path("a.json"),
                "--data-dir",
                tide.data_dir,
                "--process",
                str(tide.process.pid),
            )
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertIn("It holds 4,000 series", done.stdout)
            profile = self.read("a.json")
            self.assertEqual([step["series"] for step in profile["steps"]], [2000, 4000])
            self.assertEqual(profile["target"]["name"], "tidemark")
            self.assertIsNone(profile["broke"])
            self.assertEqual(profile["check"]["missing"], 0)
            names = tide.get("/api/v1/label/__name__/values").json()["data"]
            self.assertGreater(len(names), 20)
            counts = [
                tide.query('sum(count_over_time(%s{cluster="bench-5"}[10m]))' % name, time.time() + 1)
                for name in names
                if name != "tidemark_bench_probe"
            ]
            stored = sum(int(count[0]["value"][1]) for count in counts)
            # Answers to the last requests may have been late.
            self.assertGreaterEqual(stored, profile["steps"][-1]["samples_total"])
            self.assertLess(stored, 1.5 * profile["steps"][-1]["samples_total"])
            # The series of both steps have their past.
            fewest = tide.query('min(count_over_time(http_requests_total{cluster="bench-5"}[10m]))', time.time())
            self.assertGreaterEqual(int(fewest[0]["value"][1]), 120)
            process = profile["steps"][-1]["processes"][0]
            self.assertGreater(process["rss_bytes_max"], 1e6)
            self.assertGreater(process["disk_bytes"], 0)

            # A limit that no store keeps.
            done = bench(url, *SHORT, "--memory", "1MB", "--label", "<small>", "--save", self.path("b.json"))
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual(self.read("b.json")["broke"]["objective"], "memory_bytes")
            self.assertIn("GB of memory", done.stdout)
        done = bench("report", "--series", "3k", self.path("a.json"), self.path("b.json"))
        self.assertEqual(done.returncode, 0, done.stderr)
        report = report_data(done.stdout)
        self.assertEqual(report["series"], 3000)
        self.assertEqual([item["run"] for item in report["runs"]], [self.read("a.json"), self.read("b.json")])
        self.assertIn("more than 4 k series", report["runs"][0]["sentences"]["untried"])

    def test_a_history_with_churn_is_written_and_queried(self):
        with Tidemark() as tide:
            done = bench(
                "http://127.0.0.1:%d" % tide.port,
                "--history",
                "1d",
                "--series",
                "184",
                "--lifetime",
                "2h",
                "--seed",
                "7",
                "--save",
                self.path("a.json"),
                "--report",
                self.path("a.html"),
            )
            self.assertEqual(done.returncode, 0, done.stderr)
            stored = tide.get("/api/v1/series?match[]=%7Bcluster%3D%22bench-7%22%7D&start=0").json()["data"]
            blocks = tide.block_stats()
        profile = self.read("a.json")
        history = profile["history"]
        self.assertEqual((history["series_total"], len(stored)), (12 * 184, 12 * 184))
        self.assertEqual((history["samples"], history["blocks_bytes"]), (288 * 184, blocks["bytes"]))
        self.assertEqual(profile["check"]["missing"], 0)
        self.assertEqual([query["first_s"] > 0 for query in history["queries"]], [True] * 4)
        self.assertIn("Not tried: a history of more than 1d", done.stdout)
        with open(self.path("a.html"), encoding="utf-8") as file:
            self.assertEqual(report_data(file.read())["runs"][0]["run"], profile)

    def test_what_a_store_refuses_of_a_history_is_a_result(self):
        short = ("--history", "3d", "--interval", "1h", "--series", "92", "--save", self.path("a.json"))
        with Tidemark(config="query: {max_samples: 200}\nlimits: {tenants: [{name: short, retention: 1d}]}\n") as tide:
            url = "http://127.0.0.1:%d" % tide.port
            done = bench(url, *short)
            self.assertEqual(done.returncode, 0, done.stderr)
            queries = {query["name"]: query for query in self.read("a.json")["history"]["queries"]}
            self.assertIn("first_s", queries["max_over_time"])
            self.assertIn("status 422", queries["p99 by service"]["failure"])
            done = bench(url, *short, "--tenant", "short")
            self.assertIn("did not take the history", done.stdout)
            self.assertIn("Not tried: any query", done.stdout)

    def test_acknowledged_samples_that_are_missing_are_noticed(self):
        server = self.serve(Forgetful)
        done = bench(
            "http://127.0.0.1:%d" % server.server_port, *SHORT, "--series-max", "2k", "--save", self.path("a.json")
        )
        self.assertEqual(done.returncode, 3, done.stderr)
        profile = self.read("a.json")
        self.assertEqual((profile["target"]["name"], profile["target"]["version"]), ("mimir", "9.9.9"))
        self.assertEqual(profile["broke"]["objective"], "lost_samples")
        self.assertEqual(profile["check"]["missing"], profile["check"]["acknowledged"] - 7)

    def test_an_interrupted_run_tells_what_it_has_measured(self):
        with Tidemark() as tide:
            command = [
                PROGRAM,
                "bench",
                "http://127.0.0.1:%d" % tide.port,
                *SHORT,
                "--grow",
                "1.01",
                "--save",
                self.path("a.json"),
            ]
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
                for line in process.stdout:
                    if line.split()[:1] == ["2,000"]:  # The first step is done.
                        process.send_signal(signal.SIGINT)
                        break
                rest = process.stdout.read()
                self.assertEqual(process.wait(timeout=60), 0)
            self.assertIn("Interrupted", rest)
            self.assertGreaterEqual(len(self.read("a.json")["steps"]), 1)

    def test_wrong_calls_say_what_is_wrong(self):
        with open(self.path("x.json"), "w", encoding="utf-8") as file:
            file.write("{}")
        for arguments, status, text in (
            (("http://x", "--series", "many"), 2, "--series"),
            (("http://x", "--no"), 2, "--no"),
            ((), 2, "one URL"),
            (("http://127.0.0.1:1",), 1, "127.0.0.1"),
            (("report",), 2, "files"),
            (("report", self.path("x.json")), 1, "x.json is not a run"),
            (("http://x", "--multiple", "2"), 2, "--recording"),
            (("http://x", "--queries-from", "a"), 2, "unknown option --queries-from"),
            (("http://x", "--viewers", "2"), 2, "--recording"),
            (("http://x", "--series", "2k", "--series-max", "1k"), 2, "--steps 1"),
            (("http://x", "--rollout", "1s"), 2, "intervals"),
            (("load",), 2, "--url"),
            (("http://x", "--history", "1m"), 2, "intervals"),
            (("http://x", "--lifetime", "1s"), 2, "live"),
        ):
            done = bench(*arguments)
            self.assertEqual(done.returncode, status, (arguments, done.stderr))
            self.assertIn(text, done.stderr)


if __name__ == "__main__":
    unittest.main()
