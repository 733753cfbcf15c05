"""The costs of `tidemark capacity` that are measured one by one, beside the built-in ones.

  cores   CPU time for a scrape of all series, for queries of recent samples, for building blocks and for merging
          them twice; and the size of a value in these.
  memory  The heap and the head chunk file, with samples of three hours.
  rows    What downsampling adds to the blocks of eight weeks of --rows-series, and to their CPU time.

The built-in costs of a cluster are those of --store cluster:nodes=3:shards=4."""
import statistics
import time

from harness import DAY_S, HOUR_S
from harness.bench import Size
from harness.loads import BUCKETS, Fleet
from harness.queries import graph, instant
from harness.stores import NO_SELF_SCRAPE, Tidemark, TidemarkCluster
from scenarios.capacity_model import built_in_costs

STORES, SUPPORTS = "tidemark", Tidemark
# Right before the blocks of two hours are built, samples of three hours are in memory. None may leave it earlier.
SETTINGS = {"blocks.flush_delay": "3h", "blocks.downsample": "false", **NO_SELF_SCRAPE}
# A block has about this many samples of each series when the head writes it. With fewer, series would count too much.
SCRAPES = 480
ROUNDS = 9
ROWS_DAYS = Size(56, 2)


def cpu_s_of(store, work):
    with store.probe.measure() as cost:
        work()
    return cost.cpu_s


def measure_memory(bench, spec, series, interval_s, costs):
    with bench.open(spec, settings=SETTINGS) as store:
        fleet, copies = Fleet(series, 3 * HOUR_S // interval_s, interval_s), min(len(store.nodes), 3)
        yield "idle_bytes", store.probe.rss_bytes() / len(store.nodes)
        heap = store.probe.anonymous_bytes()
        fleet.write(store)
        bench.settle(store, 12)  # The allocator begins to return freed memory.
        yield "series_bytes", (store.probe.anonymous_bytes() - heap) / copies / series
        yield "sample_bytes", store.metrics()["tide_head_chunk_file_bytes"] / copies / fleet.samples
        fleet.verify(bench, store)


def query_costs(bench, store, end_s, interval_s):
    text, series = f"sum by (service) (rate({BUCKETS}[5m]))", store.reader.number(f"count({BUCKETS})", end_s)
    queries = (
        instant("nothing", "nothing", end_s, expected=dict),
        instant("rate", text, end_s),
        graph("graph", text, end_s - HOUR_S, end_s, interval_s),
    )
    nothing, point, hour = (min(bench.query([store], query, ROUNDS)[store].cpu_ms) / 1e3 for query in queries)
    read = (hour - point) / series / (HOUR_S / interval_s)
    return {"query_cpu": nothing, "select_cpu": (point - nothing) / series - 300 / interval_s * read, "read_cpu": read}


def measure_cores(bench, spec, series, interval_s, costs):
    """The parts of a load are measured one after another, without waiting for the next scrape."""
    with bench.open(spec, settings=SETTINGS) as store:
        yield "idle_cpu", store.probe.cores(bench.duration(5)) / len(store.nodes)
        fleet, copies = Fleet(series, 2 * SCRAPES + ROUNDS, interval_s), min(len(store.nodes), 3)
        fleet.write(store, before=SCRAPES, scrapes=SCRAPES)
        rounds = [cpu_s_of(store, lambda: fleet.write(store, before=2 * SCRAPES + n, scrapes=1)) for n in range(ROUNDS)]
        # With a fixed number of replicas, only the sum of these two shows.
        factor = statistics.median(rounds) / series / (costs["write_cpu"] + copies * costs["copy_cpu"])
        yield from ((name, factor * costs[name]) for name in ("write_cpu", "copy_cpu") if costs[name] > 0)
        yield from query_costs(bench, store, fleet.end_s, interval_s).items()

        # In its life, a sample is written into three blocks: by the head, and by two merges. The second compaction
        # does as much: it builds blocks of the older half, and merges both halves.
        store.compact()
        fleet.write(store, scrapes=SCRAPES)
        yield "block_cpu", cpu_s_of(store, store.compact) / (series * SCRAPES)
        # The samples of a series are in about three chunks.
        overhead = costs["index_bytes"] + 3 * costs["chunk_bytes"]
        yield "block_bytes", (store.stored_bytes() / series - overhead) / fleet.scrapes
        fleet.verify(bench, store)


def measure_rows(bench, spec, series, interval_s, costs):
    """Writes the same history without and with downsampling."""
    days, sizes, times = ROWS_DAYS.times(bench.scale), [], []
    fleet = Fleet(series, days * DAY_S // interval_s, interval_s, int(time.time()) - 21 * DAY_S, at_once=120)
    for downsample in ("false", "true"):
        with bench.open(spec, settings={**SETTINGS, "blocks.downsample": downsample}) as store:
            times.append(cpu_s_of(store, lambda: fleet.write(store)) + cpu_s_of(store, store.compact))
            sizes.append(store.reader.data("/api/v1/admin/blocks")["bytes"])
            fleet.verify(bench, store)
    rows = sum(DAY_S / max(length_s, interval_s) for length_s in (300, HOUR_S))
    yield "row_bytes", (sizes[1] - sizes[0]) / (series * days * rows)
    yield "row_cpu", (times[1] - times[0]) / fleet.samples


PARTS = {"cores": measure_cores, "memory": measure_memory, "rows": measure_rows}


def run(bench, parts=tuple(PARTS), series=Size(100_000, 100), rows_series=Size(184, 10), interval_s=15):
    for spec in bench.specs:
        kind = "cluster" if spec.kind is TidemarkCluster else "alone"
        costs = built_in_costs()[kind]
        for part in parts:
            count = rows_series if part == "rows" else series
            for name, value in dict(PARTS[part](bench, spec, count, interval_s, costs)).items():
                bench.record(spec.name, name, value)
                bench.record("built in, " + kind, name, costs[name])
