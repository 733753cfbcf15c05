"""Files of lines and of spans are recorded, and replayed at a multiple."""
import gzip
import json
import pathlib
import subprocess
import tempfile
import time
import unittest

from tidemark import PROGRAM, Tidemark

START_S = 1700000000
# They are written within 100 s.
LINES = "".join(
    "2026-01-31T10:%02d:%02dZ level=info request=%010x\n" % (n // 60, n % 60, 0xABC00 + n) for n in range(101)
)


def run(*arguments):
    return subprocess.run([PROGRAM, *map(str, arguments)], capture_output=True, text=True, timeout=300, check=False)


def export(trace, **more):
    """Returns a request in JSON with a trace of two spans, which begins `trace` seconds after the start."""
    start_ns = (START_S + trace) * 10**9
    times = {"startTimeUnixNano": str(start_ns), "endTimeUnixNano": str(start_ns + 10**8)}
    root = {"traceId": "%032x" % (trace + 1), "spanId": "%016x" % 1, "name": 'GET "}{', **times, **more}
    child = {**root, "spanId": "%016x" % 2, "parentSpanId": root["spanId"], "name": "SELECT"}
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]}
    return json.dumps({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": [child, root]}]}]}) + "\n"


def protobuf_export(trace):
    """Returns a request in protobuf with one span."""

    def field(number, content):
        return bytes([number << 3 | 2, len(content)]) + content

    start = bytes([7 << 3 | 1]) + ((START_S + trace) * 10**9).to_bytes(8, "little")
    return field(1, field(2, field(2, field(1, bytes([trace + 1] * 16)) + field(2, bytes([1] * 8)) + start)))


class Signals(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.recording = self.folder / "recording"

    def write(self, name, content):
        content = content.encode() if isinstance(content, str) else content
        (self.folder / name).write_bytes(gzip.compress(content) if name.endswith(".gz") else content)
        return self.folder / name

    def record(self, *arguments):
        done = run("record", *arguments, "-o", self.recording, "--json")
        self.assertEqual(done.returncode, 0, done.stderr)
        return json.loads(done.stdout)

    def record_both(self, *sources):
        spans = self.write("spans.json", "".join(map(export, range(11))))
        return self.record(*sources, "--lines", self.write("my app.log.gz", LINES), "--spans", spans)

    def test_rates_come_from_the_data_or_from_options(self):
        summary = self.record_both()
        self.assertEqual(summary["logs"], [{"name": "my_app.log", "lines": 101, "bytes_per_s": len(LINES) / 100}])
        self.assertEqual((summary["spans"], summary["spans_per_s"], summary["left_out"]), (22, 2.2, []))
        files = "--lines", self.write("a", "one\r\n\ntwo"), "--lines", self.write("b", "x" * 23 + "\n")
        summary = self.record(*files, "--lines-per-day", 4 * 86400)
        self.assertEqual([(log["lines"], log["bytes_per_s"]) for log in summary["logs"]], [(2, 1), (1, 3)])

    def test_a_long_span_does_not_lower_the_rate(self):
        long = export(0, startTimeUnixNano="1000000000")
        summary = self.record("--spans", self.write("spans.json", long + "".join(map(export, range(1, 11)))))
        self.assertEqual(summary["spans_per_s"], 2.2)

    def test_spans_are_read_in_each_form(self):
        requests = [protobuf_export(trace) for trace in range(3)]
        for name, content, spans in (
            ("bare", b"".join(requests), 3),
            ("lengths.gz", b"".join(len(request).to_bytes(4, "big") + request for request in requests), 3),
            ("indented", json.dumps(json.loads(export(0)), indent=2), 2),
        ):
            summary = self.record("--spans", self.write(name, content), "--spans-per-second", 7)
            self.assertEqual((summary["spans"], summary["spans_per_s"], summary["left_out"]), (spans, 7, []), name)

    def test_what_is_not_recorded_is_named(self):
        spans = export(0) + export(1, traceId="") + export(0) + '{"resourceLogs":[]}' + export(2) + export(3)[:90]
        summary = self.record(
            *("--spans", self.write("spans", spans), "--lines-size", "2kB"),
            *("--lines", self.write("empty", ""), "--lines", self.write("app", LINES)),
        )
        self.assertEqual((summary["spans"], summary["logs"][0]["lines"]), (4, 2000 // LINES.index("\n2") - 1))
        self.assertEqual(
            [item["what"].split(" after")[0] for item in summary["left_out"]],
            ["empty", "app", "3 of the requests of spans", "spans"],
        )
        self.assertIn("no valid trace ID", summary["left_out"][2]["reason"])

    def test_bad_input_gets_an_error_that_names_it(self):
        for arguments, status, words in (
            (("--lines", self.folder / "absent"), 1, "absent"),
            (("--lines", self.write("binary", b"\x7fELF\0")), 1, "binary is neither text"),
            (("--lines", self.write("cut", gzip.compress(LINES.encode())[:-30])), 1, "cut: unexpected end"),
            (("--lines", self.write("timeless", "a\nb\n")), 1, "--lines-per-day"),
            (("--spans", self.write("text", LINES)), 1, "text has no spans"),
            (("--spans", self.write("huge", b"\3\xff\xff\xff")), 1, "huge has no spans"),
            (("--spans", self.write("short", export(0))), 1, "--spans-per-second"),
            (("--lines", "a", "--lines-size", "1GB"), 2, "200MB"),
        ):
            done = run("record", *arguments, "-o", self.recording)
            self.assertEqual(done.returncode, status, done.stderr)
            self.assertIn(words, done.stderr)

    def test_a_history_is_replayed_at_a_multiple_and_counted(self):
        self.record_both()
        with Tidemark() as tide:
            url = "http://127.0.0.1:%d" % tide.port
            options = "--url", url, "--recording", self.recording, "--history", "100s", "--end", int(time.time())
            for command, said in (("logs", "303 lines"), ("traces", "660 spans")):
                done = run("bench", command, *options, "--multiple", 3)
                self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
                self.assertIn(said, done.stdout)
                done = run("bench", command, *options, "--multiple", 4, "--no-writes")
                self.assertEqual(done.returncode, 3, done.stderr)
                self.assertIn("wrong: %s instead of" % said.split()[0], done.stdout)
            self.assertEqual(len(tide.get("/loki/api/v1/label/host/values").json()["data"]), 3)
            found = tide.get("/tempo/api/search?limit=1000&q=%7Bname=~%22GET.*%22%7D%3E%7Bname=%22SELECT%22%7D")
            self.assertEqual(len(found.json()["traces"]), 330)

    def test_a_step_sends_them_with_the_series_and_is_broken_by_a_refusal(self):
        self.record_both(
            self.write("app.prom", "up 1\nrequests_total 5\n"), "--lines", self.write("b", LINES), "--interval", "1s"
        )
        options = "--steps 1 --step 1s --fill 1m --write-p99 0 --query-p99 0 --lag 5m --multiple 10 --save -".split()
        with Tidemark(config="limits: {tenants: [{name: few, max_streams_per_user: 1}]}") as tide:

            def bench(tenant, *more):
                url = "http://127.0.0.1:%d" % tide.port
                done = run("bench", url, "--recording", self.recording, "--tenant", tenant, *more)
                self.assertEqual(done.returncode, 0, done.stderr)
                return json.loads(done.stdout)

            saved = bench("all", *options)
            self.assertIsNone(saved["broke"])
            counts = [
                (saved["steps"][0][key]["acknowledged"], saved["steps"][0][key]["missing"])
                for key in ("lines", "spans")
            ]
            self.assertEqual(counts, [(20, 0), (22, 0)])
            self.assertIn("lines were refused", bench("few", *options)["broke"]["why"])
            saved = bench("history", "--history", "1m", "--save", "-")
            self.assertLessEqual({"lines", "spans"}, {item["what"] for item in saved["left_out"]})

    def test_capacity_measures_them_and_plans_for_a_multiple(self):
        self.record("--lines", self.write("app", LINES), "--lines-per-day", 86400 * 1000)
        saved, page = self.folder / "measurements", self.folder / "plan.html"
        quick = "--fill 2m --topology single --replicas 1 --work-dir".split()
        done = run("capacity", "--recording", self.recording, *quick, self.folder, "--spans", 5, "--save", saved)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertRegex(
            done.stdout,
            r"(?s)^82(\.4)? MiB of logs a day for 30d and 5(\.0+)? spans a .*recorded +logs.*generated +spans",
        )

        options = "--measurements", saved, "--replicas", 1, "--multiple", 20, "--logs-retention", "9d"
        plan = json.loads(run("capacity", *options, "--json", "--report", page).stdout)
        (logs,) = plan["signals"]
        self.assertEqual((plan["load"]["series"], logs["per_s"], len(logs["points"])), (0, 20000, 3))
        # Each line has a new ID of 5 bytes and a random time, so repeating 101 lines does not make them vanish.
        self.assertTrue(0.1 < logs["block_bytes"] / (20000 * 86400 * 10) < 0.5, logs)
        self.assertGreater(plan["each_node"]["disk_bytes"], logs["block_bytes"])
        self.assertGreater(plan["each_node"]["cores"], 0)
        self.assertIn('"kind": "capacity_plan"', page.read_text())
        self.assertIn("  logs:\n    retention: 9d\n", run("capacity", *options, "--helm").stdout)


if __name__ == "__main__":
    unittest.main()
