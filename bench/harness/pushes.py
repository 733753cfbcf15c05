"""What the scenarios for logs and for traces share."""
import concurrent.futures
import json
import lzma
import statistics

from harness import MIB
from harness.client import PROTOBUF, Client
from harness.queries import repeat

CONNECTIONS = 4
SLOW_QUERY_S = 3  # A query that takes so long is not repeated.


def read_json_lines(path):
    with (lzma.open if path.endswith(".xz") else open)(path, "rt", encoding="utf-8") as file:
        return [json.loads(line) for line in file]


def ingest(bench, store, path, requests, idle_s):
    """Sends requests in protobuf, and records the memory. Returns the CPU seconds until the store has compacted them,
    and was then idle for idle_s."""
    with store.probe.measure() as cost, concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(lambda body: Client(store.writer.port).post(path, body, PROTOBUF), requests))
        store.compact()
        store.probe.wait_until_quiet(max(bench.duration(idle_s), store.visible_after_s), cores=0.01)
    bench.record(store, "peak memory, MiB", store.probe.peak_rss_bytes() / MIB)
    return cost.cpu_s


def search(bench, store, queries, count, expected):
    """Records the CPU time of queries. count(query, body) returns the size of an answer, which must be that in
    `expected`, by name. Sizes that are not there yet are added, so the first store's count for the others."""
    times = []
    for query in queries:
        timing = repeat([store], query, 50, bench.duration(1), warmup=0, seconds_max=SLOW_QUERY_S)[store]
        found = count(query, timing.body)
        bench.expect(store, query.name, found, expected.setdefault(query.name, found))
        bench.record(store, query.name + ", CPU ms", timing.mean_cpu_ms)
        bench.record(store, query.name + ", found", found)
        times.append(timing.mean_cpu_ms)
    bench.record(store, "geometric mean of the queries, CPU ms", statistics.geometric_mean(times))
