"""The seed of all random choices in system tests. scripts/test.sh prints it with the command that repeats a failed
test.

It also sets what the processes would otherwise take from the machine: their identity seeds, which decide the shard of
each series, and the time of day, which decides where blocks are cut."""
import os
import random
import time

SEED = int(os.environ.get("TEST_SEED", "1"))
DAY_S = 86400

random.seed(SEED)  # For tests that need no generator of their own.
identities = random.Random("identities %d" % SEED)
kernel_time_ns = time.time_ns


def next_identity_seed():
    """Returns the identity seed for a process that finds none on its disk. Installations must not share one."""
    return "%016x" % identities.getrandbits(64)


def set_time_of_day():
    """Sets back the wall clock of this test, and of each Tidemark that it starts, by less than a day. Other programs
    keep the kernel's clock, so CTest does not ask for this in the tests that tests/tiers.cmake lists."""
    if os.environ.get("TEST_TIME_OF_DAY") != "seeded":
        return
    wanted_s = random.Random("time of day %d" % SEED).randrange(DAY_S)
    own_offset_s = -((int(kernel_time()) - wanted_s) % DAY_S)
    # A Python program that a test has started gets the clock of that test.
    offset_ns = int(os.environ.setdefault("TIDEMARK_TEST_CLOCK_OFFSET_S", str(own_offset_s))) * 10**9
    time.time_ns = lambda: kernel_time_ns() + offset_ns
    time.time = lambda: time.time_ns() / 1e9


def kernel_time():
    """Returns the time to compare with those of files, in seconds."""
    return kernel_time_ns() / 1e9
