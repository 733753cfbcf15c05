"""Some ingesters and a distributor have wrong clocks. The clocks of most replicas must decide."""
import re
import time
import unittest

from clocks import DAY, YEAR
from cluster import Cluster
from tidemark import OWN_TENANT, v1_series
from waiting import TIMEOUT_S, answered, wait_until

SERIES = 40
DELETE = "/api/v1/admin/tsdb/delete_series?match[]=r"


def now_ms():
    return int(time.time() * 1000)


def series(at_ms, value=1.0):
    return b"".join(v1_series({"__name__": "r", "i": str(i)}, [(at_ms, value)]) for i in range(SERIES))


class Clocks(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(distributors=1, queriers=1, shards=4, more="retention: 30d", clocks=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.cluster.wait_settled()

    def write(self, at_ms, expected):
        """Writes until the changed clock takes effect, which needs some seconds."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            reply = self.cluster.nodes["d1"].write(series(at_ms))
            if reply.status == expected:
                return reply
            self.assertLess(time.monotonic(), deadline, reply)
            time.sleep(0.1)

    def count(self):
        result = self.cluster.nodes["q1"].query("count(r)", time.time())
        return int(result[0]["value"][1]) if result else 0

    def test_current_samples_are_not_rejected_after_a_suspension(self):
        """The monotonic clock of a suspended machine stands still, so its wall clock seems to jump."""
        for days in (0, 1, 2):
            for node in self.cluster.nodes.values():
                node.clock.move(days * DAY)
            reply = answered(lambda: self.cluster.nodes["d1"].write(series(now_ms() + days * DAY * 1000)))
            self.assertEqual(reply.status, 204, reply)

    def test_a_write_that_a_deletion_has_overtaken_is_logged(self):
        """The writes of a distributor whose clock is behind look as if they had been held up."""
        distributor = self.cluster.nodes["d1"]

        def write(tenant):
            self.assertEqual(answered(lambda: distributor.write(series(now_ms()), tenant=tenant)).status, 204)

        def warned_tenants():
            log = "".join(node.whole_log() for node in self.cluster.ingesters)
            return set(re.findall(r"arrived after a deletion.* tenant=(\w+)", log)) - {OWN_TENANT}

        def delete(tenant):
            reply = answered(
                lambda: self.cluster.nodes["q1"].request("POST", DELETE, headers={"X-Scope-OrgID": tenant})
            )
            self.assertEqual(reply.status, 204, reply)

        def is_warned():  # Only the leader of a deletion knows its time, so an election may come between.
            distributor.clock.move(0)
            delete("later")
            write("later")
            delete("overtaken")
            distributor.clock.move(-DAY)
            write("bystander")
            write("overtaken")
            return warned_tenants()

        distributor.clock.move(-DAY)
        write("earlier")
        wait_until(is_warned)
        self.assertEqual(warned_tenants(), {"overtaken"})

    def test_one_wrong_clock_changes_nothing_and_most_do(self):
        start = now_ms()
        self.write(start, 204)
        for name, wrong in (("i1", YEAR), ("i2", -YEAR), ("i3", YEAR)):
            self.cluster.nodes[name].clock.move(wrong)
            self.cluster.nodes["d1"].clock.move(-wrong)
            time.sleep(1.5)  # By then the leaders have asked for all clocks.
            self.write(now_ms(), 204)
            self.write(now_ms() + DAY * 1000, 400)
            self.cluster.nodes[name].clock.move(0)
        self.assertEqual(self.count(), SERIES)
        for name in ("i1", "i2"):
            self.cluster.nodes[name].clock.move(-DAY)
        self.assertIn(b"clock", self.write(now_ms(), 503).body)
        for name in ("i1", "i2"):
            self.cluster.nodes[name].clock.move(0)
        self.write(now_ms(), 204)
        self.assertEqual(self.count(), SERIES)
        self.cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()
