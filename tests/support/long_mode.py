"""The long mode, in which the nightly tier runs the tests. TEST_LONG=1 selects it. support_rounds.h does the same for
unit tests."""
import os
import unittest

LONG = os.environ.get("TEST_LONG") == "1"

long_only = unittest.skipUnless(LONG, "runs only with TEST_LONG=1")


def amount(variable, short, long):
    """Returns how many rounds, seconds or items a test uses in this mode. The environment variable overrides both
    numbers, for a run by hand."""
    return int(os.environ.get(variable, long if LONG else short))
