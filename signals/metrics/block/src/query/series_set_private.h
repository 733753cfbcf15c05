/* The series that were selected in a block, and their labels. */
#ifndef TIDE_BLOCK_QUERY_SERIES_SET_PRIVATE_H
#define TIDE_BLOCK_QUERY_SERIES_SET_PRIVATE_H

#include "read_private.h"

/* Creates a set of series in the order of the block. Takes ownership of the content of `series`,
 * also on failure. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__set_new(struct tide_block *block, struct tide__ranges *series,
                                              struct tide__block_set **out);

/* ---- Labels (series_labels.c) ---- */

/* Each label of a series is usually on another page. */
#define TIDE__LABEL_CURSORS 8u

/* A label of the series that was read last. Neighbours have most labels in common. */
struct tide__last_label {
    uint32_t name;
    uint64_t value;       /* As in the column; 0 if the entry is not valid. */
    uint64_t fingerprint; /* 0 if it has not been computed. */
    struct tide__range pairs;
    struct tide_buf text; /* The name, and then the value. */
};

/* Reads the labels of one series after the other, and keeps the pages of the last one. It must not
 * move. One thread. */
struct tide__label_reader {
    struct tide__index_reader reader;
    const struct tide__block_set *set;
    size_t position; /* Of the current series, in the set. */
    uint32_t name;   /* The only name that is read, or TIDE__INDEX_NONE. */
    struct tide__btree_cursor series, names, pairs[TIDE__LABEL_CURSORS];
    struct tide_label *labels;
    struct tide__last_label *last; /* They own the texts of `labels`. */
    size_t capacity;               /* Of both. */
};
void tide__label_reader_init(struct tide__label_reader *lr, const struct tide__block_set *set,
                             struct tide_diag *diag);
void tide__label_reader_deinit(struct tide__label_reader *lr);
/* Moves lr->series to the series at a position of the set, and gets its row. */
TIDE_CHECK_RESULT enum tide_err tide__label_reader_seek(struct tide__label_reader *lr,
                                                        size_t position, uint32_t *row);
/* Gets the labels of a row of lr->series. They are valid until the next call. */
TIDE_CHECK_RESULT enum tide_err tide__label_reader_get(struct tide__label_reader *lr, uint32_t row,
                                                       struct tide_labels *out);

/* The functions of tide_series_set_ops. */
enum tide_err tide__set_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                               struct tide_labels *out);
enum tide_err tide__set_label_values(struct tide_series_set *set, size_t first, size_t count,
                                     struct tide_slice name, struct tide_slice *out);
enum tide_err tide__set_hashes(struct tide_series_set *set, size_t first, size_t count,
                               uint64_t seed, uint32_t *keys, uint64_t *fingerprints);
/* Frees what they have kept with the set. */
void tide__set_labels_free(struct tide__block_set *set);

#endif
