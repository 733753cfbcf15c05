/* Matrices, the values that evaluation passes between nodes. A matrix holds an expression's value
 * at all steps of the query. Its rows have one value for each step and a bitmap of the steps that
 * are present, so operators are loops over plain arrays. */
#ifndef TIDE_PROMQL_MATRIX_MATRIX_PRIVATE_H
#define TIDE_PROMQL_MATRIX_MATRIX_PRIVATE_H

#include "context/eval_private.h"

#include "tide/labels/labels.h"
#include "tide/model/histogram.h"
#include "tide/model/sample.h"
#include "tide/signal/query_memory.h"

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
     * for each step. Only the operator `split` returns such a matrix. */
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
/* Creates a matrix of one row without labels, which has these values at all steps. Errors: as
 * tide__matrix_new(). */
TIDE_CHECK_RESULT enum tide_err
tide__matrix_of_scalar(struct tide__eval *eval, const double *scalar, struct tide__matrix **out);
/* Frees a matrix. NULL is allowed. */
void tide__matrix_free(struct tide__matrix *m);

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

/* Merges rows that have equal labels and agree on dropping the metric name. Removes rows without
 * points and keeps the order. Errors: TIDE_ERR_EXECUTION with the message `conflict` if two such
 * rows have points at the same step; as tide__eval_no_memory(). */
#define TIDE__SAME_LABELS "vector cannot contain metrics with the same labelset"
TIDE_CHECK_RESULT enum tide_err tide__matrix_merge_same(struct tide__matrix *m,
                                                        const char *conflict);
/* Returns a matrix that may be changed: m itself, or a copy if m is cached. Takes ownership of
 * m. */
TIDE_CHECK_RESULT enum tide_err tide__matrix_own(struct tide__matrix *m, struct tide__matrix **out);
/* Must be called before an operation marks the metric names of all rows for removal, because rows
 * that differ only in this mark then become one. May replace *m, which has the steps of eval->grid.
 * The caller frees *m, also after a failure. Errors: those of tide__matrix_merge_same(). */
TIDE_CHECK_RESULT enum tide_err tide__matrix_merge_named(struct tide__matrix **m);
/* Copies the histograms of a segment into `arena`, and stores them in the row. */
TIDE_CHECK_RESULT enum tide_err tide__row_keep(struct tide__row *row,
                                               const struct tide__segment *segment,
                                               size_t step_count, struct tide_arena *arena);
/* Removes the points that are histograms. Returns true if there were any. Changes the row's
 * presence bits in place. */
bool tide__row_drop_histograms(struct tide__row *row, size_t step_count);
/* Removes rows without points. */
void tide__matrix_compact(struct tide__matrix *m);
/* Compares two rows by their labels, as qsort() wants it. A row whose metric name is to be removed
 * comes after one with the same labels whose name is not. */
int tide__rows_compare(const void *a, const void *b);
/* Sorts rows that way. Operators use it where the order of their operand's rows, which depends on
 * the source, would show in the result. */
void tide__rows_sort(struct tide__row *rows, size_t count);
/* Returns true if the expression determines the order of its rows, as sort() and topk() do. */
bool tide__is_ordered(const struct tide_expr *expr);
/* Makes a sorted copy of the names without duplicates, in the query's arena. */
TIDE_CHECK_RESULT enum tide_err tide__names_sorted(struct tide__eval *eval,
                                                   const struct tide_slice *names, size_t count,
                                                   struct tide_slice **out, size_t *out_count);
/* Appends labels in the form of Prometheus' errors: {__name__="x", a="b"}. */
void tide__labels_print(struct tide_labels labels, struct tide_buf *out);
/* Which labels tide__labels_filter() removes in addition. */
enum tide__drop { TIDE__DROP_NOTHING, TIDE__DROP_METADATA };
/* Copies to `pairs` the labels whose name is in `names` (if keep) or not in `names` (otherwise),
 * except those that `drop` removes. `pairs` needs room for labels.count. Returns the number of
 * labels. */
size_t tide__labels_filter(struct tide_labels labels, const struct tide_slice *names, size_t count,
                           bool keep, enum tide__drop drop, struct tide_label *pairs);
/* Sets a label in `pairs`, which are sorted and have room for one more. An empty value removes the
 * label. Returns the new number of labels. */
size_t tide__labels_set(struct tide_label *pairs, size_t count, struct tide_slice name,
                        struct tide_slice value);
bool tide__is_metric_name(struct tide_slice name);
/* Returns whether a label describes the metric: __name__, __type__ or __unit__. These take no part
 * in matching and grouping unless they are named, and go when the values change their meaning. */
bool tide__is_metadata_label(struct tide_slice name);

/* A hash table from label sets, each with a one-bit tag, to consecutive numbers. */
struct tide__label_map {
    struct tide__eval *eval;
    struct tide_query_memory memory; /* Owns the arrays. */
    uint32_t *slots;                 /* Index + 1 into the entries. 0 if the slot is free. */
    size_t slot_count;
    struct tide_labels *labels;
    uint64_t *hashes; /* Hashes of the labels. The lowest bit is the tag. */
    size_t count;
};
/* Creates a map with room for count_max entries. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__label_map_init(struct tide__label_map *map,
                                                     struct tide__eval *eval, size_t count_max);
void tide__label_map_deinit(struct tide__label_map *map); /* It may be zeroed. */
/* Makes room for count_max label sets, at least as many as there are. Errors: as
 * tide__label_map_init(). */
TIDE_CHECK_RESULT enum tide_err tide__label_map_grow(struct tide__label_map *map, size_t count_max);
/* Returns the number of a label set with its tag. A new one gets the number map->count had before
 * the call. The labels are borrowed. `hash` is that of the labels: tide__labels_hash(). */
uint32_t tide__label_map_put_hashed(struct tide__label_map *map, struct tide_labels labels,
                                    uint64_t hash, bool tag);
static inline uint32_t tide__label_map_put_tagged(struct tide__label_map *map,
                                                  struct tide_labels labels, bool tag)
{
    return tide__label_map_put_hashed(map, labels, tide__labels_hash(labels), tag);
}
static inline uint32_t tide__label_map_put(struct tide__label_map *map, struct tide_labels labels)
{
    return tide__label_map_put_tagged(map, labels, false);
}

#endif
