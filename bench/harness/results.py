"""The one form of results: a number for each column, which is usually a store, and each named figure."""
import datetime
import json
import os
import statistics
import time

from harness.probe import foreign_cpu_s


class Results:
    def __init__(self, scenario, scale, parameters):
        self.run = {"scenario": scenario, "date": str(datetime.date.today()), "scale": scale, "parameters": parameters}
        self.values, self.versions, self.failures = {}, {}, []
        self.begun, self.foreign_cpu_s = time.monotonic(), foreign_cpu_s()

    def summary(self):
        """Returns the run as --json writes it. Its "figures" are {column: {figure: median of all rounds}}."""
        figures = {}
        for (column, name), values in self.values.items():
            figures.setdefault(column, {})[name] = statistics.median(values)
        foreign = max(0, foreign_cpu_s() - self.foreign_cpu_s) / (time.monotonic() - self.begun)
        machine = {"cores": os.cpu_count(), "foreign_cores": foreign}
        return {**self.run, **machine, "versions": self.versions, "figures": figures}

    def append_to(self, path):
        with open(path, "a") as file:
            print(json.dumps(self.summary()), file=file)

    def print(self):
        """Prints all figures, and their ratios to those of the first column."""
        if not self.values:
            return
        run, rows = self.summary(), []
        for name in dict.fromkeys(name for _, name in self.values):
            first, *others = (figures.get(name) for figures in run["figures"].values())
            ratios = [f"{value / first:.3f}" if first and value is not None else "-" for value in others]
            rows.append([name, *map(figure_text, [first, *others]), *ratios])
        titles = [f"{column} {self.versions.get(column, '')}".strip() for column in run["figures"]]
        print(f"{conditions([run])} Parameters: {json.dumps(run['parameters'])}\n")
        print_table([run["scenario"], *titles, *(column + " / first" for column in list(run["figures"])[1:])], rows)


def read_runs(path):
    with open(path) as file:
        return [json.loads(line) for line in file]


def conditions(runs):
    dates, foreign = ", ".join(sorted({run["date"] for run in runs})), max(run["foreign_cores"] for run in runs)
    scale = f" **The loads were scaled by {runs[0]['scale']:g}.**" if runs[0]["scale"] != 1 else ""
    return f"Measured on {dates} with {runs[0]['cores']} cores, of which other work took at most {foreign:.2f}.{scale}"


def figure_text(value):
    """Formats a number with at least three significant digits."""
    if value is None:
        return "-"
    return f"{value:,.0f}" if abs(value) >= 100 or value == int(value) else f"{value:.3g}"


def print_table(titles, rows):
    widths = [max(map(len, column)) for column in zip(titles, *rows)]
    for row in (titles, ["-" * width for width in widths], *rows):
        print("| " + " | ".join(cell.ljust(width) for cell, width in zip(row, widths)) + " |")
    print()


def percentile(values, share):
    return sorted(values)[int(share * len(values))]
