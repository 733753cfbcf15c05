"""Compares what queries return with the model. Raises Mismatch."""
import collections
import datetime

import traces

from .state import (
    DAY,
    GAUGE,
    HISTOGRAM,
    OLD_DAYS,
    PAIR,
    PAIR_OFFSETS,
    RULE_INTERVAL,
    SPAN_TENANT,
    TODAY,
    TRACES,
    Alert,
    Mismatch,
    Series,
    buckets_of,
    increase_of,
    text_of,
)
from .system import patiently

TENANTS = ["one", "two", "limited", "rules"]
FIRST, LAST = min(OLD_DAYS), TODAY + DAY
# For whole days, downsampled data gives the same results as samples.
AGGREGATES = [
    (GAUGE, "count_over_time(%s[1d])", len),
    (GAUGE, "sum_over_time(%s[1d])", sum),
    (GAUGE, "min_over_time(%s[1d])", min),
    (GAUGE, "max_over_time(%s[1d])", max),
    (HISTOGRAM, "count_over_time(%s[1d])", len),
    (HISTOGRAM, "histogram_count(sum_over_time(%s[1d]))", sum),
    # No day has a sample in its last minutes, so the anchor is the first one of the same day.
    (HISTOGRAM, "histogram_count(increase(%s[1d] anchored))", increase_of),
]


def count_of(histogram):
    count = float(histogram["count"])
    buckets = [(float(upper), float(n)) for _, _, upper, n in histogram.get("buckets", [])]
    if float(histogram["sum"]) != 2 * count or buckets != [
        (2 << i, n) for i, n in enumerate(buckets_of(count)) if n > 0
    ]:
        raise Mismatch("histograms have the buckets that were sent", histogram)
    return count


def points_of(series):
    points = [(at, float(value)) for at, value in series.get("values", [])] + [
        (at, count_of(each)) for at, each in series.get("histograms", [])
    ]
    return {round(at * 1000): value for at, value in points}


def samples_of(system, tenant, selector):
    return system.get("query", tenant, query="%s[%dms]" % (selector, LAST - FIRST), time=LAST / 1000)["result"]


def results_of(system):
    return {ms: value for series in samples_of(system, "rules", "result") for ms, value in points_of(series).items()}


