"""The web application: its functions, and its pages in a real browser."""
import os
import tempfile
import unittest
from unittest import mock

from alertmanager import RealAlertmanager
from cluster import Cluster, own_loopback
from label_access import ALL_RIGHTS, USERS, account, log_in
from targets import Scraper, write_json
from tidemark import PROGRAM, Tidemark, free_port
from web import WEB, run_in_browser, run_node

JOB = {
    "job_name": "shop",
    "static_configs": [{"targets": ["127.0.0.1:1", "127.0.0.1:2"]}],
    "relabel_configs": [
        {"source_labels": ["__address__"], "regex": ".*:(.*)", "target_label": "port"},
        {"source_labels": ["port"], "regex": "1", "action": "keep"},
    ],
}
RULES = """groups:
- name: pages
  interval: 1s
  rules:
  - {alert: Always, expr: "vector(3) > 2", annotations: {summary: "The value is {{ $value }}"}}
  - {record: "pages:one", expr: "vector(1)"}
"""
SENDERS_CONFIG = """services:
  request_metrics:
    - requests: thrift_calls_total{side="server",}
      status_label: result
      failure_regex: error|timeout
      duration: thrift_call_milliseconds
      duration_unit: milliseconds
      service_label: handler
limits:
  tenants:
    - {name: large, max_fetched_series_per_query: 100}
"""
INTERACTION = ["typing", "states", "users", "work", "input", "numbers", "links"]


class Pages(unittest.TestCase):
    def test_functions(self):
        with tempfile.TemporaryDirectory() as folder:
            run_node(
                "node_modules/esbuild/bin/esbuild",
                *WEB.glob("test/*.test.ts"),
                "--bundle",
                "--platform=node",
                "--outdir=" + folder,
            )
            run_node("--test", folder)

    @own_loopback()
    def test_in_a_browser(self):
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as rules, tempfile.TemporaryDirectory() as folder:
            rules.write(RULES)
            rules.flush()
            write_json(folder + "/web.yaml", {"users": USERS})
            teams = Tidemark(config="limits: {cost_attribution_label: team, max_global_series_per_owner: 10}")
            log_in(teams, folder + "/web.yaml")
            with (
                RealAlertmanager() as manager,
                Tidemark(config="limits: {max_global_series_per_user: 5000}") as alone,
                Tidemark(
                    config="ruler: {rule_files: [%s], alertmanagers: ['%s']}" % (rules.name, manager.url),
                    args=["--self-scrape.interval", "1s"],
                ) as ruler,
                Cluster(ingesters=0, distributors=1, queriers=0, all_roles=1, replication=1) as cluster,
                Scraper(JOB) as scraper,
                Tidemark(
                    config="limits: {cost_attribution_label: team, owners: [{name: red, max_global_series: 10}]}"
                ) as signals,
                Tidemark() as dashboards,
                Tidemark(config="metrics_only: true") as metrics_only,
                Tidemark(config=SENDERS_CONFIG) as senders,
                teams,
                mock.patch.dict(os.environ, SENDERS_CONFIG=str(senders.config_path), TIDEMARK=os.path.abspath(PROGRAM)),
            ):
                run_in_browser(
                    "pages.test.mjs",
                    "signals.test.mjs",
                    "senders.test.mjs",
                    "teams.test.mjs",
                    "dashboards.test.mjs",
                    "report.test.mjs",
                    ALONE=alone,
                    RULER=ruler,
                    ALERTMANAGER=manager,
                    SCRAPER=scraper,
                    CLUSTER=cluster.nodes["a1"],
                    DISTRIBUTOR=cluster.nodes["d1"],
                    SIGNALS=signals,
                    SENDERS=senders,
                    TEAMS=teams,
                    SERVER=dashboards,
                    METRICS_ONLY=metrics_only,
                )

    @own_loopback()
    def test_interaction(self):
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/web.yaml"
        users = [account("root", rights=ALL_RIGHTS), account("reader", tenants=["shop", "bank"])]
        write_json(path, {"users": users})
        # The ruler has an Alertmanager that is down: no process listens on a reserved port.
        config = "ruler: {alertmanagers: ['http://127.0.0.1:%d']}" % free_port()
        with Tidemark(config=config) as store, Tidemark(args=["--web.config.file", path]) as guarded:
            run_in_browser(*("%s.test.mjs" % name for name in INTERACTION), STORE=store, GUARDED=guarded)


if __name__ == "__main__":
    unittest.main()
