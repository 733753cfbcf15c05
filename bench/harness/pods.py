"""Requests of remote write for pods with the labels that Kubernetes' service discovery gives them: about 330 bytes.

Python cannot encode and compress millions of series at the pace of scrapes, so the bodies are put together from parts
that are compressed already. All series have the same length. A pod's first series is a literal of Snappy's block
format. Each further one copies the series before it, except for two digits of its labels and its value. These copies
do not mention the pod or the time, so many pods share them."""
import functools
import random
import struct

from tidemark import v1_series, varint

METRIC = "http_request_duration_seconds_bucket"
SERIES, SERVICES = 100, 125  # Of a pod, and of the fleet.
VARIANTS = 16  # Pods whose numbers differ by this have the same values.
COPY_MAX = 64  # The longest copy of Snappy.
SOME_MS = 1 << 41  # Its varint is as long as that of any time of this century.


def service_of(pod):
    return f"service-{pod % SERVICES:03}"


def pod_name(pod):
    return f"{service_of(pod)}-7d9f8b6c54-{pod:06x}"


def series(pod, number, at_ms, value):
    labels = {
        "__name__": METRIC,
        "cluster": "prod-eu-central-1",
        "container": "app",
        "endpoint": "http-metrics",
        "handler": f"/api/v1/resource/{number // 10}",
        "instance": f"10.{pod >> 16:03}.{pod >> 8 & 255:03}.{pod & 255:03}:8080",
        "job": service_of(pod),
        "le": str(number % 10),
        "namespace": f"team-{pod % 25:02}",
        "node": f"ip-10-20-0-{pod % 200:03}.eu-central-1.compute.internal",
        "pod": pod_name(pod),
        "prometheus": "monitoring/kube-prometheus-stack",
        "service": service_of(pod),
    }
    return v1_series(labels, [(at_ms, value)])


LENGTH = len(series(0, 0, SOME_MS, 1.0))
TIME_AT = LENGTH - len(varint(SOME_MS))
VALUE_AT = TIME_AT - 1 - 8  # A tag is between them.
# Where the labels of the series of a pod differ.
HANDLER_AT, BOUND_AT = (
    at for at, (a, b) in enumerate(zip(series(0, 0, SOME_MS, 1.0), series(0, 11, SOME_MS, 1.0))) if a != b
)


def literal(data):
    if len(data) <= 60:
        return bytes([(len(data) - 1) << 2]) + data
    return bytes([61 << 2]) + struct.pack("<H", len(data) - 1) + data


@functools.cache
def repeat(length):
    """Returns the elements that copy so many bytes from the series before."""
    lengths = (min(COPY_MAX, length - done) for done in range(0, length, COPY_MAX))
    return b"".join(struct.pack("<BH", (each - 1) << 2 | 2, LENGTH) for each in lengths)


def value_of(variant, number, scrape):
    """Returns a counter that rises irregularly, faster in the higher buckets. Every second handler is idle."""
    rate = number // 10 % 2 * (number % 10 + 1) * 8
    return float(1 + rate * scrape + random.Random(f"{variant} {number} {scrape}").randint(0, rate))


@functools.lru_cache(4 * VARIANTS)
def further_series(variant, scrape):
    parts = []
    for number in range(1, SERIES):
        parts += [repeat(HANDLER_AT), literal(b"%d" % (number // 10))]
        parts += [repeat(BOUND_AT - HANDLER_AT - 1), literal(b"%d" % (number % 10))]
        parts += [repeat(VALUE_AT - BOUND_AT - 1), literal(struct.pack("<d", value_of(variant, number, scrape)))]
        parts += [repeat(LENGTH - VALUE_AT - 8)]
    return b"".join(parts)


@functools.cache
def first_series(pod):
    """Returns it up to its time. Its handler is idle, so its value is constant."""
    return literal(series(pod, 0, SOME_MS, 1.0)[:TIME_AT])


def request(pods, scrape, at_ms):
    """Returns the compressed body with one scrape of these pods."""
    parts = [varint(len(pods) * SERIES * LENGTH)]
    for pod in pods:
        parts += [first_series(pod), literal(varint(at_ms)), further_series(pod % VARIANTS, scrape)]
    return b"".join(parts)
