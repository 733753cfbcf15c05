"""Measures what a load needs, and compares it with what `tidemark capacity` predicts. README.md explains the figures."""
import argparse
import collections
import functools
import itertools
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.parse

from processes import ROOT, load

HOUR_S, DAY_S = 3600, 86400
# Right before the blocks of two hours are built, samples of three hours are in memory. With this setting, none of them leaves it earlier.
MEMORY_S = 3 * HOUR_S
CONFIG = "blocks: {flush_delay: 3h, downsample: %s}\n"
SETTLE_S = 12  # The allocator returns freed memory after about ten seconds.
# A block has about this many samples of each series when the head writes it. With fewer, series would count for too much.
SCRAPES = 480
ROUNDS = 9
ROWS_DAYS = 56

# Queries of years.py that the long query of the model stands for, with the series that they select for each pod.
GRAPHS = {"one service": lambda run: 1, "one metric": lambda run: run["services"], "p99 by service": lambda run: 10 * run["services"]}
SERIES_PER_POD = 100
TOLERANCE = 0.15
# The size of a sample depends on its values, so it is an input. Those of years.py compress better than the default assumes.
YEARS_BLOCK_BYTES = 0.572

# A figure of years.py: the servers for which it counts, the costs that are fitted to it, and functions that take it from the output of
# `tidemark capacity` and from the measurements. A figure may depend on the costs of those before it.
Figure = collections.namedtuple("Figure", "name servers costs predicted measured")
LOCAL = ("tidemark", "cluster")
LOAD_FIGURES = [
    Figure("blocks, MB", LOCAL, ("block_bytes", "index_bytes", "create_bytes"),
           lambda plan: days_of(plan) * plan["blocks"]["samplesBytesPerDay"] / 1e6, lambda run: run["blocks_bytes"] / 1e6),
    Figure("import, CPU s", LOCAL, ("import_cpu", "create_cpu", "index_cpu"),
           lambda plan: days_of(plan) * plan["blocks"]["importCpuSecondsPerDay"],
           lambda run: run["writing"]["cpu_s"] + run["compacting"]["cpu_s"]),
]
QUERY_FIGURES = [
    Figure("read, MB", LOCAL, ("cold_block_bytes", "cold_slice_bytes", "cold_entry_bytes"),
           lambda plan: plan["longQuery"]["readBytes"] / 1e6, lambda query: query["cold"]["read_bytes"] / 1e6),
    Figure("memory, MB", LOCAL, ("long_query_bytes", "long_entry_bytes", "long_series_bytes", "cached_bytes"),
           lambda plan: (plan["longQuery"]["memoryBytes"] + plan["longQuery"]["cachedBytes"]) / 1e6,
           lambda query: query["cold"]["memory_bytes"] / 1e6),
    Figure("warm, CPU ms", LOCAL, ("long_block_cpu", "long_entry_cpu", "long_series_cpu", "long_step_cpu", "long_sample_cpu"),
           lambda plan: plan["longQuery"]["warmCpuSeconds"] * 1e3, lambda query: query["warm"]["cpu_s"] * 1e3),
    Figure("cold, CPU ms", LOCAL, ("cold_query_cpu", "cold_block_cpu", "cold_byte_cpu"),
           lambda plan: plan["longQuery"]["coldCpuSeconds"] * 1e3, lambda query: query["cold"]["cpu_s"] * 1e3),
    Figure("requests", ("s3",), ("s3_block_requests",),
           lambda plan: plan["longQuery"]["s3Requests"], lambda query: query["cold"]["reads"]),
    Figure("cold, CPU ms", ("s3",), ("s3_request_cpu",),
           lambda plan: plan["longQuery"]["coldCpuSeconds"] * 1e3, lambda query: query["cold"]["cpu_s"] * 1e3),
    Figure("cold, ms", ("s3",), ("s3_round_trips",),
           lambda plan: (plan["longQuery"]["coldCpuSeconds"] + plan["longQuery"]["s3WaitSeconds"]) * 1e3,
           lambda query: query["cold"]["wall_s"] * 1e3),
]
# A measured figure, and the arguments with which `tidemark capacity` predicts it.
Observation = collections.namedtuple("Observation", "load server query figure arguments value")


