"""Two hours of the most common set-up, with default settings: a real pair of Prometheus writes to a cluster with memory
limits, a bucket and rules. Pods, Prometheus and Tidemark are rolled out, a target floods, and settings change. At the
end all disks are lost, and a new cluster takes the bucket over.

That cluster must have the alerts and recorded results of an undisturbed Prometheus, and all scrapes except those of
the last 30 s.

    acceptance.py [--minutes N] [--memory-mib N] [--flood-interval SECONDS]
    acceptance.py --control

By default the flooding target is scraped once a minute, which makes 8 MB of labels a second. At the interval of the
other targets, two cores cannot scrape, send and refuse it.

The control tests the judgement without Tidemark: it compares several undisturbed Prometheus through a rollout.

It exits with 77 if SeaweedFS cannot be installed, or without the permission to make a control group."""
import argparse
import contextlib
import itertools
import json
import os
import pathlib
import sys
import tempfile
import time
import unittest

import floods
import real_pairs
from cluster import Cluster
from object_store import KEYS, SeaweedFS
from pairs import samples
from real_pairs import BROKEN_TARGET, HEALTHY_TARGETS, TARGETS
from waiting import wait_until

SCRAPE_S, EVALUATION_S, LOSS_S_MAX = 15, 30, 30
# Two Prometheus scrape and evaluate at other moments, so their results may be this far apart in time and in value.
SLACK_S, TOLERANCE = SCRAPE_S + 2 * EVALUATION_S, 0.02
# Prometheus marks the series of a removed target as stale only two intervals later, and a new one waits for its turn.
# Both depend on the phase of the scrape, which differs between servers. So for this long after the replacement of a
# pod, it counts once or twice. Two undisturbed Prometheus differ in that, too, as `--control` shows.
DISCOVERY_S = 10
REPLACEMENT_S = DISCOVERY_S + 2.1 * SCRAPE_S
# The results that count pods, and how much one pod adds.
PER_POD = {"job:up:sum": 1, "job:ballast:count": floods.ORDINARY_SERIES}
SHOP_PODS = len(set(TARGETS) - {BROKEN_TARGET})
RATE_WINDOW_S = 300
# A job with its rule results that is there all the time, and whose pods keep their names.
LASTING = 'job="database"'
FLOOD_TIMES = 5  # It has so many times the capacity.
FAULTS_SHOWN = 200
REPLAY_S_MAX = 900
EVENT_S_MAX = 300
CONTROL_SERVERS = 8

REQUESTS = "sum by (job) (rate(latency_seconds_count[5m]))"
RECORDS = {
    "instance:latency_seconds:p99": "histogram_quantile(0.99, sum without (handler) (rate(latency_seconds_bucket[2m])))",
    "instance:worker_state:sum": "sum without (state) (worker_state)",
    "job:requests:rate5m": REQUESTS,
    "job:up:sum": 'sum by (job) (up{job!="flood"})',
    "job:ballast:count": "count by (job) (ballast)",
}
ALERTS = {
    "HighLatency": "instance:latency_seconds:p99 > 0.5",
    "TargetDown": 'up{job!="flood"} == 0',
    "WorkerInNoSingleState": "instance:worker_state:sum != 1",
    "TrafficHasDropped": "job:requests:rate5m < 0.5 * job:requests:rate5m offset 5m",
    "JobAbsent": 'absent(up{job="shop"})',
}
RESULTS = '{__name__=~"%s"}' % "|".join(RECORDS)
os.environ.update(KEYS, no_proxy="*")


# ---- The targets ----


class Fleet(real_pairs.Server):
    """Serves the targets of two jobs and of the flood, and their discovery. The pods of `shop` get new names in a
    rollout."""

    def __init__(self, flood_series, flood_interval_s):
        self.flood_interval_s = flood_interval_s
        self.started, self.down, self.is_flooding = time.monotonic(), {BROKEN_TARGET}, False
        self.generations = dict.fromkeys(TARGETS, 0)
        self.replacements = []  # The times at which pods that are up got new names.
        self.ballast = floods.page(b"ballast", [b"%d" % n for n in range(floods.ORDINARY_SERIES)], 1)
        self.flood_page = floods.page(*floods.Targets(flood_series).scrape(floods.FLOOD))
        super().__init__(FleetHandler)

    def roll_out(self, seconds):
        for target in TARGETS:
            if target not in self.down:
                self.replacements.append(time.time())
            self.generations[target] += 1
            time.sleep(seconds / len(TARGETS))

    def groups(self, has_flood):
        pods = [("shop", "%s-%d" % pod, pod[0]) for pod in self.generations.items()]
        pods += [("database", target, target) for target in HEALTHY_TARGETS[:4]]
        labels = [{"job": job, "instance": name, "__metrics_path__": "/" + target} for job, name, target in pods]
        if has_flood:
            timing = dict.fromkeys(("__scrape_interval__", "__scrape_timeout__"), "%ds" % self.flood_interval_s)
            labels.append({"job": "flood", "instance": "flood", "__metrics_path__": "/flood", **timing})
        return [{"targets": [self.address], "labels": each} for each in labels]

    def scrape_config(self, discovery):
        source = {"url": "http://%s/%s" % (self.address, discovery), "refresh_interval": "5s"}
        return {
            "global": {"scrape_interval": "%ds" % SCRAPE_S, "scrape_timeout": "%ds" % SCRAPE_S},
            "scrape_configs": [{"job_name": "all", "http_sd_configs": [source]}],
        }


