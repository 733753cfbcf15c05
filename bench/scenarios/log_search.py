"""Searches and aggregations over generated lines that do not repeat: half JSON, a quarter logfmt, a quarter access logs.

Each line has its own request id and time, and one of a million users. The generator counts the right answers. Each
query is first sent to a restarted store, for the share of the stored bytes that it reads. VictoriaLogs splits JSON
into fields, as it does by default, and gets filters on whole words or their prefixes where these find the same
lines. The requests wait in a temporary file, which takes 1.15 times --mb.

The stores do not do quite the same. Tidemark is told to compact, while VictoriaLogs is flushed and merges as it sees
fit. Of JSON, VictoriaLogs searches only the message for words, and it has a level only for JSON.

With --generator applications, the lines are those of other programs: nested JSON with spaces, and logfmt. They have
UUIDs, addresses, fractions, query strings, stack traces, and numbers that several fields share. The queries are then
searches by fields, and what Grafana and Logs Drilldown send.

With --field-names, each line of JSON has one more field, with one of so many names. With --files, each file of plain
lines is a service instead. It is repeated until there are --mb, each time with its digits permuted."""
import array
import binascii
import collections
import functools
import itertools
import json
import mmap
import pathlib
import random
import struct
import tempfile
import time
import uuid

from harness import HOUR_S, MIB, Failed
from harness.bench import Size
from harness.pushes import ingest, search
from harness.queries import Query, repeat
from harness.stores import NO_SELF_SCRAPE, Tidemark, TidemarkWithS3, VictoriaLogs
from logs import S, selector
from scenarios.logs import IDLE_S, LOGSQL_PATH, count_lines
from tidemark import field_bytes, field_varint, snappy, varint

STORES, SUPPORTS = "tidemark", (Tidemark, VictoriaLogs)
SERVICES, PODS, LINES_PER_POD = 20, 100, 40
ERROR_EVENTS = 1280  # Of 65,536.
KINDS = ("json", "logfmt", "json", "plain")
# The first formatting fills in an event, and the second what differs in each line.
FORMATS = {
    "json": b'{"ts":"%%s.%%sZ","level":"%s","msg":"%s","method":"%s","path":"/api/v2/%s/%%d","status":%d,"took_ms":%%d,'
    b'"user_id":"u%%07d","request_id":"%%s"}',
    "logfmt": b'ts=%%s.%%sZ level=%s msg="%s" method=%s path=/api/v2/%s/%%d status=%d took_ms=%%d user_id=u%%07d '
    b"request_id=%%s",
    "plain": b'[%%s.%%sZ] %s "%s" "%s /api/v2/%s/%%d HTTP/1.1" %d %%d u%%07d %%s',
}
NOUNS = b"order cart invoice customer shipment coupon session payment review address".split()
VERBS = b"created updated loaded validated cached published rejected archived".split()
RARE_MESSAGE, RARE_USER, RARE_ID = "caught QuotaExceededException", "u1234567", "4bf92f3577b34da6a3ce929d0e0e4736"
ALL, BY = '{kind!=""}', "| stats by (_time:1m, %s) count() lines"

# The name, LogQL, LogsQL, and the number of lines or the generator's counter for it.
QUERIES = (
    ("absent word", ALL + ' |= "segfault"', "segfault", 0),
    ("part of a rare word", ALL + ' |= "otaExceed"', "*otaExceed*", 4),
    ("regex", ALL + ' |~ "(?i)quota.*exception|livelock"', '(i(quota*) ~"(?i)quota.*exception") or i(livelock)', 4),
    ("request id", ALL + f' |= "{RARE_ID}"', f"{RARE_ID} or request_id:={RARE_ID}", 4),
    ("part of that id", '{kind="plain"} |= "%s"' % RARE_ID[5:17], '{kind="plain"} *%s*' % RARE_ID[5:17], "plain rare"),
    ("JSON field", '{kind="json"} | json | user_id="%s"' % RARE_USER, '{kind="json"} user_id:=' + RARE_USER, 2),
    (
        "logfmt field",
        '{kind="logfmt"} | logfmt | user_id="%s"' % RARE_USER,
        '{kind="logfmt"} "user_id=%s"' % RARE_USER,
        1,
    ),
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
    ("volume by service", "sum by (service_name) (count_over_time(%s[1m]))" % ALL, "*" + BY % "service_name", "all"),
    ("volume by level", "sum by (detected_level) (count_over_time(%s[1m]))" % ALL, "*" + BY % "level", "all"),
)
FILE_QUERIES = (
    *(query for query in QUERIES if "json" not in query[1] and "logfmt" not in query[1]),
    (
        "frequent word",
        'sum by (kind) (count_over_time(%s |= " failed " [1m]))' % ALL,
        '" failed "' + BY % "kind",
        "failed",
    ),
)