class Store:
    """One process, or a cluster whose nodes have every role. All figures are sums of its processes."""

    def __init__(self, options, downsample=False):
        self.options, config = options, CONFIG % str(downsample).lower()
        if options.nodes == 1:
            self.env = Tidemark(config=config)
            self.nodes = [self.env]
        else:
            self.env = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=options.nodes, shards=16, checkpoint_threshold="64MiB", more=config)
            self.nodes = list(self.env.nodes.values())

    def __enter__(self):
        self.env.__enter__()
        if len(self.nodes) > 1:
            self.env.wait_settled()
        return self

    def __exit__(self, *what):
        self.env.__exit__(*what)

    def cpu_s(self, action):
        """Returns the CPU time that the processes need for an action."""
        def spent():
            return sum(time.clock_gettime(~node.process.pid << 3 | 2) for node in self.nodes)  # More precise than /proc.
        before = spent()
        action()
        return spent() - before

    def metric(self, name):
        return sum(node.metrics()[name] for node in self.nodes)

    def query_cpu_s(self, query, range_s=0):
        """Returns the least CPU time of an instant query or a graph."""
        now = int(time.time())
        path = "/api/v1/query_range" if range_s else "/api/v1/query"
        times = {"start": now - range_s, "end": now, "step": self.options.interval} if range_s else {"time": now}
        url = path + "?" + urllib.parse.urlencode({"query": query, "nocache": 1, **times})
        return min(self.cpu_s(lambda: self.nodes[0].get(url).json()["data"]) for _ in range(ROUNDS))

    def write(self, seconds, ended_s=0, interval=None, more=()):
        """Writes samples of so many seconds, the last of which is ended_s seconds old."""
        interval = interval or self.options.interval
        start_ms = int((time.time() - ended_s - seconds) * 1000)
        load(self.options, self.nodes[0], self.options.series, round(seconds / interval), "--interval", "%ds" % interval, "--start-ms",
             str(start_ms), *(["--metrics", self.options.metrics] if self.options.metrics else []), *more)

    def compact(self):
        """Moves all samples into blocks, and merges these."""
        reply = self.nodes[0].request("POST", "/api/v1/admin/compact?wait=true", timeout=1800)
        if reply.status != 204:
            sys.exit("predictions: compaction was answered %r" % reply)

    def blocks(self):
        return self.nodes[0].get("/api/v1/admin/blocks").json()["data"]


# ---- Costs that are measured one by one ----

def measure_memory(options, costs):
    copies = min(options.nodes, 3)
    with Store(options) as store:
        idle = store.metric("process_resident_memory_bytes")
        heap = store.metric("process_resident_memory_anon_bytes")
        store.write(MEMORY_S)
        time.sleep(SETTLE_S)
        yield "idle_bytes", idle / options.nodes
        yield "series_bytes", (store.metric("process_resident_memory_anon_bytes") - heap) / copies / options.series
        yield "sample_bytes", store.metric("tide_head_chunk_file_bytes") / copies / (options.series * MEMORY_S / options.interval)


