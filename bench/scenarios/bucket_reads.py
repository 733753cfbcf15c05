"""A dashboard over a month of one service, from a bucket and from the same blocks on a local disk.

One process writes the history. It has the 32 shards of ten million series, and the 20 blocks that each of them has in
30 days. The service has --pods with 16 series each, which are scraped every --interval-s and replaced every three days.
--other-series adds series with one sample in each block, which enlarge the indexes. There are also --log-mb of lines
from the last week.

Clusters with default settings then serve that store read-only. The bucket responds after --latency-ms, and to one
request in a hundred after --slow-ms. The eight requests of the dashboard are sent at once, without the results cache,
while another client asks for the newest sample. "decoded" are the bytes of values and timestamps that the queries have
used."""
import array
import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import signal
import statistics
import threading
import time
import urllib.parse

import years
from harness import DAY_S, HOUR_S
from harness.bench import Size
from harness.client import Client
from harness.queries import Query, graph, instant
from harness.stores import NO_SELF_SCRAPE, TidemarkCluster, parse_store, s3_bucket
from tidemark import snappy, v1_labels

STORES, SUPPORTS = "cluster", (TidemarkCluster,)
SHARDS, LIFETIME_DAYS, LARGEST_BLOCK_DAYS = 32, 3, 14
LOG_DAYS, LINE_BYTES, NEEDLE = 7, 100, "QuotaExceeded"
HANG_S, CONNECTIONS = 5, 8
KEYS = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}


class Service(years.Fleet):
    """Its values take about 0.4 bytes in a block."""

    def __init__(self, pods, interval_s, days, end_s):
        day_ms = DAY_S * 1000
        super().__init__(
            1, pods, interval_s * 1000, days * day_ms, day_ms, day_ms, LIFETIME_DAYS * day_ms, end_s * 1000
        )
        self.metrics = [years.Metric("requests", {"handler": f"/h{n}"}, "requests", 7 * n) for n in range(8)]
        self.metrics += [years.Metric("duration_bucket", {"le": le}, le, 0) for le in ("0.1", "0.5", "1", "+Inf")]
        self.metrics += [years.Metric(name, {}, name, 0) for name in ("errors", "cpu", "memory", "up")]
        rng, length = random.Random(1), len(self.tables["constant"])

        def counter(most):
            return list(itertools.accumulate(rng.randrange(most) for _ in range(length)))

        tables = {"requests": counter(8), "errors": counter(4), "cpu": [n / 100 for n in counter(64)]}
        tables.update(memory=[4096 * rng.randrange(50000, 50256) for _ in range(length)], up=[1] * length)
        below = [0] * length
        for le in "0.1", "0.5", "1", "+Inf":
            tables[le] = below = [a + b for a, b in zip(below, counter(6))]
        self.tables = {name: array.array("d", values) for name, values in tables.items()}

    def requests_between(self, from_s, to_s):
        """Yields the requests with the samples of a time range that lies within a day."""
        names = [v1_labels([("__name__", metric.name)]) for metric in self.metrics]
        generation, within_ms = divmod(from_s * 1000 - self.start_ms, self.lifetime_ms)
        first, count = within_ms // self.interval_ms, (to_s - from_s) * 1000 // self.interval_ms
        for pod in next(itertools.islice(self.generations(), generation, None)):
            yield snappy(self.encode(pod, first, count, names))


def block_borders(days, end_s):
    """Returns where compaction would have left the borders of blocks: the older, the longer they are."""
    ages = [*range(days, days - 2, -1), *range(days - 1 - LARGEST_BLOCK_DAYS, 15, -LARGEST_BLOCK_DAYS)]
    ages += range(min(15, ages[-1] - 1), 1, -1)
    return [end_s - age * DAY_S for age in ages] + [end_s - hours * HOUR_S for hours in range(24, -1, -6)]


