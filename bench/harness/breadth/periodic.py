"""The rows of what a store does by itself at intervals: scrapes and rules."""

import contextlib
import gzip
import http.server
import json
import random
import tempfile
import threading
import time
from collections.abc import Iterator

from harness.breadth import Run
from harness.breadth.samples import exposition, pods
from harness.loads import REQUESTS, Fleet
from waiting import wait_until

INTERVAL_S, INTERVALS = 2, 4


@contextlib.contextmanager
def jobs_of(targets: int, series: int, seed: int) -> Iterator[list[dict[str, object]]]:
    """Serves targets that have so many series in all. Yields the scrape_configs for them."""
    chance = random.Random(seed)
    lines = (exposition("scraped", labels, chance.randrange(1000)) for labels in pods(series // targets, chance))
    page = gzip.compress("".join(line + "\n" for line in lines).encode())

    class Target(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            head = (
                b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Encoding: gzip\r\nContent-Length: %d\r\n\r\n"
            )
            self.wfile.write(head % len(page) + page)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Target) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        groups = [
            {"targets": [f"127.0.0.1:{server.server_port}"], "labels": {"instance": str(n)}} for n in range(targets)
        ]
        try:
            yield [{"job_name": "scraped", "scrape_interval": f"{INTERVAL_S}s", "static_configs": groups}]
        finally:
            server.shutdown()


@contextlib.contextmanager
def rule_files_of(rules: int, groups: int) -> Iterator[list[str]]:
    expression = f'sum by (code) (rate({REQUESTS}{{service=~".*%d"}}[5m]))'
    entries = [{"record": f"recorded:{n}", "expr": expression % (n % 10) + " or vector(0)"} for n in range(rules)]
    content = [{"name": f"g{n}", "interval": f"{INTERVAL_S}s", "rules": entries[n::groups]} for n in range(groups)]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        print(json.dumps({"groups": content}), file=file, flush=True)
        yield [file.name]


def record_interval(run: Run, row: str, query: str, expected: int) -> None:
    """Waits until a query has its result, and then records the CPU time of one interval."""
    wait_until(lambda: run.store.reader.number(query, time.time()) == expected, f"{row} has no results")
    time.sleep(run.bench.duration(INTERVAL_S))
    run.record(row, run.store.probe.cores(run.bench.duration(INTERVALS * INTERVAL_S)) * INTERVAL_S)


def measure_rules(run: Run, row: str, rules: int) -> None:
    Fleet(2000, 20).write(run.store, may_reject=True)
    record_interval(run, row, 'count(count by (__name__) ({__name__=~"recorded:.*"}))', rules)
