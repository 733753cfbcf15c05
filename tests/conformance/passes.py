"""The passes over the plan of a query, which the parameter `disable_passes` switches off."""
import pathlib
import re

SOURCE = pathlib.Path(__file__).resolve().parents[2] / "signals/metrics/promql/src/passes/passes.c"
# They are read from the source, so that a new pass is tested without a change here.
PASSES = re.findall(r'\[TIDE_PASS_\w+\] = "(\w+)"', SOURCE.read_text())
assert "dynamic_filter" in PASSES, "the names of the passes have moved"


def in_turn(number):
    """Returns the parameter that disables one pass for the query with this number."""
    return {"disable_passes": PASSES[number % len(PASSES)]}
