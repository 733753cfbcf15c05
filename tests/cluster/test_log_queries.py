"""A cluster evaluates LogQL on its ingesters. The results are those of a single process, over lines in memory and in
blocks, and PromQL can join them with metrics."""
import random
import time
import unittest

import logs
from cluster import Cluster
from log_lifecycle import block_status
from logs import S
from tidemark import Tidemark, v1_series
from waiting import answered

START = (int(time.time()) // 3600 - 3) * 3600
END = START + 1200
ALL = '{app=~".+"}'
METRIC_QUERIES = [
    'sum by (app) (count_over_time(%s |= "error" [5m]))' % ALL,
    "bytes_rate(%s | drop trace [90s] offset 1m)" % ALL,
    "avg_over_time(%s | logfmt | unwrap took [3m]) by (level)" % ALL,
    "stddev_over_time(%s | logfmt | unwrap took [3m]) by ()" % ALL,
    "quantile_over_time(0.9, %s | logfmt | unwrap took [10m]) by (app)" % ALL,
    "last_over_time(%s | logfmt | unwrap took [1m]) by (app)" % ALL,
    "rate_counter(%s | logfmt took | drop trace | unwrap took [5m])" % ALL,
    'topk(2, sum by (pod) (rate(%s[2m]))) / on () group_left sum(rate(%s | trace="7" [2m]))' % (ALL, ALL),
    'absent_over_time({app="0"} |= "took=0.1" [10s])',
]
ERRORS = 'sum by (app) (count_over_time({app="1"} |= "error" [1h]))'


def streams(seed):
    """Many lines share a timestamp, within a stream and between streams."""
    rng = random.Random(seed)
    return [
        (
            {"app": str(pod % 3), "pod": str(pod)},
            [
                (
                    rng.randrange(START, END, 5) * S,
                    "level=%s took=%r" % (rng.choice(["info", "info", "error"]), rng.random()),
                    {"trace": str(rng.randrange(10))},
                )
                for _ in range(40)
            ],
        )
        for pod in range(12)
    ]


class LogQueries(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.alone = Tidemark()
        cls.addClassCleanup(cls.alone.close)
        cls.cluster = Cluster(ingesters=2, all_roles=1, distributors=0, queriers=1, shards=5)
        cls.addClassCleanup(cls.cluster.close)
        cls.alone.start()
        cls.cluster.start()
        cls.cluster.wait_settled()
        cls.writers = [cls.alone, cls.cluster.nodes["a1"]]
        cls.readers = cls.writers + [cls.cluster.nodes["q1"]]  # One querier has shards of its own, and one has none.

    def push(self, tenant, pushed):
        for node in self.writers:
            reply = answered(lambda: logs.push(node, pushed, tenant=tenant))
            self.assertEqual(reply.status, 204, reply)

    def ask(self, tenant, path, **params):
        """Returns the answer on which all processes agree, without its statistics."""
        answers = [
            logs.get(node, path, tenant, **{"start": START * S, "end": END * S, **params}) for node in self.readers
        ]
        answers = [answer["result"] if isinstance(answer, dict) else answer for answer in answers]
        self.assertTrue(answers[0], params)
        self.assertEqual(answers[1:], answers[:1] * 2, params)
        return answers[0]

    def ask_all(self, tenant):
        answers = [self.ask(tenant, "query_range", query=query, step=40) for query in METRIC_QUERIES]
        for direction in ("forward", "backward"):
            answers += [
                self.ask(
                    tenant,
                    "query_range",
                    query=ALL + ' | logfmt | level="error"',
                    direction=direction,
                    limit=25,
                    **more,
                )
                for more in ({}, {"interval": 30})
            ]
        return answers + [
            self.ask(tenant, "labels"),
            self.ask(tenant, "patterns", query=ALL, step=40),
            self.ask(tenant, "label/pod/values", query='{app="1"}'),
            self.ask(tenant, "series", **{"match[]": '{app!="1", pod=~".+"}'}),
        ]

    def compact(self):
        for node in self.writers:
            reply = answered(lambda: node.request("POST", "/api/v1/admin/compact?wait=true"))
            self.assertEqual(reply.status, 204, reply)
            self.assertGreater(block_status(node)["blocks"], 0)

    def test_results_are_those_of_one_process_in_memory_and_in_blocks(self):
        self.push("a", streams(1))
        self.push("b", streams(2))
        in_memory = self.ask_all("a")
        self.compact()
        self.push("a", streams(1)[:6])  # They count once.
        self.assertEqual(self.ask_all("a"), in_memory)
        self.push("a", streams(3))
        self.assertNotEqual(self.ask_all("a|b"), in_memory)
        self.assertNotIn("tide_logs_query_lines_total", self.readers[2].metrics())

    def test_late_lines_reach_cached_results_and_promql(self):
        def check(errors):
            result = self.ask("join", "query_range", query=ERRORS, step=60)
            self.assertEqual(result[0]["values"][-1], [END, str(errors)])
            for node in self.readers:
                reply = node.get(
                    "/api/v1/query_range",
                    tenant="join",
                    start=END - 120,
                    end=END,
                    step=60,
                    query="logql(`%s`) / on (app) sum by (app) (requests)" % ERRORS,
                )
                self.assertEqual(
                    reply.json()["data"]["result"],
                    [
                        {
                            "metric": {"app": "1"},
                            "values": [[at, "%g" % (errors / 8)] for at in (END - 120, END - 60, END)],
                        }
                    ],
                    reply,
                )

        def reused():
            return [
                sum(node.metrics()["tide_logs_query_cache_hit_panes_total"] for node in nodes)
                for nodes in ([self.alone], self.cluster.ingesters)
            ]

        requests = v1_series({"__name__": "requests", "app": "1"}, [((END - 150) * 1000, 8.0)])
        for node in self.writers:
            self.assertEqual(answered(lambda: node.write(requests, tenant="join")).status, 204)
        before = reused()
        for errors in (1, 2, 3):
            self.push("join", [({"app": "1"}, [((START + 100 * errors) * S, "error")])])
            check(errors)
        self.assertTrue(all(now > then for now, then in zip(reused(), before)))

    def test_an_error_of_an_ingester_reaches_the_user(self):
        self.push("bad", streams(4))
        for node in self.readers:
            reply = node.get(
                "/loki/api/v1/query", tenant="bad", query="sum by (k) (rate(%s | json [1h]))" % ALL, time=END * S
            )
            self.assertEqual(reply.status, 400, reply)
            self.assertIn(b"pipeline error: 'JSONParserErr'", reply.body)


if __name__ == "__main__":
    unittest.main()
