/* Incremental evaluation with the results cache. */
#ifndef TIDE_PROMQL_CACHE_INCREMENTAL_EVAL_PRIVATE_H
#define TIDE_PROMQL_CACHE_INCREMENTAL_EVAL_PRIVATE_H

#include "pushdown/partial_private.h"

#include "tide/promql/sample_range.h"

/* Does the same as tide__eval_vector(), and as tide__partial_eval(). If the query may use the
 * cache, only those steps are evaluated whose samples have changed since an earlier query. */
TIDE_CHECK_RESULT enum tide_err tide__incremental_vector(struct tide__eval *eval,
                                                         const struct tide_expr *expr,
                                                         struct tide__matrix **out);
TIDE_CHECK_RESULT enum tide_err tide__incremental_partial(struct tide__eval *eval,
                                                          const struct tide_expr *expr,
                                                          struct tide__partial_sink sink);

/* Calls make() for the sparse value of an expression at the steps of eval->grid, and puts that into
 * the cache if it is small. */
TIDE_CHECK_RESULT enum tide_err
tide__incremental_keep(struct tide__eval *eval, const struct tide_expr *expr,
                       enum tide_err (*make)(void *context, struct tide__matrix **out),
                       void *context, struct tide__matrix **out);

#endif
