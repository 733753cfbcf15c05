"""Misbehaving clients: readers that stall, and a tenant with expensive requests."""
import functools
import gzip
import http.client
import socket
import threading
import time
import urllib.parse

import tidemark as tm

FORM = "application/x-www-form-urlencoded"
READERS = 8
# A response of 5 MB without any data: 20 constants over 11,000 steps.
LONG_ANSWER = " or ".join('label_replace(vector(%d), "n", "%d", "", "")' % (n, n) for n in range(20))


def stall_readers(cluster, rng, seconds=3.0):
    """Sends more queries with long responses than a querier has threads, and reads nothing."""
    form = urllib.parse.urlencode({"query": LONG_ANSWER, "start": 0, "end": 11000, "step": 1}).encode()
    clients = []
    for querier in cluster.queriers:
        for _ in range(READERS):
            client = socket.socket()
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.settimeout(10)
            client.connect((querier.host, querier.port))
            client.sendall(
                b"POST /api/v1/query_range HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: stalled\r\nContent-Type: %s\r\n"
                b"Content-Length: %d\r\n\r\n%s" % (FORM.encode(), len(form), form)
            )
            clients.append(client)
    time.sleep(seconds)
    for client in clients:
        client.close()


def call(node, method, path, body, headers):
    """Sends a request. Ignores errors, which are expected here."""
    connection = http.client.HTTPConnection(node.host, node.port, timeout=30)
    try:
        connection.request(method, path, body, dict(headers, **{"X-Scope-OrgID": "hostile"}))
        connection.getresponse().read()
    except (OSError, http.client.HTTPException):
        pass
    finally:
        connection.close()


def write_new_series(cluster, rng):
    now_ms, run = int(time.time() * 1000), rng.getrandbits(64)
    body = b"".join(tm.v1_series({"__name__": "new", "run": str(run), "n": str(n)}, [(now_ms, n)]) for n in range(2000))
    call(
        rng.choice(cluster.distributors),
        "POST",
        "/api/v1/write",
        tm.snappy(body),
        {"Content-Type": tm.V1, "Content-Encoding": "snappy"},
    )


@functools.cache
def zeros():
    """Returns 60 MB of zeros in gzip. That takes most of a second, so it is not done at each import of this module."""
    return gzip.compress(bytes(60 << 20))


def write_zeros(cluster, rng):
    """Sends 60 KB that expand to 60 MB and are not a valid request."""
    call(
        rng.choice(cluster.distributors),
        "POST",
        "/api/v1/write",
        zeros(),
        {"Content-Type": tm.V1, "Content-Encoding": "gzip"},
    )


def ask_much(cluster, rng):
    query = 'count by (n) (count_over_time({__name__=~".*(e|w)+.*"}[1h:1s]))'
    call(
        rng.choice(cluster.queriers),
        "POST",
        "/api/v1/query",
        urllib.parse.urlencode({"query": query, "timeout": "5s"}),
        {"Content-Type": FORM},
    )


def delete_all(cluster, rng):
    call(
        rng.choice(cluster.queriers),
        "POST",
        "/api/v1/admin/tsdb/delete_series",
        urllib.parse.urlencode({"match[]": '{run=~".*%d.*"}' % rng.randrange(10)}),
        {"Content-Type": FORM},
    )


def hostile_tenant(cluster, rng, seconds=3.0):
    """Sends all kinds of expensive requests at the same time, again and again."""
    deadline = time.monotonic() + seconds

    def again(what):
        while time.monotonic() < deadline:
            what(cluster, rng)

    threads = [
        threading.Thread(target=again, args=(what,)) for what in (write_new_series, write_zeros, ask_much, delete_all)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
