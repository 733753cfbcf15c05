"""Measures what a load needs, and compares it with what `tidemark capacity` predicts. README.md explains the figures."""
import argparse
import collections
import functools
import itertools
import json
import os
import statistics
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
SPLIT_SHARDS = 4  # The splits of three nodes arrive at this number.
ROUNDS = 9
ROWS_DAYS = 56

# Queries of years.py that the long query of the model stands for: how many series they select of each pod of how many services.
GRAPHS = {"one service": lambda run: (1, 1), "one metric": lambda run: (1, run["services"]), "p99 by service": lambda run: (10, run["services"])}
SERIES_PER_POD = 100
CLUSTER_SHARDS = 16
# years.py compacts everything. The model does that only with samples of this age.
MERGED_DAYS = 14
TOLERANCE = 0.15
# The size of a value depends on the data, so it is an input. Those of years.py compress better than the default assumes.
YEARS_BLOCK_BYTES = 0.606


def query_megabytes_of(plan):
    return (plan["longQuery"]["memoryBytes"] + plan["longQuery"]["cachedBytes"]) / 1e6


# A figure of years.py: the servers for which it counts, the costs that are fitted to it, those of them that differ in a cluster, and
# functions that take it from the output of `tidemark capacity` and from the measurements. It may depend on the costs of those before it.
Figure = collections.namedtuple("Figure", "name servers costs cluster_costs predicted measured")
LOCAL = ("tidemark", "cluster")
IMPORT_COSTS = ("import_cpu", "create_cpu", "index_cpu")
LOAD_FIGURES = [
    Figure("blocks, MB", LOCAL, ("block_bytes", "index_bytes"), (),
           lambda plan: days_of(plan) * plan["blocks"]["samplesBytesPerDay"] / 1e6, lambda run: run["blocks_bytes"] / 1e6),
    Figure("import, CPU s", LOCAL, IMPORT_COSTS, IMPORT_COSTS,
           lambda plan: days_of(plan) * plan["blocks"]["importCpuSecondsPerDay"],
           lambda run: run["writing"]["cpu_s"] + run["compacting"]["cpu_s"]),
]
QUERY_FIGURES = [
    Figure("read, MB", LOCAL, ("lookup_bytes", "postings_bytes"), (),
           lambda plan: plan["longQuery"]["readBytes"] / 1e6, lambda query: query["cold"]["read_bytes"] / 1e6),
    Figure("block cache, MB", LOCAL, ("cached_block_bytes", "cached_bytes"), (),
           lambda plan: plan["longQuery"]["cachedBytes"] / 1e6, lambda query: query["cold"]["cached_bytes"] / 1e6),
    Figure("memory, MB", LOCAL,
           ("long_query_bytes", "long_block_bytes", "long_buffer_bytes", "long_window_bytes", "long_sum_bytes"),
           ("long_query_bytes", "long_sum_bytes"),
           query_megabytes_of, lambda query: query["cold"]["memory_bytes"] / 1e6),
    Figure("warm, CPU ms", LOCAL, ("long_query_cpu", "long_block_cpu", "long_entry_cpu", "long_label_cpu", "long_sample_cpu", "long_point_cpu"),
           ("long_query_cpu", "long_block_cpu", "long_point_cpu"),
           lambda plan: plan["longQuery"]["warmCpuSeconds"] * 1e3, lambda query: query["warm"]["cpu_s"] * 1e3),
    Figure("cold, CPU ms", LOCAL, ("cold_query_cpu", "cold_block_cpu", "cold_byte_cpu"), ("cold_query_cpu", "cold_block_cpu"),
           lambda plan: plan["longQuery"]["coldCpuSeconds"] * 1e3, lambda query: query["cold"]["cpu_s"] * 1e3),
    Figure("requests", ("s3",), ("s3_block_requests",), (),
           lambda plan: plan["longQuery"]["s3Requests"], lambda query: query["cold"]["reads"]),
    Figure("memory, MB", ("s3",), ("s3_connection_bytes",), (), query_megabytes_of, lambda query: query["cold"]["memory_bytes"] / 1e6),
    Figure("cold, CPU ms", ("s3",), ("s3_request_cpu",), (),
           lambda plan: plan["longQuery"]["coldCpuSeconds"] * 1e3, lambda query: query["cold"]["cpu_s"] * 1e3),
    Figure("cold, ms", ("s3",), ("s3_round_trips",), (),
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
            self.env = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=options.nodes, shards=SPLIT_SHARDS, checkpoint_threshold="64MiB", more=config)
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
        # The samples of a series are in about three chunks.
        yield "block_bytes", (store.blocks()["bytes"] / options.series - costs["index_bytes"] - 3 * costs["chunk_bytes"]) / (2 * SCRAPES + ROUNDS)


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


def arguments_of(run):
    pods = run["services"] * run["pods_per_service"]
    return ("--series=%d" % (pods * SERIES_PER_POD), "--targets=%d" % pods, "--interval=%dms" % run["interval_ms"],
            "--churn=0" if run["lifetime_ms"] == run["span_ms"] else "--lifetime=%dms" % run["lifetime_ms"],
            "--retention=10y", "--long-range=%dms" % run["span_ms"], "--long-step=%dms" % run["step_ms"], "--long-offset=%dd" % MERGED_DAYS,
            *(("--replicas=3", "--shards=%d" % CLUSTER_SHARDS) if run["server"] == "cluster" else ("--replicas=1",)),
            "--store=s3" if run["server"] == "s3" else "--store=disk", "--cores=1000", "--memory=1TiB")


def observations_of(path):
    """Reads the output of `years.py --json`. Of several runs of one load, the least time and the median size count."""
    found = collections.defaultdict(list)
    with open(path) as f:
        for run in map(json.loads, f):
            pods = run["pods_per_service"]
            name = "%s %d series, %d days" % (run["load"], run["services"] * pods * SERIES_PER_POD, run["span_ms"] // (1000 * DAY_S))
            parts = [("", LOAD_FIGURES, (), run)]
            for query in (query for query in GRAPHS if query in run["queries"]):
                series, services = GRAPHS[query](run)
                parts.append((query, QUERY_FIGURES, ("--long-series=%d" % (series * services * pods), "--long-groups=%d" % services),
                              run["queries"][query]))
            for query, figures, more, measurements in parts:
                for figure in figures:
                    if run["server"] in figure.servers and figure.measured(measurements) > 0:
                        found[name, run["server"], query, figure, arguments_of(run) + more].append(figure.measured(measurements))
    return [Observation(*key, (min if key[3].name.endswith((" s", " ms")) else statistics.median)(values)) for key, values in found.items()]


def kind_of(observation):
    return "cluster" if observation.server == "cluster" else "alone"


def predict(build, observation, costs):
    return observation.figure.predicted(run_capacity(build, *observation.arguments, *("--cost=%s=%r" % cost for cost in costs.items())))


def least_squares(rows, targets):
    """Returns the x >= 0 that minimises |rows * x - targets|, by coordinate descent."""
    columns = list(zip(*rows))
    products = [[sum(a * b for a, b in zip(column, other)) for other in (*columns, targets)] for column in columns]
    x = [0.0] * len(columns)
    for _, (i, row) in itertools.product(range(5000), enumerate(products)):
        if row[i] > 0:
            x[i] = max(0, x[i] + (row[-1] - sum(a * value for a, value in zip(row, x))) / row[i])
    return x


def fit(build, observations, names, costs):
    """Changes the costs with these names so that the relative errors of one figure are least. The model is only in the program, so the
    weight of each cost is found by changing that cost a little."""
    rows, targets = [], []
    for seen in observations:
        base = predict(build, seen, costs)
        steps = {name: costs[name] / 1000 or 1e-9 for name in names}
        weights = [(predict(build, seen, {**costs, name: costs[name] + step}) - base) / step for name, step in steps.items()]
        rows.append([weight / seen.value for weight in weights])
        targets.append(1 - (base - sum(weight * costs[name] for weight, name in zip(weights, names))) / seen.value)
    costs.update((name, float("%.3g" % value)) for name, value in zip(names, least_squares(rows, targets)))


def compare_years(options):
    built_in = run_capacity(options.build, "--series", "1M")["costs"]
    costs = {kind: dict(built_in[kind], block_bytes=YEARS_BLOCK_BYTES) for kind in ("alone", "cluster")}
    if options.fit:
        observations = observations_of(options.fit)
        for figure in LOAD_FIGURES + QUERY_FIGURES:
            of_kind = {kind: [seen for seen in observations if seen.figure is figure and kind_of(seen) == kind] for kind in costs}
            fit(options.build, of_kind["alone"], figure.costs, costs["alone"])
            costs["cluster"].update((name, costs["alone"][name]) for name in figure.costs if name not in figure.cluster_costs)
            fit(options.build, of_kind["cluster"], figure.cluster_costs, costs["cluster"])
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
