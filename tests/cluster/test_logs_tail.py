"""Live tail and LogQL queries of a cluster whose ingesters fail."""
import time
import unittest

import logs
from cluster import Cluster
from tail import Tail
from waiting import wait_until

QUERY = '{app="t"}'


class Failures(unittest.TestCase):
    def test_a_tail_outlives_a_leader_and_queries_name_missing_shards(self):
        with Cluster(distributors=1, queriers=1, shards=3) as cluster:
            querier, written = cluster.queriers[0], []

            def write(name):
                """Writes a line to streams of all shards."""
                streams = [({"app": "t", "n": str(n)}, [(time.time_ns(), "%s %d" % (name, n))]) for n in range(20)]
                wait_until(lambda: logs.push(cluster.distributors[0], streams).status == 204)
                written.extend(entries[0][1] for _, entries in streams)

            with Tail(querier, QUERY) as tail:
                got = []
                for name in ("before", "during", "after"):
                    if name == "during":
                        cluster.by_number(wait_until(lambda: cluster.leaders()[0])).kill()
                    write(name)
                    while not set(written) <= set(got):
                        got += [value[1] for stream in tail.message()["streams"] for value in stream["values"]]
                self.assertEqual(sorted(got), sorted(written))
            self.assertEqual(logs.lines(querier, QUERY, "", ""), written)

            for ingester in cluster.ingesters:
                if ingester.alive():
                    ingester.kill()
            reply = querier.get("/loki/api/v1/query_range", query=QUERY, timeout="200ms")
            self.assertIn(reply.status, (503, 504), reply)
            reply = querier.get("/loki/api/v1/query_range", query=QUERY, partial_response="true")
            self.assertEqual(len(reply.json()["warnings"]), 3, reply)


if __name__ == "__main__":
    unittest.main()
