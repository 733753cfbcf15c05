"""Measures a dashboard that is refreshed while samples arrive, with and without the results of earlier queries. README.md explains the
figures. Time is simulated: a refresh follows as soon as the samples of the next 15 s are written."""
import argparse
import json
import os
import sys
import time

from processes import ROOT, cpu_s, load

INTERVAL_S = 15
STEPS = 240  # An hour.
HISTORY = STEPS + 60
SERVICES = ('service=~".+"', 'service=~"[a-m].*"') # All, and half of them.


def panels():
    """Returns 20 queries."""
    queries = []
    for of in SERVICES:
        buckets = "http_request_duration_seconds_bucket{%s}[5m]" % of
        queries += [
            "sum by (service) (rate(http_requests_total{%s}[5m]))" % of,
            "sum by (code) (rate(http_requests_total{%s}[5m]))" % of,
            "sum(rate(http_requests_total{%s}[1m]))" % of,
            'sum(rate(http_requests_total{code=~"5..",%s}[5m])) / sum(rate(http_requests_total{%s}[5m]))' % (of, of),
            "histogram_quantile(0.99, sum by (service, le) (rate(%s)))" % buckets,
            "histogram_quantile(0.5, sum by (le) (rate(%s)))" % buckets,
            "sum by (service) (process_resident_memory_bytes{%s})" % of,
            "topk(5, rate(process_cpu_seconds_total{%s}[5m]))" % of,
            "max by (service) (go_goroutines{%s})" % of,
            "avg(rate(container_network_receive_bytes_total{%s}[5m])) * 8" % of,
        ]
    return queries


class Dashboard:
    def __init__(self, node, processes=None, **parameters):
        """The CPU time is that of `processes`, by default of the node that gets the queries."""
        self.node, self.processes, self.parameters = node, processes or [node], parameters
        self.cpu_s, self.bodies = 0.0, []

    def refresh(self, end_s):
        """Runs all panels for the hour before end_s."""
        start_s = end_s - (STEPS - 1) * INTERVAL_S
        before = sum(map(cpu_s, self.processes))
        self.bodies = []
        for query in panels():
            reply = self.node.get("/api/v1/query_range", query=query, start=str(start_s), end=str(end_s), step=str(INTERVAL_S),
                                  **self.parameters)
            if reply.status != 200 or not reply.json()["data"]["result"]:
                sys.exit("refresh: a panel has no result: " + query)
            self.bodies.append(reply.body)
        self.cpu_s += sum(map(cpu_s, self.processes)) - before


def measure(options):
    from tidemark import Tidemark

    # The last samples are those of now.
    start_ms = (int(time.time()) // INTERVAL_S - HISTORY - options.refreshes) * INTERVAL_S * 1000
    with Tidemark() as node:
        def write(first, count):
            load(options, node, options.series, count, "--start-ms", str(start_ms), *(("--before", str(first)) if first else ()))

        reused, fresh = Dashboard(node), Dashboard(node, nocache="1")
        write(0, HISTORY)
        reused.refresh(start_ms // 1000 + HISTORY * INTERVAL_S)
        reused.cpu_s, before = 0.0, node.metrics()
        for i in range(1, options.refreshes + 1):
            write(HISTORY + i - 1, 1)
            end_s = start_ms // 1000 + (HISTORY + i) * INTERVAL_S
            for dashboard in (reused, fresh):
                dashboard.refresh(end_s)
            if reused.bodies != fresh.bodies:
                sys.exit("refresh: a response differs from the one without earlier results")
        after = node.metrics()
    computed, taken = (after[name] - before[name] for name in ("tide_promql_cache_miss_steps_total", "tide_promql_cache_hit_steps_total"))
    return {"bench": "refresh", "series": options.series, "refreshes": options.refreshes, "panels": len(panels()),
            "steps_not_computed_percent": round(100 * taken / (taken + computed), 1),
            "cpu_ms_per_refresh": round(1000 * reused.cpu_s / options.refreshes, 1),
            "cpu_ms_per_refresh_without": round(1000 * fresh.cpu_s / options.refreshes, 1),
            "cpu_ratio": round(reused.cpu_s / fresh.cpu_s, 3)}


def measure_cluster(options):
    """Compares one process with a cluster that has the same samples. They take turns, because the speed of a machine varies."""
    from cluster import Cluster
    from tidemark import Tidemark

    start_ms = (int(time.time()) // INTERVAL_S - HISTORY) * INTERVAL_S * 1000
    with Tidemark() as node, Cluster(options.ingesters, 1, 1, shards=options.shards, checkpoint_threshold="256MiB") as cluster:
        for writer in (node, cluster.distributors[0]):
            load(options, writer, options.series, HISTORY, "--start-ms", str(start_ms))
        shards = len(cluster.wait_settled()["shards"])
        one, many = Dashboard(node, nocache="1"), Dashboard(cluster.queriers[0], list(cluster.nodes.values()), nocache="1")
        for i in range(options.refreshes + 1):
            for dashboard in (one, many):
                dashboard.refresh(start_ms // 1000 + HISTORY * INTERVAL_S)
            if one.bodies != many.bodies:
                sys.exit("refresh: the cluster's response differs from that of one process")
            if i == 0:
                one.cpu_s = many.cpu_s = 0.0
    return {"bench": "refresh_cluster", "series": options.series, "ingesters": options.ingesters, "shards": shards,
            "one_cpu_ms_per_refresh": round(1000 * one.cpu_s / options.refreshes, 1),
            "cluster_cpu_ms_per_refresh": round(1000 * many.cpu_s / options.refreshes, 1), "cpu_ratio": round(many.cpu_s / one.cpu_s, 2)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--series", type=int, default=20000)
    parser.add_argument("--refreshes", type=int, default=20)
    parser.add_argument("--ingesters", type=int, default=0, help="compare one process with a cluster of this size, without earlier results")
    parser.add_argument("--shards", type=int, help="of the cluster (default: it splits its shards)")
    parser.add_argument("--per-request", type=int, default=2000, help="samples in one request")
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--build", default="build/release/bin", help="where tidemark is")
    options = parser.parse_args()
    options.build = os.path.abspath(options.build)
    os.environ.setdefault("TIDEMARK", options.build + "/tidemark")
    sys.path.insert(0, ROOT + "/tests/support")
    print(json.dumps(measure_cluster(options) if options.ingesters else measure(options)))


if __name__ == "__main__":
    main()
