/* The index of a block, read in place: label names, label pairs, postings and series, each in a B+
 * tree. Names, pairs and series are numbered from 0 in sorted order. Layout:
 * docs/format/block-index.md. The streams of logs are series, too. Threads: any, each with cursors
 * of its own. */
#ifndef TIDE_BLOCKFILE_INDEX_H
#define TIDE_BLOCKFILE_INDEX_H

#include "tide/blockfile/btree.h"
#include "tide/labels/matcher.h"

/* Keeps the positions of postings below 2^63. */
#define TIDE_BLOCK_INDEX_SERIES_MAX 0x7fffffffu
#define TIDE_BLOCK_INDEX_PAIRS_MAX 0xfffffffeu
#define TIDE_BLOCK_INDEX_NONE 0xffffffffu

/* The columns of leaves. All but those of postings begin with the time range. */
enum {
    TIDE_BLOCK_TIMES_MIN = TIDE_BTREE_COLUMNS_COMMON,
    TIDE_BLOCK_TIMES_LENGTH,
    TIDE_BLOCK_TIMES_GAP,
    TIDE_BLOCK_TIMES_END
};
enum {
    TIDE_BLOCK_SERIES_HASH = TIDE_BLOCK_TIMES_END,
    TIDE_BLOCK_SERIES_FINGERPRINT,
    TIDE_BLOCK_SERIES_LABELS
};
enum {
    TIDE_BLOCK_SYMBOL_SERIES = TIDE_BLOCK_TIMES_END,
    TIDE_BLOCK_SYMBOL_FIRST,
    TIDE_BLOCK_SYMBOL_SKIPPED,
    TIDE_BLOCK_PAIR_COLUMNS,
    TIDE_BLOCK_NAME_FIRST_PAIR = TIDE_BLOCK_PAIR_COLUMNS,
    TIDE_BLOCK_NAME_PAIRS,
    TIDE_BLOCK_NAME_COLUMNS
};

struct tide_block_index {
    struct tide_btree names, pairs, postings, series;
    uint32_t name_count, pair_count, series_count;
    uint64_t seed_check; /* tide_block_index_seed_check() of the seed of the fingerprints. */
};

/* Parses the header of the index. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_block_index_open(struct tide_block_index *index,
                                                      struct tide_slice header, uint64_t series,
                                                      struct tide_diag *diag);
/* Also allowed for a zeroed index, and after an error of tide_block_index_open(). */
void tide_block_index_close(struct tide_block_index *index);
uint64_t tide_block_index_memory_bytes(const struct tide_block_index *index);
uint64_t tide_block_index_seed_check(uint64_t seed);
/* Checks that the trees are sorted and agree with each other. If has_entry_times is set, the series
 * together must have the time range of the block's entry. Errors with diag: TIDE_ERR_CORRUPT, those
 * of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err
tide_block_index_verify(struct tide_blockfile *block, bool has_entry_times, struct tide_diag *diag);

/* ---- Time ranges ---- */

/* When a series, or all series with a label, have samples. In a downsampled block, the times do not
 * include the offsets of the aggregates. */
struct tide_block_time_range {
    int64_t min_ms, max_ms;
    uint32_t gap_bits; /* Neighbouring samples are less than 2^gap_bits ms apart. */
};
/* Extends a range by the samples of another one. */
void tide_block_time_range_join(struct tide_block_time_range *range,
                                const struct tide_block_time_range *other);
struct tide_block_time_range tide_block_time_range_read(const struct tide_btree_node *leaf,
                                                        uint32_t row);

/* ---- Names and pairs ---- */

/* A label name or a label pair. */
struct tide_block_symbol {
    uint32_t id;
    struct tide_slice text;   /* The name or the value. Valid while the cursor stays on its leaf. */
    uint32_t series;          /* How many have it, */
    struct tide_range extent; /* from the first to the last of them. */
    struct tide_block_time_range times;
    struct tide_range pairs; /* Names only. */
};
/* Returns whether `series` and `extent` do not determine which series have a pair. */
static inline bool tide_block_symbol_has_postings(const struct tide_block_symbol *pair)
{
    return pair->series > 2 && pair->series < pair->extent.end - pair->extent.first;
}
/* Returns whether the series of a pair also have its value in their own rows. Otherwise, reading
 * the labels of all series would need a page for each one if a label is unique and its values do
 * not fit into the cache. bytes_before is the length of all earlier values of the name. Long values
 * have a page nearly to themselves anyway, and all those of a series might not fit into one. */
static inline bool tide_block_value_is_inline(uint32_t series, size_t len, uint64_t bytes_before)
{
    return series <= 4 && len <= 1024 && bytes_before >= (256u << 10);
}
/* Reads a symbol with a cursor on the tree of names or of pairs. */
TIDE_CHECK_RESULT enum tide_err tide_block_symbol_read(struct tide_btree_cursor *cursor,
                                                       uint32_t id, struct tide_block_symbol *out);
/* Finds a name. out->id is TIDE_BLOCK_INDEX_NONE if no series has it. out->text is the given text.
 */
