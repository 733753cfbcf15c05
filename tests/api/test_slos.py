"""The examples of docs/how-to/slos.md become rules that count events and page people in time."""
import json
import pathlib
import re
import subprocess
import tempfile
import time
import unittest

from tidemark import PROGRAM, V2, Tidemark, v1_series, v2_request
from waiting import TIMEOUT_S

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Two hours with a sample each minute. After an hour everything is bad for 20 minutes, or 22 if that shows in a counter
# that stays.
SERIES = """
- {series: 'http_requests_total{job="shop",status="200"}', values: '0+60x60 3600x20 3600+60x39'}
- {series: 'http_requests_total{job="shop",status="500"}', values: '_x61 0+60x19 1140x40'}
- {series: 'http_request_duration_seconds_count{job="shop"}', values: '0+50x120'}
- {series: 'http_request_duration_seconds_bucket{job="shop",le="0.25"}', values: '0+50x60 3000x20 3000+50x39'}
- {series: 'probe_success{job="shop"}', values: '1x60 0x19 1x40'}
"""
TESTS = """rule_files: [{files}]
evaluation_interval: 1m
tests:
- input_series: {series}
  alert_rule_test:
  - {{eval_time: 59m, alertname: ErrorBudgetBurn, exp_alerts: []}}
  promql_expr_test:
  - eval_time: 59m
    expr: sum by (sloth_slo) (slo:period_error_budget_remaining:ratio)
    exp_samples: [{{labels: '{{sloth_slo="availability"}}', value: 1}}, {{labels: '{{sloth_slo="latency"}}', value: 1}}, {{labels: '{{sloth_slo="requests"}}', value: 1}}]
  - eval_time: 70m
    expr: count by (sloth_slo, sloth_severity) (ALERTS{{alertstate="firing"}})
    exp_samples: [{alerts}]
  - eval_time: 110m   # The short window has ended the pages.
    expr: count(ALERTS{{alertstate="firing",sloth_severity="page"}})
    exp_samples: []
  - eval_time: 110m
    expr: round(sum by (sloth_slo) (sum_over_time(slo:sli_error:increase1m[2h])))
    exp_samples: [{{labels: '{{sloth_slo="availability"}}', value: 20}}, {{labels: '{{sloth_slo="latency"}}', value: 1100}}, {{labels: '{{sloth_slo="requests"}}', value: 1140}}]
"""


