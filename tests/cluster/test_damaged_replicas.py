"""One bit flips in the files of a replica. A new member replaces it, but only if the others can do without it."""
import pathlib
import re
import struct
import unittest

from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import v1_series
from waiting import answered, wait_until

AT_S, SERIES = 1_700_000_000, 50
DAMAGE_FOUND = "a replica is damaged"


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


def flip_first_entry(node, group):
    """Damages the first entry of a group, which is read when that is opened. See docs/format/raft-log.md."""
    path = min(pathlib.Path(node.data_dir, "log").glob("*.log"))
    data, batch = path.read_bytes(), 20
    key_bytes = {b"L": 13, b"T": 13, b"C": 13, b"M": 5, b"S": 5, b"D": 5}
    while True:
        records_len, values_len = struct.unpack_from("<II", data, batch + 12)
        record, value = batch + 20, batch + 20 + records_len
        while record < batch + 20 + records_len:
            kind = data[record : record + 1]
            (length,) = struct.unpack_from("<I", data, record + key_bytes[kind])
            if data.startswith(b"L" + struct.pack(">I", group), record):
                return flip(path, value + length - 1)
            record += key_bytes[kind] + 4 + (0 if kind == b"L" else length)
            value += length if kind == b"L" else 0
        batch += 20 + records_len + values_len


class DamagedReplicas(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(distributors=1, queriers=1, shards=1, more=ONLY_LOAD_OF_TEST))
        self.cluster.wait_settled()
        body = b"".join(v1_series({"__name__": "x", "i": str(i)}, [(AT_S * 1000, 1.0)]) for i in range(SERIES))
        self.assertEqual(answered(lambda: self.cluster.nodes["d1"].write(body)).status, 204)
        self.victim = self.cluster.ingesters[0]
        self.aside = pathlib.Path(self.victim.data_dir, "aside")

    def assert_has_all_samples(self):
        reply = answered(lambda: self.cluster.nodes["q1"].get("/api/v1/query", query="count(x)", time=AT_S))
        self.assertEqual(reply.json()["data"]["result"][0]["value"][1], str(SERIES))

    def assert_is_replaced(self):
        """Returns the folder with the old files."""
        self.victim.wait_for_log("removed a replica")
        self.victim.wait_for("/-/ready")
        self.cluster.wait_settled()
        self.assertEqual(self.cluster.compare_digests(), 3)
        self.assert_has_all_samples()
        (kept,) = self.aside.iterdir()
        number = kept.name.rsplit("-", 1)[1]
        self.assertRegex(self.victim.whole_log(), r'"opened a replica" shard=0 replica=(?!%s )' % number)
        return kept

    def test_a_checkpoint_is_left_alone_until_the_others_have_a_quorum(self):
        other = self.cluster.ingesters[1]
        self.cluster.compare_digests()  # The victim has applied the samples, so it writes a checkpoint.
        number = self.cluster.number_of(other)
        other.kill()
        # For a few seconds, the cluster would still count on that ingester.
        self.cluster.wait_status(lambda status: number not in [one["id"] for one in status["nodes"] if one["alive"]])
        self.victim.stop()
        (checkpoint,) = pathlib.Path(self.victim.data_dir, "shards/0").glob("checkpoint-*")
        flip(checkpoint, 200)
        damaged = checkpoint.read_bytes()
        self.victim.launch().wait_for_log(DAMAGE_FOUND)

        # The victim and the third ingester still form a quorum of the control group, which makes further maps.
        self.cluster.wait_status(lambda status: any(one.get("lost") for one in status["shards"][0]["replicas"]))
        wait_until(lambda: self.cluster.cli("set", "format_upgrade_delay=100h", check=False)[0] == 0)
        replicas = self.cluster.status()["shards"][0]["replicas"]
        self.assertEqual([replica["state"] for replica in replicas], ["voter"] * 3)
        self.assertEqual((checkpoint.read_bytes(), self.aside.exists()), (damaged, False))

        other.launch()
        self.assertEqual((self.assert_is_replaced() / checkpoint.name).read_bytes(), damaged)

    def test_a_recovery_goes_on_with_the_last_intact_replica(self):
        gone = self.cluster.ingesters[1]
        number = self.cluster.number_of(gone)
        self.cluster.compare_digests()
        self.victim.stop()
        gone.kill()
        (checkpoint,) = pathlib.Path(self.victim.data_dir, "shards/0").glob("checkpoint-*")
        flip(checkpoint, 200)
        self.victim.launch().wait_for_log(DAMAGE_FOUND)
        recover = lambda: self.cluster.cli("recover", str(number), "--force", check=False)
        wait_until(lambda: recover()[0] == 0, recover)
        self.victim.wait_for_log("moved the files of a lost replica")
        self.assert_has_all_samples()

    def test_an_entry_of_the_log(self):
        self.victim.kill()
        flip_first_entry(self.victim, group=1)
        self.victim.launch().wait_for_log(DAMAGE_FOUND)
        self.assertTrue((self.assert_is_replaced() / "log").exists())

    def test_the_files_are_kept_through_a_restart_after_the_map_has_dropped_the_replica(self):
        self.cluster.compare_digests()
        self.victim.stop()
        (checkpoint,) = pathlib.Path(self.victim.data_dir, "shards/0").glob("checkpoint-*")
        flip(checkpoint, 200)
        damaged = checkpoint.read_bytes()
        self.aside.touch()  # A file in place of the folder holds up the removal.
        self.victim.launch().wait_for_log("failed to remove a replica")
        self.victim.kill()
        self.aside.unlink()
        self.victim.launch()
        self.assertEqual((self.assert_is_replaced() / checkpoint.name).read_bytes(), damaged)

    def test_a_replica_of_the_cluster_map_comes_back_as_a_new_member(self):
        opened = lambda: re.findall(r'"opened a control group replica" replica=(\d+)', self.victim.whole_log())
        (old,) = opened()
        self.victim.kill()
        flip_first_entry(self.victim, group=0)
        self.victim.launch()
        wait_until(lambda: len(opened()) > 1, self.victim.log_tail)
        self.assertNotIn(old, opened()[1:])
        self.assertTrue((self.aside / ("control-replica-" + old) / "log").exists())

        # The map can change without another ingester only if the new replica votes.
        self.cluster.wait_settled()
        self.cluster.ingesters[1].kill()
        wait_until(lambda: self.cluster.cli("set", "format_upgrade_delay=100h", check=False)[0] == 0)


if __name__ == "__main__":
    unittest.main()
