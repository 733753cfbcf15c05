"""A client for live tail: the client's side of a WebSocket (RFC 6455)."""
import json
import socket
import struct
import time
import urllib.parse

from waiting import TIMEOUT_S

TEXT, CLOSE, PING, PONG = 1, 8, 9, 10
# The example of RFC 6455, section 1.3.
KEY, ACCEPT = "dGhlIHNhbXBsZSBub25jZQ==", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="


class Tail:
    """`status` is 101 if the tail is open. Otherwise `error` has the body of the response."""

    def __init__(self, tide, query, headers=None, context=None, **params):
        self.socket = socket.create_connection((tide.host, tide.port), timeout=TIMEOUT_S)
        if context:
            self.socket = context.wrap_socket(self.socket, server_hostname="localhost")
        self.file = self.socket.makefile("rb")
        fields = {
            "Host": "%s:%d" % (tide.host, tide.port),
            "Upgrade": "websocket",
            "Connection": "keep-alive, Upgrade",
            "Sec-WebSocket-Key": KEY,
            "Sec-WebSocket-Version": "13",
            **(headers or {}),
        }
        self.socket.sendall(
            (
                "GET /loki/api/v1/tail?%s HTTP/1.1\r\n%s\r\n"
                % (
                    urllib.parse.urlencode(dict(params, query=query)),
                    "".join("%s: %s\r\n" % field for field in fields.items()),
                )
            ).encode()
        )
        self.status = int(self.file.readline().split()[1])
        head = dict(line.decode().strip().split(": ", 1) for line in iter(self.file.readline, b"\r\n"))
        self.error = self.file.read(int(head.get("Content-Length", 0))).decode()
        assert self.status != 101 or head["Sec-WebSocket-Accept"] == ACCEPT, head

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, opcode, payload=b"", mask=b"mask"):
        """Sends a frame of up to 125 bytes."""
        masked = bytes(byte ^ mask[i % 4] for i, byte in enumerate(payload)) if mask else payload
        self.socket.sendall(bytes([0x80 | opcode, len(payload) | (0x80 if mask else 0)]) + mask + masked)

    def frame(self):
        """Returns the opcode and the payload of the next frame that is not a heartbeat."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            first, length = self.file.read(2)
            if length > 125:
                length = int.from_bytes(self.file.read(2 if length == 126 else 8), "big")
            payload = self.file.read(length)
            if first & 15 != PING:
                return first & 15, payload
        raise AssertionError("the tail has sent only heartbeats for %d s" % TIMEOUT_S)

    def message(self):
        opcode, payload = self.frame()
        assert opcode == TEXT, (opcode, payload)
        return json.loads(payload)

    def lines_until(self, last):
        """Returns the lines of all messages up to the one that has this line."""
        lines = []
        while last not in lines:
            lines += [value[1] for stream in self.message()["streams"] for value in stream["values"]]
        return lines

    def end(self):
        """Returns the code and the reason of the next frame, which must close the connection."""
        opcode, payload = self.frame()
        assert opcode == CLOSE, (opcode, payload)
        assert self.file.read() == b""
        return struct.unpack(">H", payload[:2])[0], payload[2:].decode()
