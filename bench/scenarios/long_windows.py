"""The CPU time of windows of 30 days, with a sample a minute and with four times as many.

Single points, and graphs of a week unless --graph-days is 0. The windows begin and end within blocks. With --data, a later run uses the loaded stores again."""
import contextlib
import statistics

from harness import DAY_S
from harness.bench import Size
from harness.loads import GAUGE, REQUESTS, Fleet
from harness.queries import graph, instant, repeat
from harness.stores import METRICS_STORES, NO_SELF_SCRAPE

STORES, SUPPORTS = "tidemark,victoriametrics", METRICS_STORES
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
        instant("max_over_time of counters", f"max(max_over_time({REQUESTS}{window}))", at_s),
        instant("avg_over_time", f"avg(avg_over_time({WHOLE_GAUGE}{window}))", at_s),
        graph("error ratio, 12 steps", ratio, at_s - 12 * 3600, at_s, 3600),
    ]


def graphs(days, graph_days):
    """Returns what the dashboard of an objective shows: long windows at a step of ten minutes."""
    window, at_s = f"[{days}d]", END_S - 40_200
    expressions = {
        "error ratio": f'sum(increase({REQUESTS}{{code=~"5.."}}{window})) / sum(increase({REQUESTS}{window}))',
        "ratio of sums": f"sum(sum_over_time({GAUGE}{window}) / count_over_time({GAUGE}{window}))",
        "average of integers": f"avg(avg_over_time({WHOLE_GAUGE}{window}))",
        "average of fractions": f"avg(avg_over_time({GAUGE}{window}))",
        "maximum": f"max(max_over_time({GAUGE}{window}))",
    }
    return [graph("graph, " + name, text, at_s - graph_days * DAY_S, at_s, 600) for name, text in expressions.items()]


@contextlib.contextmanager
def loaded(bench, series, days, interval_s):
    metrics, scrapes = ",".join((REQUESTS, GAUGE, WHOLE_GAUGE)), (days + 1) * DAY_S // interval_s
    fleet = Fleet(series, scrapes, interval_s, END_S, metrics=metrics, at_once=480)
    reuse = f"long_windows-{series}-{days}-{interval_s}"
    with bench.together(reuse=reuse, settings={**NO_SELF_SCRAPE, "retention": "0s"}) as stores:
        for store in stores:
            if fleet.stored(store) != fleet.samples:
                fleet.write(store)
                store.compact()
                bench.settle(store, 0)
                fleet.verify(bench, store)
            bench.record(store, f"each {interval_s} s: disk, KB", store.stored_bytes() / 1000)
        yield stores


def run(bench, series=Size(10_000, 30), days=Size(30, 1), graph_days=Size(7, 1), repeats=Size(15, 1)):
    stored_days = days + graph_days
    # A peer takes minutes for a graph, so these are not repeated as often.
    rounds = [(query, repeats, min(repeats, 3)) for query in queries(days)]
    rounds += [(query, min(repeats, 3), min(repeats - 1, 1)) for query in graphs(days, graph_days) if graph_days]
    with loaded(bench, series, stored_days, 60) as sparse, loaded(bench, series, stored_days, 15) as dense:
        for query, count, warmup in rounds:
            # They take turns, so that other work on the machine affects both intervals alike.
            timings = repeat(sparse + dense, query, count, warmup=warmup)
            ms = {store: statistics.median(timing.cpu_ms) for store, timing in timings.items()}
            for interval_s, stores in (60, sparse), (15, dense):
                bench.check(query, {store: timings[store].body for store in stores})
                for store in stores:
                    bench.record(store, f"each {interval_s} s: {query.name}, CPU ms", ms[store])
            for few, many in zip(sparse, dense):
                if ms[few]:
                    bench.record(few, query.name + ": growth with the samples", ms[many] / ms[few])
