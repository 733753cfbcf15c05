"""A model-based test of the whole program. It runs random sequences of writes of samples, log lines and spans,
compactions, deletions, changes of the retention, tiering, backups, edits of rules, alerts, splits and crashes, and
compares all data with a model after each step (tests/support/model). A seed gives the same sequence on any machine. A
failure prints its seed and a shortened sequence.

TEST_SEED             the first seed
MODEL_SECONDS         runs further seeds for this time, half of it in one process and half in a cluster
MODEL_STEPS           the length of a sequence
MODEL_OPERATIONS      the operations to use, with commas between them; default: all
MODEL_SHORTEN_SECONDS how long to shorten a sequence that has failed
MODEL_REPLAY          a file with a sequence that was printed; it runs instead of random ones"""
import itertools
import os
import pathlib
import time
import unittest

from long_mode import amount
from model import sequences
from model.operations import OPERATIONS
from model.state import Mismatch
from seed import SEED

SECONDS = amount("MODEL_SECONDS", short=0, long=600)
NAMES = os.environ.get("MODEL_OPERATIONS", ",".join(OPERATIONS)).split(",")
SHORTEN_SECONDS = float(os.environ.get("MODEL_SHORTEN_SECONDS", "120"))


class WholeProgram(unittest.TestCase):
    def check(self, origin, steps, clustered):
        print("%s: %d steps" % (origin, len(steps)), flush=True)
        failure = sequences.run(steps, clustered)
        if failure is not None:
            print("step %d: %s" % (len(failure.steps), failure.mismatch), flush=True)
            short = sequences.shorten(failure, lambda fewer: sequences.run(fewer, clustered), SHORTEN_SECONDS)
            print(short.logs)
            self.fail(
                "%s fails at step %d. Shortened, for MODEL_REPLAY:\n%s%s"
                % (origin, len(failure.steps), sequences.to_text(short.steps), short.mismatch)
            )

    def check_seeds(self, clustered, seeds, steps):
        if "MODEL_REPLAY" in os.environ:
            path = pathlib.Path(os.environ["MODEL_REPLAY"])
            self.check(path, sequences.from_text(path.read_text()), clustered)
            return
        deadline = time.monotonic() + SECONDS / 2
        for seed in itertools.count(SEED):
            if seed >= SEED + seeds and time.monotonic() >= deadline:
                break
            self.check(
                "TEST_SEED=%d" % seed, sequences.draw(seed, int(os.environ.get("MODEL_STEPS", steps)), NAMES), clustered
            )

    def test_one_process(self):
        self.check_seeds(clustered=False, seeds=2, steps=100)

    def test_cluster(self):
        self.check_seeds(clustered=True, seeds=1, steps=50)


class Shortening(unittest.TestCase):
    def test_only_the_steps_that_cause_the_failure_remain(self):
        steps = [("write" if number % 3 else "kill", 0, {"number": number}) for number in range(40)]
        cause = [steps[4], steps[21], steps[39]]

        def rerun(some):
            promise = "the first" if steps[4] in some else "another"
            return sequences.Failure(some, Mismatch(promise, ""), "") if steps[21] in some else None

        self.assertEqual(sequences.shorten(rerun(steps), rerun, 600).steps, cause)


if __name__ == "__main__":
    unittest.main()
