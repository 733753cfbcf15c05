"""A release of the Helm chart, what an operator does with it, and a load of all three signals through its Services."""
import base64
import http.client
import json
import pathlib
import shlex
import socket
import ssl
import time

import tutorial
from kubernetes import run
from tidemark import Client
from under_load import all_signals
from waiting import TIMEOUT_S, wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
GUIDE = "docs/how-to/kubernetes-operations.md"
NAME = "metrics-tidemark"
INGESTERS = NAME + "-ingester"
WAIT = ["--wait", "--timeout=%ds" % TIMEOUT_S]


def address_of(ordinal):
    return "%s-%d.%s:9095" % (INGESTERS, ordinal, INGESTERS)


def is_ready(pod):
    return "deletionTimestamp" not in pod["metadata"] and any(
        container["ready"] for container in pod["status"].get("containerStatuses", [])
    )


class Service(Client):
    """Uses HTTPS if `tls` is an ssl.SSLContext."""

    def __init__(self, host, tls=None):
        super().__init__(host, 9009)
        self.tls = tls

    def connect(self, timeout):
        return (
            http.client.HTTPSConnection(self.host, self.port, timeout=timeout, context=self.tls)
            if self.tls
            else super().connect(timeout)
        )

    def is_reachable(self):
        try:
            socket.create_connection((self.host, self.port), timeout=5).close()
        except OSError:
            return False
        return True


