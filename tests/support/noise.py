"""Samples for tests that need downsampled blocks. These are only stored if they are smaller than their raw block, which
those of sparse test data are not."""
import random

from tidemark import v1_series
from waiting import answered


def write_noise(node, start_ms, series, samples, tenant=None):
    """Writes a random value every second to at most 100 series. Each sample takes 7 bytes that downsampling saves."""
    rng = random.Random(1)
    body = v1_series(
        {"__name__": "noise", "noise": "??"}, [(start_ms + n * 1000, rng.random()) for n in range(samples)]
    )
    for n in range(series):
        assert answered(lambda: node.write(body.replace(b"??", b"%02d" % n, 1), tenant=tenant)).status == 204
