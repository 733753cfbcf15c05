/* The merged set, shared by the files that make and read it. */
#ifndef TIDE_SOURCE_MERGE_MERGE_PRIVATE_H
#define TIDE_SOURCE_MERGE_MERGE_PRIVATE_H

#include "tombstone_index_private.h"

#include "sample_fragments_private.h"

#include "tide/signal/query_memory.h"
#include "tide/source/merge.h"

#include <pthread.h>

/* One of the sets that were merged. Its series have the same order in the merged set, so a run of
 * merged series is a run of the input, too. */
struct tide__merge_input {
    struct tide_series_set *set;
    uint64_t index;
    uint32_t shard;
    bool by_labels, present; /* See tide_merge_input. */
    bool overrides;          /* Its downsampled data may override the samples of another input. */
    bool overridden;         /* The downsampled data of another input may override its samples. */
    bool is_remote;
    uint32_t precedence;
    bool stands_in;
    size_t end_row; /* From this row of the table on, it has no series. */
    uint32_t min_key, max_key;
    /* See tide_merge_input. NULL once the set is sorted, and after the first match. */
    const uint32_t *keys;
    const uint64_t *fingerprints;
    int64_t min_ms, max_ms, resolution_ms, samples_max_ms;
    bool omits_deleted; /* See tide_merge_input. */
    int64_t deleted_min_ms, deleted_max_ms;
    bool has_tombstones; /* Some may delete its samples. */
};

static inline bool tide__merge_may_delete(const struct tide_tombstone *t,
                                          const struct tide__merge_input *input)
{
    const bool is_omitted = input->omits_deleted && t->step_ms == 0 &&
                            t->min_ms <= input->deleted_min_ms &&
                            t->max_ms >= input->deleted_max_ms;

    return t->shard == input->shard && t->index > input->index && t->min_ms <= input->max_ms &&
           t->max_ms >= input->min_ms && !is_omitted;
}

static inline void tide__merge_hashes_forget(struct tide__merge_input *input)
{
    input->keys = NULL;
    input->fingerprints = NULL;
}

/* Returns how far beyond a time range an input is read. An interval overrides samples even if the
 * range covers only a part of it. */
static inline int64_t tide__merge_margin_ms(const struct tide__merge_input *input)
{
    return input->overrides ? TIDE_MERGE_RESOLUTION_MS_MAX : 0;
}

/* See prefetch.c. */
struct tide__merge_prefetcher {
    int64_t mint_ms, maxt_ms;
    bool plans; /* The set is for samples, not only for finding out which series have any. */
    /* Relaxed: a reader that misses a change only waits once more. */
    atomic_bool is_active;    /* A read has had to wait for a remote store. */
    atomic_size_t read_count; /* Series that were read in this pass. */
    pthread_mutex_t lock;     /* Guards the windows. It is held while one is filled. */
    struct tide__prefetch_window *current, *previous; /* May be NULL. */
};

/* Marks which of 64 consecutive merged series, a row of the table, one input has. */
struct tide__merge_word {
    uint64_t has; /* Bit i % 64 stands for series i. Never 0. */
    uint32_t input;
    uint32_t before; /* How many series the input has in earlier rows. */
};

struct tide__merge {
    struct tide_series_set base;
    uint64_t id; /* Unique in this process. */
    struct tide_slice tenant;
    uint64_t identity_seed;
    enum tide_merge_order order;
    struct tide_query_memory memory; /* Its arena, if it has one, holds the tombstones. */
    struct tide__merge_input *inputs;
    size_t input_count;
    struct tide__merge_prefetcher prefetcher;
    /* The table: a bit matrix of series and inputs, in compressed sparse rows. Row r has the words
     * from starts[r] to starts[r + 1] - 1, sorted by input. */
    size_t *starts;
    struct tide__merge_word *words;
    size_t start_capacity, word_capacity;
    struct tide_tombstone *tombstones; /* Only tombstones that may delete samples. */
    size_t tombstone_count;
    struct tide__tombstone_index tombstone_index;
    uint8_t tenant_bytes[];
};

/* Returns a word with the bits from low to high - 1, where low < high <= 64. */
static inline uint64_t tide__merge_bits(size_t low, size_t high)
{
    return UINT64_MAX >> (64 - (high - low)) % 64 << low % 64;
}

/* Returns the first series of the row after that of series i. */
static inline size_t tide__merge_next_row(size_t i)
{
    return (i | 63) + 1;
}

/* Returns the bits of the series from i to end - 1 in the row of series i. */
static inline uint64_t tide__merge_row_bits(size_t i, size_t end)
{
    return tide__merge_bits(i % 64, end < tide__merge_next_row(i) ? end % 64 : 64);
}

static inline bool tide__merge_has(const struct tide__merge_word *word, size_t i)
{
    return (word->has >> i % 64 & 1) != 0;
}

/* Returns how many series the input has before a bit of the word, which is 64 at most. */
static inline size_t tide__merge_rank(const struct tide__merge_word *word, size_t bit)
{
    return word->before +
           (bit == 0 ? 0 : (size_t)__builtin_popcountll(word->has & tide__merge_bits(0, bit)));
}

/* Makes room in the table. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__merge_table_grow(struct tide__merge *merge, size_t rows,
                                                       size_t words);
/* Writes the table, and sets the number of series and their order. Has the errors of
 * tide_merge_sets(). */
TIDE_CHECK_RESULT enum tide_err tide__merge_match(struct tide__merge *merge,
                                                  enum tide_merge_order order);
/* Makes a set of those series that have a sample in the range. Takes ownership of merge, also when
 * it fails. */
TIDE_CHECK_RESULT enum tide_err tide__merge_present(struct tide__merge *merge, int64_t mint_ms,
                                                    int64_t maxt_ms, struct tide_series_set **out);

/* The series that the inputs have of a run of merged series. */
struct tide__merge_ranges {
    struct tide__merge_range {
        uint32_t first, count;
    } * of;           /* One for each input. */
    uint32_t *inputs; /* The inputs whose count is not 0. */
    size_t count;
};
/* Call deinit also after a failure. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__merge_ranges_init(struct tide__merge_ranges *ranges,
                                                        const struct tide__merge *merge);
void tide__merge_ranges_deinit(struct tide__merge_ranges *ranges);
/* Finds the ranges of a run. Takes no time for inputs that have none of its series. */
void tide__merge_ranges_find(struct tide__merge_ranges *ranges, const struct tide__merge *merge,
                             size_t first, size_t count);
/* A reader calls the first before it reads a run of series, the second if an input has had to wait
 * for a remote store all the same, and the third afterwards. */
struct tide__prefetch_run {
    size_t first, count;
    const struct tide__merge_ranges *ranges;
    struct tide_series_prefetch wanted; /* Without a buffer. */
};
void tide__merge_prefetch(struct tide__merge *merge, const struct tide__prefetch_run *run);
void tide__merge_prefetch_missed(struct tide__merge *merge, const struct tide__prefetch_run *run);
void tide__merge_prefetch_done(struct tide__merge *merge, const struct tide__prefetch_run *run);
/* Frees what was prefetched, and ends the pass over the set. */
void tide__merge_prefetcher_reset(struct tide__merge_prefetcher *prefetcher);

/* Implements tide_series_set_ops.read. */
enum tide_err tide__merge_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch);

#endif
