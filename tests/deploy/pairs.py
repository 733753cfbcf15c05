"""Real pairs of Prometheus and of vmagent write to Tidemark while they restart, lose their link, and so on.

Each series alone can look right although a histogram is torn between two scrapes. So the test judges relations between
series, in the head and in blocks. It compares Tidemark's alerts with those of one undisturbed Prometheus, and its number
of samples with that of VictoriaMetrics, which gets the same requests.

All pairs go through one situation after another, in about nine minutes, and are judged at the end. Arguments name the
situations to run. A failure shows what both replicas have sent around it."""
import itertools
import json
import math
import pathlib
import sys
import tempfile
import time
import unittest

import programs
import real_pairs
from peer import Peer
from real_pairs import BOUNDS, BROKEN_TARGET, HEALTHY_TARGETS, INTERVAL_S, SLOW_TARGET, TARGETS, WITNESS_TENANT
from tidemark import Tidemark
from waiting import wait_until

# The value of the label `cluster`, the sender, and its number of queues.
PAIRS = {
    "prometheus-default": (real_pairs.sending_prometheus, None),
    "prometheus-four": (real_pairs.sending_prometheus, 4),
    "vmagent-default": (real_pairs.sending_vmagent, None),
    "vmagent-four": (real_pairs.sending_vmagent, 4),
}
# Each fault hits both in turn, because Tidemark prefers one of them.
REPLICAS = "a", "b"
FAULT_S = 7 * INTERVAL_S
WINDOW_S = 5 * INTERVAL_S  # Of rates.
# Prometheus holds a sample for up to 5 s, so the newest scrape is incomplete even without a pair.
QUERY_OFFSET_S = 12
# A fault reaches back: a replica that is killed loses what it has held, and never ends the series that have just ended.
# So this time passes before each fault, in which both replicas scrape and send.
CALM_S = 3 * INTERVAL_S

BUCKET = 'latency_seconds_bucket{le="%s"}'
RATE = "rate(%%s[%ds])" % WINDOW_S
P99 = "histogram_quantile(0.99, %s)" % (RATE % "latency_seconds_bucket")
SLOW_SHARE = "1 - %s / ignoring (le) %s" % (RATE % (BUCKET % "0.5"), RATE % (BUCKET % "+Inf"))
ALERTS = {
    "HighLatency": P99 + " > 0.5",
    "ManySlowRequests": SLOW_SHARE + " > 0.01",
    "TargetDown": "up == 0",
    "WorkerInNoSingleState": "sum without (state) (worker_state) != 1",
    "NoSingleLeader": "sum without (term) (leader_info) != 1",
}
TRUE_ALERTS = {("HighLatency", SLOW_TARGET), ("ManySlowRequests", SLOW_TARGET), ("TargetDown", BROKEN_TARGET)}

# For each relation, a query that returns its violations, and the metric whose samples explain them.
FULL_BUCKET_RATES = RATE % 'latency_seconds_bucket{instance=~"healthy.*",le!="0.1"}'
RELATIONS = {
    "buckets ascend": (
        " or ".join(
            "%s > ignoring (le) %s" % (BUCKET % low, BUCKET % high) for low, high in itertools.pairwise(BOUNDS)
        ),
        "latency_seconds_bucket",
    ),
    "the count is the last bucket": (
        "latency_seconds_count != ignoring (le) " + BUCKET % "+Inf",
        "latency_seconds_(bucket|count)",
    ),
    "rates of buckets agree": (
        "max without (le) ({0}) != min without (le) ({0})".format(FULL_BUCKET_RATES),
        "latency_seconds_bucket",
    ),
    "states sum to one": (ALERTS["WorkerInNoSingleState"], "worker_state"),
    "one series follows another": (
        '%s or (up{instance!="%s"} unless ignoring (term) leader_info)' % (ALERTS["NoSingleLeader"], BROKEN_TARGET),
        "leader_info",
    ),
    "counters do not fall": (
        "resets(latency_seconds_bucket[{0}s]) > 0 or resets(latency_seconds_count[{0}s]) > 0".format(WINDOW_S),
        "latency_seconds_(bucket|count)",
    ),
    "reachable targets are up": ('up{instance!="%s"} == 0' % BROKEN_TARGET, "up"),
}
# The exceptions under "What one series cannot know" in docs/design/ha-deduplication.md: for a relation and a situation,
# how many seconds in a row it may be violated. A killed Prometheus can lose parts of two scrapes, and a stale marker
# waits for a silent replica for one and a half intervals.
EXCEPTIONS_S = {
    **{
        (relation, "lost_disk"): 2.5 * INTERVAL_S
        for relation in (
            "buckets ascend",
            "the count is the last bucket",
            "rates of buckets agree",
            "states sum to one",
        )
    },
    **{
        ("one series follows another", situation): 1.5 * INTERVAL_S
        for situation in ("rolling_restart", "lost_disk", "missing_targets")
    },
}
STEP_S = 0.5
# Series that begin or end are not counted. VictoriaMetrics keeps a sample for each interval of the clock that any replica
# touches, so it can have one more of such a series than either replica.
LASTING_SERIES = '{__name__=~"latency_seconds_.+|worker_state|up"}'


