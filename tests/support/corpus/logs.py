"""An hour of the lines of twelve services, in JSON, logfmt and the format of a web server's access log.

The `need` of a query is the share of all lines that it must look at, one of the constants below."""
import json
import random
import time

from corpus import END_S, START_S, Query
from logs import S, protobuf_body
from tidemark import snappy

SERVICES, LINES, REQUESTS = 12, 180000, 12
# Labels and sizes come from indexes. For a rare line or the newest ones, whole chunks are read: one of a service, or two.
NOTHING, CHUNK, FEW, SERVICE, NAMESPACE, EVERYTHING = 0, 7500 / LINES, 15000 / LINES, 1 / SERVICES, 4 / SERVICES, 1
TRACE_ID, USER = "7d3f09c2b1e54a68a4c0e91f5b27d6e3", "u9999999"
MESSAGES = "request served", "cache miss", "session renewed", "payment authorized", "item reserved"


def line_of(service, at_ns, fields):
    clock = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(at_ns // S)) + ".%06dZ" % (at_ns % S // 1000)
    if service % 3 == 0:
        return json.dumps({"time": clock, **fields}, separators=(",", ":"))
    if service % 3 == 1:
        return (
            'time=%s level={level} msg="{msg}" path={path} status={status} ms={ms} user={user}'.format(**fields) % clock
        )
    return '10.0.{ms}.1 - {user} [%s] "GET {path} HTTP/1.1" {status} {ms}'.format(**fields) % clock


def entry_of(rng, service, at_ns, is_rare):
    failed = rng.random() < 0.02
    fields = {
        "level": "error" if failed else "info",
        "msg": "deadline exceeded" if is_rare else rng.choice(MESSAGES),
        "path": "/api/v1/" + rng.choice(("cart", "items", "orders", "login")),
        "status": 503 if failed else 200,
        "ms": int(rng.lognormvariate(3, 1)) % 250,
        "user": USER if is_rare else "u%07d" % rng.randrange(10**6),
    }
    trace_id = TRACE_ID if is_rare else "%032x" % rng.getrandbits(128)
    return at_ns, line_of(service, at_ns, fields), {"trace_id": trace_id, "pod": "pod-%d" % rng.randrange(3)}


def requests(scale=1):
    """The first two services have one rare line each."""
    rng, rounds = random.Random(1), max(2, int(REQUESTS * scale))
    per_round = LINES // REQUESTS // SERVICES
    gap_ns = 3598 * S // (rounds * per_round)
    for number in range(rounds):
        streams = []
        for service in range(SERVICES):
            places = range(number * per_round, (number + 1) * per_round)
            rare = rounds * per_round // 2 if service < 2 else None
            labels = {"env": "prod", "namespace": "team-%d" % (service % 3), "service_name": "app-%d" % service}
            entries = [entry_of(rng, service, (START_S + 1) * S + i * gap_ns + service, i == rare) for i in places]
            streams.append((labels, entries))
        yield snappy(protobuf_body(streams))


RANGE = {"start": START_S, "end": END_S}


def search(client, text, need, logsql):
    parameters = {"query": text, "limit": 1000, "direction": "backward", **RANGE}
    return Query(
        client, text, "/loki/api/v1/query_range", parameters, need, logsql + " | sort by (_time desc) limit 1000"
    )


def graph(client, text, need, logsql):
    parameters = {"query": text, "start": START_S + 60, "end": END_S, "step": 60}
    return Query(client, text, "/loki/api/v1/query_range", parameters, need, logsql)


def listing(client, path, need, logsql=None, **parameters):
    text = "%s %s" % (path, parameters.get("query", ""))
    return Query(client, text, "/loki/api/v1/" + path, {**RANGE, **parameters}, need, logsql)


PROD, JSON, LOGFMT, ACCESS = '{env="prod"}', *('{service_name="app-%d"}' % n for n in range(3))
# Logs Drilldown's parsers for a service whose format it does not know.
MIXED = "| json | logfmt | drop __error__, __error_details__"
BY = "| stats by (_time:1m, %s) count()"

QUERIES = [
    listing("Grafana", "labels", NOTHING),
    listing("Grafana", "label/service_name/values", NOTHING, "* | uniq by (service_name)"),
    listing("Grafana", "index/stats", NOTHING, "* | stats count()", query=PROD),
    search("Grafana", JSON, CHUNK, JSON),
    search("Grafana", PROD + " |= `deadline exceeded`", FEW, '"deadline exceeded"'),
    search("Grafana", PROD + " |~ `(?i)Deadline`", FEW, "i(deadline*)"),
    search(
        "Grafana",
        PROD
        + ' | label_format log_line_contains_trace_id=`{{ contains "%s" __line__ }}` ' % TRACE_ID
        + '| log_line_contains_trace_id="true" or trace_id="%s"' % TRACE_ID,
        FEW,
        "%s or trace_id:=%s" % (TRACE_ID, TRACE_ID),
    ),
    search(
        "Grafana",
        PROD + ' | trace_id=~"%s|%s"' % (TRACE_ID, "0" * 32),
        FEW,
        "trace_id:in(%s,%s)" % (TRACE_ID, "0" * 32),
    ),
    search(
        "Grafana",
        '{namespace="team-0"} | json | user=`%s` | line_format `{{.msg}}`' % USER,
        FEW,
        '{namespace="team-0"} user:=' + USER,
    ),
    search(
        "Grafana",
        '{namespace="team-1"} | logfmt | user=`%s` or status=`418`' % USER,
        FEW,
        '{namespace="team-1"} ("user=%s" or "status=418")' % USER,
    ),
    graph(
        "Grafana",
        "sum by (level, detected_level) (count_over_time(%s | drop __error__[1m]))" % PROD,
        EVERYTHING,
        "*" + BY % "level",
    ),
    graph(
        "Grafana",
        'sum by (status) (count_over_time(%s | pattern `<_> "<_>" <status> <_>` [1m]))' % ACCESS,
        SERVICE,
        ACCESS + '| extract `" <plain:status> `' + BY % "status",
    ),
    graph(
        "Grafana",
        "quantile_over_time(0.9, %s | json | unwrap ms [1m]) by (path)" % JSON,
        SERVICE,
        JSON + "| stats by (_time:1m, path) quantile(0.9, ms)",
    ),
    listing(
        "Logs Drilldown",
        "index/volume",
        NOTHING,
        "* | stats by (service_name) sum_len(_msg)",
        query='{service_name=~".+"}',
    ),
    listing("Logs Drilldown", "detected_labels", NOTHING, query=JSON),
    listing("Logs Drilldown", "detected_fields", CHUNK, query=JSON),
    search("Logs Drilldown", JSON + ' | detected_level="error" ' + MIXED, SERVICE, JSON + " level:=error"),
    search("Logs Drilldown", PROD + " %s | user=`%s`" % (MIXED, USER), FEW, 'user:=%s or "user=%s"' % (USER, USER)),
    search(
        "Logs Drilldown",
        LOGFMT + ' |> "<_> msg=\\"deadline exceeded\\" <_>" | logfmt',
        CHUNK,
        LOGFMT + ' "deadline exceeded"',
    ),
    graph(
        "Logs Drilldown",
        'sum(count_over_time(%s | detected_level != "" [1m])) by (detected_level)' % JSON,
        SERVICE,
        JSON + BY % "level",
    ),
    graph("Logs Drilldown", 'sum by (pod) (count_over_time(%s | pod!="" [1m]))' % JSON, SERVICE, JSON + BY % "pod"),
    graph(
        "Logs Drilldown",
        'sum by (status) (count_over_time({namespace="team-0"} | json status="[\\"status\\"]" '
        '| drop __error__, __error_details__ | status!="" [1m]))',
        NAMESPACE,
        '{namespace="team-0"}' + BY % "status",
    ),
    graph(
        "Logs Drilldown",
        'sum by (path) (count_over_time(%s %s | path!="" | ms>20 [1m]))' % (LOGFMT, MIXED),
        SERVICE,
        LOGFMT + "| unpack_logfmt fields (path, ms) | filter ms:>20" + BY % "path",
    ),
    graph(
        "Logs Drilldown",
        'avg_over_time(%s | logfmt | ms!="" | unwrap ms | __error__="" [1m]) by ()' % LOGFMT,
        SERVICE,
        LOGFMT + "| unpack_logfmt fields (ms) | stats by (_time:1m) avg(ms)",
    ),
]
