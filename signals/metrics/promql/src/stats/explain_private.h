/* Finds out what a query reads without reading it. The evaluator selects series as always, but then
 * continues as if there were none. So the plan cannot differ from what the evaluator does. */
#ifndef TIDE_PROMQL_STATS_EXPLAIN_PRIVATE_H
#define TIDE_PROMQL_STATS_EXPLAIN_PRIVATE_H

#include "eval_private.h"

/* Counts the samples that `expr` would read from a selection.
 * Errors: those of the source; TIDE_ERR_UNSUPPORTED if the selection cannot count. */
TIDE_CHECK_RESULT enum tide_err tide__explain_reading(struct tide__eval *eval,
                                                      const struct tide_expr *expr,
                                                      struct tide_series_set *set, int64_t mint_ms,
                                                      int64_t maxt_ms);

/* Makes the plan of a query. uses_pushdown: other processes have the series. Errors: as
 * tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__explain(struct tide__eval *eval, bool uses_pushdown,
                                              const struct tide_engine_plan **out);

#endif
