"""Searches and aggregations over generated lines that do not repeat: half JSON, a quarter logfmt, a quarter access logs.

Each line has its own request id and time, and one of a million users. The generator counts the right answers. Each
query is first sent to a restarted store, for the share of the stored bytes that it reads. VictoriaLogs splits JSON
into fields, as it does by default, and gets filters on whole words where these find the same lines."""
import collections
import random
import time

from harness import HOUR_S
from harness.bench import Size
from harness.pushes import ingest, search
from harness.queries import Query
from harness.stores import NO_SELF_SCRAPE, Tidemark, VictoriaLogs
from logs import S, protobuf_body
from scenarios.logs import IDLE_S, LOGSQL_PATH, count_lines
from tidemark import snappy

STORES, SUPPORTS = "tidemark", (Tidemark, VictoriaLogs)
SERVICES, PODS, LINES_PER_POD, LINE_BYTES = 20, 100, 40, 220
KINDS = ("json", "logfmt", "json", "access")
FORMATS = {
    "json": '{"ts":"%s","level":"%s","msg":"%s","method":"%s","path":"%s","status":%d,"took_ms":%d,"user_id":"%s",'
    '"request_id":"%s"}',
    "logfmt": 'ts=%s level=%s msg="%s" method=%s path=%s status=%d took_ms=%d user_id=%s request_id=%s',
    "access": '[%s] %s "%s" "%s %s HTTP/1.1" %d %d %s %s',
}
NOUNS = "order cart invoice customer shipment coupon session payment review address".split()
VERBS = "created updated loaded validated cached published rejected archived".split()
RARE_MESSAGE, RARE_USER, RARE_ID = "caught QuotaExceededException", "u1234567", "4bf92f3577b34da6a3ce929d0e0e4736"
ALL, BY = '{kind!=""}', "| stats by (_time:1m, %s) count() lines"

# The name, LogQL, LogsQL, and the number of lines or the generator's counter for it.
QUERIES = (
    ("absent word", ALL + ' |= "segfault"', "segfault", 0),
    ("part of a rare word", ALL + ' |= "otaExceed"', '~"otaExceed"', 4),
    ("regex", ALL + ' |~ "(?i)quota.*exception|panic"', '~"(?i)quota.*exception|panic"', 4),
    ("request id", ALL + f' |= "{RARE_ID}"', f"{RARE_ID} or request_id:={RARE_ID}", 4),
    ("part of that id", '{kind="access"} |= "%s"' % RARE_ID[5:17], '{kind="access"} ~"%s"' % RARE_ID[5:17], 1),
    ("JSON field", '{kind="json"} | json | user_id="%s"' % RARE_USER, '{kind="json"} user_id:=' + RARE_USER, 2),
    ("logfmt field", '{kind="logfmt"} | logfmt | user_id="%s"' % RARE_USER, '"user_id=%s"' % RARE_USER, 1),
    (
        "errors by service, JSON",
        'sum by (service_name) (count_over_time({kind="json"} | json | level="error" [1m]))',
        '{kind="json"} level:=error' + BY % "service_name",
        "json error",
    ),
    (
        "lines by status, logfmt",
        'sum by (status) (count_over_time({kind="logfmt"} | logfmt [1m]))',
        '{kind="logfmt"} | unpack_logfmt fields (status)' + BY % "status",
        "logfmt",
    ),
    (
        "slow requests, JSON",
        'sum by (service_name) (count_over_time({kind="json"} | json | took_ms > 500 [1m]))',
        '{kind="json"} took_ms:>500' + BY % "service_name",
        "json slow",
    ),
    ("volume by level", "sum by (detected_level) (count_over_time(%s[1m]))" % ALL, "*" + BY % "level", "all"),
)


def line_of(rng, kind, ns, is_rare, counts):
    noun, took_ms, fails = rng.choice(NOUNS), int(rng.lognormvariate(4, 1.2)), rng.random() < 0.02
    for name, holds in (("all", 1), (kind, 1), (kind + " error", fails), (kind + " slow", took_ms > 500)):
        counts[name] += holds
    return FORMATS[kind] % (
        time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ns // S)) + ".%03dZ" % (ns % S // 10**6),
        "error" if fails else rng.choice(("info", "info", "info", "debug")),
        RARE_MESSAGE if is_rare else f"the {noun} was {rng.choice(VERBS)}",
        rng.choice(("GET", "GET", "POST", "PUT")),
        f"/api/v2/{noun}/{rng.randrange(100000)}",
        503 if fails else rng.choice((200, 200, 200, 201, 404)),
        took_ms,
        RARE_USER if is_rare else "u%07d" % rng.randrange(10**6),
        RARE_ID if is_rare else "%032x" % rng.getrandbits(128),
    )


def requests_of(mb, start_s, counts):
    """Yields requests with lines of all pods. One line of each of the first four pods has the rare texts."""
    rng, rounds = random.Random(1), max(1, mb * 10**6 // (PODS * LINES_PER_POD * LINE_BYTES))
    gap_ns = (HOUR_S - 2) * S // (rounds * LINES_PER_POD)
    for first in range(0, rounds * LINES_PER_POD, LINES_PER_POD):
        streams = []
        for pod in range(PODS):
            kind, entries = KINDS[pod % len(KINDS)], []
            for i in range(first, first + LINES_PER_POD):
                ns = (start_s + 1) * S + i * gap_ns + rng.randrange(gap_ns)
                entries.append((ns, line_of(rng, kind, ns, pod < 4 and i == rounds * LINES_PER_POD // 2, counts)))
            counts["bytes"] += sum(len(line) for _, line in entries)
            streams.append(({"kind": kind, "service_name": f"service-{pod % SERVICES}", "pod": f"pod-{pod}"}, entries))
        yield snappy(protobuf_body(streams))


def queries_of(store, start_s):
    times = {"start": start_s, "end": start_s + HOUR_S}
    for name, logql, logsql, _ in QUERIES:
        if isinstance(store, VictoriaLogs):
            yield Query(name, LOGSQL_PATH, {"query": logsql, **times}, None)
        else:
            steps = {"start": start_s + 60, "step": 60} if "count_over_time" in logql else {}
            yield Query(name, "/loki/api/v1/query_range", {"query": logql, "nocache": 1, **times, **steps}, None)


def record_reads(bench, store, query):
    store.stop()
    store.start()
    before = store.metrics()["tide_block_read_bytes_total"]
    store.reader.get(query.path, **query.parameters)
    read = store.metrics()["tide_block_read_bytes_total"] - before
    bench.record(store, query.name + ", % of the stored bytes read", 100 * read / store.stored_bytes())


def run(bench, mb=Size(1000, 1)):
    start_s, counts = int(time.time()) // 60 * 60 - HOUR_S, collections.Counter()
    requests = list(requests_of(mb, start_s, counts))
    expected = {name: counts[lines] if isinstance(lines, str) else lines for name, _, _, lines in QUERIES}
    for spec in bench.specs:
        with bench.open(spec, settings=NO_SELF_SCRAPE) as store:
            is_peer = isinstance(store, VictoriaLogs)
            path = "/insert/loki/api/v1/push?_msg_field=msg" if is_peer else store.logs_path
            bench.record(store, "CPU s per GB", ingest(bench, store, path, requests, IDLE_S) / counts["bytes"] * 1e9)
            for query in () if is_peer else queries_of(store, start_s):
                record_reads(bench, store, query)
            search(bench, store, queries_of(store, start_s), count_lines, expected)
            bench.record(store, "disk bytes per line, without Tidemark's WAL", store.stored_bytes() / counts["all"])
