"""What a large fleet costs while it changes, and whether anything pauses its writes or queries.

Pods with long labels are scraped at the real pace, while rules, a dashboard and small queries run. The phases follow
one another: the first fill, an undisturbed time, a backup, the restart of the distributor, a rollout of a third of the
pods, and a split. Each takes two intervals, or until its event is over and the sender has caught up. A store skips the
events that it does not have, and VictoriaMetrics evaluates no rules. The run fails unless all acknowledged samples are
there at its end.

The time of a write includes its retries, but not the time in which the distributor is down. Bytes are those of one
copy, and CPU time is that of all processes."""
import collections
import concurrent.futures
import itertools
import json
import math
import random
import tempfile
import threading
import time
import urllib.parse

import backups
from harness import MIB, Failed, pods
from harness.bench import Size
from harness.client import REMOTE_WRITE, WRITE_PATH, Client, successful
from harness.probe import Probe
from harness.stores import METRICS_STORES, Tidemark, TidemarkCluster, VictoriaMetrics
from waiting import wait_until

STORES, SUPPORTS = "cluster", METRICS_STORES
PODS_PER_REQUEST = 20  # Prometheus sends 2,000 samples at a time.
CONNECTIONS = 16
RETRY_S = 0.1
BACKLOG_MAX_S = 0.5
RECORDED, RECORDED_SERVICES = "service:request_duration:p99", 25
P99 = 'histogram_quantile(0.99, sum by (le) (rate(%s{service="%s"}[5m])))'

WRITE_COUNTERS = {
    "log": "tide_raft_log_payload_bytes_total",
    "syncs": "tide_raft_log_fsyncs_total",
    "checkpoints": "tide_ingester_checkpoint_written_bytes_total",
}


class Phase:
    """What the clients have seen in one phase. A request belongs to the phase in which it began."""

    def __init__(self):
        self.seconds = collections.defaultdict(list)  # By kind of request.
        self.refusals = []
        self.duration_s = self.cpu_s = self.written_bytes = 0
        self.parts = {}  # What one copy of Tidemark has counted in WRITE_COUNTERS.


class Clients:
    """The fleet and its readers. Each of `loops()` runs on a thread of its own until `over` is set."""

    def __init__(self, store, pod_count, interval_s):
        self.store, self.pod_count, self.interval_s = store, pod_count, interval_s
        self.begun_s, self.over, self.phase = time.time(), threading.Event(), Phase()
        self.is_rolled_out = False
        self.acknowledged = [0] * CONNECTIONS  # Samples, for each connection.
        self.backlogs_s = [0] * CONNECTIONS  # How late the last request of each has begun.

    def loops(self):
        return [lambda n=n: self.write(n) for n in range(CONNECTIONS)] + [self.small_queries, self.dashboard]

    def pod_at(self, place):
        """A rollout replaces the pods of every third place, each at its next scrape."""
        return place + self.pod_count if self.is_rolled_out and place % 3 == 0 else place

    def send(self, client, kind, method, path, *body_and_headers):
        phase, began = self.phase, time.perf_counter()
        while True:
            try:
                reply = client.send(method, path, *body_and_headers)
                if reply.status not in (429, 503):
                    break
                phase.refusals.append(reply.status)
            except OSError:
                if self.over.is_set():
                    raise
                began = time.perf_counter()
            time.sleep(RETRY_S)
        phase.seconds[kind].append(time.perf_counter() - began)
        successful(path, reply)

    def write(self, connection):
        client = Client(self.store.writer.port)
        firsts = range(connection * PODS_PER_REQUEST, self.pod_count, CONNECTIONS * PODS_PER_REQUEST)
        for scrape in itertools.count() if firsts else ():
            for first in firsts:
                due_s = self.begun_s + (scrape + first / self.pod_count) * self.interval_s
                if self.over.wait(max(0, due_s - time.time())):
                    return
                self.backlogs_s[connection] = time.time() - due_s
                self.phase.seconds["backlog"].append(self.backlogs_s[connection])
                batch = [self.pod_at(place) for place in range(first, min(first + PODS_PER_REQUEST, self.pod_count))]
                body = pods.request(batch, scrape, int(due_s * 1000))
                self.send(client, "write", "POST", WRITE_PATH, body, REMOTE_WRITE)
                self.acknowledged[connection] += len(batch) * pods.SERIES

    def small_queries(self):
        client, rng = Client(self.store.reader.port), random.Random(1)
        while not self.over.wait(0.1):
            pod = pods.pod_name(self.pod_at(rng.randrange(self.pod_count)))
            self.send(client, "small query", "GET", query_path(f'sum({pods.METRIC}{{pod="{pod}"}})'))

    def dashboard(self):
        client = Client(self.store.reader.port)
        while not self.over.wait(self.interval_s / 6):
            now_s = int(time.time()) // self.interval_s * self.interval_s
            for service in range(3):
                panel = P99 % (pods.METRIC, pods.service_of(service))
                path = query_path(panel, "query_range", start=now_s - 900, end=now_s, step=self.interval_s)
                self.send(client, "panel", "GET", path)


def query_path(query, endpoint="query", **parameters):
    return f"/api/v1/{endpoint}?" + urllib.parse.urlencode({"query": query, **parameters})


def back_up(store):
    with backups.start("backup", store.nodes[-1], str(store.folder / "backup"), program=store.program) as process:
        output = process.communicate()
    if process.returncode != 0:
        raise Failed(f"the backup failed: {output}")


def restart_distributor(store):
    store.nodes[0].kill()
    store.nodes[0].launch().wait_for(store.ready_path)


