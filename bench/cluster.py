"""Measures a cluster of Tidemark processes on this machine. README.md explains the figures."""
import argparse
import json
import os
import sys
import time

from processes import ROOT, cpu_s, load, memory_peak_bytes

# Wait as compare.py does, so that delayed work is included.
SETTLE_S = 15
IDLE_S = 10
RESTART_S = 120


class Sum:
    """The resources that all processes of a cluster have used, by role."""

    def __init__(self, cluster):
        self.cpu, self.memory, self.sent = {}, {}, 0
        for node in cluster.nodes.values():
            self.cpu[node.role] = self.cpu.get(node.role, 0) + cpu_s(node)
            self.memory[node.role] = self.memory.get(node.role, 0) + memory_peak_bytes(node)
            self.sent += node.metrics()["tide_rpc_sent_bytes_total"]


def samples_read(node, at, start):
    """Returns how many samples a dashboard's queries read, as instant queries and as graphs over the whole time."""
    panels = ["sum by (service) (rate(http_requests_total[5m]))", "count(last_over_time(http_requests_total[1h]))"]
    total = 0
    for query in panels:
        reply = node.get("/api/v1/query", query=query, time=str(at), stats="all").json()["data"]
        total += reply["stats"]["samples"]["totalQueryableSamples"]
        reply = node.get("/api/v1/query_range", query=query, start=str(start), end=str(at), step="60", stats="all")
        total += reply.json()["data"]["stats"]["samples"]["totalQueryableSamples"]
    return total


