"""The HTTP client of scrapes, discovery and alerts: redirects, Unix sockets, dead connections and OAuth2."""
import base64
import contextlib
import json
import pathlib
import socketserver
import ssl
import tempfile
import threading
import unittest
import urllib.parse

import certificates
from alertmanager import Alertmanager
from targets import Handler, Response, Scraper, Targets, targets_of, write_json
from tidemark import Tidemark
from waiting import eventually, wait_until

ALWAYS_FIRING = {"groups": [{"name": "g", "interval": "1s", "rules": [{"alert": "A", "expr": "vector(time())"}]}]}


def echo(handler):
    """Responds with a series whose label has the credentials of the request."""
    return 'x{got="%(Authorization)s %(X-Key)s"} 1\n' % handler.headers


def redirect(location):
    return Response("moved", status=302, headers={"Location": location})


class Http2(socketserver.ThreadingTCPServer):
    """Responds to each request with 200 and no body. After silence(), the connections that exist stay open and get no
    further response. `answered_generation` is the number of silences before the last response."""

    daemon_threads = True

    def __init__(self, context):
        super().__init__(("127.0.0.1", 0), None)
        self.context, self.generation, self.answered_generation = context, 0, None
        self.address = "%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def silence(self):
        self.generation += 1

    def finish_request(self, request, _):
        headers, settings, acknowledgement, end_of_all, status_200 = 1, 4, 1, 5, b"\x88"

        def send(kind, flags, stream=bytes(4), payload=b""):
            connection.sendall(len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream + payload)

        generation = self.generation
        with contextlib.suppress(OSError), self.context.wrap_socket(request, server_side=True) as connection:
            frames = connection.makefile("rb")
            frames.read(24)  # The preface.
            send(settings, 0)
            while len(head := frames.read(9)) == 9:
                frames.read(int.from_bytes(head[:3], "big"))
                if head[3] == settings and head[4] != acknowledgement:
                    send(settings, acknowledgement)
                elif head[3] == headers and generation == self.generation:
                    self.answered_generation = generation
                    send(headers, end_of_all, head[5:], status_200)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Client(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.server = self.enterContext(Targets({"echo": echo}))
        self.scripts = self.server.scripts

    def start(self, *jobs, **options):
        self.tide = self.enterContext(Scraper(*jobs, **options))

    def alerting(self, **alertmanager):
        """Returns the sections of a configuration that sends an alert again and again."""
        write_json(self.folder / "rules.yml", ALWAYS_FIRING)
        return {"rule_files": [str(self.folder / "rules.yml")], "alerting": {"alertmanagers": [alertmanager]}}

    def tls(self):
        """Returns the context of a server whose only name is "tidemark", and the tls_config of its clients."""
        ca, cert = str(self.folder / "ca"), str(self.folder / "cert")
        certificates.authority(ca, "ca")
        certificates.certificate(cert, ca, 1)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(cert + ".pem", cert + ".key")
        return context, {"ca_file": ca + ".pem", "server_name": "tidemark"}

    def expect_credentials(self, expected):
        """Waits until these jobs, and no others, have sent these credentials."""

        def check():
            found = self.tide.now('label_join(x, "both", ": ", "job", "got")', "both")
            self.assertEqual(dict(text.split(": ") for text in found), expected)

        eventually(check)

    def expect_errors(self, expected):
        def check():
            errors = {one["scrapePool"]: one["lastError"] for one in targets_of(self.tide)}
            for job, text in expected.items():
                self.assertIn(text, errors.get(job, ""))

        eventually(check)

    def test_credentials_follow_redirects_only_on_their_host(self):
        context, tls = self.tls()
        own, other = self.server.address, self.enterContext(Targets(self.scripts, host="127.0.0.2"))
        secure = self.enterContext(Targets(self.scripts, context))
        secure.scripts |= {"relative": redirect("/echo"), "downgrade": redirect("http://%s/echo" % own)}
        other.scripts["back"] = redirect("http://%s/echo" % own)
        self.scripts |= {
            "upgrade": redirect("https://%s/echo" % secure.address),
            "other": redirect("//%s/echo" % other.address),
            "back": redirect("http://%s/back" % other.address),
            "file": redirect("file:///etc/passwd"),
            "loop": redirect("loop"),
        }
        settings = {"bearer_token": "t", "http_headers": {"X-Key": {"secrets": ["k"]}}, "tls_config": tls}
        self.start(
            *(self.server.job(name, **settings) for name in ("upgrade", "other", "back", "file", "loop")),
            *(secure.job(name, scheme="https", **settings) for name in ("relative", "downgrade")),
            self.server.job("off", "other", follow_redirects=False),
        )
        self.expect_errors({"file": "does not lead to a URL of HTTP", "loop": "10 redirects", "off": "status 302"})
        sent, withheld = "Bearer t k", "None None"
        self.expect_credentials(
            {"upgrade": sent, "relative": sent, "other": withheld, "back": withheld, "downgrade": withheld}
        )

    def test_unix_sockets(self):
        groups = []
        for name, labels in ("a", {}), ("b", {}), ("c", {"instance": "c", "__address__": ""}):
            server = self.enterContext(socketserver.ThreadingUnixStreamServer(str(self.folder / name), Handler))
            server.scripts, server.requests = {"metrics": name + " 1\n"}, self.server.requests
            server.daemon_threads = True
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self.addCleanup(server.shutdown)
            address = labels.pop("__address__", self.server.address)
            groups.append({"targets": [address], "labels": {"__unix_socket__": server.server_address, **labels}})
        self.start({"job_name": "j", "static_configs": groups})
        expected = dict.fromkeys("abc", 1)
        eventually(lambda: self.assertEqual(self.tide.now('{__name__=~"a|b|c"}', "__name__"), expected))

    def test_only_the_configuration_chooses_a_unix_socket(self):
        """The labels of a container or a response of discovery must not lead to the socket of Docker."""
        path = str(self.folder / "socket")
        self.scripts["sd"] = json.dumps(
            [{"targets": [self.server.address], "labels": {"__unix_socket__": path, "__meta_url": ""}}]
        )
        over_http = {"http_sd_configs": [{"url": "http://%s/sd" % self.server.address}]}
        labeled = {"static_configs": [{"targets": [self.server.address], "labels": {"__meta_x___unix_socket__": path}}]}
        allow = {"source_labels": ["__unix_socket__"], "target_label": "__unix_socket__"}
        self.start(
            {"job_name": "http", **over_http},
            {"job_name": "mapped", **labeled, "relabel_configs": [{"action": "labelmap", "regex": "__meta_x_(.+)"}]},
            {"job_name": "allowed", **over_http, "relabel_configs": [allow]},
        )

        def check():
            self.assertEqual([one["scrapePool"] for one in targets_of(self.tide)], ["allowed"])
            errors = {one["scrapePool"]: one["error"] for one in targets_of(self.tide, "dropped")}
            self.assertEqual(sorted(errors), ["http", "mapped"])
            self.assertIn("__unix_socket__", errors["http"])

        eventually(check)

    def test_the_password_of_a_proxy_is_in_no_error(self):
        urls = ["http://user:hunter2@[proxy", "odd://user:hunter2@proxy", "http://hunter2:1/2@proxy"]
        self.start(*(self.server.job(str(number), "echo", proxy_url=url) for number, url in enumerate(urls)))
        self.expect_errors({str(number): "the URL of the proxy is invalid" for number in range(len(urls))})
        self.assertNotIn("hunter2", json.dumps(targets_of(self.tide)))

    def test_a_silent_connection_of_http2_is_replaced(self):
        """Scrapes run in the event loop. Alerts have a blocking client, like the watches of discovery."""
        context, tls = self.tls()
        context.set_alpn_protocols(["h2"])
        target, manager = servers = [self.enterContext(Http2(context)) for _ in range(2)]

        def reach(server):
            return {"static_configs": [{"targets": [server.address]}], "scheme": "https", "tls_config": tls}

        sections = self.alerting(timeout="1s", **reach(manager))
        self.start({"job_name": "j", **reach(target)}, args=["--set", "ruler.resend_delay=1s"], **sections)
        for _ in range(2):
            wait_until(lambda: all(server.answered_generation == server.generation for server in servers))
            for server in servers:
                server.silence()

    def token_endpoint(self, in_form=False, **fields):
        """Returns a script that gives the token SECRET-N to its Nth request with valid credentials."""

        def respond(handler):
            form = dict(urllib.parse.parse_qsl(handler.body.decode()))
            basic = base64.b64decode((handler.headers["Authorization"] or "Basic ").split(" ")[1]).decode()
            name, _, secret = map(urllib.parse.unquote_plus, basic.partition(":"))
            if in_form:
                name, secret = form.pop("client_id", None), form.pop("client_secret", None)
            if name != "a:b" or form != {"grant_type": "client_credentials", "scope": "x y", "audience": "&"}:
                return Response('{"error": "invalid_client"}', status=401)
            tokens.append("%s-%d" % (secret, len(tokens) + 1))
            return json.dumps({"access_token": tokens[-1], "token_type": "bearer", **fields})

        tokens = []
        return respond

    def oauth2(self, path, **fields):
        url = "http://%s/%s" % (self.server.address, path)
        settings = {"client_id": "a:b", "token_url": url, "scopes": ["x", "y"], "endpoint_params": {"audience": "&"}}
        return {"oauth2": settings | fields}

    def test_scrapes_discovery_and_alerts_share_a_token_of_oauth2(self):
        secret, manager = self.folder / "secret", Alertmanager()
        self.addCleanup(manager.close)
        write_json(secret, 1)
        groups = [{"targets": [self.server.address], "labels": {"n": str(number)}} for number in range(30)]
        self.scripts["token"] = self.token_endpoint(expires_in="3600")
        self.scripts["sd"] = lambda handler: json.dumps(groups if handler.headers["Authorization"] else [])
        oauth2 = self.oauth2("token", client_secret_file=str(secret))
        discovery = {"url": "http://%s/sd" % self.server.address, **oauth2}
        self.start(
            {"job_name": "j", "http_sd_configs": [discovery], "metrics_path": "echo", **oauth2},
            **self.alerting(static_configs=[{"targets": ["127.0.0.1:%d" % manager.port]}], **oauth2),
        )

        def tokens(of):
            found = self.tide.now('count by (got) (x{got=~"Bearer %s-.*"})' % of, "got")
            return list(found.values())

        wait_until(lambda: tokens(1) == [30] and manager.told("A"))
        self.assertIn(manager.authorization + " None", self.tide.now("last_over_time(x[1h])", "got"))
        write_json(secret, 2)
        wait_until(lambda: tokens(2) == [30])

    def test_a_request_for_a_token_is_no_local_administrator(self):
        with Tidemark() as other:
            url = "http://127.0.0.1:%d/api/v1/admin/compact" % other.port
            self.start(self.server.job("j", "echo", **self.oauth2("", token_url=url)))
            other.wait_for_log("path=/api/v1/admin/compact")
            self.assertRegex(other.whole_log(), 'msg="rejected a change".*status=403')

    def test_a_token_endpoint_that_fails_costs_only_its_jobs(self):
        self.scripts |= {"form": self.token_endpoint(in_form=True), "short": self.token_endpoint(expires_in=1)}
        self.scripts |= {"hangs": Handler.hang, "odd": '{"access_token": "a\\nb"}'}
        self.start(
            self.server.job("form", "echo", **self.oauth2("form", client_secret="s &")),
            self.server.job("short", "echo", **self.oauth2("short", client_secret="s")),
            self.server.job("refused", "echo", **self.oauth2("form", client_id="other")),
            self.server.job("odd", "echo", **self.oauth2("odd")),
            self.server.job("hangs", "echo", "a", "b", scrape_interval="5s", **self.oauth2("hangs")),
        )
        self.expect_errors(
            {"refused": "token: HTTP status 401: invalid_client", "odd": "without access_token", "hangs": "OAuth2"}
        )
        wait_until(lambda: self.tide.now('x{job="form",got=~"Bearer s &-.*"}'))
        wait_until(lambda: len(self.tide.now('last_over_time(x{job="short"}[1h])', "got")) > 1)
        self.assertEqual(self.tide.stop(), 0)


if __name__ == "__main__":
    unittest.main()
