"""Two of three ingesters are lost for good with their disks. A command continues with the third one."""
import os
import pathlib
import shutil
import subprocess
import time
import unittest

from cluster import ONLY_LOAD_OF_TEST, Cluster
from steps import Load
from tidemark import PROGRAM, v1_series
from waiting import answered, eventually, wait_until


def has_replica(shard, node):
    return any(str(replica["node"]) == node for replica in shard["replicas"])


class Recover(unittest.TestCase):
    def dry_run(self, cluster, code, text, *lost, through=None):
        """Repeats the command, because a node that stalls for three seconds counts as unreachable. Returns its
        output."""

        def check():
            found, said = cluster.cli("recover", *lost, check=False, through=through)
            self.assertEqual((found, text in said), (code, True), said)
            return said

        return eventually(check)

    def test_one_of_three_is_left(self):
        with Cluster(distributors=1, queriers=1, shards=4) as cluster:
            with Load(cluster, writers=2, series=50, samples_per_second=2000) as load:
                load.wait_for_progress(10)
            cluster.wait_settled()
            cluster.compare_digests()  # Then the third has everything.
            numbers = {name: cluster.number_of(node) for name, node in cluster.nodes.items() if name[0] == "i"}
            lost = [str(numbers["i2"]), str(numbers["i3"])]
            self.dry_run(cluster, 1, "is not lost: it is reachable", lost[0])
            cluster.nodes["i2"].kill()
            self.dry_run(cluster, 1, "every shard has a quorum", lost[0])
            cluster.nodes["i3"].kill()
            self.dry_run(cluster, 1, "is unreachable and may have newer data", lost[0])

            said = self.dry_run(cluster, 0, "the cluster map has lost its quorum: node %d" % numbers["i1"], *lost)
            self.assertIn("Nothing was changed", said)
            self.assertIn(said.splitlines()[0], cluster.cli("recover", "--force", *lost)[1])
            querier = cluster.queriers[0].wait_for("/-/ready")
            self.assertGreater(load.check(querier), 0)

            # If the lost ingesters come back all the same, they are refused, and nobody writes to them. One that hears
            # of it early enough ends.
            old = [cluster.nodes["i2"].launch(), cluster.nodes["i3"].launch()]
            with Load(cluster, writers=2, series=50, samples_per_second=2000, tenant="later") as later:
                wait_until(
                    lambda: all("decommissioned" in node.whole_log() for node in old),
                    lambda: [node.log_tail() for node in old],
                )
                later.wait_for_progress(10)
            for node in old:
                node.kill()
                shutil.rmtree(node.data_dir)
            self.assertGreater(load.check(querier), 0)
            self.assertGreater(later.check(querier), 0)

            # New ingesters get all shards.
            for node in old:
                node.launch()
            cluster.wait_settled()
            with Load(cluster, writers=2, series=50, samples_per_second=2000, tenant="new") as more:
                more.wait_for_progress(10)
            cluster.nodes["i1"].kill()
            cluster.queriers[0].wait_for("/-/ready")
            self.assertGreater(load.check(querier), 0)
            self.assertGreater(more.check(querier), 0)

    def test_references_that_the_survivor_has_missed(self):
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            survivor, *others = cluster.ingesters
            lost, now = [str(cluster.number_of(node)) for node in others], int(time.time())

            def write(name, second, tenants=("old", "new")):
                body = v1_series({"__name__": name, "job": "j"}, [(second * 1000, 1.0)])
                for tenant in tenants:
                    wait_until(lambda: cluster.distributors[0].write(body, tenant=tenant).status == 204)

            write("kept", now - 9, ["old"])
            cluster.wait_settled()
            cluster.compare_digests()
            survivor.kill()
            write("missed", now - 8)
            for node in others:
                node.kill()
            survivor.launch()
            wait_until(lambda: "The cluster is recovered" in cluster.cli("recover", "--force", *lost, check=False)[1])
            expected = {"later": [now - 2], "missed": [now - 1], "kept": [now]}
            for name, (second,) in expected.items():
                write(name, second)
            survivor.kill()  # The replay of the log must give the same references.
            survivor.launch()
            for name, (second,) in expected.items():
                write(name, second)
            for tenant in ("old", "new"):
                result = eventually(lambda: cluster.queriers[0].query('{job="j"}[5s]', now, tenant))
                self.assertEqual({s["metric"]["__name__"]: [at for at, _ in s["values"]] for s in result}, expected)

    def test_a_survivor_that_the_other_does_not_know(self):
        with Cluster(
            distributors=1, queriers=1, shards=2, more="  dead_node_timeout: 3s\n" + ONLY_LOAD_OF_TEST
        ) as cluster:
            stale, *others = cluster.ingesters
            replaced, *lost = [str(cluster.number_of(node)) for node in cluster.ingesters]
            cluster.wait_settled()
            stale.kill()
            newer = cluster.add("i4", "ingester").launch()
            cluster.wait_status(lambda status: len(status["nodes"]) == 4)
            number = str(cluster.number_of(newer))
            cluster.wait_status(lambda status: not any(has_replica(shard, replaced) for shard in status["shards"]))
            with Load(cluster, writers=1, series=50, samples_per_second=2000) as load:
                load.wait_for_progress(10)
            eventually(lambda: self.assertGreater(load.check(cluster.queriers[0]), 0))
            for node in others:
                node.kill()
            stale.launch()
            cluster.add("i5", "ingester").launch()  # It is empty, and so no obstacle.
            found, said = cluster.cli("recover", "--force", *lost, check=False, through=[stale])
            self.assertEqual(found, 1, said)
            self.dry_run(cluster, 1, "node %s (%s) has newer data" % (number, newer.rpc), *lost, through=[stale])

            stale.kill()
            stale.args += ["--seeds", newer.rpc]
            stale.launch()
            wait_until(
                lambda: "is recovered" in cluster.cli("recover", "--force", *lost, check=False, through=[stale])[1]
            )
            eventually(lambda: self.assertGreater(load.check(cluster.queriers[0]), 0))

    def test_a_stale_replica_of_the_cluster_map_undoes_no_move(self):
        self.recover_from_stale_map(lambda numbers: ("move", "0", numbers[0], numbers[3]))

    def test_nor_does_one_that_ends_with_a_forced_decommission(self):
        """Its version is higher than that of all later maps."""
        self.recover_from_stale_map(lambda numbers: ("decommission", "--force", numbers[4]))

    def recover_from_stale_map(self, command_of):
        """The shard keeps its quorum on two nodes, to which it has moved while the survivor was down. The log of the
        survivor ends with the map of a command that was never committed."""
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            for name in "i4", "i5":
                cluster.add(name, "ingester").launch()
            cluster.wait_status(lambda status: len(status["nodes"]) == 5)
            cluster.wait_settled()
            stale = cluster.by_number(cluster.status()["controlLeader"])
            others = [node for node in cluster.ingesters[:3] if node is not stale]
            numbers = [str(cluster.number_of(node)) for node in (stale, *others, *cluster.ingesters[3:])]
            last = cluster.ingesters[4]
            last.kill()
            cluster.wait_status(lambda status: sum(node["alive"] for node in status["nodes"]) == 4)
            time.sleep(6)  # A new leader decommissions nobody by force.
            for node in others:
                node.kill()
            with subprocess.Popen([PROGRAM, "cluster", *command_of(numbers), "--address", stale.rpc]) as command:
                time.sleep(0.8)  # The leader proposes the map before it steps down.
                command.kill()
            stale.kill()
            for node in *others, last:
                node.launch()
            for source, target in (numbers[0], numbers[4]), (numbers[1], numbers[3]):
                wait_until(lambda: cluster.cli("move", "0", source, target, check=False)[0] == 0)
                cluster.wait_status(lambda status: not has_replica(status["shards"][0], source))
            with Load(cluster, writers=1, series=50, samples_per_second=2000) as load:
                load.wait_for_progress(10)
            for node in others:
                node.kill()
            stale.launch()
            wait_until(lambda: "is recovered" in cluster.cli("recover", "--force", *numbers[1:3], check=False)[1])
            cluster.wait_settled()
            eventually(lambda: self.assertGreater(load.check(cluster.queriers[0]), 0))

    def test_in_the_middle_of_a_move(self):
        """Both the source and the target of the move survive. The shard must get a third replica again."""
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            target = cluster.add("i4", "ingester").launch()
            cluster.wait_status(lambda status: len(status["nodes"]) == 4)
            cluster.wait_settled()
            numbers = [str(cluster.number_of(node)) for node in cluster.ingesters]
            with Load(cluster, writers=1, series=50, samples_per_second=2000) as load:
                load.wait_for_progress(10)
            cluster.compare_digests()
            target.kill()
            cluster.cli("move", "0", numbers[0], numbers[3])
            eventually(lambda: self.assertTrue(has_replica(cluster.status()["shards"][0], numbers[3])))
            for node in cluster.ingesters[1:3]:
                node.kill()
            target.launch()
            wait_until(lambda: "is recovered" in cluster.cli("recover", "--force", *numbers[1:3], check=False)[1])
            cluster.add("i5", "ingester").launch()
            cluster.wait_status(lambda status: not any(has_replica(status["shards"][0], n) for n in numbers[1:3]))
            eventually(lambda: self.assertGreater(load.check(cluster.queriers[0]), 0))

    def move_behind_its_back(self, cluster, source):
        """Moves shard 0 from one of the first three ingesters to a fourth while the first is down, and writes to it.
        Returns the numbers of the four, and the load."""
        cluster.add("i4", "ingester").launch()
        cluster.wait_status(lambda status: len(status["nodes"]) == 4)
        cluster.wait_settled()
        numbers = [str(cluster.number_of(node)) for node in cluster.ingesters]
        cluster.compare_digests()
        cluster.ingesters[0].kill()
        wait_until(lambda: cluster.cli("move", "0", numbers[source], numbers[3], check=False)[0] == 0)
        cluster.wait_status(lambda status: not has_replica(status["shards"][0], numbers[source]))
        with Load(cluster, writers=1, series=50, samples_per_second=2000) as load:
            load.wait_for_progress(10)
        return numbers, load

    def test_a_node_without_replicas_in_a_stale_map_must_respond(self):
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            numbers, load = self.move_behind_its_back(cluster, 0)
            stale, *others, newer = cluster.ingesters
            eventually(
                lambda: self.assertEqual(
                    [each.get("lag", 0) for each in cluster.status()["shards"][0]["replicas"]], [0] * 3
                )
            )
            for node in *others, newer:
                node.kill()
            stale.launch()
            self.dry_run(cluster, 1, "node %s (%s) is unreachable" % (numbers[3], newer.rpc), *numbers[1:3])
            newer.launch()
            wait_until(lambda: "is recovered" in cluster.cli("recover", "--force", *numbers[1:3], check=False)[1])
            eventually(lambda: self.assertGreater(load.check(cluster.queriers[0]), 0))

    def test_a_replica_that_has_moved_away_is_no_part_of_a_quorum(self):
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            numbers, _ = self.move_behind_its_back(cluster, 1)
            for node in cluster.ingesters[2:]:
                node.kill()
            cluster.ingesters[0].launch()
            self.dry_run(cluster, 0, "shard 0 has lost its quorum: node " + numbers[0], *numbers[2:])

    def count_logs_set_aside(self, node):
        node.wait_for_log("removed a replica")
        return len(list(pathlib.Path(node.data_dir).glob("aside/shard-0-*/log")))

    def test_a_replica_that_has_moved_away_is_deleted_if_its_shard_has_a_leader(self):
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            self.move_behind_its_back(cluster, 0)
            self.assertEqual(self.count_logs_set_aside(cluster.ingesters[0].launch()), 0)

    def test_it_is_set_aside_if_it_is_the_last_copy(self):
        """Its ingester learns of the move only from the recovery, through a node without replicas."""
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            numbers, _ = self.move_behind_its_back(cluster, 0)
            stale, *lost = cluster.ingesters
            witness = cluster.add("i5", "ingester").launch()
            cluster.wait_status(lambda status: len(status["nodes"]) == 5)
            witness.wait_for("/-/ready")
            for node in lost:
                node.kill()
            stale.launch()
            wait_until(
                lambda: "is recovered"
                in cluster.cli("recover", "--force", *numbers[1:], check=False, through=[stale, witness])[1]
            )
            self.assertEqual(self.count_logs_set_aside(stale), 1)

    def test_a_replica_from_before_a_recovery_is_set_aside_although_its_shard_has_a_leader(self):
        """Here it is that of the survivor, which moves away afterwards."""
        with Cluster(distributors=0, queriers=0, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            survivor, *lost = cluster.ingesters
            numbers = [str(cluster.number_of(node)) for node in cluster.ingesters]
            cluster.wait_settled()
            for node in lost:
                node.kill()
            wait_until(lambda: "is recovered" in cluster.cli("recover", "--force", *numbers[1:], check=False)[1])
            for name in "i4", "i5", "i6":
                cluster.add(name, "ingester").launch()
            wait_until(lambda: cluster.cli("drain", numbers[0], check=False)[0] == 0)
            self.assertEqual(self.count_logs_set_aside(survivor), 1)
            self.assertNotIn("its log is damaged", survivor.whole_log())

    def test_a_survivor_that_knows_no_other_gets_the_new_map(self):
        with Cluster(
            distributors=0, queriers=0, shards=2, more="  dead_node_timeout: 3s\n" + ONLY_LOAD_OF_TEST
        ) as cluster:
            stale, *others = cluster.ingesters
            replaced, *lost = [str(cluster.number_of(node)) for node in cluster.ingesters]
            cluster.wait_settled()
            stale.kill()
            newer = cluster.add("i4", "ingester").launch()
            cluster.wait_status(lambda status: len(status["nodes"]) == 4)
            cluster.wait_status(lambda status: not any(has_replica(shard, replaced) for shard in status["shards"]))
            eventually(lambda: self.assertIn("opened a control group replica", newer.whole_log()))
            for node in others:
                node.kill()
            stale.launch().wait_for("/-/healthy")
            wait_until(
                lambda: "is recovered" in cluster.cli("recover", "--force", *lost, check=False, through=[newer])[1]
            )
            eventually(
                lambda: self.assertIn(
                    newer.rpc, cluster.cli("status", check=False, through=[stale])[1].split("process")[0]
                )
            )

    def test_during_a_split(self):
        with Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            with Load(cluster, writers=1, series=50, samples_per_second=2000, tenant="t") as load:
                load.wait_for_progress(10)
            self.assertEqual(
                answered(lambda: cluster.queriers[0].request("POST", "/api/v1/admin/compact?wait=true")).status, 204
            )
            cluster.wait_settled()
            cluster.compare_digests()
            # A folder in the place of a temporary file holds the split up on each replica.
            for node in cluster.ingesters:
                os.mkdir(os.path.join(node.data_dir, "shards", "0", "fetched-upper"))
            wait_until(lambda: cluster.cli("split", "0", check=False)[0] == 0 or len(cluster.status()["shards"]) > 1)
            for node in cluster.ingesters:
                node.wait_for_log("failed to split a replica")
            # It has the newest map.
            survivor = cluster.by_number(cluster.status()["controlLeader"])
            others = [node for node in cluster.ingesters if node is not survivor]
            lost = [str(cluster.number_of(node)) for node in others]
            for node in others:
                node.kill()

            said = self.dry_run(cluster, 0, "shard 1 is being split off", *lost)
            self.assertNotIn("cannot be recovered", said)
            os.rmdir(os.path.join(survivor.data_dir, "shards", "0", "fetched-upper"))
            self.dry_run(cluster, 0, "shard 1 has lost its quorum", *lost)
            self.assertIn("The cluster is recovered", cluster.cli("recover", "--force", *lost)[1])
            self.assertGreater(load.check(cluster.queriers[0].wait_for("/-/ready")), 0)
            wait_until(lambda: "split a shard" in survivor.whole_log())

    def miss_splits(self, ingesters):
        """The survivor stops as a split begins, and the others complete it."""
        with Cluster(ingesters, distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST) as cluster:
            querier, now = cluster.queriers[0], int(time.time())

            def write(second):
                body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(second * 1000, 1.0)]) for n in range(100))
                wait_until(lambda: cluster.distributors[0].write(body, tenant="t").status == 204)

            write(now - 2)
            self.assertEqual(answered(lambda: querier.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
            write(now - 1)
            cluster.compare_digests()
            nodes = [replica["node"] for replica in cluster.wait_settled()["shards"][0]["replicas"]]
            survivor, *others = map(cluster.by_number, nodes)
            # A flush waits only for a quorum, and a replica has no folder for the obstacle until it has the block.
            querier.await_idle()
            obstacles = [os.path.join(node.data_dir, "blocks", "t", "1") for node in (survivor, *others)]
            for path in obstacles:
                open(path, "w").close()
            wait_until(lambda: cluster.cli("split", "0", check=False)[0] == 0)
            survivor.kill()
            for path in obstacles:
                os.remove(path)
            wait_until(lambda: len((status := cluster.status())["shards"]) == 2 and "split" not in status["reason"])
            write(now - 1)  # The distributor learns of the new shard.
            for node in others:
                node.kill()
            survivor.launch()
            eventually(
                lambda: self.assertIn(
                    "The cluster is recovered", cluster.cli("recover", "--force", *map(str, nodes[1:]), check=False)[1]
                )
            )
            write(now)
            eventually(
                lambda: self.assertEqual(querier.query("sum(count_over_time(m[1h]))", now, "t")[0]["value"][1], "300")
            )

    def test_the_survivor_has_missed_a_split(self):
        self.miss_splits(5)

    def test_the_cluster_map_has_missed_it_too(self):
        self.miss_splits(3)


if __name__ == "__main__":
    unittest.main()
