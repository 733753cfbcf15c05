"""The accuracy of `tidemark capacity`: its predictions beside earlier measurements. It starts no store.

--history is a file of `history --json`, with the stores tidemark, cluster:shards=16 and s3. Of several runs of one
load, the least time and the median size count. --fit is such a file with the loads wide, churn and dense. The costs
with the least relative error for it are used to predict; `capacity_costs` writes them to its file. CPU
times depend on the machine, so on another one, fit small loads and predict large ones. The model knows only the
average number of blocks in a range, so the length of a small load should be a multiple of 14 days.

--profile is a profile of `tidemark bench`, whose last step is predicted from the steps before it."""
import collections
import functools
import json
import statistics
import tempfile

from harness import DAY_S, MIB, Failed
from harness.planning import built_in_costs, fit_costs, plan_of, plan_with
from harness.results import read_runs
from harness.stores import parse_store
from scenarios.history import CALCULATED, size_of
from years import BOUNDS, DAY_MS, SERIES_PER_POD

STORES, SUPPORTS = "", ()
# `history` compacts everything. The model does that only with samples of this age.
MERGED_DAYS = 14
TOLERANCE = 0.15
# The size of a value depends on the data, so it is an input. Those of `history` compress better than the default.
HISTORY_BLOCK_BYTES = 0.606

# A figure is the sum of some `measured` by `history`. Its prediction is the sum of some fields of a plan, divided by
# `unit`. `costs` are fitted to it; those with a * differ in a cluster. It may depend on the costs of earlier figures.
Figure = collections.namedtuple("Figure", "kinds measured predicted unit costs")
LOCAL, S3 = ("tidemark", "cluster"), ("s3",)
LOAD_FIGURES = [
    Figure(LOCAL, "disk, MB", "samplesBytesPerDay", 1e6, "block_bytes index_bytes"),
    Figure(
        LOCAL, "CPU s to write + CPU s to compact", "importCpuSecondsPerDay", 1, "import_cpu* create_cpu* index_cpu*"
    ),
]
QUERY_FIGURES = [
    Figure(LOCAL, "cold, MB read", "readBytes", 1e6, "lookup_bytes postings_bytes"),
    Figure(LOCAL, "cold, block cache MB", "cachedBytes", 1e6, "cached_block_bytes cached_bytes"),
    Figure(
        LOCAL,
        "cold, MiB",
        "memoryBytes + cachedBytes",
        MIB,
        "long_query_bytes* long_block_bytes long_buffer_bytes long_window_bytes long_sum_bytes*",
    ),
    Figure(
        LOCAL,
        "warm, CPU ms",
        "warmCpuSeconds",
        1e-3,
        "long_query_cpu* long_block_cpu* long_entry_cpu long_label_cpu long_sample_cpu long_point_cpu*",
    ),
    Figure(LOCAL, "cold, CPU ms", "coldCpuSeconds", 1e-3, "cold_query_cpu* cold_block_cpu* cold_byte_cpu"),
    Figure(S3, "cold, reads", "s3Requests", 1, "s3_block_requests"),
    Figure(S3, "cold, MiB", "memoryBytes + cachedBytes", MIB, "s3_connection_bytes"),
    Figure(S3, "cold, CPU ms", "coldCpuSeconds", 1e-3, "s3_request_cpu"),
    Figure(S3, "cold, ms", "coldCpuSeconds + s3WaitSeconds", 1e-3, "s3_round_trips"),
]
# A measured figure, and the arguments with which `tidemark capacity` predicts it.
Observation = collections.namedtuple("Observation", "name kind figure arguments value")


def cases_of(fleet, kind, shards):
    """Yields for the load and for three of its graphs: the prefix of their figures' names, these, and the arguments."""
    pods = fleet.services * fleet.pods_per_service
    load = (
        f"--series={pods * SERIES_PER_POD}",
        f"--targets={pods}",
        f"--interval={fleet.interval_ms}ms",
        "--churn=0" if fleet.lifetime_ms == fleet.span_ms else f"--lifetime={fleet.lifetime_ms}ms",
        "--retention=10y",
        f"--long-range={fleet.span_ms}ms",
        f"--long-step={fleet.step_ms}ms",
        f"--long-offset={MERGED_DAYS}d",
        "--replicas=3" if kind == "cluster" else "--replicas=1",
        *([f"--shards={shards}"] if shards else []),
        "--store=s3" if kind == "s3" else "--store=disk",
        "--cores=1000",
        "--memory=1TiB",
    )
    yield "", LOAD_FIGURES, load
    for query, series, groups in (
        ("one service", fleet.pods_per_service, 1),
        ("one metric", pods, fleet.services),
        ("p99 by service", len(BOUNDS) * pods, fleet.services),
    ):
        yield query + ", ", QUERY_FIGURES, (*load, f"--long-series={series}", f"--long-groups={groups}")


