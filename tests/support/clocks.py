"""Gives each process a wall clock that the test can change. The monotonic clock is not affected, except in processes
with PASSED_TIME."""
import os
import struct
import tempfile
import time

from waiting import TIMEOUT_S

# A library for LD_PRELOAD, built with the program.
LIBRARY = os.environ.get("MOVED_CLOCK_LIBRARY", "build/release/tests/libmoved_clock.so")
# The same for processes in which time passes: both clocks move.
PASSED_TIME = os.path.join(os.path.dirname(LIBRARY), "libpassed_time.so")

MINUTE, HOUR, DAY, YEAR = 60, 3600, 86400, 365 * 86400


class Clock:
    """Processes with the environment clock.env use this clock. clock.move(YEAR) sets it a year ahead. The wall clock is
    ahead by another `wall_ahead` seconds."""

    def __init__(self, library=LIBRARY, wall_ahead=0):
        if not os.path.exists(library):  # The loader would only warn, and the clock would not move.
            raise FileNotFoundError("%s is missing: build all targets of the release preset" % library)
        self.file = tempfile.NamedTemporaryFile(prefix="tidemark-test-clock-")
        self.env = {"LD_PRELOAD": os.path.abspath(library), "MOVED_CLOCK": self.file.name}
        self.wall_ahead = wall_ahead
        self.move(0)

    def move(self, seconds):
        self.seconds = seconds
        os.pwrite(self.file.fileno(), struct.pack("=qq", self.wall_ahead + seconds, seconds), 0)

    def pass_grace_period(self, tide, has_begun=False):
        """Lets time pass until a changed retention applies in a process with PASSED_TIME. Longer steps would count as a
        halt of the process."""

        def left():
            return tide.metrics()["tide_ingester_retention_grace_seconds"]

        deadline = time.monotonic() + TIMEOUT_S
        while not has_begun and left() == 0:
            assert time.monotonic() < deadline, "no grace period has begun:\n" + tide.log_tail()
            time.sleep(0.05)
        while (before := left()) > 0:
            assert time.monotonic() < deadline, "the grace period does not end:\n" + tide.log_tail()
            self.move(self.seconds + 16 * MINUTE)
            again = time.monotonic() + 5  # A shard that has just begun to count misses this step.
            while left() > max(0, before - 15 * MINUTE) and time.monotonic() < again:
                time.sleep(0.05)

    def close(self):
        self.file.close()
