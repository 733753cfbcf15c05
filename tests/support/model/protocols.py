"""Sends the samples of one series in each protocol. A sender takes (system, series, samples, more labels), where
samples are (time, value), and returns None if all are stored, or else the reason that the store has given."""
import json
import struct
import subprocess
import tempfile

from proto import Fixed64, fields, message
from tidemark import V1, V2, histogram, snappy, v1_series, v2_request

from .state import Mismatch, buckets_of


def post(system, series, path, body, headers=(), **params):
    reply = system.request("POST", path, series.tenant, body, headers, **params)
    if reply.status not in (200, 204, 400, 429):
        raise Mismatch("a write is stored or refused", reply)
    return reply


def refusal(reply):
    return None if reply.status // 100 == 2 else repr(reply)


def remote_write(system, series, body, content_type):
    return refusal(
        post(
            system, series, "/api/v1/write", snappy(body), {"Content-Type": content_type, "Content-Encoding": "snappy"}
        )
    )


def remote_write_1(system, series, samples, labels):
    return remote_write(system, series, v1_series(dict(labels, __name__=series.name, id=series.id), samples), V1)


def remote_write_2(system, series, samples, labels, exemplars=(), metadata=None):
    return remote_write(
        system,
        series,
        v2_request([(dict(labels, __name__=series.name, id=series.id), samples, exemplars, metadata)]),
        V2,
    )


def histograms_of(samples):
    """Their reset hints have nothing to do with their neighbours, as in the results of a rule."""
    return [
        histogram(ms, int(count), 2 * count, positive=[(1, buckets_of(count))], reset=int(count) % 3)
        for ms, count in samples
    ]


def histograms_1(system, series, samples, labels):
    return remote_write(
        system, series, v1_series(dict(labels, __name__=series.name, id=series.id), [], (), histograms_of(samples)), V1
    )


def histograms_2(system, series, samples, labels):
    return remote_write(
        system,
        series,
        v2_request([(dict(labels, __name__=series.name, id=series.id), [], (), None, *histograms_of(samples))]),
        V2,
    )


def exposition(series, samples, labels):
    text = ",".join('%s="%s"' % pair for pair in dict(labels, id=series.id).items())
    return "".join("%s{%s} %r %d.%03d\n" % (series.name, text, value, *divmod(ms, 1000)) for ms, value in samples)


def text_format(system, series, samples, labels):
    return refusal(post(system, series, "/api/v1/import/prometheus", exposition(series, samples, labels)))


def influx(system, series, samples, labels):
    measurement, field = series.name.split("_")
    tags = ",".join("%s=%s" % pair for pair in dict(labels, id=series.id).items())
    return refusal(
        post(
            system,
            series,
            "/write",
            "".join("%s,%s %s=%r %d\n" % (measurement, tags, field, value, ms) for ms, value in samples),
            precision="ms",
        )
    )


def otlp_protobuf(system, series, samples, labels, delta=False):
    """Sends a gauge, or with `delta` an up-down counter with delta temporality."""
    attributes = [message({1: name, 2: message({1: text})}) for name, text in dict(labels, id=series.id).items()]
    points = [
        message({3: Fixed64(ms * 10**6), 4: Fixed64(struct.unpack("<Q", struct.pack("<d", value))[0]), 7: attributes})
        for ms, value in samples
    ]
    metric = message(
        {1: series.name, 7: message({1: points, 2: 1})} if delta else {1: series.name, 5: message({1: points})}
    )
    reply = post(
        system,
        series,
        "/v1/metrics",
        message({1: message({2: message({2: metric})})}),
        {"Content-Type": "application/x-protobuf"},
    )
    if reply.status != 200:
        return repr(reply)
    partial = fields(fields(reply.body).get(1, [b""])[0])
    return repr(partial) if partial.get(1, [0])[0] > 0 else None


def otlp_json(system, series, samples, labels):
    attributes = [{"key": name, "value": {"stringValue": text}} for name, text in dict(labels, id=series.id).items()]
    points = [{"timeUnixNano": str(ms * 10**6), "asDouble": value, "attributes": attributes} for ms, value in samples]
    body = {
        "resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": series.name, "gauge": {"dataPoints": points}}]}]}]
    }
    reply = post(system, series, "/v1/metrics", json.dumps(body), {"Content-Type": "application/json"})
    return (
        repr(reply)
        if reply.status != 200 or int(reply.json().get("partialSuccess", {}).get("rejectedDataPoints", 0)) > 0
        else None
    )


def import_blocks(system, series, samples, labels):
    """Lets promtool write blocks of Prometheus, and imports them."""
    with tempfile.TemporaryDirectory(dir=system.folder.name) as folder:
        with open(folder + "/samples", "w") as file:
            file.write(exposition(series, sorted(samples), {}) + "# EOF\n")
        subprocess.run(
            ["promtool", "tsdb", "create-blocks-from", "openmetrics", folder + "/samples", folder + "/blocks"],
            check=True,
            capture_output=True,
        )
        options = [word for pair in labels.items() for word in ("--label", "%s=%s" % pair)]
        code = system.command("import", "--tenant", series.tenant, *options, folder + "/blocks", codes=(0, 3))
    return None if code == 0 else "tidemark import has exit code 3"


REQUESTS = [remote_write_1, remote_write_2, text_format, influx, otlp_protobuf, otlp_json]
SENDERS = {sender.__name__: sender for sender in REQUESTS + [histograms_1, histograms_2, import_blocks]}
