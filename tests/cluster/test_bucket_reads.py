"""What queries ask of a bucket, and whom they hold up: docs/design/bucket-reads.md."""
import concurrent.futures
import contextlib
import itertools
import threading
import unittest

import object_store
import tiers
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import v1_series
from tiers import ALL, COUNT, NOW_MS, OLD_MS, counts, flush, write
from waiting import TIMEOUT_S, answered, eventually, wait_until

# One slot in each querier, and four threads in each ingester.
SETTINGS = "query: {max_concurrency: 1, threads: 1}\nblocks: {store: 's3://bucket'}\n"
PANELS = 12


class BucketReads(unittest.TestCase):
    def setUp(self):
        server = self.enterContext(contextlib.closing(object_store.Server("127.0.0.1", "bucket")))
        self.proxy = self.enterContext(contextlib.closing(object_store.Proxy(server.port)))
        self.cluster = Cluster(distributors=1, queriers=2, shards=4, more=ONLY_LOAD_OF_TEST + tiers.SETTINGS + SETTINGS)
        for node in self.cluster.nodes.values():
            node.env.update(object_store.KEYS, AWS_ENDPOINT_URL="http://127.0.0.1:%d" % self.proxy.port)
        self.enterContext(self.cluster)
        self.querier = self.cluster.queriers[0]

    def write_blocks(self, tenant):
        write(self.cluster.distributors[0], OLD_MS, tenant)
        flush(self.querier)
        self.querier.await_idle()

    def block_reads(self, tenant):
        reads = [each for each in self.proxy.seen("GET") if "/%s/" % tenant in each.path and ".block" in each.path]
        return [(each.path, each.headers.get("range")) for each in reads]

    def count_old(self, querier, panel, tenant):
        """Each panel has another text, which alone would send it to other replicas."""
        (result,) = querier.query("count(last_over_time(m[%ds]))" % (panel + 1), OLD_MS / 1000, tenant)
        return int(result["value"][1])

    def needless_reads(self, tenant):
        """Returns the reads that concurrent queries repeat, and all reads after a restart."""

        def ask_all():
            with concurrent.futures.ThreadPoolExecutor(PANELS) as pool:
                found = pool.map(lambda n: self.count_old(self.cluster.queriers[n % 2], n, tenant), range(PANELS))
                self.assertEqual(set(found), {COUNT})
            of_panels = self.block_reads(tenant)
            self.assertEqual(eventually(lambda: counts(self.querier, OLD_MS, tenant)), ALL)
            return of_panels

        self.write_blocks(tenant)
        before = len(self.block_reads(tenant))
        reads = ask_all()[before:]
        self.assertGreater(len(reads), 1)
        for node in self.cluster.nodes.values():
            node.kill()
        self.cluster.start().wait_settled()
        self.querier.await_idle()
        before = len(self.block_reads(tenant))
        ask_all()
        return [read for read in set(reads) if reads.count(read) > 1] + self.block_reads(tenant)[before:]

    def test_a_byte_is_fetched_once_in_a_cluster(self):
        """That holds only while no replica is late, because after 100 ms another one is asked, too. So a busy machine
        may need several rounds, each with new blocks."""
        tenants = ("t%d" % n for n in itertools.count())
        wait_until(lambda: not self.needless_reads(next(tenants)), "each round has fetched bytes twice")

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
