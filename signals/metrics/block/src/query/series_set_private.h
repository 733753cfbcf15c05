/* The series that were selected in a block, and their labels. */
#ifndef TIDE_BLOCK_QUERY_SERIES_SET_PRIVATE_H
#define TIDE_BLOCK_QUERY_SERIES_SET_PRIVATE_H

#include "read_private.h"

#include "tide/blockfile/label_reader.h"

/* Creates a set of series in the order of the block. Takes ownership of the content of `series`,
 * also on failure. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__set_new(struct tide_block *block, struct tide_ranges *series,
                                              struct tide__block_set **out);

/* ---- Labels (series_labels.c) ---- */

/* Reads the labels of the series of a set. It must not move. One thread. */
struct tide__label_reader {
    struct tide_block_labels base;
    const struct tide__block_set *set;
    size_t position; /* The current series has this position in the set. */
    uint32_t name;   /* The only name that is read, or TIDE_BLOCK_INDEX_NONE. */
};
void tide__label_reader_init(struct tide__label_reader *lr, const struct tide__block_set *set,
                             struct tide_diag *diag);
/* Moves lr->series to the series at a position of the set, and gets its row. */
TIDE_CHECK_RESULT enum tide_err tide__label_reader_seek(struct tide__label_reader *lr,
                                                        size_t position, uint32_t *row);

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
