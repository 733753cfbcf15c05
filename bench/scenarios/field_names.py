"""The memory while more and more lines or spans are stored, each with field names that no other has.

A line has such a name in its JSON and in its structured metadata, and a span in its attributes. Each of the --stages
sends --requests with 2,000 items to --tenants in turn, compacts, and runs queries over all that is stored. Their counts
are checked. The resident size includes freed pages, which the allocator keeps for a while."""
import json
import random
import struct
import time

import logs
import traces
from harness import DAY_S, MIB
from harness.bench import Choice, Size
from harness.client import PROTOBUF, Client
from harness.probe import sampled
from harness.stores import NO_SELF_SCRAPE, Tidemark
from tidemark import field_varint, snappy
from traces import S

STORES, SUPPORTS = "tidemark", (Tidemark,)
ITEMS = 2000
START_S = (int(time.time()) // DAY_S - 1) * DAY_S
RANGE = {"start": START_S, "end": START_S + DAY_S, "nocache": 1}
# Encoding each request would take longer than storing it. So a template has these marks for a random text, and for the
# number of the request.
RANDOM, NUMBER = "?" * 16, b"########"


def with_random_texts(template):
    return template.replace(b"%", b"%%").replace(RANDOM.encode(), b"%016x") % tuple(
        random.getrandbits(64) for _ in range(template.count(RANDOM.encode()))
    )


class Lines:
    def __init__(self):
        def entry(n):
            fields = {"level": "info", "msg": "the order was validated", "path": f"/cart/{n}", "status": 200 + n % 5}
            return START_S * S + n, json.dumps({**fields, "id": RANDOM, "f" + RANDOM: 1}), {"m" + RANDOM: "1"}

        self.template = logs.protobuf_body(
            ({"service_name": f"s{pod % 20}", "pod": str(pod)}, map(entry, range(pod, ITEMS, 50))) for pod in range(50)
        )

    def send(self, store, client, number):
        body = self.template.replace(field_varint(1, START_S), field_varint(1, START_S + 1 + number))
        client.post(store.logs_path, snappy(with_random_texts(body)), PROTOBUF)

    def query(self, client):
        """Returns the number of items."""
        client.get("/loki/api/v1/query_range", query='{pod!=""} |= "segfault"', **RANGE)
        client.get("/loki/api/v1/detected_fields", query='{pod!=""}', **RANGE)
        query = 'sum by (status) (count_over_time({pod!=""} | json [1d]))'
        counts = client.data("/loki/api/v1/query", query=query, time=RANGE["end"], nocache=1)["result"]
        return sum(int(series["value"][1]) for series in counts)


class Spans:
    def __init__(self):
        def span(n):
            attributes = {"url.path": f"/cart/{n}", "status": 200 + n % 5, "id": RANDOM, "a" + RANDOM: 1}
            trace_id = int.from_bytes(NUMBER, "big") << 64 | n // 10
            return traces.Span(trace_id, 1 + n, START_S * S, 0, f"s{n % 20}", attributes=attributes)

        self.template = traces.protobuf_body(map(span, range(ITEMS)))

    def send(self, store, client, number):
        body = self.template.replace(struct.pack("<Q", START_S * S), struct.pack("<Q", (START_S + 1 + number) * S))
        client.post(store.traces_path, with_random_texts(body.replace(NUMBER, b"%08d" % number)), PROTOBUF)

    def query(self, client):
        """Returns the number of items."""
        client.get("/tempo/api/search", q='{span.id = "none"}', **RANGE)
        client.get("/tempo/api/v2/search/tags", **RANGE)
        query = "{} | count_over_time() by (span.status)"
        counts = json.loads(client.get("/tempo/api/metrics/query_range", q=query, step="1h", **RANGE).body)["series"]
        return sum(sample.get("value", 0) for series in counts for sample in series["samples"])


def measure(bench, store, load, stages, requests, tenants):
    def allocated_mib():
        return store.metrics()['tide_allocator_bytes{state="allocated"}'] / MIB

    random.seed(1)
    clients = [Client(store.writer.port, f"t{n}") for n in range(tenants)]
    for sent in range(requests, requests * stages + 1, requests):
        with store.probe.measure(), sampled(allocated_mib, 0.1) as allocated:
            for number in range(sent - requests, sent):
                load.send(store, clients[number % tenants], number)
            store.compact()
            bench.expect(store, "items", sum(map(load.query, clients)), sent * ITEMS)
        title = f"{sent * ITEMS:,} items: "
        bench.record(store, title + "peak RSS, MiB", store.probe.peak_rss_bytes() / MIB)
        bench.record(store, title + "peak allocated, MiB", max(allocated))
        bench.record(store, title + "allocated afterwards, MiB", allocated_mib())
    for client in clients:
        client.close()


def run(bench, signal=Choice(("logs", "traces")), stages=Size(4, 2), requests=Size(2000, 2), tenants=1):
    load = Lines() if signal == "logs" else Spans()
    bench.each(measure, load, stages, requests, tenants, settings=NO_SELF_SCRAPE)
