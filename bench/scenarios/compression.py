"""The bytes on disk for a real sample, including labels, after compaction.

Debian's prometheus scrapes its prometheus-node-exporter every second for --seconds. The file --recording keeps these
samples for later runs. They are written as they are, and rearranged to an interval of 15 s; 5,760 seconds then make a
day. All samples are read back and compared bit for bit."""
import contextlib
import gzip
import json
import os
import time

from harness.bench import Size
from harness.stores import METRICS_STORES, Process, Prometheus, Spec, Tidemark
from tidemark import snappy, v1_series
from waiting import wait_until
from years import answer_of

STORES, SUPPORTS = "tidemark,prometheus,victoriametrics", METRICS_STORES
SCRAPES_PER_REQUEST = 60
STRIDE = 15


def read_all(store, start_s, end_s):
    """Returns all samples as {labels: {ms: value}}, which is the form of `series` in this file."""
    series = {}
    for name in store.reader.data("/api/v1/label/__name__/values", start=start_s, end=end_s):
        query = f'{{__name__="{name}"}}[{end_s - start_s}s]'
        series.update(answer_of(store.reader.data("/api/v1/query", query=query, time=end_s, nocache=1)))
    return series


def record(bench, seconds):
    start_s = int(time.time())
    with contextlib.closing(Process(["prometheus-node-exporter", "--web.listen-address={address}"])) as exporter:
        exporter.launch().wait_for("/")
        targets = [{"targets": [f"127.0.0.1:{exporter.port}"]}]
        job = {"job_name": "node", "scrape_interval": "1s", "static_configs": targets}
        with bench.open(Spec("recorder", Prometheus, {"program": "prometheus"}), scrape_configs=[job]) as recorder:
            wait_until(lambda: recorder.reader.number("up", time.time()))
            time.sleep(seconds)
            return read_all(recorder, start_s, int(time.time()) + 1)


def recorded(bench, seconds, path):
    if os.path.exists(path):
        with gzip.open(path, "rt") as file:
            rows = map(json.loads, file)
            return {frozenset(labels.items()): dict(zip(times, map(float, values))) for labels, times, values in rows}
    series = record(bench, seconds)
    if path:
        with gzip.open(path, "wt", compresslevel=5) as file:
            for labels, samples in series.items():
                print(json.dumps([dict(labels), list(samples), list(map(repr, samples.values()))]), file=file)
    return series


def each_second(times, end_ms):
    """Returns the new time for each recorded one."""
    return {at: at + end_ms - times[-1] for at in times}


def each_15_seconds(times, end_ms):
    """Orders the scrapes as 1, 16, 31, …, then 2, 17, …, and so on. Neighbouring values were thus recorded 15 s apart,
    except at 14 places where the recording starts again. Each sample keeps its delay."""
    rows = round((times[-1] - times[0]) / 1000) // STRIDE + 1
    start_ms, moved = end_ms - rows * STRIDE * STRIDE * 1000, {}
    for at in times:
        scrape = round((at - times[0]) / 1000)
        late_ms = at - times[0] - scrape * 1000
        moved[at] = start_ms + (scrape % STRIDE * rows + scrape // STRIDE) * STRIDE * 1000 + late_ms
    return moved


def bodies(series, times):
    """Yields requests in time order, like those of a Prometheus that catches up."""
    for first in range(0, len(times), SCRAPES_PER_REQUEST):
        some = times[first : first + SCRAPES_PER_REQUEST]
        parts = {labels: [(at, samples[at]) for at in some if at in samples] for labels, samples in series.items()}
        yield snappy(b"".join(v1_series(sorted(labels), part) for labels, part in parts.items() if part))


def count_wrong(found, series):
    """Counts the samples that are missing, unexpected or different in any bit. All NaNs are equal."""
    wrong = 0
    for labels in found.keys() | series.keys():
        there, sent = found.get(labels, {}), series.get(labels, {})
        wrong += sum(repr(there.get(at)) != repr(sent.get(at)) for at in there.keys() | sent.keys())
    return wrong


def measure(bench, store, form, series, times, requests):
    samples = sum(map(len, series.values()))
    store.writer.write(requests[: len(requests) // 2])
    if isinstance(store, Tidemark):
        store.compact()  # So the final blocks are merged ones.
    store.writer.write(requests[len(requests) // 2 :])
    with store.probe.measure() as cost:
        store.compact()
    bench.record(store, form + ": bytes a sample", store.stored_bytes() / samples)
    bench.record(store, form + ": CPU ns a sample to compact", cost.cpu_s / samples * 1e9)
    wrong = count_wrong(read_all(store, times[0] // 1000 - 1, times[-1] // 1000 + 1), series)
    bench.record(store, form + ": samples returned with another value", wrong)
    if store.exact:
        bench.expect(store, "wrong samples", wrong, 0)


def run(bench, seconds=Size(600, 2), recording=""):
    original = recorded(bench, seconds, recording)
    for form, arrange in (("each second", each_second), ("each 15 s", each_15_seconds)):
        moved = arrange(sorted(set().union(*original.values())), (int(time.time()) - 120) * 1000)
        series = {labels: {moved[at]: value for at, value in samples.items()} for labels, samples in original.items()}
        times = sorted(set(moved.values()))
        bench.each(measure, form, series, times, list(bodies(series, times)))
