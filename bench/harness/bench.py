"""What a scenario gets: its stores, a place for figures, and the check of answers."""
import collections
import contextlib
import os
import sys
import tempfile
import time

from harness.queries import fault_of, repeat
from harness.stores import Setup

# The time from the end of a load to the reading of its costs, so that delayed work is included.
SETTLE_S = 15
# The scale does not shorten a pause further, because a store needs a moment after its last response.
PAUSE_MIN_S = 0.3


class Size(collections.namedtuple("Size", "full least")):
    """The default of a parameter that --scale multiplies. `least` is the lowest value that scaling gives."""

    def times(self, scale):
        return max(round(self.full * scale), min(self.least, self.full))


class Choice(tuple):
    """The values of a parameter that takes one of them. The first is the default."""


class Bench:
    def __init__(self, specs, results, scale, data):
        self.specs, self.results, self.scale, self.data = specs, results, scale, data

    @contextlib.contextmanager
    def open(self, spec, reuse=None, **setup):
        """Yields a started store. `setup` has fields of Setup. The store is empty, unless an earlier run with the same
        --data has left one under the name `reuse`."""
        print(f"starting {spec.name}", file=sys.stderr)
        with contextlib.ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="tidemark-bench-"))
            if self.data and spec.kind.keeps_data:
                folder = os.path.join(self.data, reuse or os.path.basename(folder), spec.name.replace("/", "_"))
                os.makedirs(folder, exist_ok=True)
            store = spec.kind(spec.name, os.path.abspath(folder), Setup(**setup), **spec.options)
            stack.callback(store.close)
            if store.name not in self.results.versions:
                self.results.versions[store.name] = store.version()
            store.start()
            yield store

    def each(self, measure, *arguments, **setup):
        """Calls measure(bench, store, *arguments) for one store after another. Returns the list of its results."""
        results = []
        for spec in self.specs:
            with self.open(spec, **setup) as store:
                results.append(measure(self, store, *arguments))
        return results

    @contextlib.contextmanager
    def together(self, **setup):
        """Yields all stores at once. They can then take turns, so that other work on the machine affects all alike."""
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(self.open(spec, **setup)) for spec in self.specs]

    def record(self, column, figure, value):
        """`column` is a store or a title. The name of the figure includes its unit."""
        self.results.values.setdefault((str(column), figure), []).append(value)

    def expect(self, store, what, found, expected):
        """Makes the run fail at its end unless two values are equal."""
        if found != expected:
            self.results.failures.append(f"{store}: {what}: {found!r:.300} instead of {expected!r:.300}")

    def check(self, query, bodies):
        """Makes the run fail at its end unless all responses to a query are right. `bodies` is {store: bytes}."""
        expected = query.expected() if query.expected else None
        for store in bodies:
            if fault := fault_of(store, bodies, expected):
                self.results.failures.append(f"{store}: {query.name}: {fault}")

    def query(self, stores, query, rounds, **options):
        """Measures a query of Prometheus' API with repeat(), and checks the answers. Returns {store: Timing}."""
        timings = repeat(stores, query, rounds, **options)
        self.check(query, {store: timing.body for store, timing in timings.items()})
        return timings

    def duration(self, seconds):
        """Returns the length of a pause at this scale."""
        return min(seconds, max(seconds * self.scale, PAUSE_MIN_S))

    def settle(self, store, seconds=SETTLE_S):
        """Waits after a load, at least until queries see it."""
        time.sleep(max(self.duration(seconds), store.visible_after_s))
