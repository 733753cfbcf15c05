"""`tidemark import` into Tidemark, compared with vmctl into VictoriaMetrics.

The sources have the same samples: "blocks" is a folder of Prometheus blocks of two hours, and "victoriametrics" and
"prometheus" are running servers. The CPU time is that of the tool, the destination and the source, until the destination
has merged what it got. For one large block, use many series and few scrapes."""
import contextlib
import pathlib
import re
import shutil
import tempfile
import time

from harness import DAY_S, MIB, PROGRAM, output_of
from harness.bench import Size
from harness.loads import Fleet
from harness.probe import Probe, run_measured
from harness.stores import KINDS, Spec, Tidemark, VictoriaMetrics

STORES, SUPPORTS = "tidemark,victoriametrics", (Tidemark, VictoriaMetrics)


def open_kind(bench, kind):
    return bench.open(Spec(kind, KINDS[kind], {}))


def times(fleet):
    return [time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(s)) for s in (fleet.start_s, fleet.end_s)]


@contextlib.contextmanager
def open_source(bench, source, fleet, blocks):
    """Yields the processes of a source, and its address."""
    if source == "blocks":
        yield [], blocks
        return
    with open_kind(bench, source) as store:
        if source == "prometheus":
            store.stop()
            shutil.copytree(blocks, store.data_dir, dirs_exist_ok=True)
            store.nodes[0].words.append("--storage.tsdb.max-block-duration=2h")  # Merges would count as the import's.
            store.start()
        else:
            fleet.write(store)
            store.compact()
        yield store.nodes, store.query_url


def command(store, source, address, fleet):
    start, end = times(fleet)
    if isinstance(store, Tidemark):
        words = {
            "blocks": [address],
            "victoriametrics": ["--victoria-metrics", address],
            "prometheus": ["--remote-read", address + "/api/v1/read"],
        }
        return [store.program, "import", "--url", store.write_url, "--from", start, "--to", end, *words[source]]
    words = {
        "blocks": f"prometheus --prom-snapshot={address} --vm-addr={store.write_url}",
        "victoriametrics": f"vm-native --vm-native-src-addr={address} --vm-native-dst-addr={store.write_url} "
        f"--vm-native-filter-time-start={start} --vm-native-filter-time-end={end}",
        "prometheus": f"remote-read --remote-read-src-addr={address} --vm-addr={store.write_url} "
        f"--remote-read-filter-time-start={start} --remote-read-filter-time-end={end} "
        "--remote-read-step-interval=day --remote-read-use-stream",
    }
    return [pathlib.Path(store.program).with_name("vmctl"), *words[source].split(), "-s", "--disable-progress-bar"]


def measure(bench, store, source, nodes, address, fleet):
    words = command(store, source, address, fleet)
    with store.probe.measure() as destination:
        with Probe(nodes).measure() as origin, store.probe.measure() as written:
            tool = run_measured(words)
        store.compact()
    costs = {"tool": tool.cpu_s, "destination": destination.cpu_s, "source": origin.cpu_s}
    sums = {"all": sum(costs.values()), "all until the tool exits": tool.cpu_s + origin.cpu_s + written.cpu_s}
    for name, cpu_s in {**costs, **sums}.items():
        bench.record(store, f"{source}: {name}, CPU ns per sample", cpu_s / fleet.samples * 1e9)
    bench.record(store, f"{source}: tool, peak RSS, MiB", tool.peak_rss_bytes / MIB)
    bench.record(store, f"{source}: destination, peak RSS, MiB", store.probe.peak_rss_bytes() / MIB)
    fleet.verify(bench, store)
    if isinstance(store, Tidemark):
        bench.record(
            store, f"{source}: --verify, peak RSS, MiB", run_measured([*words, "--verify"]).peak_rss_bytes / MIB
        )
        estimate = float(re.search(r"([\d.]+) MiB", output_of(*words, "--dry-run"))[1]) * MIB
        bench.record(store, f"{source}: --dry-run, estimated / stored bytes", estimate / store.stored_bytes())


def run(bench, series=Size(10_000, 100), scrapes=Size(2880, 480), sources=("blocks", "victoriametrics", "prometheus")):
    fleet = Fleet(series, scrapes, end_s=(int(time.time()) // DAY_S - 100) * DAY_S, at_once=min(scrapes, 120))
    with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as blocks:
        with open_kind(bench, "tidemark") as store:
            fleet.write(store)
            output_of(PROGRAM, "export", "--url", store.query_url, "--from", fleet.start_s, "--to", fleet.end_s, blocks)
        for source in sources:
            with open_source(bench, source, fleet, blocks) as (nodes, address):
                bench.each(measure, source, nodes, address, fleet)
