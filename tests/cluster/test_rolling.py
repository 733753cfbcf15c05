"""Two versions of Tidemark beside each other, under load: a cluster is upgraded process by process, goes back, and is
upgraded for good. The newer version is the same program under a test variable (libcommon/foundation/base/src/program_version.c): each of
its messages has a field that the other one does not know, and it begins the next format level, which has new kinds of
pushes and of log entries.

ROLLING_SECONDS lets processes change their version at random for so long, TEST_SEED chooses which.
tests/deploy/upgrade.py runs the real previous release."""
import glob
import os
import random
import re
import time
import unittest

from cluster import Cluster
from long_mode import amount
from rolling import TwoVersions
from seed import SEED
from steps import START_MS, Load, Watcher
from waiting import TIMEOUT_S, wait_until

NEXT = {"TIDEMARK_TEST_NEXT_FORMAT": "no release can read this data"}
NEXT_LEVEL = 11  # TIDE_FORMAT_LAST + 1
NEXT_PUSH_KIND = b"\x11"  # TIDE_PUSH_KIND_LAST + 1
SECONDS = amount("ROLLING_SECONDS", short=0, long=120)
TENANT = "rolling"
# A generous limit for the measured time, because the speed of machines varies.
REFUSAL_SECONDS_MAX = 30


