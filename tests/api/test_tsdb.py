"""Imports blocks of a real Prometheus, starts a real Prometheus with exported blocks, and compares every sample."""
import http.server
import itertools
import json
import math
import os
import pathlib
import random
import shutil
import subprocess
import tempfile
import threading
import time
import unittest

import oracle
import tidemark
from tidemark import STALE_BITS, Tidemark, histogram, v1_series

HOUR = 3600
START = 1700006400  # A multiple of two hours.
GOLDEN = str(pathlib.Path(__file__).resolve().parents[2] / "signals/metrics/formats/test/golden/block")


def move(command, url, *args):
    """Runs `tidemark import` or `tidemark export`. Returns the exit code and the output."""
    done = subprocess.run(
        [tidemark.PROGRAM, command, "--url", url, *args], capture_output=True, text=True, timeout=300, check=False
    )
    return done.returncode, done.stdout + done.stderr


class Server:
    """An HTTP server for POST requests. answer(path, headers, body) returns the status, the body, and how many bytes to
    leave out at its end. Retry-After is 1 s."""

    def __init__(self, answer):
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                status, body, missing = answer(
                    self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"]))
                )
                self.send_response(status)
                self.send_header("Retry-After", "1")
                if self.path == "/api/v1/read":
                    self.send_header("Content-Type", "application/x-streamed-protobuf")
                self.send_header("Content-Length", str(len(body) + missing))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        self.server = http.server.HTTPServer(("127.0.0.1", 0), Handler)

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        return "http://127.0.0.1:%d/" % self.server.server_port

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()


def url_of(tide):
    return "http://127.0.0.1:%d" % tide.port


def floats():
    """Six hours of series with different intervals and values."""
    rng = random.Random(11)
    out = {}
    for i in range(24):
        t, samples = (START + rng.randrange(100)) * 1000 + rng.randrange(1000), []
        while t < (START + 6 * HOUR) * 1000:
            value = {
                0: float(len(samples)),
                1: rng.random(),
                2: rng.choice((math.inf, -math.inf, -0.0, 0.0, math.nan, 5e-324)),
                3: 7.0,
            }[i % 4]
            samples.append((t, STALE_BITS if rng.random() < 0.01 else value))
            t += rng.choice((15000, 15000, 15001, 14000, 60000)) if i % 3 else 15000
        out[("m", str(i))] = samples
    return out


