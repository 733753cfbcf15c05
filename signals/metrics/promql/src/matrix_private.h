/* Matrices, the values that evaluation passes between nodes. A matrix holds an expression's value
 * at all steps of the query. Its rows have one value for each step and a bitmap of the steps that
 * are present, so operators are loops over plain arrays. */
#ifndef TIDE_PROMQL_MATRIX_PRIVATE_H
#define TIDE_PROMQL_MATRIX_PRIVATE_H

#include "tide/labels/labels.h"
#include "tide/model/histogram.h"
#include "tide/model/sample.h"
#include "tide/signal/query_memory.h"

/* The evaluation of one query. See eval_private.h. */
struct tide__eval;

/* Steps in a word of a presence bitmap. Step s is bit (s % 64) of word (s / 64). */
#define TIDE__WORD_STEPS 64

static inline size_t tide__word_count(size_t step_count)
{
    return (step_count + TIDE__WORD_STEPS - 1) / TIDE__WORD_STEPS;
}
static inline bool tide__bit(const uint64_t *words, size_t step)
{
    return (words[step / TIDE__WORD_STEPS] >> (step % TIDE__WORD_STEPS)) & 1;
}
static inline void tide__bit_set(uint64_t *words, size_t step)
{
    words[step / TIDE__WORD_STEPS] |= (uint64_t)1 << (step % TIDE__WORD_STEPS);
}
static inline void tide__bit_clear(uint64_t *words, size_t step)
{
    words[step / TIDE__WORD_STEPS] &= ~((uint64_t)1 << (step % TIDE__WORD_STEPS));
}
static inline void tide__bit_assign(uint64_t *words, size_t step, bool on)
{
    if (on)
        tide__bit_set(words, step);
    else
        tide__bit_clear(words, step);
}
/* Returns the valid bits of the last word. Bits beyond step_count are always 0, so whole words can
 * be counted and compared. */
static inline uint64_t tide__last_word_mask(size_t step_count)
{
    size_t rest = step_count % TIDE__WORD_STEPS;

    return rest == 0 ? UINT64_MAX : ((uint64_t)1 << rest) - 1;
}
static inline bool tide__any_present(const uint64_t *words, size_t word_count)
{
    for (size_t i = 0; i < word_count; i++)
        if (words[i] != 0)
            return true;
    return false;
}

/* Consecutive steps that are present, from `first` to end - 1. */
struct tide__run {
    size_t first, end;
};
/* Returns the first step from `from` on whose bit is `bit`, or step_count. */
static inline size_t tide__next_step(const uint64_t *words, size_t from, size_t step_count,
                                     bool bit)
{
    while (from < step_count) {
        const uint64_t word = words[from / TIDE__WORD_STEPS];
        const uint64_t rest = (bit ? word : ~word) >> (from % TIDE__WORD_STEPS);

        if (rest != 0) {
            from += (size_t)__builtin_ctzll(rest);
            break;
        }
        from += TIDE__WORD_STEPS - from % TIDE__WORD_STEPS;
    }
    return from < step_count ? from : step_count;
}
/* Finds the next run of present steps. *run is the run before, or zero at the beginning. Returns
 * false if there is none. */
static inline bool tide__next_run(const uint64_t *words, size_t step_count, struct tide__run *run)
{
    run->first = tide__next_step(words, run->end, step_count, true);
    run->end = tide__next_step(words, run->first, step_count, false);
    return run->first < step_count;
}
/* Marks the steps of a run. Returns false, and marks none, if one of them is present already. */
static inline bool tide__mark_run(uint64_t *words, struct tide__run run)
{
    const size_t first = run.first / TIDE__WORD_STEPS, end = tide__word_count(run.end);

    for (int marks = 0; marks < 2; marks++) {
        for (size_t w = first; w < end; w++) {
            uint64_t mask = w + 1 == end ? tide__last_word_mask(run.end) : UINT64_MAX;

            if (w == first)
                mask &= UINT64_MAX << (run.first % TIDE__WORD_STEPS);
            if (marks)
                words[w] |= mask;
            else if ((words[w] & mask) != 0)
                return false;
        }
    }
    return true;
}

/* Sets the bits of `to` from `at` on that are set in the `count` bits of `from`. */
static inline void tide__bits_add(uint64_t *to, size_t at, const uint64_t *from, size_t count)
{
    const size_t shift = at % TIDE__WORD_STEPS;

    to += at / TIDE__WORD_STEPS;
    for (size_t w = 0; w < tide__word_count(count); w++) {
        const uint64_t carry = shift == 0 ? 0 : from[w] >> (TIDE__WORD_STEPS - shift);

        to[w] |= from[w] << shift;
        if (carry != 0)
            to[w + 1] |= carry;
    }
}
static inline size_t tide__bits_count(const uint64_t *words, size_t word_count)
{
    size_t count = 0;

    for (size_t w = 0; w < word_count; w++)
        count += (size_t)__builtin_popcountll(words[w]);
    return count;
}

/* The steps of a row outside of which it has no points: `count` steps from `first` on. The arrays
 * are as in struct tide__row, but begin at step `first`. So a series that lives for a short time
 * costs only its own steps. */
