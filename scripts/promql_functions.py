#!/usr/bin/env python3
"""Regenerates docs/reference/promql-functions.md from the table of PromQL functions, whose header explains its columns.

Usage: scripts/promql_functions.py
tests/api/test_docs.py checks that the page is current, and that it lists what the program supports."""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[1]
TABLE = ROOT / "signals/metrics/promql/include/tide/promql/function_table.h"
PAGE = ROOT / "docs/reference/promql-functions.md"
HEAD = """# PromQL functions

<!-- Generated from function_table.h by scripts/promql_functions.py. Do not edit. -->

[Prometheus' documentation](https://prometheus.io/docs/prometheus/latest/querying/functions/) says
what each function computes. Only [`logql`](logql.md#metrics-and-logs-in-one-expression) is
Tidemark's own. Functions that are experimental in Prometheus need no flag here.
[PromQL](promql.md) describes the rest of the language.

An argument in brackets is optional, and `…` means that it may be repeated. The modifiers may follow
the range selector, as in `rate(x[5m] anchored)`.

The last column has the windows for which
[downsampled data](retention.md#time-ranges-without-raw-samples) determines the result. Other
results from such data are estimates, and have a warning. A function without an entry is as exact as
its arguments.

| Function | Result | Modifiers | Status | Determined by downsampled data |
|---|---|---|---|---|
"""
TYPES = {"v": "instant vector", "m": "range vector", "s": "scalar", "t": "string"}
MODIFIERS = {"PLAIN": "", "ANCHORED": "`anchored`", "SMOOTHED": "`anchored`, `smoothed`"}
DETERMINED = {
    "INPUT": "",
    "NEVER": "never",
    "WHOLE": "whole intervals",
    "LONG": "whole intervals, or at least ten",
    "END": "ending with an interval",
    "BORDER": "ending with an interval, or at least one",
}
ROW = re.compile(
    r"""X\(\w+, (?P<name>\w+), "(?P<args>\w*)", (?P<variadic>-?\d+), '(?P<result>\w)', (?P<status>\w+), """
    r"\w+, \w+, \w+, (?P<modifiers>\w+), \w+, \w+, \w+, \w+, (?P<determined>\w+),"
)


def signature(name, args, variadic):
    types = [TYPES[letter] for letter in args]
    if variadic == 1:
        types[-1] = "[%s]" % types[-1]
    elif variadic != 0:
        types[-1] = "[%s …]" % types[-1]
    return "%s(%s)" % (name, ", ".join(types))


def generate():
    """Returns the text that the page should have."""
    table = " ".join(TABLE.read_text(encoding="utf-8").replace("\\\n", " ").split())
    page = HEAD
    for row in sorted(ROW.finditer(table), key=lambda row: row["name"]):
        call = signature(row["name"], row["args"], int(row["variadic"]))
        cells = ["`%s`" % call, TYPES[row["result"]], MODIFIERS[row["modifiers"]], row["status"].lower()]
        page += "| %s |\n" % " | ".join([*cells, DETERMINED[row["determined"]]])
    return page


if __name__ == "__main__":
    PAGE.write_text(generate(), encoding="utf-8")
