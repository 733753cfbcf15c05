"""HTTPS, users and their rights, by a web configuration file in the format of Prometheus."""
import base64
import contextlib
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import tempfile
import time
import unittest

from certificates import authority, certificate
from cluster import own_loopback
from long_mode import long_only
from rpc import END_STREAM, Connection, Stream
from test_senders import new_vmagent, old_vmagent
from tidemark import PROGRAM, Tidemark, free_port, snappy, v1_series
from waiting import TIMEOUT_S, wait_until

WEB = pathlib.Path(__file__).resolve().parents[2] / "web"
# The hash of "secret", with the least cost.
SECRET = "$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"
EXPORT = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
# Scrapes Tidemark.
SCRAPE = """
global: {scrape_interval: 500ms, scrape_timeout: 400ms}
scrape_configs:
  - job_name: tidemark
    scheme: https
    authorization: {credentials: root-token}
    tls_config: {ca_file: %(dir)s/ca.pem}
    static_configs: [{targets: ["localhost:%(port)d"]}]
"""
# Both write to three tenants, each with other credentials.
PROMETHEUS = """
remote_write:
  - url: https://localhost:%(port)d/api/v1/write
    basic_auth: {username: a, password: secret}
    tls_config: {ca_file: %(dir)s/ca.pem}
  - url: https://localhost:%(port)d/api/v1/write
    authorization: {credentials: b}
    tls_config: {ca_file: %(dir)s/ca.pem}
  - url: https://localhost:%(port)d/api/v1/write
    tls_config: {ca_file: %(dir)s/ca.pem, cert_file: %(dir)s/grafana.pem, key_file: %(dir)s/grafana.key}
"""
VMAGENT = """
-promscrape.config=%(dir)s/scrape.yml -httpListenAddr=127.0.0.1:%(own)d -remoteWrite.tmpDataPath=%(dir)s/queue-%(own)d
-remoteWrite.url=https://localhost:%(port)d/api/v1/write -remoteWrite.tlsCAFile=%(dir)s/ca.pem
-remoteWrite.url=https://localhost:%(port)d/api/v1/write -remoteWrite.basicAuth.username=a,, -remoteWrite.basicAuth.passwordFile=%(dir)s/password,,
-remoteWrite.url=https://localhost:%(port)d/api/v1/write -remoteWrite.bearerTokenFile=,%(dir)s/token, -remoteWrite.headers=,X-Scope-OrgID:b,
-remoteWrite.tlsCertFile=,,%(dir)s/grafana.pem -remoteWrite.tlsKeyFile=,,%(dir)s/grafana.key
"""
KEY = b"0123456789abcdef0123456789abcdef"
RIGHTS = ("read", "write", "rules", "dashboards", "admin")
NOW = int(time.time())


def bearer(token):
    return {"Authorization": "Bearer " + token}


def basic(name, password="secret"):
    return {"Authorization": "Basic " + base64.b64encode(("%s:%s" % (name, password)).encode()).decode()}


def part(value):
    return base64.urlsafe_b64encode(value).rstrip(b"=")


def jwt(**claims):
    """Returns a token that is signed by HS256."""
    text = part(json.dumps({"alg": "HS256"}).encode()) + b"." + part(json.dumps(claims).encode())
    return (text + b"." + part(hmac.new(KEY, text, hashlib.sha256).digest())).decode()


def export(address, headers, context=None):
    """Sends no metrics by OTLP/gRPC. Returns whether they were taken."""
    fields = [(name.lower().encode(), value.encode()) for name, value in headers.items()]
    with Stream(address, EXPORT, headers=fields, context=context) as call:
        call.send(b"", END_STREAM)
        return call.read() == b""


def user(name, rights, tenants):
    return "  - {username: %s, rights: [%s], tenants: ['%s'], bearer_token: %s}\n" % (
        name,
        ", ".join(rights),
        "', '".join(tenants),
        hashlib.sha256(name.encode()).hexdigest(),
    )


class Folder(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix="tidemark-access-")
        self.addCleanup(shutil.rmtree, self.dir, True)

    def path(self, name, text=None):
        path = os.path.join(self.dir, name)
        if text is not None:
            with open(path + ".new", "w", encoding="utf-8") as f:
                f.write(text)
            os.replace(path + ".new", path)
        return path

    def tide(self, web, **options):
        tide = Tidemark(args=["--web.config.file", self.path("web.yaml", web)], **options)
        self.addCleanup(tide.close)
        return tide


