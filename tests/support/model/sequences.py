"""Draws, runs and shortens sequences of steps. A step is (operation, the process that gets its requests, arguments)."""
import collections
import json
import random
import time

from .compare import compare
from .operations import OPERATIONS
from .state import Mismatch, Model
from .system import System

SHARDS = 2

# `steps` ends with the step after which the system differed.
Failure = collections.namedtuple("Failure", "steps mismatch logs")


def draw(seed, count, names):
    """Returns steps that have each of these operations. A seed prefers some of them, so that rare combinations get long
    runs, too."""
    rng = random.Random(seed)
    weights = [OPERATIONS[name].weight * rng.choice((1, 1, 3)) for name in names]
    last = [name for name in names if OPERATIONS[name].weight == 0]
    chosen = [name for name in names if name not in last] + rng.choices(names, weights, k=max(0, count - len(names)))
    rng.shuffle(chosen)
    return [
        (name, rng.randrange(3), {key: rng.choice(choices) for key, choices in OPERATIONS[name].choices.items()})
        for name in chosen + last
    ]


def run(steps, clustered):
    """Runs the steps on a new system, and compares it with the model after each of them. Returns a Failure or None."""
    system, model, done = System(clustered), Model(), []
    try:
        system.create(SHARDS)
        for step in steps:
            done.append(step)
            name, system.turn, arguments = step
            OPERATIONS[name].run(system, model, **arguments)
            model.expire()
            system.turn += 1  # In a cluster, another process answers the queries.
            compare(system, model)
    except Mismatch as mismatch:
        return Failure(done, mismatch, system.logs())
    except RuntimeError as error:  # Of Tidemark.wait_for().
        return Failure(done, Mismatch("a process starts", error), system.logs())
    finally:
        system.close()
    return None


def shorten(failure, rerun, seconds):
    """Leaves out steps as long as rerun(steps) breaks the same promise: first each operation as a whole, then ever
    shorter runs of steps (delta debugging). Returns the shortest failure that it has found in time."""
    deadline = time.monotonic() + seconds

    def fails_with(steps):
        nonlocal failure
        other = rerun(steps) if len(steps) < len(failure.steps) and time.monotonic() < deadline else None
        if other is None or other.mismatch.promise != failure.mismatch.promise:
            return False
        failure = other
        return True

    for name, _ in collections.Counter(step[0] for step in failure.steps).most_common():
        fails_with([step for step in failure.steps[:-1] if step[0] != name] + failure.steps[-1:])
    length = len(failure.steps)
    while length > 1:
        length, at = (length + 1) // 2, 0
        while at + length < len(failure.steps):
            if not fails_with(failure.steps[:at] + failure.steps[at + length :]):
                at += length
    return failure


def to_text(steps):
    return "".join(json.dumps(step) + "\n" for step in steps)


def from_text(text):
    return [json.loads(line) for line in text.splitlines() if line.strip()]
