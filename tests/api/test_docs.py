"""The documentation contains every metric, configuration key and path of the program."""
import json
import pathlib
import re
import runpy
import subprocess
import time
import unittest

from cluster import Cluster
from tidemark import PROGRAM, Tidemark, v1_series
from waiting import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]


def page(name):
    return (ROOT / "docs" / name).read_text(encoding="utf-8")


def sources():
    """Returns the C files of the libraries. The folder `build` can have those of the previous release."""
    parts = [part for part in ROOT.iterdir() if part.is_dir() and part.name != "build"]
    return [source for part in parts for source in part.glob("**/src/**/*.c")]


def names_of(text):
    """Returns the names of Tidemark's metrics in a text, without those that end with _ as in tide_raft_*."""
    names = set(re.findall(r"\b(?:tide|process)_[a-z0-9_]*[a-z0-9]\b(?!\()", text))
    return {re.sub(r"(_seconds)_(?:bucket|sum|count)$", r"\1", name) for name in names}


def dashboard_queries():
    """Yields the queries of all dashboards."""
    for file in sorted((ROOT / "docs/dashboards").glob("*.json")):
        for panel in json.loads(file.read_text(encoding="utf-8"))["panels"]:
            for target in panel.get("targets", []):
                yield file.stem, target["expr"]