def write_lines(store, log_mb, end_s):
    rng, lines = random.Random(1), log_mb * 10**6 // LINE_BYTES // LOG_DAYS // 100
    for day in range(LOG_DAYS):
        start_ns = (end_s - (LOG_DAYS - day) * DAY_S) * 10**9
        for pod in range(100):
            values = [
                [
                    str(start_ns + i * DAY_S * 10**9 // lines + pod),
                    "level=info msg=%s path=/cart/%d took_ms=%d request_id=%032x"
                    % (NEEDLE if i == pod == day else "served", i % 977, rng.randrange(500), rng.getrandbits(128)),
                ]
                for i in range(lines)
            ]
            body = {"streams": [{"stream": {"job": "cart", "pod": f"cart-{pod}"}, "values": values}]}
            store.writer.post(store.logs_path, json.dumps(body).encode(), {"Content-Type": "application/json"})
        store.flush()


def write_history(store, service, other_series, log_mb):
    end_s = service.end_ms // 1000
    borders = block_borders(service.span_ms // 1000 // DAY_S, end_s)
    for from_s, to_s in zip(borders, borders[1:]):
        for day_s in range(from_s, to_s, DAY_S):
            with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
                bodies = service.requests_between(day_s, min(day_s + DAY_S, to_s))
                list(pool.map(lambda body: Client(store.writer.port).write([body]), bodies))
        for first in range(0, other_series, 10000):
            others = (f'other_{n % 500}{{pod="p-{n // 500}"}} 1 {from_s}000\n' for n in range(first, first + 10000))
            store.writer.post("/api/v1/import/prometheus", "".join(others).encode())
        store.flush()
    write_lines(store, log_mb, end_s)


def dashboard(days, end_s):
    start_s, step_s, own = end_s - days * DAY_S, days * 60, '{service="service-0"}'
    panels = (
        f"sum by (handler) (rate(requests{own}[{step_s}s]))",
        f"sum(rate(errors{own}[{step_s}s])) / sum(rate(requests{own}[{step_s}s]))",
        f"histogram_quantile(0.99, sum by (le) (rate(duration_bucket{own}[{step_s}s])))",
        f"sum(rate(cpu{own}[{step_s}s]))",
        f"max(max_over_time(memory{own}[{step_s}s]))",
        f"count(up{own})",
    )
    pods = {"match[]": "up" + own, "start": start_s, "end": end_s}
    return [
        *(graph(text, text, start_s, end_s, step_s) for text in panels),
        instant("errors", f"sum(increase(errors{own}[{days}d]))", end_s),
        Query("pods", "/api/v1/label/pod/values", pods, None),
    ]


def search(end_s):
    text = f'{{job="cart"}} |= "{NEEDLE}"'
    times = {"start": (end_s - LOG_DAYS * DAY_S) * 10**9, "end": end_s * 10**9}
    return Query(text, "/loki/api/v1/query_range", {"query": text, **times}, None)


@contextlib.contextmanager
def live_queries(store):
    """Asks for the newest sample until the block ends. Yields the list of the milliseconds that each took."""
    times, done, client = [], threading.Event(), Client(store.reader.port)

    def ask():
        while not times or not done.wait(0.05):
            times.append(client.get("/api/v1/query", query="sum(last_over_time(live[50m]))").seconds * 1e3)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        asking = pool.submit(ask)
        try:
            yield times
        finally:
            done.set()
        asking.result()


def send_all(store, queries):
    """Sends queries at once, and returns the results."""

    def send(query):
        data = Client(store.reader.port).data(query.path, **query.parameters)
        return data if isinstance(data, list) else data["result"]

    with concurrent.futures.ThreadPoolExecutor(len(queries)) as pool:
        return list(pool.map(send, queries))


class Run:
    """The measurements of one cluster. `bucket` is None for the local disk."""

    def __init__(self, bench, store, bucket):
        self.bench, self.store, self.bucket = bench, store, bucket
        self.column = f"{store}, {'bucket' if bucket else 'disk'}"

    def counts(self):
        reads = json.loads(self.bucket.request("GET", "/blocks?block-reads").body) if self.bucket else [0, 0]
        return time.monotonic(), self.store.probe.cpu_s(), *reads

    def measure(self, name, queries):
        metrics = self.store.metrics()
        before = self.counts()
        with live_queries(self.store) as live_ms:
            results = send_all(self.store, queries)
        seconds, cpu_s, requests, fetched = (after - first for first, after in zip(before, self.counts()))
        metrics = self.store.metrics() - metrics
        figures = {"s": seconds, "CPU s": cpu_s, "slowest recent query, ms": max(live_ms)}
        if self.bucket:
            figures.update({"requests": requests, "MB fetched": fetched / 1e6})
        if decoded := metrics["tide_block_needed_bytes_total"]:
            figures["MB decoded"] = decoded / 1e6
            figures["hedged reads"] = metrics["tide_shardrpc_reads_hedged_total"]
        for figure, value in figures.items():
            self.bench.record(self.column, f"{name}: {figure}", value)
        return results

    def measure_idle(self):
        self.store.writer.post("/api/v1/import/prometheus", b"live 1\n")
        with live_queries(self.store) as live_ms:
            time.sleep(self.bench.duration(2))
        self.bench.record(self.column, "idle: recent query, ms", statistics.median(live_ms))

    def measure_hang(self, queries):
        """The caches are empty, and the bucket responds to nothing."""
        self.store.writer.post("/api/v1/import/prometheus", b"live 1\n")
        os.kill(self.bucket.process.pid, signal.SIGSTOP)
        with concurrent.futures.ThreadPoolExecutor(len(queries)) as pool:
            for query in queries:
                parameters = urllib.parse.urlencode({**query.parameters, "timeout": self.bench.duration(HANG_S)})
                pool.submit(Client(self.store.reader.port).send, "GET", f"{query.path}?{parameters}")
            with live_queries(self.store) as live_ms:
                pool.shutdown()
        os.kill(self.bucket.process.pid, signal.SIGCONT)
        self.bench.record(self.column, "hanging bucket: slowest recent query, ms", max(live_ms))

    def restart_in_turn(self):
        for node in self.store.nodes:
            node.stop()
            node.launch().wait_for("/-/ready")
            self.store.cluster.wait_settled()
        time.sleep(self.bench.duration(15))  # Queriers avoid a node for some seconds after it was away.


@contextlib.contextmanager
def serve(bench, spec, blocks, from_bucket, latency_ms, slow_ms):
    """Yields the Run of a new cluster that reads the store in the folder `blocks`."""
    settings, bucket = {**NO_SELF_SCRAPE, "blocks.read_only": "true", "blocks.store": blocks}, None
    with contextlib.ExitStack() as stack:
        if from_bucket:
            bucket, section = s3_bucket(blocks.parent, latency_ms, slow_ms)
            stack.callback(bucket.close)
            bucket.launch().wait_for("/blocks?list-type=2")
            settings.update({"blocks.store": section["store"], "blocks.s3.endpoint": section["s3"]["endpoint"]})
        yield Run(bench, stack.enter_context(bench.open(spec, settings=settings, env=KEYS)), bucket)


def link_into_bucket(blocks):
    (objects := blocks.parent / "bucket").mkdir(exist_ok=True)
    for path in blocks.rglob("*"):
        link = objects / urllib.parse.quote(str(path.relative_to(blocks)), safe="")
        if path.is_file() and not link.exists():
            os.link(path, link)


def run(
    bench,
    pods=Size(160, 2),
    days=30,
    interval_s=15,
    other_series=0,
    log_mb=Size(100, 1),
    latency_ms=30,
    slow_ms=300,
):
    end_s = int(time.time()) // DAY_S * DAY_S
    settings = {**NO_SELF_SCRAPE, "shards": SHARDS, "blocks.flush_delay": f"{days + 2}d"}
    settings["blocks.archive_interval"] = "0s"
    name = f"bucket_reads-{end_s}-{pods}-{days}-{interval_s}-{other_series}-{log_mb}"
    with bench.open(parse_store("tidemark"), name, settings=settings) as writer:
        if not (is_written := writer.folder / "written").exists():
            write_history(writer, Service(pods, interval_s, days, end_s), other_series, log_mb)
            is_written.touch()
        status = writer.reader.data("/api/v1/status/blocks")
        bench.record("store", "blocks", status["blocks"])
        bench.record("store", "blocks, MB", status["bytes"] / 1e6)
        writer.stop()
        blocks = writer.folder / "data/blocks"
        link_into_bucket(blocks)
        panels, answers = dashboard(days, end_s), []
        for spec, from_bucket in itertools.product(bench.specs, (False, True)):
            with serve(bench, spec, blocks, from_bucket, latency_ms, slow_ms) as each:
                each.measure_idle()
                answers.append(each.measure("cold dashboard", panels))
                answers.append(each.measure("again", panels))
                (found,) = each.measure("cold search of lines", [search(end_s)])
                bench.expect(each.column, "lines found", sum(len(stream["values"]) for stream in found), LOG_DAYS)
                if from_bucket:
                    each.restart_in_turn()
                    answers.append(each.measure("after a rolling restart", panels))
        for spec in bench.specs:
            with serve(bench, spec, blocks, True, latency_ms, slow_ms) as each:
                each.measure_hang(panels)
        bench.expect("all", "panels without a result", sum(not result for result in answers[0]), 0)
        bench.expect("all", "dashboards that differ from the first", sum(other != answers[0] for other in answers), 0)
