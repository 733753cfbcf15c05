"""What a takeover needs to replay unflushed hours in the container of the writer, while senders go on.

A fleet sends --scrapes at full speed into a process with a memory limit. A rollout replaces a tenth of the series every
ten minutes of its time. Then the process is killed, and one with an empty disk and the same limit takes the store
over, while the fleet goes on at its real pace. Memory is the highest anonymous memory, so mapped files do not count.

Control groups need root. Without them the processes have no limit, and the figure `limit, MiB` is 0."""

import contextlib
import shutil
import subprocess
import tempfile
import time
from typing import cast

from control_group import MemoryGroup
from harness import MIB, Failed
from harness.bench import Bench, Size
from harness.loads import GAUGE, Fleet, write_with_rollouts
from harness.probe import sampled
from harness.stores import NO_SELF_SCRAPE, Store, Tidemark

STORES, SUPPORTS = "tidemark", (Tidemark,)
SERIES, SCRAPES = cast(int, Size(1_000_000, 5000)), cast(int, Size(720, 8))
INTERVAL_S, LIVE_SCRAPES, REPLAY_S_MAX, POLL_S = 15, 240, 3600, 0.5
# Nothing is flushed, and the archive keeps up with a fleet that sends faster than its time. Own metrics would put the
# real time into each segment, so that all would seem to have the newest minute.
SETTINGS = {**NO_SELF_SCRAPE, "blocks.flush_delay": "6h", "blocks.archive_interval": "1s"}
OUTCOME = 'tide_distributor_requests_total{outcome="%s"}'


def count(store: Store, end_s: int, span_s: int) -> float:
    """Returns the samples of one metric in a time, once the replay has that time."""
    until = time.monotonic() + REPLAY_S_MAX
    while True:
        reply = store.nodes[0].get("/api/v1/query", query=f"nothing[{span_s}s]", time=end_s)
        if reply.status == 200 and "warnings" not in reply.json():
            return float(store.reader.number(f"sum(count_over_time({GAUGE}[{span_s}s]))", end_s))
        if time.monotonic() >= until:
            raise Failed("the replay does not end")
        time.sleep(POLL_S)


def measure_takeover(bench: Bench, store: Store, series: int, end_s: int, span_s: int) -> None:
    node = store.nodes[0]
    newest, whole = count(store, end_s, 60), count(store, end_s, span_s)
    live = Fleet(series - series // 10, LIVE_SCRAPES, INTERVAL_S, end_s + (LIVE_SCRAPES + 1) * INTERVAL_S, seed=1)
    store.kill()
    shutil.rmtree(node.data_dir)
    node.args += ["--set", "blocks.take_over=1"]
    began = time.monotonic()
    store.start()
    bench.record(store, "s to the start", time.monotonic() - began)
    command = live.command(store, rate=live.series // INTERVAL_S)
    with (
        subprocess.Popen(command, stdout=subprocess.DEVNULL) as sender,
        contextlib.ExitStack() as stack,
        sampled(store.probe.anonymous_bytes, 0.2) as sizes,
    ):
        stack.callback(sender.kill)
        bench.expect(store, "samples of the newest minute", count(store, end_s, 60), newest)
        bench.record(store, "s to the newest minute", time.monotonic() - began)
        bench.expect(store, "replayed samples", count(store, end_s, span_s), whole)
        bench.record(store, "s to all samples", time.monotonic() - began)
    metrics = store.metrics()
    bench.record(store, "MiB of the takeover", max(sizes) / MIB)
    bench.record(store, "CPU s of the takeover", store.probe.cpu_s())
    bench.record(store, "live requests that had to be repeated", metrics[OUTCOME % "failed"])
    bench.expect(store, "refused live requests", metrics[OUTCOME % "refused"], 0)


def run(bench: Bench, series: int = SERIES, scrapes: int = SCRAPES, memory_mib: int = 4096) -> None:
    for spec in bench.specs:
        end_s = int(time.time()) // INTERVAL_S * INTERVAL_S
        with (
            contextlib.closing(MemoryGroup("takeover", memory_mib * MIB)) as group,
            tempfile.TemporaryDirectory() as bucket,
            bench.open(
                spec, settings={**SETTINGS, "blocks.store": bucket}, prefix=group.prefix() if group.path else ()
            ) as store,
        ):
            bench.record(store, "limit, MiB", memory_mib if group.path else 0)
            with sampled(store.probe.anonymous_bytes, 0.2) as sizes:
                write_with_rollouts(store, series, scrapes, INTERVAL_S, end_s)
            bench.record(store, "MiB of the writer", max(sizes) / MIB)
            bench.record(store, "blocks of the writer", store.reader.data("/api/v1/status/blocks")["blocks"])
            measure_takeover(bench, store, series, end_s, scrapes * INTERVAL_S + 1)
