"""Kills, suspends and cuts off nodes of a cluster that evaluates rules and tells two Alertmanagers. Afterwards each
group must have been evaluated at each of its moments, and each Alertmanager must know exactly those alerts that follow
from the samples, each with one start and its end.

RULER_SECONDS, RULER_GROUPS and TEST_SEED set the duration, the number of groups and the seed."""
import calendar
import os
import random
import tempfile
import threading
import time
import unittest

import faults
from alertmanager import Alertmanager
from cluster import Cluster, namespaces_allowed
from long_mode import amount
from seed import SEED
from tidemark import OWN_TENANT, v1_series
from waiting import TIMEOUT_S

SECONDS = amount("RULER_SECONDS", short=20, long=300)
GROUPS = int(os.environ.get("RULER_GROUPS", "60"))
INTERVAL = 1 if GROUPS < 200 else 30
# Samples are sent so long before their time that they have arrived when rules read them, whatever fails.
AHEAD = 60
CONFIG = """ruler:
  rule_files: ["%s"]
  alertmanagers: ["http://GATEWAY:%d", "http://GATEWAY:%d"]
  evaluation_interval: %ds
"""
GROUP = """- name: g%d
  rules:
  - {record: at, expr: "vector(time())", labels: {g: "%d"}}
  - {alert: A%d, expr: 'load{g="%d"} > 0', for: %ds}
"""


def ms(text):
    """Converts a time of RFC 3339 in UTC to milliseconds."""
    whole, _, part = text.rstrip("Z").partition(".")
    return calendar.timegm(time.strptime(whole, "%Y-%m-%dT%H:%M:%S")) * 1000 + int((part + "000")[:3])


