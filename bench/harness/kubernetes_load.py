"""Series with the labels that kube-prometheus collects in a healthy cluster. Their values repeat a few histories, so they
are of no use for measuring compression."""
import functools
import hashlib
import itertools
import random
import re
import struct

from tidemark import field_bytes, field_varint, snappy

INTERVAL_S, HISTORIES = 30, 50
PODS_PER_NODE, PODS_PER_WORKLOAD, NAMESPACES = 50, 7, 40
BOUNDS = "0.005 0.025 0.1 0.25 0.5 1.0 5.0 10.0 30.0 +Inf".split()
SERIES_PER_REQUEST = 1000
# Values for the variables of dashboards.
VARIABLES = {
    "__rate_interval": "2m",
    "cluster": "production",
    "namespace": "team-0",
    "node": "node-0",
    "instance": "node-0",
    "workload": "app-0",
    "pod": "app-0-5feceb66f-0",
    "volume": "data-0",
}


def digest(value):
    return hashlib.sha256(str(value).encode()).hexdigest()


def each(rows, **choices):
    """Returns the label sets with all combinations of further labels, whose values are separated by blanks."""
    more = [dict(zip(choices, values)) for values in itertools.product(*map(str.split, choices.values()))]
    return [{**row, **labels} for row in rows for labels in more]


def target(job, instance, **labels):
    return {"job": job, "service": job, "instance": instance, "endpoint": "https", "namespace": "monitoring", **labels}


def pod_families(count):
    state = {"job": "kube-state-metrics", "instance": "10.0.0.1:8443", "container": "kube-rbac-proxy-main"}
    pods, infos, owners, specs, cgroups, sandboxes, replica_sets, deployments, apps, volumes = ([] for _ in range(10))
    for n in range(count):
        number, node = n // PODS_PER_WORKLOAD, f"node-{n % (count // PODS_PER_NODE + 1)}"
        workload, uid, ip = f"app-{number}", digest(-n)[:36], f"10.1.{n // 256}.{n % 256}"
        owner, kind = f"{workload}-{digest(number)[:9]}", {8: "StatefulSet", 9: "DaemonSet"}.get(
            number % 11, "ReplicaSet"
        )
        namespace = {"namespace": f"team-{number % NAMESPACES}"}
        pod = {**namespace, "pod": f"{owner}-{n}"}
        pods.append({**state, **pod, "uid": uid})
        infos.append(
            dict(pods[-1], node=node, pod_ip=ip, host_network="false", created_by_kind=kind, created_by_name=owner)
        )
        owners.append(dict(pods[-1], owner_kind=kind, owner_name=owner, owner_is_controller="true"))
        cadvisor = target("kubelet", node, **pod, node=node, metrics_path="/metrics/cadvisor")
        for name in ("", "app", "proxy")[: 2 + n % 2]:
            runtime_id = digest((n, name))
            cgroup = dict(cadvisor, id=f"/kubepods/burstable/pod{uid}/{runtime_id}", name=runtime_id)
            if name:
                cgroups.append(dict(cgroup, container=name, image=f"registry.example/{workload}/{name}:1"))
                specs.append(dict(pods[-1], container=name, node=node))
            else:
                sandboxes.append(dict(cgroup, image="registry.example/pause:3", interface="eth0"))
        if n % PODS_PER_WORKLOAD == 0:
            replica_sets.append(
                dict(state, **namespace, replicaset=owner, owner_kind="Deployment", owner_name=workload)
            )
            deployments.append(dict(state, **namespace, deployment=workload))
            volumes.append(
                target("kubelet", node, **namespace, metrics_path="/metrics", persistentvolumeclaim=f"data-{n}")
            )
        if number % 6 == 0:
            apps.append(target(workload, ip + ":8080", **pod))
    return [
        ("kube_pod_info", infos, 1),
        ("kube_pod_owner", owners, 1),
        ("kube_pod_status_phase", each(pods, phase="Running"), 1),
        ("kube_pod_status_phase", each(pods, phase="Pending Succeeded Failed Unknown"), 0),
        ("kube_pod_status_ready", each(pods, condition="true"), 1),
        ("kube_pod_container_resource_.*", each(specs, resource="cpu memory"), 2),
        ("kube_replicaset_owner", replica_sets, 1),
        ("kube_deployment_.*", deployments, PODS_PER_WORKLOAD),
        ("container_(cpu|memory)_.*", cgroups, None),
        ("container_fs_.*", each(cgroups, device="/dev/sda"), None),
        ("container_network_.*", sandboxes, None),
        ("kubelet_volume_.*", volumes, None),
        ("http_requests_total", each(apps, route="/ /a /b /c /d", status="200 302 404 500"), None),
        ("http_request_duration_.*", each(apps, route="/ /a /b /c", method="GET POST"), None),
        ("up", apps, 1),
    ]


