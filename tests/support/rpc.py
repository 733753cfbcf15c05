"""Sends messages to a Tidemark process like another process of its cluster, or like a foreign program. Implements gRPC
streams over plain HTTP/2, so that a test can send any bytes. Uses only the standard library."""
import ctypes
import os
import socket
import struct
import urllib.parse

from proto import message, take_uvarint, uvarint

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, CONTINUATION = 0, 1, 3, 4, 6, 7, 9
FRAME_BYTES_MAX = 16384
END_STREAM, END_HEADERS, ACK = 1, 4, 1
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
# Some values of push.Error in proto/push.proto.
ERRORS = {3: "CORRUPT", 4: "INVALID", 13: "TIMEOUT", 14: "UNAVAILABLE", 15: "NOT_LEADER", 20: "NEWER"}


def frame(kind, flags, stream, payload):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def text(value):
    """Returns a text of a header, with its length as an integer with a prefix of 7 bits."""
    return (bytes([len(value)]) if len(value) < 127 else b"\x7f" + uvarint(len(value) - 127)) + value


def header(name, value):
    return b"\0" + text(name) + text(value)


def beginning(stream, method, headers):
    fields = [
        (b":method", b"POST"),
        (b":scheme", b"http"),
        (b":path", method.encode()),
        (b":authority", b"x"),
        (b"content-type", b"application/grpc"),
        (b"te", b"trailers"),
        *headers,
    ]
    return frame(HEADERS, END_HEADERS, stream, b"".join(header(*field) for field in fields))


class Stream:
    """One stream of a method such as /tide.Push/Stream. ended is set once the other side has closed it."""

    def __init__(self, address, method, timeout=60, headers=(), context=None):
        """`headers` has more of them, in pairs of bytes. `context` is an ssl.SSLContext."""
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=timeout)
        if context is not None:
            self.socket = context.wrap_socket(self.socket, server_hostname="localhost")
        self.received, self.messages, self.data, self.ended = b"", [], b"", False
        self.socket.sendall(PREFACE + frame(SETTINGS, 0, 0, b"") + beginning(1, method, headers))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def send(self, message, flags=0):
        """Sends a message. All messages of a stream may have 65,535 bytes together, since this waits for no window."""
        data = b"\0" + struct.pack(">I", len(message)) + message
        while len(data) > FRAME_BYTES_MAX:
            self.socket.sendall(frame(DATA, 0, 1, data[:FRAME_BYTES_MAX]))
            data = data[FRAME_BYTES_MAX:]
        self.socket.sendall(frame(DATA, flags, 1, data))

    def read(self):
        """Returns the next message, or None if the stream has ended."""
        while not self.messages and not self.ended:
            try:
                more = self.socket.recv(65536)
            except ConnectionError:
                more = b""
            self.ended = self.ended or not more
            self.received += more
            self.take_frames()
        return self.messages.pop(0) if self.messages else None

    def take_frames(self):
        while len(self.received) >= 9:
            size = int.from_bytes(self.received[:3], "big")
            if len(self.received) < 9 + size:
                return
            kind, flags, payload = self.received[3], self.received[4], self.received[9 : 9 + size]
            self.received = self.received[9 + size :]
            if kind == SETTINGS and not flags & ACK:
                self.socket.sendall(frame(SETTINGS, ACK, 0, b""))
            elif kind == PING and not flags & ACK:
                self.socket.sendall(frame(PING, ACK, 0, payload))
            elif kind == DATA:
                self.data += payload
            self.ended = self.ended or kind == GOAWAY or (kind in (DATA, HEADERS) and bool(flags & END_STREAM))
        while len(self.data) >= 5:
            size = int.from_bytes(self.data[1:5], "big")
            if len(self.data) < 5 + size:
                return
            self.messages.append(self.data[5 : 5 + size])
            self.data = self.data[5 + size :]


def call(address, method, message):
    """Calls a method once. Returns its answer, or None when it was refused."""
    token = os.environb.get(b"TIDEMARK_JOIN_TOKEN")
    with Stream(address, method, headers=[(b"tide-token", token)] if token else []) as stream:
        stream.send(message, END_STREAM)
        return stream.read()


