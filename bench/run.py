#!/usr/bin/env python3
"""Runs a benchmark, and prints its figures as a table. Exits with 1 if an answer was wrong. See bench/README.md."""
import argparse
import importlib
import inspect
import sys

from harness import ROOT, Failed, comparison, plot
from harness.bench import Bench, Choice, Size
from harness.results import Results, read_runs
from harness.stores import KINDS, parse_store


def parameters_of(scenario):
    """Returns the default of each parameter of a scenario's run()."""
    return {name: each.default for name, each in inspect.signature(scenario.run).parameters.items() if name != "bench"}


def add_options(parser, scenario):
    parser.add_argument("--store", default=scenario.STORES, help="KIND[:KEY=VALUE...],... (default: %(default)s)")
    parser.add_argument("--scale", type=float, default=1, help="multiplies sizes, and shortens pauses if below 1")
    parser.add_argument("--rounds", type=int, default=1, help="repeats the scenario, and reports medians")
    parser.add_argument("--data", metavar="DIR", help="keeps the data of single processes there")
    parser.add_argument("--json", metavar="FILE", help="appends the results as a line of JSON")
    if hasattr(scenario, "PLOT"):
        parser.add_argument("--plot", metavar="FILE", help="draws this run, or all in the file of --json, as SVG")
    for name, default in parameters_of(scenario).items():
        if isinstance(default, Size):
            form = {"type": int, "default": default.full, "help": "default: %(default)s; times the scale"}
        elif isinstance(default, Choice):
            form = {"choices": default, "default": default[0], "help": "default: %(default)s"}
        elif isinstance(default, tuple):
            form = {"nargs": "+", "choices": default or None, "default": default, "metavar": "NAME"}
            form["help"] = ", ".join(default)
        else:
            form = {"type": type(default), "default": default, "help": "default: %(default)r"}
        parser.add_argument("--" + name.replace("_", "-"), **form)


def run_scenario(scenario, options):
    stores = [parse_store(text) for text in options.store.split(",") if text]
    for store in stores:
        if not issubclass(store.kind, scenario.SUPPORTS):
            kinds = ", ".join(name for name, kind in KINDS.items() if issubclass(kind, scenario.SUPPORTS))
            raise Failed(f"it cannot measure {store.name}, only: {kinds}")
    arguments = {}
    for name, default in parameters_of(scenario).items():
        value = getattr(options, name)
        arguments[name] = Size(value, default.least).times(options.scale) if isinstance(default, Size) else value
    results = Results(options.scenario, options.scale, arguments)
    try:
        for _ in range(options.rounds):
            scenario.run(Bench(stores, results, options.scale, options.data), **arguments)
    finally:
        results.print()
    if results.failures:
        raise Failed("\n".join(results.failures))
    if options.json:
        results.append_to(options.json)
    if getattr(options, "plot", None):
        plot.draw(options.plot, read_runs(options.json) if options.json else [results.summary()], *scenario.PLOT)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="scenario", metavar="SCENARIO", required=True)
    names = sorted(path.stem for path in ROOT.glob("bench/scenarios/*.py"))
    scenarios = {name: importlib.import_module("scenarios." + name) for name in names}
    for name, scenario in scenarios.items():
        command = commands.add_parser(name, help=scenario.__doc__.splitlines()[0], description=scenario.__doc__)
        command.formatter_class = argparse.RawDescriptionHelpFormatter
        add_options(command, scenario)
    comparison.add_options(commands.add_parser("comparison", help=comparison.__doc__, description=comparison.__doc__))
    options = parser.parse_args()
    try:
        if options.scenario == "comparison":
            comparison.run(options)
        else:
            run_scenario(scenarios[options.scenario], options)
    except Failed as failure:
        sys.exit(f"{options.scenario}: {failure}")


if __name__ == "__main__":
    main()
