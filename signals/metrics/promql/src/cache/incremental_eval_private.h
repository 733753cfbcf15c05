/* Incremental evaluation with the results cache. */
#ifndef TIDE_PROMQL_CACHE_INCREMENTAL_EVAL_PRIVATE_H
#define TIDE_PROMQL_CACHE_INCREMENTAL_EVAL_PRIVATE_H

#include "operators/operators_private.h"

/* How one query uses the cache. */
struct tide__cache_use {
    struct tide__results_cache *results; /* NULL: it must not. */
    uint64_t epoch; /* It ended before the query read anything (tide/signal/changes.h). */
    uint64_t scope; /* A hash of the shards that the source reads, if those are not all. */
    unsigned disabled_passes; /* A query that disables a pass gets no result that it has made. */
    unsigned depth;           /* Nodes that use the cache and are being evaluated. */
};

/* The operator `cache`. It evaluates only those steps of its input whose samples have changed since
 * an earlier query. */
tide__evaluate_fn tide__cache_evaluate;
/* Does the same for tide__evaluate_partial() of a node that need not have this operator. */
TIDE_CHECK_RESULT enum tide_err tide__cache_partial(struct tide__execution *x,
                                                    struct tide__node *node,
                                                    struct tide__partial_sink sink);

/* Calls make() for the sparse value of a node at the steps of the grid. If the operator `cache` is
 * among its wrappers and the value is small, puts it where that operator will find it. */
TIDE_CHECK_RESULT enum tide_err tide__cache_keep(struct tide__execution *x, struct tide__node *node,
                                                 enum tide_err (*make)(void *context,
                                                                       struct tide__matrix **out),
                                                 void *context, struct tide__matrix **out);

#endif
