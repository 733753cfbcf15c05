"""tidemark bench measures a store, and says when samples are missing."""
import contextlib
import html.parser
import http.server
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
import unittest

from tidemark import PROGRAM, Tidemark

# Steps of a second, so that the test is short. What is measured does not matter here.
SHORT = ("--interval", "1s", "--step", "1s", "--series", "2k", "--write-p99", "0s", "--query-p99", "0s", "--lag", "5m")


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
    """Passes requests on to server.tide. For range queries, it first calls server.fault, which may return a response."""

    protocol_version = "HTTP/1.1"
    reply, log_message = Forgetful.reply, Forgetful.log_message

    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        response = self.server.fault() if "query_range" in self.path else None
        if response is None:
            reply = self.server.tide.request(self.command, self.path, body, dict(self.headers))
            response = reply.status, reply.body
        with contextlib.suppress(OSError):
            self.reply(*response)

    do_POST = do_GET


class Page(html.parser.HTMLParser):
    """Checks that tags are closed, and that the page needs nothing from elsewhere."""

    def __init__(self, text):
        super().__init__()
        self.open, self.text, self.count = [], "", {}
        self.feed(text)
        assert not self.open, self.open

    def handle_starttag(self, tag, attrs):
        self.count[tag] = self.count.get(tag, 0) + 1
        assert not {name for name, _ in attrs} & {"src", "href"}, (tag, attrs)
        if tag not in ("meta", "br"):
            self.open.append(tag)

    def handle_startendtag(self, tag, attrs):
        self.count[tag] = self.count.get(tag, 0) + 1

    def handle_endtag(self, tag):
        assert self.open.pop() == tag, tag

    def handle_data(self, data):
        self.text += data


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

    def test_failed_empty_and_unanswered_queries_break_an_objective(self):
        ended = threading.Event()
        self.addCleanup(ended.set)
        proxy = self.serve(Proxy)
        with Tidemark() as proxy.tide:
            for proxy.fault, limit, objective, words in (
                (lambda: (422, b'{"error":"too much"}'), "0", "query_failures", "too much"),
                (lambda: (200, b'{"data":{"result":[]}}'), "0", "query_failures", "is empty"),
                (lambda: ended.wait() and (503, b""), "500ms", "query_p99_s", "one query of 100"),
            ):
                # The series grow slowly, so the run goes on until a step has met such a query.
                options = ("--series", "200", "--grow", "1.01", "--queries", "20", "--query-p99", limit)
                done = bench("http://127.0.0.1:%d" % proxy.server_port, *SHORT, *options, "--save", self.path("a.json"))
                self.assertEqual(self.read("a.json")["broke"]["objective"], objective, done.stdout)
                self.assertIn(words, done.stdout)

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
        page = Page(done.stdout)
        self.assertIn("For 3 k series, take tidemark", page.text)
        self.assertIn("<small>", page.text)
        self.assertEqual(page.count["svg"], 4)

    def test_a_report_says_nothing_about_loads_that_were_not_tried(self):
        def profile(label, steps, broke=False, **last):
            steps = [
                {"series": series, "seconds": 1, "processes": [{"cpu_s": 1, "rss_bytes_max": 1e8}]} for series in steps
            ]
            steps[-1].update(last)
            with open(self.path(label), "w", encoding="utf-8") as file:
                json.dump(
                    {
                        "format": 1,
                        "target": {"label": label},
                        "steps": steps,
                        "broke": {"step": len(steps) - 1, "why": "Slow."} if broke else None,
                    },
                    file,
                )
            return self.path(label)

        ended, large = profile("ended", [1000]), profile("large", [1000, 8000])
        broken, tool = profile("broken", [1000, 2000], True), profile("tool", [1000, 2000], True, tool_is_limit=True)
        for series, files, said, not_said in [
            (
                "2M",
                [ended],
                ["ended holds 1 k series; 2 M were not tried", "more than 1 k series", "--history"],
                "objective broke at",
            ),
            ("8k", [broken], ["8 k were not tried", "not tried; an objective broke at 2 k"], "or more"),
            ("2k", [broken], ["an objective broke at 2 k"], "not tried"),
            ("2k", [tool], ["2 k were not tried", "1 k or more"], "objective broke at"),
            ("8k", [ended, large], ["large holds 8 k series", "not tried"], "only one"),
            ("8k", [broken, large], ["For 8 k series, take large", "only one"], "were not tried"),
        ]:
            with self.subTest(series=series, files=files):
                text = Page(bench("report", "--series", series, *files).stdout).text
                for words in said:
                    self.assertIn(words, text)
                self.assertNotIn(not_said, text)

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
            text = Page(file.read()).text
        for words in ("tidemark with a history of 1d", "p99 by service", "Blocks after compaction"):
            self.assertIn(words, text)

    def test_what_a_store_refuses_of_a_history_is_a_result(self):
        short = ("--history", "3d", "--interval", "1h", "--series", "92", "--save", self.path("a.json"))
        with Tidemark(config="query: {max_samples: 200}\nlimits: {tenants: [{name: short, retention: 1d}]}\n") as tide:
            url = "http://127.0.0.1:%d" % tide.port
            done = bench(url, *short)
            self.assertEqual(done.returncode, 0, done.stderr)
            queries = {query["name"]: query for query in self.read("a.json")["history"]["queries"]}
            self.assertIn("first_s", queries["max_over_time"])
            self.assertIn("status 422", queries["p99 by service"]["failure"])
            self.assertIn("Failed.", Page(bench("report", self.path("a.json")).stdout).text)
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

    def test_a_recording_is_replayed(self):
        with open(self.path("page"), "w", encoding="utf-8") as file:
            file.write(
                '# TYPE wheels_total counter\nwheels_total{axle="front"} 10\nwheels_total{axle="back"} 20\ntyre 1.5\n'
            )
        with Tidemark() as tide:
            done = bench(
                "http://127.0.0.1:%d" % tide.port,
                *SHORT,
                "--like",
                self.path("page"),
                "--series",
                "30",
                "--series-max",
                "30",
                "--seed",
                "6",
                "--churn",
                "0",
                "--save",
                self.path("a.json"),
            )
            self.assertEqual(done.returncode, 0, done.stderr)
            found = tide.query(
                'count by (axle) (last_over_time(wheels_total{cluster="bench-6"}[10m]))', time.time() + 1
            )
            self.assertEqual({r["metric"]["axle"]: r["value"][1] for r in found}, {"front": "10", "back": "10"})
            self.assertEqual(self.read("a.json")["fleet"]["kind"], "recording")

    def test_wrong_calls_say_what_is_wrong(self):
        with open(self.path("x.json"), "w", encoding="utf-8") as file:
            file.write("{}")
        for arguments, status, text in (
            (("http://x", "--series", "many"), 2, "--series"),
            (("http://x", "--no"), 2, "--no"),
            ((), 2, "one URL"),
            (("http://127.0.0.1:1",), 1, "127.0.0.1"),
            (("report",), 2, "files"),
            (("report", self.path("x.json")), 1, "profile"),
            (("load",), 2, "--url"),
            (("http://x", "--history", "1m"), 2, "intervals"),
            (("http://x", "--lifetime", "1s"), 2, "live"),
        ):
            done = bench(*arguments)
            self.assertEqual(done.returncode, status, (arguments, done.stderr))
            self.assertIn(text, done.stderr)


if __name__ == "__main__":
    unittest.main()
