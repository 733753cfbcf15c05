"""Recorded series end up as if all samples had been there in time, whatever order they come in: the results of rules are compared with queries
over the complete data. Only results that the complete data would not give stay, because the ruler deletes nothing. Senders are late by seconds, some send the past at the end, when it is in blocks, and the process is killed in between. The
seed is printed, and can be set with TEST_SEED."""
import os
import random
import subprocess
import tempfile
import time
import unittest

from seed import SEED
from tidemark import PROGRAM, STALE_BITS, Tidemark, v1_series
from waiting import TIMEOUT_S

SECONDS = 10
CONFIG = """ruler:
  rule_files: ["%s/*.yml"]
  max_ingestion_wait: 1s
"""
GROUP = "- name: %s\n  interval: %s\n  rules:\n  - {record: at, expr: time(), labels: {in: %s}}\n"
RULE = '  - {record: "%s", expr: "%s"}\n'
# A series that comes and goes, and rules whose expression is also what a query at the end must give.
PLAIN = {
    "first": ("500ms", {"r:sum": "sum by (g) (x)", "r:rate": "sum(rate(c[2s]))", "r:high": "x > 5", "r:double": "2 * r:sum",
                        "r:past": "max_over_time(x[3s] offset 1s)", "r:window": "avg_over_time((sum(x))[2s:500ms])"}),
    "second": ("700ms", {"s:chained": "r:sum + on () group_left () r:rate", "s:count": "count(r:high)"}),
}
# Late samples may take the reason for a result of these rules away.
FILTERS = {"r:high", "s:count"}


def includes(stored, wanted):
    return all(values.items() <= stored.get(labels, {}).items() for labels, values in wanted.items())


def rules(groups):
    return "groups:\n" + "".join(GROUP % (name, interval, name) + "".join(RULE % item for item in records.items())
                                 for name, (interval, records) in groups.items())


