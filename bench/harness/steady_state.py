"""Workloads whose steady state is both measured, and predicted by `tidemark capacity`.

Both give these figures. Cores are those of all nodes, without what idle processes use.

  write, query, block   Cores for writes; for queries; and for a flush and two merges of each sample.
  memory                The peak of the largest node, from the first write to the compaction, with its `chunks`,
                        the head chunk file. No query reads blocks, so the block cache is left out.
  disk                  One copy of the blocks."""
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import random
import re
import sys
import time

from harness import DAY_S, HOUR_S, PROGRAM, output_of
from harness.client import PROTOBUF
from harness.loads import RATE_BY_SERVICE, Fleet
from harness.planning import plan_with
from harness.probe import Probe, sampled
from harness.queries import graph, instant
from harness.stores import parse_store
from tidemark import field_bytes, histogram, snappy, v1_labels
from waiting import wait_until

# Right before a flush, heads have the samples of three hours, and the lines and spans of half an hour.
HEAD_S, BULK_HEAD_S = 3 * HOUR_S, HOUR_S // 2
SETTINGS = {"blocks.flush_delay": "4h"}
# Requests cost less back to back than with pauses, so CPU time is measured at a steady rate. This time has one scrape
# of Tidemark's own metrics.
PACED_S, PACED_SAMPLES = 15, 600_000
REQUEST_SAMPLES, FILL_AT_ONCE = 2000, 10
GRAPHS_PER_S, GRAPHED_SHARE = 0.1, 20 / 92  # So many of the fleet's series are those of RATE_BY_SERVICE.
CHUNK_FILE, RAFT_SENT = "tide_head_chunk_file_bytes", "tide_raft_sent_bytes_total"


class Meter:
    """Measures a store whose processes are idle at first."""

    def __init__(self, bench, store):
        self.bench, self.store, self.probes = bench, store, [Probe([node]) for node in store.nodes]
        bench.settle(store, 3)
        self.idle_cores = store.probe.cores(bench.duration(PACED_S))
        self.program_bytes = max(probe.rss_bytes() - probe.anonymous_bytes() for probe in self.probes)

    def cpu_s(self, work):
        with self.store.probe.measure() as cost:
            work()
        return max(cost.cpu_s - cost.wall_s * self.idle_cores, cost.cpu_s / 100)

    def query_cpu_s(self, path, parameters, rounds):
        """All rounds are measured together, because the work of idle nodes comes in bursts that exceed one query."""
        rounds = max(round(rounds * min(self.bench.scale, 1)), 1)
        return self.cpu_s(lambda: [self.store.reader.get(path, **parameters) for _ in range(rounds)]) / rounds

    @contextlib.contextmanager
    def figures(self):
        """Yields a dictionary for figures, and adds the memory to it."""
        found = {"idle": self.idle_cores / len(self.probes), "chunks": 0}
        with sampled(lambda: max(probe.anonymous_bytes() for probe in self.probes), 0.1) as sizes:
            yield found
        found["memory"] = self.program_bytes + max(sizes) + found["chunks"]


@dataclasses.dataclass(kw_only=True)
class Workload:
    """A subclass has flags(), disk_bytes(plan) and run(meter, figures)."""

    nodes: int = 1
    shards: int = 4
    bucket: bool = False
    measured: dict = None

    def setup(self):
        return {}

    def finish(self, meter, figures):
        """Measures what must not count for the memory."""

    def measure(self, bench):
        kind = f"cluster:nodes={self.nodes}" if self.nodes > 1 else "s3" if self.bucket else "tidemark"
        with bench.open(parse_store(f"{kind}:shards={self.shards}"), settings=SETTINGS, **self.setup()) as store:
            meter = Meter(bench, store)
            with meter.figures() as self.measured:
                self.run(meter, self.measured)
            self.finish(meter, self.measured)
        print(f"{kind} {self.flags()[0]}: {json.dumps(self.measured)}", file=sys.stderr)

    def predict(self, costs):
        place = f"--nodes={self.nodes}", f"--replicas={min(self.nodes, 3)}", f"--shards={self.shards}"
        store = "--store=s3" if self.bucket else "--store=disk"
        plan = plan_with(costs, *self.flags(), *place, store, "--cores=1000", "--memory=1TiB")
        node = plan["eachNode"]
        return {
            **{part: self.nodes * node[part + "Cores"] for part in ("write", "query", "block")},
            "memory": node["memoryBytes"] - node["queriesBytes"],
            "chunks": node["chunksBytes"],
            "disk": self.disk_bytes(plan),
        }


