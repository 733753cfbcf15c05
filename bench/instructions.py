#!/usr/bin/env python3
"""Counts the instructions for a written sample and for a dashboard with callgrind. README.md explains the figures."""
import argparse
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
from tidemark import PROGRAM, Tidemark  # noqa: E402

SERIES, SCRAPES, INTERVAL_S = 5000, 240, 15
PANELS = ('sum by (service) (rate(%(counter)s[5m]))', 'topk(5, rate(%(counter)s[5m]))', "avg by (service) (service_saturation_percent)",
          "histogram_quantile(0.99, sum by (le) (rate(%(buckets)s[5m])))")


def measure(program, start_s):
    """Returns the instructions of one process for a sample, and for all panels over an hour."""
    with tempfile.TemporaryDirectory() as folder:
        tide = Tidemark(prefix=["valgrind", "--tool=callgrind", "--callgrind-out-file=%s/out" % folder])
        tide.program = program

        def count(work):
            control = ["callgrind_control", str(tide.process.pid)]
            subprocess.run([*control, "--zero"], check=True, capture_output=True)
            work()
            subprocess.run([*control, "--dump"], check=True, capture_output=True)
            dump = max(pathlib.Path(folder).glob("out.*"), key=lambda path: int(path.suffix[1:]))
            return int(re.search(r"(?m)^(?:summary|totals): (\d+)", dump.read_text())[1])

        def write():
            subprocess.run([PROGRAM, "bench", "load", "--url", "http://127.0.0.1:%d/api/v1/write" % tide.port, "--series", str(SERIES), "--services", "5",
                            "--scrapes", str(SCRAPES), "--start-ms", str(start_s * 1000), "--connections", "1"], check=True, stdout=subprocess.DEVNULL)

        def dashboard():
            for panel in PANELS:
                reply = tide.get("/api/v1/query_range", query=panel % metrics, start=start_s, end=start_s + SCRAPES * INTERVAL_S, step=INTERVAL_S)
                assert reply.status == 200 and reply.json()["data"]["result"], (panel, reply)

        try:
            tide.start()
            sample = count(write) / (SERIES * SCRAPES)
            names = tide.get("/api/v1/label/__name__/values").json()["data"]
            metrics = {"counter": min(name for name in names if name.endswith("_total")), "buckets": min(name for name in names if name.endswith("_bucket"))}
            return {"sample": round(sample, 1), "dashboard": count(dashboard)}
        finally:
            tide.close()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="*", default=[PROGRAM], help="builds of tidemark to compare")
    hour_ago = int(time.time()) // 60 * 60 - SCRAPES * INTERVAL_S
    for path in parser.parse_args().programs:
        print(json.dumps({"program": path, **measure(path, hour_ago)}), flush=True)