# For the lines of applications. The numbers also occur as sizes, and the customer is one of CUSTOMERS.
RARE_UUID, RARE_ORDER, RARE_STATUS, CUSTOMER, CUSTOMERS = str(uuid.UUID(RARE_ID)), 77001234, 418, 31337, 50000
JSON, LOGFMT, MIXED = '{kind="json"}', '{kind="logfmt"}', "| json | logfmt | drop __error__, __error_details__"
APPLICATION_QUERIES = (
    ("JSON field, UUID", f'{JSON} | json | request="{RARE_UUID}"', f'{JSON} request:="{RARE_UUID}"', 2),
    ("logfmt field, UUID", f'{LOGFMT} | logfmt | request="{RARE_UUID}"', f'{LOGFMT} "request={RARE_UUID}"', 2),
    ("JSON field, rare number", f'{JSON} | json | order="{RARE_ORDER}"', f"{JSON} order:={RARE_ORDER}", 2),
    (
        "JSON field, a customer",
        f'{JSON} | json | customer="{CUSTOMER}"',
        f"{JSON} customer:={CUSTOMER}",
        "json customer",
    ),
    (
        "logfmt field, a customer",
        f'{LOGFMT} | logfmt | customer="{CUSTOMER}"',
        f'{LOGFMT} "customer={CUSTOMER}"',
        "logfmt customer",
    ),
    (
        "JSON field, rare status",
        f'{JSON} | json | http_status="{RARE_STATUS}"',
        f"{JSON} http.status:={RARE_STATUS}",
        2,
    ),
    ("logfmt field, rare status", f'{LOGFMT} | logfmt | status="{RARE_STATUS}"', f'{LOGFMT} "status={RARE_STATUS}"', 2),
    (
        "one of two fields",
        f'{JSON} | json | order=~"{RARE_ORDER}|77005678" or http_status="{RARE_STATUS}"',
        f"{JSON} (order:in({RARE_ORDER},77005678) or http.status:={RARE_STATUS})",
        2,
    ),
    (
        "logs for a span",
        ALL
        + ' | label_format has_id=`{{ contains "%s" __line__ }}` | has_id="true" or trace_id="%s"'
        % (RARE_UUID, RARE_UUID),
        f'"{RARE_UUID}" or request:="{RARE_UUID}"',
        4,
    ),
    (
        "graph by level, both parsers",
        f'sum by (level) (count_over_time({JSON} {MIXED} | level!="" [1m]))',
        JSON + BY % "level",
        "json",
    ),
    (
        "graph by level, one key",
        f"sum by (level) (count_over_time({JSON} | json level [1m]))",
        JSON + BY % "level",
        "json",
    ),
    (
        "retries by status",
        f"sum by (http_status) (sum_over_time({JSON} | json | unwrap retries [1m]))",
        JSON + "| stats by (_time:1m, http.status) sum(retries) lines",
        "json retries",
    ),
)


def rare_line(kind):
    event = FORMATS[kind] % (b"info", RARE_MESSAGE.encode(), b"GET", b"cart", 200)
    return event % (b"-", b"000", 1, 1, int(RARE_USER[1:]), RARE_ID.encode())


def random_integers(rng, code, count):
    """`code` is a type of the module struct."""
    return memoryview(rng.randbytes(count * struct.calcsize(code))).cast(code).tolist()


