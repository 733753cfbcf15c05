"""Compares queries whose parts are evaluated by the ingesters with those of one process, which has the same samples."""
import sys
import time

from processes import cpu_s, load

INTERVAL_S = 15
STEPS = 60
WINDOW_SCRAPES = 20 # rate() over five minutes.
REQUESTS, BUCKETS = "http_requests_total", "http_request_duration_seconds_bucket"
QUERIES = { # There are ten namespaces.
    "sum": "sum(rate(%s[5m]))" % REQUESTS,
    "by_10": "sum by (namespace) (rate(%s[5m]))" % REQUESTS,
    "topk": "topk(5, rate(%s[5m]))" % REQUESTS,
    "median": "quantile by (namespace) (0.5, rate(%s[5m]))" % REQUESTS,
    "p99": "histogram_quantile(0.99, sum by (namespace, le) (rate(%s[5m])))" % BUCKETS,
    "p99_each": "count(histogram_quantile(0.99, rate(%s[5m])) > 0)" % BUCKETS,
}


class Side:
    """One process, or a cluster."""

    def __init__(self, nodes, writer, reader):
        self.nodes, self.writer, self.reader = nodes, writer, reader
        self.idle_cores, self.used_s, self.body = 0.0, 0.0, b""

    def cpu_s(self):
        return sum(map(cpu_s, self.nodes))

    def measure_idle(self):
        before, started = self.cpu_s(), time.monotonic()
        time.sleep(5)
        self.idle_cores = (self.cpu_s() - before) / (time.monotonic() - started)

    def ask(self, query, end_s):
        before, started = self.cpu_s(), time.monotonic()
        reply = self.reader.get("/api/v1/query_range", query=query, start=str(end_s - (STEPS - 1) * INTERVAL_S), end=str(end_s),
                                step=str(INTERVAL_S), nocache="1")
        self.used_s += self.cpu_s() - before - self.idle_cores * (time.monotonic() - started)
        if reply.status != 200 or not reply.json()["data"]["result"]:
            sys.exit("cluster: a query in parts has no result: " + query)
        self.body = reply.body


def measure_parts(options, new_cluster):
    from tidemark import Tidemark

    figures = {}
    with Tidemark() as one, new_cluster(replication=3) as cluster:
        cluster.wait_settled()
        querier = cluster.queriers[0]
        sides = (Side([one], one, one), Side(list(cluster.nodes.values()), cluster.distributors[0], querier))
        scrapes = STEPS + WINDOW_SCRAPES
        start_ms = (int(time.time()) // INTERVAL_S - scrapes - 1) * INTERVAL_S * 1000
        for side in sides:
            for metric, series in ((REQUESTS, options.parts_series), (BUCKETS, options.parts_series // 10)):
                load(options, side.writer, series, scrapes, "--metrics", metric, "--start-ms", str(start_ms), "--at-once", "20")
        time.sleep(5) # Delayed work of the writes.
        for side in sides:
            side.measure_idle()
        for name, query in QUERIES.items():
            for i in range(options.rounds + 1):
                if i == 1: # The first round is not counted.
                    bytes_before = querier.metrics()["tide_promql_pushdown_received_bytes_total"]
                    for side in sides:
                        side.used_s = 0.0
                for side in sides:
                    side.ask(query, start_ms // 1000 + scrapes * INTERVAL_S)
                if sides[0].body != sides[1].body:
                    sys.exit("cluster: the responses to a query differ: " + query)
            received = querier.metrics()["tide_promql_pushdown_received_bytes_total"] - bytes_before
            alone, together = (side.used_s / options.rounds for side in sides)
            figures["parts_%s_one_cpu_ms" % name] = 1000 * alone
            figures["parts_%s_cpu_ratio" % name] = together / alone
            figures["parts_%s_bytes_each" % name] = received / options.rounds / len(cluster.ingesters)
    return figures
