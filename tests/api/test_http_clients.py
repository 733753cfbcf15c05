"""Requests of browsers, proxies, health checks and careless clients."""
import gzip
import re
import socket
import tempfile
import time
import unittest
import urllib.parse

from tidemark import Tidemark, snappy, v1_series

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
PAGE = {
    "Origin": "https://evil.example",
    "Referer": "https://evil.example/",
    "Sec-Fetch-Site": "cross-site",
    "Sec-Fetch-Mode": "no-cors",
}


class AdminCalls(unittest.TestCase):
    """Access to admin calls depends on where the request comes from, because there are no users."""

    def put(self, tide):
        self.assertEqual(tide.write(v1_series({"__name__": "victim"}, [(int(time.time() * 1000), 1.0)])).status, 204)

    def test_only_this_machine_deletes(self):
        delete = "/api/v1/admin/tsdb/delete_series"
        with Tidemark() as tide:
            self.put(tide)
            for path, body, headers in (
                (delete, "match[]=victim", dict(FORM, **PAGE)),
                (delete + "?match[]=victim", "", {"Host": "attacker.example:9009"}),
                ("/prometheus" + delete + "?match[]=victim", "", {"X-Forwarded-For": "192.0.2.7"}),
                ("//prometheus/" + delete + "?match[]=victim", "", {"Forwarded": "for=192.0.2.7"}),
                ("/api/v1/admin/compact", "", PAGE),
                ("/-/reload", "", {"Via": "1.1 proxy"}),
                ("/api/v1/admin/tsdb/clean_tombstones", "", {"Host": "attacker.example"}),
            ):
                with self.subTest(path=path, headers=headers):
                    reply = tide.request("POST", path, body, headers)
                    self.assertEqual(reply.status, 403, reply)
                    self.assertEqual(reply.json()["status"], "error")
            planted = tide.request(
                "POST", "/api/v1/write", snappy(v1_series({"__name__": "planted"}, [(1000, 666.0)])), PAGE
            )
            self.assertEqual(planted.status, 403, planted)
            self.assertEqual(len(tide.query("victim", time.time())), 1)
            self.assertEqual(tide.request("POST", delete + "?match[]=victim").status, 204)
            self.assertEqual(tide.query("victim", time.time()), [])

    def test_a_setting_opens_or_closes_them(self):
        config = "http: {admin: %s, allowed_hosts: [metrics.example]}\n"
        for admin, status in (("on", 200), ("off", 403)):
            with self.subTest(admin=admin), Tidemark(config=config % admin) as tide:
                self.assertEqual(tide.request("POST", "/-/reload", headers={"Host": "metrics.example"}).status, status)


