"""A pair of Prometheus writes 100 namespaces, and one of them creates a million series during a split and a kill.

Each of the others has a new pod in every third scrape. None of them may lose a sample that both Prometheus have, and
the usage of each namespace must agree with what queries count. The alert has the default intervals; its time is from
the moment when the API shows the flood above 80 % of its limit."""
import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor

import programs
from harness.bench import Size
from harness.client import Client
from harness.stores import Process, TidemarkCluster
from targets import Targets
from tidemark import OWN_TENANT
from waiting import answered, eventually, wait_until

STORES, SUPPORTS = "cluster:shards=2", TidemarkCluster
NAMESPACES = ["team-%02d" % n for n in range(99)]
FLOOD_SCRAPES = 10
CREATED = "count(count_over_time(logins_total[1d]))"


class Fleet:
    """The targets. Their samples have timestamps, so that both Prometheus get the same ones."""

    def __init__(self, series, flood, interval_s):
        self.series, self.per_scrape, self.interval_s = series, flood // FLOOD_SCRAPES, interval_s
        self.first_tick, self.is_flooding, self.flood_scrapes = self.tick(), False, {"a": 0, "b": 0}

    def tick(self):
        return int(time.time() / self.interval_s)

    def calm(self, _):
        tick = self.tick()
        names = ['app_requests_total{n="%d"}' % n for n in range(self.series)]
        names += ['app_pod_info{pod="%d"}' % n for n in range((tick - self.first_tick) // 3 + 1)]
        return "".join("%s %d %d\n" % (name, tick, tick * self.interval_s * 1000) for name in names)

    def flood(self, request):
        (replica,) = request.params["replica"]
        number, at_ms = self.flood_scrapes[replica], time.time() * 1000
        if not self.is_flooding or number == FLOOD_SCRAPES:
            return ""
        self.flood_scrapes[replica] += 1
        users = range(number * self.per_scrape, (number + 1) * self.per_scrape)
        return "".join('logins_total{code="%d",user_id="%d"} 1 %d\n' % (user % 3, user, at_ms) for user in users)


@contextlib.contextmanager
def prometheus(store, targets, replica, interval_s):
    groups = [
        {"targets": [targets.address], "labels": {"namespace": name, "__metrics_path__": "/" + path}}
        for name, path in [("flood", "flood"), *((name, "calm") for name in NAMESPACES)]
    ]
    config = {
        "global": {"scrape_interval": f"{interval_s}s", "external_labels": {"replica": replica}},
        "scrape_configs": [{"job_name": "pods", "params": {"replica": [replica]}, "static_configs": groups}],
        "remote_write": [{"url": store.write_url + "/api/v1/write", "queue_config": {"batch_send_deadline": "1s"}}],
    }
    (path := store.folder / f"{replica}.yml").write_text(json.dumps(config))
    flags = [f"--config.file={path}", "--storage.tsdb.path={data}", "--web.listen-address={address}"]
    process = Process([programs.go_program("prometheus"), *flags])
    try:
        yield process.launch().wait_for("/-/ready")
    finally:
        process.close()


def calm_samples(client, end_s):
    """Returns the set of all samples of the calm namespaces up to a time."""
    result = eventually(lambda: client.query('{__name__=~"app_.+"}[1d]', end_s))
    return {(*sorted(series["metric"].items()), at) for series in result for at, _ in series["values"]}


def has_sent(process, end_s):
    """Returns whether a Prometheus has sent all samples up to a time."""
    sent = [value for name, value in process.metrics().items() if "highest_sent_timestamp_seconds" in name]
    return bool(sent) and min(sent) > end_s


def usage(reader, **parameters):
    owners = answered(lambda: reader.get("/api/v1/status/owners", **parameters)).json()["data"]["owners"]
    return {owner["name"]: owner for owner in owners}


def counted(store, aggregation):
    """Returns {namespace: value} of an aggregation over the number of samples of each series."""
    sums = dict.fromkeys(NAMESPACES + ["flood"], 0)
    for metric in store.reader.data("/api/v1/label/__name__/values"):
        query = f"{aggregation} by (namespace) (count_over_time({metric}[1d]))"
        for series in store.reader.data("/api/v1/query", query=query, nocache=1)["result"]:
            sums[series["metric"]["namespace"]] += int(series["value"][1])
    return sums


def time_alert(reader, limit):
    """Returns the seconds from 80 % of the limit until the alert fires, and the owners that it names."""

    def named():
        alerts = answered(lambda: reader.get("/api/v1/alerts", OWN_TENANT)).json()["data"]["alerts"]
        return [
            one["labels"]["owner"] for one in alerts if one["labels"]["alertname"] == "TidemarkOwnerNearSeriesLimit"
        ]

    wait_until(lambda: usage(reader, owner="flood")["flood"]["limitedSeries"] > 0.8 * limit)
    began = time.monotonic()
    owners = wait_until(named)
    return time.monotonic() - began, owners


def disturb(cluster):
    """Splits a shard, and kills the leader of the first one, which also divides the limits."""
    count = len(cluster.leaders())
    wait_until(lambda: len(cluster.leaders()) > count or cluster.cli("split", "0", check=False)[0] == 0)
    wait_until(lambda: len(cluster.leaders()) > count)
    victim = cluster.by_number(wait_until(lambda: cluster.leaders()[0]))
    victim.kill()
    time.sleep(5)
    victim.start()
    cluster.wait_settled()


def flood_with_pair(bench, store, fleet, pair, limit):
    reader = store.cluster.queriers[0]
    wait_until(lambda: len(usage(reader)) == len(NAMESPACES) + 1)
    fleet.is_flooding = True
    with ThreadPoolExecutor() as pool:
        alert = pool.submit(time_alert, reader, limit)
        wait_until(lambda: min(fleet.flood_scrapes.values()) > 0)
        disturb(store.cluster)
        alert_s, named = alert.result()
    bench.record(store, "until the alert, s", alert_s)
    bench.expect(store, "owners in the alert", named, ["flood"])

    wait_until(lambda: min(fleet.flood_scrapes.values()) == FLOOD_SCRAPES)
    end_s = time.time()
    wait_until(lambda: all(has_sent(process, end_s + 3 * fleet.interval_s) for process in pair))
    bench.record(store, "series of the flood in Prometheus", Client(pair[0].port).number(CREATED, end_s + 1))
    return end_s, [calm_samples(process, end_s) for process in pair]


def print_lost(lost, holders):
    """Prints a few lost samples, each with the times at which every holder has samples of its series, relative to it."""
    for *labels, at in sorted(lost)[:5]:
        print("lost:", dict(labels), at)
        for name, samples in holders.items():
            near = sorted(other - at for *series, other in samples if series == labels and abs(other - at) <= 60)
            print(f"  {name}: {near}")


def check_samples(bench, store, owners):
    """Usage counts one sample for each interval. At either end of a series, one more or less may be chosen. The series
    that the flood creates have a single sample, so its owner gets no more tolerance than the others."""
    tolerance = 2 * max(owners[name]["activeSeries"] for name in NAMESPACES)
    errors = {name: abs(owners[name]["samples"] - count) for name, count in counted(store, "sum").items()}
    bench.record(store, "largest error in the samples of an owner", max(errors.values()))
    bench.expect(store, "errors in samples", {name: error for name, error in errors.items() if error > tolerance}, {})


def measure(bench, store, series, flood, limit, interval_s):
    reader, fleet = store.cluster.queriers[0], Fleet(series, flood, interval_s)
    store.nodes.append(store.configure(store.cluster.add("r1", "ruler"), store.setup, store.options).start())
    with contextlib.ExitStack() as stack:
        targets = stack.enter_context(Targets({"calm": fleet.calm, "flood": fleet.flood}))
        pair = [stack.enter_context(prometheus(store, targets, replica, interval_s)) for replica in "ab"]
        end_s, (in_a, in_b) = flood_with_pair(bench, store, fleet, pair, limit)
        for process in pair:
            process.stop()  # It sends what it has queued.

    scraped, stored = in_a & in_b, calm_samples(reader, end_s)
    print_lost(scraped - stored, {"a": in_a, "b": in_b, "Tidemark": stored})
    bench.record(store, "samples of the others", len(scraped))
    bench.expect(store, "lost samples of the others", len(scraped - stored), 0)
    owners = usage(reader)
    bench.record(store, "series of the flood in Tidemark", owners["flood"]["activeSeries"])
    bench.expect(store, "series of the flood", owners["flood"]["activeSeries"], limit)
    for key in "activeSeries", "newSeries":
        bench.expect(store, key, {name: owner[key] for name, owner in owners.items()}, counted(store, "count"))
    check_samples(bench, store, owners)
    growth = usage(reader, owner="flood")["flood"]["fastestGrowing"]
    bench.expect(store, "growth", growth, {"metric": "logins_total", "label": "user_id"})
    store.cluster.compare_digests()


def run(bench, flood=Size(1_000_000, 10_000), series=Size(100, 3), interval_s=5):
    limit = flood // 5
    settings = {
        "ha.replica_label": "replica",
        "limits.cost_attribution_label": "namespace",
        "limits.max_global_series_per_owner": limit,
        "cluster.split_series": 0,
    }
    bench.each(measure, series, flood, limit, interval_s, settings=settings)
