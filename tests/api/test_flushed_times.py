"""A sample for a time that is in a block meets the same rule as one in the head."""

import concurrent.futures
import contextlib
import os
import tempfile
import time
import unittest

import backups
from cluster import Cluster
from object_store import KEYS, Proxy, Server, say
from tidemark import Tidemark, histogram, v1_series
from waiting import wait_until

NOW = int(time.time())
OLD = NOW - 14 * 86400 - 3600  # No compaction joins it with the present, on any date.
LOOKUPS = "tide_ingester_block_lookups_total"


class Case(unittest.TestCase):
    def start(self, config="", **options):
        self.tide = self.enterContext(Tidemark(config="shards: 1\nself_scrape: {interval: 0s}\n" + config, **options))
        return self.tide

    def flush(self):
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)

    def crash(self):
        self.tide.kill()
        self.tide.start()

    def write(self, samples, status=204, name="m", **labels):
        reply = self.tide.write(v1_series({"__name__": name, **labels}, [(s * 1000, float(v)) for s, v in samples]))
        self.assertEqual(reply.status, status, reply)

    def stored(self, name="m"):
        (series,) = self.tide.query(name + "[30d]", NOW + 600)
        return [(at, float(value)) for at, value in series["values"]]


class Values(Case):
    def test_an_equal_value_is_a_duplicate_and_another_one_is_refused(self):
        self.start()
        for begin in OLD, NOW - 100:
            name = f"m{begin}"
            self.write([(begin, 5), (begin + 20, 6)], name=name)
            for step in self.flush, self.crash:
                step()
                self.write([(begin, 5)], name=name)
                self.write([(begin, 9), (begin + 10, 7), (begin + 20, 1)], 400, name)
                self.assertEqual(self.stored(name), [(begin, 5), (begin + 10, 7), (begin + 20, 6)])

    def test_so_are_histograms(self):
        def send(count):
            record = histogram(OLD * 1000, count, 1.0, positive=[(0, [count])])
            return self.tide.write(v1_series({"__name__": "m"}, [], histograms=[record])).status

        self.start()
        self.assertEqual(send(3), 204)
        self.flush()
        self.assertEqual([send(3), send(4)], [204, 400])
        self.write([(OLD, 3)], 400)
        self.assertEqual(self.tide.query("histogram_count(m)", OLD)[0]["value"][1], "3")

    def test_a_deleted_value_can_be_corrected(self):
        self.start()
        self.write([(OLD, 5)])
        self.flush()
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=m").status, 204)
        self.write([(OLD, 2)])
        self.flush()
        self.assertEqual(self.stored(), [(OLD, 2)])

    def test_the_last_point_of_influxdb_counts(self):
        self.start()
        for number, value in enumerate([5, 9, 5, 2, 7, 1]):
            self.assertEqual(self.tide.request("POST", "/write?precision=s", f"m v={value} {OLD}").status, 204)
            for step in [(self.flush, self.crash), (self.crash,), (self.crash, self.flush)][number % 3]:
                self.assertEqual(self.stored("m_v"), [(OLD, value)])
                step()
        self.assertEqual(self.stored("m_v"), [(OLD, 1)])
        self.assertEqual(self.tide.query("start_timestamp(m_v)", OLD)[0]["value"][1], "0")

    def test_writes_on_time_look_into_no_block(self):
        self.start()
        self.write([(NOW - 100, 1)])
        self.flush()
        self.write([(int(time.time()) + 2, 2)])
        self.assertEqual(self.tide.metrics().get(LOOKUPS, 0), 0)
        self.write([(NOW - 100, 1)])
        self.assertEqual(self.tide.metrics()[LOOKUPS], 1)

    def test_a_few_series_of_a_large_metric_are_found_by_their_labels(self):
        self.start()
        labels = [{"id": f"{n:0500}", **more} for n in range(2000) for more in ({}, {"more": "x"})]
        body = b"".join(v1_series({"__name__": "m", **one}, [(OLD * 1000, float(n))]) for n, one in enumerate(labels))
        self.assertEqual(self.tide.write(body).status, 204)
        self.flush()
        for n in 0, 1, 1234, 3999:
            self.write([(OLD, n)], **labels[n])
            self.write([(OLD, n + 1)], 400, **labels[n])
        self.write([(OLD, 1)], id=labels[0]["id"], more="y")
        self.write([(OLD, 1)], more="x")
        self.assertEqual(self.tide.query("count(m)", OLD)[0]["value"][1], "4002")

    def test_a_backlog_behind_the_first_flush_of_a_leader_looks_into_no_block(self):
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=1, shards=1, replication=1) as cluster:
            (self.tide,) = cluster.nodes.values()
            self.write([(NOW - 100, 1)])
            self.write([(NOW, 1)], name="on_time")
            self.flush()
            self.write([(NOW - 50, 2)])
            self.assertEqual(self.tide.metrics().get(LOOKUPS, 0), 0)
            self.write([(NOW - 100, 3)], 400)

    def test_the_time_of_a_lost_block_can_be_written_again(self):
        self.start()
        self.write([(OLD, 5)])
        self.flush()
        (block,) = self.tide.block_files()
        self.tide.stop()
        os.remove(block)
        before = self.tide.start().wait_for("/-/ready").metrics().get("tide_ingester_samples_applied_total", 0)
        self.write([(OLD, 5)])
        self.assertEqual(self.tide.metrics()["tide_ingester_samples_applied_total"] - before, 1)

    def test_only_writes_for_old_blocks_wait_for_the_bucket(self):
        swift = self.enterContext(contextlib.closing(Server()))
        proxy = self.enterContext(contextlib.closing(Proxy(swift.port)))
        env = {**KEYS, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{proxy.port}", "no_proxy": "*"}
        self.start("blocks: {store: 's3://blocks/x'}\n", env=env)
        self.write([(OLD, 5), (NOW - 100, 5)])
        self.flush()
        self.tide.await_idle()
        proxy.always["GET"] = say(503)
        self.crash()
        self.write([(NOW - 100, 9)], 400)
        self.write([(OLD, 9)], 503)
        del proxy.always["GET"]
        wait_until(lambda: self.tide.write(v1_series({"__name__": "m"}, [(OLD * 1000, 9.0)])).status == 400)


class Pairs(Case):
    def scrape(self, replica, seconds):
        self.write([(s, s - OLD) for s in seconds], name="m", job="j", instance="i", cluster="c", __replica__=replica)

    def times(self):
        return [at for at, _ in self.stored()]

    def test_a_backlog_of_any_age_fills_only_the_gaps(self):
        self.start()
        scrapes = range(OLD, OLD + 600, 15)
        self.scrape("a", [*scrapes[:10], *scrapes[14:]])
        self.flush()
        self.crash()
        for _ in "sent", "repeated":
            self.scrape("b", [s + 4 for s in scrapes[:-1]])
            self.assertEqual(self.times(), [*scrapes[:10], *(s + 4 for s in scrapes[10:14]), *scrapes[14:]])
            self.flush()

    def test_samples_without_the_label_are_duplicates_too(self):
        self.start()
        scrapes = range(NOW - 900, NOW - 300, 15)
        self.scrape("a", scrapes)
        self.flush()
        self.write([(s + 4, 0) for s in scrapes[:-1]], job="j", instance="i", cluster="c")
        self.assertEqual(self.times(), list(scrapes))

    def test_rare_scrapes_count_once(self):
        self.start()
        scrapes = range(NOW - 6 * 3600, NOW - 3600, 600)
        self.scrape("a", scrapes)
        self.scrape("b", [s + 300 for s in scrapes])
        before = self.times()
        self.assertEqual(len(before), len(scrapes))
        self.flush()
        self.assertEqual(self.times(), before)

    def preferred_first(self):
        for replica in "ab":
            self.write([(NOW, ord(replica))], name="probe", instance="i", job="j", cluster="c", __replica__=replica)
        order = "ab" if self.stored("probe")[0][1] == ord("a") else "ba"
        self.tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=probe")
        return order

    def test_a_backup_waits_for_the_preferred_replica(self):
        self.start()
        preferred, other = self.preferred_first()
        probes = self.tide.block_stats()["samples"]
        now = int(time.time())
        scrapes = range(now - 240, now + 1, 30)
        self.scrape(preferred, scrapes[:4])
        self.scrape(other, [s - 10 for s in scrapes[1:]])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            backup = pool.submit(self.tide.request, "POST", "/api/v1/admin/backup")
            self.assertFalse(concurrent.futures.wait([backup], timeout=2).done)
            self.scrape(preferred, scrapes[4:])
            self.assertEqual(backup.result().status, 200)
        self.assertEqual(self.times(), list(scrapes))
        self.assertEqual(self.tide.block_stats()["samples"], probes + len(scrapes))

    def test_the_present_rate_does_not_dip_when_a_replica_stops(self):
        self.start()
        stopping, staying = self.preferred_first()
        for second in range(NOW - 900, NOW - 180, 10):
            phase = (second - NOW) % 30
            if phase == 20 or (phase == 0 and second <= NOW - 300):
                self.scrape(staying if phase else stopping, [second])
            for window in ("2m", "5m") if second > NOW - 300 else ():
                (series,) = self.tide.query(f"rate(m[{window}])", second + 5)
                self.assertAlmostEqual(float(series["value"][1]), 1, delta=0.01, msg=(second - NOW, window))


class Downsampled(Case):
    def test_restored_aggregates_hide_no_raw_samples_and_add_up_deltas(self):
        first = (NOW // 86400 - 100) * 86400
        minutes = range(first + 60, first + 2 * 86400 + 1, 60)
        config = "retention: %s\nblocks: {downsample: true, retention_5m: 1y, retention_1h: 1y}\n"
        source = self.start(config % "0s")
        self.write([(s, 10) for s in minutes])
        self.write([(s, 2) for s in minutes], name="orders_total", __temporality__="delta")
        self.flush()
        source.stop()
        source.args += ["--set", "retention=30d"]
        source.start()
        wait_until(lambda: source.block_stats()["samples"] == 0)
        folder = self.enterContext(tempfile.TemporaryDirectory())
        backups.run("backup", source, folder)

        target = self.start(config % "0s")
        raw = [(s, 940 if s % 3600 == 600 else 10) for s in minutes[1440:]]
        self.write(raw)
        self.flush()
        backups.run("restore", target, folder)
        (series,) = target.query("m[1d]", minutes[-1])
        self.assertEqual([(at, float(value)) for at, value in series["values"]], raw)
        for query, value in ("count_over_time(m[2d])", "2880"), ("increase(orders_total[1d])", "2880"):
            self.assertEqual(target.query(query, minutes[-1])[0]["value"][1], value, query)


if __name__ == "__main__":
    unittest.main()