def range_query(store, query, start, end, **params):
    reply = store.get("/api/v1/query_range", query=query, start=start, end=end, step=STEP_S, **params)
    assert reply.status == 200, (query, reply)
    return reply.json()["data"]["result"]


def violations(result, cluster, allowed_s=0):
    """Returns (time, labels) for the points of a pair in a result, except those in runs of at most allowed_s."""
    found = []
    for series in result:
        if series["metric"]["cluster"] != cluster:
            continue
        # The points of a run have the same distance between their step and their index.
        numbered = enumerate(t for t, _ in series["values"])
        for _, run in itertools.groupby(numbered, lambda point: round(point[1] / STEP_S) - point[0]):
            points = [(t, series["metric"]) for _, t in run]
            if len(points) * STEP_S > allowed_s:
                found += points
    return found


def samples(store, selector, start, end, **params):
    """Returns a list of (labels, [(seconds, value)]) without stale markers."""
    result = store.query("%s[%ds]" % (selector, math.ceil(end - start)), end, **params)
    return [(series["metric"], [(t, v) for t, v in series["values"] if v != "NaN"]) for series in result]


class Testbed:
    """The processes, and the situations that they go through."""

    def __init__(self, enter):
        """enter() takes a context manager, and leaves it when the tests have ended."""
        folder = pathlib.Path(enter(tempfile.TemporaryDirectory()))
        rules = [{"alert": name, "expr": query, "for": "%ds" % (3 * INTERVAL_S)} for name, query in ALERTS.items()]
        group = {"name": "shop", "interval": "%ds" % INTERVAL_S, "query_offset": "%ds" % QUERY_OFFSET_S, "rules": rules}
        (rule_file := folder / "rules.yml").write_text(json.dumps({"groups": [group]}))
        (relabeling := folder / "relabel.yml").write_text(json.dumps([{"action": "labeldrop", "regex": "replica"}]))
        config = {
            "shards": 4,
            "ha": {"replica_label": "replica", "cluster_label": "cluster"},
            "limits": {"tenants": [{"name": WITNESS_TENANT, "ha": {"replica_label": ""}}]},
            "ruler": {"rule_files": [str(rule_file)]},
        }
        victoria = Peer(
            programs.go_program("victoriametrics"),
            "-storageDataPath={data_dir}",
            "-httpListenAddr={host}:{port}",
            "-dedup.minScrapeInterval=%ds" % INTERVAL_S,
            "-relabelConfig=%s" % relabeling,
            "-search.latencyOffset=0s",
            "-search.disableCache",
            env=real_pairs.FRUGAL,
        )
        self.tide, self.victoria = enter(Tidemark(config=json.dumps(config))), enter(victoria)
        self.exporter = enter(real_pairs.Exporter())
        self.reference = enter(
            real_pairs.prometheus({**self.exporter.scrape_config("reference"), "rule_files": [str(rule_file)]})
        )
        self.replicas = []
        for (cluster, (sender, queues)), name in itertools.product(PAIRS.items(), REPLICAS):
            link = enter(real_pairs.Link(self.tide, self.victoria))
            self.replicas.append(real_pairs.Replica(cluster, name, sender, queues, self.exporter, link))
            enter(self.replicas[-1].server)

    def named(self, name):
        return [replica for replica in self.replicas if replica.name == name]

    def wait_for_delivery(self):
        """Waits until each replica has delivered what it has scraped until now."""
        now = time.time()
        # Each queue of Prometheus keeps the order of its series. vmagent can overtake a request that has failed.
        current = "count(timestamp(%s) > %f)" % (BUCKET % "+Inf", now)
        expected = len(self.replicas) * (len(TARGETS) - 1) * real_pairs.HANDLERS
        pending = {replica.link: set(replica.link.unanswered) for replica in self.replicas}

        def is_delivered():
            counts = [int(series["value"][1]) for series in self.tide.query(current, time.time(), WITNESS_TENANT)]
            return counts == [expected] and not any(bodies & link.unanswered for link, bodies in pending.items())

        wait_until(is_delivered, "the replicas have not delivered their samples")

    def restart_in_turn(self, end):
        """end() ends the process of a replica."""
        for name in REPLICAS:
            if name != REPLICAS[0]:
                time.sleep(CALM_S)
            for replica in self.named(name):
                end(replica)
            time.sleep(FAULT_S / 2)
            for replica in self.named(name):
                replica.server.launch()
            self.wait_for_delivery()

    def no_fault(self):
        time.sleep(FAULT_S)

    def rolling_restart(self):
        self.restart_in_turn(lambda replica: replica.server.stop())

    def link_down(self):
        for replicas in map(self.named, REPLICAS):
            for replica in replicas:
                replica.link.is_up = False
            time.sleep(FAULT_S)
            for replica in replicas:
                replica.link.is_up = True
            self.wait_for_delivery()

    def store_away(self):
        self.tide.kill()
        time.sleep(FAULT_S)
        self.tide.start().wait_for("/-/ready")

    def lost_disk(self):
        self.restart_in_turn(real_pairs.Replica.lose_disk)

    def missing_targets(self):
        """Each replica misses a third of the targets, and later those that the other has missed."""
        for names in itertools.permutations(REPLICAS):
            self.exporter.unreachable = {
                (name, target) for n, name in enumerate(names) for target in HEALTHY_TARGETS[n::3]
            }
            time.sleep(FAULT_S)
            self.exporter.unreachable = set()
            self.wait_for_delivery()

    def go_through(self, situations):
        """Returns the period (start, end) of each situation, which includes the recovery."""
        periods = {}
        self.wait_for_delivery()
        time.sleep(WINDOW_S)
        for situation in situations:
            start = math.floor(time.time())
            time.sleep(CALM_S)
            getattr(self, situation)()
            self.wait_for_delivery()
            time.sleep(WINDOW_S)
            periods[situation] = start, math.floor(time.time())
            print("%s: from %d to %d" % (situation, *periods[situation]), file=sys.stderr)
        time.sleep(QUERY_OFFSET_S)
        self.wait_for_delivery()
        for replica in self.replicas:
            replica.server.kill()
        self.victoria.get("/internal/force_flush")
        return periods


