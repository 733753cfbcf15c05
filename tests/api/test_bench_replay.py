"""tidemark bench replays the series of a recording: at a multiple, by each protocol, and on a bad day."""
import json
import pathlib
import subprocess
import tempfile
import time
import unittest

from tidemark import PROGRAM, Tidemark, histogram, v1_series

# One short step. What is measured does not matter here.
SHORT = "--steps 1 --step 1s --fill 1m --write-p99 0 --query-p99 0 --lag 5m --connections 2 --seed 1".split()
SCRAPES, PODS = 30, 3
# Those of each pod, and those of the second tenant's only target.
POD_SERIES, QUEUE_SERIES = 5, 2
ALL = '{job=~".+"}'


def run(*words):
    return subprocess.run([PROGRAM, *map(str, words)], capture_output=True, text=True, timeout=300, check=False)


def write_source(tide, end_ms):
    """Writes pods that are scraped each second, and in another tenant a queue that is scraped every other second."""
    times = list(enumerate(range(end_ms - (SCRAPES - 1) * 1000, end_ms + 1, 1000)))
    body = b""
    for pod in range(PODS):
        labels = {"job": "app", "instance": f"10.0.0.{pod}:80", "pod": f"app-{pod}"}
        for name, value in ("up", lambda n: 1), ("cpu_total", lambda n: n / 10), ("heap_bytes", lambda n: n % 7):
            body += v1_series({"__name__": name, **labels}, [(ms, value(n)) for n, ms in times])
        body += v1_series({"__name__": "rare", **labels}, [(ms, n) for n, ms in times[2::3]])
        latencies = [
            histogram(ms, 4 * n + 4, n, 1, (n + 1, 1e-128), [(1, [n + 1]), (5, [n + 1])], [(2, [n + 1])])
            for n, ms in times
        ]
        body += v1_series({"__name__": "latency", **labels}, [], histograms=latencies)
    assert tide.write(body, tenant="source").status == 204
    labels = {"job": "queue", "instance": "queue:80"}
    body = b"".join(
        v1_series({"__name__": name, **labels}, [(ms, 1) for _, ms in times[1::2]]) for name in ("up", "depth")
    )
    assert tide.write(body, tenant="other").status == 204


