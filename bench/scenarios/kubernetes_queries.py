"""The CPU time of joins and other queries of published rules and dashboards, over the series of a Kubernetes cluster.

With --manifests, the folder `manifests` of a checkout of kube-prometheus, it also measures all rules and dashboard queries
there. The first store, which must be Tidemark, computes the series of recording rules for all stores. Queries for which
the load has no series are counted and left out."""
import graphlib
import json
import pathlib
import re
import statistics
import time

from harness import Failed, kubernetes_load
from harness.bench import Choice, Size
from harness.queries import graph, instant, repeat
from harness.stores import METRICS_STORES, NO_SELF_SCRAPE, Tidemark

STORES = "tidemark,tidemark:query.optimizer=false,cluster,victoriametrics"
SUPPORTS = METRICS_STORES
LOAD_S, GRAPH_S, STEP_S, RULE_INTERVAL_S = 1800, 900, 15, 60
REQUESTS, DURATION = "http_requests_total", "http_request_duration_seconds"
GRAPHS = {
    "join with info": f"sum by (namespace) (rate({REQUESTS}[5m]) * on (pod) group_left () topk by (pod) (1, up))",
    "one to one": f"topk(10, rate({DURATION}_sum[5m]) / rate({DURATION}_count[5m]))",
    "join with a service": f'sum by (le) (rate({DURATION}_bucket[5m]) and on (service) up{{service="app-0"}})',
    "join with a node": f'sum by (le) (rate({DURATION}_bucket[5m]) * on (pod) group_left kube_pod_info{{node="node-0"}})',
    "label_replace": f'sum by (class) (label_replace(rate({REQUESTS}[5m]), "class", "${{1}}xx", "status", "(.).."))',
    "quantile_over_time": f"max by (service) (quantile_over_time(0.9, {REQUESTS}[10m]))",
    "stddev_over_time": f"max by (service) (stddev_over_time({REQUESTS}[10m]))",
    "predict_linear": f"count(predict_linear({REQUESTS}[10m], 3600) > 1000)",
    "changes": f"sum by (service) (changes({REQUESTS}[10m]))",
    "unless with offset": f"count({DURATION}_bucket unless {DURATION}_bucket offset 20m)",
    "large answer": f"rate({REQUESTS}[5m])",
}
INSTANTS = {
    "subquery": f"max by (service) (max_over_time(rate({REQUESTS}[5m])[20m:30s]))",
    "count_values": f'count(count_values("v", {REQUESTS}))',
    "regex in any case": 'count({pod=~"(?i).*APP-0.*"})',
}


def names_in(text):
    return set(re.findall(r"[\w:]+", text))


def read_rules(folder):
    """Yields (query, labels of the recorded series or None). It relies on the layout of these generated files."""
    for path in sorted(folder.glob("*prometheusRule.yaml")):
        for item in path.read_text().split("\n    - ")[1:]:
            fields = dict(re.findall(r"^ {6}(\w+):(.*(?:\n(?: {8}.*|$))*)", " " * 6 + item, re.M))
            labels = dict(re.findall(r'(\w+): "?([^"\n]*)', fields.get("labels", "")))
            yield fields["expr"].lstrip(" |"), {
                **labels,
                "__name__": fields["record"].strip(),
            } if "record" in fields else None


def read_panels(folder):
    for quoted in re.findall(r'"expr": (".*")', (folder / "grafana-dashboardDefinitions.yaml").read_text()):
        yield re.sub(
            r"\$(?:\{(\w+)\}|([a-z_]\w*))",
            lambda m: kubernetes_load.VARIABLES.get(m[1] or m[2], ".+"),
            json.loads(quoted),
        )


def write(stores, series):
    for body in kubernetes_load.bodies_of(series):
        for store in stores:
            store.writer.write([body])


