/* Messages between processes and on disk: Protocol Buffers (proto3), read into an arena.
 *
 * The messages are described in proto/X.proto; "X.pb-c.h" has their structures, and for each
 * message M of package p a function p__m__init() and a p__m__descriptor. Call no other generated
 * function. Only this library calls protobuf-c.
 *
 * Growing: a new field gets a new number, and a reader that does not know it ignores it. A field
 * that was not sent is 0 or empty. Numbers of removed fields are `reserved`, never used again.
 *
 * Threads: any, but only one at a time may use a message or an arena. */
#ifndef TIDE_PROTO_PROTO_H
#define TIDE_PROTO_PROTO_H

#include "tide/base/slice.h"

#include <protobuf-c/protobuf-c.h>

/* Appends a message. message points to a generated structure that its __init() or tide_proto_read()
 * has set up. Unknown fields that it was read with are written, too. */
void tide_proto_write(const void *message, struct tide_buf *out);

/* Appends the length of a message, then the message, for tide_get_bytes(). */
void tide_proto_write_sized(const void *message, struct tide_buf *out);

/* Reads a message into arena, with its texts and bytes. Returns NULL and sets *err:
 * TIDE_ERR_CORRUPT if the bytes are not such a message, TIDE_ERR_NO_MEMORY. Enumerations may have
 * values that this program does not know, and counts are bounded by the bytes only: callers check
 * what they use. */
void *tide_proto_read(const ProtobufCMessageDescriptor *type, struct tide_slice bytes,
                      struct tide_arena *arena, enum tide_err *err);

/* Does the same with a new arena. The caller frees the arena, also after a failure. *err is TIDE_OK
 * if the message was read. */
void *tide_proto_read_new(const ProtobufCMessageDescriptor *type, struct tide_slice bytes,
                          struct tide_arena **arena, enum tide_err *err);

/* Returns the name of a value of an enumeration, as the .proto file spells it, or "UNKNOWN". The
 * text is static. */
const char *tide_proto_enum_name(const ProtobufCEnumDescriptor *type, int value);

/* Convert fields of type bytes. The results are borrowed. */
static inline ProtobufCBinaryData tide_proto_bytes(struct tide_slice s)
{
    return (ProtobufCBinaryData){s.len, (uint8_t *)(uintptr_t)s.ptr};
}
static inline struct tide_slice tide_proto_slice(ProtobufCBinaryData bytes)
{
    return (struct tide_slice){bytes.data, bytes.len};
}

#endif
