"""The limit of series holds exactly for the whole cluster, while shards move, leaders change and processes are
killed."""
import threading
import time
import unittest

from cluster import Cluster
from tidemark import v1_series
from waiting import TIMEOUT_S, wait_until

LIMIT = 2000
PER_REQUEST = 40
STAGES = 4
TENANT = "team"


class Writer(threading.Thread):
    """Writes new series through one distributor. Each request is repeated until it gets another answer than 5xx. The
    series are divided into parts; a part begins when `stage` has reached its number. Until then the earlier ones are
    written again."""

    def __init__(self, node, first, count, at):
        super().__init__(daemon=True)
        self.node, self.series, self.at = node, range(first, first + count), at
        self.stage, self.refused, self.retries, self.odd = 0, 0, 0, []

    def send(self, numbers):
        body = b"".join(v1_series({"__name__": "x", "n": str(n)}, [(self.at, float(n))]) for n in numbers)
        while True:
            try:
                reply = self.node.write(body, tenant=TENANT)
            except OSError:
                reply = None
            if reply is not None and reply.status < 500:
                return reply
            self.retries += 1
            time.sleep(0.05)

    def write(self, series):
        """Returns how many series were refused for good."""
        refused = 0
        for first in range(0, len(series), PER_REQUEST):
            reply = self.send(series[first : first + PER_REQUEST])
            if reply.status == 400 and b"series limit exceeded" in reply.body:
                refused += int(reply.body.split()[0])
            elif reply.status != 204:
                self.odd.append(reply)
        return refused

    def run(self):
        part = len(self.series) // STAGES + 1
        for stage in range(STAGES):
            self.write(self.series[stage * part : (stage + 1) * part])
            while self.stage <= stage:
                self.write(self.series[: (stage + 1) * part])
        self.refused = self.write(self.series)


class Limits(unittest.TestCase):
    def setUp(self):
        self.at = int(time.time() * 1000)

    def write_all(self, cluster, disturbances=()):
        """Writes twice as many series as the limit allows, through all distributors at once, and disturbs the cluster
        meanwhile."""
        part = 2 * LIMIT // len(cluster.distributors) + 1
        writers = [Writer(node, i * part, part, self.at) for i, node in enumerate(cluster.distributors)]
        for writer in writers:
            writer.start()
        for stage in range(STAGES):
            if stage < len(disturbances):
                disturbances[stage]()
            for writer in writers:
                writer.stage = stage + 1
        for writer in writers:
            writer.join(600)
            self.assertFalse(writer.is_alive(), "a writer got no final answer")
            self.assertEqual(writer.odd, [])
        print("%d requests were repeated" % sum(writer.retries for writer in writers))
        return len(writers) * part - sum(writer.refused for writer in writers)

    def count(self, cluster):
        return int(cluster.queriers[0].query("count(x)", self.at / 1000, tenant=TENANT)[0]["value"][1])

    def used(self, cluster):
        """Returns what the tenant uses of the limit. A shard whose leader changes is not counted for a moment, which is
        an error."""
        deadline = time.monotonic() + TIMEOUT_S
        reply = cluster.queriers[0].get("/api/v1/status/limits", tenant=TENANT)
        while reply.status == 503:
            self.assertLess(time.monotonic(), deadline, reply)
            time.sleep(0.05)
            reply = cluster.queriers[0].get("/api/v1/status/limits", tenant=TENANT)
        return next(item for item in reply.json()["data"] if item["limit"] == "max_global_series_per_user")

    def set_limit(self, cluster, value):
        """Sets the limit of series, and waits until it is in the logs of all shards."""
        cluster.cli("set", "limits.tenants.%s.max_global_series_per_user=%d" % (TENANT, value))
        wait_until(lambda: (self.used(cluster)["max"], self.used(cluster)["applied"]) == (value, True))

    def test_exact_while_shards_move(self):
        with Cluster(distributors=3, queriers=1, shards=8) as cluster:
            cluster.wait_settled()
            self.set_limit(cluster, LIMIT)

            def kill():
                cluster.nodes["i2"].kill()
                cluster.nodes["i2"].launch()

            def add():
                cluster.add("i4", "ingester").launch().wait_for("/-/healthy", 60)

            def move():
                cluster.cli("drain", cluster.nodes["i1"].rpc, "--wait", "--timeout", "240s", timeout=270)

            self.assertEqual(self.write_all(cluster, (kill, add, move)), LIMIT)
            self.assertEqual(self.count(cluster), LIMIT)
            used = self.used(cluster)
            self.assertEqual((used["max"], used["used"]), (LIMIT, LIMIT))
            # Distributors report this once a second.
            wait_until(lambda: self.used(cluster)["refused"] != 0, "no refusal was reported")
            # A higher limit counts at once, and exactly, too.
            self.set_limit(cluster, LIMIT + 500)
            self.assertEqual(self.write_all(cluster), LIMIT + 500)
            self.assertEqual(self.count(cluster), LIMIT + 500)
            cluster.wait_settled()
            cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
