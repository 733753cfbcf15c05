"""Gives each process a wall clock that the test can change. The monotonic clock is not affected, except in processes with PASSED_TIME."""
import os
import struct
import tempfile

# A library for LD_PRELOAD, built with the program.
LIBRARY = os.environ.get("MOVED_CLOCK_LIBRARY", "build/release/tests/libmoved_clock.so")
# The same for processes in which time passes: both clocks move.
PASSED_TIME = "build/release/tests/libpassed_time.so"

MINUTE, HOUR, DAY, YEAR = 60, 3600, 86400, 365 * 86400


class Clock:
    """Processes with the environment clock.env use this clock. clock.move(YEAR) sets it a year ahead."""

    def __init__(self, library=LIBRARY):
        if not os.path.exists(library):  # The loader would only warn, and the clock would not move.
            raise FileNotFoundError("%s is missing: run scripts/build.sh" % library)
        self.file = tempfile.NamedTemporaryFile(prefix="tidemark-test-clock-")
        self.env = {"LD_PRELOAD": os.path.abspath(library), "MOVED_CLOCK": self.file.name}
        self.move(0)

    def move(self, seconds):
        os.pwrite(self.file.fileno(), struct.pack("=qq", seconds, seconds), 0)

    def close(self):
        self.file.close()
