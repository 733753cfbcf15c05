/* The fragments of a series are the runs of its samples that several sources have. They are cut by
 * tombstones and then joined, in the same way for queries and for compaction. */
#ifndef TIDE_SOURCE_MERGE_SAMPLE_FRAGMENTS_PRIVATE_H
#define TIDE_SOURCE_MERGE_SAMPLE_FRAGMENTS_PRIVATE_H

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/model/source.h"

/* Initialise it with zeros, and free `of`. Fragments borrow their samples, and none is empty. */
struct tide__fragments {
    struct tide_series_samples *of;
    size_t count, capacity;
};

/* Returns the index of the first sample that is not before at_ms. */
static inline size_t tide__time_find(const struct tide_series_samples *samples, int64_t at_ms)
{
    size_t low = 0, high = samples->count;

    TIDE_SEARCH(low, high, mid, samples->times_ms[mid] < at_ms);
    return low;
}

/* Adds the samples from … end-1, if there are any. Errors: TIDE_ERR_NO_MEMORY. */
static inline enum tide_err tide__fragments_add(struct tide__fragments *fragments,
                                                const struct tide_series_samples *samples,
                                                size_t from, size_t end)
{
    struct tide_series_samples *fragment;

    if (from >= end)
        return TIDE_OK;
    if (fragments->count == fragments->capacity) {
        const enum tide_err err = tide_mem_grow((void **)&fragments->of, &fragments->capacity,
                                                fragments->count + 1, sizeof(*fragments->of));

        if (err != TIDE_OK)
            return err;
    }
    fragment = &fragments->of[fragments->count++];
    *fragment = (struct tide_series_samples){.times_ms = samples->times_ms + from,
                                             .values = samples->values + from,
                                             .count = end - from,
                                             .no_nan = samples->no_nan,
                                             .omitted = samples->omitted};
    if (samples->histograms != NULL)
        fragment->histograms = samples->histograms + from;
    if (samples->starts_ms != NULL)
        fragment->starts_ms = samples->starts_ms + from;
    if (samples->weights != NULL)
        fragment->weights = samples->weights + from;
    /* Samples are read again before a tombstone deletes a part of them. */
    TIDE_ASSERT(samples->omitted == 0 || end - from == samples->count);
    return TIDE_OK;
}

/* Removes the samples that a tombstone deletes from the fragments from `first` on. The caller has
 * checked its matchers. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__fragments_delete(struct tide__fragments *fragments,
                                                       size_t first,
                                                       const struct tide_tombstone *tombstone);
/* Removes the fragments from `first` on that the caller has emptied. Changes their order. */
void tide__fragments_drop_empty(struct tide__fragments *fragments, size_t first);
/* What the fragments of a series have, taken together. */
struct tide__summary {
    size_t values;
    uint64_t omitted;
    bool overlap; /* Some fragment does not follow the one before it. */
    bool histograms, starts, weights, no_nan;
};

/* Sorts the fragments by their first timestamps, and returns what they have. */
struct tide__summary tide__fragments_sort(struct tide__fragments *fragments);
/* Drops columns without an entry, so that the result does not show which samples have lost. */
void tide__samples_trim(struct tide_series_samples *samples);

/* Copies timestamps or values. Many fragments are too short for a call of memcpy() to pay off. */
static inline void tide__words_copy(void *to, const void *from, size_t count)
{
    if (count == 0 || count > 4) {
        memcpy(to, from, count * 8);
    } else if (count == 1) {
        memcpy(to, from, 8);
    } else { /* The two copies may overlap. */
        memcpy(to, from, 16);
        memcpy((char *)to + count * 8 - 16, (const char *)from + count * 8 - 16, 16);
    }
}

/* ---- Timestamps of several fragments ---- */

/* Samples from … from+count-1 of a fragment become samples to … to+count-1 of the series. */
struct tide__merge_run {
    uint32_t fragment;
    bool overlaps; /* There are samples at these timestamps already; the one that wins stays. */
    size_t from, to, count;
};
struct tide__merge_times {
    const int64_t *times_ms;
    size_t count;
    /* Those of fragments that follow one another, if any of them has some. Otherwise NULL. */
    const uint32_t *weights;
    const struct tide__merge_run *runs; /* NULL: the fragments follow one another. */
    size_t run_count;
};

/* Remembers merged timestamps, so that series whose fragments share timestamps get the same array.
 * Threads: one at a time. */
struct tide__merge_memo;
TIDE_CHECK_RESULT enum tide_err tide__merge_memo_new(size_t series, struct tide__merge_memo **out);
void tide__merge_memo_free(struct tide__merge_memo *memo); /* NULL is allowed. */
/* Forgets all results and frees their arrays. */
void tide__merge_memo_forget(struct tide__merge_memo *memo);
uint64_t tide__merge_memo_bytes(const struct tide__merge_memo *memo);
/* Merges the timestamps of at least two fragments, which are not empty and sorted by their first
 * timestamp. overlap: some fragment does not follow the one before it. *out lives until the memo
 * forgets. */
TIDE_CHECK_RESULT enum tide_err tide__merge_times(struct tide__merge_memo *memo,
                                                  const struct tide_series_samples *fragments,
                                                  size_t count, bool overlap,
                                                  const struct tide__merge_times **out);

/* Joins sorted fragments, whose timestamps are `times`. The values go to `values`, or to the arena
 * if that is NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__fragments_join(const struct tide__fragments *fragments,
                                                     const struct tide__summary *sum,
                                                     const struct tide__merge_times *times,
                                                     double *values, struct tide_arena *arena,
                                                     struct tide_series_samples *out);

#endif
