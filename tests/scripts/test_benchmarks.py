"""Runs every scenario of bench/ at its smallest size, some only in the long mode. The scenarios check their answers; no
time is asserted."""
import json
import math
import pathlib
import subprocess
import sys
import tempfile
import unittest
import xml.etree.ElementTree

import traces
from long_mode import long_only
from tidemark import PROGRAM

ROOT = pathlib.Path(__file__).resolve().parents[2]
SCALE = "0.0001"
CLUSTER = "cluster:shards=3"
# A scenario runs with `--store tidemark`, unless it has other arguments here, or a test of its name below.
ARGUMENTS = {
    "bucket_reads": "--store cluster --interval-s 300",  # A panel looks back five minutes for a sample.
    "changing_fleet": "--store tidemark,cluster",
    "cluster_overhead": f"--store tidemark,{CLUSTER}",
    "cluster_scaling": "--store cluster",
    "compaction": "--loads tenants daily-dense churn",
    "gray_failure": f"--store {CLUSTER}:nodes=3 --faults disk_stalled",
    "idle": f"--store {CLUSTER}",
    "ingester_replacement": f"--store {CLUSTER}",
    "ingester_restart": f"--store {CLUSTER}",
    "migration": "--store tidemark --sources blocks",
    "noisy_neighbour": "--loads all --bound-ms inf",
    "owners": "--interval-s 2",
    "recording_rules": "--store tidemark --rules small large",
    "scrape_outage": "--store cluster:ingesters=6:shards=2",
    "series_churn": "--store cluster",
    "shard_split": "--store cluster",
    "soak_and_recovery": f"--store {CLUSTER}:nodes=3",
    "wal_archive": "--store s3",
}
# These take longest. `cluster_overhead` and `gray_failure` try the clusters of the benchmarks in the short mode.
LONG_ONLY = """bucket_reads changing_fleet cluster_scaling idle ingester_replacement ingester_restart
    memory_pressure scrape_outage owner_overhead owners replay_fidelity series_churn shard_split soak_and_recovery""".split()


