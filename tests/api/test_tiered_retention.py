"""Tiered retention of traces in one process: what is kept, the grace period, and the tools for blocks of traces."""
import json
import subprocess
import unittest

import traces
from clocks import DAY, PASSED_TIME, Clock
from log_lifecycle import NOW, admin
from tidemark import PROGRAM, Tidemark, v1_series
from traces import Span

S = 10**9
PLAIN, FAILED, SLOW, OF_EXEMPLAR, FAILED_NEXT_DAY, RECENT = range(1, 7)
MIDNIGHT = (NOW // DAY - 5) * DAY
CONFIG = "shards: 2\n"
SAMPLING = """traces: {sample_after: 2d, keep_slower_than: 3s, keep_fraction: 0}
limits: {tenants: [{name: audit, traces_sample_after: 0}]}
"""


def spans():
    start = (MIDNIGHT - 1) * S
    all_spans = [Span(trace, 1, start) for trace in (PLAIN, FAILED, SLOW, OF_EXEMPLAR, FAILED_NEXT_DAY)]
    all_spans += [
        Span(FAILED, 2, start + 1, status=traces.ERROR),
        Span(SLOW, 2, start + 1, 3 * S),
        Span(RECENT, 1, (NOW - DAY) * S),
    ]
    all_spans.append(Span(FAILED_NEXT_DAY, 2, (MIDNIGHT + 1) * S, status=traces.ERROR))
    # With 256 KiB in a shard, the day before midnight has blocks of its own. Traces go to random shards, so there are
    # many more than that needs. They are slower than PLAIN, or it could become an exemplar of the span metrics.
    return all_spans + [Span(100 + n, 1, start, 2 * traces.MS, attributes={"filler": "x" * 40000}) for n in range(60)]


def span_counts(tide, tenant):
    return [
        len(traces.trace(tide, trace, tenant)) for trace in (PLAIN, FAILED, SLOW, OF_EXEMPLAR, FAILED_NEXT_DAY, RECENT)
    ]


class TieredRetention(unittest.TestCase):
    def test_keeps_what_matters_after_a_grace_period(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        tide = Tidemark(config=CONFIG, env=clock.env)
        self.addCleanup(tide.close)
        tide.start()
        exemplar = ({"trace_id": "%032x" % OF_EXEMPLAR}, 1.0, MIDNIGHT * 1000)
        samples = [((MIDNIGHT + offset) * 1000, 1.0) for offset in (-60, 0, 60)]
        self.assertEqual(tide.write(v1_series({"__name__": "latency"}, samples, [exemplar]), tenant="shop").status, 204)
        for tenant in ("shop", "audit"):
            traces.store(tide, spans(), tenant=tenant)
        admin(tide, "compact?wait=true")
        everything = [1, 2, 2, 1, 2, 1]

        with open(tide.config_path, "w") as file:
            file.write(CONFIG + SAMPLING)
        self.assertEqual(tide.request("POST", "/-/reload").status, 200)
        admin(tide, "compact?wait=true")
        self.assertEqual(span_counts(tide, "shop"), everything, "nothing is deleted during the grace period")
        clock.pass_grace_period(tide)
        admin(tide, "compact?wait=true")
        for _ in ("before a crash", "and after it"):
            self.assertEqual((span_counts(tide, "shop"), span_counts(tide, "audit")), ([0, 2, 2, 1, 2, 1], everything))
            tide.kill()
            tide.start()

    def test_tools_read_blocks_of_traces(self):
        tide = Tidemark(config=CONFIG)
        self.addCleanup(tide.close)
        tide.start()
        traces.store(tide, [Span(1, span, MIDNIGHT * S) for span in (1, 2)])
        admin(tide, "compact?wait=true")
        (file,) = (path for path in tide.block_files() if path.endswith(".2.block"))  # Not those of span metrics.
        self.assertEqual(tide.stop(), 0)
        described = json.loads(
            subprocess.run(
                [PROGRAM, "block", "inspect", "--json", "--series", file], capture_output=True, check=True
            ).stdout
        )
        self.assertEqual((described["traces"], described["spans"]), (1, 2))
        self.assertIn(
            b"2 spans in 1 traces",
            subprocess.run([PROGRAM, "block", "verify", file], capture_output=True, check=True).stdout,
        )
        with open(file, "r+b") as damaged:
            damaged.seek(30)
            damaged.write(b"damage")
        self.assertEqual(subprocess.run([PROGRAM, "block", "verify", file], capture_output=True).returncode, 1)


if __name__ == "__main__":
    unittest.main()
