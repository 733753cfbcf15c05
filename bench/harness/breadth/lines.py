"""The rows that write lines by each protocol, and that read them from memory and from blocks."""

import json
import random
import time
from collections.abc import Callable, Iterator

import logs
from harness.breadth import Request, Run, get
from harness.client import PROTOBUF
from harness.stores import VictoriaLogs
from tidemark import snappy

type Streams = list[tuple[dict[str, str], list[tuple[int, str]]]]

SPAN_S, PODS, NODE_PODS, POD_LINES = 1200, 600, 20, 10
JSON = {"Content-Type": "application/json"}
VERBS = "scanned", "sorted", "loaded", "returned", "delayed", "weighed"
RARE = "P000000007"


def pushes(lines: int, start_s: int, label: str, chance: random.Random) -> Iterator[Streams]:
    """Each node sends some lines of each of its pods in one push."""
    count, number = max(lines // (NODE_PODS * POD_LINES), 1), 0
    for push in range(count):
        at_ns, streams = start_s * logs.S + push * SPAN_S * logs.S // count, []
        for pod in range(push * NODE_PODS, (push + 1) * NODE_PODS):
            entries = []
            for _ in range(POD_LINES):
                level, number = "error" if number % 20 == 0 else "info", number + 1
                line = f'level={level} msg="parcel {chance.choice(VERBS)}" parcel=P{number:09} '
                line += f"depot={chance.randrange(80)} ms={chance.randrange(900)} trace={chance.getrandbits(128):032x}"
                entries.append((at_ns + number % 1000 * 1000, line))
            streams.append(({label: f"app-{pod % 30}", "pod": f"pod-{pod % PODS}"}, entries))
        yield streams


def encodings(prefix: str) -> dict[str, Callable[[Streams], Request]]:
    """`prefix` is what VictoriaLogs has before its paths."""

    def otlp(streams: Streams) -> Request:
        resources = (logs.otlp_body("otlp", *entries, attributes=labels) for labels, entries in streams)
        return Request((prefix and prefix + "/opentelemetry") + "/v1/logs", b"".join(resources), PROTOBUF)

    def bulk(streams: Streams) -> Request:
        documents = [
            json.dumps({"@timestamp": ns // 10**6, "message": line, **labels})
            for labels, entries in streams
            for ns, line in entries
        ]
        fields = "?_msg_field=message&_time_field=@timestamp" if prefix else ""
        return Request(prefix + "/elasticsearch/_bulk" + fields, logs.bulk_body(documents).encode(), JSON)

    loki = prefix + "/loki/api/v1/push"
    return {
        "Loki": lambda streams: Request(loki, snappy(logs.protobuf_body(streams)), PROTOBUF),
        "Loki's JSON": lambda streams: Request(loki, logs.json_body(streams), JSON),
        "OTLP": otlp,
        "Elasticsearch": bulk,
    }


def loki_count(body: bytes) -> int:
    """Returns the number of lines that an answer has or counts, or that of its items."""
    data = json.loads(body)["data"]
    if isinstance(data, list):
        return len(data)
    return sum(len(one["values"]) if "stream" in one else int(one["value"][1]) for one in data["result"])


def victoria_count(body: bytes) -> int:
    rows = [json.loads(line) for line in body.splitlines()]
    return sum(len(row["values"]) if "values" in row else int(row.get("lines", 1)) for row in rows)


def reads(is_victoria: bool, start_s: int) -> Iterator[tuple[str, Request]]:
    times = {"start": start_s, "end": start_s + SPAN_S + 1}
    every, window = '{app=~".+"}', f"[{SPAN_S + 2}s]"
    for row, logql, logsql in (
        ("an id", f'{every} |= "{RARE}"', f"{every} {RARE}"),
        ("one pod", '{pod="pod-7"}', '{pod="pod-7"}'),
        ("the newest errors", every + ' |= "error"', every + " error"),
        ("a regular expression", every + ' |~ "P0+7 .*ms=[0-9]+"', every + ' ~"P0+7 .*ms=[0-9]+"'),
    ):
        peer = get("/select/logsql/query", query=logsql, limit=100, **times)
        yield row, peer if is_victoria else get("/loki/api/v1/query_range", query=logql, limit=100, nocache=1, **times)
    for row, logql, logsql in (
        ("lines by app", every, every),
        ("errors by app", every + ' |= "error"', every + " error"),
        ("slow lines by app", every + " | logfmt | ms > 500", every + " | unpack_logfmt fields (ms) | filter ms:>500"),
    ):
        peer = get("/select/logsql/query", query=logsql + " | stats by (app) count() lines", **times)
        query = f"sum by (app) (count_over_time({logql} {window}))"
        yield row, peer if is_victoria else get("/loki/api/v1/query", query=query, time=times["end"], nocache=1)
    for row, field, selector in ("the pods of an app", "pod", '{app="app-7"}'), ("all apps", "app", every):
        peer = get("/select/logsql/stream_field_values", query=selector, field=field, **times)
        yield row, peer if is_victoria else get(f"/loki/api/v1/label/{field}/values", query=selector, **times)
    peer = get("/select/logsql/streams", query='{app="app-7"}', **times)
    yield "streams", peer if is_victoria else get("/loki/api/v1/series", **{"match[]": '{app="app-7"}'}, **times)


def measure(run: Run, lines: int, seed: int) -> None:
    is_victoria, start_s = isinstance(run.store, VictoriaLogs), int(time.time()) - SPAN_S - 60
    count = victoria_count if is_victoria else loki_count
    (first_row, first), *others = encodings("/insert" if is_victoria else "").items()

    run.write("writing lines: " + first_row, list(map(first, pushes(lines, start_s, "app", random.Random(seed)))))
    # The first query of recent lines leaves an index for the others.
    for row, request in list(reads(is_victoria, start_s))[:1]:
        run.read(f"recent lines: {row}, the first time", request, count, once=True)
    for area in "recent lines", "old lines":
        for row, request in reads(is_victoria, start_s):
            run.read(f"{area}: {row}", request, count)
        run.compact()
    for number, (row, encode) in enumerate(others):
        streams = pushes(lines // 4, start_s, f"source{number}", random.Random(seed))
        run.write("writing lines: " + row, list(map(encode, streams)))
