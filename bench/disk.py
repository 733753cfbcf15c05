"""Compares the disk space that Tidemark, Prometheus and VictoriaMetrics need for the same real samples, and reads all samples back.
README.md explains the figures."""

import argparse
import gzip
import http.client
import json
import math
import os
import shutil
import struct
import subprocess
import sys
import tempfile
import time

import compare

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, "tests", "support"))
from tidemark import snappy, v1_series  # noqa: E402

# Number of scrapes in one request.
AT_ONCE = 60
# Every 15th scrape is used, which gives an interval of 15 s.
STRIDE = 15
COMPACT_MAX_S = 3600


# ---- Recording ----

def record(seconds, directory, build):
    """Returns the samples of Debian's Prometheus after it has scraped Debian's node exporter every second for the given time."""
    exporter_port = compare.free_port()
    with open(os.path.join(directory, "prometheus.yml"), "w") as f:
        f.write("global: {scrape_interval: 1s, scrape_timeout: 1s}\nscrape_configs:\n  - job_name: node\n"
                f"    static_configs: [{{targets: ['127.0.0.1:{exporter_port}']}}]\n")
    command = next((c for name, c, _ in compare.programs(build) if name == "prometheus"), None)
    if command is None or shutil.which("prometheus-node-exporter") is None:
        sys.exit("recording needs Debian's prometheus and prometheus-node-exporter")
    prometheus = compare.Server("prometheus", command, directory)
    with open(os.path.join(directory, "exporter.log"), "ab") as log:
        exporter = subprocess.Popen(["prometheus-node-exporter", f"--web.listen-address=127.0.0.1:{exporter_port}"],
                                    stdout=log, stderr=log)
    try:
        prometheus.start()
        time.sleep(seconds)
        return recorded(compare.Client(prometheus.port), time.time(), seconds + 60)
    finally:
        prometheus.stop()
        exporter.terminate()
        exporter.wait()


def recorded(client, end_s, window_s):
    """Returns all series with job="node" in a Prometheus as [(labels, {timestamp in ms: value})]."""
    selector = '{job="node"}'
    series = []
    for metric in client.get("/api/v1/label/__name__/values", **{"match[]": selector})["data"]:
        answer = client.get("/api/v1/query", query=f"{metric}{selector}[{window_s}s]", time=f"{end_s:.3f}")
        for one in answer["data"]["result"]:
            series.append((one["metric"], {round(at * 1000): float(text) for at, text in one["values"]}))
    return series


def save(series, path):
    with gzip.open(path, "wt", compresslevel=5) as f:
        for labels, samples in series:
            json.dump([labels, list(samples), [repr(value) for value in samples.values()]], f)
            f.write("\n")


def load(path):
    with gzip.open(path, "rt") as f:
        return [(labels, dict(zip(times, map(float, values)))) for labels, times, values in map(json.loads, f)]


# ---- Samples to write ----

def each_second(series, end_ms):
    """Returns the recorded samples, shifted to end at end_ms."""
    shift = end_ms - max(max(samples) for _, samples in series)
    return [(labels, {at + shift: value for at, value in samples.items()}) for labels, samples in series]


