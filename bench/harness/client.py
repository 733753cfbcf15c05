"""The HTTP client of all scenarios."""
import collections
import json
import socket
import time
import urllib.parse

from harness import HOUR_S, Failed

PROTOBUF = {"Content-Type": "application/x-protobuf"}
REMOTE_WRITE = {**PROTOBUF, "Content-Encoding": "snappy", "X-Prometheus-Remote-Write-Version": "0.1.0"}
WRITE_PATH = "/api/v1/write"
# Servers may close a connection that was not used for some time, such as while another store is measured.
IDLE_S = 2
# A compaction of everything takes longest.
TIMEOUT_S = HOUR_S
RETRY_S = 300

# `seconds` is the time from the first byte of the request to the last one of the response.
Reply = collections.namedtuple("Reply", "status body seconds")


class Client:
    """A kept-alive connection to 127.0.0.1, for one thread at a time. It does little but send and receive, because
    http.client takes as long for a small request as the stores do."""

    def __init__(self, port, tenant=None):
        self.port, self.tenant = port, tenant
        self.socket, self.reader, self.used = None, None, 0

    def close(self):
        if self.socket:
            self.reader.close()
            self.socket.close()
        self.socket = None

    def send(self, method, path, body=b"", headers=None):
        """Returns the Reply, whatever its status. Raises OSError if the connection fails."""
        fields = {"Host": "localhost", "Content-Length": len(body), "X-Scope-OrgID": self.tenant, **(headers or {})}
        head = "".join(f"{name}: {value}\r\n" for name, value in fields.items() if value is not None)
        request = f"{method} {path} HTTP/1.1\r\n{head}\r\n".encode() + body
        if not self.socket or time.perf_counter() - self.used > IDLE_S:
            self.close()
            self.socket = socket.create_connection(("127.0.0.1", self.port), timeout=TIMEOUT_S)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.reader = self.socket.makefile("rb", 1 << 16)
        try:
            begun = time.perf_counter()
            self.socket.sendall(request)
            status, body = self.receive()
        except OSError:
            self.close()
            raise
        self.used = time.perf_counter()
        return Reply(status, body, self.used - begun)

    def line(self):
        line = self.reader.readline()
        if not line:
            raise ConnectionError("the server closed the connection")
        return line.rstrip()

    def receive(self):
        status = int(self.line().split()[1])
        fields = dict(line.lower().split(b":", 1) for line in iter(self.line, b""))
        pieces = [self.reader.read(int(fields.get(b"content-length", 0)))]
        if b"transfer-encoding" in fields:
            while size := int(self.line(), 16):
                pieces.append(self.reader.read(size))
                self.line()
            self.line()
        if b"close" in fields.get(b"connection", b""):
            self.close()
        return status, b"".join(pieces)

    def get(self, path, **parameters):
        """Returns the Reply. Raises Failed unless its status is 2xx."""
        target = path + "?" + urllib.parse.urlencode(parameters) if parameters else path
        return successful(target, self.send("GET", target))

    def data(self, path, **parameters):
        return json.loads(self.get(path, **parameters).body)["data"]

    def number(self, query, at_s):
        """Returns the value of an instant query with one series, or 0 if it has none."""
        result = self.data("/api/v1/query", query=query, time=at_s, nocache=1)["result"]
        return float(result[0]["value"][1]) if result else 0

    def post(self, path, body=b"", headers=None):
        """Like get(). Retries after 429 and 503, as senders do."""
        deadline = time.monotonic() + RETRY_S
        while (reply := self.send("POST", path, body, headers)).status in (429, 503) and time.monotonic() < deadline:
            time.sleep(0.2)
        return successful(path, reply)

    def write(self, bodies):
        """Sends compressed remote_write requests."""
        for body in bodies:
            self.post(WRITE_PATH, body, REMOTE_WRITE)


def successful(path, reply):
    if reply.status // 100 != 2:
        raise Failed(f"{path} was answered with {reply.status}: {reply.body[:300].decode(errors='replace')}")
    return reply
