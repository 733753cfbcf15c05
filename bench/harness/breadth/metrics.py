"""The rows that read metrics, and lists of them."""

import json
import random
from collections.abc import Iterator

from harness.breadth import Request, Run, get
from harness.client import REMOTE_WRITE
from harness.loads import BUCKETS, GAUGE, P99_BY_SERVICE, RATE_BY_SERVICE, REQUESTS, Fleet
from harness.stores import Tidemark, VictoriaMetrics
from tidemark import field_bytes, field_varint, snappy


def count_of(body: bytes) -> int:
    """Returns the number of series or items. Values are not compared, because the stores define rates differently."""
    data = json.loads(body)["data"]
    return len(data if isinstance(data, list) else data["result"])


def queries(instances: list[str], chance: random.Random) -> dict[str, str]:
    some = chance.sample(instances, min(len(instances), 50))
    return {
        "one instance": f'sum by (code) (rate({REQUESTS}{{instance="{some[0]}"}}[5m]))',
        "50 instances": f'sum(rate({REQUESTS}{{instance=~"{"|".join(some)}"}}[5m]))',
        "a regular expression": f'count({REQUESTS}{{instance=~".*({"|".join(one[-3:] for one in some[:3])}).*"}})',
        "all series of a gauge": GAUGE,
        "rate by service": RATE_BY_SERVICE,
        "p99 by service": P99_BY_SERVICE,
        "the largest": f"max(topk(5, {GAUGE}))",
        "a join": f"sum by (service) (rate({REQUESTS}[5m]) * on (instance) group_left () {GAUGE})",
        "a subquery": f"max_over_time(sum by (service) (rate({REQUESTS}[1m]))[5m:30s])",
        "label_replace": f'count by (x) (label_replace({BUCKETS}, "x", "$1", "instance", ".*(.)"))',
        "quantile_over_time": f"avg(quantile_over_time(0.9, {REQUESTS}[5m]))",
    }


def lists(fleet: Fleet) -> Iterator[tuple[str, Request]]:
    for row, path, parameters in (
        ("series of a metric", "series", {"match[]": REQUESTS}),
        ("ten series", "series", {"match[]": '{__name__=~".+"}', "limit": 10}),
        ("label names", "labels", {}),
        ("label names of a metric", "labels", {"match[]": REQUESTS}),
        ("metric names", "label/__name__/values", {}),
        ("instances", "label/instance/values", {}),
        ("one instance", "label/instance/values", {"limit": 1}),
        ("services of a metric", "label/service/values", {"match[]": REQUESTS}),
    ):
        yield row, get("/api/v1/" + path, start=fleet.start_s, end=fleet.end_s, nocache=1, **parameters)


def remote_read(fleet: Fleet) -> Request:
    matcher = field_bytes(3, field_bytes(2, "__name__") + field_bytes(3, REQUESTS))
    query = field_varint(1, fleet.start_s * 1000) + field_varint(2, fleet.end_s * 1000) + matcher
    return Request("/api/v1/read", snappy(field_bytes(1, query) + field_varint(2, 1)), REMOTE_WRITE)


def measure_place(run: Run, fleet: Fleet, place: str, seed: int) -> None:
    instances = run.store.reader.data("/api/v1/label/instance/values", start=fleet.start_s, end=fleet.end_s)
    steps = {"start": fleet.start_s + 300, "end": fleet.end_s, "step": fleet.interval_s}
    for name, query in queries(sorted(instances), random.Random(seed)).items():
        instant = get("/api/v1/query", query=query, time=fleet.end_s, nocache=1)
        run.read(f"reading metrics: {name}, {place}", instant, count_of)
        graph = get("/api/v1/query_range", query=query, nocache=1, **steps)
        run.read(f"reading metrics: {name}, graph, {place}", graph, count_of)
    if not isinstance(run.store, VictoriaMetrics):
        run.read(f"reading metrics: remote read, {place}", remote_read(fleet), lambda body: body.count(b"instance"))
    for name, request in lists(fleet):
        run.read(f"lists: {name}, {place}", request, count_of)


def measure(run: Run, series: int, seed: int) -> None:
    store, fleet = run.store, Fleet(series, 60, seed=seed)
    fleet.write(store)
    run.settle()
    federation = get("/federate", **{"match[]": REQUESTS})
    run.read("reading metrics: federation", federation, lambda body: body.count(b"instance="))
    run.read(
        "lists: cardinality",
        get("/api/v1/status/tsdb"),
        lambda body: json.loads(body)["data"]["seriesCountByMetricName"][0]["value"],
    )
    measure_place(run, fleet, "head", seed)
    if isinstance(store, Tidemark | VictoriaMetrics):  # Prometheus cannot be made to leave its head.
        run.compact()
    measure_place(run, fleet, "blocks", seed)
