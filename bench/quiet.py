"""Measures costs that do not depend on the load: the CPU time of an idle cluster, many small tenants compared with a large one, and the memory
that series still take after they have ended. README.md explains the figures."""
import argparse
import http.client
import json
import os
import sys
import threading
import time

from processes import ROOT, cpu_s

TENANTS, SERIES_EACH = 2000, 50
INTERVAL_MS = 15_000
SETTLE_S = 15


def memory_bytes(node):
    with open("/proc/%d/status" % node.process.pid) as f:
        return next(int(line.split()[1]) * 1024 for line in f if line.startswith("VmRSS:"))


# ---- A cluster without writes ----


def fill(cluster, series):
    """Writes one sample of each series. Shards with samples log the time once a minute, and empty ones do not."""
    from tidemark import field_bytes, field_double, field_varint, snappy, v1_labels

    sample = field_bytes(2, field_double(1, 1.0) + field_varint(2, int(time.time() * 1000)))
    body = b"".join(field_bytes(1, v1_labels([("__name__", "idle"), ("instance", str(n))]) + sample) for n in range(series))
    reply = cluster.distributors[0].write(snappy(body), compress=False)
    if reply.status != 204:
        sys.exit("quiet: a write was answered with %r" % reply)


def measure_idle(options):
    from cluster import Cluster

    figures = {}
    for shards in options.shards:
        with Cluster(shards=shards, distributors=1, queriers=1) as cluster:
            cluster.wait_settled(600)
            fill(cluster, 20 * shards)
            time.sleep(options.settle)
            before = {name: cpu_s(node) for name, node in cluster.nodes.items()}
            time.sleep(options.seconds)
            for name, node in cluster.nodes.items():
                figures["idle_%d_shards_%s_core_percent" % (shards, name)] = (cpu_s(node) - before[name]) / options.seconds * 100
    return figures


# ---- Small tenants ----


class Bodies:
    """The requests of all tenants, without the samples' times."""

    def __init__(self):
        from tidemark import field_bytes, v1_labels

        self.labels = [[v1_labels([("__name__", "metric_%02d" % n), ("instance", "host-%04d" % tenant), ("job", "node")])
                        for n in range(SERIES_EACH)] for tenant in range(TENANTS)]
        self.field_bytes = field_bytes

    def make(self, tenant, at_ms):
        from tidemark import field_double, field_varint, snappy

        sample = self.field_bytes(2, field_double(1, float(at_ms // INTERVAL_MS % 1000)) + field_varint(2, at_ms))
        return snappy(b"".join(self.field_bytes(1, labels + sample) for labels in self.labels[tenant]))


def send(node, bodies, scrapes, first_ms, name_of, part, parts):
    connection = http.client.HTTPConnection(node.host, node.port)
    for scrape in range(scrapes):
        for tenant in range(part, TENANTS, parts):
            headers = {"X-Scope-OrgID": name_of(tenant), "Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
            connection.request("POST", "/api/v1/write", bodies.make(tenant, first_ms + scrape * INTERVAL_MS), headers)
            reply = connection.getresponse()
            if reply.status != 204:
                sys.exit("quiet: a write was answered with %d: %r" % (reply.status, reply.read()))
            reply.read()


def measure_tenants(options):
    """Sends the same requests for one tenant and for many."""
    from tidemark import Tidemark

    figures, bodies = {}, Bodies()
    first_ms = int(time.time() * 1000) - options.scrapes * INTERVAL_MS
    for case, name_of in (("one", lambda tenant: "all"), ("many", lambda tenant: "tenant-%04d" % tenant)):
        with Tidemark() as node:
            before = cpu_s(node), memory_bytes(node)
            senders = [threading.Thread(target=send, args=(node, bodies, options.scrapes, first_ms, name_of, part, 2)) for part in range(2)]
            for sender in senders:
                sender.start()
            for sender in senders:
                sender.join()
            time.sleep(SETTLE_S)
            figures["tenants_%s_cpu_s" % case] = cpu_s(node) - before[0]
            figures["tenants_%s_mib" % case] = (memory_bytes(node) - before[1]) / 2**20
            before = cpu_s(node)
            time.sleep(options.seconds)
            figures["tenants_%s_idle_core_percent" % case] = (cpu_s(node) - before) / options.seconds * 100
    for what in ("cpu_s", "mib"):
        figures["tenants_%s_ratio" % what] = figures["tenants_many_" + what] / figures["tenants_one_" + what]
    return figures


# ---- Series that are gone ----


# The process that receives writes looks for series that have ended this often.
FORGET_S = 30 * 60


def allocated_bytes(node):
    return node.metrics()['tide_allocator_bytes{state="allocated"}']


def measure_gone(options):
    """Writes series with one sample each, moves them into blocks, and moves the clocks on until no process should keep memory for them."""
    from clocks import PASSED_TIME, Clock
    from tidemark import Tidemark, field_bytes, field_double, field_varint, snappy, v1_labels

    clock = Clock(os.path.join(ROOT, PASSED_TIME))
    with Tidemark(env=clock.env) as node:
        before = allocated_bytes(node)
        sample = field_bytes(2, field_double(1, 1.0) + field_varint(2, int(time.time() * 1000)))
        for first in range(0, options.gone_series, 5000):
            body = b"".join(field_bytes(1, v1_labels([("__name__", "gone"), ("pod", str(n))]) + sample) for n in range(first, first + 5000))
            reply = node.write(snappy(body), compress=False)
            if reply.status != 204:
                sys.exit("quiet: a write was answered with %r" % reply)
        reply = node.request("POST", "/api/v1/admin/compact?wait=true", timeout=600)
        if reply.status != 204:
            sys.exit("quiet: compacting failed: %r" % reply)
        compacted = allocated_bytes(node)
        for passed in range(1, 4):
            clock.move(passed * (FORGET_S + 60))
            time.sleep(SETTLE_S)
        return {"gone_bytes_per_series_in_blocks": (compacted - before) / options.gone_series,
                "gone_bytes_per_series_later": (allocated_bytes(node) - before) / options.gone_series}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin")
    parser.add_argument("--only", action="append", choices=["idle", "tenants", "gone"])
    parser.add_argument("--shards", type=int, action="append", help="number of shards of the idle cluster; may be repeated (default: 16 and 1000)")
    parser.add_argument("--seconds", type=int, default=60, help="how long the idle cluster is measured (default: %(default)s)")
    parser.add_argument("--settle", type=int, default=SETTLE_S, help="seconds until the cluster counts as idle (default: %(default)s)")
    parser.add_argument("--scrapes", type=int, default=20, help="number of requests of each tenant (default: %(default)s)")
    parser.add_argument("--gone-series", type=int, default=500_000, help="series that are written once (default: %(default)s)")
    options = parser.parse_args()
    options.shards = options.shards or [16, 1000]

    os.environ["TIDEMARK"] = options.build + "/tidemark"
    sys.path.insert(0, ROOT + "/tests/support")
    measures = {"idle": measure_idle, "tenants": measure_tenants, "gone": measure_gone}
    figures = {}
    for name in options.only or measures:
        for key, value in measures[name](options).items():
            figures[key] = round(value, 3)
            print("%-46s %14s" % (key, figures[key]), flush=True)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
