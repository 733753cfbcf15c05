/* The decoders of log requests. Each passes the entries of a decompressed body to a batch, and
 * fails the batch if the body is malformed as a whole. They know nothing of HTTP. */
#ifndef TIDE_DISTRIBUTOR_LOGS_DECODERS_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_DECODERS_PRIVATE_H

#include "batch_private.h"
#include "tide/codec/protobuf.h"

/* What a URL says about lines and JSON documents. Everything is borrowed, and may be empty. */
struct tide__logs_params {
    struct tide_slice index;         /* For actions of _bulk that name none. */
    struct tide_slice time_field;    /* Replaces the usual fields with a document's time. */
    struct tide_slice label_fields;  /* Names of fields that become labels, separated by commas. */
    struct tide_labels extra_labels; /* In any order. */
};

typedef void (*tide__logs_decoder)(struct tide__logs_batch *batch, struct tide_slice body,
                                   const struct tide__logs_params *params);

#define TIDE__LOGS_DECODER(name)                                                                   \
    void name(struct tide__logs_batch *batch, struct tide_slice body,                              \
              const struct tide__logs_params *params)
TIDE__LOGS_DECODER(tide__logs_decode_loki_json);
TIDE__LOGS_DECODER(tide__logs_decode_loki_protobuf); /* It undoes the Snappy compression. */
TIDE__LOGS_DECODER(tide__logs_decode_otlp_json);
TIDE__LOGS_DECODER(tide__logs_decode_otlp_protobuf);
TIDE__LOGS_DECODER(tide__logs_decode_lines);
TIDE__LOGS_DECODER(
    tide__logs_decode_bulk); /* It writes the items of the response, with commas between. */

/* A field of a protobuf message. What its wire type does not have is 0 or empty. */
struct tide__logs_field {
    uint32_t number;
    uint64_t integer;
    struct tide_slice bytes;
};

/* Reads the next field. Returns false at the end, or if the batch has failed, as it does if the
 * message is malformed. */
static inline bool tide__logs_next_field(struct tide__logs_batch *batch, struct tide_wire *message,
                                         struct tide__logs_field *out)
{
    uint32_t tag = 0;
    bool ok;

    if (message->at == message->end || batch->err != TIDE_OK)
        return false;
    ok = tide_wire_tag(message, &tag);
    *out = (struct tide__logs_field){.number = TIDE_WIRE_FIELD(tag)};
    if (ok && (tag & 7) == TIDE_WIRE_BYTES)
        ok = tide_wire_bytes(message, &out->bytes);
    else if (ok && (tag & 7) == TIDE_WIRE_VARINT)
        ok = tide_wire_uvarint(message, &out->integer);
    else if (ok && (tag & 7) == TIDE_WIRE_64)
        ok = tide_wire_fixed64(message, &out->integer);
    else if (ok)
        ok = tide_wire_skip(message, tag);
    for (int i = 1; ok && (tag & 7) == TIDE_WIRE_32 && i <= 4; i++)
        out->integer = out->integer << 8 | message->at[-i];
    if (!ok)
        tide__logs_fail(batch,
                        tide_diag_err(batch->diag, TIDE_ERR_INVALID,
                                      "the protobuf message is malformed: %s", message->why));
    return ok;
}

/* Returns the bytes of the first field with this number, or an empty slice. */
static inline struct tide_slice tide__logs_field_bytes(struct tide__logs_batch *batch,
                                                       struct tide_slice bytes, uint32_t number)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__logs_field field;

    while (tide__logs_next_field(batch, &message, &field))
        if (field.number == number)
            return field.bytes;
    return (struct tide_slice){NULL, 0};
}

#endif
