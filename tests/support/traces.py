"""Builds spans, sends them to a Tidemark process, and reads them back.

Ids are ints and times are nanoseconds. Attributes are dicts whose values are None, str, bool, int, float, bytes, lists
or dicts."""
import base64
import collections
import dataclasses
import json
import math
import struct

from logs import post
from tidemark import Unavailable, field_bytes, field_double, field_varint

US, MS, S = 10**3, 10**6, 10**9
PATH = "/v1/traces"
GRPC_METHOD = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
JSON, PROTOBUF = "application/json", "application/x-protobuf"
UNSPECIFIED, INTERNAL, SERVER, CLIENT, PRODUCER, CONSUMER = range(6)
UNSET, OK, ERROR = range(3)

Event = collections.namedtuple("Event", "time name attributes")
Link = collections.namedtuple("Link", "trace_id span_id attributes")


@dataclasses.dataclass
class Span:
    trace_id: int
    span_id: int
    start: int
    duration: int = MS
    service: str = "service"
    name: str = "operation"
    parent_id: int = 0
    kind: int = UNSPECIFIED
    status: int = UNSET
    message: str = ""
    attributes: dict = dataclasses.field(default_factory=dict)
    resource: dict = dataclasses.field(default_factory=dict)  # Without service.name.
    scope: str = ""
    events: list = dataclasses.field(default_factory=list)
    links: list = dataclasses.field(default_factory=list)


# ---- OTLP ----


def json_value(value):
    if isinstance(value, list):
        return {"arrayValue": {"values": [json_value(item) for item in value]}}
    if isinstance(value, dict):
        return {"kvlistValue": {"values": json_attributes(value)}}
    if isinstance(value, float):
        return {"doubleValue": value if math.isfinite(value) else json.dumps(value)}
    if isinstance(value, bytes):
        return {"bytesValue": base64.b64encode(value).decode()}
    if isinstance(value, bool):
        return {"boolValue": value}
    return {} if value is None else {"intValue": str(value)} if isinstance(value, int) else {"stringValue": value}


def json_attributes(attributes):
    return [{"key": key, "value": json_value(value)} for key, value in attributes.items()]


def json_span(span):
    return {
        "traceId": "%032x" % span.trace_id,
        "spanId": "%016x" % span.span_id,
        "parentSpanId": "%016x" % span.parent_id if span.parent_id else "",
        "name": span.name,
        "kind": span.kind,
        "startTimeUnixNano": str(span.start),
        "endTimeUnixNano": str(span.start + span.duration),
        "attributes": json_attributes(span.attributes),
        "status": {"code": span.status, "message": span.message},
        "events": [
            {"timeUnixNano": str(time), "name": name, "attributes": json_attributes(pairs)}
            for time, name, pairs in span.events
        ],
        "links": [
            {"traceId": "%032x" % trace_id, "spanId": "%016x" % span_id, "attributes": json_attributes(pairs)}
            for trace_id, span_id, pairs in span.links
        ],
    }


def export_request(spans):
    """Returns an ExportTraceServiceRequest in the form of OTLP/JSON."""
    groups = {}
    for span in spans:
        resource = {"attributes": json_attributes({"service.name": span.service, **span.resource})}
        group = groups.setdefault(
            repr((resource, span.scope)),
            {"resource": resource, "scopeSpans": [{"scope": {"name": span.scope}, "spans": []}]},
        )
        group["scopeSpans"][0]["spans"].append(json_span(span))
    return {"resourceSpans": list(groups.values())}


def json_body(spans):
    return json.dumps(export_request(spans)).encode()


# The fields of each message by their names in JSON: a number, and a function that encodes the field or the name of a
# message.
def field_id(number, text):
    return field_bytes(number, bytes.fromhex(text))


def field_time(number, text):
    return bytes([number << 3 | 1]) + struct.pack("<Q", int(text))


MESSAGES = {
    "Request": {"resourceSpans": (1, "ResourceSpans")},
    "ResourceSpans": {"resource": (1, "Resource"), "scopeSpans": (2, "ScopeSpans")},
    "Resource": {"attributes": (1, "KeyValue")},
    "ScopeSpans": {"scope": (1, "Scope"), "spans": (2, "Span")},
    "Scope": {"name": (1, field_bytes)},
    "Span": {
        "traceId": (1, field_id),
        "spanId": (2, field_id),
        "parentSpanId": (4, field_id),
        "name": (5, field_bytes),
        "kind": (6, field_varint),
        "startTimeUnixNano": (7, field_time),
        "endTimeUnixNano": (8, field_time),
        "attributes": (9, "KeyValue"),
        "events": (11, "Event"),
        "links": (13, "Link"),
        "status": (15, "Status"),
    },
    "Event": {"timeUnixNano": (1, field_time), "name": (2, field_bytes), "attributes": (3, "KeyValue")},
    "Link": {"traceId": (1, field_id), "spanId": (2, field_id), "attributes": (4, "KeyValue")},
    "Status": {"message": (2, field_bytes), "code": (3, field_varint)},
    "KeyValue": {"key": (1, field_bytes), "value": (2, "AnyValue")},
    "AnyValue": {
        "stringValue": (1, field_bytes),
        "boolValue": (2, field_varint),
        "intValue": (3, lambda n, text: field_varint(n, int(text))),
        "doubleValue": (4, lambda n, value: field_double(n, float(value))),
        "arrayValue": (5, "ArrayValue"),
        "kvlistValue": (6, "KeyValueList"),
        "bytesValue": (7, lambda n, text: field_bytes(n, base64.b64decode(text))),
    },
    "ArrayValue": {"values": (1, "AnyValue")},
    "KeyValueList": {"values": (1, "KeyValue")},
}


