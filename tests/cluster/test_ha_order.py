"""What is stored of two or three HA replicas does not depend on the order in which their samples arrive. Each tenant
gets the same samples, divided, delayed and repeated in its own way, with restarts, splits and flushes in between."""
import collections
import itertools
import random
import struct
import time
import unittest

from cluster import Cluster
from long_mode import LONG
from seed import SEED
from tidemark import V2, Tidemark, histogram, v1_series, v2_request
from waiting import wait_until

CONFIG = "ha: {replica_label: __replica__, cluster_label: cluster}\n"
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
INTERVAL_MS, BOUNDS = 15000, ["0.1", "1", "+Inf"]
# A flush ends each period. Troubles stay away from its ends, where a flush could not wait for the next scrapes.
PERIODS, SCRAPES, CALM_SCRAPES = 3, 40, 5
TENANTS = ["tenant-%d" % n for n in range(12 if LONG else 4)]
QUERIES = [
    '{__name__=~".+"}[1h]',
    "histogram_quantile(0.9, rate(seconds_bucket[2m]))[35m:15s]",
    'count by (instance) ({__name__=~".+"})[35m:5s]',
    "histogram_count(rate(native[2m]))[35m:15s]",
]

# `rest` is what v2_request() takes after the labels.
Point = collections.namedtuple("Point", "period ms labels rest")


def scrape_points(period, labels, ms, read_ms, outcome, was_up):
    """Returns what a replica sends of one scrape. The counters have the time at which they were read."""
    replica, count = labels["__replica__"], read_ms % 10**7

    def point(name, value, more=(), exemplars=()):
        return Point(period, ms, dict(labels, __name__=name, **dict(more)), [[(ms, value, 1000)], exemplars, None])

    points = [point(name, float(outcome == "scraped")) for name in ("up", "scrape_samples_scraped")]
    if outcome == "failed" and not was_up:
        return points
    failed = outcome == "failed"
    exemplars = [] if failed else [({"by": replica}, 1.0, ms)]
    points.append(point("owner", STALE if failed else float(ord(replica)), exemplars=exemplars))
    for n, bound in enumerate(BOUNDS):
        points.append(point("seconds_bucket", STALE if failed else float(count * (n + 1)), {"le": bound}))
    native = histogram(ms, 0, STALE) if failed else histogram(ms, count, float(count), positive=[(0, [count])])
    return points + [Point(period, ms, dict(labels, __name__="native"), [[], [], None, native])]


