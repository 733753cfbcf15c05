/* Keys: the values of a label set, packed into bytes. Layout: docs/format/span-metrics.md. */
#ifndef TIDE_SPANMETRICS_KEY_PRIVATE_H
#define TIDE_SPANMETRICS_KEY_PRIVATE_H

#include "tide/labels/labels.h"
#include "tide/spanmetrics/deletion.h"
#include "tide/tracemodel/span.h"
#include "tide/tracemodel/span_metrics.h"

/* These numbers are stored. */
enum key_type { KEY_OPERATION, KEY_CALL };
enum connection {
    CONNECTION_DIRECT,
    CONNECTION_MESSAGING,
    CONNECTION_VIRTUAL,
    CONNECTION_DATABASE
};

/* Longer names and values are truncated. */
#define TIDE__NAME_BYTES_MAX TIDE_SPAN_LABEL_BYTES_MAX
#define TIDE__SERVICE_BYTES_MAX (1 + 2 * TIDE__NAME_BYTES_MAX)
#define TIDE__LABELS_BYTES_MAX                                                                     \
    (TIDE_SPAN_DIMENSIONS_MAX * (2 + TIDE_SPAN_DIMENSION_BYTES_MAX + TIDE__NAME_BYTES_MAX))
#define TIDE__KEY_BYTES_MAX (6 + 3 * TIDE__NAME_BYTES_MAX + TIDE__LABELS_BYTES_MAX)

/* OpenTelemetry identifies a service by both. The namespace may be empty. */
struct service {
    struct tide_slice name, name_space;
};

struct key {
    uint8_t type;
    uint8_t kind;   /* enum tide_span_kind, or enum connection for a call. */
    uint8_t status; /* enum tide_span_status; 0 for a call. */
    /* It counts what is beyond a limit. It has no name and no labels, and perhaps no service. */
    bool is_overflow;
    struct service service;   /* The client of a call. */
    struct tide_slice name;   /* The server of a call. */
    struct tide_slice labels; /* At most TIDE_SPAN_DIMENSIONS_MAX, from tide__label_pack(). */
};

/* Returns a text as it is in labels: truncated, and valid UTF-8. It is in `room`. */
struct tide_slice tide__name_pack(struct tide_slice name, uint8_t room[TIDE__NAME_BYTES_MAX]);
/* Returns a service as one text, which is in `room`. Without a namespace, that is its name. */
struct tide_slice tide__service_pack(struct service service, uint8_t room[TIDE__SERVICE_BYTES_MAX]);
struct service tide__service_unpack(struct tide_slice packed);

/* Writes a label unless its value is empty, and returns the number of bytes. The name has at most
 * TIDE_SPAN_DIMENSION_BYTES_MAX. */
size_t tide__label_pack(const char *name, struct tide_slice value, uint8_t *out);
/* Returns false at the end, or if the bytes are invalid; the reader has then failed. */
bool tide__label_next(struct tide_reader *labels, struct tide_label *out);

/* Returns the packed form, which is in `room`. */
struct tide_slice tide__key_pack(const struct key *key, uint8_t room[TIDE__KEY_BYTES_MAX]);
/* Returns false if the bytes are not a packed key. *out borrows from them. */
bool tide__key_unpack(struct tide_slice packed, struct key *out);

#endif
