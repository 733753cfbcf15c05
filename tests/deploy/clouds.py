"""Runs the common tests of buckets against Azurite, fake-gcs-server and moto, and tests credentials and S3's options.
`scripts/test.sh clouds` runs this. No token service of Azure or Google can be installed, so a proxy answers for them."""
import base64
import contextlib
import email.utils
import hmac
import http.client
import json
import pathlib
import re
import ssl
import subprocess
import tempfile
import time
import unittest
import urllib.parse
import uuid

import backups
import programs
import test_stores
import tiers
from object_store import Proxy, Store, change_answer, change_request, cut_answer, refuse, say
from test_stores import PART, BucketContract, file_of
from tidemark import PROGRAM, Tidemark, free_port
from waiting import TIMEOUT_S, wait_until

AZURE_KEY = base64.b64encode(bytes(range(64))).decode()


def setUpModule():
    global folder, KEY, CERTIFICATE
    folder = test_stores.folder = unittest.enterModuleContext(tempfile.TemporaryDirectory(prefix="tidemark-clouds-"))
    KEY, CERTIFICATE = folder + "/key.pem", folder + "/cert.pem"
    words = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*words.split(), "-keyout", KEY, "-out", CERTIFICATE], check=True, capture_output=True)


def start(*words):
    """Starts a server, whose last argument is its port, and returns that. Words may set variables."""
    port = free_port()
    command = ["setpriv", "--pdeathsig=KILL", "env", *words, str(port)]
    process = subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    unittest.addModuleCleanup(process.wait)
    unittest.addModuleCleanup(process.kill)
    return port


def call(port, method, path, body=None, headers=(), tls=False):
    """Sends a request as soon as the server listens, and returns the body of the response."""

    def attempt():
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
        if tls:
            connection = http.client.HTTPSConnection(
                "127.0.0.1", port, context=ssl.create_default_context(cafile=CERTIFICATE)
            )
        with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
            connection.request(method, path, body, dict(headers))
            response = connection.getresponse()
            return response.status, response.read().decode()

    status, text = wait_until(attempt)
    assert status < 300, (status, text)
    return text


def start_azurite(tls=False):
    options = ["--inMemoryPersistence", "--disableTelemetry", "--silent"]
    options += ["--oauth", "basic", "--cert", CERTIFICATE, "--key", KEY] if tls else []
    port = start(
        "AZURITE_ACCOUNTS=account:" + AZURE_KEY,
        programs.node_programs("azurite") / "azurite-blob",
        *options,
        "--blobPort",
    )
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-12-02"}
    text = "PUT" + 12 * "\n" + "".join("%s:%s\n" % pair for pair in headers.items())
    text += "/account/account/blocks\nrestype:container"
    mac = hmac.digest(base64.b64decode(AZURE_KEY), text.encode(), "sha256")
    headers["Authorization"] = "SharedKey account:" + base64.b64encode(mac).decode()
    call(port, "PUT", "/account/blocks?restype=container", headers=headers, tls=tls)
    return port


def start_moto(*variables):
    port = start("S3_UPLOAD_PART_MIN_SIZE=1", *variables, programs.python_with("moto"), "-m", "moto.server", "-p")
    call(port, "PUT", "/blocks")
    return port


def token(text, expires_in=3600):
    return say(200, json.dumps({"access_token": text, "expires_in": expires_in}).encode())


def form_of(request):
    return dict(urllib.parse.parse_qsl(request.body.decode() or request.path.partition("?")[2]))


