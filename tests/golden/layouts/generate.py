"""Writes the archives of this folder with the program in TIDEMARK. tests/support/golden_layouts.py describes them.

    TIDEMARK=PROGRAM PYTHONPATH=tests/support python3 tests/golden/layouts/generate.py VERSION LEVEL [LAYOUT…]

Never write an archive again: it stands for what users of that version have. Level 8 needs a program that writes it.

Each installation gets four parts of data. The first is old enough for a cold store, the second is in recent blocks,
the third in a checkpoint, and the fourth only in the Raft log. The third and fourth are also in the WAL archive, if
there is one. Directories stand for buckets, which have the same objects.

Level 8 is that of an installation which was upgraded from 0.3.0 less than a day ago: its directory begins with the file
`format` that this version wrote. A cluster gets that level by the conversion of such a directory.

The clock of the processes begins at NOW, so the archives do not depend on the date."""

import base64
import contextlib
import dataclasses
import json
import pathlib
import re
import shutil
import sys
import tarfile
import tempfile
import urllib.parse

import golden
import golden_layouts
import logs
import traces
from golden import HEADERS, TENANT, S, expect, post
from golden_layouts import Installation, send
from tidemark import PROGRAM, V1, snappy, v1_series
from waiting import answered, wait_until

# This is 40 minutes into a partition, so no flush becomes due for over two hours.
NOW = 1_790_006_400 + 2400
INTERVAL, SCRAPES, TRACES = 15, 20, 8
LENGTH = INTERVAL * SCRAPES
PARTS = OLD, FLUSHED, CHECKPOINTED, LOGGED = NOW - 60 * 86400, NOW - 3 * LENGTH, NOW - 2 * LENGTH, NOW - LENGTH
LATER_SCRAPES = 6
# The scrapes of each part that a replica misses, and how many seconds it scrapes after the first one.
REPLICAS = {"a": (range(4, 8), 0), "b": (range(12, 16), 2)}
SERVICES = "cart", "küche"
# What the pair sends: two series of targets, and the result of a rule, which stays with the replica that fills a gap.
STICKY = "job:pair:max"
PAIR_SERIES = [*({"__name__": "pair", "job": "shop", "instance": each} for each in SERVICES), {"__name__": STICKY}]

CONFIG = """shards: 2
retention: 0s
logs: {retention: 0s}
traces: {retention: 0s}
self_scrape: {interval: 0s}
ha: {replica_label: replica, cluster_label: cluster}
ruler: {rule_files: [rules.yml], evaluation_interval: 1s}
"""
LATE_RULE_GROUP = "{name: late, rules: [{alert: Late, expr: vector(3), for: 1y}]}"
BUCKET = "blocks: {store: bucket}\n"
# The path must be absolute, and the data directory remembers it. This one is the same in any folder.
COLD = "tiering: {store: /proc/self/cwd/cold, interval: 200ms}\n"
# No other test has these hosts, and free_port() and outgoing connections have higher ports.
ADDRESSES = [f"127.84.77.{n}:15095" for n in (1, 2, 3)]
SINGLE = [{"data": "data", "args": []}]
CLUSTER = [
    {"data": f"data-{n}", "args": ["--seeds", ",".join(ADDRESSES), "--set", "cluster.tcp_port=0"], "address": address}
    for n, address in enumerate(ADDRESSES, 1)
]
NO_SPAN_METRICS = ["--set", "span_metrics.interval=0s"]
READER = [{"data": "reader", "args": ["--set", "blocks.read_only=true", *NO_SPAN_METRICS]}]
TAKE_OVER = ["--set", "blocks.take_over=1"]
SUCCESSOR = [{"data": "data", "args": TAKE_OVER}]


@dataclasses.dataclass
class Layout:
    config: str
    processes: list
    # The store with the WAL archive.
    archive: str | None = None
    has_reader: bool = False


LAYOUTS = {
    "cluster": Layout("", CLUSTER),
    "bucket": Layout(BUCKET, SINGLE, "bucket"),
    "tiered": Layout(COLD, SINGLE, "cold"),
    "two-buckets": Layout(BUCKET + COLD, SINGLE, "bucket"),
    "reader": Layout(BUCKET, SINGLE, "bucket", has_reader=True),
}


# ---- The data ----


def write_of(path, body, headers):
    return {"path": path, "headers": {**HEADERS, **headers}, "body": base64.b64encode(body).decode()}


def remote_write(body):
    return write_of("/api/v1/write", snappy(body), {"Content-Type": V1, "Content-Encoding": "snappy"})