def histograms():
    """Histograms of each kind with changing buckets, resets and stale markers."""
    rng = random.Random(12)
    out = {}
    for name in ("whole", "parts", "custom", "gauge"):
        counts, records = [0] * 6, []
        for n in range(500):
            ms = (START + 15 * n) * 1000
            if n % 97 == 50:
                records.append(histogram(ms, 0, STALE_BITS, integers=name != "parts"))
                continue
            if n % 150 == 149:
                counts = [0] * 6
            counts[min(rng.randrange(6), n // 20)] += rng.randrange(1, 5)
            total = sum(counts)
            if name == "whole":
                records.append(histogram(ms, total + 2, n / 4, 3, (2, 0.001), [(-3, counts[:2]), (4, counts[2:])]))
            elif name == "parts":
                records.append(
                    histogram(ms, total * 1.5, n / 4, 0, positive=[(0, [1.5 * c for c in counts])], integers=False)
                )
            elif name == "custom":
                records.append(
                    histogram(ms, total, n / 4, -53, positive=[(0, counts)], custom=(0.25, 1, 1.0005, 5, 1e9))
                )
            else:
                counts = [rng.randrange(9) for _ in counts]
                records.append(
                    histogram(
                        ms, sum(counts), float(-n), 1, positive=[(-9, counts[:3])], negative=[(0, counts[3:])], reset=3
                    )
                )
        out[("h", name)] = records
    return out


def everything():
    return [
        v1_series({"__name__": name, "i": i, "job": 'a\u00fc\n"'}, samples) for (name, i), samples in floats().items()
    ] + [v1_series({"__name__": name, "i": i}, [], histograms=records) for (name, i), records in histograms().items()]


def of_prometheus(prometheus):
    return lambda path: prometheus.request("GET", path)


def of_tidemark(tide, tenant="anonymous"):
    def get(path):
        reply = tide.request("GET", path, headers={"X-Scope-OrgID": tenant})
        return reply.status, reply.body

    return get


def by_series(get, path):
    status, body = get(path)
    assert status == 200, body
    return {
        json.dumps(series["metric"], sort_keys=True): (series.get("values"), series.get("histograms"))
        for series in json.loads(body)["data"]["result"]
    }


def answers(get):
    """Returns all raw samples by series."""
    at = START + 6 * HOUR + 1800
    return {
        **by_series(get, "/api/v1/query?query=m[7h]&time=%d" % at),
        **by_series(get, "/api/v1/query?query=h[7h]&time=%d" % at),
    }


def first_difference(got, expected):
    """Returns the first difference between two results of answers(), or None. A diff of the whole text would take
    minutes."""
    for series in sorted(set(got) | set(expected)):
        for ours, theirs in zip(got.get(series, (None, None)), expected.get(series, (None, None))):
            for pair in itertools.zip_longest(ours or [], theirs or []):
                if pair[0] != pair[1]:
                    return series, pair
    return None


def prometheus3():
    try:
        return oracle.binary()
    except oracle.Unavailable as why:
        raise unittest.SkipTest(str(why)) from why


class Import(unittest.TestCase):
    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="tidemark-tsdb-")
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)

    def test_blocks_of_prometheus_3_are_there_sample_by_sample(self):
        with oracle.Prometheus(prometheus3(), extra=["--web.enable-admin-api"]) as prometheus:
            for series in everything():
                status, text = prometheus.write(series)
                self.assertEqual(status, 204, text)
            status, text = prometheus.request("POST", "/api/v1/admin/tsdb/snapshot")
            self.assertEqual(status, 200, text)
            expected = answers(of_prometheus(prometheus))
            self.assertEqual(len(expected), 28)
            snapshot = "%s/data/snapshots/%s" % (prometheus.folder, json.loads(text)["data"]["name"])
            with Tidemark() as tide:
                status, said = move("import", url_of(tide), "--tenant", "t", snapshot)
                self.assertEqual(status, 0, said)
                self.assertIsNone(first_difference(answers(of_tidemark(tide, "t")), expected))
                # Sending them again changes nothing.
                self.assertEqual(move("import", url_of(tide), "--tenant", "t", snapshot), (0, said))
                self.assertIsNone(first_difference(answers(of_tidemark(tide, "t")), expected))

    @unittest.skipUnless(shutil.which("promtool"), "no promtool here")
    def test_a_data_folder_of_many_blocks(self):
        """Uses any version of Debian's Prometheus."""
        values = {(t, i): t % 1000 / 8 + i for i in range(3) for t in range(START, START + 10 * HOUR, 60)}
        with open(self.folder + "/text", "w") as f:
            f.write("# TYPE m gauge\n")
            f.writelines('m{i="%d"} %r %d\n' % (i, value, t) for (t, i), value in values.items())
            f.write("# EOF\n")
        subprocess.run(
            ["promtool", "tsdb", "create-blocks-from", "openmetrics", self.folder + "/text", self.folder + "/data"],
            check=True,
            capture_output=True,
        )
        self.assertEqual(len(os.listdir(self.folder + "/data")), 5)
        os.mkdir(self.folder + "/data/wal")
        with Tidemark() as tide:
            status, said = move("import", url_of(tide), "--label", "from=old", "--label", "i=x", self.folder + "/data")
            self.assertEqual(status, 0, said)
            self.assertEqual(len(tide.query('m{from="old"}', START)), 3)
            self.assertIn("sent 1800 samples, 0 of them refused", said)
            self.assertIn("snapshot", said)  # A message that the log is skipped.
            got = {
                (int(t), int(series["metric"]["i"])): float(value)
                for series in tide.query("m[11h]", START + 10 * HOUR)
                for t, value in series["values"]
            }
            self.assertEqual(got, values)

    def test_what_is_refused_is_named_and_the_rest_is_written(self):
        with Tidemark() as tide:
            self.assertEqual(
                tide.write(v1_series({"__name__": "plain", "job": "a b\n\u00fc"}, [(1700000000000, 42.0)])).status, 204
            )
            status, said = move("import", url_of(tide), GOLDEN)
            self.assertEqual(status, 3, said)
            self.assertIn("1 of them refused", said)
            self.assertIn('plain{job="a b', said)
            self.assertEqual(tide.query("count_over_time(custom[1h])", 1700003000)[0]["value"][1], "28")

    def block_of_thanos(self, ulid, labels, resolution=0):
        """Writes the golden block in the form of a Thanos bucket."""
        folder = "%s/bucket/%s" % (self.folder, ulid.ljust(26, "0"))
        shutil.copytree(GOLDEN, folder)
        with open(folder + "/meta.json") as f:
            meta = json.load(f)
        meta["thanos"] = {"version": 1, "labels": labels, "downsample": {"resolution": resolution}, "source": "sidecar"}
        with open(folder + "/meta.json", "w") as f:
            json.dump(meta, f)
        return folder

    def test_blocks_of_thanos_keep_whose_they_are(self):
        """Each series gets the labels from meta.json, so that several imports are never mixed."""
        self.block_of_thanos("EU", {"cluster": "eu", "job": "none", "__org_id__": "7"})
        self.block_of_thanos("US", {"cluster": "us"})
        with Tidemark() as tide:
            status, said = move("import", url_of(tide), self.folder + "/bucket")
            self.assertEqual(status, 0, said)
            self.assertIn("sent 438 samples, 0 of them refused; 52 deleted ones were left out\n", said)
            status, said = move(
                "import", url_of(tide), "--label", "cluster=mine", self.folder + "/bucket/" + "US".ljust(26, "0")
            )
            self.assertEqual(status, 0, said)
            series = tide.get("/api/v1/series", match='{__name__=~".+"}').json()["data"]
            # The fifth block is marked for deletion.
            self.assertEqual([sum(s["cluster"] == c for s in series) for c in ("eu", "us", "mine")], [4, 4, 4], series)
            self.assertFalse([s for s in series if "__org_id__" in s])
            # Series of two clusters stay separate, even if they have a label with the same name.
            self.assertEqual(
                {(s["job"] == "none", "exported_job" in s) for s in series if s["cluster"] == "eu"},
                {(True, True)},
                series,
            )
            self.assertFalse(
                [s for s in series if s["cluster"] != "eu" and (s["job"] == "none" or "exported_job" in s)]
            )

    def test_what_thanos_has_deleted_or_downsampled_is_left_out(self):
        self.block_of_thanos("RAW", {"cluster": "eu"})
        self.block_of_thanos("FIVE", {"cluster": "eu"}, 300000)
        open(self.block_of_thanos("OLD", {"cluster": "old"}) + "/deletion-mark.json", "w").close()
        with Tidemark() as tide:
            status, said = move("import", url_of(tide), self.folder + "/bucket")
            self.assertEqual(status, 0, said)
            for words in (
                "OLD" + "0" * 23 + ": skipped: it is marked for deletion",
                "FIVE" + "0" * 22 + ": skipped: it is downsampled",
                "sent 219 samples",
            ):
                self.assertIn(words, said)
            self.assertEqual(tide.get("/api/v1/label/cluster/values").json()["data"], ["eu"])

    def test_labels_and_resolution_of_thanos_that_make_no_sense_are_named(self):
        for number, (labels, resolution) in enumerate(
            ((["cluster"], 0), ({"cluster": 7}, 0), ({"cluster": "eu"}, "300000"), ({}, -1))
        ):
            folder = self.block_of_thanos("ODD%d" % number, labels, resolution)
            status, said = move("import", "http://127.0.0.1:1", folder)
            self.assertEqual(status, 1, said)
            self.assertIn(folder + "/meta.json: ", said)

    def test_a_label_that_equals_the_external_one_stays_one_label(self):
        with Tidemark() as tide:
            self.assertEqual(move("import", url_of(tide), self.block_of_thanos("EU", {"job": "a b\n\u00fc"}))[0], 0)
            self.assertEqual(
                tide.get("/api/v1/series", match="plain").json()["data"], [{"__name__": "plain", "job": "a b\n\u00fc"}]
            )

    def test_damaged_blocks_cost_only_themselves(self):
        names = {"A": "meta.json", "B": "index", "C": "chunks/000001"}
        damaged = [self.block_of_thanos(ulid, {"cluster": ulid}) + "/" + name for ulid, name in names.items()]
        self.block_of_thanos("D", {"cluster": "intact"})
        for path in damaged:
            os.truncate(path, 0)
        with Tidemark() as tide:
            status, said = move("import", url_of(tide), self.folder + "/bucket")
            self.assertEqual(status, 3, said)
            for words in damaged + ["sent 219 samples", "3 blocks could not be read"]:
                self.assertIn(words, said)
            self.assertEqual(tide.get("/api/v1/label/cluster/values").json()["data"], ["intact"])

    def test_damage_is_named(self):
        with Tidemark() as tide:
            for name, at in (("chunks/000001", 700), ("index", 100), ("meta.json", 0)):
                shutil.rmtree(self.folder + "/block", ignore_errors=True)
                shutil.copytree(GOLDEN, self.folder + "/block")
                with open("%s/block/%s" % (self.folder, name), "r+b") as f:
                    f.seek(at)
                    byte = f.read(1)[0]
                    f.seek(at)
                    f.write(bytes([byte ^ 1]))
                status, said = move("import", url_of(tide), self.folder + "/block")
                self.assertEqual(status, 1, said)
                self.assertIn("%s/block/%s" % (self.folder, name), said)
            for path, word in ((self.folder + "/nothing", "No such file"), (self.folder, "no Prometheus block")):
                status, said = move("import", url_of(tide), path)
                self.assertEqual(status, 1, said)
                self.assertIn(word, said)

    def test_a_server_that_cannot_now_is_asked_again_when_it_says(self):
        asked = []

        def answer(path, headers, body):
            asked.append((time.monotonic(), headers["X-Scope-OrgID"]))
            return (503, 429, 204)[min(len(asked), 3) - 1], b"\x1b[31mno \xff", 0

        with Server(answer) as url:
            status, said = move("import", url, "--tenant", "x", GOLDEN)
            self.assertEqual((status, len(asked), asked[0][1]), (0, 3, "x"), said)
            self.assertIn("503: ?[31mno ?;", said)
            self.assertGreater(asked[2][0] - asked[0][0], 1.9)
        status, said = move("import", url, "--timeout", "1s", GOLDEN)
        self.assertEqual(status, 1, said)
        self.assertIn("refused", said)  # The connection is broken.

    def test_wrong_usage(self):
        for args, word in (
            (["--url", "http://x"], "Prometheus data directory"),
            ([GOLDEN], "--url"),
            (["--url", "http://x", "--timeout", "soon", GOLDEN], "--timeout"),
            (["--url", "http://x", "--label", "a", GOLDEN], "--label"),
        ):
            done = subprocess.run([tidemark.PROGRAM, "import", *args], capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 2)
            self.assertIn(word, done.stderr)


