"""The memory for each series with three hours of samples in the heads: in writes, queries, starts and the flush.

Sizes are bytes for each series, beyond those of the idle process. The kernel cannot drop anonymous memory. The
allocator keeps freed memory for a minute, so that includes what requests have used. "mapped" is resident pages of
files. The metrics of the process say what the memory is used for after the writes."""
from harness import HOUR_S
from harness.bench import Size
from harness.loads import P99, RATE_BY_SERVICE, Fleet
from harness.probe import sampled
from harness.queries import graph
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
# No sample is flushed before the end.
SETTINGS = {"blocks.flush_delay": "3h", "query.results_cache_size": 0, **NO_SELF_SCRAPE}
PANELS = (RATE_BY_SERVICE, "max by (service) (process_resident_memory_bytes)", P99)
USES = ("tide_head_memory_bytes", "tide_head_chunk_file_bytes", "tide_allocator_bytes")


def measure(bench, store, series, interval_s):
    fleet = Fleet(series, 3 * HOUR_S // interval_s, interval_s)
    idle_anonymous, idle_rss = store.probe.anonymous_bytes(), store.probe.rss_bytes()

    def phase(name, work):
        before = store.probe.cpu_s()
        with sampled(lambda: store.probe.anonymous_bytes()) as sizes:  # The kernel keeps no peak of it.
            work()
        anonymous = store.probe.anonymous_bytes() - idle_anonymous
        bench.record(store, name + ": CPU s", store.probe.cpu_s() - before)
        bench.record(store, name + ": anonymous peak", max(max(sizes) - idle_anonymous, anonymous) / series)
        bench.record(store, name + ": anonymous", anonymous / series)
        bench.record(store, name + ": mapped", (store.probe.rss_bytes() - idle_rss - anonymous) / series)

    def dashboard():
        for text in PANELS:
            bench.query([store], graph(text, text, fleet.end_s - HOUR_S, fleet.end_s, 15), 5, warmup=0)

    def start():
        store.start()
        store.reader.number("count(up)", fleet.end_s)  # Waits until the log is applied.

    phase("write", lambda: fleet.write(store))
    for name, value in store.metrics().items():
        if name.startswith(USES) and value > 0:
            bench.record(store, name, value / series)
    phase("dashboard", dashboard)
    store.kill()
    phase("start after kill -9", start)
    store.stop()
    phase("start", start)
    phase("flush", store.compact)
    fleet.verify(bench, store)


def run(bench, series=Size(300_000, 200), interval_s=15):
    bench.each(measure, series, interval_s, settings=SETTINGS)
