"""What the WAL archive costs.

A fleet sends --scrapes at full speed, once with the archive and once without it. A rollout replaces a tenth of the
series every ten minutes of its time. The default is the half hour of one period, so labels have their usual share of
the bytes. In both runs, it then goes on in real time for --paced-s. The requests of a day are extrapolated from the
time between its first and last upload, which should have the ten minutes between two manifests. Each segment counts
twice, because it is deleted later. The price is that of S3 Standard in us-east-1, and has the requests and four hours
of storage."""
import time

from harness import DAY_S, HOUR_S
from harness.bench import Size
from harness.loads import Fleet, write_with_rollouts
from harness.probe import sampled
from harness.stores import TidemarkWithS3

STORES, SUPPORTS = "s3", (TidemarkWithS3,)
INTERVAL_S, MONTH_DAYS = 15, 30
DOLLARS_PER_PUT, DOLLARS_PER_GIB_MONTH, KEPT_S = 0.005 / 1000, 0.023, 4 * HOUR_S
BYTES, SEGMENTS = ("tide_ingester_archive_%s_total" % name for name in ("written_bytes", "segments_written"))


def cpu_s_of_writes(store, series, scrapes, end_s):
    before = store.probe.cpu_s()
    write_with_rollouts(store, series, scrapes, INTERVAL_S, end_s)
    return store.probe.cpu_s() - before


def read_counters(store):
    """Returns the time, the segments and the requests."""
    metrics = store.metrics()
    requests = sum(count for name, count in metrics.items() if name.startswith("tide_object_s3_requests_total"))
    return time.monotonic(), metrics[SEGMENTS], requests


def measure_requests(store, series, end_s, paced_s):
    """Returns the requests and the segments of a day."""
    scrapes = max(1, round(paced_s / INTERVAL_S))
    fleet = Fleet(series - series // 10, scrapes, INTERVAL_S, end_s + scrapes * INTERVAL_S)
    readings = [read_counters(store)]
    with sampled(lambda: read_counters(store), 0.5) as later:
        fleet.write(store, rate=round(fleet.samples / paced_s))
    readings += [*later, read_counters(store)]
    uploads = [now for before, now in zip(readings, readings[1:]) if now[1] > before[1]]
    window = uploads if len(uploads) >= 2 else readings  # The archive may be off, or the time too short.
    seconds, segments, requests = (last - first for first, last in zip(window[0], window[-1]))
    return (requests + segments) * DAY_S / seconds, segments * DAY_S / seconds


def run(bench, series=Size(1_000_000, 5000), scrapes=Size(120, 8), paced_s=630):
    for spec in bench.specs:
        end_s = int(time.time()) // INTERVAL_S * INTERVAL_S
        with bench.open(spec, settings={"blocks.archive_interval": "0s"}) as store:
            without_s = cpu_s_of_writes(store, series, scrapes, end_s)
            requests_without, _ = measure_requests(store, series, end_s, bench.duration(paced_s))
        with bench.open(spec) as store:
            with_s = cpu_s_of_writes(store, series, scrapes, end_s)
            sample_bytes = store.metrics()[BYTES] / (series * scrapes)
            bench.record(store, "CPU s of the writes", with_s)
            bench.record(store, "CPU s of the writes without the archive", without_s)
            bench.record(store, "bytes for each sample", sample_bytes)
            requests, segments_a_day = measure_requests(store, series, end_s, bench.duration(paced_s))
            bench.record(store, "requests a day", requests)
            bench.record(store, "requests a day without the archive", requests_without)
            kept_gib = sample_bytes * series * KEPT_S / INTERVAL_S / 2**30
            dollars = segments_a_day * MONTH_DAYS * DOLLARS_PER_PUT + kept_gib * DOLLARS_PER_GIB_MONTH
            bench.record(store, "dollars a month", dollars)
