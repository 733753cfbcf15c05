"""Compares a cluster with one process that gets the same samples and queries, and with a cluster of few shards."""
import statistics
import subprocess
import sys
import time

from compare import SETTLE_S, dashboard_queries
from processes import cpu_s, load

INTERVAL_S = 15
REPEATS = 5
TURN_SCRAPES = 15
TURN_SETTLE_S = 0.5  # Followers apply the last entries meanwhile.


def query_ms(node, query, at_s):
    times = []
    for _ in range(REPEATS):
        started = time.monotonic()
        reply = node.get("/api/v1/query", query=query, time=str(at_s), nocache="1")
        times.append((time.monotonic() - started) * 1000)
        if not reply.json()["data"]["result"]:
            sys.exit("cluster: a query of the dashboard found nothing: " + query)
    return statistics.median(times)


def run(options, nodes, writer, reader):
    """Writes the samples, then runs the dashboard's queries. Returns the CPU time of all nodes and the time of each query."""
    before = sum(map(cpu_s, nodes))
    told = load(options, writer, options.series, options.scrapes)
    time.sleep(SETTLE_S)
    figures = {"cpu_s_per_m_samples": (sum(map(cpu_s, nodes)) - before) / told["samples_acked"] * 1e6,
               "write_p99_ms": told["latency_p99_ms"]}
    end_s = told["start_ms"] / 1000 + options.scrapes * INTERVAL_S
    for name, query in dashboard_queries().items():
        figures[name.replace(" ", "_") + "_ms"] = query_ms(reader, query, end_s)
    return figures


def one_process(program):
    """Returns one process that is not started yet. It runs `program`, which may be of an earlier version, or by default the measured one."""
    from tidemark import Tidemark

    node = Tidemark()
    if program:
        node.program = program
        words = node.command()
        if "--self-scrape.interval" not in subprocess.run([program, "run", "--help"], capture_output=True, text=True, check=True).stdout:
            words = words[:words.index("--self-scrape.interval")]  # Such a version does not store its own metrics.
        node.command = lambda: words
    return node


def measure_ratio(options, new_cluster):
    rounds = []
    for _ in range(options.rounds):
        with one_process(options.one) as one:
            alone = run(options, [one], one, one)
        with new_cluster(replication=3) as cluster:
            cluster.wait_settled()
            together = run(options, list(cluster.nodes.values()), cluster.distributors[0], cluster.queriers[0])
        rounds.append((alone, together))
    figures = {}
    for name in rounds[0][0]:
        figures["one_" + name] = statistics.median(alone[name] for alone, _ in rounds)
        figures["cluster_" + name] = statistics.median(together[name] for _, together in rounds)
        figures["ratio_" + name] = statistics.median(together[name] / alone[name] for alone, together in rounds)
    return figures


def measure_shards(options, new_cluster):
    """Compares the CPU time that known series take in clusters with 4 and with options.shards shards. Both run at the same time, and
    take turns with a few scrapes, because the speed of a machine varies by more than their difference."""
    turns = options.rounds * max(options.scrapes // TURN_SCRAPES, 1)
    start = ("--start-ms", str(int(time.time() * 1000) - (turns * TURN_SCRAPES + 1) * INTERVAL_S * 1000))
    with new_cluster(replication=3, shards=4) as few, new_cluster(replication=3) as many:
        spent_s = {few: 0, many: 0}
        for cluster in spent_s:
            cluster.wait_settled()
            load(options, cluster.distributors[0], options.series, 1, *start)
        for turn in range(turns):
            for cluster in spent_s:
                spent_s[cluster] -= sum(map(cpu_s, cluster.nodes.values()))
                load(options, cluster.distributors[0], options.series, TURN_SCRAPES, *start, "--before", str(1 + turn * TURN_SCRAPES))
                time.sleep(TURN_SETTLE_S)
                spent_s[cluster] += sum(map(cpu_s, cluster.nodes.values()))
    million = options.series * turns * TURN_SCRAPES / 1e6
    return {"cpu_s_per_m_samples_4_shards": spent_s[few] / million, "cpu_s_per_m_samples_%d_shards" % options.shards: spent_s[many] / million,
            "ratio_shards": spent_s[many] / spent_s[few]}