SITUATIONS = ["no_fault", "rolling_restart", "link_down", "store_away", "lost_disk", "missing_targets"]


class Pairs(unittest.TestCase):
    situations = SITUATIONS

    @classmethod
    def setUpClass(cls):
        cls.bed = Testbed(cls.enterClassContext)
        cls.periods = cls.bed.go_through(cls.situations)

    def evidence(self, labels, metric, at):
        """Returns a table of what each replica has sent of some series around a time. A star marks what Tidemark has."""
        matchers = ['%s="%s"' % (name, labels[name]) for name in ("cluster", "instance", "handler") if name in labels]
        selector = '{__name__=~"%s",%s}' % (metric, ",".join(matchers))
        period = at - WINDOW_S, at + 3 * INTERVAL_S

        def column(series):
            return series.get("le") or series.get("state") or series.get("term") or series["__name__"]

        stored = {(column(s), *point) for s, points in samples(self.bed.tide, selector, *period) for point in points}
        rows = {}
        for series, points in samples(self.bed.tide, selector, *period, tenant=WITNESS_TENANT):
            for t, value in points:
                star = "*" if (column(series), t, value) in stored else ""
                rows.setdefault((t, series["replica"]), []).append("%s:%s%s" % (column(series), value, star))
        lines = ["  %.3f %s %s" % (t, replica, " ".join(cells)) for (t, replica), cells in sorted(rows.items())]
        return "\n".join(["the first is at %.3f in %s" % (at, selector), *lines])

    def check_relation(self, relation, situation, place):
        query, metric = RELATIONS[relation]
        period = self.periods[situation]
        self.assertEqual(range_query(self.bed.reference, query, *period), [], "the reference violates " + relation)
        ours, theirs = (range_query(store, query, *period) for store in (self.bed.tide, self.bed.victoria))
        for cluster in PAIRS:
            found = violations(ours, cluster, EXCEPTIONS_S.get((relation, situation), 0))
            in_victoria = violations(theirs, cluster)
            with self.subTest(relation, situation=situation, pair=cluster, place=place):
                if found:
                    at, labels = min(found, key=lambda violation: violation[0])
                    counts = len(found), len(in_victoria), self.evidence(labels, metric, at)
                    self.fail("%d points are wrong, and %d in VictoriaMetrics; %s" % counts)

    def counting_period(self, cluster, target, start, end):
        """Moves a period so that no scrape of a target is near its edges, where a few milliseconds would decide whether
        a sample counts. It keeps a whole number of intervals."""
        selector = 'up{cluster="%s",instance="%s"}' % (cluster, target)
        scrapes = samples(self.bed.tide, selector, start - 2 * INTERVAL_S, start, tenant=WITNESS_TENANT)
        times = sorted(t for _, points in scrapes for t, _ in points)
        before, after = max(itertools.pairwise(times), key=lambda pause: pause[1] - pause[0])
        first = (before + after) / 2
        return first, first + (end - first) // INTERVAL_S * INTERVAL_S

    def check_sample_counts(self, situation, place):
        start, end = self.periods[situation]
        for cluster in PAIRS:
            periods = {target: self.counting_period(cluster, target, start, end) for target in TARGETS}
            selector = LASTING_SERIES.replace("}", ',cluster="%s"}' % cluster)
            ours, theirs = dict.fromkeys(TARGETS, 0), dict.fromkeys(TARGETS, 0)
            for store, counts in (self.bed.tide, ours), (self.bed.victoria, theirs):
                for labels, points in samples(store, selector, start - 2 * INTERVAL_S, end):
                    first, last = periods[labels["instance"]]
                    counts[labels["instance"]] += sum(first < t <= last for t, _ in points)
            totals = sum(ours.values()), sum(theirs.values())
            print("%s, %s, %s: %d samples, VictoriaMetrics %d" % (situation, cluster, place, *totals), file=sys.stderr)
            with self.subTest("samples", situation=situation, pair=cluster, place=place):
                self.assertNotIn(0, theirs.values())
                fewer = {target: (ours[target], theirs[target]) for target in TARGETS if ours[target] < theirs[target]}
                self.assertGreaterEqual(*totals, fewer)

    def test_relations_hold_and_no_sample_is_missing(self):
        for place in "head", "blocks":
            if place == "blocks":
                self.assertEqual(self.bed.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            for situation in self.situations:
                for relation in RELATIONS:
                    self.check_relation(relation, situation, place)
                self.check_sample_counts(situation, place)

    def test_alerts_are_those_of_an_undisturbed_prometheus(self):
        def fired(store, selector, period):
            found = samples(store, 'ALERTS{alertstate="firing"%s}' % selector, *period)
            return {(labels["alertname"], labels["instance"]) for labels, _ in found}

        for situation, period in self.periods.items():
            expected = fired(self.bed.reference, "", period)
            self.assertEqual(expected, TRUE_ALERTS)
            for cluster in PAIRS:
                with self.subTest("alerts", situation=situation, pair=cluster):
                    self.assertEqual(fired(self.bed.tide, ',cluster="%s"' % cluster, period), expected)

    def test_no_request_was_refused(self):
        self.assertEqual([reply for replica in self.bed.replicas for reply in replica.link.refusals], [])


if __name__ == "__main__":
    Pairs.situations = sys.argv[1:] or SITUATIONS
    if not set(Pairs.situations) <= set(SITUATIONS):
        sys.exit("The situations are " + ", ".join(SITUATIONS))
    unittest.main(argv=sys.argv[:1])