def pair_writes(start, scrapes):
    """Returns a request for each scrape of each replica. Both see the number of the scrape. From NOW on, neither
    misses one."""
    return [
        remote_write(
            b"".join(
                v1_series(
                    {**labels, "cluster": "c", "replica": replica}, [((start + n * INTERVAL + delay) * 1000, float(n))]
                )
                for labels in PAIR_SERIES
            )
        )
        for n in scrapes
        for replica, (missed, delay) in REPLICAS.items()
        if n not in missed or start == NOW
    ]


def delta_write(start, scrapes):
    """Returns a request that adds 1 to a sum, and one observation to a histogram, for each scrape."""
    times = [{"timeUnixNano": str((start + n * INTERVAL) * S)} for n in scrapes]
    observation = {"count": "1", "sum": 1.5, "scale": 0, "positive": {"offset": 0, "bucketCounts": ["1"]}}

    def deltas(point):
        return {"aggregationTemporality": 1, "dataPoints": [{**at, **point} for at in times]}

    metrics = [
        {"name": "sales", "sum": {"isMonotonic": True, **deltas({"asInt": "1"})}},
        {"name": "waits", "exponentialHistogram": deltas(observation)},
    ]
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]})
    return write_of("/v1/metrics", body.encode(), {"Content-Type": "application/json"})


def write_part(tide, start):
    times = list(enumerate(range(start, start + LENGTH, INTERVAL)))
    send(tide, pair_writes(start, range(SCRAPES)))
    # The last request is a retry.
    send(tide, [delta_write(start, scrapes) for scrapes in (range(10), range(10, SCRAPES), range(10, SCRAPES))])
    for service in SERVICES:
        samples = [(t * 1000, n / 4) for n, t in times]
        send(tide, [remote_write(v1_series({"__name__": "load", "service": service}, samples))])
        entries = [(t * S, f"level=info n={n}", {"trace_id": f"{t:032x}"}) for n, t in times]
        expect(logs.push(tide, [({"service": service}, entries)], TENANT), 204)
    spans = [
        traces.Span(t << 96 | t, i + 1, t * S + i, 1000 * n + 1, service, "get", parent_id=i, attributes={"n": n})
        for n, t in times[:TRACES]
        for i, service in enumerate(SERVICES)
    ]
    traces.store(tide, spans, tenant=TENANT)


def delete(tide, start, n):
    """Deletes scrape n of a part by its time, and the lines and spans of the next one by their ids."""
    moment = {"start": start + n * INTERVAL - 1, "end": start + n * INTERVAL + 1}
    part = {"start": start - 1, "end": start + LENGTH - 1}
    post(tide, "/api/v1/admin/tsdb/delete_series", **{"match[]": 'load{service="cart"}'}, **moment)
    post(tide, "/loki/api/v1/delete", query='{service="cart"}', **moment)
    post(tide, "/loki/api/v1/delete", query=f'{{service="cart"}} | logfmt | n = {n + 1}', **part)
    post(tide, "/api/v1/admin/traces/delete", **moment)
    post(tide, "/api/v1/admin/traces/delete", query=f"{{span.n = {n + 1}}}", **part)


# ---- The answers ----


def get(path, **params):
    return f"{path}?{urllib.parse.urlencode(params)}"


def requests_of(start):
    part = {"start": start - 1, "end": start + LENGTH - 1}
    return [
        *(
            get("/api/v1/query", query=f"{name}[{LENGTH}s]", time=part["end"])
            for name in ("pair", STICKY, "sales_total", "waits", "load")
        ),
        get("/loki/api/v1/query_range", query='{service=~".+"}', limit=1000, **part),
        get("/tempo/api/search", q="{}", limit=100, **part),
        *(f"/jaeger/api/v3/traces/{t << 96 | t:032x}" for t in (start, start + (TRACES - 1) * INTERVAL)),
    ]


def responses(tide, parts):
    requests = [request for start in parts for request in requests_of(start)]
    return {request: golden.ask(tide, request) for request in [*requests, "/config/v1/rules"]}


def value(tide, query, at):
    return [float(series["value"][1]) for series in tide.query(query, at, TENANT)]


def verify(tide, level, number, start):
    """Compares a part with what was sent, so that no archive records a wrong answer."""
    end, window = start + LENGTH - 1, f"[{LENGTH}s]"
    found = {
        "pair": [n for name in ("pair", STICKY) for n in value(tide, f"count_over_time({name}{window})", end)],
        "sum": value(tide, f"increase(sales_total{window})", end),
        "histogram": value(tide, f"histogram_count(increase(waits{window}))", end),
        "samples": value(tide, f"sum(count_over_time(load{window}))", end),
        "lines": len(logs.entries(tide, '{service=~".+"}', (start - 1) * S, end * S, TENANT)),
        "spans": len(traces.search(tide, (start - 1) * S, end * S, TENANT)),
    }
    total = [SCRAPES]
    # Each part has had two calls of delete(), each of which takes one sample, two lines and four spans.
    left = {"samples": [2 * SCRAPES - 2], "lines": 2 * SCRAPES - 4, "spans": 2 * TRACES - 8}
    # Level 8 chooses by the order of arrival, and loses a scrape of each part when it changes the replica.
    pair = [SCRAPES - (level == 8)] * len(PAIR_SERIES)
    expected = {"pair": pair, "sum": total, "histogram": total, **left}
    assert found == expected, (number, found)