class Release:
    """The release `metrics` in a new namespace, which enforces the restricted Pod Security Standard."""

    def __init__(self, namespace):
        self.namespace, self.tenants = namespace, 0
        self.distributor, self.querier = self.service("-distributor"), self.service("-querier")
        self.kubectl("create", "namespace", namespace)
        self.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    def service(self, suffix):
        return Service("%s%s.%s" % (NAME, suffix, self.namespace))

    def kubectl(self, *words, **options):
        return run("kubectl", "--namespace", self.namespace, *words, **options)

    def helm(self, command, *words, **options):
        return run("helm", "--namespace", self.namespace, command, "metrics", *words, **options)

    def create(self, kind, name, files):
        """Creates a Secret or a ConfigMap."""
        self.kubectl(
            "create",
            "--filename=-",
            text=json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": kind,
                    "metadata": {"name": name},
                    "stringData" if kind == "Secret" else "data": files,
                }
            ),
        )

    def install(self, values, chart):
        self.helm("install", chart, "--values=-", *WAIT, text=json.dumps(values))
        # Helm waits for the pods. A Service refuses connections until kube-proxy has learned of them.
        wait_until(lambda: self.distributor.is_reachable() and self.querier.is_reachable(), self.describe)

    def upgrade(self, values, options=WAIT, check=True):
        return self.helm(
            "upgrade",
            ROOT / "helm/tidemark",
            "--reuse-values",
            "--values=-",
            *options,
            text=json.dumps(values),
            check=check,
        )

    def follow(self, beginning):
        """Runs the block of commands in GUIDE that has this beginning."""
        (block,) = [block for block in tutorial.blocks_of(GUIDE) if block.text.startswith(beginning)]
        for program, *words in map(shlex.split, block.text.splitlines()):
            run("env", "--chdir", ROOT, program, "--namespace", self.namespace, *words)

    def revision(self):
        return json.loads(self.helm("status", "--output=json"))["version"]

    def join_token(self):
        """Returns the token that Kubernetes makes for the release, once it is there."""
        words = "get", "secret", NAME + "-join-token", "--output=jsonpath={.data.token}"
        return base64.b64decode(wait_until(lambda: self.kubectl(*words))).decode()

    def pods(self, *roles):
        """Returns {name: object}, by default for all pods that run a role."""
        selector = "app.kubernetes.io/component in (%s)" % ",".join(
            roles or ["ingester", "distributor", "querier", "ruler", "compactor", "scraper", "single"]
        )
        return {
            pod["metadata"]["name"]: pod
            for pod in json.loads(self.kubectl("get", "pods", "--selector", selector, "--output=json"))["items"]
        }

    def uids(self, *roles):
        return {pod["metadata"]["uid"] for pod in self.pods(*roles).values()}

    def cluster(self, *words, **options):
        """Runs `tidemark cluster` as docs/how-to/kubernetes.md does."""
        return self.kubectl(
            "exec",
            INGESTERS + "-0",
            "--",
            "tidemark",
            "cluster",
            *words,
            "--config.file",
            "/etc/tidemark/config/tidemark.yaml",
            **options,
        )

    def settle(self, ingesters=3):
        """Waits until just so many ingesters are active, all of them have replicas, and no pod is starting or stopping.
        Returns their status."""

        def active():
            done = self.cluster("status", "--json", "--wait", "--timeout=20s", check=False)
            nodes = (
                [node for node in json.loads(done.stdout)["nodes"] if node["state"] == "active"]
                if done.returncode == 0
                else []
            )
            return len(nodes) == ingesters and all(node["replicas"] for node in nodes) and nodes

        self.kubectl("rollout", "status", "statefulset,deployment", WAIT[1])
        wait_until(lambda: all(map(is_ready, self.pods().values())) or time.sleep(1), self.describe)
        return wait_until(active, lambda: self.cluster("status", check=False))

    def shard_count(self):
        return len(json.loads(self.cluster("status", "--json", "--wait"))["shards"])

    def split(self):
        """Splits the first shard. That is refused while a replica has not reported on the current map."""
        before = self.shard_count()
        wait_until(
            lambda: self.cluster("split", "0", "--wait", check=False).returncode == 0,
            lambda: self.cluster("split", "0", check=False),
        )
        assert self.shard_count() > before

    def describe(self):
        """Returns the state of the pods, why they are not ready, and the ends of their logs."""
        logs = self.kubectl(
            "logs",
            "--selector=app.kubernetes.io/instance=metrics",
            "--prefix",
            "--tail=20",
            "--ignore-errors",
            check=False,
        )
        reasons = ["%s: %s\n" % (name, self.readiness(pod)) for name, pod in self.pods().items() if not is_ready(pod)]
        return "".join(
            [
                self.kubectl("get", "pods,jobs,pvc", "--output=wide"),
                *reasons,
                self.kubectl("events", "--types=Warning")[-3000:],
                logs.stdout,
            ]
        )

    def readiness(self, pod):
        tls = self.querier.tls and ssl._create_unverified_context()  # The certificate does not have the address.
        try:
            return Service(pod["status"]["podIP"], tls).request("GET", "/-/ready", timeout=5)
        except (KeyError, OSError, http.client.HTTPException) as error:
            return repr(error)

    def uninstall(self):
        self.helm("uninstall", check=False)
        self.kubectl("delete", "pods,jobs", "--all", "--grace-period=1")

    def under_load(self):
        self.tenants += 1
        return all_signals(self.distributor, self.querier, "load%d" % self.tenants)


class RenderedRelease(Release):
    """The same with only `helm template` and `kubectl apply`, as Argo CD does it."""

    values = {}

    def apply(self, chart, check=True):
        objects = self.helm("template", chart, "--no-hooks", "--values=-", text=json.dumps(self.values))
        return self.kubectl("apply", "--filename=-", text=objects, check=check)

    def install(self, values, chart):
        self.values = values
        self.apply(chart)
        self.kubectl("rollout", "status", "statefulset,deployment", WAIT[1])
        wait_until(lambda: self.distributor.is_reachable() and self.querier.is_reachable(), self.describe)

    def upgrade(self, values, check=True):
        """Changes some values, and does not wait for the pods."""
        self.values = merged(self.values, values)
        return self.apply(ROOT / "helm/tidemark", check)

    def uninstall(self):
        self.kubectl("delete", "statefulsets,deployments", "--all")
        super().uninstall()


def merged(values, changes):
    nested = {key: merged(values[key], value) for key, value in changes.items() if isinstance(values.get(key), dict)}
    return {**values, **changes, **nested}
