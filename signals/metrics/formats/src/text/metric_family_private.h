/* Reads the messages of io.prometheus.client. */
#ifndef TIDE_FORMATS_TEXT_METRIC_FAMILY_PRIVATE_H
#define TIDE_FORMATS_TEXT_METRIC_FAMILY_PRIVATE_H

#include "tide/codec/protobuf.h"
#include "tide/formats/metric_family.h"

/* A field of a message. Only the member for its wire type is set. */
struct field {
    uint32_t tag;
    uint64_t bits;
    struct tide_slice bytes;
};

#define NUMBER(field) TIDE_WIRE_TAG(field, TIDE_WIRE_VARINT)
#define DOUBLE(field) TIDE_WIRE_TAG(field, TIDE_WIRE_64)
#define BYTES(field) TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES)

/* Reads the next field. Returns false at the end, and after an error, which sets w->why. */
static inline bool next_field(struct tide_wire *w, struct field *out)
{
    if (w->at == w->end || !tide_wire_tag(w, &out->tag))
        return false;
    switch (out->tag & 7) {
    case TIDE_WIRE_VARINT:
        return tide_wire_uvarint(w, &out->bits);
    case TIDE_WIRE_64:
        return tide_wire_fixed64(w, &out->bits);
    case TIDE_WIRE_BYTES:
        return tide_wire_bytes(w, &out->bytes);
    default:
        return tide_wire_skip(w, out->tag);
    }
}

/* Memory for the buckets of one sign. */
struct tide__native_side {
    struct tide_buf spans, counts;
    int64_t last;
    double total;
};

/* Returns whether a message Histogram has native buckets, and no classic ones. */
bool tide__family_histogram_is_only_native(struct tide_slice message);

/* Reads a message Histogram into *h, which borrows from sides. Returns TIDE_END if it has only
 * classic buckets. Errors: TIDE_ERR_CORRUPT with *why; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__family_histogram_read(struct tide_slice message,
                                                            struct tide__native_side sides[2],
                                                            struct tide_histogram *h,
                                                            const char **why);

#endif
