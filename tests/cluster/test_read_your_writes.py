"""A query that starts after a write was acknowledged must return its sample. Pairs of a write and a read use random
processes while leaders change all the time.

PAIRS sets their number."""
import random
import threading
import time
import unittest

from cluster import Cluster
from long_mode import amount
from seed import SEED
from tidemark import v1_series
from waiting import TIMEOUT_S

PAIRS = amount("PAIRS", short=1000, long=20000)
THREADS = 4
AT_MS = 1_700_000_000_000


class Pairs(threading.Thread):
    """Each pair writes a sample of one of a hundred series and then reads it, both on random processes."""

    def __init__(self, cluster, number, pairs):
        super().__init__(daemon=True)
        self.cluster, self.number, self.pairs = cluster, number, pairs
        self.rng = random.Random(SEED * 100 + number)
        self.failure, self.done, self.written_again, self.read_again = None, 0, 0, 0

    def write(self, series, step):
        body = v1_series(
            {"__name__": "y", "t": str(self.number), "s": str(series)}, [(AT_MS + step * 1000, float(step))]
        )
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            try:
                reply = self.rng.choice(self.cluster.distributors).write(body)
                if reply.status == 204:
                    return
                if reply.status < 500:
                    raise AssertionError("a write was refused: %r" % reply)
            except OSError:
                pass
            self.written_again += 1
            time.sleep(0.02)
        raise AssertionError("a write was not taken within 60 s")

    def read(self, series, step):
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            reply = self.rng.choice(self.cluster.queriers).get(
                "/api/v1/query", query='y{t="%d",s="%d"}' % (self.number, series), time="%.3f" % (AT_MS / 1000 + step)
            )
            if reply.status == 200:
                return reply.json()["data"]["result"]
            self.read_again += 1
            time.sleep(0.02)
        raise AssertionError("no query was answered within 60 s")

    def run(self):
        try:
            for step in range(1, self.pairs + 1):
                series = self.rng.randrange(100)
                self.write(series, step)
                result = self.read(series, step)
                if len(result) != 1 or result[0]["value"][1] != str(step):
                    raise AssertionError("series %d: step %d was acknowledged, and read as %r" % (series, step, result))
                self.done += 1
        except BaseException as err:
            self.failure = err


class ReadYourWrites(unittest.TestCase):
    def test_every_read_sees_the_write_before_it(self):
        rng = random.Random(SEED)
        changes, turns = 0, 0
        with Cluster(shards=8) as cluster:
            cluster.wait_settled()
            started = time.monotonic()
            pairs = [Pairs(cluster, n, PAIRS // THREADS) for n in range(THREADS)]
            for thread in pairs:
                thread.start()
            while any(thread.is_alive() for thread in pairs):
                # Mostly commands that move leaders, and sometimes a kill. The first kill comes early, because the short
                # mode has few turns.
                turns += 1
                if turns % 20 == 3:
                    node = rng.choice(cluster.ingesters)
                    node.kill()
                    time.sleep(rng.uniform(0.1, 2))
                    node.launch().wait_for("/-/ready")
                else:
                    code, _ = cluster.cli("transfer-leader", str(rng.randrange(8)), str(rng.randint(1, 3)), check=False)
                    changes += code == 0
                time.sleep(rng.uniform(0, 0.2))
            for thread in pairs:
                thread.join()
            for thread in pairs:
                if thread.failure:
                    raise AssertionError("seed %d" % SEED) from thread.failure
            done = sum(thread.done for thread in pairs)
            print(
                "%d pairs in %.1f s, %d orders to lead; writes sent again %d, reads asked again %d"
                % (
                    done,
                    time.monotonic() - started,
                    changes,
                    sum(t.written_again for t in pairs),
                    sum(t.read_again for t in pairs),
                )
            )
            self.assertEqual(done, PAIRS // THREADS * THREADS)


if __name__ == "__main__":
    unittest.main()
