"""Fleets that a real Prometheus scrapes, with their rules and dashboards: the originals for recordings."""
import contextlib
import dataclasses
import json
import pathlib
import tempfile

import programs
import tidemark
from harness import PROGRAM, output_of
from harness.services import Services
from harness.stores import Process, VictoriaMetrics

# Everything is several times faster than usual, so that minutes give enough samples.
SCRAPE_S, QUERY_INTERVAL_S, GRAPH_S = 2, 10, 180
# A third of the interval, as 5 s are of the usual 15 s.
SEND_DEADLINE_MS = SCRAPE_S * 1000 // 3
REPLICA_LABEL = "__replica__"

NODE_RULES = (
    'sum by (instance) (rate(node_cpu_seconds_total{mode!="idle"}[1m]))',
    "1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes",
    "sum by (job) (up)",
)
NODE_PANELS = (
    "sum by (mode) (rate(node_cpu_seconds_total[30s]))",
    "rate(node_network_receive_bytes_total[30s]) * on (instance) group_left (nodename) node_uname_info",
    "sum by (job) (process_resident_memory_bytes)",
    "sum by (job) (rate(go_memstats_mallocs_total[30s]))",
    "max by (collector) (node_scrape_collector_duration_seconds)",
)
SERVICE_RULES = (
    "sum by (service) (rate(requests_total[1m]))",
    "sum by (service, le) (rate(http_request_duration_seconds_bucket[1m]))",
    'sum by (namespace) (process_resident_memory_bytes * on (pod) up{job="pods"})',
)
SERVICE_PANELS = (
    "histogram_quantile(0.99, sum by (service, le) (rate(grpc_server_handling_seconds_bucket[30s])))",
    'sum by (response_code) (rate(requests_total{namespace="team-2"}[30s]))',
    "topk(5, rate(process_cpu_seconds_total[30s]))",
    "avg(service1_level0)",
)
# VictoriaMetrics stores native histograms under other names, and so finds nothing for these.
HISTOGRAM_PANELS = (
    "histogram_quantile(0.9, sum(rate(prometheus_http_request_duration_seconds[30s])))",
    "histogram_quantile(0.9, sum(rate(go_sched_latencies_seconds[30s])))",
)


@dataclasses.dataclass
class Fleet:
    """`exporters` are keys of EXPORTERS. `size` is the most series that its recording may have."""

    exporters: tuple = ()
    has_native_histograms: bool = False
    service_count: int = 0
    churn_per_hour: float = 0
    replicas: str = "a"
    rules: tuple = ()
    panels: tuple = ()
    size: int = 100_000


FLEETS = {
    "exporters": Fleet(
        exporters=("node", "node", "alertmanager", "victoriametrics", "tidemark"),
        has_native_histograms=True,
        rules=NODE_RULES,
        panels=NODE_PANELS + HISTOGRAM_PANELS,
    ),
    "pair": Fleet(
        exporters=("node", "alertmanager"),
        service_count=8,
        replicas="ab",
        rules=NODE_RULES + SERVICE_RULES,
        panels=NODE_PANELS + SERVICE_PANELS,
    ),
    "services": Fleet(service_count=30, churn_per_hour=2, rules=SERVICE_RULES, panels=SERVICE_PANELS, size=4000),
    # One pod without queries shows what the checks of `tidemark bench` cost a store.
    "idle": Fleet(service_count=1),
}


def node_exporter(_):
    """Hides the network devices and mounts of containers and tests, so that other work does not change the fleet."""
    flags = ["--collector.netdev.device-exclude=^(lo$|veth|tm)", "--collector.netclass.ignored-devices=^(veth|tm)"]
    flags.append("--collector.filesystem.mount-points-exclude=^/(dev|proc|run|sys|tmp|var/lib/.+)($|/)")
    return Process(["prometheus-node-exporter", "--web.listen-address={address}", *flags])


def alertmanager(folder):
    (config := folder / "alertmanager.yml").write_text("{route: {receiver: none}, receivers: [{name: none}]}")
    flags = [f"--config.file={config}", "--storage.path={data}", "--cluster.listen-address="]
    return Process(["prometheus-alertmanager", "--web.listen-address={address}", *flags])


# Functions that take a folder, and return a process that is not started yet.
EXPORTERS = {
    "node": node_exporter,
    "alertmanager": alertmanager,
    "victoriametrics": lambda _: Process(
        [programs.go_program("victoriametrics"), "-storageDataPath={data}", "-httpListenAddr={address}"]
    ),
    "tidemark": lambda _: tidemark.Tidemark(),
}


