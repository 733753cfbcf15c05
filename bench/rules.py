"""Compares the CPU time of recording rules in Tidemark and in Prometheus, with the same samples and the same rule files."""
import argparse
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
from tidemark import free_port, v1_labels, field_bytes, field_double, field_varint, snappy  # noqa: E402

INTERVAL_S = 15
GROUPS = 100
PER_REQUEST = 2000


def cpu_s(pid):
    with open("/proc/%d/stat" % pid) as f:
        fields = f.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def rules_of(kind, series):
    """Yields (name, expression): many small rules, or a few large ones."""
    if kind == "small":
        for i in range(series // 10):
            yield "r:small:%d" % i, 'sum(rate(requests_total{pod="p%d"}[1m]))' % i
    else:
        for i in range(50):
            yield "r:large:%d" % i, 'sum by (zone) (rate(requests_total{part="%d"}[1m]))' % (i % (series // 10000))


def write_rules(path, kind, series):
    rules = list(rules_of(kind, series))
    groups = min(GROUPS, len(rules))
    with open(path, "w") as f:
        f.write("groups:\n")
        for g in range(groups):
            f.write("- name: g%d\n  rules:\n" % g)
            for name, expr in rules[g::groups]:
                f.write("  - {record: \"%s\", expr: '%s'}\n" % (name, expr))


class Sender(threading.Thread):
    """Sends a sample of each series every interval, spread over it, as agents do."""

    def __init__(self, url, series):
        super().__init__(daemon=True)
        self.url, self.stop = url, False
        labels = [v1_labels(sorted({"__name__": "requests_total", "pod": "p%d" % (i // 10), "container": "c%d" % (i % 10), "zone": "z%d" % (i % 7),
                                    "part": str(i // 10000)}.items())) for i in range(series)]
        self.parts = [labels[at:at + PER_REQUEST] for at in range(0, series, PER_REQUEST)]
        self.sent = 0

    def run(self):
        begin, round_ = time.time(), 0
        while not self.stop:
            for i, part in enumerate(self.parts):
                at = begin + (round_ + i / len(self.parts)) * INTERVAL_S
                time.sleep(max(0, at - time.time()))
                if self.stop:
                    return
                sample = field_bytes(2, field_double(1, float(round_ * 37)) + field_varint(2, int(at * 1000)))
                body = snappy(b"".join(field_bytes(1, labels + sample) for labels in part))
                request = urllib.request.Request(self.url + "/api/v1/write", body, {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy",
                                                                                   "X-Prometheus-Remote-Write-Version": "0.1.0"})
                urllib.request.urlopen(request, timeout=60).read()
                self.sent += len(part)
            round_ += 1


def run(name, command, options, rules, folder):
    port = free_port()
    data = os.path.join(folder, name)
    os.mkdir(data)
    config = os.path.join(folder, name + ".yml")
    files = json.dumps([rules] if rules else [])
    with open(config, "w") as f:
        f.write("global: {evaluation_interval: %ds}\nrule_files: %s\n" % (INTERVAL_S, files) if name == "prometheus" else
                "ruler: {evaluation_interval: %ds, rule_files: %s}\n" % (INTERVAL_S, files))
    url = "http://127.0.0.1:%d" % port
    with open(os.path.join(folder, name + ".log"), "w") as log:
        process = subprocess.Popen([part.format(config=config, data=data, port=port) for part in command], stdout=log, stderr=log)
    try:
        while True:
            try:
                urllib.request.urlopen(url + "/-/ready", timeout=5).read()
                break
            except OSError:
                if process.poll() is not None:
                    sys.exit(open(log.name).read()[-2000:])
                time.sleep(0.1)
        sender = Sender(url, options.series)
        sender.start()
        time.sleep(options.warm)
        before = cpu_s(process.pid)
        time.sleep(options.seconds)
        used = cpu_s(process.pid) - before
        sender.stop = True
        sender.join()
        with urllib.request.urlopen(url + "/api/v1/query?query=count({__name__=~%22r:.*%22})", timeout=60) as reply:
            found = json.load(reply)["data"]["result"]
        return used, int(found[0]["value"][1]) if found else 0
    finally:
        process.kill()
        process.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prometheus", default="prometheus")
    parser.add_argument("--tidemark", default=os.environ.get("TIDEMARK", "build/release/bin/tidemark"))
    parser.add_argument("--series", type=int, default=100000)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--warm", type=int, default=45, help="seconds before the measurement")
    parser.add_argument("--only", default="none,small,large", help="of: none, small, large")
    parser.add_argument("--programs", default="tidemark,prometheus")
    options = parser.parse_args()
    commands = {
        "tidemark": [options.tidemark, "run", "--config.file", "{config}", "--data-dir", "{data}", "--web.listen-address", "127.0.0.1:{port}"],
        "prometheus": [options.prometheus, "--config.file={config}", "--storage.tsdb.path={data}", "--web.listen-address=127.0.0.1:{port}",
                       "--web.enable-remote-write-receiver"],
    }
    for kind in options.only.split(","):
        with tempfile.TemporaryDirectory() as folder:
            rules = os.path.join(folder, "rules.yml")
            if kind != "none":
                write_rules(rules, kind, options.series)
            figures = {"rules": kind}
            for name in options.programs.split(","):
                used, results = run(name, commands[name], options, rules if kind != "none" else None, folder)
                figures[name + "_cpu_s"], figures[name + "_results"] = round(used, 2), results
            if len(options.programs.split(",")) == 2:
                figures["ratio"] = round(figures["tidemark_cpu_s"] / figures["prometheus_cpu_s"], 3)
            print(json.dumps(figures), flush=True)


if __name__ == "__main__":
    main()
