"""Follows docs/tutorials/kube-prometheus-stack.md on a real Kubernetes with one node: `scripts/test.sh kubernetes`.
Exits with 77 if this machine cannot run one. PACKAGES is as for chart.py.

No image can be pulled here, so these things differ from a reader's cluster:

- The chart in `stack` stands in for kube-prometheus-stack. It runs two of this machine's Prometheus, with the
  configuration that the Operator makes of the values. There is no Operator, Alertmanager or Grafana.
- The commands of Docker are not run. The node has the image of scripts/package.sh instead.

KUBE_PROMETHEUS_STACK names a copy of the real chart with its dependencies. The tutorial's values are then also rendered
with that, and checked with its resource definitions."""
import functools
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import unittest
import urllib.request

import addons
import conda
import sandbox
import tutorial
from kubernetes import CONDA_PACKAGES, Kubernetes, run
from release import ROOT, WAIT
from waiting import eventually

PAGE = "docs/tutorials/kube-prometheus-stack.md"
FOLDER = ROOT / "build/pilot"
STACK = ["kube-prometheus-stack", "--namespace=monitoring"]
REAL_CHART = os.environ.get("KUBE_PROMETHEUS_STACK")


def setUpModule():
    # The tutorial must name the version that the chart asks for.
    version = re.search(r"/tidemark:([\d.]+)", (ROOT / PAGE).read_text(encoding="utf-8"))[1]
    kubernetes = Kubernetes(FOLDER, ["%s/tidemark-%s-image.tar" % (os.environ["PACKAGES"], version)], nodes=1)
    unittest.addModuleCleanup(kubernetes.close)
    kubernetes.start()


