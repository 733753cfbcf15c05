"""Sends log entries to a Tidemark process, and reads them back, through Loki's API.

A stream is (labels, entries). An entry is (nanoseconds, line) or (nanoseconds, line, structured metadata). Labels and
metadata are dicts."""
import json
import struct

from tidemark import Unavailable, field_bytes, field_varint, snappy

S = 10**9
PUSH = "/loki/api/v1/push"
# A configuration with which entries get no label `service_name` and no metadata `detected_level`.
NO_DISCOVERY = "logs: {discover_service_name: false, discover_log_levels: false}\n"


def json_body(streams):
    return json.dumps(
        {
            "streams": [
                {"stream": labels, "values": [[str(ns), *rest] for ns, *rest in entries]} for labels, entries in streams
            ]
        }
    ).encode()


def selector(labels):
    return "{%s}" % ", ".join("%s=%s" % (name, json.dumps(value, ensure_ascii=False)) for name, value in labels.items())


def protobuf_body(streams):
    """Returns a PushRequest, not yet compressed. Lines may be bytes."""

    def entry(ns, line, metadata=None):
        pairs = b"".join(
            field_bytes(3, field_bytes(1, name) + field_bytes(2, value)) for name, value in (metadata or {}).items()
        )
        return field_bytes(
            2, field_bytes(1, field_varint(1, ns // S) + field_varint(2, ns % S)) + field_bytes(2, line) + pairs
        )

    return b"".join(
        field_bytes(1, field_bytes(1, selector(labels)) + b"".join(entry(*e) for e in entries))
        for labels, entries in streams
    )


def otlp_body(service, *records, attributes=None):
    """Returns an ExportLogsServiceRequest with records of (nanoseconds, line)."""
    resource = b"".join(
        field_bytes(1, field_bytes(1, key) + field_bytes(2, field_bytes(1, value)))
        for key, value in {"service.name": service, **(attributes or {})}.items()
    )
    scope = b"".join(
        field_bytes(2, b"\x09" + struct.pack("<Q", ns) + field_bytes(5, field_bytes(1, line))) for ns, line in records
    )
    return field_bytes(1, field_bytes(1, resource) + field_bytes(2, scope))


def bulk_body(documents, ids=None):
    """Returns a request for _bulk. Documents are texts."""
    actions = [{"_id": id} for id in ids] if ids else [{}] * len(documents)
    return "".join("%s\n%s\n" % (json.dumps({"index": action}), text) for action, text in zip(actions, documents))


def post(tide, path, body, content_type=None, encoding=None, tenant=None, headers=None):
    all_headers = {
        "Content-Type": content_type,
        "Content-Encoding": encoding,
        "X-Scope-OrgID": tenant,
        **(headers or {}),
    }
    return tide.request("POST", path, body=body, headers={name: value for name, value in all_headers.items() if value})


def push(tide, streams, tenant=None, protobuf=False, headers=None):
    """Returns the reply, which is 204 if all entries are stored."""
    if protobuf:
        return post(
            tide, PUSH, snappy(protobuf_body(streams)), "application/x-protobuf", tenant=tenant, headers=headers
        )
    return post(tide, PUSH, json_body(streams), "application/json", tenant=tenant, headers=headers)


def get(tide, path, tenant=None, **params):
    """Returns the `data` of a call below /loki/api/v1/. Raises on an error."""
    reply = tide.get("/loki/api/v1/" + path, tenant=tenant, **params)
    if reply.status != 200:
        raise (Unavailable if reply.status == 503 else RuntimeError)("%s %s: %r" % (path, params, reply))
    return reply.json()["data"]


def entries(tide, query, start_ns, end_ns, tenant=None, limit=5000, direction="forward", **params):
    """Returns (nanoseconds, line, labels with metadata) for each hit of a log query, sorted by time. Hits with the same
    time and labels keep their order."""
    data = get(
        tide, "query_range", tenant, query=query, start=start_ns, end=end_ns, limit=limit, direction=direction, **params
    )
    return sorted(
        ((int(value[0]), value[1], stream["stream"]) for stream in data["result"] for value in stream["values"]),
        key=lambda e: e[0],
    )


def lines(tide, query, start_ns, end_ns, **params):
    return [line for _, line, _ in entries(tide, query, start_ns, end_ns, **params)]
