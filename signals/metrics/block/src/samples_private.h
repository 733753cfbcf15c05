/* Pages of samples and of timestamp columns, and how readers get at them. Neighbouring series form
 * a group, whose chunks are divided into pages by time. Layout: docs/format/block.md. */
#ifndef TIDE_BLOCK_SAMPLES_PRIVATE_H
#define TIDE_BLOCK_SAMPLES_PRIVATE_H

#include "block_private.h"

#include "tide/block/times.h"
#include "tide/blockfile/prefetch_buffer.h"
#include "tide/chunk/histogram_read.h"

/* ---- Timestamp columns ---- */

/* A reference to a stored column is 1 + TIDE__PAGE_COLUMNS_MAX * its page + its index there. */
#define TIDE__PAGE_COLUMNS_MAX 128u
static inline uint32_t tide__column_page_of(uint32_t ref)
{
    return (ref - 1) / TIDE__PAGE_COLUMNS_MAX;
}

/* The timestamps of chunks. A regular column is described by its numbers. Others are stored once in
 * the block, and stay encoded in memory. In a page of samples, only ref and count are set for
 * those. */
struct tide__column {
    int64_t min_ms, max_ms;
    uint64_t step_ms;     /* Distance between all neighbours, or 0 if it varies. */
    const uint8_t *bytes; /* Only if step_ms is 0. */
    uint32_t ref;         /* Only in a page of samples; 0 if the column is regular. */
    uint16_t len;
    uint16_t count;
};

struct tide__column_page {
    struct tide_cached_page base;
    uint32_t count;
    struct tide__column columns[];
};
extern const struct tide_page_type tide__column_page_type;

/* Decodes the timestamps of a column, for which times_ms must have room. Cannot fail, because they
 * were decoded when their page was parsed. */
void tide__column_decode(const struct tide__column *column, int64_t *times_ms);

/* ---- Pages of samples ---- */

enum tide__chunk_kind {
    TIDE__CHUNK_FLOATS = 0,
    TIDE__CHUNK_HISTOGRAMS = 1,
    TIDE__CHUNK_STARTS = 2 /* A flag: start timestamps follow. */
};

struct tide__chunk {
    struct tide_slice bytes;
    uint32_t column; /* Floats only: index of the column in its page. */
    uint16_t count;
    uint8_t kind;
    bool is_random_access : 1; /* The bytes have the form of random_access.c. */
    bool rises : 1; /* Only if is_random_access: no value is less than the one before it. */
};

/* A parsed page. It is a single allocation. */
struct tide__page {
    struct tide_cached_page base;
    uint32_t first_series;
    uint32_t series;
    uint32_t column_count;
    uint32_t chunk_count;
    bool is_converted;
    /* A bit for each set that has read the page, by a hash of its id. Relaxed: only a hint. */
    _Atomic uint64_t readers;
    size_t content_bytes;
    uint32_t *first_chunks; /* series + 1 items. */
    struct tide__chunk *chunks;
    struct tide__column *columns;
    uint8_t *content; /* The bytes of the chunks: aligned, and followed by TIDE_VALUES_PAD. */
};
extern const struct tide_page_type tide__sample_page_type;

/* Allocates a page with the numbers of another one, and room for its arrays and content. Returns
 * NULL if there is no memory. */
struct tide__page *tide__page_new(const struct tide__page *like, size_t content_bytes);

/* A decoded chunk. The timestamps of floats are in their column. */
struct tide__decoded {
    bool has_histograms;
    bool has_starts;
    bool no_nan; /* No value is NaN. If false, there may or may not be one. */
    uint32_t count;
    int64_t times_ms[TIDE_VALUES_MAX]; /* Histograms only. */
    int64_t starts_ms[TIDE_VALUES_MAX];
};
/* Decodes a chunk. The bits of floats are written to bits, which must have room for all of them.
 * Histograms are only checked, in the arena. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__chunk_decode(const struct tide__chunk *chunk,
                                                   struct tide_arena *arena, uint64_t *bits,
                                                   struct tide__decoded *out);
/* Does the same for the histograms of a chunk that a read needs. Their timestamps go to the read,
 * and `out` gets the start timestamps of the whole chunk. */
