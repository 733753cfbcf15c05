#!/usr/bin/env python3
"""Sends the same log lines to Tidemark and to VictoriaLogs, one after the other, and runs the same queries. README.md explains the figures."""
import argparse
import collections
import hashlib
import json
import lzma
import pathlib
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
import logs  # noqa: E402
import side_by_side  # noqa: E402
from tidemark import snappy  # noqa: E402

SPAN_S = 3600
IDLE_S = 6  # VictoriaLogs has background work every few seconds.
REQUEST_BYTES = 1 << 20
IDS = re.compile(r"\b(?:[0-9a-f]{16}){1,2}\b")

# The name, LogQL and LogsQL. $APP is the app with the most lines, and $ID a trace id.
LINE_QUERIES = (
    ("newest lines", '{app="$APP"}', '{app="$APP"} | sort by (_time desc) | limit 100'),
    ("trace id", '{app!=""} |= "$ID"', '"$ID" | limit 100'),
    ("absent substring", '{app!=""} |= "eadlineExcee"', '~"eadlineExcee" | limit 100'),
)
COUNT_QUERIES = (
    ("volume", 'sum by (app) (count_over_time({app!=""}[1m]))', "* | stats by (_time:1m, app) count() lines"),
    ("case-insensitive regex", 'sum(count_over_time({app!=""} |~ "(?i)error|refused" [1m]))', '~"(?i)error|refused" | stats by (_time:1m) count() lines'),
    ("json", 'sum by (app) (count_over_time({kind="docker"} | json | stream="stdout" [1m]))',
     '{kind="docker"} | unpack_json | filter stream:="stdout" | stats by (_time:1m, app) count() lines'),
    ("logfmt", 'sum(count_over_time({kind="logfmt"} | logfmt | duration > 100ms [1m]))',
     '{kind="logfmt"} | unpack_logfmt | filter duration:>100ms | stats by (_time:1m) count() lines'),
    ("pattern", 'sum by (status) (count_over_time({kind="access"} | pattern `<_>" <status> <_>` [1m]))',
     '{kind="access"} | extract `" <plain:status> ` | stats by (_time:1m, status) count() lines'),
)


class OwnStore(side_by_side.OwnStore):
    push_path = logs.PUSH

    def count(self, query, _, start_s):
        counts = "count_over_time" in query
        steps = {"start": start_s + 60, "step": 60} if counts else {"start": start_s, "limit": 100}
        result = logs.get(self, "query_range", query=query, end=start_s + SPAN_S, nocache=1, **steps)["result"]
        return sum(int(value[1]) if counts else 1 for series in result for value in series["values"])


class VictoriaLogs(side_by_side.VictoriaStore):
    """Keeps lines whole, as Tidemark does. By default it would split those in JSON into fields."""
    name, push_path = "victorialogs", "/insert/loki/api/v1/push?disable_message_parsing=1"

    def count(self, _, query, start_s):
        reply = self.get("/select/logsql/query", query=query, start=start_s, end=start_s + SPAN_S)
        assert reply.status == 200, reply
        return sum(int(json.loads(row).get("lines", 1)) for row in reply.body.splitlines())


def read_entries(path, wanted_bytes, start_s):
    """Returns (nanoseconds, labels, line). The file is repeated with other ids until it has enough bytes. The intervals between its entries
    are scaled to fill the hour; the longest count as a second. No two times are equal, because Tidemark drops duplicates."""
    with (lzma.open if path.endswith(".xz") else open)(path, "rt", encoding="utf-8") as file:
        rows = sorted(map(json.loads, file), key=lambda row: row["ts"])
    gaps = [min(row["ts"] - before["ts"], logs.S) + 10000 for before, row in zip(rows[:1] + rows, rows)]
    copies = max(1, round(wanted_bytes / sum(len(row["line"]) for row in rows)))
    whole, elapsed, entries = copies * sum(gaps), 0, []
    for copy in range(copies):
        def other_id(match):
            return hashlib.md5(b"%d %s" % (copy, match[0].encode())).hexdigest()[:len(match[0])]

        for gap, row in zip(gaps, rows):
            elapsed += gap
            ns = (start_s + 1) * logs.S + elapsed * (SPAN_S - 2) * logs.S // whole
            entries.append((ns, tuple(sorted(row["labels"].items())), IDS.sub(other_id, row["line"]) if copy else row["line"]))
    return entries


def requests_of(entries):
    size, batches = 0, collections.defaultdict(lambda: collections.defaultdict(list))
    for ns, labels, line in entries:
        batches[size // REQUEST_BYTES][labels].append((ns, line))
        size += len(line)
    return [snappy(logs.protobuf_body((dict(labels), rows) for labels, rows in batch.items())) for batch in batches.values()]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--victoria-logs", metavar="PROGRAM", help="without it, only Tidemark is measured")
    parser.add_argument("--mb", type=float, default=200, help="of all lines, shared by the files in proportion to their sizes; 0: each line once")
    parser.add_argument("files", nargs="+", help='lines of JSON: {"labels": {"app": …, "kind": …}, "ts": nanoseconds, "line": …}; may end with .xz')
    options = parser.parse_args()

    start_s = int(time.time()) // 60 * 60 - SPAN_S
    sizes = [sum(len(e[2]) for e in read_entries(path, 0, start_s)) for path in options.files]
    entries = sorted(e for path, size in zip(options.files, sizes) for e in read_entries(path, options.mb * 1e6 * size / sum(sizes), start_s))
    app = collections.Counter(dict(e[1])["app"] for e in entries).most_common(1)[0][0]
    trace_id = next((found for e in entries[len(entries) // 2:] for found in IDS.findall(e[2]) if len(found) == 32), "none")
    queries = {name: [text.replace("$APP", app).replace("$ID", trace_id) for text in texts] + [start_s] for name, *texts in LINE_QUERIES + COUNT_QUERIES}
    size = sum(len(e[2]) for e in entries)
    print(json.dumps({"lines": len(entries), "bytes": size, "streams": len({e[1] for e in entries})}))
    load = side_by_side.Load(requests_of(entries), queries, ("cpu_s_per_gb", size / 1e9), ("bytes_per_line", len(entries)), IDLE_S)
    return side_by_side.compare(OwnStore(), VictoriaLogs(options.victoria_logs) if options.victoria_logs else None, load)


if __name__ == "__main__":
    sys.exit(main())
