"""Builds queries, measures them, and judges their answers. Results caches are off."""
import dataclasses
import json
import math
import time

from harness.stores import Tidemark
from years import Query, answer_of, difference

ROUNDS_MIN = 3


def instant(name, text, at_s, expected=None):
    """`expected` is a function that calculates the answer, in the form of years.answer_of()."""
    return Query(name, "/api/v1/query", {"query": text, "time": at_s, "nocache": 1}, expected)


def graph(name, text, start_s, end_s, step_s, expected=None):
    """Aligns the steps to multiples of their length, as Grafana does. VictoriaMetrics aligns them in any case."""
    steps = {"start": -(-start_s // step_s) * step_s, "end": end_s // step_s * step_s, "step": step_s}
    return Query(name, "/api/v1/query_range", {"query": text, **steps, "nocache": 1}, expected)


@dataclasses.dataclass
class Timing:
    """The last response, and the elapsed and CPU time of each request. `mean_cpu_ms` also has what the store used
    between the requests, such as for garbage collection."""

    body: bytes = b""
    ms: list = dataclasses.field(default_factory=list)
    cpu_ms: list = dataclasses.field(default_factory=list)
    mean_cpu_ms: float = 0


def repeat(stores, query, rounds, seconds=math.inf, warmup=1, seconds_max=math.inf):
    """Sends a query to the stores in turns, and returns {store: Timing}. Ends after `rounds`, or earlier if ROUNDS_MIN
    or more have taken `seconds`, or any number `seconds_max`. Before these come `warmup` rounds that are not
    counted."""
    if warmup:
        repeat(stores, query, warmup, seconds / 5, 0)
    timings, probes = {store: Timing() for store in stores}, {store: store.probe for store in stores}
    first_cpu_s = {store: probe.cpu_s() for store, probe in probes.items()}
    start, done = time.monotonic(), 0
    while done < rounds and time.monotonic() - start < (seconds_max if done < ROUNDS_MIN else seconds):
        done += 1
        for store, timing in timings.items():
            before = probes[store].cpu_s()
            reply = store.reader.get(query.path, **query.parameters)
            after = probes[store].cpu_s()
            timing.body, timing.mean_cpu_ms = reply.body, (after - first_cpu_s[store]) * 1e3 / done
            timing.ms.append(reply.seconds * 1e3)
            timing.cpu_ms.append((after - before) * 1e3)
    return timings


def fault_of(store, bodies, expected):
    """Describes what is wrong with a store's response among {store: bytes}, or returns None. Without an expected
    answer, it must not be empty, and must equal that of the first store with Prometheus' definitions."""
    data = json.loads(bodies[store])["data"]
    answer, exact = answer_of(data), store.exact or isinstance(data, list)
    if expected is not None:
        return difference(answer, expected) if exact or answer.keys() != expected.keys() else None
    if not answer:
        return "the answer is empty"
    first = next((other for other in bodies if other.exact), store)
    if not exact or bodies[store] == bodies[first]:
        return None
    fault = difference(answer, answer_of(json.loads(bodies[first])["data"]))
    if not fault and isinstance(store, Tidemark) and isinstance(first, Tidemark):
        return f"the response has other bytes than that of {first}"
    return fault
