"""Replicas catch up with their shards in spite of faults, while samples are written (tests/support/under_load.py)."""
import unittest

import faults
from long_mode import LONG
from under_load import UnderLoad


class SlowDisks(UnderLoad):
    """Each fsync takes 5 to 400 ms. This exposes states that are rare on a fast disk."""

    options = {"slow_disk": True}

    def test_ingesters_miss_maps(self):
        def happen():
            for _ in range(12 if LONG else 5):
                faults.miss_a_map(self.cluster, self.rng, seconds=self.rng.uniform(0, 1))

        self.under_load(happen)
        # A lost replica may be restored by now from the others. But no replica should have been lost.
        for node in self.cluster.ingesters:
            with open(node.log_path) as log:
                text = log.read()
            self.assertIn('msg="opened a replica"', text)
            self.assertNotIn('msg="removed a replica"', text)


class Fetches(UnderLoad):
    # With few shards, their logs soon lack the beginning, and a new replica needs a checkpoint.
    options = {"ingesters": 4, "shards": 2, "checkpoint_threshold": "64KiB"}

    def test_a_leader_is_killed_during_a_fetch(self):
        def happen():
            self.load.wait_for_progress(125)  # Until checkpoints have cut the logs.
            for _ in range(3):
                faults.kill_leader_in_fetch(self.cluster, self.rng)

        self.under_load(happen)
        fetched = sum(node.metrics()["tide_file_transfer_received_bytes_total"] for node in self.cluster.ingesters)
        print("%d bytes of checkpoints were fetched, counted since the last restarts" % fetched)
        self.assertGreater(fetched, 0)


if __name__ == "__main__":
    unittest.main()