def measure_all(bench, workloads, jobs):
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        list(pool.map(lambda workload: workload.measure(bench), workloads))


@dataclasses.dataclass
class Samples(Workload):
    """A subclass has fill(store), and pace(meter), which returns the CPU time for one scrape of all series."""

    series: int
    interval_s: int = 15

    @property
    def scrapes(self):
        return HEAD_S // self.interval_s

    def flags(self):
        return (
            f"--series={self.series}",
            f"--interval={self.interval_s}s",
            "--churn=0",
            "--queries=0",
            "--long-queries=0",
        )

    def disk_bytes(self, plan):
        """In blocks of only three hours, each series has an entry of its own, and a chunk that is not full."""
        costs = plan["costs"]["alone"]
        edges = plan["load"]["series"]["value"] * (costs["index_bytes"] + costs["chunk_bytes"])
        return plan["blocks"]["samplesBytesPerDay"] * HEAD_S / DAY_S + edges

    def ask(self, meter, figures):
        figures["query"] = 0

    def run(self, meter, figures):
        store = meter.store
        # As in a running server, the head is fullest an hour after the end of a partition.
        self.start_s = (int(time.time()) - HEAD_S) // (2 * HOUR_S) * 2 * HOUR_S
        self.fill(store)
        store.probe.wait_until_quiet(meter.bench.duration(2), 2 * meter.idle_cores + 0.02)
        figures["write"] = self.pace(meter) / self.interval_s
        self.ask(meter, figures)
        figures["chunks"] = max(store.metrics([node])[CHUNK_FILE] for node in store.nodes)
        metrics = store.metrics()
        figures["labels"] = sum(metrics[f'tide_head_memory_bytes{{purpose="{use}"}}'] for use in ("labels", "postings"))
        figures["histograms"] = metrics['tide_head_memory_bytes{purpose="histograms"}']
        figures["block"] = (meter.cpu_s(store.flush) + 2 * meter.cpu_s(store.compact)) / HEAD_S
        figures["disk"] = store.stored_bytes()


