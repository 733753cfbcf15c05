#!/usr/bin/env python3
"""record.py URL SCRAPES FILE: scrapes an exporter once a second and writes its series for block_values_bench: for each
a count (uint32) and so many doubles, little-endian."""
import struct
import sys
import time
import urllib.request


def main():
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    url, scrapes, path = sys.argv[1], int(sys.argv[2]), sys.argv[3]
    series, start = {}, time.monotonic()
    for i in range(scrapes):
        with urllib.request.urlopen(url, timeout=10) as answer:
            for line in answer.read().decode().splitlines():
                if line and not line.startswith("#"):
                    name, value = line.rsplit(" ", 1)
                    series.setdefault(name, []).append(float(value))
        time.sleep(max(0.0, start + i + 1 - time.monotonic()))
    with open(path, "wb") as f:
        for values in series.values():
            f.write(struct.pack("<I%dd" % len(values), len(values), *values))
    print("%d series, %d samples" % (len(series), sum(map(len, series.values()))))


if __name__ == "__main__":
    main()
