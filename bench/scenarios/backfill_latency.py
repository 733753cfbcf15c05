"""How much a backfill slows down a dashboard with recent samples of the same series.

The panels are measured before old samples arrive, beside them (--rate a second), and while their sender is paused, so
that they are only in memory. The ratios of 99th percentiles need many --turns."""
import collections
import signal
import subprocess
import time

from harness import DAY_S
from harness.bench import Size
from harness.loads import P99_BY_SERVICE, RATE_BY_SERVICE, Fleet
from harness.queries import graph
from harness.results import percentile
from harness.stores import Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
PANELS = {"rate": RATE_BY_SERVICE, "memory": "sum by (service) (process_resident_memory_bytes)", "p99": P99_BY_SERVICE}
STORED = 'tide_distributor_samples_total{outcome="stored"}'
TURN_S = 2


def measure(bench, store, series, rate, turns):
    recent, turn_s, times = Fleet(series, 60), bench.duration(TURN_S), collections.defaultdict(list)
    recent.write(store)
    queries = [graph(name, text, recent.start_s, recent.end_s, recent.interval_s) for name, text in PANELS.items()]
    answers = {query.name: {bench.query([store], query, 3)[store].body} for query in queries}

    def ask(phase):
        deadline = time.monotonic() + turn_s
        while time.monotonic() < deadline:
            for query in queries:
                reply = store.reader.get(query.path, **query.parameters)
                times[query.name, phase].append(reply.seconds * 1e3)
                answers[query.name].add(reply.body)

    ask("before")
    old, stored = Fleet.of_days(series, 70, recent.end_s - 30 * DAY_S, rate=rate), store.metrics()[STORED]
    with subprocess.Popen(old.command(store), stdout=subprocess.DEVNULL) as sender:
        try:
            for _ in range(turns):
                ask("beside")
                sender.send_signal(signal.SIGSTOP)
                time.sleep(0.2)  # Until the last requests are answered.
                ask("paused")
                sender.send_signal(signal.SIGCONT)
            bench.expect(store, "exit status of the sender", sender.poll(), None)
        finally:
            sender.kill()
    bench.record(store, "old samples/s", (store.metrics()[STORED] - stored) / turns / turn_s)
    for name in PANELS:
        bench.expect(store, "different answers for " + name, len(answers[name]), 1)
        for phase in ("before", "beside", "paused"):
            bench.record(store, f"{name}, {phase}, ms", percentile(times[name, phase], 0.5))
        for title, share in (("median", 0.5), ("p99", 0.99)):
            ratio = percentile(times[name, "beside"], share) / percentile(times[name, "paused"], share)
            bench.record(store, f"{name}, beside / paused, {title}", ratio)


def run(bench, series=Size(50_000, 500), rate=Size(1_000_000, 20_000), turns=Size(6, 1)):
    bench.each(measure, series, rate, turns)
