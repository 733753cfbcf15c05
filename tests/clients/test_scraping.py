"""The newest Prometheus and Tidemark scrape the same targets, and have the same series after each scrape.

SCRAPE_BODIES is a pattern of more files to serve as OpenMetrics and as text, such as those of OpenMetrics' parser suite."""
import glob
import gzip
import json
import os
import pathlib
import signal
import subprocess
import time
import unittest

import oracle
import programs
from targets import OPENMETRICS, PROTOBUF, Response, Scraper, Targets, scrape_times, targets_of, write_json
from tidemark import Client, field_bytes, field_double, field_signed, field_varint, free_port, v1_labels, varint
from waiting import eventually, wait_until

GLOBAL = {"scrape_interval": "6s", "extra_scrape_metrics": True, "external_labels": {"site": "a"}}
SCRAPES = 4
BEFORE = int(time.time()) - 5

HISTOGRAM = """# HELP h Some\\nhelp \\\\.
# TYPE h histogram
h_bucket{a="1",le="1"} 1
h_bucket{a="1",le="2.50"} 1
h_bucket{a="1",le="1000000"} 3
h_bucket{a="1",le="+Inf"} 4
h_sum{a="1"} 7.5
h_count{a="1"} 4
h_bucket{a="2",le="-0"} 2
h_bucket{a="2",le="+Inf"} 2
h_sum{a="2"} 0
h_count{a="2"} 2
# TYPE s summary
s{quantile="1"} 2
# TYPE g gauge
g{le="1"} 1
"""
CONFLICTS = 'a{job="x",exported_job="y",instance="z",empty=""} 1\nb{job=""} 2\n'
# Each is served in both text formats. Only Tidemark reads CR LF and a byte order mark: see api/test_scrape.py.
LINES = [
    *("a " + value for value in "1 -0 +Inf -inf NaN 1e3 .5 0x10 1_0 1e999 one 1\t".split(" ")),
    *(
        "a%s 1" % labels
        for labels in ["{}", '{b="c",}', '{b="c" , d = "e"}', ' {b="c"}', '{b="}#{"}', '{b="\\n\\"\\\\\\x"}']
    ),
    *(
        "a%s 1" % labels
        for labels in ['{b="c",b="d"}', "{b=c}", '{b="c"', '{1="c"}', '{b="c"}}', '{"b.c"="d"}', ".b", " b}"]
    ),
    *[
        '{"a.b",c="d"} 1',
        '{c="d"} 1',
        "a",
        "a  1",
        'a{b="c" d="e"} 1',
        "a 1 ",
        "a{}1",
        "a 1\n\nb 2",
        "a 1\na 2",
        *[
            'a{b="c\n\n# d"} 1',
            'a{b="c} 1\nd"} 2',
            'a{b="c\\\nd"} 1',
            'a{b="c",\nd="e"} 1',
            '{"a\nb"} 1',
            'a{"b\nc"="d"} 1',
        ],
        "a 1 x",
    ],
    *["a 1 %d000" % BEFORE, "a 1 %d.5" % BEFORE, "a 1 # x", 'a 1 # {id="x"} 2', 'a 1 # {id="x"}', "# EOF\na 1"],
    *(line + "\na 1" for line in ["# comment", "#TYPE a x", "# HELP a", "# HELP a ", "# UNIT a s", '# HELP "a b" c']),
    *("# TYPE a %s\na 1" % kind for kind in ["counter", "untyped", "unknown", "info", "Counter", "gauge "]),
]


def family(name, kind, field, value):
    message = field_bytes(1, name) + field_bytes(2, "Help.") + field_varint(3, kind)
    message += field_bytes(4, v1_labels([("a", "b")]) + field_bytes(field, value))
    return varint(len(message)) + message


def protobuf():
    exemplar = v1_labels([("trace_id", "abc")]) + field_double(2, 1.5) + field_bytes(3, field_varint(1, BEFORE))
    classic = field_varint(1, 10) + field_double(2, 20.0)
    classic += field_bytes(3, field_varint(1, 4) + field_double(2, 2.0) + field_bytes(3, exemplar))
    native = field_signed(5, 3) + field_double(6, 0.001) + field_varint(7, 1)
    native += field_bytes(9, field_signed(1, -2) + field_varint(2, 1)) + field_signed(10, 1)
    native += field_bytes(12, field_signed(1, 1) + field_varint(2, 4)) + field_bytes(13, bytes([2, 4, 1, 0]))
    summary = field_varint(1, 2) + field_double(2, 3.0) + field_bytes(3, field_double(1, 1.0) + field_double(2, 2.0))
    body = family("c_total", 0, 3, field_double(1, 5.0) + field_bytes(2, exemplar)) + family("s", 2, 4, summary)
    return Response(body + family("classic", 4, 7, classic) + family("both", 4, 7, classic + native), PROTOBUF)


