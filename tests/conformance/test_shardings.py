"""The same generated queries get the same bytes from processes with 1, 4, 16 and 64 shards, and from a cluster that
evaluates them in parts. Every other query does without one pass. SHARDINGS_COUNT sets their number and
TEST_SEED their seed."""
import contextlib
import http.client
import unittest
import urllib.parse

import passes
from cluster import Cluster
from dataset import Dataset
from differential import generated
from long_mode import amount
from native import NativeData
from seed import SEED
from tidemark import Tidemark


class Asker:
    """Asks a node over one connection."""

    def __init__(self, node):
        self.connection = http.client.HTTPConnection(node.host, node.port, timeout=60)

    def ask(self, params):
        path = "/api/v1/query" if "time" in params else "/api/v1/query_range"
        self.connection.request(
            "POST", path, urllib.parse.urlencode(params), {"Content-Type": "application/x-www-form-urlencoded"}
        )
        response = self.connection.getresponse()
        return response.status, response.read()


class Shardings(unittest.TestCase):
    def test_shards_show_in_no_byte(self):
        seed, count = SEED, amount("SHARDINGS_COUNT", short=200, long=2000)
        data = Dataset(seed)
        bodies = [*data.bodies(), *NativeData(data).bodies()]
        with contextlib.ExitStack() as nodes:
            askers = {}
            for shards in (1, 4, 16, 64):
                node = nodes.enter_context(Tidemark(config="shards: %d\n" % shards))
                askers["%d shards" % shards] = self.filled(bodies, node, node)
            cluster = nodes.enter_context(Cluster(distributors=1, queriers=1, shards=7))
            askers["cluster"] = self.filled(bodies, cluster.distributors[0], cluster.queriers[0])
            with_result = 0
            for number, params in enumerate(generated(seed, count, data.families, ())):
                if number % 2 == 1:
                    params = {**params, **passes.in_turn(number // 2)}
                answers = {name: asker.ask(params) for name, asker in askers.items()}
                want = answers["1 shards"]
                for name, answer in answers.items():
                    self.assertEqual(answer, want, "%s, seed %d: %s" % (name, seed, params))
                with_result += want[0] == 200 and b'"result":[{' in want[1]
            in_parts = cluster.queriers[0].metrics()["tide_promql_pushdowns_total"]
        self.assertGreater(with_result, count // 4)
        self.assertGreater(in_parts, count // 2)

    def filled(self, bodies, writer, reader):
        for body in bodies:
            self.assertEqual(writer.write(body).status, 204)
        asker = Asker(reader)
        self.addCleanup(asker.connection.close)
        return asker


if __name__ == "__main__":
    unittest.main()
