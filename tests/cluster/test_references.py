"""A distributor that does not know a series costs the network a hash, and the Raft logs a reference."""
import unittest

from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import v1_series
from waiting import answered

AT_MS = 1_700_000_000_000
SERIES = 240
SHARED = {"__name__": "x", **{"label_%d" % n: "the same long value of many series, number %d" % n for n in range(8)}}


class References(unittest.TestCase):
    def write(self, distributor, step, series):
        """Writes requests of three series, so that pushes are as small as with hundreds of shards."""
        for first in series[::3]:
            body = b"".join(
                v1_series({**SHARED, "s": "%04d" % s}, [(AT_MS + step * 1000, 1.0)]) for s in range(first, first + 3)
            )
            self.assertEqual(answered(lambda: distributor.write(body)).status, 204)

    def test_labels_are_sent_and_logged_once(self):
        with Cluster(distributors=2, queriers=1, shards=2, more=ONLY_LOAD_OF_TEST) as cluster:
            cluster.wait_settled()
            first, second = cluster.distributors

            def logged():
                return sum(node.metrics()["tide_raft_log_payload_bytes_total"] for node in cluster.ingesters) / 3

            def sent(distributor):
                """Returns the bytes of its average push."""
                metrics = distributor.metrics()
                return metrics["tide_shardrpc_pushes_sent_bytes_total"] / metrics["tide_shardrpc_pushes_sent_total"]

            # A series has 430 bytes of labels.
            before = logged()
            self.write(first, 0, range(0, SERIES))
            self.assertLess(logged() - before, 150 * SERIES)
            self.assertGreater(sent(first), 400)

            before = logged()
            self.write(second, 1, range(0, SERIES))
            self.assertLess(logged() - before, 100 * SERIES)
            self.assertLess(sent(second), 150)

            self.write(second, 1, range(SERIES, SERIES + 30))
            self.assertGreater(second.metrics()["tide_shardrpc_pushes_abbreviation_misses_total"], 0)
            result = cluster.queriers[0].query("sum(count_over_time(x[1m]))", str(AT_MS // 1000 + 2))
            self.assertEqual(result[0]["value"][1], str(2 * SERIES + 30))
            cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
