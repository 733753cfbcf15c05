#!/usr/bin/env python3
"""Waits some seconds, then compares every sample that a Prometheus holds with what each Tidemark answers: the same
series, the same timestamps, the same values. What Prometheus holds and has sent is what was acknowledged to it.

Exits 0 only if nothing is missing and nothing differs."""
import argparse
import json
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

# Samples older than this have been sent and acknowledged once writes work again, because Prometheus' queue sends at
# least every second.
SETTLE_SECONDS = 5
# How long Prometheus may take to resend the samples that waited while a shard had no leader.
CATCH_UP_SECONDS = 180


def ask(base, query, at):
    url = base + "/api/v1/query?" + urllib.parse.urlencode({"query": query, "time": "%.3f" % at})
    with urllib.request.urlopen(url, timeout=60) as reply:
        return json.load(reply)["data"]["result"]


def samples(base, start, end):
    """Returns {series: {time: value}} for (start, end]. The window begins a second earlier, because Prometheus 2
    includes a sample exactly at its left border, and Tidemark does not."""
    return {
        json.dumps(series["metric"], sort_keys=True): {at: value for at, value in series["values"] if at > start}
        for series in ask(base, '{__name__!=""}[%dms]' % ((end - start + 1) * 1000), end)
    }


def differences(theirs, ours):
    missing = sum(t not in ours.get(series, {}) for series, values in theirs.items() for t in values)
    other = sum(
        ours[series].get(t, v) != v for series, values in theirs.items() if series in ours for t, v in values.items()
    )
    return missing, other


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--prometheus", required=True)
    parser.add_argument("--from", dest="start", type=float, required=True, help="seconds since 1970")
    parser.add_argument("--seconds", type=int, default=10, help="to wait before comparing (default: %(default)s)")
    parser.add_argument("tidemark", nargs="+")
    args = parser.parse_args()

    for left in range(args.seconds, 0, -1):
        try:
            count = ask(args.tidemark[left % len(args.tidemark)], "count(up)", time.time())
            print("   a query: %s targets are up" % (count[0]["value"][1] if count else "no"), flush=True)
        except (OSError, urllib.error.HTTPError) as err:
            print("   a query: %s" % err, flush=True)
        time.sleep(1)
    end = time.time()
    time.sleep(SETTLE_SECONDS)
    bad = False
    for base in args.tidemark:
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while True:
            theirs = samples(args.prometheus, args.start, end)
            try:
                missing, other = differences(theirs, samples(base, args.start, end))
            except (OSError, urllib.error.HTTPError) as err:
                missing, other = "all (%s)" % err, 0
            if (not missing and not other) or time.monotonic() >= deadline:
                break
            time.sleep(1)
        count = sum(len(values) for values in theirs.values())
        print(
            "   %s: of %d samples of %d series since the start, %s are missing, %d differ"
            % (base, count, len(theirs), missing, other),
            flush=True,
        )
        bad = bad or bool(missing) or bool(other) or count == 0
    return 1 if bad else 0


if __name__ == "__main__":
    sys.exit(main())
