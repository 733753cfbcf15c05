"""`tidemark check-config --store` finds rules that cannot work with the data of a store, and accepts those that can."""
import pathlib
import subprocess
import tempfile
import time
import unittest

import logs
from tidemark import PROGRAM, Tidemark, v1_series

# Expression, and what is said about it. Alerts that only do not fire now are right.
CASES = [
    ("up == 0", None),
    (
        'sum(rate(requests_total{code=~"5.."}[5m])) / sum(rate(requests_total[5m])) > 0.01',
        'note: requests_total has no series with code=~"5.." now',
    ),
    ("rate(request_total[5m]) > 1", "there is no metric request_total"),
    ('rate(requests_total{status=~"5.."}[5m]) > 1', 'requests_total has no label "status"'),
    (
        "rate(requests_total[20s]) > 1000",
        "rate(requests_total[20s]) has no result, although there are series; is the range shorter than two scrapes?",
    ),
    ("rate(requests_total[1m] anchored) > 1000", None),
    ("rate(request_total[1m] anchored) > 1000", "there is no metric request_total"),
    ("requests_total / up > 1000", 'no series on the left of "/" has the same labels as one on the right'),
    ("requests_total / on (job) group_left () up > 1000", None),
    (
        "histogram_quantile(0.99, sum by (le) (rate(seconds_bucket[5m]))) > 1",
        "the quantile is never above 1, because the highest bound of the buckets of seconds_bucket is 0.5",
    ),
    ("histogram_quantile(0.99, sum by (le) (rate(seconds_bucket[5m]))) > 0.4", None),
    ('sum(rate(seconds_bucket{le="0.2"}[5m])) or vector(1)', 'seconds_bucket has no series with le="0.2"'),
    ("up > bool 5", "the alert always fires, because `bool` returns 0 where the comparison is false"),
    ("requests_total * on (job) up > 0", "the query fails: "),
    ("made:by:rule > 5", None),
    ("gone > 5", "note: gone has no samples now"),
    ("absent(up)", None),
    ("up > 5 unless on () maintenance", None),
    ("up > 5 or nothing > 5", None),
    ("nothing > 5 or up > 5", None),
    ('logql(`sum(rate({app="a"} |= "panic" [5m]))`) / sum(up) > 1', None),
    (
        'logql(`sum(rate({app="a"}[1h]))`) / up > 1',
        'no series on the left of "/" has the same labels as one on the right',
    ),
]
LOGQL_CASES = [
    ('rate({app="a"} |= "panic" [5m]) > 0', None),
    ('rate({ap="a"} |= "panic" [5m]) > 0', 'note: no stream matches {ap="a"} in the last 1d'),
    ('rate({app="a"}[1h]) > bool 5', "the alert always fires"),
    ('rate({app="a"} | json [1h]) > 5', "the query fails: "),
]


class Lint(unittest.TestCase):
    def check(self, rules, tide, key="rule_files"):
        with tempfile.TemporaryDirectory() as folder:
            pathlib.Path(folder, "rules.yml").write_text("groups:\n- name: g\n  rules:\n" + rules, encoding="utf-8")
            config = pathlib.Path(folder, "tidemark.yaml")
            config.write_text('ruler: {tenant: shop, %s: ["%s/rules.yml"]}\n' % (key, folder), encoding="utf-8")
            done = subprocess.run(
                [PROGRAM, "check-config", "--store", "http://%s:%d" % (tide.host, tide.port), config],
                capture_output=True,
                text=True,
                timeout=60,
                check=False,
            )
            return done.returncode, done.stdout.replace(folder + "/", ""), done.stderr

    def test_says_why_a_rule_cannot_work(self):
        with Tidemark() as tide:
            now_ms = int(time.time() * 1000)
            body = b""
            for labels, age_s in (
                ({"__name__": "up", "job": "a"}, 0),
                ({"__name__": "requests_total", "job": "a", "code": "200"}, 0),
                ({"__name__": "requests_total", "job": "a", "code": "404"}, 0),
                ({"__name__": "gone"}, 3600),
                *(({"__name__": "seconds_bucket", "le": le}, 0) for le in ("0.1", "0.5", "+Inf")),
            ):
                body += v1_series(labels, [(now_ms - (age_s + i * 30) * 1000, 1.0) for i in range(20)][::-1])
            self.assertEqual(tide.write(body, tenant="shop").status, 204)
            self.assertEqual(
                logs.push(tide, [({"app": "a"}, [((now_ms - 1200000) * 10**6, "started")])], tenant="shop").status,
                204,
            )
            cases = [(*case, "rule_files", "up") for case in CASES] + [
                (*case, "logql_rule_files", "vector(1)") for case in LOGQL_CASES
            ]
            for expr, said, key, first in cases:
                with self.subTest(expr):
                    code, out, errors = self.check(
                        "  - {record: 'made:by:rule', expr: %s}\n  - alert: A\n    expr: '%s'\n" % (first, expr),
                        tide,
                        key,
                    )
                    self.assertEqual(errors, "")
                    self.assertEqual(code, 0 if said is None or said.startswith("note: ") else 1, out)
                    if said is None:
                        self.assertRegex(out, r"^\S*tidemark.yaml is valid: \d+ rules? found\n$")
                    else:
                        self.assertTrue(out.startswith('rules.yml: group "g", rule 2, "A": ' + said), out)
            label = "  - {alert: A, expr: up, for: 5m, labels: {size: '{{ $value }}'}}\n"
            self.assertIn('the label "size" depends on the value', self.check(label, tide)[1])
            self.assertEqual(tide.stop(), 0)
            self.assertEqual(self.check("  - {record: a, expr: up}\n", tide)[0], 1)  # It does not answer.


if __name__ == "__main__":
    unittest.main()
