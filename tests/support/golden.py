"""One program writes a data directory and a backup, and another one must give the same answers from them: a later
version, or the program of another architecture.

    PYTHONPATH=tests/support python3 tests/support/golden.py tests/golden/VERSION.tar.gz

The files are tidemark.yaml, rules.yml, data/, backup/ and answers.json, which has each request with its response. So a
reader needs nothing else, and what is written here may change without a change of older files.

0.2.0-level-6.tar.gz was written by 0.2.0 in a directory of format level 6. Its log has entries that no later version
writes, and that all of them must apply as 0.2.0 did.

0.3.0-level-7.tar.gz was written by 0.3.0 in a directory of format level 7, and serves the same purpose. After its
checkpoints, its log also has a flush that ends at once, samples that came during the flush, pushes with the references
that their series got from it, and an HA pair that the rules of level 8 would merge differently."""
import contextlib
import json
import math
import os
import pathlib
import random
import re
import shutil
import sys
import tarfile
import tempfile
import urllib.parse

import backups
import logs
import traces
from cluster import Cluster
from tidemark import PROGRAM, STALE_BITS, Tidemark, histogram, v1_metadata, v1_series
from waiting import answered, eventually, wait_until

RELEASES = pathlib.Path(__file__).resolve().parents[1] / "golden"
START, HOUR, S = 1_700_006_400, 3600, 10**9
END = START + 3 * HOUR
# So early that no compaction merges its block with others, which would index it again.
INDEXED_START = START - 3000 * 24 * HOUR
# Each kind of term of the text index: words, one behind an escape, a fraction and a long id.
RARE_TEXT = "Checksum\nmismatch after 12.75ms in " + "c0ffee42" * 8
TENANT = "team-a"
HEADERS = {"X-Scope-OrgID": TENANT}
CONFIG = """shards: 2
retention: 0s
query: {timeout: 5m, lookback_delta: 5m}
ha: {replica_label: replica, cluster_label: cluster}
span_metrics: {dimensions: [ok]}
limits:
  tenants:
    - {name: team-a, max_global_series_per_user: 100000}
ruler: {rule_files: [rules.yml], evaluation_interval: 1s}
"""
# With this, even a small checkpoint is stored in fragments.
FRAGMENTS_CONFIG = "storage: {checkpoint_threshold: 64KiB}\n"
RULE_FILE = "groups: [{name: in-file, rules: [{alert: Pending, expr: vector(1), for: 100y}]}]\n"
RULE_GROUP = "{name: managed, rules: [{record: one, expr: vector(1)}, {alert: Firing, expr: vector(2), labels: {value: '{{ $value }}'}}]}"
DASHBOARD = {"uid": "shop", "title": "Shop", "panels": [{"type": "stat", "targets": [{"expr": "sum(load)"}]}]}
# Bytes above 127 are negative in a char of amd64, and positive in one of arm64.
SERVICES = ("cart", "zoo", "küche", "店")
# With the NaNs that amd64 and arm64 compute.
SPECIAL_VALUES = (
    0.0,
    -0.0,
    math.inf,
    -math.inf,
    0xFFF8 << 48,
    0x7FF8 << 48,
    STALE_BITS,
    5e-324,
    1.7e308,
    2.0**63,
    -(2.0**63),
    1e19,
    0.1,
)


def expect(reply, status):
    if reply.status != status:
        raise AssertionError("expected %d: %r" % (status, reply))


def post(tide, path, body=None, status=204, **params):
    expect(tide.request("POST", path + "?" + urllib.parse.urlencode(params), body, HEADERS), status)