class Requests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tide = Tidemark().start()
        cls.addClassCleanup(cls.tide.close)

    def test_paths_are_taken_as_they_are_meant(self):
        for path in (
            "//api/v1/query?query=1",
            "/prometheus//api/v1/query?query=1",
            "/api///v1/query?query=1",
            "/api/v1/quer%79?query=1",
        ):
            with self.subTest(path=path):
                self.assertEqual(self.tide.request("GET", path).status, 200)
        sample = v1_series({"__name__": "slashes"}, [(int(time.time() * 1000), 1.0)])
        self.assertEqual(self.tide.write(sample, path="//api/v1/write").status, 204)

    def test_a_form_may_be_put(self):
        self.tide.write(v1_series({"__name__": "put"}, [(int(time.time() * 1000), 1.0)]))
        reply = self.tide.request("PUT", "/api/v1/admin/tsdb/delete_series", "match[]=put", FORM)
        self.assertEqual(reply.status, 204, reply)
        self.assertEqual(self.tide.query("put", time.time()), [])

    def test_a_bad_percent_escape_matters_only_where_it_is_read(self):
        self.assertEqual(self.tide.request("GET", "/api/v1/query?query=1&source=100%&%zz=1").status, 200)
        self.assertEqual(self.tide.request("GET", "/api/v1/labels?query=%zz").status, 200)
        self.assertEqual(self.tide.request("POST", "/write?rp=%zz", b"escaped value=1").status, 204)
        for method, path in (
            ("GET", "/api/v1/query?query=1%zz"),
            ("GET", "/api/v1/metadata?metric=%zz"),
            ("POST", "/write?db=%zz"),
            ("POST", "/api/v1/admin/tsdb/delete_series?match[]={__name__=~%22escaped.*%22}&start=%zz"),
        ):
            with self.subTest(path=path):
                reply = self.tide.request(method, path, b"escaped value=2" if method == "POST" else None)
                self.assertEqual(reply.status, 400)
                self.assertIn(b"percent-encoding in the parameter", reply.body)
        self.assertEqual(
            [series["value"][1] for series in self.tide.query('{__name__=~"escaped.*"}', time.time() + 1)], ["1"]
        )

    def test_restrictions_of_other_stores_are_never_ignored(self):
        for parameter in (
            "extra_label=team=a",
            "extra_filters[]={team=%22a%22}",
            "extra_filters%5B%5D={team=%22a%22}",
            "extra_filters={a=%zz}",
            "extra_stream_filters={team=%22a%22}",
            "hidden_fields_filters=password",
        ):
            for method, path in (
                ("GET", "/api/v1/query?query=up"),
                ("GET", "/api/v1/labels?"),
                ("GET", "/federate?match[]=up"),
                ("POST", "/api/v1/read?"),
                ("GET", "/api/v1/rules?"),
                ("POST", "/api/v1/admin/tsdb/delete_series?match[]=up"),
                ("POST", "/api/v1/write?"),
                ("POST", "/v1/metrics?"),
            ):
                with self.subTest(parameter=parameter, path=path):
                    reply = self.tide.request(
                        method, path + "&" + parameter, headers={"Content-Type": "application/x-protobuf"}
                    )
                    self.assertEqual(reply.status, 400)
                    self.assertIn(parameter[:11].encode(), reply.body)
            self.assertEqual(self.tide.request("POST", "/api/v1/query", "query=up&" + parameter, FORM).status, 400)
            self.assertEqual(self.tide.request("GET", "/-/ready?" + parameter).status, 200)
        # Grafana's access rules for teams.
        for path in ("/api/v1/labels", "/loki/api/v1/labels", "/tempo/api/search/tags"):
            reply = self.tide.request("GET", path, headers={"X-Prom-Label-Policy": "anonymous:%7Bteam%3D%22a%22%7D"})
            self.assertEqual((reply.status, b"X-Prom-Label-Policy" in reply.body), (400, True), path)

    def test_a_body_that_nobody_needs_does_no_harm(self):
        for method, path in (("GET", "/-/healthy"), ("GET", "/api/v1/status/buildinfo"), ("POST", "/-/reload")):
            with self.subTest(path=path):
                self.assertEqual(self.tide.request(method, path, "{}").status, 200)

    def test_a_write_without_a_length_is_not_acknowledged(self):
        def post(path, version, body, method="POST"):
            with socket.create_connection(("127.0.0.1", self.tide.port)) as connection:
                head = f"{method} {path} HTTP/{version}\r\nHost: localhost\r\nConnection: close\r\n"
                connection.sendall(f"{head}Content-Type: application/json\r\n\r\n{body}".encode())
                return connection.makefile(errors="replace").read()

        for version in "1.0", "1.1":
            for path in (
                "/api/v1/write",
                "/api/v1/import/prometheus",
                "/api/v2/write",
                "/v1/metrics",
                "/v1/logs",
                "/v1/traces",
                "/api/v1/import/logs",
                "/_bulk",
            ):
                with self.subTest(path=path, version=version):
                    self.assertRegex(post(path, version, "m 1\n"), "(?s)^HTTP/1.1 400 .*Content-Length is missing")
            self.assertRegex(post("/index/_refresh", version, ""), "^HTTP/1.1 200 ")
            self.assertRegex(post("/metrics/job/j", version, "", "DELETE"), "^HTTP/1.1 202 ")

    def test_errors_are_json_at_every_length(self):
        for length in (8000, 33000, 70000, 1 << 20, 1200000, 3 << 20):
            for path, headers in (
                ("/api/v1/nosuch?x=" + "a" * length, {}),
                ("/api/v1/nosuch", {"Cookie": "a=" + "b" * length}),
            ):
                with self.subTest(length=length, headers=bool(headers)):
                    reply = self.tide.request("GET", path, headers=headers)
                    self.assertEqual(reply.status, 404 if length < 1 << 20 else 431 if headers else 414)
                    self.assertEqual(reply.json()["status"], "error")

    def test_a_long_regular_expression_in_a_query(self):
        self.tide.write(v1_series({"__name__": "up", "instance": "10.0.0.1:9100"}, [(int(time.time() * 1000), 1.0)]))
        for pattern in (
            "|".join("10.0.%d.%d:9100" % (n // 250, n % 250 + 1) for n in range(50000)),
            "(?i)(%s)" % "|".join("h-%d" % n for n in range(9000)),
        ):
            query = 'count({__name__="up",instance=~"%s|10.0.0.1:.*"})' % pattern
            for method, path, body in (
                ("GET", "/api/v1/query?query=" + urllib.parse.quote(query, safe="|:,()=~"), None),
                ("POST", "/api/v1/query", urllib.parse.urlencode({"query": query})),
            ):
                with self.subTest(method=method, bytes=len(query)):
                    reply = self.tide.request(method, path, body, FORM if body else {})
                    self.assertEqual(reply.status, 200, reply)
                    self.assertEqual(reply.json()["data"]["result"][0]["value"][1], "1")

    def test_what_tools_made_for_prometheus_ask(self):
        version = self.tide.get("/version").json()
        self.assertEqual(version, self.tide.get("/api/v1/status/buildinfo").json()["data"])
        self.assertRegex(version["version"], r"^\d+\.\d+\.\d+$")
        for path in ("/graph", "/prometheus/graph", "/query"):
            reply = self.tide.request("GET", path + "?g0.expr=up%20%3E%200&g0.tab=1")
            self.assertEqual((reply.status, reply.headers["Location"]), (302, "./?g0.expr=up%20%3E%200&g0.tab=1"))
        self.assertIn(b"assets/begin-", self.tide.get("/", **{"g0.expr": "up"}).body)

    def test_a_timeout_bounds_many_selectors(self):
        for path in ("series", "labels"):
            with self.subTest(path=path):
                reply = self.tide.request(
                    "POST", "/api/v1/" + path, "timeout=1s&" + "&".join(["match[]=a"] * 9999), FORM, timeout=20
                )
                self.assertIn(reply.status, (200, 503), reply)

    def test_long_answers_are_compressed_for_who_asks(self):
        self.tide.write(
            b"".join(v1_series({"__name__": "many", "n": str(n)}, [(1000, float(n))]) for n in range(30000))
        )
        script = "/" + re.search(
            r'modulepreload" href="(assets/main-\w+\.js)"', self.tide.get("/").body.decode()
        ).group(1)
        short, whole, streamed = (
            "/api/v1/query?query=1",
            "/api/v1/label/n/values?limit=2000",
            "/api/v1/series?match[]=many&start=0",
        )
        for path, coding in (
            (short, None),
            (whole, "gzip"),
            (streamed, "gzip"),
            (script, "gzip"),
            ("/metrics", "gzip"),
        ):
            with self.subTest(path=path):
                plain = self.tide.request("GET", path)
                reply = self.tide.request("GET", path, headers={"Accept-Encoding": "gzip"})
                self.assertEqual((plain.headers["Content-Encoding"], reply.headers["Content-Encoding"]), (None, coding))
                if coding and path != "/metrics":
                    self.assertEqual(gzip.decompress(reply.body), plain.body)
                    self.assertLess(len(reply.body), len(plain.body) / 2)
                    self.assertEqual(reply.headers["Vary"], "Accept-Encoding")
        reply = self.tide.request("GET", streamed, headers={"Accept-Encoding": "zstd"})
        self.assertEqual((reply.headers["Content-Encoding"], reply.body[:4]), ("zstd", b"\x28\xb5\x2f\xfd"))
        self.assertEqual(self.tide.request("HEAD", whole, headers={"Accept-Encoding": "gzip"}).status, 200)


class PrometheusSettings(unittest.TestCase):
    """Kiali, pint and OpenCost read the scrape interval and the retention."""

    TEXT = "global:\n  scrape_interval: %s\nstorage:\n  tsdb:\n    retention:\n      time: %s\n"

    def check(self, tide, interval, retention, tenant=None):
        config, flags = (tide.get("/api/v1/status/" + name, tenant).json()["data"] for name in ("config", "flags"))
        self.assertEqual(config, {"yaml": self.TEXT % (interval, retention)})
        self.assertEqual(flags["storage.tsdb.retention.time"], retention)

    def test_they_are_those_in_force(self):
        file = self.enterContext(tempfile.NamedTemporaryFile("w"))
        job = "{job_name: a, basic_auth: {username: a, password: hunter2}}"
        print("{global: {scrape_interval: 20s}, scrape_configs: [%s]}" % job, file=file, flush=True)
        with Tidemark(config="log: {level: info}\n", args=["--prometheus.config", file.name]) as tide:
            self.check(tide, "20s", "100y")
            with open(tide.config_path, "a") as config:
                config.write("retention: 15d\nlimits: {tenants: [{name: long, retention: 1y}]}\n")
            self.assertEqual(tide.request("POST", "/-/reload").status, 200)
            self.check(tide, "20s", "15d")
            self.check(tide, "20s", "1y", "long")

    def test_the_interval_of_a_sender_can_be_given_and_the_flags_turned_off(self):
        with Tidemark(config="http: {status_scrape_interval: 30s, status_flags: false}") as tide:
            self.assertIn("scrape_interval: 30s\n", tide.get("/api/v1/status/config").json()["data"]["yaml"])
            self.assertEqual(tide.get("/api/v1/status/flags").status, 404)


class OtherOrigins(unittest.TestCase):
    def test_pages_of_named_origins_may_read_and_write(self):
        config = "http: {cors_origins: 'https://dash.example, http://localhost:3000'}\n"
        write = snappy(v1_series({"__name__": "x"}, [(1700000000000, 1.0)]))
        with Tidemark(config=config) as tide:
            for origin, allowed in (
                ("https://dash.example", True),
                ("http://localhost:3000", True),
                ("https://evil.example", False),
                ("https://dash.example.evil.example", False),
                ("http://dash.example", False),
                ("null", False),
            ):
                with self.subTest(origin=origin):
                    told = origin if allowed else None
                    for path, status in (
                        ("/api/v1/query?query=1", 200),
                        ("/api/v1/query?query=", 400),
                        ("/api/v1/nosuch", 404),
                    ):
                        reply = tide.request("GET", path, headers={"Origin": origin})
                        self.assertEqual((reply.status, reply.headers["Access-Control-Allow-Origin"]), (status, told))
                        self.assertEqual(reply.headers["Vary"], "Origin")
                    asks = {
                        "Origin": origin,
                        "Access-Control-Request-Method": "POST",
                        "Access-Control-Request-Headers": "content-type,x-scope-orgid",
                    }
                    reply = tide.request("OPTIONS", "/api/v1/query", headers=asks)
                    self.assertEqual((reply.status, reply.headers["Access-Control-Allow-Origin"]), (204, told))
                    self.assertEqual(reply.headers["Access-Control-Allow-Methods"], "GET,POST" if allowed else None)
                    self.assertEqual(
                        reply.headers["Access-Control-Allow-Headers"], "content-type,x-scope-orgid" if allowed else None
                    )
                    self.assertEqual(
                        tide.request("POST", "/api/v1/write", write, {"Origin": origin}).status == 403, not allowed
                    )
                    self.assertEqual(tide.request("POST", "/-/reload", "", {"Origin": origin}).status, 403)

    def test_all_or_none(self):
        asks = {"Origin": "https://any.example"}
        with Tidemark(config="http: {cors_origins: '*'}\n") as tide:
            self.assertEqual(
                tide.request("GET", "/api/v1/labels", headers=asks).headers["Access-Control-Allow-Origin"],
                asks["Origin"],
            )
        with Tidemark() as tide:
            self.assertIsNone(
                tide.request("GET", "/api/v1/labels", headers=asks).headers["Access-Control-Allow-Origin"]
            )


if __name__ == "__main__":
    unittest.main()
