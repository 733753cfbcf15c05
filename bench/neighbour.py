"""Measures how much a tenant with a high load slows down another tenant of the same process. The good tenant writes and queries at a
steady rate, first alone and then while the bad tenant does one of the things below as fast as it can. README.md explains the figures. Exits
with 1 if a p99 latency more than doubled and exceeds BOUND_MS."""

import argparse
import asyncio
import contextlib
import http.client
import json
import multiprocessing
import os
import pathlib
import random
import sys
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "support"))

import tidemark as tm  # noqa: E402

BOUND_MS = 100
GOOD_SERIES = 2000
WRITE_SERIES = 200  # Series in one request of the good tenant.
PACE_S = 0.02
# Each client of a flood of logs has many connections, which together overfill the queue. They pause briefly after a rejection.
LOGS_CONNECTIONS, LOGS_PAUSE_S = 16, 0.5
GOOD_QUERIES = ("sum by (g) (rate(good_total[5m]))", "good_total{n=\"00007\"}", "count(good_total)", "1")


class Client:
    """A kept-alive connection of a tenant."""

    def __init__(self, port, tenant):
        self.port, self.tenant, self.connection = port, tenant, None

    def call(self, method, path, body=None, kind=None, encoding=None):
        headers = {"X-Scope-OrgID": self.tenant}
        if kind:
            headers["Content-Type"] = kind
        if encoding:
            headers["Content-Encoding"] = encoding
        if self.connection is None:
            self.connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        try:
            self.connection.request(method, path, body, headers)
            reply = self.connection.getresponse()
            reply.read()
            return reply.status
        except (OSError, http.client.HTTPException):
            self.connection = None
            return 0

    def write(self, body):
        return self.call("POST", "/api/v1/write", tm.snappy(body), tm.V1, "snappy")

    def form(self, path, *pairs):
        return self.call("POST", path, urllib.parse.urlencode(pairs), "application/x-www-form-urlencoded")


# ---- The good tenant ----


def good_batch(first, ms):
    return b"".join(tm.v1_series({"__name__": "good_total", "g": str(n % 9), "n": "%05d" % n}, [(ms, ms % 100000)])
                    for n in range(first, first + WRITE_SERIES))


def good_writes(port, until, out):
    """Measures latencies from the time when a request was due, because a slow response also delays the next request."""
    client, at, took, refused = Client(port, "good"), 0, [], 0
    due = time.monotonic()
    while due < until:
        time.sleep(max(0, due - time.monotonic()))
        body = good_batch(at, int(time.time() * 1000))
        begun = time.monotonic()
        refused += client.write(body) != 204
        took.append(time.monotonic() - begun)
        at = (at + WRITE_SERIES) % GOOD_SERIES
        due = max(due + PACE_S, begun)
    out.put(("writes", took, refused))


def good_queries(port, until, out):
    client, took, refused = Client(port, "good"), [], 0
    while time.monotonic() < until:
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": GOOD_QUERIES[len(took) % len(GOOD_QUERIES)]})
        begun = time.monotonic()
        refused += client.call("GET", path) != 200
        took.append(time.monotonic() - begun)
        time.sleep(PACE_S)
    out.put(("queries", took, refused))


# ---- The bad tenant. Each function is a client that runs until it is killed. Its argument is the client's number. ----


def bad_series(client, me):
    """Writes new series in each request."""
    batch = 0
    while True:
        batch += 1
        client.write(b"".join(
            tm.v1_series({"__name__": "bad_new", "client": str(me), "batch": str(batch), "n": str(n), "text": "x" * 200},
                         [(int(time.time() * 1000), 1)]) for n in range(2000)))


def bad_bodies(client, _):
    """Sends large bodies without samples."""
    labels = {"__name__": "bad_body", **{"label%02d" % n: "v" * 1000 for n in range(25)}}
    body = tm.snappy(tm.v1_series(labels, [(1000, 1)]) * 1500)
    while True:
        client.call("POST", "/api/v1/write", body, tm.V1, "snappy")


