#!/usr/bin/env python3
"""Sends the same spans to Tidemark and to VictoriaTraces, one after the other, and runs the same queries. README.md explains the figures."""
import argparse
import collections
import dataclasses
import itertools
import json
import lzma
import pathlib
import random
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
import side_by_side  # noqa: E402
import traces  # noqa: E402

RANGE_S = 3600
LIMIT = 20
IDLE_S = 16  # Tidemark writes span metrics every 15 seconds.


class JaegerQueries:
    def count(self, path, parameters):
        """Returns the number of names or traces in the result, or that of the spans of one trace."""
        reply = self.get(self.jaeger_path + path, **parameters)
        assert reply.status == 200, reply
        data = reply.json()["data"] or []
        return len(data[0]["spans"]) if path.startswith("traces/") else len(data)


class OwnStore(JaegerQueries, side_by_side.OwnStore):
    push_path, jaeger_path = traces.PATH, "/jaeger/api/"

    def stored_bytes(self):
        """Includes the index of trace ids, and the blocks of span metrics."""
        blocks = super().stored_bytes()
        self.stop()  # The index writes what it has in memory.
        return blocks + side_by_side.bytes_under(self.data_dir + "/trace-index")


class VictoriaTraces(JaegerQueries, side_by_side.VictoriaStore):
    name, push_path, jaeger_path = "victoriatraces", "/insert/opentelemetry/v1/traces", "/select/jaeger/api/"


def read_traces(paths):
    spans = []
    for path in paths:
        with (lzma.open if path.endswith(".xz") else open)(path, "rt", encoding="utf-8") as file:
            spans += [span for line in file for span in traces.spans_of(json.loads(line))]
    spans.sort(key=lambda span: (span.trace_id, span.start))
    return [list(trace) for _, trace in itertools.groupby(spans, lambda span: span.trace_id)]


def copy_of(trace, start_ns, rng):
    """Returns a trace at another time, and with new random ids."""
    trace_id, shift = rng.getrandbits(128), start_ns - trace[0].start
    ids = collections.defaultdict(lambda: rng.getrandbits(64), {0: 0})
    return [dataclasses.replace(span, trace_id=trace_id, span_id=ids[span.span_id], parent_id=ids[span.parent_id], start=span.start + shift,
                                events=[event._replace(time=event.time + shift) for event in span.events]) for span in trace]


def spans_of(originals, wanted, start_s):
    """Repeats the traces until there are enough spans, and spreads them over the time range."""
    rng, spans = random.Random(1), []
    rng.shuffle(originals)
    for trace in itertools.cycle(originals):
        if len(spans) >= wanted:
            return spans
        spans += copy_of(trace, start_s * traces.S + len(spans) * (RANGE_S - 60) * traces.S // wanted, rng)


def queries_of(spans, start_s):
    """The searches are for the most frequent operation and its service, and for the rarest attribute that is a word."""
    (service, operation), _ = collections.Counter((span.service, span.name) for span in spans).most_common(1)[0]
    slow_ms = sorted(span.duration for span in spans if span.service == service)[-10:][0] // traces.MS
    tags = collections.Counter((span.service, key, value) for span in spans for key, value in span.attributes.items()
                               if isinstance(value, str) and value.isalnum())
    rare_service, key, value = min(sorted(tags), key=tags.get, default=(service, "none", "none"))

    def search(**parameters):
        return "traces", {"service": service, "start": start_s * 10 ** 6, "end": (start_s + RANGE_S) * 10 ** 6, "limit": LIMIT, **parameters}

    return {"services": ("services", {}), "operations": ("services/%s/operations" % service, {}),
            "trace by id": ("traces/%032x" % spans[len(spans) // 2].trace_id, {}),
            "service": search(), "operation": search(operation=operation), "slowest": search(minDuration="%dms" % slow_ms),
            "rare tag": search(service=rare_service, tags=json.dumps({key: value})), "absent tag": search(tags='{"user.id":"nobody"}')}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--victoria-traces", metavar="PROGRAM", help="without it, only Tidemark is measured")
    parser.add_argument("--spans", type=int, default=500000)
    parser.add_argument("--batch", type=int, default=2000, help="spans in a request")
    parser.add_argument("files", nargs="+", help="lines of OTLP/JSON, as the Collector's file exporter writes them; may end with .xz")
    options = parser.parse_args()

    start_s = int(time.time()) // 60 * 60 - RANGE_S
    spans = spans_of(read_traces(options.files), options.spans, start_s)
    requests = [traces.protobuf_body(spans[at:at + options.batch]) for at in range(0, len(spans), options.batch)]
    print(json.dumps({"spans": len(spans), "traces": len({span.trace_id for span in spans}), "bytes": sum(map(len, requests))}), flush=True)
    load = side_by_side.Load(requests, queries_of(spans, start_s), ("cpu_s_per_million", len(spans) / 1e6), ("bytes_per_span", len(spans)), IDLE_S)
    return side_by_side.compare(OwnStore(), VictoriaTraces(options.victoria_traces) if options.victoria_traces else None, load)


if __name__ == "__main__":
    sys.exit(main())
