/* Finds out what a query reads without reading it. The evaluator selects series as always, but then
 * continues as if there were none. So the plan cannot differ from what the evaluator does. */
#ifndef TIDE_PROMQL_STATS_EXPLAIN_PRIVATE_H
#define TIDE_PROMQL_STATS_EXPLAIN_PRIVATE_H

#include "eval_private.h"

/* Counts the samples that `expr` would read from a selection, in batches of batch_series_min to
 * batch_series series.
 * Errors: those of the source; TIDE_ERR_UNSUPPORTED if the selection cannot count. */
TIDE_CHECK_RESULT enum tide_err tide__explain_reading(struct tide__eval *eval,
                                                      const struct tide_expr *expr,
                                                      struct tide_series_set *set,
                                                      size_t batch_series_min, size_t batch_series,
                                                      int64_t mint_ms, int64_t maxt_ms);

/* Returns the most memory that a query needs, after it was explained. It is at most the limit of
 * the query; UINT64_MAX if there is none. */
uint64_t tide__memory_bound(struct tide__eval *eval);

/* Makes the plan of a query. uses_pushdown: other processes have the series. Errors: as
 * tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__explain(struct tide__eval *eval, bool uses_pushdown,
                                              const struct tide_engine_plan **out);

#endif