def events(store, clients):
    """Returns {phase: function that causes its event}."""
    is_cluster = isinstance(store, TidemarkCluster)
    functions = {
        "fill": lambda: store.wait_steady(2 * clients.interval_s) if is_cluster else None,
        "undisturbed": lambda: None,
        "backup": isinstance(store, Tidemark) and (lambda: back_up(store)),
        "restart": is_cluster and (lambda: restart_distributor(store)),
        "rollout": lambda: setattr(clients, "is_rolled_out", True),
        "split": is_cluster and (lambda: store.cluster.cli("split", "0", "--wait")),
    }
    return {name: function for name, function in functions.items() if function}


def run_phase(store, clients, event):
    nodes = store.cluster.ingesters if isinstance(store, TidemarkCluster) else store.nodes
    storage, copies = Probe(nodes), min(3, len(nodes))
    counted = store.metrics(nodes) if isinstance(store, Tidemark) else None
    phase = clients.phase = Phase()
    began_s, written_bytes = time.monotonic(), storage.written_bytes()
    # By process, because one event replaces the distributor's.
    cpu_s = {node.process.pid: Probe([node]).cpu_s() for node in store.nodes}
    event()
    time.sleep(max(0, began_s + 2 * clients.interval_s - time.monotonic()))
    # A backlog is a cost of this event, and must not count for the next one.
    wait_until(lambda: max(clients.backlogs_s) < BACKLOG_MAX_S, "the sender stays behind")
    phase.duration_s = time.monotonic() - began_s
    phase.written_bytes = (storage.written_bytes() - written_bytes) / copies
    if counted:
        now = store.metrics(nodes)
        phase.parts = {part: (now[name] - counted[name]) / copies for part, name in WRITE_COUNTERS.items()}
    phase.cpu_s = sum(Probe([node]).cpu_s() - cpu_s.get(node.process.pid, 0) for node in store.nodes)
    return phase


def record_phase(bench, store, name, phase):
    for kind in ("write", "small query", "panel"):
        seconds = sorted(phase.seconds[kind]) or [0]
        bench.record(store, f"{name}: median {kind}, ms", seconds[len(seconds) // 2] * 1000)
        bench.record(store, f"{name}: longest {kind}, ms", seconds[-1] * 1000)
    bench.record(store, f"{name}: longest backlog of the sender, s", max(phase.seconds["backlog"], default=0))
    bench.record(store, f"{name}: responses of 429 or 503", len(phase.refusals))
    bench.record(store, f"{name}: cores", phase.cpu_s / phase.duration_s)
    bench.record(store, f"{name}: MiB written", phase.written_bytes / MIB)


def record_costs(bench, store, clients, phases):
    usual, series = phases["undisturbed"], clients.pod_count * pods.SERIES
    samples = series * usual.duration_s / clients.interval_s

    def extra_bytes(phase):
        return phase.written_bytes - usual.written_bytes * phase.duration_s / usual.duration_s

    bench.record(store, "CPU µs for a sample, with rules and queries", usual.cpu_s / samples * 1e6)
    bench.record(store, "bytes written for a sample", usual.written_bytes / samples)
    if usual.parts:
        # The rest is mostly the last page of the log, which each sync writes again.
        bench.record(store, "of these in entries of the log", usual.parts["log"] / samples)
        bench.record(store, "of these in checkpoints", usual.parts["checkpoints"] / samples)
        bench.record(store, "syncs of the log for a write", usual.parts["syncs"] / max(1, len(usual.seconds["write"])))
    new_series = math.ceil(clients.pod_count / 3) * pods.SERIES
    bench.record(store, "further bytes written for a new series", extra_bytes(phases["rollout"]) / new_series)
    if "restart" in phases:
        bench.record(store, "further bytes written for a series at a restart", extra_bytes(phases["restart"]) / series)
    bench.record(store, "peak RSS of all processes, MiB", store.probe.peak_rss_bytes() / MIB)


def stored_samples(store, clients):
    span_s = math.ceil(time.time() - clients.begun_s) + 60
    selectors = (f'{pods.METRIC}{{service="{pods.service_of(pod)}"}}' for pod in range(pods.SERVICES))
    return sum(store.reader.number(f"sum(count_over_time({each}[{span_s}s]))", time.time()) for each in selectors)


def measure(bench, store, pod_count, interval_s):
    clients, phases = Clients(store, pod_count, interval_s), {}
    loops = clients.loops()
    with concurrent.futures.ThreadPoolExecutor(len(loops)) as pool:
        running = [pool.submit(loop) for loop in loops]
        try:
            for name, event in events(store, clients).items():
                phases[name] = run_phase(store, clients, event)
                if name == "fill" and isinstance(store, TidemarkCluster):
                    bench.record(store, "shards after the fill", len(store.cluster.status()["shards"]))
        finally:
            clients.over.set()
    for loop in running:
        loop.result()
    for name, phase in phases.items():
        record_phase(bench, store, name, phase)
    record_costs(bench, store, clients, phases)
    time.sleep(store.visible_after_s)
    bench.expect(store, "stored samples", stored_samples(store, clients), sum(clients.acknowledged))
    if not isinstance(store, VictoriaMetrics):
        recorded = store.reader.number(f"count({RECORDED})", time.time())
        bench.expect(store, "recorded series", recorded, min(RECORDED_SERVICES, pod_count))


def rule_group(service, interval_s):
    rule = {"record": RECORDED, "expr": P99 % (pods.METRIC, service), "labels": {"job": service}}
    return {"name": service, "interval": f"{interval_s}s", "rules": [rule]}


def run(bench, series=Size(2_000_000, 3000), interval_s=Size(30, 1)):
    groups = [rule_group(pods.service_of(pod), interval_s) for pod in range(RECORDED_SERVICES)]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as rules:
        print(json.dumps({"groups": groups}), file=rules, flush=True)
        bench.each(measure, series // pods.SERIES, interval_s, rule_files=(rules.name,))
