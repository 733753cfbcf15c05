/* The time range of the samples that an expression reads. */
#ifndef TIDE_PROMQL_SAMPLE_RANGE_H
#define TIDE_PROMQL_SAMPLE_RANGE_H

#include "tide/promql/ast.h"

/* The value of a node at step t depends only on samples between t - before_ms and t + after_ms. */
struct tide_promql_sample_range {
    int64_t before_ms, after_ms;
};
/* Gets the range of a node after tide_promql_resolve(). Returns false if the value depends on other
 * things, too: on the start or the end of the query, on samples of a fixed time (`@`), or on logs.
 */
bool tide_promql_sample_range(const struct tide_expr *expr, int64_t lookback_ms,
                              struct tide_promql_sample_range *out);

#endif
