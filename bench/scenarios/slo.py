"""The cost and accuracy of an objective's share of errors over 30 days, from recorded results and from all samples.

Traffic changes with the time of day, errors come in bursts, and counters restart. The number of events is known, so
each result has a relative error. "averages" is the average of five-minute shares, which other tools record."""
import math
import random
import re
import statistics
import time

from harness import DAY_S, output_of
from harness.bench import Size
from harness.queries import instant
from harness.stores import Tidemark
from tidemark import snappy, v1_series
from years import answer_of

STORES, SUPPORTS = "tidemark", Tidemark
SCRAPE_S = 30
# A range query returns at most 11,000 steps.
POINTS_AT_ONCE = 10000
# Only the events around restarts and at the borders of the range are uncertain.
ERROR_MAX = 0.01
TOTAL, ERRORS = "http_requests_total", 'http_requests_total{code="500"}'
OBJECTIVE = f"service: shop\nslos: [{{name: requests, objective: 99.9, total: {TOTAL}, errors: '{ERRORS}'}}]\n"
LABELS = {"sloth_id": "shop-requests", "sloth_service": "shop", "sloth_slo": "requests"}


def events(at_s, rng):
    """Returns the requests and the errors of one scrape. By night there are few requests, and more of them fail."""
    day = 0.5 + 0.5 * math.sin(2 * math.pi * at_s / DAY_S)
    requests = int((1 + 400 * day * day) * rng.uniform(0.5, 1.5))
    share = 0.02 if day < 0.1 else 0.2 if rng.random() < 0.001 else 0.0003
    if share > 0.001:
        return requests, sum(rng.random() < share for _ in range(requests))
    return requests, int(requests * share + rng.random())


def write(store, labels, points):
    starts = range(0, len(points), POINTS_AT_ONCE)
    store.writer.write(snappy(v1_series(labels, points[at : at + POINTS_AT_ONCE])) for at in starts)


def write_counters(store, instances, start_s, end_s):
    """Returns the true share of errors."""
    total = failed = 0
    for instance in range(instances):
        rng, good, bad, rows = random.Random(1000 + instance), 0.0, 0.0, []
        for at_s in range(start_s, end_s, SCRAPE_S):
            requests, errors = events(at_s, rng) if rows else (0, 0)  # Nobody sees events before the first sample.
            if rng.random() < 1e-4:
                good = bad = 0.0
            total, failed = total + requests, failed + errors
            good, bad = good + requests - errors, bad + errors
            rows.append((at_s * 1000 + rng.randrange(20), {"200": good, "500": bad}))
        for code in ("200", "500"):
            labels = {"__name__": TOTAL, "instance": f"i{instance}", "code": code}
            write(store, labels, [(at_ms, values[code]) for at_ms, values in rows])
    return failed / total


def write_recorded(store, name, text, start_s, end_s):
    """Writes what a recording rule would have written in this time."""
    for at_s in range(start_s, end_s + 1, POINTS_AT_ONCE * 60):
        until_s = min(at_s + (POINTS_AT_ONCE - 1) * 60, end_s)
        data = store.reader.data("/api/v1/query_range", query=text, start=at_s, end=until_s, step=60)
        for points in answer_of(data).values():
            write(store, {"__name__": name, **LABELS}, list(points.items()))


def measure(bench, store, instances, days, repeats):
    objective = store.folder / "objective.yml"
    objective.write_text(OBJECTIVE)
    rules = dict(re.findall(r"- record: (\S+)\n    expr: '(.*)'", output_of(store.program, "slo", objective)))
    end_s = int(time.time()) // DAY_S * DAY_S  # So each run has the same events.
    start_s = end_s - days * DAY_S
    truth = write_counters(store, instances, start_s, end_s)
    for name in ("slo:sli_total:increase1m", "slo:sli_error:increase1m"):
        write_recorded(store, name, rules[name], start_s, end_s)
    store.compact()
    queries = {
        "recorded": rules["slo:sli_error:ratio_rate30d"],
        "samples": f"sum(increase({ERRORS}[30d])) / sum(increase({TOTAL}[30d]))",
        "averages": f"avg_over_time((sum(rate({ERRORS}[5m])) / (sum(rate({TOTAL}[5m])) > 0))[30d:5m])",
    }
    for name, text in queries.items():
        timing = bench.query([store], instant(name, text, end_s), repeats)[store]
        error = abs(store.reader.number(text, end_s) / truth - 1)
        bench.record(store, name + ", ms", statistics.median(timing.ms))
        bench.record(store, name + ", CPU ms", timing.mean_cpu_ms)
        bench.record(store, name + ", relative error", error)
        if name != "averages":
            bench.expect(store, f"{name}: the error is below {ERROR_MAX}", error < ERROR_MAX, True)


def run(bench, instances=Size(10, 1), days=Size(30, 2), repeats=Size(50, 2)):
    bench.each(measure, instances, days, repeats)
