"""Measures what many small tenants cost in a cluster that splits its shards, and how long a split delays writes."""
import concurrent.futures
import sys
import time

from cluster_nodes import exact_cpu_s, wait_steady
from processes import load, memory_peak_bytes
from steps import HEADERS, Body, Load

TENANT_SERIES = 50
SENDERS = 16
# The first scrape creates the series, and is not measured.
SCRAPES = 8
INTERVAL_MS = 15_000


def measure_fleet(options, new_cluster, tenant_of):
    """Each request has one scrape of TENANT_SERIES series, whichever tenant they belong to."""
    start_ms = int(time.time() * 1000) - (SCRAPES + 1) * INTERVAL_MS
    bodies = [Body(n, TENANT_SERIES, lambda step: start_ms + step * INTERVAL_MS) for n in range(options.series // TENANT_SERIES)]
    with new_cluster(replication=3, shards=None) as cluster:
        def send(first, steps):
            connection = cluster.distributors[0].connect(timeout=60)
            for step in steps:
                for n in range(first, len(bodies), SENDERS):
                    connection.request("POST", "/api/v1/write", bodies[n].step(step), dict(HEADERS, **{"X-Scope-OrgID": tenant_of(n)}))
                    reply = connection.getresponse()
                    if reply.read() or reply.status != 204:
                        sys.exit("cluster: a write got %d" % reply.status)

        def scrape(steps):
            with concurrent.futures.ThreadPoolExecutor(SENDERS) as pool:
                list(pool.map(lambda first: send(first, steps), range(SENDERS)))

        nodes = list(cluster.nodes.values())
        cluster.wait_settled()
        scrape([1])
        wait_steady(cluster)
        before = exact_cpu_s(nodes)
        scrape(range(2, SCRAPES + 2))
        return {"cpu_s_per_m_samples": (exact_cpu_s(nodes) - before) / (SCRAPES * options.series) * 1e6,
                "peak_rss_mib": sum(memory_peak_bytes(node) for node in nodes) / 2**20, "shards": len(cluster.leaders())}


def measure_tenants(options, new_cluster):
    one = measure_fleet(options, new_cluster, lambda n: "one")
    many = measure_fleet(options, new_cluster, lambda n: "tenant-%d" % n)
    return {"tenants_%s_%s" % (name, key): value for key in one
            for name, value in (("one", one[key]), ("many", many[key]), ("ratio", many[key] / one[key]))}


def measure_split(options, new_cluster):
    with new_cluster(replication=3, shards=None, more="  split_series: 0") as cluster:
        cluster.wait_settled()
        load(options, cluster.distributors[0], options.split_series, options.restart_scrapes)
        cluster.wait_settled()
        before = max(memory_peak_bytes(node) for node in cluster.ingesters)
        with Load(cluster, writers=1, series=100, samples_per_second=2000) as writes:
            writes.wait_for_progress()
            cluster.cli("split", "0", "--wait")
            writes.wait_for_progress()
        writes.check(*cluster.queriers)
        return {"split_longest_write_s": writes.longest_wait(), "split_refused_writes": sum(writes.writers[0].refused.values()),
                "split_peak_rss_mib_before": before / 2**20,
                "split_peak_rss_mib_after": max(memory_peak_bytes(node) for node in cluster.ingesters) / 2**20}
