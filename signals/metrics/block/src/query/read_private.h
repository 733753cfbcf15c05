/* A set of series selected in a block, and the function that reads their samples. */
#ifndef TIDE_BLOCK_QUERY_READ_PRIVATE_H
#define TIDE_BLOCK_QUERY_READ_PRIVATE_H

#include "samples_private.h"

/* Bytes of the next chunk that are prefetched while one is decoded. */
#define TIDE__FETCH_BYTES_MAX 1536u

struct tide__block_set {
    struct tide_series_set base;
    uint64_t id; /* Unique within the process. */
    struct tide_block *block;
    struct tide_query_limits *limits;
    /* Above 0 only for a cursor: reading a series that may take more is TIDE_ERR_TOO_LARGE. */
    uint64_t series_bytes_max;
    size_t sets_in_turns; /* See tide_block_set_read_in_turns(). */
    atomic_bool failed;   /* Samples could not be read, and that has been logged. */
    struct tide_ranges series;
    uint64_t *sorted; /* Order key << 32 | series. NULL: the set has the order of the block. */
    _Atomic(struct tide__label_reader *) label_reader; /* Kept between calls, or NULL. */
    pthread_mutex_t lock;            /* Guards the next four. No other lock is taken under it. */
    struct tide__kept_value *values; /* The label values that callers were given. */
    size_t value_slots, value_count;
    struct tide_query_memory memory;
    uint32_t ends[]; /* For each range of series, the position in the set after it. */
};

/* Sets id, block and limits of a zeroed set. It takes a reference to the block. */
void tide__set_begin(struct tide__block_set *set, struct tide_block *block,
                     struct tide_query_limits *limits);
/* Gets the numbers in the block of `count` series of a set, beginning with `first`. */
void tide__set_numbers(const struct tide__block_set *set, size_t first, size_t count,
                       uint32_t *out);

/* Calls tide__samples_prefetch() for *count series of a set, beginning with `first`. */
TIDE_CHECK_RESULT enum tide_err tide__set_prefetch(const struct tide__block_set *set, size_t first,
                                                   size_t *count,
                                                   struct tide_series_prefetch prefetch,
                                                   struct tide_diag *diag);

/* ---- The samples of one series ---- */

/* The samples low … high-1 of a column. The other fields identify the column in its block, and stay
 * valid when memory is freed. There is no padding, so that ranges can be compared as bytes. */
struct tide__chunk_range {
    int64_t min_ms;
    uint64_t step_ms;
    uint32_t ref;
    uint16_t low, high;
};
struct tide__taken {
    const struct tide__column *column; /* NULL for histograms. */
    const struct tide__chunk *chunk;
};
struct tide__chunk_ranges {
    struct tide__chunk_range *of; /* In the order of their times. */
    struct tide__taken *taken;    /* The chunk of each range. */
    size_t count, capacity, taken_capacity;
};
static inline uint32_t tide__chunk_range_samples(const struct tide__chunk_range *range)
{
    return (uint32_t)(range->high - range->low);
}

/* Prefetches the chunk of range i, which is decoded next. Planning prefetched only its beginning.
 * Always inlined, because GCC removes calls of functions that do nothing but prefetch. */
static inline __attribute__((always_inline)) void
tide__chunk_range_fetch(const struct tide__chunk_ranges *ranges, size_t i)
{
    const struct tide_slice bytes =
        i < ranges->count ? ranges->taken[i].chunk->bytes : (struct tide_slice){NULL, 0};
    const size_t end = bytes.len < TIDE__FETCH_BYTES_MAX ? bytes.len : TIDE__FETCH_BYTES_MAX;

    for (size_t at = 128; at < end; at += 64)
        __builtin_prefetch(bytes.ptr + at);
}

/* Decodes the timestamps of range i. */
void tide__chunk_range_times(const struct tide__chunk_ranges *ranges, size_t i, int64_t *out);

/* ---- Timestamps that several series share (shared_timestamps.c) ---- */

