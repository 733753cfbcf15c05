"""The copyset of a shard is away, and the scraper is killed meanwhile. It comes back only after the shard, so that
rules could overtake its backlog. bench/scenarios/scrape_outage.py does this at a large scale."""
import collections
import time
import unittest

from cluster import ONLY_LOAD_OF_TEST, Cluster
from targets import Targets, write_json
from waiting import answered, wait_until

# With so few scrapes, there are moments at which none is in memory only.
NAMES, INTERVAL = ["a", "b"], "3s"
SERIES = 30
RULES = {"all:serial": "sum(serial)", "all:ends": "count(ends) or vector(0)"}
WAITED = "tide_ruler_scraper_wait_milliseconds_total"


class ScrapeOutage(unittest.TestCase):
    def setUp(self):
        self.served, self.last_line = collections.Counter(), "ends 1\n"
        server = self.enterContext(Targets(dict.fromkeys(NAMES, self.respond)))
        self.cluster = Cluster(3, 0, 1, shards=3, replication=1, more=ONLY_LOAD_OF_TEST)
        rules = [{"record": name, "expr": expr} for name, expr in RULES.items()]
        write_json(self.cluster.dir + "/rules.yml", {"groups": [{"name": "g", "interval": "1s", "rules": rules}]})
        job = server.job("j", *NAMES, scrape_interval=INTERVAL)
        write_json(self.cluster.dir + "/prometheus.yml", {"scrape_configs": [job], "rule_files": ["rules.yml"]})
        self.enterContext(self.cluster)
        self.querier = self.cluster.queriers[0]
        self.scraper, self.ruler = self.cluster.add("s1", "scraper"), self.cluster.add("r1", "ruler")
        for node in (self.scraper, self.ruler):
            node.args += ["--prometheus.config", self.cluster.dir + "/prometheus.yml"]
        self.scraper.start()

    def respond(self, request):
        name = request.path[1:]
        self.served[name] += 1
        return "".join('serial{n="%d"} %d\n' % (n, self.served[name]) for n in range(SERIES)) + self.last_line

    def wait_for_scrapes(self, count):
        before = self.served.copy()
        wait_until(lambda: all(self.served[name] >= before[name] + count for name in NAMES))

    def query(self, text, at=None):
        reply = answered(lambda: self.querier.get("/api/v1/query", query=text, time=at or time.time()))
        return reply.json()["data"]["result"]

    def recorded(self, name):
        return [sample for series in self.query(name + "[1h]") for sample in series["values"]]

    def test_nothing_is_lost_and_rules_wait(self):
        wait_until(lambda: len(self.query("serial")) == SERIES * len(NAMES))
        # Shard 0 has the state of the rules.
        homes = [shard["replicas"][0]["node"] for shard in self.cluster.wait_settled()["shards"]]
        away = self.cluster.by_number(next(home for home in homes if home != homes[0]))
        healthy = self.cluster.by_number(homes[0])
        away.kill()

        wait_until(lambda: self.scraper.metrics()["tide_scraper_write_retries_total"])
        applied = healthy.metrics()["tide_ingester_samples_applied_total"]
        wait_until(lambda: healthy.metrics()["tide_ingester_samples_applied_total"] > applied)
        # A target is only scraped again when its last scrape is queued.
        kept = self.served.copy()
        self.wait_for_scrapes(1)
        # An earlier ruler could be at a time whose scrapes are all stored. It would retry that, and not wait.
        self.ruler.start()
        wait_until(lambda: self.ruler.metrics().get(WAITED, 0) > 2000)
        began = time.time()
        wait_until(lambda: self.scraper.metrics()["tide_scraper_queue_bytes"] == 0)
        self.scraper.kill()

        self.last_line = ""
        away.start()
        self.query("serial")
        waited = self.ruler.metrics()[WAITED]
        wait_until(lambda: self.ruler.metrics()[WAITED] > waited + 2000)
        self.scraper.start()
        self.wait_for_scrapes(1)
        ended = time.time()
        wait_until(lambda: any(at > ended for at, _ in self.recorded("all:serial")))

        series = self.query("serial[1h]")
        self.assertEqual(len(series), SERIES * len(NAMES))
        for one in series:
            serials = {int(value) for _, value in one["values"]}
            self.assertLessEqual(set(range(1, kept[one["metric"]["instance"]] + 1)), serials, one["metric"])
        self.assertEqual(self.query("ends"), [])
        for name, expr in RULES.items():
            results = [(at, value) for at, value in self.recorded(name) if at < ended]
            self.assertGreaterEqual(len(results), int(ended - began) - 1)
            self.assertEqual(results, [(at, self.query(expr, at)[0]["value"][1]) for at, _ in results], name)
        wait_until(lambda: self.scraper.metrics()["tide_scraper_queue_disk_bytes"] == 0)


if __name__ == "__main__":
    unittest.main()
