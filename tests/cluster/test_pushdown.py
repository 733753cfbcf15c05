"""A cluster evaluates parts of queries on its ingesters. The results are those of a single process, byte for byte, over
samples in memory and in blocks, and little data travels for them."""
import random
import threading
import time
import unittest

from cluster import Cluster, Node
from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S, answered

START_MS = 1_700_000_000_000
SCRAPES = 240
INTERVAL_MS = 15_000
JOBS = 6
TENANTS = "anonymous|b"
JOIN = 'sum by (code) (rate(requests_total[5m]) * on (instance) group_left load{job="1"})'
PARTS = [  # The ingesters evaluate all of these, so the querier selects no series.
    "sum by (job) (rate(requests_total[5m]))",
    "avg(load)",
    "stddev by (job) (load)",
    "min(load) + max(load)",
    'count_values by (job) ("v", load > bool 50)',
    "topk(3, load)",
    "histogram_quantile(0.9, sum by (job, le) (rate(seconds_bucket[5m])))",
    "max_over_time(sum(rate(requests_total[1m]))[30m:1m])",
    'sum(rate(requests_total{code="500"}[5m])) / sum(rate(requests_total[5m]))',
    "quantile by (job) (0.9, load)",
    "sum(load - load offset 10m)",
    'rate(requests_total{job="1"}[10m])',
    "sort_desc(load @ 1700001000 > scalar(avg(load)))",
    "absent(nothing)",
    JOIN,
    'sum by (class) (label_replace(requests_total, "class", "${1}xx", "code", "(.).."))',
    "load > 90 and on (instance) seconds_bucket",
]
OTHERS = [
    'requests_total{job="2"}[2m]',
    'count(requests_total) + on () group_right requests_total{job="3"}',
]


def bodies():
    rng = random.Random(3)
    series = []
    for target in range(30):
        base = {"instance": "10.0.0.%d:80" % target, "job": str(target % JOBS)}
        series += [{**base, "__name__": "requests_total", "code": code} for code in ("200", "500")]
        series += [{**base, "__name__": "seconds_bucket", "le": le} for le in ("0.1", "1", "+Inf")]
        series.append({**base, "__name__": "load"})
    values = [0.0] * len(series)
    for first in range(0, SCRAPES, 60):
        body = b""
        for i, labels in enumerate(series):
            samples = []
            for scrape in range(first, first + 60):
                gauge = labels["__name__"] == "load"
                values[i] = rng.random() * 100 if gauge else values[i] + rng.randrange(100) / 7
                samples.append((START_MS + scrape * INTERVAL_MS + i % 7, values[i]))
            body += v1_series(labels, samples)
        yield body


def evaluated(node):
    """Returns the statistics of all evaluated nodes of a tree, without their times."""
    if isinstance(node, list):
        return [stats for one in node for stats in evaluated(one)]
    if not isinstance(node, dict):
        return []
    own = [(node["stats"]["series"], node["stats"]["samplesRead"])] if "stats" in node else []
    return own + evaluated([value for key, value in node.items() if key != "stats"])