def bad_exemplars(client, me):
    while True:
        ms = int(time.time() * 1000)
        client.write(b"".join(
            tm.v1_series({"__name__": "bad_seen", "client": str(me), "n": str(random.randrange(10 ** 9)), "text": "a" * 1500},
                         [(ms, 1)], [({"trace_id": "%032d" % n}, 1, ms)]) for n in range(500)))


def bad_queries(client, me):
    """Sends expensive queries."""
    heavy = ("sum(rate(bad_wide[1h]))", "quantile_over_time(0.9, bad_wide[1h:1s])", "bad_wide * on (n) group_left () bad_wide",
             'count({n=~"(.*0.*|.*1.*|(a|b|c)*x?.*)+"})', "topk(100000, sort(bad_wide))", 'count_values("v", bad_wide + bad_wide)')
    while True:
        now = int(time.time())
        client.form("/api/v1/query_range", ("query", heavy[me % len(heavy)]), ("start", now - 3600), ("end", now), ("step", "1"))


def bad_patterns(client, me):
    """Sends slow regular expressions for long values to each call that accepts matchers."""
    pattern = 'text=~".*(a|aa|b)*(a?){20}%d.*[ab]{400}c"' % me
    paths = (("/api/v1/series", "match[]"), ("/api/v1/query_exemplars", "query"), ("/api/v1/query", "query"),
             ("/api/v1/labels", "match[]"))
    while True:
        path, name = paths[random.randrange(len(paths))]
        client.form(path, (name, "{%s}" % pattern), ("start", "0"), ("end", int(time.time())))


def bad_selectors(client, _):
    """Sends as many selectors as a request can have."""
    while True:
        client.form("/api/v1/series", *[("match[]", "bad_wide")] * 10000)


def bad_deletions(client, me):
    n = 0
    while True:
        n += 1
        ms = int(time.time() * 1000)
        name = "bad_gone_%d_%d" % (me, n)
        client.write(b"".join(tm.v1_series({"__name__": name, "n": str(i)}, [(ms - k * 1000, k) for k in range(20)])
                              for i in range(200)))
        client.form("/api/v1/admin/tsdb/delete_series", ("match[]", name), ("start", ms / 1000 - 10))
        client.form("/api/v1/admin/tsdb/delete_series", ("match[]", "bad_wide"), ("start", ms / 1000 - 1))
        client.form("/api/v1/admin/tsdb/delete_series", ("match[]", name))


def bad_erasing(client, me):
    """Sends deletions that take long to find their series."""
    n = 0
    while True:
        n += 1
        client.form("/api/v1/admin/tsdb/delete_series", ("match[]", '{text=~".*a[ab]{300}b%d_%d"}' % (me, n)))