class Docs(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """Starts a process with every role of a cluster, with rules, which stores its own metrics. A single process has
        a few others."""
        with Tidemark() as tide:
            text = tide.get("/metrics").body.decode()
        cls.cluster = Cluster(
            ingesters=0,
            distributors=0,
            queriers=0,
            all_roles=1,
            replication=1,
            more="tracing: {endpoint: 'http://127.0.0.1:9', sampling_fraction: 0}\n"
            "limits: {max_global_series_per_user: 100000, ingestion_rate: 100000, max_total_query_length: 30d}\n"
            "self_scrape: {evaluation_interval: 5s}",
        )
        cls.addClassCleanup(cls.cluster.close)
        cls.node = cls.cluster.nodes["a1"]
        cls.node.args += ["--self-scrape.interval", "1s"]
        cls.cluster.start()
        cls.node.write(v1_series({"__name__": "x"}, [(1000, 1.0)]))
        cls.node.write(v1_series({"nameless": "x"}, [(1000, 1.0)]))
        cls.node.write(b"malformed")
        cls.node.query("x", 1)
        assert cls.node.get("/api/v1/query", query="x[31d]").status == 422  # Over a limit.
        cls.exposition = text + cls.node.get("/metrics").body.decode()
        cls.names = set(re.findall(r"^# TYPE (\S+) ", cls.exposition, re.M))
        # Those that a process has only with other settings, such as S3, or in other builds.
        for source in sources():
            cls.names.update(
                re.findall(
                    r'TIDE_(?:COUNTER|GAUGE|HISTOGRAM_SECONDS)\(\s*\w+,\s*"(\w+)"', source.read_text(encoding="utf-8")
                )
            )
        cls.names |= {"tide_allocator_bytes", "tide_object_store_failing_seconds"}

    def test_every_metric_is_in_metrics_md(self):
        text, exposition = page("reference/metrics.md"), self.exposition
        types = dict(re.findall(r"^# TYPE (\S+) (\S+)$", exposition, re.M))
        self.assertGreater(len(types), 40)
        for name, kind in types.items():
            with self.subTest(metric=name):
                row = re.search(r"^\|.*`%s`.*$" % re.escape(name), text, re.M)
                self.assertIsNotNone(row, "%s is not in docs/reference/metrics.md" % name)
                self.assertIn(kind, row.group().split("|")[2], "%s is a %s" % (name, kind))
        for labels in re.findall(r"^[a-z_]+\{([^}]*)\}", exposition, re.M):
            for label in re.findall(r'(\w+)="', labels):
                self.assertTrue(
                    label == "le" or "`%s`" % label in text, "label %s is not in docs/reference/metrics.md" % label
                )

    def test_every_metric_of_metrics_md_is_there(self):
        names = set(re.findall(r"^# TYPE (\S+) ", self.exposition, re.M))
        table = page("reference/metrics.md").split("## Metrics of clusters")[0]
        written = {
            name
            for row in re.findall(r"^\|(.*?)\|", table, re.M)
            for name in re.findall(r"`((?:tide|process)_\w+)`", row)
        }
        # Builds with sanitizers do not use jemalloc.
        self.assertEqual(written - names - {"tide_allocator_bytes"}, set())

    def test_every_metric_is_used_or_marked_for_debugging(self):
        used = names_of(page("alerts.yaml") + page("reference/alerts.md") + repr(list(dashboard_queries())))
        rows = re.findall(r"(?m)^\|(.*?)\|(.*?)\|", page("reference/metrics.md"))
        marks = {name: "**debugging**" in kind for names, kind in rows for name in names_of(names)}
        self.assertGreater(len(marks), 200)
        self.assertEqual({name for name in self.names if name not in marks}, set(), "not in the reference")
        self.assertEqual({name for name in marks if marks[name]}, set(marks) - used)

    def test_alerts_are_valid_and_explained(self):
        subprocess.run(["promtool", "check", "rules", ROOT / "docs/alerts.yaml"], check=True, capture_output=True)
        rules, entries = page("alerts.yaml"), page("reference/alerts.md")
        for pair in re.findall(r'(\w+="\w+")', rules):
            self.assertIn(pair, self.exposition)
        alerts = re.findall(r"- alert: (\w+)", rules)
        self.assertEqual(alerts, re.findall(r"^## (\w+)$", entries, re.M))
        self.assertEqual([name.lower() for name in alerts], re.findall(r"alerts\.md#(\w+)", rules))

    def test_every_query_of_the_dashboards_returns_data(self):
        """They read what the process has stored of itself."""
        wait_until(
            lambda: self.node.query(
                "count_over_time(tide_querier_active_queries[1m]) > 2", time.time(), tenant="_tidemark"
            )
        )
        queries = list(dashboard_queries())
        self.assertGreater(len(queries), 60)

        def all_have_returned_data():
            """A metric that begins with its first event needs two further scrapes for a rate."""
            queries[:] = [
                (dashboard, query)
                for dashboard, query in queries
                if not self.node.query(
                    query.replace("$__rate_interval", "1m").replace("$instance", ".*"), time.time(), tenant="_tidemark"
                )
            ]
            return not queries

        wait_until(all_have_returned_data, lambda: queries)

    def test_dashboards_are_what_the_script_writes(self):
        script = runpy.run_path(str(ROOT / "scripts/dashboards.py"))
        self.assertEqual(
            {file.name: file.read_text(encoding="utf-8") for file in (ROOT / "docs/dashboards").iterdir()},
            script["texts"](),
        )

    def test_every_metric_that_is_named_exists(self):
        """In dashboards, alerts and all pages."""
        self.assertEqual(
            names_of("rate(tide_distributor_samplez_total[5m])") - self.names, {"tide_distributor_samplez_total"}
        )
        files = [
            file
            for ending in ("md", "yaml", "json", "yml")
            for file in (ROOT / "docs").glob("**/*." + ending)
            if file.name not in ("glossary.md", "locks.md")
        ]  # They name parts of the sources.
        self.assertGreater(len(files), 20)
        for file in files:
            with self.subTest(file=file.name):
                self.assertEqual(names_of(file.read_text(encoding="utf-8")) - self.names, set())

    def test_every_metric_of_the_sources_is_exposed_from_the_start(self):
        names = set(re.findall(r"^# TYPE (\S+) ", self.exposition, re.M)) | {"tide_allocator_bytes"}
        written = set()
        for part in ("libcommon", "signals", "distributor", "ingester", "querier", "tidemark"):
            for source in (ROOT / part).glob("**/src/**/*.c"):
                if {"block", "object"} & set(source.relative_to(ROOT).parts[1:3]):
                    continue  # Not parts of the program yet.
                written.update(
                    re.findall(
                        r'"(tide_[a-z]+_[a-z_]+(?:_total|_seconds|_bytes|_info))"', source.read_text(encoding="utf-8")
                    )
                )
        self.assertGreater(len(written), 30)
        self.assertEqual(written - names, set())

    def test_the_configuration_reference_and_the_chart_schema_are_current(self):
        for path, text in runpy.run_path(str(ROOT / "scripts/config_reference.py"))["generate"](PROGRAM).items():
            self.assertEqual(path.read_text(encoding="utf-8"), text, "run scripts/config_reference.py")

    def test_the_reference_has_the_keys_that_the_ruler_reads(self):
        source = next((ROOT / "ruler/src").rglob("config_snapshot.c")).read_text(encoding="utf-8")
        keys = re.findall(
            r'\{"(\w+)"', re.search(r"static enum tide_err read_section.*?keys\[\] = \{(.*?)\};", source, re.S).group(1)
        )
        self.assertEqual(set(keys), set(re.findall(r"(?m)^\| `ruler\.(\w+)` ", page("reference/configuration.md"))))

    def test_the_table_of_refusals_is_current(self):
        script = runpy.run_path(str(ROOT / "scripts/refusals.py"))
        self.assertEqual(script["PAGE"].read_text(encoding="utf-8"), script["generate"](), "run scripts/refusals.py")
        self.assertEqual(len(script["rows"]()), script["TABLE"].read_text(encoding="utf-8").count("\n    X("))

    def test_the_list_of_promql_functions_is_current_and_complete(self):
        script = runpy.run_path(str(ROOT / "scripts/promql_functions.py"))
        text = page("reference/promql-functions.md")
        self.assertEqual(text, script["generate"](), "run scripts/promql_functions.py")
        supported = set(self.node.get("/api/v1/features").json()["data"]["promql_functions"]) | {"logql"}
        self.assertEqual(set(re.findall(r"(?m)^\| `(\w+)\(", text)), supported)

    def test_the_paths_of_the_api_for_logs_are_documented(self):
        paths = re.findall(
            r'\{"[A-Z,]+",\s*"(/[^"?]*)', (ROOT / "querier/src/loki/routes.c").read_text(encoding="utf-8")
        )
        self.assertEqual(set(paths), set(re.findall(r"`(/loki/api/v1/[^` ]+)`", page("reference/logs-api.md"))))

    def test_the_paths_of_the_apis_for_traces_are_documented(self):
        paths = {
            route["path"]
            for route in self.node.get("/api/v1/status/routes").json()["data"]
            if route["path"].startswith(("/jaeger/", "/tempo/"))
        }
        self.assertEqual(paths, set(re.findall(r"`(/(?:jaeger|tempo)/api/[^` ]+)`", page("reference/traces-api.md"))))

    def test_every_path_in_the_tables_of_api_md_is_served(self):
        first_cells = " ".join(re.findall(r"(?m)^\|([^|]*)\|", page("reference/api.md")))
        paths = set(re.findall(r"`(/[^` …]*)`", first_cells))
        self.assertGreater(len(paths), 20)
        self.assertEqual(paths - set(json.loads(page("openapi.json"))["paths"]), set())


if __name__ == "__main__":
    unittest.main()