class HeaderDecoder:
    """Decodes the header blocks of one connection with libnghttp2, which the program needs too."""

    FINAL, EMIT = 1, 2

    class Field(ctypes.Structure):
        _fields_ = [
            ("name", ctypes.c_char_p),
            ("value", ctypes.c_char_p),
            ("lengths", ctypes.c_size_t * 2),
            ("flags", ctypes.c_uint8),
        ]

    def __init__(self):
        self.library, self.inflater = ctypes.CDLL("libnghttp2.so.14"), ctypes.c_void_p()
        if self.library.nghttp2_hd_inflate_new(ctypes.byref(self.inflater)) != 0:
            raise MemoryError

    def __del__(self):
        self.library.nghttp2_hd_inflate_del(self.inflater)

    def decode(self, block):
        headers, field, flags = {}, self.Field(), ctypes.c_int()
        while not flags.value & self.FINAL:
            used = self.library.nghttp2_hd_inflate_hd2(
                self.inflater, ctypes.byref(field), ctypes.byref(flags), block, ctypes.c_size_t(len(block)), 1
            )
            if used < 0:
                raise ValueError("invalid HPACK: %r" % block)
            if flags.value & self.EMIT:
                headers[field.name.decode()] = urllib.parse.unquote(field.value.decode())
            block = block[used:]
        self.library.nghttp2_hd_inflate_end_headers(self.inflater)
        return headers


class Connection:
    """A connection with any number of unary calls. It waits for no window, so messages must be small."""

    def __init__(self, address, context=None, timeout=60):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=timeout)
        if context is not None:
            self.socket = context.wrap_socket(self.socket, server_hostname="localhost")
        self.file, self.results, self.last = self.socket.makefile("rb"), {}, -1
        self.decoder = HeaderDecoder()
        self.socket.sendall(PREFACE + frame(SETTINGS, 0, 0, b""))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def call(self, method, message, headers=None, compressed=False):
        """Sends a call and returns its stream. If message is None, only its head is sent."""
        self.last += 2
        sent = beginning(
            self.last, method, [(name.lower().encode(), value.encode()) for name, value in (headers or {}).items()]
        )
        data = b"" if message is None else struct.pack(">?I", compressed, len(message)) + message
        for at in range(0, len(data), FRAME_BYTES_MAX):
            sent += frame(
                DATA, END_STREAM if at + FRAME_BYTES_MAX >= len(data) else 0, self.last, data[at : at + FRAME_BYTES_MAX]
            )
        self.socket.sendall(sent)
        return self.last

    def result(self, stream):
        """Waits for the end of a call. Returns its status and text, or None if the stream was reset or the connection
        closed."""
        while stream not in self.results:
            try:
                head = self.file.read(9)
            except ConnectionError:
                head = b""
            if len(head) < 9:
                return None
            payload, of = self.file.read(int.from_bytes(head[:3], "big")), int.from_bytes(head[5:], "big")
            headers = self.decoder.decode(payload) if head[3] == HEADERS else None
            if headers and head[4] & END_STREAM:
                self.results[of] = (int(headers["grpc-status"]), headers.get("grpc-message", ""))
            elif head[3] == RST_STREAM:
                self.results.setdefault(of, None)
        return self.results[stream]


class Pushes(Stream):
    """The stream on which distributors send pushes to whoever leads their shards: docs/format/push.md."""

    def __init__(self, address, cluster_id):
        super().__init__(address, "/tide.Push/Stream")
        self.next_id = 1
        self.send(message({1: bytes.fromhex(cluster_id)}))

    def push(self, shard, push):
        """Sends one push; answers "stored", "details", the name of an error, or None when the stream was ended."""
        self.send(b"\x01" + uvarint(self.next_id) + uvarint(shard) + uvarint(len(push)) + push)
        self.next_id += 1
        answer = self.read()
        if answer is None:
            return None
        _, at = take_uvarint(answer, 1)
        if answer[at] == 4:  # The number of duplicates.
            _, at = take_uvarint(answer, at + 1)
        if answer[at] < 2:
            return ("stored", "details")[answer[at]]
        number, _ = take_uvarint(answer, at + 1)
        return ERRORS.get(number, number)
