#!/usr/bin/env python3
"""Sends the same queries to Tidemark and to the Prometheus that writes to it, prints both results and compares them.

Waits until samples arrive. Exits with 0 only if all results have the same series, and values with a relative difference
below 1e-9.
"""
import argparse
import json
import math
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

# The panels of a service dashboard for the metrics of the three scraped programs.
PANELS = [
    ("targets up", "up"),
    ("request rate", "sum by (job, handler) (rate(prometheus_http_requests_total[20s]))"),
    (
        "error ratio",
        'sum by (job) (rate(prometheus_http_requests_total{code!~"2.."}[20s]))'
        " / sum by (job) (rate(prometheus_http_requests_total[20s]))",
    ),
    (
        "p99 latency",
        "histogram_quantile(0.99, sum by (job, le)" " (rate(prometheus_http_request_duration_seconds_bucket[20s])))",
    ),
    ("CPU by mode", "sum by (mode) (rate(node_cpu_seconds_total[20s]))"),
]
JOBS = {"prometheus", "node", "tidemark"}
# The panels read these series, in a window of 20 s.
INPUTS = [
    "up",
    "prometheus_http_requests_total",
    "prometheus_http_request_duration_seconds_bucket",
    "node_cpu_seconds_total",
]
# The results are compared for a time that is so long ago.
SETTLE_SECONDS = 5
# This has the targets whose scrapes must give the same results at its time. Its lines say, in this order:
# - Prometheus does not send the samples of its first seconds, so they must lie before the window.
# - A later scrape is stored, so Prometheus has all of the window.
# - A rate needs two samples.
# - Prometheus 2 extrapolates differently from Prometheus 3 and Tidemark if a window begins with a gap.
# - Only Prometheus 2 includes a sample exactly at the left border of a window.
STEADY = """count_over_time(up[30s]) >= 25
    and count_over_time(up[5s] offset -5s)
    and sum_over_time(up[19s]) >= 2
    and sum_over_time(up[1s] offset 19s) >= 1
    unless count_over_time(up[1ms] offset 20s)"""


def ask(base, query, at):
    url = base + "/api/v1/query?" + urllib.parse.urlencode({"query": query, "time": "%.3f" % at})
    with urllib.request.urlopen(url, timeout=60) as reply:
        result = json.load(reply)["data"]["result"]
    return {json.dumps(series["metric"], sort_keys=True): float(series["value"][1]) for series in result}


def same(a, b):
    return a.keys() == b.keys() and all(
        (math.isnan(a[k]) and math.isnan(b[k])) or math.isclose(a[k], b[k], rel_tol=1e-9, abs_tol=1e-15) for k in a
    )


def cause_an_error(prometheus):
    """Sends an invalid query to Prometheus. Without an error, the dashboard's error ratio would be empty."""
    try:
        ask(prometheus, "(", time.time())
    except urllib.error.HTTPError:
        pass


def wait_for_samples(tidemark, prometheus, seconds):
    """Waits until both have steady samples of all three targets at some time, and returns that time."""
    deadline = time.monotonic() + seconds
    reason = "nothing was tried"
    while time.monotonic() < deadline:
        try:
            at = time.time() - SETTLE_SECONDS
            cause_an_error(prometheus)
            for base in (prometheus, tidemark):
                found = ask(base, STEADY, at)
                if {json.loads(k)["job"] for k in found} != JOBS:
                    reason = "%s has no steady samples of %s yet" % (
                        base,
                        ", ".join(sorted(JOBS - {json.loads(k)["job"] for k in found})),
                    )
                    break
            else:
                return at
        except (OSError, ValueError, KeyError) as err:
            reason = str(err)
        time.sleep(0.5)
    sys.exit("compare_answers: gave up after %d s: %s" % (seconds, reason))


def wait_for_arrival(tidemark, prometheus, at, seconds):
    """Waits until Tidemark has received as many samples of the window as Prometheus has. The queues of remote write
    do not keep the order of different series."""
    deadline = time.monotonic() + seconds
    for name in INPUTS:
        query = "sum(count_over_time(%s[20s]))" % name
        while sum(ask(tidemark, query, at).values()) < sum(ask(prometheus, query, at).values()):
            if time.monotonic() >= deadline:
                sys.exit("compare_answers: gave up after %d s: Tidemark lacks samples of %s" % (seconds, name))
            time.sleep(0.5)


def compare(tidemark, prometheus, at):
    return [(title, query, ask(tidemark, query, at), ask(prometheus, query, at)) for title, query in PANELS]


def show(answers):
    for title, query, ours, theirs in answers:
        print("\n%s\n  %s\n  %-72s %20s %20s" % (title, query, "", "Tidemark", "Prometheus"))
        for key in sorted(ours.keys() | theirs.keys()):
            labels = ", ".join("%s=%s" % pair for pair in sorted(json.loads(key).items()))
            print("  %-72s %20s %20s" % (labels[:72] or "(all)", ours.get(key, "-"), theirs.get(key, "-")))
        print("  %s" % ("same" if same(ours, theirs) else "DIFFERENT"))


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--tidemark", required=True)
    parser.add_argument("--prometheus", required=True)
    parser.add_argument("--wait", type=int, default=300, help="seconds to wait for samples (default: %(default)s)")
    args = parser.parse_args()

    print("== Waiting for samples of all three targets in Prometheus and Tidemark")
    sys.stdout.flush()
    at = wait_for_samples(args.tidemark, args.prometheus, args.wait)
    wait_for_arrival(args.tidemark, args.prometheus, at, args.wait)
    answers = compare(args.tidemark, args.prometheus, at)
    good = all(same(ours, theirs) and ours for _, _, ours, theirs in answers)
    show(answers)
    empty = [title for title, _, ours, _ in answers if not ours]
    if empty:
        print("\nno result for: %s" % ", ".join(empty))
    print("\n== %s" % ("All results are equal" if good else "The results differ"))
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
