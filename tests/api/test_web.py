"""The web application: its types, its functions, and its pages in a real browser."""
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from cluster import Cluster, own_loopback
from tidemark import Tidemark

WEB = pathlib.Path(__file__).resolve().parents[2] / "web"


RULES = """groups:
- name: pages
  interval: 1s
  rules:
  - {alert: Always, expr: "vector(3) > 2", annotations: {summary: "The value is {{ $value }}"}}
  - {record: "pages:one", expr: "vector(1)"}
"""


class Pages(unittest.TestCase):
    def run_node(self, *command, **environment):
        done = subprocess.run(["node", *command], cwd=WEB, env={**os.environ, **environment}, capture_output=True, text=True, timeout=800)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_types(self):
        self.run_node("node_modules/typescript/bin/tsc", "-p", ".")

    def test_functions(self):
        with tempfile.TemporaryDirectory() as folder:
            bundle = folder + "/units.test.mjs"
            self.run_node("node_modules/esbuild/bin/esbuild", "test/units.test.ts", "--bundle", "--platform=node", "--format=esm", "--outfile=" + bundle)
            self.run_node("--test", bundle)

    @own_loopback()
    def test_in_a_browser(self):
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as rules:
            rules.write(RULES)
            rules.flush()
            with (Tidemark(config="limits: {max_global_series_per_user: 5000}") as alone, Tidemark(config="ruler: {rule_files: [%s]}" % rules.name, args=["--self-scrape.interval", "1s"]) as ruler,
                  Cluster(ingesters=0, distributors=1, queriers=0, all_roles=1, replication=1) as cluster):
                nodes = {"ALONE": alone, "RULER": ruler, "CLUSTER": cluster.nodes["a1"], "DISTRIBUTOR": cluster.nodes["d1"]}
                addresses = {name: "http://%s:%d" % (node.host, node.port) for name, node in nodes.items()}
                self.run_node("--test", "test/pages.test.mjs", CHROMIUM=shutil.which("chromium"), **addresses)


if __name__ == "__main__":
    unittest.main()
