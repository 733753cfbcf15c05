"""The cost of spans: ingestion by OTLP, disk space, and eight queries of Jaeger's API.

Each line of --files is an export request in OTLP/JSON. They may end with .xz. Their traces are repeated with new random
IDs until there are enough --spans. The CPU time of ingestion includes flush and compaction. Only Tidemark syncs before
it responds, and only Tidemark computes span metrics; its disk space includes these and the index of trace IDs. All
stores must find the same numbers of names, traces and spans."""
import collections
import dataclasses
import itertools
import json
import random
import time

from harness import HOUR_S, Failed
from harness.bench import Size
from harness.pushes import ingest, read_json_lines, search
from harness.queries import Query
from harness.stores import NO_SELF_SCRAPE, Tidemark, VictoriaTraces
from traces import MS, S, protobuf_body, spans_of

STORES, SUPPORTS = "tidemark,victoriatraces", (Tidemark, VictoriaTraces)
LIMIT = 20
IDLE_S = 16  # Tidemark writes span metrics every 15 seconds.


def read_traces(paths):
    spans = [span for path in paths for request in read_json_lines(path) for span in spans_of(request)]
    spans.sort(key=lambda span: (span.trace_id, span.start))
    return [list(trace) for _, trace in itertools.groupby(spans, lambda span: span.trace_id)]


def copy_of(trace, start_ns, rng):
    """Returns a trace at another time, and with new random ids."""
    trace_id, shift = rng.getrandbits(128), start_ns - trace[0].start
    ids = collections.defaultdict(lambda: rng.getrandbits(64), {0: 0})
    return [
        dataclasses.replace(
            span,
            trace_id=trace_id,
            span_id=ids[span.span_id],
            parent_id=ids[span.parent_id],
            start=span.start + shift,
            events=[event._replace(time=event.time + shift) for event in span.events],
        )
        for span in trace
    ]


def repeated(originals, wanted, start_s):
    """Repeats the traces until there are enough spans, and spreads them over the time range."""
    rng, spans = random.Random(1), []
    rng.shuffle(originals)
    for trace in itertools.cycle(originals):
        if len(spans) >= wanted:
            return spans
        spans += copy_of(trace, start_s * S + len(spans) * (HOUR_S - 60) * S // wanted, rng)


def queries_of(store, spans, start_s):
    """The searches are for the most frequent operation and its service, and for the rarest attribute that is a word."""
    (service, operation), _ = collections.Counter((span.service, span.name) for span in spans).most_common(1)[0]
    slow_ms = sorted(span.duration for span in spans if span.service == service)[-10:][0] // MS
    tags = collections.Counter(
        (span.service, key, value)
        for span in spans
        for key, value in span.attributes.items()
        if isinstance(value, str) and value.isalnum()
    )
    rare_service, key, value = min(sorted(tags), key=tags.get, default=(service, "none", "none"))
    common = {"service": service, "start": start_s * 10**6, "end": (start_s + HOUR_S) * 10**6, "limit": LIMIT}
    for name, path, parameters in (
        ("services", "services", {}),
        ("operations", f"services/{service}/operations", {}),
        ("trace by id", f"traces/{spans[len(spans) // 2].trace_id:032x}", {}),
        ("service", "traces", common),
        ("operation", "traces", dict(common, operation=operation)),
        ("slowest", "traces", dict(common, minDuration=f"{slow_ms}ms")),
        ("rare tag", "traces", dict(common, service=rare_service, tags=json.dumps({key: value}))),
        ("absent tag", "traces", dict(common, tags='{"user.id":"nobody"}')),
    ):
        yield Query(name, store.jaeger_path + path, parameters, None)


def count_found(query, body):
    data = json.loads(body)["data"] or []
    return len(data[0]["spans"] if query.name == "trace by id" else data)


def measure(bench, store, spans, requests, start_s, expected):
    cpu_s = ingest(bench, store, store.traces_path, requests, IDLE_S)
    bench.record(store, "CPU s per M spans", cpu_s / len(spans) * 1e6)
    search(bench, store, queries_of(store, spans, start_s), count_found, expected)
    size = store.stored_bytes()
    if isinstance(store, Tidemark):
        store.stop()  # The index writes what it has in memory.
        size += store.probe.disk_bytes(*(node.data_dir + "/trace-index" for node in store.nodes))
    bench.record(store, "disk bytes per span, without Tidemark's WAL", size / len(spans))


def run(bench, files=(), spans=Size(500_000, 300), per_request=2000):
    if not files:
        raise Failed("it needs --files")
    start_s = int(time.time()) // 60 * 60 - HOUR_S
    sent = repeated(read_traces(files), spans, start_s)
    requests = [protobuf_body(sent[at : at + per_request]) for at in range(0, len(sent), per_request)]
    expected = {
        "services": len({span.service for span in sent}),
        "trace by id": sum(span.trace_id == sent[len(sent) // 2].trace_id for span in sent),
        "absent tag": 0,
    }
    bench.each(measure, sent, requests, start_s, expected, settings=NO_SELF_SCRAPE)