def growing_histogram(t):
    """Has each form of a column, gains buckets, and is reset."""
    n = (t - START) // 60 % 100
    positive, negative = (7, n // 9, n * 2 // 3, n**3, 500 * n + n % 7, n // 30 * 9000), (1,) * (1 + n // 25)
    count = sum(positive + negative) + n
    return histogram(t * 1000, count, n / 3, 1, (n, 0.001), [(0, positive)], [(-(n // 25), negative)])


def write_hour(tide, hour):
    """Writes all three signals. Samples come last first for one series, so that some are out of order."""
    rng = random.Random(hour)
    times = range(START + hour * HOUR, START + (hour + 1) * HOUR, 60)
    values = {
        "requests_total": lambda t: float((t - START) % 7000 * 3 + rng.randrange(60)),
        "load": lambda t: rng.randrange(10_000) / 100,
        "noise": lambda t: rng.random() * 10 ** rng.randrange(-3, 4),
        "special": lambda t: rng.choice(SPECIAL_VALUES),
    }
    body = v1_metadata("load", 2, "The load.", "percent")
    for i, service in enumerate(SERVICES):
        for name, value in values.items():
            body += v1_series(
                {"__name__": name, "service": service}, [(t * 1000 + rng.randrange(1 + i), value(t)) for t in times]
            )
        body += v1_series(
            {"__name__": "seconds", "service": service},
            [],
            [({"trace_id": "%032x" % (hour + 1)}, 0.25, times[0] * 1000)],
            [
                histogram(t * 1000, 6 * n, n / 3, schema=i, positive=[(-2, (n, 2 * n)), (3, (3 * n,))], integers=i < 2)
                for t in times[::5]
                for n in [(t - START) // 60 + 1]
            ],
        )
    body += v1_series({"__name__": "seconds", "service": "columns"}, [], [], map(growing_histogram, times))
    expect(tide.write(body, tenant=TENANT), 204)
    for t in reversed(times[::20]):
        expect(tide.write(v1_series({"__name__": "late"}, [(t * 1000, t / 7)]), tenant=TENANT), 204)

    def entry(t):
        line = "level=%s user=%s took=%.3f id=%x" % (
            rng.choice(("info", "error")),
            rng.choice(SERVICES),
            rng.random(),
            rng.getrandbits(64),
        )
        return t * S + rng.randrange(S), line, {"trace_id": "%032x" % t}

    expect(
        logs.push(tide, [({"service": service}, [entry(t) for t in times[::2]]) for service in SERVICES], TENANT), 204
    )
    traces.store(
        tide,
        [
            traces.Span(
                t << 96 | t,
                i + 1,
                t * S + i,
                rng.randrange(S),
                service,
                "get " + service,
                parent_id=i,
                kind=traces.SERVER,
                status=rng.randrange(3),
                attributes={
                    "n": rng.randrange(-5, 5),
                    "share": rng.random(),
                    "zero": rng.choice((0.0, -0.0)),
                    "ok": i > 1,
                    "list": [service, 1],
                    "raw": b"\xff\x00",
                },
                events=[traces.Event(t * S + 9, "retry", {"after": 0.5})],
                links=[traces.Link(7, 8, {})],
            )
            for t in times[::6]
            for i, service in enumerate(SERVICES)
        ],
        tenant=TENANT,
    )
    write_repeats(tide, hour)


def write_repeats(tide, hour):
    """Writes what format level 7 tells apart: events, deltas and exemplars of one time, and the value of an HA replica
    after the stale marker of the other."""
    ms = (START + hour * HOUR + 30) * 1000
    documents = ['{"@timestamp":%d}' % ms] * 3
    for ids in None, "abc":
        expect(
            logs.post(tide, "/events/_bulk?extra_label=service=events", logs.bulk_body(documents, ids), tenant=TENANT),
            200,
        )
    for change in 1, 10, 1:  # The last is a retry.
        points = [{"timeUnixNano": str(ms * 10**6), "asDouble": change}] * 2
        metric = {"name": "deltas", "sum": {"aggregationTemporality": 1, "dataPoints": points}}
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})
        expect(logs.post(tide, "/v1/metrics", body, "application/json", tenant=TENANT), 200)
    for replica, samples in ("a", [(ms, 1.0), (ms + 15000, STALE_BITS), (ms + 30000, 3.0)]), ("b", [(ms + 17000, 2.0)]):
        labels = {"__name__": "pair", "cluster": "c", "replica": replica}
        exemplars = [({"n": n}, 1.0, samples[0][0]) for n in "12"]
        expect(tide.write(v1_series(labels, samples, exemplars), tenant=TENANT), 204)


def write_indexed_lines(tide):
    """Writes enough lines for a text index and columns of fields. They have a block of their own, on a day that no
    deletion touches, because queries do not use the columns of a chunk with deleted lines."""
    entries = []
    for i in range(2400):
        fields = {"user": SERVICES[i % 4], "size": i % 260, "note": RARE_TEXT if i == 7 else "ok"}
        pairs = " ".join("%s=%s" % field for field in fields.items())
        line = pairs if i % 3 == 0 else json.dumps({"http": {"status": 200 + i % 5}, **fields})
        entries.append(((INDEXED_START + i) * S, line, {"zone": "north"} if i == 9 else {}))
    expect(logs.push(tide, [({"app": "indexed"}, entries)], TENANT), 204)


def write_long_series(tide):
    """Writes series that get summaries, on the day of the indexed lines."""
    rng, times = random.Random(1), range(INDEXED_START, INDEXED_START + 20 * HOUR, 15)
    for shape, value in {
        "counter": lambda t: float((t - INDEXED_START) % 50_000 * 10**6 + rng.randrange(10**7)),
        "gauge": lambda t: STALE_BITS if t == times[2000] else float(rng.randrange(10**6)),
    }.items():
        body = v1_series({"__name__": "long_total", "shape": shape}, [(t * 1000, value(t)) for t in times])
        expect(tide.write(body, tenant=TENANT), 204)


def write_sealed_chunks(tide):
    """Writes series that fill several chunks in the second hour: two that share their timestamps, and some that do not."""
    rng, times = random.Random(2), range(START + HOUR, START + 2 * HOUR, 10)
    for i in range(8):
        samples = [(t * 1000 + (rng.randrange(5000) if i > 1 else 0), float(rng.randrange(10**i + 1))) for t in times]
        expect(tide.write(v1_series({"__name__": "dense", "n": str(i)}, samples), tenant=TENANT), 204)


def delete_by_ids(tide, number):
    """The tombstones have hashes of lines and spans, in blocks and in heads."""
    post(tide, "/loki/api/v1/delete", query="{} | logfmt | took =~ `0.%d.*`" % number, start=0)
    post(tide, "/api/v1/admin/traces/delete", query="{span.n = %d}" % number, start=0)


def requests():
    def get(path, **params):
        return path + "?" + urllib.parse.urlencode({"start": START, "end": END, **params})

    return [
        "/api/v1/query?"
        + urllib.parse.urlencode(
            {"query": '{__name__=~"requests_total|load|noise|special|seconds|late|deltas|pair|dense"}[4h]', "time": END}
        ),
        *(
            get("/api/v1/query_range", query=query, step=900)
            for query in (
                "sum(rate(requests_total[10m]))",
                "stddev(noise)",
                "topk(1, load)",
                "max_over_time(special[3m])",
                "sum(rate(seconds[20m]))",
            )
        ),
        *(
            get("/api/v1/query", query=function + "(long_total[18h])", time=INDEXED_START + 19 * HOUR)
            for function in ("increase", "min_over_time", "max_over_time", "avg_over_time")
        ),
        get("/api/v1/label/service/values"),
        get("/api/v1/query_exemplars", query="seconds"),
        "/api/v1/metadata?metric=load",
        *(
            get("/loki/api/v1/query_range", query=query, limit=1000, step=900)
            for query in (
                '{service=~".+"}',
                '{service="zoo"} |= "küche"',
                '{service=~".+"} | trace_id="%032x"' % (START + 120),
                'sum by (user) (sum_over_time({service=~".+"} | logfmt | unwrap took [15m]))',
            )
        ),
        *(
            get(
                "/loki/api/v1/query_range",
                query=query,
                start=INDEXED_START,
                end=INDEXED_START + HOUR,
                limit=3,
                step=900,
            )
            for query in (
                *('{app="indexed"} |= "%s"' % text for text in (" after ", "hecksu", "12.75", "ffee42c0", "ü", "店")),
                '{app="indexed"} | json | note=' + json.dumps(RARE_TEXT),
                '{app="indexed"} | json | zone=~"nor.+"',
                'sum by (user, http_status) (count_over_time({app="indexed"} | json | __error__="" [15m]))',
                'sum by (user) (sum_over_time({app="indexed"} | logfmt | size != "" | unwrap size [15m]))',
            )
        ),
        get(
            "/loki/api/v1/query",
            query='sum by (detected_level) (count_over_time({app="indexed"} [2h]))',
            time=INDEXED_START + HOUR,
        ),
        *("/tempo/api/v2/traces/%032x" % (t << 96 | t) for t in range(START, END, HOUR // 2)),
        *(
            get("/tempo/api/search", q=query, limit=100)
            for query in ("{}", '{resource.service.name = "küche" && span.n < 0}')
        ),
        *(
            get("/tempo/api/metrics/query_range", q="{} | %s by (name)" % function, step="30m", exemplars=0)
            for function in (
                "sum_over_time(span.n)",
                "min_over_time(span.zero)",
                "max_over_time(span.zero)",
                "quantile_over_time(duration, 0.7)",
            )
        ),
        "/config/v1/rules",
        "/api/v1/dashboards/shop",
    ]


def ask(tide, request):
    """Returns the response without the statistics of Loki and Tempo, which depend on time and on where the data is, and
    without the version of a dashboard, which a restore changes."""
    reply = answered(lambda: tide.request("GET", request, headers=HEADERS))
    expect(reply, 200)
    return re.sub(r'"stats":\{"summary":\{[^}]*\}\}|"metrics":\{[^}]*\}|"version":\d+', "", reply.body.decode())


def coarse_quantiles(response):
    """Replaces durations by their buckets in 0.1.0, within which its quantiles of TraceQL could be anywhere."""
    return re.sub(r'(?<="value":)[\d.e-]+', lambda n: str(math.ceil(math.log2(float(n[0]) * 1e9) - 1e-9)), response)


def alerts(tide):
    """Returns the state and the start of each alert."""
    return {
        alert["labels"]["alertname"]: [alert["state"], alert["activeAt"]]
        for tenant in (None, TENANT)
        for alert in answered(lambda: tide.get("/api/v1/alerts", tenant=tenant)).json()["data"]["alerts"]
    }


def process(program, folder, data, env=None, args=()):
    """Returns a process that has not started yet. A relative path of its data starts at the folder."""
    # Alert state belongs to the path of its rule file, so that must be the same in any folder.
    tide = Tidemark(data, args=["--config.file", "tidemark.yaml", *args], prefix=["env", "-C", str(folder)], env=env)
    tide.program = os.path.abspath(program)
    return tide


@contextlib.contextmanager
def running(program, folder, data, env=None):
    with process(program, folder, str(folder / data), env) as tide:
        yield tide


def write(program, folder):
    """Makes the folder. Its first hour is in blocks, the second in a checkpoint, and the third only in the Raft log."""
    folder.mkdir()
    (folder / "tidemark.yaml").write_text(CONFIG + FRAGMENTS_CONFIG, encoding="ascii")
    (folder / "rules.yml").write_text(RULE_FILE, encoding="ascii")
    with running(program, folder, "data") as tide:
        post(tide, "/config/v1/rules/shop", RULE_GROUP, 202)
        post(tide, "/api/v1/dashboards", json.dumps(DASHBOARD), 200)
        write_indexed_lines(tide)
        write_long_series(tide)
        post(tide, "/api/v1/admin/compact", wait="true")
        write_hour(tide, 0)
        post(tide, "/api/v1/admin/compact", wait="true")
        write_hour(tide, 1)
        write_sealed_chunks(tide)
        delete_by_ids(tide, 1)
        wait_until(lambda: len(alerts(tide)) == 2, tide.log_tail)
        if tide.stop() != 0:
            raise AssertionError(tide.log_tail())
        (folder / "tidemark.yaml").write_text(CONFIG, encoding="ascii")
        tide.start()
        write_hour(tide, 2)
        delete_by_ids(tide, 2)
        deleted = {"start": START + 600, "end": START + 1200}
        post(tide, "/api/v1/admin/tsdb/delete_series", **{"match[]": "load"}, **deleted)
        post(tide, "/loki/api/v1/delete", query='{service="cart"}', **deleted)
        post(tide, "/api/v1/admin/traces/delete", **deleted)
        wait_until(lambda: len(alerts(tide)) == 2, tide.log_tail)
        answers = {
            "fine_quantiles": True,
            "responses": {request: ask(tide, request) for request in requests()},
            "alerts": alerts(tide),
        }
        tide.kill()
    (folder / "answers.json").write_text(json.dumps(answers, indent=1), encoding="ascii")
    # A backup flushes the heads, so it is made of a copy.
    shutil.copytree(folder / "data", folder / "copy")
    with running(program, folder, "copy") as tide:
        backups.run("backup", tide, str(folder / "backup"), program=program)
    shutil.rmtree(folder / "copy")


def upgrade_config(folder):
    """Takes the step that the changelog asks for at the upgrade to 0.5.0."""
    config = folder / "tidemark.yaml"
    config.write_text(config.read_text(encoding="utf-8").replace("otlp: {delta: cumulative}\n", ""), encoding="utf-8")


def unpack(version, parent):
    """Unpacks the files of a release, and returns their folder."""
    with tarfile.open(RELEASES / (version + ".tar.gz")) as archive:
        archive.extractall(parent)
    folder = pathlib.Path(parent, "golden")
    upgrade_config(folder)
    return folder


def compare_response(test, found, expected):
    # In pieces, for a readable difference.
    test.assertEqual(found.split("},"), expected.split("},"))


def compare_responses(test, tide, folder, source):
    """Asserts that a process gives the responses that are recorded in the folder."""
    answers = json.loads((folder / "answers.json").read_text(encoding="ascii"))
    for request, expected in answers["responses"].items():
        with test.subTest(source=source, request=request):
            found = ask(tide, request)
            if re.match("/tempo/.*quantile_over_time", request) and "fine_quantiles" not in answers:
                found, expected = coarse_quantiles(found), coarse_quantiles(expected)
            compare_response(test, found, expected)


def cluster_of(version, parent):
    """Returns a cluster that has not started yet, and the folder with its responses. Its first node has the directory of
    a release, and founds the cluster at the format level of that."""
    folder = unpack(version, parent)
    cluster = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=2, more="retention: 0s\n")
    shutil.copytree(folder / "data", cluster.ingesters[0].data_dir, dirs_exist_ok=True)
    return cluster, folder


def check(test, program, folder, env=None):
    """Asserts that the program gives the recorded answers from the data directory, after a compaction, and from the
    backup. Changes the folder."""
    answers = json.loads((folder / "answers.json").read_text(encoding="ascii"))

    def compare(tide, source):
        compare_responses(test, tide, folder, source)
        eventually(lambda: test.assertEqual(alerts(tide), answers["alerts"], source))

    with running(program, folder, "data", env) as tide:
        compare(tide, "data directory")
        post(tide, "/api/v1/admin/compact", wait="true")
        compare(tide, "compacted")
    with running(program, folder, "restored", env) as tide:
        backups.run("restore", tide, str(folder / "backup"), program=program)
        compare(tide, "backup")


def main():
    with tempfile.TemporaryDirectory() as name, tarfile.open(sys.argv[1], "x:gz") as archive:
        write(PROGRAM, pathlib.Path(name, "golden"))
        archive.add(name + "/golden", "golden")


if __name__ == "__main__":
    main()
