"""Three scrapers share their targets through a rolling restart, an outage of the store and a kill.

SCRAPE_INTERVAL_S sets the interval."""
import collections
import time
import unittest

from cluster import Cluster
from long_mode import amount
from targets import Targets, scrape_times, targets_of, write_json
from waiting import eventually, wait_until

INTERVAL_S = amount("SCRAPE_INTERVAL_S", short=6, long=15)
NAMES = ["t%d" % n for n in range(60)]


class Scrapers(unittest.TestCase):
    def setUp(self):
        self.server = self.enterContext(Targets(dict.fromkeys(NAMES, "stays 1\nends 1\n")))
        cluster = Cluster(ingesters=1, distributors=0, queriers=1, replication=1)
        job = self.server.job("j", *NAMES, scrape_interval="%ds" % INTERVAL_S)
        write_json(cluster.dir + "/prometheus.yml", {"scrape_configs": [job]})
        self.enterContext(cluster)
        self.ingester, self.querier = cluster.ingesters[0], cluster.queriers[0]
        self.scrapers = [cluster.add("s%d" % n, "scraper") for n in range(3)]
        for scraper in self.scrapers:
            scraper.args += ["--prometheus.config", cluster.dir + "/prometheus.yml"]
            scraper.start()

    def wait_for_scrapes(self):
        """Waits until the store has a new scrape of each target."""
        now = time.time()
        wait_until(lambda: sum(ups[-1][0] > now for ups in scrape_times(self.querier).values()) == len(NAMES))

    def lost(self):
        """Returns the most scrapes that a target has lost, after checking that none has failed or is there twice."""
        self.wait_for_scrapes()
        lost = []
        for ups in scrape_times(self.querier).values():
            self.assertEqual({value for _, value in ups}, {"1"})
            steps = [round((b[0] - a[0]) / INTERVAL_S) for a, b in zip(ups, ups[1:])]
            self.assertNotIn(0, steps, ups)
            lost.append(sum(steps) - len(steps))
        return max(lost)

    def test_a_scraper_of_another_tenant_takes_no_targets(self):
        self.scrapers[0].stop()
        self.scrapers[0].args += ["--set", "scraper.tenant=other"]
        self.scrapers[0].start()
        for tenant in "other", None:
            wait_until(lambda: len(self.querier.query("up[%ds]" % (2 * INTERVAL_S), time.time(), tenant)) == len(NAMES))

    def test_failover(self):
        def check_shared():
            owners = collections.Counter(one["scraper"] for one in targets_of(self.querier) if one["health"] == "up")
            self.assertEqual((len(owners), owners.total()), (3, len(NAMES)))

        eventually(check_shared)
        self.wait_for_scrapes()
        stored = 'tide_distributor_stored_items_total{tenant="anonymous",signal="metrics"}'
        wait_until(lambda: stored in self.scrapers[0].metrics())
        start = time.time()
        self.server.requests.clear()
        for scraper in self.scrapers:
            self.assertEqual(scraper.stop(), 0)
            scraper.start().wait_for("/-/ready")
        self.assertEqual(self.lost(), 0)
        slots = len(NAMES) * (time.time() - start) / INTERVAL_S
        self.assertLess(sum(map(len, self.server.requests.values())), 1.5 * slots)

        self.ingester.kill()
        wait_until(lambda: all(one.metrics()["tide_scraper_write_retries_total"] for one in self.scrapers))
        self.ingester.start()
        wait_until(lambda: self.querier.get("/api/v1/query", query="up").status == 200)
        eventually(lambda: self.assertEqual(self.lost(), 0))

        eventually(check_shared)
        wait_until(lambda: self.scrapers[0].metrics()["tide_scraper_queue_bytes"] == 0)
        self.scrapers[0].kill()
        self.server.scripts |= dict.fromkeys(NAMES, "stays 1\n")
        self.assertLessEqual(self.lost(), 1)
        # The markers follow the first scrape of the new owner.
        eventually(lambda: self.assertEqual(self.querier.query("ends", time.time()), []))
        counts = self.querier.get("/api/v1/query_range", query="count(stays)", start=start, end=time.time(), step=0.1)
        self.assertEqual({int(count) for _, count in counts.json()["data"]["result"][0]["values"]}, {len(NAMES)})


if __name__ == "__main__":
    unittest.main()