def describe(points):
    return "%d %s" % (
        len(points),
        ["day %d + %.3f s: %g" % ((ms - TODAY) // DAY, ms % DAY / 1000, value) for ms, value in sorted(points)[:4]],
    )


def expect(promise, subject, found, required, allowed=None):
    """All are {time: value}. `allowed` is `required`, unless some points may be missing."""
    missing, surplus = (
        required.items() - found.items(),
        found.items() - (required if allowed is None else allowed).items(),
    )
    if missing or surplus:
        raise Mismatch(promise, "%s lacks %s and has in excess %s" % (subject, describe(missing), describe(surplus)))


def as_first_replica(points):
    """Returns the samples that the replica `a` has for the scrapes of a pair's samples."""
    scrapes = {ms - PAIR_OFFSETS[chr(int(value))] + PAIR_OFFSETS["a"]: float(ord("a")) for ms, value in points.items()}
    if len(scrapes) < len(points):
        raise Mismatch("a scrape of a pair gives one sample", points)
    return scrapes


def compare_samples(system, data):
    found = {}
    for tenant in TENANTS:
        for series in samples_of(system, tenant, '{__name__=~".+", __name__!~"result|ALERTS.*"}'):
            if series["metric"].keys() - {"__temporality__"} != {"__name__", "id"}:
                raise Mismatch("series have the labels that were sent", series["metric"])
            found[Series(tenant, series["metric"]["__name__"], series["metric"]["id"])] = points_of(series)
    if PAIR in found:
        found[PAIR] = as_first_replica(found[PAIR])
    for series in sorted(found.keys() | data.samples.keys()):
        samples = data.samples.get(series, {})
        required = {ms: value for ms, value in samples.items() if not data.is_downsampled(series, ms)}
        expect(
            "the samples of %s are those that were acknowledged" % series.name,
            series,
            found.get(series, {}),
            required,
            samples,
        )


def compare_aggregates(system, data):
    query = " or ".join(
        'label_replace(%s, "number", "%d", "", "")' % (text % name, number)
        for number, (name, text, _) in enumerate(AGGREGATES)
    )
    for tenant in TENANTS[:2]:
        required = {}
        for series, samples in data.samples.items():
            days = {}
            for ms, value in sorted(samples.items()):
                days.setdefault(-(-ms // DAY) * DAY, []).append(value)
            for number, (name, _, aggregate) in enumerate(AGGREGATES):
                if series[:2] == (tenant, name):
                    required[number, series.id] = {day: aggregate(values) for day, values in days.items()}
        result = system.get("query_range", tenant, query=query, start=FIRST / 1000, end=LAST / 1000, step="1d")[
            "result"
        ]
        found = {(int(series["metric"]["number"]), series["metric"]["id"]): points_of(series) for series in result}
        for number, id in sorted(found.keys() | required.keys()):
            name, text, _ = AGGREGATES[number]
            expect(
                "aggregates of days are those of the samples",
                "%s of %s" % (text % name, Series(tenant, name, id)),
                found.get((number, id), {}),
                required.get((number, id), {}),
            )


def compare_exemplars_and_metadata(system, data):
    found = {
        (round(exemplar["timestamp"] * 1000), exemplar["labels"]["trace_id"])
        for series in system.get("query_exemplars", "one", query="traced")
        for exemplar in series["exemplars"]
    }
    if found != data.exemplars:
        raise Mismatch("exemplars stay", "%s instead of %s" % (sorted(found), sorted(data.exemplars)))
    metadata = system.get("metadata", "one")
    for name, text in data.metadata.items():
        if [record["help"] for record in metadata.get(name, [])] != [text]:
            raise Mismatch("metadata stays", "%s has %s" % (name, metadata.get(name)))


def compare_lines(system, model):
    for tenant in TENANTS[:2] if model.sent_lines else []:
        streams = system.call(
            "GET",
            "/loki/api/v1/query_range",
            tenant,
            query='{id=~".+"}',
            start=(FIRST - DAY) * 10**6,
            end=LAST * 10**6,
            direction="forward",
            limit=5000,
        ).json()["data"]["result"]
        found = [
            (stream["stream"]["id"], int(ns) // 10**6, text)
            for stream in sorted(streams, key=lambda stream: stream["stream"]["id"])
            for ns, text in stream["values"]
        ]
        required = [(line.id, line.ms, text_of(line)) for line in sorted(model.data.lines) if line.tenant == tenant]
        if found != required:
            raise Mismatch(
                "acknowledged log lines are answered once and in order",
                "%s has %s instead of %s" % (tenant, found, required),
            )


def compare_spans(system, model):
    """Searches for all traces, and looks up one of them."""

    def get(path, **params):
        reply = system.request("GET", "/jaeger/api/v3/" + path, SPAN_TENANT, **params)
        if reply.status not in (200, 404):
            raise Mismatch("a query for traces succeeds", reply)
        return traces.spans_of(reply.json().get("result", {}))

    if not model.sent_spans:
        return
    required = sorted(model.data.spans.values(), key=lambda span: (span.trace_id, span.start, span.span_id))
    found = get("traces", **traces.search_params(0, LAST * 10**6))
    if found != required:
        raise Mismatch("acknowledged spans are answered once", "%s instead of %s" % (found, required))
    trace_id = 1 + (model.live_samples + model.sent_spans) % TRACES
    found = get("traces/%x" % trace_id)
    if found != [span for span in required if span.trace_id == trace_id]:
        raise Mismatch("a trace has all its spans", "trace %x has %s" % (trace_id, found))
    compare_span_metrics(system, model)


def compare_span_metrics(system, model):
    """They follow the spans after some seconds, but are never ahead of them. Returns the counts that are still
    missing."""
    totals = traces.totals_of(system.get("query", SPAN_TENANT, query=traces.TOTALS_QUERY)["result"])
    found = collections.Counter(
        {key: count for key, count in totals.items() if key[1].endswith("-" + model.senders.id)}
    )
    required = traces.calculated_totals(model.senders.spans)
    if found - required:
        raise Mismatch("span metrics count a span once", "%s instead of %s" % (found, required))
    return required - found


def compare_results(system, model):
    """The ruler chooses the evaluation times. So the model takes over the results that are new, if they are
    possible."""
    found = results_of(system)
    possible = {
        ms: value
        for ms, value in found.items()
        if (ms, value) in model.backfilled
        or any(value == each.factor and each.since - RULE_INTERVAL <= ms <= each.until for each in model.expressions)
    }
    expect("results of rules stay as they are", "result", found, model.data.results, found)
    expect("a result belongs to the expression that was in force at its time", "result", found, possible)
    times = sorted(ms for ms, _ in found.items() - model.backfilled)
    close = [
        (later, found[later])
        for earlier, later in zip(times, times[1:])
        if later - earlier < RULE_INTERVAL and not any(start <= earlier <= end for start, end in model.overlaps)
    ]
    if len(close) > model.renames:  # A group with another name has other evaluation times.
        raise Mismatch("an interval has one result", "too early are " + describe(close))
    model.data.results = found


def alert_of(system):
    alerts = system.get("alerts", "rules")["alerts"]
    if len(alerts) > 1:
        raise Mismatch("a series has one alert", alerts)
    return Alert(alerts[0]["activeAt"], alerts[0]["state"] == "firing") if alerts else None


def start_of(alert):
    return datetime.datetime.fromisoformat(alert.active_at)


def compare_alert(system, model):
    """The ruler chooses when an alert begins. Then it goes on until its input changes, and only goes from pending to
    firing. That input is always late, so a repeat may move the start back (docs/design/late-data.md)."""

    def attempt():  # Also in a cluster, where a process shows a renamed group only after its ruler has stored a state.
        alert = alert_of(system)
        return bool(alert) == model.is_alerting(), alert

    before, alert = model.data.alert, patiently("an alert follows its input", attempt)
    if before and alert and (start_of(alert) > start_of(before) or alert.is_firing < before.is_firing):
        raise Mismatch("an alert goes on", "%s after %s" % (alert, before))
    model.data.alert = alert


def compare(system, model):
    compare_samples(system, model.data)
    compare_aggregates(system, model.data)
    compare_exemplars_and_metadata(system, model.data)
    compare_lines(system, model)
    compare_spans(system, model)
    compare_results(system, model)
    compare_alert(system, model)
