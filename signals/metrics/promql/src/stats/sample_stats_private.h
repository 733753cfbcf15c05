/* Counts what the nodes of a query load and return. The statistics that are made of these counts
 * mean the same as those of Prometheus, although the evaluator works in another way: it streams
 * rows, evaluates equal nodes once, and pushes subexpressions down.
 * Source: Prometheus 3.5, promql/engine.go. */
#ifndef TIDE_PROMQL_STATS_SAMPLE_STATS_PRIVATE_H
#define TIDE_PROMQL_STATS_SAMPLE_STATS_PRIVATE_H

#include "stream/stream_private.h"

/* The counts of a node for each step of a grid. A float has the size 1, and a histogram a larger
 * one that depends on its buckets. */
struct tide__sample_stats {
    struct tide_hash128 key; /* tide__node_key(). */
    struct tide__sample_stats *next;
    struct tide__sample_stats *next_in_bucket;
    bool is_counted; /* If the node occurs again in the query, it is not counted again. */
    /* Only responses to this pushdown request add to it (tide__pushdown_state). */
    unsigned request;
    bool is_summed[2]; /* Only for explain.c. */
    size_t step_count;
    uint64_t *loaded; /* Size of the samples that a selector or a range function uses. */
    uint64_t *points; /* Number of points in the node's value. */
    uint64_t *sizes;  /* Size of these points. */
    /* Range functions: the most that is held beside all points, at the last series. */
    uint64_t window;
    /* The windows of one row: that of the last step, and the largest. */
    uint64_t row_window, row_largest;
};

/* Finds the counts with a key, or returns NULL. */
struct tide__sample_stats *tide__sample_stats_find_key(const struct tide__eval *eval,
                                                       struct tide_hash128 key);
/* Does the same, but makes new ones if there are none. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_get(struct tide__eval *eval,
                                                       struct tide_hash128 key, size_t step_count,
                                                       struct tide__sample_stats **out);

/* ---- Rows of a stream ---- */

/* Finds the counts of the stream's nodes. Call it before the stream is run. Without effect unless
 * the query counts. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_begin(struct tide__stream *stream);
/* Makes the counts of one thread: one for the samples of the stream, and one for each of its
 * operations. `memory` owns them. Threads: any. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__tally_new(const struct tide__stream *stream,
                                                struct tide_query_memory *memory,
                                                struct tide__sample_stats **out);
/* Counts the samples in the windows of one series. histograms may be NULL. */
void tide__tally_windows(struct tide__sample_stats *tally, const struct tide__windows *windows,
                         const struct tide_histogram *const *histograms);
/* Counts the points of one row. */
void tide__tally_points(struct tide__sample_stats *tally, const struct tide__segment *segment);
/* Adds the counts of one thread to those of the query. One thread at a time may call this. */
void tide__tally_merge(const struct tide__stream *stream, const struct tide__sample_stats *tally);

/* ---- Values ---- */

/* Counts the value of a node on the current grid, unless its rows have been counted. Without effect
 * unless the query counts. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_of_value(struct tide__eval *eval,
                                                            const struct tide_expr *expr,
                                                            const struct tide__matrix *m);
/* Counts the value of a pushed-down node in any case. Its states may have had more rows. */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_of_partial(struct tide__eval *eval,
                                                              const struct tide_expr *expr,
                                                              const struct tide__matrix *m);
/* Does the same for the samples of a range selector that is the whole query. */
TIDE_CHECK_RESULT enum tide_err
tide__sample_stats_of_samples(struct tide__eval *eval, const struct tide_expr *expr,
                              const struct tide_result_series *series, size_t count);
/* Returns the counts of a node on a grid, or NULL if it was not evaluated. */
const struct tide__sample_stats *tide__sample_stats_find(const struct tide__eval *eval,
                                                         const struct tide_expr *expr,
                                                         const struct tide__grid *grid);

/* ---- Intervals ---- */

/* Copies the counts of an expression and of all nodes in it from the steps of eval->grid to the
 * same steps of `all`. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_join(struct tide__eval *eval,
                                                        const struct tide_expr *expr,
                                                        const struct tide__grid *all);
/* Removes the counts that were made after eval->usages had this value. */
void tide__sample_stats_forget(struct tide__eval *eval,
                               const struct tide__sample_stats *sample_stats);

/* ---- Between processes ---- */

/* Appends the counts of a node. */
void tide__sample_stats_write(const struct tide__sample_stats *counts, struct tide_buf *out);
/* Reads them, and adds them to those of the query. Errors: TIDE_ERR_CORRUPT; as
 * tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_take(struct tide__eval *eval,
                                                        struct tide_reader *r);

/* ---- The whole query ---- */

/* Computes the statistics that Prometheus would show, from the counts of all nodes. eval->grid must
 * have the steps of the query. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_sum(struct tide__eval *eval,
                                                       struct tide_engine_stats *out);

#endif
