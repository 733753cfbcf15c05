/* Dictionary encoding of many label sets. Each name and value is written once and gets a number; a
 * label set is a list of pairs of numbers. Layout: docs/format/read-rpc.md. */
#ifndef TIDE_LABELS_LABEL_TABLE_H
#define TIDE_LABELS_LABEL_TABLE_H

#include "tide/labels/labels.h"

/* ---- Writing ---- */

struct tide_labels_encoder;
struct tide_labels_encoder *tide_labels_encoder_new(void); /* NULL: no memory. */
void tide_labels_encoder_free(struct tide_labels_encoder *encoder);
/* Copies one label set. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_labels_encoder_add(struct tide_labels_encoder *encoder,
                                                        struct tide_labels labels);
/* Returns how many bytes tide_labels_encoder_take() would append. */
size_t tide_labels_encoder_bytes(const struct tide_labels_encoder *encoder);
/* Returns the memory of the encoder, which remembers every text that it was given. */
size_t tide_labels_encoder_memory_bytes(const struct tide_labels_encoder *encoder);
/* Appends the label sets that were added since the last call. */
TIDE_CHECK_RESULT enum tide_err tide_labels_encoder_take(struct tide_labels_encoder *encoder,
                                                         struct tide_buf *out);

/* ---- Reading ---- */

struct tide_label_pair {
    uint32_t name, value;
};
/* The decoded label sets. A zeroed table is empty. */
struct tide_label_table {
    struct tide_slice *names, *values; /* By number. */
    size_t name_count, name_capacity;
    size_t value_count, value_capacity;
    struct tide_label_pair *pairs;
    size_t pair_count, pair_capacity;
    size_t *ends; /* Where the pairs of each label set end. */
    size_t series_count, series_capacity;
    bool borrows; /* Set by the caller: strings point into the messages, which outlive the table. */
    struct tide_arena *texts; /* NULL, or holds the texts. */
};
void tide_label_table_deinit(struct tide_label_table *table);
/* Returns the memory that the table uses, in bytes. */
size_t tide_label_table_bytes(const struct tide_label_table *table);
/* Adds the label sets of one message. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_label_table_add(struct tide_label_table *table,
                                                     struct tide_slice bytes);
/* Gets a label set. Its pairs are in arena. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_label_table_get(const struct tide_label_table *table,
                                                     size_t series, struct tide_arena *arena,
                                                     struct tide_labels *out);
/* Returns the value of a label, or an empty slice. */
struct tide_slice tide_label_table_value(const struct tide_label_table *table, size_t series,
                                         struct tide_slice name);

#endif
