/* Reads the labels of series from the index of a block. Errors: those of tide_block_index_reader.
 */
#ifndef TIDE_BLOCKFILE_LABEL_READER_H
#define TIDE_BLOCKFILE_LABEL_READER_H

#include "tide/blockfile/index.h"

/* Each label of a series is usually on another page. */
#define TIDE_BLOCK_LABEL_CURSORS 8u

/* A label of the series that was read last. Neighbours have most labels in common. */
struct tide_block_last_label {
    uint32_t name;
    uint64_t value;       /* As in the column; 0 if the entry is not valid. */
    uint64_t fingerprint; /* 0 if it has not been computed. */
    struct tide_range pairs;
    struct tide_buf text; /* The name, and then the value. */
};

/* Reads the labels of one series after the other, and keeps the pages of the last one. Its user may
 * tell the cursors what to read ahead. It must not move. One thread. */
struct tide_block_labels {
    struct tide_block_index_reader reader;
    struct tide_btree_cursor series, names, pairs[TIDE_BLOCK_LABEL_CURSORS];
    struct tide_label *labels;
    struct tide_block_last_label *last; /* They own the texts of `labels`. */
    size_t capacity;                    /* Both arrays have this capacity. */
};
void tide_block_labels_init(struct tide_block_labels *lr, struct tide_block_index_reader reader);
void tide_block_labels_deinit(struct tide_block_labels *lr);
/* Gets the labels of a row of lr->series. They are valid until the next call. */
TIDE_CHECK_RESULT enum tide_err tide_block_labels_get(struct tide_block_labels *lr, uint32_t row,
                                                      struct tide_labels *out);

/* Gets the pairs of a column's name, and leaves `names` on it. */
TIDE_CHECK_RESULT enum tide_err tide_block_label_name_seek(struct tide_btree_cursor *names,
                                                           const struct tide_packed *column,
                                                           uint32_t *row, struct tide_range *pairs);
/* Gets the value of a pair, which is valid while the cursor stays on its leaf. */
TIDE_CHECK_RESULT enum tide_err tide_block_label_value_read(struct tide_btree_cursor *cursor,
                                                            uint32_t pair, struct tide_slice *out);

#endif