def bad_logs(client, me):
    """Pushes 1 MB of log lines at a time on each connection. As many processes would slow down the good tenant by themselves."""
    lines = ["level=info msg=done user=%d trace_id=%032x path=/api/orders/%d duration=%.3fms" % (n % 97, random.getrandbits(128), n, random.random())
             for n in range(400)]
    body = json.dumps({"streams": [{"stream": {"app": "bad", "pod": "%d-%d" % (me, pod)},
                                    "values": [["@%03d%03d" % (pod, n), line] for n, line in enumerate(random.sample(lines, len(lines)))]}
                                   for pod in range(20)]}).encode()
    length = len(body.replace(b"@", b"0" * 13))
    head = b"POST /loki/api/v1/push HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: bad\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n" % length

    async def push_until_rejected():
        reader, writer = await asyncio.open_connection("127.0.0.1", client.port)
        with contextlib.closing(writer):
            while True:
                writer.write(head + body.replace(b"@", b"%d" % (time.time() * 1000)))
                if not (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 204"):
                    return

    async def connection():
        while True:
            with contextlib.suppress(OSError, asyncio.IncompleteReadError):
                await push_until_rejected()
            await asyncio.sleep(random.uniform(0, 2 * LOGS_PAUSE_S))

    async def flood():
        await asyncio.gather(*(connection() for _ in range(LOGS_CONNECTIONS)))

    asyncio.run(flood())


BAD = {"series": bad_series, "bodies": bad_bodies, "exemplars": bad_exemplars, "queries": bad_queries, "patterns": bad_patterns,
       "selectors": bad_selectors, "deletions": bad_deletions, "erasing": bad_erasing, "logs": bad_logs}


def bad_client(port, kind, me):
    # The clients' own work is not measured. Those for logs must keep up with the server's threads for logs.
    os.nice(10 if kind == "logs" else 19)
    BAD[kind](Client(port, "bad"), me)


def bad_prepare(port):
    client, now = Client(port, "bad"), int(time.time() * 1000)
    for first in range(0, 10000, 500):
        status = client.write(b"".join(
            tm.v1_series({"__name__": "bad_wide", "n": str(n), "text": "a%d" % n + "ab" * 700},
                         [(now - k * 15000, k) for k in range(40, 0, -1)],
                         [({"trace_id": str(n)}, 1, now)]) for n in range(first, first + 500)))
        if status != 204:
            sys.exit("preparing failed: %d" % status)


# ---- Both tenants ----


def p99_ms(took):
    return 1000 * sorted(took)[int(0.99 * len(took))]


def measure(port, seconds, kinds, clients):
    """Returns the good tenant's latencies while the given clients run, as {"writes": …, "queries": …}."""
    bad = [multiprocessing.Process(target=bad_client, args=(port, kind, me), daemon=True)
           for kind in kinds for me in range(clients)]
    for process in bad:
        process.start()
    time.sleep(1 if bad else 0)
    out = multiprocessing.Queue()
    until = time.monotonic() + seconds
    good = [multiprocessing.Process(target=work, args=(port, until, out), daemon=True) for work in (good_writes, good_queries)]
    for process in good:
        process.start()
    found = {}
    for _ in good:
        what, took, refused = out.get(timeout=seconds + 150)
        found[what] = {"p99_ms": round(p99_ms(took), 1), "max_ms": round(1000 * max(took), 1), "count": len(took),
                       "refused": refused}
    for process in bad:
        process.terminate()
        process.join()
    return found


def log_requests(server):
    """Returns how many requests with logs were stored so far, and how many got 5xx."""
    metrics = server.metrics()
    return [metrics['tide_http_requests_total{pool="logs",code="%s"}' % code] for code in ("2xx", "5xx")]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=8, help="of each measurement")
    parser.add_argument("--clients", type=int, default=4, help="of the bad tenant, for each thing it does")
    parser.add_argument("--only", help="what it does, separated by commas: " + ", ".join(BAD) + "; or all")
    options = parser.parse_args()
    rounds = [list(BAD) if kind == "all" else [kind] for kind in (options.only or ",".join([*BAD, "all"])).split(",")]
    worst = 0
    with tm.Tidemark() as server:
        bad_prepare(server.port)
        measure(server.port, 2, [], 0)
        alone = measure(server.port, options.seconds, [], 0)
        print(json.dumps({"beside": "nobody", **alone}), flush=True)
        for kinds in rounds:
            before = log_requests(server)
            found = measure(server.port, options.seconds, kinds, options.clients if len(kinds) == 1 else 1)
            stored, rejected = (int(now - then) for now, then in zip(log_requests(server), before))
            flood = {"logs": {"stored": stored, "rejected": rejected}} if "logs" in kinds else {}
            print(json.dumps({"beside": "all" if len(kinds) > 1 else kinds[0], **found, **flood}), flush=True)
            for what, figures in found.items():
                worst = max(worst, figures["p99_ms"] / max(BOUND_MS, 2 * alone[what]["p99_ms"]), figures["refused"] > 0 and 2)
            while server.get("/api/v1/status/active_queries", tenant="bad").json()["data"]:
                time.sleep(0.2)  # Let the server finish before the next round.
    print(json.dumps({"worst": round(worst, 2), "unit": "of what is allowed: twice the p99 alone, or %d ms" % BOUND_MS}))
    return int(worst > 1)


if __name__ == "__main__":
    sys.exit(main())