def remote_write(store):
    """Returns the settings that the store's documents ask for. VictoriaMetrics needs equal labels from a pair."""
    settings = {"url": store.write_url + "/api/v1/write", "send_native_histograms": True}
    if isinstance(store, VictoriaMetrics):
        settings["write_relabel_configs"] = [{"action": "labeldrop", "regex": REPLICA_LABEL}]
    return {**settings, "queue_config": {"batch_send_deadline": f"{SEND_DEADLINE_MS}ms"}}


class Original(contextlib.ExitStack):
    """A running fleet whose Prometheus servers write to some stores."""

    def __init__(self, fleet, stores=()):
        super().__init__()
        self.fleet, self.stores, self.servers = fleet, stores, []

    def __enter__(self):
        try:
            self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="tidemark-bench-")))
            self.write_queries()
            jobs = self.start_targets()
            for replica in self.fleet.replicas:
                self.start_prometheus(replica, jobs)
        except BaseException:
            self.close()
            raise
        return self

    def write_queries(self):
        rules = [{"record": f"fleet:rule{n}", "expr": text} for n, text in enumerate(self.fleet.rules)]
        group = {"name": "fleet", "interval": f"{QUERY_INTERVAL_S}s", "rules": rules}
        (self.folder / "rules.yml").write_text(json.dumps({"groups": [group]}))
        panel = {"type": "timeseries", "interval": f"{SCRAPE_S}s"}
        panels = [{**panel, "title": f"panel {n}", "targets": [{"expr": q}]} for n, q in enumerate(self.fleet.panels)]
        times = {"refresh": f"{QUERY_INTERVAL_S}s", "time": {"from": f"now-{GRAPH_S}s", "to": "now"}}
        (self.folder / "dashboard.json").write_text(json.dumps({"title": "fleet", **times, "panels": panels}))

    def start_targets(self):
        """Returns their jobs."""
        addresses, jobs = {}, []
        for name in self.fleet.exporters:
            process = self.enter_context(contextlib.closing(EXPORTERS[name](self.folder)))
            process.launch().wait_for("/metrics")
            addresses.setdefault(name, []).append(f"127.0.0.1:{process.port}")
        for name, targets in addresses.items():
            jobs.append({"job_name": name, "static_configs": [{"targets": targets}]})
        if self.fleet.service_count:
            path = self.folder / "pods.json"
            self.callback(Services(path, self.fleet.service_count, self.fleet.churn_per_hour).close)
            jobs.append({"job_name": "pods", "file_sd_configs": [{"files": [str(path)]}]})
        return jobs

    def start_prometheus(self, replica, jobs):
        path = self.folder / f"{replica}.yml"
        flags = [f"--config.file={path}", "--storage.tsdb.path={data}", "--web.listen-address={address}"]
        server = self.enter_context(contextlib.closing(Process([programs.go_program("prometheus"), *flags])))
        settings = {"scrape_interval": f"{SCRAPE_S}s"}
        if len(self.fleet.replicas) > 1:
            settings["external_labels"] = {REPLICA_LABEL: replica}
        if self.fleet.has_native_histograms:
            # Prometheus has exponential histograms, and those of the others become ones with custom buckets.
            settings.update(scrape_native_histograms=True, convert_classic_histograms_to_nhcb=True)
            itself = {"job_name": "prometheus", "static_configs": [{"targets": [f"127.0.0.1:{server.port}"]}]}
            jobs = [*jobs, {**itself, "scrape_interval": f"{SCRAPE_S // 2}s"}]
        config = {"global": settings, "scrape_configs": jobs, "rule_files": ["rules.yml"]}
        path.write_text(json.dumps({**config, "remote_write": list(map(remote_write, self.stores))}))
        self.servers.append(server.launch().wait_for("/-/ready"))

    def record(self, path, samples=120):
        """Writes a recording, and returns what `tidemark record` has printed."""
        urls = [f"http://127.0.0.1:{server.port}" for server in self.servers]
        options = ["--size", self.fleet.size, "--samples", samples]
        if self.fleet.panels:
            options += ["--dashboards", self.folder / "dashboard.json"]
        return output_of(PROGRAM, "record", *urls, *options, "-o", path)

    def stop_scraping(self):
        """Kills the Prometheus servers, because they would end all series with stale markers."""
        for server in self.servers:
            server.kill()
