/* The merged set, shared by the files that make and read it. */
#ifndef TIDE_TIER_MERGE_PRIVATE_H
#define TIDE_TIER_MERGE_PRIVATE_H

#include "tide/tier/merge.h"

/* One of the sets that were merged. It has those of the merged series first … end-1 whose bit in
 * has is set, in the same order. So a run of merged series is a run of the part, too. */
struct tide__merge_part {
    struct tide_series_set *set;
    uint64_t index;
    uint32_t shard;
    bool hidden;     /* A tombstone may hide some of its samples. */
    bool present;    /* tide_merge_part.present. */
    bool overrides;  /* Its rows may take the place of what another part has. */
    bool overridden; /* The rows of another part may take the place of what it has. */
    uint32_t precedence;
    int64_t min_ms, max_ms, row_ms, samples_max_ms;
    size_t first, end;
    uint64_t *has;    /* Series i: bit i % 64 of word i / 64 - first / 64. NULL: it has all. */
    uint32_t *before; /* How many series it has before each word. */
};

/* The part that a merged series' labels are read from, and the series' place in the order. */
struct tide__merge_home {
    uint32_t part;
    uint32_t index;
    uint32_t key;
};

struct tide__merge {
    struct tide_series_set base;
    uint64_t id; /* Unique in this process. */
    struct tide_query_limits *limits;
    uint64_t charged;
    struct tide__merge_part *parts;
    size_t part_count;
    struct tide__merge_home *homes;
    struct tide_tombstone *tombstones; /* Only tombstones that may hide samples. */
    size_t tombstone_count;
    struct tide_arena *arena; /* Holds the tombstones. */
};

static inline bool tide__merge_part_has(const struct tide__merge_part *part, size_t i)
{
    if (i < part->first || i >= part->end)
        return false;
    return part->has == NULL || (part->has[i / 64 - part->first / 64] >> (i % 64) & 1) != 0;
}

/* Returns how many series the part has before the merged series i. */
static inline size_t tide__merge_part_at(const struct tide__merge_part *part, size_t i)
{
    size_t word;

    if (i <= part->first)
        return 0;
    if (i >= part->end)
        return part->set->count;
    if (part->has == NULL)
        return i - part->first;
    word = i / 64 - part->first / 64;
    return part->before[word] +
           (size_t)__builtin_popcountll(part->has[word] & ((UINT64_C(1) << i % 64) - 1));
}

/* Returns whether the tombstone is for the part: it has a later index of the same log. */
static inline bool tide__merge_hides(const struct tide_tombstone *tombstone,
                                     const struct tide__merge_part *part)
{
    return tombstone->shard == part->shard && tombstone->index > part->index;
}

/* Returns a time, moved by by_ms as far as there is room. */
static inline int64_t tide__time_moved(int64_t ts_ms, int64_t by_ms)
{
    int64_t sum_ms;

    return !__builtin_add_overflow(ts_ms, by_ms, &sum_ms) ? sum_ms
           : by_ms < 0                                    ? INT64_MIN
                                                          : INT64_MAX;
}

/* Implements tide_series_set_ops.read. */
enum tide_err tide__merge_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch);

/* ---- Timestamps of several pieces ---- */

/* Samples from … from+count-1 of a piece become samples to … to+count-1 of the series. */
struct tide__merge_run {
    uint32_t piece;
    bool again; /* There are samples at these timestamps already; the one that wins stays. */
    size_t from, to, count;
};
struct tide__merge_times {
    const int64_t *times_ms;
    size_t count;
    /* See struct tide_series_samples. */
    const uint32_t *places;
    size_t all_count;
    const struct tide__merge_run *runs; /* NULL: the pieces follow one another. */
    size_t run_count;
};

/* Remembers merged timestamps, so that series whose pieces share timestamps get the same array.
 * Threads: one at a time. */
struct tide__merge_memo;
TIDE_CHECK_RESULT enum tide_err tide__merge_memo_new(struct tide__merge_memo **out);
void tide__merge_memo_free(struct tide__merge_memo *memo); /* NULL is allowed. */
/* Forgets all results and frees their arrays. */
void tide__merge_memo_forget(struct tide__merge_memo *memo);
uint64_t tide__merge_memo_bytes(const struct tide__merge_memo *memo);
/* Merges the timestamps of at least two pieces, which are not empty and sorted by their first
 * timestamp. *out lives until the memo forgets. */
TIDE_CHECK_RESULT enum tide_err tide__merge_times(struct tide__merge_memo *memo,
                                                  const struct tide_series_samples *pieces,
                                                  size_t count,
                                                  const struct tide__merge_times **out);

#endif
