"""Whom the queries of a bucket hold up: docs/design/bucket-reads.md. The scenario `bucket-reads` of the simulation
counts their requests."""
import concurrent.futures
import contextlib
import threading
import unittest

import object_store
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import v1_series
from tiers import COUNT, NOW_MS, OLD_MS, flush, write
from waiting import TIMEOUT_S, answered, wait_until

# One slot in the querier, and four threads in each ingester.
SETTINGS = "query: {max_concurrency: 1, threads: 1}\nblocks: {store: 's3://bucket'}\n"
PANELS = 12


class BucketReads(unittest.TestCase):
    def setUp(self):
        server = self.enterContext(contextlib.closing(object_store.Server("127.0.0.1", "bucket")))
        self.proxy = self.enterContext(contextlib.closing(object_store.Proxy(server.port)))
        self.cluster = Cluster(distributors=1, queriers=1, shards=4, more=ONLY_LOAD_OF_TEST + tiers.SETTINGS + SETTINGS)
        for node in self.cluster.nodes.values():
            node.env.update(object_store.KEYS, AWS_ENDPOINT_URL="http://127.0.0.1:%d" % self.proxy.port)
        self.enterContext(self.cluster)
        self.querier = self.cluster.queriers[0]

    def write_blocks(self, tenant):
        write(self.cluster.distributors[0], OLD_MS, tenant)
        flush(self.querier)
        self.querier.await_idle()

    def count_old(self, querier, panel, tenant):
        (result,) = querier.query("count(last_over_time(m[%ds]))" % (panel + 1), OLD_MS / 1000, tenant)
        return int(result["value"][1])

    def test_a_query_of_recent_data_does_not_wait_for_the_bucket(self):
        """The bucket trickles its responses, so it never counts as stalled."""
        release = threading.Event()

        def trickle(client, request, ask):
            status, headers, body = ask()
            client.sendall(object_store.head(status, headers))
            while ".block" in request.path and len(body) > 1 and not release.wait(0.2):
                client.sendall(body[:1])
                body = body[1:]
            client.sendall(body)

        def running():
            queries = self.querier.get("/api/v1/status/active_queries", tenant="a").json()["data"]
            return sum(query["state"] == "running" for query in queries)

        self.write_blocks("a")
        live = v1_series({"__name__": "live"}, [(NOW_MS, 1.0)])
        self.assertEqual(answered(lambda: self.cluster.distributors[0].write(live, tenant="a")).status, 204)
        self.proxy.always["GET"] = trickle
        with concurrent.futures.ThreadPoolExecutor(PANELS) as pool:
            panels = [pool.submit(self.count_old, self.querier, n, "a") for n in range(PANELS)]
            try:
                wait_until(lambda: running() == PANELS)
                self.assertEqual(len(self.querier.query("sum(live)", NOW_MS / 1000, "a")), 1)
                self.assertFalse(any(panel.done() for panel in panels))
            finally:
                release.set()
            self.assertEqual({panel.result(TIMEOUT_S) for panel in panels}, {COUNT})


if __name__ == "__main__":
    unittest.main()
