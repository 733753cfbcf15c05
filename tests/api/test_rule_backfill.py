"""Results that the ruler catches up on, or backfills, equal queries over the same data, also if rules read each other.
The seed is printed, and can be set with TEST_SEED."""
import os
import random
import subprocess
import tempfile
import time
import unittest

from clocks import PASSED_TIME, Clock
from seed import SEED
from tidemark import PROGRAM, STALE_BITS, Tidemark, v1_series
from waiting import TIMEOUT_S

SECONDS = 30
CONFIG = """ruler:
  rule_files: ["%s/*.yml"]
"""
GROUP = "- name: %s\n  interval: %s\n  rules:\n  - {record: at, expr: time(), labels: {in: %s}}\n"
RULE = '  - {record: "%s", expr: "%s"}\n'
# A series that comes and goes, and rules whose expression is also what a query at the end must give.
PLAIN = {
    "first": (
        "500ms",
        {
            "r:sum": "sum by (g) (x)",
            "r:rate": "sum(rate(c[2s]))",
            "r:high": "x > 5",
            "r:double": "2 * r:sum",
            "r:past": "max_over_time(x[3s] offset 1s)",
            "r:window": "avg_over_time((sum(x))[2s:500ms])",
        },
    ),
    "second": ("700ms", {"s:chained": "r:sum + on () group_left () r:rate", "s:count": "count(r:high)"}),
}
# With these, the groups never have a moment in the same millisecond, at which neither would wait for the other. Without
# them, that depends on the hash of the temporary path.
OFFSETS = {"first": "13ms", "second": "63ms"}


def rules(groups):
    return "groups:\n" + "".join(
        GROUP % (name, interval, name)
        + "".join(RULE % item for item in records.items())
        + "  eval_offset: %s\n" % OFFSETS[name]
        for name, (interval, records) in groups.items()
    )


class Backfill(unittest.TestCase):
    def setUp(self):
        print("seed", SEED)
        self.random = random.Random(SEED)
        self.folder = tempfile.TemporaryDirectory()
        self.addCleanup(self.folder.cleanup)
        self.write_rules(
            "a",
            rules(PLAIN) + "- name: odd\n  interval: 500ms\n  rules:\n" + GROUP.split("\n")[3] % "odd" + "\n"
            # Sees the result that r:later had one moment before.
            + RULE % ("r:before", "r:later") + RULE % ("r:later", "sum(x)")
            # Fails, and has no result at all, while there are two series.
            + '  - {record: "r:clash", expr: "y", labels: {i: ""}}\n',
        )
        self.clock = Clock(PASSED_TIME)
        self.addCleanup(self.clock.close)
        self.tide = Tidemark(config=CONFIG % self.folder.name, env=self.clock.env).start()
        self.addCleanup(self.tide.close)

    def write_rules(self, name, text):
        with open(os.path.join(self.folder.name, name + ".yml"), "w") as f:
            f.write(text)

    def send(self, start):
        """Writes random samples from a time on. The second series of y is there every other second."""

        def series(name, value, **labels):
            return v1_series(
                dict(labels, __name__=name), [(start * 1000 + t, value(t)) for t in range(0, SECONDS * 1000, 250)]
            )

        body = series("y", float, i="0") + series("y", lambda t: 1.0 if t // 1000 % 2 == 0 else STALE_BITS, i="1")
        for i in range(6):
            body += series("x", lambda t: float(self.random.randrange(10)), i=str(i), g="ab"[i % 2])
            body += series("c", lambda t: float(t * (i + 1)), i=str(i))
        self.assertEqual(self.tide.write(body).status, 204)

    def raw(self, selector, start, end):
        """Returns {labels without the name: {time: value}} of the stored samples with start <= time <= end."""
        result = self.tide.query("%s[%dms]" % (selector, round((end - start) * 1000) + 1), end)
        return {
            tuple(sorted((k, v) for k, v in s["metric"].items() if k != "__name__")): dict(s["values"]) for s in result
        }

    def moments(self, group, start, end):
        return sorted(t for series in self.raw('at{in="%s"}' % group, start, end).values() for t in series)

    def offline(self, expr, moments, step):
        """Evaluates an expression over the data that is there now."""
        reply = self.tide.get(
            "/api/v1/query_range", query=expr, start="%.3f" % moments[0], end="%.3f" % moments[-1], step=step
        )
        self.assertEqual(reply.status, 200, reply)
        return {
            tuple(sorted((k, v) for k, v in s["metric"].items() if k != "__name__")): dict(s["values"])
            for s in reply.json()["data"]["result"]
        }

    def differences(self, groups, start, end):
        """Returns what is wrong with recorded series."""
        out = []
        for group, (interval, records) in groups.items():
            step = int(interval[:-2]) / 1000
            moments = self.moments(group, start, end)
            if len(moments) < (end - start) / step - 1 or {round(b - a, 3) for a, b in zip(moments, moments[1:])} != {
                step
            }:
                out.append("moments of %s: %s" % (group, moments))
                continue
            for name, expr in records.items():
                stored, wanted = self.raw(name, moments[0], moments[-1]), self.offline(expr, moments, step)
                if stored != wanted:
                    out.append("%s: stored %s, wanted %s" % (name, stored, wanted))
        return out

    def odd_differences(self, start, end):
        moments = self.moments("odd", start, end)
        if not moments:
            return ["there is no moment of odd"]
        later, before = (self.raw(name, start, end).get((), {}) for name in ("r:later", "r:before"))
        out = [
            "r:before at %s: %s, not %s" % (b, before.get(b), later.get(a))
            for a, b in zip(moments, moments[1:])
            if before.get(b) != later.get(a)
        ]
        y = self.offline("y", moments, 0.5)
        alone = {t: v for t, v in y[(("i", "0"),)].items() if sum(t in values for values in y.values()) == 1}
        clash = self.raw("r:clash", moments[0], moments[-1]).get((), {})
        return out + ([] if alone == clash else ["r:clash: stored %s, wanted %s" % (clash, alone)])

    def settle(self, differences):
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            found = differences()
            if not found:
                return
            self.assertLess(time.monotonic(), deadline, "\n".join(found) + self.tide.log_tail())
            time.sleep(0.5)

    def wait_for_evaluations(self):
        """Waits until each group has stored its state."""
        now = time.time()
        self.settle(lambda: [group for group in (*PLAIN, "odd") if len(self.moments(group, now, time.time())) < 2])

    def all_differences(self, start):
        return self.differences(PLAIN, start + 1, start + SECONDS) + self.odd_differences(start + 1, start + SECONDS)

    def test_missed_evaluations(self):
        self.wait_for_evaluations()
        start = int(time.time()) + 5
        self.send(start)
        self.tide.kill()
        self.clock.move(SECONDS + 10)
        self.tide.start()
        self.clock.move(SECONDS + 15)  # The ruler waits for senders.
        self.settle(lambda: self.all_differences(start))

    def test_a_backfill(self):
        start = int(time.time()) - 3600
        self.send(start)
        url = "http://127.0.0.1:%d" % self.tide.port
        done = subprocess.run(
            [PROGRAM, "backfill-rules", "--url", url, "--from", str(start), "--to", str(start + SECONDS + 1)],
            check=False,
            capture_output=True,
            timeout=180,
        )
        self.assertEqual(done.returncode, 3, done)  # For r:clash.
        self.assertEqual(self.all_differences(start), [])


if __name__ == "__main__":
    unittest.main()
