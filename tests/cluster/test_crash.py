"""Kills the process at random times under load, as kill -9 and as power failures do, and then checks every acknowledged
sample.

CRASH_ROUNDS and TEST_SEED set the number of kills and the seed."""
import glob
import os
import random
import threading
import time
import unittest

from long_mode import amount
from seed import SEED
from tidemark import Tidemark, snappy, v1_series
from waiting import wait_until

ROUNDS = amount("CRASH_ROUNDS", short=12, long=50)
WRITERS = 4
SYNCED = os.path.abspath(os.environ.get("SYNCED", "build/release/tests/libsynced.so"))
SERIES = 60  # Series of each writer. A request has one sample of each.


def value(writer, series, step):
    return float(writer * 1_000_000_000 + series * 10_000_000 + step)


def request(writer, step):
    return snappy(
        b"".join(
            v1_series(
                {"__name__": "x", "w": str(writer), "s": "%03d" % s, "job": "j", "instance": str(s % 7)},
                [(step * 1000, value(writer, s, step))],
            )
            for s in range(SERIES)
        )
    )


class Writer(threading.Thread):
    """Sends one step after the other. Repeats a step without a response, like Prometheus."""

    def __init__(self, tide, writer):
        super().__init__(daemon=True)
        self.tide, self.writer = tide, writer
        self.acknowledged = set()
        self.next = 1
        self.stopping = False
        self.refusals = []

    def run(self):
        while not self.stopping:
            try:
                reply = self.tide.write(request(self.writer, self.next), compress=False)
            except OSError:
                time.sleep(0.005)
                continue
            if reply.status == 204:
                self.acknowledged.add(self.next)
                self.next += 1
            elif reply.status != 503:
                self.refusals.append(reply)
                return


def lose_power(tide, rng):
    """Takes from the log what was not synced: all, some, or any of its pages. Returns how many bytes were at stake."""
    at_stake = 0
    for path in glob.glob(tide.data_dir + "/log/*.log"):
        with open(path + ".synced" if os.path.exists(path + ".synced") else os.devnull) as note:
            synced = int(note.read() or 0)
        size = os.path.getsize(path)
        at_stake += size - synced
        with open(path, "r+b") as log:
            for page in range(synced // 4096, -(-size // 4096)):
                start, end = max(synced, page * 4096), min(size, page * 4096 + 4096)
                if rng.random() < 0.7:
                    log.seek(start)
                    log.write(rng.choice([bytes, rng.randbytes])(end - start))
            log.truncate(rng.choice([synced, rng.randint(synced, size), size]))
    return at_stake


def acknowledged_samples(writers):
    return sum(len(writer.acknowledged) for writer in writers) * SERIES


def check(test, tide, writers):
    """Checks that no acknowledged sample is missing, no sample is duplicated, and all samples were sent."""
    for writer in writers:
        result = tide.query('x{w="%d"}[100d]' % writer.writer, 100 * 86400 - 1)
        acknowledged = set(writer.acknowledged)
        test.assertEqual(len(result), SERIES if acknowledged else len(result))
        for series in result:
            number = int(series["metric"]["s"])
            steps = [int(ts) for ts, _ in series["values"]]
            test.assertEqual(steps, sorted(set(steps)), "a sample stands twice")
            missing = acknowledged - set(steps)
            test.assertEqual(missing, set(), "acknowledged samples are gone, seed %d" % SEED)
            test.assertLessEqual(set(steps) - acknowledged, {writer.next, writer.next - 1})
            for step, (_, text) in zip(steps, series["values"]):
                test.assertEqual(float(text), value(writer.writer, number, step))
    return acknowledged_samples(writers)


class Crash(unittest.TestCase):
    def crash(self, config, rounds, env=None):
        rng = random.Random(SEED)
        at_stake = 0
        print("seed %d, %d kills" % (SEED, rounds))
        with Tidemark(config=config, env=env) as tide:
            writers = [Writer(tide, w) for w in range(WRITERS)]
            for writer in writers:
                writer.start()

            def wait_for_samples(count):
                wait_until(lambda: any(writer.refusals for writer in writers) or acknowledged_samples(writers) > count)

            for done in range(rounds + 50):
                if done >= rounds and (not env or at_stake > 0):
                    break  # More rounds follow only if everything was synced each time, as it may be on a busy machine.
                wait_for_samples(acknowledged_samples(writers))
                time.sleep(rng.uniform(0.05, 0.8))
                tide.kill()
                at_stake += lose_power(tide, rng) if env else 0
                tide.start()
            wait_for_samples(max(acknowledged_samples(writers), 10_000))
            for writer in writers:
                writer.stopping = True
            for writer in writers:
                writer.join(timeout=60)
                self.assertEqual(writer.refusals, [])
            checked = check(self, tide, writers)
            tide.kill()
            tide.start()
            self.assertEqual(check(self, tide, writers), checked)
            self.assertEqual(tide.stop(), 0)
            tide.start()
            self.assertEqual(check(self, tide, writers), checked)
            print("%d acknowledged samples, all there, each once" % checked)
            self.assertGreater(checked, 10_000)
        return at_stake

    def test_kills_under_load(self):
        self.crash("", ROUNDS)

    def test_kills_while_checkpoints_are_written_all_the_time(self):
        self.crash("storage: {checkpoint_threshold: 64KiB}\n", ROUNDS)

    def test_power_failures(self):
        at_stake = self.crash("", ROUNDS // 2, env={"LD_PRELOAD": SYNCED})
        print("%d bytes of the log were not synced when the power failed" % at_stake)
        self.assertGreater(at_stake, 0)


if __name__ == "__main__":
    unittest.main()
