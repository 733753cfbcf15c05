"""A wrong clock of a sender or of the server deletes nothing, and valid samples are stored sooner or later."""
import os
import pathlib
import time
import unittest

from clocks import DAY, HOUR, MINUTE, PASSED_TIME, YEAR, Clock
from tidemark import Tidemark, histogram, v1_series


def now_ms():
    return int(time.time() * 1000)


def name(text, **labels):
    return dict(labels, __name__=text)


class WithClock(unittest.TestCase):
    def setUp(self):
        self.clock = Clock()
        self.addCleanup(self.clock.close)

    def run_tide(self, *args, config=None, data_dir=None):
        tide = Tidemark(args=args, config=config, data_dir=data_dir, env=self.clock.env).start()
        self.addCleanup(tide.close)
        return tide

    def count(self, tide, query):
        answer = tide.get("/api/v1/query", query="count(%s)" % query, time=time.time()).json()["data"]["result"]
        return int(answer[0]["value"][1]) if answer else 0


class Senders(WithClock):
    def test_samples_of_the_future_are_refused_by_name(self):
        tide, now = self.run_tide(), now_ms()
        good = v1_series(name("good"), [(now, 1.0)])
        for far in (now + 11 * MINUTE * 1000, now * 1000000, 2**63 - 1):
            reply = tide.write(good + v1_series(name("device", n="1"), [(now, 1.0), (far, 1.0)]))
            self.assertEqual(reply.status, 400, reply)
            self.assertIn(b'device{n="1"}', reply.body)
            self.assertIn(b"timestamp is too far in the future", reply.body)
            self.assertEqual(reply.headers["X-Prometheus-Remote-Write-Samples-Written"], "2")
        reply = tide.write(v1_series(name("h"), [], histograms=[histogram(now + HOUR * 1000, 1, 1.0)]))
        self.assertEqual(reply.status, 400, reply)
        reply = tide.write(
            v1_series(name("good"), [(now + 9 * MINUTE * 1000, 1.0)], [({"id": "1"}, 1.0, now + HOUR * 1000)])
        )
        self.assertEqual(reply.status, 204, reply)
        self.assertEqual(reply.headers["X-Prometheus-Remote-Write-Exemplars-Written"], "0")

    def test_samples_far_apart_are_few_blocks_and_harm_nobody(self):
        tide, now = self.run_tide(), now_ms()
        times = [now - n * 14 * DAY * 1000 for n in range(3000)]  # From the newest back to 1911.
        self.assertEqual(tide.write(v1_series(name("far"), [(at, 1.0) for at in times])).status, 204)
        self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        files = [
            path
            for _, _, names in os.walk(os.path.join(tide.data_dir, "blocks"))
            for path in names
            if path.endswith(".block")
        ]
        self.assertIn(len(files), range(1, 100))
        count = tide.query("count_over_time(far[%dd])" % (14 * 3000), now / 1000)[0]["value"][1]
        self.assertEqual(int(count), len(times))

    def test_forecasts_have_room_where_it_is_given(self):
        for ahead, status in (("2y", 204), ("0", 204), ("30d", 400)):
            tide = self.run_tide(config="limits: {max_future_skew: %s}\n" % ahead)
            reply = tide.write(v1_series(name("forecast"), [(now_ms() + YEAR * 1000, 1.0)]))
            self.assertEqual(reply.status, status, reply)
            tide.close()


