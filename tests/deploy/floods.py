"""One target of a real sender floods Tidemark with new series, or one application with lines. Tidemark has default
settings, one tenant and a real memory limit. The other targets must lose no sample, a new pod must be stored, and the
alerts about a dead target and about the flood must fire.

    floods.py [--memory-mib N] [--times N] [--seconds N] [--ingesters 1|3] [SENDER...]

The senders are prometheus, vmagent, collector and lines. The flood has `times` the capacity that Tidemark states,
and its sender needs some ten times the memory limit. How far the other targets fall behind is printed, and not asserted: the scenario
`flood` of the simulation does that. It exits with 77 without the permission to make a control group."""
import argparse
import base64
import contextlib
import json
import pathlib
import random
import struct
import sys
import tempfile
import time

import real_pairs
from cluster import Cluster
from control_group import MemoryGroup
from peer import Collector
from tidemark import Tidemark, field_bytes, field_double
from waiting import repeat, wait_until

INTERVAL_S = 15
ORDINARY_SERIES = 500
# Long labels fill the memory with fewer series, which is easier on the sender.
ID_BYTES = 1000
# A process needs about so much memory without the flood.
EMPTY_BYTES = 40 << 20
# The job and the instance of each target. A part of them shares the job with the flood.
FLOOD, DYING, NEW_POD = ("api", "flood"), ("shop", "dying"), ("shop", "new-pod")
STEADY = [(job, "%s-%d" % (job, n)) for job in ("api", "shop") for n in range(5)]
DOWN_RULE = {"alert": "TargetDown", "expr": 'up{instance="dying"} == 0', "for": "30s"}


