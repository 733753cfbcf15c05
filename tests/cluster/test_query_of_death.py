"""A query during which two replicas of a shard die is not sent to the third."""

import concurrent.futures
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import wait_until

# RE2 cannot keep the states of this pattern, so it takes milliseconds for each value.
SLOW = 'count(m{n=~"' + "|".join(f"[01]*1[01]{{{20 + n}}}x" for n in range(200)) + '"})'


def cpu_s(node):
    return time.clock_gettime(~node.process.pid << 3 | 2)


class QueryOfDeath(unittest.TestCase):
    def test_the_last_replica_is_spared(self):
        # After a split, the last ingester might be busy with its own shard of the query.
        one_shard = Cluster(distributors=0, queriers=0, shards=1, more="  split_series: 0\n")
        with one_shard as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
            front = cluster.add("f1", "distributor,querier").start()
            cluster.wait_settled()
            now_ms = time.time_ns() // 1_000_000
            values = (f"{pow(3, 1000 + n, 1 << 1000):b}" for n in range(5000))
            body = b"".join(v1_series({"__name__": "m", "n": value}, [(now_ms, 1.0)]) for value in values)
            wait_until(lambda: front.write(body).status == 204)
            before = {node: cpu_s(node) for node in cluster.ingesters}
            reply = pool.submit(front.get, "/api/v1/query", query=SLOW)
            for _ in range(2):
                busy = wait_until(lambda: next((node for node in before if cpu_s(node) > before[node] + 1), None))
                del before[busy]
                busy.kill()
            self.assertEqual(reply.result().status, 503)
            self.assertIn(b"so it is not sent again", reply.result().body)


if __name__ == "__main__":
    unittest.main()
