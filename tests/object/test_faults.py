"""Uses S3 behind a proxy with network and server errors. Acknowledged objects must exist, reads must be correct, and
other operations must return an error that names the object."""
import os
import random
import shutil
import tempfile
import time
import unittest

from object_store import (
    Proxy,
    Server,
    Store,
    change_answer,
    change_request,
    cut_answer,
    head,
    lose_answer,
    refuse,
    say,
    stall_answer,
    with_header,
)

PART = 100_000
SLOW_DOWN = b"<Error><Code>SlowDown</Code><Message>Reduce your request rate.</Message></Error>"
INTERNAL = b"<?xml version='1.0'?>\n   <Error><Code>InternalError</Code><Message>We failed.</Message></Error>"


def setUpModule():
    global server, folder
    server = Server()
    folder = tempfile.mkdtemp(prefix="tidemark-object-")


def tearDownModule():
    server.close()
    shutil.rmtree(folder)


class Faults(unittest.TestCase):
    count = 0

    def setUp(self):
        Faults.count += 1
        self.rng = random.Random(Faults.count)
        self.proxy = Proxy(server.port)
        self.url = "s3://blocks/fault%d" % Faults.count
        self.store = self.open()

    def open(self, **options):
        store = Store(
            self.url,
            {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % self.proxy.port},
            **dict(dict(part_bytes=PART, stall_ms=60000, deadline_ms=120000), **options),
        )
        self.assertEqual(store.opened, ("ok", ""))
        return store

    def reopen(self, **options):
        self.assertEqual(self.store.close(), 0)
        self.store = self.open(**options)

    def tearDown(self):
        self.assertEqual(self.store.close(), 0)
        self.proxy.close()
        self.assertEqual(
            {method: left for method, left in self.proxy.faults.items() if left}, {}, "faults that nothing met"
        )

    def ok(self, answer):
        self.assertEqual(answer.status, "ok", answer.text)
        return answer.text

    def put(self, name, size):
        content = self.rng.randbytes(size)
        path = os.path.join(folder, "source")
        with open(path, "wb") as file:
            file.write(content)
        return content, self.store.put(name, path)

    def check(self, name, content):
        self.assertEqual(int(self.ok(self.store.open(name))), len(content))
        self.ok(self.store.read(0, len(content), folder + "/got"))
        with open(folder + "/got", "rb") as file:
            self.assertEqual(file.read(), content)

    # ---- What passes ----

    def test_a_put_outlives_what_passes(self):
        for name, fault in {
            "500": say(500, INTERNAL),
            "502": say(502, b"<html>Bad gateway</html>"),
            "503": say(503, SLOW_DOWN),
            "504": say(504),
            "429": say(429),
            "timeout": say(400, b"<Error><Code>RequestTimeout</Code></Error>"),
            "refused": refuse,
            "cut": "cut_body",
            "lost": lose_answer,
            "spoiled": change_request(lambda body: bytes([body[0] ^ 1]) + body[1:]),
        }.items():
            with self.subTest(fault=name):
                before = len(self.proxy.seen("PUT"))
                self.proxy.next("PUT", fault)
                content, answer = self.put(name, PART // 2)
                self.ok(answer)
                self.check(name, content)
                self.assertEqual(len(self.proxy.seen("PUT")) - before, 2)
        self.assertGreaterEqual(self.store.metric("tide_object_s3_retries_total"), 10)

    def test_a_404_of_a_gateway_is_no_missing_object(self):
        no_route = say(404, b"404 page not found")
        content, answer = self.put("object", PART // 2)
        self.ok(answer)
        self.ok(self.put("missing-not", 1)[1])
        self.proxy.next("HEAD", say(404), say(404))
        self.proxy.next("GET", no_route, None, no_route)  # Two listings, and then the read.
        self.check("object", content)
        self.proxy.next("HEAD", say(404, **{"x-amz-request-id": "1"}))
        self.proxy.next("GET", say(404, b"<Error><Code>NoSuchBucket</Code></Error>"))
        self.check("object", content)
        self.proxy.next("DELETE", no_route)
        self.ok(self.store.remove("object"))
        self.assertEqual(list(self.store.objects()), ["missing-not"])
        self.proxy.next("HEAD", say(404))  # Some stores send no more than that.
        self.assertEqual(self.store.open("missing").status, "NOT_FOUND")

    def test_a_200_of_a_gateway_is_no_success(self):
        login = say(200, b"<html>Sign in</html>", **{"Content-Type": "text/html", "ETag": '"page"'})
        self.proxy.next("PUT", login, say(200))
        content, answer = self.put("object", PART // 2)
        self.ok(answer)
        self.proxy.next("HEAD", login)
        self.check("object", content)
        self.proxy.next("DELETE", login, say(200))
        self.ok(self.store.remove("object"))
        self.assertEqual(list(self.store.objects()), [])

    def test_a_copy_does_not_trust_status_200(self):
        content, answer = self.put("object", PART // 2)
        self.ok(answer)
        self.proxy.next("PUT", say(200, b"<?xml version='1.0'?>\n  "))
        self.assertEqual(self.store.copy("object", "copy").status, "UNAVAILABLE")
        self.proxy.next("PUT", say(200, INTERNAL))
        self.ok(self.store.copy("object", "copy"))
        self.assertEqual([each for each in self.proxy.seen("GET") if "?list" not in each.path], [])
        self.check("copy", content)

    def test_a_large_object_is_copied_in_parts(self):
        content, answer = self.put("object", 64 * PART + 1)
        self.ok(answer)
        before = len(self.proxy.seen("PUT"))
        self.ok(self.store.copy("object", "copy"))
        self.assertEqual(len(self.proxy.seen("PUT")) - before, 65)
        self.check("copy", content)

    def test_a_read_outlives_what_passes(self):
        content, answer = self.put("object", PART)
        self.ok(answer)
        self.ok(self.store.open("object"))
        for name, fault in {
            "503": say(503, SLOW_DOWN),
            "refused": refuse,
            "cut": cut_answer(PART // 3),
            "too short": change_answer(lambda status, headers, body: (status, headers, body[:-1])),
            "another range": change_answer(
                lambda status, headers, body: (
                    status,
                    [
                        ("Content-Range", "bytes 0-49999/100000") if name.lower() == "content-range" else (name, value)
                        for name, value in headers
                    ],
                    body[::-1],
                )
            ),
            "no range": change_answer(lambda status, headers, body: (200, headers, body[::-1])),
        }.items():
            with self.subTest(fault=name):
                self.proxy.next("GET", fault)
                self.ok(self.store.read(1000, PART // 2, folder + "/got"))
                with open(folder + "/got", "rb") as file:
                    self.assertEqual(file.read(), content[1000 : 1000 + PART // 2])

    def test_a_put_and_a_read_outlive_a_stall(self):
        """On a busy machine the server stalls, too. So only this test has a short limit, and it allows for more
        attempts."""
        self.reopen(stall_ms=2000)
        self.proxy.next("PUT", stall_answer(0))
        content, answer = self.put("stalled", PART // 2)
        self.ok(answer)
        self.assertGreaterEqual(len(self.proxy.seen("PUT")), 2)
        self.proxy.next("GET", stall_answer(PART // 3))
        self.check("stalled", content)
        self.assertGreaterEqual(self.store.metric("tide_object_s3_retries_total"), 2)

    def test_opening_removing_and_listing_outlive_what_passes(self):
        names = ["o%d" % i for i in range(10)]
        for name in names:
            self.ok(self.put(name, 10)[1])
        self.proxy.next("HEAD", say(503), refuse)
        self.assertEqual(self.ok(self.store.open("o1")), "10")
        self.proxy.next("GET", say(500, INTERNAL), cut_answer(100), refuse)
        self.assertEqual(self.store.objects(), dict.fromkeys(names, 10))
        self.proxy.next("DELETE", say(503, SLOW_DOWN), lose_answer)
        self.ok(self.store.remove("o1"))
        self.assertEqual(self.store.objects("o1"), {})

    # ---- In parts ----

    def test_parts_outlive_what_passes(self):
        self.proxy.next("POST", refuse, say(503))
        self.proxy.next(
            "PUT", say(503, SLOW_DOWN), "cut_body", lose_answer, None, change_request(lambda body: body[::-1])
        )
        content, answer = self.put("parts", 5 * PART + 1)
        self.ok(answer)
        self.check("parts", content)

    def test_completing_outlives_what_passes(self):
        gone = say(404, b"<Error><Code>NoSuchUpload</Code></Error>")  # Amazon returns this if the request is repeated.
        for name, faults in {
            "error_in_a_200": [say(200, INTERNAL)],
            "refused": [refuse],
            "lost": [lose_answer, gone],
        }.items():
            with self.subTest(fault=name):
                self.proxy.next("POST", None, *faults)
                content, answer = self.put(name, 2 * PART + 1)
                self.ok(answer)
                self.check(name, content)
        self.proxy.next("POST", None, gone)
        content, answer = self.put("begun-again", 2 * PART + 1)
        self.ok(answer)
        self.check("begun-again", content)
        self.proxy.next("POST", *3 * [None, gone])
        self.assertEqual(self.put("never", 2 * PART + 1)[1].status, "UNAVAILABLE")

    def test_an_upload_that_fails_leaves_nothing(self):
        denied = say(403, b"<Error><Code>AccessDenied</Code><Message>No.</Message></Error>")
        for faults in ([None, None, denied], [None, with_header("ETag", "")]):
            with self.subTest(faults=len(faults)):
                before = len(self.proxy.seen("DELETE"))
                self.proxy.next("PUT", *faults)
                answer = self.put("failing", 4 * PART)[1]
                self.assertEqual(answer.status, "IO")
                self.assertIn(self.url + "/failing", answer.text)
                self.assertIn("uploadId=", self.proxy.seen("DELETE")[before].path)
                self.assertEqual(self.store.objects(), {})

    # ---- What does not pass ----

    def test_other_bytes_than_were_sent_are_no_success(self):
        for size, method, fault in (
            (100, "PUT", with_header("ETag", '"%032x"' % 7)),
            (3 * PART, "HEAD", with_header("ETag", '"%032x-3"' % 7)),
            (3 * PART, "HEAD", with_header("Content-Length", "7")),
        ):
            with self.subTest(size=size, method=method):
                self.proxy.next(method, fault)
                self.proxy.next("GET", change_answer(lambda status, headers, body: (status, headers, body[::-1])))
                answer = self.put("spoiled", size)[1]
                self.assertEqual(answer.status, "IO")
                self.assertIn("checksum of the uploaded data", answer.text)
                self.assertEqual(self.store.objects(), {})

    def test_an_intact_object_with_another_etag_stays(self):
        for name, size, method, fault in (
            ("whole", 100, "PUT", with_header("ETag", '"%032x"' % 7)),
            ("joined", 2 * PART + 1, "HEAD", with_header("ETag", '"%032x-3"' % 7)),
        ):
            with self.subTest(name=name):
                self.proxy.next(method, fault)
                content, answer = self.put(name, size)
                self.ok(answer)
                self.check(name, content)
        self.assertEqual(self.proxy.seen("DELETE"), [])

    def test_a_server_that_joins_parts_slowly_is_waited_for(self):
        def join_slowly(client, request, ask):
            status, _, body = ask()
            client.sendall(head(status, [("Content-Length", len(body) + 5), ("x-amz-request-id", 1)]) + body)
            for _ in range(5):
                time.sleep(2)
                client.sendall(b" ")

        self.reopen(stall_ms=4000)
        self.proxy.next("POST", None, join_slowly)
        self.ok(self.put("slow", 2 * PART + 1)[1])
        self.assertEqual(len([each for each in self.proxy.seen("POST") if "uploadId" in each.path]), 1)

    def test_the_region_of_the_bucket_is_named(self):
        moved = b"<Error><Code>PermanentRedirect</Code></Error>"
        self.proxy.next("PUT", say(301, moved, **{"x-amz-bucket-region": "ap-south-1"}))
        self.assertRegex(self.put("elsewhere", 1)[1].text, "in the region ap-south-1, not us-east-1.*PermanentRedirect")

    def test_digests_of_other_kinds_are_not_compared(self):
        encrypted = change_answer(
            lambda status, headers, body: (
                status,
                [pair for pair in headers if pair[0].lower() != "etag"]
                + [("ETag", '"%032x"' % 7), ("x-amz-server-side-encryption", "aws:kms")],
                body,
            )
        )
        self.proxy.next("PUT", encrypted, with_header("ETag", '"drawn-by-chance"'))
        self.ok(self.put("encrypted", 100)[1])
        self.ok(self.put("chance", 100)[1])

    def test_what_is_refused_is_not_tried_again(self):
        self.proxy.next("PUT", say(403, b"<Error><Code>AccessDenied</Code><Message>Not yours.</Message></Error>"))
        answer = self.put("mine", 10)[1]
        self.assertEqual(answer.status, "IO")
        self.assertEqual(answer.text, self.url + "/mine: HTTP 403 AccessDenied: Not yours.")
        self.assertEqual(len(self.proxy.seen("PUT")), 1)

    def test_answers_that_are_no_listing_are_no_empty_store(self):
        for body in (
            b"<html><body>Log in</body></html>",
            b"",
            b"<ListBucketResult>",
            b"<ListBucketResult><IsTruncated>true" b"</IsTruncated></ListBucketResult>",
            b"<!DOCTYPE x [<!ENTITY e 'x'>]><ListBucketResult/>",
        ):
            with self.subTest(body=body):
                self.proxy.next("GET", say(200, body))
                self.assertEqual(self.store.list().status, "IO")

    def test_an_outage_ends_at_the_deadline(self):
        # The last try begins after at most 6.3 s of pauses. If it met the deadline, the error would be a timeout.
        self.reopen(deadline_ms=8000)
        self.proxy.always["PUT"] = say(503, SLOW_DOWN)
        begin = time.monotonic()
        answer = self.put("late", 10)[1]
        took = time.monotonic() - begin
        self.assertEqual(answer.status, "UNAVAILABLE")
        self.assertIn("SlowDown", answer.text)
        self.assertIn("tries in", answer.text)
        self.assertLess(took, 45)  # The default deadline is a minute.


if __name__ == "__main__":
    unittest.main()
