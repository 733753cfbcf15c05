"""Measures how the costs of a cluster grow with the number of its ingesters, under the same load."""
import collections
import sys
import time

from cluster_small import INTERVAL_S, Asker
from plot import write_plot
from processes import load

# Larger clusters are only measured while idle.
LOADED_NODES_MAX = 24
# The first scrapes create the series, and are not measured.
FIRST_SCRAPES = 2
# Followers apply the last entries, and shards become quiescent.
SETTLE_S = 1
# Splits and moves have ended if the shards stay as they are for this long. Connections that they needed are closed by then.
STEADY_S = 15
IDLE_S = 10
QUERIES = 100
SMALL_TENANT_SERIES = 50
COUNTERS = {"messages": "tide_rpc_sent_messages_total", "bytes": "tide_rpc_sent_bytes_total", "syncs": "tide_raft_log_fsyncs_total"}
PANELS = {"CPU s / M samples, 50 connections": "c50_cpu_s", "CPU s / M samples, 4 connections": "c4_cpu_s",
          "1,000 syncs / M samples, 50 conn.": "c50_syncs", "CPU ms / s of an idle ingester": "idle_cpu_ms"}


def exact_cpu_s(nodes):
    """Reads the CPU clocks of processes, as clock_getcpuclockid() names them. /proc counts in 10 ms, which is too coarse for idle ones."""
    return sum(time.clock_gettime(~node.process.pid << 3 | 2) for node in nodes)


def cost_of(nodes, work):
    """Returns what the processes use during work(), divided by the number that it returns."""
    def counters():
        pages = [node.metrics() for node in nodes]
        return {name: sum(page.get(metric, 0) for page in pages) for name, metric in COUNTERS.items()}

    before, cpu_before = counters(), exact_cpu_s(nodes)
    amount = work()
    cpu_s = exact_cpu_s(nodes) - cpu_before
    return {"cpu_s": cpu_s / amount, **{name: (value - before[name]) / amount for name, value in counters().items()}}


def wait_steady(cluster):
    """Waits until the shards have been split and moved."""
    def places():
        return [[replica["number"] for replica in shard["replicas"]] for shard in cluster.wait_settled()["shards"]]

    before = None
    while (now := places()) != before:
        before = now
        time.sleep(STEADY_S)


def measure_idle(cluster):
    def wait():
        time.sleep(IDLE_S)
        return IDLE_S * len(cluster.ingesters)

    cost = cost_of(cluster.ingesters, wait)
    return {"idle_cpu_ms": cost["cpu_s"] * 1000, "idle_messages": cost["messages"]}


def measure_cluster(options, cluster):
    nodes = list(cluster.nodes.values())
    scrapes = {50: options.scrapes, 4: max(1, options.scrapes // 3)}
    start_s = int(time.time()) - (FIRST_SCRAPES + sum(scrapes.values())) * INTERVAL_S
    sent = 0

    def write(count, connections):
        nonlocal sent
        told = load(options, cluster.distributors[0], options.series, count, *(["--before", str(sent)] if sent else []),
                    connections=connections, start_ms=start_s * 1000)
        sent += count
        time.sleep(SETTLE_S)
        return told["samples_acked"] / 1e6

    write(FIRST_SCRAPES, 4)
    wait_steady(cluster)
    figures = dict(measure_idle(cluster), shards=len(cluster.leaders()))
    if len(cluster.ingesters) > LOADED_NODES_MAX:
        return figures
    for connections, count in scrapes.items():
        cost = cost_of(nodes, lambda: write(count, connections))
        figures.update({"c%d_%s" % (connections, name): value for name, value in cost.items()})
    series = collections.Counter()
    for shard in cluster.status()["shards"]:
        series.update({replica["node"]: shard["series"] for replica in shard["replicas"]})
    figures["series_max_over_mean"] = max(series.values()) * len(cluster.ingesters) / sum(series.values())

    load(options, cluster.distributors[0], SMALL_TENANT_SERIES, 1, "--tenant", "small", "--services", "1", start_ms=start_s * 1000)
    large = Asker(cluster.queriers[0], start_s + (sent - 1) * INTERVAL_S)
    small = Asker(cluster.queriers[0], start_s + INTERVAL_S, tenant="small")
    instance = large.ask("topk(1, http_requests_total)")[0][0]["metric"]["instance"]
    for name, asker, query in (("query", large, 'http_requests_total{instance="%s"}' % instance), ("tenant", small, 'count({__name__!=""})')):
        def ask():
            if not all(asker.ask(query)[0] for _ in range(QUERIES)):
                sys.exit("cluster: a small query has no result: " + query)
            return QUERIES

        cost = cost_of(nodes, ask)
        figures.update({name + "_cpu_ms": cost["cpu_s"] * 1000, name + "_messages": cost["messages"]})
    return figures


def measure_nodes(options, new_cluster):
    by_count = {}
    for count in options.nodes or (3, 6, 12, 24, 48):
        shards = options.shards_per_node and max(options.shards, options.shards_per_node * count)
        with new_cluster(replication=3, ingesters=count, shards=shards) as cluster:
            cluster.wait_settled()
            by_count[count] = measure_cluster(options, cluster)
            print("%d ingesters: %s" % (count, by_count[count]), file=sys.stderr)
    if options.plot:
        write_plot(options.plot, "ingesters", str,
                   {title: {count: figures[key] / (1000 if key.endswith("syncs") else 1) for count, figures in by_count.items() if key in figures}
                    for title, key in PANELS.items()})
    return {"nodes_%d_%s" % (count, key): value for count, figures in by_count.items() for key, value in figures.items()}