class Export(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """Half of the samples are in Tidemark's blocks, the others in memory."""
        cls.tide = Tidemark().start()
        for i, series in enumerate(everything()):
            reply = cls.tide.write(series, tenant="t")
            assert reply.status == 204, reply
            if i == 14:
                reply = cls.tide.request("POST", "/api/v1/admin/compact?wait=true")
                assert reply.status // 100 == 2, reply
        cls.expected = answers(of_tidemark(cls.tide, "t"))

    @classmethod
    def tearDownClass(cls):
        cls.tide.close()

    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="tidemark-tsdb-")
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)

    def export(self, *args, start=START, end=START + 7 * HOUR):
        return move(
            "export",
            url_of(self.tide),
            "--tenant",
            "t",
            "--from",
            str(start),
            "--to",
            str(end),
            *args,
            self.folder + "/data",
        )

    def test_prometheus_3_has_every_sample(self):
        path = prometheus3()
        status, said = self.export()
        self.assertEqual(status, 0, said)
        self.assertIn("in 3 blocks", said)
        with oracle.Prometheus(path, data=self.folder + "/data") as prometheus:
            self.assertIsNone(first_difference(answers(of_prometheus(prometheus)), self.expected))

    @unittest.skipUnless(shutil.which("prometheus"), "no prometheus program here")
    def test_debians_own_prometheus_has_every_sample(self):
        """This version does not support custom buckets, and returns wrong values for many float histograms at once."""
        status, said = self.export("--match", "m", "--match", 'h{i!="custom"}', "--match", '{i="whole"}')
        self.assertEqual(status, 0, said)
        paths = [
            "/api/v1/query?query=%s[7h]&time=%d" % (selector, START + 7 * HOUR - 1)
            for selector in ("m", 'h{i=~"whole|gauge"}')
        ]
        paths.append('/api/v1/query_range?query=h{i="parts"}&start=%d&end=%d&step=15' % (START, START + 15 * 499))
        with oracle.Prometheus(shutil.which("prometheus"), data=self.folder + "/data") as prometheus:
            for path, count in zip(paths, (24, 2, 1)):
                got = by_series(of_prometheus(prometheus), path)
                self.assertEqual(len(got), count)
                self.assertIsNone(first_difference(got, by_series(of_tidemark(self.tide, "t"), path)))

    def test_import_brings_it_back(self):
        status, said = self.export()
        self.assertEqual(status, 0, said)
        with Tidemark() as other:
            for tide in (other, self.tide):  # Also if the directory has other data.
                status, said = move("import", url_of(tide), "--tenant", "t", self.folder + "/data")
                self.assertEqual(status, 0, said)
                self.assertIsNone(first_difference(answers(of_tidemark(tide, "t")), self.expected))

    def test_time_and_folders(self):
        """Exports one day after another to a directory. The same time range cannot be exported twice."""
        for start, end in ((START + 600, START + 2 * HOUR + 60), (START + 2 * HOUR + 60, START + 3 * HOUR)):
            status, said = self.export("--match", 'm{i="3"}', start=start, end=end)
            self.assertEqual(status, 0, said)
        status, said = self.export(start=START + 3 * HOUR - 1)
        self.assertEqual(status, 1, said)
        self.assertIn("already", said)
        self.assertEqual(len(os.listdir(self.folder + "/data")), 3)
        with Tidemark() as other:
            self.assertEqual(move("import", url_of(other), self.folder + "/data")[0], 0)
            times = [t for t, _ in other.query("m[7h]", START + 7 * HOUR)[0]["values"]]
        ours = [t for t, _ in self.expected['{"__name__": "m", "i": "3", "job": "a\\u00fc\\n\\""}'][0]]
        self.assertEqual(times, [t for t in ours if START + 600 <= t < START + 3 * HOUR])

    def test_after_a_failure_it_goes_on_where_it_says(self):
        replies = []

        def answer(path, headers, body):
            """The first response for the second block is incomplete. The third block is rejected."""
            if len(replies) == 3:
                return 422, b"enough", 0
            reply = self.tide.request("POST", path, body=body, headers={"X-Scope-OrgID": headers["X-Scope-OrgID"]})
            replies.append(reply.body)
            return (200, reply.body[:9999], 5) if len(replies) == 2 else (reply.status, reply.body, 0)

        with Server(answer) as url:
            status, said = move(
                "export",
                url,
                "--tenant",
                "t",
                "--from",
                str(START),
                "--to",
                str(START + 6 * HOUR),
                self.folder + "/data",
            )
        self.assertEqual(status, 1, said)
        self.assertIn("422: enough", said)
        self.assertEqual(len(os.listdir(self.folder + "/data")), 2, said)
        again = said.split("resume with --from ")[1].split()[0]
        status, said = move("export", url_of(self.tide), "--tenant", "t", "--from", again, self.folder + "/data")
        self.assertEqual(status, 0, said)
        with Tidemark() as other:
            self.assertEqual(move("import", url_of(other), self.folder + "/data")[0], 0)
            self.assertIsNone(first_difference(answers(of_tidemark(other)), self.expected))

    def test_years_without_samples_are_passed_over(self):
        rng = random.Random(13)
        samples = sorted({rng.randrange(1, START) * 1000 for _ in range(12)} | {7199999, 7200000, 14400000})
        with Tidemark() as tide:
            self.assertEqual(tide.write(v1_series({"__name__": "m"}, [(t, 1.0) for t in samples])).status, 204)
            status, said = move("export", url_of(tide), "--from", "0", self.folder + "/data")
            self.assertEqual(status, 0, said)
            self.assertIn("wrote 15 samples in 15 blocks", said)
            asked = sum(n for name, n in tide.metrics().items() if name.startswith("tide_http_requests_total"))
            self.assertLess(asked, 2000)  # The range has 236,000 partitions of two hours.

    def test_the_search_for_the_first_sample_selects_no_series(self):
        """Each partition has as many series as a query may select. A longer time range has more."""
        with Tidemark(config="query: {max_fetched_series_per_query: 10}") as tide:
            body = b"".join(
                v1_series({"__name__": "m", "pod": str(n)}, [((START + n // 10 * 2 * HOUR) * 1000, 1.0)])
                for n in range(50)
            )
            self.assertEqual(tide.write(body).status, 204)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            status, said = move(
                "export", url_of(tide), "--from", "0", "--match", 'm{pod=~"[0-9]+"}', self.folder + "/data"
            )
            self.assertEqual(status, 0, said)
            self.assertIn("wrote 50 samples in 5 blocks", said)

    def test_nothing_is_no_block(self):
        status, said = self.export(start=START - 10 * HOUR, end=START)
        self.assertEqual((status, said.splitlines()[-1]), (0, "wrote 0 samples in 0 blocks"))
        status, said = self.export("--match", "nothing")
        self.assertEqual((status, said.splitlines()[-1]), (0, "wrote 0 samples in 0 blocks"))
        self.assertFalse(os.path.exists(self.folder + "/data"))

    def test_wrong_usage(self):
        url = ["--url", url_of(self.tide)]
        for args, word in (
            (url + ["--from", "0"], "directory"),
            (url + ["x"], "--from"),
            (["--from", "0", "x"], "--url"),
            (url + ["--from", "then", "x"], "--from"),
            (url + ["--from", "0", "--match", "{", "x"], "--match"),
            (url + ["--from", "0", "--to", "never", "x"], "--to"),
        ):
            done = subprocess.run([tidemark.PROGRAM, "export", *args], capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 2)
            self.assertIn(word, done.stderr)


if __name__ == "__main__":
    unittest.main()
