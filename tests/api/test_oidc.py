"""Keys by OpenID Connect discovery, from a provider that rotates them, fails and misbehaves. tests/deploy/fleet.py has
the sign-in through oauth2-proxy."""
import base64
import http.server
import json
import pathlib
import ssl
import subprocess
import tempfile
import threading
import time
import unittest

from certificates import authority, certificate, openssl
from tidemark import Tidemark
from waiting import wait_until

DISCOVERY = "/.well-known/openid-configuration"


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        body = json.dumps(self.server.documents.get(self.path)).encode()
        self.send_response(500 if body == b"null" else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Discovery(unittest.TestCase):
    def setUp(self):
        self.dir = self.enterContext(tempfile.TemporaryDirectory()) + "/"
        authority(self.dir + "ca", "authority")
        certificate(self.dir + "server", self.dir + "ca", 1, "localhost")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.dir + "server.pem", self.dir + "server.key")
        self.provider = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        self.provider.socket = context.wrap_socket(self.provider.socket, server_side=True)
        self.provider.documents, self.provider.paths = {}, []
        self.issuer = "https://localhost:%d" % self.provider.server_port
        threading.Thread(target=self.provider.serve_forever, daemon=True).start()
        self.addCleanup(self.provider.shutdown)
        for key in "old", "new":
            openssl("genpkey", "-algorithm", "ed25519", "-out", self.dir + key)

    def publish(self, key, *more, prefix="", **configuration):
        der = subprocess.check_output(["openssl", "pkey", "-in", self.dir + key, "-pubout", "-outform", "DER"])
        jwk, issuer = {"kty": "OKP", "crv": "Ed25519", "kid": key, "x": encoded(der[-32:])}, self.issuer + prefix
        self.provider.documents[prefix + "/keys"] = {"keys": [jwk, *more]}
        self.provider.documents[prefix + DISCOVERY] = {"issuer": issuer, "jwks_uri": issuer + "/keys", **configuration}

    def start(self, *entries):
        usual = dict(
            oidc_discovery=True, issuer=self.issuer, audience="tide", ca_file="ca.pem", tenants=["*"], rights=["read"]
        )
        pathlib.Path(self.dir + "web.yml").write_text(
            json.dumps({"jwt": [{k: v for k, v in (usual | one).items() if v} for one in entries]})
        )
        self.tide = self.enterContext(Tidemark(args=["--web.config.file", self.dir + "web.yml"]))

    def status(self, key, method="GET", path="/api/v1/status/buildinfo", **claims):
        claims = {"iss": self.issuer, "aud": "tide", "exp": time.time() + 3600, "groups": ["staff"], **claims}
        text = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "kid": key}, claims))
        pathlib.Path(self.dir + "text").write_text(text)
        signature = subprocess.check_output(
            ["openssl", "pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", "text"], cwd=self.dir
        )
        return self.tide.request(
            method, path, headers={"Authorization": "Bearer %s.%s" % (text, encoded(signature))}
        ).status

    def test_rotation_and_outages(self):
        self.start({"group": "sre", "rights": ["admin"], "username_claim": "email"}, {"group": "staff"})
        self.assertEqual(self.status("old"), 503)
        self.publish("old")
        wait_until(lambda: time.sleep(1) or self.status("old") == 200)
        for wrong in {"aud": "other"}, {"iss": "https://other"}, {"groups": ["guests"]}:
            self.assertEqual(self.status("old", **wrong), 401)
        self.assertEqual(self.status("old", "POST", "/-/reload"), 403)

        self.publish("new")
        wait_until(lambda: time.sleep(2) or self.status("new") == 200)
        self.provider.paths.clear()
        started = time.monotonic()
        # More than the guesses that an address may make, which all users behind a proxy share.
        self.assertEqual({self.status("old") for _ in range(30)}, {401})
        self.assertLessEqual(self.provider.paths.count("/keys"), 2 + (time.monotonic() - started) / 5)

        self.provider.documents.clear()
        self.assertEqual(self.status("new", "POST", "/-/reload", groups=["sre"], email="ann@example.org"), 200)
        self.tide.wait_for_log("ann@example.org")
        self.assertEqual(self.status("new"), 200)
        self.assertEqual(self.tide.stop(), 0)

    def test_providers_that_cannot_be_trusted(self):
        self.publish("old", prefix="/a", issuer="https://other")
        self.publish("old", prefix="/b", jwks_uri="http://localhost:1@example.org/keys")
        self.publish("old", {"kty": "oct", "k": encoded(bytes(32))}, prefix="/c")
        self.publish("old", prefix="/d")
        reasons = {"/a": "another issuer", "/b": "does not use HTTPS", "/c": "symmetric key", "/d": "certificate"}
        self.start(*({"issuer": self.issuer + path, "ca_file": path != "/d" and "ca.pem"} for path in reasons))
        for path, reason in reasons.items():
            self.tide.wait_for_log(reason)
            self.assertEqual(self.status("old", iss=self.issuer + path), 503)


if __name__ == "__main__":
    unittest.main()
