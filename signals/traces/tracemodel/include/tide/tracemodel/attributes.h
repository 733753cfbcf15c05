/* Typed attributes, as in OpenTelemetry's common.proto, packed into bytes.
 *
 * A packed value is a byte for its type, and then: nothing for an empty value; a byte for a
 * boolean; tide_buf_varint() for an integer; tide_buf_u64() of the bits of a double; and
 * tide_buf_bytes() for the others. The bytes of an array are packed values, and those of a map are
 * packed attributes. Packed attributes are a sequence of keys (tide_buf_bytes()), each followed by
 * a packed value. They keep the sender's order, and a key may be repeated. Threads: any. */
#ifndef TIDE_TRACEMODEL_ATTRIBUTES_H
#define TIDE_TRACEMODEL_ATTRIBUTES_H

#include "tide/base/slice.h"

/* Arrays and maps are nested at most this deep. */
#define TIDE_ATTRIBUTE_DEPTH_MAX 16u

enum tide_attribute_type {
    TIDE_ATTRIBUTE_EMPTY,
    TIDE_ATTRIBUTE_STRING, /* Any bytes. Responses replace invalid UTF-8. */
    TIDE_ATTRIBUTE_BOOL,
    TIDE_ATTRIBUTE_INT,
    TIDE_ATTRIBUTE_DOUBLE,
    TIDE_ATTRIBUTE_ARRAY,
    TIDE_ATTRIBUTE_MAP,
    TIDE_ATTRIBUTE_BYTES,
};

struct tide_attribute_value {
    enum tide_attribute_type type;
    union {
        struct tide_slice bytes; /* Strings, arrays, maps and bytes. Borrowed. */
        bool boolean;
        int64_t integer;
        double number;
    };
};

struct tide_attribute {
    struct tide_slice key;
    struct tide_attribute_value value;
};

void tide_attribute_value_pack(struct tide_buf *out, const struct tide_attribute_value *value);
void tide_attribute_pack(struct tide_buf *out, struct tide_slice key,
                         const struct tide_attribute_value *value);

/* Both return false at the end, or if the bytes are invalid; the reader has then failed. */
bool tide_attribute_value_next(struct tide_reader *values, struct tide_attribute_value *out);
bool tide_attribute_next(struct tide_reader *attributes, struct tide_attribute *out);

/* Gets the first value of a key. Returns false if there is none. */
bool tide_attribute_find(struct tide_slice attributes, struct tide_slice key,
                         struct tide_attribute_value *out);
/* Returns whether bytes are packed attributes, at all levels and within the limit on depth. */
bool tide_attributes_are_valid(struct tide_slice attributes);

#endif
