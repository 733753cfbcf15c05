"""Measures the costs of `tidemark capacity` on this machine, and writes them to --out for its option --costs.

  samples     The fleet of `tidemark bench` in two sizes, with three hours in memory, queries, a flush and a compaction.
  cluster     The same on three nodes, and writes and queries on nine. With logs and traces, those on three nodes.
  histograms  Native histograms with 10 and 60 buckets.
  scraping    Few large targets, and many small ones.
  logs        Two amounts of generated lines; with --log-files also yours, in the format of the scenario `logs`.
  traces      The same for spans, and --trace-files.
  rows        What downsampling adds to the blocks of eight weeks, and to their CPU time.
  history     Imports and long queries of the scenario `history`, also in a cluster and in S3. It takes the longest.

Costs that the chosen parts do not measure keep their built-in values. --jobs workloads run at the same time."""
import concurrent.futures
import datetime
import json
import multiprocessing
import os
import pathlib
import sys
import tempfile
import time

from harness import DAY_S, HOUR_S, ROOT, output_of
from harness.bench import Size
from harness.loads import Fleet
from harness.planning import built_in_costs, fit_costs
from harness.probe import processor_name
from harness.pushes import read_json_lines
from harness.steady_state import BULK_HEAD_S, GRAPHED_SHARE, Bulk, Histograms, Pods, Scraped, measure_all
from harness.stores import NO_SELF_SCRAPE, parse_store
from scenarios import capacity_model, logs, scrape, traces
from tidemark import free_port
from traces import protobuf_body

STORES, SUPPORTS = "", ()
# The least spreads: of CPU times, of sizes, and of what depends on data that is not the user's.
CPU_SPREAD, SIZE_SPREAD, DATA_SPREAD = 1.5, 1.2, 2
UNITS = {"logs": "line", "traces": "span"}
# The stores, the load, its series and its length: weeks for `wide`, and else days.
HISTORIES = (
    ("tidemark,cluster:shards=16,s3", "wide", 30_000, 28),
    ("tidemark,cluster:shards=16,s3", "churn", 500, 42),
    ("tidemark,cluster:shards=16,s3", "dense", 300, 42),
    ("tidemark", "wide", 100_000, 10),
    ("tidemark", "churn", 2000, 14),
    ("tidemark", "dense", 800, 14),
)


class Costs:
    """The built-in costs, which measurements replace. A cost of one process changes that of a cluster by as much."""

    def __init__(self, *flags):
        self.alone, self.cluster, self.certainty = (
            dict(built_in_costs(*flags)[key]) for key in ("alone", "cluster", "certainty")
        )

    def set(self, name, value, cluster=False, error=1, of_data=False):
        value = float(f"{max(value, 0):.3g}")
        if cluster:
            self.cluster[name] = value
        else:
            self.cluster[name] = float(f"{max(self.cluster[name] - self.alone[name], 0) + value:.3g}")
            self.alone[name] = value
        if not cluster or self.alone[name] == 0:
            least = DATA_SPREAD if of_data else CPU_SPREAD if name.endswith("_cpu") else SIZE_SPREAD
            spread = round(min(max(least, error), 100), 2)
            self.certainty[name] = {"spread": spread, "from": "assumed" if of_data else "measured"}

    def fit(self, names, figures, *workloads, of_data=False):
        """Fits costs to the sum of some figures. Their spread is at least the largest error that remains."""

        def total(found):
            return max(sum(found.get(figure, 0) for figure in figures.split()), 1e-12)

        cluster = workloads[0].nodes > 1
        costs = dict(self.cluster if cluster else self.alone)
        seen = [(lambda costs, each=each: total(each.predict(costs)), total(each.measured)) for each in workloads]
        fit_costs(seen, names.split(), costs)
        error = max(max(predict(costs) / value, value / predict(costs)) for predict, value in seen)
        for name in names.split():
            self.set(name, costs[name], cluster, error, of_data)

    def write(self, path):
        head = {
            "format": 1,
            "machine": f"{os.cpu_count()} cores of {processor_name()}",
            "date": str(datetime.date.today()),
        }
        rows = (
            f'  "{name}": ' + json.dumps({"alone": value, "cluster": self.cluster[name], **self.certainty[name]})
            for name, value in self.alone.items()
        )
        pathlib.Path(path).write_text(json.dumps(head)[:-1] + ', "costs": {\n' + ",\n".join(rows) + "\n}}\n")