class Load(threading.Thread):
    """Writes the sample of each group every interval: 1 while its alert shall be active, else 0. Ends with zeros."""

    def __init__(self, cluster, rng):
        super().__init__(daemon=True)
        self.cluster, self.start_s = cluster, int(time.time()) + 20
        self.ahead = threading.Event()  # Set once the samples of the next minute are there.
        longest = max(4, SECONDS // (8 * INTERVAL))  # In intervals.
        self.active = []  # For each group: from when until when, in seconds after the start.
        for _ in range(GROUPS):
            spans, at = [], rng.randint(1, longest)
            while (at + longest) * INTERVAL < SECONDS:
                end = at + rng.randint(2, longest)
                spans.append((at * INTERVAL, end * INTERVAL))
                at = end + rng.randint(2, longest)
            self.active.append(spans)
        self.end_s = SECONDS + 4 * INTERVAL
        self.start()

    def value(self, group, second):
        return 1.0 if any(start <= second < end for start, end in self.active[group]) else 0.0

    def run(self):
        step = 5 * INTERVAL
        for first in range(0, self.end_s, step):
            wait = self.start_s + first - AHEAD - time.time()
            if wait > 0:
                self.ahead.set()
                time.sleep(wait)
            seconds = range(first, min(first + step, self.end_s), INTERVAL)
            body = b"".join(
                v1_series(
                    {"__name__": "load", "g": str(g)}, [((self.start_s + s) * 1000, self.value(g, s)) for s in seconds]
                )
                for g in range(GROUPS)
            )
            while not self.sent(body):
                time.sleep(0.1)
        self.ahead.set()

    def sent(self, body):
        try:
            return random.choice(self.cluster.distributors).write(body).status == 204
        except OSError:
            return False

    def alerts(self, group, moments, for_s):
        """Returns {start: end} of the alerts that must fire, as the group's moments in milliseconds."""
        out, since, fired = {}, None, None
        for moment in moments:
            at = (moment / 1000 - self.start_s) // INTERVAL * INTERVAL
            if self.value(group, at):
                since = since or moment
                if fired is None and moment - since >= for_s * 1000:
                    fired = moment
            else:
                if fired is not None:
                    out[fired] = moment
                since = fired = None
        return out


class RulerFaults(unittest.TestCase):
    def setUp(self):
        print("seed %d" % SEED)
        self.rng = random.Random(SEED)
        self.managers = [Alertmanager("0.0.0.0") for _ in range(2)]
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        path = os.path.join(folder.name, "rules.yml")
        self.waits = [self.rng.choice((0, 0, INTERVAL, 2 * INTERVAL)) for _ in range(GROUPS)]
        with open(path, "w") as f:
            f.write("groups:\n" + "".join(GROUP % (g, g, g, g, self.waits[g]) for g in range(GROUPS)))
        network = namespaces_allowed()
        self.faults = [faults.kill_ingester, faults.kill_leader, faults.suspend_ingester]
        self.faults += [faults.cut(True, True), faults.cut_pair] if network else []
        config = CONFIG % (path, *(manager.port for manager in self.managers), INTERVAL)
        self.cluster = Cluster(
            ingesters=0, distributors=0, queriers=0, all_roles=3, shards=8, network=network, more=config
        )
        self.addCleanup(lambda: [manager.close() for manager in self.managers])
        self.addCleanup(self.cluster.close)

    def moments(self, start_s, end_s):
        """Returns the moments of each group in milliseconds."""
        result = self.cluster.queriers[0].query("at[%ds]" % (end_s - start_s), end_s)
        return {int(s["metric"]["g"]): [round(float(t) * 1000) for t, _ in s["values"]] for s in result}

    def told(self, manager):
        """Returns {alert: (starts, {start: end} of those that have ended)}."""
        out = {}
        with manager.lock:
            alerts = [
                (at, alert) for at, alert in manager.alerts if alert["labels"].get("tidemark_tenant") != OWN_TENANT
            ]
        for at, alert in alerts:
            starts, ended = out.setdefault(int(alert["labels"]["alertname"][1:]), (set(), {}))
            start, end = ms(alert["startsAt"]), ms(alert["endsAt"])
            starts.add(start)
            if end <= at * 1000:
                ended[start] = end
        return out

    def faulty(self, load):
        """Returns what is wrong, as far as it is known now."""
        start_s, end_s = load.start_s, load.start_s + load.end_s
        moments = self.moments(start_s, end_s)
        out = []
        for group in range(GROUPS):
            times = moments.get(group, [])
            if {b - a for a, b in zip(times, times[1:])} != {INTERVAL * 1000} or len(times) < (
                end_s - start_s
            ) // INTERVAL - 1:
                out.append("group %d was evaluated at %s" % (group, times))
        told = [self.told(manager) for manager in self.managers]
        for group in range(GROUPS):
            wanted = load.alerts(group, moments.get(group, []), self.waits[group])
            for manager in told:
                if manager.get(group, (set(), {})) != (set(wanted), wanted):
                    out.append("alert %d: told %s, wanted %s" % (group, manager.get(group), wanted))
        return out

    def until(self, faulty):
        """Waits until a function has nothing to complain about."""
        deadline, found = time.monotonic() + TIMEOUT_S, ["nothing was looked at"]
        while found:
            if time.monotonic() > deadline:
                self.cluster.show_logs()
                self.fail("%d complaints: %s" % (len(found), "\n".join(found[:5])))
            time.sleep(1)
            try:
                found = faulty()
            except (OSError, RuntimeError) as e:
                found = [str(e)]

    def test_alerts_follow_from_the_samples_whatever_fails(self):
        self.cluster.start()
        self.until(
            lambda: [
                "%d groups" % n for n in [len(self.moments(int(time.time()) - 60, int(time.time())))] if n < GROUPS
            ]
        )
        load = Load(self.cluster, self.rng)
        load.ahead.wait()
        self.assertLess(time.time(), load.start_s, "the machine is too slow for this test: samples came late")
        while time.time() < load.start_s + SECONDS:
            fault = self.rng.choice(self.faults)
            fault(self.cluster, self.rng, seconds=self.rng.uniform(1, min(8, SECONDS / 5)))
            time.sleep(self.rng.uniform(0, 3))
        load.join()
        self.until(lambda: self.faulty(load))
        count = sum(len(starts) for starts, _ in self.told(self.managers[0]).values())
        self.assertGreater(count, 0)
        print("%d groups, %d alerts" % (GROUPS, count))


if __name__ == "__main__":
    unittest.main()
