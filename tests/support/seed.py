"""The seed of all random choices in system tests. scripts/test.sh prints it with the command that repeats a failed
test."""
import os

SEED = int(os.environ.get("TEST_SEED", "1"))
