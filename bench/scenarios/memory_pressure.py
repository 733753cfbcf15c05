"""Whether processes with default settings survive in memory control groups while everything happens at once.

First one tenant fills the heads, which shows how many series a process holds. Then, for --seconds, other tenants send
floods of new series, lines and spans, large requests, and hostile queries in all three languages, while an operator
flushes, splits a shard, makes a backup and kills a process. The run fails if the kernel kills a process, if something
that was acknowledged is missing afterwards, or if an alert of a small tenant is not sent.

Control groups need root. Without them the processes have no limit, and the figure `limit, MiB` is 0."""
import collections
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import random
import sys
import tempfile
import threading
import time

import backups
import logs
import traces
from alertmanager import Alertmanager
from control_group import MemoryGroup
from harness import MIB
from harness.bench import Size
from harness.probe import Probe
from harness.stores import Tidemark
from tidemark import v1_series, varint
from waiting import answered, wait_until

STORES, SUPPORTS = "cluster:nodes=3:shards=3", Tidemark
BATCH = 2000  # The series, lines or spans of a request.
LARGE_BATCHES = 40  # A large request has so many batches, which is about 30 MB.
NUMBER, TIME_MS = "########", 1 << 41  # What each request replaces in a template.
PULSE_S = 5  # The small tenant changes its gauge so often, and each change starts an alert.
RULES = """
tenant: small
groups: [{name: small, interval: 1s, rules: [{alert: Pulse, expr: 'count_values("pulse", pulse)'}]}]
"""
INFLATED = '{app="a"} | label_format x=`{{ repeat 200 __line__ }}`'
HOSTILE = [
    ("/api/v1/query_range", {"query": "topk(10, sum by (pod, batch) (m))"}),
    ("/api/v1/query_range", {"query": "m * on (pod, batch) group_left () m"}),
    ("/api/v1/query_range", {"query": 'sort_desc(label_replace(m, "x", "$1$1$1$1", "id", "(.*)"))'}),
    ("/api/v1/series", {"match": "m"}),
    ("/api/v1/label/id/values", {}),
    ("/loki/api/v1/query_range", {"query": f"topk(1, sum by (x) (count_over_time({INFLATED} [1h])))"}),
    ("/loki/api/v1/query_range", {"query": INFLATED + " | line_format `{{ .x }}{{ .x }}`", "limit": 5000}),
    ("/tempo/api/metrics/query_range", {"q": "{} | quantile_over_time(duration, .5) by (span.id)", "step": 1}),
]
UNREACHABLE = (OSError, http.client.HTTPException)


def series_template():
    rng = random.Random(1)
    return b"".join(
        v1_series(
            {
                "__name__": "m",
                "batch": NUMBER,
                "id": f"/kubepods/burstable/pod{NUMBER}/{rng.randbytes(32).hex()}",
                "image": f"registry.example/shop/service-{n % 100}:1.{n % 7}",
                "namespace": f"team-{n % 20}",
                "node": f"node-{n % 50}.cluster.example",
                "pod": f"service-{n % 100}-{rng.randbytes(5).hex()}",
            },
            [(TIME_MS, float(n))],
        )
        for n in range(BATCH)
    )


def numbered(template, number):
    return template.replace(NUMBER.encode(), b"%08d" % number)


def series_body(template, batch, at_ms):
    return numbered(template, batch).replace(varint(TIME_MS), varint(at_ms))


