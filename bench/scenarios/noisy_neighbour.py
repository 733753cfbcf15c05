"""How much a tenant with a high load slows down another tenant.

The good tenant writes 200 samples and runs a small query 50 times a second, first alone and then while the bad tenant
sends one of --loads as fast as it can; `all` is one client of each. The bad clients have the lowest priority. The run
fails if a request of the good tenant is rejected, or if its p99 latency more than doubles and exceeds --bound-ms. If
as many requests with logs are rejected as stored, they came at twice the rate that the store could take."""
import concurrent.futures
import contextlib
import itertools
import json
import multiprocessing
import os
import random
import time
import urllib.parse

from harness.bench import Size
from harness.client import REMOTE_WRITE, WRITE_PATH, Client
from harness.results import percentile
from harness.stores import Tidemark
from tidemark import snappy, v1_series
from waiting import wait_until

STORES, SUPPORTS = "tidemark", Tidemark
GOOD_SERIES, SERIES_PER_WRITE = 2000, 200
GOOD_QUERIES = ("sum by (g) (rate(good_total[5m]))", 'good_total{n="00007"}', "count(good_total)", "1")
PACE_S = 0.02
# Each client of a flood of logs has many connections, which together overfill the queue. They pause after a rejection.
LOGS_CONNECTIONS, LOGS_PAUSE_S = 16, 0.5
DELETE = "/api/v1/admin/tsdb/delete_series"
HEAVY_QUERIES = (
    "sum(rate(bad_wide[1h]))",
    "quantile_over_time(0.9, bad_wide[1h:1s])",
    "bad_wide * on (n) group_left () bad_wide",
    'count({n=~"(.*0.*|.*1.*|(a|b|c)*x?.*)+"})',
    "topk(100000, sort(bad_wide))",
    'count_values("v", bad_wide + bad_wide)',
)


def now_ms():
    return int(time.time() * 1000)


def write(series):
    return WRITE_PATH, snappy(b"".join(series)), REMOTE_WRITE


def form(path, fields):
    body = urllib.parse.urlencode(fields, doseq=True).encode()
    return path, body, {"Content-Type": "application/x-www-form-urlencoded"}


# ---- Loads. Each yields (path, body, headers) without end. `me` is the number of the client. ----


def good_writes():
    for first in itertools.cycle(range(0, GOOD_SERIES, SERIES_PER_WRITE)):
        sample, numbers = (now_ms(), float(now_ms() % 100000)), range(first, first + SERIES_PER_WRITE)
        yield write(v1_series({"__name__": "good_total", "g": str(n % 9), "n": f"{n:05}"}, [sample]) for n in numbers)


def good_queries():
    return itertools.cycle(form("/api/v1/query", {"query": text}) for text in GOOD_QUERIES)


def new_series(me):
    for batch in itertools.count():
        labels = {"__name__": "bad_new", "client": str(me), "batch": str(batch), "text": "x" * 200}
        yield write(v1_series({**labels, "n": str(n)}, [(now_ms(), 1)]) for n in range(2000))


def large_bodies(me):
    labels = {"__name__": "bad_body", **{f"label{n:02}": "v" * 1000 for n in range(25)}}
    return itertools.repeat(write([v1_series(labels, [(1000, 1)])] * 1500))


def exemplars(me):
    def series(n, ms):
        labels = {"__name__": "bad_seen", "client": str(me), "n": str(random.randrange(10**9)), "text": "a" * 1500}
        return v1_series(labels, [(ms, 1)], [({"trace_id": f"{n:032}"}, 1, ms)])

    while True:
        yield write(series(n, now_ms()) for n in range(500))


def heavy_queries(me):
    while True:
        text, now = HEAVY_QUERIES[me % len(HEAVY_QUERIES)], int(time.time())
        yield form("/api/v1/query_range", {"query": text, "start": now - 3600, "end": now, "step": 1})


def slow_patterns(me):
    """Slow regular expressions for long values, in each call that accepts matchers."""
    selector = '{text=~".*(a|aa|b)*(a?){20}%d.*[ab]{400}c"}' % me
    calls = (("series", "match[]"), ("query_exemplars", "query"), ("query", "query"), ("labels", "match[]"))
    while True:
        path, name = random.choice(calls)
        yield form("/api/v1/" + path, {name: selector, "start": 0, "end": int(time.time())})


def many_selectors(me):
    return itertools.repeat(form("/api/v1/series", {"match[]": ["bad_wide"] * 10000}))


def deletions(me):
    for batch in itertools.count():
        ms, name = now_ms(), f"bad_gone_{me}_{batch}"
        samples = [(ms - k * 1000, k) for k in range(20)]
        yield write(v1_series({"__name__": name, "n": str(n)}, samples) for n in range(200))
        yield form(DELETE, {"match[]": name, "start": ms / 1000 - 10})
        yield form(DELETE, {"match[]": "bad_wide", "start": ms / 1000 - 1})
        yield form(DELETE, {"match[]": name})


def slow_deletions(me):
    """Deletions that take long to find their series."""
    return (form(DELETE, {"match[]": '{text=~".*a[ab]{300}b%d_%d"}' % (me, n)}) for n in itertools.count())


