"""Encodes and decodes Protocol Buffers without a compiler, for tests that forge or read messages between processes.
proto/*.proto has the field numbers. Uses only the standard library.

    message({1: 7, 2: b"name", 3: [message({1: -1}), message({})], 4: Fixed64(9)})
    fields(bytes) -> {1: [7], 2: [b"name"], ...}"""
import struct


class Fixed64(int):
    """A value of a field of type fixed64."""


class Fixed32(int):
    """A value of a field of type fixed32."""


def uvarint(n):
    out, n = bytearray(), n & (1 << 64) - 1
    while n > 127:
        out.append(n & 127 | 128)
        n >>= 7
    return bytes(out + bytes([n]))


def take_uvarint(data, at):
    value = shift = 0
    while True:
        value |= (data[at] & 127) << shift
        at, shift = at + 1, shift + 7
        if data[at - 1] < 128:
            return value, at


def signed(n):
    """Returns the number to use for a field of type sint32 or sint64."""
    return n << 1 if n >= 0 else (-n << 1) - 1


def field(number, value):
    if isinstance(value, list):
        return b"".join(field(number, each) for each in value)
    if isinstance(value, Fixed64):
        return uvarint(number << 3 | 1) + struct.pack("<Q", value)
    if isinstance(value, Fixed32):
        return uvarint(number << 3 | 5) + struct.pack("<I", value)
    if isinstance(value, int):
        return uvarint(number << 3) + uvarint(value)
    data = value.encode() if isinstance(value, str) else value
    return uvarint(number << 3 | 2) + uvarint(len(data)) + data


def message(values):
    return b"".join(field(number, value) for number, value in values.items())


def fields(data):
    out, at = {}, 0
    while at < len(data):
        key, at = take_uvarint(data, at)
        if key & 7 == 0:
            value, at = take_uvarint(data, at)
        else:
            size, at = {1: (8, at), 5: (4, at)}.get(key & 7) or take_uvarint(data, at)
            value, at = data[at : at + size], at + size
        out.setdefault(key >> 3, []).append(value)
    return out