class Pilot(unittest.TestCase):
    def install_stack(self):
        """Installs the stand-in from a repository with the name of the real one."""
        repository = FOLDER / "repository"
        run("helm", "package", ROOT / "tests/kubernetes/stack", "--destination", repository)
        run("helm", "repo", "index", repository)
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=repository)
        server = http.server.HTTPServer(("127.0.0.1", 0), handler)
        addons.background(server.serve_forever)
        run("helm", "repo", "add", "prometheus-community", "http://127.0.0.1:%d" % server.server_port)
        values = {
            "hostPaths": [path for path in ("/usr", "/lib", "/lib64") if os.path.exists(path)],
            "prometheus": {"prometheusSpec": {"replicas": 2}},
        }
        chart = "prometheus-community/kube-prometheus-stack"
        run("helm", "install", *STACK, chart, "--create-namespace", "--values=-", *WAIT, text=json.dumps(values))
        return values

    def stack_values(self):
        return json.loads(run("helm", "get", "values", *STACK, "--output=json"))

    def assert_counts_agree(self, reader, block):
        time.sleep(10)  # Each attempt starts four processes in a pod.
        counts = re.findall(r"\{\} (\d+)", reader.follow(block))
        self.assertEqual(counts[0::2], counts[1::2])

    def assert_the_data_source_has_one_copy_of_the_pair(self):
        (source,) = self.stack_values()["grafana"]["additionalDataSources"]
        with urllib.request.urlopen(source["url"] + "/api/v1/query", b"query=up") as response:
            (series,) = json.load(response)["data"]["result"]
        self.assertEqual(set(series["metric"]), {"__name__", "instance", "job", "prometheus"})
        # Both have sent it. Tidemark's list of senders cannot show that, because kube-proxy gives them one address.
        addresses = run(
            "kubectl",
            "get",
            "pods",
            STACK[1],
            "--selector=app=prometheus",
            "--output=jsonpath={.items[*].status.podIP}",
        ).split()
        self.assertEqual(len(addresses), 2)
        for address in addresses:
            with urllib.request.urlopen("http://%s:9090/metrics" % address) as response:
                metrics = response.read().decode()
            self.assertRegex(metrics, r"(?m)^prometheus_remote_storage_samples_failed_total\{.*\} 0$")
            self.assertRegex(
                metrics, r"(?m)^prometheus_remote_storage_queue_highest_sent_timestamp_seconds\{.*\} [1-9]"
            )

    def test_from_top_to_bottom(self):
        values_before = self.install_stack()
        (FOLDER / "reader").mkdir()
        (FOLDER / "reader/helm").symlink_to(ROOT / "helm")
        reader = tutorial.Reader(FOLDER / "reader", os.environ)
        self.addCleanup(reader.close)
        for block in tutorial.blocks_of(PAGE):
            if block.text.startswith("docker build"):
                continue
            if block.text.startswith("compare '"):  # The reader waits for five minutes.
                time.sleep(120)
                eventually(lambda: self.assert_counts_agree(reader, block))
                self.assert_the_data_source_has_one_copy_of_the_pair()
            elif block.text.startswith("tidemark doctor"):
                output = reader.follow(block, exit_codes=[3])
                # All pods have described themselves, and share the one node.
                self.assertIn("critical: machines", output)
                self.assertNotIn("critical: cluster-ports", output)
                unchecked = re.findall(r"(?m)^unchecked: (.*)", output)
                # There is no Alertmanager. That is a failure only once an alert has fired.
                self.assertRegex(output, r"(?m)^(warning|unchecked): alertmanager$")
                unchecked = [name for name in unchecked if name != "alertmanager"]
                self.assertEqual(unchecked, ["backup-location", "recovery-drill", "clocks"])
            else:
                # This is the registry in the full name of the image that the node has.
                reader.follow(block._replace(text=block.text.replace("registry.example", "docker.io/library")))
        values_after = self.stack_values()
        self.assertEqual(list(values_after.pop("grafana")), ["deleteDatasources"])
        self.assertEqual(values_after, values_before)

    @unittest.skipUnless(REAL_CHART, "KUBE_PROMETHEUS_STACK is not set")
    def test_the_real_chart_takes_the_values(self):
        values = tutorial.file_of(PAGE, "stack-values.yaml")

        def render(template):
            return run("helm", "template", *STACK, REAL_CHART, "--values=-", "--show-only", template, text=values)

        definition = pathlib.Path(REAL_CHART, "charts/crds/crds/crd-prometheuses.yaml")
        run("kubectl", "create", "--filename", definition)
        run("kubectl", "wait", "--for=condition=Established", "--filename", definition)
        run("kubectl", "create", "namespace", "monitoring", check=False)
        create = "kubectl create --dry-run=server --validate=strict --output=json --filename=-".split()
        spec = json.loads(run(*create, text=render("templates/prometheus/prometheus.yaml")))["spec"]
        write_url, query_url = re.findall(r"url: (\S+)", values)
        self.assertEqual([entry["url"] for entry in spec["remoteWrite"]], [write_url])
        self.assertEqual(spec["serviceMonitorSelector"], {"matchLabels": {"release": STACK[0]}})
        self.assertEqual({"replicaExternalLabelName", "prometheusExternalLabelName"} & set(spec), set())
        self.assertIn("url: " + query_url, render("templates/grafana/configmaps-datasources.yaml"))


def prepare():
    """Gets what needs the network or this machine's packages. Raises unittest.SkipTest."""
    if sandbox.unavailable():
        raise unittest.SkipTest(sandbox.unavailable())
    os.environ["PATH"] = "%s:%s" % (conda.install("kubernetes", *CONDA_PACKAGES), os.environ["PATH"])
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    if not os.environ.get("PACKAGES"):
        os.environ["PACKAGES"] = str(FOLDER / "packages")
        subprocess.run([ROOT / "scripts/package.sh", os.environ["PACKAGES"]], check=True)


if __name__ == "__main__":
    if sandbox.INSIDE not in os.environ:
        try:
            prepare()
        except unittest.SkipTest as reason:
            print("pilot: SKIPPED, the tutorial was not followed: %s" % reason)
            sys.exit(77)
    sandbox.continue_inside("kubernetes", cpu_weight=8)
    sys.stdout.reconfigure(line_buffering=True)
    unittest.main(verbosity=2)
