"""Text and lines: Prometheus' text format, OpenMetrics, pushes as to a Pushgateway, InfluxDB's line protocol, and
/federate out."""
import base64
import gzip
import json
import time
import unittest
import urllib.parse

from tidemark import Tidemark, field_bytes, field_double, field_varint, histogram, v1_series, varint
from waiting import wait_until

FORM = {"Content-Type": "application/x-www-form-urlencoded"}  # curl sends this with --data-binary.
FAMILIES = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=%s"


class Lines(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        config = {"write_relabel_configs": [{"source_labels": ["drop"], "regex": "yes", "action": "drop"}]}
        cls.tide = cls.enterClassContext(Tidemark(config=json.dumps(config)))
        cls.now_ms = int(time.time() * 1000)

    def post(self, path, body, status=204, method="POST", tenant=None, **headers):
        all_headers = dict(FORM, **{name.replace("_", "-"): value for name, value in headers.items()})
        if tenant:
            all_headers["X-Scope-OrgID"] = tenant
        reply = self.tide.request(method, path, body.encode() if isinstance(body, str) else body, all_headers)
        self.assertEqual(reply.status, status, reply)
        return reply

    def held(self, tenant, selector='{__name__!=""}'):
        """Returns {series: (value, time in ms)}."""
        out = {}
        for one in self.tide.query(selector + "[1h]", time.time() + 60, tenant=tenant):
            name = one["metric"].pop("__name__")
            at, value = one["values"][-1]
            out[name + "".join(" %s=%s" % pair for pair in sorted(one["metric"].items()))] = value, round(at * 1000)
        return out

    def test_text_format(self):
        at = self.now_ms - 5000
        body = (
            '# HELP jobs_total Jobs.\n# TYPE jobs_total counter\njobs_total{a="&b=%%20"} 3 %d\nload 0.5\nx{drop="yes"} 1\n'
            % at
        )
        for again in range(2):  # The second time the series are known.
            self.post("/api/v1/import/prometheus?extra_label=dc=x&extra_label=a2=b", body, tenant="text")
            self.assertEqual(self.held("text", "jobs_total"), {"jobs_total a=&b=%20 a2=b dc=x": ("3", at)}, again)
        self.assertAlmostEqual(self.held("text", "load")["load a2=b dc=x"][1], time.time() * 1000, delta=30000)
        self.assertEqual(len(self.held("text")), 2)
        self.assertEqual(
            self.tide.get("/api/v1/metadata", tenant="text").json()["data"]["jobs_total"],
            [{"type": "counter", "help": "Jobs.", "unit": ""}],
        )
        # Other labels of the request are other series.
        self.post("/api/v1/import/prometheus?extra_label=dc=y", body, tenant="text")
        self.assertEqual(len(self.held("text")), 4)

    def test_a_successful_write_has_a_token(self):
        for path, body, status in (
            ("/api/v1/import/prometheus", "a 1", 204),
            ("/metrics/job/x", "a 1\n", 200),
            ("/write", "a v=1", 204),
        ):
            token = self.post(path, body, status, tenant="token").headers.get("X-Tidemark-Token")
            self.assertTrue(token, path)
            self.assertEqual(self.tide.get("/api/v1/query", tenant="token", query="a", token=token).status, 200)

    def test_long_lines_are_refused_cheaply(self):
        def peak_mib():
            with open("/proc/%d/status" % self.tide.process.pid, encoding="ascii") as status:
                return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) // 1024

        before, length = peak_mib(), 8 << 20
        for path, line in (
            ("/write", b"m" + b",a=" * (length // 3) + b" v=1"),
            ("/api/v1/import/prometheus", b"m{" + b'a="",' * (length // 5) + b"} 1"),
            ("/write", b"m,a=" + b"x" * length + b" " + b"f=1," * 100000 + b"f=1"),
        ):  # The tags are read once, not for each field.
            reply = self.post(path, gzip.compress(line, 1), 400, tenant="long", Content_Encoding="gzip")
            self.assertRegex(reply.body, b"there are too many labels|the value of a label is too long")
        self.assertLess(peak_mib() - before, 80)

    def test_openmetrics_with_exemplars(self):
        at = self.now_ms // 1000 - 5
        body = '# TYPE h histogram\nh_bucket{le="1"} 3 %d.5 # {trace_id="7"} 0.5 %d\n# EOF\n' % (at, at)
        self.post(
            "/api/v1/import/prometheus",
            gzip.compress(body.encode()),
            tenant="om",
            Content_Encoding="gzip",
            Content_Type="application/openmetrics-text; version=1.0.0",
        )
        self.assertEqual(self.held("om"), {"h_bucket le=1": ("3", at * 1000 + 500)})
        exemplars = self.tide.get(
            "/api/v1/query_exemplars", tenant="om", query="h_bucket", start=at - 60, end=at + 60
        ).json()["data"]
        self.assertEqual(exemplars[0]["exemplars"], [{"labels": {"trace_id": "7"}, "value": "0.5", "timestamp": at}])

    def test_a_bad_line_is_named_and_the_others_are_stored(self):
        at = self.now_ms - 5000
        reply = self.post("/api/v1/import/prometheus", "a 1 %d\nb c\nd{e=f} 1\ng 1 %d\n" % (at, at), 400, tenant="bad")
        self.assertIn(b"line 2, b c: the value is not a number", reply.body)
        self.assertEqual(set(self.held("bad")), {"a", "g"})
        reply = self.post("/api/v1/import/prometheus", "a 2 %d\nh 1 %d" % (at, at), 400, tenant="bad")  # Another value.
        self.assertIn(b"1 of 2 samples refused; first in line 1, a 2 %d: duplicate" % at, reply.body)
        self.assertEqual(set(self.held("bad")), {"a", "g", "h"})
        self.post("/api/v1/import/prometheus?extra_label=x", "a 1", 400, tenant="bad")

    def test_dropped_lines_count(self):
        body = gzip.compress(b'x{drop="yes"} 1\n' * 1000001, 1)
        self.assertIn(
            b"more than 1000000 samples",
            self.post("/api/v1/import/prometheus", body, 413, Content_Encoding="gzip").body,
        )

    def test_clients_of_a_pushgateway(self):
        coded = base64.urlsafe_b64encode(b"/a/b").decode()
        for method, path in (
            ("PUT", "/metrics/job/backup/path@base64/" + coded),
            ("POST", "/api/v1/import/prometheus/metrics/job/backup/host/a%20b"),
        ):
            self.post(path, 'done{job="other"} 1\n', 200, method=method, tenant="push")
        self.assertEqual(set(self.held("push")), {"done job=backup path=/a/b", "done host=a b job=backup"})
        self.post("/metrics/jobs/backup", "done 1\n", 404, method="PUT")
        self.assertIn(
            b"no value for label host", self.post("/metrics/job/backup/host", "done 1\n", 400, method="PUT").body
        )
        # Clients that delete what they have pushed go on.
        self.post("/metrics/job/backup", "", 202, method="DELETE", tenant="push")
        self.post("/metrics/jobs/backup", "", 404, method="DELETE")
        self.assertEqual(len(self.held("push")), 2)

    def test_clients_of_a_pushgateway_that_send_protobuf(self):
        """As the client for Go does."""

        def family(name, *metrics):
            message = field_bytes(1, name) + field_varint(3, 1) + b"".join(field_bytes(4, metric) for metric in metrics)
            return varint(len(message)) + message

        metrics = [
            field_bytes(1, field_bytes(1, b"disk") + field_bytes(2, disk)) + field_bytes(2, field_double(1, 2.5))
            for disk in (b"a", b"b")
        ]
        body = family(b"free", *metrics)
        for again in range(2):
            self.post(
                "/metrics/job/backup", body, 200, method="PUT", tenant="families", Content_Type=FAMILIES % "delimited"
            )
            self.assertEqual(
                {name: value for name, (value, _) in self.held("families").items()},
                {"free disk=a job=backup": "2.5", "free disk=b job=backup": "2.5"},
                again,
            )
        self.assertEqual(
            self.tide.get("/api/v1/metadata", tenant="families").json()["data"]["free"],
            [{"type": "gauge", "help": "", "unit": ""}],
        )
        self.assertIn(
            b"invalid protobuf message: a length exceeds the remaining bytes",
            self.post("/metrics/job/backup", body[:-1], 400, method="PUT", Content_Type=FAMILIES % "delimited").body,
        )
        bad = family(b"", metrics[0])  # The line is one of the text that the messages become.
        self.assertIn(
            b"line 2",
            self.post("/metrics/job/backup", bad, 400, method="PUT", Content_Type=FAMILIES % "delimited").body,
        )
        self.post("/metrics/job/backup", body, 415, method="PUT", Content_Type=FAMILIES % "text")

    def assert_reports_ignored(self, count, text, tenant, *request, **options):
        counter = 'tide_distributor_client_errors_total{reason="value_ignored"}'
        before = self.tide.metrics()[counter]
        self.post(*request, tenant=tenant, **options)
        wait_until(lambda: text in self.tide.get("/api/v1/status/senders", tenant=tenant).body)
        wait_until(lambda: self.tide.metrics()[counter] == before + count)

    def test_native_buckets_are_kept_if_there_are_no_others(self):
        """The second histogram keeps its classic bucket."""
        native = field_varint(1, 1) + field_bytes(12, field_varint(2, 1)) + field_varint(13, 2)
        classic = field_bytes(3, field_varint(1, 1) + field_double(2, 0.5))
        body = b""
        for name, value in (b"native", native), (b"both", native + classic):
            message = field_bytes(1, name) + field_varint(3, 4) + field_bytes(4, field_bytes(7, value))
            body += varint(len(message)) + message
        self.post("/metrics/job/a", body, 200, tenant="native", Content_Type=FAMILIES % "delimited")
        (series,) = self.tide.query('histogram_count({job="a"})', time.time(), "native")
        self.assertEqual(series["value"][1], "1")
        self.assertEqual(len(self.held("native", "both_bucket")), 2)
        self.assertEqual(self.held("native", "native_count")["native_count job=a"][0], "1")

    def test_a_time_in_a_protobuf_message_is_in_milliseconds_whatever_its_size(self):
        ms = int(time.time())
        metric = field_bytes(2, field_double(1, 7.0)) + field_varint(6, ms)
        message = field_bytes(1, b"early") + field_varint(3, 1) + field_bytes(4, metric)
        reply = self.tide.request(
            "POST",
            "/metrics/job/a",
            varint(len(message)) + message,
            {"Content-Type": FAMILIES % "delimited", "X-Scope-OrgID": "early"},
        )
        self.assertIn(b"1970", reply.body)
        self.assertEqual(self.tide.query("early", ms, "early"), [])

    def test_dropped_strings_are_reported(self):
        body = 'door state="open",angle=90\nlock state="shut"'
        self.assert_reports_ignored(2, b"fields with a string", "strings", "/write", body)
        self.assertEqual(list(self.held("strings")), ["door_angle"])

    def test_points_that_share_a_millisecond_are_reported(self):
        """A point with exactly the same time replaces another in InfluxDB, too."""
        at = (self.now_ms - 5000) * 1000000
        body = "".join("door angle=%d %d\n" % point for point in ((1, at), (2, at), (2, at + 1), (3, at + 2)))
        self.assert_reports_ignored(1, b"in one millisecond", "points", "/write", body)

    def test_line_protocol(self):
        at = self.now_ms - 5000
        line = 'cpu,host=a\\ b idle=1.5,n=2i,up=true,text="x y" %d'
        self.post("/write?db=telegraf&precision=ns", line % (at * 1000000), tenant="influx")
        self.post("/api/v2/write?org=o&bucket=b&precision=ms", line % at + "\n" + line % (at + 1), tenant="influx2")
        for tenant, db, last in (("influx", " db=telegraf", at), ("influx2", " bucket=b", at + 1)):
            self.assertEqual(
                self.held(tenant),
                {
                    "cpu_%s%s host=a b" % (name, db): (value, last)
                    for name, value in (("idle", "1.5"), ("n", "2"), ("up", "1"))
                },
            )
        reply = self.post("/write?precision=ms", "a v=1 %d\nb v= 1\nc v=2 %d\n" % (at, at), 400, tenant="influx3")
        self.assertIn("partial write: line 2, b v= 1: a field value is not", reply.json()["error"])
        self.assertEqual(set(self.held("influx3")), {"a_v", "c_v"})
        self.assertIn("precision", self.post("/write?precision=days", "a v=1", 400).json()["message"])

    def test_buckets_do_not_mix(self):
        at = self.now_ms
        for bucket, line in 2 * [("prod", "cpu v=1"), ("staging", "cpu v=2"), ("prod", "cpu,bucket=own v=3")]:
            self.post("/api/v2/write?precision=ms&bucket=" + bucket, "%s %d" % (line, at), tenant="buckets")
        self.assertEqual(
            self.held("buckets"),
            {"cpu_v bucket=prod": ("1", at), "cpu_v bucket=staging": ("2", at), "cpu_v bucket=own": ("3", at)},
        )

    def test_the_last_point_of_a_millisecond_counts(self):
        at = self.now_ms - 5000
        lines = "valve open=1,n=1 {0}000001\nvalve open=0 {0}000900\nvalve open=2,n=2 {0}000500\nvalve n=3 {0}000500\n".format(
            at
        )
        self.post("/write", lines, tenant="valve")
        self.assertEqual(self.held("valve"), {"valve_open": ("0", at), "valve_n": ("3", at)})
        self.post("/write", "valve open=7 %d000950\npump on=1 %d000000" % (at, at), tenant="valve")
        self.assertEqual(self.held("valve"), {"valve_open": ("7", at), "valve_n": ("3", at), "pump_on": ("1", at)})
        # Other protocols replace nothing.
        self.post("/api/v1/import/prometheus", "valve_open 8 %d" % at, 400, tenant="valve")

    def test_lines_of_one_series_may_differ_in_their_text(self):
        at = self.now_ms - 5000
        for _ in range(3):
            self.post("/write?precision=ms", "c,a=1,b=2 v=1 %d\nc,b=2,a=1 v=2 %d" % (at, at), tenant="texts")
            self.assertEqual(self.held("texts"), {"c_v a=1 b=2": ("2", at)})
        reply = self.post("/metrics/job/j", 'q{job="backup"} 1\nq{job="restore"} 2\n', 400, tenant="texts")
        self.assertIn(b"line 2", reply.body)

    def test_a_bad_field_costs_only_itself(self):
        reply = self.post("/write", "room heat=None,light=3", 400, tenant="fields")
        self.assertIn("partial write: line 1", reply.json()["error"])
        self.assertEqual(set(self.held("fields")), {"room_light"})

    def test_what_senders_to_influxdb_ask_first(self):
        self.assertEqual(self.tide.get("/ping").status, 204)
        self.assertEqual(self.tide.get("/health").json()["status"], "pass")
        statement = urllib.parse.urlencode({"q": "CREATE DATABASE telegraf"})
        for reply in (
            self.post("/query", statement, 200),
            self.post("/query?" + statement, "", 200),
            self.tide.request("GET", "/query?" + statement),
        ):
            self.assertIn("results", reply.json())
        self.assertEqual(self.tide.request("GET", "/query?g0.expr=up").status, 302)
        self.post("/write", "")

    def test_federate(self):
        at = self.now_ms - 5000
        body = v1_series({"__name__": "up", "job": "a", "instance": "i\n"}, [(at - 1, 2.0), (at, 1.0)])
        body += v1_series({"__name__": "up", "job": "b"}, [(at, 1e9)]) + v1_series(
            {"__name__": "gone"}, [(at - 3600000, 1.0)]
        )
        body += v1_series({"__name__": "ended"}, [(at - 1, 1.0), (at, 0x7FF0000000000002)]) + v1_series(
            {"__name__": "a.b", "c d": "e"}, [(at, 1.0)]
        )
        self.assertEqual(self.tide.write(body, tenant="out").status, 204)
        reply = self.tide.get("/federate", tenant="out", match=['{__name__!=""}', "up"])
        self.assertEqual(
            reply.body.decode(),
            '# TYPE a_b untyped\na_b{c_d="e",instance=""} 1 %d\n# TYPE up untyped\n'
            'up{instance="i\\n",job="a"} 1 %d\nup{job="b",instance=""} 1e+09 %d\n' % (at, at, at),
        )
        reply = self.tide.request(
            "GET",
            "/federate?match[]={%22a.b%22}",
            headers={"X-Scope-OrgID": "out", "Accept": "text/plain;escaping=allow-utf-8"},
        )
        self.assertEqual(reply.body.decode(), '# TYPE "a.b" untyped\n{"a.b","c d"="e",instance=""} 1 %d\n' % at)
        self.assertEqual(self.tide.get("/federate", tenant="out").status, 400)
        # Names that differ only in characters that the text format lacks.
        body = b"".join(
            v1_series(dict(labels, instance="i"), [(at, 1.0)])
            for labels in (
                {"__name__": "a.b", "c.d": "1", "c_d": "2", ".e": "3", "._name__": "4"},
                {"__name__": "a1"},
                {"__name__": "a_b"},
            )
        )
        self.assertEqual(self.tide.write(body, tenant="same").status, 204)
        self.assertEqual(
            self.tide.get("/federate", tenant="same", match='{__name__!=""}').body.decode(),
            '# TYPE a1 untyped\na1{instance="i"} 1 %d\n'
            '# TYPE a_b untyped\na_b{_e="3",c_d="1;2",instance="i"} 1 %d\na_b{instance="i"} 1 %d\n' % (at, at, at),
        )
        # Native histograms have no text form: a Prometheus that scrapes them asks for messages.
        self.tide.write(
            v1_series({"__name__": "h.a"}, [], histograms=[histogram(at, 3, 7.5, 1, (1, 0.5), positive=[(2, [2])])]),
            tenant="out",
        )
        self.assertNotIn(b"h_a", self.tide.get("/federate", tenant="out", match='{__name__!=""}').body)
        kind = "application/vnd.google.protobuf"
        reply = self.tide.request(
            "GET",
            "/federate?match[]={__name__=~%22h.a|up%22,instance=%22%22}",
            headers={"X-Scope-OrgID": "out", "Accept": kind},
        )

        def message(name, number, *labels_and_value):
            text = (
                field_bytes(1, name)
                + field_varint(3, number)
                + field_bytes(4, b"".join(labels_and_value) + field_varint(6, at))
            )
            return varint(len(text)) + text

        job, instance = field_bytes(1, field_bytes(1, b"job") + field_bytes(2, b"b")), field_bytes(
            1, field_bytes(1, b"instance") + field_bytes(2, b"")
        )
        shape = (
            field_double(2, 7.5)
            + field_double(4, 3.0)
            + field_varint(5, 2)
            + field_double(6, 0.5)
            + field_double(8, 1.0)
        )
        shape += field_bytes(12, b"\x08\x04\x10\x01") + field_double(14, 2.0)  # One span: offset 2, length 1.
        self.assertIn(kind, reply.headers["Content-Type"])
        self.assertEqual(
            reply.body,
            message(b"h_a", 4, instance, field_bytes(7, shape))
            + message(b"up", 3, job, instance, field_bytes(5, field_double(1, 1e9))),
        )
        # What goes out can come in again.
        text = self.tide.get("/federate", tenant="out", match='{__name__!=""}').body
        self.post("/api/v1/import/prometheus", text, tenant="in")
        self.assertEqual(self.tide.get("/federate", tenant="in", match='{__name__!=""}').body, text)


if __name__ == "__main__":
    unittest.main()