def recorded_lines(tables, amount):
    """Returns the workload with at least one copy of the lines of some files, and about `amount` bytes."""
    size = sum(len(row["line"]) for rows in tables for row in rows)
    copies, start_s = max(1, round(amount / size)), int(time.time()) - HOUR_S
    entries = sorted(entry for rows in tables for entry in logs.entries_of(rows, 1, start_s))
    return Bulk("logs", copies * size, list(logs.requests_of(entries)), copies)


def recorded_spans(originals, amount, tenants=1):
    spans = traces.repeated(originals, max(amount // BULK_HEAD_S, 1) * BULK_HEAD_S, int(time.time()) - HOUR_S)
    return Bulk(
        "traces",
        tenants * len(spans),
        [protobuf_body(spans[at : at + 2000]) for at in range(0, len(spans), 2000)],
        tenants,
    )


def fit_queries(costs, pods):
    found, cluster = pods.measured, pods.nodes > 1
    series = pods.series * GRAPHED_SHARE
    costs.set("idle_cpu", found["idle"], cluster)
    costs.set("query_cpu", found["empty query"], cluster)
    costs.set("select_cpu", (found["instant query"] - found["empty query"]) / series, cluster)


def fit_samples(costs, dense, wide):
    fit_queries(costs, wide)
    costs.set("sent_bytes", wide.measured["sent"])
    costs.set("series_label_bytes", wide.measured["labels"] / wide.series / 10)
    costs.fit("write_cpu", "write", dense, wide)
    costs.fit("read_cpu", "query", dense, wide)
    costs.fit("block_cpu", "block", dense, wide)
    costs.fit("sample_bytes", "chunks", dense, of_data=True)
    costs.fit("idle_bytes series_bytes", "memory", dense, wide)
    costs.fit("block_bytes", "disk", dense, wide, of_data=True)


def fit_cluster(costs, three, nine):
    fit_queries(costs, three)
    costs.set("copied_bytes", three.measured["copied"], cluster=True)
    costs.set("write_cpu", costs.alone["write_cpu"], cluster=True)
    for name, figure in ("copy_cpu", "write"), ("read_cpu", "query"), ("block_cpu", "block"), ("idle_bytes", "memory"):
        costs.fit(name, figure, three)
    costs.fit("batch_cpu", "write", nine)
    more_cpu_s = nine.measured["empty query"] - three.measured["empty query"]
    costs.set("fanout_cpu", more_cpu_s / 2, cluster=True)  # A query asks three of nine nodes, and one of three.


def fit_histograms(costs, *workloads):
    costs.fit("histogram_cpu bucket_cpu", "write block", *workloads)
    costs.fit("histogram_head_bytes bucket_head_bytes", "chunks histograms", *workloads, of_data=True)
    costs.fit("histogram_block_bytes bucket_block_bytes", "disk", *workloads, of_data=True)


def fit_scraping(costs, *workloads):
    costs.fit("scrape_cpu target_cpu", "write", *workloads)


def fit_content(costs, *workloads):
    """Fits what depends on the content of lines or spans. The first workload must fit into the heads."""
    first, last = workloads[0], workloads[-1]
    unit, generated = UNITS[first.signal], not first.requests
    costs.set(unit + "_copied_bytes", first.measured["heads"] / first.amount, of_data=generated)
    costs.set(unit + "_scan_cpu", last.measured["search"] / last.amount, of_data=generated)
    costs.fit(unit + "_write_cpu", "write", last, of_data=generated)
    costs.fit(unit + "_block_bytes", "disk", last, of_data=generated)


def fit_bulk(costs, small, large, cluster=None):
    unit = UNITS[small.signal]
    fit_content(costs, small, large)
    costs.fit(f"{unit}s_memory_bytes {unit}s_head_bytes", "memory", small, large)
    if cluster:
        costs.fit(unit + "_write_cpu", "write", cluster)


def scraped(targets, series):
    hosts, port = ["127.1.%d.%d" % divmod(n, 256) for n in range(targets)], free_port()
    bodies = list(scrape.responses(series, 8, True))

    def serve():
        scrape.serve(hosts, port, bodies, Scraped.PACED_INTERVAL_S, {})
        multiprocessing.parent_process().join()

    # In this process, the threads that generate other workloads would delay the responses.
    multiprocessing.get_context("fork").Process(target=serve, daemon=True).start()
    return Scraped(targets * series, addresses=[f"{host}:{port}" for host in hosts])


def experiments(scale, parts, log_files, trace_files):
    """Yields a function that fits costs, and its workloads. Later ones build on the costs of earlier ones."""

    def size(full, least):
        return Size(full, least).times(scale)

    if "samples" in parts:
        yield fit_samples, Pods(size(40_000, 92)), Pods(size(300_000, 276), 60)
    if "cluster" in parts:
        series = size(40_000, 92)
        yield fit_cluster, Pods(series, 30, nodes=3), Pods(series, 30, filled=False, nodes=9, shards=12)
    if "histograms" in parts:
        yield fit_histograms, *(Histograms(size(4000, 2), buckets=buckets) for buckets in (10, 60))
    if "scraping" in parts:
        yield fit_scraping, scraped(size(60, 2), 2000), scraped(size(300, 4), 50)
    for signal, amount in ("logs", size(40_000_000, 200_000)), ("traces", size(60, 1) * BULK_HEAD_S):
        if signal in parts:
            cluster = [Bulk(signal, 2 * amount, nodes=3)] if "cluster" in parts else []
            yield fit_bulk, Bulk(signal, amount), Bulk(signal, 5 * amount), *cluster
    if log_files:
        yield fit_content, recorded_lines(list(map(read_json_lines, log_files)), size(30_000_000, 1))
    if trace_files:
        yield fit_content, recorded_spans(traces.read_traces(trace_files), size(54_000, 1))


def measure_rows(bench, costs):
    """Writes the same history without and with downsampling."""
    series, days, sizes, times = Size(92, 10).times(bench.scale), Size(56, 2).times(bench.scale), [], []
    fleet = Fleet(series, days * DAY_S // 15, 15, int(time.time()) - 21 * DAY_S, at_once=120)
    for downsample in ("false", "true"):
        with bench.open(parse_store("tidemark"), settings={**NO_SELF_SCRAPE, "blocks.downsample": downsample}) as store:
            with store.probe.measure() as cost:
                fleet.write(store)
                store.compact()
            times.append(cost.cpu_s)
            sizes.append(store.reader.data("/api/v1/admin/blocks")["bytes"])
            fleet.verify(bench, store)
    costs.set("row_bytes", (sizes[1] - sizes[0]) / (series * days * (DAY_S / 300 + DAY_S / HOUR_S)), of_data=True)
    costs.set("row_cpu", (times[1] - times[0]) / fleet.samples)


def measure_history(bench, costs, jobs):
    def measure(stores, load, series, length):
        words = f"--store={stores}", f"--load={load}", f"--series={series}", f"--length={length}"
        queries = "--queries", "one service", "one metric", "p99 by service"
        command = sys.executable, ROOT / "bench/run.py", "history", f"--scale={bench.scale}", "--json", file.name
        output_of(*command, *words, *queries)

    with tempfile.NamedTemporaryFile() as file, concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        list(pool.map(measure, *zip(*HISTORIES)))
        for own, fitted in zip((costs.alone, costs.cluster), capacity_model.costs_for(file.name)):
            own.update(fitted, block_bytes=own["block_bytes"])


def run(
    bench,
    parts=("samples", "cluster", "histograms", "scraping", "logs", "traces", "rows", "history"),
    log_files=(),
    trace_files=(),
    jobs=1,
    out="",
):
    costs, chosen = Costs(), list(experiments(bench.scale, parts, log_files, trace_files))
    if "history" in parts:
        measure_history(bench, costs, jobs)
    if "rows" in parts:
        measure_rows(bench, costs)
    measure_all(bench, [workload for _, *workloads in chosen for workload in workloads], jobs)
    for fit, *workloads in chosen:
        fit(costs, *workloads)
    for name in costs.alone:
        for column, values in (
            ("built in", built_in_costs()["alone"]),
            ("alone", costs.alone),
            ("cluster", costs.cluster),
        ):
            bench.record(column, name, values[name])
    if out:
        costs.write(out)