def record_rules(stores, rules, end_s):
    """Writes the series of each recording rule, after those that it reads."""
    recording = [(text, labels) for text, labels in rules if labels]
    order = graphlib.TopologicalSorter()
    for text, labels in recording:
        order.add(labels["__name__"], *names_in(text) - {labels["__name__"]})
    rank = {name: n for n, name in enumerate(order.static_order())}
    for text, labels in sorted(recording, key=lambda rule: rank[rule[1]["__name__"]]):
        query = graph(text, text, end_s - GRAPH_S, end_s, RULE_INTERVAL_S)
        rows = stores[0].reader.data(query.path, **query.parameters)["result"]
        write(stores, (({**row["metric"], **labels}, kubernetes_load.encoded_samples(row["values"])) for row in rows))


def measure(bench, stores, query, repeats):
    """Returns {store: CPU ms}, and whether the answer has series. Alerts that do not fire have empty answers, which must
    be empty in all exact stores."""
    timings = repeat(stores, query, repeats, warmup=0)
    bodies = {store: timing.body for store, timing in timings.items()}
    is_empty = b'"result":[]' in bodies[stores[0]]
    if is_empty:
        bench.check(query._replace(expected=dict), {store: body for store, body in bodies.items() if store.exact})
    else:
        bench.check(query, bodies)
    return {store: statistics.median_low(timing.cpu_ms) for store, timing in timings.items()}, not is_empty


def measure_group(bench, stores, group, queries, repeats, shows_each):
    used = [query for query in queries if stores[0].reader.data("/api/v1/explain", **query.parameters)["seriesMax"]]
    results = {query.name: measure(bench, stores, query, repeats) for query in used}
    times = {name: ms for name, (ms, _) in results.items()}
    answered = [ms for ms, has_series in results.values() if has_series]
    bench.record(stores[0], group + ": measured", len(used))
    bench.record(stores[0], group + ": without series", len(queries) - len(used))
    bench.record(stores[0], group + ": with an answer", len(answered))
    for store in stores:
        own = [ms[store] for ms in times.values()]
        bench.record(store, group + ": geometric mean, CPU ms", statistics.geometric_mean(own))
        answered_ms = statistics.geometric_mean(ms[store] for ms in answered)
        bench.record(store, group + ": geometric mean of those with an answer, CPU ms", answered_ms)
        bench.record(store, group + ": sum, CPU ms", sum(own))
        bench.record(
            store,
            group + ": over 1 ms faster than the first store",
            sum(ms[store] + 1 < ms[stores[0]] for ms in times.values()),
        )
        for name in times if shows_each else ():
            bench.record(store, " ".join(name.split()) + ", CPU ms", times[name][store])


def run(bench, pods=Size(5000, 20), repeats=Size(5, 1), manifests="", show=Choice(("groups", "queries"))):
    rules, panels = ([*read(pathlib.Path(manifests))] if manifests else [] for read in (read_rules, read_panels))
    end_s = int(time.time()) // RULE_INTERVAL_S * RULE_INTERVAL_S
    times = (end_s - GRAPH_S, end_s, STEP_S)
    groups = {
        "shapes": [graph(*named, *times) for named in GRAPHS.items()]
        + [instant(*named, end_s) for named in INSTANTS.items()],
        "rules": [instant(text, text, end_s) for text in dict(rules)],
        "dashboards": [graph(text, text, *times) for text in dict.fromkeys(panels)],
    }
    names = names_in(" ".join(query.parameters["query"] for queries in groups.values() for query in queries))
    names -= {labels["__name__"] for _, labels in rules if labels}
    with bench.together(settings=NO_SELF_SCRAPE) as stores:
        if not isinstance(stores[0], Tidemark):
            raise Failed("the first store must be Tidemark")
        write(stores, kubernetes_load.series_of(pods, names, end_s - LOAD_S, end_s))
        record_rules(stores, rules, end_s)
        for store in stores:
            bench.settle(store, 0)
            store.probe.wait_until_quiet(bench.duration(1))
        bench.record(stores[0], "series", stores[0].reader.data("/api/v1/status/tsdb")["headStats"]["numSeries"])
        for group, queries in groups.items():
            if queries:
                measure_group(bench, stores, group, queries, repeats, group == "shapes" or show == "queries")
