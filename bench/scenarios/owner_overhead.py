"""What cost attribution with 1,000 owners and their limits costs: instructions for a sample, and heap for a series.

Each service of the fleet is an owner. Each store runs once without the label and once with it. The heap is what the
allocator has given out when the process is idle, and includes the tables of owners.

The instructions are counted as in `instructions`, which needs Debian's valgrind. They are those of samples of existing
series. Two costs follow the owners and not the samples, and are left out: the first quota of each owner, and the
rounds of the coordinator, of which valgrind's slowness would put many more into the same samples."""
import pathlib
import tempfile
import time

from harness import output_of
from harness.bench import Size
from harness.loads import Fleet
from harness.stores import NO_SELF_SCRAPE, Tidemark
from scenarios.instructions import count, under_callgrind

STORES, SUPPORTS = "tidemark", Tidemark
OWNERS = {"limits.cost_attribution_label": "service", "limits.max_global_series_per_owner": 1_000_000}
COORDINATOR = ("--toggle-collect=tide_owners_coordinate", "--toggle-collect=fill_report", "--collect-atstart=yes")
FIRST_SCRAPES = 2
HEAP = 'tide_allocator_bytes{state="allocated"}'


def check_usage(bench, store, fleet):
    owners = store.reader.data("/api/v1/status/owners")["owners"]
    if owners:
        bench.record(store, "owners", len(owners))
        bench.expect(store, "samples of all owners", sum(owner["samples"] for owner in owners), fleet.samples)


def instructions(bench, store, folder, fleet):
    scrapes = fleet.scrapes - FIRST_SCRAPES
    fleet.write(store, scrapes=FIRST_SCRAPES)
    output_of("callgrind_control", "--instr=on", *store.probe.pids)
    _, total = count(store, folder, lambda: fleet.write(store, scrapes=scrapes, before=FIRST_SCRAPES))
    check_usage(bench, store, fleet)
    return store, total / (fleet.series * scrapes)


def heap(bench, store, fleet):
    before = store.metrics()[HEAP]
    fleet.write(store)
    time.sleep(bench.duration(30))  # By then the owners are confirmed, and checkpoints have ended.
    grown = store.metrics()[HEAP] - before
    check_usage(bench, store, fleet)
    return store, grown / fleet.series


def compare(bench, name, measure, *arguments, **setup):
    without = bench.each(measure, *arguments, settings=NO_SELF_SCRAPE, **setup)
    with_owners = bench.each(measure, *arguments, settings={**NO_SELF_SCRAPE, **OWNERS}, **setup)
    for (store, before), (_, after) in zip(without, with_owners):
        bench.record(store, name + " without owners", before)
        bench.record(store, name + " with owners", after)


def run(bench, owners=Size(1000, 10), scrapes=Size(12, 4), series=Size(1_000_000, 1000)):
    with tempfile.TemporaryDirectory() as folder:
        fleet = Fleet(owners * 20, scrapes, services=owners, metrics="http_requests_total", connections=1)
        prefix = under_callgrind(folder)["prefix"] + COORDINATOR
        compare(bench, "instructions for a sample", instructions, pathlib.Path(folder), fleet, prefix=prefix)
    compare(bench, "heap bytes for a series", heap, Fleet(series, 2, services=owners))
