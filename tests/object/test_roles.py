"""Fetches temporary keys for S3 from services like those of Amazon's pods, containers and machines, and renews them."""
import http.server
import json
import os
import shutil
import tempfile
import threading
import time
import unittest
import urllib.parse

from object_store import KEYS, Proxy, Server, Store, say

ROLE = "arn:aws:iam::1:role/tidemark"
EXPIRED = b"<Error><Code>ExpiredToken</Code><Message>The provided token has expired.</Message></Error>"
STS_ANSWER = """<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>
<Credentials><AccessKeyId>%(AccessKeyId)s</AccessKeyId><SecretAccessKey>%(SecretAccessKey)s</SecretAccessKey>
<SessionToken>%(Token)s</SessionToken><Expiration>%(Expiration)s</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
</AssumeRoleWithWebIdentityResponse>"""


def setUpModule():
    global server, folder
    server = Server()
    folder = tempfile.mkdtemp(prefix="tidemark-roles-")
    with open(folder + "/token", "w", encoding="ascii") as file:
        file.write("identity-of-the-pod\n")
    with open(folder + "/source", "wb") as file:
        file.write(b"content")


def tearDownModule():
    server.close()
    shutil.rmtree(folder)


class Service:
    """All three services. Gives out the keys of the S3 server with the session tokens "session-1", "session-2" and so
    on. `answers` has the next ones: a status, a change of the keys, or bytes."""

    def __init__(self):
        self.asked, self.problems, self.answers, self.lifetime = 0, [], [], 3600
        service = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
                self.expect(
                    form,
                    {
                        "Action": ["AssumeRoleWithWebIdentity"],
                        "Version": ["2011-06-15"],
                        "RoleArn": [ROLE],
                        "RoleSessionName": ["a-pod"],
                        "WebIdentityToken": ["identity-of-the-pod"],
                    },
                )
                self.give(lambda keys: STS_ANSWER % keys)

            def do_PUT(self):
                self.expect(
                    (self.path, self.headers["X-aws-ec2-metadata-token-ttl-seconds"]), ("/latest/api/token", "60")
                )
                self.say(200, b"metadata-token")

            def do_GET(self):
                if self.path == "/container":
                    self.expect(self.headers["Authorization"], "identity-of-the-pod")
                    return self.give(json.dumps)
                self.expect(self.headers["X-aws-ec2-metadata-token"], "metadata-token")
                if self.path == "/latest/meta-data/iam/security-credentials/":
                    return self.say(200, b"a-role\n")
                self.expect(self.path, "/latest/meta-data/iam/security-credentials/a-role")
                return self.give(lambda keys: json.dumps(dict(keys, Code="Success")))

            def expect(self, got, wanted):
                if got != wanted:
                    service.problems.append((got, wanted))

            def give(self, write):
                service.asked += 1
                answer = service.answers.pop(0) if service.answers else {}
                if isinstance(answer, int):
                    return self.say(answer, b"<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")
                if isinstance(answer, bytes):
                    return self.say(200, answer)
                expires = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + service.lifetime))
                keys = {
                    "AccessKeyId": KEYS["AWS_ACCESS_KEY_ID"],
                    "SecretAccessKey": KEYS["AWS_SECRET_ACCESS_KEY"],
                    "Token": "session-%d" % service.asked,
                    "Expiration": expires,
                }
                return self.say(200, write(dict(keys, **answer)).encode())

            def say(self, status, body):
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        self.http = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = "http://127.0.0.1:%d" % self.http.server_port
        threading.Thread(target=self.http.serve_forever, daemon=True).start()
        token = folder + "/token"
        self.roles = {
            "machine": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url + "/"},
            "container": {
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": self.url + "/container",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token,
            },
            "web identity": {
                "AWS_WEB_IDENTITY_TOKEN_FILE": token,
                "AWS_ROLE_ARN": ROLE,
                "AWS_ROLE_SESSION_NAME": "a-pod",
                "AWS_ENDPOINT_URL_STS": self.url,
            },
        }

    def close(self):
        self.http.shutdown()
        self.http.server_close()