class FleetHandler(real_pairs.Handler):
    def do_GET(self):
        fleet, name = self.server, self.path[1:]
        if name in ("disturbed", "undisturbed"):
            self.respond(200, json.dumps(fleet.groups(name == "disturbed")).encode(), "application/json")
        elif name == "flood":
            self.respond(200, fleet.flood_page if fleet.is_flooding else b"")
        elif name in fleet.down:
            self.respond(503, b"")
        else:
            self.respond(200, real_pairs.page(name, time.monotonic() - fleet.started) + fleet.ballast)


# ---- The set-up, and what happens to it ----


def write_rules(stack):
    path = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())) / "rules.yml"
    rules = [{"record": name, "expr": query} for name, query in RECORDS.items()]
    rules += [{"alert": name, "expr": query, "for": "1m"} for name, query in ALERTS.items()]
    group = {"name": "shop", "interval": "%ds" % EVALUATION_S, "rules": rules}
    path.write_text(json.dumps({"groups": [group]}))
    return path


def start_reference(stack, fleet, rule_file, name):
    """Its name decides at which moments it scrapes."""
    config = {**fleet.scrape_config("undisturbed"), "rule_files": [str(rule_file)]}
    config["global"]["external_labels"] = {"name": name}
    return stack.enter_context(real_pairs.prometheus(config))


class Testbed:
    def __init__(self, stack, memory_bytes, flood_interval_s, event_s):
        """event_s is the duration of an outage of a target, and of the flood."""
        self.stack, self.memory_bytes, self.event_s = stack, memory_bytes, event_s
        self.rule_file = write_rules(stack)
        self.stops = []  # The times at which a replica of the pair was stopped.
        self.bucket = stack.enter_context(contextlib.closing(SeaweedFS()))
        self.fleet = stack.enter_context(Fleet(FLOOD_TIMES * floods.capacity_of(memory_bytes), flood_interval_s))
        self.cluster = self.start_cluster("")
        self.reference = start_reference(stack, self.fleet, self.rule_file, "reference")
        self.pair = [self.start_replica(name, node) for name, node in zip("ab", self.cluster.ingesters)]

    def start_cluster(self, takeover):
        s3 = "s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}" % self.bucket.port
        config = "blocks: {store: 's3://blocks/acceptance', %s%s}\n" % (s3, takeover)
        config += "ha: {replica_label: __replica__, cluster_label: cluster}\n"
        config += "ruler: {rule_files: [%s]}" % self.rule_file
        cluster = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, more=config)
        floods.limit_memory(self.stack, cluster.ingesters, self.memory_bytes)
        return self.stack.enter_context(cluster)

    def start_replica(self, name, node):
        config = self.fleet.scrape_config("disturbed")
        config["global"]["external_labels"] = {"cluster": "eu", "__replica__": name}
        return self.stack.enter_context(real_pairs.sending_prometheus(config, floods.write_url(node), None))

    def roll_out_pods(self):
        self.fleet.roll_out(self.event_s)

    def roll_out_prometheus(self):
        for replica in self.pair:
            self.stops.append(time.time())
            replica.stop()
            time.sleep(2 * SCRAPE_S)
            replica.start()
            time.sleep(4 * SCRAPE_S)

    def roll_out_tidemark(self):
        for node in self.cluster.ingesters:
            assert node.stop() == 0, node.log_tail()
            node.start().wait_for("/-/ready")

    def lose_target(self):
        self.fleet.down.add(HEALTHY_TARGETS[-1])
        time.sleep(self.event_s)
        self.fleet.down.remove(HEALTHY_TARGETS[-1])

    def flood(self):
        self.fleet.is_flooding = True
        self.lose_target()
        self.fleet.is_flooding = False
        fired = 'count_over_time(ALERTS{alertname="TidemarkNoMemoryForNewSeries"}[1h])'
        wait_until(lambda: floods.values(self.cluster.ingesters[0], fired, "_tidemark"), "the flood had no alert")

    def change_settings(self):
        for node in self.cluster.ingesters:
            with open(node.config_path, "a", encoding="utf-8") as file:
                file.write("retention: 400d\n")
        self.roll_out_tidemark()
        wait_until(lambda: "400d" in self.cluster.cli("settings")[1], "the cluster has not applied the retention")

    def lose_all_disks(self):
        """Returns the time of the loss."""
        assert all(node.alive() for node in self.cluster.ingesters), "a process was killed"
        for process in (*self.cluster.ingesters, *self.pair):
            process.kill()
        lost_s = time.time()
        self.cluster = self.start_cluster(", take_over: 1")
        # The compactions and splits that the flood has left behind take much longer, and change no answer.
        for _ in range(REPLAY_S_MAX):
            if self.is_replayed():
                print("the replay has ended after %.0f s" % (time.time() - lost_s))
                return lost_s
            time.sleep(1)
        raise AssertionError("the replay has not ended")

    def is_replayed(self):
        reply = self.cluster.ingesters[0].get("/api/v1/query", query="count(count_over_time(up[1d]))")
        return reply.status == 200 and reply.json()["data"]["result"] and not reply.json().get("warnings")


