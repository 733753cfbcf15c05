"""Compares requests that take milliseconds in Tidemark, Prometheus and VictoriaMetrics: series, labels, and queries that touch few series.
README.md explains the figures."""

import argparse
import json
import os
import shutil
import socket
import statistics
import sys
import tempfile
import time
import urllib.parse

import compare
import long

METRIC = "http_requests_total"
GAUGE = long.GAUGE
DAYS = 30
# Seconds after which a request is not repeated any more, if it has been measured ROUNDS_MIN times.
ROW_S = 15
ROUNDS_MIN = 3
# Servers may close connections that were not used for some time, such as while another server answers.
IDLE_S = 2
# The end of a body that is sent in chunks.
LAST_CHUNK = b"\r\n0\r\n\r\n"


class Asker:
    """A kept-alive connection. It does nothing but send and receive, because the standard client takes as long as the servers do."""

    def __init__(self, port):
        self.port = port
        self.connect()

    def connect(self):
        self.socket = socket.create_connection(("127.0.0.1", self.port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.used = time.monotonic()

    def ask(self, path, parameters):
        """Returns the body and the seconds until it was complete."""
        request = f"GET {path}?{urllib.parse.urlencode(parameters)} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        if time.monotonic() - self.used > IDLE_S:
            self.socket.close()
            self.connect()
        begun = time.perf_counter()
        self.socket.sendall(request)
        head, body = self.receive().split(b"\r\n\r\n", 1)
        length = self.length(head)
        pieces = [body]
        got = len(body)
        end = body[-len(LAST_CHUNK):]
        while got < length if length is not None else end != LAST_CHUNK:
            pieces.append(self.receive())
            got += len(pieces[-1])
            # The last chunk may arrive in several pieces.
            end = (end + pieces[-1][-len(LAST_CHUNK):])[-len(LAST_CHUNK):]
        elapsed_s = time.perf_counter() - begun
        self.used = time.monotonic()
        if not head.startswith(b"HTTP/1.1 200"):
            raise compare.Failed(f"{head.splitlines()[0].decode()}: {body[:300].decode(errors='replace')}")
        body = b"".join(pieces)
        return body if length is not None else unchunk(body), elapsed_s

    def receive(self):
        piece = self.socket.recv(1 << 20)
        if not piece:
            raise compare.Failed("the server closed the connection")
        return piece

    @staticmethod
    def length(head):
        """Returns the length of the body, or None if it is sent in chunks."""
        for line in head.split(b"\r\n")[1:]:
            name, value = line.split(b":", 1)
            if name.lower() == b"content-length":
                return int(value)
        return None


def unchunk(body):
    pieces = []
    at = 0
    while True:
        end = body.index(b"\r\n", at)
        size = int(body[at:end], 16)
        if size == 0:
            return b"".join(pieces)
        pieces.append(body[end + 2:end + 2 + size])
        at = end + 2 + size + 2


class RecentLoad(compare.Load):
    """Many series with recent samples."""

    def requests(self, instance):
        """Returns each request: name, path and parameters."""
        # A part of the time whose samples are in memory, as the last hour usually is.
        window = {"start": f"{self.end_s - self.span_s / 2:.3f}", "end": f"{self.end_s:.3f}"}
        at = {"time": f"{self.end_s:.3f}"}
        steps = {**window, "step": "15"}
        one = f'{METRIC}{{instance="{instance}"}}'
        return [
            ("series", "/api/v1/series", {"match[]": '{__name__!=""}', **window}),
            ("series of a metric", "/api/v1/series", {"match[]": METRIC, **window}),
            ("all metric names", "/api/v1/label/__name__/values", window),
            ("instances of a metric", "/api/v1/label/instance/values", {"match[]": METRIC, **window}),
            ("services of a metric", "/api/v1/label/service/values", {"match[]": METRIC, **window}),
            ("label names of a metric", "/api/v1/labels", {"match[]": METRIC, **window}),
            ("20 series", "/api/v1/query", {"query": one, **at}),
            ("rate of 20 series", "/api/v1/query", {"query": f"sum by (code) (rate({one}[5m]))", **at}),
            ("rate of 20 series, as graph", "/api/v1/query_range",
             {"query": f"sum by (code) (rate({one}[5m]))", **steps}),
        ]


def long_requests(end_s):
    """Returns the requests over 30 days of a few gauges."""
    span = {"start": str(end_s - DAYS * 86400), "end": str(end_s), "step": "3600"}
    requests = []
    for name in ("max", "min", "avg", "sum", "count"):
        requests.append((f"{name}_over_time, 30 days", "/api/v1/query",
                         {"query": f"{name}_over_time({GAUGE}[{DAYS}d])", "time": str(end_s)}))
    for name in ("max", "avg"):
        requests.append((f"{name}_over_time, each hour of 30 days", "/api/v1/query_range",
                         {"query": f"{name}_over_time({GAUGE}[1h])", **span}))
    return requests


def results(body):
    """Returns how many items an answer has."""
    data = json.loads(body)["data"]
    return len(data["result"] if isinstance(data, dict) else data)


def measure(servers, requests, repeats):
    """Sends each request to all servers in turn. Returns {name: {server: median ms}}. Rounds are not counted until the servers are warm."""
    table = {}
    for name, path, parameters in requests:
        askers = {server_name: (Asker(server.port), always) for server_name, (server, always) in servers.items()}
        times = {server: [] for server in askers}
        counts = {}
        spent_s = rounds = measured = 0
        while measured < repeats and (spent_s < ROW_S or measured < ROUNDS_MIN):
            is_warm = rounds >= max(2, repeats // 10) or (rounds > 0 and spent_s > ROW_S / 5)
            for server, (asker, always) in askers.items():
                body, elapsed_s = asker.ask(path, {**parameters, **always})
                spent_s += elapsed_s
                if rounds == 0:
                    counts[server] = results(body)
                if is_warm:
                    times[server].append(elapsed_s * 1e3)
            rounds += 1
            measured += is_warm
        if len(set(counts.values())) != 1 or 0 in counts.values():
            print(f"{name}: the answers have different sizes: {counts}", file=sys.stderr)
        table[name] = {server: statistics.median(all_ms) for server, all_ms in times.items()}
    return table


def run_family(options, work, name, load, requests_of):
    """Loads all servers and measures the requests that requests_of returns for an asker of the first one."""
    servers = {}
    try:
        for server_name, command, always in long.programs(options):
            where = os.path.join(work, f"{name}-{server_name}")
            os.mkdir(where)
            with open(os.path.join(where, "prometheus.yml"), "w") as f:
                f.write("global: {}\n")
            server = compare.Server(server_name, command, where)
            servers[server_name] = (server, always)
            server.start()
            load.run(server.port)
            if server_name == "tidemark" and isinstance(load, long.LongLoad):
                long.compact(server.port)
            print(f"{server_name}: loaded", file=sys.stderr)
        for server, _ in servers.values():
            long.wait_until_quiet(server)
        return measure(servers, requests_of(Asker(next(iter(servers.values()))[0].port)), options.repeats)
    finally:
        for server, _ in servers.values():
            server.stop()


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, prog="compare.sh small")
    parser.add_argument("--series", type=int, default=100000, help="number of series with recent samples (default: %(default)s)")
    parser.add_argument("--scrapes", type=int, default=20, help="number of samples of each of these series (default: %(default)s)")
    parser.add_argument("--gauges", type=int, default=20, help=f"number of gauges with samples of {DAYS} days (default: %(default)s)")
    parser.add_argument("--repeats", type=int, default=200, help="how often each request is sent (default: %(default)s)")
    parser.add_argument("--family", choices=("recent", "long"), help="only the requests for these series")
    parser.add_argument("--only", action="append", metavar="NAME", help="tidemark, prometheus or victoria-metrics")
    parser.add_argument("--prometheus", metavar="FILE", help="the program to use instead of the installed one")
    parser.add_argument("--build", default="build/release/bin", help="where tidemark is")
    parser.add_argument("--keep", action="store_true", help="keep the data directories")
    parser.add_argument("--json", metavar="FILE", help="write the figures there too")
    options = parser.parse_args()
    options.per_request, options.connections, options.days = 2000, 4, DAYS
    return options


def main():
    options = parse_options()
    work = tempfile.mkdtemp(prefix="tidemark-small-")
    table = {}
    try:
        if options.family != "long":
            load = RecentLoad(os.path.join(options.build, "tidemark"), options)

            def recent(asker):
                body, _ = asker.ask("/api/v1/label/instance/values", {})
                return load.requests(json.loads(body)["data"][0])

            table.update(run_family(options, work, "recent", load, recent))
        if options.family != "recent":
            end_s = int(time.time()) - 120
            options.series = options.gauges
            table.update(run_family(options, work, "long", long.LongLoad(GAUGE, options, end_s),
                                    lambda _: long_requests(end_s)))
    except (compare.Failed, OSError, KeyError, ValueError) as failure:
        sys.exit(f"compare.sh small: {failure}")
    finally:
        if options.keep:
            print(f"data kept in {work}", file=sys.stderr)
        else:
            shutil.rmtree(work, ignore_errors=True)
    compare.print_table({server: {f"{name}, ms": figures[server] for name, figures in table.items()}
                         for server in next(iter(table.values()))})
    if options.json:
        with open(options.json, "w") as f:
            json.dump(table, f, indent=2)


if __name__ == "__main__":
    main()
