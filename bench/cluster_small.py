"""Compares the time of small queries in a cluster with that in one process, which has the same samples."""
import http.client
import json
import statistics
import sys
import time
import urllib.parse

from processes import cpu_s, load

INTERVAL_S = 15
SCRAPES = 24
REPEATS = 500


class Asker:
    """Asks a node over one connection, like a dashboard."""

    def __init__(self, node, at_s, tenant=None):
        self.connection, self.at_s = http.client.HTTPConnection(node.host, node.port), at_s
        self.headers = {"X-Scope-OrgID": tenant} if tenant else {}

    def ask(self, query):
        """Returns the result, and the milliseconds until it was there."""
        started = time.perf_counter()
        self.connection.request("GET", "/api/v1/query?" + urllib.parse.urlencode({"query": query, "time": self.at_s, "nocache": "1"}),
                                headers=self.headers)
        body = self.connection.getresponse().read()
        return json.loads(body)["data"]["result"], (time.perf_counter() - started) * 1000


def small_queries(service):
    """Returns queries over one service, which has a hundredth of the series, by name."""
    return {"rate": 'sum(rate(http_requests_total{service="%s"}[5m]))' % service,
            "series": 'http_requests_total{service="%s"}' % service,
            "nothing": 'http_requests_total{service="no such service"}'}


def measure_small(options, new_cluster):
    from tidemark import Tidemark

    figures = {}
    with Tidemark() as one, new_cluster(replication=3) as cluster:
        cluster.wait_settled()
        askers = {}
        for name, writer, reader in (("one", one, one), ("cluster", cluster.distributors[0], cluster.queriers[0])):
            told = load(options, writer, options.series, SCRAPES)
            askers[name] = Asker(reader, told["start_ms"] / 1000 + (SCRAPES - 1) * INTERVAL_S)
        service = askers["one"].ask("count by (service) (http_requests_total)")[0][0]["metric"]["service"]
        for name, query in small_queries(service).items():
            times = {"one": [], "cluster": []}
            before = sum(map(cpu_s, cluster.nodes.values()))
            for _ in range(REPEATS): # In turn, so that both have the same neighbours on the machine.
                for who, asker in askers.items():
                    result, ms = asker.ask(query)
                    times[who].append(ms)
                    if bool(result) != (name != "nothing"):
                        sys.exit("cluster: a small query has a wrong answer: " + query)
            for who in times:
                figures["small_%s_%s_ms" % (name, who)] = statistics.median(times[who])
            figures["small_%s_more_ms" % name] = statistics.median(times["cluster"]) - statistics.median(times["one"])
            figures["small_%s_cluster_cpu_ms" % name] = (sum(map(cpu_s, cluster.nodes.values())) - before) * 1000 / REPEATS
    return figures