class Repairs(unittest.TestCase):
    def setUp(self):
        print("seed", SEED)
        self.random = random.Random(SEED)
        self.folder = tempfile.TemporaryDirectory()
        self.addCleanup(self.folder.cleanup)
        self.write_rules("a", rules(PLAIN) + "- name: odd\n  interval: 500ms\n  rules:\n" + GROUP.split("\n")[3] % "odd" + "\n"
                         # Sees the result that r:later had one moment before.
                         + RULE % ("r:before", "r:later") + RULE % ("r:later", "sum(x)")
                         # Fails, and has no result at all, while there are two series.
                         + '  - {record: "r:clash", expr: "y", labels: {i: ""}}\n')
        self.tide = Tidemark(config=CONFIG % self.folder.name).start()
        self.addCleanup(self.tide.close)

    def write_rules(self, name, text):
        with open(os.path.join(self.folder.name, name + ".yml"), "w") as f:
            f.write(text)

    def samples(self, start_ms):
        """Returns (arrival in ms, series, sample) for all samples: most in time, some seconds late, and each series in any order."""
        out = []
        for i in range(6):
            usual = self.random.choice((0, 0, 400, 3000))
            for t in range(0, SECONDS * 1000, 250):
                late = usual if self.random.random() < 0.7 else self.random.randrange(6000)
                at, labels = start_ms + t, {"i": str(i), "g": "ab"[i % 2]}
                out.append((at + late, dict(labels, __name__="x"), (at, float(self.random.randrange(10)))))
                out.append((at + late, dict(labels, __name__="c"), (at, float(t * (i + 1)))))
        for t in range(0, SECONDS * 1000, 250):  # The second series is there every other second.
            at = start_ms + t
            out.append((at, {"__name__": "y", "i": "0"}, (at, float(t))))
            late = self.random.randrange(4000)
            out.append((at + late, {"__name__": "y", "i": "1"}, (at, 1.0 if t // 1000 % 2 == 0 else STALE_BITS)))
        return sorted(out, key=lambda item: item[0])

    def send(self, series):
        while True:  # As senders do.
            try:
                reply = self.tide.write(b"".join(v1_series(labels, [sample]) for _, labels, sample in series))
            except OSError:
                reply = None
            if reply is not None and reply.status == 204:
                return
            time.sleep(0.05)

    def raw(self, selector, start, end):
        """Returns {labels without the name: {time: value}} of the stored samples with start <= time <= end."""
        result = self.tide.query("%s[%dms]" % (selector, round((end - start) * 1000) + 1), end)
        return {tuple(sorted((k, v) for k, v in s["metric"].items() if k != "__name__")): dict(s["values"]) for s in result}

    def moments(self, group, start, end):
        return sorted(t for series in self.raw('at{in="%s"}' % group, start, end).values() for t in series)

    def offline(self, expr, moments, step):
        """Evaluates an expression over the data that is there now."""
        reply = self.tide.get("/api/v1/query_range", query=expr, start="%.3f" % moments[0], end="%.3f" % moments[-1], step=step)
        self.assertEqual(reply.status, 200, reply)
        return {tuple(sorted((k, v) for k, v in s["metric"].items() if k != "__name__")): dict(s["values"])
                for s in reply.json()["data"]["result"]}

    def differences(self, groups, start, end):
        """Returns what is wrong with recorded series."""
        out = []
        for group, (interval, records) in groups.items():
            step = int(interval[:-2]) / 1000
            moments = self.moments(group, start, end)
            if len(moments) < (end - start) / step - 1 or {round(b - a, 3) for a, b in zip(moments, moments[1:])} != {step}:
                out.append("moments of %s: %s" % (group, moments))
                continue
            for name, expr in records.items():
                stored, wanted = self.raw(name, moments[0], moments[-1]), self.offline(expr, moments, step)
                if not (includes(stored, wanted) if name in FILTERS else stored == wanted):
                    out.append("%s: stored %s, wanted %s" % (name, stored, wanted))
        return out

    def odd_differences(self, start, end):
        moments = self.moments("odd", start, end)
        if not moments:
            return ["there is no moment of odd"]
        later, before = (self.raw(name, start, end).get((), {}) for name in ("r:later", "r:before"))
        out = ["r:before at %s: %s, not %s" % (b, before.get(b), later.get(a))
               for a, b in zip(moments, moments[1:]) if before.get(b) != later.get(a)]
        y = self.offline("y", moments, 0.5)
        alone = {t: v for t, v in y[(("i", "0"),)].items() if sum(t in values for values in y.values()) == 1}
        clash = self.raw("r:clash", moments[0], moments[-1]).get((), {})
        return out + ([] if alone.items() <= clash.items() else ["r:clash: stored %s, wanted %s" % (clash, alone)])

    def settle(self, differences):
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            found = differences()
            if not found:
                return
            self.assertLess(time.monotonic(), deadline, "\n".join(found) + self.tide.log())
            time.sleep(0.5)

    def wait_for_evaluations(self):
        """Waits until each group has stored what it has heard of the samples that were sent so far."""
        now = time.time()
        self.settle(lambda: [group for group in (*PLAIN, "odd") if len(self.moments(group, now, time.time())) < 2])

    def test_results_are_those_of_the_complete_data(self):
        self.wait_for_evaluations()
        start_ms = int(time.time() * 1000) + 500
        left = self.samples(start_ms)
        kill_ms = start_ms + self.random.randrange(3000, 7000)
        while left:
            now_ms = time.time() * 1000
            if now_ms > kill_ms:
                self.wait_for_evaluations()
                self.tide.kill()
                time.sleep(1.5)
                self.tide.start()
                kill_ms = float("inf")
            due = [item for item in left if item[0] <= now_ms]
            left = left[len(due):]
            self.random.shuffle(due)
            for at in range(0, len(due), 40):
                self.send(due[at:at + 40])
            time.sleep(0.02)
        start, end = start_ms / 1000 + 1, start_ms / 1000 + SECONDS
        # The kill may have come before other rules heard of a corrected result. They are compared below.
        interval, records = PLAIN["first"]
        self.settle(lambda: self.differences({"first": (interval, {name: expr for name, expr in records.items() if "r:" not in expr})}, start, end))
        # A new rule gets results of the time before it on request, and then a series from that time arrives.
        new = {"new": ("500ms", {"n:sum": "sum(x)", "n:chained": "n:sum + on () sum(r:sum)"})}
        self.write_rules("b", rules(new))
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        subprocess.run([PROGRAM, "backfill-rules", "--url", "http://127.0.0.1:%d" % self.tide.port, "--group", "new", "--from", str(start)],
                       check=True, capture_output=True, timeout=180)
        self.settle(lambda: self.differences(new, start, end))
        self.send([(0, {"__name__": "x", "i": "old", "g": "a"}, (start_ms + t, 100.0)) for t in range(0, SECONDS * 1000, 250)])
        everything = lambda: self.differences(PLAIN, start, end) + self.odd_differences(start, end)
        self.settle(everything)
        # The same for results in blocks: late samples lower some of them, and make another rule fail.
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.send([(0, {"__name__": "x", "i": "low", "g": "a"}, (start_ms + t, -1000.0)) for t in range(0, SECONDS * 1000, 250)]
                  + [(0, {"__name__": "y", "i": "late"}, (start_ms + t, 1.0)) for t in range(2000, 6000, 250)])
        self.settle(everything)


if __name__ == "__main__":
    unittest.main()
