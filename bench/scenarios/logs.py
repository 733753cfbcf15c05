"""The cost of log lines: ingestion by Loki's push API, disk space, and eight queries in each store's language.

--files have a JSON object for each line: `labels` (with `app` and `kind`), `ts` in nanoseconds, and `line`. They may
end with .xz. The queries with parsers select the kinds `docker` (Docker's JSON), `logfmt` and `access` (a web server's
log). The files are repeated with other trace IDs until they have --mb, which favors the store with the larger
compression window; 0 sends each line once. The CPU time of ingestion includes flush and compaction. Only Tidemark
syncs before it responds. All stores must find the same numbers of lines."""
import collections
import hashlib
import json
import re
import time

from harness import HOUR_S, MIB, Failed
from harness.bench import Size
from harness.pushes import ingest, read_json_lines, search
from harness.queries import Query
from harness.stores import NO_SELF_SCRAPE, Tidemark, VictoriaLogs
from logs import S, protobuf_body
from tidemark import snappy

STORES, SUPPORTS = "tidemark,victorialogs", (Tidemark, VictoriaLogs)
IDLE_S = 6  # VictoriaLogs has background work every few seconds.
LIMIT = 100
IDS = re.compile(r"\b(?:[0-9a-f]{16}){1,2}\b")
LOGSQL_PATH = "/select/logsql/query"

# The name, LogQL and LogsQL. $APP is the app with the most lines, and $ID a trace id.
QUERIES = (
    ("newest lines", '{app="$APP"}', '{app="$APP"} | sort by (_time desc) | limit 100'),
    ("trace id", '{app!=""} |= "$ID"', '"$ID" | limit 100'),
    ("absent substring", '{app!=""} |= "eadlineExcee"', '~"eadlineExcee" | limit 100'),
    ("volume", 'sum by (app) (count_over_time({app!=""}[1m]))', "* | stats by (_time:1m, app) count() lines"),
    (
        "case-insensitive regex",
        'sum(count_over_time({app!=""} |~ "(?i)error|refused" [1m]))',
        '~"(?i)error|refused" | stats by (_time:1m) count() lines',
    ),
    (
        "json",
        'sum by (app) (count_over_time({kind="docker"} | json | stream="stdout" [1m]))',
        '{kind="docker"} | unpack_json | filter stream:="stdout" | stats by (_time:1m, app) count() lines',
    ),
    (
        "logfmt",
        'sum(count_over_time({kind="logfmt"} | logfmt | duration > 100ms [1m]))',
        '{kind="logfmt"} | unpack_logfmt | filter duration:>100ms | stats by (_time:1m) count() lines',
    ),
    (
        "pattern",
        'sum by (status) (count_over_time({kind="access"} | pattern `<_>" <status> <_>` [1m]))',
        '{kind="access"} | extract `" <plain:status> ` | stats by (_time:1m, status) count() lines',
    ),
)


def entries_of(rows, copies, start_s):
    """Yields (nanoseconds, labels, line). The intervals between the rows are scaled to fill the hour; the longest count
    as a second. No two times are equal, because Tidemark drops duplicates."""
    rows = sorted(rows, key=lambda row: row["ts"])
    gaps = [min(row["ts"] - before["ts"], S) + 10000 for before, row in zip(rows[:1] + rows, rows)]
    whole, elapsed = copies * sum(gaps), 0
    for copy in range(copies):

        def other_id(match):
            return hashlib.md5(b"%d %s" % (copy, match[0].encode())).hexdigest()[: len(match[0])]

        for gap, row in zip(gaps, rows):
            elapsed += gap
            ns = (start_s + 1) * S + elapsed * (HOUR_S - 2) * S // whole
            yield ns, tuple(sorted(row["labels"].items())), IDS.sub(other_id, row["line"]) if copy else row["line"]


def requests_of(entries):
    """Yields requests with a MiB of lines."""
    size, batches = 0, collections.defaultdict(lambda: collections.defaultdict(list))
    for ns, labels, line in entries:
        batches[size // MIB][labels].append((ns, line))
        size += len(line)
    for batch in batches.values():
        yield snappy(protobuf_body((dict(labels), rows) for labels, rows in batch.items()))


def queries_of(store, app, trace_id, start_s):
    for name, *texts in QUERIES:
        logql, logsql = (text.replace("$APP", app).replace("$ID", trace_id) for text in texts)
        times = {"start": start_s, "end": start_s + HOUR_S}
        if isinstance(store, VictoriaLogs):
            yield Query(name, LOGSQL_PATH, {"query": logsql, **times}, None)
        else:
            more = {"start": start_s + 60, "step": 60} if "count_over_time" in logql else {"limit": LIMIT}
            yield Query(name, "/loki/api/v1/query_range", {"query": logql, "nocache": 1, **times, **more}, None)


def count_lines(query, body):
    if query.path == LOGSQL_PATH:
        return sum(int(json.loads(row).get("lines", 1)) for row in body.splitlines())
    values = [value[1] for series in json.loads(body)["data"]["result"] for value in series["values"]]
    return sum(map(int, values)) if "step" in query.parameters else len(values)


def run(bench, files=(), mb=Size(200, 0)):
    if not files:
        raise Failed("it needs --files")
    start_s, tables = int(time.time()) // 60 * 60 - HOUR_S, list(map(read_json_lines, files))
    size = sum(len(row["line"]) for rows in tables for row in rows)
    copies = max(1, round(mb * 1e6 / size))
    entries = sorted(entry for rows in tables for entry in entries_of(rows, copies, start_s))
    requests, lines = list(requests_of(entries)), [line for _, _, line in entries]
    app, app_lines = collections.Counter(dict(labels)["app"] for _, labels, _ in entries).most_common(1)[0]
    trace_id = next(
        (each for line in lines[len(lines) // 2 :] for each in IDS.findall(line) if len(each) == 32), "none"
    )
    expected = {
        "newest lines": min(LIMIT, app_lines),
        "trace id": min(LIMIT, sum(trace_id in line for line in lines)),
        "volume": len(lines),
    }
    for spec in bench.specs:
        with bench.open(spec, settings=NO_SELF_SCRAPE) as store:
            cpu_s = ingest(bench, store, store.logs_path, requests, IDLE_S)
            bench.record(store, "CPU s per GB", cpu_s / (copies * size) * 1e9)
            search(bench, store, queries_of(store, app, trace_id, start_s), count_lines, expected)
            bench.record(store, "disk bytes per line, without Tidemark's WAL", store.stored_bytes() / len(lines))
