#!/usr/bin/env python3
"""Runs the benchmarks behind the comparison in README.md against the newest peers, and prints its tables. README.md here explains them."""
import argparse
import collections
import datetime
import gzip
import json
import os
import re
import resource
import statistics
import subprocess
import sys
import time

from compare import figure_text
from processes import CLOCK_TICKS, ROOT

OWN = "tidemark"
# A figure is lost if Tidemark's is more than this many times a peer's. Runs differ by about as much.
LOST_RATIO = 1.1
TITLES = {OWN: "Tidemark", "prometheus": "Prometheus", "victoria-metrics": "VictoriaMetrics", "victorialogs": "VictoriaLogs",
          "victoriatraces": "VictoriaTraces"}

# `measure` returns {store: {figure: value}}, where lower is better. The table has the figures that match `shown`, and all lost ones.
Table = collections.namedtuple("Table", "name title measure shown")


def run(program, *arguments):
    """Runs a benchmark, and returns the lines of JSON that it prints."""
    lines = []
    with subprocess.Popen([sys.executable, f"{ROOT}/bench/{program}", *map(str, arguments)], stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout:
            sys.stderr.write(line)
            lines += [json.loads(line)] if line.startswith("{") else []
    if process.returncode != 0:
        sys.exit(f"readme_tables: {program} has failed")
    return lines


def run_to_file(options, program, *arguments):
    """Runs a benchmark that has the option --json, and returns what it writes there."""
    path = os.path.join(options.results, "output.json")
    with open(path, "w+") as f:  # Empties it, because years.py appends.
        run(program, "--build", options.build, "--json", path, *arguments)
        return f.read()


def measure_recent(options):
    stores = json.loads(run_to_file(options, "compare.py", "--series", options.scaled(100_000), "--scrapes", 720, "--repeats", 10))
    return {store: {name: value for name, value in figures.items() if name != "samples/s" and not re.search("p(50|99) ms", name)}
            for store, figures in stores.items()}


def measure_small(options):
    requests = json.loads(run_to_file(options, "small.py", "--family", "recent", "--series", options.scaled(100_000)))
    return {store: {name + ", ms": times[store] for name, times in requests.items()} for store in next(iter(requests.values()))}


def measure_disk(options):
    return json.loads(run_to_file(options, "disk.py", "--seconds", max(60, options.scaled(600))))


def measure_history(load, series):
    def measure(options):
        stores = {}
        output = run_to_file(options, "years.py", "--load", load, "--series", max(10_000, options.scaled(series)), "--server", OWN,
                             "--server", "victoria-metrics", *(["--length", max(1, options.scaled(30))] if load == "churn" else []))
        for result in map(json.loads, output.splitlines()):
            figures = stores[result["server"]] = {"disk, MB": result["blocks_bytes"] / 1e6, "CPU s to write": result["writing"]["cpu_s"],
                                                  "CPU s to compact": result["compacting"]["cpu_s"]}
            for state in ("cold", "warm"):
                times = {f"{query}, {state}, ms": costs[state]["wall_s"] * 1e3 for query, costs in result["queries"].items()}
                figures.update({f"geometric mean of the queries, {state}, ms": statistics.geometric_mean(times.values()), **times})
        return stores

    return measure


def measure_nodes(options):
    figures = run("cluster.py", "--build", options.build, "--only", "nodes", "--nodes", 3, "--nodes", 24, "--scrapes", 60,
                  "--series", options.scaled(100_000))[-1]
    names = {"c50_cpu_s": "CPU s per M samples, 50 connections", "c4_cpu_s": "CPU s per M samples, 4 connections",
             "query_cpu_ms": "query of a few series of this load, CPU ms", "tenant_cpu_ms": "query of a small tenant, CPU ms",
             "idle_cpu_ms": "idle ingester, CPU ms a second"}
    return {f"{count} ingesters": {name: figures[f"nodes_{count}_{key}"] for key, name in names.items()} for count in (3, 24)}


def side_by_side(names, *arguments):
    return {report["store"]: {**{name: report[key] for key, name in {**names, "memory_mib": "peak memory, MiB"}.items()},
                              "geometric mean of the queries, CPU ms": statistics.geometric_mean(
                                  max(ms, 0.2) for ms in report["query_cpu_ms"].values()),  # Less cannot be measured.
                              **{query + ", CPU ms": ms for query, ms in report["query_cpu_ms"].items()}}
            for report in run(*arguments) if "store" in report}


def measure_logs(mb):
    return lambda options: side_by_side({"cpu_s_per_gb": "CPU s per GB", "bytes_per_line": "disk bytes per line, without Tidemark's WAL"},
                                        "compare_logs.py", "--victoria-logs", options.victoria_logs, "--mb", options.scaled(mb), *options.logs)


def measure_traces(options):
    return side_by_side({"cpu_s_per_million": "CPU s per M spans", "bytes_per_span": "disk bytes per span, without Tidemark's WAL"},
                        "compare_traces.py", "--victoria-traces", options.victoria_traces, "--spans", options.scaled(500_000), *options.traces)


SUMMARY = "^(CPU s|disk|peak memory|geometric mean)"
TABLES = (
    Table("recent", "100,000 series, three hours at 15 s", measure_recent,
          "^(CPU s per|peak RSS bytes per series$|p99 by service, mean|killed at once: samples lost)"),
    Table("small", "Small requests, 100,000 series", measure_small, "^(rate of 20 series|all metric names), ms"),
    Table("disk", "A node exporter, after compaction", measure_disk, "^each 15 s: bytes"),
    Table("year", "400,000 series, a sample a week for 56 weeks", measure_history("wide", 400_000), SUMMARY),
    Table("churn", "3.6 million short-lived series in 30 days", measure_history("churn", 10_000), SUMMARY),
    Table("nodes", "Tidemark alone: 100,000 series, all processes on one machine", measure_nodes, ""),
    Table("logs", "Real log lines, repeated to 200 MB", measure_logs(200), SUMMARY),
    Table("logs-once", "The same lines, each once", measure_logs(0), "^disk"),
    Table("traces", "Real traces, repeated to 500,000 spans", measure_traces, SUMMARY),
)


def printed_version(program):
    """Returns the first version number that a program prints, or else the date of its build."""
    text = subprocess.run([program, "--version"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True).stdout
    found = re.search(r"\d+\.\d+\.\d+", text) or re.search(r"20\d{6}", text)
    if not found:
        sys.exit(f"readme_tables: {program} --version prints no version: {text.strip()}")
    return found[0]


def use_debian_package(name, script, *arguments):
    """Puts the newest package of the Debian archive first in PATH, where the benchmarks look. Returns its version, which Debian's
    VictoriaMetrics does not print."""
    folder = os.path.dirname(subprocess.run([f"{ROOT}/scripts/{script}", *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout)
    os.environ["PATH"] = folder + os.pathsep + os.environ["PATH"]
    with gzip.open(f"{folder}/../share/doc/{name}/changelog.Debian.gz", "rt") as f:
        return re.search(r"\d+\.\d+\.\d+", f.readline())[0]


def foreign_cpu_s():
    """Returns the CPU time of this machine, and what its host took from it, without that of the benchmarks that have ended."""
    with open("/proc/stat") as f:
        user, nice, system, _, _, _, _, steal = map(int, f.readline().split()[1:9])
    own = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (user + nice + system + steal) / CLOCK_TICKS - own.ru_utime - own.ru_stime


def result_of(table, options, versions):
    """Measures a table, unless an earlier run with the same settings has left its result."""
    path = os.path.join(options.results, f"{table.name}-{options.scale:g}.json")
    if not os.path.exists(path):
        before, begun = foreign_cpu_s(), time.monotonic()
        stores = table.measure(options)
        result = {"date": str(datetime.date.today()), "stores": stores,
                  "foreign_cores": max(0, foreign_cpu_s() - before) / (time.monotonic() - begun),
                  "versions": {store: versions[store] for store in stores if store in versions}}
        with open(path, "w") as f:
            json.dump(result, f, indent=2)
    with open(path) as f:
        return json.load(f)


def print_table(table, result):
    stores = result["stores"]
    titles = [f"{TITLES[store]} {result['versions'][store]}" if store in TITLES else store for store in stores]
    print("| " + " | ".join([table.title] + titles) + " |\n" + "|---" * (1 + len(stores)) + "|")
    for name, own in next(iter(stores.values())).items():
        values = [figures.get(name) for figures in stores.values()]
        wins = [OWN in stores and value is not None and own > value * LOST_RATIO for value in values]
        if any(wins) or re.search(table.shown, name):
            cells = ["failed" if value is None else f"**{figure_text(value)}**" if won else figure_text(value) for value, won in zip(values, wins)]
            print("| " + " | ".join([name] + cells) + " |")
    print()


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--victoria-logs", metavar="PROGRAM")
    parser.add_argument("--logs", nargs="+", metavar="FILE", help="as for compare_logs.py")
    parser.add_argument("--victoria-traces", metavar="PROGRAM")
    parser.add_argument("--traces", nargs="+", metavar="FILE", help="as for compare_traces.py")
    parser.add_argument("--only", action="append", choices=[table.name for table in TABLES], help="default: all tables")
    parser.add_argument("--scale", type=float, default=1, help="makes the loads smaller, to try the command")
    parser.add_argument("--results", default=ROOT + "/build/readme-tables", metavar="DIR", help="tables with a result there are not measured again")
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where tidemark is")
    options = parser.parse_args()
    options.build, options.scaled = os.path.abspath(options.build), lambda size: round(size * options.scale)
    options.tables = [table for table in TABLES if not options.only or table.name in options.only]
    for signal in ("logs", "traces"):
        if any(table.name.startswith(signal) for table in options.tables) and not (vars(options)[signal] and vars(options)["victoria_" + signal]):
            parser.error(f"the table of {signal} needs --{signal} and --victoria-{signal}")
    return options


def main():
    options = parse_options()
    os.makedirs(options.results, exist_ok=True)
    os.environ["TIDEMARK"] = options.build + "/tidemark"
    programs = {OWN: os.environ["TIDEMARK"], "victorialogs": options.victoria_logs, "victoriatraces": options.victoria_traces}
    versions = {**{store: printed_version(program) for store, program in programs.items() if program},
                "prometheus": use_debian_package("prometheus", "get-prometheus3.sh"),
                "victoria-metrics": use_debian_package("victoria-metrics", "get-vmagent.sh", "new")}
    results = [result_of(table, options, versions) for table in options.tables]
    print(f"Measured on {', '.join(sorted({result['date'] for result in results}))} with {os.cpu_count()} cores, of which other work took at most "
          f"{max(result['foreign_cores'] for result in results):.2f}."
          + (f" **The loads had {options.scale:g} times the size that the tables name.**" if options.scale != 1 else "") + "\n")
    for table, result in zip(options.tables, results):
        print_table(table, result)


if __name__ == "__main__":
    main()