@dataclasses.dataclass
class Pods(Samples):
    """The fleet of `tidemark bench`, and graphs of an hour. With `rollouts`, all pods are replaced every hour. Without
    `filled`, only the figures of writes and of an empty query are valid."""

    rollouts: bool = False
    filled: bool = True

    def flags(self):
        read = self.series * GRAPHED_SHARE * HOUR_S / self.interval_s
        return *super().flags(), f"--churn={int(self.rollouts)}", f"--queries={GRAPHS_PER_S}", f"--samples-read={read}"

    def fill(self, store):
        self.paced = max(min(PACED_SAMPLES // self.series, self.scrapes // 12), 1)
        end = self.scrapes - self.paced
        starts = [0, *(self.scrapes * n // 6 for n in (1, 3, 5) if self.rollouts)] if self.filled else [end - 2]
        for seed, (first, last) in enumerate(zip(starts, [*starts[1:], end]), 1):
            self.fleet = Fleet(self.series, self.scrapes, self.interval_s, self.start_s + HEAD_S, seed=seed)
            per_request = FILL_AT_ONCE * REQUEST_SAMPLES // 2
            self.fleet.write(store, before=first, scrapes=last - first, at_once=FILL_AT_ONCE, per_request=per_request)

    def pace(self, meter):
        store, samples, report = meter.store, self.series * self.paced, {}
        flags = {"before": self.scrapes - self.paced, "scrapes": self.paced}
        rate, before = samples / meter.bench.duration(PACED_S), store.metrics()[RAFT_SENT]
        cpu_s = meter.cpu_s(lambda: report.update(self.fleet.write(store, rate=rate, **flags)))
        self.measured["sent"] = report["bytes"] / samples
        self.measured["copied"] = (store.metrics()[RAFT_SENT] - before) / samples / 2
        return cpu_s / self.paced

    def ask(self, meter, figures):
        end_s = self.fleet.end_s
        for query, rounds in (
            (instant("empty query", "nothing", end_s), 500),
            (instant("instant query", RATE_BY_SERVICE, end_s), 5),
            (graph("graph", RATE_BY_SERVICE, end_s - HOUR_S, end_s, self.interval_s), 5),
        ):
            figures[query.name] = meter.query_cpu_s(query.path, query.parameters, rounds)
        figures["query"] = figures["graph"] * GRAPHS_PER_S


def pod_labels(name, number):
    """Returns ten encoded labels. A pod has 20 series."""
    pod, handler = divmod(number, 20)
    labels = {"__name__": name, "handler": f"/api/{handler}", "instance": f"10.0.0.{pod}:8080", "pod": f"shop-{pod}"}
    labels.update((key, "shop") for key in ("cluster", "env", "job", "method", "namespace", "service"))
    return v1_labels(sorted(labels.items()))


@dataclasses.dataclass
class Histograms(Samples):
    """Native histograms of latencies. A series gets a number of `observations` from this range for each scrape."""

    buckets: int = 30
    observations: tuple = (10, 50)
    DISTINCT, PACED = 41, 40  # Series with equal values are too far apart to share a page.

    def flags(self):
        return *super().flags(), f"--native-histograms={self.series}", f"--histogram-buckets={self.buckets}"

    def life(self, rng):
        counts, total, rate = [1] * self.buckets, 0, rng.randint(*self.observations)
        for scrape in range(self.scrapes):
            for _ in range(rng.randint(rate // 2, rate * 3 // 2)):
                place = rng.triangular(0, self.buckets - 1)
                counts[int(place)] += 1
                total += 2 ** ((place - 51) / 8)
            ms = (self.start_s + scrape * self.interval_s) * 1000
            yield field_bytes(4, histogram(ms, sum(counts), total, 3, positive=[(-50, counts)]))

    def bodies(self, first, end):
        parts = [b"".join(life[first:end]) for life in self.lives]
        series = [field_bytes(1, labels + parts[n % len(parts)]) for n, labels in enumerate(self.labels)]
        step = REQUEST_SAMPLES // (end - first)
        return [snappy(b"".join(series[at : at + step])) for at in range(0, len(series), step)]

    def fill(self, store):
        rng = random.Random(self.buckets)
        self.lives = [list(self.life(rng)) for _ in range(min(self.DISTINCT, self.series))]
        self.labels = [pod_labels("request_duration_seconds", n) for n in range(self.series)]
        for first in range(0, self.scrapes - self.PACED, FILL_AT_ONCE):
            store.writer.write(self.bodies(first, first + FILL_AT_ONCE))

    def pace(self, meter):
        def write():
            for scrape in range(self.scrapes - self.PACED, self.scrapes):
                meter.store.writer.write(self.bodies(scrape, scrape + 1))
                time.sleep(meter.bench.duration(PACED_S) / self.PACED)

        return meter.cpu_s(write) / self.PACED


@dataclasses.dataclass
class Scraped(Samples):
    """Tidemark scrapes `addresses`, faster than `interval_s` says. Without a subclass that fills the heads, only the
    figure of writes is valid."""

    addresses: tuple = ()
    PACED_INTERVAL_S = 5

    def flags(self):
        return *super().flags(), "--scrape", f"--targets={len(self.addresses)}"

    def setup(self):
        return {"scrape_configs": [{"job_name": "node"}]}

    def scrape(self, store, addresses, interval_s):
        job = {"job_name": "node", "scrape_interval": f"{interval_s}s", "static_configs": [{"targets": addresses}]}
        (store.folder / "scrape.yml").write_text(json.dumps({"scrape_configs": [job]}))
        store.reader.post("/-/reload")

    def fill(self, store):
        pass

    def pace(self, meter):
        store, interval_s = meter.store, max(round(meter.bench.duration(self.PACED_INTERVAL_S)), 1)

        def scrapes():
            samples = store.reader.number("sum(sum_over_time(scrape_samples_scraped[1h]))", time.time())
            return samples / self.series

        self.scrape(store, self.addresses, interval_s)
        wait_until(lambda: time.sleep(1) or scrapes() > 1.5, "the targets are not scraped")
        before = scrapes()
        cpu_s = meter.cpu_s(lambda: time.sleep(3 * interval_s))
        count = scrapes() - before
        self.scrape(store, [], interval_s)
        return cpu_s / max(count, 1)


@dataclasses.dataclass
class Bulk(Workload):
    """Half an hour of "logs" or "traces", with `amount` bytes of lines or spans. They are those of `tidemark bench`,
    unless `requests` has them. Each of the `tenants` gets all these, so that copies are not compressed together."""

    signal: str
    amount: int
    requests: tuple = ()
    tenants: int = 1

    def flags(self):
        if self.signal == "logs":
            return f"--logs={self.amount * DAY_S // BULK_HEAD_S}", "--logs-scanned=1"
        return f"--spans={max(round(self.amount / BULK_HEAD_S), 1)}", "--spans-scanned=1"

    def disk_bytes(self, plan):
        return plan["blocks"][self.signal + "BytesPerDay"] * BULK_HEAD_S / DAY_S

    def write(self, store):
        for tenant, body in itertools.product(range(self.tenants), self.requests):
            store.writer.post(
                getattr(store, self.signal + "_path"), body, {**PROTOBUF, "X-Scope-OrgID": tenant or None}
            )
        if not self.requests:
            size = ["--pods=200", "--streams=200", "--bytes"] if self.signal == "logs" else ["--spans"]
            words = f"--url={store.write_url}", f"--history={BULK_HEAD_S}s", "--connections=1", "--no-queries"
            output = output_of(PROGRAM, "bench", self.signal, *words, *size, self.amount)
            self.amount = round(float(re.search(r"Wrote (\S+)", output)[1]) * 1e6)

    def search(self):
        """Returns a query that finds nothing, and for which no index excludes anything."""
        times = {"start": int(time.time()) - 3 * HOUR_S, "end": int(time.time()), "nocache": 1}
        if self.signal == "logs":
            return "/loki/api/v1/query_range", {"query": '{service_name=~".+"} |~ "e.q.z.q"', **times}
        return "/tempo/api/search", {"q": "{ span.http.response.status_code * 2 = 7 }", **times}

    def run(self, meter, figures):
        store = meter.store
        cpu_s = meter.cpu_s(lambda: self.write(store))
        figures["heads"] = store.metrics()[f"tide_{self.signal}_head_bytes"]
        figures.update(write=(cpu_s + meter.cpu_s(store.compact)) / BULK_HEAD_S, query=0, block=0)
        blocks = store.reader.data("/api/v1/admin/blocks")
        figures["disk"] = blocks["logBytes" if self.signal == "logs" else "traceBytes"]

    def finish(self, meter, figures):
        figures["search"] = meter.query_cpu_s(*self.search(), 2) * self.tenants
        if self.signal == "traces" and self.nodes == 1:
            meter.store.stop()  # The index writes what it has in memory.
            figures["disk"] += meter.store.probe.disk_bytes(meter.store.data_dir + "/trace-index")