/* An array that was built, and the ranges it was built from. */
struct tide__shared_times {
    uint64_t hash;
    const struct tide__chunk_range *ranges;
    size_t range_count; /* 0 if the entry is free. */
    const int64_t *times_ms;
    /* The index of each sample among all, and tide_series_samples.weights. NULL: the array has the
     * times of all samples. */
    const uint32_t *places, *weights;
    size_t count;
};
/* Series with one regular column of up to this many samples are short. */
#define TIDE__SHORT_SAMPLES_MAX 32u
#define TIDE__SHORT_SLOTS 64u

struct tide__times_memo {
    struct tide_arena *arena; /* Has the arrays. */
    struct tide__shared_times *slots;
    size_t slot_count, used;
    size_t made, found;    /* How often an array was built, and found again. */
    uint64_t column_bytes; /* Encoded size of the columns that arrays were built from. */
    /* The latest arrays of short series. Building them takes less time than searching `slots`. */
    struct tide__short_times {
        int64_t min_ms;
        uint64_t step_ms;
        size_t count; /* 0 if the entry is free. */
        const int64_t *times_ms;
    } shorts[TIDE__SHORT_SLOTS];
};
/* Returns the timestamps of a short series, or NULL if there is no memory. */
const int64_t *tide__short_times(struct tide__times_memo *memo, const struct tide__column *column);
/* Finds the array of the ranges, either that of all samples or that of the needed ones. If there is
 * none, *out is a free entry, whose hash is set, and range_count is 0. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__times_find(struct tide__times_memo *memo,
                                                 const struct tide__chunk_ranges *ranges, bool all,
                                                 struct tide__shared_times **out);
/* Remembers the array that the caller has put into a free entry. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__times_keep(struct tide__times_memo *memo,
                                                 const struct tide__chunk_ranges *ranges,
                                                 struct tide__shared_times *entry);
/* Returns whether hardly any series share timestamps. */
bool tide__times_are_unshared(const struct tide__times_memo *memo);
void tide__times_forget(struct tide__times_memo *memo);

/* ---- Reading only what is needed (read_window_edges.c) ---- */

/* Returns whether so many samples are omitted that this is faster than reading all. */
bool tide__edges_are_cheaper(const struct tide_window_edges *edges,
                             const struct tide__chunk_ranges *ranges, size_t samples);
/* Decodes the samples of a series that are needed. All its chunks have floats without start
 * timestamps. The values are allocated in `arena`, the timestamps with the memo. If it turns out
 * that most samples are needed, or that their sums would be rounded, out->count is 0, and the
 * caller should read all. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__edges_read(const struct tide_window_edges *edges,
                                                 const struct tide__chunk_ranges *ranges,
                                                 size_t samples, struct tide__times_memo *memo,
                                                 struct tide_arena *arena,
                                                 struct tide_series_samples *out);

/* ---- Reading ---- */

/* Reads series as described at tide_series_set_ops.read. The caller has allocated batch->series.
 * diag says why a page cannot be read. */
TIDE_CHECK_RESULT enum tide_err tide__block_read(struct tide__block_set *set, size_t first,
                                                 size_t count, int64_t mint_ms, int64_t maxt_ms,
                                                 struct tide_batch *batch, struct tide_diag *diag);
/* Adds to *size what tide__block_read() would return at most. It reads pages, but decodes no
 * values. */
TIDE_CHECK_RESULT enum tide_err tide__block_count(struct tide__block_set *set, size_t first,
                                                  size_t count, int64_t mint_ms, int64_t maxt_ms,
                                                  struct tide_read_size *size,
                                                  struct tide_diag *diag);
/* Chunks of floats without start timestamps, and the values of their ranges, one after the
 * other. */
struct tide__source_chunks {
    const struct tide__chunk_range *ranges;
    const struct tide__taken *taken;
    size_t count;
    const double *values;
};
/* Returns the chunks of the series that the last read with a batch got, which must have requested
 * all samples of one series. They are valid until the next read. count is 0 if they are not
 * available. */
struct tide__source_chunks tide__block_last_chunks(const struct tide_batch *batch);
/* Implements tide_series_set_ops.prefetch. */
void tide__block_prefetch(struct tide_series_set *set, size_t first, size_t count,
                          struct tide_series_prefetch prefetch);

#endif