def continued():
    """Returns the responses after the later writes. They are calculated, and the same whichever replica is chosen."""
    at, window = NOW + LATER_SCRAPES * INTERVAL - 1, f"[{LATER_SCRAPES * INTERVAL}s]"
    values = {
        f"sum(count_over_time(pair{window}))": len(SERVICES) * LATER_SCRAPES,
        f"sum(sum_over_time(pair{window}))": len(SERVICES) * sum(range(LATER_SCRAPES)),
        f"sum(count_over_time({STICKY}{window}))": LATER_SCRAPES,
        f"sum(increase(sales_total{window}))": LATER_SCRAPES,
        f"sum(histogram_count(increase(waits{window})))": LATER_SCRAPES,
    }
    return {
        get("/api/v1/query", query=query, time=at): json.dumps(
            {"status": "success", "data": {"resultType": "vector", "result": [{"metric": {}, "value": [at, str(n)]}]}},
            separators=(",", ":"),
        )
        for query, n in values.items()
    }


def saved_alerts(tide, count):
    """Returns the alerts when their state is saved, which it is before the next evaluation of their group."""

    def evaluations():
        rules = [answered(lambda t=t: tide.get("/api/v1/rules", tenant=t)).json() for t in (None, TENANT)]
        return {group["name"]: group["lastEvaluation"] for each in rules for group in each["data"]["groups"]}

    wait_until(lambda: len(golden.alerts(tide)) == count, tide.log_tail)
    for _ in range(2):
        before = evaluations().items()
        wait_until(lambda before=before: before.isdisjoint(evaluations().items()), tide.log_tail)
    return golden.alerts(tide)


def opening(processes, answers, alerts, *, lost=(), replays=False, promotion=None):
    return {
        "processes": processes,
        "lost": lost,
        "replays": replays,
        "promotion": promotion,
        "responses": answers,
        "continued": continued(),
        "alerts": alerts,
    }


# ---- The installations ----


def begin_at_level_8(folder, data):
    (folder / data).mkdir()
    with tarfile.open(golden.RELEASES / "0.3.0.tar.gz") as release:
        (folder / data / "format").write_bytes(release.extractfile("golden/data/format").read())


def level_of(folder, installation):
    if len(installation.nodes) > 1:
        return answered(lambda: installation.tide.get("/api/v1/status/cluster")).json()["data"]["format"]["level"]
    return int(re.search(r"(?m)^level (\d+)", (folder / installation.tide.data_dir / "format").read_text())[1])


def fill(installation, level, has_cold_store):
    """Writes all parts. Each has a deletion right after its writes, and one at the end. Returns the alerts."""
    tide = installation.tide
    installation.start()
    tide.await_idle()
    post(tide, "/config/v1/rules/shop", golden.RULE_GROUP, 202)
    for start in OLD, FLUSHED:
        write_part(tide, start)
        delete(tide, start, 1)
        golden_layouts.compact(tide)
    flushed = tide.block_stats(TENANT)
    write_part(tide, CHECKPOINTED)
    delete(tide, CHECKPOINTED, 1)
    saved_alerts(tide, 2)
    installation.stop()
    installation.start()
    post(tide, "/config/v1/rules/shop", LATE_RULE_GROUP, 202)
    write_part(tide, LOGGED)
    delete(tide, LOGGED, 1)
    for start in PARTS:
        delete(tide, start, 4)
    alerts = saved_alerts(tide, 3)
    tide.await_idle()  # The stores get the last segment and the last manifests.
    for number, start in enumerate(PARTS):
        verify(tide, level, number, start)
    stats = tide.block_stats(TENANT)
    # Nothing more was flushed, and the blocks still have deleted data.
    assert all(stats[key] == flushed[key] for key in ("samples", "logLines", "spans")), (stats, flushed)
    assert stats["deletions"] > 0, stats
    assert not has_cold_store or 0 < stats["coldBlocks"] < stats["blocks"], stats
    return alerts


def kept_parts(layout, level):
    """Returns the parts that the stores have without the disks."""
    if level > 8:
        return PARTS
    return (OLD,) if layout.archive == "cold" else (OLD, FLUSHED)


