"""Compares queries over 30 days in Tidemark, Prometheus and VictoriaMetrics, and their results. README.md explains the figures."""

import argparse
import http.client
import json
import math
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

import compare

# Number of scrapes in one request, one per minute. Prometheus rejects samples that are more than an hour (half a block) older than its
# newest one.
AT_ONCE = 30
# After the load a server may still compact. Queries start when it has used less than a tenth of a processor for QUIET_S seconds, or after
# QUIET_MAX_S seconds.
QUIET_S = 3
QUIET_MAX_S = 300
# Values with a smaller relative difference are equal, because servers add them in different orders.
TOLERANCE = 1e-9

COUNTER = "http_request_duration_seconds_bucket"
GAUGE = "service_saturation_percent"
# Each metric with its queries: name, query, and step in seconds. None means an instant query at the end.
FAMILIES = [
    # An instance has 24 series with the same timestamps.
    (COUNTER, [
        ("rate by service, 5m", f"sum by (service) (rate({COUNTER}[5m]))", 300),
        ("rate by service, 1h", f"sum by (service) (rate({COUNTER}[1h]))", 3600),
        ("rate of 5m each hour", f"sum by (service) (rate({COUNTER}[5m]))", 3600),
        ("p99 by service", f"histogram_quantile(0.99, sum by (service, le) (rate({COUNTER}[1h])))", 3600),
        ("top 5 instances", f"topk(5, sum by (instance) (rate({COUNTER}[1h])))", 3600),
        ("busiest 5m of each day", f"max_over_time(sum(rate({COUNTER}[5m]))[1d:5m])", 86400),
        ("increase over all", f"sum by (service) (increase({COUNTER}[30d]))", None),
    ]),
    # An instance has one series, so each series has its own timestamps.
    (GAUGE, [
        ("average, 1h", f"avg by (service) (avg_over_time({GAUGE}[1h]))", 3600),
        ("maximum, 1h", f"max by (service) (max_over_time({GAUGE}[1h]))", 3600),
        ("quantile, 1h", f"max by (service) (quantile_over_time(0.95, {GAUGE}[1h]))", 3600),
        ("deviation, 1h", f"avg by (service) (stddev_over_time({GAUGE}[1h]))", 3600),
        ("sum each 10m", f"sum by (service) ({GAUGE})", 600),
        ("sum each hour", f"sum by (service) ({GAUGE})", 3600),
        ("each series, 6h", GAUGE, 21600),
    ]),
]


class LongLoad:
    """All series of one metric with a sample every minute, in time order."""

    def __init__(self, metric, options, end_s):
        self.command = [os.path.join(options.build, "tidemark"), "bench", "load", "--retry", "--interval", "60s",
                        "--series", str(options.series), "--services", "20", "--scrapes", str(options.days * 1440),
                        "--start-ms", str((end_s - options.days * 86400) * 1000), "--metrics", metric,
                        "--connections", "1", "--at-once", str(AT_ONCE),
                        "--per-request", str(options.series * AT_ONCE)]
        self.samples = options.series * options.days * 1440

    def run(self, port):
        run = subprocess.run(self.command + ["--url", f"http://127.0.0.1:{port}/api/v1/write"],
                             stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False)
        if run.returncode != 0:
            raise compare.Failed(f"loading failed: {run.stderr.strip()[:300]}")
        return json.loads(run.stdout.strip().splitlines()[-1])


def programs(options):
    """Returns the servers of compare.py with higher limits for 30 days and, if given, another Prometheus."""
    found = []
    for name, command, always in compare.programs(options.build):
        if options.only and name not in options.only:
            continue
        if name == "prometheus":
            command = command + ["--query.timeout=10m", "--storage.tsdb.retention.time=100y"]
            command[0] = os.path.abspath(options.prometheus) if options.prometheus else command[0]
        found.append((name, command, always))
    return found


def wait_until_quiet(server):
    begun = time.monotonic()
    while time.monotonic() - begun < QUIET_MAX_S:
        before = server.cpu_s()
        time.sleep(QUIET_S)
        if server.cpu_s() - before < 0.1 * QUIET_S:
            return


