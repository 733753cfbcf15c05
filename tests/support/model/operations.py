"""What a step can do. Each operation acts on the system and makes the same change in the model.

The arguments of a step do not depend on earlier steps, and a step that makes no sense at its place does nothing. So any
part of a sequence is a sequence, too, which is what shortening needs."""
import collections
import copy
import time

import logs
import traces
from backups import newest_installation

from . import protocols
from .compare import compare, compare_span_metrics, results_of
from .state import (
    ALERT_INPUT,
    DAY,
    DEFAULT_SETTINGS,
    GAUGE,
    HISTOGRAM,
    HOUR,
    LIVE,
    MINUTE,
    OLD,
    OLD_DAYS,
    PAIR,
    PAIR_OFFSETS,
    RECENT_DAYS,
    RETENTION,
    RULE_INTERVAL,
    SECOND,
    SELECTED_ID,
    SELECTED_OLD,
    SERIES_LIMIT,
    SPAN_TENANT,
    START,
    TODAY,
    TRACES,
    Data,
    Expression,
    Line,
    Mismatch,
    Senders,
    Series,
    text_of,
    value_at,
)
from .system import SENDERS_S, patiently

Operation = collections.namedtuple("Operation", "run weight choices")
OPERATIONS = {}

TENANTS, IDS, BOTH = ["one", "one", "two"], "abcd", [False, True]
PROTOCOLS = [sender.__name__ for sender in protocols.REQUESTS]
DAYS_AGO = [(TODAY - day) // DAY for day in RECENT_DAYS + 2 * OLD_DAYS]


def operation(weight, **choices):
    """Registers an operation. A step draws each argument from its choices. An operation with the weight 0 ends each
    sequence."""

    def register(run):
        OPERATIONS[run.__name__] = Operation(run, weight, choices)
        return run

    return register


def stored(refusal):
    if refusal is not None:
        raise Mismatch("a valid write is stored", refusal)


# ---- Gauges and native histograms ----


def write_samples(system, model, protocol, series, times, **labels):
    samples = [
        (ms, value_at(series, ms))
        for ms in times
        if not model.data.hides(series, ms) and not model.may_delete(series, ms)
    ]
    if not samples:
        return

    def attempt():  # The shards hear of a longer retention a moment after the command has returned.
        refusal = protocols.SENDERS[protocol](system, series, samples, labels)
        return refusal is None or min(times) >= OLD or model.may_refuse(min(times)), refusal

    refusal = patiently("a longer retention takes effect", attempt)
    if refusal is None or not model.may_refuse(min(times)):
        stored(refusal)
        model.data.add(series, samples)
    if series.name == GAUGE:
        model.last_write = (series, times)


def times_of(days_ago, hour, count):
    """Returns times within one day. None of them is on the border of a downsampling interval."""
    return [TODAY - days_ago * DAY + hour * HOUR + 30 * SECOND + n * 7 * MINUTE for n in range(count)]


@operation(6, protocol=PROTOCOLS, tenant=TENANTS, id=IDS, count=[1, 3, 70])
def write(system, model, protocol, tenant, id, count):
    write_samples(system, model, protocol, Series(tenant, GAUGE, id), [model.next_live_time() for _ in range(count)])


@operation(
    10, protocol=PROTOCOLS, tenant=TENANTS, id=IDS, days_ago=DAYS_AGO, hour=[0, 1, 20], count=[1, 9, 30], reverse=BOTH
)
def write_late(system, model, protocol, tenant, id, days_ago, hour, count, reverse):
    write_samples(
        system, model, protocol, Series(tenant, GAUGE, id), sorted(times_of(days_ago, hour, count), reverse=reverse)
    )


@operation(
    4,
    protocol=["histograms_1", "histograms_2"],
    tenant=TENANTS,
    id="ab",
    days_ago=DAYS_AGO + 3 * [None],
    hour=[0, 20],
    count=[1, 9, 30],
    reverse=BOTH,
)
def write_histograms(system, model, protocol, tenant, id, days_ago, hour, count, reverse):
    times = [model.next_live_time() for _ in range(count)] if days_ago is None else times_of(days_ago, hour, count)
    write_samples(system, model, protocol, Series(tenant, HISTOGRAM, id), sorted(times, reverse=reverse))


@operation(2, protocol=PROTOCOLS)
def write_repeated(system, model, protocol):
    if model.last_write:
        write_samples(system, model, protocol, *model.last_write)


@operation(1, protocol=PROTOCOLS, id=IDS)
def write_relabelled(system, model, protocol, id):
    """Sends a label that is over the limit, and that relabelling drops."""
    write_samples(system, model, protocol, Series("one", GAUGE, id), [model.next_live_time()], padding="x" * 5000)


@operation(1, tenant=TENANTS, id=IDS, days_ago=DAYS_AGO, hour=[0, 1, 20])
def import_blocks(system, model, tenant, id, days_ago, hour):
    write_samples(system, model, "import_blocks", Series(tenant, GAUGE, id), times_of(days_ago, hour, 12))


@operation(2)
def write_exemplar(system, model):
    series, ms = Series("one", "traced", "a"), model.next_live_time()
    stored(
        protocols.remote_write_2(
            system, series, [(ms, 1.0)], {}, [({"trace_id": "%x" % ms}, 1.0, ms)], (2, "Has exemplars.", "")
        )
    )
    model.data.add(series, [(ms, 1.0)])
    model.data.exemplars.add((ms, "%x" % ms))
    model.data.metadata[series.name] = "Has exemplars."


@operation(4, protocol=PROTOCOLS, numbers=[(0, 1, 2), (3, 4, 5), (6, 7, 0), (8, 2, 4), (7, 5, 3, 1, 9)])
def write_limited(system, model, protocol, numbers):
    """Writes to a tenant that may have SERIES_LIMIT series."""
    active = model.senders.active
    for number in numbers:
        series, samples = Series("limited", GAUGE, "%s-%d" % (model.senders.id, number)), [
            (model.next_live_time(), 1.0)
        ]
        refusal = protocols.SENDERS[protocol](system, series, samples, {})
        if (refusal is None) != (series in active or len(active) < SERIES_LIMIT):
            raise Mismatch(
                "the limit admits the first series, and only them",
                "%s after %s: %s" % (series.id, sorted(s.id for s in active), refusal or "stored"),
            )
        if refusal is None:
            active.add(series)
            model.data.add(series, samples)


# ---- An HA pair ----

SCRAPE_INTERVAL = 15 * SECOND


def deliver(system, model, protocol, replica, scrapes):
    times = [LIVE + scrape * SCRAPE_INTERVAL for scrape in scrapes]
    samples = [(ms + PAIR_OFFSETS[replica], float(ord(replica))) for ms in times]
    stored(protocols.SENDERS[protocol](system, PAIR, samples, {"__replica__": replica}))
    model.data.add(PAIR, [(ms + PAIR_OFFSETS["a"], float(ord("a"))) for ms in times])


@operation(5, protocol=PROTOCOLS[:2], missed=[0, 0, 2, 5], replicas=["ab", "ba", "a", "b"])
def pair_scrape(system, model, protocol, missed, replicas):
    """Both replicas miss some scrapes. Then those in `replicas` deliver four, which is enough to show the scrape
    interval."""
    first = model.streams.pair_scrapes + missed
    if LIVE + first * SCRAPE_INTERVAL < START:
        for scrape in range(first, first + 4):
            for replica in replicas:
                deliver(system, model, protocol, replica, [scrape])
        model.streams.pair_scrapes = first + 4


@operation(3, protocol=PROTOCOLS[:2] + ["import_blocks"], replica="ab", back=[6, 20, 60], count=[6, 40])
def pair_backfill(system, model, protocol, replica, back, count):
    """A replica delivers earlier scrapes, also from before the first one."""
    end = model.streams.pair_scrapes
    if end > 0:
        deliver(system, model, protocol, replica, range(end - back, min(end - back + count, end)))


# ---- Delta temporality ----

DELTA_SERIES = Series("one", "connections", "a")


def send_deltas(system, points):
    return protocols.otlp_protobuf(system, DELTA_SERIES, points, {}, delta=True)


def add_deltas(system, model, changes, reverse, copies=1):
    streams = model.streams
    points = [(LIVE + (streams.delta_points + n) * 2 * SECOND, float(change)) for n, change in enumerate(changes)]
    streams.delta_points += len(points)
    streams.delta_request = sorted(points * copies, reverse=reverse)
    stored(send_deltas(system, streams.delta_request))
    for ms, change in points:
        model.data.samples.setdefault(DELTA_SERIES, {}).update({ms + copy: change for copy in range(copies)})


@operation(4, changes=[(5,), (-2,), (3, 1, 4)])
def delta(system, model, changes):
    add_deltas(system, model, changes, reverse=False)


@operation(1, changes=[(1, 2), (7, -1, 3)])
def delta_newest_first(system, model, changes):
    add_deltas(system, model, changes, reverse=True)


@operation(1, changes=[(1,), (2, 2)], copies=[2, 20])
def delta_equal_points(system, model, changes, copies):
    """Equal points of one request are no retries of each other."""
    add_deltas(system, model, changes, reverse=False, copies=copies)


@operation(2)
def delta_repeated(system, model):
    """The response was lost. The points count once."""
    if model.streams.delta_request:
        stored(send_deltas(system, model.streams.delta_request))


@operation(1)
def delta_late(system, model):
    """A point was overtaken by the last request."""
    if model.streams.delta_request:
        ms = min(model.streams.delta_request)[0] - SECOND
        stored(send_deltas(system, [(ms, 100.0)]))
        model.data.samples.setdefault(DELTA_SERIES, {})[ms] = 100.0


# ---- Logs ----


@operation(3, tenant=TENANTS, id="ab", days_ago=DAYS_AGO + [0, 0], count=[2, 5], again=BOTH)
def repeat_event(system, model, tenant, id, days_ago, count, again):
    """Sends equal records in one request of OTLP. With `again` they equal a stored line, so some are retries."""
    stored = [line for line in model.data.lines if (line.tenant, line.id) == (tenant, id)]
    line = Line(tenant, id, TODAY - days_ago * DAY + 29 * SECOND, model.sent_lines)
    if again and stored:
        # The last of its time, since further repetitions come after all lines of that time.
        line = max(other for other in stored if other.ms == min(stored).ms)
    model.sent_lines += 1
    body = logs.otlp_body("unknown_service", *[(line.ms * 10**6, text_of(line))] * count, attributes={"id": id})
    system.call("POST", "/v1/logs", tenant, body=body, headers={"Content-Type": "application/x-protobuf"})
    model.data.lines.update(line._replace(repetition=n) for n in range(count))


@operation(6, tenant=TENANTS, id="ab", days_ago=DAYS_AGO + [0, 0], count=[1, 4, 12], repeated=BOTH)
def write_lines(system, model, tenant, id, days_ago, count, repeated):
    """Sends lines of two days, newest first. Many have the same timestamp as others, also of earlier steps."""
    lines = [
        Line(tenant, id, TODAY - (days_ago + n // 8) * DAY + (30 - n % 8 // 2) * SECOND, model.sent_lines + n)
        for n in range(count)
    ]
    model.sent_lines += count
    body = logs.json_body([({"id": id}, [(line.ms * 10**6, text_of(line)) for line in lines])])
    for _ in range(1 + repeated):
        system.call("POST", logs.PUSH, tenant, body=body, headers={"Content-Type": "application/json"})
    model.data.lines.update(lines)


def delete_counted(system, path, tenant, counts, **params):
    found = system.call("POST", path, tenant, dry_run="true", **params).json()["data"]
    if found != counts:
        raise Mismatch("a dry run counts what is deleted", "%s: %s instead of %s" % (params, found, counts))
    system.call("POST", path, tenant, **params)


# Pipelines, and which numbers of lines they select.
LINE_QUERIES = {
    "": lambda n: True,
    '|= "odd"': lambda n: n % 2 == 1,
    '|~ "^even.*[048]$"': lambda n: n % 10 in (0, 4, 8),
    '| pattern "<_> line <n>" | n > 20': lambda n: n > 20,
    '| regexp "(?P<n>[0-9]+)" | line_format "{{ mod .n 3 }}" != "0"': lambda n: n % 3 != 0,
}


@operation(2, tenant=TENANTS, ids=["a", "a|b", "[a-b]?"], days_ago=DAYS_AGO + 4 * [None], pipeline=list(LINE_QUERIES))
def delete_lines(system, model, tenant, ids, days_ago, pipeline):
    start, end = (
        (0, START + DAY) if days_ago is None else (TODAY - days_ago * DAY, TODAY - days_ago * DAY + 29 * SECOND)
    )
    gone = {
        line
        for line in model.data.lines
        if line.tenant == tenant and line.id in ids and start <= line.ms <= end and LINE_QUERIES[pipeline](line.number)
    }
    query = '{id=~"%s"} %s' % (ids, pipeline)
    delete_counted(
        system, "/loki/api/v1/delete", tenant, {"lines": len(gone)}, start=start // 1000, end=end // 1000, query=query
    )
    model.data.lines -= gone


# ---- Traces ----


@operation(6, days_ago=DAYS_AGO + [0, 0], calls=[1, 2, 7], repeated=BOTH, protobuf=BOTH)
def write_spans(system, model, days_ago, calls, repeated, protobuf):
    """Sends calls between two services. The spans of the servers come first, in a request of their own."""
    numbers = range(model.sent_spans + 1, model.sent_spans + 2 * calls, 2)
    model.sent_spans += 2 * calls
    clients = [
        traces.Span(
            1 + n // 2 % TRACES,
            n,
            (TODAY - days_ago * DAY + n * SECOND) * traces.MS,
            20 * traces.MS,
            "client-" + model.senders.id,
            kind=traces.CLIENT,
            attributes={"number": n},
        )
        for n in numbers
    ]
    servers = [
        traces.Span(
            client.trace_id,
            n + 1,
            client.start + 1,
            n % 16 * traces.MS,
            "server-" + model.senders.id,
            parent_id=n,
            kind=traces.SERVER,
            status=traces.UNSET if n % 3 else traces.ERROR,
        )
        for n, client in zip(numbers, clients)
    ]
    for spans in [servers, clients] * (1 + repeated):
        system.call(
            "POST",
            traces.PATH,
            SPAN_TENANT,
            body=traces.protobuf_body(spans) if protobuf else traces.json_body(spans),
            headers={"Content-Type": traces.PROTOBUF if protobuf else traces.JSON},
        )
    model.data.spans.update({(span.trace_id, span.span_id): span for span in clients + servers})
    model.senders.spans += clients + servers


# TraceQL, and whether it selects a span that has this parent, or None. A repeated request deletes no more.
SPAN_QUERIES = {
    "{status=error}": lambda span, parent: span.status == traces.ERROR,
    "{span.number > 10}": lambda span, parent: span.attributes.get("number", 0) > 10,
    "{kind=client} > {duration > 6ms}": lambda span, parent: parent is not None and span.duration > 6 * traces.MS,
}


@operation(2, selector=list(SPAN_QUERIES) + [1, TRACES], days_ago=DAYS_AGO + 4 * [None])
def delete_spans(system, model, selector, days_ago):
    """Deletes by a query or a trace id, from a day on."""
    spans, start = model.data.spans, 0 if days_ago is None else TODAY - days_ago * DAY
    selects = SPAN_QUERIES.get(selector, lambda span, parent: span.trace_id == selector)
    gone = [
        key
        for key, span in spans.items()
        if span.start >= start * traces.MS and selects(span, spans.get((span.trace_id, span.parent_id)))
    ]
    if gone and len(gone) == len(spans):  # Their span metrics would go with the last span of that name.
        return
    params = {"query" if selector in SPAN_QUERIES else "trace_id": selector, "start": start // 1000}
    delete_counted(system, "/api/v1/admin/traces/delete", SPAN_TENANT, {"spans": len(gone)}, **params)
    for key in gone:
        del spans[key]


@operation(0)
def await_span_metrics(system, model):
    def attempt():
        missing = compare_span_metrics(system, model)
        return not missing, "they lack %s" % missing

    patiently("span metrics count all spans", attempt)


# ---- Blocks and retention ----


@operation(3)
def flush(system, model):
    system.call("POST", "/api/v1/admin/backup")  # Only this call flushes without a compaction.


@operation(4)
def compact(system, model):
    """Flushes, compacts, and downsamples if that is enabled."""
    system.call("POST", "/api/v1/admin/compact", wait="true")


# Matchers, with the values that they select.
NAME_MATCHERS = {
    '__name__=~"%s|%s"' % (GAUGE, HISTOGRAM): [GAUGE, HISTOGRAM],
    '__name__="%s"' % GAUGE: [GAUGE],
    '__name__="%s"' % HISTOGRAM: [HISTOGRAM],
}
ID_MATCHERS = {
    'id="a"': "a",
    'id=~"b"': "b",
    'id=~"c|d"': "cd",
    'id=~".+"': IDS,
    'id!="a"': "bcd",
    'id!~"[b-c]"': "ad",
    'absent=""': IDS,
    'id=""': "",
}


@operation(
    3, tenant=TENANTS, names=list(NAME_MATCHERS), ids=list(ID_MATCHERS), days_ago=DAYS_AGO + [0, None], erase=BOTH
)
def delete(system, model, tenant, names, ids, days_ago, erase):
    """Deletes the first hour of a day, or all samples. Downsampled data is deleted in whole hours."""
    start, end = (0, START + DAY) if days_ago is None else (TODAY - days_ago * DAY + 1, TODAY - days_ago * DAY + HOUR)
    system.call(
        "POST",
        "/api/v1/admin/tsdb/delete_series",
        tenant,
        start=start / 1000,
        end=end / 1000,
        **{"match[]": "{%s, %s}" % (names, ids)},
    )
    for id in ID_MATCHERS[ids]:
        for name in NAME_MATCHERS[names]:
            model.data.delete(Series(tenant, name, id), start, end)
    if erase:
        system.call("POST", "/api/v1/admin/tsdb/clean_tombstones", tenant)


def configure(system, model, restart, **changes):
    model.settings.update(changes)
    system.configure(model.settings, restart)


@operation(2, enabled=[True, True, False], restart=BOTH)
def downsample(system, model, enabled, restart):
    configure(system, model, restart, downsample=enabled)


@operation(3, after=["1h", "1h", "20d"], restart=BOTH)
def tiering(system, model, after, restart):
    """The blocks migrate to tiering.store during the other steps."""
    configure(system, model, restart, tiering=after)


@operation(1, restart=BOTH)
def retention_short(system, model, restart):
    configure(system, model, restart, retention=RETENTION, keep_downsampled=False)


@operation(2, restart=BOTH)
def retention_downsampled(system, model, restart):
    """Keeps samples for RETENTION, and downsampled data for ever."""
    configure(system, model, restart, retention=RETENTION, downsample=True, keep_downsampled=True)


@operation(3, restart=BOTH)
def retention_unlimited(system, model, restart):
    configure(system, model, restart, retention="0s", keep_downsampled=False)


@operation(1, enabled=[True, True, False], restart=BOTH)
def retention_selector(system, model, enabled, restart):
    """Keeps some series for a shorter time than all others."""
    model.had_selector |= enabled
    configure(system, model, restart, selector=enabled)


@operation(2, enabled=BOTH, restart=BOTH)
def retention_size(system, model, enabled, restart):
    configure(system, model, restart, size_limit=enabled)


@operation(0)
def pass_grace_period(system, model):
    """Lets the time pass that a shorter retention waits. This is always the last step, because series would expire at
    times that the model does not know. A cluster cannot do it: it would take the jump of its monotonic clocks for a
    failure of the network."""
    if system.clustered:
        return
    system.set_rule(None, None)
    model.data.delete(ALERT_INPUT, 0, START + DAY)
    system.call("POST", "/api/v1/admin/tsdb/delete_series", "rules", **{"match[]": ALERT_INPUT.name})
    # The model does not know which samples are in the blocks that this would delete.
    configure(system, model, False, size_limit=False)
    for series in list(model.data.samples):
        if model.settings["selector"] and series.id == SELECTED_ID:
            model.data.delete(series, 0, SELECTED_OLD)
    if model.settings["keep_downsampled"]:
        # Otherwise the model would have to know which samples were downsampled in time.
        downsample(system, model, True, False)
    elif model.settings["retention"] != "0s":
        for series in list(model.data.samples):
            model.data.delete(series, 0, OLD)

    def attempt():
        compact(system, model)  # Only whole blocks are deleted, and a block that was flushed has samples of all ages.
        system.pass_time()
        try:
            return True, compare(system, model)
        except Mismatch as mismatch:
            return False, mismatch

    patiently("after its grace period, the retention deletes what is too old and nothing else", attempt)


# ---- Backups ----


@operation(3)
def backup(system, model):
    system.command("backup", "--to", system.backups, "--keep", "2")
    model.backup, model.backup_renames, model.backup_gap_since = model.data.copy(), model.renames, model.gap_since
    model.backup_streams = copy.deepcopy(model.streams)


@operation(2)
def restore(system, model):
    """Restores into the store as it is. With a retention, old samples of the backup would be deleted again."""
    if not model.backup or model.settings["retention"] != "0s" or model.settings["size_limit"] or model.had_selector:
        return
    if not (model.backup.samples or model.backup.lines or model.backup.spans):
        return  # The restore of an empty backup fails.
    if not model.data.hides_some(model.backup) and not model.backup.hides_some(model.data):
        system.command("restore", "--from", system.backups, "--installation", newest_installation(system.backups))
        model.data.merge(model.backup)


@operation(1, shards=[1, 2, 5])
def restore_new(system, model, shards):
    """The store is lost. A new one with default settings gets the backup."""
    if model.backup:
        created = system.now()
        system.create(shards)
        model.data, model.senders = Data(), Senders(str(int(model.senders.id) + 1))
        model.streams = copy.deepcopy(model.backup_streams)
        model.settings, model.had_selector = dict(DEFAULT_SETTINGS), False
        if model.renames == model.backup_renames:  # A backup has the states of alerts under the names of their groups.
            model.data.alert = model.backup.alert
        if model.expressions:  # The evaluations since the backup are made up.
            model.gap_since = min(last_evaluation(model, model.backup), model.backup_gap_since)
            model.expressions[-1].since = min(model.expressions[-1].since, model.gap_since)
        restore(system, model)
        # After its wait for senders, the ruler may have resolved the alert because its input was not back yet
        # (docs/reference/known-limits.md).
        if system.now() >= created + SENDERS_S * 1000:
            model.data.alert = None
        model.before_restores.append((created - RULE_INTERVAL, system.now() + 2 * RULE_INTERVAL))


# ---- Rules ----

RULE_INPUT = Series("rules", "input", "a")


def write_rule_input(system, model):
    samples = [(model.next_live_time(), 1.0)]
    stored(protocols.remote_write_1(system, RULE_INPUT, samples, {}))
    model.data.add(RULE_INPUT, samples)


def last_evaluation(model, data):
    """Returns a time up to which the rule has been evaluated at least."""
    return max(data.results, default=model.expressions[0].since - RULE_INTERVAL)


def load_rule(system, model):
    """Loads the last expression, and waits for a result of it. From then on, no earlier expression may be evaluated."""
    factor = model.expressions[-1].factor
    if not model.data.samples.get(RULE_INPUT):
        write_rule_input(system, model)
    system.set_rule(model.renames, factor)
    loaded = system.now()
    system.skip_wait_for_senders()

    def attempt():
        results = results_of(system)
        return (
            any(ms > loaded and value == factor for ms, value in results.items()),
            "the last results are %s" % sorted(results.items())[-3:],
        )

    patiently("a rule has results", attempt)
    model.gap_since = float("inf")
    for expression in model.expressions[:-1]:
        expression.until = min(expression.until, system.now())


@operation(2)
def rule_edit(system, model):
    """Creates the rule, or changes its expression. The new one also makes up the evaluations that are still due, as
    after a restart."""
    since = last_evaluation(model, model.data) + RULE_INTERVAL if model.expressions else system.now()
    model.expressions.append(Expression(len(model.expressions) + 1, min(since, model.gap_since, system.now())))
    load_rule(system, model)


@operation(1)
def rule_rename(system, model):
    """Renames the file and the group."""
    if model.expressions:
        model.renames += 1
        # The new name may make up the evaluations since a backup, also where the old one has results.
        if model.gap_since < float("inf"):
            model.overlaps += model.before_restores
        load_rule(system, model)
        # The group continues from its stored state, which is one evaluation behind its results if the ruler was killed
        # between the two. The rulers of a cluster also read their files one after the other.
        last = max(model.data.results, default=0)
        model.overlaps.append((last - RULE_INTERVAL, system.now() if system.clustered else last))


@operation(1)
def rule_backfill(system, model):
    """Fills the five seconds before the first result. The time range of the command has results, too, which must stay
    as they are."""
    if model.data.results and model.data.samples.get(RULE_INPUT):
        first, factor = min(model.data.results), model.expressions[-1].factor
        start = (first // SECOND - 5) * SECOND
        system.command(
            "backfill-rules", "--tenant", "rules", "--from", str(start // SECOND), "--to", str(first // SECOND + 2)
        )
        new = results_of(system).items() - model.data.results.items()
        model.backfilled |= {(ms, value) for ms, value in new if start <= ms < first + 2 * SECOND and value == factor}
        if sum(ms < first for ms, _ in new) < 8:
            raise Mismatch("a backfill fills the past", sorted(new))


@operation(1)
def rule_input_late(system, model):
    """Writes a sample for evaluations that are over. Their results stay as they are."""
    write_rule_input(system, model)


@operation(1)
def rule_input_delete(system, model):
    system.call("POST", "/api/v1/admin/tsdb/delete_series", "rules", **{"match[]": "input"})
    model.data.delete(RULE_INPUT, 0, START + DAY)


@operation(3, value=[1.0, 1.0, 0.0])
def alert_input(system, model, value):
    """Begins or ends the alert, or changes nothing."""
    samples = [(model.next_live_time(), value)]
    stored(protocols.remote_write_1(system, ALERT_INPUT, samples, {}))
    model.data.add(ALERT_INPUT, samples)
    if not model.expressions:
        rule_edit(system, model)


# ---- Shards ----


@operation(4, shard=range(6), wait=[False, False, True])
def split(system, model, shard, wait):
    """Splits a shard of a cluster. Unless it waits, the next steps run during the split."""
    if system.clustered:
        system.split(shard, wait)


@operation(0)
def compare_replicas(system, model):
    if system.clustered:
        system.compare_replicas()


# ---- Processes ----


@operation(2)
def reload(system, model):
    system.reload()


@operation(1)
def restart(system, model):
    system.restart()


@operation(3, everything=[False, False, True], compacting_ms=[None, None, 0, 10, 40])
def kill(system, model, everything, compacting_ms):
    """Sends SIGKILL to one process or to all, possibly some milliseconds after a compaction was requested."""
    if compacting_ms is not None:
        system.call("POST", "/api/v1/admin/compact")
        time.sleep(compacting_ms / 1000)
    system.kill(everything)