struct tide__segment {
    size_t first, count;
    const double *values;
    const uint64_t *present;
    const struct tide_histogram *const *histograms;
};
static inline bool tide__segment_has_points(const struct tide__segment *segment)
{
    return tide__any_present(segment->present, tide__word_count(segment->count));
}

/* One series of a matrix. */
struct tide__row {
    /* All labels. They include the metric name even if drop_name is set, because names are removed
     * only at the end of the query ("delayed name removal"). They live as long as the query. */
    struct tide_labels labels;
    bool drop_name;
    uint32_t point_count; /* Only in a sparse matrix. */
    double *values;       /* step_count values, undefined where absent. */
    union {
        uint64_t *present;       /* A bitmap of word_count words. */
        const int64_t *times_ms; /* In a sparse matrix. */
    };
    /* NULL if all points are floats. Otherwise one entry for each step: NULL for a float, undefined
     * where absent. Rows may share the array and the histograms, so neither may be changed. They
     * live as long as the query. */
    const struct tide_histogram *const *histograms;
};
/* Returns the histogram at a step, or NULL if the point is a float. The point must be present. */
static inline const struct tide_histogram *tide__row_histogram(const struct tide__row *row,
                                                               size_t step)
{
    return row->histograms == NULL ? NULL : row->histograms[step];
}
/* Returns the segment of a row of a dense matrix. It begins at a whole word of steps. */
struct tide__segment tide__row_segment(const struct tide__row *row, size_t step_count);

/* A matrix has one owner. tide__matrix_free() frees it and returns its memory to the query's
 * limits. */
struct tide__matrix {
    struct tide__eval *eval;
    size_t step_count;
    size_t word_count;
    size_t row_count; /* Number of used rows. The code that fills the matrix may lower it. */
    size_t row_capacity;
    struct tide__row *rows;
    bool cached; /* The matrix is cached and will be used again. It must not be changed. */
    /* The arrays of each row have point_count entries, one for each of its points, instead of one
     * for each step. Only tide__eval_intervals() returns such a matrix; operators never get one. */
    bool is_sparse;
    struct tide_query_memory memory; /* Rows may have their values in its arena and its blocks. */

    /* Private to matrix.c and matrix_sparse_private.h. */
    void *block;
    void **blocks; /* If it is sparse: the values of each row. */
    size_t block_count, block_capacity;
};

/* Creates a matrix with the steps of the query's current grid. Nothing is present, the values are
 * undefined and the labels empty. row_count may be an upper bound; lower matrix->row_count
 * afterwards.
 * Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__matrix_new(struct tide__eval *eval, size_t row_count,
                                                 struct tide__matrix **out);
/* Creates a matrix of rows that exist. On success it takes over the array, and the memory with
 * their values. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__matrix_of_rows(struct tide__eval *eval,
                                                     struct tide__row *rows, size_t row_count,
                                                     struct tide_query_memory *memory,
                                                     struct tide__matrix **out);
/* Appends rows to a matrix that was created without any. Errors: as tide__matrix_new(). */
TIDE_CHECK_RESULT enum tide_err tide__matrix_append(struct tide__matrix *m,
                                                    const struct tide__row *rows, size_t count);
/* Frees a matrix. NULL is allowed. */
void tide__matrix_free(struct tide__matrix *m);

/* Allocates memory that lives as long as the query and is charged to its limits. Here and elsewhere
 * in the evaluator, that means until the end of the interval if the steps are split
 * (split_by_interval_private.h). Returns NULL if there is none or the limit is reached; then return
 * tide__eval_no_memory(eval). Only the thread that evaluates the tree may call this, not the
 * functions that run in worker threads. */
void *tide__eval_alloc(struct tide__eval *eval, size_t bytes);
/* Does the same for statistics and annotations that outlive all intervals. */
void *tide__eval_alloc_lasting(struct tide__eval *eval, size_t bytes);
bool tide__eval_over_limit(struct tide__eval *eval);
static inline enum tide_err tide__eval_no_memory(struct tide__eval *eval)
{
    return tide__eval_over_limit(eval) ? TIDE_ERR_LIMIT : TIDE_ERR_NO_MEMORY;
}
/* Sets the error message of the query, if it has none yet, and returns err. */
enum tide_err tide__eval_fail(struct tide__eval *eval, enum tide_err err, const char *format, ...)
    TIDE_PRINTF(3, 4);
/* Checks the deadline and cancellation. Called once for each batch of rows. Errors:
 * TIDE_ERR_TIMEOUT, TIDE_ERR_CANCELED. */
TIDE_CHECK_RESULT enum tide_err tide__eval_check(struct tide__eval *eval);

/* Returns a hash of the labels for hash tables. */
uint64_t tide__labels_hash(struct tide_labels labels);
/* Adds a pair to the hash of the pairs before it. It begins with 0. The arguments are the hashes of
 * the name and the value: tide_hash64() with seed 0. */
static inline uint64_t tide__pair_hash(uint64_t before, uint64_t name, uint64_t value)
{
    const uint64_t prime = 0x9e3779b97f4a7c15ULL;

    before = (before ^ name) * prime;
    before = (before ^ before >> 32 ^ value) * prime;
    return before ^ before >> 32;
}

#endif
