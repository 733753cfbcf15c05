/* Partial results. The value of some nodes can be computed separately for several sets of series
 * (on the ingesters), or for several ranges of steps (now and in a cached query). Each computation
 * gives a partial result, which is sent and cached as bytes (docs/format/pushdown.md). It consists
 * of states: for an aggregation its groups with unfinished accumulators, and for other nodes rows.
 * The merged value depends neither on how the series and steps were divided, nor on the order in
 * which the states arrive. */
#ifndef TIDE_PROMQL_PARTIAL_PARTIAL_PRIVATE_H
#define TIDE_PROMQL_PARTIAL_PARTIAL_PRIVATE_H

#include "aggregate/aggregate_private.h"

/* Here an `aggregation` is the expression whose states a partial result has. It is NULL if they are
 * finished rows, which they may also be for a node that aggregates. */

/* Returns whether the states are groups. */
static inline bool tide__has_group_states(const struct tide_expr *aggregation)
{
    return aggregation != NULL && tide__has_groups(aggregation->u.aggregation.op);
}

/* ---- Computing states ---- */

/* Receives a partial result in one or more pieces of about 1 MiB, which are borrowed during the
 * call. An error ends the evaluation. */
struct tide__partial_sink {
    void *context;
    enum tide_err (*take)(void *context, struct tide_slice piece);
};
/* Passes the groups of an aggregation to a sink. Step 0 of the states is the first step of the
 * grid. */
TIDE_CHECK_RESULT enum tide_err tide__groups_write(struct tide__eval *eval,
                                                   const struct tide_expr *aggregation,
                                                   struct tide__group **groups, size_t count,
                                                   struct tide__partial_sink sink);
/* Does the same for states that are rows. */
TIDE_CHECK_RESULT enum tide_err tide__partial_of_rows(const struct tide__matrix *m,
                                                      struct tide__partial_sink sink);

/* ---- Using states ---- */

/* Merges the partial results of one node. */
struct tide__partial;

/* Creates an empty partial result for the steps of eval->grid. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__partial_new(struct tide__eval *eval,
                                                  const struct tide_expr *aggregation,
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
/* Passes the states of all steps to a sink. */
TIDE_CHECK_RESULT enum tide_err tide__partial_write(struct tide__partial *partial,
                                                    struct tide__partial_sink sink);
/* Computes the value of the node from all states. `param` is as for tide__groups_finish(). Errors:
 * TIDE_ERR_EXECUTION, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err
tide__partial_finish(struct tide__partial *partial, const double *param, struct tide__matrix **out);

#endif