def cases():
    """Returns the script and the settings of each job."""
    native, convert = {"scrape_native_histograms": True}, {"convert_classic_histograms_to_nhcb": True}
    dated = ["a 1 %d000\nb 1\n" % BEFORE, "b 2\n"]
    rules = [{"source_labels": ["__name__"], "regex": "b", "action": "drop"}]
    rules += [{"source_labels": ["instance", "x"], "target_label": "y"}, {"regex": "x", "action": "labeldrop"}]
    return {
        "churn": (["a 1\nb 1\n", "c 2\na 2\n", "", "b 4\n"], {}),
        "respelled": (['a{x="1",y="2"} 1\n', 'a{y="2",x="1"} 2\n'], {}),
        "status": (["a 1\n", Response("a 2\n", status=500), Response("", status=204), "a 4\n"], {}),
        "malformed": (["a 1\nb 1\n", "c 2\nb\n", "a 3\nb 3"], {}),
        "no-eof": (Response("a 1\n", OPENMETRICS), {}),
        "no-type": (Response("a 1\n", None), {}),
        "fallback": (Response("a 1\n", "text/html"), {"fallback_scrape_protocol": "PrometheusText0.0.4"}),
        "gzip": (Response(gzip.compress(b"a 1\n"), headers={"Content-Encoding": "gzip"}), {}),
        "redirect": (Response("", status=302, headers={"Location": "/gzip"}), {}),
        "dated": (dated, {}),
        "tracked": (dated, {"track_timestamps_staleness": True}),
        "undated": (dated, {"honor_timestamps": False}),
        "conflicts": (CONFLICTS, {}),
        "honored": (CONFLICTS.replace(',instance="z"', ""), {"honor_labels": True}),
        "relabeled": ('a{x="1"} 1\nb 2\n', {"metric_relabel_configs": rules, "sample_limit": 1}),
        "samples": (["a 1\n", "b 2\nc 2\nd 2\n", "a 3\n"], {"sample_limit": 2}),
        "labels": (['a{x="1"} 1\n', 'a{x="1",y="2"} 1\n'], {"label_limit": 4}),
        "values": (['a{x="1234567"} 1\n', 'a{x="12345678"} 1\n'], {"label_value_length_limit": 7}),
        "body": (["a 1\n", "a 1\n" * 300], {"body_size_limit": "1KB"}),
        "legacy": (["a 1\n", '{"a.b"} 1\n'], {"metric_name_validation_scheme": "legacy"}),
        "request": ("", {"params": {"m": ["a b", "&"]}, "basic_auth": {"username": "u", "password": "p"}}),
        "histogram": (HISTOGRAM, {}),
        "converted": ([HISTOGRAM, "a 1\n"], convert),
        "converted-too": (HISTOGRAM, {**convert, "always_scrape_classic_histograms": True}),
        "protobuf": (protobuf(), {}),
        "native": ([protobuf(), "a 1\n", protobuf()], native),
        "native-too": (protobuf(), {**native, "always_scrape_classic_histograms": True}),
        "native-converted": (protobuf(), {**native, **convert}),
        "buckets": (protobuf(), {**native, "native_histogram_bucket_limit": 3}),
        "factor": (protobuf(), {**native, "native_histogram_min_bucket_factor": 1.5}),
    }


def bodies():
    scripts = {}
    for number, line in enumerate(LINES):
        scripts |= {"text-%d" % number: line + "\n", "om-%d" % number: Response(line + "\n# EOF\n", OPENMETRICS)}
    for number, path in enumerate(sorted(glob.glob(os.environ.get("SCRAPE_BODIES", "")))):
        body = pathlib.Path(path).read_bytes()
        scripts |= {"file-text-%d" % number: body, "file-om-%d" % number: Response(body, OPENMETRICS)}
    return scripts


def text(labels):
    return json.dumps(labels, sort_keys=True)


