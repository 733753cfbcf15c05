"""The instructions for a written sample and for a dashboard, counted by callgrind. It needs Debian's valgrind.

The samples are those of an hour, and their series are new. The dashboard has four graphs over that hour. The counts
hardly depend on the load of the machine, so they show small differences between two programs:

  bench/run.py instructions --store tidemark:program=OLD,tidemark:program=NEW
  bench/run.py instructions --store cluster:nodes=3:shards=3:program=OLD,cluster:nodes=3:shards=3:program=NEW

A cluster counts all its processes, with their heartbeats. These grow with the time, so use an idle machine."""
import pathlib
import re
import tempfile

from harness import output_of
from harness.bench import Size
from harness.loads import GAUGE, P99, Fleet
from harness.queries import graph
from harness.stores import NO_SELF_SCRAPE, Tidemark

STORES, SUPPORTS = "tidemark", Tidemark
RATE = "rate(cache_requests_total[5m])"
PANELS = (f"sum by (service) ({RATE})", f"topk(5, {RATE})", f"avg by (service) ({GAUGE})", P99)


def count(store, folder, work):
    """Returns the result of work(), and the instructions of all processes meanwhile."""
    output_of("callgrind_control", "--zero", *store.probe.pids)
    result = work()
    output_of("callgrind_control", "--dump", *store.probe.pids)
    total = 0
    for pid in store.probe.pids:
        dump = max(folder.glob(f"{pid}.*"), key=lambda path: int(path.suffix[1:]))
        total += int(re.search(r"(?m)^(?:summary|totals): (\d+)", dump.read_text())[1])
    return result, total


def under_callgrind(folder):
    """Returns the setup of a store whose counts go into a folder."""
    # Valgrind runs one thread at a time, and by default a busy one can keep all others waiting.
    options = ("--fair-sched=yes", "--instr-atstart=no", f"--callgrind-out-file={folder}/%p")
    return {"prefix": ("valgrind", "--tool=callgrind", *options)}


def measure(bench, store, folder, fleet, queries):
    """Returns the store and its responses."""
    # The start is not counted, and takes much longer with instrumentation.
    output_of("callgrind_control", "--instr=on", *store.probe.pids)
    _, writing = count(store, folder, lambda: fleet.write(store))
    bodies, reading = count(store, folder, lambda: [store.reader.get(q.path, **q.parameters).body for q in queries])
    bench.record(store, "instructions for a written sample", writing / fleet.samples)
    bench.record(store, "instructions for a dashboard", reading)
    return store, bodies


def run(bench, series=Size(5000, 100), scrapes=Size(240, 10)):
    fleet = Fleet(series, scrapes, services=5, connections=1)
    queries = [graph(text, text, fleet.start_s, fleet.end_s, fleet.interval_s) for text in PANELS]
    for query in queries:
        del query.parameters["nocache"]  # Each is sent once, and filling the cache is a part of its cost.
    with tempfile.TemporaryDirectory() as folder:
        setup = under_callgrind(folder)
        answers = bench.each(measure, pathlib.Path(folder), fleet, queries, settings=NO_SELF_SCRAPE, **setup)
    for n, query in enumerate(queries):
        bench.check(query, {store: bodies[n] for store, bodies in answers})