EVENTS = [
    Testbed.lose_target,
    Testbed.roll_out_pods,
    Testbed.roll_out_prometheus,
    Testbed.roll_out_tidemark,
    Testbed.flood,
    Testbed.change_settings,
    Testbed.roll_out_pods,
]


# ---- The judgement ----


def by_labels(store, selector, start_s, end_s):
    """Returns the samples by the labels that both stores have."""
    return {
        tuple(sorted(item for item in labels.items() if item[0] != "cluster")): [(t, float(v)) for t, v in points]
        for labels, points in samples(store, selector, start_s, end_s)
    }


def is_overlap(labels, at, value, replacements):
    """Returns whether a result counts all pods of the shop, and no more of them twice than were just replaced."""
    if labels.get("job") != "shop" or labels["__name__"] not in PER_POD:
        return False
    surplus = value / PER_POD[labels["__name__"]] - SHOP_PODS
    replaced = sum(0 <= at - replaced_s <= REPLACEMENT_S for replaced_s in replacements)
    return replaced > 0 and surplus in range(replaced + 1)


def tolerance_of(labels, at, replacements):
    """For the same reason, each replacement adds or loses up to one interval of one pod in the rate of the shop."""
    if labels != {"__name__": "job:requests:rate5m", "job": "shop"}:
        return TOLERANCE
    replaced = sum(0 <= at - replaced_s <= RATE_WINDOW_S + DISCOVERY_S for replaced_s in replacements)
    return max(TOLERANCE, replaced * SCRAPE_S / RATE_WINDOW_S / SHOP_PODS)


def shortfall_of(labels, at, stops):
    """Returns by how much a rate may be too low just after a replica has stopped (docs/reference/known-limits.md). The
    newest chosen sample can then be two intervals old, and PromQL extrapolates only half an interval from it."""
    if labels["__name__"] != "job:requests:rate5m" or not any(0 <= at - stop_s <= 2 * SCRAPE_S for stop_s in stops):
        return 0
    return 1.5 * SCRAPE_S / RATE_WINDOW_S


def unexplained(results, others, replacements, start_s, end_s, stops=()):
    """Yields the results of a time that are not within the range of the other store's results around them."""
    for labels, points in results.items():
        for at, value in points:
            near = [other for t, other in others.get(labels, ()) if abs(t - at) <= SLACK_S]
            tolerance = tolerance_of(dict(labels), at, replacements)
            shortfall = max(tolerance, shortfall_of(dict(labels), at, stops))
            is_explained = near and min(near) * (1 - shortfall) <= value <= max(near) * (1 + tolerance)
            if start_s <= at <= end_s and not is_explained and not is_overlap(dict(labels), at, value, replacements):
                yield at, "%s is %g, and the other has %s" % (dict(labels), value, near)


def without_partial_ends(results, tide):
    """Returns the results without those that a rule got from a part of a removed pod's series. Prometheus sends their
    stale markers over an interval after their time, and in several requests (docs/reference/known-limits.md). Such a
    result is the last one of its pod, and all markers for its time have arrived since."""
    kept = dict(results)
    for labels, points in results.items():
        if ("__name__", "instance:worker_state:sum") in labels and points and points[-1][1] == 0:
            instance, at = dict(labels)["instance"], points[-1][0]
            if not tide.query('worker_state{instance="%s"}' % instance, at):
                print("the last result of %s was computed while its stale markers arrived" % instance)
                kept[labels] = points[:-1]
    return kept


