"""Compares what `tidemark capacity` recommends with runs at five times the largest measured size.

Each workload is measured at three sizes, and all predictions are written to --out/predictions.json. Only then do the
large runs begin. The table goes to --out/table.md.

A workload is NAME:TOPOLOGY:SERIES[:FILL[:INTERVAL]]. NAME is a fleet of harness/simulated_sources.py, or a file in --recordings.
SERIES is the largest measured size, and the others are a half and a quarter of it. FILL shortens the heads, which
saves CPU time if the scrape interval is short. INTERVAL replaces the recorded one."""
import concurrent.futures
import dataclasses
import json
import pathlib
import sys

from harness import DAY_S, PROGRAM, output_of, simulated_sources

STORES, SUPPORTS = "", ()
WORKLOADS = "kubernetes:cluster:60000,batch:single:100000,devices:single:100000"
BEYOND = 5
MEMORY = {"heap_bytes": 1, "working_bytes": 1, "chunk_file_bytes": 1}
HEAD_DISK = {"wal_bytes": 1, "chunk_file_bytes": 1}
# The title, the weight of each figure in it, its unit, its key in a plan, and the least share of the recommendation
# that a measurement should have.
COLUMNS = (
    ("memory, MB", MEMORY, 1e6, "memory_bytes", 2 / 3),
    ("disk for 30 days, GB", {"block_bytes_per_s": 30 * DAY_S, **HEAD_DISK}, 1e9, "disk_bytes", 2 / 3),
    ("CPU, millicores", {"write_cores": 1, "query_cores": 1, "block_cores": 1}, 1e-3, "cores", 1 / 2),
)


@dataclasses.dataclass
class Workload:
    name: str
    topology: str
    series: int
    fill: str = "3h"
    interval: str = ""
    recording: pathlib.Path = None
    predicted: dict = None
    upper_factors: dict = None  # The upper end of each range, as a multiple of its estimate.
    measured: dict = None

    def measure(self, sizes, step_s, saved, *more):
        options = [f"--recording={self.recording}", f"--topology={self.topology}", f"--fill={self.fill}"]
        options += [f"--size={size}" for size in sizes] + [f"--step={step_s * 1000:.0f}ms", f"--save={saved}"]
        options += [f"--interval={self.interval}"] if self.interval else []
        print(f"measuring {self.name} at {sizes}", file=sys.stderr)
        return output_of(PROGRAM, "capacity", *options, f"--replicas={1 if self.topology == 'single' else 3}", *more)

    def predict(self, step_s, folder):
        """Takes the fits of the command at the large size, as its plan does."""
        sizes, large = [self.series // 4, self.series // 2, self.series], BEYOND * self.series
        saved = folder / f"{self.name}-small.json"
        plan = json.loads(self.measure(sizes, step_s, saved, f"--series={large}", "--retention=30d", "--json"))
        self.upper_factors = {key: high / plan["each_node"][key] for key, high in plan["each_node"]["high"].items()}
        fits = plan["fits"][self.topology]
        self.predicted = {key: fit["intercept"] + fit["slope"] * large ** fit["exponent"] for key, fit in fits.items()}
        self.predicted["wal_bytes"] = plan["each_node"]["wal_bytes"]  # A plan does not extrapolate its line.

    def check(self, step_s, folder):
        saved = folder / f"{self.name}-large.json"
        self.measure([BEYOND * self.series], step_s, saved)
        (self.measured,) = json.loads(saved.read_text())[self.topology]

    def cell(self, weights, unit, key, least_share):
        """Returns recommended / measured, and the share of that which was used. A miss is bold."""
        predicted, measured = (
            sum(figures[key] * weight for key, weight in weights.items()) / unit
            for figures in (self.predicted, self.measured)
        )
        recommended = predicted * self.upper_factors[key]
        mark = "" if least_share <= measured / recommended <= 1 else "**"
        return f"{recommended:,.1f} / {measured:,.1f}, {mark}{100 * measured / recommended:.0f} %{mark}"


def table_of(workloads):
    lines = [["workload", "series", *(title for title, *_ in COLUMNS)], ["---"] * (2 + len(COLUMNS))]
    for each in workloads:
        title = each.name + (", cluster" if each.topology == "cluster" else "")
        lines.append([title, f"{BEYOND * each.series:,}", *(each.cell(*column[1:]) for column in COLUMNS)])
    return "".join("| " + " | ".join(line) + " |\n" for line in lines)


def run(bench, workloads=WORKLOADS, recordings="", out="capacity-validation", jobs=1):
    folder, step_s, chosen = pathlib.Path(out), bench.duration(60), []
    folder.mkdir(parents=True, exist_ok=True)
    for text in workloads.split(","):
        name, topology, series, *times = text.split(":")
        chosen.append(workload := Workload(name, topology, max(round(int(series) * bench.scale), 200), *times))
        is_simulated = name in simulated_sources.SOURCES
        workload.recording = folder / f"{name}.recording" if is_simulated else pathlib.Path(recordings, name)
        workload.name = workload.recording.stem
        if is_simulated:
            simulated_sources.record(bench, name, workload.recording)

    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        list(pool.map(lambda workload: workload.predict(step_s, folder), chosen))
        predictions = {
            workload.name: {**workload.predicted, "upper_factors": workload.upper_factors} for workload in chosen
        }
        (folder / "predictions.json").write_text(json.dumps(predictions, indent=1) + "\n")
        list(pool.map(lambda workload: workload.check(step_s, folder), chosen))

    (folder / "table.md").write_text(table_of(chosen))
    print(table_of(chosen), file=sys.stderr)
    for workload in chosen:
        for figure, value in workload.predicted.items():
            bench.record("predicted", f"{workload.name}: {figure}", value)
            bench.record("measured", f"{workload.name}: {figure}", workload.measured[figure])