class Parts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.alone = Tidemark()
        cls.cluster = Cluster(distributors=1, queriers=1, shards=7)
        try:
            cls.alone.start()
            cls.cluster.start()
            cls.cluster.wait_settled()
            cls.querier = cls.cluster.queriers[0]
            for node in (cls.alone, cls.cluster.distributors[0]):
                for body in bodies():
                    assert node.write(body).status == 204
                    assert node.write(body, tenant="b").status == 204
        except BaseException:
            cls.cluster.show_logs()
            cls.tearDownClass()
            raise

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()
        cls.alone.close()

    def ask(self, query):
        """Asks both, compares the answers, and returns the bytes of the range query."""
        end = START_MS // 1000 + SCRAPES * INTERVAL_MS // 1000
        length = 0
        for path, times in (
            ("query", {"time": end - 60}),
            ("query_range", {"start": end - 2400, "end": end, "step": 40}),
        ):
            if path == "query_range" and query.endswith("]"):
                continue
            want, got = (node.get("/api/v1/" + path, query=query, **times) for node in (self.alone, self.querier))
            self.assertEqual((want.status, got.status), (200, 200), "%s: %r %r" % (query, want, got))
            self.assertIn(b'"result":[{', want.body, query)
            self.assertEqual(got.body, want.body, query)
            length = len(got.body)
        return length

    def test_results_are_those_of_one_process(self):
        before = sum(node.metrics()["tide_shardrpc_read_batches_served_total"] for node in self.cluster.ingesters)
        for query in PARTS:
            self.ask(query)
        after = sum(node.metrics()["tide_shardrpc_read_batches_served_total"] for node in self.cluster.ingesters)
        self.assertEqual(after, before, "samples were sent")
        for query in OTHERS:
            self.ask(query)

    def test_a_selector_is_not_taken_for_the_scan_of_an_equal_range(self):
        """Only blocks have summaries of windows."""
        for node in self.alone, self.querier:
            self.assertEqual(node.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        for function in "max", "min", "avg":
            self.ask(function + "_over_time(load[20m]) - on (instance) load")

    def test_a_stored_tenant_label_has_another_name_across_tenants(self):
        body = v1_series({"__name__": "stored", "__tenant_id__": "z"}, [(START_MS, 1.0)])
        self.assertEqual(self.cluster.distributors[0].write(body, tenant="b").status, 204)
        name = "original___tenant_id__"
        self.assertEqual(len(self.querier.query('stored{%s="z"}' % name, START_MS / 1000, TENANTS)), 1)
        self.assertIn(name, self.querier.get("/api/v1/labels", TENANTS, start=0).json()["data"])
        self.assertEqual(self.querier.get("/api/v1/label/%s/values" % name, TENANTS, start=0).json()["data"], ["z"])

    def test_the_optimizer_shows_its_rules_and_can_be_turned_off(self):
        for optimize, rules, series in (("true", ["dynamic_filter", "broadcast_join"], 15), ("false", None, 65)):
            params = {"query": JOIN, "time": START_MS // 1000 + 600, "optimize": optimize}
            tree = self.querier.get("/api/v1/explain", **params).json()["data"]["tree"]
            self.assertEqual(tree["expr"]["plan"].get("rules"), rules)
            self.assertEqual(tree["plan"]["evaluatedBy"], "ingesters" if rules else "querier")
            stats = self.querier.get("/api/v1/query", **params, stats=1).json()["data"]["stats"]
            self.assertEqual(stats["samples"]["seriesRead"], series)

    def test_cached_results_of_joins_follow_the_other_side(self):
        times = {"start": START_MS // 1000 + 600, "end": START_MS // 1000 + 840, "step": 60}
        join = "load and on (instance) chosen"
        for n in range(3):
            body = v1_series({"__name__": "chosen", "instance": "10.0.0.%d:80" % n}, [(START_MS + 600_000, 1.0)])
            for node in (self.alone, self.cluster.distributors[0]):
                self.assertEqual(node.write(body).status, 204)
            for node in (self.alone, self.querier):
                for query in (join, "sum by (instance) (%s)" % join):
                    self.assertEqual(
                        len(node.get("/api/v1/query_range", query=query, **times).json()["data"]["result"]), n + 1
                    )

    def test_long_queries_over_churn_are_split_and_evaluated_by_the_ingesters(self):
        """A matrix of all pods and steps would have 80 MB. Each pod lives for five steps."""
        pods, first = 1400, START_MS // 1000 - 7 * 86400
        body = b"".join(
            v1_series(
                {"__name__": name, "pod": str(pod)}, [((first + 300 * pod + 60 * i) * 1000, value) for i in range(5)]
            )
            for pod in range(pods)
            for name, value in (("used", float(pod)), ("limit", 2.0))
        )
        for node in (self.alone, self.cluster.distributors[0]):
            self.assertEqual(node.write(body, tenant="churn").status, 204)
        times = {"start": first, "end": first + 300 * pods - 60, "step": 60, "lookback_delta": 30}
        sent = sum(node.metrics()["tide_shardrpc_read_batches_served_total"] for node in self.cluster.ingesters)
        for query in ("sum(used / limit)", "sum by (pod) (used) / 2"):
            for node in (self.alone, self.querier):
                before = node.metrics()["tide_promql_split_intervals_total"]
                data = node.get("/api/v1/query_range", tenant="churn", query=query, **times).json()["data"]
                points = sorted((at, float(value)) for series in data["result"] for at, value in series["values"])
                self.assertEqual(len(points), 5 * pods, query)
                for step, point in enumerate(points):
                    self.assertEqual(point, (first + 60 * step, step // 5 / 2), query)
                self.assertGreater(node.metrics()["tide_promql_split_intervals_total"], before, query)
        self.assertEqual(
            sum(node.metrics()["tide_shardrpc_read_batches_served_total"] for node in self.cluster.ingesters), sent
        )

    def test_sums_take_few_bytes(self):
        before = self.querier.metrics()["tide_promql_pushdown_received_bytes_total"]
        self.ask(PARTS[0])
        got = self.querier.metrics()["tide_promql_pushdown_received_bytes_total"] - before
        self.assertGreater(got, 0)
        # From each ingester, 61 steps and one more for each job, with an exact sum for each.
        self.assertLess(got, 3 * (JOBS * 62 * 20 + 4096))

    def test_statistics_do_not_depend_on_who_evaluates(self):
        end = START_MS // 1000 + SCRAPES * INTERVAL_MS // 1000
        for query in PARTS + OTHERS[1:]:
            params = {"query": query, "start": end - 2400, "end": end, "step": 40, "stats": "all"}
            want, got = (
                node.get("/api/v1/query_range", **params).json()["data"]["stats"] for node in (self.alone, self.querier)
            )
            for key in ("totalQueryableSamples", "totalQueryableSamplesPerStep", "samplesRead"):
                self.assertEqual(got["samples"][key], want["samples"][key], "%s of %s" % (key, query))
            self.assertEqual([part["evaluatedBy"] for part in want["subexpressions"]], ["querier"])
            self.assertEqual({part["evaluatedBy"] for part in got["subexpressions"]}, {"ingesters", "querier"}, query)
            self.assertEqual(sum(part["samplesRead"] for part in got["subexpressions"]), got["samples"]["samplesRead"])
            self.assertEqual(evaluated(got["tree"]), evaluated(want["tree"]), query)
            self.assertEqual(
                sum(samples for _, samples in evaluated(got["tree"])), got["samples"]["samplesRead"], query
            )
            self.assertGreater(got["tree"]["stats"]["evalTime"], 0, query)
            for node, stats in ((self.alone, want), (self.querier, got)):
                plan = node.get("/api/v1/explain", **params).json()["data"]
                # A chunk with timestamps of its own is counted as a whole, since it is not decoded.
                self.assertGreaterEqual(plan["samplesMax"], stats["samples"]["samplesRead"], query)
                if "dynamic_filter" not in str(plan):  # What it omits depends on samples.
                    self.assertLess(plan["samplesMax"], 2 * stats["samples"]["samplesRead"] + 1, query)
                for most, used in (("seriesMax", "seriesRead"), ("bytesMax", "bytesRead")):
                    self.assertGreaterEqual(plan[most], stats["samples"][used], query)

    def test_parts_may_be_for_several_tenants(self):
        end = START_MS // 1000 + SCRAPES * INTERVAL_MS // 1000
        for query in (
            "sum by (__tenant_id__, job) (rate(requests_total[5m]))",
            'avg(load{__tenant_id__!="b"})',
            "topk(3, load)",
            'load{job="1",__tenant_id__="b"}',
        ):
            params = {"query": query, "start": end - 2400, "end": end, "step": 40}
            before = self.querier.metrics()["tide_promql_pushdowns_total"]
            want, got = (
                node.get("/api/v1/query_range", tenant=TENANTS, **params) for node in (self.alone, self.querier)
            )
            self.assertEqual((want.status, got.status), (200, 200), (want, got))
            self.assertIn(b'"result":[{', want.body, query)
            self.assertEqual(got.body, want.body, query)
            self.assertGreater(self.querier.metrics()["tide_promql_pushdowns_total"], before, query)
            want, got = (
                node.get("/api/v1/explain", tenant=TENANTS, **params).json()["data"]
                for node in (self.alone, self.querier)
            )
            self.assertGreater(want["seriesMax"], 0)
            self.assertEqual(got["seriesMax"], want["seriesMax"], query)
            self.assertGreater(got["samplesMax"], 0)

    def ingesters_tell(self, metric):
        return [ingester.metrics()[metric] for ingester in self.cluster.ingesters]

    def work_since(self, before):
        """Returns the CPU seconds of the ingesters that have used the least and the most."""
        used = [now - then for now, then in zip(self.ingesters_tell("process_cpu_seconds_total"), before)]
        return min(used), max(used)

    def test_ingesters_stop_working_for_a_canceled_query(self):
        """Otherwise each of them would go on for many seconds."""
        end = START_MS // 1000 + SCRAPES * INTERVAL_MS // 1000
        query = 'max_over_time(sum(quantile_over_time(0.9, {job!=""}[50m]))[1h:1ms])'
        replies = []
        client = threading.Thread(
            target=lambda: replies.append(self.querier.get("/api/v1/query", query=query, time=end))
        )
        before = self.ingesters_tell("process_cpu_seconds_total")
        client.start()
        try:
            while self.work_since(before)[0] < 0.3:
                self.assertTrue(client.is_alive(), replies)
        finally:
            for item in self.querier.get("/api/v1/status/active_queries").json()["data"]:
                self.querier.request("DELETE", "/api/v1/status/active_queries/" + item["id"])
            client.join()
        self.assertEqual(replies[0].status, 503, replies[0])
        before = self.ingesters_tell("process_cpu_seconds_total")
        while any(self.ingesters_tell("tide_shardrpc_reads_in_flight")):
            self.assertLess(self.work_since(before)[1], 3)

    def test_the_loss_of_ingesters_changes_no_result(self):
        """One ingester hangs, and later another one crashes, while queries run. Each query returns the right result or
        an error in time."""
        end = START_MS // 1000 + SCRAPES * INTERVAL_MS // 1000
        times = {"query": PARTS[0], "start": end - 2400, "end": end, "step": 40, "timeout": "4s"}
        want = answered(lambda: self.alone.get("/api/v1/query_range", **times)).body
        right = 0
        for ingester, stop in ((self.cluster.ingesters[0], Node.suspend), (self.cluster.ingesters[1], Node.kill)):
            stop(ingester)
            until = time.monotonic() + TIMEOUT_S
            while time.monotonic() < until:
                began = time.monotonic()
                got = self.querier.get("/api/v1/query_range", **times)
                self.assertLess(time.monotonic() - began, 30)
                if got.status == 200:
                    self.assertEqual(got.body, want)
                    right += 1
                    break
                self.assertEqual(got.status, 503, got)
            if ingester.alive():
                ingester.resume()
            self.cluster.wait_ready()
        self.assertEqual(right, 2, "the cluster did not recover")


if __name__ == "__main__":
    unittest.main()