def gaps(series, interval_s, end_s):
    """Yields the times at which lasting series lack a sample."""
    for labels, points in series.items():
        for before, after in itertools.pairwise([*(t for t, _ in points), end_s]):
            if after - before >= 1.9 * interval_s:  # A change of the replica shifts the samples by less than one.
                yield before, "%s has a gap of %.0f s" % (dict(labels), after - before)


def judge(bed, began_s, lost_s):
    """Returns the faults, as (time, text)."""
    tide, replacements, faults = bed.cluster.ingesters[0], bed.fleet.replacements, []
    for selector in RESULTS, 'ALERTS{alertstate="firing"}':
        ours, theirs = (by_labels(store, selector, began_s, lost_s) for store in (tide, bed.reference))
        period = began_s + 2 * SLACK_S, lost_s - LOSS_S_MAX - SLACK_S
        assert theirs, "the reference has no " + selector
        print("%s: %d samples, and %d in Prometheus" % (selector, *(sum(map(len, s.values())) for s in (ours, theirs))))
        ours = without_partial_ends(ours, tide)
        faults += [
            (at, "in Tidemark, " + text) for at, text in unexplained(ours, theirs, replacements, *period, bed.stops)
        ]
        faults += [(at, "in Prometheus, " + text) for at, text in unexplained(theirs, ours, replacements, *period)]
    results = by_labels(tide, '{__name__=~"job:.*",%s}' % LASTING, began_s, lost_s)
    scrapes = by_labels(tide, '{__name__=~"up|latency_seconds_count",%s}' % LASTING, began_s, lost_s)
    assert results and scrapes, "the lasting job is missing"
    faults += [*gaps(results, EVALUATION_S, lost_s - LOSS_S_MAX), *gaps(scrapes, SCRAPE_S, lost_s - LOSS_S_MAX)]
    missing_s = max(0, lost_s - min(points[-1][0] for points in scrapes.values()) - SCRAPE_S)
    print("the scrapes of the last %.0f s are missing" % missing_s)
    return faults + ([(lost_s, "too much is missing at the end")] if missing_s > LOSS_S_MAX else [])


def run(seconds, memory_bytes, flood_interval_s):
    turn_s = seconds / (len(EVENTS) + 1)
    with contextlib.ExitStack() as stack:
        bed, began_s = Testbed(stack, memory_bytes, flood_interval_s, event_s=min(EVENT_S_MAX, turn_s)), time.time()
        for number, event in enumerate(EVENTS):
            time.sleep(max(0, began_s + (number + 0.5) * turn_s - time.time()))
            print("%5.0f s: %s" % (time.time() - began_s, event.__name__), flush=True)
            event(bed)
        time.sleep(max(0, began_s + seconds - time.time()))
        faults = sorted(judge(bed, began_s, bed.lose_all_disks()))
        for at, text in faults[:FAULTS_SHOWN]:
            print("%5.0f s: %s" % (at - began_s, text))
        assert not faults, "%d faults" % len(faults)


def run_control():
    with contextlib.ExitStack() as stack:
        fleet = stack.enter_context(Fleet(1, SCRAPE_S))
        # The path of its rule file decides at which moments each evaluates.
        servers = [start_reference(stack, fleet, write_rules(stack), str(n)) for n in range(CONTROL_SERVERS)]
        began_s = time.time()
        time.sleep(RATE_WINDOW_S)
        fleet.roll_out(EVENT_S_MAX)
        period = began_s + 2 * SLACK_S, time.time() + REPLACEMENT_S
        time.sleep(REPLACEMENT_S + SLACK_S)
        results = [by_labels(server, RESULTS, began_s, time.time()) for server in servers]
    assert all(results), "a server has recorded no results"
    pairs = list(itertools.permutations(results, 2))
    differing = sum(any(unexplained(*pair, [], *period)) for pair in pairs)
    print("without the allowance for overlapping pods, %d of %d comparisons fail" % (differing, len(pairs)))
    faults = [text for pair in pairs for _, text in unexplained(*pair, fleet.replacements, *period)]
    assert not faults, faults[:FAULTS_SHOWN]


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--memory-mib", type=int, default=256)
    parser.add_argument("--flood-interval", type=int, default=60)
    parser.add_argument("--control", action="store_true")
    options = parser.parse_args()
    if options.control:
        run_control()
        return
    try:
        SeaweedFS.program()
    except unittest.SkipTest as reason:
        print("acceptance: SKIPPED, %s" % reason)
        sys.exit(77)
    run(options.minutes * 60, options.memory_mib << 20, options.flood_interval)


if __name__ == "__main__":
    main()