class Rights(Folder):
    def test_every_call_needs_its_right(self):
        """Asks the program for its own calls, so that a new one cannot be forgotten."""
        web = "basic_auth_users: {root: %s}\njwt:\n  - {secret_file: key}\nusers:\n" % SECRET
        for right in RIGHTS:
            web += user("only-" + right, [right], ["*"]) + user("no-" + right, [r for r in RIGHTS if r != right], ["*"])
        web += user("of-a", RIGHTS, ["a"])
        self.path("key", KEY.decode())
        tide = self.tide(web).start()
        of_b = {"X-Scope-OrgID": "b"}
        good = jwt(sub="x", exp=NOW + 86400, tenants=["*"], rights=list(RIGHTS))
        stale = jwt(sub="x", exp=NOW - 60, tenants=["*"], rights=list(RIGHTS))
        self.assertEqual(tide.request("GET", "/api/v1/labels", headers=bearer(good)).status, 200)
        routes = tide.request("GET", "/api/v1/status/routes", headers=basic("root")).json()["data"]
        self.assertGreater(len(routes), 60)
        public = [route["path"] for route in routes if route["permission"] == "nothing"]
        self.assertEqual(sorted(public), ["/-/healthy", "/-/ready", "/health", "/ping", "/ready"])
        for route in routes:
            path = route["path"].replace("**", "job/x").replace("*", "x")
            for method in route["methods"].split(","):
                if route["permission"] == "nothing" or method == "HEAD":
                    continue
                with self.subTest(method=method, path=path):

                    def status(headers):
                        return tide.request(method, path, b"" if method != "GET" else None, headers).status

                    self.assertEqual(status({}), 401)
                    self.assertEqual(status(bearer(stale)), 401, "an expired token")
                    if route["permission"] == "user":
                        continue
                    right = route["permission"].split()[0]
                    self.assertIn(right, RIGHTS)
                    self.assertEqual(status(bearer("no-" + right)), 403, "without the right")
                    self.assertEqual(status(dict(bearer("of-a"), **of_b)), 403, "another tenant's")

    def test_users_do_what_they_may(self):
        tide = self.tide(
            "basic_auth_users: {root: %s}\nusers:\n" % SECRET
            + user("writer", ["write"], ["a"])
            + user("reader", ["read"], ["a", "b"])
        ).start()
        sample = snappy(v1_series({"__name__": "x"}, [(NOW * 1000, 1.0)]))
        query = "/api/v1/query?query=x&time=%d" % NOW
        self.assertEqual(tide.request("POST", "/api/v1/write", sample, bearer("writer")).status, 204)
        self.assertEqual(tide.request("GET", query, headers=bearer("reader")).status, 403, "the tenant must be named")
        of_a = dict(bearer("reader"), **{"X-Scope-OrgID": "a"})
        self.assertEqual(len(tide.request("GET", query, headers=of_a).json()["data"]["result"]), 1)
        refused = tide.request("GET", query)
        self.assertEqual(
            (refused.status, refused.headers["WWW-Authenticate"]), (401, 'Basic realm="Tidemark", charset="UTF-8"')
        )
        delete = "/api/v1/admin/tsdb/delete_series?match[]=x"
        self.assertEqual(tide.request("POST", delete, headers=of_a).status, 403)
        # With users, their rights decide, and not the address that a call comes from.
        root = dict(basic("root"), **{"X-Scope-OrgID": "a", "Host": "metrics.example"})
        self.assertEqual(tide.request("POST", delete, headers=root).status, 204)
        self.assertEqual(tide.request("GET", query, headers=of_a).json()["data"]["result"], [])
        tide.wait_for_log("msg=changed user=root")
        log = tide.whole_log()
        self.assertRegex(log, r'component=audit msg="rejected a change" user=reader .*status=403')
        self.assertRegex(
            log,
            r"component=audit msg=changed user=root address=127.0.0.1 tenant=a method=POST .*match\[\]=x.* status=204",
        )
        self.assertNotIn("secret", log)

    def test_clients_of_influxdb_log_in(self):
        tide = self.tide(
            "basic_auth_users: {root: %s}\nusers:\n" % SECRET
            + user("a:b", ["write"], ["a"]).replace("username: a:b", "username: a")
        ).start()
        for path, token, status in (
            ("/write?db=d&u=root&p=s%65cret", None, 204),
            ("/query?p=secret&q=SHOW+DATABASES&u=root", None, 200),
            ("/api/v2/write", "root:secret", 204),
            ("/api/v2/write", "a:b", 204),
            ("/write?u=root&p=wrong", None, 401),
            ("/write?u=root", None, 401),
            ("/api/v2/write", "root:wrong", 401),
            ("/api/v1/query?query=1&u=root&p=secret", None, 401),
        ):
            with self.subTest(path=path, token=token):
                reply = tide.request("POST", path, b"m v=1", {"Authorization": "Token " + token} if token else {})
                self.assertEqual(reply.status, status, reply)
        self.assertNotIn("secret", tide.whole_log())

    def test_queries_read_several_tenants(self):
        tide = self.tide("users:\n" + user("all", RIGHTS, ["*"]) + user("some", ["read"], ["a", "b"])).start()

        def ask(name, tenants, method, path, body=None):
            return tide.request(method, path, body, dict(bearer(name), **{"X-Scope-OrgID": tenants}))

        def data(path, tenants="a|b"):
            return ask("some", tenants, "GET", path).json()["data"]

        for i, tenant in enumerate("abc"):
            sample = snappy(v1_series({"__name__": "x", "job": "j"}, [(NOW * 1000, float(i))]))
            self.assertEqual(ask("all", tenant, "POST", "/api/v1/write", sample).status, 204)
        query = "/api/v1/query?time=%d&query=" % NOW
        series = [{"__name__": "x", "job": "j", "__tenant_id__": tenant} for tenant in "ab"]
        self.assertEqual(
            [(r["metric"], r["value"][1]) for r in data(query + "x", "b|a|b")["result"]],
            [(series[0], "0"), (series[1], "1")],
        )
        self.assertEqual([r["metric"] for r in data(query + 'x{__tenant_id__!="a"}')["result"]], series[1:])
        self.assertEqual(
            [r["metric"] for r in data(query + "sum+by(__tenant_id__)(x)")["result"]],
            [{"__tenant_id__": "a"}, {"__tenant_id__": "b"}],
        )
        self.assertEqual(sorted(data("/api/v1/series?match[]=x"), key=str), sorted(series, key=str))
        self.assertEqual(data("/api/v1/labels"), ["__name__", "__tenant_id__", "job"])
        self.assertEqual(data("/api/v1/label/__tenant_id__/values"), ["a", "b"])
        self.assertEqual(data("/api/v1/labels", "a"), ["__name__", "job"])
        for tenant, objective in (("a", 0.9), ("b", 0.99)):
            sample = snappy(
                v1_series({"__name__": "slo:objective:ratio", "sloth_id": "web"}, [(NOW * 1000, objective)])
            )
            self.assertEqual(ask("all", tenant, "POST", "/api/v1/write", sample).status, 204)
        slos = data("/api/v1/slos?time=%d" % NOW)["slos"]
        self.assertEqual(
            [(slo["labels"], slo["objective"]) for slo in slos],
            [({"__tenant_id__": "a"}, 0.9), ({"__tenant_id__": "b"}, 0.99)],
        )
        self.assertEqual(ask("some", "a|c", "GET", query + "x").status, 403)
        self.assertEqual(ask("some", "a||b", "GET", query + "x").status, 403)
        self.assertEqual(ask("all", "a|", "GET", query + "x").status, 400)
        self.assertEqual(ask("all", "a|b", "POST", "/api/v1/write", b"").status, 400)
        self.assertEqual(ask("all", "a|b", "POST", "/api/v1/admin/tsdb/delete_series?match[]=x").status, 400)

    def test_grpc_needs_them_too(self):
        address = "127.0.0.1:%d" % free_port()
        tide = self.tide(
            "basic_auth_users: {root: %s}\nusers:\n" % SECRET
            + user("writer", ["write"], ["a"])
            + user("reader", ["read"], ["a"]),
            config="otlp: {grpc_listen: '%s'}\n" % address,
        ).start()
        self.assertTrue(export(address, bearer("writer")))
        self.assertTrue(export(address, basic("root")))
        for headers in ({}, basic("root", "wrong"), bearer("reader"), dict(bearer("writer"), **{"X-Scope-OrgID": "b"})):
            self.assertFalse(export(address, headers), headers)
        self.assertTrue(tide.alive())

    def test_grpc_calls_that_wait_together(self):
        """A connection pauses for each call whose token is unknown."""
        address = "127.0.0.1:%d" % free_port()
        self.path("key", KEY.decode())
        tide = self.tide("jwt:\n  - {secret_file: key}\n", config="otlp: {grpc_listen: '%s'}\n" % address).start()
        for turn in range(5):
            tokens = [
                jwt(sub="%d-%d" % (turn, i), exp=NOW + 86400, tenants=["*"], rights=["write"]) for i in range(120)
            ]
            with Connection(address) as connection:
                calls = [connection.call(EXPORT, b"", bearer(token)) for token in tokens]
                self.assertEqual([connection.result(call) for call in calls], [(0, "")] * len(calls))
        self.assertTrue(tide.alive())

    def test_denied_writes_are_listed_but_create_no_series(self):
        def user(tenant, right):
            return {**bearer(jwt(sub="eve", exp=NOW + 86400, tenants=[tenant], rights=[right])), "X-Scope-OrgID": "a"}

        self.path("key", KEY.decode())
        tide = self.tide("jwt:\n  - {secret_file: key}\n").start()
        for status, reason, headers in (401, "unauthenticated", {"X-Scope-OrgID": "a"}), (
            403,
            "forbidden",
            user("b", "write"),
        ):
            reply = tide.request("POST", "/v1/logs", b"", headers)
            self.assertEqual((reply.status, reply.headers["Content-Type"]), (status, "application/x-protobuf"))
            (sender,) = tide.request("GET", "/api/v1/status/senders", headers=user("a", "read")).json()["data"]
            self.assertRegex(sender["lastError"], "^%d (?!.*eve)" % status)
            counter = 'tide_distributor_rejected_requests_total{tenant="",signal="logs",reason="%s"} 1' % reason
            self.assertIn(counter, tide.request("GET", "/metrics", headers=user("*", "read")).body.decode())
        for right, status in ("read", 403), ("write", 200):
            self.assertEqual(tide.request("POST", "/query?q=CREATE+DATABASE+x", b"", user("a", right)).status, status)

    def test_a_tenant_can_be_required(self):
        with Tidemark(config="http: {tenant_required: true}\n") as tide:
            self.assertEqual(tide.get("/api/v1/labels").status, 403)
            self.assertEqual(tide.get("/api/v1/labels", tenant="a").status, 200)
            self.assertEqual(tide.get("/").status, 200)

    def test_changes_count_at_once(self):
        tide = self.tide("basic_auth_users: {a: %s}\n" % SECRET).start()
        self.assertEqual(tide.request("GET", "/api/v1/labels", headers=basic("a")).status, 200)
        self.path("web.yaml", "basic_auth_users: {b: %s}\n" % SECRET)
        wait_until(lambda: tide.request("GET", "/api/v1/labels", headers=basic("b")).status == 200)
        self.assertEqual(tide.request("GET", "/api/v1/labels", headers=basic("a")).status, 401)
        self.path("web.yaml", "basic_auth_users: {b: b}\n")
        refused = tide.request("POST", "/-/reload", headers=basic("b"))
        self.assertEqual(refused.status, 500)
        self.assertIn(b"not a bcrypt hash", refused.body)
        checked = subprocess.run(
            [PROGRAM, "check-config", self.path("t.yaml", "http: {web_config_file: %s}\n" % self.path("web.yaml"))],
            capture_output=True,
            text=True,
            timeout=60,
        )
        self.assertEqual(checked.returncode, 1)
        self.assertIn("not a bcrypt hash", checked.stderr)