class Storm:
    """The clients. Each method whose name is in CLIENTS runs on a thread of its own until `over` is set."""

    CLIENTS = "new_series old_series large_requests lines spans queries queries pulses restarts".split()

    def __init__(self, store):
        self.store, self.template, self.batches = store, series_template(), itertools.count()
        self.over, self.begun_s = threading.Event(), int(time.time())
        self.statuses = collections.defaultdict(collections.Counter)  # By client.
        self.samples, self.line_batches, self.span_batches = [], [], []  # What was acknowledged.
        self.pulse_times, self.deaths, self.peak_bytes = {}, [], 0
        self.restart_lock = threading.Lock()

    def send(self, client, role, request):
        """Sends a request to any process with a role. Returns whether it has succeeded."""
        cluster = getattr(self.store, "cluster", None)
        try:
            status = request(random.choice(cluster.of_role(role) if cluster else self.store.nodes)).status
        except UNREACHABLE:
            status = 0
        self.statuses[client][status] += 1
        if status // 100 != 2:
            self.over.wait(0.2)
        return status // 100 == 2

    def write_series(self, client, batches):
        at_ms = int(time.time() * 1000)
        body = b"".join(series_body(self.template, batch, at_ms) for batch in batches)
        stored = self.send(client, "distributor", lambda node: node.write(body, tenant="flood"))
        if stored:
            self.samples += [(batch, at_ms) for batch in batches]
        return stored

    def new_series(self):
        while not self.over.wait(0.05):
            self.write_series("new series", [next(self.batches)])

    def old_series(self):
        while not self.over.wait(0.1):
            if self.samples:
                self.write_series("old series", [random.choice(self.samples[-200:])[0]])

    def large_requests(self):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            while not self.over.wait(20):
                bodies = [list(itertools.islice(self.batches, LARGE_BATCHES)) for _ in range(4)]
                list(pool.map(lambda batches: self.write_series("large requests", batches), bodies))

    def push(self, client, path, template, acknowledged, pause_s):
        for batch in itertools.count():
            body = numbered(template, batch)
            if self.send(
                client, "distributor", lambda node: logs.post(node, path, body, "application/json", tenant="flood")
            ):
                acknowledged.append(batch)
            if self.over.wait(pause_s):
                return

    def lines(self):
        entries = [(self.begun_s * logs.S + n, f"batch={NUMBER} {random.randbytes(100).hex()}") for n in range(BATCH)]
        template = logs.json_body([({"app": "a", "batch": NUMBER}, entries)])
        self.push("lines", self.store.logs_path, template, self.line_batches, 0.1)

    def spans(self):
        # The number of the batch becomes a part of the trace IDs, so that no span repeats an earlier one.
        spans = [
            traces.Span(
                0xFFFFFFFF << 64 | (n + 1),
                1,
                self.begun_s * traces.S + n,
                attributes={"batch": NUMBER, "id": f"{NUMBER}{n}"},
            )
            for n in range(BATCH)
        ]
        template = traces.json_body(spans).replace(b"ffffffff", NUMBER.encode())
        self.push("spans", self.store.traces_path, template, self.span_batches, 0.5)

    def queries(self):
        while not self.over.wait(0.5):
            path, parameters = random.choice(HOSTILE)
            hour = {"start": int(time.time()) - 3600, "end": int(time.time()), "step": 15, "timeout": "20s"}
            self.send("queries", "querier", lambda node: node.get(path, tenant="flood", **{**hour, **parameters}))

    def pulses(self):
        for pulse in itertools.count(1):
            began = time.time()
            body = v1_series({"__name__": "pulse"}, [(int(began * 1000), float(pulse))])
            while not self.send("small tenant", "distributor", lambda node: node.write(body, tenant="small")):
                if self.over.is_set():
                    return
            self.pulse_times[str(pulse)] = began
            if self.over.wait(PULSE_S):
                return

    def restarts(self):
        """Starts processes again that have died, as a container runtime does."""
        while not self.over.wait(0.05):
            with self.restart_lock:
                for node in self.store.nodes:
                    if not node.alive():
                        self.deaths.append(node.process.returncode)
                        print(f"a process has ended with {self.deaths[-1]}:\n{node.log_tail()}", file=sys.stderr)
                        node.launch()
                    with contextlib.suppress(OSError):
                        self.peak_bytes = max(self.peak_bytes, Probe([node]).anonymous_bytes())

    def operate(self, seconds):
        """Does the operator's part. Returns {step: whether it has succeeded}."""
        store, begun = self.store, time.monotonic()
        front, victim = store.nodes[-1], store.nodes[min(1, len(store.nodes) - 1)]

        def flush():
            return self.send("flushes", "querier", lambda node: node.request("POST", "/api/v1/admin/backup"))

        def split():
            return not hasattr(store, "cluster") or store.cluster.cli("split", "0", check=False)[0] == 0

        def backup():
            with backups.start("backup", front, str(store.folder / "backup"), program=store.program) as process:
                process.communicate()
            return process.returncode == 0

        def kill():
            with self.restart_lock:
                victim.kill()
                return bool(victim.launch())

        steps, results = (flush, split, backup, kill), {}
        for number, step in enumerate(steps, 1):
            time.sleep(max(0, begun + seconds * number / (len(steps) + 1) - time.monotonic()))
            results[step.__name__] = step()
        time.sleep(max(0, begun + seconds - time.monotonic()))
        return results

    def missing(self):
        """Returns the numbers of acknowledged samples, lines and spans that queries do not find."""
        window = {"start": self.begun_s - 1, "end": self.begun_s + 1}

        def ask(path, **parameters):
            reply = answered(lambda: self.store.nodes[-1].get(path, tenant="flood", **parameters))
            assert reply.status == 200, reply
            return reply.json()

        def total(path, query, at_s):
            return sum(float(each["value"][1]) for each in ask(path, query=query, time=at_s)["data"]["result"])

        samples = sum(
            BATCH - total("/api/v1/query", f'count(timestamp(m{{batch="{batch:08}"}}) == {ms / 1000})', ms / 1000)
            for batch, ms in self.samples
        )
        lines = sum(
            BATCH - total("/loki/api/v1/query", f'sum(count_over_time({{batch="{batch:08}"}} [2s]))', window["end"])
            for batch in self.line_batches
        )
        found = ask("/tempo/api/metrics/query", q="{} | count_over_time() by (span.batch)", **window)["series"]
        counts = {each["labels"][0]["value"]["stringValue"]: each["value"] for each in found}
        return [samples, lines, sum(BATCH - counts.get(f"{batch:08}", 0) for batch in self.span_batches)]


