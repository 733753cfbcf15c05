/* Selects the series of a block by their times and keys. */
#ifndef TIDE_BLOCK_QUERY_TIME_FILTER_PRIVATE_H
#define TIDE_BLOCK_QUERY_TIME_FILTER_PRIVATE_H

#include "tide/block/block.h"
#include "tide/blockfile/index.h"

/* Removes the offset of its aggregate from a stored timestamp of a downsampled block. */
int64_t tide__time_unshifted(int64_t ts_ms);

/* The time range of a selection, for one block. */
struct tide__time_filter {
    int64_t mint_ms, maxt_ms;
    bool takes_none, takes_all;
    bool present;
    bool is_downsampled; /* The block is downsampled, */
    /* and the selection reads the aggregate in which all series have samples. */
    bool in_first_aggregate;
};
struct tide__time_filter tide__time_filter_of(const struct tide_block_info *info,
                                              const struct tide_select *select);
enum tide__presence { TIDE__ABSENT, TIDE__PRESENT, TIDE__UNCERTAIN };
/* Returns whether a selection takes the series of a time range. Only the samples can decide if it
 * is TIDE__UNCERTAIN. */
enum tide__presence tide__time_filter_test(const struct tide__time_filter *filter,
                                           const struct tide_block_time_range *range);

/* Tests the series in a row of a leaf. keys may be NULL. */
enum tide__presence tide__series_test(const struct tide__time_filter *times,
                                      const struct tide_key_range *keys,
                                      const struct tide_btree_node *leaf, uint32_t row);

/* ---- select.c ---- */

/* Gets the series that satisfy the matchers of a selection, unless its time range misses the block.
 * The caller frees *out, also on failure. */
TIDE_CHECK_RESULT enum tide_err tide__index_candidates(const struct tide_block_index_reader *reader,
                                                       const struct tide_select *select,
                                                       struct tide_ranges *out);
/* Removes the series that one of some tombstones matches. */
TIDE_CHECK_RESULT enum tide_err tide__index_hide(const struct tide_block_index_reader *reader,
                                                 const struct tide_tombstone *const *tombstones,
                                                 size_t count, struct tide_ranges *series);
/* Keeps the series in the time range and the range of keys of a selection (select.c). May stop
 * when it has found `enough`. */
TIDE_CHECK_RESULT enum tide_err tide__index_filter(const struct tide_block_index_reader *reader,
                                                   const struct tide_select *select,
                                                   uint64_t enough, struct tide_ranges *series);

#endif
