"""The highest load that each store takes, by `tidemark bench`, with a report that compares the stores.

The folder --out gets the profiles, and report.html, which says which store to take for --wanted series. --flags="…"
has further options of `tidemark bench`. By default, a store takes five to eight minutes."""
import json
import pathlib
import re
import shlex
import subprocess
import sys

from harness import PROGRAM, Failed, output_of
from harness.bench import Size
from harness.stores import METRICS_STORES, Tidemark

STORES, SUPPORTS = "tidemark,prometheus,victoriametrics,cluster:shards=8", METRICS_STORES
SAMPLES_MISSING = 3


def measure(bench, store, folder, flags):
    """Returns the file with the profile."""
    path = folder / (re.sub(r"\W", "-", store.name) + ".json")
    command = [PROGRAM, "bench", store.write_url, "--query-url", store.query_url, "--label", store.name, "--save", path]
    for node in store.nodes:
        role = node.name + "=" if store.roles() else ""
        command += ["--process", f"{role}{node.process.pid}", "--data-dir", role + node.data_dir]
    status = subprocess.call(command + flags, stdout=sys.stderr)
    if status not in ((0,) if isinstance(store, Tidemark) else (0, SAMPLES_MISSING)):
        raise Failed(f"{store}: tidemark bench exited with {status}")
    bench.record(store, "series of the last step", json.loads(path.read_text())["steps"][-1]["series"])
    return path


def run(bench, series=Size(50_000, 500), out="capacity", wanted="2M", flags=""):
    folder = pathlib.Path(out)
    folder.mkdir(parents=True, exist_ok=True)
    profiles = bench.each(measure, folder, ["--series", str(series), *shlex.split(flags)])
    (folder / "report.html").write_text(output_of(PROGRAM, "bench", "report", "--series", wanted, *profiles))
