"""A cluster raises an alarm while it still works, but the next failure would stop it."""
import json
import pathlib
import tempfile
import time
import unittest

from alertmanager import Alertmanager
from clocks import MINUTE
from cluster import Cluster
from waiting import wait_until

GROUPS = 8


def description(cluster, name):
    """Returns the description of an alarm, or "" if it is not raised."""
    return "".join(alarm["description"] for alarm in cluster.status()["alarms"] if alarm["alarm"] == name)


class WrongClocks(unittest.TestCase):
    def test_the_alarm_names_the_ingester_even_if_it_leads_the_others(self):
        with Cluster(distributors=0, queriers=0, shards=1, clocks=True) as cluster:
            leader = cluster.by_number(cluster.wait_settled()["controlLeader"])
            self.assertEqual(description(cluster, "wrong_clock"), "")
            leader.clock.move(-15 * MINUTE)
            named = wait_until(lambda: description(cluster, "wrong_clock"))
            self.assertRegex(named, r"^[^;]*; %s \(ingester\): [89]\d\d s behind$" % leader.rpc)
            leader.clock.move(0)
            wait_until(lambda: not description(cluster, "wrong_clock"))

    def test_a_ruler_hands_over_its_groups_unless_it_is_the_only_one(self):
        """The alert Ahead fires in each group that is evaluated at a time to come."""
        manager = Alertmanager()
        self.addCleanup(manager.close)
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules.yml")
        ahead = "vector(time()) > %d" % (time.time() + 30 * MINUTE)
        groups = [
            {
                "name": str(n),
                "labels": {"group": str(n)},
                "rules": [{"alert": "Ahead", "expr": ahead}, {"record": "evaluated", "expr": "time()"}],
            }
            for n in range(GROUPS)
        ]
        path.write_text(json.dumps({"groups": groups}))
        ruler = {"rule_files": [str(path)], "alertmanagers": [manager.url], "evaluation_interval": "1s"}
        cluster = self.enterContext(
            Cluster(1, 0, 1, shards=1, replication=1, clocks=True, more="ruler: " + json.dumps(ruler))
        )
        right, wrong = cluster.add("r1", "ruler").start(), cluster.add("r2", "ruler").start()
        for node in (right, wrong):
            node.wait_for_log("rulers=2")

        def await_all_groups():
            query = "evaluated > %f" % (time.time() + 1)
            wait_until(lambda: len(cluster.queriers[0].query(query, time.time())) == GROUPS)

        await_all_groups()
        wrong.clock.move(40 * MINUTE)
        wait_until(lambda: ":%d (ruler)" % wrong.port in description(cluster, "wrong_clock"))
        await_all_groups()
        self.assertEqual(manager.told("Ahead"), [])

        # Rules at wrong times are better than none.
        evaluations = lambda: wrong.metrics()["tide_ruler_group_evaluations_total"]
        before = evaluations()
        right.stop()
        wait_until(lambda: evaluations() > before + GROUPS)


class Zones(unittest.TestCase):
    def test_a_quorum_in_one_zone_is_an_alarm_until_another_zone_has_an_ingester(self):
        cluster = Cluster(distributors=0, queriers=0, shards=2)
        for node, zone in zip(cluster.ingesters, "xyx"):
            node.args += ["--zone", zone]
        with cluster:
            self.assertIn("depends on the zone x", wait_until(lambda: description(cluster, "quorum_in_one_zone")))
            self.assertEqual(cluster.alarms()["quorum_in_one_zone"], 3)  # The control group counts, too.
            added = cluster.add("i4", "ingester")
            added.args += ["--zone", "z"]
            added.start()
            cluster.wait_status(lambda status: status["stable"] and "quorum_in_one_zone" not in str(status["alarms"]))


if __name__ == "__main__":
    unittest.main()