def target_points(chance, start_ms, instance, replicas):
    """One replica at a time misses or fails some scrapes of a target. Some scrapes are slow."""
    outcomes = {}
    for first in range(0, PERIODS * SCRAPES, SCRAPES):
        at = first + CALM_SCRAPES
        while at + 8 < first + SCRAPES - CALM_SCRAPES:
            replica, outcome, length = (
                chance.choice(replicas),
                chance.choice(["missed", "failed"]),
                chance.randint(1, 6),
            )
            outcomes.update({(replica, number): outcome for number in range(at, at + length)})
            at += length + chance.randint(3, 6)
    points = []
    for replica in replicas:
        labels = {"cluster": "eu", "__replica__": replica, "job": "shop", "instance": instance}
        offset_ms = chance.randrange(INTERVAL_MS - 20)
        for number in range(PERIODS * SCRAPES):
            outcome, period = outcomes.get((replica, number), "scraped"), number // SCRAPES
            if outcome == "missed":
                continue
            ms = start_ms + number * INTERVAL_MS + offset_ms + chance.randrange(20)
            read_ms = ms - start_ms + chance.choice([1, 1, 1, INTERVAL_MS * 3 // 4])
            points += scrape_points(
                period, labels, ms, read_ms, outcome, outcomes.get((replica, number - 1)) != "failed"
            )
            rule = dict(labels, __name__="instance:owner:max")
            evaluated_ms = start_ms + number * INTERVAL_MS
            points.append(Point(period, evaluated_ms, rule, [[(evaluated_ms, float(ord(replica)))], [], None]))
    return points


def requests_of(chance, points):
    """Divides points among the queues of their replicas, which are delayed by up to ten minutes. Some requests are
    repeated. Exemplars must be in order, so those of a replica all take its first queue."""
    queues, timed = collections.defaultdict(list), []
    for point in sorted(points, key=lambda point: point.ms):
        queue = 0 if point.labels["__name__"] == "owner" else chance.randrange(4)
        queues[point.labels["__replica__"], queue].append(point)
    for (_, number), queue in queues.items():
        arrival_ms, delay_ms = 0, chance.choice([0, 20000, 600000])
        while queue:
            size = chance.randint(10, 100)
            batch, queue = queue[:size], queue[size:]
            arrival_ms = max(arrival_ms + 1, batch[-1].ms + chance.randint(0, delay_ms))
            timed.append((arrival_ms, batch))
            if number > 0 and chance.random() < 0.2:
                timed.append((arrival_ms + chance.randrange(600000), batch))
    return [batch for _, batch in sorted(timed, key=lambda request: request[0])]


def send(node, tenant, batch):
    body = v2_request([(point.labels, *point.rest) for point in batch])

    def is_stored():
        reply = node.write(body, content_type=V2, tenant=tenant)
        assert reply.status in (204, 503), reply
        return reply.status == 204

    wait_until(is_stored, "gave up writing")


def flush(node):
    wait_until(lambda: node.request("POST", "/api/v1/admin/backup").status == 200, "gave up flushing")


class Order(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        chance = random.Random(SEED)
        cls.end_ms = int(time.time()) // 60 * 60000
        cls.start_ms = cls.end_ms - 32 * 60000
        cls.points = [
            point
            for number, replicas in enumerate(["ab", "ab", "abc", "abc"])
            for point in target_points(chance, cls.start_ms, "pod-%d" % number, replicas)
        ]
        with Tidemark(config=CONFIG + "shards: 1\n") as tide:
            send(tide, TENANTS[0], sorted(cls.points, key=lambda point: point.ms))
            cls.expected = cls.answers(tide, TENANTS[0])

    @classmethod
    def answers(cls, node, tenant):
        times = {"start": cls.start_ms / 1000, "end": cls.end_ms / 1000}
        exemplars = node.get("/api/v1/query_exemplars", tenant, query="owner", **times).json()["data"]
        exemplars.sort(key=lambda series: series["seriesLabels"]["instance"])
        return [node.query(query, cls.end_ms / 1000, tenant) for query in QUERIES] + [exemplars]

    def check_answers(self, node):
        for tenant in TENANTS:
            for query, found, expected in zip(QUERIES + ["exemplars"], self.answers(node, tenant), self.expected):
                self.assertEqual(len(found), len(expected), (tenant, query))
                for one, other in zip(found, expected):
                    self.assertEqual(one, other, (tenant, query))

    def deliver(self, chance, writers, points, events):
        """Sends the points to all tenants, and calls the events at random moments in between."""
        queues = [(tenant, requests_of(chance, points)) for tenant in TENANTS]
        turns = [queue for queue in queues for _ in queue[1]] + events
        chance.shuffle(turns)
        for turn in turns:
            if callable(turn):
                turn()
            else:
                send(chance.choice(writers), turn[0], turn[1].pop(0))

    def samples_by_name(self, series_list, instance):
        return {
            series["metric"]["__name__"] + series["metric"].get("le", ""): series.get("values") or series["histograms"]
            for series in series_list
            if series["metric"]["instance"] == instance
        }

    def count_gaps(self, instance):
        """Returns how many gaps the replicas of a target have in what they send."""
        scraped = collections.defaultdict(list)
        for point in self.points:
            labels = point.labels
            if (labels["__name__"], labels["instance"]) == ("up", instance) and point.rest[0][0][1] == 1:
                scraped[labels["__replica__"]].append(point.ms)
        return sum(b - a > 1.5 * INTERVAL_MS for times in scraped.values() for a, b in itertools.pairwise(times))

    def test_a_target_has_one_replica_at_a_time(self):
        for number in range(4):
            samples = self.samples_by_name(self.expected[0], "pod-%d" % number)
            times = [at for at, _ in samples["owner"]]
            # If the replicas scrape about half an interval apart, each filled gap has one sample too many.
            changes = sum(one[1] != other[1] for one, other in itertools.pairwise(samples["owner"]))
            self.assertLessEqual(changes, 2 * self.count_gaps("pod-%d" % number))
            self.assertIn(len(times) - PERIODS * SCRAPES, range(changes // 2 + 1))
            self.assertEqual(samples["up"], [[at, "1"] for at in times])
            self.assertEqual(samples["scrape_samples_scraped"], samples["up"])
            for name in "seconds_bucket0.1", "seconds_bucket1", "native":
                self.assertEqual([at for at, _ in samples[name]], [at for at, _ in samples["seconds_bucket+Inf"]])
            self.assertLessEqual({at for at, _ in samples["native"]}, set(times))
            exemplars = [
                [each["timestamp"], str(ord(each["labels"]["by"]))] for each in self.expected[-1][number]["exemplars"]
            ]
            self.assertEqual(exemplars, samples["owner"])
        # The buckets of one scrape grow in the same ratio, so they always give the same percentile.
        self.assertEqual({round(float(value), 6) for series in self.expected[1] for _, value in series["values"]}, {1})

    def test_a_process_gives_the_same_answers_for_any_order(self):
        chance = random.Random(SEED)
        with Tidemark(config=CONFIG) as tide:

            def restart():
                chance.choice([tide.kill, tide.stop])()
                tide.start()

            self.deliver(chance, [tide], self.points, [restart] * 3)
            self.check_answers(tide)
            flush(tide)
            self.check_answers(tide)
            # A sample that is about a whole interval before the first flushed one extends its series.
            repeated = [p for p in self.points if not p.rest[1] and p.ms > self.start_ms + INTERVAL_MS // 15]
            self.deliver(chance, [tide], repeated, [restart])
            self.check_answers(tide)

    def test_a_cluster_gives_them_with_flushes_and_splits(self):
        chance = random.Random(SEED)
        with Cluster(queriers=1, shards=2, more=CONFIG) as cluster:

            def restart():
                ingester = chance.choice(cluster.ingesters)
                ingester.kill()
                ingester.start()

            def split():
                cluster.wait_settled()
                shard = str(chance.randrange(2))
                # A stall may unsettle the cluster again, and it then refuses.
                wait_until(lambda: cluster.cli("split", shard, check=False)[0] == 0, "gave up splitting")

            for period in range(PERIODS):
                if period > 0:
                    flush(cluster.queriers[0])
                points = [point for point in self.points if point.period == period]
                self.deliver(chance, cluster.distributors, points, [restart, split])
            cluster.wait_settled()
            self.check_answers(cluster.queriers[0])
            cluster.compare_digests()

    def test_flushes_at_any_moment_leave_one_sample_for_a_scrape(self):
        """Which replica that is of now depends on the order. A gap that is filled after a flush may lack a sample."""
        chance = random.Random(SEED)
        with Tidemark(config=CONFIG) as tide:
            self.deliver(chance, [tide], self.points, [lambda: flush(tide)] * 5)
            for tenant in TENANTS:
                for series in tide.query("owner[1h]", self.end_ms / 1000, tenant):
                    times = [at * 1000 for at, _ in series["values"]]
                    distances = [after - before for before, after in zip(times, times[1:])]
                    self.assertGreater(min(distances), INTERVAL_MS * 0.4, series)
                    self.assertLess(max(distances), INTERVAL_MS * 3, series)
                    self.assertGreater(len(times), PERIODS * SCRAPES - 10, series)


class Rules(unittest.TestCase):
    def test_an_instant_query_of_their_histograms_does_not_hold_the_whole_head(self):
        """The choice among the results of rules needs all their samples, which take over 60 MiB here."""
        now_ms = int(time.time()) * 1000
        histograms = [
            histogram(now_ms - age * 30000, 100 * count, 5.0, schema=3, positive=[(0, [count] * 100)], reset=3)
            for age, count in zip(range(239, -1, -1), [1, 2] * 120)
        ]
        with Tidemark(config=CONFIG + "shards: 1\nquery: {max_memory_per_query: 24MiB}\n") as node:
            for replica in "ab":
                labels = {"__name__": "job:latency:rate5m", "cluster": "eu", "__replica__": replica}
                body = b"".join(v1_series(dict(labels, job=str(n)), [], histograms=histograms) for n in range(200))
                self.assertEqual(node.write(body).status, 204)
            result = node.query("histogram_count(sum(job:latency:rate5m))", now_ms / 1000)
            self.assertEqual(result[0]["value"][1], "40000")


if __name__ == "__main__":
    unittest.main()
