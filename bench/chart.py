#!/usr/bin/env python3
"""Draws the chart of README.md from the tables of docs/explanation/benchmarks.md: bench/chart.py >docs/images/comparison.svg"""
import pathlib
import re

PAGE = pathlib.Path(__file__).resolve().parents[1] / "docs/explanation/benchmarks.md"
# The title of each panel, the beginning of the title of its table, and the name of its row.
PANELS = [
    ("2 million series, writing: CPU s per million samples", "2 million", "CPU s per M samples"),
    ("2 million series, memory: bytes per series", "2 million", "peak RSS bytes per series"),
    ("2 million series, query of p99 by service: ms", "2 million", "p99 by service, mean ms"),
    ("2 million series, disk for six minutes: bytes per sample", "2 million", "disk bytes per sample"),
    ("Disk after compaction: bytes per sample", "A node exporter", "each 15 s: bytes a sample"),
    ("3.6 million short-lived series, queries: ms", "3.6 million", "geometric mean of the queries, warm, ms"),
    ("Recent logs, the newest errors: CPU ms", "500,000 recent", "the newest errors, CPU ms"),
    ("Recent logs, lines by app: CPU ms", "500,000 recent", "lines by app, CPU ms"),
    ("Label names of a metric: ms", "Small requests", "label names of a metric, ms"),
    ("3.6 million short-lived series, compaction: CPU s", "3.6 million", "CPU s to compact"),
    ("Flushing histograms: CPU s per million", "5,000 native", "writing blocks, CPU s per M samples"),
    ("Search of logs for an id in JSON: CPU ms", "180 MB", "JSON field, UUID, CPU ms"),
]
WIDTH, TITLE_HEIGHT, BAR_HEIGHT, BAR_X, BAR_WIDTH = 400, 36, 18, 160, 180


def row(title, name):
    """Returns {store: figure as written}."""
    for table in re.findall(r"(?m)(?:^\|.*\n)+", PAGE.read_text(encoding="utf-8")):
        head, *rows = ([cell.strip(" *") for cell in line.split("|")[1:-1]] for line in table.splitlines())
        for first, *figures in rows:
            if head[0].startswith(title) and first == name:
                return dict(zip(head[1:], figures))
    raise SystemExit(f"{PAGE} has no table {title!r} with a row {name!r}")


def panel(title, figures):
    values = [float(text.replace(",", "")) for text in figures.values()]
    yield f'<text x="10" y="20" font-weight="bold">{title}</text>'
    for n, (store, text) in enumerate(figures.items()):
        y, width = 40 + BAR_HEIGHT * n, round(BAR_WIDTH * values[n] / max(values))
        colour = "steelblue" if store.startswith("Tidemark") else "silver"
        yield f'<rect x="{BAR_X}" y="{y - 11}" width="{width}" height="14" fill="{colour}"/>'
        yield f'<text x="10" y="{y}">{store}</text><text x="{BAR_X + width + 5}" y="{y}">{text}</text>'


def main():
    panels = [(title, row(table, name)) for title, table, name in PANELS]
    elements, y = [], 0
    for pair in zip(panels[::2], panels[1::2], strict=True):
        for column, (title, figures) in enumerate(pair):
            elements += [f'<g transform="translate({column * WIDTH} {y})">', *panel(title, figures), "</g>"]
        y += TITLE_HEIGHT + BAR_HEIGHT * max(len(figures) for _, figures in pair)
    size = f'width="{2 * WIDTH}" height="{y}"'
    print(f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">')
    print(f'<rect {size} fill="white"/>', *elements, "</svg>", sep="\n")


if __name__ == "__main__":
    main()