class Targets:
    """Each series of an ordinary target has the number of its scrape, so a lost sample shows as a missing number."""

    def __init__(self, flood_series):
        self.ids = [base64.b64encode(random.randbytes(ID_BYTES * 3 // 4)) for _ in range(flood_series)]
        self.is_up = {FLOOD: False, DYING: True, NEW_POD: False, **{target: True for target in STEADY}}
        self.scrapes = dict.fromkeys(self.is_up, 0)

    def scrape(self, target):
        """Returns the name of the target's metric, the values of its label `id`, and the value of all its series."""
        if target == FLOOD:
            return b"by_request", self.ids, 1
        self.scrapes[target] += 1
        return b"scrapes", [b"%d" % n for n in range(ORDINARY_SERIES)], self.scrapes[target]


# ---- The senders. Each starts in `stack`, and writes to `tide`. ----


def page(name, ids, value):
    start, end = name + b'{id="', b'"} %d\n' % value
    return start + (end + start).join(ids) + end


class Exporter(real_pairs.Handler):
    def do_GET(self):
        target, targets = tuple(self.path[1:].split("/")), self.server.targets
        if not targets.is_up[target]:
            self.respond(503, b"")
            return
        self.respond(200, self.server.flood_page if target == FLOOD else page(*targets.scrape(target)))


def scrape_config(stack, targets):
    server = stack.enter_context(real_pairs.Server(Exporter))
    server.targets, server.flood_page = targets, page(*targets.scrape(FLOOD))
    groups = [
        {
            "targets": [server.address],
            "labels": {"job": job, "instance": name, "__metrics_path__": "/%s/%s" % (job, name)},
        }
        for job, name in targets.is_up
    ]
    return {
        "global": {"scrape_interval": "%ds" % INTERVAL_S, "scrape_timeout": "%ds" % INTERVAL_S},
        "scrape_configs": [{"job_name": "all", "static_configs": groups}],
    }


def write_url(tide):
    return "http://%s:%d/api/v1/write" % (tide.host, tide.port)


def start_prometheus(stack, tide, targets):
    sender = real_pairs.sending_prometheus(scrape_config(stack, targets), write_url(tide), None)
    del sender.env["GOMAXPROCS"]
    # By default it grows to nine tenths of the machine, which the store and the exporter share.
    sender.words += ("--auto-gomemlimit.ratio=0.55",)
    stack.enter_context(sender)


def start_vmagent(stack, tide, targets):
    sender = real_pairs.sending_vmagent(scrape_config(stack, targets), write_url(tide), None)
    sender.words += ("-promscrape.maxScrapeSize=16GB", "-promscrape.streamParse")
    del sender.env["GOMAXPROCS"]
    stack.enter_context(sender)


def attribute(number, key, value):
    return field_bytes(number, field_bytes(1, key) + field_bytes(2, field_bytes(1, value)))


def otlp_request(target, scope):
    resource = attribute(1, b"service.name", target[0].encode())
    resource += attribute(1, b"service.instance.id", target[1].encode())
    return field_bytes(1, field_bytes(1, resource) + field_bytes(2, scope))


def otlp_gauge(target, name, ids, value):
    point = b"\x19" + struct.pack("<Q", time.time_ns()) + field_double(4, float(value))
    points = b"".join(field_bytes(1, point + attribute(7, b"id", one)) for one in ids)
    return otlp_request(target, field_bytes(2, field_bytes(1, name) + field_bytes(5, points)))


def start_collector(stack, tide, targets):
    """Returns a function that sends a request to it."""
    collector = stack.enter_context(
        Collector({"otlp_http": {"endpoint": "http://%s:%d/otlp" % (tide.host, tide.port)}})
    )

    def send(path, body):
        # An SDK retries, too, while the queue of the Collector is full.
        wait_until(
            lambda: collector.request("POST", path, body, {"Content-Type": "application/x-protobuf"}).status < 500
        )

    def export(some):
        for target in some:
            send("/v1/metrics", otlp_gauge(target, b"up", [b""], targets.is_up[target]))
            if targets.is_up[target]:
                name, ids, value = targets.scrape(target)
                for first in range(0, len(ids), 2000):
                    send("/v1/metrics", otlp_gauge(target, name, ids[first : first + 2000], value))

    repeat(stack, INTERVAL_S, lambda: export([*STEADY, DYING, NEW_POD]))
    repeat(stack, INTERVAL_S, lambda: export([FLOOD]))
    return send


def start_lines(stack, tide, targets):
    """The flood has as many bytes as that of series, but in lines."""
    lines, targets.ids = targets.ids, []
    send = start_collector(stack, tide, targets)

    def log():
        for first in range(0, len(lines) if targets.is_up[FLOOD] else 0, 2000):
            stamp = b"\x09" + struct.pack("<Q", time.time_ns())
            records = (
                field_bytes(2, stamp + field_bytes(5, field_bytes(1, line))) for line in lines[first : first + 2000]
            )
            send("/v1/logs", otlp_request(FLOOD, b"".join(records)))

    repeat(stack, INTERVAL_S, log)


SENDERS = {"prometheus": start_prometheus, "vmagent": start_vmagent, "collector": start_collector, "lines": start_lines}

# ---- A run ----


def limit_memory(stack, processes, memory_bytes):
    """Gives each process, which has not started yet, its own limit."""
    for process in processes:
        group = MemoryGroup("flood-%d" % process.port, memory_bytes)
        if group.path is None:
            print("SKIPPED, because this test may not make a control group")
            sys.exit(77)
        stack.callback(group.close)
        process.prefix = group.prefix()


def capacity_of(memory_bytes):
    """It is half of the room below 75 % of the write limit, which is 85 % of the memory."""
    return int((memory_bytes * 0.85 * 0.75 - EMPTY_BYTES) / 2 / (ID_BYTES + 300))


def start_store(stack, ingesters, memory_bytes):
    """Returns the processes. Each has all roles, and its own limit."""
    rule_file = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())) / "rules.yml"
    rule_file.write_text(json.dumps({"groups": [{"name": "up", "interval": "15s", "rules": [DOWN_RULE]}]}))
    config = "ruler: {rule_files: [%s]}" % rule_file
    if ingesters == 1:
        store = Tidemark(config=config)
        processes = [store]
    else:
        store = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=ingesters, more=config)
        processes = list(store.nodes.values())
    limit_memory(stack, processes, memory_bytes)
    stack.enter_context(store)
    return [process.wait_for("/-/ready") for process in processes]


