"""Makes the golden block and what is in it, with a real Prometheus 3:

    PYTHONPATH=tests/support:tests/conformance python3 signals/metrics/formats/test/golden/make.py

Writes block/ as Prometheus left it, and samples.txt: one line for each sample that was sent and not deleted afterwards,
which tells nothing of how Prometheus laid it out."""
import json
import os
import pathlib
import shutil
import struct
import time

import native
import oracle
from tidemark import STALE_BITS, v1_series

HERE = pathlib.Path(__file__).resolve().parent
START = 1700000000000
DELETED = (START + 300000, START + 600000)  # Of the counter.


def bits(value):
    return value if isinstance(value, int) else struct.unpack("<Q", struct.pack("<d", value))[0]


def counter():
    """More than one chunk, distances of every width, every special value."""
    t, out = START, []
    for i in range(150):
        out.append((t, {7: STALE_BITS, 8: 0x7FF8000000000001, 9: -0.0, 10: float("inf"), 11: 0.1}.get(i, float(i * i))))
        t += 15000 + {20: 1, 30: -9, 40: 9000, 50: 70000, 60: 600000}.get(i, 0)
    return out


def histograms(schema, whole, bounds=()):
    """Buckets that come while a chunk is written, a reset, a marker."""
    h, out = native.NativeHistogram(schema, whole, bounds), []
    for i in range(30):
        if i == 12:
            h = native.NativeHistogram(schema, whole, bounds)
        h.observe(0.3 + i % 5, 1 if whole else 1.5)
        if not bounds and i > 3:
            h.observe(-2.5 * i)
            h.observe(0.0)
        marker = native.NativeHistogram(schema, whole)
        marker.sum = STALE_BITS
        out.append((START + 15000 * i, marker if i in (20, 21) else h.copy()))
    return out


def histogram_line(h):
    if h.sum == STALE_BITS:
        return "stale histogram"
    buckets = "".join(
        " %s%d:%016x" % (sign, index, bits(float(side[index])))
        for sign, side in (("+", h.positive), ("-", h.negative))
        for index in sorted(side)
    )
    return "histogram schema %d count %016x sum %016x zero %016x%s%s" % (
        h.schema,
        bits(float(h.count)),
        bits(h.sum),
        bits(float(h.zero)),
        "".join(" le %016x" % bits(b) for b in h.bounds),
        buckets,
    )


def main():
    floats = {"plain": counter(), "gone": [(DELETED[0] + i, 1.0) for i in range(5)]}
    native_series = {
        "whole": histograms(1, True),
        "parts": histograms(0, False),
        "custom": histograms(native.CUSTOM, True, (0.5, 1.0, 2.25, 1e9)),
    }
    lines = []
    with oracle.Prometheus(oracle.binary(), extra=["--web.enable-admin-api"]) as prometheus:
        body = b"".join(
            v1_series({"__name__": name, "job": "a b\n\u00fc"}, samples) for name, samples in floats.items()
        )
        body += b"".join(
            native.series({"__name__": name, "job": "a"}, [], samples) for name, samples in native_series.items()
        )
        status, text = prometheus.write(body)
        assert status == 204, text
        status, text = prometheus.request("POST", "/api/v1/admin/tsdb/snapshot")
        assert status == 200, text
        snapshot = "%s/data/snapshots/%s" % (prometheus.folder, json.loads(text)["data"]["name"])
        kept = prometheus.folder + "-snapshot"
        shutil.copytree(snapshot, kept)
    with oracle.Prometheus(oracle.binary(), extra=["--web.enable-admin-api"], data=kept) as prometheus:
        status, text = prometheus.request(
            "POST",
            '/api/v1/admin/tsdb/delete_series?match[]={__name__=~"plain|gone"}&start=%s&end=%s'
            % (DELETED[0] / 1000, DELETED[1] / 1000),
        )
        assert status == 204, text
        time.sleep(1)
        (block,) = [
            entry for entry in os.scandir(prometheus.folder + "/data") if os.path.exists(entry.path + "/meta.json")
        ]
        shutil.rmtree(HERE / "block", ignore_errors=True)
        shutil.copytree(block.path, HERE / "block")
    shutil.rmtree(kept)
    for name, samples in sorted({**floats, **native_series}.items()):
        for ms, value in samples:
            if name in floats and DELETED[0] <= ms <= DELETED[1]:
                continue
            what = "%016x" % bits(value) if name in floats else histogram_line(value)
            lines.append("%s %d %s\n" % (name, ms, what))
    (HERE / "samples.txt").write_text("".join(lines))


if __name__ == "__main__":
    main()
