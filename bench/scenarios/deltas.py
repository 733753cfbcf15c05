"""What OpenTelemetry's deltas cost beside cumulative points with the same counts: CPU time, disk, and a graph.

Each store is started twice. Each request has one export of up to 1,000 counters, which grow by 0 to 99 in 30 s."""

import random
import statistics
import struct
import time
from typing import cast

from harness.bench import Bench, Size
from harness.queries import graph
from harness.stores import NO_SELF_SCRAPE, Tidemark
from tidemark import field_bytes, field_varint

STORES, SUPPORTS = "tidemark", Tidemark
# The runner replaces each size by a number.
SERIES, EXPORTS = cast(int, Size(10_000, 10)), cast(int, Size(240, 4))
TEMPORALITIES = {"cumulative": 2, "delta": 1}
INTERVAL_S, REQUEST_POINTS = 30, 1000


def requests_of(name: str, series: int, times_s: range) -> tuple[list[bytes], int]:
    """Returns the bodies, and the sum of all counts."""
    chance, totals, bodies = random.Random(1), [0] * series, []
    labels = [
        field_bytes(7, field_bytes(1, b"pod") + field_bytes(2, field_bytes(1, b"pod-%d" % n))) for n in range(series)
    ]
    for at_s in times_s:
        start_s = (at_s if name == "delta" else times_s[0]) - INTERVAL_S
        times = struct.pack("<BQBQ", 2 << 3 | 1, start_s * 10**9, 3 << 3 | 1, at_s * 10**9)
        points = []
        for n in range(series):
            count = chance.randrange(100)
            totals[n] += count
            value = struct.pack("<Bq", 6 << 3 | 1, count if name == "delta" else totals[n])
            points.append(field_bytes(1, labels[n] + times + value))
        for first in range(0, series, REQUEST_POINTS):
            kind = field_varint(2, TEMPORALITIES[name]) + field_varint(3, 1)
            metric = field_bytes(1, b"orders") + field_bytes(7, b"".join(points[first : first + REQUEST_POINTS]) + kind)
            bodies.append(field_bytes(1, field_bytes(2, field_bytes(2, metric))))
    return bodies, sum(totals)


def measure(bench: Bench, store: Tidemark, name: str, series: int, times_s: range) -> None:
    bodies, total = requests_of(name, series, times_s)
    points = series * len(times_s)
    with store.probe.measure() as cost:
        for body in bodies:
            store.writer.post("/otlp/v1/metrics", body, {"Content-Type": "application/x-protobuf"})
    bench.record(store, f"{name}: CPU ns for a point", cost.cpu_s * 1e9 / points)
    query = graph("rate", "sum(rate(orders_total[5m]))", times_s[0], times_s[-1], 60)
    bench.record(store, f"{name}: graph, CPU ms", statistics.median(bench.query([store], query, 5)[store].cpu_ms))
    store.compact()
    bench.record(store, f"{name}: bytes for a point", store.stored_bytes() / points)
    counted = "increase(orders_total[1d])" if name == "delta" else "orders_total"
    bench.expect(store, f"{name}: sum", store.reader.number(f"sum({counted})", times_s[-1]), total)


def run(bench: Bench, series: int = SERIES, exports: int = EXPORTS) -> None:
    end_s = int(time.time())
    times_s = range(end_s - exports * INTERVAL_S, end_s, INTERVAL_S)
    for name in TEMPORALITIES:
        bench.each(measure, name, series, times_s, settings=NO_SELF_SCRAPE)
