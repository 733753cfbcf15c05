"""Helpers for tests of `tidemark import`."""
import json
import math
import os
import pathlib
import random
import struct
import subprocess
import tempfile
import threading
import unittest

from object_store import Proxy
from tidemark import PROGRAM, STALE_BITS, TIMEOUT_S, Tidemark, crc32c, field_varint, histogram, v2_request, varint

START, HOUR, HOURS, PODS = 1700006400, 3600, 12, 40
END = START + HOURS * HOUR
TIMES = ("--from", START, "--to", END)


def labels(pod, hour):
    """Three of four pods are replaced each hour."""
    return {"__name__": "m", "pod": f"{pod}-{hour if pod % 4 else 0}", "odd": "\0\1\2ü"}


def floats(hour):
    """Yields labels and samples (time, value, start time), with all kinds of values and distances."""
    rng = random.Random(hour)
    for pod in range(PODS):
        samples, start_ms = [], (pod % 3 > 0) * (START - 5) * 1000
        for n in range(hour * 240, (hour + 1) * 240):
            ms = (START + 15 * n) * 1000 + (rng.choice((0, 0, 0, 1, 4096, 9000)) if pod % 2 else 0)
            special = rng.choice((math.inf, -math.inf, 0.0, STALE_BITS, 1.5, 1.5))
            values = (7.0, float(n), n * n / 100, rng.random(), special, rng.random() * 1e70, -rng.random() * 1e-40)
            if pod % 3 == 2 and rng.random() < 0.02:
                start_ms = ms - 7
            if pod % 5 or not 100 < n % 240 < 150:
                samples.append((ms, values[pod % 7], start_ms))
        yield labels(pod, hour), samples


def histograms(hour):
    for integers in True, False:
        records = []
        for n in range(hour * 240, (hour + 1) * 240):
            ms, counts = (START + 15 * n) * 1000, [n % 500 + 1] * (1 + n % 500 // 100)
            record = histogram(ms, sum(counts), n / 4, 2, positive=[(-1, counts)], integers=integers)
            stale = histogram(ms, 0, STALE_BITS, integers=integers)
            records.append((stale if n % 333 == 9 else record) + field_varint(17, ms - n % 70 * 15000 - 1))
        yield ({"__name__": "h", "pod": f"{integers}-{hour // 3}"}, [], [], None, *records)


def scrapes_of(hour):
    return v2_request([(*series, [], None) for series in floats(hour)] + list(histograms(hour)))


def write_block(folder, labels, seconds):
    """Writes a block of one series for the first hour, with a chunk for each sample. It checks nothing."""

    def summed(data):
        return data + struct.pack(">I", crc32c(data))

    def section(count, data):
        return struct.pack(">I", 4 + len(data)) + summed(struct.pack(">I", count) + data)

    symbols = sorted({*labels, *labels.values()})
    index = bytes.fromhex("baaad70002") + section(len(symbols), b"".join(varint(len(s)) + s.encode() for s in symbols))
    index += bytes(-len(index) % 16)
    entry = varint(len(labels)) + b"".join(varint(symbols.index(s)) for pair in sorted(labels.items()) for s in pair)
    entry += varint(len(seconds))
    chunks, last_ms = bytes.fromhex("85bd40dd01000000"), None
    for ms in ((START + s) * 1000 for s in seconds):
        data = b"\0\1" + varint(2 * ms) + bytes(8)
        chunk = varint(len(data)) + summed(b"\1" + data)
        numbers = (2 * ms, 0, len(chunks)) if last_ms is None else ((ms - last_ms) % 2**64, 0, 2 * len(chunk))
        entry += b"".join(map(varint, numbers))
        chunks, last_ms = chunks + chunk, ms
    postings = section(1, struct.pack(">I", len(index) // 16))
    index += varint(len(entry)) + summed(entry)
    contents = summed(struct.pack(">6Q", 5, 0, 0, 0, 0, len(index) + len(postings)))
    (folder / "chunks").mkdir(parents=True)
    (folder / "chunks/000001").write_bytes(chunks)
    (folder / "index").write_bytes(index + postings + section(1, b"\2\0\0" + varint(len(index))) + contents)
    meta = {"version": 1, "ulid": "0" * 26, "minTime": START * 1000, "maxTime": (START + HOUR) * 1000}
    (folder / "meta.json").write_text(json.dumps(meta))
    return folder


def url_of(server):
    return "http://127.0.0.1:%d" % server.port


class Gate:
    """A proxy that passes `after` requests, and holds the others until it is opened. These are carried out, but get no
    response."""

    def __init__(self, server, after):
        self.reached, self.opened = threading.Event(), threading.Event()
        self.proxy = Proxy(server.port)
        self.port, self.close = self.proxy.port, self.proxy.close
        self.proxy.next("POST", *[None] * after)
        self.proxy.always["POST"] = self.hold

    def hold(self, client, request, ask):
        ask()
        self.reached.set()
        self.opened.wait()
        return "cut"

    def wait(self):
        assert self.reached.wait(TIMEOUT_S), "too few requests"

    def open(self):
        del self.proxy.always["POST"]
        self.opened.set()


class ImportCase(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tidemark-import-")))
        self.env = dict(os.environ, XDG_STATE_HOME=str(self.folder))

    def closing(self, thing):
        self.addCleanup(thing.close)
        return thing

    def server(self, config=None, **options):
        return self.enterContext(Tidemark(config=config, **options))

    def launch(self, target, *words, command="import"):
        words = [PROGRAM, command, "--url", url_of(target), *map(str, words)]
        process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=self.env)
        self.addCleanup(self.enterContext(process).kill)
        return process

    def finish(self, process, status=0):
        output = process.communicate(timeout=600)[0]
        self.assertEqual(process.returncode, status, output)
        return output

    def call(self, target, *words, status=0, command="import"):
        return self.finish(self.launch(target, *words, command=command), status)
