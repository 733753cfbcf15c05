"""tidemark record reads known workloads from Prometheus, Tidemark and exposition text."""
import http.server
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.parse

import oracle
from tidemark import PROGRAM, Tidemark, histogram, v1_series

END_S = int(time.time()) - 60
TIMES = [(END_S - 60 * n) * 1000 for n in reversed(range(50))]
SHARED = "http_requests_total", "grpc_server_handled_total", "istio_requests_total"


def run(*words):
    return subprocess.run([PROGRAM, *words], capture_output=True, text=True, check=False)


def url_of(store):
    return f"http://127.0.0.1:{store.port}"


def series(name, times=TIMES, **labels):
    return v1_series({"__name__": name, **labels}, [(ms, float(n)) for n, ms in enumerate(times)])


def services():
    """One job scrapes 30 services with 4 pods of 10 series each. Each service has a metric of its own."""
    out = []
    for n in range(30):
        for pod in range(4):
            target = {"job": 'the "pods"', "app": f"app{n}", "instance": f"10.0.{n}.{pod}:80", "pod": f"app{n}-{pod}"}
            out += [series("up", **target), series(f"team{n}_queue_length", **target)]
            out += [series(SHARED[n % 3], code=str(code), **target) for code in range(8)]
    return b"".join(out)


def large_targets():
    """kube-state-metrics knows the 120 pods of the services and 280 others. The API server has no label of pods."""
    pods = [f"app{n}-{pod}" for n in range(30) for pod in range(4)] + [f"other{n}" for n in range(280)]
    state, api = {"job": "state", "instance": "state:80"}, {"job": "api", "instance": "api:443"}
    out = [series("up", **state), series("up", **api)]
    for pod in pods:
        out.append(series("kube_pod_info", TIMES[-4:], pod=pod, **state))
        out += [series("kube_pod_status_phase", TIMES[-4:], pod=pod, phase=phase, **state) for phase in "abc"]
    for path in range(100):
        out += [series("api_bucket", TIMES[-4:], path=f"/(v1|{path}", le=str(le), **api) for le in range(10)]
    return b"".join(out)


def small_fleet(**more):
    """Four nodes, of which one was replaced; a native histogram; and results of rules, at half the rate."""
    out = [series("job:up:sum", TIMES[1::2], job="node", **more), series("ALERTS", alertname="Watchdog", **more)]
    for name, times in ("a", TIMES), ("b", TIMES), ("c", TIMES), ("old", TIMES[:20]), ("new", TIMES[20:]):
        target = {"job": "node", "instance": name, **more}
        records = [histogram(ms, 3 * n, 1.0, schema=2, positive=[(-1, [n] * 3)]) for n, ms in enumerate(times, 1)]
        out += [series("up", times, **target), v1_series({"__name__": "latency", **target}, [], histograms=records)]
        out.append(series("instance:up:sum", times[1::2], **target))
    return b"".join(out)