def measure_cores(options, costs):
    """The load is divided into its parts, and these are measured one after another without waiting for the next scrape."""
    interval, samples = options.interval, options.series * SCRAPES
    span = SCRAPES * interval
    with Store(options) as store:
        yield "idle_cpu", store.cpu_s(lambda: time.sleep(5)) / 5 / options.nodes
        store.write(span, ROUNDS * interval)
        rounds = sorted(store.cpu_s(lambda n=n: store.write(interval, (ROUNDS - 1 - n) * interval)) for n in range(ROUNDS))
        # With a fixed number of replicas, only the sum of these two shows.
        factor = rounds[ROUNDS // 2] / options.series / (costs["write_cpu"] + min(options.nodes, 3) * costs["copy_cpu"])
        yield from ((name, factor * costs[name]) for name in ("write_cpu", "copy_cpu") if costs[name] > 0)

        query = "sum by (service) (rate(http_request_duration_seconds_bucket[5m]))"
        series = float(store.nodes[0].query("count(http_request_duration_seconds_bucket)", time.time())[0]["value"][1])
        nothing, instant, graph = store.query_cpu_s("nothing"), store.query_cpu_s(query), store.query_cpu_s(query, HOUR_S)
        read = (graph - instant) / series / (HOUR_S / interval)
        yield from (("query_cpu", nothing), ("select_cpu", (instant - nothing) / series - 300 / interval * read), ("read_cpu", read))

        # In its life, a sample is written into three blocks: by the head, and by two merges.
        build = store.cpu_s(store.compact) / samples
        store.write(span, ROUNDS * interval + span)
        merge = (store.cpu_s(store.compact) / samples - build) / 2
        yield "block_cpu", build + 2 * merge


def measure_rows(options, costs):
    """Writes the same history without and with downsampling."""
    sizes, times = [], []
    for downsample in (False, True):
        with Store(options, downsample) as store:
            times.append(store.cpu_s(lambda: (store.write(ROWS_DAYS * DAY_S, 21 * DAY_S, more=["--at-once", "120"]), store.compact())))
            sizes.append(store.blocks()["bytes"])
    rows = sum(DAY_S / max(length, options.interval) for length in (300, HOUR_S))
    yield "row_bytes", (sizes[1] - sizes[0]) / (options.series * ROWS_DAYS * rows)
    yield "row_cpu", (times[1] - times[0]) / (options.series * ROWS_DAYS * DAY_S / options.interval)


def compare_last_step(options):
    """Predicts the last step of a profile from its other steps. No blocks are built in the minutes of a profile."""
    with open(options.steps) as f:
        profile = json.load(f)
    last = profile["steps"].pop()
    nodes, copies = len(last["processes"]), min(len(last["processes"]), 3)
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(profile, file)
        file.flush()
        costs = run_capacity(options.build, "--series", "1M", "--profile", file.name)["costs"]["alone" if nodes == 1 else "cluster"]
    # As in tidemark/cli/capacity/costs.c: each query reads a tenth of all series.
    query = costs["query_cpu"] + last["series"] / 10 * costs["select_cpu"]
    cores = nodes * costs["idle_cpu"] + (last["samples"] * (costs["write_cpu"] + copies * costs["copy_cpu"]) + last["queries"] * query) / last["seconds"]
    memory = nodes * costs["idle_bytes"] + copies * (last["series"] * costs["series_bytes"] + last["samples_total"] * costs["sample_bytes"])
    show("cores", cores, sum(process["cpu_s"] for process in last["processes"]) / last["seconds"])
    show("memoryBytes", memory, sum(process["rss_bytes_max"] for process in last["processes"]))


@functools.lru_cache(maxsize=None)
def run_capacity(build, *args):
    done = subprocess.run([build + "/tidemark", "capacity", "--json", *args], capture_output=True, text=True, check=True)
    return json.loads(done.stdout)


def show(key, predicted, measured):
    print("%-12s predicted %12.5g measured %12.3g ratio %.2f" % (key, predicted, measured, predicted / measured))


# ---- The loads of years.py ----

def days_of(plan):
    return plan["load"]["longRangeSeconds"]["value"] / DAY_S


def observations_of(path):
    """Reads the output of `years.py --json`. Of several runs of one load, the last counts for each figure."""
    found = {}
    with open(path) as f:
        for run in map(json.loads, f):
            series, span = run["services"] * run["pods_per_service"] * SERIES_PER_POD, "%dms" % run["span_ms"]
            name = "%s %d series, %d days" % (run["load"], series, run["span_ms"] // (1000 * DAY_S))
            arguments = ("--series", str(series), "--interval", "%dms" % run["interval_ms"], "--retention", span, "--long-range", span,
                         "--churn=0" if run["lifetime_ms"] == run["span_ms"] else "--lifetime=%dms" % run["lifetime_ms"],
                         "--replicas", "3" if run["server"] == "cluster" else "1", "--store", "s3" if run["server"] == "s3" else "disk",
                         "--cores", "1000", "--memory", "1TiB")
            parts = [("", LOAD_FIGURES, (), run)] + [
                (query, QUERY_FIGURES, ("--long-series", str(selected(run) * run["pods_per_service"])), run["queries"][query])
                for query, selected in GRAPHS.items() if query in run["queries"]]
            for query, figures, more, measurements in parts:
                for figure in figures:
                    if run["server"] in figure.servers and figure.measured(measurements) > 0:
                        found[name, run["server"], query, figure.name] = Observation(name, run["server"], query, figure, arguments + more,
                                                                                     figure.measured(measurements))
    return list(found.values())


def kind_of(observation):
    return "cluster" if observation.server == "cluster" else "alone"


def predict(build, observation, costs):
    return observation.figure.predicted(run_capacity(build, *observation.arguments, *("--cost=%s=%r" % cost for cost in costs.items())))


def least_squares(rows, targets):
    """Returns the x >= 0 that minimises |rows * x - targets|, by coordinate descent."""
    columns = list(zip(*rows))
    x, rest = [0.0] * len(columns), list(targets)
    for _, (i, column) in itertools.product(range(5000), enumerate(columns)):
        if any(column):
            step = max(-x[i], sum(a * r for a, r in zip(column, rest)) / sum(a * a for a in column))
            x[i] += step
            rest = [r - step * a for a, r in zip(column, rest)]
    return x


def fit(build, observations, costs):
    """Changes the costs so that the relative errors are least. The model is only in the program, so the weight of each cost in a figure
    is found by changing that cost a little."""
    for figure in LOAD_FIGURES + QUERY_FIGURES:
        rows, targets = [], []
        for seen in (seen for seen in observations if seen.figure is figure):
            base = predict(build, seen, costs)
            steps = {name: costs[name] / 1000 or 1e-9 for name in figure.costs}
            weights = [(predict(build, seen, {**costs, name: costs[name] + step}) - base) / step for name, step in steps.items()]
            rows.append([weight / seen.value for weight in weights])
            targets.append(1 - (base - sum(weight * costs[name] for weight, name in zip(weights, figure.costs))) / seen.value)
        costs.update((name, float("%.3g" % value)) for name, value in zip(figure.costs, least_squares(rows, targets)))


def compare_years(options):
    built_in = run_capacity(options.build, "--series", "1M")["costs"]
    costs = {kind: dict(built_in[kind], block_bytes=YEARS_BLOCK_BYTES) for kind in ("alone", "cluster")}
    if options.fit:
        for kind, values in costs.items():
            fit(options.build, [seen for seen in observations_of(options.fit) if kind_of(seen) == kind], values)
        for figure in QUERY_FIGURES:  # Only a single process is measured with S3.
            costs["cluster"].update((name, costs["alone"][name]) for name in figure.costs if "cluster" not in figure.servers)
        for name in (name for figure in LOAD_FIGURES + QUERY_FIGURES for name in figure.costs):
            print("YEARS_BLOCK_BYTES = %.3g" % costs["alone"][name] if name == "block_bytes" else
                  "X(%s, %.3g, %.3g)" % (name, costs["alone"][name], costs["cluster"][name]))
    ratios = collections.defaultdict(list)
    print("\n| load | server | query | figure | predicted | measured | ratio |\n" + "|---" * 7 + "|")
    for seen in observations_of(options.years or options.fit):
        predicted = predict(options.build, seen, costs[kind_of(seen)])
        ratios[seen.server, seen.figure.name].append(predicted / seen.value)
        print(f"| {seen.load} | {seen.server} | {seen.query} | {seen.figure.name} | {predicted:.4g} | {seen.value:.4g} | "
              f"{predicted / seen.value:.2f} |")
    print(f"\n| server | figure | predicted / measured | within {TOLERANCE * 100:.0f} % |\n" + "|---" * 4 + "|")
    for (server, name), values in ratios.items():
        print(f"| {server} | {name} | {min(values):.2f} to {max(values):.2f} | "
              f"{sum(abs(ratio - 1) <= TOLERANCE for ratio in values)} of {len(values)} |")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where the programs are")
    parser.add_argument("--nodes", type=int, default=1, choices=(1, 3))
    parser.add_argument("--series", type=int, default=100_000)
    parser.add_argument("--interval", type=int, default=15, help="seconds between two samples of a series (default: %(default)s)")
    parser.add_argument("--metrics", help="only these metrics of the fleet, separated by commas")
    parser.add_argument("--steps", help="a profile of `tidemark bench`, whose last step is predicted from the others; nothing is measured then")
    parser.add_argument("--only", choices=("cores", "memory", "rows"), help="default: cores and memory")
    parser.add_argument("--years", metavar="FILE", help="figures of `years.py --json` to compare with; nothing is measured then")
    parser.add_argument("--fit", metavar="FILE", help="fit the costs to such figures, print them, and predict with them")
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--per-request", type=int, default=2000)
    options = parser.parse_args()
    if options.years or options.fit:
        compare_years(options)
        return
    os.environ.setdefault("TIDEMARK", options.build + "/tidemark")
    sys.path.insert(0, ROOT + "/tests/support")
    global Cluster, Tidemark
    from cluster import Cluster
    from tidemark import Tidemark  # Reads the environment variable TIDEMARK.
    if options.steps:
        compare_last_step(options)
        return
    costs = run_capacity(options.build, "--series", "1M")["costs"]["alone" if options.nodes == 1 else "cluster"]
    for part in [options.only] if options.only else ["cores", "memory"]:
        for name, value in {"cores": measure_cores, "memory": measure_memory, "rows": measure_rows}[part](options, costs):
            show(name, costs[name], value)


if __name__ == "__main__":
    main()
