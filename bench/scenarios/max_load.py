"""The highest load that each store takes, by `tidemark bench`, with a report that compares the stores.

Each step gets an empty store. --memory-mib puts each store into a control group of that size, which needs root
permissions and version 1. --confirm 20m then runs 80 % of the limit for so long, which must hold, and 130 %, which must
not. --stores-at-once above 1 saves time if memory is the limit.

The folder --out gets the saved runs, their output, and report.html, which says which store to take for --wanted series
(default: the lowest limit). --flags="…" has further options of `tidemark bench`."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import sandbox
from harness import MIB, PROGRAM, Failed, output_of
from harness.bench import Size
from harness.stores import METRICS_STORES, Tidemark, VictoriaMetrics

STORES, SUPPORTS = "tidemark,prometheus,victoriametrics", METRICS_STORES
SAMPLES_MISSING = 3


@contextlib.contextmanager
def memory_bound(store, mib):
    """Applies from the next start of the store."""
    if reason := sandbox.unavailable():
        raise Failed(f"--memory-mib {reason}")
    group = sandbox.hierarchies()["memory"] / f"tidemark-bench-{os.getpid()}-{store.nodes[0].port}"
    group.mkdir()
    try:
        (group / "memory.limit_in_bytes").write_text(str(mib * MIB))
        # VictoriaMetrics finds the limit only in a container. This is its default share.
        flags = [f"-memory.allowedBytes={mib * MIB * 6 // 10}"] if isinstance(store, VictoriaMetrics) else []
        for node in store.nodes:
            node.command = lambda words=node.command(): sandbox.in_groups([group]) + words + flags
        yield
    finally:
        store.kill()
        group.rmdir()


def reset(store):
    store.kill()
    for node in store.nodes:
        shutil.rmtree(node.data_dir)
        os.mkdir(node.data_dir)
    store.start()
    for node in store.nodes:
        (store.folder / f"{node.port}.pid").write_text(str(node.process.pid))


def load_test(store, path, flags):
    """Runs `tidemark bench`, and returns the series of the largest step that held, or 0, and the saved run."""
    if not all(node.alive() for node in store.nodes):
        reset(store)
    command = [PROGRAM, "bench", store.write_url, "--query-url", store.query_url, "--label", store.name, "--save", path]
    command += ["--reset", "echo reset && read line"]
    for node in store.nodes:
        role = node.name + "=" if store.roles() else ""
        command += ["--process", f"{role}{store.folder}/{node.port}.pid", "--data-dir", role + node.data_dir]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command + flags, **pipes) as tool, open(path.with_suffix(".txt"), "w", buffering=1) as log:
        for line in tool.stdout:
            if line == "reset\n":
                reset(store)
                print(file=tool.stdin, flush=True)
            else:
                log.write(line)
    if tool.returncode not in ((0,) if isinstance(store, Tidemark) else (0, SAMPLES_MISSING)):
        raise Failed(f"{store}: tidemark bench exited with {tool.returncode}")
    saved = json.loads(path.read_text())
    return max((step["series"] for step in saved["steps"] if not step["broke"]), default=0), saved


def measure(bench, store, path, series, confirm, flags):
    """Returns the limit."""
    limit, saved = load_test(store, path, ["--series", str(series), *flags])
    bench.record(store, "series that held", limit)
    if saved["broke"]:
        bench.record(store, "series that broke", saved["steps"][saved["broke"]["step"]]["series"])
    for percent in (80, 130) if confirm and limit and saved["broke"] else ():
        size = str(limit * percent // 100)
        fixed = [*flags, "--series", size, "--series-max", size, "--step", confirm]
        held, _ = load_test(store, path.with_stem(f"{path.stem}-{percent}"), fixed)
        bench.record(store, f"holds {percent} % for {confirm}", int(held > 0))
        bench.expect(store, f"holds {percent} % of its limit", held > 0, percent < 100)
    return limit


def run(
    bench, series=Size(50_000, 500), memory_mib=0, confirm="", stores_at_once=1, out="capacity", wanted="", flags=""
):
    folder = pathlib.Path(out)
    folder.mkdir(parents=True, exist_ok=True)
    paths = [folder / (re.sub(r"\W", "-", spec.name) + ".json") for spec in bench.specs]
    words = shlex.split(flags) + (["--memory", f"{memory_mib}MiB"] if memory_mib else [])

    def find_limit(spec, path):
        with bench.open(spec) as store, memory_bound(store, memory_mib) if memory_mib else contextlib.nullcontext():
            return measure(bench, store, path, series, confirm, words)

    with concurrent.futures.ThreadPoolExecutor(stores_at_once) as pool:
        lowest = min(pool.map(find_limit, bench.specs, paths))
    report = output_of(PROGRAM, "bench", "report", "--series", wanted or lowest or series, *paths)
    (folder / "report.html").write_text(report)
