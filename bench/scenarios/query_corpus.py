"""The CPU time of each query of tests/support/corpus, which are those of Grafana, its Drilldown apps, Sloth, Pyrra and
the monitoring mixins.

The first store must be Tidemark. It is compared with each other store on the signal that this has: VictoriaMetrics
gets the same PromQL, and VictoriaLogs the same question in LogsQL. A query counts as slower if the first store needs
more than the other's time plus 1 ms, or plus 10 ms for logs. Queries of native histograms are left out for
VictoriaMetrics, which stores them as other series. Each answer must have something, and searches must find as many
lines in each store. --size multiplies the pods and lines that the test has."""
import statistics

import corpus.logs
import corpus.metrics
from harness import Failed
from harness.bench import Choice, Size
from harness.client import PROTOBUF
from harness.queries import Query, repeat
from harness.stores import METRICS_STORES, NO_SELF_SCRAPE, Tidemark, VictoriaLogs, VictoriaMetrics
from scenarios.logs import LOGSQL_PATH, count_lines

STORES, SUPPORTS = "tidemark,victoriametrics,victorialogs", (*METRICS_STORES, VictoriaLogs)
ALLOWANCE_MS = {"metrics": 1, "logs": 10}
SLOW_QUERY_S = 3  # A query that takes so long is not repeated.


def load(store, size):
    """Writes the signals that a store has, and returns their names."""
    signals = []
    if isinstance(store, METRICS_STORES):
        store.writer.write(corpus.metrics.requests(size))
        signals.append("metrics")
    if isinstance(store, (Tidemark, VictoriaLogs)):
        # By default VictoriaLogs splits JSON into fields, and it needs the name of the one with the message.
        path = store.logs_path if isinstance(store, Tidemark) else "/insert/loki/api/v1/push?_msg_field=msg"
        for body in corpus.logs.requests(size):
            store.writer.post(path, body, PROTOBUF)
        signals.append("logs")
    store.compact()
    return signals


def request_for(store, query):
    """Returns the request for a query of the corpus, or None if the store cannot answer it."""
    if isinstance(store, VictoriaLogs):
        return query.logsql and Query(query.text, LOGSQL_PATH, {"query": query.logsql, **corpus.logs.RANGE}, None)
    if isinstance(store, VictoriaMetrics) and corpus.metrics.NATIVE in query.text:
        return None
    return Query(query.text, query.path, {**query.parameters, "nocache": 1}, None)


def measure(bench, store, queries, repeats, found):
    """Returns {text: CPU ms}. `found` has the numbers of lines that searches have found in an earlier store."""
    times = {}
    for query in queries:
        if not (request := request_for(store, query)):
            continue
        timing = repeat([store], request, repeats, bench.duration(1), seconds_max=SLOW_QUERY_S)[store]
        is_empty = not timing.body or b'"result":[]' in timing.body or b'"data":[]' in timing.body
        bench.expect(store, query.text + " finds something", not is_empty, True)
        if "direction" in query.parameters:
            lines = count_lines(request, timing.body)
            bench.expect(store, query.text, lines, found.setdefault(query.text, lines))
        times[query.text] = statistics.median_low(timing.cpu_ms)
    return times


def compare(bench, signal, first, other, times, shows_all):
    own, theirs = times[first], times[other]
    slower = [text for text in theirs if own[text] > theirs[text] + ALLOWANCE_MS[signal]]
    for store in dict.fromkeys((first, other)):
        bench.record(store, f"{signal}: queries", len(theirs))
        mean_ms = statistics.geometric_mean(times[store][text] for text in theirs)
        bench.record(store, f"{signal}: geometric mean, CPU ms", mean_ms)
        for text in theirs if shows_all else slower:
            bench.record(store, text + ", CPU ms", times[store][text])
    bench.record(other, f"{signal}: queries for which the first store is slower", len(slower))


def run(bench, size=Size(10, 1), repeats=Size(9, 1), show=Choice(("slower", "all"))):
    with bench.together(settings=NO_SELF_SCRAPE) as stores:
        if not isinstance(stores[0], Tidemark):
            raise Failed("the first store must be Tidemark")
        signals = {store: load(store, size) for store in stores}
        for store in stores:
            bench.settle(store, 0)
        for signal, queries in ("metrics", corpus.metrics.QUERIES), ("logs", corpus.logs.QUERIES):
            holders, found = [store for store in stores if signal in signals[store]], {}
            times = {store: measure(bench, store, queries, repeats, found) for store in holders}
            for other in holders[1:] or holders:
                compare(bench, signal, stores[0], other, times, show == "all")