def compact(port):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=600)
    connection.request("POST", "/api/v1/admin/compact?wait=true")
    response = connection.getresponse()
    if response.status != 204:
        raise compare.Failed(f"compacting failed: {response.read().decode()[:300]}")
    connection.close()


def series_of(answer):
    """Returns a result as {labels: {time: value}}."""
    found = {}
    for series in answer["data"]["result"]:
        points = series.get("values") or [series["value"]]
        found[json.dumps(series["metric"], sort_keys=True)] = {at: float(value) for at, value in points}
    return found


def same_value(a, b):
    return a == b or (math.isnan(a) and math.isnan(b)) or abs(a - b) <= TOLERANCE * max(abs(a), abs(b))


def difference(mine, other):
    """Describes the first difference between two results. Returns None if they are equal."""
    ours, theirs = series_of(mine), series_of(other)
    if set(ours) != set(theirs):
        return f"{len(set(ours) ^ set(theirs))} series are in one answer only"
    for labels, points in ours.items():
        if set(points) != set(theirs[labels]):
            return f"{labels} has other steps"
        for at, value in points.items():
            if not same_value(value, theirs[labels][at]):
                return f"{labels} at {at}: {value!r} and {theirs[labels][at]!r}"
    return None


def ask(client, query, step_s, start_s, end_s):
    """Returns the response body and the seconds until it was complete."""
    parameters = {"query": query, "nocache": "1"}
    if step_s is None:
        path, parameters["time"] = "/api/v1/query", str(end_s)
    else:
        # Align the steps to multiples of the step length, as Grafana does. VictoriaMetrics aligns them in any case.
        path = "/api/v1/query_range"
        parameters.update(start=str(-(-start_s // step_s) * step_s), end=str(end_s // step_s * step_s), step=str(step_s))
    begun = time.perf_counter()
    body = client.raw(path, parameters)
    return body, time.perf_counter() - begun


def measure_query(servers, query, step_s, start_s, end_s, repeats):
    """Returns the best elapsed time and the mean CPU time of each server. The servers take turns, and the first round is not counted. Also
    returns the differences from the first server's results."""
    figures = {name: {"wall_s": [], "cpu_s": []} for name in servers}
    answers = {}
    for round_index in range(repeats + 1):
        for name, (server, client) in servers.items():
            before = server.cpu_s()
            body, wall_s = ask(client, query, step_s, start_s, end_s)
            if round_index == 0:
                answers[name] = json.loads(body)
                continue
            figures[name]["wall_s"].append(wall_s)
            figures[name]["cpu_s"].append(server.cpu_s() - before)
    first = next(iter(servers))
    # VictoriaMetrics defines rates and increases differently.
    differences = {name: difference(answers[first], answers[name]) for name in servers
                   if name not in (first, "victoria-metrics")}
    return ({name: {"wall_s": min(f["wall_s"]), "cpu_s": statistics.fmean(f["cpu_s"])} for name, f in figures.items()},
            {name: told for name, told in differences.items() if told})


def measure_family(metric, queries, options, directory):
    """Runs all queries of one metric on all servers. Returns {query: {server: figures}}, and {server: CPU seconds for a million of the
    written samples}."""
    end_s = int(time.time()) - 120
    load = LongLoad(metric, options, end_s)
    servers = {}
    table, backfill = {}, {}
    try:
        for name, command, always in programs(options):
            where = os.path.join(directory, f"{name}-{metric}")
            os.mkdir(where)
            with open(os.path.join(where, "prometheus.yml"), "w") as f:
                f.write("global: {}\n")
            server = compare.Server(name, command, where)
            servers[name] = (server, None)
            server.start()
            servers[name] = (server, compare.Client(server.port, **always))
            before = server.cpu_s()
            result = load.run(server.port)
            if name == "tidemark":  # Tidemark would do this by itself within two hours.
                compact(server.port)
            wait_until_quiet(server)
            backfill[name] = (server.cpu_s() - before) / result["samples_acked"] * 1e6
            print(f"{name}: {result['samples_acked']:,} samples of {metric} loaded at "
                  f"{result['samples_per_second']:,.0f} samples/s", file=sys.stderr)
        for name, query, step_s in queries:
            if options.query and not any(part in name for part in options.query):
                continue
            figures, differences = measure_query(servers, query, step_s, end_s - options.days * 86400, end_s,
                                                 options.repeats)
            table[name] = figures
            for other, told in differences.items():
                print(f"{name}: {other} answers otherwise: {told}", file=sys.stderr)
    finally:
        for server, _ in servers.values():
            server.stop()
        if not options.keep:
            shutil.rmtree(directory, ignore_errors=True)
            os.mkdir(directory)
    return table, backfill


def print_table(table):
    names = list(next(iter(table.values())))
    titles = [""]
    for n in names:
        titles += [f"{n} s", "CPU s"]
    titles += [f"{n} / {names[0]}" for n in names[1:]] + [f"CPU {n} / {names[0]}" for n in names[1:]]
    rows = []
    ratios = {n: ([], []) for n in names[1:]}
    for query, figures in table.items():
        cells = [query]
        mine = figures[names[0]]
        for n in names:
            cells += [f"{figures[n]['wall_s']:.3f}", f"{figures[n]['cpu_s']:.3f}"]
        for kind, (what, floor) in enumerate((("wall_s", 1e-4), ("cpu_s", 5e-3))):
            for n in names[1:]:
                ratios[n][kind].append(figures[n][what] / max(mine[what], floor))
                cells.append(f"{ratios[n][kind][-1]:.1f}")
        rows.append(cells)
    if names[1:]:
        # Use the geometric mean, because the times differ by powers of ten.
        rows.append(["geometric mean"] + [""] * (2 * len(names)) +
                    [f"{statistics.geometric_mean(ratios[n][kind]):.1f}" for kind in (0, 1) for n in names[1:]])
    widths = [max(len(row[i]) for row in rows + [titles]) for i in range(len(titles))]
    for row in [titles, ["-" * w for w in widths]] + rows:
        print("| " + " | ".join(c.ljust(w) if i == 0 else c.rjust(w)
                                for i, (c, w) in enumerate(zip(row, widths))) + " |")


def print_backfill(metric, costs):
    first = next(iter(costs))
    cells = [f"{name} {cost:.3f}" + (f" ({cost / costs[first]:.1f} times)" if name != first else "") for name, cost in costs.items()]
    print(f"backfill of {metric}, CPU s per M samples: {', '.join(cells)}")


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, prog="compare.sh long")
    parser.add_argument("--series", type=int, default=2000)
    parser.add_argument("--days", type=int, default=30)
    parser.add_argument("--repeats", type=int, default=3, help="of each query, after one that is not counted")
    parser.add_argument("--only", action="append", metavar="NAME", help="tidemark, prometheus or victoria-metrics")
    parser.add_argument("--metric", action="append", choices=[metric for metric, _ in FAMILIES])
    parser.add_argument("--query", action="append", metavar="TEXT", help="only queries whose name has it")
    parser.add_argument("--prometheus", metavar="FILE", help="another program than the installed one, as "
                        "scripts/get-prometheus3.sh fetches")
    parser.add_argument("--build", default="build/release/bin", help="where tidemark is")
    parser.add_argument("--keep", action="store_true", help="keep the data directories")
    parser.add_argument("--json", metavar="FILE", help="write the figures there too")
    return parser.parse_args()


def main():
    options = parse_options()
    work = tempfile.mkdtemp(prefix="tidemark-long-")
    table, backfills = {}, {}
    try:
        for metric, queries in FAMILIES:
            if not options.metric or metric in options.metric:
                rows, backfills[metric] = measure_family(metric, queries, options, work)
                table.update(rows)
    except (compare.Failed, OSError, http.client.HTTPException, KeyError, ValueError) as failure:
        sys.exit(f"compare.sh long: {failure}")
    finally:
        if options.keep:
            print(f"data kept in {work}", file=sys.stderr)
        else:
            shutil.rmtree(work, ignore_errors=True)
    if not table:
        sys.exit("nothing was measured")
    print(f"\n{options.series:,} series x {options.days} days, a scrape a minute, {os.cpu_count()} processors, best of "
          f"{options.repeats}\n")
    print_table(table)
    print()
    for metric, costs in backfills.items():
        print_backfill(metric, costs)
    if options.json:
        with open(options.json, "w") as f:
            json.dump(table, f, indent=2)


if __name__ == "__main__":
    main()
