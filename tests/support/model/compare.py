"""Compares what queries return with the model. Raises Mismatch."""
from .state import DAY, OLD_DAYS, RULE_INTERVAL, TODAY, Mismatch, Series

TENANTS = ["one", "two", "limited", "rules"]
FIRST, LAST = min(OLD_DAYS), TODAY + DAY
# For whole days, downsampled data gives the same results as samples.
AGGREGATES = {"count_over_time": len, "sum_over_time": sum, "min_over_time": min, "max_over_time": max}


def points_of(series):
    return {round(at * 1000): float(value) for at, value in series["values"]}


def samples_of(system, tenant, selector):
    return system.get("query", tenant, query="%s[%dms]" % (selector, LAST - FIRST), time=LAST / 1000)["result"]


def results_of(system):
    return {ms: value for series in samples_of(system, "rules", "result") for ms, value in points_of(series).items()}


def describe(points):
    return "%d %s" % (len(points), ["day %d + %.3f s: %g" % ((ms - TODAY) // DAY, ms % DAY / 1000, value) for ms, value in sorted(points)[:4]])


def expect(promise, subject, found, required, allowed=None):
    """All are {time: value}. `allowed` is `required`, unless some points may be missing."""
    missing, surplus = required.items() - found.items(), found.items() - (required if allowed is None else allowed).items()
    if missing or surplus:
        raise Mismatch(promise, "%s lacks %s and has in excess %s" % (subject, describe(missing), describe(surplus)))


def compare_samples(system, data):
    found = {}
    for tenant in TENANTS:
        for series in samples_of(system, tenant, '{__name__=~".+", __name__!="result"}'):
            if series["metric"].keys() != {"__name__", "id"}:
                raise Mismatch("series have the labels that were sent", series["metric"])
            found[Series(tenant, series["metric"]["__name__"], series["metric"]["id"])] = points_of(series)
    for series in sorted(found.keys() | data.samples.keys()):
        samples = data.samples.get(series, {})
        required = {ms: value for ms, value in samples.items() if not data.is_downsampled(series, ms)}
        expect("the samples of %s are those that were acknowledged" % series.name, series, found.get(series, {}), required, samples)


def compare_aggregates(system, data):
    for tenant in TENANTS[:2]:
        days = {}
        for series, samples in data.samples.items():
            if series[:2] == (tenant, "load_value"):
                for ms, value in samples.items():
                    days.setdefault(series.id, {}).setdefault(-(-ms // DAY) * DAY, []).append(value)
        for function, aggregate in AGGREGATES.items():
            result = system.get("query_range", tenant, query=function + "(load_value[1d])", start=FIRST / 1000, end=LAST / 1000, step="1d")["result"]
            found = {series["metric"]["id"]: points_of(series) for series in result}
            for id in sorted(found.keys() | days.keys()):
                expect("aggregates of days are those of the samples", "%s of %s" % (function, Series(tenant, "load_value", id)), found.get(id, {}),
                       {day: aggregate(values) for day, values in days.get(id, {}).items()})


def compare_exemplars_and_metadata(system, data):
    found = {(round(exemplar["timestamp"] * 1000), exemplar["labels"]["trace_id"])
             for series in system.get("query_exemplars", "one", query="traced") for exemplar in series["exemplars"]}
    if found != data.exemplars:
        raise Mismatch("exemplars stay", "%s instead of %s" % (sorted(found), sorted(data.exemplars)))
    metadata = system.get("metadata", "one")
    for name, text in data.metadata.items():
        if [record["help"] for record in metadata.get(name, [])] != [text]:
            raise Mismatch("metadata stays", "%s has %s" % (name, metadata.get(name)))


def compare_results(system, model):
    """The ruler chooses the evaluation times. So the model takes over the results that are new, if they are possible."""
    found = results_of(system)
    possible = {ms: value for ms, value in found.items()
                if (ms, value) in model.backfilled or any(value == each.factor and each.since - RULE_INTERVAL <= ms <= each.until for each in model.expressions)}
    expect("results of rules stay as they are", "result", found, model.data.results, found)
    expect("a result belongs to the expression that was in force at its time", "result", found, possible)
    times = sorted(ms for ms, _ in found.items() - model.backfilled)
    close = [(later, found[later]) for earlier, later in zip(times, times[1:]) if later - earlier < RULE_INTERVAL]
    if len(close) > model.renames:  # A group with another name has other evaluation times.
        raise Mismatch("an interval has one result", "too early are " + describe(close))
    model.data.results = found


def compare(system, model):
    compare_samples(system, model.data)
    compare_aggregates(system, model.data)
    compare_exemplars_and_metadata(system, model.data)
    compare_results(system, model)