def answers_from_stores(tide, kept, answers):
    """Returns the responses of an installation that has attached to the stores. They must be the `answers` of the
    writer for the parts that are kept, and empty for the others.

    There is one exception. A replay does not know which replica STICKY stayed with before its first sample, and begins
    with the preferred one. That response is recorded as it is, and must have the same values as that of the writer."""
    tide.await_idle()
    found = responses(tide, kept)
    for request, response in found.items():
        if response != answers[request]:
            assert urllib.parse.quote(STICKY) in request, (request, response, answers[request])
            assert re.sub(r"\[\d+,", "", response) == re.sub(r"\[\d+,", "", answers[request]), response
            print(f"Another replica is chosen than by the writer: {request}")
    for start in PARTS[len(kept) :]:
        # An unknown trace gets an error.
        lost = {request: golden.ask(tide, request) for request in requests_of(start) if "/jaeger/" not in request}
        assert all(re.search(r'"(result|traces)":\[\]', response) for response in lost.values()), lost
        found |= lost
    return found


def answers_after_takeover(folder, offset_s, kept, answers):
    with tempfile.TemporaryDirectory() as parent:
        copy = shutil.copytree(folder, pathlib.Path(parent, "copy"), ignore=shutil.ignore_patterns("data"))
        with Installation(PROGRAM, copy, SUCCESSOR, offset_s) as successor:
            successor.start()
            return answers_from_stores(successor.tide, kept, answers)


def write(folder, layout, level):
    """Makes the folder of an archive."""
    offset_s = golden_layouts.clock_offset_s(NOW)
    folder.mkdir()
    (folder / "tidemark.yaml").write_text(CONFIG + layout.config, encoding="ascii")
    (folder / "rules.yml").write_text(golden.RULE_FILE, encoding="ascii")
    if level == 8:
        first = layout.processes[0]["data"]
        begin_at_level_8(folder, first)
        if len(layout.processes) > 1:
            with Installation(PROGRAM, folder, [{"data": first, "args": []}], offset_s) as single:
                single.start()
                single.stop()
        if layout.has_reader:
            begin_at_level_8(folder, "reader")
    has_archive = layout.archive is not None and level > 8

    with contextlib.ExitStack() as stack:
        writer = stack.enter_context(Installation(PROGRAM, folder, layout.processes, offset_s))
        alerts = fill(writer, level, COLD in layout.config)
        answers = responses(writer.tide, PARTS)
        openings = {"disks": opening(layout.processes, answers, alerts)}
        if layout.has_reader:
            reader = stack.enter_context(Installation(PROGRAM, folder, READER, offset_s))
            reader.start()
            read = answers_from_stores(reader.tide, kept_parts(layout, level), answers)
            promotion = ["--set", "blocks.read_only=false", *TAKE_OVER]
            alerts = saved_alerts(reader.tide, 3)
            openings = {"reader": opening(READER, read, alerts, replays=True, promotion=promotion)}
            assert level_of(folder, reader) == level
            reader.kill()
        assert level_of(folder, writer) == level
        writer.kill()

    assert all(any(folder.glob(each["data"] + "/shards/*/checkpoint-*")) for each in layout.processes)
    segments = list(folder.glob("**/store/wal/*"))
    assert {path.relative_to(folder).parts[0] for path in segments} == ({layout.archive} if has_archive else set())
    if layout.has_reader:
        shutil.rmtree(folder / "data")
    elif layout.archive:
        openings["takeover"] = opening(
            SUCCESSOR,
            answers_after_takeover(folder, offset_s, kept_parts(layout, level), answers),
            {name: [state, None] for name, (state, _) in alerts.items()},  # The store has no state of alerts.
            lost=["data"],
            replays=True,
        )
    clock_s = NOW + 120
    assert golden_layouts.clock_offset_s(clock_s) > offset_s, "the machine was too slow"
    later = range(LATER_SCRAPES)
    writes = [*pair_writes(NOW, later), delta_write(NOW, later)]
    description = {"level": level, "clock_s": clock_s, "writes": writes, "openings": openings}
    (folder / "layout.json").write_text(json.dumps(description, indent=1), encoding="ascii")
    golden_layouts.shift_file_times(folder, offset_s)


def main():
    version, level, *names = sys.argv[1:]
    for name in names or LAYOUTS:
        with tempfile.TemporaryDirectory() as parent:
            folder = pathlib.Path(parent, "golden")
            write(folder, LAYOUTS[name], int(level))
            # Unlike gzip, xz finds what the replicas of a cluster have in common.
            with tarfile.open(golden_layouts.ARCHIVES / f"{version}-{name}-level-{level}.tar.xz", "x:xz") as archive:
                archive.add(folder, "golden")


if __name__ == "__main__":
    main()