def each_15_seconds(series, end_ms):
    """Returns scrapes 1, 16, 31, …, then 2, 17, …, and so on. Neighbouring values were recorded 15 s apart, except at 14 places where the
    recording starts again. Each sample keeps its delay."""
    first = min(min(samples) for _, samples in series)
    count = round((max(max(samples) for _, samples in series) - first) / 1000) + 1
    rows = -(-count // STRIDE)
    start = end_ms - rows * STRIDE * STRIDE * 1000
    out = []
    for labels, samples in series:
        moved = {}
        for at, value in samples.items():
            scrape = round((at - first) / 1000)
            late_ms = at - first - scrape * 1000
            moved[start + (scrape % STRIDE * rows + scrape // STRIDE) * STRIDE * 1000 + late_ms] = value
        out.append((labels, dict(sorted(moved.items()))))
    return out


def bodies(series):
    """Yields requests in time order, like those of a Prometheus that catches up."""
    times = sorted(set().union(*(samples for _, samples in series)))
    for first in range(0, len(times), AT_ONCE):
        some = times[first:first + AT_ONCE]
        body = b"".join(v1_series(labels, [(at, samples[at]) for at in some if at in samples]) for labels, samples in series
                        if any(at in samples for at in some))
        yield snappy(body)


def write(port, requests):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    for body in requests:
        while True:
            connection.request("POST", "/api/v1/write", body=body, headers={
                "Content-Type": "application/x-protobuf", "Content-Encoding": "snappy", "X-Prometheus-Remote-Write-Version": "0.1.0"})
            reply = connection.getresponse()
            text = reply.read()
            if reply.status < 300:
                break
            if reply.status != 503:
                raise compare.Failed(f"writing: {reply.status}: {text[:300]!r}")
            time.sleep(0.5)


# ---- Final compaction ----

def post(port, path):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=COMPACT_MAX_S)
    connection.request("POST", path)
    reply = connection.getresponse()
    text = reply.read()
    if reply.status >= 300:
        raise compare.Failed(f"{path}: {reply.status}: {text[:300]!r}")
    return text


def bytes_in(*folders):
    return sum(os.lstat(os.path.join(folder, name)).st_size for top in folders for folder, _, names in os.walk(top)
               for name in names)


def compact_tidemark(server):
    """Returns the size of the tenant's blocks in the catalog. Those with Tidemark's own metrics are not among them."""
    post(server.port, "/api/v1/admin/compact?wait=true")
    blocks = compare.Client(server.port).get("/api/v1/status/blocks")["data"]
    return blocks["bytes"]


def compact_prometheus(server):
    """Takes a snapshot, which has all samples in blocks and no log."""
    name = json.loads(post(server.port, "/api/v1/admin/tsdb/snapshot"))["data"]["name"]
    return bytes_in(os.path.join(server.data, "snapshots", name))


def compact_victoria_metrics(server):
    post(server.port, "/internal/force_flush")
    post(server.port, "/internal/force_merge")
    deadline, before = time.monotonic() + COMPACT_MAX_S, None
    while time.monotonic() < deadline:
        now = bytes_in(os.path.join(server.data, "data"), os.path.join(server.data, "indexdb"))
        if now == before:
            return now
        before = now
        time.sleep(5)
    raise compare.Failed("victoria-metrics goes on merging")


COMPACT = {"tidemark": compact_tidemark, "prometheus": compact_prometheus, "victoria-metrics": compact_victoria_metrics}


# ---- Reading back ----

def bits(value):
    return "NaN" if math.isnan(value) else struct.pack("<d", value)


def count_wrong(client, series, end_ms):
    """Counts the samples that are missing, unexpected or different in any bit."""
    window_s = (end_ms - min(min(samples) for _, samples in series)) // 1000 + 2
    expected = {json.dumps(labels, sort_keys=True): samples for labels, samples in series}
    wrong = 0
    for metric in sorted({labels["__name__"] for labels, _ in series}):
        answer = client.get("/api/v1/query", query=f'{{__name__="{metric}"}}[{window_s}s]', time=f"{end_ms / 1000:.3f}")
        for one in answer["data"]["result"]:
            samples = expected.pop(json.dumps(one["metric"], sort_keys=True), {})
            there = {round(at * 1000): bits(float(text)) for at, text in one["values"]}
            wrong += sum(there.get(at) != bits(value) for at, value in samples.items()) + len(there.keys() - samples.keys())
    return wrong + sum(map(len, expected.values()))


# ---- Main ----

def measure(name, command, always, series, requests, end_ms, directory):
    os.mkdir(directory)
    with open(os.path.join(directory, "prometheus.yml"), "w") as f:
        f.write("global: {}\n")
    server = compare.Server(name, command + (["--web.enable-admin-api"] if name == "prometheus" else []), directory)
    samples = sum(len(one) for _, one in series)
    try:
        server.start()
        write(server.port, requests[:len(requests) // 2])
        if name == "tidemark":
            COMPACT[name](server)  # Compact after half of the samples too, so that the final blocks are merged ones.
        write(server.port, requests[len(requests) // 2:])
        before_s = server.cpu_s()
        size = COMPACT[name](server)
        figures = {"bytes a sample": size / samples, "CPU ns a sample to compact": (server.cpu_s() - before_s) / samples * 1e9,
                   "samples returned with another value": count_wrong(compare.Client(server.port, **always), series, end_ms)}
    finally:
        server.stop()
    return figures


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, prog="compare.sh disk")
    parser.add_argument("--seconds", type=int, default=600, help="to record a node exporter for")
    parser.add_argument("--save", metavar="FILE", help="keep what was recorded")
    parser.add_argument("--recording", metavar="FILE", help="take what --save has kept instead of recording")
    parser.add_argument("--only", action="append", metavar="NAME", help="tidemark, prometheus or victoria-metrics")
    parser.add_argument("--build", default="build/release/bin", help="where tidemark is")
    parser.add_argument("--keep", action="store_true", help="keep the data directories")
    parser.add_argument("--json", metavar="FILE", help="write the figures there too")
    return parser.parse_args()


def main():
    options = parse_options()
    work = tempfile.mkdtemp(prefix="tidemark-disk-")
    table = {}
    try:
        if options.recording:
            series = load(options.recording)
        else:
            print(f"recording a node exporter for {options.seconds} s …", file=sys.stderr)
            series = record(options.seconds, work, options.build)
        if options.save:
            save(series, options.save)
        end_ms = int(time.time()) * 1000 - 120000
        for form, moved in (("each second", each_second(series, end_ms)), ("each 15 s", each_15_seconds(series, end_ms))):
            hours = (end_ms - min(min(samples) for _, samples in moved)) / 3.6e6
            print(f"{form}: {len(moved)} series, {sum(len(s) for _, s in moved):,} samples in {hours:.1f} hours", file=sys.stderr)
            requests = list(bodies(moved))
            for name, command, always in compare.programs(options.build):
                if options.only and name not in options.only:
                    continue
                directory = os.path.join(work, f"{name}-{form.replace(' ', '-')}")
                try:
                    figures = measure(name, command, always, moved, requests, end_ms, directory)
                except (compare.Failed, OSError, http.client.HTTPException, KeyError, ValueError) as failure:
                    print(f"{name}: {failure}", file=sys.stderr)
                    continue
                print(f"{name}: {figures['bytes a sample']:.3f} bytes a sample", file=sys.stderr)
                for key, value in figures.items():
                    table.setdefault(name, {})[f"{form}: {key}"] = value
                if not options.keep:
                    shutil.rmtree(directory)
    finally:
        if options.keep:
            print(f"data kept in {work}", file=sys.stderr)
        else:
            shutil.rmtree(work, ignore_errors=True)
    if not table:
        sys.exit("nothing was measured")
    compare.print_table(table)
    if options.json:
        with open(options.json, "w") as f:
            json.dump(table, f, indent=2)


if __name__ == "__main__":
    main()
