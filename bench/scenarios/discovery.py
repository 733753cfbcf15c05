"""The cost of discovering the targets of Kubernetes, at the start and for each pod that changes.

Each service has a job with the relabeling of a ServiceMonitor. All jobs watch all namespaces, which is the worst case.
A change ends a pod: its phase changes, and so does an annotation of its endpoints, as in a real cluster."""
import contextlib
import json
import queue
import time

from harness import Failed
from harness.bench import Size
from harness.stores import Tidemark
from targets import Targets

STORES, SUPPORTS = "tidemark", Tidemark
META, NAMESPACES, WAIT_S = "__meta_kubernetes_", 20, 600


class Cluster:
    """The objects of an API server. Pod number i belongs to service i % services."""

    def __init__(self, pods, services):
        self.pods, self.services = pods, services
        self.lists = {
            "pods": [self.pod(i) for i in range(pods)],
            "services": [{"metadata": self.metadata("service", i)} for i in range(services)],
            "endpoints": [self.endpoints(i) for i in range(services)],
        }
        self.events = {name: queue.Queue() for name in self.lists}

    def metadata(self, kind, number, **annotations):
        service = number % self.services
        labels = {"app": "app%d" % service, "app.kubernetes.io/version": "1.2.3", "team": "t%d" % (service % 7)}
        names = {"name": "%s%d" % (kind, number), "namespace": "n%d" % (service % NAMESPACES)}
        return {**names, "resourceVersion": "1", "labels": labels, "annotations": annotations}

    @staticmethod
    def ip(number):
        return "127.1.%d.%d" % divmod(number, 256)

    def pod(self, number, phase="Running"):
        ports = [{"name": "metrics", "containerPort": 1}, {"name": "web", "containerPort": 2}]
        spec = {"nodeName": "node%d" % (number % 100), "containers": [{"name": "c", "image": "app", "ports": ports}]}
        status = {"podIP": self.ip(number), "phase": phase}
        return {"metadata": self.metadata("pod", number), "spec": spec, "status": status}

    def endpoints(self, service, changed="0"):
        addresses = [
            {"ip": self.ip(i), "targetRef": {"kind": "Pod", "name": "pod%d" % i}}
            for i in range(service, self.pods, self.services)
        ]
        subset = {"addresses": addresses, "ports": [{"name": "metrics", "port": 1}]}
        return {"metadata": self.metadata("service", service, changed=changed), "subsets": [subset]}

    def end_pod(self, number):
        self.events["pods"].put(self.pod(number, "Succeeded"))
        self.events["endpoints"].put(self.endpoints(number % self.services, changed=str(number + 1)))

    def watch(self, name, seconds):
        deadline = time.monotonic() + seconds
        with contextlib.suppress(queue.Empty):
            while (left := deadline - time.monotonic()) > 0:
                yield json.dumps({"type": "MODIFIED", "object": self.events[name].get(timeout=left)}).encode() + b"\n"

    def respond(self, name, handler):
        if "watch" in handler.params:
            return handler.stream(self.watch(name, int(handler.params["timeoutSeconds"][0])))
        start, items = int(handler.params.get("continue", [0])[0]), self.lists[name]
        end = start + int(handler.params["limit"][0])
        metadata = {"resourceVersion": "1", "continue": str(end) if end < len(items) else ""}
        return json.dumps({"metadata": metadata, "items": items[start:end]})


def monitor(number, api):
    rules = [
        {"source_labels": ["job"], "target_label": "__tmp_prometheus_job_name"},
        {"action": "keep", "source_labels": [META + "service_label_app"], "regex": "(app%d)" % number},
        {"action": "keep", "source_labels": [META + "endpoint_port_name"], "regex": "metrics"},
        {"action": "drop", "source_labels": [META + "pod_phase"], "regex": "(Failed|Succeeded)"},
    ]
    for label, source in ("namespace", "namespace"), ("service", "service_name"), ("pod", "pod_name"):
        rules.append({"source_labels": [META + source], "target_label": label})
    return {
        "job_name": "monitor%d" % number,
        "scrape_interval": "24h",
        "kubernetes_sd_configs": [{"role": "endpoints", "api_server": "http://" + api.address}],
        "relabel_configs": rules,
    }


def wait_for_targets(store, count):
    deadline = time.monotonic() + WAIT_S
    while store.metrics().get("tide_scraper_targets") != count:
        if time.monotonic() > deadline:
            raise Failed(f"{store} does not have {count} targets after {WAIT_S} s")
        time.sleep(0.2)


def run(bench, pods=Size(5000, 8), monitors=Size(200, 2), changes=Size(20, 2)):
    for spec in bench.specs:
        cluster = Cluster(pods, monitors)
        scripts = {"api/v1/" + name: lambda handler, n=name: cluster.respond(n, handler) for name in cluster.lists}
        with Targets(scripts) as api:
            with bench.open(spec, scrape_configs=[monitor(i, api) for i in range(monitors)]) as store:
                wait_for_targets(store, pods)
                before = store.probe.cpu_s()
                bench.record(store, "CPU s until all targets are known", before)
                for number in range(changes):
                    cluster.end_pod(number)
                    wait_for_targets(store, pods - number - 1)
                bench.record(store, "CPU ms for a changed pod", (store.probe.cpu_s() - before) / changes * 1000)
                bench.record(store, "peak memory, MiB", store.probe.peak_rss_bytes() / 2**20)