class Scraping(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(Targets({name: script for name, (script, _) in cases().items()} | bodies()))
        cls.compared = dict.fromkeys(cases(), SCRAPES) | dict.fromkeys(bodies(), 1)
        cls.exporter = "127.0.0.1:%d" % free_port()
        cls.tide = Scraper()
        cls.jobs = [cls.server.job(name, **settings) for name, (_, settings) in cases().items()]
        cls.jobs += [
            cls.server.job("bodies", *bodies(), scrape_interval="20s", scrape_timeout="20s"),
            cls.discovered_job(),
        ]
        cls.jobs += [{"job_name": "node", "static_configs": [{"targets": [cls.exporter]}]}]
        cls.process = oracle.Prometheus(programs.go_program("prometheus"), extra=["--enable-feature=exemplar-storage"])
        cls.stores = [cls.enterClassContext(cls.tide), Client("127.0.0.1", cls.enterClassContext(cls.process).port)]
        cls.configure(cls.jobs)
        for store in cls.stores:
            wait_until(lambda: cls.has_all_scrapes(scrape_times(store)) or time.sleep(1))

    @classmethod
    def has_all_scrapes(cls, times):
        return {"listed", "filed"} <= set(times) and all(
            len(times.get(name, ())) >= count for name, count in cls.compared.items()
        )

    @classmethod
    def discovered_job(cls):
        groups = cls.server.groups("listed", "unwanted", "listed")
        cls.server.scripts |= {"sd": Response(json.dumps(groups), "application/json"), "listed": "a 1\n", "filed": ""}
        write_json(cls.tide.side + "/targets.json", cls.server.groups("filed"))
        return {
            "job_name": "discovered",
            "http_sd_configs": [{"url": "http://%s/sd" % cls.server.address}],
            "file_sd_configs": [{"files": [cls.tide.side + "/*.json"]}],
            "relabel_configs": [
                {"source_labels": ["instance"], "target_label": "__param_target"},
                {"source_labels": ["instance"], "regex": "unwanted", "action": "drop"},
                {"target_label": "__scrape_timeout__", "replacement": "3s"},
            ],
        }

    @classmethod
    def configure(cls, jobs):
        assert cls.tide.configure(*jobs, **{"global": GLOBAL}).status == 200, cls.tide.log_tail()
        write_json(cls.process.folder + "/prometheus.yml", {"global": GLOBAL, "scrape_configs": jobs})
        cls.process.process.send_signal(signal.SIGHUP)

    def same(self, read, message=None):
        """Returns what both stores give."""
        ours, theirs = map(read, self.stores)
        self.assertEqual(ours, theirs, message)
        return ours

    def test_series_after_each_scrape(self):
        def states(store):
            for number, (at, is_up) in enumerate(times[store][name][: self.compared[name]]):
                # How far a parser gets in a body that fails is not specified.
                ignored = "scrape_duration_seconds" + ("|scrape_s.*(scraped|relabeling|added)" if is_up == "0" else "")
                ignored += "|scrape_series_added" * (
                    self.compared[name] == 1
                )  # The stores accept different timestamps.
                for one in store.query('{instance="%s",__name__!~"%s"}' % (name, ignored), at):
                    yield number, text(one["metric"]), text((one.get("value") or one["histogram"])[1])

        times = {store: scrape_times(store) for store in self.stores}
        for name in self.compared:
            with self.subTest(name):
                self.same(lambda store: set(states(store)), self.server.scripts[name])

    def test_requests(self):
        def first(agent):
            params, headers = self.server.requests[name, agent][0]
            offers = [offer.partition(";q=")[0] for offer in headers["Accept"].split(",")]
            return params, offers, headers["Authorization"], headers["X-Prometheus-Scrape-Timeout-Seconds"]

        for name in ("request", "native", "legacy", "listed"):
            self.assertEqual(first("tidemark"), first("Prometheus"))

    def test_exemplars(self):
        def exemplars(store):
            found = store.get("/api/v1/query_exemplars", query='{instance=~"om-.*|native.*|protobuf"}').json()["data"]
            return {text(one["seriesLabels"]): [(e["labels"], e["value"]) for e in one["exemplars"]] for one in found}

        self.assertTrue(self.same(exemplars))

    def test_api(self):
        def listed(store, state):
            varying = ("lastScrape", "lastScrapeDuration", "lastError", "globalUrl")
            found = [one for one in targets_of(store, state) if one["scrapePool"] != "bodies"]
            return set(text({key: one[key] for key in one if key not in varying}) for one in found)

        def data(path, **params):
            return lambda store: store.get("/api/v1/" + path, **params).json()["data"]

        self.same(lambda store: listed(store, "active"))
        (dropped,) = self.same(lambda store: listed(store, "dropped"))
        labels = text(json.loads(dropped)["discoveredLabels"])
        self.same(data("targets/relabel_steps", scrapePool="discovered", labels=labels))
        self.same(data("scrape_pools"))
        self.assertTrue(self.same(data('targets/metadata?match_target={job="histogram"}&metric=h')))
        self.assertTrue(self.same(data("metadata", metric="c_total")))

    def test_the_node_exporter_restarts_and_is_removed(self):
        def series(store):
            return set(text(one["metric"]) for one in store.query('{job="node"}', time.time()))

        def expect(check):
            eventually(lambda: self.assertTrue(check(len(self.same(series)))))

        collectors = ["--collector." + name for name in ("disable-defaults", "cpu", "meminfo", "netstat", "vmstat")]
        command = ["prometheus-node-exporter", "--log.level=error", "--web.listen-address", self.exporter, *collectors]
        for is_last in (False, True):
            expect(lambda count: count == 8)
            process = self.enterContext(subprocess.Popen(command))
            self.addCleanup(process.kill)
            expect(lambda count: count > 100)
            if not is_last:
                process.kill()
        removed = time.time()
        self.configure(self.jobs[:-1])
        eventually(lambda: self.assertEqual(self.tide.query('{job="node"}', removed + 200), []))


if __name__ == "__main__":
    unittest.main()
