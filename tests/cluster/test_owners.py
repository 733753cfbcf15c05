"""A pair of senders writes 100 namespaces, and one of them floods the cluster with series during a split and a kill.
bench/scenarios/owners.py does the same with Prometheus and a million series."""
import re
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import v1_series
from waiting import answered, eventually, wait_until

NAMESPACES = ["team-%02d" % n for n in range(99)]
LIMIT = 1500
FLOOD_PER_SCRAPE = 300
START_MS = int(time.time() * 1000) - 3600 * 1000
INTERVAL_MS = 15000
CONFIG = (
    "ha: {replica_label: replica}\nlimits: {cost_attribution_label: namespace, max_global_series_per_owner: %d}\n"
    % LIMIT
)


def scrape(number, replica):
    """Each namespace has a pod more in each scrape. The flood has only new series."""
    samples = [(START_MS + number * INTERVAL_MS + (replica == "b"), 1.0)]
    labels = [{"__name__": "up", "namespace": name, "pod": str(n)} for name in NAMESPACES for n in range(number + 1)]
    labels += [
        {"__name__": "logins_total", "namespace": "flood", "code": str(n % 3), "user": "%d-%d" % (number, n)}
        for n in range(FLOOD_PER_SCRAPE)
    ]
    return b"".join(v1_series({**one, "replica": replica}, samples) for one in labels)


class Owners(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(distributors=1, queriers=1, shards=1, more=CONFIG + ONLY_LOAD_OF_TEST))
        self.cluster.wait_settled()
        self.reader, self.scrapes, self.refusals = self.cluster.queriers[0], 0, []

    def write(self, count):
        """Both replicas send the next scrapes, and retry after 503 as Prometheus does."""
        for number in range(self.scrapes, self.scrapes + count):
            for replica in "ab":
                body = scrape(number, replica)
                reply = answered(lambda: self.cluster.distributors[0].write(body))
                if reply.status != 204:
                    self.refusals.append(reply.body.decode())
        self.scrapes += count

    def report(self, **parameters):
        return answered(lambda: self.reader.get("/api/v1/status/owners", **parameters)).json()["data"]["owners"]

    def counted(self, aggregation):
        """Returns {namespace: value} of an aggregation over the number of samples of each series."""
        query = "%s by (namespace) (count_over_time(%s[2h]))"
        return {
            series["metric"]["namespace"]: int(series["value"][1])
            for metric in ("up", "logins_total")
            for series in eventually(lambda: self.reader.query(query % (aggregation, metric), time.time()))
        }

    def expect_usage(self):
        series, samples = self.counted("count"), self.counted("sum")
        self.assertEqual(series, {"flood": LIMIT, **dict.fromkeys(NAMESPACES, self.scrapes)})
        self.assertEqual(samples, {"flood": LIMIT, **dict.fromkeys(NAMESPACES, self.scrapes * (self.scrapes + 1) // 2)})
        owners = self.report()
        for key, expected in (("activeSeries", series), ("newSeries", series), ("samples", samples)):
            self.assertEqual({owner["name"]: owner[key] for owner in owners}, expected, key)

    def split(self):
        cluster = self.cluster
        wait_until(lambda: len(cluster.leaders()) > 1 or cluster.cli("split", "0", check=False)[0] == 0)
        wait_until(lambda: len(cluster.leaders()) > 1)

    def exported(self):
        """Returns the samples of the flood as the processes export them."""
        name = 'tide_owner_samples_total{tenant="anonymous",owner="flood"}'
        return [metrics[name] for node in self.cluster.ingesters if name in (metrics := node.metrics())]

    def test_a_flood_during_a_split_and_a_kill_harms_no_other_owner(self):
        self.write(2)
        with ThreadPoolExecutor() as pool:
            split = pool.submit(self.split)
            self.write(2)
            split.result()
            self.cluster.wait_settled()
            victim = self.cluster.by_number(wait_until(lambda: self.cluster.leaders()[0]))
            kill = pool.submit(victim.kill)
            self.write(3)
            kill.result()
        self.expect_usage()
        victim.start()
        self.cluster.wait_settled()
        self.write(1)
        self.expect_usage()

        self.assertTrue(self.refusals)
        for text in self.refusals:
            self.assertRegex(
                text, re.escape('namespace="flood", and its fastest-growing metric is logins_total, by the label user')
            )
        (flood,) = self.report(owner="flood")
        self.assertEqual(flood["fastestGrowing"], {"metric": "logins_total", "label": "user"})
        wait_until(lambda: self.exported() == [LIMIT], self.exported)
        self.cluster.compare_digests()

        self.cluster.cli("set", "limits.owners=[{name: flood, max_global_series: %d}]" % (LIMIT + 100))
        wait_until(lambda: self.write(1) or self.report(owner="flood")[0]["activeSeries"] > LIMIT)
        self.write(1)
        self.assertEqual(self.counted("count")["flood"], LIMIT + 100)


if __name__ == "__main__":
    unittest.main()
