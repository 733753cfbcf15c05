"""Faults of all kinds follow each other at random while samples are written (tests/support/under_load.py).

CLUSTER_SECONDS and TEST_SEED set the duration and the seed."""
import random
import time
import unittest

from long_mode import amount
from seed import SEED
from under_load import UnderLoad

SECONDS = amount("CLUSTER_SECONDS", short=20, long=300)


class RandomFaults(UnderLoad):
    def test_at_random(self):
        rng = random.Random(SEED)
        deadline = time.monotonic() + SECONDS
        names = sorted(self.possible())

        def happen():
            while time.monotonic() < deadline:
                name = rng.choice(names)
                seconds = 20.0 if SECONDS >= 300 and name.startswith("suspend") else rng.uniform(0.3, 5)
                print("  seed %d: %s, %.1f s" % (SEED, name, seconds), flush=True)
                self.possible()[name](self.cluster, rng, seconds=seconds)
                time.sleep(rng.uniform(0, 1))

        self.under_load(happen)


if __name__ == "__main__":
    unittest.main()
