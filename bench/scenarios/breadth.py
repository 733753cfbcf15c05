"""The CPU time of each protocol and API, at two sizes, beside the fastest peer that has it.

A figure is the CPU time in ms of one request, of a batch of writes, or of an interval of scrapes or rules. The large
size is ten times the small one. Reads are measured in the head and in blocks. All stores must return equally many
series, lines or items. The report has the rows with the worst ratio first, the geometric mean of each area, and the
rows whose cost grows faster than their input."""

import statistics
from collections.abc import Callable, Iterator
from typing import cast

from harness.bench import Bench, Size
from harness.breadth import Run, lines, metrics, periodic, samples
from harness.results import figure_text, print_table
from harness.stores import METRICS_STORES, NO_SELF_SCRAPE, Prometheus, Tidemark, VictoriaLogs

STORES, SUPPORTS = "tidemark,prometheus,victoriametrics,victorialogs", (*METRICS_STORES, VictoriaLogs)
# The runner replaces each size by a number.
SERIES, LINES, RULES = cast(int, Size(100_000, 2000)), cast(int, Size(500_000, 2000)), cast(int, Size(1000, 10))
PARTS = "samples", "metrics", "lines", "scraping", "rules"
SIZES = {"small": 10, "large": 1}
# Ten times the input may cost so many times as much. Below FLOOR_MS, the noise is larger than that.
GROWTH_MAX, FLOOR_MS = 12, 1


def runs(bench: Bench, size: str, kinds: tuple[type, ...], **setup: object) -> Iterator[Run]:
    """Starts the stores of some kinds, one after another."""
    answers: dict[str, object] = {}
    for spec in bench.specs:
        if issubclass(spec.kind, kinds):
            with bench.open(spec, settings=NO_SELF_SCRAPE, all_protocols=True, **setup) as store:
                yield Run(bench, store, size, answers)


def measure_scraping(bench: Bench, size: str, series: int, seed: int) -> None:
    for row, targets in ("one target", 1), ("targets of 200 series", series // 200):
        with periodic.jobs_of(targets, series, seed) as jobs:
            for run in runs(bench, size, METRICS_STORES, scrape_configs=jobs):
                periodic.record_interval(run, "scraping: " + row, "count(scraped)", series // targets * targets)


def measure_rules(bench: Bench, size: str, rules: int) -> None:
    for row, groups in ("ten in a group", max(rules // 10, 1)), ("one in a group", rules):
        with periodic.rule_files_of(rules, groups) as files:
            for run in runs(bench, size, (Tidemark, Prometheus), rule_files=files):
                periodic.measure_rules(run, "rules: " + row, rules)


def report(name: str, own: dict[str, float], peers: list[dict[str, float]]) -> None:
    best = {row: min(known) for row in own if (known := [peer[row] for peer in peers if row in peer])}
    ratios = {row: own[row] / best[row] for row in sorted(best, key=lambda row: best[row] / own[row])}
    rows = [[row, *map(figure_text, (own[row], best[row], ratio))] for row, ratio in ratios.items()]
    print_table(["row, CPU ms", name, "fastest peer", "ratio"], rows)

    areas: dict[str, list[float]] = {}
    for row, ratio in ratios.items():
        for area in row.partition(":")[0], "all":
            areas.setdefault(area, []).append(ratio)
    rows = [[area, str(len(of)), figure_text(statistics.geometric_mean(of))] for area, of in sorted(areas.items())]
    print_table(["area of " + name, "rows", "geometric mean of the ratios"], rows)

    growth = {row: own[row] / own[row.replace("; large", "; small")] for row in own if row.endswith("; large")}
    rows = [[row, figure_text(times)] for row, times in growth.items() if times > GROWTH_MAX and own[row] > FLOOR_MS]
    print_table([f"row of {name} that grows faster than its input", "large / small"], rows)


def run(
    bench: Bench,
    parts: tuple[str, ...] = PARTS,
    series: int = SERIES,
    log_lines: int = LINES,
    rules: int = RULES,
    seed: int = 1,
) -> None:
    requested: dict[str, tuple[Callable[[Run, int, int], None], tuple[type, ...], int]] = {
        "samples": (samples.measure, METRICS_STORES, series // 2),
        "metrics": (metrics.measure, METRICS_STORES, series),
        "lines": (lines.measure, (Tidemark, VictoriaLogs), log_lines),
    }
    for size, divisor in SIZES.items():
        for measure, kinds, count in (requested[part] for part in parts if part in requested):
            for one in runs(bench, size, kinds):
                measure(one, count // divisor, seed)
        if "scraping" in parts:
            measure_scraping(bench, size, series // divisor, seed)
        if "rules" in parts:
            measure_rules(bench, size, rules // divisor)

    figures = bench.results.summary()["figures"]
    is_own = {spec.name: issubclass(spec.kind, Tidemark) for spec in bench.specs if spec.name in figures}
    for name in (name for name in is_own if is_own[name]):
        report(name, figures[name], [figures[peer] for peer in is_own if not is_own[peer]])
