/* The statistics of a query. Nothing is counted unless the query requests it. */
#ifndef TIDE_PROMQL_STATS_STATS_PRIVATE_H
#define TIDE_PROMQL_STATS_STATS_PRIVATE_H

#include "matrix/matrix_private.h"
#include "plan/plan_private.h"

/* The samples that a node uses at each step of a grid, as Prometheus 3.5 counts them
 * (promql/engine.go). A float counts as 1, and a histogram as more, by its buckets. */
struct tide__sample_stats {
    struct tide_hash128 key; /* tide__node_key(). If the query is explained: the node's hash. */
    struct tide__sample_stats *next;
    struct tide__sample_stats *next_in_bucket;
    size_t step_count;
    uint64_t *loaded;
    uint64_t series, bytes; /* Only if the query is explained, which has one step here. */
    unsigned request;       /* Only responses to this pushdown request add to it. */
    bool is_counted;        /* If the node occurs again in the query, it is not counted again. */
    bool is_summed[2];      /* Only for engine/explain.c. */
};

struct tide__stats {
    uint32_t node_count;                 /* That of the plan. */
    unsigned request;                    /* The number of the last pushdown request. */
    struct tide__sample_stats *samples;  /* The newest first. */
    struct tide__sample_stats **buckets; /* The same by key. NULL: there are none. */
    struct tide_node_stats *nodes;       /* By tide_expr.id. NULL: they are not counted. */
    struct tide_node_stats *node; /* The node that is being evaluated, since node_since_ns. */
    int64_t node_since_ns;
};

/* ---- node_stats.c: the series, samples and time of each node ---- */

/* Counts the nodes of a plan from now on. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__node_stats_begin(struct tide__eval *eval,
                                                       const struct tide__plan *plan);
/* Begins to work on a node, whose time counts until another one begins. With NULL, the time counts
 * for no node, because other threads or processes do the work. Returns what tide__node_leave()
 * needs. */
struct tide_node_stats *tide__node_enter(struct tide__eval *eval, const struct tide_expr *expr);
/* Continues the work on the node before. */
void tide__node_leave(struct tide__eval *eval, struct tide_node_stats *before);
/* Counts the series of a node's value. */
void tide__node_series(struct tide__eval *eval, const struct tide_expr *expr,
                       const struct tide__matrix *m);
/* Surround an interval, so that each node has the most series of one interval. `before` has the
 * counts of all nodes before the first call. */
void tide__node_series_clear(struct tide__eval *eval);
void tide__node_series_raise(struct tide__eval *eval, const struct tide_node_stats *before);
/* Returns the memory of all samples that the nodes have read. */
uint64_t tide__node_bytes(const struct tide__eval *eval);
/* Counts the samples of a range selector that is the whole query. */
void tide__node_samples(struct tide__eval *eval, const struct tide_expr *expr, size_t series_count,
                        const struct tide_batch *batch);
/* Add to the counts of a node. */
void tide__node_stats_add(struct tide_node_stats *to, const struct tide_node_stats *more);
void tide__node_stats_add_batch(struct tide_node_stats *to, const struct tide_batch *batch);
/* Appends the counts of all nodes that took time, for another process. */
void tide__node_stats_write(const struct tide__eval *eval, const struct tide__plan *plan,
                            struct tide_buf *out);
/* Reads them, and adds them to those of the query. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__node_stats_take(struct tide__eval *eval,
                                                      const struct tide__plan *plan,
                                                      struct tide_reader *r);

/* ---- sample_stats.c ---- */

/* Returns as how many floats a point counts. h is NULL for a float. */
uint64_t tide__sample_size(const struct tide_histogram *h);
/* Finds the counts with a key, or returns NULL. */
struct tide__sample_stats *tide__sample_stats_find_key(const struct tide__eval *eval,
                                                       struct tide_hash128 key);
/* Does the same, but makes new ones if there are none. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_get(struct tide__eval *eval,
                                                       struct tide_hash128 key, size_t step_count,
                                                       struct tide__sample_stats **out);
/* Returns the counts of a node on a grid, or NULL if it was not evaluated. */
const struct tide__sample_stats *tide__sample_stats_find(const struct tide__eval *eval,
                                                         const struct tide__node *node,
                                                         const struct tide__grid *grid);
/* Counts the samples of a range selector that is the whole query. Errors: as
 * tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err
tide__sample_stats_of_samples(struct tide__eval *eval, const struct tide__node *node,
                              const struct tide_result_series *series, size_t count);
/* Counts the samples that a node would read from a selection, without reading them. Errors: those
 * of the source; TIDE_ERR_UNSUPPORTED if the selection cannot count. */
TIDE_CHECK_RESULT enum tide_err tide__explain_reading(struct tide__eval *eval,
                                                      const struct tide__node *node,
                                                      struct tide_series_set *set, int64_t mint_ms,
                                                      int64_t maxt_ms);
/* Copies the counts of a node and of all nodes below it from the steps of eval->grid to the same
 * steps of `all`. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_join(struct tide__eval *eval,
                                                        const struct tide__node *node,
                                                        const struct tide__grid *all);
/* Removes the counts that are newer than `last`. */
void tide__sample_stats_forget(struct tide__eval *eval, const struct tide__sample_stats *last);
/* Appends the counts of a node, for another process. */
void tide__sample_stats_write(const struct tide__sample_stats *counts, struct tide_buf *out);
/* Reads them, and adds them to those of the query. Errors: TIDE_ERR_CORRUPT; as
 * tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_take(struct tide__eval *eval,
                                                        struct tide_reader *r);

/* ---- sample_totals.c ---- */

/* Sets `loaded` and `loaded_steps` from the counts of all nodes. eval->grid must have the steps of
 * the query. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_stats_sum(struct tide__eval *eval,
                                                       const struct tide__plan *plan,
                                                       struct tide_engine_stats *out);

#endif
