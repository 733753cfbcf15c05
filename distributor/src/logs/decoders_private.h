/* The decoders of log requests. Each passes the entries of a decompressed body to a batch, and
 * fails the batch if the body is malformed as a whole. They know nothing of HTTP. */
#ifndef TIDE_DISTRIBUTOR_LOGS_DECODERS_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_DECODERS_PRIVATE_H

#include "batch_private.h"

/* What a URL says about lines and JSON documents. Everything is borrowed, and may be empty. */
struct tide__logs_params {
    struct tide_slice index;         /* For actions of _bulk that name none. */
    struct tide_slice id;            /* Only a single document has an id. */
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
TIDE__LOGS_DECODER(tide__logs_decode_document); /* It writes the whole response. */

#endif
