"""Queries while the store of blocks is away or has the wrong content."""
import concurrent.futures
import glob
import http.server
import shutil
import threading
import time
import unittest
import urllib.parse

import logs
from cluster import Cluster
from tidemark import Tidemark, v1_series
from waiting import answered, wait_until

HOUR_MS = 3600 * 1000


class Bucket(http.server.ThreadingHTTPServer):
    """Keeps small objects in memory. While `fault` is "refuse", it answers 503. While it is "hang", it answers
    nothing."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Request)
        self.objects, self.fault = {}, None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """Clients close connections whose answer they no longer wait for."""

    def close(self):
        self.fault = None
        self.shutdown()
        self.server_close()


class Request(http.server.BaseHTTPRequestHandler):
    def handle_any(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        while self.server.fault == "hang":
            time.sleep(0.05)
        status, data, headers = (503, b"", {}) if self.server.fault else self.carry_out(body)
        self.send_response(status)
        for name, value in dict(headers, **{"Content-Length": len(data)}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else data)

    def carry_out(self, body):
        objects, url = self.server.objects, urllib.parse.urlsplit(self.path)
        key = url.path.removeprefix("/bucket/")
        if url.query:
            prefix = urllib.parse.parse_qs(url.query).get("prefix", [""])[0]
            item = "<Contents><Key>%s</Key><Size>%d</Size><LastModified>2099-01-01T00:00:00Z</LastModified></Contents>"
            items = "".join(item % (k, len(v)) for k, v in list(objects.items()) if k.startswith(prefix))
            return 200, b"<ListBucketResult><IsTruncated>false</IsTruncated>%s</ListBucketResult>" % items.encode(), {}
        if self.command == "PUT":
            objects[key] = body
            return 200, b"", {"ETag": '"1"'}
        if key not in objects:
            return 404, b"", {}
        if self.command == "DELETE":
            del objects[key]
            return 204, b"", {}
        if "Range" not in self.headers:
            return 200, objects[key], {}
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        return (
            206,
            objects[key][first : last + 1],
            {"Content-Range": "bytes %d-%d/%d" % (first, last, len(objects[key]))},
        )

    do_GET = do_HEAD = do_PUT = do_DELETE = handle_any

    def log_message(self, *_):
        pass


def flush(test, tide):
    test.assertEqual(answered(lambda: tide.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)


class Away(unittest.TestCase):
    def setUp(self):
        self.bucket = Bucket()
        self.addCleanup(self.bucket.close)
        self.config = (
            "query: {max_concurrency: 1, timeout: 10m}\nblocks: {store: 's3://bucket', s3: {endpoint: 'http://127.0.0.1:%d', "
            "access_key_id: a, secret_access_key: b}}\n" % self.bucket.server_port
        )

    def check(self, writer, reader, fault, age_ms):
        """Queries end at their deadline, make way for others while they wait, and succeed when the store is back."""
        now = int(time.time() * 1000)
        at = (now - age_ms) / 1000 + 1
        self.assertEqual(
            answered(lambda: writer.write(v1_series({"__name__": "old"}, [(now - age_ms, 1.0)]))).status, 204
        )
        flush(self, reader)  # No query has opened this block yet.
        self.assertEqual(answered(lambda: writer.write(v1_series({"__name__": "recent"}, [(now, 2.0)]))).status, 204)

        def ask_past_the_queue():
            """Returns None if the query has expired in the queue. The store itself would wait for longer than this
            client does."""
            reply = reader.request("GET", "/api/v1/query?query=old&timeout=500ms&time=%f" % at, timeout=45)
            return None if b"in query queue" in reply.body else reply

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.bucket.fault = fault
            try:
                reply = wait_until(ask_past_the_queue)
                self.assertEqual((reply.status, reply.json()["errorType"]), (503, "timeout"), reply)
                waiting = [pool.submit(reader.query, "sum(old) + %d" % i, at) for i in range(8)]
                deadline = time.monotonic() + 45
                while reader.metrics()["tide_querier_active_queries"] < len(waiting):
                    self.assertLess(time.monotonic(), deadline)
                    time.sleep(0.05)
                self.assertEqual(reader.query("sum(recent)", now / 1000, lookback_delta="1ms")[0]["value"][1], "2")
                self.assertFalse(any(future.done() for future in waiting))
            finally:
                self.bucket.fault = None
            self.assertEqual([int(future.result()[0]["value"][1]) for future in waiting], list(range(1, 9)))

    def test_one_process(self):
        with Tidemark(config=self.config) as tide:
            self.check(tide, tide, "refuse", 30 * HOUR_MS)
            self.check(tide, tide, "hang", 800 * HOUR_MS)

    def test_ingesters_leave_the_wait_to_the_querier(self):
        with Cluster(distributors=1, queriers=1, shards=2, more=self.config) as cluster:
            self.check(cluster.distributors[0], cluster.queriers[0], "hang", 30 * HOUR_MS)

    def test_queries_over_logs_make_way_too(self):
        """Only ingesters read their blocks. They give up, and the querier repeats its requests."""
        with Cluster(ingesters=1, replication=1, distributors=1, queriers=1, shards=1, more=self.config) as cluster:
            writer, reader, now = cluster.distributors[0], cluster.queriers[0], int(time.time())
            at_ns = (now - 30 * 3600) * logs.S  # A recent block would be in the disk cache.
            self.assertEqual(answered(lambda: logs.push(writer, [({"app": "a"}, [(at_ns, "old")])])).status, 204)
            flush(self, reader)
            self.assertEqual(
                answered(lambda: writer.write(v1_series({"__name__": "recent"}, [(now * 1000, 2.0)]))).status, 204
            )
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                self.bucket.fault = "hang"
                try:
                    waiting = pool.submit(logs.lines, reader, '{app="a"}', at_ns, at_ns + 1)
                    wait_until(lambda: reader.metrics()["tide_querier_active_queries"])
                    self.assertEqual(
                        reader.query("sum(recent)", now, lookback_delta="1ms", timeout="45s")[0]["value"][1], "2"
                    )
                    self.assertFalse(waiting.done())
                finally:
                    self.bucket.fault = None
                self.assertEqual(waiting.result(), ["old"])


class WrongContent(unittest.TestCase):
    def test_another_block_is_an_error(self):
        at = int(time.time() * 1000) - 30 * HOUR_MS
        with Tidemark(config="shards: 1\n") as tide, Tidemark(config="shards: 1\n") as other:
            # The block of the other store differs only in its value.
            for store, tenant, value in ((tide, "a", 1.0), (tide, "b", 1.0), (other, "a", 2.0)):
                self.assertEqual(store.write(v1_series({"__name__": "m"}, [(at, value)]), tenant=tenant).status, 204)
                flush(self, store)
            (own,), (of_tenant,), (of_store,) = (
                glob.glob("%s/blocks/%s/0/*.block" % (store.data_dir, tenant))
                for store, tenant in ((tide, "a"), (tide, "b"), (other, "a"))
            )
            for wrong in (of_tenant, of_store):
                shutil.copy(wrong, own)
                for reply in (
                    tide.get("/api/v1/query", query="m", time=at / 1000 + 1, tenant="a"),
                    tide.get("/api/v1/labels", start=at // 1000, tenant="a"),
                ):
                    self.assertEqual(reply.status, 500, reply)
                    self.assertIn(b"does not match its catalog entry", reply.body)
                # The list of all times does without the block, and says so.
                listed = tide.get("/api/v1/labels", tenant="a").json()
                self.assertEqual(listed["data"], [])
                self.assertIn("does not match its catalog entry", listed["warnings"][0])


if __name__ == "__main__":
    unittest.main()
