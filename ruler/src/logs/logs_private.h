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

/* ---- template_logs.c: the template function logs ---- */

/* The most log queries of one evaluation of a rule. Each may read as much as the rule itself. */
#define TIDE__TEMPLATE_LOGS_MAX 20u

/* The state of the function during one evaluation of a rule. Set the first two members. */
struct tide__template_logs {
    struct tide_slice logql; /* That of the rule. */
    int64_t data_ms;

    struct tide_arena *arena; /* NULL until the first call. */
    struct tide_logql parsed;
    struct tide__template_lines {
        struct tide_slice query;
        uint32_t count;
        struct tide_slice text;
    } results[TIDE__TEMPLATE_LOGS_MAX];
    size_t result_count;
};

/* Implements tide_template_data.logs; the context is a struct tide__template_queries. */
enum tide_err tide__template_logs(void *context, struct tide_labels labels, struct tide_slice query,
                                  uint32_t count, struct tide_slice *out, struct tide_diag *diag);
void tide__template_logs_deinit(struct tide__template_logs *logs);

#endif
