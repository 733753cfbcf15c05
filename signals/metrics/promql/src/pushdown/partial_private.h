/* Partial results. The value of some nodes can be computed separately for several sets of series
 * (on the ingesters), or for several ranges of steps (now and in a cached query). Each computation
 * gives a partial result, which is sent and cached as bytes (docs/format/pushdown.md). It consists
 * of states: for an aggregation its groups with unfinished accumulators, and for other nodes rows.
 * The merged value depends neither on how the series and steps were divided, nor on the order in
 * which the states arrive. */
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

/* Receives a partial result in one or more pieces of about 1 MiB, which are borrowed during the
 * call. An error ends the evaluation. */
struct tide__partial_sink {
    void *context;
    enum tide_err (*take)(void *context, struct tide_slice piece);
};
/* Evaluates a node at the steps of eval->grid, over the source of the query. The plan must allow
 * pushing the node down. Step 0 of the states is the first step of the grid. */
TIDE_CHECK_RESULT enum tide_err tide__partial_eval(struct tide__eval *eval,
                                                   const struct tide_expr *expr,
                                                   struct tide__partial_sink sink);
/* Makes the states of a node from its value. It must not be an aggregation whose states are groups.
 */
TIDE_CHECK_RESULT enum tide_err tide__partial_of_rows(const struct tide_expr *expr,
                                                      const struct tide__matrix *m,
                                                      struct tide__partial_sink sink);

/* ---- Using states ---- */

/* Merges the partial results of one node. */
struct tide__partial;

/* Creates an empty partial result for the steps of eval->grid. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__partial_new(struct tide__eval *eval,
                                                  const struct tide_expr *expr,
                                                  struct tide__partial **out);
/* Frees a partial result. NULL is allowed. */
void tide__partial_free(struct tide__partial *partial);
/* Adds a piece. Its step i becomes step `at + i` of the result; steps outside of it are omitted.
 * The piece may come from another process or version, so every length and number in it is checked.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__partial_add(struct tide__partial *partial, int64_t at,
                                                  struct tide_slice piece);
/* Does the same, but adds only what belongs to the steps from `first` to end - 1. */
TIDE_CHECK_RESULT enum tide_err tide__partial_add_steps(struct tide__partial *partial, int64_t at,
                                                        size_t first, size_t end,
                                                        struct tide_slice piece);
/* Passes the states of all steps to sink, as tide__partial_eval() does. */
TIDE_CHECK_RESULT enum tide_err tide__partial_write(struct tide__partial *partial,
                                                    struct tide__partial_sink sink);
/* Computes the value of the node from all states, as tide__eval_vector() returns it. Errors:
 * TIDE_ERR_EXECUTION, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__partial_finish(struct tide__partial *partial,
                                                     struct tide__matrix **out);

#endif
