"""What all scenarios share. Importing it makes the modules of tests/support available, which start the processes."""
import os
import pathlib
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Generates the load, and is the program under test unless a store names another one.
PROGRAM = os.environ.setdefault("TIDEMARK", str(ROOT / "build/release/bin/tidemark"))
HOUR_S, DAY_S = 3600, 86400
MIB = 1 << 20

sys.path.append(str(ROOT / "tests/support"))


class Failed(Exception):
    """Ends a run. Has a message for the user."""


def output_of(*command, statuses=(0,)):
    """Runs a command, and returns its standard output. Raises Failed unless it exits with one of the statuses."""
    words = list(map(str, command))
    try:
        done = subprocess.run(words, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise Failed(f"{words[0]} is not installed") from None
    if done.returncode not in statuses:
        raise Failed(f"{' '.join(words)} exited with {done.returncode}: {done.stderr.strip()[-500:]}")
    return done.stdout
