"""The content of heads and blocks across splits: all signals answer the same, count once, and are backed up and
restored."""
import glob
import json
import tempfile
import time
import unittest
import urllib.parse

import backups
import logs
import traces
from cluster import ONLY_LOAD_OF_TEST, Cluster
from noise import write_noise
from tidemark import Tidemark, v1_metadata, v1_series
from traces import CLIENT, MS, SERVER, Span
from waiting import eventually, wait_until

HOUR_MS = 3600000
DAY_MS = 24 * HOUR_MS
NOW_MS = int(time.time()) // 60 * 60000
OLD_MS = (NOW_MS // (14 * DAY_MS) - 2) * 14 * DAY_MS  # In a block range that is over, so it is downsampled.
# Splits cut the big tenant, and move most others whole, because their hashes are higher.
TENANTS = {"big": 120, **{"small-%d" % n: 2 for n in range(6)}}
CONFIG = """
ha: {replica_label: __replica__, cluster_label: cluster}
blocks: {downsample: true}
span_metrics: {interval: %s}
"""


def call(node, path, tenant=None, **params):
    """Sends a POST request until it succeeds."""
    wait_until(lambda: logs.post(node, path + "?" + urllib.parse.urlencode(params), b"", tenant=tenant).status == 204)


def split(cluster, shard):
    count = len(cluster.status()["shards"])
    # The command is refused while a replica still copies blocks, or has not reported yet.
    wait_until(
        lambda: len(cluster.status()["shards"]) > count
        or cluster.cli("split", str(shard), "--wait", check=False)[0] == 0
    )
    cluster.wait_settled()


def write(node, body, tenant):
    wait_until(lambda: node.write(body, tenant=tenant).status == 204)


def write_signals(node, begin_ms):
    """Writes half an hour of samples, exemplars, lines and spans. Each trace gets spans from all calls."""
    for tenant, count in TENANTS.items():
        times = range(begin_ms, begin_ms + HOUR_MS // 2, 300000)
        write(
            node,
            b"".join(
                v1_series(
                    {"__name__": "m", "n": str(n), "only_%d" % (n % 30): "x"},
                    [(ms, float(n + ms % 7)) for ms in times],
                    [({"id": str(n)}, 1.0, times[2])] if begin_ms > OLD_MS else [],
                )
                + v1_metadata("m_%d" % n, 1, "Since %d." % begin_ms)
                for n in range(count)
            ),
            tenant,
        )
        streams = [
            ({"service_name": "s", "n": str(n)}, [(ms * MS + n, "line %d" % ms) for ms in times]) for n in range(count)
        ]
        wait_until(lambda: logs.push(node, streams, tenant).status == 204)
        spans = [Span(n + 1, begin_ms, begin_ms * MS + n * MS, service="s%d" % n) for n in range(count)]
        wait_until(lambda: traces.push(node, spans, tenant).status == 200)


def answers(node, tenant):
    """Returns what a tenant can read, by request."""

    def get(path, **params):
        reply = node.get(path, tenant=tenant, **params)
        if reply.status != 200:
            raise AssertionError("%s %s: %r" % (path, params, reply))
        return reply.json()["data"]

    times = {"start": OLD_MS // 1000, "end": NOW_MS // 1000}
    now = NOW_MS // 1000
    return {
        "samples": get("/api/v1/query", query="m[60d]", time=now),
        "pushdown": get("/api/v1/query", query="sum(count_over_time(m[60d]))", time=now),
        "downsampled": get(
            "/api/v1/query",
            query="sum(sum_over_time(m[2d]))",
            time=(OLD_MS + DAY_MS) // 1000,
            max_source_resolution="1h",
        ),
        "series": get("/api/v1/series", match="m", **times),
        "names": get("/api/v1/labels", **times),
        "values": get("/api/v1/label/n/values", **times),
        "series count": get("/api/v1/query", query="count(last_over_time(m[60d]))", time=now),
        "exemplars": get("/api/v1/query_exemplars", query="m", start=now - 86400, end=now),
        "metadata": get("/api/v1/metadata"),
        "lines": logs.entries(node, '{service_name="s"}', OLD_MS * MS, NOW_MS * MS, tenant),
        "line count": get("/loki/api/v1/query", query='sum(count_over_time({service_name="s"}[1d]))', time=NOW_MS * MS)[
            "result"
        ],
        "streams": get("/loki/api/v1/label/n/values", start=OLD_MS * MS, end=NOW_MS * MS),
        "search": traces.search(node, OLD_MS * MS, NOW_MS * MS, tenant),
        "span count": [
            series["samples"]
            for series in node.get(
                "/tempo/api/metrics/query_range",
                tenant=tenant,
                q="{} | count_over_time()",
                start=now - 86400,
                end=now,
                step="1d",
            ).json()["series"]
        ],
        "lookups": [traces.trace(node, n + 1, tenant) for n in range(0, TENANTS[tenant], 17)],
        "services": get("/jaeger/api/services"),
    }


def blocks(node):
    return node.get("/api/v1/admin/blocks").json()["data"]


class SplitBlocks(unittest.TestCase):
    maxDiff = 2000

    def check(self, node, expected):
        for tenant, wanted in expected.items():
            for request, answer in answers(node, tenant).items():
                self.assertEqual(answer, wanted[request], "%s of %s" % (request, tenant))

    def test_all_signals_answer_the_same(self):
        with tempfile.TemporaryDirectory() as place, Cluster(
            distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST + CONFIG % "0s"
        ) as cluster:
            distributor, querier = cluster.distributors[0], cluster.queriers[0]
            write_signals(distributor, OLD_MS)
            write_noise(distributor, OLD_MS, 16, 1000, "big")
            write_signals(distributor, NOW_MS - 3 * HOUR_MS)
            call(querier, "/api/v1/admin/compact", wait="true")
            call(querier, "/api/v1/admin/tsdb/delete_series", "big", **{"match[]": 'm{n=~"1.*"}'})
            call(querier, "/loki/api/v1/delete", "big", query='{n=~"2.*"}', start=0)
            write_signals(distributor, NOW_MS - 2 * HOUR_MS)
            expected = {tenant: answers(querier, tenant) for tenant in TENANTS}
            self.assertEqual([request for request, answer in expected["big"].items() if not answer], [])
            before = blocks(querier)["blocks"]

            for shard in (0, 1, 0):
                split(cluster, shard)
            self.assertGreater(blocks(querier)["blocks"], before)
            for tenant in ("big", "small-*"):
                self.assertTrue(
                    glob.glob("%s/blocks/%s/[1-9]/*.block" % (cluster.ingesters[0].data_dir, tenant)),
                    "no new shard has " + tenant,
                )
            self.check(querier, expected)
            cluster.compare_digests()

            backups.run("backup", querier, place)
            with Tidemark(config="shards: 3\n" + ONLY_LOAD_OF_TEST + CONFIG % "0s") as alone:
                backups.run("restore", alone, place)
                self.check(alone, expected)
                call(alone, "/api/v1/admin/compact", wait="true")
                restored = blocks(alone)

            call(querier, "/api/v1/admin/compact", wait="true")
            self.check(querier, expected)
            # No block has data of another shard any more.
            for total in ("samples", "logLines", "spans"):
                self.assertEqual(blocks(querier)[total], restored[total], total)

            call(querier, "/api/v1/admin/tsdb/delete_series", "big", **{"match[]": "m"})
            call(querier, "/loki/api/v1/delete", "big", query='{service_name="s"}', start=0)
            call(querier, "/api/v1/admin/traces/delete", "big", start=0)
            deleted = answers(querier, "big")
            self.assertEqual([deleted["series"], deleted["lines"], deleted["search"]], [[], [], []])
            with backups.start("restore", querier, place, "--tenant", "big") as restore:
                for shard in (3, 1):  # They have only keys of this tenant.
                    split(cluster, shard)
                said = restore.communicate(timeout=300)[0]
            self.assertEqual(restore.returncode, 0, said)
            self.check(querier, expected)

    def test_the_state_of_writes_goes_with_its_series(self):
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST + CONFIG % "1s") as cluster:
            distributor, querier = cluster.distributors[0], cluster.queriers[0]
            begin_ms = NOW_MS - HOUR_MS

            def scrape(tenant, replica, ms, value):
                write(
                    distributor,
                    b"".join(
                        v1_series(
                            {"__name__": "ha", "n": str(n), "cluster": "c", "__replica__": replica}, [(ms, value)]
                        )
                        for n in range(TENANTS[tenant])
                    ),
                    tenant,
                )

            def add(tenant, ms):
                points = [
                    {
                        "timeUnixNano": str(ms * MS),
                        "asDouble": 1,
                        "attributes": [{"key": "n", "value": {"intValue": n}}],
                    }
                    for n in range(TENANTS[tenant])
                ]
                body = json.dumps(
                    {
                        "resourceMetrics": [
                            {
                                "scopeMetrics": [
                                    {
                                        "metrics": [
                                            {
                                                "name": "delta",
                                                "sum": {"aggregationTemporality": 1, "dataPoints": points},
                                            }
                                        ]
                                    }
                                ]
                            }
                        ]
                    }
                )
                reply = wait_until(
                    lambda: (
                        reply := logs.post(distributor, "/v1/metrics", body, "application/json", tenant=tenant)
                    ).status
                    == 200
                    and reply
                )
                self.assertEqual(reply.json(), {})

            def send(tenant, numbers):
                """Span 1 of each trace is a client, and the others are its servers."""
                spans = [
                    Span(
                        n + 1,
                        number,
                        begin_ms * MS,
                        20 * MS,
                        "a" if number == 1 else "b",
                        "get",
                        99 if number == 1 else 1,
                        CLIENT if number == 1 else SERVER,
                    )
                    for n in range(TENANTS[tenant])
                    for number in numbers
                ]
                wait_until(lambda: traces.push(distributor, spans, tenant).status == 200)

            def total(tenant, query):
                return sum(
                    float(series["value"][1]) for series in querier.query("sum(%s)" % query, time.time(), tenant)
                )

            rounds = 4
            for step in range(1, rounds + 1):
                for tenant in TENANTS:
                    # `b` is preferred. `a` would fill the flushed time of a series that had lost its state.
                    if step > 1:
                        scrape(tenant, "a", begin_ms + 20000, 100.0)
                        scrape(tenant, "a", begin_ms + (step - 1) * 15000 + 5000, 100.0)
                        add(tenant, begin_ms + (step - 1) * 15000)
                    scrape(tenant, "b", begin_ms + step * 15000, 1.0)
                    add(tenant, begin_ms + step * 15000)
                    send(tenant, range(1, step + 1))
                    write(
                        distributor,
                        b"".join(v1_metadata("m_%d" % n, 1, "Step %d." % step) for n in range(TENANTS[tenant])),
                        tenant,
                    )
                if step == 2:  # The series become idle, and the totals are not empty.
                    call(querier, "/api/v1/admin/compact", wait="true")
                    eventually(
                        lambda: self.assertEqual(total("big", "traces_spanmetrics_calls_total"), 2 * TENANTS["big"])
                    )
                if step < rounds:
                    split(cluster, step // 2)

            for tenant, count in TENANTS.items():
                self.assertEqual(total(tenant, "sum_over_time(ha[1d])"), rounds * count, tenant)
                self.assertEqual(total(tenant, "increase(delta[1d])"), rounds * count, tenant)
                metadata = querier.get("/api/v1/metadata", tenant=tenant).json()["data"]
                self.assertEqual(
                    [[entry["help"] for entry in metadata["m_%d" % n]] for n in range(count)],
                    [["Step %d." % rounds]] * count,
                    tenant,
                )
                # Each shard counts these after all others.
                wait_until(
                    lambda: traces.push(
                        distributor, [Span(n + 1, 50, begin_ms * MS, service="last") for n in range(count)], tenant
                    ).status
                    == 200
                )

            def check_counts(tenant, count):
                """The series are in several shards, which do not store the samples of one interval at once."""
                for query, expected in (
                    ('traces_spanmetrics_calls_total{service="last"}', count),
                    ('traces_spanmetrics_calls_total{service!="last"}', rounds * count),
                    ('traces_service_graph_request_total{client="a"}', (rounds - 1) * count),
                ):
                    self.assertEqual(total(tenant, query), expected, (tenant, query))

            for tenant, count in TENANTS.items():
                eventually(lambda: check_counts(tenant, count))
                self.assertEqual(total(tenant, "resets(traces_spanmetrics_calls_total[1h])"), 0, tenant)
            cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
