"""Range queries use results of earlier queries again, but an answer is never older than the samples."""
import unittest

from reusing import Reusing
from tidemark import Tidemark


class Reuse(Reusing, unittest.TestCase):
    def selectors(self):
        return "retention_selectors: [%s]\n" % ", ".join(
            "{match: 'load{instance=\"%d\"}', retention: %dh}" % pair for pair in enumerate(self.hours)
        )

    def change(self):
        """Now and then a longer retention by selector shows samples again. A shorter one would wait for an hour."""
        if self.random.randrange(12) > 0:
            return super().change()
        self.hours[self.random.randrange(3)] += 1
        with open(self.reader.config_path, "w") as f:
            f.write(self.selectors())
        self.assertEqual(self.reader.request("POST", "/-/reload").status, 200)

    def test_answers_are_those_without_results_of_others(self):
        self.hours = [2, 2, 3]
        with Tidemark(config=self.selectors()) as tide:
            self.begin(tide, tide, rounds=100)
            self.compare_answers()
            metrics = tide.metrics()
        # The cache was in use. How much it saves is tested in signals/metrics/promql/test/test_incremental_eval.c,
        # without so many changes.
        self.assertGreater(metrics["tide_promql_cache_hit_steps_total"], 10000)
        self.assertGreater(metrics["tide_promql_cache_bytes"], 0)

    def test_the_cache_can_be_off(self):
        with Tidemark(config="query: {results_cache_size: 0}\n") as tide:
            self.assertEqual(
                tide.get("/api/v1/query_range", query="load", start=0, end=1, step=1, nocache="perhaps").status, 400
            )
            self.assertNotIn("tide_promql_cache_bytes", tide.metrics())


if __name__ == "__main__":
    unittest.main()