class Server(http.server.HTTPServer):
    """Responds with respond(path, parameters), which returns a status and a text."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            path, _, query = self.path.partition("?")
            form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            status, text = self.server.respond(path, dict(urllib.parse.parse_qsl(query or form)))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(text.encode())

        do_POST = do_GET

        def log_message(self, *_):
            pass

    def __init__(self, respond):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.respond, self.port = respond, self.server_port
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class RecordTest(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        self.file = str(self.folder / "recording")

    def record(self, *words):
        """Returns the summary, and sets self.weights for each series."""
        done = run("record", "-o", self.file, "--json", f"--time={END_S}", *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(run("record", "--show", self.file, "--json").stdout, done.stdout)
        lines = run("record", "--show", self.file, "--list").stdout.splitlines()
        self.weights = {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if line[0] != "#"}
        return json.loads(done.stdout)

    def fails(self, text, *words, code=1):
        done = run("record", "-o", self.file, *words)
        self.assertEqual((done.returncode, done.stdout), (code, ""), done.stderr)
        self.assertIn(text, done.stderr)

    def weight_of(self, metric):
        return round(sum(weight for name, weight in self.weights.items() if name.startswith(metric + "{")))

    def values_of(self, label, metric):
        found = (re.search(rf'[{{ ,]{label}="([^"]*)"', name) for name in self.weights if name.startswith(metric + "{"))
        return {match[1] for match in found if match}

    def prometheus(self, **options):
        try:
            return oracle.Prometheus(oracle.binary(), **options)
        except oracle.Unavailable as reason:
            self.skipTest(str(reason))

    def check_small_fleet(self, summary, senders):
        self.assertEqual(set(self.weights.values()), {1})
        counts = [summary[key] for key in ("source_series", "covered_series", "native_histogram_series", "senders")]
        self.assertEqual(counts, [14, 14, 4, senders])
        self.assertEqual(self.values_of("instance", "up"), {"a", "b", "c", "new"})
        self.assertAlmostEqual(summary["samples_per_s"], 9 / 60 + 5 / 120)
        self.assertEqual(summary["end_ms"], END_S * 1000)
        # One of four nodes in 45 minutes. They have 12 of the 14 series.
        self.assertAlmostEqual(summary["churn_per_hour"], 1 / 4 / 0.75 * 12 / 14)
        self.assertEqual(summary["left_out"], [])


class Stores(RecordTest):
    def check_sampling(self, store):
        store.write(services())
        store.write(large_targets())
        summary = self.record(url_of(store), "--size=1500")
        self.assertLessEqual(summary["recorded_series"], 1500)
        self.assertEqual([summary[key] for key in ("kinds", "source_series", "covered_series")], [32, 3802, 3802])
        self.assertEqual(summary["left_out"], [])
        expected = {"up": 122, "kube_pod_info": 400, "kube_pod_status_phase": 1200, "api_bucket": 1000}
        expected.update({name: 320 for name in SHARED}, **{f"team{n}_queue_length": 4 for n in range(30)})
        self.assertEqual({name: self.weight_of(name) for name in expected}, expected)
        # Joins on pods match, and histograms have all their buckets.
        pods = self.values_of("pod", "kube_pod_info")
        self.assertLess(len(pods), 400)
        self.assertEqual(pods, self.values_of("pod", "kube_pod_status_phase"))
        self.assertLessEqual(self.values_of("pod", "up"), pods)
        buckets = [name for name in self.weights if name.startswith("api_bucket")]
        self.assertEqual(len(buckets), 10 * len(self.values_of("path", "api_bucket")))

    def test_each_service_of_one_job_is_recorded_from_prometheus(self):
        with self.prometheus() as prometheus:
            self.check_sampling(prometheus)

    def test_tidemark_does_not_count_a_recording_as_use(self):
        with Tidemark() as tide:
            self.check_sampling(tide)
            asked = tide.get("/api/v1/status/top_queries").json()["data"]
            self.assertEqual({one.get("browse") for one in asked if one["endpoint"] == "/api/v1/query"}, {True})

            rules = self.enterContext(tempfile.NamedTemporaryFile("w", suffix=".yml"))
            rules.write("groups: [{name: g, rules: [{record: r, expr: up * on (pod) group_left kube_pod_info}]}]")
            rules.flush()
            summary = self.record(url_of(tide), "--size=1500", "--rules", rules.name)
            self.assertIn("some results of 1 queries with joins", str(summary["left_out"]))
            self.assertRegex(run("record", "--show", self.file, "--list").stdout, r"\n# .*: up \* on \(pod\) .*\n$")

            summary = self.record(url_of(tide), "--size=80")
            self.assertLessEqual(summary["recorded_series"], 80)
            self.assertRegex(str(summary["left_out"]), r"\d+ kinds of targets.*\d+ of 37 metrics")
            self.assertIn("real data", run("record", "--show", self.file).stdout)

    def test_a_share_of_pods_prefers_those_that_stand_for_most(self):
        def pods(name, numbers, instance):
            return [series(name, TIMES[-4:], job=name, instance=instance, pod=f"pod{n}") for n in numbers]

        out = pods("kube_pod_info", range(300), "state") + pods("agent", range(200, 300), "agent")
        for node in range(20):
            out += pods("container_cpu", range(10 * node, 10 * node + 10), f"node{node}")
        with Tidemark() as tide:
            tide.write(b"".join(out))
            self.record(url_of(tide), "--size=200")
        known = self.values_of("pod", "kube_pod_info")
        self.assertLessEqual(self.values_of("pod", "container_cpu"), known)
        self.assertFalse(self.values_of("pod", "agent") <= known, "all fit, so nothing had to be preferred")

    def test_a_prometheus_with_a_replica_label_is_one_of_a_pair(self):
        with self.prometheus(config="global: {external_labels: {prometheus_replica: a}}\n") as prometheus:
            prometheus.write(small_fleet())
            summary = self.record(url_of(prometheus))
            self.check_small_fleet(summary, senders=2)
            self.assertRegex(summary["source"], r"^prometheus")
            self.assertEqual(self.record(url_of(prometheus), "--senders=1")["senders"], 1)
            self.assertEqual(self.record(url_of(prometheus), "--samples=3")["recorded_samples"], 14 * 3)

    def test_pairs_are_recorded_once(self):
        with Tidemark(config="ha: {replica_label: __replica__}") as tide:
            url = url_of(tide)
            tide.write(small_fleet(), tenant="single")
            tide.write(small_fleet(replica="a") + small_fleet(replica="b"), tenant="both")
            self.check_small_fleet(self.record(url, "--tenant=single"), senders=1)
            self.check_small_fleet(self.record(url, url, "--tenant=single"), senders=2)
            self.check_small_fleet(self.record(url, "--tenant=both"), senders=2)
            self.assertNotIn("replica", str(self.weights))
            tide.write(b"".join(small_fleet(replica=name) for name in "abcd"), tenant="clusters")
            summary = self.record(url, "--tenant=clusters")
            self.assertEqual((summary["series"], summary["source_series"]), (14, 28))
            self.assertIn("record each cluster by itself", str(summary["left_out"]))

            tide.write(b"".join(series("up", instance=name, replica=name) for name in "ab"), tenant="database")
            summary = self.record(url, "--tenant=single", "--tenant=database")
            self.assertEqual([summary[key] for key in ("tenants", "senders", "series")], [2, 1, 16])
            self.fails("no active series in the tenant nobody", url, "--tenant=single", "--tenant=nobody")

            tide.write(series("up", __replica__="a"), tenant="deduplicated")
            tide.write(series("up", [ms + 300 for ms in TIMES], __replica__="b"), tenant="deduplicated")
            self.assertEqual(self.record(url, "--tenant=deduplicated")["senders"], 2)

    def test_churn_of_series_and_of_a_young_store(self):
        with Tidemark() as tide:
            body = [series("session", instance="a", user=str(n)) for n in range(3)]
            body += [series("session", times, instance="a", user=str(len(times))) for times in (TIMES[:20], TIMES[20:])]
            tide.write(b"".join(body), tenant="old")
            tide.write(series("up", TIMES[-3:], instance="a"), tenant="young")
            self.assertAlmostEqual(self.record(url_of(tide), "--tenant=old")["churn_per_hour"], 1 / 4 / 0.75)
            # Beside three lasting pods, 20 have run for one minute each. None of them is left.
            body = [series("memory", instance="a", pod=f"web{n}") for n in range(3)]
            body += [series("memory", TIMES[10 + n : 11 + n], instance="a", pod=f"job{n}") for n in range(20)]
            tide.write(b"".join(body), tenant="jobs")
            self.assertAlmostEqual(self.record(url_of(tide), "--tenant=jobs")["churn_per_hour"], 20 / 3 / 0.75)
            summary = self.record(url_of(tide), "--tenant=young")
            self.assertEqual((summary["churn_per_hour"], summary["left_out"][0]["what"]), (None, "churn"))
            self.assertNotIn("guessed", str(summary["left_out"]))
            tide.write(series("up", TIMES[-1:], instance="a"), tenant="new")
            self.assertIn("the interval was guessed", str(self.record(url_of(tide), "--tenant=new")["left_out"]))

    def test_limits_of_the_store_lead_to_smaller_requests_or_omissions(self):
        with Tidemark() as tide:
            tide.write(small_fleet())

            def gateway(path, parameters):
                query = parameters.get("query", "")
                window_ms = int((re.findall(r"^\{.*\[(\d+)ms\]$", query) or [0])[0])
                if "latency" in query or window_ms > 1000000:
                    return 422, '{"status":"error","error":"too many samples"}'
                if not path.startswith("/gateway/api/"):
                    return 404, ""
                return 200, json.dumps({**tide.get(path[8:], **parameters).json(), "isPartial": True})

            with Server(gateway) as server:
                self.fails("give --query-url", url_of(server))
                summary = self.record(url_of(server), f"--query-url={url_of(server)}/gateway")
        self.assertEqual(summary["recorded_series"], 10)
        self.assertRegex(str(summary["left_out"]), "latency.*too many samples.*partial")

    def test_large_metrics_are_counted_alone(self):
        sizes, counted = {"a": 1, "b": 1, "c": 900000, "d": 900000, "e": 1, "f": 1}, []

        def respond(path, parameters):
            counted.extend(re.findall(r'__name__=~"(.*)"', parameters.get("query", "")))
            statistics = {"seriesCountByMetricName": [{"name": name, "value": size} for name, size in sizes.items()]}
            data = {"values": list(sizes), "tsdb": statistics}.get(path.rpartition("/")[2], {"result": []})
            return 200, json.dumps({"data": data})

        with Server(respond) as server:
            self.fails("no active series", url_of(server))
        self.assertEqual(counted, ["a", "b", "c", "d", "e|f"])

    def test_broken_responses_give_no_recording(self):
        up = {"metric": {"__name__": "up"}, "value": [1, "1"]}
        for names, result, error in (
            ("Please log in", [up], "does not respond like"),
            ({"data": [7]}, [up], "does not respond like"),
            ({"data": ["up"]}, [None, up], "malformed series"),
            ({"data": ["up"]}, [{**up, "value": [1, "1e99"]}], "no active series"),
            ({"data": ["up"]}, [{**up, "values": [[END_S, "x"]]}], "malformed series"),
            ({"data": ["up"]}, [{**up, "values": [[1e308, "1"]]}], "no series could be read"),
        ):

            def respond(path, _, names=names, result=result):
                return 200, json.dumps({"data": {"result": result}} if path.endswith("query") else names)

            with self.subTest(error), Server(respond) as server:
                self.fails(error, url_of(server), f"--time={END_S}")
                self.assertEqual(os.listdir(self.folder), [])


class Expositions(RecordTest):
    def test_a_file_has_several_scrapes(self):
        path = self.folder / "node.prom"
        path.write_text("".join(f'# TYPE a counter\na_total {n}\nb{{job="own"}} 1\n' for n in range(5)))
        summary = self.record(str(path), "--interval=10s")
        self.assertEqual((summary["recorded_samples"], summary["samples_per_s"]), (10, 0.2))
        names = [name.replace(" ", "") for name in self.weights]
        self.assertEqual(names, ['a_total{instance="node-1",job="node"}', 'b{instance="node-1",job="own"}'])
        summary = self.record(str(path), "--size=1")
        self.assertEqual((summary["covered_series"], summary["source_series"]), (1, 2))
        path.write_text("a 1\nb{ 2\n")
        self.fails("node.prom: line 2", str(path))

    def test_an_exporter_is_scraped(self):
        with Server(lambda path, _: (200 if path == "/metrics" else 404, "a 1\nb 2\n")) as exporter:
            summary = self.record(url_of(exporter) + "/metrics", "--interval=100ms", "--scrapes=3")
        self.assertEqual(summary["recorded_samples"], 6)
        self.assertNotIn("127.0.0.1", str(self.weights))

    def test_mistakes_are_named(self):
        self.fails("expected a source", code=2)
        self.fails("--senders must be", "x", "--senders=3", code=2)
        self.fails("cannot create /nowhere/x", "http://127.0.0.1:1", "-o", "/nowhere/x")
        pathlib.Path(self.file).write_text("jobs: [{metrics: [{name: up}]}]")
        self.assertIn("recording: this is not a recording", run("record", "--show", self.file).stderr)


if __name__ == "__main__":
    unittest.main()
