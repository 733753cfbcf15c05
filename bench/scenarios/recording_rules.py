"""The CPU time of recording rules, including that for receiving the samples.

There are no rules, or a small one for every 10 series, or 50 large ones over a tenth of all series each. Samples and
rules have the same interval. The measurement begins after three intervals, when all rules have results. With
--late-s, the samples of every tenth request are that old."""
import itertools
import json
import tempfile
import time

from harness.bench import Size
from harness.probe import sampled
from harness.stores import Prometheus, Tidemark
from tidemark import field_bytes, field_double, field_varint, snappy, v1_labels
from waiting import wait_until

STORES, SUPPORTS = "tidemark,prometheus", (Tidemark, Prometheus)
GROUPS, PARTS, ZONES, LARGE_RULES = 100, 10, 7, 50
PER_REQUEST = 2000


def rules_of(kind, series):
    """Returns the expressions, and the number of series that they record."""
    small = [f'sum(rate(requests_total{{pod="p{n}"}}[1m]))' for n in range(series // 10)]
    large = [f'sum by (zone) (rate(requests_total{{part="{n % PARTS}"}}[1m]))' for n in range(LARGE_RULES)]
    return {"none": ([], 0), "small": (small, len(small)), "large": (large, ZONES * len(large))}[kind]


def paced_requests(series, interval_s, late_s):
    """Yields each request when it is due. They are spread over the interval, as those of agents are."""
    labels = []
    for n in range(series):
        place = {"container": f"c{n % 10}", "part": str(n * PARTS // series), "pod": f"p{n // 10}"}
        labels.append(v1_labels({"__name__": "requests_total", **place, "zone": f"z{n % ZONES}"}.items()))
    begun = time.time()
    for scrape in itertools.count():
        for first in range(0, series, PER_REQUEST):
            at_s = begun + (scrape + first / series) * interval_s
            time.sleep(max(0, at_s - time.time()))
            at_s -= late_s if first // PER_REQUEST % 10 == 0 else 0
            sample = field_bytes(2, field_double(1, scrape * 37.0) + field_varint(2, int(at_s * 1000)))
            yield snappy(b"".join(field_bytes(1, each + sample) for each in labels[first : first + PER_REQUEST]))


def measure(bench, store, kind, requests, expected, interval_s, seconds):
    def recorded():
        return store.reader.number('count(last_over_time({__name__=~"r:.*"}[5m]))', time.time())

    with sampled(lambda: store.writer.write([next(requests)]), 0):
        time.sleep(3 * interval_s)
        wait_until(lambda: recorded() >= expected, "the rules have not recorded all series")
        bench.record(store, kind + ": CPU s", store.probe.cores(seconds) * seconds)
    bench.expect(store, "recorded series", recorded(), expected)


def run(
    bench,
    rules=("none", "small", "large"),
    series=Size(100_000, 100),
    interval_s=Size(15, 1),
    seconds=Size(60, 1),
    late_s=0,
):
    for kind, spec in itertools.product(rules, bench.specs):
        texts, expected = rules_of(kind, series)
        entries = [{"record": f"r:{kind}:{n}", "expr": text} for n, text in enumerate(texts)]
        count = min(GROUPS, len(entries))
        groups = [{"name": f"g{n}", "interval": f"{interval_s}s", "rules": entries[n::count]} for n in range(count)]
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
            print(json.dumps({"groups": groups}, indent=1), file=file, flush=True)
            with bench.open(spec, rule_files=[file.name]) as store:
                measure(bench, store, kind, paced_requests(series, interval_s, late_s), expected, interval_s, seconds)