@functools.cache
def observations_of(path):
    found = collections.defaultdict(list)
    for result in read_runs(path):
        load, series, length = map(result["parameters"].get, ("load", "series", "length"))
        if load not in CALCULATED:
            continue
        series, length = size_of(load, result["scale"], series, length)
        fleet = CALCULATED[load](series, length)
        for store, values in result["figures"].items():
            kind, title = store.partition(":")[0], f"{store}, {load}, {series} series, {fleet.span_ms // DAY_MS} days"
            for prefix, figures, arguments in cases_of(fleet, kind, parse_store(store).options.get("shards")):
                for figure in figures:
                    value = sum(values.get(prefix + name, 0) for name in figure.measured.split(" + "))
                    if kind in figure.kinds and value > 0:
                        found[f"{title}: {prefix}{figure.measured}", kind, figure, arguments].append(value)
    return [
        Observation(*key, min(values) if "Seconds" in key[2].predicted else statistics.median(values))
        for key, values in found.items()
    ]


def predict(seen, costs):
    plan = plan_with(costs, *seen.arguments)
    days = plan["load"]["longRangeSeconds"]["value"] / DAY_S
    fields, factor = (plan["blocks"], days) if seen.figure in LOAD_FIGURES else (plan["longQuery"], 1)
    return sum(fields[name] for name in seen.figure.predicted.split(" + ")) * factor / seen.figure.unit


def fit_figure(observations, names, costs):
    fit_costs([(functools.partial(predict, seen), seen.value) for seen in observations], names, costs)


def costs_for(path):
    """Returns the costs of one process and of a cluster for `history`, fitted to the runs in a file if there is one."""
    alone, cluster = (dict(built_in_costs()[kind], block_bytes=HISTORY_BLOCK_BYTES) for kind in ("alone", "cluster"))
    observations = observations_of(path) if path else []
    for figure in LOAD_FIGURES + QUERY_FIGURES:
        own, names = [seen for seen in observations if seen.figure is figure], figure.costs.replace("*", "").split()
        differing = [name for name in names if name + "*" in figure.costs.split()]
        fit_figure([seen for seen in own if seen.kind != "cluster"], names, alone)
        cluster.update((name, alone[name]) for name in names if name not in differing)
        fit_figure([seen for seen in own if seen.kind == "cluster"], differing, cluster)
    return alone, cluster


def compare_history(bench, path, fit_path):
    alone, cluster = costs_for(fit_path)
    ratios = collections.defaultdict(list)
    for seen in observations_of(path):
        predicted = predict(seen, cluster if seen.kind == "cluster" else alone)
        ratios[f"{seen.kind}: {seen.figure.measured}"].append(predicted / seen.value)
        bench.record("measured", seen.name, seen.value)
        bench.record("predicted", seen.name, predicted)
    for name, values in ratios.items():
        close = sum(abs(ratio - 1) <= TOLERANCE for ratio in values)
        bench.record("predicted", name + ", lowest ratio", min(values))
        bench.record("predicted", name + ", highest ratio", max(values))
        bench.record("predicted", f"{name}, within {TOLERANCE:.0%}, of {len(values)}", close)


def compare_last_step(bench, path):
    """No blocks are built in the minutes of a profile."""
    with open(path) as file:
        profile = json.load(file)
    last = profile["steps"].pop()
    nodes, copies = len(last["processes"]), min(len(last["processes"]), 3)
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        print(json.dumps(profile), file=file, flush=True)
        costs = plan_of("--series=1M", "--profile", file.name)["costs"]["alone" if nodes == 1 else "cluster"]
    # As in bench/capacity/src/plan/costs.c: each query reads a tenth of all series.
    queries = last["queries"] * (costs["query_cpu"] + last["series"] / 10 * costs["select_cpu"])
    writes = last["samples"] * (costs["write_cpu"] + copies * costs["copy_cpu"])
    held = last["series"] * costs["series_bytes"] + last["samples_total"] * costs["sample_bytes"]
    bench.record("measured", "cores", sum(process["cpu_s"] for process in last["processes"]) / last["seconds"])
    bench.record("predicted", "cores", nodes * costs["idle_cpu"] + (writes + queries) / last["seconds"])
    bench.record("measured", "memory, MiB", sum(process["rss_bytes_max"] for process in last["processes"]) / MIB)
    bench.record("predicted", "memory, MiB", (nodes * costs["idle_bytes"] + copies * held) / MIB)


def run(bench, history="", fit="", profile=""):
    if not (history or fit or profile):
        raise Failed("it needs --history, --fit or --profile")
    if history or fit:
        compare_history(bench, history or fit, fit)
    if profile:
        compare_last_step(bench, profile)