class Benchmarks(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.results = self.folder / "results.json"

    def call(self, words, *more, status=0):
        command = [sys.executable, ROOT / "bench/run.py", *words.split(), *more, "--scale", SCALE]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout)
        return done.stdout

    def figures(self, words, *more):
        """Runs a scenario, and returns {store: {figure: value}}."""
        self.call(words, *more, "--json", self.results)
        columns = json.loads(self.results.read_text().splitlines()[-1])["figures"]
        values = [value for figures in columns.values() for value in figures.values()]
        self.assertTrue(any(values) and all(map(math.isfinite, values)), columns)
        return columns

    def found(self, scenario, rows):
        """Returns the sizes of the answers for an input file with these rows, in the order of the queries."""
        path = self.folder / "input.jsonl"
        path.write_text("".join(json.dumps(row) + "\n" for row in rows))
        figures = self.figures(scenario + " --store tidemark --files", path)["tidemark"]
        return [value for name, value in figures.items() if name.endswith(", found")]

    def test_log_search_of_applications(self):
        figures = self.figures("log_search --store tidemark --generator applications")["tidemark"]
        self.assertEqual(figures["logs for a span, found"], 4)

    def test_logs(self):
        lines = 3 * [("docker", '{"stream":"stdout","log":"Error"}')] + [("docker", '{"stream":"stderr"}')]
        lines += 5 * [("access", '"GET /" 200 refused')] + [("logfmt", "duration=5ms")]
        lines += 2 * [("logfmt", "duration=2s trace=" + "a1" * 16)]
        rows = [{"labels": {"app": kind, "kind": kind}, "ts": n, "line": line} for n, (kind, line) in enumerate(lines)]
        self.assertEqual(self.found("logs", rows), [5, 2, 0, 12, 8, 3, 2, 5])

    def test_traces(self):
        spans = [traces.Span(1, n + 1, traces.S + n, name=f"step {n % 3}") for n in range(29)]
        spans.append(traces.Span(1, 30, 2 * traces.S, service="other", attributes={"color": "red"}))
        self.assertEqual(self.found("traces", [traces.export_request(spans)]), [2, 3, 30, 10, 10, 10, 10, 0])

    def test_history(self):
        for load in ("churn", "buckets", "gauges", "few-gauges --queries max", "wide --queries p99"):
            self.figures("history --store tidemark --load " + load, "--data", self.folder)

    def test_history_uses_kept_data_and_notices_wrong_answers(self):
        words = ("history --store tidemark --load dense --queries service --data", self.folder)
        self.figures(*words, "--plot", self.folder / "plot.svg")
        self.assertEqual(len(xml.etree.ElementTree.parse(self.folder / "plot.svg").findall(".//{*}polyline")), 4)
        (path,) = self.folder.glob("*/time.json")
        path.write_text(str(float(path.read_text()) - 3600))
        self.assertIn("tidemark: one service: {} has 23 steps instead of 24", self.call(*words, status=1))

    def test_different_answers_of_two_stores_fail(self):
        output = self.call("small_queries --store tidemark,tidemark:query.lookback_delta=1ms", status=1)
        self.assertIn("lookback_delta=1ms: 20 series: ", output)

    def test_capacity_measurements(self):
        out, flags = self.folder / "kubernetes.json", "--topology single --replicas 1 --fill 10m --step 1s"
        self.figures("capacity_measurements --out", out, f"--flags={flags} --size 200 --size 400")
        self.assertGreater(json.loads(out.read_text())["workload"]["queries_per_s"], 1)

    @long_only
    def test_capacity_validation(self):
        columns = self.figures("capacity_validation --workloads batch:single:1,devices:cluster:1 --out", self.folder)
        name = "devices: samples_per_s"
        self.assertAlmostEqual(columns["predicted"][name] / columns["measured"][name], 1, delta=0.1)
        self.assertIn("| devices, cluster | 1,000 |", (self.folder / "table.md").read_text())

    @long_only
    def test_capacity_signals(self):
        log, recording = self.folder / "app.log", self.folder / "recording"
        log.write_text("".join("10:%02d:%02d request %d\n" % (n // 60, n % 60, n * 7919) for n in range(3000)))
        subprocess.run([PROGRAM, "record", "--lines", log, "-o", recording], check=True, capture_output=True)
        columns = self.figures("capacity_signals --flags=--fill=5m --times 2 --recording", recording)
        name = "logs: blocks, MiB"
        self.assertAlmostEqual(columns["predicted"][name] / columns["measured"][name], 1, delta=0.3)

    def test_max_load(self):
        flags = "--flags=--series-max 500 --interval 1s --step 1s --fill 1m --write-p99 0 --query-p99 0 --lag 0"
        self.figures("max_load --store tidemark --out", self.folder, flags)
        self.assertIn("</html>", (self.folder / "report.html").read_text())

    def test_the_chart_has_the_figures_of_the_page(self):
        drawn = subprocess.check_output([sys.executable, ROOT / "bench/chart.py"])
        self.assertEqual(drawn, (ROOT / "docs/images/comparison.svg").read_bytes())

    def test_comparison_has_the_fixed_rows_and_all_lost_ones(self):
        self.figures("small_queries --store tidemark")
        run = json.loads(self.results.read_text())
        own = run["figures"]["tidemark"]
        run["figures"]["prometheus"] = {**own, "series, ms": own["series, ms"] / 2}
        run["versions"]["prometheus"] = "3"
        (self.folder / f"small-{SCALE}.json").write_text(json.dumps(run))
        rows = self.call("comparison --only small --results", self.folder).strip().splitlines()[4:]
        self.assertEqual(
            {row.split("|")[1].strip(): "**" in row for row in rows},
            {"series, ms": True, "all metric names, ms": False, "rate of 20 series, ms": False},
        )


def add_test(scenario):
    def test(self):
        self.figures(f"{scenario} {ARGUMENTS.get(scenario, '--store tidemark')}")

    if not hasattr(Benchmarks, "test_" + scenario):
        setattr(Benchmarks, "test_" + scenario, long_only(test) if scenario in LONG_ONLY else test)


for file in ROOT.glob("bench/scenarios/*.py"):
    add_test(file.stem)

if __name__ == "__main__":
    unittest.main()
