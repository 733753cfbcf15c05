/* Accumulators: the running state of one group of an aggregation at every step. Threads that work
 * on the same aggregation exchange and merge accumulators. */
#ifndef TIDE_PROMQL_AGGREGATE_AGGREGATE_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_AGGREGATE_PRIVATE_H

#include "exact_sum_histogram_private.h"
#include "exact_sum_private.h"
#include "partial_quantile_private.h"
#include "stream/stream_private.h"

/* The native histograms of a group at one step, for sum and avg. */
struct tide__native {
    struct tide__exact_hist sum;
    /* The first of the metric names, for the annotation about bucket schemas. */
    struct tide_slice name;
};

/* The state of one group at every step. It is a function of the set of values that were added:
 * neither their order matters nor how they were divided among accumulators. tide__accumulator_new()
 * creates the members that the operator needs. */
struct tide__accumulator {
    uint64_t *present;         /* One bit for each step. */
    double *n;                 /* count, avg, stddev, stdvar: the number of values. */
    double *extreme;           /* min, max. NaN at steps that are not present. */
    struct tide_exact sum;     /* sum, avg, stddev, stdvar. */
    struct tide_exact squares; /* stddev, stdvar: the sum of the squares. */
    /* sum, avg: NULL if there are no histograms. Otherwise one entry for each step, NULL where the
     * group has no histogram. The members above then cover the floats only. */
    struct tide__native **native;
    struct tide__rank_set **ranked; /* quantile: the values at each step, NULL where absent. */
    struct tide_arena *arena;       /* quantile: the memory of these values. */
};

/* Returns whether the states of an aggregation are groups, not rows. */
static inline bool tide__has_groups(enum tide_aggregate op)
{
    return op < TIDE_AGG_TOPK || op == TIDE_AGG_QUANTILE;
}

/* Return which members an operator needs. */
static inline bool tide__accumulator_has_squares(enum tide_aggregate op)
{
    return op == TIDE_AGG_STDDEV || op == TIDE_AGG_STDVAR;
}
static inline bool tide__accumulator_has_sum(enum tide_aggregate op)
{
    return op == TIDE_AGG_SUM || op == TIDE_AGG_AVG || tide__accumulator_has_squares(op);
}
static inline bool tide__accumulator_has_count(enum tide_aggregate op)
{
    return op == TIDE_AGG_COUNT || op == TIDE_AGG_AVG || tide__accumulator_has_squares(op);
}

/* A group of an aggregation. */
struct tide__group {
    struct tide_labels labels;
    uint64_t hash; /* The hash of the labels. It and has_accumulator are for streaming.c only. */
    struct tide__accumulator accumulator; /* Valid if has_accumulator is set. */
    bool drop_name;
    bool has_accumulator;
};

/* Receives all groups of an aggregation, whose accumulators are not finished. It may sort them. */
struct tide__groups_sink {
    void *context;
    enum tide_err (*take)(void *context, struct tide__group **groups, size_t count);
};

/* In the functions below, `param` has the number that the aggregation takes, for each step. It is
 * NULL if there is none. */

/* Adds up the rows of a stream, and passes the groups to a sink. Closes the stream. */
TIDE_CHECK_RESULT enum tide_err tide__aggregate_stream(struct tide__eval *eval,
                                                       const struct tide_expr *expr,
                                                       struct tide__stream *stream,
                                                       struct tide__groups_sink sink);
/* Makes a matrix with one row for each group, sorted by labels. Sorts `groups`, too. */
TIDE_CHECK_RESULT enum tide_err
tide__groups_finish(struct tide__eval *eval, const struct tide_expr *expr, const double *param,
                    struct tide__group **groups, size_t count, struct tide__matrix **out);
/* Computes topk, bottomk, limitk, limit_ratio, quantile and count_values, which need the whole
 * matrix. Takes ownership of m. */
TIDE_CHECK_RESULT enum tide_err tide__aggregate_grouped(struct tide__eval *eval,
                                                        const struct tide_expr *expr,
                                                        const double *param, struct tide__matrix *m,
                                                        struct tide__matrix **out);

/* ---- Quantiles (quantile.c) ---- */

