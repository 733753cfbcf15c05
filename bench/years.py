"""Measures queries over the long history of a large fleet in Tidemark and VictoriaMetrics. README.md explains the figures."""
import argparse
import collections
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

import compare
import disk
from long import wait_until_quiet
from plot import write_plot
from processes import ROOT

sys.path.insert(0, ROOT + "/tests/support")
import cluster  # noqa: E402
import years  # noqa: E402

PEER = "victoria-metrics"
SERVERS = ("tidemark", "cluster", "s3", PEER)
LOADS = {"wide": years.wide, "churn": years.churn, "dense": years.dense}
S3_LATENCY_MS = 20
# A warm query is repeated until it has taken this long, at least three times.
WARM_S = 0.5

Cost = collections.namedtuple("Cost", "wall_s cpu_s read_bytes memory_bytes reads cached_bytes", defaults=[0])


def proc_field(pid, name, key):
    with open(f"/proc/{pid}/{name}") as f:
        return next(int(line.split()[1]) for line in f if line.startswith(key))


class Deployment:
    """The processes of one store. Subclasses have write_port, query_port, pids(), start(), stop() and compact()."""

    def cpu_s(self):
        # The clock that clock_getcpuclockid() returns for a process. Unlike /proc, it counts in nanoseconds.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids())

    def io(self, key):
        return sum(proc_field(pid, "io", key) for pid in self.pids())

    def memory_bytes(self, key):
        return sum(proc_field(pid, "status", key) for pid in self.pids()) * 1024

    def ports(self):
        return [self.query_port]

    def cached_bytes(self):
        """Returns the size of Tidemark's block caches."""
        pages = (compare.Client(port).raw("/metrics", {}).decode() for port in self.ports())
        return sum(float(line.split()[1]) for page in pages for line in page.splitlines() if line.startswith("tide_block_cache_bytes "))

    def reset_memory_peak(self):
        for pid in self.pids():
            with open(f"/proc/{pid}/clear_refs", "w") as f:
                f.write("5")

    def measure(self, work):
        """Returns the result of work() and its Cost. The memory is by how much the resident size grows at most."""
        self.reset_memory_peak()
        memory, read, reads = self.memory_bytes("VmRSS"), self.io("rchar"), self.io("syscr")
        cpu_s, begun = self.cpu_s(), time.perf_counter()
        result = work()
        return result, Cost(time.perf_counter() - begun, self.cpu_s() - cpu_s, self.io("rchar") - read,
                            max(0, self.memory_bytes("VmHWM") - memory), self.io("syscr") - reads)

    def compact(self):
        """Flushes and compacts everything. Returns the size of the stored data."""
        disk.post(self.query_port, "/api/v1/admin/compact?wait=true")
        return compare.Client(self.query_port).get("/api/v1/admin/blocks")["data"]["bytes"]

    def close(self):
        self.stop()


class Process(Deployment):
    def __init__(self, name, command, directory):
        self.arguments, self.server = (name, command, directory), None

    def start(self):
        self.server = compare.Server(*self.arguments)
        self.server.start()
        self.write_port = self.query_port = self.server.port

    def stop(self):
        if self.server is not None:
            self.server.stop()

    def pids(self):
        return [self.server.process.pid]


class VictoriaMetrics(Process):
    def compact(self):
        return disk.compact_victoria_metrics(self.server)


class ProcessWithS3(Process):
    def __init__(self, name, command, directory):
        super().__init__(name, command + ["--config.file", "{dir}/config.yaml"], directory)
        self.s3 = subprocess.Popen([sys.executable, ROOT + "/bench/s3_latency.py", directory + "/bucket", str(S3_LATENCY_MS)],
                                   stdout=subprocess.PIPE)
        with open(directory + "/config.yaml", "w") as f:
            f.write("blocks:\n  store: s3://blocks\n  s3: {endpoint: 'http://127.0.0.1:%d', path_style: true, access_key_id: a, secret_access_key: b}\n"
                    % int(self.s3.stdout.readline()))

    def io(self, key):
        return proc_field(self.s3.pid, "io", key)  # It reads once for each request.

    def close(self):
        self.stop()
        self.s3.terminate()
        self.s3.wait()


class ThreeIngesters(Deployment):
    def __init__(self, program):
        self.cluster = cluster.Cluster(distributors=1, queriers=1, shards=16, checkpoint_threshold="64MiB")
        for node in self.cluster.nodes.values():
            node.program = program
        self.write_port, self.query_port = self.cluster.distributors[0].port, self.cluster.queriers[0].port

    def start(self):
        self.cluster.start().wait_settled()

    def stop(self):
        for node in self.cluster.nodes.values():
            node.kill()

    def pids(self):
        return [node.process.pid for node in self.cluster.nodes.values()]

    def ports(self):
        return [node.port for node in self.cluster.nodes.values()]

    def close(self):
        self.cluster.close()


