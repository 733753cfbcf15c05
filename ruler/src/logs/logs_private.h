/* Rules on logs. The ruler evaluates only PromQL, whose function logql() evaluates LogQL. */
#ifndef TIDE_RULER_LOGS_LOGS_PRIVATE_H
#define TIDE_RULER_LOGS_LOGS_PRIVATE_H

#include "tide/logql/parse.h"

/* ---- expressions.c. Check tide_buf_ok() after appending. ---- */

/* Returns whether a PromQL node is a call of logql(), and if so, gets its argument. */
bool tide__is_logql_call(const struct tide_expr *expr, struct tide_slice *argument);
/* Appends a call of logql(). */
void tide__logql_call_print(struct tide_slice argument, struct tide_buf *out);

/* Returns operand i of a node, or NULL if it has no more. */
const struct tide_logql_expr *tide__logql_operand(const struct tide_logql_expr *expr, size_t i);
/* Returns the first range aggregation of an expression, or NULL if it has none. */
const struct tide_logql_range *tide__logql_first_range(const struct tide_logql_expr *expr);
/* Appends the log query for the lines from which the first range aggregation has made a series of
 * the result. The expression must have a range aggregation. */
void tide__logql_print_source(const struct tide_logql_expr *expr, struct tide_labels series,
                              struct tide_buf *out);

#endif
