"""The ruler adds results, and never rewrites them because rules were changed or a process was restarted. Alerts outlive
both."""
import pathlib
import re
import signal
import subprocess
import tempfile
import time
import unittest

from alertmanager import Alertmanager
from clocks import PASSED_TIME, Clock
from tidemark import PROGRAM, Tidemark, v1_series
from waiting import wait_until

CONFIG = 'ruler: {rule_files: ["%s/*.yml"], alertmanagers: ["%s"], evaluation_interval: %s%s}\n'


def group(*rules, name="g", more=""):
    return "- {name: %s, %srules: [%s]}\n" % (name, more, ", ".join("{%s}" % rule for rule in rules))


class History(unittest.TestCase):
    def start(self, *groups, interval="250ms", config="", more="", **options):
        self.manager = Alertmanager()
        self.addCleanup(self.manager.close)
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.rules("a.yml", *groups)
        self.tide = self.enterContext(
            Tidemark(
                config=CONFIG % (self.folder, self.manager.url, interval, more and more % self.folder) + config,
                **options,
            )
        )

    def rules(self, name, *groups):
        """Makes this the only rule file."""
        for path in self.folder.iterdir():
            path.unlink()
        (self.folder / name).write_text("groups:\n" + "".join(groups) if groups else "", encoding="utf-8")

    def reload(self):
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)

    def write(self, name, times, value, **labels):
        reply = self.tide.write(
            v1_series(dict(labels, __name__=name), [(round(t * 1000), float(value)) for t in times])
        )
        self.assertEqual(reply.status, 204, reply)

    def stored(self, selector, before=None):
        """Returns {time: value} of a series."""
        result = self.tide.query(selector + "[1d]", before or time.time() + 3600)
        return {t: float(v) for t, v in result[0]["values"]} if result else {}

    def until(self, what):
        wait_until(what, self.tide.log_tail)

    def evaluated(self, after=None):
        """Waits for three more results of the rule `at`, and returns the time of the second one. Its state is stored by
        then."""
        after = after or time.time()
        self.until(lambda: sum(t > after for t in self.stored("at")) >= 3)
        return [t for t in self.stored("at") if t > after][1]

    def alerts(self):
        return [
            (a["labels"]["alertname"], a["state"], a["activeAt"])
            for a in self.tide.get("/api/v1/alerts").json()["data"]["alerts"]
        ]

    def backfill(self, *words):
        return subprocess.run(
            [PROGRAM, "backfill-rules", "--url", "http://127.0.0.1:%d" % self.tide.port, *map(str, words)],
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
        )

    def test_results_and_alerts_outlive_edits_renames_and_restarts(self):
        def rules(expr, **options):
            return group(
                "record: r, expr: %s" % expr,
                "alert: High, expr: y > 0, for: 500ms",
                "record: at, expr: time()",
                **options,
            )

        def is_unchanged(step):
            self.evaluated()
            self.assertEqual(self.stored("r", then), past, step)
            self.assertEqual(self.alerts(), alerts, step)
            self.assertEqual(
                [s["metric"]["alertstate"] for s in self.tide.query("ALERTS", time.time())], ["firing"], step
            )

        self.start(rules("sum(x)"), config="query: {lookback_delta: 1h}")
        began = time.time() - 1800
        for name, user in (("x", "a"), ("x", "b"), ("y", "a")):
            self.write(name, [began], 1, user=user)
        self.until(lambda: self.manager.told("High"))
        self.assertRegex(
            self.manager.told("High")[0]["generatorURL"], r"^http://127\.0\.0\.1:%d/graph\?" % self.tide.port
        )
        self.until(lambda: 2 in self.stored("r").values())
        then = self.evaluated()
        past, alerts = self.stored("r", then), self.alerts()

        self.assertEqual(self.tide.request("POST", '/api/v1/admin/tsdb/delete_series?match[]=x{user="b"}').status, 204)
        self.reload()
        is_unchanged("a reload after a deletion")
        self.tide.stop()
        self.tide.start()
        is_unchanged("a restart")
        self.rules("a.yml", rules("10 * sum(x)"))
        self.reload()
        then = self.evaluated()
        self.assertLessEqual(past.items(), self.stored("r").items())
        past = self.stored("r", then)
        self.write("x", [began], 5, user="late")
        self.until(lambda: 60 in self.stored("r").values())
        is_unchanged("an edit, and late samples")
        self.rules("b.yml", rules("10 * sum(x)", name="h"))
        self.reload()
        is_unchanged("other names of file and group")
        self.tide.kill()
        self.rules("a.yml", rules("10 * sum(x)"))
        renamed = time.time()
        self.tide.start()
        is_unchanged("the first names again, after a kill")
        times = list(self.stored("at", renamed))
        # Only at the two renames, results may be closer than the interval: the time in between was not made up. If the
        # kill came between a result and its state, that result lies between two of the new group.
        for between in [b for a, b, c in zip(times, times[1:], times[2:]) if c - a < 0.251][-1:]:
            times.remove(between)
        self.assertLessEqual(sum(b - a < 0.249 for a, b in zip(times, times[1:])), 2)
        self.assertEqual(len({alert["startsAt"] for alert in self.manager.told("High")}), 1)

    def test_a_group_that_comes_back_after_hours_has_no_alerts(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        rules = group("alert: Long, expr: vector(1), for: 1h")
        self.start(rules, env=clock.env)
        self.until(self.alerts)
        before = self.alerts()
        self.rules("a.yml")
        self.reload()
        clock.move(3 * 3600)
        self.rules("a.yml", rules)
        self.reload()
        self.until(lambda: self.alerts() not in ([], before))
        self.assertEqual([state for _, state, _ in self.alerts()], ["pending"])

    def test_a_rule_that_is_edited_while_its_file_is_renamed_has_no_stale_marker(self):
        self.start(group("record: r, expr: vector(1)"))
        self.until(lambda: self.stored("r"))
        self.rules("b.yml", group("record: r, expr: vector(2)"))
        self.reload()
        self.until(lambda: 2 in self.stored("r").values())
        last = max(at for at, value in self.stored("r").items() if value == 1)
        self.assertTrue(self.tide.query("r", last + 0.01))

    def test_an_objective_counts_its_events_as_late_as_other_rules_run(self):
        self.start(more=", query_offset: 3m, backfill_window: 10m, slo_files: ['%s/*.slo']")
        now = time.time()
        self.write("requests", [now - age for age in range(900, 0, -15)], 1)
        (self.folder / "a.slo").write_text("service: s\nslos: [{name: a, objective: 99, total: requests, errors: e}]")
        self.reload()
        self.until(lambda: len(self.stored("slo:sli_total:increase1m")) >= 6)
        self.tide.await_idle()
        self.assertLess(max(self.stored("slo:sli_total:increase1m")), time.time() - 180)

    def test_an_edited_rule_catches_up_without_replacing_results_in_blocks(self):
        """The state of a group is behind its results after a kill or a restore. Here a client writes those results
        while no rule runs."""

        def restart(*groups):
            self.tide.stop()
            self.rules("a.yml", *groups)
            self.tide.start()

        self.start(group("record: r, expr: vector(1)", "record: at, expr: time()"))
        self.evaluated()
        restart()
        last = max(self.stored("r"))
        ahead = [round(last + 0.25 * n, 3) for n in (1, 2)]
        self.write("r", ahead, 1)
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        self.until(lambda: time.time() > ahead[-1])
        restart(group("record: r, expr: vector(2)", "record: at, expr: time()"))
        self.evaluated()
        stored = self.stored("r")
        self.assertEqual([stored.get(round(last + 0.25 * n, 3)) for n in range(4)], [1, 1, 1, 2])

    def test_the_past_is_filled_on_request_and_only_where_it_is_empty(self):
        slow = "interval: 1m, "
        self.start(
            group("record: twice, expr: 2 * total", name="a", more=slow),
            group("record: total, expr: sum by (job) (x)", "record: bad, expr: x + on () x", name="b", more=slow),
            group("record: at, expr: time()", "record: live, expr: sum(x)"),
        )
        end = int(self.evaluated()) - 600
        start = end - 5 * 3600
        for job in "ab":
            self.write("x", range(start, end + 900, 30), 1, job=job)
        self.until(lambda: 2 in self.stored("live").values())
        self.assertEqual(self.stored("total", end), {})
        self.assertEqual(self.stored("live", end), {})

        imported = range(start, start + 3600, 120)
        self.write("total", imported, 7, job="b")
        self.write("total", imported, 7, job="gone")
        done = self.backfill("--from", start, "--to", end, "--rule", "total")
        self.assertEqual(
            (done.returncode, done.stderr.splitlines()[-1]), (0, "[%s] 100%%  group 1 of 1" % ("#" * 30)), done
        )
        self.assertEqual(list(self.stored('total{job="a"}', end - 0.001).values()), [1] * 300)
        self.assertEqual(self.stored('total{job="b"}', imported[-1]), dict.fromkeys(imported, 7))
        self.assertEqual(list(self.stored('total{job="b"}', end - 0.001).values()).count(1), 241)
        self.assertEqual(self.stored('total{job="gone"}'), dict.fromkeys(imported, 7))
        self.assertEqual(self.backfill("--from", start, "--to", end, "--rule", "total").stdout, "wrote 0 results\n")

        groups = self.tide.get("/api/v1/ruler/backfill").json()["data"]["groups"]
        self.assertEqual([g["name"] for g in groups], ["b", "g", "a"])  # `a` reads the results of `b`.
        done = self.backfill("--from", start, "--to", start + 600, "--group", "b")
        self.assertEqual(done.returncode, 3, done)
        self.assertIn('10 evaluations failed, the last one in group "b": found duplicate series', done.stdout)
        self.assertEqual(self.backfill("--from", start, "--tenant", "other").returncode, 1)
        self.assertEqual(self.backfill("--from", end, "--to", start).returncode, 2)

    def test_a_new_objective_gets_its_past_by_itself(self):
        text = (pathlib.Path(__file__).resolve().parents[2] / "docs/how-to/slos.md").read_text(encoding="utf-8")
        clock = Clock()
        self.addCleanup(clock.close)
        self.start(group("record: at, expr: time()"), interval="1s", more=', slo_files: ["%s/*.slo"]', env=clock.env)
        now = int(time.time())
        self.write("http_requests_total", range(now - 1200, now, 15), 1, job="shop", status="200")
        (self.folder / "shop.slo").write_text(
            re.search(r"```yaml\n(service:.*?)```", text, re.S).group(1), encoding="utf-8"
        )
        self.reload()
        self.evaluated()
        clock.move(60)  # The backfill begins after the first evaluation.
        self.until(lambda: len(self.stored("slo:sli_total:increase1m", now - 300)) >= 10)
        self.until(lambda: self.stored("slo:sli_total:increase1h", now - 300))  # Another group reads those results.

    def test_each_alert_waits_for_its_own_series_after_two_stops(self):
        """The series begin between the stops. That of `gone` ends in the second one, and `failing` fails after it."""

        def restart(seconds):
            self.tide.stop()
            clock.move(seconds)
            self.tide.start()
            clock.move(seconds + 5)  # The ruler waits for senders.
            self.evaluated(after=time.time() + seconds)

        def services():
            return [alert["labels"]["service"] for alert in self.tide.get("/api/v1/alerts").json()["data"]["alerts"]]

        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        self.start(
            group("alert: High, expr: 'avg_over_time(errors[30s]) > 0'", "record: at, expr: time()"),
            interval="1s",
            env=clock.env,
        )
        self.evaluated()
        restart(20)
        now = int(time.time()) + clock.seconds
        self.write("errors", range(now - 3, now + 30), 1, service="gone")
        self.write("errors", range(now - 3, now + 30), 0, service="failing")
        self.until(lambda: services() == ["gone"])
        restart(120)
        now = int(time.time()) + clock.seconds
        self.write("errors", range(now - 3, now + 100), 1, service="failing")
        self.until(lambda: "failing" in services())
        self.assertEqual(services(), ["failing", "gone"])

    def test_alerts_wait_for_senders_after_a_restart(self):
        self.check_outage(Clock(), lambda: self.tide.stop(), lambda: self.tide.start())

    def test_alerts_wait_for_senders_after_a_suspension(self):
        # If the process stops during an evaluation, only the monotonic clock shows the suspension.
        self.check_outage(
            Clock(PASSED_TIME),
            lambda: self.tide.process.send_signal(signal.SIGSTOP),
            lambda: self.tide.process.send_signal(signal.SIGCONT),
        )

    def check_outage(self, clock, begin, end):
        self.addCleanup(clock.close)
        self.start(interval="5s", env=clock.env)
        now = int(time.time())
        for name in ("up", "full"):
            self.write(name, range(now - 60, now + 200), 1)
        self.rules(
            "a.yml",
            group(
                "alert: Missing, expr: 'absent_over_time(up[10s])'",
                "alert: Full, expr: 'last_over_time(full[10s]) > 0'",
                "record: at, expr: time()",
            ),
        )
        self.reload()
        clock.move(15)
        self.until(lambda: self.manager.told("Full"))
        alerts = self.alerts()
        imported = round(max(self.stored("at")) + 180, 3)
        self.write("at", [imported], 7)
        begin()
        clock.move(400)
        end()
        back = int(time.time()) + 400
        self.evaluated(after=back - 20)
        self.assertEqual(self.alerts(), alerts)
        self.assertEqual(self.stored("at")[imported], 7)  # Moments that are made up replace nothing.
        self.assertGreater(self.tide.metrics()["tide_ruler_rule_evaluations_suppressed_total"], 0)
        self.write("up", range(back, back + 300), 1)
        self.write("full", range(back, back + 300), 0)
        clock.move(415)
        self.until(lambda: not self.alerts())
        self.assertLess(max(self.stored("at")), back + 290)  # Not because the grace period is over.
        self.assertEqual(self.manager.told("Missing"), [])

    def test_rules_and_queries_have_the_same_settings(self):
        self.start(
            group("record: steps, expr: 'count_over_time(vector(1)[1m:])'", "record: r, expr: x", "alert: A, expr: x")
        )
        self.write("x", [time.time() - 600], 1)
        self.until(lambda: self.stored("steps"))
        self.assertEqual(set(self.stored("steps").values()), {240})
        self.assertEqual(self.tide.query("count_over_time(vector(1)[1m:])", time.time())[0]["value"][1], "240")
        self.assertEqual(self.stored("r"), {})
        with open(self.tide.config_path, "a", encoding="utf-8") as f:
            f.write("query: {lookback_delta: 20m}\n")
        self.reload()
        self.until(lambda: self.stored("r") and self.manager.told("A"))


if __name__ == "__main__":
    unittest.main()
