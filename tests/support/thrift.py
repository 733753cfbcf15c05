"""Writes datagrams for Jaeger's agent, in Thrift's compact and binary protocols.

A struct is a dict from field ids to values: bool, int (i64), I32, float, str, bytes, a struct, or a list of structs."""
import struct

from tidemark import varint


class I32(int):
    pass


# The numbers of the types in the compact and in the binary protocol.
TYPES = {
    bool: (1, 2),
    I32: (5, 8),
    int: (6, 10),
    float: (7, 4),
    str: (8, 11),
    bytes: (8, 11),
    list: (9, 15),
    dict: (12, 12),
}


def compact(value):
    if isinstance(value, dict):
        fields, last = b"", 0
        for number, item in value.items():
            kind = 2 if item is False else TYPES[type(item)][0]
            fields += bytes([number - last << 4 | kind]) if 0 < number - last < 16 else bytes([kind]) + compact(number)
            fields, last = fields + (b"" if isinstance(item, bool) else compact(item)), number
        return fields + b"\0"
    if isinstance(value, list):
        return (bytes([len(value) << 4 | 12]) if len(value) < 15 else b"\xfc" + varint(len(value))) + b"".join(
            map(compact, value)
        )
    if isinstance(value, int):
        return varint(value << 1 ^ -(value >> 63 & 1))
    if isinstance(value, float):
        return struct.pack("<d", value)
    value = value.encode() if isinstance(value, str) else value
    return varint(len(value)) + value


def binary(value):
    if isinstance(value, dict):
        return (
            b"".join(struct.pack(">Bh", TYPES[type(item)][1], number) + binary(item) for number, item in value.items())
            + b"\0"
        )
    if isinstance(value, list):
        return struct.pack(">Bi", 12, len(value)) + b"".join(map(binary, value))
    if isinstance(value, (int, float)):
        return struct.pack(
            {bool: ">?", I32: ">i", int: ">Q", float: ">d"}[type(value)],
            value % 2**64 if type(value) is int else value,
        )
    value = value.encode() if isinstance(value, str) else value
    return struct.pack(">i", len(value)) + value


def tags(pairs):
    kinds = [str, float, bool, int, bytes]
    return [
        {1: key, 2: I32(kinds.index(type(value))), 3 + kinds.index(type(value)): value} for key, value in pairs.items()
    ]


def emit_batch(protocol, service, process_tags, spans):
    """Returns a datagram. `protocol` is compact or binary, and the spans are structs."""
    header = (
        b"\x82\x81\x00" + compact("emitBatch")
        if protocol is compact
        else b"\x80\x01\x00\x04" + binary("emitBatch") + bytes(4)
    )
    return header + protocol({1: {1: {1: service, 2: tags(process_tags)}, 2: spans}})
