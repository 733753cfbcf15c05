"""Histograms with custom buckets and escaped names at /federate. test_text_formats.py has the plain cases."""

import time
import unittest
import urllib.parse

from targets import Scraper
from tidemark import Tidemark, histogram, v1_series
from waiting import eventually

ALL = '{__name__!=""}'


class Federate(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.tide = self.enterContext(Tidemark())
        self.at = int(time.time() * 1000)

    def write(self, labels, *histograms):
        body = v1_series(labels | {"instance": "i"}, [] if histograms else [(self.at, 1.0)], histograms=histograms)
        self.assertEqual(self.tide.write(body).status, 204)

    def read(self, accept="text/plain"):
        """Returns the type of the response, and its lines without times and the label instance."""
        reply = self.tide.request("GET", "/federate?match[]=" + urllib.parse.quote(ALL), headers={"Accept": accept})
        text = reply.body.decode().replace(f" {self.at}\n", "\n").replace('instance="i"', "I")
        return reply.headers["Content-Type"], text.splitlines()

    def custom(self, count=10, last=1):
        """Returns a histogram whose second bucket is in no span."""
        runs = [(0, [3]), (2, [6, last])]
        return histogram(self.at, count, 4.5, -53, positive=runs, custom=[0.1, 0.5, 1], integers=False)

    def test_custom_buckets_are_a_classic_histogram(self):
        self.write({"__name__": "h"}, self.custom())
        self.write({"__name__": "h", "z": "float"})
        buckets = [f'h_bucket{{I,le="{le}"}} {n}' for le, n in (("0.1", 3), ("0.5", 3), ("1", 9), ("+Inf", 10))]
        self.assertEqual(
            self.read()[1],
            ["# TYPE h untyped", 'h{I,z="float"} 1', "# TYPE h histogram", *buckets, "h_sum{I} 4.5", "h_count{I} 10"],
        )

    def test_a_scraper_gets_the_same_histogram_in_each_format(self):
        self.write({"__name__": "h.a", "le": "own"}, self.custom())
        self.write({"__name__": "rounded"}, self.custom(9 - 1e-14, 0))
        jobs = [
            {
                "job_name": protocol,
                "metrics_path": "/federate",
                "params": {"match[]": [ALL]},
                "scrape_protocols": [protocol],
                "convert_classic_histograms_to_nhcb": True,
                "static_configs": [{"targets": [f"127.0.0.1:{self.tide.port}"]}],
            }
            for protocol in ("PrometheusProto", "PrometheusText1.0.0")
        ]
        with Scraper(*jobs) as scraper:
            for query, value in {
                'histogram_sum({__name__=~"h[._]a", exported_le="own"})': 4.5,
                'histogram_fraction(0.5, 1, {__name__=~"h[._]a"})': 0.6,
                "histogram_count(rounded)": 9,
            }.items():
                expected = {job["job_name"]: value for job in jobs}
                eventually(lambda query=query, expected=expected: self.assertEqual(scraper.now(query, "job"), expected))

    def test_names_are_escaped_as_the_client_asks(self):
        self.write({"__name__": "a.b_c", "d.é": "1", "plain_one": "2"})
        self.write({"__name__": "a_b"})
        for scheme, name, label in (
            ("underscores", "a_b_c", "d__"),
            ("dots", "a_dot_b__c", "d_dot___"),
            ("values", "U__a_2e_b__c", "U__d_2e__e9_"),
        ):
            kind, lines = self.read("text/plain;version=0.0.4;escaping=" + scheme)
            self.assertCountEqual(
                lines,
                [
                    f"# TYPE {name} untyped",
                    f'{name}{{{label}="1",I,plain_one="2"}} 1',
                    "# TYPE a_b untyped",
                    "a_b{I} 1",
                ],
            )
            self.assertEqual(kind.endswith("; escaping=" + scheme), scheme != "underscores")

    def test_names_that_become_equal_are_one_family(self):
        for name in "a-b", "a.b", "a/b":
            self.write({"__name__": name, "of": name})
        types = [line for line in self.read("text/plain;escaping=dots")[1] if line.startswith("#")]
        self.assertEqual(types, ["# TYPE a__b untyped", "# TYPE a_dot_b untyped"])


if __name__ == "__main__":
    unittest.main()
