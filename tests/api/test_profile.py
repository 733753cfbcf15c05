"""tidemark profile describes known series, and tidemark capacity plans from its file."""
import http.server
import json
import random
import re
import subprocess
import tempfile
import threading
import time
import unittest

import oracle
from tidemark import PROGRAM, Tidemark, histogram, v1_series

END_S = int(time.time()) - 60
TIMES = [(END_S - 60 * n) * 1000 for n in reversed(range(59))]


def run(*words, stdin=None):
    return subprocess.run([PROGRAM, *words], input=stdin, capture_output=True, text=True, check=False)


def series(name, value, times=TIMES, **labels):
    return v1_series({"__name__": name, **labels}, [(ms, float(value(n))) for n, ms in enumerate(times)])


def pod(number, times):
    """Returns 10 series."""
    target = {"job": 'secret "pods"', "instance": f"secret-{number}", "zone": f"secret{number % 2}"}
    records = [histogram(ms, 3 * n, 1.0, positive=[(0, [n] * 3)]) for n, ms in enumerate(times, 1)]
    return b"".join(
        [
            series("up", lambda n: 1, times, **target),
            series("load:avg", lambda n: n % 2 / 4, times, **target),
            v1_series({"__name__": "latency", **target}, [], histograms=records),
            *(series("size_bucket", lambda n: 2 * n, times, le=le, **target) for le in ("1.25", "2.25", "+Inf")),
            *(series("calls", lambda n: n // 2 * 7, times, path=f"/secret{k}", **target) for k in range(4)),
        ]
    )


def workload():
    """Four pods, of which one was replaced; a large target of the same job; and a series without a job."""
    large = {"job": 'secret "pods"', "instance": "secret-large"}
    return b"".join(
        [
            *(pod(number, TIMES) for number in range(3)),
            pod(3, TIMES[:20]),
            pod(5, TIMES[20:]),
            *(series("info", lambda n: 1, TIMES[::2], id=f"{k:03}", group=str(k // 100), **large) for k in range(300)),
            series("noise", lambda n: random.Random(n).random()),
        ]
    )


class BrokenStore(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(self.server.responses[self.command]).encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Profile(unittest.TestCase):
    def profile(self, store, *words):
        done = run("profile", f"http://127.0.0.1:{store.port}", f"--time={END_S}", "--watch=0", *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def plan(self, text, *words):
        done = run("capacity", "--json", "--profile=/dev/stdin", *words, stdin=text)
        self.assertEqual(done.returncode, 0, done.stderr)
        return json.loads(done.stdout)

    def check(self, text):
        self.assertNotIn("secret", text)
        for part in (
            "churn_per_hour: 0.032\n",  # 10 of 341 series in 55 minutes.
            "targets: 4\n    interval: 1m\n",
            "targets: 1\n    interval: 2m\n",
            "{instance: {values: 4, bytes: 8}, job: {values: 1, bytes: 13}, zone: {values: 2, bytes: 7}}",
            "{name: up, kind: constant}",
            '{name: "load:avg", kind: gauge, changes: 1, step: 0.25, decimals: 2}',
            "{name: latency, kind: native_histogram, changes: 1, step: 3, buckets: 3}",
            "kind: bucket, series: 3, changes: 1, step: 2, labels: {le: {values: 3, bytes: 4}}}",
            "kind: counter, series: 4, changes: 0.5, step: 7, labels: {path: {values: 4, bytes: 8}}}",
            "series: 300, labels: {group: {values: 3, bytes: 1}, id: {values: 300, bytes: 3}}}",
        ):
            self.assertIn(part, text)
        pods, constant, noise = map(float, re.findall(r"block_bytes: (\S+)", text))
        self.assertTrue(constant == 0 < pods < 1 and 6 < noise < 8, text)
        # Even constants take a header and a first value: 30 bytes for 60 samples.
        self.assertGreater(min(map(float, re.findall(r"head_bytes: (\S+)", text))), 0.5)

    def test_prometheus(self):
        try:
            program = oracle.binary()
        except oracle.Unavailable as reason:
            self.skipTest(str(reason))
        with oracle.Prometheus(program) as prometheus:
            prometheus.write(workload())
            self.check(self.profile(prometheus))

    def test_tidemark_and_its_plan(self):
        with Tidemark() as tide:
            self.assertEqual(tide.write(workload(), tenant="secret-a").status, 204)
            tide.write(series("young", lambda n: n, TIMES[-5:], **{"a.b": "c"}), tenant="secret-b")
            text = self.profile(tide, "--tenant=secret-a")
            self.check(text)
            asked = tide.get("/api/v1/status/top_queries", tenant="secret-a").json()["data"]
            self.assertEqual({one.get("browse") for one in asked if one["endpoint"] == "/api/v1/query"}, {True})
            both = self.profile(tide, "--tenant=secret-a", "--tenant=secret-b", "--rules=/etc/*.yml")
            self.assertEqual((both.count("tenant: 1"), both.count("secret"), both.count('- "/etc/*.yml"')), (1, 0, 1))
            young = self.plan(self.profile(tide, "--tenant=secret-b"))
            done = run("profile", f"http://127.0.0.1:{tide.port}", "--tenant=nobody", "--watch=0")
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertIn("nobody has no active series", done.stderr)
        for plan, origin in (young, "assumed"), (self.plan(text), "measured"):
            self.assertEqual(plan["load"]["churnPerHour"]["from"], origin)
            self.assertEqual(plan["costs"]["certainty"]["block_bytes"]["from"], origin)
        for words in "--multiple=600", "--series=204600":
            load = self.plan(text, words, "--churn=1%")["load"]
            found = [load[key]["value"] for key in ("series", "targets", "samplesPerSecond", "histogramBuckets")]
            self.assertEqual(list(map(round, found)), [204600, 3600, 1910, 3])
            self.assertEqual(load["churnPerHour"], {"value": 0.01, "from": "given"})

    def test_broken_responses_give_no_profile(self):
        store = http.server.HTTPServer(("127.0.0.1", 0), BrokenStore)
        threading.Thread(target=store.serve_forever, daemon=True).start()
        self.addCleanup(store.server_close)
        self.addCleanup(store.shutdown)
        up, jobs = {"metric": {"__name__": "up"}, "value": [1, "1e99"], "values": [[1e308, "x"], 7]}, {"data": ["a"]}
        for listed, result, error in (
            ("Please log in", [up], "not that of Prometheus' API"),
            ({**jobs, "isPartial": True}, [up], "is partial"),
            (jobs, [up, up], '"up" is listed twice'),
            (jobs, [None], "a metric needs a name"),
        ):
            with self.subTest(error):
                store.responses = {"GET": listed, "POST": {"data": {"result": result}}}
                done = run("profile", f"http://127.0.0.1:{store.server_port}", "--watch=0")
                self.assertEqual((done.returncode, done.stdout), (1, ""))
                self.assertIn(error, done.stderr)

    def test_rules_count_as_queries(self):
        with tempfile.NamedTemporaryFile("w") as rules:
            print("groups: [{name: g, interval: 4s, rules: [{record: a, expr: sum(up)}]}]", file=rules, flush=True)
            text = "jobs: [{metrics: [{name: up}]}]\nrule_files: [%s]\n" % rules.name
            for more, rate in ("", 0.25), ("queries_per_second: 3", 3):
                self.assertEqual(self.plan(text + more)["load"]["queriesPerSecond"]["value"], rate)

    def test_a_profile_that_was_written_by_hand_is_not_measured(self):
        plan = self.plan("jobs: [{targets: 7, metrics: [{name: up}]}]")
        self.assertEqual(plan["load"]["series"], {"value": 7, "from": "given"})


if __name__ == "__main__":
    unittest.main()