def deploy(name, fleet, directory, options):
    commands = {name: command for name, command, _ in compare.commands(os.path.abspath(options.build))}
    if name == "cluster":
        return ThreeIngesters(commands["tidemark"][0])
    if name == PEER:
        # With a sample a week, each sample adds entries to the index of its day, and loading takes more than an hour.
        flags = commands[PEER][1:] + ["-disablePerDayIndex"] * (fleet.interval_ms >= years.DAY_MS)
        return VictoriaMetrics(name, [options.victoria_metrics or newest_victoria_metrics()] + flags, directory)
    return (ProcessWithS3 if name == "s3" else Process)(name, commands["tidemark"], directory)


def newest_victoria_metrics():
    """The package of vmagent has the server, too."""
    agent = subprocess.run([ROOT + "/scripts/get-vmagent.sh", "new"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    return os.path.join(os.path.dirname(agent), PEER)


def text_of(cost):
    return f"{cost.wall_s * 1e3:.1f} | {cost.cpu_s * 1e3:.1f} | {cost.read_bytes / 1e6:.2f} | {cost.memory_bytes / 2**20:.0f}"


@contextlib.contextmanager
def loaded(name, fleet, directory, options):
    """Starts a store that has all samples of the fleet. Data that an earlier run has left in the directory is used again."""
    done = os.path.join(directory, "loaded")
    if not os.path.exists(done):
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory)
    store = deploy(name, fleet, directory, options)
    try:
        store.start()
        if not os.path.exists(done):
            _, writing = store.measure(lambda: fleet.write(store.write_port))
            stored, compacting = store.measure(store.compact)
            wait_until_quiet(store)
            print(f"{name}: {stored / fleet.samples:.2f} bytes a sample; " + "; ".join(
                f"{what} {cost.wall_s:.0f} s, {cost.cpu_s:.1f} CPU s, {cost.memory_bytes >> 20} MiB"
                for what, cost in (("writing", writing), ("compacting", compacting))), flush=True)
            store.loading = {"blocks_bytes": stored, "writing": writing._asdict(), "compacting": compacting._asdict()}
            if name != "cluster":  # Its nodes have other addresses in each run.
                with open(done, "w") as f:
                    json.dump(store.loading, f)
        else:
            with open(done) as f:
                store.loading = json.load(f)
        yield store
    finally:
        store.close()


def read_amplification(client):
    """Returns the bytes that a process has read from blocks, divided by those of the chunks that it has used, as text."""
    metrics = dict(line.rsplit(" ", 1) for line in client.raw("/metrics", {}).decode().splitlines() if line.startswith("tide_block_"))
    needed = float(metrics.get("tide_block_needed_bytes_total", 0))
    return "%.1f" % (float(metrics["tide_block_read_bytes_total"]) / needed) if needed else ""


def measure_query(store, query):
    """Returns the answer, the cost and read amplification of the first query after a restart, and the cost of the fastest repetition."""
    store.stop()
    store.start()
    client = compare.Client(store.query_port)
    body, cold = store.measure(lambda: client.raw(query.path, query.parameters))
    cold = cold._replace(cached_bytes=store.cached_bytes())
    amplification, warm = read_amplification(client), []
    while len(warm) < 3 or sum(cost.wall_s for cost in warm) < WARM_S:
        warm.append(store.measure(lambda: client.raw(query.path, query.parameters))[1])
    return years.answer_of(json.loads(body)["data"]), cold, amplification, min(warm)


def append_json(path, load, fleet, stores, figures):
    shape = {key: getattr(fleet, key) for key in ("services", "pods_per_service", "interval_ms", "span_ms", "lifetime_ms", "step_ms")}
    with open(path, "a") as f:
        for name, store in stores.items():
            queries = {query: {"cold": costs[name][0]._asdict(), "warm": costs[name][1]._asdict()}
                       for query, costs in figures.items() if name in costs}
            print(json.dumps({"load": load, "server": name, **shape, **store.loading, "queries": queries}), file=f)


def measure_load(load, fleet, directory, options):
    """Prints a table. Returns {query: {server: (cold, warm)}} and the number of failed queries."""
    figures, failures = collections.defaultdict(dict), 0
    with contextlib.ExitStack() as stack:
        stores = {name: stack.enter_context(loaded(name, fleet, os.path.join(directory, name), options)) for name in options.server}
        print("\n| query | server | cold: ms | CPU ms | MB read | MiB | read / needed | warm: ms | CPU ms | MB read | MiB |\n"
              + "|---" * 11 + "|")
        for query in fleet.queries():
            if options.query and not any(part in query.name for part in options.query):
                continue
            expected = query.expected()
            for name, store in stores.items():
                try:
                    answer, cold, amplification, warm = measure_query(store, query)
                    # VictoriaMetrics defines rates differently, so only its series are compared.
                    wrong = (years.difference(answer, expected) if name != PEER else
                             None if answer.keys() == expected.keys() else "other series than calculated")
                except compare.Failed as failure:
                    wrong = str(failure)
                if wrong is None:
                    figures[query.name][name] = (cold, warm)
                failures += wrong is not None and name != PEER
                cells = f"FAILED: {wrong}" if wrong else f"{text_of(cold)} | {amplification} | {text_of(warm)}"
                print(f"| {query.name} | {name} | {cells} |", flush=True)
    if options.json:
        append_json(options.json, load, fleet, stores, figures)
    return figures, failures


def print_ratios(figures):
    for name in SERVERS[:-1]:
        pairs = {query: (costs[name], costs[PEER]) for query, costs in figures.items() if name in costs and PEER in costs}
        for n, state in enumerate(("cold", "warm") if pairs else ()):
            wall = {query: peer[n].wall_s / own[n].wall_s for query, (own, peer) in pairs.items()}
            cpu = [peer[n].cpu_s / own[n].cpu_s for own, peer in pairs.values()]
            worst = min(wall, key=wall.get)
            print(f"{PEER} / {name}, {state}: geometric mean of time {statistics.geometric_mean(wall.values()):.1f}, of CPU time "
                  f"{statistics.geometric_mean(cpu):.1f}; least {wall[worst]:.1f} ({worst})")


def plot_costs(path, costs):
    """Draws the costs of one query against the number of stored series, as SVG. `costs` is {series: (cold, warm)}."""
    panels = {"cold: CPU ms": lambda cold, _: cold.cpu_s * 1e3, "cold: MB read": lambda cold, _: cold.read_bytes / 1e6,
              "cold: MiB of memory": lambda cold, _: cold.memory_bytes / 2**20, "warm: CPU ms": lambda _, warm: warm.cpu_s * 1e3}
    write_plot(path, "stored series", lambda series: f"{series / 1e6:g} M",
               {title: {series: value_of(*pair) for series, pair in costs.items()} for title, value_of in panels.items()})


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--load", action="append", choices=list(LOADS), help="default: all")
    parser.add_argument("--series", type=int, action="append", help="active series, instead of those of the load; may be repeated")
    parser.add_argument("--length", type=int, help="weeks of wide, or days of churn and dense")
    parser.add_argument("--server", action="append", choices=SERVERS, help=f"default: tidemark, cluster and {PEER}")
    parser.add_argument("--query", action="append", metavar="TEXT", help="only queries whose name has it")
    parser.add_argument("--plot", metavar="FILE", help="with several --series: draw the first query's cost in the first server, as SVG")
    parser.add_argument("--data", metavar="DIR", help="keep the data there, and use it again in later runs")
    parser.add_argument("--json", metavar="FILE", help="append the figures, a line for each load and server, for predictions.py")
    parser.add_argument("--victoria-metrics", metavar="FILE", help="default: the newest in the Debian archive")
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where tidemark is")
    options = parser.parse_args()
    options.server = options.server or ["tidemark", "cluster", PEER]
    if options.plot and len(set(options.series or ())) < 2:
        parser.error("--plot needs several --series")
    return options


def end_ms_of(directory, fleet):
    """Returns the end of the history in a directory. The first run determines it."""
    path = os.path.join(directory, "end_ms")
    if not os.path.exists(path):
        os.makedirs(directory, exist_ok=True)
        with open(path, "w") as f:
            f.write(str(fleet.end_ms))
    with open(path) as f:
        return int(f.read())


def main():
    options = parse_options()
    everything, by_series, failures = {}, {}, 0
    with tempfile.TemporaryDirectory(prefix="tidemark-years-") as temporary:
        for load in options.load or LOADS:
            for series in options.series or [None]:
                size = [series or LOADS[load].__defaults__[0]] + ([options.length] if options.length else [])
                directory = os.path.abspath(os.path.join(options.data or temporary, "-".join(map(str, [load] + size))))
                fleet = LOADS[load](*size, end_ms=end_ms_of(directory, LOADS[load](*size)))
                print(f"\n{load}: {fleet.series:,} series, {fleet.samples:,} samples, {os.cpu_count()} processors", flush=True)
                figures, failed = measure_load(load, fleet, directory, options)
                print()
                print_ratios(figures)
                everything.update({f"{load}, {query}": costs for query, costs in figures.items()})
                failures += failed
                if not failed and figures:
                    by_series[fleet.series] = next(iter(figures.values()))[options.server[0]]
    if options.plot and not failures:
        plot_costs(options.plot, by_series)
    if len(options.load or LOADS) > 1:
        print("\nall loads")
        print_ratios(everything)
    sys.exit(f"{failures} queries failed" if failures else 0)


if __name__ == "__main__":
    main()
