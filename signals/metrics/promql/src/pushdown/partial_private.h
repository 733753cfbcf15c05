/* A part is a node of the syntax tree whose value can be computed from several sets of series, or
 * for several ranges of steps, one by one: at the ingesters, or now and in an earlier query. Each
 * of them contributes states, which travel and are cached as bytes (docs/format/pushdown.md). The
 * states of an aggregation are its groups with unfinished cells, those of other nodes are rows.
 * The value does not depend on how the series and the steps were divided, nor on the order in which
 * the states come. */
#ifndef TIDE_PROMQL_PUSHDOWN_PARTIAL_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_PARTIAL_PRIVATE_H

#include "eval_private.h"

/* Returns an expression with the same value whose states are rows, even if expr is an aggregation:
 * expr in parentheses. */
static inline struct tide_expr tide__rows_of(const struct tide_expr *expr)
{
    return (struct tide_expr){.kind = TIDE_EXPR_PAREN,
                              .type = expr->type,
                              .pos = expr->pos,
                              .id = expr->id,
                              .u.paren = (struct tide_expr *)(uintptr_t)expr};
}

/* ---- Computing states ---- */

/* Receives the states of a part in one or more pieces of about 1 MiB, which are borrowed during the
 * call. An error ends the evaluation. */
struct tide__part_sink {
    void *context;
    enum tide_err (*take)(void *context, struct tide_slice piece);
};
/* Evaluates a node at the steps of eval->grid, over the source of the query. The plan must say that
 * the node can be a part. Step 0 of the states is the first step of the grid. */
TIDE_CHECK_RESULT enum tide_err
tide__part_eval(struct tide__eval *eval, const struct tide_expr *expr, struct tide__part_sink sink);
/* Makes the states of a node from its value. It must not be an aggregation whose states are groups.
 */
TIDE_CHECK_RESULT enum tide_err tide__part_of_rows(const struct tide_expr *expr,
                                                   const struct tide__matrix *m,
                                                   struct tide__part_sink sink);

/* ---- Using states ---- */

/* Collects the states of one part. */
struct tide__part;

/* Creates a part without states, for the steps of eval->grid. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err
tide__part_new(struct tide__eval *eval, const struct tide_expr *expr, struct tide__part **out);
/* Frees a part. NULL is allowed. */
void tide__part_free(struct tide__part *part);
/* Adds a piece. Its step i becomes step `at + i` of the part; steps outside of the part are left
 * out. The piece may come from another process or version, so every length and number in it is
 * checked. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__part_add(struct tide__part *part, int64_t at,
                                               struct tide_slice piece);
/* Does the same, but adds only what belongs to the steps from `first` to end - 1 of the part. */
TIDE_CHECK_RESULT enum tide_err tide__part_add_steps(struct tide__part *part, int64_t at,
                                                     size_t first, size_t end,
                                                     struct tide_slice piece);
/* Gives the states of all steps to sink, as tide__part_eval() does. */
TIDE_CHECK_RESULT enum tide_err tide__part_write(struct tide__part *part,
                                                 struct tide__part_sink sink);
/* Computes the value of the node from all states, as tide__eval_vector() returns it. Errors:
 * TIDE_ERR_EXECUTION, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__part_finish(struct tide__part *part,
                                                  struct tide__matrix **out);

#endif