TIDE_CHECK_RESULT enum tide_err tide__chunk_read_histograms(const struct tide__chunk *chunk,
                                                            struct tide_histogram_read *read,
                                                            struct tide__decoded *out);
/* Decodes the values of a chunk of floats, and sets *used to the bytes that they take. Errors:
 * TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__floats_decode(const struct tide__chunk *chunk, uint64_t *bits,
                                                    size_t *used);

/* ---- Pages that are read often (random_access.c) ---- */

/* A random-access chunk of up to this many values is an array of doubles. */
#define TIDE__RANDOM_ACCESS_PLAIN_MAX 8u

/* Copies a page, and changes its chunks so that single values can be decoded. Chunks for which that
 * is not possible stay as they are. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_convert(const struct tide__page *page,
                                                   struct tide__page **out);
/* Decode all or some values of a chunk with is_random_access set. */
void tide__random_access_decode(const struct tide__chunk *chunk, uint64_t *bits);
void tide__random_access_pick(const struct tide__chunk *chunk, const struct tide_value_picks *picks,
                              double *picked);

/* ---- The pages that a reader works on (pinned_pages.c) ---- */

struct tide__pinned {
    struct tide__page *page;
    bool whole; /* All its samples are within the time range. */
};

/* Pins the pages of one group in a time range, and the pages of columns that were used last. One
 * thread. */
struct tide__pins {
    int64_t mint_ms, maxt_ms;
    uint64_t set_id; /* The pages are read for this set. */
    /* Called before a page is read from the file, to prefetch it with others. May be NULL. */
    enum tide_err (*missed)(void *context, struct tide_diag *diag);
    void *context;
    /* Seeking pins no page. `pages` has an item for each page of the group, which is NULL until
     * tide__pins_page() is called for it. */
    bool is_lazy;

    uint32_t first_series, series; /* The group. series is 0 if there is none. */
    struct tide__pinned *pages;    /* In the order of time. */
    size_t page_count, page_capacity;
    uint64_t bytes; /* Memory of all pinned pages of samples and columns. */

    struct tide__table_cursor samples, columns;
    struct tide__column_slot {
        struct tide__column_page *page; /* NULL if the slot is free. */
        uint32_t number;
    } * slots; /* Indexed by the low bits of the number. */
    size_t slot_count;
    struct tide_cached_page **displaced; /* Pages that have lost their slot since the last seek. */
    size_t displaced_count, displaced_capacity;
};

/* Initialises pins for all times. Reads of the file obey the thread's current waiter. */
void tide__pins_init(struct tide__pins *pins, struct tide_block *block);
/* Releases all pages. The pins can be used again, also for another time range. */
void tide__pins_release(struct tide__pins *pins);
void tide__pins_deinit(struct tide__pins *pins);
/* Pins the group of a series. All pages and columns from earlier calls become invalid. Errors:
 * those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__pins_seek(struct tide__pins *pins, uint32_t series,
                                                struct tide_diag *diag);
/* Pins page i of the group of lazy pins, to read a series. Errors: those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__pins_page(struct tide__pins *pins, size_t i, uint32_t series,
                                                struct tide_diag *diag);
/* Returns whether tide__pins_seek() would have nothing to do. */
static inline bool tide__pins_are_at(const struct tide__pins *pins, uint32_t series)
{
    return series - pins->first_series < pins->series && pins->displaced_count == 0;
}
/* Gets the stored column that a column of a pinned page refers to. Errors: those of
 * tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__pins_column(struct tide__pins *pins,
                                                  const struct tide__column *reference,
                                                  const struct tide__column **out,
                                                  struct tide_diag *diag);

/* ---- Read-ahead (read_ahead.c) ---- */

/* The most series for which it makes sense to call tide__samples_prefetch(). */
#define TIDE__PREFETCH_SERIES_MAX 16384u

/* Prefetches the pages of samples and columns that the first of some series have in a time range.
 * Without a buffer, about cache_bytes_max of each go into the cache. Reduces *count to
 * the number of these series, at least 1. Errors: those of tide_prefetch_buffer_fill() and
 * tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide__samples_prefetch(struct tide_block *block,
                                                       const uint32_t *series, size_t *count,
                                                       struct tide_series_prefetch prefetch,
                                                       uint64_t cache_bytes_max,
                                                       struct tide_diag *diag);

#endif
