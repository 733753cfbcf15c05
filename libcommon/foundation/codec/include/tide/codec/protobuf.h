/* Reads the protobuf wire format in place. Source: protobuf.dev, "Encoding".
 * `at` never passes `end`: every length is compared with the remaining bytes before it is used. A
 * failed read returns false, sets `why` and leaves `at` at the error. */
#ifndef TIDE_CODEC_PROTOBUF_H
#define TIDE_CODEC_PROTOBUF_H

#include "tide/base/binary.h"
#include "tide/base/slice.h"

enum tide_wire_type {
    TIDE_WIRE_VARINT = 0,
    TIDE_WIRE_64 = 1,
    TIDE_WIRE_BYTES = 2,
    TIDE_WIRE_GROUP_START = 3,
    TIDE_WIRE_GROUP_END = 4,
    TIDE_WIRE_32 = 5
};

#define TIDE_WIRE_TAG(field, type) (((uint32_t)(field) << 3) | (uint32_t)(type))
#define TIDE_WIRE_FIELD(tag) ((tag) >> 3)
/* 64 bits in groups of 7. */
#define TIDE_WIRE_VARINT_BYTES_MAX 10

struct tide_wire {
    const uint8_t *at;
    const uint8_t *end;
    const char *why; /* Static text; NULL if nothing failed. */
};

static inline struct tide_wire tide_wire_of(struct tide_slice s)
{
    /* ptr may be NULL if the slice is empty; then adding to it is undefined. */
    return (struct tide_wire){s.ptr, s.len > 0 ? s.ptr + s.len : s.ptr, NULL};
}

static inline bool tide_wire_fail(struct tide_wire *w, const char *why)
{
    w->why = why;
    return false;
}

static inline bool tide_wire_uvarint(struct tide_wire *w, uint64_t *out)
{
    const uint8_t *at = w->at;
    uint64_t v = 0;

    if (at < w->end && *at < 0x80) { /* The usual case for lengths and tags. */
        *out = *at;
        w->at = at + 1;
        return true;
    }
    if (w->end - at >= 2 && at[1] < 0x80) { /* The length of a series. */
        *out = (uint64_t)(at[0] & 0x7f) | (uint64_t)at[1] << 7;
        w->at = at + 2;
        return true;
    }
    for (unsigned i = 0; i < TIDE_WIRE_VARINT_BYTES_MAX; i++, at++) {
        if (at == w->end)
            return tide_wire_fail(w, "a varint is truncated");
        if (i == TIDE_WIRE_VARINT_BYTES_MAX - 1 && *at > 1)
            break;
        v |= (uint64_t)(*at & 0x7f) << (7 * i);
        if (*at < 0x80) {
            *out = v;
            w->at = at + 1;
            return true;
        }
    }
    return tide_wire_fail(w, "a varint is longer than 64 bits");
}

static inline bool tide_wire_tag(struct tide_wire *w, uint32_t *out)
{
    uint64_t v;

    if (!tide_wire_uvarint(w, &v))
        return false;
    if (v > UINT32_MAX || TIDE_WIRE_FIELD((uint32_t)v) == 0)
        return tide_wire_fail(w, "a field number is out of range");
    *out = (uint32_t)v;
    return true;
}

static inline bool tide_wire_bytes(struct tide_wire *w, struct tide_slice *out)
{
    const uint8_t *start = w->at;
    uint64_t len;

    if (!tide_wire_uvarint(w, &len))
        return false;
    if (len > (size_t)(w->end - w->at)) {
        w->at = start;
        return tide_wire_fail(w, "a length exceeds the remaining bytes");
    }
    *out = (struct tide_slice){w->at, (size_t)len};
    w->at += len;
    return true;
}

static inline bool tide_wire_fixed64(struct tide_wire *w, uint64_t *out)
{
    if (w->end - w->at < 8)
        return tide_wire_fail(w, "a 64-bit value is truncated");
    *out = tide_load_le64(w->at);
    w->at += 8;
    return true;
}

/* Skips the value of an unknown field. A group extends to its end; nested groups are only counted,
 * so no nesting is too deep. */
static inline bool tide_wire_skip(struct tide_wire *w, uint32_t tag)
{
    size_t open_groups = 0;

    do {
        struct tide_slice bytes;
        uint64_t v;
        bool ok = true;

        switch (tag & 7) {
        case TIDE_WIRE_VARINT:
            ok = tide_wire_uvarint(w, &v);
            break;
        case TIDE_WIRE_64:
            ok = tide_wire_fixed64(w, &v);
            break;
        case TIDE_WIRE_BYTES:
            ok = tide_wire_bytes(w, &bytes);
            break;
        case TIDE_WIRE_32:
            if (w->end - w->at < 4)
                return tide_wire_fail(w, "a 32-bit value is truncated");
            w->at += 4;
            break;
        case TIDE_WIRE_GROUP_START:
            open_groups++;
            break;
        case TIDE_WIRE_GROUP_END:
            if (open_groups == 0)
                return tide_wire_fail(w, "an end-group tag has no start-group tag");
            open_groups--;
            break;
        default:
            return tide_wire_fail(w, "a field has an invalid wire type");
        }
        if (!ok)
            return false;
    } while (open_groups > 0 && tide_wire_tag(w, &tag));
    return open_groups == 0;
}

/* Skips to the next length-delimited value of a field. Returns false at the end of the message, or
 * with `why` if the message is malformed. */
static inline bool tide_wire_seek(struct tide_wire *w, uint32_t field)
{
    uint32_t tag;

    while (w->at < w->end && tide_wire_tag(w, &tag)) {
        if (tag == TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES))
            return true;
        if (!tide_wire_skip(w, tag))
            break;
    }
    return false;
}

/* Like tide_wire_seek(), and reads the value. */
static inline bool tide_wire_next(struct tide_wire *w, uint32_t field, struct tide_slice *out)
{
    return tide_wire_seek(w, field) && tide_wire_bytes(w, out);
}

/* Handles a tag that no other case accepted. A known field with the wrong wire type is an error;
 * unknown fields are skipped. */
static inline bool tide_wire_other(struct tide_wire *w, uint32_t tag, uint32_t known_fields_max)
{
    if (TIDE_WIRE_FIELD(tag) <= known_fields_max)
        return tide_wire_fail(w, "a field has the wrong wire type");
    return tide_wire_skip(w, tag);
}

/* Reads an embedded message of a key (field 1) and a value (field 2). Missing ones are empty. */
static inline bool tide_wire_pair(struct tide_wire *w, struct tide_slice *key,
                                  struct tide_slice *value)
{
    struct tide_slice record;
    struct tide_wire m;

    *key = *value = (struct tide_slice){0};
    if (!tide_wire_bytes(w, &record))
        return false;
    m = tide_wire_of(record);
    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(&m, key);
        else if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(&m, value);
        else if (ok)
            ok = tide_wire_other(&m, tag, 2);
        if (!ok)
            return tide_wire_fail(w, m.why);
    }
    return true;
}

#endif