def encode(message, values):
    fields = []
    for name, value in values.items():
        number, kind = MESSAGES[message][name]
        for item in value if isinstance(value, list) else [value]:
            fields.append(field_bytes(number, encode(kind, item)) if kind in MESSAGES else kind(number, item))
    return b"".join(fields)


def protobuf_body(spans):
    return encode("Request", export_request(spans))


def push(tide, spans, tenant=None, protobuf=False, headers=None):
    """Returns the reply. If all spans are stored it is 200, with the body `{}` in JSON and an empty one in protobuf."""
    body, content_type = (protobuf_body(spans), PROTOBUF) if protobuf else (json_body(spans), JSON)
    return post(tide, PATH, body, content_type, tenant=tenant, headers=headers)


def store(tide, spans, **options):
    """Sends spans, and raises unless all are stored."""
    reply = push(tide, spans, **options)
    if reply.status != 200 or reply.body not in (b"", b"{}"):
        raise RuntimeError("%s: %r" % (PATH, reply))


# ---- Reading ----


def value_of(value):
    readers = {
        "intValue": int,
        "doubleValue": float,
        "bytesValue": base64.b64decode,
        "arrayValue": lambda array: [value_of(item) for item in array.get("values", [])],
        "kvlistValue": lambda pairs: attributes_of(pairs, "values"),
    }
    return next((readers.get(kind, lambda same: same)(content) for kind, content in value.items()), None)


def attributes_of(message, field="attributes"):
    return {pair.get("key", ""): value_of(pair.get("value", {})) for pair in message.get(field, [])}


def span_of(span, resource, scope):
    start, status, resource = int(span["startTimeUnixNano"]), span.get("status", {}), attributes_of(resource)
    return Span(
        int(span["traceId"], 16),
        int(span["spanId"], 16),
        start,
        int(span["endTimeUnixNano"]) - start,
        resource.pop("service.name", ""),
        span.get("name", ""),
        int(span.get("parentSpanId") or "0", 16),
        span.get("kind", 0),
        status.get("code", 0),
        status.get("message", ""),
        attributes_of(span),
        resource,
        scope.get("name", ""),
        [
            Event(int(event.get("timeUnixNano", 0)), event.get("name", ""), attributes_of(event))
            for event in span.get("events", [])
        ],
        [
            Link(int(link["traceId"], 16), int(link["spanId"], 16), attributes_of(link))
            for link in span.get("links", [])
        ],
    )


def spans_of(request):
    """Returns the spans of a message in OTLP/JSON, sorted by trace, start and id."""
    return sorted(
        (
            span_of(span, group.get("resource", {}), scoped.get("scope", {}))
            for group in request.get("resourceSpans", [])
            for scoped in group["scopeSpans"]
            for span in scoped["spans"]
        ),
        key=lambda span: (span.trace_id, span.start, span.span_id),
    )


def trace(tide, trace_id, tenant=None):
    """Returns the spans of a trace, sorted by start and id; none if it is unknown. Raises on an error."""
    reply = tide.get("/jaeger/api/v3/traces/%032x" % trace_id, tenant=tenant)
    if reply.status not in (200, 404):
        raise RuntimeError("trace %032x: %r" % (trace_id, reply))
    return spans_of(reply.json()["result"]) if reply.status == 200 else []


def search_params(start, end, limit=5000):
    """Returns the parameters with which /jaeger/api/v3/traces finds the traces that have a span from `start` to `end`,
    both inclusive."""
    return {"query.startTimeMin": "%011d" % start, "query.startTimeMax": "%011d" % end, "query.searchDepth": limit}


def search(tide, start, end, tenant=None):
    """Returns all spans of these traces, sorted by trace, start and id. Raises on an error."""
    reply = tide.get("/jaeger/api/v3/traces", tenant=tenant, **search_params(start, end))
    if reply.status not in (200, 404):
        raise (Unavailable if reply.status == 503 else RuntimeError)("search: %r" % reply)
    return spans_of(reply.json()["result"]) if reply.status == 200 else []


# The totals of span metrics, each with a label `total`. Counters only rise, so the maximum is the last value.
TOTALS_QUERY = " or ".join(
    'label_replace(sum by (%s) (max_over_time(%s[1d])), "total", "%s", "", "")' % (by, metric, name)
    for name, metric, by in [
        ("calls", "traces_spanmetrics_calls_total", "service"),
        ("errors", 'traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR"}', "service"),
        ("fast", 'traces_spanmetrics_latency_bucket{le="0.01"}', "service"),
        ("requests", 'traces_service_graph_request_total{client!="user"}', "server"),
    ]
)


def totals_of(result):
    """Returns the result of TOTALS_QUERY as {(total, service): count}, without zeros."""
    return +collections.Counter(
        {
            (series["metric"]["total"], series["metric"].get("service") or series["metric"]["server"]): float(
                series["value"][1]
            )
            for series in result
        }
    )


def calculated_totals(spans):
    """Returns what totals_of() must return in the end for these spans, which are all different."""
    clients = {(span.trace_id, span.span_id) for span in spans if span.kind == CLIENT}
    return collections.Counter(
        (total, span.service)
        for span in spans
        for total, counts in [
            ("calls", True),
            ("errors", span.status == ERROR),
            ("fast", span.duration <= 10 * MS),
            ("requests", span.kind == SERVER and (span.trace_id, span.parent_id) in clients),
        ]
        if counts
    )