/* Passes the groups of the aggregation quantile to a sink. Takes ownership of m. */
TIDE_CHECK_RESULT enum tide_err tide__quantile_groups(struct tide__eval *eval,
                                                      const struct tide_expr *expr,
                                                      const double *param, struct tide__matrix *m,
                                                      struct tide__groups_sink sink);
/* Sets the values of all rows of m, which has a row with the present steps of each group. Errors:
 * TIDE_ERR_TOO_LARGE if the values that the groups have kept do not suffice. */
TIDE_CHECK_RESULT enum tide_err tide__quantile_finish(struct tide__eval *eval, const double *param,
                                                      struct tide__group *const *groups,
                                                      struct tide__matrix *m);

/* ---- Floats. The functions that return bool return false if there is no memory. ---- */

/* Creates an empty accumulator, whose memory comes from `arena`, also later. */
bool tide__accumulator_new(enum tide_aggregate op, size_t step_count, struct tide_arena *arena,
                           struct tide__accumulator *accumulator);
/* Adds the values of one series as floats. */
bool tide__accumulator_add(enum tide_aggregate op, struct tide__accumulator *accumulator,
                           const struct tide__segment *row);
/* Adds the steps [from, from + count) of `other` to the steps of `cell` from `at` on. To copy them,
 * add them to an empty accumulator. */
bool tide__accumulator_merge(enum tide_aggregate op, struct tide__accumulator *accumulator,
                             size_t at, const struct tide__accumulator *other, size_t from,
                             size_t count);
/* Replaces *extreme by v if v is lower (min) or higher (max). -0 is lower than 0, and any number
 * replaces NaN. */
void tide__accumulator_extreme(enum tide_aggregate op, double *extreme, double v);
/* Writes the results of an accumulator to `out` at the steps that are present. */
void tide__accumulator_finish(enum tide_aggregate op, const struct tide__accumulator *accumulator,
                              size_t step_count, double *out);

/* Appends the steps [from, from + count) of an accumulator to `out`. Steps without points take one
 * byte. */
void tide__accumulator_write(enum tide_aggregate op, const struct tide__accumulator *accumulator,
                             size_t from, size_t count, struct tide_buf *out);
/* Reads `count` steps that were written for the same operator. Adds the first of them to step `at`
 * of an accumulator, and so on, but only to its steps from `first` to end - 1. Checks all bytes,
 * which may come from another process. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__accumulator_read(enum tide_aggregate op,
                                                       struct tide__accumulator *accumulator,
                                                       size_t first, size_t end, int64_t at,
                                                       size_t count, struct tide_reader *in);

/* Returns whether the states of an accumulator can be written as columns: it has neither histograms
 * nor sums that exceed the levels. */
bool tide__accumulator_has_columns(const struct tide__accumulator *accumulator);
/* Appends all steps as columns. */
void tide__accumulator_write_columns(const struct tide__accumulator *accumulator, size_t step_count,
                                     struct tide_buf *out);
/* Does the same as tide__accumulator_read() with columns. Uses `scratch` during the call. */
TIDE_CHECK_RESULT enum tide_err
tide__accumulator_read_columns(enum tide_aggregate op, struct tide__accumulator *accumulator,
                               size_t first, size_t end, int64_t at, size_t count,
                               struct tide_arena *scratch, struct tide_reader *in);

/* ---- Native histograms of sum and avg. The functions return false if there is no memory. ---- */

/* Adds the histograms of one series at the steps where it has points. `name` is its metric name.
 * Resets `scratch`. */
bool tide__native_add(struct tide__accumulator *accumulator, const struct tide__segment *row,
                      struct tide_slice name, struct tide_arena *scratch);
/* Adds the histograms of another accumulator at one step to those at step `at`. */
bool tide__native_merge(struct tide__accumulator *accumulator, size_t at,
                        const struct tide__native *other);
void tide__native_write(const struct tide__native *native, struct tide_buf *out);
/* Reads histograms and adds them to those at step `at`. If `cell` is NULL, only reads them. */
bool tide__native_read(struct tide__accumulator *accumulator, size_t at, struct tide_arena *scratch,
                       struct tide_reader *in);
/* Adds the histograms of the group to its row, which already has the floats. Annotations refer to
 * `pos`.
 * Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err
tide__native_finish(struct tide__eval *eval, struct tide_promql_range pos, enum tide_aggregate op,
                    const struct tide__accumulator *accumulator, struct tide__row *row);

#endif
