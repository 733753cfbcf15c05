"""Measures what old samples cost in one Tidemark process, compared with new ones, in several orders of arrival. README.md explains the figures."""
import argparse
import json
import os
import signal
import statistics
import subprocess
import sys
import time

from processes import ROOT, cpu_s, load, memory_peak_bytes

AGE_MS = 100 * 86400 * 1000  # Of the newest old sample.
SETTLE_S = 15  # As in compare.py.
# For each order of arrival, the parts of the time range as they are sent. Part 0 is the newest.
PARTS = {"new": (0,), "oldest first": (0,), "newest first": (0, 1, 2, 3, 4), "series by series": (0,), "mixed": (2, 4, 0, 3, 1)}

QUERIES = ("sum by (service) (rate(http_requests_total[5m]))", "sum by (service) (process_resident_memory_bytes)",
           "histogram_quantile(0.99, sum by (service, le) (rate(http_request_duration_seconds_bucket[5m])))")
TURNS, TURN_S = 6, 2
STORED = 'tide_distributor_samples_total{outcome="stored"}'


def send(options, node, order):
    parts = PARTS[order]
    scrapes = options.scrapes // len(parts)
    start_ms = int(time.time() * 1000) - options.scrapes * options.interval * 1000 - (0 if order == "new" else AGE_MS)
    for part in parts:
        before = (len(parts) - 1 - part) * scrapes
        load(options, node, options.series, scrapes, "--start-ms", str(start_ms), *(["--before", str(before)] if before else []),
             "--interval", "%ds" % options.interval, "--at-once", str(scrapes if order == "series by series" else options.at_once))


def measure(options, tidemark, order):
    """Measures the CPU time of a million samples: until SETTLE_S after the load, and until all of them are in merged blocks."""
    million = options.series * (options.scrapes // len(PARTS[order])) * len(PARTS[order]) / 1e6
    with tidemark() as node:
        start_s = cpu_s(node)
        send(options, node, order)
        time.sleep(SETTLE_S)
        loaded_s = cpu_s(node)
        found = node.metrics()["tide_ingester_series_with_labels_total"]
        node.request("POST", "/api/v1/admin/compact?wait=true", timeout=600)
        return {"cpu_s_per_m_samples": round((loaded_s - start_s) / million, 3),
                "merged_cpu_s_per_m_samples": round((cpu_s(node) - start_s) / million, 3),
                "labels_per_series": round(found / options.series, 2), "peak_rss_mib": memory_peak_bytes(node) >> 20}


def compare_orders(options, tidemark):
    """Measures the orders in turns, because the speed of a machine varies. Prints the medians, and those of the ratios to new samples."""
    orders = ["new"] + [order for order in options.order or PARTS if order != "new"]
    rounds = [{order: measure(options, tidemark, order) for order in orders} for _ in range(options.rounds)]
    for order in orders:
        figures = {name: round(statistics.median(one[order][name] for one in rounds), 3) for name in rounds[0][order]}
        for prefix in ("", "merged_"):
            name = prefix + "cpu_s_per_m_samples"
            ratios = sorted(one[order][name] / one["new"][name] for one in rounds)
            figures[prefix + "ratio"] = round(statistics.median(ratios), 2)
            figures[prefix + "ratio_range"] = [round(ratios[0], 2), round(ratios[-1], 2)]
        print(json.dumps({"order": order, **figures}))


def ask(node, seconds, times):
    """Queries recent samples again and again, and adds the seconds that each query took to its list."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for query in QUERIES:
            now, start = time.time(), time.monotonic()
            reply = node.get("/api/v1/query_range", query=query, start=str(now - 900), end=str(now), step="15", nocache="1")
            if reply.status != 200:
                sys.exit("a query failed: %r" % reply)
            times[query].append(time.monotonic() - start)


def p99(times):
    return sorted(times)[len(times) * 99 // 100]


def compare_queries(options, tidemark):
    """Measures queries of recent samples: before old samples of the same series arrive, while they arrive, and while their sender pauses."""
    with tidemark() as node:
        load(options, node, options.series, 60)
        before, beside, paused = ({query: [] for query in QUERIES} for _ in range(3))
        ask(node, TURN_S, {query: [] for query in QUERIES})  # The first queries are slower.
        ask(node, 2 * TURN_S, before)
        command = [options.build + "/tidemark", "bench", "load", "--url", "http://%s:%d/api/v1/write" % (node.host, node.port), "--backdate", "--retry",
                   "--series", str(options.series), "--scrapes", "100000", "--interval", "60s", "--start-ms", str(int(time.time() * 1000) - AGE_MS),
                   "--connections", str(options.connections), "--per-request", str(options.per_request), "--rate", str(options.rate)]
        stored = node.metrics()[STORED]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as sender:
            for _ in range(options.turns):
                ask(node, TURN_S, beside)
                sender.send_signal(signal.SIGSTOP)
                time.sleep(0.2)  # Until the last requests are answered.
                ask(node, TURN_S, paused)
                sender.send_signal(signal.SIGCONT)
            sender.kill()
        return {"samples_per_s": round((node.metrics()[STORED] - stored) / options.turns / TURN_S),
                "ratio": [round(statistics.median(beside[query]) / statistics.median(paused[query]), 2) for query in QUERIES],
                "ratio_p99": [round(p99(beside[query]) / p99(paused[query]), 2) for query in QUERIES],
                **{name: [round(1000 * statistics.median(times[query]), 1) for query in QUERIES]
                   for name, times in (("ms_before", before), ("ms_beside", beside), ("ms_paused", paused))}}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where the programs are")
    parser.add_argument("--series", type=int, default=1000000)
    parser.add_argument("--scrapes", type=int, default=15)
    parser.add_argument("--interval", type=int, default=15, help="seconds between two scrapes")
    parser.add_argument("--at-once", type=int, default=1, help="scrapes of a series in one request")
    parser.add_argument("--order", action="append", choices=sorted(PARTS), help="only this order beside new samples; may be repeated")
    parser.add_argument("--rounds", type=int, default=3, help="how often each order is measured")
    parser.add_argument("--queries", action="store_true", help="measure how much slower queries are while old samples arrive")
    parser.add_argument("--turns", type=int, default=TURNS, help="how often old samples arrive and pause beside the queries")
    parser.add_argument("--rate", type=int, default=1000000, help="old samples per second beside the queries")
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--per-request", type=int, default=2000)
    options = parser.parse_args()
    os.environ["TIDEMARK"] = options.build + "/tidemark"
    sys.path.insert(0, ROOT + "/tests/support")
    from tidemark import Tidemark  # Reads the environment variable TIDEMARK.
    if options.queries:
        print(json.dumps(compare_queries(options, Tidemark)))
        return
    compare_orders(options, Tidemark)


if __name__ == "__main__":
    main()