def clock_entries(data):
    """How many entries with the time of now stand in data, under the number that the next level gives them."""
    found = 0
    for match in re.finditer(rb"\xa2\x08([\x80-\xff]{5}[\x01-\x7f])", data):
        number = sum((byte & 0x7F) << 7 * place for place, byte in enumerate(match.group(1)))
        found += abs(number // 2 - time.time() * 1000) < 3_600_000
    return found


def written(node):
    """How many pushes of the usual and of the next kind, and entries of the new kind, are in the log files of an
    ingester."""
    counts = [0, 0, 0]
    for path in glob.glob(node.data_dir + "/log/*.log"):
        try:
            with open(path, "rb") as file:
                data = file.read()
        except FileNotFoundError:  # A checkpoint has replaced it.
            continue
        tenant = bytes([len(TENANT)]) + TENANT.encode()
        for place, kind in enumerate((b"\x04", NEXT_PUSH_KIND)):
            counts[place] += len(re.findall(kind + b"[\x01-\x3f]" + tenant, data))
        counts[2] += clock_entries(data)
    return counts


class Rolling(TwoVersions):
    def setUp(self):
        self.cluster = Cluster(shards=8, checkpoint_threshold="1MiB")
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.cluster.wait_settled()
        self.rng = random.Random(SEED)

    def switch(self, node, newer):
        if newer:
            node.env.update(NEXT)
        else:
            for name in NEXT:
                node.env.pop(name, None)

    def roll(self, newer):
        """All processes, those who write before those who read; an ingester is killed."""
        self.restart(self.cluster.distributors[:1], newer)
        for number, node in enumerate(self.cluster.ingesters):
            self.restart([node], newer, kill=number == 1)
        self.restart(self.cluster.queriers[:1], newer)
        self.restart(self.cluster.distributors[1:] + self.cluster.queriers[1:], newer)

    def await_known(self, level):
        """Waits until the cluster knows that all running processes read a level."""

        def is_known(status):
            levels = [process["level"] for process in status["processes"] if process["lastSeenMsAgo"] == 0]
            return levels == [level] * len(self.cluster.nodes)

        self.cluster.wait_status(is_known)

    def await_forgotten(self):
        """Waits until the cluster knows only the running processes."""
        wait_until(
            lambda: [process["lastSeenMsAgo"] for process in self.cluster.status()["processes"]]
            == [0] * len(self.cluster.nodes),
            lambda: self.cluster.status()["processes"],
        )

    def await_level(self, level):
        wait_until(lambda: self.cluster.status()["format"]["level"] == level, lambda: self.cluster.status()["format"])

    def older_is_refused(self):
        """A program that does not read what is written says which one does, and ends."""
        for node in (self.cluster.distributors[0], self.cluster.ingesters[0]):
            self.assertEqual(node.stop(), 0)
            self.switch(node, False)
            node.launch()
            self.assertEqual(node.process.wait(120), 1, node.log_tail())
            self.assertIn("format level %d" % NEXT_LEVEL, node.whole_log().rpartition("msg=ready")[2])
            self.switch(node, True)
            node.launch().wait_for("/-/ready", 120)
        self.cluster.wait_settled()

    def forgotten_older_ends(self):
        """A program that was silent while the next level began stops when it hears of it, and says why."""
        node = self.cluster.queriers[1]  # A sender would wait for a suspended distributor.
        self.restart([node], False)
        node.suspend()
        self.cluster.cli("set", "format_upgrade_delay=0s")
        self.await_level(NEXT_LEVEL)
        node.resume()
        self.assertEqual(node.process.wait(120), 1, node.log_tail())
        self.assertIn("format level %d" % NEXT_LEVEL, node.whole_log().rpartition("msg=ready")[2])
        self.restart([node], True, kill=True)

    def at_random(self):
        deadline = time.monotonic() + SECONDS
        while time.monotonic() < deadline:
            node, newer, kill = (
                self.rng.choice(list(self.cluster.nodes.values())),
                self.rng.random() < 0.5,
                self.rng.random() < 0.3,
            )
            print(
                "  seed %d: %s becomes %s%s"
                % (SEED, node.name, "newer" if newer else "older", ", killed" if kill else ""),
                flush=True,
            )
            self.restart([node], newer, kill)

    def there_and_back(self):
        before = self.cluster.status()["format"]["level"]
        self.roll(True)
        self.await_known(NEXT_LEVEL)
        self.assertEqual(self.cluster.status()["format"]["level"], NEXT_LEVEL - 1)
        self.roll(False)
        self.at_random()
        self.assertEqual(self.cluster.status()["format"]["level"], before)
        for node in self.cluster.ingesters:
            self.assertEqual(written(node)[1:], [0, 0], node.name)

    def for_good(self):
        self.roll(True)
        self.forgotten_older_ends()
        os.environ.update(NEXT)  # For the command line.
        self.addCleanup(lambda: [os.environ.pop(name) for name in NEXT])
        self.older_is_refused()  # With changes of leaders, who tell the time to the log at once.
        # Leaders tell the time each minute, and checkpoints remove old files.
        deadline, counts = time.monotonic() + TIMEOUT_S, [[0, 0, 0]]
        while not all(min(count[1:]) > 0 for count in counts):
            self.assertLess(time.monotonic(), deadline, counts)
            time.sleep(0.5)
            counts = [written(node) for node in self.cluster.ingesters]
        print("pushes of both kinds, and new entries, in the logs: %s" % counts)

    def test_upgrade_and_downgrade(self):
        try:
            with Load(self.cluster, writers=3, series=300, samples_per_second=9000, tenant=TENANT, seed=SEED) as load:
                watcher = Watcher(
                    lambda: self.cluster.queriers, load.writers, START_MS / 1000 + 86400, seed=SEED, pause_s=0.05
                )
                watcher.start()
                load.wait_for_progress()
                self.there_and_back()
                self.for_good()
                load.wait_for_progress()
            watcher.stop()
            print(load.figures())
            print(
                "%d queries were answered, all right; not answered: %s" % (watcher.asked, watcher.unanswered or "none")
            )
            self.cluster.wait_settled()
            count = load.check(*self.cluster.queriers)
            replicas = self.cluster.compare_digests()
            self.await_forgotten()
            print("%d samples are there, each once; %d replicas are the same" % (count, replicas))
            self.assertLess(load.longest_wait(), REFUSAL_SECONDS_MAX)
        except BaseException:
            print("seed %d" % SEED)
            self.cluster.show_logs()
            raise


if __name__ == "__main__":
    unittest.main()
