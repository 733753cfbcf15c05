"""Sends the same queries to Tidemark and to a real Prometheus 3. DIFFERENTIAL_COUNT sets the number of random queries
and TEST_SEED their seed. `differential.py --seed` repeats a difference. Blocks and remote read get the catalogue of
queries only in the long mode."""
import pathlib
import re
import unittest

import catalogue
import differential
import grammar
import oracle
from long_mode import LONG, amount
from seed import SEED

FUNCTIONS = pathlib.Path(__file__).resolve().parents[2] / "signals/metrics/promql/include/tide/promql/function_table.h"


class Catalogue(unittest.TestCase):
    def test_names_every_function_operator_and_aggregation(self):
        text = "\n".join(catalogue.queries())
        functions = re.findall(r"^ *X\([A-Z0-9_]+, (\w+),", FUNCTIONS.read_text(), re.MULTILINE)
        self.assertGreater(len(functions), 80)
        functions.remove("logql")  # Prometheus does not have it.
        aggregations = [*grammar.AGGREGATIONS, "topk", "bottomk", "quantile", "count_values", "limitk", "limit_ratio"]
        self.assertEqual([f for f in functions if not re.search(r"\b%s\(" % f, text)], [])
        self.assertEqual([a for a in aggregations if not re.search(r"\b%s\b" % a, text)], [])
        self.assertEqual(
            [op for op in grammar.ARITHMETIC + grammar.COMPARISONS + grammar.SETS if " %s " % op not in text], []
        )


class Differential(unittest.TestCase):
    def test_prometheus_answers_the_same(self):
        count = amount("DIFFERENTIAL_COUNT", short=600, long=5000)
        try:
            run = differential.differential(SEED, count)
        except oracle.Unavailable as err:
            self.skipTest("no Prometheus to compare with: %s" % err)
        self.assertEqual(run.counts["different"], 0, dict(run.classes))
        # Two engines that reject everything would be equal as well.
        self.assertGreater(run.counts["values"], 100 * run.counts["queries"] // 10)
        self.assertGreater(run.counts["bit-equal"], run.counts["equal"] * 9 // 10)

    def test_prometheus_answers_the_same_as_blocks(self):
        try:
            run = differential.differential(SEED, 200, fixed_list=LONG, blocks=True)
        except oracle.Unavailable as err:
            self.skipTest("no Prometheus to compare with: %s" % err)
        self.assertEqual(run.counts["different"], 0, dict(run.classes))
        self.assertGreater(run.counts["bit-equal"], run.counts["equal"] * 9 // 10)

    def test_prometheus_reads_ours(self):
        """Uses streamed remote read. Prometheus must read the chunks correctly, including native histograms."""
        try:
            run = differential.differential(SEED, 200, fixed_list=LONG, remote_read=True)
        except oracle.Unavailable as err:
            self.skipTest("no Prometheus to read with: %s" % err)
        self.assertEqual(run.counts["different"], 0, dict(run.classes))
        self.assertGreater(run.counts["bit-equal"], run.counts["equal"] * 9 // 10)


if __name__ == "__main__":
    unittest.main()
