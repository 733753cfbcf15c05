/* Summaries let a query over a long time range skip most of the samples.
 *
 * A block divides time into slices of equal length, and no chunk crosses the border of a slice. For
 * a long series of floats, the block also stores a summary. It has the first and the last sample of
 * the series, and for each slice:
 *
 *   - its state: the number of samples, and two flags for values that need a closer look;
 *   - the minimum and the maximum, unless the series never falls;
 *   - the sum, if the values are integers whose sum is exact in any order.
 *
 * A function such as max_over_time() or rate() does not need each sample of its window. It needs
 * the first, the last, their number, and one result for the rest. So only the slices in which a
 * window begins or ends have to be decoded:
 *
 *   slices    |   0   |   1   |   2   |   3   |   4   |   5   |
 *   window        (---------------------------------------]
 *   read from  chunks  <-------- the summary --------> chunks
 *
 * A query must give the same bits with and without summaries. That is the reason for the flags, and
 * for storing only exact sums. rate() must see each counter reset, so it decodes the slices in
 * which a value falls. All functions decode those with values that have no order, such as NaN.
 *
 * Summaries are optional. The writer leaves them out when they would take too much space, and the
 * reader does not use them when reading all samples is faster.
 *
 * write/summaries.c computes summaries, summary_page.c parses and finds them, and read_summaries.c
 * reads a series through one.
 * Layout: docs/format/block.md. Source: Moerkotte, "Small Materialized Aggregates" (VLDB 1998). */
#ifndef TIDE_BLOCK_QUERY_SUMMARY_PRIVATE_H
#define TIDE_BLOCK_QUERY_SUMMARY_PRIVATE_H

#include "read_private.h"

/* A column has one value for each slice, and is encoded like a chunk. */
#define TIDE__SUMMARY_SLICES_MAX TIDE_VALUES_MAX
/* With these limits, no arithmetic on the times and counts of a summary overflows. */
#define TIDE__SUMMARY_TIME_MS_MAX (INT64_C(1) << 61)
#define TIDE__SUMMARY_SAMPLES_MAX (1u << 28)

/* A flag that is due to a pair of neighbouring samples is set in the slices of both. */
enum tide__slice_flag {
    TIDE__SLICE_FALLS = 1,    /* A value is less than the one before it. */
    TIDE__SLICE_UNORDERED = 2 /* A value or its neighbour is NaN, a stale marker or -0. */
};

/* Describes the samples of one slice, or of all slices together. */
struct tide__slice_state {
    uint32_t samples;
    uint32_t flags; /* A set of tide__slice_flag. */
};
/* A file stores a state as one number: samples * TIDE__STATE_SAMPLE + flags. */
#define TIDE__STATE_SAMPLE 4u

enum tide__summary_column {
    TIDE__SUMMARY_MIN,
    TIDE__SUMMARY_MAX,
    TIDE__SUMMARY_SUM,
    TIDE__SUMMARY_COLUMNS
};
/* In the contents of a summary, bit n says that it has column n, and this bit that the series has
 * start timestamps. */
#define TIDE__SUMMARY_HAS_STARTS (1u << TIDE__SUMMARY_COLUMNS)

/* Returns the column that a reader needs, or TIDE__SUMMARY_COLUMNS if it needs none. */
static inline enum tide__summary_column tide__summary_column_for(enum tide_window_summary summary)
{
    switch (summary) {
    case TIDE_WINDOW_MIN:
        return TIDE__SUMMARY_MIN;
    case TIDE_WINDOW_MAX:
        return TIDE__SUMMARY_MAX;
    case TIDE_WINDOW_SUM:
        return TIDE__SUMMARY_SUM;
    default:
        return TIDE__SUMMARY_COLUMNS;
    }
}

/* Returns the minimum, maximum or sum of at least one value. NaN makes the result meaningless. */
double tide__summary_reduce(enum tide__summary_column column, const double *values, size_t count);

/* ---- Pages (page.c) ---- */

struct tide__series_summary {
    uint32_t series;
    struct tide__slice_state all; /* The state of all slices together. */
    uint32_t slices;
    bool has_starts;
    int64_t first_ms, last_ms;
    double first, last;
    double totals[TIDE__SUMMARY_COLUMNS];
    struct tide_slice states, columns[TIDE__SUMMARY_COLUMNS]; /* Encoded. A column may be empty. */
};

struct tide__summary_page {
    struct tide_cached_page base;
    size_t count;
    struct tide__series_summary summaries[];
};
extern const struct tide_page_type tide__summary_page_type;

/* These decode the states and a column of a summary, with an item for each slice. They cannot fail,
 * because parsing has decoded them before. The first and the last slice have samples. */