class Replay(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="tidemark-replay-")))
        cls.tide = cls.enterClassContext(
            Tidemark(
                config="ha: {replica_label: ''}\nlimits: {tenants: [{name: ha, ha: {replica_label: __replica__}}]}"
            )
        )
        cls.url = f"http://127.0.0.1:{cls.tide.port}"
        end_s = int(time.time()) - 10
        write_source(cls.tide, end_s * 1000)
        cls.tenants, cls.pair = folder / "tenants", folder / "pair"
        for path, more in (cls.tenants, ("--tenant", "other")), (cls.pair, ("--senders", 2)):
            done = run("record", cls.url, "--tenant", "source", "--time", end_s, *more, "-o", path)
            assert done.returncode == 0, done.stderr

    def bench(self, recording, tenant, *options):
        """Returns the saved run."""
        done = run("bench", self.url, "--recording", recording, "--tenant", tenant, "--save", "-", *options)
        self.assertEqual(done.returncode, 0, done.stderr)
        saved = json.loads(done.stdout)
        self.assertEqual((saved["broke"], saved["check"]["missing"]), (None, 0), done.stderr)
        self.assertGreater(saved["check"]["acknowledged"], 0)
        return saved

    def query(self, tenant, text):
        return self.tide.query(text, time.time() + 2, tenant)

    def number(self, tenant, text):
        return float(self.query(tenant, text)[0]["value"][1])

    def test_each_protocol_gives_the_same_clones(self):
        beginnings = []
        for protocol in "rw1", "rw2", "otlp":
            self.bench(self.tenants, protocol, *SHORT, "--multiple", 2, "--protocol", protocol, "--generator", PROGRAM)
            pods, queues = (self.query(tenant, ALL + "[1h]") for tenant in (protocol, protocol + "-1"))
            self.assertEqual((len(pods), len(queues)), (2 * PODS * POD_SERIES, 2 * QUEUE_SERIES))
            samples = {str(s["metric"]): s.get("values") or s["histograms"] for s in pods + queues}
            beginnings.append({labels: [value for _, value in each[:15]] for labels, each in samples.items()})
        self.assertEqual(beginnings[1:], beginnings[:2])
        self.assertEqual({s["metric"]["instance"] for s in queues}, {"queue:80", "queue-c1:80"})
        metrics = {s["metric"]["__name__"]: s.get("values") or s["histograms"] for s in pods + queues}
        self.assertEqual(len(metrics["latency"][0][1]["buckets"]), 4)
        distances = {name: round(samples[1][0] - samples[0][0]) for name, samples in metrics.items()}
        self.assertEqual([distances[name] for name in ("latency", "depth", "rare")], [1, 2, 3])
        self.assertEqual(self.number("rw1", "sum(resets(cpu_total[1h]) + resets(latency[1h]))"), 0)

    def test_a_tenant_that_has_the_series_is_refused(self):
        before = self.tide.head_samples("source")
        done = run("bench", self.url, "--recording", self.pair, "--tenant", "source", *SHORT)
        self.assertEqual(done.returncode, 1)
        self.assertIn("a new --tenant", done.stderr)
        self.assertEqual(self.tide.head_samples("source"), before)

    def test_so_is_a_tenant_that_has_only_some_of_them_or_only_their_past(self):
        labels = {"job": "app", "instance": "10.0.0.0:80", "pod": "app-0"}
        for tenant, name, age_s in ("filtered", "heap_bytes", 0), ("imported", "up", 2 * 86400):
            with self.subTest(tenant):
                body = v1_series({"__name__": name, **labels}, [((int(time.time()) - age_s) * 1000, 1)])
                self.assertEqual(self.tide.write(body, tenant=tenant).status, 204)
                done = run("bench", self.url, "--recording", self.pair, "--tenant", tenant, *SHORT)
                self.assertEqual(done.returncode, 1)
                self.assertIn("It has " + name, done.stderr)

    def test_other_metrics_and_jobs_in_the_tenant_do_not_matter(self):
        others = {"__name__": "up", "job": "other"}, {"__name__": "other", "job": "app"}
        body = b"".join(v1_series(labels, [(int(time.time()) * 1000, 1)]) for labels in others)
        self.assertEqual(self.tide.write(body, tenant="shared").status, 204)
        self.bench(self.tenants, "shared", *SHORT)

    def test_a_pair_sends_twice_if_the_store_deduplicates(self):
        saved = self.bench(self.pair, "ha", *SHORT, "--generator", PROGRAM)
        self.assertEqual(saved["fleet"]["senders"], 2)
        self.assertEqual(self.number("ha", f"count({ALL})"), PODS * POD_SERIES)
        self.assertGreater(self.tide.metrics()["tide_ingester_ha_deduplicated_samples_total"], 55 * PODS * 4)
        saved = self.bench(self.pair, "plain", *SHORT)
        self.assertIn("the second sender of the HA pair", [entry["what"] for entry in saved["left_out"]])
        self.assertEqual(self.number("plain", f"count({ALL})"), PODS * POD_SERIES)

    def test_a_rollout_ends_the_old_series(self):
        saved = self.bench(self.tenants, "bad-day", *SHORT, "--catch-up", "1m", "--rollout", "2s", "--step", "3s")
        self.assertEqual([incident["kind"] for incident in saved["incidents"]], ["catch-up", "rollout"])
        self.assertEqual(self.number("bad-day", "count(last_over_time(up[1h]))"), 2 * PODS)
        self.assertEqual(self.number("bad-day", "count(up)"), PODS)
        self.assertLess(
            self.number("bad-day", "max(cpu_total)"), self.number("bad-day", "max(max_over_time(cpu_total[1h]))")
        )

    def test_a_history_keeps_the_intervals(self):
        saved = self.bench(self.tenants, "past", "--history", "20m", "--lifetime", "5m")
        counts = [self.number(tenant, "sum(count_over_time(up[1d]))") for tenant in ("past", "past-1")]
        self.assertEqual(counts, [PODS * 1200, 600])
        series = sum(self.number(tenant, f"count(last_over_time({ALL}[1d]))") for tenant in ("past", "past-1"))
        self.assertEqual(saved["history"]["series_total"], series)
        self.assertEqual([query.get("failure") for query in saved["history"]["queries"]], [None] * 3)
        self.assertIn("blocks_bytes", saved["history"])

    def test_the_test_for_a_pair_does_not_hide_the_size_of_a_history(self):
        self.assertIn("blocks_bytes", self.bench(self.pair, "past-pair", "--history", "2m")["history"])

    def test_wrong_calls_say_what_to_do(self):
        for options, text in (
            (("--recording", self.pair, "--multiple", 0.1), "at least --series 15 or --multiple 1"),
            (("--recording", self.pair, "--tenants", 2), "a recording has its own"),
            (("--recording", __file__), "recording"),
        ):
            done = run("bench", self.url, *options)
            self.assertEqual(done.returncode, 2, options)
            self.assertIn(text, done.stderr)


if __name__ == "__main__":
    unittest.main()
