/* The optimizer: the stage between parsing and evaluation. It adds matchers to selectors, and marks
 * nodes with the rules that the evaluator and the planner of pushdown then follow. It depends on
 * the text alone, so a querier and its ingesters come to the same tree. docs/promql.md describes
 * the rules.
 *
 * A rule applies only if it can neither change a value nor hide an error. Where the proof needs
 * that the series of a selector lack some label, the selector gets a guard, which the index checks.
 * A failed guard is an execution error, after which the engine evaluates the query as written. */
#ifndef TIDE_PROMQL_OPTIMIZER_OPTIMIZER_PRIVATE_H
#define TIDE_PROMQL_OPTIMIZER_OPTIMIZER_PRIVATE_H

#include "eval_private.h"

/* Most joins of a query that wait for one side. In a cluster, each takes a round trip. */
#define TIDE__ORDERED_JOINS_MAX 8u
/* Most matchers that one join makes of its build side, and the longest pattern of one. */
#define TIDE__FILTER_LABELS_MAX 4u
#define TIDE__FILTER_BYTES_MAX 8192u

/* A list of matchers that have nothing to release. NULL is the empty list. */
struct tide__matcher_list {
    struct tide_matcher matcher;
    const struct tide__matcher_list *next;
};

/* One entry for each node of a query. */
struct tide__optimized {
    unsigned rules; /* Bit i is set if rule i of enum tide_optimizer_rule applies. */
    /* A join with a dynamic filter: the operand that is evaluated first, and the filtered one. */
    const struct tide_expr *build, *probe;
    /* A selector: the number of its first matchers that are not in the text. */
    size_t added_count;
    /* A selector: no series that the text selects may satisfy one of these. */
    const struct tide__matcher_list *guards;
    /* A selector: a hash of the nodes for which only some of its series are read, or 0. It is a
     * part of the selector's hash, so that no other node takes such a value for its own. */
    uint64_t consumers;
    /* A selector: the dynamic filters of the joins above it that are being evaluated. */
    const struct tide__matcher_list *filters;
};

/* Optimizes eval->query. Sets eval->optimized if a rule has changed its evaluation.
 * is_distributed  Subexpressions are pushed down, by this process or to it.
 * Errors: as tide__eval_no_memory() and tide__eval_check(). */
TIDE_CHECK_RESULT enum tide_err tide__optimize(struct tide__eval *eval, bool is_distributed);

/* Returns the entry of a node, which is empty if the query is evaluated as written. */
const struct tide__optimized *tide__optimized_of(const struct tide__eval *eval,
                                                 const struct tide_expr *expr);
static inline bool tide__has_rule(const struct tide__eval *eval, const struct tide_expr *expr,
                                  enum tide_optimizer_rule rule)
{
    return (tide__optimized_of(eval, expr)->rules >> rule & 1) != 0;
}

/* ---- dynamic_filter.c ---- */

/* Evaluates the operands of a join that has a dynamic filter. The caller frees the matrices that
 * were set, also after a failure. Errors: as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__dynamic_filter_eval(struct tide__eval *eval,
                                                          const struct tide_expr *join,
                                                          struct tide__matrix **lhs,
                                                          struct tide__matrix **rhs);
/* Adds `name=~pattern` to the front of a list. Errors: TIDE_ERR_INVALID if the pattern is not an
 * alternation of literals; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__filter_add(const struct tide__matcher_list **list,
                                                 struct tide_slice name, struct tide_slice pattern,
                                                 struct tide_arena *arena);
size_t tide__matcher_list_count(const struct tide__matcher_list *list);
/* Returns a hash of a list, or `seed` if it is empty. */
uint64_t tide__matcher_list_hash(const struct tide__matcher_list *list, uint64_t seed);

/* ---- selection.c ---- */

/* Returns a hash of what the guards of a node check, or `seed` if it has none. */
uint64_t tide__guards_hash(const struct tide__optimized *node, uint64_t seed);
/* Checks the guards of a selector, and then selects its series with its dynamic filters. `select`
 * has the matchers of the selector. Errors: those of tide_source.select; TIDE_ERR_EXECUTION if a
 * guard fails. */
TIDE_CHECK_RESULT enum tide_err tide__optimized_select(struct tide__eval *eval,
                                                       const struct tide_expr *selector,
                                                       const struct tide_select *select,
                                                       struct tide_series_set **out,
                                                       struct tide_diag *diag);

#endif
