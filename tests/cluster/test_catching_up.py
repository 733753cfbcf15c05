"""Replicas catch up with their shards in spite of faults, while samples are written (tests/support/under_load.py)."""
import base64
import time
import unittest

import faults
import logs
from long_mode import LONG
from under_load import UnderLoad
from waiting import answered, wait_until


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

    def fetches(self):
        """Counts the fetches of checkpoints by the logs of the processes, because a restart resets the metrics."""
        return sum(node.whole_log().count('msg="fetching a checkpoint') for node in self.cluster.ingesters)

    def write_random_lines(self, mebibytes):
        """A checkpoint leaves the last MiB of a Raft log. The load compresses too well to exceed that in time."""
        for _ in range(mebibytes):
            streams = [
                ({"stream": str(number)}, [(time.time_ns(), base64.b64encode(self.rng.randbytes(24576)).decode())])
                for number in range(32)
            ]
            reply = answered(lambda: logs.push(self.cluster.distributors[0], streams, tenant="random"))
            self.assertEqual(reply.status, 204, reply)

    def test_a_leader_is_killed_during_a_fetch(self):
        def causes_a_fetch():
            before = self.fetches()
            faults.kill_leader_in_fetch(self.cluster, self.rng)
            return self.fetches() > before

        def happen():
            self.write_random_lines(mebibytes=10)
            for _ in range(3):
                wait_until(causes_a_fetch, "no replica fetches a checkpoint")

        self.under_load(happen)
        print("%d fetches of checkpoints" % self.fetches())


if __name__ == "__main__":
    unittest.main()
