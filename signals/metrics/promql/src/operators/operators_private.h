/* How a plan is executed. Each operator has code in a table, and evaluates its inputs through that
 * table. So it need not know which operators these have, nor whether a pass has wrapped them. */
#ifndef TIDE_PROMQL_OPERATORS_OPERATORS_PRIVATE_H
#define TIDE_PROMQL_OPERATORS_OPERATORS_PRIVATE_H

#include "partial/partial_private.h"
#include "stream/stream_private.h"

#include "tide/promql/logs.h"

struct tide__execution;

/* Computes the value of a node at the steps of the grid. A scalar is one row without labels. The
 * caller frees the matrix. Errors: as tide_engine_query(). */
typedef enum tide_err tide__evaluate_fn(struct tide__execution *x, struct tide__node *node,
                                        struct tide__matrix **out);
/* Opens a stream of the same rows. A wrapper sets *out to NULL if it needs the whole value. */
typedef enum tide_err tide__open_fn(struct tide__execution *x, struct tide__node *node,
                                    struct tide__stream **out);

struct tide__operator_code {
    const char *name;
    tide__evaluate_fn *evaluate; /* NULL: the value is that of its stream. */
    tide__open_fn *open;         /* NULL: it cannot be streamed. */
};

/* A value that is kept until the query or its interval ends. */
struct tide__kept {
    struct tide_hash128 key;
    struct tide__matrix *matrix;
    struct tide__kept *next;
};

struct tide__execution {
    struct tide__eval *eval;
    const struct tide__operator_code *operators; /* By enum tide__operator. */
    struct tide__storage *storage;
    struct tide__kept *kept; /* The newest first. */
    struct tide_logql_evaluator logql;
    /* Only the folder of that name looks into each of these. */
    struct tide__cache_use *cache;
    struct tide__pushdown_use *pushdown;
};

/* ---- evaluate.c ---- */

/* Calls the operator of a node. *out is NULL after a failure. */
TIDE_CHECK_RESULT tide__evaluate_fn tide__evaluate;
/* Does the same for a stream. *out is NULL if the node cannot be streamed. */
TIDE_CHECK_RESULT tide__open_fn tide__open;
/* Opens a stream of a node, or else one over its value. */
TIDE_CHECK_RESULT tide__open_fn tide__open_rows;

/* ---- kept.c ---- */

/* Keeps a matrix under a key. Takes ownership of m. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__kept_add(struct tide__execution *x, struct tide_hash128 key,
                                               struct tide__matrix *m);
/* Returns the matrix with a key, or NULL. */
struct tide__matrix *tide__kept_find(const struct tide__execution *x, struct tide_hash128 key);
/* Do the same for the value of a node at the steps of the grid. */
TIDE_CHECK_RESULT enum tide_err tide__keep(struct tide__execution *x, const struct tide__node *node,
                                           struct tide__matrix *m);
struct tide__matrix *tide__kept_matrix(const struct tide__execution *x,
                                       const struct tide__node *node);
/* Frees the values that are newer than `last`, which may be NULL. */
void tide__kept_drop(struct tide__execution *x, const struct tide__kept *last);
tide__evaluate_fn tide__materialize_evaluate;

/* ---- scalars.c ---- */

/* Evaluates a scalar. Returns one value for each step of the grid. */
TIDE_CHECK_RESULT enum tide_err tide__evaluate_scalar(struct tide__execution *x,
                                                      struct tide__node *node, const double **out);
/* Evaluates the arguments of a call. Range vectors, and instant vectors if skip_vectors is set, are
 * left as TIDE__ARG_NONE. Call tide__call_deinit() in any case. */
TIDE_CHECK_RESULT enum tide_err tide__call_init(struct tide__execution *x, struct tide__node *node,
                                                bool skip_vectors, struct tide__call *out);
tide__evaluate_fn tide__scalar_evaluate;

/* ---- streams.c ---- */

/* Opens a stream that applies `function` to the range or subquery among the inputs of a node. */
TIDE_CHECK_RESULT enum tide_err tide__open_windows(struct tide__execution *x,
                                                   struct tide__node *node,
                                                   const struct tide__function *function,
                                                   struct tide__stream **out);
/* Evaluates the input of a subquery for the windows of the current steps. *grid receives its steps.
 * If there are none, *grid is NULL and the matrix is empty. The matrix may be sparse. */
TIDE_CHECK_RESULT enum tide_err tide__evaluate_subquery(struct tide__execution *x,
                                                        struct tide__node *subquery,
                                                        const struct tide__grid **grid,
                                                        struct tide__matrix **out);
tide__open_fn tide__series_scan_open, tide__sample_time_open, tide__window_open, tide__map_open;

/* ---- aggregate.c ---- */

tide__evaluate_fn tide__aggregate_evaluate;
/* Returns the aggregation whose states are the partial results of a node, or NULL if these are its
 * rows. */
const struct tide_expr *tide__aggregation_of(const struct tide__node *node);
/* Evaluates a node over the series of this process, and passes its partial result to a sink.
 * `aggregation` is that of the node, or NULL for its rows. */
TIDE_CHECK_RESULT enum tide_err tide__evaluate_partial(struct tide__execution *x,
                                                       struct tide__node *node,
                                                       const struct tide_expr *aggregation,
                                                       struct tide__partial_sink sink);
/* Computes the value of a node from the merged states of its tide__aggregation_of(). */
TIDE_CHECK_RESULT enum tide_err tide__finish_partial(struct tide__execution *x,
                                                     struct tide__node *node,
                                                     struct tide__partial *partial,
                                                     struct tide__matrix **out);

/* ---- Operators with a file of their own ---- */

tide__evaluate_fn tide__absent_evaluate, tide__function_evaluate, tide__info_evaluate,
    tide__join_evaluate, tide__logs_evaluate, tide__step_invariant_evaluate;

#endif
