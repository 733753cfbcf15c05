"""Runs Prometheus' acceptance scripts, each section with its own tenant.

The scripts and their runner are next to the repository, in ../shared/promqltest. floor.json has the number of
evaluations that passed in each script. The test fails if fewer pass. PROMQLTEST_RAISE=1 writes higher numbers to the
file. Those scripts are from Prometheus 3.14. Version 3.16 has changed one result each in start_timestamps.test and
type_and_unit.test, and 3.17 four of NaN in min_of and max_of in functions.test, so these six fail. `Upstream` runs the
scripts of Prometheus 3.17, the reference, of which all must pass."""
import http.client
import http.server
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
import unittest
import urllib.parse

import passes
from long_mode import LONG
from tidemark import Tidemark

HERE = pathlib.Path(__file__).resolve().parent
SCRIPTS = HERE.parents[2] / "shared" / "promqltest"
FLOOR = HERE / "floor.json"
REASONS_SHOWN_MAX = 10


class Forwarder:
    """A proxy that moves all samples of Tidemark to blocks after every nth write, before it returns the response.
    It lets each query do without one pass. `turn` is the number of the pass for the first query."""

    def __init__(self, tide, every, turn):
        self.writes, self.turn = 0, turn
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            # Otherwise each response waits 40 ms for the client's delayed acknowledgement.
            disable_nagle_algorithm = True

            def forward(self):
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
                path = self.path
                if path.startswith("/api/v1/query"):
                    path += ("&" if "?" in path else "?") + urllib.parse.urlencode(passes.in_turn(outer.turn))
                    outer.turn += 1
                status, answer, kind = self.ask(self.command, path, body, headers)
                if self.path.startswith("/api/v1/write") and status < 300:
                    outer.writes += 1
                    if outer.writes % every == 0:
                        done, why, _ = self.ask("POST", "/api/v1/admin/compact?wait=true", b"", {})
                        if done != 204:
                            status, answer = 500, b"compacting: " + why
                self.send_response(status)
                if kind:
                    self.send_header("Content-Type", kind)
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

            do_GET = do_POST = forward

            def ask(self, method, path, body, headers):
                connection = http.client.HTTPConnection("127.0.0.1", tide.port, timeout=60)
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                answer = response.read()
                connection.close()
                return response.status, answer, response.getheader("Content-Type")

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.port = self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()


def with_quoted_names(script):
    """Quotes the names of the series in a script, because the runner reads only ASCII without quotes. Queries stay."""

    def quoted(series):
        indent, name, labels = series.groups()
        labels = re.sub(r'("[^"]*")|([\w.]+)(?==)', lambda part: part[1] or '"%s"' % part[2], labels)
        return '%s{"%s", %s}' % (indent, name, labels)

    return re.sub(r"(?m)^([ \t]+)([\w.]+)\{([^{}]+)\}", quoted, script)


def run_scripts(scripts, every=0, turn=0):
    """Returns the report of the runner. It has rows with line, expr, status and reason for each script. All samples
    move to blocks after each `every` writes; 0 keeps them in memory."""
    with Tidemark(config="query: {use_start_timestamps: true}\n") as tide, tempfile.TemporaryDirectory(
        prefix="tidemark-promqltest-"
    ) as folder:
        forwarder = Forwarder(tide, every, turn) if every else None
        port = forwarder.port if forwarder else tide.port
        report = os.path.join(folder, "report.json")
        done = subprocess.run(
            [
                sys.executable,
                str(SCRIPTS / "run_promtests.py"),
                "--isolate",
                "tenant",
                "--url",
                "http://127.0.0.1:%d" % port,
                "--json",
                report,
                *map(str, scripts),
            ],
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )
        if forwarder:
            forwarder.close()
        if not os.path.exists(report):
            raise RuntimeError("the runner made no report:\n" + done.stdout[-2000:] + done.stderr[-2000:])
        with open(report) as f:
            return json.load(f)["files"]


@unittest.skipUnless((SCRIPTS / "run_promtests.py").exists(), "the acceptance scripts are not at ../shared/promqltest")
class Promqltest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.scripts = sorted(SCRIPTS.glob("*.test"))
        cls.in_memory = run_scripts(cls.scripts)

    def test_samples_in_blocks_answer_the_same_without_any_one_pass(self):
        """Moves all samples to blocks after every second write, so that results combine blocks and memory. The long
        mode also moves them after each write, and runs until each query has done without each pass."""
        for turn in range(len(passes.PASSES) if LONG else 1):
            every = 2 - turn % 2
            blocks = run_scripts(self.scripts, every, turn)
            for name, report in self.in_memory.items():
                there = {(row["line"], row["expr"]): row for row in blocks[name]["rows"]}
                for row in report["rows"]:
                    other = there[(row["line"], row["expr"])]
                    with self.subTest(script=name, line=row["line"], every=every):
                        self.assertEqual(
                            row["status"], other["status"], other["expr"] + ": " + str(other["reason"])[:300]
                        )

    def test_no_script_falls_below_its_floor(self):
        self.assertTrue(self.scripts, "no scripts in ../shared/promqltest")
        files = self.in_memory
        floor = json.loads(FLOOR.read_text())
        passed, below = {}, []
        for name, report in sorted(files.items()):
            failed = [row for row in report["rows"] if row["status"] == "fail"]
            passed[name] = report["evals"] - len(failed)
            print("%-28s %4d of %4d passed, floor %4d" % (name, passed[name], report["evals"], floor.get(name, 0)))
            if passed[name] < floor.get(name, 0):
                below += ["%s: %d passed, floor %d" % (name, passed[name], floor[name])]
                below += [
                    "  line %d: %s\n    %s" % (row["line"], row["expr"], row["reason"][:300])
                    for row in failed[:REASONS_SHOWN_MAX]
                ]
        print("%d of %d passed" % (sum(passed.values()), sum(report["evals"] for report in files.values())))
        self.assertEqual(sorted(set(floor) - set(files)), [], "scripts with a floor are gone")
        self.assertEqual(below, [], "\n" + "\n".join(below))
        risen = {name: max(passed.get(name, 0), floor.get(name, 0)) for name in sorted({*passed, *floor})}
        if risen != floor:
            if os.environ.get("PROMQLTEST_RAISE"):
                FLOOR.write_text(json.dumps(risen, indent=4) + "\n")
            print("more passes than floor.json says; PROMQLTEST_RAISE=1 raises it")


@unittest.skipUnless(
    (SCRIPTS / "run_promtests.py").exists(), "the runner of the scripts is not at ../shared/promqltest"
)
@unittest.skipUnless(os.environ.get("PROMQLTEST_UPSTREAM"), "`scripts/test.sh clients` runs it, because it needs Go")
class Upstream(unittest.TestCase):
    def test_all_scripts_of_the_pinned_prometheus_pass(self):
        import programs

        module = programs.go_module("promqltest", "github.com/prometheus/prometheus")
        with tempfile.TemporaryDirectory() as folder:
            for script in (module / "promql/promqltest/testdata").glob("*.test"):
                pathlib.Path(folder, script.name).write_text(with_quoted_names(script.read_text()))
            files = run_scripts(sorted(pathlib.Path(folder).iterdir()))
        rows = [dict(row, script=name) for name, report in files.items() for row in report["rows"]]
        self.assertGreater(len(rows), 2500)
        self.assertEqual([row for row in rows if row["status"] not in ("pass", "soft")], [])  # "soft": other wording.


if __name__ == "__main__":
    unittest.main()