void tide__summary_decode_states(const struct tide__series_summary *summary,
                                 struct tide__slice_state *out);
void tide__summary_decode_column(const struct tide__series_summary *summary,
                                 enum tide__summary_column column, double *out);

/* Set table.block and table.root, which may be NULL, and zero the rest. One thread. */
struct tide__summary_cursor {
    struct tide__table_cursor table;
    struct tide__summary_page *page; /* May be NULL. */
    uint64_t offset;                 /* The page begins here. */
    size_t next;                     /* The index after the summary that was found last. */
    /* If not NULL, pages are read together with those for this set from `position` on. */
    const struct tide__block_set *set;
    size_t position;
};
/* Gets the summary of a series, or NULL if it has none. It is valid until the next call. Errors:
 * those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__summary_find(struct tide__summary_cursor *cursor,
                                                   uint32_t series,
                                                   const struct tide__series_summary **out,
                                                   struct tide_diag *diag);
/* Prefetches the summaries of the first of *count series of a set, from `first` on, like
 * tide__samples_prefetch(). The block has summaries. */
TIDE_CHECK_RESULT enum tide_err tide__summaries_prefetch(const struct tide__block_set *set,
                                                         size_t first, size_t *count,
                                                         struct tide_prefetch_buffer *buffer,
                                                         struct tide_diag *diag);
/* Releases all pages. The cursor can be used again. */
void tide__summary_cursor_release(struct tide__summary_cursor *cursor);

/* ---- Writing (write.c) ---- */

struct tide__new_chunk;

/* Zero it at first. One thread. */
struct tide__summaries_writer {
    struct tide__table_writer table;
    struct tide__table_entry entry; /* This describes the open page. */
    struct tide_buf staged, body, page;
    size_t page_count; /* Summaries in the open page, */
    uint32_t series;   /* and the last of them. */
    int64_t first_ms, last_ms;
    uint64_t stored_bytes;
};

/* Computes the summaries of a group from its encoded chunks, which are sorted by series and time.
 * So it does not matter whether they were encoded or copied. Errors: TIDE_ERR_NO_MEMORY;
 * TIDE_ERR_CORRUPT, a chunk cannot be decoded. */
TIDE_CHECK_RESULT enum tide_err tide__summaries_stage(struct tide__summaries_writer *w,
                                                      uint32_t first_series,
                                                      const struct tide__new_chunk *chunks,
                                                      size_t count, struct tide_buf *content);
/* Adds those of them for which the file has room, after the pages of the group were written.
 * Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__summaries_commit(struct tide__summaries_writer *w,
                                                       struct tide_page_writer *pages,
                                                       struct tide_diag *diag);
/* Writes the rest. *root borrows from the writer, and is empty if there are no summaries. */
TIDE_CHECK_RESULT enum tide_err tide__summaries_finish(struct tide__summaries_writer *w,
                                                       struct tide_page_writer *pages,
                                                       struct tide_slice *root,
                                                       struct tide_diag *diag);
void tide__summaries_writer_deinit(struct tide__summaries_writer *w);

/* ---- Reading (read.c). One thread. ---- */

struct tide__summary_reader;

/* Creates a reader for some windows and a time range. *out is NULL if summaries would not make
 * reading faster. Borrows the set and used_bytes, to which it adds the encoded bytes that it uses.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__summary_reader_new(const struct tide__block_set *set,
                                                         const struct tide_window_edges *edges,
                                                         int64_t mint_ms, int64_t maxt_ms,
                                                         uint64_t *used_bytes,
                                                         struct tide__summary_reader **out);
void tide__summary_reader_free(struct tide__summary_reader *r); /* NULL is allowed. */
/* Returns the memory of a reader and of the pages that it holds. NULL is allowed. */
uint64_t tide__summary_reader_bytes(const struct tide__summary_reader *r);
/* Prefetches what the reader will need for the first of *count series, from `first` on, unless
 * their summaries have flags or are missing. Reduces *count and has errors like
 * tide__samples_prefetch(). A reader for nothing else may have no used_bytes. */
TIDE_CHECK_RESULT enum tide_err tide__summary_reader_prefetch(const struct tide__summary_reader *r,
                                                              size_t first, size_t *count,
                                                              struct tide_prefetch_buffer *buffer);
/* Reads the series at a position of the set into the arena, as reduced samples. Leaves *out as it
 * is if the caller has to read the samples instead. Errors: those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__summary_read(struct tide__summary_reader *r, size_t position,
                                                   uint32_t series, struct tide_arena *arena,
                                                   struct tide_series_samples *out,
                                                   struct tide_diag *diag);

#endif