class Servers(WithClock):
    def test_a_jump_ahead_deletes_nothing(self):
        """The clock jumps while samples arrive, and before a restart."""
        tide, now = self.run_tide("--retention", "30d"), now_ms()
        old = b"".join(
            v1_series(name("r", i=str(i)), [(now - k * MINUTE * 1000, 1.0) for k in range(5)]) for i in range(40)
        )
        self.assertEqual(tide.write(old).status, 204)
        self.clock.move(YEAR)
        tide.wait_for_log("the system clock jumped forward")
        for i in range(8):
            self.assertEqual(tide.write(v1_series(name("x", i=str(i)), [(now, 1.0)])).status, 204)
        tide.stop()
        tide.start()
        self.assertEqual(tide.write(v1_series(name("x", i="9"), [(now, 1.0)])).status, 204)
        self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.clock.move(0)
        self.assertEqual(tide.write(v1_series(name("x", i="10"), [(now, 1.0)])).status, 204)
        self.assertEqual((self.count(tide, "r"), self.count(tide, "x")), (40, 10))

    def test_while_the_clock_is_behind_senders_keep_what_it_takes_for_the_future(self):
        tide, now = self.run_tide("--retention", "30d"), now_ms()
        self.assertEqual(tide.write(v1_series(name("r"), [(now, 1.0)])).status, 204)
        today = v1_series(name("r"), [(now + 1, 2.0)])
        for back in (DAY, 40 * YEAR):
            self.clock.move(-back)
            reply = tide.write(today)
            self.assertEqual(reply.status, 503, reply)
            self.assertIn(b"clock", reply.body)
            self.assertEqual(tide.write(v1_series(name("r"), [(now - back * 1000, 2.0)])).status, 204)
            tide.stop()  # The machine starts with the wrong time.
            tide.start()
            self.assertEqual(tide.write(today).status, 503)
        self.clock.move(0)
        self.assertEqual(tide.write(today).status, 204)
        self.assertEqual(self.count(tide, "r"), 1)

    def test_a_new_store_with_a_wrong_clock(self):
        """With a clock in 1970, senders keep their samples. With a clock that is a year ahead and then corrected, one
        wrong sample does not block others."""
        self.clock.move(-50 * YEAR)
        tide = self.run_tide()
        self.assertEqual(tide.write(v1_series(name("r"), [(now_ms(), 1.0)])).status, 503)
        tide.close()
        self.clock.move(YEAR)
        tide = self.run_tide()
        self.clock.move(0)
        reply = tide.write(
            v1_series(name("r"), [(now_ms(), 1.0)]) + v1_series(name("device"), [(now_ms() * 1000000, 1.0)])
        )
        self.assertEqual(reply.status, 400, reply)
        self.assertEqual(self.count(tide, "r"), 1)

    def test_the_memory_limit_holds_when_the_clock_is_set_back(self):
        """The kernel's clock is an hour behind the one that the program reads. For a wait that uses the wall clock,
        this is like a clock that was set back."""
        self.clock.move(HOUR)
        tide, at = self.run_tide(config="storage: {memory_limit: 64MiB}\nblocks: {store: none}\n"), now_ms()
        for n in range(200):
            reply = tide.write(
                b"".join(v1_series(name("m", i=("%d-%d" % (n, i)).rjust(1000)), [(at, 1.0)]) for i in range(500))
            )
            if reply.status != 204:
                break
        self.assertEqual(reply.status, 503, reply)
        self.assertIn(b"memory", reply.body)

    def test_a_shorter_retention_says_what_it_deletes_and_waits_for_an_hour(self):
        self.clock = Clock(PASSED_TIME)
        self.addCleanup(self.clock.close)
        now, tide = now_ms(), self.run_tide("--retention", "30d")
        self.assertEqual(tide.write(v1_series(name("old"), [(now - 10 * DAY * 1000, 1.0)])).status, 204)
        self.assertEqual(tide.write(v1_series(name("new"), [(now, 1.0)])).status, 204)
        tide.stop()
        tide.args = ["--retention", "2d"]
        tide.start()
        line = tide.wait_for_log("the new retention will delete data")
        for word in ("level=warn", "tenant=anonymous", "samples_max=1 ", "in_minutes=60"):
            self.assertIn(word, line)
        tide.kill()
        tide.start()
        self.assertEqual(self.count(tide, "last_over_time(old[20d])"), 1)
        self.clock.pass_grace_period(tide)
        line = tide.wait_for_log("deleted samples older than the retention")
        for word in ("tenant=anonymous", "shard=", "samples=1", "series=1", "before=20", "retention=2d"):
            self.assertIn(word, line)
        tide.stop()
        tide.args = ["--retention", "30d"]
        tide.start()
        self.assertEqual(tide.get("/api/v1/query", query="old[20d]", time=time.time()).json()["data"]["result"], [])
        self.assertEqual(tide.write(v1_series(name("old"), [(now - 9 * DAY * 1000, 1.0)])).status, 204)

    def test_a_shorter_retention_also_waits_while_the_log_catches_up_after_a_downtime(self):
        self.clock = Clock(PASSED_TIME)
        self.addCleanup(self.clock.close)
        tide = self.run_tide(config="retention: 30d\n")
        self.assertEqual(tide.write(v1_series(name("r"), [(now_ms(), 1.0)])).status, 204)
        tide.await_idle()
        tide.stop()
        self.clock.move(3 * DAY)
        pathlib.Path(tide.config_path).write_text("retention: 2d\n")
        tide.start()
        tide.wait_for_log('unless it is reverted" tenant=anonymous')


if __name__ == "__main__":
    unittest.main()
