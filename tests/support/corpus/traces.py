"""An hour of traces of three spans each, of which one trace has failed.

The `need` of a query is the share of all spans that it must look at, one of the constants below."""
import random

from corpus import END_S, START_S, Query
from traces import CLIENT, ERROR, MS, S, SERVER, Span, json_body

TRACES, REQUESTS = 20000, 20
# Lists come from dictionaries. Columns decide which spans match. For the newest traces, whole chunks are read.
NOTHING, FEW, NEWEST, EVERYTHING = 0, 0.01, 0.1, 1
FAILED_ID = 0x7D3F09C2B1E54A68A4C0E91F5B27D6E3


def spans_of(rng, start_ns, has_failed):
    trace_id, route = FAILED_ID if has_failed else rng.getrandbits(128), rng.choice(("/", "/cart", "/orders"))
    backend = "app-%d" % rng.randrange(10)
    duration = 9 * S if has_failed else rng.randrange(5, 500) * MS
    attributes = {"http.route": route, "http.response.status_code": 500 if has_failed else 200}
    yield Span(trace_id, 1, start_ns, duration, "gateway", "GET " + route, kind=SERVER, attributes=attributes)
    yield Span(
        trace_id, 2, start_ns + MS, duration // 2, backend, "handle", 1, SERVER, resource={"k8s.namespace.name": "shop"}
    )
    query = Span(
        trace_id, 3, start_ns + 2 * MS, MS, backend, "SELECT", 2, CLIENT, attributes={"db.system": "postgresql"}
    )
    if has_failed:
        query.name, query.status = "ROLLBACK", ERROR
        query.events = [
            (start_ns + 2 * MS, "exception", {"exception.type": "Timeout", "exception.message": "too slow"})
        ]
    yield query


def requests(scale=1):
    rng, rounds, per_round = random.Random(1), max(2, int(REQUESTS * scale)), TRACES // REQUESTS
    gap_ns = 3580 * S // (rounds * per_round)
    for first in range(0, rounds * per_round, per_round):
        yield json_body(
            [
                span
                for i in range(first, first + per_round)
                for span in spans_of(rng, (START_S + 1) * S + i * gap_ns, i == rounds * per_round // 2)
            ]
        )


RANGE = {"start": START_S, "end": END_S}


def search(client, text, need):
    return Query(client, text, "/tempo/api/search", {"q": text, "limit": 20, "spss": 3, **RANGE}, need)


def graph(client, text, need):
    return Query(client, text, "/tempo/api/metrics/query_range", {"q": text, "step": "60s", **RANGE}, need)


def listing(client, path, need, text=None):
    return Query(
        client, "%s %s" % (path, text or ""), "/tempo/api/" + path, {**RANGE, **({"q": text} if text else {})}, need
    )


# Traces Drilldown begins with the roots, and puts `true` in the place of filters that are not set.
ROOTS = "nestedSetParent<0 && true"

QUERIES = [
    listing("Grafana", "v2/search/tags", NOTHING),
    listing("Grafana", "v2/search/tag/resource.service.name/values", NOTHING),
    listing("Grafana", "v2/search/tag/name/values", FEW, "{status=error}"),
    listing("Grafana", "v2/traces/%032x" % FAILED_ID, FEW),
    search("Grafana", "{}", NEWEST),
    search("Grafana", '{resource.service.name="gateway" && duration>5s}', FEW),
    search("Grafana", '{(name="ROLLBACK" || name="COMMIT")}', FEW),
    search("Grafana", '{name=~"ROLLBACK|COMMIT" && resource.service.name=~"app-.*"}', FEW),
    search("Grafana", "{status=error || span.http.response.status_code>=500}", FEW),
    search("Grafana", "{status=error} || {traceDuration>5s}", FEW),
    search("Grafana", '{event:name="exception"}', FEW),
    graph("Traces Drilldown", "{%s} | rate() with(sample=true)" % ROOTS, EVERYTHING),
    graph("Traces Drilldown", "{true && true && status=error} | rate()", FEW),
    graph("Traces Drilldown", "{%s && span.http.route != nil} | rate() by(span.http.route)" % ROOTS, EVERYTHING),
    graph("Traces Drilldown", "{%s} | histogram_over_time(duration) with(sample=true)" % ROOTS, EVERYTHING),
    graph("Traces Drilldown", "{%s} | quantile_over_time(duration, 0.9)" % ROOTS, EVERYTHING),
    search("Traces Drilldown", "{%s && duration > 5s} | select(span.http.route)" % ROOTS, FEW),
    search(
        "Traces Drilldown",
        "{true && status = error} | select(resource.service.name, event.exception.message,event.exception.type) "
        "with(most_recent=true)",
        FEW,
    ),
    search(
        "Traces Drilldown",
        "({%s && duration > 5s} &>> { status = error }) || ({%s && duration > 5s}) " % (ROOTS, ROOTS)
        + "| select(status, resource.service.name, name, nestedSetParent, nestedSetLeft, nestedSetRight)",
        FEW,
    ),
]
