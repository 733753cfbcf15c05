/* The index of a block, read in place: label names, label pairs, postings and series, each in a B+
 * tree. Names, pairs and series are numbered from 0 in sorted order. Layout:
 * docs/format/block-index.md. Threads: any, each with cursors of its own. */
#ifndef TIDE_BLOCK_INDEX_INDEX_PRIVATE_H
#define TIDE_BLOCK_INDEX_INDEX_PRIVATE_H

#include "btree_private.h"

/* Keeps the positions of postings below 2^63. */
#define TIDE__INDEX_SERIES_MAX 0x7fffffffu
#define TIDE__INDEX_PAIRS_MAX 0xfffffffeu
#define TIDE__INDEX_NONE 0xffffffffu

/* The columns of leaves. All but those of postings begin with the time range. */
enum {
    TIDE__TIMES_MIN = TIDE__COLUMNS_COMMON,
    TIDE__TIMES_LENGTH,
    TIDE__TIMES_GAP,
    TIDE__TIMES_END
};
enum { TIDE__SERIES_HASH = TIDE__TIMES_END, TIDE__SERIES_FINGERPRINT, TIDE__SERIES_LABELS };
enum {
    TIDE__SYMBOL_SERIES = TIDE__TIMES_END,
    TIDE__SYMBOL_FIRST,
    TIDE__SYMBOL_SKIPPED,
    TIDE__PAIR_COLUMNS,
    TIDE__NAME_FIRST_PAIR = TIDE__PAIR_COLUMNS,
    TIDE__NAME_PAIRS,
    TIDE__NAME_COLUMNS
};

struct tide__block_index {
    struct tide__btree names, pairs, postings, series;
    uint32_t name_count, pair_count, series_count;
    uint64_t seed_check; /* tide__index_seed_check() of the seed of the fingerprints. */
};

/* Parses the header of the index. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__index_open(struct tide__block_index *index,
                                                 struct tide_slice header, uint64_t series,
                                                 struct tide_diag *diag);
/* Also allowed for a zeroed index, and after an error of tide__index_open(). */
void tide__index_close(struct tide__block_index *index);
uint64_t tide__index_memory_bytes(const struct tide__block_index *index);
uint64_t tide__index_seed_check(uint64_t seed);
/* Checks that the trees are sorted and agree with each other. */
TIDE_CHECK_RESULT enum tide_err tide__index_verify(struct tide_block *block,
                                                   struct tide_diag *diag);

/* ---- Time ranges ---- */

/* When a series, or all series with a label, have samples. In a downsampled block, the times do not
 * include the offsets of the aggregates. */
struct tide__time_range {
    int64_t min_ms, max_ms;
    uint32_t gap_bits; /* Neighbouring samples are less than 2^gap_bits ms apart. */
};
/* Extends a range by the samples of another one. */
void tide__time_range_join(struct tide__time_range *range, const struct tide__time_range *other);
struct tide__time_range tide__time_range_read(const struct tide__btree_node *leaf, uint32_t row);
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
                                           const struct tide__time_range *range);

/* ---- Names and pairs ---- */

/* A label name or a label pair. */
struct tide__symbol {
    uint32_t id;
    struct tide_slice text; /* The name or the value. Valid while the cursor stays on its leaf. */
    uint32_t series;        /* How many have it, */
    struct tide__range extent; /* from the first to the last of them. */
    struct tide__time_range times;
    struct tide__range pairs; /* Names only. */
};
/* Returns whether `series` and `extent` do not determine which series have a pair. */
static inline bool tide__symbol_has_postings(const struct tide__symbol *pair)
{
    return pair->series > 2 && pair->series < pair->extent.end - pair->extent.first;
}
/* Returns whether the series of a pair also have its value in their own rows. Otherwise, reading
 * the labels of all series would need a page for each one if a label is unique and its values do
 * not fit into the cache. bytes_before is the length of all earlier values of the name. Long values
 * have a page nearly to themselves anyway, and all those of a series might not fit into one. */
static inline bool tide__value_is_inline(uint32_t series, size_t len, uint64_t bytes_before)
{
    return series <= 4 && len <= 1024 && bytes_before >= (256u << 10);
}
/* Reads a symbol with a cursor on the tree of names or of pairs. */
TIDE_CHECK_RESULT enum tide_err tide__symbol_read(struct tide__btree_cursor *cursor, uint32_t id,
                                                  struct tide__symbol *out);
/* Finds a name. out->id is TIDE__INDEX_NONE if no series has it. out->text is the given text. */
TIDE_CHECK_RESULT enum tide_err tide__index_name(const struct tide__index_reader *reader,
                                                 struct tide_slice text, struct tide__symbol *out);

/* ---- Series ---- */

/* Returns the column of a name in a leaf of series, or NULL if none of them has the label. Its
 * values are 0 for series without the label, and otherwise 1 + the rank of the value. */
