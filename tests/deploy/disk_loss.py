"""A drill of docs/how-to/disaster-recovery.md on SeaweedFS, with default settings. A real pair of Prometheus and a
Collector write. Then all processes are killed, their disks are removed, and new ones take the bucket over. They must
have all that was stored before the reported recovery point, and that must be at most 30 s old.

    disk_loss.py [--seconds N] [--ingesters 1|3]

A cluster splits its shards until it is killed. It exits with 77 if SeaweedFS cannot be installed."""
import argparse
import contextlib
import datetime
import itertools
import os
import re
import sys
import time
import unittest

import history
import logs
import real_pairs
import traces
from cluster import Cluster
from object_store import KEYS, SeaweedFS
from peer import Collector
from tidemark import Tidemark
from traces import MS, S, Span
from waiting import eventually, repeat

LOSS_S_MAX = 30
# A sender delivers a sample within this time.
DELIVERY_S = 10
os.environ.update(KEYS, no_proxy="*")


def start_store(stack, ingesters, blocks):
    """Returns the cluster, or None, and its processes."""
    config = "ha: {replica_label: __replica__, cluster_label: cluster}\nblocks: {%s}\n" % blocks
    if ingesters == 1:
        return None, [stack.enter_context(Tidemark(config=config)).wait_for("/-/ready")]
    cluster = stack.enter_context(Cluster(ingesters=0, distributors=0, queriers=0, all_roles=ingesters, more=config))
    return cluster, cluster.ingesters


def start_pair(stack, node):
    """Each replica scrapes the store's own page, which has some thousand series."""
    address = "%s:%d" % (node.host, node.port)
    for replica in "ab":
        config = {
            "global": {"scrape_interval": "3s", "external_labels": {"cluster": "eu", "__replica__": replica}},
            "scrape_configs": [{"job_name": "store", "static_configs": [{"targets": [address]}]}],
        }
        stack.enter_context(real_pairs.sending_prometheus(config, "http://%s/api/v1/write" % address, None))


def start_collector(stack, node):
    collector = stack.enter_context(
        Collector({"otlp_http": {"endpoint": "http://%s:%d/otlp" % (node.host, node.port)}})
    )

    numbers = itertools.count(1)

    def send():
        number = next(numbers)
        line = logs.otlp_body("shop", (time.time_ns(), "line %d" % number))
        logs.post(collector, "/v1/logs", line, "application/x-protobuf")
        traces.push(collector, [Span(number, 1, time.time_ns() - MS)])

    repeat(stack, 0.1, send)


def content(node, began_s, end_s):
    """Returns the samples, lines and spans of a time."""
    samples = node.query('{job="store"}[%ds]' % (end_s - began_s), end_s)
    return {
        "samples": sorted((sorted(each["metric"].items()), *point) for each in samples for point in each["values"]),
        "lines": logs.entries(node, '{service_name="shop"}', began_s * S, end_s * S),
        "spans": traces.search(node, began_s * S, end_s * S),
    }


def run(ingesters, seconds):
    with contextlib.ExitStack() as outer:
        server = outer.enter_context(contextlib.closing(SeaweedFS()))
        endpoint = "http://127.0.0.1:%d" % server.port
        blocks = "store: 's3://blocks/drill', s3: {endpoint: '%s', path_style: true}" % endpoint
        began_s = int(time.time())
        with contextlib.ExitStack() as stack:
            cluster, nodes = start_store(stack, ingesters, blocks)
            start_pair(stack, nodes[0])
            start_collector(stack, nodes[-1])
            if cluster:
                parents = itertools.count()
                repeat(stack, seconds / 8, lambda: cluster.cli("split", str(next(parents) // 2), check=False))
            time.sleep(seconds)
            compared_s = int(time.time()) - DELIVERY_S - LOSS_S_MAX
            before = eventually(lambda: content(nodes[0], began_s, compared_s))
            title = "a cluster with %d shards" % len(cluster.status()["shards"]) if cluster else "one process"
            for node in nodes:
                node.kill()
            killed_s = time.time()
        s3 = ["--set", "blocks.s3.endpoint=" + endpoint, "--set", "blocks.s3.path_style=true"]
        shown = history.store_command("s3://blocks/drill", "show", *s3)[1]
        point_s = datetime.datetime.fromisoformat(re.search(r"all writes before ([^\s,;]+)", shown)[1]).timestamp()
        _, nodes = start_store(outer, ingesters, blocks + ", take_over: 1")
        nodes[0].await_idle()
        after = content(nodes[0], began_s, compared_s)
        last_line_s = logs.entries(nodes[0], '{service_name="shop"}', began_s * S, time.time_ns())[-1][0] / S
        sizes = ", ".join("%d %s" % (len(items), name) for name, items in before.items())
        print(
            "%s: %s compared; the recovery point is %.0f s old, and the last line %.0f s"
            % (title, sizes, killed_s - point_s, killed_s - last_line_s),
            flush=True,
        )
        for name, items in before.items():
            assert items and after[name] == items, "%d %s instead of %d" % (len(after[name]), name, len(items))
        assert killed_s - point_s <= LOSS_S_MAX and last_line_s >= point_s - DELIVERY_S, shown


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--seconds", type=int, default=90)
    parser.add_argument("--ingesters", type=int, choices=(1, 3))
    options = parser.parse_args()
    try:
        SeaweedFS.program()
    except unittest.SkipTest as reason:
        print("SKIPPED, the loss of all disks was not tried with SeaweedFS: %s" % reason)
        sys.exit(77)
    for ingesters in [options.ingesters] if options.ingesters else [1, 3]:
        run(ingesters, options.seconds)


if __name__ == "__main__":
    main()
