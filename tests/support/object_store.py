"""Object stores for tests: a program that calls libcommon/storage/object, a real S3 server, and a proxy that causes errors. The
server is OpenStack Swift, or SeaweedFS with S3_SERVER=seaweedfs. Uses only the standard library."""
import collections
import contextlib
import http.client
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import unittest

import conda
from tidemark import free_port
from waiting import TIMEOUT_S, wait_until

TOOL = os.environ.get("OBJECT_TOOL", "build/release/bin/object_tool")
SERVER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "s3_server.py")
KEYS = {"AWS_ACCESS_KEY_ID": "test:tester", "AWS_SECRET_ACCESS_KEY": "testing"}
CLOUDS = ("AWS_", "AZURE_", "GOOGLE_", "GCE_")
# Hides the files in which the tools of the clouds keep the credentials of whoever runs the tests.
NO_LOGINS = dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "CLOUDSDK_CONFIG"), os.devnull)
Answer = collections.namedtuple("Answer", "status text")


class Store:
    """Runs the tool. store.put(…).status is "ok" or the name of an error. Its log goes to the file `log`, if that is
    given."""

    def __init__(self, url, env=None, log=None, **options):
        words = ["%s=%s" % option for option in options.items()]
        environment = {name: value for name, value in os.environ.items() if not name.upper().startswith(CLOUDS)}
        environment.update(KEYS, no_proxy="*", **NO_LOGINS)
        environment.update(env or {})
        self.process = subprocess.Popen(
            [TOOL, url, *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, env=environment
        )
        self.opened = self.answer()

    def answer(self):
        status, _, text = self.process.stdout.readline().rstrip("\n").partition(" ")
        return Answer(status, text)

    def call(self, *words):
        self.process.stdin.write(" ".join(map(str, words)) + "\n")
        self.process.stdin.flush()
        return self.answer()

    def __getattr__(self, command):
        return lambda *words: self.call(command, *words)

    def objects(self, prefix=""):
        """Returns a listing as {name: size}."""
        answer = self.call("list", prefix)
        assert answer.status == "ok", answer
        sizes = {}
        for word in answer.text.split():
            name, _, rest = word.rpartition("=")
            assert name not in sizes, name + " is listed twice"
            sizes[name] = int(rest.partition("@")[0])
        return sizes

    def metric(self, name):
        """Returns the value of a metric, or the sum if it has labels."""
        return sum(
            float(word.rpartition("=")[2])
            for word in self.call("metrics").text.split()
            if word.startswith((name + "=", name + "{"))
        )

    def close(self):
        """Returns the exit code, which is not 0 if a sanitizer reported an error."""
        self.process.stdin.close()
        code = self.process.wait(60)
        self.process.stdout.close()
        return code


class Swift:
    """Runs tests/support/s3_server.py with its own directory. `arguments` are its address and buckets."""

    PART_BYTES = 100_000  # It accepts parts of this size.

    def __init__(self, *arguments):
        python = next(
            (
                path
                for path in (sys.executable, "/usr/bin/python3")
                if subprocess.run([path, "-c", "import swift"], capture_output=True).returncode == 0
            ),
            None,
        )
        if python is None:
            raise unittest.SkipTest("there is no S3 server here: install python3-swift")
        self.folder = tempfile.mkdtemp(prefix="tidemark-s3-")
        self.process = subprocess.Popen(
            [python, SERVER, self.folder, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.port = int(self.process.stdout.readline() or 0)
        if self.port == 0:
            self.close()
            raise RuntimeError("the S3 server did not start")

    def close(self):
        self.process.stdin.close()
        self.process.wait(30)
        self.process.stdout.close()
        shutil.rmtree(self.folder)


class SeaweedFS:
    """Does the same with SeaweedFS, an independent implementation of S3."""

    PART_BYTES = 5 << 20  # The least that S3 accepts.

    @staticmethod
    def program():
        return conda.install("seaweedfs", "seaweedfs") / "weed"

    def __init__(self, host="127.0.0.1", *buckets):
        weed = self.program()
        self.folder = tempfile.mkdtemp(prefix="tidemark-s3-")
        keys = {"accessKey": KEYS["AWS_ACCESS_KEY_ID"], "secretKey": KEYS["AWS_SECRET_ACCESS_KEY"]}
        with open(self.folder + "/s3.json", "w", encoding="ascii") as file:
            json.dump({"identities": [{"name": "tester", "credentials": [keys], "actions": ["Admin"]}]}, file)
        servers = ("master", "volume", "filer", "s3")
        options = {"%s.%s" % (server, port): free_port() for server in servers for port in ("port", "port.grpc")}
        options.update(
            {
                "dir": ".",
                "ip": "127.0.0.1",
                "ip.bind": "127.0.0.1",
                "master.telemetry": "false",
                "master.volumeSizeLimitMB": 64,
                "volume.max": 100,
                "filer.localSocket": "filer.sock",
                "s3": "true",
                "s3.ip.bind": host,
                "s3.config": "s3.json",
                "s3.domainName": "localhost",
                "s3.localSocket": "s3.sock",
                "s3.port.iceberg": 0,
            }
        )
        self.port = options["s3.port"]
        # No option moves these.
        self.sockets = [
            pathlib.Path("/tmp/seaweedfs-%s-grpc-%d.sock" % (server, options[server + ".port.grpc"]))
            for server in servers
        ]
        with open(self.folder + "/log", "wb") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig=KILL", weed, "server", *("-%s=%s" % pair for pair in options.items())],
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        try:
            for bucket in buckets or ["blocks"]:  # A bucket is a folder of the filer.
                wait_until(
                    lambda: status_of("127.0.0.1", options["filer.port"], "POST", "/buckets/%s/" % bucket) == 201,
                    self.log_tail,
                )
            wait_until(lambda: status_of(host, self.port, "GET", "/") == 403, self.log_tail)
        except BaseException:
            self.close()
            raise

    def log_tail(self):
        with open(self.folder + "/log", encoding="utf-8", errors="replace") as file:
            return file.read()[-3000:]

    def close(self):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder)
        for path in self.sockets:
            path.unlink(missing_ok=True)


def status_of(host, port, method, path):
    """Returns the status of the response, or None if there is none."""
    with contextlib.suppress(OSError), contextlib.closing(
        http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)
    ) as connection:
        connection.request(method, path)
        return connection.getresponse().status


Server = {"swift": Swift, "seaweedfs": SeaweedFS}[os.environ.get("S3_SERVER", "swift")]


# ---- Faults: each is called with the client's connection, the request, and what asks the server ----

Request = collections.namedtuple("Request", "method path headers body")


def head(status, headers):
    lines = ["HTTP/1.1 %d x" % status] + ["%s: %s" % pair for pair in headers]
    return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")


def say(status, body=b"", **headers):
    """The proxy responds, and the server does not get the request."""

    def fault(client, request, ask):
        client.sendall(head(status, [("Content-Length", len(body)), *headers.items()]) + body)

    return fault


def refuse(client, request, ask):
    """Closes the connection before the server gets the request."""
    return "cut"


def lose_answer(client, request, ask):
    """The server carries out the request, but the client gets no response."""
    ask()
    return "cut"


def cut_answer(after):
    """Closes the connection after this many bytes of the response body."""

    def fault(client, request, ask):
        status, headers, body = ask()
        assert len(body) > after, "the answer is too short to be cut"
        client.sendall(head(status, headers) + body[:after])
        return "cut"

    return fault


def stall_answer(after):
    """Sends only this many bytes of the response body and keeps the connection open. 0: sends not even the headers."""

    def fault(client, request, ask):
        status, headers, body = ask()
        if after > 0:
            client.sendall(head(status, headers) + body[:after])
        while client.recv(65536):
            pass
        return "cut"

    return fault


def change_answer(change):
    """Sends what change(status, headers, body) returns. The length is that of the new body."""

    def fault(client, request, ask):
        status, headers, body = change(*ask())
        if request.method != "HEAD":
            headers = [pair for pair in headers if pair[0].lower() != "content-length"] + [
                ("Content-Length", len(body))
            ]
        client.sendall(head(status, headers) + body)

    return fault


def with_header(name, value):
    return change_answer(
        lambda status, headers, body: (
            status,
            [pair for pair in headers if pair[0].lower() != name.lower()] + [(name, value)],
            body,
        )
    )


def change_request(change):
    """Changes the body of the request before the server gets it."""

    def fault(client, request, ask):
        status, headers, body = ask(change(request.body))
        client.sendall(head(status, headers) + body)

    return fault


class Proxy:
    """A proxy for a server. `requests` lists the requests it got. proxy.next("PUT", fault, fault) applies these faults
    to the next requests with that method, one each; None means no fault. proxy.always["PUT"] applies to all others.
    "cut_body" closes the connection in the middle of the request's body."""

    def __init__(self, port, tls=None):
        self.server_port, self.tls = port, tls
        self.requests, self.faults, self.always = [], {}, {}
        self.lock = threading.Lock()
        self.socket = socket.create_server(("127.0.0.1", 0))
        self.port = self.socket.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def next(self, method, *faults):
        with self.lock:
            self.faults.setdefault(method, []).extend(faults)

    def seen(self, method):
        with self.lock:
            return [request for request in self.requests if request.method == method]

    def accept(self):
        while True:
            try:
                client, _ = self.socket.accept()
            except OSError:
                return
            threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client):
        try:
            if self.tls:
                client = self.tls.wrap_socket(client, server_side=True)
            reader = client.makefile("rb")
            while self.serve_one(client, reader) != "cut":
                pass
        except (OSError, ValueError, http.client.HTTPException):
            pass  # The client or the server disconnected.
        finally:
            try:
                client.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
            client.close()

    def serve_one(self, client, reader):
        line = reader.readline().decode("latin-1").split()
        if len(line) != 3:
            return "cut"
        headers = []
        for raw in iter(reader.readline, b"\r\n"):
            name, _, value = raw.decode("latin-1").partition(":")
            headers.append((name, value.strip()))
        lower = {name.lower(): value for name, value in headers}
        with self.lock:
            waiting = self.faults.get(line[0])
            fault = waiting.pop(0) if waiting else self.always.get(line[0])
        if lower.get("expect"):
            client.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        length = int(lower.get("content-length", 0))
        body = reader.read(length // 2 if fault == "cut_body" else length)
        request = Request(line[0], line[1], lower, body)
        with self.lock:
            self.requests.append(request)
        if fault == "cut_body":
            return "cut"

        def ask(other_body=None):
            connection = http.client.HTTPConnection("127.0.0.1", self.server_port, timeout=60)
            connection.putrequest(line[0], line[1], skip_host=True, skip_accept_encoding=True)
            for name, value in headers:
                if name.lower() == "content-length" and other_body is not None:
                    value = len(other_body)
                if name.lower() not in ("expect", "connection"):
                    connection.putheader(name, value)
            connection.endheaders(body if other_body is None else other_body)
            answer = connection.getresponse()
            answered = answer.read()
            kept = [pair for pair in answer.getheaders() if pair[0].lower() not in ("transfer-encoding", "connection")]
            if "content-length" not in [name.lower() for name, _ in kept] and answer.status != 204:
                kept.append(("Content-Length", len(answered)))
            connection.close()
            return answer.status, kept, answered

        if fault is not None:
            return fault(client, request, ask)
        status, kept, answered = ask()
        client.sendall(head(status, kept) + answered)
        return None

    def close(self):
        self.socket.close()