class GeneratedLines:
    """Most values are drawn from tables, because gigabytes of lines would otherwise take longer than the stores."""

    kinds, services, line_bytes = KINDS, SERVICES, 187
    queries, rare_line = QUERIES, staticmethod(rare_line)

    def __init__(self, rng, counts, start_s, field_names):
        self.rng, self.counts, self.field_names = rng, counts, field_names
        self.durations_ms = array.array("I", (int(rng.lognormvariate(4, 1.2)) for _ in range(1 << 16)))
        self.clocks = [time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(start_s + s)).encode() for s in range(HOUR_S)]
        self.fractions = [b"%03d" % ms for ms in range(1000)]
        levels, methods = (b"info", b"info", b"info", b"debug"), (b"GET", b"GET", b"POST", b"PUT")
        usual = list(itertools.product(levels, (200, 200, 200, 201, 404)))
        outcomes = [(b"error", 503)] * ERROR_EVENTS + rng.choices(usual, k=(1 << 16) - ERROR_EVENTS)
        actions = itertools.cycle(itertools.product(NOUNS, VERBS, methods))
        events = [
            (level, b"the %s was %s" % (noun, verb), method, noun, status)
            for (level, status), (noun, verb, method) in zip(outcomes, actions)
        ]
        self.events = {kind: list(map(functools.cache(form.__mod__), events)) for kind, form in FORMATS.items()}

    def lines(self, pod, times):
        kind, rng, count = KINDS[pod % len(KINDS)], self.rng, len(times)
        events, clocks, fractions = self.events[kind], self.clocks, self.fractions
        numbers = random_integers(rng, "H", count)
        durations_ms = [self.durations_ms[n] for n in random_integers(rng, "H", count)]
        items, users = random_integers(rng, "I", count), random_integers(rng, "I", count)
        ids = binascii.hexlify(rng.randbytes(16 * count), " ", 16).split()
        self.counts[kind + " error"] += len([n for n in numbers if n < ERROR_EVENTS])
        self.counts[kind + " slow"] += len([ms for ms in durations_ms if ms > 500])
        lines = [
            events[n] % (clocks[s], fractions[ns // 10**6], item % 10**5, ms, user % 10**6, request)
            for n, (s, ns), item, ms, user, request in zip(numbers, times, items, durations_ms, users, ids)
        ]
        if self.field_names and kind == "json":
            return [b'%s,"key%d":1}' % (line[:-1], rng.random() * self.field_names) for line in lines]
        return lines


class ApplicationLines:
    kinds, services, line_bytes, queries = ("json", "logfmt"), SERVICES, 315, APPLICATION_QUERIES
    FORMATS = {
        "json": '{"time": "%s", "level": "%s", "msg": "%s", "http": {"method": "%s", "url": "%s", "status": %d, '
        '"bytes": %d}, "client": "%s", "customer": %d, "order": %d, "seconds": %.4f, "retries": %d, "request": "%s"}',
        "logfmt": 'time=%s level=%s msg="%s" method=%s url="%s" status=%d bytes=%d client=%s customer=%d order=%d '
        "seconds=%.4f retries=%d request=%s",
    }
    STACK = r"failed: timeout\n\tat shop.Cart.load(Cart.java:81)\n\tat shop.Api.serve(\"main\")"

    def __init__(self, rng, counts, start_s):
        self.rng, self.counts = rng, counts
        self.clocks = [time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(start_s + s)) for s in range(HOUR_S)]
        self.messages = [f"{verb.decode()} the {noun.decode()}" for noun in NOUNS for verb in VERBS]

    def line(self, kind, clock, status, order, request):
        draw = self.rng.random
        noun, customer, retries = (
            NOUNS[int(draw() * len(NOUNS))].decode(),
            int(draw() * CUSTOMERS),
            int(draw() ** 9 * 4),
        )
        self.counts[kind + " customer"] += customer == CUSTOMER
        self.counts[kind + " retries"] += retries
        level, message = ("ERROR", self.STACK) if status == 500 else ("INFO", self.rng.choice(self.messages))
        url = f"/{noun}s?page={int(draw() * 40)}" if draw() < 0.2 else f"/{noun}s/{int(draw() * 9000)}"
        client = "10.%d.%d.%d" % (draw() * 4, draw() * 256, draw() * 256)
        http = "GET" if draw() < 0.8 else "POST", url, status, draw() ** 3 * 60000
        numbers = customer, order, draw() ** 4, retries
        return (self.FORMATS[kind] % (clock, level, message, *http, client, *numbers, request)).encode()

    def rare_line(self, kind):
        return self.line(kind, "-", RARE_STATUS, RARE_ORDER, RARE_UUID)

    def lines(self, pod, times):
        kind, rng, lines = self.kinds[pod % len(self.kinds)], self.rng, []
        for (s, ns), status in zip(times, rng.choices((200, 201, 404, 500), (90, 5, 4, 1), k=len(times))):
            digits = rng.randbytes(16).hex()
            request = f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"
            clock = "%s.%06d+00:00" % (self.clocks[s], ns // 1000)
            lines.append(self.line(kind, clock, status, rng.randrange(10**7, 7 * 10**7), request))
        return lines


class FileLines:
    kinds, queries, rare_line = ("plain",), FILE_QUERIES, staticmethod(rare_line)

    def __init__(self, rng, counts, files):
        texts = [pathlib.Path(path).read_bytes() for path in files]
        self.rng, self.counts, self.services = rng, counts, len(texts)
        self.line_bytes = sum(len(text) // len(text.splitlines()) for text in texts) // len(texts)
        self.sources = [self.repeated(text) for text in texts]

    def repeated(self, text):
        digits = b"0123456789"
        while True:
            yield from filter(None, text.splitlines())
            text = text.translate(bytes.maketrans(digits, bytes(self.rng.sample(digits, len(digits)))))

    def lines(self, pod, times):
        lines = list(itertools.islice(self.sources[pod % self.services], len(times)))
        self.counts["failed"] += sum(b" failed " in line for line in lines)
        return lines


@functools.cache
def entry_parts(line_bytes):
    """Returns the bytes of an entry before its timestamp, whose two numbers take five bytes each, and behind it."""
    behind = b"\x12" + varint(line_bytes)
    return b"\x12" + varint(14 + len(behind) + line_bytes) + b"\x0a\x0c", behind


def requests_of(source, mb, start_s):
    """Yields requests with lines of all pods. One line of each of the first four pods has the rare texts."""
    rounds = max(1, mb * 10**6 // (PODS * LINES_PER_POD * source.line_bytes))
    gap_ns, counts, draw = (HOUR_S - 2) * S // (rounds * LINES_PER_POD), source.counts, source.rng.random
    # The parts of a timestamp. The varint of its nanoseconds is padded.
    seconds = [field_varint(1, start_s + s) + b"\x10" for s in range(HOUR_S)]
    low = [bytes((n & 127 | 128, n >> 7 | 128)) for n in range(1 << 14)]
    high = [bytes((n,)) for n in range(4)]
    pods = [(source.kinds[pod % len(source.kinds)], f"service-{pod % source.services}") for pod in range(PODS)]
    labels = [
        field_bytes(1, selector({"kind": kind, "service_name": service, "pod": f"pod-{pod}"}))
        for pod, (kind, service) in enumerate(pods)
    ]
    for number in range(rounds):
        streams, starts_ns = [], [S + (number * LINES_PER_POD + i) * gap_ns for i in range(LINES_PER_POD)]
        for pod, (kind, service) in enumerate(pods):
            times = [divmod(ns + int(draw() * gap_ns), S) for ns in starts_ns]  # Since start_s.
            rare = [source.rare_line(kind)] if pod < 4 and number == rounds // 2 else []
            lines, parts = rare + source.lines(pod, times[len(rare) :]), [labels[pod]]
            for name in ("all", kind, service):
                counts[name] += len(lines)
            counts[kind + " rare"] += len(rare)
            counts["bytes"] += sum(map(len, lines))
            for (s, ns), (before, behind), line in zip(times, map(entry_parts, map(len, lines)), lines):
                parts += before, seconds[s], low[ns & 16383], low[ns >> 14 & 16383], high[ns >> 28], behind, line
            streams.append(field_bytes(1, b"".join(parts)))
        yield snappy(b"".join(streams))


def spooled(requests):
    """Returns the requests as views of a temporary file, because they may be larger than the memory."""
    with tempfile.TemporaryFile() as file:
        ends = [0, *itertools.accumulate(map(file.write, requests))]
        file.flush()
        view = memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
    return [view[start:end] for start, end in zip(ends, ends[1:])]


def queries_of(store, table, start_s):
    times = {"start": start_s, "end": start_s + HOUR_S}
    for name, logql, logsql, _ in table:
        if isinstance(store, VictoriaLogs):
            yield Query(name, LOGSQL_PATH, {"query": logsql, **times}, None)
        else:
            steps = {"start": start_s + 60, "step": 60} if "_over_time" in logql else {"limit": 5000}
            yield Query(name, "/loki/api/v1/query_range", {"query": logql, "nocache": 1, **times, **steps}, None)


def record_reads(bench, store, query):
    store.stop()
    store.start()
    before = store.metrics()
    reply = store.reader.get(query.path, **query.parameters)
    used = store.metrics() - before
    share = used["tide_block_read_bytes_total"] / store.stored_bytes()
    bench.record(store, query.name + ", % of the stored bytes read", 100 * share)
    if isinstance(store, TidemarkWithS3):
        bench.record(store, query.name + ", first run, reads", used["tide_block_reads_total"])
        bench.record(store, query.name + ", first run, ms", reply.seconds * 1e3)


def record_patterns(bench, store, start_s, name, streams, lines):
    """The sum of the counts must be exact, or within 0.1 % if the response says that they are estimates."""
    parameters = {"query": streams, "start": start_s, "end": start_s + HOUR_S, "step": 60, "limit": 10**5}
    timing = repeat([store], Query(name, "/loki/api/v1/patterns", parameters, None), 1, warmup=0)[store]
    body = json.loads(timing.body)
    found = sum(count for pattern in body["data"] for _, count in pattern["samples"])
    if "warnings" not in body or abs(found / lines - 1) > 0.001:
        bench.expect(store, name, found, lines)
    bench.record(store, name + ", CPU ms", timing.mean_cpu_ms)


def run(bench, mb=Size(1000, 1), field_names=0, files=(), generator="requests"):
    start_s, rng, counts = int(time.time()) // 60 * 60 - HOUR_S, random.Random(1), collections.Counter()
    if generator not in ("requests", "applications"):
        raise Failed("--generator is requests or applications")
    if files:
        source = FileLines(rng, counts, files)
    elif generator == "applications":
        source = ApplicationLines(rng, counts, start_s)
    else:
        source = GeneratedLines(rng, counts, start_s, field_names)
    requests, table = spooled(requests_of(source, mb, start_s)), source.queries
    expected = {name: counts[lines] if isinstance(lines, str) else lines for name, _, _, lines in table}
    for spec in bench.specs:
        with bench.open(spec, settings=NO_SELF_SCRAPE) as store:
            is_peer, queries = isinstance(store, VictoriaLogs), list(queries_of(store, table, start_s))
            path = "/insert/loki/api/v1/push?_msg_field=msg" if is_peer else store.logs_path
            bench.record(store, "MB of lines", counts["bytes"] / 1e6)
            bench.record(store, "CPU s per GB", ingest(bench, store, path, requests, IDLE_S) / counts["bytes"] * 1e9)
            for query in () if is_peer else queries:
                record_reads(bench, store, query)
            search(bench, store, queries, count_lines, expected)
            if not is_peer:
                bench.record(store, "peak memory of the queries, MiB", store.probe.peak_rss_bytes() / MIB)
                if store.reader.send("GET", "/loki/api/v1/patterns").status == 400:  # 0.1.0 has no patterns.
                    record_patterns(
                        bench,
                        store,
                        start_s,
                        "patterns of a service",
                        '{service_name="service-3"}',
                        counts["service-3"],
                    )
                    record_patterns(bench, store, start_s, "patterns of all lines", ALL, counts["all"])
            bench.record(store, "disk bytes per line, without Tidemark's WAL", store.stored_bytes() / counts["all"])