class Service(BucketContract):
    """A subclass has URL, port and env(port)."""

    def open(self):
        self.url = "%s/%s" % (self.URL, uuid.uuid4())
        return Store(self.url, self.env(self.port), part_bytes=PART, connections_max=4)

    def other(self, env, url=None, **options):
        store = Store(url or self.url, env, **options)
        self.addCleanup(store.close)
        return store

    def proxy(self, port=None):
        return self.enterContext(contextlib.closing(Proxy(port or self.port)))

    def test_a_listing_of_several_pages_has_all_objects_and_their_times(self):
        began_ms, path = time.time() * 1000, file_of(b"x")
        for number in range(1005):
            self.ok(self.store.put("a+b/%d" % number, path))
        self.assertEqual(len(self.store.objects()), 1005)
        for ms in re.findall(r"@(\d+)", self.ok(self.store.list("a+b/99"))):
            self.assertTrue(began_ms - 2000 < int(ms) < time.time() * 1000 + 2000, ms)

    def test_a_missing_bucket_or_another_response_is_not_an_empty_store(self):
        self.assertEqual(self.other(self.env(self.port), self.URL + "-none").opened.status, "IO")
        proxy = self.proxy()
        store = self.other(self.env(proxy.port))
        for body in b"", b"{}", b"<html/>":
            proxy.next("GET", say(200, body))
            self.assertEqual(store.list().status, "IO")

    def test_transient_errors_are_retried(self):
        proxy = self.proxy()
        store = self.other(self.env(proxy.port), part_bytes=PART)
        content = bytes(range(251)) * 3000
        proxy.next("PUT", say(503), None, refuse, say(429))
        self.ok(store.put("a", file_of(content)))
        self.ok(store.open("a"))
        proxy.next("GET", say(500), cut_answer(1000))
        self.ok(store.read(0, len(content), folder + "/got"))
        self.assertEqual(pathlib.Path(folder, "got").read_bytes(), content)

    def test_an_upload_that_was_damaged_on_its_way_leaves_no_object(self):
        proxy = self.proxy()
        store = self.other(self.env(proxy.port), part_bytes=PART, deadline_ms=2000)
        proxy.always["PUT"] = change_request(lambda body: body.replace(b"\0", b"\1", 1))
        for size in 10, 3 * PART:
            self.assertNotEqual(store.put("a", file_of(bytes(size))).status, "ok")
            self.assertEqual(self.store.objects(), {})

    def test_as_source_of_an_import(self):
        env = dict(self.env(self.port), no_proxy="*", AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b", HOME=folder)
        blocks = programs.ROOT / "signals/metrics/formats/test/golden/thanos"
        for path in filter(pathlib.Path.is_file, blocks.rglob("*")):
            self.ok(self.store.put(path.relative_to(blocks), path))
        with Tidemark() as tide:
            for words in [self.url], [blocks, "--verify"]:
                command = [PROGRAM, "import", "--url", "http://127.0.0.1:%d" % tide.port, *words]
                subprocess.run(command, env=env, stdout=subprocess.DEVNULL, check=True)

    def test_as_store_with_tiering_and_for_backups(self):
        env = dict(self.env(self.port), no_proxy="*", AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b")
        with Tidemark(config=tiers.config(self.url + "/tiering"), env=env) as tide:
            tiers.write(tide, tiers.OLD_MS)
            tiers.flush(tide)
            self.assertEqual(tiers.await_stored(tide), len(self.store.objects("tiering/a/")))
            self.assertEqual(tiers.counts(tide), tiers.ALL)
            backups.run("backup", tide, self.url + "/backup", env=env)
        with Tidemark(config=tiers.SETTINGS + "blocks: {store: '%s/hot'}" % self.url, env=env) as tide:
            backups.run("restore", tide, self.url + "/backup", env=env)
            self.assertEqual(tiers.counts(tide), tiers.ALL)
            self.assertTrue(self.store.objects("hot/a/"))


class Azure(Service, unittest.TestCase):
    URL = "azure://account/blocks"
    BACKSLASH_IS_SLASH = True

    @classmethod
    def setUpClass(cls):
        cls.port = start_azurite()

    def env(self, port):
        return {"AZURE_STORAGE_SERVICE_ENDPOINT": "http://127.0.0.1:%d/account" % port, "AZURE_STORAGE_KEY": AZURE_KEY}

    def test_wrong_keys(self):
        for key, text in ("AAAA", "HTTP 403"), ("no key", "Base64"), ("A" * 400, "Base64"):
            self.assertIn(text, self.other(dict(self.env(self.port), AZURE_STORAGE_KEY=key)).opened.text)

    def test_workload_identity_and_managed_identity(self):
        def jwt(audience):
            claims = {"aud": audience, "iss": "https://sts.windows.net/t/", "iat": 1, "nbf": 1, "exp": 1 << 33}
            parts = (json.dumps(part).encode() for part in ({"alg": "RS256", "typ": "JWT"}, claims, "unchecked"))
            return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)

        entra, valid = self.proxy(), jwt("https://storage.azure.com")
        env = {
            "AZURE_STORAGE_SERVICE_ENDPOINT": "https://127.0.0.1:%d/account" % start_azurite(tls=True),
            "SSL_CERT_FILE": CERTIFICATE,
            "AZURE_CLIENT_ID": "client",
            "AZURE_TENANT_ID": "tenant",
            "AZURE_AUTHORITY_HOST": "http://127.0.0.1:%d/" % entra.port,
            "AZURE_POD_IDENTITY_AUTHORITY_HOST": "http://127.0.0.1:%d" % entra.port,
        }
        entra.next("GET", token(jwt("another")), token(valid, "3600"))
        self.assertIn("HTTP 403", self.other(env).opened.text)
        self.ok(self.other(env).put("a", file_of(b"a")))
        self.assertEqual(
            (entra.requests[1].headers["metadata"], form_of(entra.requests[1])["client_id"]), ("true", "client")
        )
        entra.next("POST", token(valid))
        self.ok(self.other(dict(env, AZURE_FEDERATED_TOKEN_FILE=file_of(b"a+b\n", "token"))).open("a"))
        (request,) = entra.seen("POST")
        self.assertEqual(
            (request.path, form_of(request)["client_assertion"], form_of(request)["scope"]),
            ("/tenant/oauth2/v2.0/token", "a+b", "https://storage.azure.com/.default"),
        )


class Google(Service, unittest.TestCase):
    URL, REPLACED = "gs://blocks", "HTTP 404"

    @classmethod
    def setUpClass(cls):
        cls.port = start(programs.go_program("fakegcs"), *"-scheme http -backend memory -host 127.0.0.1 -port".split())
        call(cls.port, "POST", "/storage/v1/b", '{"name": "blocks"}')

    def env(self, port):
        return {"STORAGE_EMULATOR_HOST": "http://127.0.0.1:%d" % port}

    def test_a_refused_token_of_the_metadata_server_is_renewed(self):
        proxy, metadata = self.proxy(), self.proxy()
        metadata.next("GET", token("first"), token("second"))
        proxy.next("GET", say(401))
        self.ok(self.other(dict(self.env(proxy.port), GCE_METADATA_HOST="127.0.0.1:%d" % metadata.port)).opened)
        self.assertEqual([each.headers["authorization"] for each in proxy.requests], ["Bearer first", "Bearer second"])
        self.assertEqual(metadata.requests[0].headers["metadata-flavor"], "Google")

    def test_the_key_of_a_service_account(self):
        def opened(account):
            path = file_of(json.dumps(account).encode(), "account")
            return self.other(dict(self.env(proxy.port), GOOGLE_APPLICATION_CREDENTIALS=path)).opened

        proxy, oauth = self.proxy(), self.proxy()
        url = "http://127.0.0.1:%d/token" % oauth.port
        account = {"client_email": "a@b", "private_key": pathlib.Path(KEY).read_text(), "token_uri": url}
        oauth.next("POST", token("granted"), token("two\r\nlines"))
        self.ok(opened(account))
        self.assertEqual(proxy.requests[0].headers["authorization"], "Bearer granted")
        signed, _, signature = form_of(oauth.requests[0])["assertion"].rpartition(".")
        expected = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", KEY], input=signed.encode())
        self.assertEqual(signature, base64.urlsafe_b64encode(expected).decode().rstrip("="))
        claims = json.loads(base64.urlsafe_b64decode(signed.split(".")[1] + "=="))
        self.assertEqual((claims["iss"], claims["aud"], claims["exp"] - claims["iat"]), ("a@b", url, 3600))
        self.assertIn("no valid token", opened(account).text)
        for wrong in [], dict(account, private_key="x"):
            self.assertIn("not the key file", opened(wrong).text)


class Moto(Service, unittest.TestCase):
    URL = "s3://blocks"

    @classmethod
    def setUpClass(cls):
        cls.port = start_moto()

    def env(self, port):
        return {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % port}

    def test_encryption_and_storage_class_with_verified_signatures(self):
        def iam(action, **more):
            form = urllib.parse.urlencode({"Action": action, "UserName": "u", "Version": "2010-05-08", **more})
            scope = "AWS4-HMAC-SHA256 Credential=a/20260101/us-east-1/iam/aws4_request"
            return call(
                port, "POST", "/", form, {"Authorization": scope, "Content-Type": "application/x-www-form-urlencoded"}
            )

        def note(status, headers, body):
            found.update((name.lower(), value) for name, value in headers)
            return status, headers, body

        port = start_moto("INITIAL_NO_AUTH_ACTION_COUNT=4")
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
        iam("CreateUser")
        iam("PutUserPolicy", PolicyName="p", PolicyDocument=json.dumps(policy))
        keys, proxy, found = dict(re.findall(r"<(\w+)>([^<]+)</", iam("CreateAccessKey"))), self.proxy(port), {}
        env = dict(self.env(proxy.port), AWS_ACCESS_KEY_ID=keys["AccessKeyId"])
        self.assertIn("SignatureDoesNotMatch", self.other(env, self.URL).opened.text)
        env["AWS_SECRET_ACCESS_KEY"] = keys["SecretAccessKey"]
        options = {"sse": "aws:kms", "sse_kms_key_id": "alias/key", "storage_class": "STANDARD_IA"}
        store = self.other(env, self.URL, part_bytes=PART, **options)
        self.ok(store.opened)
        self.ok(store.put("whole", file_of(b"a")))
        self.ok(store.put("parts", file_of(bytes(2 * PART))))
        self.ok(self.other(env, self.URL).put("plain", file_of(b"a")))
        self.ok(store.copy("plain", "copy"))
        proxy.always["HEAD"] = change_answer(note)
        for name in "whole", "parts", "copy":
            found.clear()
            self.ok(store.open(name))
            names = "server-side-encryption", "server-side-encryption-aws-kms-key-id", "storage-class"
            self.assertEqual([found.get("x-amz-" + each) for each in names], list(options.values()), name)


if __name__ == "__main__":
    unittest.main(verbosity=2)