const struct tide__packed *tide__label_column(const struct tide__btree_node *leaf, uint32_t name);
/* Gets the pair that a value of such a column stands for, or TIDE__INDEX_NONE. */
TIDE_CHECK_RESULT static inline enum tide_err
tide__label_pair(const struct tide__index_reader *reader, struct tide__range pairs, uint64_t value,
                 uint32_t *out)
{
    *out = value == 0 ? TIDE__INDEX_NONE : pairs.first + (uint32_t)value - 1;
    return value <= pairs.end - pairs.first ? TIDE_OK
                                            : tide__index_corrupt(reader, "a value is unknown");
}

/* Takes the value of a name from the text of a series, if it is the next one there. Otherwise
 * returns an empty slice. */
struct tide_slice tide__inline_value(struct tide_reader *text, uint32_t name);
/* Returns whether a leaf has the fingerprints of its series. */
static inline bool tide__has_fingerprints(const struct tide__btree_node *leaf)
{
    const struct tide__packed *column = &leaf->columns[TIDE__SERIES_FINGERPRINT];

    return (column->base | column->slope | column->width) != 0;
}

/* Tests the series in a row of a leaf. hashes may be NULL. */
enum tide__presence tide__series_test(const struct tide__time_filter *times,
                                      const struct tide_hash_range *hashes,
                                      const struct tide__btree_node *leaf, uint32_t row);

/* Receives the consecutive series `series`, which begin at a row of a leaf. TIDE_END ends the scan
 * without an error. */
typedef enum tide_err (*tide__series_visitor)(void *context, const struct tide__btree_node *leaf,
                                              uint32_t row, struct tide__range series);
/* Visits series in order, and reads their leaves ahead. */
TIDE_CHECK_RESULT enum tide_err tide__series_scan(const struct tide__index_reader *reader,
                                                  const struct tide__ranges *series,
                                                  tide__series_visitor visit, void *context);
/* Returns about how many nanoseconds a scan of one column takes. */
uint64_t tide__series_scan_cost(const struct tide__ranges *series);
/* Fills the empty `out` with the pairs of a name that series have, or with their names if name is
 * NULL. */
TIDE_CHECK_RESULT enum tide_err tide__series_symbols(const struct tide__index_reader *reader,
                                                     const struct tide__ranges *series,
                                                     const struct tide__symbol *name,
                                                     struct tide__ranges *out);

/* ---- Postings (postings.c) ---- */

/* Finds the candidates that have certain pairs. */
struct tide__postings_reader {
    struct tide__btree_cursor cursor;
    const struct tide__ranges *pairs; /* Those that will be requested, in increasing order. */
    const struct tide__ranges *candidates;
};
/* Borrows its arguments, and *postings must not move. Release postings->cursor afterwards. */
void tide__postings_begin(struct tide__postings_reader *postings,
                          const struct tide__index_reader *reader, const struct tide__ranges *pairs,
                          const struct tide__ranges *candidates);
/* Appends the candidates that have a pair, from the series `from` on, until `out` has ranges_max
 * ranges. Skips the postings between candidates. */
TIDE_CHECK_RESULT enum tide_err tide__postings_intersect(struct tide__postings_reader *postings,
                                                         const struct tide__symbol *pair,
                                                         uint32_t from, size_t ranges_max,
                                                         struct tide__ranges *out);

/* Zeroed, but for the fields of `tree` that its caller sets. */
struct tide__postings_writer {
    struct tide__btree_writer tree;
    struct tide_buf row;
    bool has_row;
    uint64_t key, last;      /* The first and the last position of the row. */
    uint64_t delta, repeats; /* Not yet in the row. */
};
void tide__postings_writer_deinit(struct tide__postings_writer *writer);
/* Adds the position pair * series of the block + series. Positions rise. */
TIDE_CHECK_RESULT enum tide_err tide__postings_write(struct tide__postings_writer *writer,
                                                     uint64_t position, struct tide_diag *diag);
/* Works like tide__btree_finish(). */
TIDE_CHECK_RESULT enum tide_err tide__postings_finish(struct tide__postings_writer *writer,
                                                      struct tide_buf *header,
                                                      struct tide_diag *diag);

/* ---- Selecting ---- */

/* Keeps the series that satisfy all matchers (matchers.c). */
TIDE_CHECK_RESULT enum tide_err tide__index_match(const struct tide__index_reader *reader,
                                                  const struct tide_matcher *matchers, size_t count,
                                                  struct tide__ranges *series);
/* Gets the series that satisfy the matchers of a selection, unless its time range misses the block.
 * The caller frees *out, also on failure. */
TIDE_CHECK_RESULT enum tide_err tide__index_candidates(const struct tide__index_reader *reader,
                                                       const struct tide_select *select,
                                                       struct tide__ranges *out);
/* Keeps the series in the time range and the range of hashes of a selection (select.c). May stop
 * when it has found `enough`. */
TIDE_CHECK_RESULT enum tide_err tide__index_filter(const struct tide__index_reader *reader,
                                                   const struct tide_select *select,
                                                   uint64_t enough, struct tide__ranges *series);
/* Returns the error that a caller of the library gets for err, and logs it if the block caused
 * it. */
enum tide_err tide__index_result(const struct tide__index_reader *reader, enum tide_err err);

#endif