class Objectives(unittest.TestCase):
    def run_tidemark(self, *arguments):
        done = subprocess.run([PROGRAM, *map(str, arguments)], capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_examples_of_the_documentation(self):
        examples = re.findall(
            r"```yaml\n(service:.*?)```", (ROOT / "docs/how-to/slos.md").read_text(encoding="utf-8"), re.S
        )
        self.assertEqual(len(examples), 3)
        with tempfile.TemporaryDirectory() as name:
            folder = pathlib.Path(name)
            for i, text in enumerate(examples):
                (folder / f"slo{i}.yml").write_text(text, encoding="utf-8")
                (folder / f"rules{i}.yml").write_text(
                    self.run_tidemark("slo", folder / f"slo{i}.yml"), encoding="utf-8"
                )
            alerts = ", ".join(
                '{labels: \'{sloth_slo="%s",sloth_severity="%s"}\', value: 1}' % (slo, severity)
                for slo in ("availability", "latency", "requests")
                for severity in ("page", "ticket")
            )
            tests = TESTS.format(files="rules*.yml", series=SERIES.replace("\n", "\n  "), alerts=alerts)
            (folder / "tests.yml").write_text(tests, encoding="utf-8")
            self.run_tidemark("test-rules", folder / "tests.yml")

    def check_rules(self, slos, series, at, expected, summaries=None):
        """Runs the rules of objectives. expected has the value of each query, or None; summaries has the text of the
        page for some labels."""
        with tempfile.TemporaryDirectory() as name:
            folder = pathlib.Path(name)
            (folder / "slo.yml").write_text(
                json.dumps({"service": "s", "slos": [dict(slo, name=key, objective=99) for key, slo in slos.items()]})
            )
            (folder / "rules.yml").write_text(self.run_tidemark("slo", folder / "slo.yml"), encoding="utf-8")
            alerts = [
                {
                    "exp_labels": dict(
                        labels, sloth_id="s-" + slo, sloth_service="s", sloth_slo=slo, sloth_severity="page"
                    ),
                    "exp_annotations": {
                        "summary": text,
                        "title": "(page) s %s: the error budget is spent too fast" % slo,
                    },
                }
                for slo, labels, text in summaries or ()
            ]
            test = {
                "input_series": [{"series": key, "values": values} for key, values in series.items()],
                "promql_expr_test": [
                    {
                        "eval_time": at,
                        "expr": "round(sum(%s), 0.001)" % query,
                        "exp_samples": [] if value is None else [{"value": value}],
                    }
                    for query, value in expected.items()
                ],
                "alert_rule_test": []
                if summaries is None
                else [{"eval_time": at, "alertname": "ErrorBudgetBurn", "exp_alerts": alerts}],
            }
            (folder / "tests.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
            self.run_tidemark("test-rules", folder / "tests.yml")

    def check(self, objectives, series, expected):
        """Checks the results of some queries after half an hour."""
        with tempfile.TemporaryDirectory() as name:
            folder = pathlib.Path(name)
            (folder / "slo.yml").write_text(json.dumps({"service": "shop", "slos": objectives}), encoding="utf-8")
            (folder / "rules.yml").write_text(self.run_tidemark("slo", folder / "slo.yml"), encoding="utf-8")
            test = {
                "input_series": [{"series": key, "values": values} for key, values in series.items()],
                "promql_expr_test": [
                    {"eval_time": "30m", "expr": "round(sum(%s), 0.001)" % expr, "exp_samples": [{"value": value}]}
                    for expr, value in expected.items()
                ],
            }
            (folder / "tests.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
            self.run_tidemark("test-rules", folder / "tests.yml")

    def test_the_first_value_of_a_new_counter_counts_if_its_target_was_there(self):
        self.check(
            [{"name": "a", "objective": 99, "total": "requests", "errors": 'requests{code="500"}'}],
            {
                'up{job="j",instance="old"}': "1x30",
                'requests{job="j",instance="old",code="200"}': "0+100x30",
                'requests{job="j",instance="old",code="500"}': "_x10 50x4 stale 7x14",  # Then its process restarts.
                'up{job="j",instance="found"}': "_x20 1x10",
                'requests{job="j",instance="found",code="500"}': "_x20 9000x10",
            },
            {"sum_over_time(slo:sli_error:increase1m[1h])": 57},
        )

    def test_the_first_point_of_deltas_counts_once(self):
        self.check(
            [{"name": "a", "objective": 99, "total": "requests", "errors": 'requests{code="500"}'}],
            {
                'up{job="j",instance="i"}': "1x30",
                'requests{job="j",instance="i",code="200",__temporality__="delta"}': "100x30",
                'requests{job="j",instance="i",code="500",__temporality__="delta"}': "_x10 10 _x10 7",
            },
            {"sum_over_time(slo:sli_error:increase1m[1h])": 17},
        )

    def test_a_start_timestamp_shows_a_new_counter_and_it_counts_once(self):
        slo = {"name": "a", "objective": 99, "total": "requests", "errors": "errors"}
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "slo.yml")
        path.write_text(json.dumps({"service": "shop", "slos": [slo]}))
        at = int(time.time()) - 60
        new, old = (at - 40) * 1000, (at - 4000) * 1000
        series = [({"__name__": "up", "instance": "known"}, [((at - 70) * 1000, 1.0)], [], None)]
        for instance, start, value in ("known", new, 50.0), ("unknown", new, 7.0), ("found", old, 9000.0):
            samples = [((at - 30) * 1000, value, start), ((at - 10) * 1000, value + (start == new), start)]
            series.append(({"__name__": "errors", "instance": instance}, samples, [], None))
        for uses in "false", "true":
            config = "query: {use_start_timestamps: %s}\nruler: {slo_files: ['%s']}\n" % (uses, path)
            with self.subTest(use_start_timestamps=uses), Tidemark(config=config) as tide:
                self.assertEqual(tide.write(v2_request(series), V2).status, 204)
                rules = [rule for one in tide.get("/api/v1/rules").json()["data"]["groups"] for rule in one["rules"]]
                (expr,) = [rule["query"] for rule in rules if rule["name"] == "slo:sli_error:increase1m"]
                self.assertAlmostEqual(float(tide.query(expr, at)[0]["value"][1]), 51 + 8)

    def test_fractions_and_units_mean_what_they_say(self):
        series = {"time_milliseconds_count": "0+100x30"}
        series |= {'time_milliseconds_bucket{le="%s"}' % le: "0+%dx30" % n for le, n in (("0.25", 1), ("200", 80))}
        latency = {"name": "a", "objective": 0.999, "latency": "time_milliseconds"}
        for below in "250ms", 250:
            self.check(
                [latency | {"below": below}],
                series,
                {
                    "slo:objective:ratio": 0.999,
                    "slo:sli_error:ratio_rate5m": 0.2,
                    "slo:latency_threshold:seconds": 0.25,
                    "slo:latency_bucket:seconds": 0.2,
                },
            )
        with self.assertRaisesRegex(AssertionError, "is not in seconds"):
            self.check([latency | {"below": 0.25}], {}, {})

    def test_quiet_minutes_give_no_nan(self):
        step = "{{schema:0 count:10 sum:20 buckets:[5 0 5]}}"
        self.check_rules(
            {
                "native": {"latency": "d", "below": "1s"},
                "raw": {"sli": {"raw": {"error_ratio_query": "max(rate(q[{{.window}}]) / rate(q[{{.window}}]))"}}},
            },
            {"d": "%s+%sx2 {{schema:0 count:30 sum:60 buckets:[15 0 15]}}+%sx9" % (step, step, step), "q": "5x12"},
            "10m",
            {
                "slo:sli_error:ratio_rate6h": 0.5,
                "slo:period_error_budget_remaining:ratio": -49,
                'ALERTS{sloth_severity="ticket"}': 1,
                'slo:sli_error:ratio_rate5m{sloth_slo="raw"}': None,
            },
        )

    def test_classic_and_native_histograms_count_together(self):
        slow = "{{schema:0 count:90 sum:360 offset:2 buckets:[90]}}"
        series = {
            **{name % 'pod="old"': "0+10x8" for name in ("d_count{%s}", 'd_bucket{%s,le="1"}')},
            'd{pod="old"}': "%s+%sx8" % (slow, slow),  # An instance with both forms counts once.
            'd{pod="new"}': "%s+%sx8" % (slow, slow),
            'd{pod="idle"}': slow + "x8",
        }
        expected = {"slo:sli_error:ratio_rate5m": 0.9, "slo:sli_total:increase1m": 100}
        self.check_rules({"mixed": {"latency": "d", "below": "1s"}}, series, "7m", expected)

    def test_a_series_that_has_become_native_counts_with_both_forms(self):
        slow = "{{schema:0 count:90 sum:360 offset:2 buckets:[90]}}"
        series = {
            **{name: "0+10x5 stale" for name in ("d_count", 'd_bucket{le="1"}')},
            "d": "_x6 %s+%sx8" % (slow, slow),
        }
        expected = {"slo:sli_error:ratio_rate5m": 1, "0.9 < slo:sli_error:ratio_rate30m < bool 0.95": 1}
        self.check_rules({"new": {"latency": "d", "below": "1s"}}, series, "12m", expected)

    def test_other_queries_than_counts_get_their_whole_window(self):
        """All requests come in two minutes, and a fifth of them fail."""
        errors, total = "sum(rate(errors[{{.window}}]))", "sum(rate(requests[{{.window}}]))"
        self.check_rules(
            {
                "total": {"errors": errors, "total": "(%s > 0) or on() vector(1)" % total},
                "raw": {"sli": {"raw": {"error_ratio_query": "(%s / (%s > 0)) or on() vector(0)" % (errors, total)}}},
            },
            {"requests": "100x3 105x3 110x4", "errors": "100x3 101x3 102x4"},
            "12m",
            {
                'slo:sli_error:ratio_rate%s{sloth_slo="%s"}' % (window, slo): 0.2
                for slo in ("total", "raw")
                for window in ("2h", "30d")
            },
        )

    def test_a_threshold_between_buckets(self):
        def histogram(labels, count, buckets):
            return {
                "d_count{%s}" % labels: "0+%dx8" % count,
                **{'d_bucket{%s,le="%s"}' % (labels, le): "0+%dx8" % n for le, n in buckets.items()},
            }

        series = {
            **histogram('job="fast"', 60, {"0.05": 6, "0.1": 60, "0.25": 60}),
            **histogram('job="coarse"', 60, {"0": 0, "5": 60}),
            **histogram('job="slow",pod="old"', 60, {"0.05": 0, "0.1": 30, "0.25": 60}),
            **histogram('job="slow",pod="new"', 60, {"0.2": 30}),
        }
        slos = {job: {"latency": 'd{job="%s"}' % job, "below": "200ms"} for job in ("fast", "coarse", "slow")}
        slos["named"] = {"total": 'd_count{job="fast"}', "good": 'd_bucket{job="fast",le="0.2"}'}
        shares = {"fast": 0, "slow": 0.5, "coarse": None, "named": None}
        self.check_rules(
            {key: dict(slo, alerting={"ticket_alert": {"disable": True}}) for key, slo in slos.items()},
            series,
            "6m",
            {
                **{
                    'slo:sli_error:ratio_rate%s{sloth_slo="%s"}' % (window, slo): share
                    for slo, share in shares.items()
                    for window in ("5m", "6h")
                },
                'slo:latency_bucket:seconds{sloth_slo="fast"}': 0.1,
                'slo:latency_bucket:seconds{sloth_slo="coarse"}': 0,
            },
            [
                (
                    "slow",
                    {},
                    "50% of events were too slow in the last 5m or 30m, and the objective allows 1%. "
                    "There were 600 events in 1h. "
                    "No bucket ends at 0.2, so events above 0.1 count as too slow.",
                )
            ],
        )

    def test_each_alert_has_its_own_events(self):
        query = "sum by (service) (rate(r[{{.window}}]))"
        self.check_rules(
            {
                "all": {
                    "total": query,
                    "errors": query,
                    "min_events": 20,
                    "labels": {"team": "web"},
                    "alerting": {"ticket_alert": {"disable": True}},
                }
            },
            {"r": "0+10x8", 'r{service="quiet"}': "0+1x8", 'r{service="a"}': "0+6x8", 'r{service="b\\""}': "0+100x8"},
            "6m",
            {},
            [
                (
                    "all",
                    dict(labels, team="web"),
                    "100%% of events failed in the last 5m or 30m, and the objective allows 1%%. "
                    "There were %d events in 1h." % count,
                )
                for labels, count in (({}, 50), ({"service": "a"}, 30), ({"service": 'b"'}, 500))
            ],
        )

    def test_process_alerts_and_shows_the_objective(self):
        objective = re.search(
            r"```yaml\n(service:.*?)```", (ROOT / "docs/how-to/slos.md").read_text(encoding="utf-8"), re.S
        ).group(1)
        with tempfile.TemporaryDirectory() as folder:
            with Tidemark(config='ruler: {slo_files: ["%s/*.yml"], evaluation_interval: 500ms}\n' % folder) as tide:
                now_ms = int(time.time() * 1000)
                for status in ("200", "500"):  # Half of all requests have failed in the last ten minutes.
                    samples = [(now_ms - i * 15000, 1000.0 - i) for i in range(40)][::-1]
                    tide.write(v1_series({"__name__": "http_requests_total", "job": "shop", "status": status}, samples))
                # The rules come after the samples, so that no evaluation sees only a part of them.
                pathlib.Path(folder, "shop.yml").write_text(objective, encoding="utf-8")
                self.assertEqual(tide.request("POST", "/-/reload").status, 200)
                deadline, slos = time.monotonic() + TIMEOUT_S, []
                page, ticket = ({"name": "ErrorBudgetBurn", "severity": severity} for severity in ("page", "ticket"))
                while not slos or page not in slos[0]["alerts"]:
                    self.assertLess(time.monotonic(), deadline, (slos, tide.log_tail()))
                    time.sleep(0.1)
                    slos = tide.get("/api/v1/slos").json()["data"]["slos"]
                # That request may have read some shards before the first results were stored.
                slos = tide.get("/api/v1/slos").json()["data"]["slos"]
                self.assertEqual(len(slos), 1)
                self.assertEqual(
                    {key: slos[0][key] for key in ("id", "objective", "errorBudget", "days")},
                    {"id": "shop-requests", "objective": 0.999, "errorBudget": 0.001, "days": 30},
                )
                self.assertAlmostEqual(slos[0]["errorRatios"]["5m"], 0.5)
                self.assertAlmostEqual(slos[0]["currentBurnRate"], 500)
                # The long windows of the ticket add up a series that is recorded once a minute, which may or may not
                # have happened.
                self.assertIn(slos[0]["alerts"], ([page], [page, ticket]))
                self.assertEqual(tide.get("/api/v1/slos", tenant="other").json()["data"], {"slos": []})


if __name__ == "__main__":
    unittest.main()
