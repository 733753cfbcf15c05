"""Searches and aggregations over the spans of `tidemark bench traces`, which have about 20 attributes and do not repeat.

One more trace has rare values of each type. Each search must find exactly that trace, and each aggregation must count
as many spans as the store has accepted. The CPU time of ingestion includes span metrics, flush, compaction and the
index of trace IDs. The cache of pages is too small for the columns of some million spans, so queries read them again."""
import json
import time

from harness import HOUR_S, MIB, PROGRAM, output_of
from harness.bench import Size
from harness.client import PROTOBUF
from harness.queries import Query, repeat
from harness.stores import NO_SELF_SCRAPE, Tidemark
from traces import S, Span, protobuf_body

STORES, SUPPORTS = "tidemark", (Tidemark,)
SMALL_CACHE = {"blocks.cache_size": "16MiB"}
RARE = {
    "user.id": "user-x",
    "http.response.status_code": 418,
    "http.response.body.size": 10**6,
    "db.response.returned_rows": 2.5,
    "http.request.header.x-request-id": ["0af76519-16cd-43dd-8448-eb211c80319c"],
    "url.path": "/api/v1/admin/1",
}
SEARCHES = {
    "string": '{span.user.id = "user-x"}',
    "one of two strings": '{span.user.id = "user-x" || span.session.id = "none"}',
    "integer": "{span.http.response.status_code = 418}",
    "float, without a scope": "{.db.response.returned_rows = 2.5}",
    "range": "{span.http.response.body.size > 500000}",
    "element of an array": '{span.http.request.header.x-request-id = "%s"}'
    % RARE["http.request.header.x-request-id"][0],
    "regular expression": '{span.url.path =~ ".*admin.*"}',
    "an attribute or a name": '{span.http.response.status_code = 418 || name = "refund"}',
    "one of two span sets": '{span.user.id = "user-x"} || {span.http.response.body.size > 500000}',
    "one of two names": '{name =~ "refund|void"}',
    "event": '{event:name = "refund.denied"}',
    "one of two trace IDs": '{trace:id = "1" || trace:id = "2"}',
}
AGGREGATIONS = {
    "count by route": "{} | count_over_time() by (span.http.route)",
    "count by pod": "{} | count_over_time() by (resource.k8s.pod.name)",
    "histogram by route": "{} | histogram_over_time(duration) by (span.http.route)",
    "compare": "{} | compare({status = error})",
}


def count_spans(body):
    """Of the series of compare(), those for the totals of `kind` have each span once."""
    total = 0
    for series in json.loads(body)["series"]:
        labels = {label["key"]: label["value"].get("stringValue") for label in series["labels"]}
        if "__meta_type" not in labels or ("kind" in labels and labels["__meta_type"].endswith("_total")):
            total += sum(sample.get("value", 0) for sample in series["samples"])
    return total


def measure(bench, store, spans, services, end_s):
    def ask(name, path, **parameters):
        query = Query(name, "/tempo/api/" + path, dict(parameters, start=end_s - HOUR_S - 1, end=end_s + 60), None)
        timing = repeat([store], query, 20, bench.duration(1), warmup=0)[store]
        bench.record(store, name + ", CPU ms per M spans", timing.mean_cpu_ms / sent * 1e6)
        return timing.body

    load = ("--spans", spans, "--services", services, "--history", "1h", "--end", end_s, "--no-queries")
    rare_ns = (end_s - HOUR_S // 2) * S
    rare = Span(1, 1, rare_ns, name="refund", attributes=RARE, events=[(rare_ns, "refund.denied", {})])
    with store.probe.measure() as cost:
        store.writer.post(store.traces_path, protobuf_body([rare]), PROTOBUF)
        output_of(PROGRAM, "bench", "traces", "--url", store.write_url, *load)
        store.compact()
        store.probe.wait_until_quiet(bench.duration(3), cores=0.02)
    sent = store.metrics()['tide_distributor_spans_total{outcome="stored"}']
    bench.record(store, "CPU s per M spans", cost.cpu_s / sent * 1e6)
    bench.record(store, "peak memory, MiB", store.probe.peak_rss_bytes() / MIB)
    bench.record(store, "bytes per span in blocks", store.reader.data("/api/v1/status/blocks")["traceBytes"] / sent)
    for name, text in SEARCHES.items():
        found = json.loads(ask(name, "search", q=text))["traces"]
        bench.expect(store, name, [int(trace["traceID"], 16) for trace in found], [rare.trace_id])
    for name, text in AGGREGATIONS.items():
        step = "1h" if name == "compare" else "1m"
        bench.expect(store, name, count_spans(ask(name, "metrics/query_range", q=text, step=step)), sent)


def run(bench, spans=Size(10_000_000, 2000), services=100):
    bench.each(measure, spans, services, int(time.time()) // 60 * 60 - 60, settings={**NO_SELF_SCRAPE, **SMALL_CACHE})
