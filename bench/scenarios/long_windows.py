"""The CPU time of windows of 30 days, with a sample a minute and with four times as many.

The windows begin and end within blocks. With --data, a later run uses the loaded stores again."""
import statistics

from harness import DAY_S
from harness.bench import Size
from harness.loads import GAUGE, REQUESTS, Fleet
from harness.queries import graph, instant
from harness.stores import METRICS_STORES, NO_SELF_SCRAPE

STORES, SUPPORTS = "tidemark,victoriametrics", METRICS_STORES
INTERVALS_S = (60, 15)
# A fixed time, so that each run has the same blocks.
END_S = 20_005 * DAY_S
WHOLE_GAUGE = "queue_depth"


def queries(days):
    window, at_s = f"[{days}d]", END_S - 40_000
    ratio = f'sum(increase({REQUESTS}{{code=~"5.."}}{window})) / sum(increase({REQUESTS}{window}))'
    return [
        instant("error ratio", ratio, at_s),
        instant(
            "max_over_time", f"max(max_over_time({GAUGE}{window})) + max(max_over_time({WHOLE_GAUGE}{window}))", at_s
        ),
        instant("avg_over_time", f"avg(avg_over_time({WHOLE_GAUGE}{window}))", at_s),
        graph("error ratio, 12 steps", ratio, at_s - 12 * 3600, at_s, 3600),
    ]


def run(bench, series=Size(10_000, 30), days=Size(30, 1), repeats=Size(15, 1)):
    first_ms = {}
    for interval_s in INTERVALS_S:
        metrics, title = ",".join((REQUESTS, GAUGE, WHOLE_GAUGE)), f"each {interval_s} s: "
        fleet = Fleet(series, (days + 1) * DAY_S // interval_s, interval_s, END_S, metrics=metrics, at_once=480)
        reuse = f"long_windows-{series}-{days}-{interval_s}"
        with bench.together(reuse=reuse, settings={**NO_SELF_SCRAPE, "retention": "0s"}) as stores:
            for store in stores:
                if not fleet.stored(store):
                    fleet.write(store)
                    store.compact()
                    bench.settle(store, 0)
                fleet.verify(bench, store)
                bench.record(
                    store, title + "disk, bytes for 1,000 samples", 1000 * store.stored_bytes() / fleet.samples
                )
            for query in queries(days):
                for store, timing in bench.query(stores, query, repeats, warmup=3).items():
                    ms = statistics.median(timing.cpu_ms)
                    bench.record(store, title + query.name + ", CPU ms", ms)
                    before_ms = first_ms.setdefault((store.name, query.name), ms)
                    if interval_s != INTERVALS_S[0] and before_ms:
                        bench.record(store, query.name + ": growth with the samples", ms / before_ms)