def measure_cost(options, new_cluster):
    figures = {}
    with new_cluster(replication=3) as cluster:
        cluster.wait_settled()
        distributor = cluster.distributors[0]
        before = Sum(cluster)
        time.sleep(IDLE_S)
        idle = Sum(cluster)
        figures["idle_cores"] = (sum(idle.cpu.values()) - sum(before.cpu.values())) / IDLE_S
        figures["idle_bytes_per_s"] = (idle.sent - before.sent) / IDLE_S

        before = Sum(cluster)
        told = load(options, distributor, options.series, options.scrapes)
        time.sleep(SETTLE_S)
        after = Sum(cluster)
        samples = told["samples_acked"]
        for role in after.cpu:
            figures["cpu_s_per_m_samples_" + role] = (after.cpu[role] - before.cpu[role]) / samples * 1e6
            figures["peak_rss_bytes_per_series_" + role] = after.memory[role] / options.series
        figures["cpu_s_per_m_samples"] = (sum(after.cpu.values()) - sum(before.cpu.values())) / samples * 1e6
        figures["peak_rss_bytes_per_series"] = sum(after.memory.values()) / options.series
        figures["network_bytes_per_sample"] = (after.sent - before.sent) / samples
        figures["samples_per_s"] = told["samples_per_second"]
        figures["p99_ms_flat_out"] = told["latency_p99_ms"]
        # The latency of a steady stream of known series.
        paced = load(options, distributor, options.series, max(1, options.rate * 10 // options.series), "--rate",
                     str(options.rate), "--start-ms", str(int(time.time() * 1000)))
        figures["p50_ms_at_rate"], figures["p99_ms_at_rate"] = paced["latency_p50_ms"], paced["latency_p99_ms"]
    return figures


def measure_reads(options, new_cluster):
    touched = {}
    start_ms = int(time.time() * 1000) - 3600_000
    for replication in (1, 3):
        with new_cluster(replication=replication) as cluster:
            load(options, cluster.distributors[0], 20000, 60, "--start-ms", str(start_ms))
            touched[replication] = samples_read(cluster.queriers[0], start_ms // 1000 + 900, start_ms // 1000)
    return {"samples_read_at_1": touched[1], "samples_read_at_3": touched[3], "samples_read_ratio": touched[3] / touched[1]}


def measure_restart(options, new_cluster):
    with new_cluster(replication=3) as cluster:
        cluster.wait_settled()
        load(options, cluster.distributors[0], 1_000_000, options.restart_scrapes)
        node = cluster.nodes["i1"]
        number = cluster.number_of(node)
        node.kill()
        time.sleep(3)
        started = time.monotonic()
        node.launch()
        node.wait_for("/-/healthy", RESTART_S)
        up = time.monotonic()
        node.wait_for("/-/ready", RESTART_S)
        ready = time.monotonic()
        while number not in cluster.leaders().values():
            if time.monotonic() - up > RESTART_S:
                sys.exit("cluster: the node does not lead again")
            time.sleep(0.05)
        leads = time.monotonic()
        cluster.wait_settled(RESTART_S)
        settled = time.monotonic()
        count = cluster.queriers[0].get("/api/v1/query", query='count(last_over_time({__name__!=""}[1d]))').json()
    return {"restart_up_s": up - started, "restart_ready_s": ready - started, "restart_leads_again_s": leads - started,
            "restart_settled_s": settled - started, "restart_series": int(count["data"]["result"][0]["value"][1])}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=ROOT + "/build/release/bin")
    parser.add_argument("--series", type=int, default=100_000)
    parser.add_argument("--scrapes", type=int, default=120)
    parser.add_argument("--per-request", type=int, default=2000)
    parser.add_argument("--connections", type=int, default=4)
    parser.add_argument("--rate", type=int, default=50_000, help="samples a second of the steady stream (default: %(default)s)")
    parser.add_argument("--shards", type=int, default=16)
    parser.add_argument("--distributors", type=int, default=1)
    parser.add_argument("--queriers", type=int, default=1)
    parser.add_argument("--restart-scrapes", type=int, default=15)
    parser.add_argument("--gigabytes", type=float, default=5, help="size of the blocks of the node that is replaced (default: %(default)s)")
    parser.add_argument("--paced-seconds", type=float, default=30, help="of the steady stream before it is replaced")
    parser.add_argument("--block-ranges", type=int, default=26, help="that are on disk before the last one is merged (default: %(default)s)")
    parser.add_argument("--weeks-series", type=int, default=2000, help="series with old samples, one a minute (default: %(default)s)")
    parser.add_argument("--parts-series", type=int, default=1_000_000, help="series of queries in parts (default: %(default)s)")
    parser.add_argument("--split-series", type=int, default=500_000, help="series of the shard of `split` (default: %(default)s)")
    parser.add_argument("--only", action="append",
                        choices=["cost", "reads", "restart", "ratio", "shards", "replace", "disk", "weeks", "small", "parts", "nodes", "tenants", "split"])
    parser.add_argument("--nodes", type=int, action="append", help="ingesters of `nodes`; may be repeated (default: 3, 6, 12, 24 and 48)")
    parser.add_argument("--shards-per-node", type=int, help="of `nodes`, with at least --shards in all (default: the cluster splits its shards)")
    parser.add_argument("--plot", metavar="FILE", help="draw the figures of `nodes`, as SVG")
    parser.add_argument("--rounds", type=int, default=3, help="of `ratio` and `shards` (default: %(default)s)")
    parser.add_argument("--one", metavar="FILE", help="the program of the one process in `ratio`, for example an earlier version")
    options = parser.parse_args()

    os.environ["TIDEMARK"] = options.build + "/tidemark"
    sys.path.insert(0, ROOT + "/tests/support")
    from cluster import Cluster
    import cluster_blocks
    import cluster_nodes
    import cluster_parts
    import cluster_ratio
    import cluster_small
    import cluster_splits

    def new_cluster(replication, more="", shards=options.shards, ingesters=3):
        return Cluster(ingesters=ingesters, shards=shards, replication=replication, distributors=options.distributors,
                       queriers=options.queriers, checkpoint_threshold="64MiB", more=more)

    figures = {"bench": "cluster", "series": options.series, "scrapes": options.scrapes, "shards": options.shards}
    measures = {"cost": measure_cost, "reads": measure_reads, "restart": measure_restart,
                "ratio": cluster_ratio.measure_ratio, "shards": cluster_ratio.measure_shards, "replace": cluster_blocks.measure_replace,
                "disk": cluster_blocks.measure_disk, "weeks": cluster_blocks.measure_weeks,
                "small": cluster_small.measure_small, "parts": cluster_parts.measure_parts, "nodes": cluster_nodes.measure_nodes,
                "tenants": cluster_splits.measure_tenants, "split": cluster_splits.measure_split}
    for name in options.only or measures:
        for key, value in measures[name](options, new_cluster).items():
            figures[key] = round(value, 3)
            print("%-42s %14s" % (key, figures[key]), flush=True)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
