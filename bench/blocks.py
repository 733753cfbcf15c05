"""Measures how blocks affect one Tidemark process: its memory after a backfill of several days, and its start with thousands of blocks.
README.md explains the figures."""
import argparse
import json
import os
import sys
import time

from processes import ROOT, load, memory_peak_bytes

DAY_MS = 86400 * 1000
SETTLE_S = 600


def rss_bytes(node):
    with open("/proc/%d/status" % node.process.pid) as f:
        return next(int(line.split()[1]) * 1024 for line in f if line.startswith("VmRSS:"))


def settled_rss(node):
    """Waits until no more samples leave memory, and returns the resident size. The allocator returns freed pages after about a minute."""
    deadline, last, same = time.monotonic() + SETTLE_S, None, 0
    while same < 70 and time.monotonic() < deadline:
        time.sleep(1)
        now = (node.metrics()["tide_head_samples"], node.metrics()["tide_ingester_flushed_blocks_total"])
        same = same + 1 if now == last else 0
        last = now
    return rss_bytes(node)


def measure_backfill(options, tidemark):
    """Measures memory before, during and after a backfill of several days, without an explicit compaction."""
    with tidemark() as node:
        load(options, node, options.series, 40)
        before = settled_rss(node)
        scrapes = options.days * 1440
        start_ms = int(time.time() * 1000) - (options.days + 1) * DAY_MS
        load(options, node, options.backfill_series, scrapes, "--interval", "60s", "--start-ms", str(start_ms), "--at-once",
                     "30", "--seed", "2")
        deadline = time.monotonic() + SETTLE_S
        while time.monotonic() < deadline and node.metrics()["tide_head_samples"] > options.series * 40 * 1.2:
            time.sleep(1)
        after = settled_rss(node)
        return {"backfilled_samples": options.backfill_series * scrapes, "samples_left_in_memory": node.metrics()["tide_head_samples"],
                "rss_before_mib": before >> 20, "rss_peak_mib": memory_peak_bytes(node) >> 20, "rss_after_mib": after >> 20,
                "rss_after_by_before": round(after / before, 2)}


def measure_start(options, tidemark):
    """Measures the time from the start of a process with many blocks to the result of its first query, which reads a day of one tenant."""
    shards = 4
    now_ms = int(time.time() * 1000)
    with tidemark() as node:
        for tenant in range(options.blocks // shards):
            body = b"".join(v1_series({"__name__": "m", "s": str(s)}, [(now_ms - DAY_MS + i * 60000, float(i)) for i in range(20)])
                            for s in range(20))
            reply = node.write(body, tenant="t%d" % tenant)
            if reply.status != 204:
                sys.exit("blocks: a write was answered %r" % reply)
        node.request("POST", "/api/v1/admin/compact?wait=true", timeout=600)
        node.stop()
        started = time.monotonic()
        node.start()
        healthy = time.monotonic()
        reply = node.get("/api/v1/query", query="sum(count_over_time(m[2d]))", time=now_ms / 1000, tenant="t7")
        answered = time.monotonic()
        value = reply.json()["data"]["result"][0]["value"][1]
        if value != "400":
            sys.exit("blocks: the first query was answered %r" % reply)
        blocks = sum(name.endswith(".block") for _, _, names in os.walk(node.data_dir) for name in names)
        return {"blocks": blocks, "start_s": round(healthy - started, 3), "first_query_s": round(answered - healthy, 3)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where the programs are")
    parser.add_argument("--only", choices=("backfill", "start"))
    parser.add_argument("--series", type=int, default=100000, help="that are there before the backfill")
    parser.add_argument("--backfill-series", type=int, default=2000)
    parser.add_argument("--days", type=int, default=10)
    parser.add_argument("--blocks", type=int, default=10000)
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--per-request", type=int, default=2000)
    options = parser.parse_args()
    os.environ.setdefault("TIDEMARK", options.build + "/tidemark")
    sys.path.insert(0, ROOT + "/tests/support")
    global v1_series
    from tidemark import Tidemark, v1_series  # Reads the environment variable TIDEMARK.
    figures = {}
    if options.only != "start":
        figures["backfill"] = measure_backfill(options, Tidemark)
    if options.only != "backfill":
        figures["start"] = measure_start(options, Tidemark)
    print(json.dumps(figures, indent=4))


if __name__ == "__main__":
    main()
