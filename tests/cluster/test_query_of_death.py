"""A query during which two replicas of a shard die is not sent to the third."""

import concurrent.futures
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import wait_until

# RE2 cannot keep the states of this pattern, so it takes milliseconds for each value.
SLOW = 'count(m{n=~"' + "|".join(f"[01]*1[01]{{{20 + n}}}x" for n in range(200)) + '"})'


class QueryOfDeath(unittest.TestCase):
    def setUp(self):
        # After a split, the last ingester might be busy with its own shard of the query.
        cluster = self.enterContext(Cluster(distributors=0, queriers=0, shards=1, more="  split_series: 0\n"))
        front = cluster.add("f1", "distributor,querier").start()
        cluster.wait_settled()
        now_ms = time.time_ns() // 1_000_000
        values = (f"{pow(3, 1000 + n, 1 << 1000):b}" for n in range(5000))
        body = b"".join(v1_series({"__name__": "m", "n": value}, [(now_ms, 1.0)]) for value in values)
        wait_until(lambda: front.write(body).status == 204)
        self.idle = {node: node.cpu_seconds() for node in cluster.ingesters}
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        self.reply = pool.submit(front.get, "/api/v1/query", query=SLOW)

    def next_busy(self):
        busy = wait_until(lambda: next((node for node, s in self.idle.items() if node.cpu_seconds() > s + 1), None))
        del self.idle[busy]
        return busy

    def assert_given_up(self):
        self.assertEqual(self.reply.result().status, 503)
        self.assertIn(b"so it is not sent again", self.reply.result().body)

    def test_the_last_replica_is_spared(self):
        self.next_busy().kill()
        self.next_busy().kill()
        self.assert_given_up()

    def test_a_replica_that_hangs_before_it_dies_counts(self):
        first = self.next_busy()
        first.suspend()
        second = self.next_busy()
        first.kill()
        second.kill()
        self.assert_given_up()


if __name__ == "__main__":
    unittest.main()