def result_of(tide, query, tenant=None):
    """Returns the series of a query. A busy store may give none."""
    reply = tide.get("/api/v1/query", tenant=tenant, query=query)
    return reply.json()["data"]["result"] if reply.status == 200 else []


def values(tide, query, tenant=None):
    """Returns the results by instance."""
    result = result_of(tide, query, tenant)
    return {series["metric"].get("instance"): float(series["value"][1]) for series in result}


def watch(tide, targets, seconds):
    """Floods for so long, and for up to twice as long until the dead target has an alert, because rules wait for a
    sender that is behind. Returns the seconds until each alert has fired, and those by which the steady targets have
    fallen behind their scrapes."""
    began, fired, behind_s = time.monotonic(), {}, 0
    targets.is_up[FLOOD], targets.is_up[DYING] = True, False
    while (passed_s := time.monotonic() - began) < (seconds if "TargetDown" in fired else 2 * seconds):
        targets.is_up[NEW_POD] = passed_s > seconds / 2
        ages = values(tide, 'time() - timestamp(scrapes{id="0",instance=~"(api|shop)-[0-9]"})')
        behind_s = max([behind_s, *(age - INTERVAL_S for age in ages.values())])
        for alert, tenant in ("TargetDown", None), ("TidemarkNoMemoryForNewSeries", "_tidemark"):
            if alert not in fired and values(tide, 'ALERTS{alertname="%s",alertstate="firing"}' % alert, tenant):
                fired[alert] = round(passed_s)
        time.sleep(2)
    targets.is_up[FLOOD] = False
    return fired, behind_s


def check_samples(tide, targets):
    """All numbers up to those that were scraped by now must arrive, in each series."""
    for target, last in [(target, targets.scrapes[target]) for target in [*STEADY, NEW_POD]]:
        series = 'scrapes{instance="%s"}[2h]' % target[1]
        arrived = "count by (instance) (max_over_time(%s) >= %d)" % (series, last)
        wait_until(lambda: values(tide, arrived) == {target[1]: ORDINARY_SERIES}, "%s has not arrived" % (target,))
        # One selector reads all samples, because a late scrape could arrive between the reads of two.
        for one in wait_until(lambda: result_of(tide, series), "the store has no memory for the query"):
            numbers = [int(value) for _, value in one["values"] if int(value) <= last]
            assert numbers == list(range(1, last + 1)), "samples are missing or doubled: %s" % one


def run(sender, ingesters, options):
    memory_bytes = options.memory_mib << 20
    targets = Targets(int(options.times * capacity_of(memory_bytes)))
    with contextlib.ExitStack() as stack:
        processes = start_store(stack, ingesters, memory_bytes)
        tide = processes[0]
        SENDERS[sender](stack, tide, targets)
        wait_until(lambda: len(values(tide, 'scrapes{id="0"}')) == len(STEADY) + 1)
        fired, behind_s = watch(tide, targets, options.seconds)
        print(
            "%s, %d ingesters: %d s behind at most; alerts after these seconds: %s; %d evictions"
            % (sender, ingesters, behind_s, fired, tide.metrics()["tide_ingester_evictions_total"]),
            flush=True,
        )
        assert all(process.alive() for process in processes), "a process was killed"
        assert "TargetDown" in fired, "the dead target has raised no alert"
        assert sender == "lines" or "TidemarkNoMemoryForNewSeries" in fired, "the flood has raised no alert"
        check_samples(tide, targets)
        print("no sample of the other targets is missing", flush=True)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("senders", nargs="*", default=list(SENDERS))
    parser.add_argument("--memory-mib", type=int, default=160)
    parser.add_argument("--times", type=float, default=5)
    parser.add_argument("--seconds", type=int, default=120)
    parser.add_argument("--ingesters", type=int, choices=(1, 3))
    options = parser.parse_args()
    for sender in options.senders:
        for ingesters in [options.ingesters] if options.ingesters else [1, 3]:
            run(sender, ingesters, options)


if __name__ == "__main__":
    main()