def logs(me):
    """1 MB of lines in each request. Unlike a generator, the result may be shared by threads."""
    line = "level=info msg=done user=%d trace_id=%032x path=/api/orders/%d duration=%.3fms"
    lines, streams = [line % (n % 97, random.getrandbits(128), n, random.random()) for n in range(400)], []
    for pod in range(20):
        values = [[f"@{pod:03}{n:03}", text] for n, text in enumerate(random.sample(lines, len(lines)))]
        streams.append({"stream": {"app": "bad", "pod": f"{me}-{pod}"}, "values": values})
    body, headers = json.dumps({"streams": streams}).encode(), {"Content-Type": "application/json"}
    return iter(lambda: (Tidemark.logs_path, body.replace(b"@", b"%d" % now_ms()), headers), None)


BAD = {
    load.__name__.replace("_", "-"): load
    for load in (
        new_series,
        large_bodies,
        exemplars,
        heavy_queries,
        slow_patterns,
        many_selectors,
        deletions,
        slow_deletions,
        logs,
    )
}


# ---- Clients. Each is a process. ----


def bad_client(write_port, query_port, load, me):
    # The clients' own work is not measured. Those for logs must keep up with the server's threads for logs.
    os.nice(10 if load is logs else 19)
    requests = load(me)

    def flood(_):
        writer, reader = Client(write_port, "bad"), Client(query_port, "bad")
        for path, body, headers in requests:
            client, status = writer if path in (WRITE_PATH, Tidemark.logs_path) else reader, None
            with contextlib.suppress(OSError):
                status = client.send("POST", path, body, headers).status
            if load is logs and status != 204:
                time.sleep(random.uniform(0, 2 * LOGS_PAUSE_S))

    connections = LOGS_CONNECTIONS if load is logs else 1
    with concurrent.futures.ThreadPoolExecutor(connections) as pool:
        list(pool.map(flood, range(connections)))


def good_client(port, load, seconds):
    """Returns all replies."""
    client, replies, deadline = Client(port, "good"), [], time.monotonic() + seconds
    for request in load():
        replies.append(client.send("POST", *request))
        if time.monotonic() > deadline:
            return replies
        time.sleep(max(0, PACE_S - replies[-1].seconds))


def good_tenant_beside(bench, store, bad_loads, seconds):
    """Returns the replies to the good tenant's writes and queries. `bad_loads` has (load, number of the client)."""
    ports = store.writer.port, store.reader.port
    bad = [multiprocessing.Process(target=bad_client, args=(*ports, *each), daemon=True) for each in bad_loads]
    for process in bad:
        process.start()
    time.sleep(bench.duration(1))
    with multiprocessing.Pool(2) as pool:
        replies = pool.starmap(good_client, [(ports[0], good_writes, seconds), (ports[1], good_queries, seconds)])
    for process in bad:
        bench.expect(store, "exit status of a bad client", process.exitcode, None)
        process.terminate()
        process.join()
    wait_until(lambda: not Client(store.reader.port, "bad").data("/api/v1/status/active_queries"))
    return dict(zip(("writes", "queries"), replies))


def write_wide_series(store, count):
    ms = now_ms()
    samples = [(ms - k * 15000, k) for k in range(40, 0, -1)]

    def series(n):
        labels = {"__name__": "bad_wide", "n": str(n), "text": f"a{n}" + "ab" * 700}
        return v1_series(labels, samples, [({"trace_id": str(n)}, 1, ms)])

    for first in range(0, count, 500):
        Client(store.writer.port, "bad").post(*write(map(series, range(first, min(count, first + 500)))))


def measure(bench, store, cases, series, seconds, bound_ms):
    write_wide_series(store, series)
    good_tenant_beside(bench, store, [], bench.duration(2))  # Creates its series.
    allowed_ms = {}
    for case, bad_loads in {"alone": [], **cases}.items():
        before = store.metrics()
        for what, replies in good_tenant_beside(bench, store, bad_loads, bench.duration(seconds)).items():
            name, times = f"{case}: {what}", [reply.seconds * 1e3 for reply in replies]
            p99 = percentile(times, 0.99)
            limit = allowed_ms.setdefault(what, max(bound_ms, 2 * p99))
            bench.record(store, name + ", p99 ms", p99)
            bench.record(store, name + ", max ms", max(times))
            bench.expect(store, f"{name}, p99 is at most {limit:.0f} ms", p99 <= limit, True)
            bench.expect(store, name + ", rejected", [reply for reply in replies if reply.status // 100 != 2], [])
        if case in ("logs", "all"):
            grown = store.metrics() - before
            for outcome, code in (("stored", "2xx"), ("rejected", "5xx")):
                count = grown[f'tide_http_requests_total{{pool="logs",code="{code}"}}']
                bench.record(store, f"{case}: requests with logs {outcome}", count)


def run(bench, loads=(*BAD, "all"), series=Size(10_000, 20), clients=Size(4, 1), seconds=8.0, bound_ms=100.0):
    cases = {name: [(load, me) for me in range(clients)] for name, load in BAD.items()}
    cases["all"] = [(load, 0) for load in BAD.values()]
    bench.each(measure, {name: cases[name] for name in loads}, series, seconds, bound_ms)
