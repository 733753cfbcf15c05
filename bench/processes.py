"""Processes under load, for all benchmarks that use tests/support."""
import json
import os
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
CLOCK_TICKS = os.sysconf("SC_CLK_TCK")


def cpu_s(node):
    with open("/proc/%d/stat" % node.process.pid) as f:
        fields = f.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / CLOCK_TICKS


def memory_peak_bytes(node):
    with open("/proc/%d/status" % node.process.pid) as f:
        return next(int(line.split()[1]) * 1024 for line in f if line.startswith("VmHWM:"))


def load(options, node, series, scrapes, *more, connections=None, start_ms=None):
    command = [options.build + "/tidemark", "bench", "load", "--url", "http://%s:%d/api/v1/write" % (node.host, node.port),
               *(["--backdate"] if start_ms is None else ["--start-ms", str(start_ms)]),
               "--retry", "--series", str(series), "--scrapes", str(scrapes), "--connections", str(connections or options.connections),
               "--per-request", str(options.per_request), *more]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit("the load failed: " + done.stderr.strip())
    return json.loads(done.stdout.strip().splitlines()[-1])
