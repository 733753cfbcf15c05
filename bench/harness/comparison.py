"""Runs the scenarios behind docs/explanation/benchmarks.md, and prints its tables."""
import collections
import pathlib
import re
import subprocess
import sys

from harness import ROOT, Failed
from harness.results import conditions, figure_text, print_table, read_runs
from harness.stores import Peer, TidemarkCluster, parse_store

# A figure is lost if Tidemark's is more than this many times a peer's. Runs differ by about as much.
LOST_RATIO = 1.1

# A table has the figures that match `shown`, and all lost ones among those that match `compared`.
Table = collections.namedtuple("Table", "title command shown compared", defaults=[""])
HISTORY = "^(CPU s|disk, MB|geometric mean.*, ms)", "^(CPU s|disk, MB)|(cold|warm), ms"
TABLES = {
    "millions": Table(
        "2 million series, six minutes at 15 s",
        "ingest --series 2000000 --scrapes 24 --repeats 2 --parts dashboard"
        " --store tidemark,cluster:ingesters=3,prometheus,victoriametrics",
        "^(CPU s per|peak RSS|disk|(rate|p99) by service, mean)",
        "^(?!samples/s|.*p(50|99) ms)",
    ),
    "recent": Table(
        "100,000 series, three hours at 15 s",
        "ingest --scrapes 720 --repeats 10",
        "^(CPU s per|peak RSS bytes per series$|p99 by service, mean|s from kill|killed at once)",
        "^(?!samples/s|.*p(50|99) ms)",
    ),
    "small": Table("Small requests, 100,000 series", "small_queries", "^(rate of 20 series|all metric names), ms"),
    "disk": Table("A node exporter, after compaction", "compression", "^each 15 s: bytes"),
    "year": Table("400,000 series, a sample a week for 56 weeks", "history --load wide --series 400000", *HISTORY),
    "churn": Table("3.6 million short-lived series in 30 days", "history --load churn", *HISTORY),
    "nodes": Table(
        "Tidemark alone: 100,000 series, all processes on one machine",
        "cluster_scaling --scrapes 60 --store cluster:ingesters=3,cluster:ingesters=24",
        "CPU",
    ),
    "histograms": Table("5,000 native histograms, 100 minutes", "histogram_fleet", "^(writes|heap|disk|p99|median)"),
    "windows": Table(
        "2,000 series, windows of 30 days",
        "long_windows --series 2000 --graph-days 0",
        "^each.*: (disk|(error ratio|max_over_time), CPU)",
        "^each",
    ),
    "graphs": Table(
        "100 series, a week's graph of windows of 30 days",
        "long_windows --series 100 --repeats 2",
        "^each.*: graph",
        "^each.*: graph",
    ),
    "joins": Table(
        "A Kubernetes with 5,000 pods",
        "kubernetes_queries --store tidemark,victoriametrics",
        "geometric mean|^join|^predict",
        "CPU ms$",
    ),
    "logs": Table(
        "2 GB of generated lines",
        "log_search --mb 2000 --store tidemark,victorialogs",
        "^(CPU s|disk|peak memory,)|CPU ms$",
    ),
    "fields": Table(
        "180 MB of the lines of other applications",
        "log_search --generator applications --mb 200 --store tidemark,victorialogs",
        "CPU ms$",
    ),
    "traces": Table("10 million generated spans with 20 attributes", "span_search", ""),
}


def add_options(parser):
    parser.add_argument("--only", nargs="+", choices=TABLES, default=list(TABLES), help="default: all tables")
    parser.add_argument("--scale", type=float, default=1, help="makes the loads smaller, to try the command")
    parser.add_argument(
        "--results",
        type=pathlib.Path,
        default=ROOT / "build/comparison-results",
        metavar="DIR",
        help="tables with a result there are not measured again",
    )


def title_of(store, versions):
    if store.kind is TidemarkCluster:
        return f"Tidemark, {store.options['ingesters']} ingesters"
    return f"{store.kind.__name__} {versions[store.name]}"


def print_comparison(table, result):
    stores, rows = [parse_store(name) for name in result["figures"]], []
    for name, own in result["figures"][stores[0].name].items():
        cells, shown = [name], re.search(table.shown, name)
        for store in stores:
            value = result["figures"][store.name].get(name)
            compared = issubclass(store.kind, Peer) and value is not None and re.search(table.compared, name)
            lost = compared and own > value * LOST_RATIO
            cells.append(f"**{figure_text(value)}**" if lost else figure_text(value))
            shown = shown or lost
        if shown:
            rows.append(cells)
    print_table([table.title, *(title_of(store, result["versions"]) for store in stores)], rows)


def run(options):
    results = {}
    options.results.mkdir(parents=True, exist_ok=True)
    for name in options.only:
        command = [sys.executable, ROOT / "bench/run.py", *TABLES[name].command.split(), "--scale", str(options.scale)]
        path = options.results / f"{name}-{options.scale:g}.json"
        if not path.exists() and subprocess.call([*command, "--json", path], stdout=sys.stderr) != 0:
            raise Failed(f"the table {name} could not be measured")
        results[name] = read_runs(path)[-1]
    print(conditions(list(results.values())) + "\n")
    for name, result in results.items():
        print_comparison(TABLES[name], result)