@unittest.skipUnless(shutil.which("openssl"), "no openssl here")
class Https(Folder):
    def setUp(self):
        super().setUp()
        authority(self.path("ca"), "authority")
        authority(self.path("other"), "stranger")
        certificate(self.path("server"), self.path("ca"), 1001, "localhost", "DNS:localhost,IP:127.0.0.1")
        certificate(self.path("grafana"), self.path("ca"), 2, "grafana")
        certificate(self.path("printer"), self.path("ca"), 3, "printer")
        certificate(self.path("stranger"), self.path("other"), 4, "grafana")

    def context(self, client=None, alpn=("h2", "http/1.1")):
        context = ssl.create_default_context(cafile=self.path("ca.pem"))
        context.set_alpn_protocols(list(alpn))
        if client:
            context.load_cert_chain(self.path(client + ".pem"), self.path(client + ".key"))
        return context

    def ask(self, tide, method="GET", path="/api/v1/labels", body=None, headers=None, **options):
        connection = http.client.HTTPSConnection("localhost", tide.port, timeout=60, context=self.context(**options))
        try:
            connection.request(method, path, body, headers or {})
            self.assertEqual(connection.sock.selected_alpn_protocol(), "http/1.1")
            reply = connection.getresponse()
            return reply.status, reply.read(), reply.headers
        finally:
            connection.close()

    def serial(self, tide):
        with self.context().wrap_socket(
            socket.create_connection(("127.0.0.1", tide.port), 20), server_hostname="localhost"
        ) as s:
            return int(s.getpeercert()["serialNumber"], 16)

    def launch(self, web, **options):
        tide = self.tide(
            "tls_server_config:\n  cert_file: server.pem\n  key_file: server.key\n" + web, **options
        ).launch()
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            with socket.socket() as s:
                if s.connect_ex(("127.0.0.1", tide.port)) == 0:
                    tide.wait_for_log("msg=ready")  # The port for gRPC opens after this one.
                    return tide
            self.assertTrue(tide.alive(), tide.log_tail())
            time.sleep(0.02)
        raise RuntimeError(tide.log_tail())

    def test_requests_of_all_sizes(self):
        tide = self.launch("http_server_config: {headers: {Strict-Transport-Security: max-age=60}}\n")
        for count in (1, 300, 30000):
            series = b"".join(v1_series({"__name__": "x", "i": str(i)}, [(NOW * 1000, float(i))]) for i in range(count))
            self.assertEqual(self.ask(tide, "POST", "/api/v1/write", snappy(series))[0], 204)
            status, answer, headers = self.ask(tide, path="/api/v1/query?query=x&time=%d" % NOW)
            self.assertEqual((status, len(json.loads(answer)["data"]["result"])), (200, count))
            self.assertEqual(headers["Strict-Transport-Security"], "max-age=60")
        with self.assertRaises(ssl.SSLError):
            self.ask(tide, alpn=["h2"])
        self.assertEqual(tide.request("GET", "/-/healthy").status, 400, "a client without TLS is told")
        # Clients that do not finish their handshake disturb nobody.
        idle = [socket.create_connection(("127.0.0.1", tide.port), 20) for _ in range(300)]
        for s in idle[:200]:
            s.sendall(b"\x16\x03\x01\x02")
        self.assertEqual(self.ask(tide)[0], 200)
        for s in idle:
            s.close()

    def test_new_certificates_need_no_restart(self):
        tide = self.launch("")
        self.assertEqual(self.serial(tide), 1001)
        certificate(self.path("server"), self.path("ca"), 2002, "localhost", "DNS:localhost,IP:127.0.0.1")
        wait_until(lambda: self.serial(tide) == 2002)
        self.assertEqual(self.serial(tide), 2002)

    def handshake(self, tide, version=ssl.TLSVersion.TLSv1_2, ciphers="DEFAULT", curve=None):
        """Returns the cipher suite of a connection with exactly this version, or None if the server refuses it."""
        context = self.context()
        context.minimum_version = context.maximum_version = version
        context.set_ciphers(ciphers)
        if curve:
            context.set_ecdh_curve(curve)
        with contextlib.suppress(ssl.SSLError, ConnectionResetError):
            with context.wrap_socket(
                socket.create_connection(("127.0.0.1", tide.port), 20), server_hostname="localhost"
            ) as s:
                return s.cipher()[0]
        return None

    def test_max_version_and_cipher_suites(self):
        tide = self.launch(
            "  max_version: TLS12\n"
            "  cipher_suites: [TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305]\n"
        )
        for suite in ("ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"):
            self.assertEqual(self.handshake(tide, ciphers=suite), suite)
        self.assertIsNone(self.handshake(tide, ciphers="ECDHE-ECDSA-AES256-GCM-SHA384"))
        self.assertIsNone(self.handshake(tide, ssl.TLSVersion.TLSv1_3))

    def test_suites_of_tls_13_alone_allow_no_older_suite(self):
        tide = self.launch("  cipher_suites: [TLS_AES_128_GCM_SHA256]\n")
        self.assertIsNotNone(self.handshake(tide, ssl.TLSVersion.TLSv1_3))
        self.assertIsNone(self.handshake(tide))

    def test_min_version_and_curves(self):
        tide = self.launch("  min_version: TLS13\n  curve_preferences: [CurveP256, CurveP384]\n")
        self.assertIsNotNone(self.handshake(tide, ssl.TLSVersion.TLSv1_3, curve="secp384r1"))
        self.assertIsNone(self.handshake(tide, ssl.TLSVersion.TLSv1_3, curve="secp521r1"))
        self.assertIsNone(self.handshake(tide))

    def test_addresses_as_allowed_names(self):
        tide = self.launch(
            "  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: ca.pem\n"
            "  client_allowed_sans: [192.0.2.1, '2001:db8::1']\n"
        )
        for client, address in (("four", "192.0.2.1"), ("six", "2001:db8:0:0:0:0:0:1"), ("longer", "192.0.2.10")):
            certificate(self.path(client), self.path("ca"), 5, client, "IP:" + address)
        self.assertEqual([self.ask(tide, client=client)[0] for client in ("four", "six")], [200, 200])
        with self.assertRaises(OSError):
            self.ask(tide, client="longer")

    def test_invalid_settings_are_named(self):
        config = self.path("t.yaml", "http: {web_config_file: %s}\n" % self.path("web.yaml"))
        for key, value in (
            ("key_file", "printer.key"),
            ("key_file", "server.pem"),
            ("client_auth_type", "Always"),
            ("client_auth_type", "RequireAndVerifyClientCert"),
            ("client_ca_file", "ca.pem"),
            ("client_allowed_sans", ["a"]),
            ("min_version", "SSL3"),
            ("max_version", "TLS11"),
            ("cipher_suites", ["ROT13"]),
            ("curve_preferences", ["P1"]),
        ):
            with self.subTest(key=key, value=value):
                self.path(
                    "web.yaml",
                    json.dumps(
                        {"tls_server_config": {"cert_file": "server.pem", "key_file": "server.key", key: value}}
                    ),
                )
                checked = subprocess.run([PROGRAM, "check-config", config], capture_output=True, text=True, timeout=60)
                self.assertEqual(checked.returncode, 1)
                self.assertIn("tls_server_config: " + key.replace("_file", ""), checked.stderr)

    def test_client_certificates(self):
        tide = self.launch(
            "  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: ca.pem\n  client_allowed_sans: [grafana]\n"
        )
        self.assertEqual(self.ask(tide, client="grafana")[0], 200)
        for client in (None, "printer", "stranger"):
            with self.subTest(client=client), self.assertRaises(OSError):
                self.ask(tide, client=client)
        # The file ends early, as if somebody was still writing it.
        self.path("web.yaml", "tls_server_config:\n  cert_file: server.pem\n  key_file: server.key\n")
        status, answer, _ = self.ask(tide, "POST", "/-/reload", b"", client="grafana")
        self.assertEqual(status, 500)
        self.assertIn(b"disabling authentication requires a restart", answer)
        with self.assertRaises(OSError):
            self.ask(tide)

    def test_certificates_of_users(self):
        tide = self.launch(
            "  client_auth_type: VerifyClientCertIfGiven\n  client_ca_file: ca.pem\n"
            "users:\n  - {username: dashboards, certificate: grafana, tenants: [a], rights: [read]}\n"
        )
        self.assertEqual(self.ask(tide, client="grafana")[0], 200)
        self.assertEqual(self.ask(tide, "POST", "/api/v1/write", b"", client="grafana")[0], 403)
        self.assertEqual(self.ask(tide)[0], 401)
        self.assertEqual(self.ask(tide, client="printer")[0], 401)
        with self.assertRaises(OSError):
            self.ask(tide, client="stranger")

    def test_a_file_that_ends_before_its_users_opens_nothing(self):
        required = "  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: ca.pem\n"
        tide = self.launch(
            required + "users:\n  - {username: dashboards, certificate: grafana, tenants: [a], rights: [read]}\n"
        )
        self.path("web.yaml", "tls_server_config:\n  cert_file: server.pem\n  key_file: server.key\n" + required)
        tide.wait_for_log("requires a restart")
        self.assertEqual(self.ask(tide, client="printer")[0], 401)

    def test_grpc_uses_the_same_certificates(self):
        address = "127.0.0.1:%d" % free_port()
        self.launch(
            "  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: ca.pem\n  client_allowed_sans: [grafana]\n"
            "users:\n  - {username: x, certificate: grafana, tenants: [a], rights: [write]}\n",
            config="otlp: {grpc_listen: '%s'}\n" % address,
        )
        self.assertTrue(export(address, {}, self.context("grafana", ["h2"])))
        for i, context in enumerate(
            [None] + [self.context(client, ["h2"]) for client in ("printer", None, "stranger")]
        ):
            with contextlib.suppress(ssl.SSLError, ConnectionError):  # The handshake has failed.
                self.assertFalse(export(address, {}, context), i)

    def test_grpc_needs_no_authority_of_clients(self):
        address = "127.0.0.1:%d" % free_port()
        self.launch("", config="otlp: {grpc_listen: '%s'}\n" % address)
        self.assertTrue(export(address, {}, self.context(None, ["h2"])))

    def test_grpc_knows_users_by_their_common_name(self):
        address = "127.0.0.1:%d" % free_port()
        certificate(self.path("writer"), self.path("ca"), 5, "writer", "")
        self.launch(
            "  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: ca.pem\n"
            "users:\n  - {username: x, certificate: writer, tenants: [a], rights: [write]}\n",
            config="otlp: {grpc_listen: '%s'}\n" % address,
        )
        self.assertTrue(export(address, {}, self.context("writer", ["h2"])))

    def test_changes_reach_open_connections(self):
        """On both ports: a removed name or authority ends connections, and other clients keep theirs."""
        address = "127.0.0.1:%d" % free_port()
        web = "  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: %s\n  client_allowed_sans: [%s]\n"
        self.path("both.pem", "".join(pathlib.Path(self.path(name)).read_text() for name in ("ca.pem", "other.pem")))
        tide = self.launch(web % ("both.pem", "grafana, printer"), config="otlp: {grpc_listen: '%s'}\n" % address)
        connections = {}
        for client in ("grafana", "printer", "stranger"):
            https = http.client.HTTPSConnection("localhost", tide.port, timeout=60, context=self.context(client))
            self.addCleanup(https.close)
            connections[client] = (https, self.enterContext(Connection(address, self.context(client))))

        def served(https, grpc):
            try:
                https.request("GET", "/api/v1/labels")
                by_https = https.getresponse().read() != b""
            except OSError:
                by_https = False
            return by_https, grpc.result(grpc.call(EXPORT, b"")) == (0, "")

        self.assertEqual([served(*pair) for pair in connections.values()], [(True, True)] * 3)
        self.path(
            "web.yaml",
            "tls_server_config:\n  cert_file: server.pem\n  key_file: server.key\n" + web % ("ca.pem", "grafana"),
        )
        self.assertEqual(self.ask(tide, "POST", "/-/reload", b"", client="grafana")[0], 200)
        self.assertEqual(
            [served(*pair) for pair in connections.values()], [(True, True), (False, False), (False, False)]
        )

    def write_as_three_users(self, program, flags):
        """Runs a program until the tenants a, b and c have its samples."""
        tide = self.launch(
            "  client_auth_type: VerifyClientCertIfGiven\n  client_ca_file: ca.pem\nusers:\n"
            + user("b", ["write"], ["b"])
            + user("b-or-d", ["write"], ["b", "d"])
            + "  - {username: a, password: %s, tenants: [a], rights: [write]}\n" % SECRET
            + "  - {username: c, certificate: grafana, tenants: [c], rights: [write]}\n"
            + user("root-token", RIGHTS, ["*"])
        )
        places = {"dir": self.dir, "port": tide.port, "own": free_port()}
        self.path("scrape.yml", SCRAPE % places)
        self.path("prometheus.yml", (SCRAPE + PROMETHEUS) % places)
        with open(self.path("log"), "w") as log:
            process = subprocess.Popen([program, *(flags % places).split()], stdout=log, stderr=log)
        try:
            for tenant in "abc":
                headers = dict(bearer("root-token"), **{"X-Scope-OrgID": tenant})
                deadline = time.monotonic() + TIMEOUT_S
                while time.monotonic() < deadline:
                    result = json.loads(self.ask(tide, path="/api/v1/query?query=up", headers=headers)[1])["data"][
                        "result"
                    ]
                    if result and result[0]["value"][1] == "1":
                        break
                    time.sleep(0.2)
                self.assertEqual([r["value"][1] for r in result], ["1"], tenant)
        finally:
            process.kill()
            process.wait()

    @unittest.skipUnless(shutil.which("prometheus"), "no prometheus program here")
    def test_a_real_prometheus_logs_in(self):
        self.write_as_three_users(
            "prometheus",
            "--config.file=%(dir)s/prometheus.yml --storage.tsdb.path=%(dir)s/data --web.listen-address=127.0.0.1:%(own)d",
        )

    @long_only  # It downloads two versions of vmagent.
    def test_a_real_vmagent_logs_in(self):
        self.path("password", "secret\n")
        self.path("token", "b-or-d\n")
        for vmagent in (old_vmagent, new_vmagent):
            with self.subTest(vmagent=vmagent.__name__):
                self.write_as_three_users(vmagent(), VMAGENT)

    @unittest.skipUnless(shutil.which("chromium"), "no chromium here")
    @own_loopback()
    def test_a_real_browser_logs_in(self):
        tide = self.launch(
            "  client_auth_type: VerifyClientCertIfGiven\n  client_ca_file: ca.pem\nusers:\n"
            "  - {username: reader, password: %s, tenants: [a, b], rights: [read]}\n"
            "  - {username: a, password: %s, tenants: [a], rights: [write]}\n"
            "  - {username: red, password: %s, tenants: [a], rights: [read], selectors: ['{team=\"red\"}']}\n"
            "  - {username: c, certificate: grafana, tenants: [c], rights: [read]}\n" % (SECRET, SECRET, SECRET)
        )
        now_ms = int(time.time() * 1000)
        for team in "red", "blue":
            # The second sample keeps the target in sight for as long as the browser may take.
            samples = [(now_ms - 60000, 0.0), (now_ms + 120000, 0.0)]
            up = v1_series({"__name__": "up", "job": team + "-job", "team": team}, samples)
            self.assertEqual(self.ask(tide, "POST", "/api/v1/write", snappy(up), basic("a"))[0], 204)
        places = {
            "ADDRESS": "https://localhost:%d" % tide.port,
            "CERTIFICATE": self.path("grafana"),
            "CHROMIUM": shutil.which("chromium"),
        }
        done = subprocess.run(
            ["node", "--test", "test/login.test.mjs"],
            cwd=WEB,
            env={**os.environ, **places},
            capture_output=True,
            text=True,
            timeout=600,
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_import_and_export_log_in(self):
        tide = self.launch("basic_auth_users: {a: %s}\n" % SECRET)
        sample = snappy(v1_series({"__name__": "x"}, [(NOW * 1000, 1.0)]))
        self.assertEqual(self.ask(tide, "POST", "/api/v1/write", sample, basic("a"))[0], 204)
        login = self.path(
            "login.yaml", "basic_auth: {username: a, password_file: password}\ntls_config: {ca_file: ca.pem}\n"
        )
        self.path("password", "secret\n")
        url = "https://localhost:%d" % tide.port
        words = [
            PROGRAM,
            "export",
            "--url",
            url,
            "--from",
            str(NOW - 60),
            "--http-config-file",
            login,
            self.path("out"),
        ]
        done = subprocess.run(words, capture_output=True, text=True, timeout=60)
        self.assertIn("wrote 1 samples", done.stdout, done.stderr)
        done = subprocess.run(
            [PROGRAM, "import", "--url", url, "--http.config.file", login, self.path("out")],
            capture_output=True,
            text=True,
            timeout=60,
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("sent 1 samples, 0 of them refused", done.stdout)


if __name__ == "__main__":
    unittest.main()
