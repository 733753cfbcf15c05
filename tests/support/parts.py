"""The part of a long step that this run is. TEST_PART=2/3 selects the second of three parts; see scripts/test.sh."""
import os

NUMBER, COUNT = map(int, (os.environ.get("TEST_PART") or "1/1").split("/"))
assert 1 <= NUMBER <= COUNT
