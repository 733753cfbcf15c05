"""The configuration and the workload with which chart.py tests scraping."""
import json
import pathlib

import programs

ANNOTATION = "__meta_kubernetes_pod_annotation_prometheus_io_"
APPLICATION = """import time, prometheus_client
requests = prometheus_client.Counter("http_requests", "Requests.", ["status"])
prometheus_client.start_http_server(8000)
while not time.sleep(0.1):
    requests.labels("500").inc()
"""
RULES = {
    "groups": [
        {"name": "shop", "rules": [{"alert": "HighErrorRate", "expr": "sum(rate(http_requests_total[1m])) > 1"}]}
    ]
}


def jobs(**access):
    """Returns a job that scrapes pods by their annotations, and jobs that only list the targets of each role. `access`
    has the settings for reaching the API server from outside."""
    attach = {"attach_metadata": {"node": True, "namespace": True}, "namespaces": {"names": ["default"]}}
    configs = [{"role": role, **attach} for role in ("pod", "endpoints", "endpointslice")]
    configs += [{"role": role} for role in ("service", "node", "ingress")]
    configs += [
        {"role": "pod", "selectors": [{"role": "pod", "label": "app in (shop)", "field": "status.phase=Running"}]}
    ]
    annotated = [
        {"action": "keep", "source_labels": [ANNOTATION + "scrape"], "regex": True},
        {
            "target_label": "__address__",
            "source_labels": ["__meta_kubernetes_pod_ip", ANNOTATION + "port"],
            "separator": ":",
        },
    ]
    return [
        {"job_name": "job%d" % number, "kubernetes_sd_configs": [config | access], "relabel_configs": rules}
        for number, (config, rules) in enumerate(
            [({"role": "pod"}, annotated), *((c, [{"action": "drop"}]) for c in configs)]
        )
    ]


def workload():
    """Returns a Deployment with the real prometheus_client, which runs with this machine's Python, and its Service and
    Ingress."""
    (packages,) = pathlib.Path(programs.python_with("sdks")).parents[1].glob("lib/*/site-packages")
    folders = [path for path in ("/usr", "/lib", "/lib64", str(packages)) if pathlib.Path(path).exists()]
    container = {
        "name": "app",
        "image": "pause:1",
        "command": ["/usr/bin/python3", "-c", APPLICATION],
        "env": [{"name": "PYTHONPATH", "value": str(packages)}],
        "ports": [{"name": "http", "containerPort": 8000}, {"containerPort": 8001}],
        "volumeMounts": [{"name": "v%d" % n, "mountPath": path, "readOnly": True} for n, path in enumerate(folders)],
    }
    labels, annotations = {"app": "shop"}, {"prometheus.io/scrape": "true", "prometheus.io/port": "8000"}
    pod = {
        "containers": [container, {"name": "portless", "image": "pause:1"}],
        "initContainers": [
            {"name": "sidecar", "image": "pause:1", "restartPolicy": "Always", "ports": [{"containerPort": 9}]}
        ],
        "volumes": [{"name": "v%d" % n, "hostPath": {"path": path}} for n, path in enumerate(folders)],
        "terminationGracePeriodSeconds": 1,
    }
    template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod}
    specs = [
        ("apps/v1", "Deployment", {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}),
        ("v1", "Service", {"selector": labels, "ports": [{"name": "web", "port": 80, "targetPort": "http"}]}),
        ("networking.k8s.io/v1", "Ingress", {"rules": [{"host": "a.shop.test"}], "tls": [{"hosts": ["*.shop.test"]}]}),
    ]
    metadata = {"name": "shop", "labels": labels, "annotations": {"a/b": "c"}}
    items = [{"apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec} for api, kind, spec in specs]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