TIDE_CHECK_RESULT enum tide_err tide_block_index_name(const struct tide_block_index_reader *reader,
                                                      struct tide_slice text,
                                                      struct tide_block_symbol *out);
/* Calls visit with symbols of a tree, until it returns TIDE_END or an error. Returns that. */
TIDE_CHECK_RESULT enum tide_err
tide_block_symbols_each(const struct tide_block_index_reader *reader, const struct tide_btree *tree,
                        const struct tide_ranges *ids,
                        enum tide_err (*visit)(void *, const struct tide_block_symbol *),
                        void *context);

/* ---- Series ---- */

/* Returns the column of a name in a leaf of series, or NULL if none of them has the label. Its
 * values are 0 for series without the label, and otherwise 1 + the rank of the value. */
const struct tide_packed *tide_block_label_column(const struct tide_btree_node *leaf,
                                                  uint32_t name);
/* Gets the pair that a value of such a column stands for, or TIDE_BLOCK_INDEX_NONE. */
TIDE_CHECK_RESULT static inline enum tide_err
tide_block_label_pair(const struct tide_block_index_reader *reader, struct tide_range pairs,
                      uint64_t value, uint32_t *out)
{
    *out = value == 0 ? TIDE_BLOCK_INDEX_NONE : pairs.first + (uint32_t)value - 1;
    return value <= pairs.end - pairs.first
               ? TIDE_OK
               : tide_block_index_corrupt(reader, "a value is unknown");
}

/* Takes the value of a name from the text of a series, if it is the next one there. Otherwise
 * returns an empty slice. */
struct tide_slice tide_block_inline_value(struct tide_reader *text, uint32_t name);
/* Returns whether a leaf has the fingerprints of its series. */
static inline bool tide_block_has_fingerprints(const struct tide_btree_node *leaf)
{
    const struct tide_packed *column = &leaf->columns[TIDE_BLOCK_SERIES_FINGERPRINT];

    return (column->base | column->slope | column->width) != 0;
}

/* Receives the consecutive series `series`, which begin at a row of a leaf. TIDE_END ends the scan
 * without an error. */
typedef enum tide_err (*tide_block_series_visitor)(void *context,
                                                   const struct tide_btree_node *leaf, uint32_t row,
                                                   struct tide_range series);
/* Visits series in order, and reads their leaves ahead. */
TIDE_CHECK_RESULT enum tide_err tide_block_series_scan(const struct tide_block_index_reader *reader,
                                                       const struct tide_ranges *series,
                                                       tide_block_series_visitor visit,
                                                       void *context);
/* Returns about how many nanoseconds a scan of one column takes. */
uint64_t tide_block_series_scan_cost(const struct tide_ranges *series);
/* Fills the empty `out` with the pairs of a name that series have, or with their names if name is
 * NULL. */
TIDE_CHECK_RESULT enum tide_err
tide_block_series_symbols(const struct tide_block_index_reader *reader,
                          const struct tide_ranges *series, const struct tide_block_symbol *name,
                          struct tide_ranges *out);

/* ---- Postings (postings.c) ---- */

/* Finds the candidates that have certain pairs. */
struct tide_block_postings_reader {
    struct tide_btree_cursor cursor;
    const struct tide_ranges *pairs; /* Those that will be requested, in increasing order. */
    const struct tide_ranges *candidates;
};
/* Borrows its arguments, and *postings must not move. Release postings->cursor afterwards. */
void tide_block_postings_begin(struct tide_block_postings_reader *postings,
                               const struct tide_block_index_reader *reader,
                               const struct tide_ranges *pairs,
                               const struct tide_ranges *candidates);
/* Appends the candidates that have a pair, from the series `from` on, until `out` has ranges_max
 * ranges. Skips the postings between candidates. */
TIDE_CHECK_RESULT enum tide_err
tide_block_postings_intersect(struct tide_block_postings_reader *postings,
                              const struct tide_block_symbol *pair, uint32_t from,
                              size_t ranges_max, struct tide_ranges *out);

/* Zeroed, but for the fields of `tree` that its caller sets. */
struct tide_block_postings_writer {
    struct tide_btree_writer tree;
    struct tide_buf row;
    bool has_row;
    uint64_t key, last;      /* The first and the last position of the row. */
    uint64_t delta, repeats; /* Not yet in the row. */
};
void tide_block_postings_writer_deinit(struct tide_block_postings_writer *writer);
/* Adds the position pair * series of the block + series. Positions rise. */
TIDE_CHECK_RESULT enum tide_err tide_block_postings_write(struct tide_block_postings_writer *writer,
                                                          uint64_t position,
                                                          struct tide_diag *diag);
/* Works like tide_btree_finish(). */
TIDE_CHECK_RESULT enum tide_err
tide_block_postings_finish(struct tide_block_postings_writer *writer, struct tide_buf *header,
                           struct tide_diag *diag);

/* ---- Selecting ---- */

/* Keeps the series that satisfy all matchers (matchers.c). */
TIDE_CHECK_RESULT enum tide_err tide_block_index_match(const struct tide_block_index_reader *reader,
                                                       const struct tide_matcher *matchers,
                                                       size_t count, struct tide_ranges *series);

#endif
