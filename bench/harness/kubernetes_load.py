"""Series with the labels that kube-prometheus collects in a cluster with a few faults. Their values repeat a few
histories, so they are of no use for measuring compression."""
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
OWNER_KINDS = {8: "StatefulSet", 9: "DaemonSet", 10: "Job"}
STATE = {"job": "kube-state-metrics", "instance": "10.0.0.1:8443", "container": "kube-rbac-proxy-main"}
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
    "integration": "webhook",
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
    pods, infos, owners, specs, cgroups, sandboxes, replica_sets, deployments, apps, volumes = ([] for _ in range(10))
    for n in range(count):
        number, node = n // PODS_PER_WORKLOAD, f"node-{n % (count // PODS_PER_NODE + 1)}"
        workload, uid, ip = f"app-{number}", digest(-n)[:36], f"10.1.{n // 256}.{n % 256}"
        owner, kind = f"{workload}-{digest(number)[:9]}", OWNER_KINDS.get(number % 11, "ReplicaSet")
        namespace = {"namespace": f"team-{number % NAMESPACES}"}
        pod = {**namespace, "pod": f"{owner}-{n}"}
        pods.append({**STATE, **pod, "uid": uid})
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
                dict(STATE, **namespace, replicaset=owner, owner_kind="Deployment", owner_name=workload)
            )
            deployments.append(dict(STATE, **namespace, deployment=workload))
            volumes.append(
                target("kubelet", node, **namespace, metrics_path="/metrics", persistentvolumeclaim=f"data-{n}")
            )
        if number % 6 == 0:
            apps.append(target(workload, ip + ":8080", **pod))
    # Static pods, those of an operator, and bare ones.
    for n, kind in enumerate(("Node", "Workflow", "")):
        owner = {"owner_kind": kind, "owner_name": "node-0"} if kind else {}
        owners.append(dict(STATE, namespace="kube-system", pod=f"other-{n}", **owner))

    def objects(label, kind):
        names = {(row["namespace"], row["owner_name"]) for row in owners if row.get("owner_kind") == kind}
        return [{**STATE, "namespace": namespace, label: name} for namespace, name in sorted(names)]

    namespaces = [dict(STATE, namespace=f"team-{n}", resourcequota="default") for n in range(NAMESPACES)]
    quotas = each(namespaces, resource="requests.cpu requests.memory limits.cpu limits.memory")
    return [
        ("kube_statefulset_.*", objects("statefulset", "StatefulSet"), PODS_PER_WORKLOAD),
        ("kube_daemonset_.*", objects("daemonset", "DaemonSet"), PODS_PER_WORKLOAD),
        ("kube_job_owner", each(objects("job_name", "Job"), owner_kind="CronJob", owner_name="nightly"), 1),
        ("kube_job_(failed|status_.*)", objects("job_name", "Job"), 0),
        ("kube_horizontalpodautoscaler_.*", objects("horizontalpodautoscaler", "ReplicaSet")[::3], PODS_PER_WORKLOAD),
        ("kube_poddisruptionbudget_.*", objects("poddisruptionbudget", "ReplicaSet")[::3], PODS_PER_WORKLOAD),
        ("kube_persistentvolume_.*", each(objects("persistentvolume", "StatefulSet"), phase="Failed Pending"), 0),
        ("kube_resourcequota", each(quotas, type="hard"), 1000),
        ("kube_resourcequota", each(quotas, type="used"), 400),
        ("kube_pod_container_status_waiting_reason", each(specs[::500], reason="CrashLoopBackOff ErrImagePull"), 1),
        ("ALERTS", each(pods[::500], alertname="Slow", alertstate="firing", severity="info warning"), 1),
        (".*windows_container_.*", specs[::50], None),
        ("kube_deployment_status_condition", each(deployments, condition="Progressing", status="false unknown"), 0),
        ("kube_pod_info", infos, 1),
        ("kube_pod_owner", owners, 1),
        ("kube_pod_status_phase", each(pods, phase="Running"), 1),
        ("kube_pod_status_phase", each(pods, phase="Pending Succeeded Failed Unknown"), 0),
        ("kube_pod_status_ready", each(pods, condition="true"), 1),
        ("kube_pod_container_resource_.*", each(specs, resource="cpu memory"), 2),
        ("kube_replicaset_owner", replica_sets, 1),
        ("kube_deployment_(?!status_condition).*", deployments, PODS_PER_WORKLOAD),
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
    windows = [target("kubernetes-windows-exporter", name) for name in names[::50]]
    components = kubelets + api + schedulers + managers + proxies
    return [
        ("kube_node_info", nodes, 1),
        ("kube_node_role", each(nodes[:3], role="control-plane"), 1),
        ("kube_node_spec_taint", each(nodes[-1:], key="node.kubernetes.io/unreachable", effect="NoSchedule"), 1),
        ("kube_node_status_condition", each(nodes, condition="MemoryPressure DiskPressure", status="true"), 0),
        ("kubernetes_build_info", each(components, git_version="v1.34.1"), 1),
        ("kubelet_(certificate|server|evictions|node_config).*", kubelets, 0),
        ("kubelet_running_containers", each(kubelets, container_state="running exited"), None),
        ("volume_manager_.*", each(kubelets, state="actual_state_of_world desired_state_of_world"), None),
        ("node_(bonding|textfile)_.*", exporters, 0),
        ("node_systemd_.*", each(exporters, name="kubelet containerd sshd", state="failed"), 0),
        ("node_md_disks", each(exporters, device="md0", state="active failed"), 0),
        ("node_md_disks_required", each(exporters, device="md0"), 0),
        ("aggregator_.*|apiserver_(client|request_terminations)_.*", api, None),
        ("windows_cpu_.*", each(windows, core="0 1 2 3", mode="idle user privileged"), None),
        ("windows_(logical|memory|os)_.*|node:windows_node_.*", windows, None),
        ("node:windows_node:sum|:windows_node_.*", windows[:1], None),  # Totals of the cluster.
        ("kube_node_spec_unschedulable", nodes, 0),
        ("kube_node_status_condition", each(nodes, condition="Ready", status="true"), 1),
        ("kube_node_status_(allocatable|capacity)", each(nodes, resource="cpu memory pods"), 110),
        ("kubelet_node_name", kubelets, 1),
        ("kubelet_(runtime|cgroup|pod_worker)_.*", each(kubelets, operation_type="create sync update"), None),
        ("kubelet_(pleg|running_pod|pod_start).*|storage_operation_.*", kubelets, None),
        ("node_cpu_.*", each(exporters, cpu="0 1 2 3 4 5 6 7", mode="idle iowait irq nice steal system user"), None),
        ("node_disk_.*", each(exporters, device="sda sdb"), None),
        ("node_filesystem_.*", each(exporters, device="/dev/sda", fstype="ext4", mountpoint="/ /var"), None),
        ("node_network_.*", each(exporters, device="eth0 lo"), None),
        ("node_(load|memory|netstat|vmstat|timex|filefd|nf).*", exporters, None),
        ("apiserver_request_total", each(calls, code="200 304 404 500"), None),
        ("apiserver_request_sli_.*", calls, None),
        ("scheduler_.*", schedulers, None),
        ("workqueue_.*", each(api + managers, name="deployment endpoint job"), None),
        ("kubeproxy_.*", proxies, None),
        ("rest_client_requests_total", each(components, verb="GET", code="304 404 500"), None),
        ("rest_client_.*", each(components, verb="GET POST", code="200"), None),
        ("process_.*|go_goroutines", components, None),
        ("up", components + exporters, 1),
    ]


def monitoring_families():
    def replicas(job, count, **labels):
        return [target(job, f"node-{n}", pod=f"{job}-{n}", **labels) for n in range(count)]

    servers, operator, grafana = (
        replicas("prometheus-k8s", 2),
        replicas("prometheus-operator", 1),
        replicas("grafana", 1),
    )
    # The team of the dashboards has its own.
    alertmanagers = each(replicas("alertmanager-main", 3, container="alertmanager"), namespace="monitoring team-0")
    controllers = each(operator, controller="prometheus alertmanager thanos")
    return [
        ("prometheus_operator_managed_resources", each(controllers, state="selected rejected"), None),
        ("prometheus_operator_syncs", each(controllers, status="ok failed"), None),
        ("prometheus_operator_(?!managed|syncs).*", controllers, None),
        ("prometheus_remote_storage_.*", each(servers, remote_name="main", url="https://store.example/write"), None),
        ("prometheus_engine_query_.*", each(servers, slice="inner_eval queue_time", quantile="0.5 0.9"), None),
        ("prometheus_(?!operator|remote_storage|engine_query_).*|reloader_.*", servers, None),
        ("alertmanager_notification.*", each(alertmanagers, integration="email pagerduty slack webhook"), None),
        ("alertmanager_(?!notification).*|process_start_time_seconds|up", alertmanagers, 1),
        ("grafana_http_.*", each(grafana, handler="/ /api/ds/query /login", status_code="200 500"), None),
        ("grafana_(?!http).*", each(grafana, state="alerting"), 1),
        ("kube_state_metrics_.*_total", each([STATE], resource="pods nodes jobs", result="success error"), None),
        ("kube_state_metrics_.*shard.*", [STATE], 1),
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

    for pattern, rows, constant in (
        pod_families(pods) + node_families(pods // PODS_PER_NODE + 1) + monitoring_families()
    ):
        for name in sorted(name for name in names if re.fullmatch(pattern, name)):
            is_counter = name.endswith(("_total", "_sum", "_count", "_bucket"))
            buckets = [{"le": le} for le in BOUNDS] if name.endswith("_bucket") else [{}]
            for row, (n, bucket) in itertools.product(rows, enumerate(buckets)):
                samples = history(sum(row["instance"].encode()) % HISTORIES, is_counter, constant, n + 1)
                yield {"__name__": name, "cluster": VARIABLES["cluster"], **row, **bucket}, samples
