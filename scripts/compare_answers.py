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
# Samples older than this have usually been sent, because Prometheus' queue sends at least every second.
SETTLE_SECONDS = 5
# On a busy machine they may be late, so the results are compared again for so long.
TRY_SECONDS = 60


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
    """Waits until both have samples of all three targets for longer than the longest window. Prometheus does not send
    the samples of its first seconds, so a window that includes them would differ."""
    deadline = time.monotonic() + seconds
    reason = "nothing was tried"
    while time.monotonic() < deadline:
        try:
            at = time.time() - SETTLE_SECONDS
            cause_an_error(prometheus)
            for base in (prometheus, tidemark):
                found = ask(base, "count_over_time(up[30s]) >= 25", at)
                if {json.loads(k)["job"] for k in found} != JOBS:
                    reason = "%s has no steady samples of %s yet" % (
                        base,
                        ", ".join(sorted(JOBS - {json.loads(k)["job"] for k in found})),
                    )
                    break
            else:
                return
        except (OSError, ValueError, KeyError) as err:
            reason = str(err)
        time.sleep(0.5)
    sys.exit("compare_answers: gave up after %d s: %s" % (seconds, reason))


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
    wait_for_samples(args.tidemark, args.prometheus, args.wait)
    # Prometheus 2 includes a sample exactly at the left border of a window; Prometheus 3 and Tidemark do not. Each
    # attempt is for a different time, which excludes this cause of a difference, and for one that is longer ago.
    begin, good = time.time(), False
    while not good and time.time() < begin + TRY_SECONDS:
        late = time.time() - begin
        answers = compare(args.tidemark, args.prometheus, begin - SETTLE_SECONDS + late / 2)
        good = all(same(ours, theirs) and ours for _, _, ours, theirs in answers)
        if not good:
            time.sleep(1)
    show(answers)
    empty = [title for title, _, ours, _ in answers if not ours]
    if empty:
        print("\nno result for: %s" % ", ".join(empty))
    print("\n== %s" % ("All results are equal" if good else "The results differ"))
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