def fill(storm, batches_max):
    """Writes new series until some are refused or evicted. Returns the most that a process has held."""
    most = 0
    for _ in range(batches_max):
        stored = storm.write_series("fill", [next(storm.batches)])
        held = max(node.metrics().get("tide_head_series", 0) for node in storm.store.nodes)
        if not stored or held < most * 0.9:
            break
        most = max(most, held)
    return most


def alert_delays(storm, manager):
    """Returns for each pulse the seconds from its first write until its alert or a later one was sent."""
    sent = [(at, int(alert["labels"]["pulse"])) for at, alert in manager.alerts if "pulse" in alert["labels"]]
    return [
        min((at for at, number in sent if number >= int(pulse)), default=float("inf")) - began
        for pulse, began in storm.pulse_times.items()
    ]


def limit(store, stack, limit_mib):
    """Restarts each process in a control group. Returns whether that is allowed."""
    store.kill()
    stack.callback(store.kill)  # A group can only be removed when it is empty.
    groups = [MemoryGroup(f"pressure-{number}", limit_mib * MIB) for number in range(len(store.nodes))]
    for node, group in zip(store.nodes, groups):
        stack.push(lambda *_, group=group: store.kill() or group.close())
        node.prefix = group.prefix() if group.path else []
    store.start()
    return all(group.path for group in groups)


def measure(bench, store, manager, limit_mib, fill_batches, seconds):
    with contextlib.ExitStack() as stack:
        bench.record(store, "limit, MiB", limit_mib * limit(store, stack, limit_mib))
        storm = Storm(store)
        bench.record(store, "series that a process holds", fill(storm, fill_batches))
        if seconds == 0:
            return
        with concurrent.futures.ThreadPoolExecutor(len(Storm.CLIENTS)) as pool:
            clients = [pool.submit(getattr(storm, name)) for name in Storm.CLIENTS]
            try:
                steps = storm.operate(seconds)
            finally:
                storm.over.set()
        for client in clients:
            client.result()
        print(f"operator: {steps}\nstatuses: {json.dumps(storm.statuses)}", file=sys.stderr)
        bench.expect(store, "exit statuses of processes that have died", storm.deaths, [])
        for node in store.nodes:
            node.wait_for("/-/ready")
        wait_until(lambda: max(alert_delays(storm, manager)) < float("inf"), "an alert was not sent")
        bench.expect(store, "missing samples, lines and spans", storm.missing(), [0, 0, 0])
    delays = sorted(alert_delays(storm, manager))
    bench.record(store, "peak of anonymous memory, MiB", storm.peak_bytes / MIB)
    bench.record(store, "processes that have died", len(storm.deaths))
    bench.record(store, "steps of the operator that have succeeded, of 4", sum(steps.values()))
    bench.record(store, "median delay of an alert, s", delays[len(delays) // 2])
    bench.record(store, "longest delay of an alert, s", delays[-1])
    for name, batches in (("samples", storm.samples), ("lines", storm.line_batches), ("spans", storm.span_batches)):
        bench.record(store, f"acknowledged {name}", len(batches) * BATCH)


def run(bench, limit_mib=512, fill_batches=Size(10000, 2), seconds=Size(600, 5)):
    """With `seconds` 0 it only fills the heads, and has no rules. So it can compare with older programs."""
    with contextlib.closing(Alertmanager()) as manager, tempfile.NamedTemporaryFile("w") as rules:
        print(RULES, file=rules, flush=True)
        setup = {"settings": {"ruler.alertmanagers": json.dumps([manager.url])}, "rule_files": (rules.name,)}
        bench.each(measure, manager, limit_mib, fill_batches, seconds, **(setup if seconds else {}))
