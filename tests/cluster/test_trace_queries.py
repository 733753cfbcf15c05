"""A cluster evaluates queries over traces on its ingesters. The results are those of a single process, in memory and in
blocks."""
import random
import unittest

import traces
from cluster import Cluster
from tidemark import Tidemark
from traces import CLIENT, ERROR, MS, S, SERVER, Span
from waiting import answered

START = 1_699_999_200  # 2023-11-14T22:00:00Z
END = START + 600
TEMPO = {"start": START, "end": END}
QUERIES = [
    (
        "/tempo/api/search",
        {**TEMPO, "q": "{ kind = server } >> { status = error } | by(name) | select(.n)", "limit": 7},
    ),
    ("/tempo/api/search", {**TEMPO, "q": '{ trace:id = "b" }'}),
    ("/tempo/api/v2/traces/b", {}),
    ("/tempo/api/v2/search/tags", TEMPO),
    ("/tempo/api/v2/search/tag/span.n/values", {**TEMPO, "q": "{ status = error }"}),
    (
        "/tempo/api/metrics/query_range",
        {**TEMPO, "q": "{} | quantile_over_time(duration, .5, .9) by (name) | topk(2)", "step": 120},
    ),
    (
        "/tempo/api/metrics/query_range",
        {**TEMPO, "q": "({ status = error } | rate()) / ({} | avg_over_time(.n))", "step": 120},
    ),
    ("/tempo/api/metrics/query", {**TEMPO, "q": "{} | compare({ status = error }, 2)"}),
    ("/jaeger/api/traces", {"service": "s1", "tag": "n:3", "start": START * 10**6, "end": END * 10**6, "limit": 5}),
    ("/jaeger/api/services/s1/operations", {}),
    ("/jaeger/api/dependencies", {"endTs": END * 1000, "lookback": 600_000}),
]


def random_spans():
    """Several traces start at the same time."""
    rng, spans = random.Random(1), []
    for trace in range(1, 61):
        start = rng.randrange(START, END, 20) * S
        spans += [
            Span(
                trace,
                n,
                start + n * MS,
                rng.randrange(1000) * MS,
                "s%d" % rng.randrange(3),
                rng.choice("abc"),
                rng.randrange(n),
                rng.choice([SERVER, CLIENT]),
                rng.choice([0, 0, ERROR]),
                attributes={"n": rng.randrange(9)},
            )
            for n in range(1, 7)
        ]
    return spans


class TraceQueries(unittest.TestCase):
    maxDiff = None

    def ask(self, node):
        answers = []
        for path, params in QUERIES:
            reply = answered(lambda: node.get(path, **params))
            self.assertEqual(reply.status, 200, reply)
            answers.append({key: value for key, value in reply.json().items() if key != "metrics"})
            self.assertTrue(next(iter(answers[-1].values())), path)
        return answers

    def test_a_cluster_answers_like_one_process(self):
        alone = Tidemark()
        self.addCleanup(alone.close)
        cluster = Cluster(ingesters=2, all_roles=1, distributors=0, queriers=1, shards=5)
        self.addCleanup(cluster.close)
        alone.start()
        cluster.start()
        cluster.wait_settled()
        with_shards, without_shards = cluster.nodes["a1"], cluster.nodes["q1"]
        for node in alone, with_shards:
            reply = answered(lambda: traces.push(node, random_spans()))
            self.assertEqual((reply.status, reply.body), (200, b"{}"))
        expected = self.ask(alone)
        self.assertEqual(self.ask(with_shards), expected)
        self.assertEqual(self.ask(without_shards), expected)
        reply = answered(lambda: with_shards.request("POST", "/api/v1/admin/compact?wait=true"))
        self.assertEqual(reply.status, 204, reply)
        self.assertEqual(self.ask(without_shards), expected)


if __name__ == "__main__":
    unittest.main()
