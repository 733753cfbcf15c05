"""The rows that write samples, by each protocol."""

import itertools
import random
import struct
import time
from collections.abc import Callable, Sequence

from harness.breadth import Request, Run
from harness.client import PROTOBUF, REMOTE_WRITE, WRITE_PATH
from harness.stores import Prometheus, Tidemark, VictoriaMetrics
from tidemark import field_bytes, field_double, snappy, v1_series, v2_request

type Sample = tuple[dict[str, str], int, float]

ROUNDS, INTERVAL_MS, REQUEST_SAMPLES = 5, 15_000, 1000
VERSION_2 = {
    **REMOTE_WRITE,
    "Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request",
    "X-Prometheus-Remote-Write-Version": "2.0.0",
}


def remote_write(name: str, samples: Sequence[Sample]) -> Request:
    series = (v1_series({"__name__": name, **labels}, [(ms, value)]) for labels, ms, value in samples)
    return Request(WRITE_PATH, snappy(b"".join(series)), REMOTE_WRITE)


def remote_write_2(name: str, samples: Sequence[Sample]) -> Request:
    series = [({"__name__": name, **labels}, [(ms, value)], (), None) for labels, ms, value in samples]
    return Request(WRITE_PATH, snappy(v2_request(series)), VERSION_2)


def otlp(path: str) -> Callable[[str, Sequence[Sample]], Request]:
    def point(labels: dict[str, str], ms: int, value: float) -> bytes:
        pairs = (field_bytes(7, field_bytes(1, k) + field_bytes(2, field_bytes(1, v))) for k, v in labels.items())
        return bytes(field_bytes(1, b"".join(pairs) + struct.pack("<BQ", 0x19, ms * 10**6) + field_double(4, value)))

    def encode(name: str, samples: Sequence[Sample]) -> Request:
        metric = field_bytes(1, name) + field_bytes(5, b"".join(itertools.starmap(point, samples)))
        return Request(path, field_bytes(1, field_bytes(2, field_bytes(2, metric))), PROTOBUF)

    return encode


def exposition(name: str, labels: dict[str, str], value: float) -> str:
    return f"{name}{{{','.join(f'{k}="{v}"' for k, v in labels.items())}}} {value}"


def text(name: str, samples: Sequence[Sample]) -> Request:
    lines = (f"{exposition(name, labels, value)} {ms}\n" for labels, ms, value in samples)
    return Request("/api/v1/import/prometheus", "".join(lines).encode())


def influx(name: str, samples: Sequence[Sample]) -> Request:
    """The stores name the series after both the measurement and the field."""
    measurement, _, field = name.rpartition("_")
    lines = (
        f"{measurement},{','.join(map('='.join, labels.items()))} {field}={value} {ms * 10**6}\n"
        for labels, ms, value in samples
    )
    return Request("/write", "".join(lines).encode())


def pods(count: int, chance: random.Random) -> list[dict[str, str]]:
    """Returns label sets, twenty for each pod."""
    names = [f"pod-{chance.getrandbits(40):010x}" for _ in range(count // 20 + 1)]
    return [
        {"code": str(200 + n % 4), "namespace": f"team-{n // 20 % 30}", "pod": names[n // 20], "route": f"/r{n % 5}"}
        for n in range(count)
    ]


def measure(run: Run, series: int, seed: int) -> None:
    store, chance = run.store, random.Random(seed)
    otlp_path = "/opentelemetry/v1/metrics" if isinstance(store, VictoriaMetrics) else "/api/v1/otlp/v1/metrics"
    everywhere = Tidemark, Prometheus, VictoriaMetrics
    # Each row has a name, its encoding, the samples of a request, and the stores that have its protocol.
    rows = (
        ("remote write", remote_write, REQUEST_SAMPLES, everywhere),
        ("remote write 2.0", remote_write_2, REQUEST_SAMPLES, (Tidemark, Prometheus)),
        ("remote write of ten samples", remote_write, 10, everywhere),
        ("OTLP", otlp(otlp_path), REQUEST_SAMPLES, everywhere),
        ("text", text, REQUEST_SAMPLES, (Tidemark, VictoriaMetrics)),
        ("InfluxDB", influx, REQUEST_SAMPLES, (Tidemark, VictoriaMetrics)),
    )
    for number, (row, encode, per_request, kinds) in enumerate(rows):
        if not isinstance(store, kinds):
            continue
        name, labels = f"written{number}_value", pods(series if per_request > 10 else series // 20 + 1, chance)
        end_s = int(time.time())
        first, *later = (
            [
                encode(name, some)
                for some in itertools.batched(
                    ((one, at_ms, float(chance.randrange(1000))) for one in labels), per_request, strict=False
                )
            ]
            for at_ms in range(end_s * 1000 - ROUNDS * INTERVAL_MS, end_s * 1000 + 1, INTERVAL_MS)
        )
        run.write(f"writing samples: {row}, new series", first)
        run.write(f"writing samples: {row}", list(itertools.chain(*later)))
        stored = store.reader.number(f"sum(count_over_time({name}[5m]))", end_s)
        run.bench.expect(store, row, stored, len(labels) * (ROUNDS + 1))
