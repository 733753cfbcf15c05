"""Measures the memory of one Tidemark process for each series, with three hours of samples in its heads. README.md explains the figures."""
import argparse
import json
import os
import sys
import threading
import time

from processes import ROOT, load

HOUR_S = 3600
CONFIG = "blocks: {flush_delay: 3h}\nquery: {results_cache_size: 0}\n"  # No sample is flushed before the end.
DASHBOARD = ("sum by (service) (rate(http_requests_total[5m]))", "max by (service) (process_resident_memory_bytes)",
             "histogram_quantile(0.99, sum by (le) (rate(http_request_duration_seconds_bucket[5m])))")


def memory(node):
    """Returns the bytes of anonymous memory, and those of mapped files that are resident."""
    with open("/proc/%d/status" % node.process.pid) as f:
        kib = {line.split(":")[0]: int(line.split()[1]) for line in f if line.startswith("Rss")}
    return (kib["RssAnon"] + kib["RssShmem"]) * 1024, kib["RssFile"] * 1024


def cpu_s(node):
    return time.clock_gettime(~node.process.pid << 3 | 2)  # More precise than /proc.


class Phases:
    """Prints the CPU time and the memory of each phase. The kernel keeps no peak of anonymous memory, so a thread samples it."""

    def __init__(self, node, series):
        self.node, self.series, self.idle, self.peak = node, series, memory(node), 0
        threading.Thread(target=self.sample, daemon=True).start()

    def sample(self):
        while True:
            try:
                self.peak = max(self.peak, memory(self.node)[0])
            except (OSError, KeyError, AttributeError):
                pass  # The process is being restarted.
            time.sleep(0.02)

    def run(self, name, action, starts=False):
        self.peak, before_s = 0, 0 if starts else cpu_s(self.node)
        action()
        spent_s, (anonymous, mapped) = cpu_s(self.node) - before_s, memory(self.node)
        print(json.dumps({"phase": name, "cpu_s": round(spent_s, 3), "anonymous_peak": self.each(max(self.peak, anonymous) - self.idle[0]),
                          "anonymous": self.each(anonymous - self.idle[0]), "mapped": self.each(mapped - self.idle[1])}), flush=True)

    def each(self, size):
        return round(size / self.series)

    def explain(self):
        """Prints what the memory is used for, according to the metrics of the process."""
        prefixes = ("tide_head_memory_bytes", "tide_head_chunk_file_bytes", "tide_allocator_bytes")
        print(json.dumps({name.replace('"', ""): self.each(value) for name, value in self.node.metrics().items()
                          if name.startswith(prefixes) and value > 0}, indent=4))


def dashboard(node, end_s):
    for query in DASHBOARD * 5:
        reply = node.get("/api/v1/query_range", query=query, start=end_s - HOUR_S, end=end_s, step=15)
        if reply.status != 200 or not reply.json()["data"]["result"]:
            sys.exit("head: %s was answered %r" % (query, reply))


def start(node, series):
    node.start()
    node.get("/api/v1/query", query="count(up)")  # Waits until the log is applied.
    if node.metrics()["tide_head_series"] < series:
        sys.exit("head: series are missing after the start")


def flush(node):
    reply = node.request("POST", "/api/v1/admin/compact?wait=true", timeout=1800)
    if reply.status != 204:
        sys.exit("head: the flush was answered %r" % reply)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin", help="where the programs are")
    parser.add_argument("--series", type=int, default=300_000)
    parser.add_argument("--interval", type=int, default=15, help="seconds between two samples of a series (default: %(default)s)")
    parser.add_argument("--hours", type=float, default=3, help="at most 3")
    parser.add_argument("--config", default="", help="more lines for the configuration file")
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--per-request", type=int, default=2000)
    options = parser.parse_args()
    os.environ.setdefault("TIDEMARK", options.build + "/tidemark")
    sys.path.insert(0, ROOT + "/tests/support")
    from tidemark import Tidemark  # Reads the environment variable TIDEMARK.
    end_s, span_s = int(time.time()), int(options.hours * HOUR_S)
    with Tidemark(config=CONFIG + options.config) as node:
        phases = Phases(node, options.series)
        print(json.dumps({"idle_anonymous_bytes": phases.idle[0]}))
        phases.run("write", lambda: load(options, node, options.series, span_s // options.interval, "--interval", "%ds" % options.interval,
                                         "--start-ms", str((end_s - span_s) * 1000)))
        phases.explain()
        phases.run("dashboard", lambda: dashboard(node, end_s))
        node.kill()
        phases.run("start after kill -9", lambda: start(node, options.series), starts=True)
        node.stop()
        phases.run("start", lambda: start(node, options.series), starts=True)
        phases.run("flush", lambda: flush(node))


if __name__ == "__main__":
    main()