def node_families(count):
    names = [f"node-{n}" for n in range(count)]
    nodes = [{"job": "kube-state-metrics", "instance": "10.0.0.1:8443", "node": name} for name in names]
    kubelets = [target("kubelet", name, node=name, metrics_path="/metrics") for name in names]
    exporters = [target("node-exporter", name, pod="exporter-" + name) for name in names]
    api, schedulers, managers, proxies = (
        [target(job, name) for name in (names if job == "kube-proxy" else names[:3])]
        for job in ("apiserver", "kube-scheduler", "kube-controller-manager", "kube-proxy")
    )
    calls = each(
        api, verb="GET LIST POST PUT", resource="pods nodes leases secrets", scope="resource namespace cluster"
    )
    components = kubelets + api + schedulers + managers + proxies
    return [
        ("kube_node_info", nodes, 1),
        ("kube_node_spec_unschedulable", nodes, 0),
        ("kube_node_status_condition", each(nodes, condition="Ready", status="true"), 1),
        ("kube_node_status_(allocatable|capacity)", each(nodes, resource="cpu memory pods"), 110),
        ("kubelet_node_name", kubelets, 1),
        ("kubelet_(runtime|cgroup|pod_worker)_.*", each(kubelets, operation_type="create sync update"), None),
        ("kubelet_(pleg|running|pod_start)_.*|storage_operation_.*|volume_manager_.*", kubelets, None),
        ("node_cpu_.*", each(exporters, cpu="0 1 2 3 4 5 6 7", mode="idle iowait irq nice steal system user"), None),
        ("node_disk_.*", each(exporters, device="sda sdb"), None),
        ("node_filesystem_.*", each(exporters, device="/dev/sda", fstype="ext4", mountpoint="/ /var"), None),
        ("node_network_.*", each(exporters, device="eth0 lo"), None),
        ("node_(load|memory|netstat|vmstat|timex|filefd|nf).*", exporters, None),
        ("apiserver_request_total", each(calls, code="200 404 500"), None),
        ("apiserver_request_sli_.*", calls, None),
        ("scheduler_.*", schedulers, None),
        ("workqueue_.*", each(api + managers, name="deployment endpoint job"), None),
        ("kubeproxy_.*", proxies, None),
        ("rest_client_.*", each(components, verb="GET POST", code="200"), None),
        ("process_.*|go_goroutines", components, None),
        ("up", components + exporters, 1),
    ]


@functools.cache
def encoded_label(pair):
    return field_bytes(1, field_bytes(1, pair[0]) + field_bytes(2, pair[1]))


@functools.cache
def encoded_time(at_s):
    return field_varint(2, round(at_s * 1000))


def encoded_samples(points):
    """Takes (seconds, value). The times must be between 1971 and 2109, in which they have six bytes."""
    return b"".join(struct.pack("<3sd7s", b"\x12\x10\x09", float(value), encoded_time(at_s)) for at_s, value in points)


def bodies_of(series):
    """Yields remote_write requests for an iterator over (labels, encoded samples)."""
    while batch := list(itertools.islice(series, SERIES_PER_REQUEST)):
        yield snappy(
            b"".join(
                field_bytes(1, b"".join(map(encoded_label, sorted(labels.items()))) + samples)
                for labels, samples in batch
            )
        )


def series_of(pods, names, start_s, end_s):
    """Yields (labels, encoded samples) for those of the names that are metrics of the cluster."""

    @functools.cache
    def history(number, is_counter, constant, factor):
        rng, times = random.Random(number), range(start_s, end_s, INTERVAL_S)
        values = [factor * rng.randrange(500, 1000) if constant is None else constant for _ in times]
        return encoded_samples(
            zip((at_s + number / 2 for at_s in times), itertools.accumulate(values) if is_counter else values)
        )

    for pattern, rows, constant in pod_families(pods) + node_families(pods // PODS_PER_NODE + 1):
        for name in sorted(name for name in names if ":" not in name and re.fullmatch(pattern, name)):
            is_counter = name.endswith(("_total", "_sum", "_count", "_bucket"))
            buckets = [{"le": le} for le in BOUNDS] if name.endswith("_bucket") else [{}]
            for row, (n, bucket) in itertools.product(rows, enumerate(buckets)):
                samples = history(sum(row["instance"].encode()) % HISTORIES, is_counter, constant, n + 1)
                yield {"__name__": name, "cluster": VARIABLES["cluster"], **row, **bucket}, samples
