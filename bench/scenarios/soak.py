"""Whether memory, file descriptors and disk space stay level under a steady load of all signals.

Each round writes samples, a native histogram, lines and a trace for each of --pods, replaces the oldest pod, and counts
the data of the last rounds by PromQL, LogQL and TraceQL. Rules run, too. Each of --periods ends with a flush and a
compaction. The retention and the caches are small, so that they fill early. The figures are sums for all processes.

Disk space is freed in cycles of two hours. To show several of these, the clocks of the processes skip --skip-s after
each round. That needs `scripts/build.sh passed_time`."""
import contextlib
import json
import random
import statistics
import time

import logs
import traces
from clocks import PASSED_TIME, Clock
from harness import HOUR_S, MIB, ROOT
from harness.bench import Size
from harness.stores import Tidemark
from tidemark import histogram, snappy, v1_series

STORES, SUPPORTS = "cluster:nodes=3:shards=3", Tidemark
PLOT = "hours on the clock", ["heap, MiB", "file descriptors", "blocks, MiB", "disk, MiB"], float
SETTINGS = {
    **{signal + "retention": "600s" for signal in ("", "logs.", "traces.")},
    "blocks.deletion_delay": "1h",  # Expired data stays for so long.
    "blocks.cache_size": "4MiB",
    "query.results_cache_size": "1MiB",
    "storage.checkpoint_threshold": "1MiB",
    "span_metrics.remembered_spans": 20000,
    "traces.head_memory_limit": "8MiB",  # The cache of the index of trace IDs is a share of it.
}
JSON = {"Content-Type": "application/json"}
ROUND_S, WINDOW_S = 5, 300
PER_POD = 10  # Series, lines and spans.


def write(store, pods, at_s, rng):
    series, streams, spans = [], [], []
    for age, pod in enumerate(reversed(pods), 1):
        labels, trace_id = {"service": f"service-{pod % 10}", "pod": f"pod-{pod}"}, rng.getrandbits(128)
        sample = histogram(at_s * 1000, age, 0, zero=(age, 0.001))
        series.append(v1_series({"__name__": "duration_seconds", **labels}, [], histograms=[sample]))
        lines = [f"level=info trace_id={trace_id:032x} bytes={rng.getrandbits(20)} n={n}" for n in range(PER_POD)]
        streams.append((labels, [(at_s * traces.S, line) for line in lines]))
        for n in range(PER_POD):
            series.append(v1_series({"__name__": "http_requests_total", "n": str(n), **labels}, [(at_s * 1000, age)]))
            fields = {"service": labels["service"], "parent_id": n, "resource": {"k8s.pod.name": labels["pod"]}}
            spans.append(traces.Span(trace_id, n + 1, at_s * traces.S, rng.getrandbits(28), **fields))
    store.writer.write([snappy(b"".join(series))])
    store.writer.post(store.logs_path, logs.json_body(streams), JSON)
    store.writer.post(store.traces_path, traces.json_body(spans), JSON)


def counts(store, end_s):
    """Returns the numbers of samples, lines and spans in the window."""
    read, window = store.reader, f"[{WINDOW_S}s]"
    last = {"start": end_s - WINDOW_S, "end": end_s}
    read.data("/api/v1/query_range", query="sum by (service) (rate(duration_seconds[1m]))", step=ROUND_S, **last)
    lines = read.data("/loki/api/v1/query", query=f'sum(count_over_time({{pod=~".+"}} |= "n=" {window}))', time=end_s)
    spans = json.loads(read.get("/tempo/api/metrics/query", q="{} | count_over_time()", **last).body)
    return [
        read.number(f"sum(count_over_time(http_requests_total{window}))", end_s),
        sum(float(each["value"][1]) for each in lines["result"]),
        sum(each["value"] for each in spans["series"]),
    ]


def measure(bench, store, pods, periods, rounds, clock, skip_s):
    rng, times, begun = random.Random(1), [0], time.monotonic()
    for period in range(periods):
        readings = []
        for _ in range(rounds):
            # Data is at even seconds and windows end at odd ones, because the languages differ on their bounds.
            times.append(max(times[-1] + 2, int(time.time() + clock.seconds) // 2 * 2 - 10))
            write(store, range(len(times), len(times) + pods), times[-1], rng)
            expected = sum(at > times[-1] + 1 - WINDOW_S for at in times) * pods * PER_POD
            bench.expect(store, f"round {len(times) - 1}", counts(store, times[-1] + 1), [expected] * 3)
            metrics = store.metrics()
            heap = metrics['tide_allocator_bytes{state="allocated"}']
            disk = store.block_disk_bytes() / MIB, store.disk_bytes() / MIB
            readings.append((heap / MIB, metrics["process_open_fds"], *disk))
            clock.move(clock.seconds + skip_s)
            time.sleep(max(0, begun + (len(times) - 1) * bench.duration(ROUND_S) - time.monotonic()))
        store.compact()
        figures = [(time.monotonic() + clock.seconds - begun) / HOUR_S, *map(statistics.median, zip(*readings))]
        for name, value in zip([PLOT[0], *PLOT[1]], figures):
            bench.record(period + 1, name, value)


def run(bench, pods=Size(50, 2), periods=Size(40, 2), rounds_per_period=Size(36, 1), skip_s=Size(25, 0)):
    rules = (str(ROOT / "docs/examples/alerts.yml"),)
    with contextlib.closing(Clock(ROOT / PASSED_TIME)) as clock:
        setup = {"settings": SETTINGS, "rule_files": rules, "env": clock.env}
        bench.each(measure, pods, periods, rounds_per_period, clock, skip_s, **setup)