class Roles(unittest.TestCase):
    def setUp(self):
        self.service, self.proxy = Service(), Proxy(server.port)
        self.log = open(os.path.join(folder, "log"), "w+", encoding="utf-8")

    def tearDown(self):
        self.assertEqual(self.service.problems, [])
        self.service.close()
        self.proxy.close()
        self.log.close()

    def open(self, role, keys=None, **options):
        env = dict(keys or dict.fromkeys(KEYS, ""), AWS_ENDPOINT_URL="http://127.0.0.1:%d" % self.proxy.port)
        return Store("s3://blocks", dict(env, **self.service.roles[role]), log=self.log, **options)

    def tokens(self):
        return [request.headers.get("x-amz-security-token") for request in self.proxy.requests]

    def use(self, store):
        self.assertEqual(store.opened, ("ok", ""))
        for answer in (store.put("a", folder + "/source"), store.open("a"), store.remove("a")):
            self.assertEqual(answer.status, "ok", answer.text)

    def test_each_service_gives_out_keys(self):
        for role in self.service.roles:
            with self.subTest(role=role):
                self.proxy.requests.clear()
                self.service.asked = 0
                store = self.open(role)
                self.use(store)
                self.assertEqual(store.close(), 0)
                self.assertEqual((self.service.asked, set(self.tokens())), (1, {"session-1"}))
                for request in self.proxy.requests:
                    self.assertIn(";x-amz-security-token", request.headers["authorization"])

    def test_configured_keys_are_preferred(self):
        for role in self.service.roles:
            store = self.open(role, KEYS)
            self.use(store)
            self.assertEqual(store.close(), 0)
        self.assertEqual((self.service.asked, set(self.tokens())), (0, {None}))

    def test_keys_are_renewed_while_the_store_is_used(self):
        self.service.lifetime = 5
        self.service.answers = [{}, 500]  # The first renewal fails.
        store = self.open("container")
        while "session-3" not in self.tokens():
            self.use(store)
        self.assertEqual(store.put("b", folder + "/source").status, "ok")
        self.assertEqual(store.open("b").status, "ok")
        self.assertEqual(store.readers(8, 10).status, "ok")
        self.assertEqual(store.close(), 0)
        self.assertNotIn("session-2", self.tokens())
        self.log.seek(0)
        log = self.log.read()
        self.assertIn("failed to refresh the credentials of a bucket", log)
        self.assertIn("HTTP 500", log)
        for secret in ("session-", "identity-of-the-pod", KEYS["AWS_SECRET_ACCESS_KEY"]):
            self.assertNotIn(secret, log)

    def test_expired_keys_are_renewed_at_once(self):
        for method, fault in {"PUT": say(403, EXPIRED), "HEAD": say(400), "DELETE": say(400, EXPIRED)}.items():
            with self.subTest(method=method):
                self.proxy.requests.clear()
                self.service.asked = 0
                store = self.open("web identity")
                self.proxy.next(method, fault)
                self.use(store)
                self.assertEqual(store.close(), 0)
                self.assertEqual(self.service.asked, 2)
                self.assertEqual(
                    [request.headers["x-amz-security-token"] for request in self.proxy.seen(method)][:2],
                    ["session-1", "session-2"],
                )

    def test_the_first_keys_are_waited_for(self):
        for role in self.service.roles:
            with self.subTest(role=role):
                self.service.answers = [503]
                store = self.open(role)
                self.use(store)
                self.assertEqual(store.close(), 0)

    def test_a_renewal_is_waited_for_if_the_old_keys_are_refused(self):
        def refuse_first_keys(client, request, ask):
            is_old = request.headers["x-amz-security-token"] == "session-1"
            return (say(403, EXPIRED) if is_old else say(200, ETag='"new"'))(client, request, ask)

        self.service.answers = [{}, 503]
        store = self.open("container")
        self.proxy.always["PUT"] = refuse_first_keys
        self.assertEqual(store.put("a", folder + "/source"), ("ok", ""))
        self.assertEqual(store.close(), 0)

    def test_a_server_that_refuses_all_keys_does_not_cause_endless_renewals(self):
        store = self.open("machine", deadline_ms=5000)
        self.proxy.always["PUT"] = say(403, EXPIRED)
        for _ in range(3):
            answer = store.put("a", folder + "/source")
            self.assertEqual(answer.status, "IO")
            self.assertIn("ExpiredToken", answer.text)
        self.assertEqual(store.close(), 0)
        self.assertLessEqual(self.service.asked, 3)

    def test_wrong_answers_are_named_without_secrets(self):
        past = {"Expiration": "2020-01-01T00:00:00Z"}
        for answer, status, text in (
            (403, "IO", "HTTP 403 AccessDenied"),
            (503, "UNAVAILABLE", "HTTP 503"),
            (past, "UNAVAILABLE", "expired"),
            (b"", "IO", "no valid keys"),
            (b"testing", "IO", "no valid keys"),
            ({"Expiration": "soon"}, "IO", "no valid keys"),
            ({"Token": ""}, "IO", "no valid keys"),
            ({"Token": "a\nHost: b"}, "IO", "no valid keys"),
            (b"x" * 70000, "UNAVAILABLE", self.service.url),
        ):
            for role in self.service.roles:
                with self.subTest(answer=str(answer)[:99], role=role):
                    self.service.answers = 5 * [answer]
                    store = self.open(role, deadline_ms=300)
                    self.assertEqual(store.close(), 1)
                    self.assertEqual(store.opened.status, status, store.opened.text)
                    self.assertIn(text, store.opened.text)
                    self.assertNotIn("session-", store.opened.text)
                    self.assertNotIn("testing", store.opened.text)
        self.assertEqual(self.proxy.requests, [])

    def test_what_is_missing_is_named(self):
        for role, env, text in (
            ("web identity", {"AWS_WEB_IDENTITY_TOKEN_FILE": folder + "/none"}, folder + "/none"),
            ("container", {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://other.example/"}, "https://"),
            ("container", {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.0.0.1:1@other.example/"}, "https://"),
        ):
            self.service.roles[role].update(env)
            store = self.open(role)
            self.assertEqual(store.close(), 1)
            self.assertEqual(store.opened.status, "IO")
            self.assertIn(text, store.opened.text)
        self.assertEqual(self.service.asked, 0)


if __name__ == "__main__":
    unittest.main()
