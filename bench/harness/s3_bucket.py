"""Serves a directory as an S3 bucket that answers after a fixed latency, and to one request in a hundred after another.

    python3 s3_bucket.py HOST:PORT DIRECTORY MILLISECONDS SLOW_MILLISECONDS

It has only what Tidemark uses, and checks no signatures. The real S3 server of the tests spends milliseconds of CPU
time on each request, so on a small machine a benchmark would measure that server. The query ?block-reads returns the
number and the bytes of all reads of blocks so far."""
import asyncio
import bisect
import json
import os
import random
import re
import sys
import time
import urllib.parse
from xml.sax.saxutils import escape

PAGE = 1000  # Objects in a page of a listing, as in S3.
ETAG = {"ETag": '"1"'}


class Bucket:
    def __init__(self, directory, latency_s, slow_s):
        self.directory, self.latency_s, self.slow_s = directory, latency_s, slow_s
        self.block_reads = self.block_bytes = 0
        self.uploads = {}  # Key to {part number: bytes}.
        self.names = None  # The sorted files, until the next change.
        os.makedirs(directory, exist_ok=True)

    def path(self, key):
        return os.path.join(self.directory, urllib.parse.quote(key, safe=""))

    def listing(self, query):
        """Returns one page. Its token is the name of its last file."""
        prefix, after = urllib.parse.quote(query.get("prefix", ""), safe=""), query.get("continuation-token", "")
        if self.names is None:
            self.names = sorted(os.listdir(self.directory))
        first = max(bisect.bisect_left(self.names, prefix), bisect.bisect_right(self.names, after))
        count = int(query.get("max-keys", PAGE))
        names = [name for name in self.names[first : first + count + 1] if name.startswith(prefix)]
        items = ""
        if len(names) > count:
            items = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{names[count - 1]}</NextContinuationToken>"
        for name in names[:count]:
            status = os.stat(os.path.join(self.directory, name))
            items += "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>" % (
                escape(urllib.parse.unquote(name)),
                status.st_size,
                time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(status.st_mtime)),
            )
        return 200, {}, f"<ListBucketResult>{items}</ListBucketResult>".encode()

    def read(self, method, key, wanted):
        with open(self.path(key), "rb", buffering=0) as f:
            size = os.fstat(f.fileno()).st_size
            if method == "HEAD":
                return 200, {**ETAG, "Content-Length": size}, b""
            if wanted is None:
                return 200, ETAG, f.read()
            first, last = map(int, re.fullmatch(r"bytes=(\d+)-(\d+)", wanted).groups())
            body = os.pread(f.fileno(), last - first + 1, first)
            if key.endswith(".block"):
                self.block_reads, self.block_bytes = self.block_reads + 1, self.block_bytes + len(body)
            return 206, {**ETAG, "Content-Range": f"bytes {first}-{first + len(body) - 1}/{size}"}, body

    def write(self, method, key, query, body):
        if "uploads" in query:
            self.uploads[key] = {}
            return 200, {}, b"<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"
        if "partNumber" in query:
            self.uploads[key][int(query["partNumber"])] = body
            return 200, ETAG, b""
        with open(self.path(key), "wb") as f:
            f.writelines([body] if method == "PUT" else [part for _, part in sorted(self.uploads.pop(key).items())])
        return 200, ETAG, b"" if method == "PUT" else b"<CompleteMultipartUploadResult/>"

    def answer(self, method, target, headers, body):
        """Returns the status, headers and body of the response."""
        url = urllib.parse.urlsplit(target)
        key = urllib.parse.unquote(url.path)[1:].partition("/")[2]
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        try:
            if "block-reads" in query:
                return 200, {}, json.dumps([self.block_reads, self.block_bytes]).encode()
            if "list-type" in query:
                return self.listing(query)
            if method in ("GET", "HEAD"):
                return self.read(method, key, headers.get("range"))
            self.names = None
            if method != "DELETE":
                return self.write(method, key, query, body)
            if self.uploads.pop(key, None) is None:
                os.unlink(self.path(key))
            return 204, {}, b""
        except FileNotFoundError:
            return 404, {}, b"" if method == "HEAD" else b"<Error><Code>NoSuchKey</Code></Error>"

    async def serve(self, reader, writer):
        try:
            while True:
                request, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
                method, target, _ = request.split()
                headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
                if "expect" in headers:
                    writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                body = await reader.readexactly(int(headers.get("content-length", 0)))
                await asyncio.sleep(self.slow_s if random.random() < 0.01 else self.latency_s)
                status, fields, body = self.answer(method, target, headers, body)
                head = "".join(
                    f"{name}: {value}\r\n" for name, value in {"Content-Length": len(body), **fields}.items()
                )
                writer.write(f"HTTP/1.1 {status} -\r\n{head}\r\n".encode() + body)
                await writer.drain()
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()


async def main(address, directory, latency_ms, slow_ms):
    server = await asyncio.start_server(
        Bucket(directory, int(latency_ms) / 1000, int(slow_ms) / 1000).serve, *address.split(":"), backlog=1024
    )
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
