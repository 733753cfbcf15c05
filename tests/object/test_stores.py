"""Tests the guarantees of libcommon/storage/object for a local directory and a real S3 server. For S3 it also tests keys,
addresses and TLS."""
import os
import random
import shutil
import ssl
import subprocess
import tempfile
import unittest

from clocks import MINUTE, PASSED_TIME, Clock
from object_store import Proxy, SeaweedFS, Server, Store
from waiting import wait_until

PART = Server.PART_BYTES


def setUpModule():
    global server, folder
    server = Server()
    folder = tempfile.mkdtemp(prefix="tidemark-object-")


def tearDownModule():
    server.close()
    shutil.rmtree(folder)


def file_of(content, name="source"):
    path = os.path.join(folder, name)
    with open(path + ".new", "wb") as file:
        file.write(content)
    os.replace(path + ".new", path)
    return path


class Contract:
    """Each test has its own store."""

    BACKSLASH_IS_SLASH = Server is SeaweedFS

    def setUp(self):
        self.store = self.open()
        self.assertEqual(self.store.opened, ("ok", ""))

    def tearDown(self):
        self.assertEqual(self.store.close(), 0)

    def ok(self, answer):
        self.assertEqual(answer.status, "ok", answer.text)
        return answer.text

    def content(self, name):
        size = int(self.ok(self.store.open(name)))
        self.ok(self.store.read(0, size, folder + "/got"))
        with open(folder + "/got", "rb") as file:
            return file.read()

    def test_objects_of_any_size_come_back_bit_for_bit(self):
        rng = random.Random(1)
        for size in (0, 1, PART - 1, PART, PART + 1, 2 * PART, 7 * PART + 12345):
            with self.subTest(size=size):
                content = rng.randbytes(size)
                self.ok(self.store.put("size/%d" % size, file_of(content)))
                self.assertEqual(self.content("size/%d" % size), content)
                if size > 2:
                    self.ok(self.store.read(size // 3, size // 2, folder + "/got"))
                    with open(folder + "/got", "rb") as file:
                        self.assertEqual(file.read(), content[size // 3 : size // 3 + size // 2])
                self.assertEqual(self.store.read(size, 1, folder + "/got").status, "CORRUPT")

    def test_names_are_taken_as_they_are(self):
        names = [
            "plain",
            "a/b/c",
            "%2e%2e/x",
            "..x/y..",
            "q?a=b&c",
            "#x",
            "+/=",
            "'\"<>&;",
            "!()*@:,$[]\\^`{|}~",
            "x" * 255,
        ]
        if self.BACKSLASH_IS_SLASH:  # No name of a tenant or of a block has one.
            names = [name.replace("\\", "") for name in names]
        for name in names:
            with self.subTest(name=name):
                self.ok(self.store.put(name, file_of(name.encode())))
                self.assertEqual(self.content(name), name.encode())
        self.assertEqual(self.store.objects(), {name: len(name) for name in names})
        for name in names:
            self.ok(self.store.remove(name))
        self.assertEqual(self.store.objects(), {})
        for name in ("..", "a/../b", "/a", "a//b", "x" * 401):
            self.assertEqual(self.store.put(name, file_of(b"")).status, "INVALID")

    def test_a_listing_is_whole_however_many_there_are(self):
        path = file_of(b"12345")
        names = ["t%d/%d" % (i % 3, i) for i in range(30)]
        for name in names:
            self.ok(self.store.put(name, path))
        self.assertEqual(self.store.objects(), dict.fromkeys(names, 5))
        self.assertEqual(self.store.objects("t1/"), {name: 5 for name in names if name.startswith("t1/")})
        self.assertEqual(self.store.objects("t1/1"), {name: 5 for name in names if name.startswith("t1/1")})
        self.assertEqual(self.store.objects("t"), dict.fromkeys(names, 5))
        self.assertEqual(self.store.objects("none"), {})

    def test_what_is_not_there(self):
        self.assertEqual(self.store.open("none").status, "NOT_FOUND")
        self.assertIn("none", self.store.open("none").text)
        self.ok(self.store.remove("none"))
        self.assertEqual(self.store.put("x", folder + "/no file").status, "UNSUPPORTED")  # Two words.
        self.assertEqual(self.store.put("x", folder + "/none").status, "NOT_FOUND")
        self.assertEqual(self.store.objects(), {})

    def test_a_copy_outlives_its_original(self):
        for size in (0, 100, 2 * PART + 1):
            with self.subTest(size=size):
                content, original, copy = (
                    random.Random(size).randbytes(size),
                    "a%%2F+b/0/%d" % size,
                    "a%%2F+b/1/%d" % size,
                )
                self.assertEqual(self.store.copy(original, copy).status, "NOT_FOUND")
                self.ok(self.store.put(original, file_of(content)))
                self.ok(self.store.copy(original, copy))
                self.ok(self.store.copy(original, copy))
                self.ok(self.store.remove(original))
                self.assertEqual(self.content(copy), content)

    def test_many_read_at_once(self):
        self.ok(self.store.put("big", file_of(random.Random(2).randbytes(3 * PART))))
        self.ok(self.store.open("big"))
        self.ok(self.store.readers(12, 10))


class Folder(Contract, unittest.TestCase):
    def open(self):
        return Store(tempfile.mkdtemp(dir=folder))


class BucketContract(Contract):
    """tests/deploy/clouds.py runs it with other services."""

    REPLACED = "replaced"

    def test_an_object_that_was_replaced_is_not_mixed_with_the_new_one(self):
        self.ok(self.store.put("a", file_of(b"old content")))
        self.ok(self.store.open("a"))
        self.ok(self.store.put("a", file_of(b"new content")))
        answer = self.store.read(0, 3, folder + "/got")
        self.assertEqual(answer.status, "NOT_FOUND")
        self.assertIn(self.REPLACED, answer.text)
        self.ok(self.store.remove("a"))
        self.assertEqual(self.store.read(0, 3, folder + "/got").status, "NOT_FOUND")

    def test_an_object_of_known_size_is_checked_by_its_first_read(self):
        self.ok(self.store.put("a", file_of(b"0123456789")))
        for name, size, status in (
            ("a", 10, "ok"),
            ("a", 9, "CORRUPT"),
            ("a", 11, "CORRUPT"),
            ("a", 100, "CORRUPT"),
            ("b", 10, "NOT_FOUND"),
        ):
            with self.subTest(name=name, size=size):
                self.ok(self.store.open(name, size))
                self.assertEqual(self.store.read(size - 3, 3, folder + "/got").status, status)


class S3(BucketContract, unittest.TestCase):
    count = 0

    def endpoint(self):
        return {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % server.port}

    def open(self):
        S3.count += 1
        return Store("s3://blocks/test%d/" % S3.count, self.endpoint(), part_bytes=PART, connections_max=4)


class Access(unittest.TestCase):
    """Access to a bucket, and the messages if it fails."""

    def opened(self, url="s3://blocks", endpoint=None, env=None, **options):
        env = dict({"AWS_ENDPOINT_URL": endpoint or "http://127.0.0.1:%d" % server.port}, **(env or {}))
        store = Store(url, env, **options)
        if store.opened.status == "ok":
            self.assertEqual(store.put("access", file_of(b"x")).status, "ok")
            self.assertEqual(store.objects("access"), {"access": 1})
        store.close()
        return store.opened

    def refused(self, status, text, **how):
        answer = self.opened(**how)
        self.assertEqual(answer.status, status)
        self.assertIn(text, answer.text)

    def test_by_host_and_by_path(self):
        proxy = Proxy(server.port)
        self.assertEqual(self.opened(endpoint="http://localhost:%d" % proxy.port), ("ok", ""))
        self.assertEqual({request.headers["host"] for request in proxy.requests}, {"blocks.localhost:%d" % proxy.port})
        proxy.requests.clear()
        self.assertEqual(self.opened(endpoint="http://localhost:%d/" % proxy.port, path_style=1), ("ok", ""))
        self.assertTrue(all(request.path.startswith("/blocks/") for request in proxy.requests), proxy.requests)
        proxy.close()

    def test_the_connections_of_a_burst_are_closed_later(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        store = Store("s3://blocks/burst/", {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % server.port, **clock.env})

        def descriptors():
            return len(os.listdir("/proc/%d/fd" % store.process.pid))

        self.assertEqual((store.put("x", file_of(bytes(9000))).status, store.open("x").status), ("ok", "ok"))
        before = descriptors()
        wait_until(lambda: store.readers(12, 2).status == "ok" and descriptors() > before)
        after_burst = descriptors()
        for minutes, expected in (0, after_burst), (2, before):
            clock.move(minutes * MINUTE)
            self.assertEqual(store.objects(), {"x": 9000})
            self.assertEqual(descriptors(), expected)
        self.assertEqual((store.readers(12, 2).status, store.close()), ("ok", 0))

    def test_wrong_ones_are_named(self):
        self.refused("IO", "NoSuchBucket", url="s3://nothing")
        self.refused("IO", "SignatureDoesNotMatch", env={"AWS_SECRET_ACCESS_KEY": "wrong"})
        self.refused("IO", "s3://blocks/", env={"AWS_ACCESS_KEY_ID": "wrong"})
        self.refused("INVALID", "AWS_SECRET_ACCESS_KEY", env={"AWS_SECRET_ACCESS_KEY": ""})
        self.refused("INVALID", "bucket", url="s3://no bucket")
        self.refused("INVALID", "https://", endpoint="localhost:1")

    @unittest.skipIf(Server is SeaweedFS, "SeaweedFS refuses tokens that it has not issued")
    def test_a_session_token_is_sent_and_signed(self):
        proxy = Proxy(server.port)
        self.assertEqual(
            self.opened(endpoint="http://127.0.0.1:%d" % proxy.port, env={"AWS_SESSION_TOKEN": "a token"}), ("ok", "")
        )
        for request in proxy.requests:
            self.assertEqual(request.headers["x-amz-security-token"], "a token")
            self.assertIn(";x-amz-security-token", request.headers["authorization"])
        proxy.close()

    @unittest.skipUnless(shutil.which("openssl"), "no openssl here")
    def test_tls(self):
        key, certificate = folder + "/key.pem", folder + "/cert.pem"
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:prime256v1",
                "-nodes",
                "-days",
                "2",
                "-subj",
                "/CN=s3",
                "-addext",
                "subjectAltName=DNS:*.localhost,IP:127.0.0.1",
                "-keyout",
                key,
                "-out",
                certificate,
            ],
            check=True,
            capture_output=True,
        )
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        proxy = Proxy(server.port, tls)
        endpoint = "https://127.0.0.1:%d" % proxy.port
        self.assertEqual(self.opened(endpoint=endpoint, env={"AWS_CA_BUNDLE": certificate}), ("ok", ""))
        self.refused("IO", "certificate", endpoint=endpoint)
        proxy.close()


if __name__ == "__main__":
    unittest.main()
