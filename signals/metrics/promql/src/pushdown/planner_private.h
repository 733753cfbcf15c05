/* The plan of a query: which nodes of its syntax tree are evaluated where the samples are. It
 * depends on the tree and the marks of the optimizer alone. */
#ifndef TIDE_PROMQL_PUSHDOWN_PLANNER_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_PLANNER_PRIVATE_H

#include "eval_private.h"

/* The way in which the value of a node is made of series. */
enum tide__reach {
    TIDE__REACH_NONE, /* It reads no series. */
    TIDE__REACH_ROWS, /* Each row comes from one series. */
    TIDE__REACH_STATES /* Series are combined, and their order and division do not matter. */,
    TIDE__REACH_ALL_SERIES /* It needs all series in one process. */
};

/* One entry for each node of a query. */
struct tide__plan_node {
    enum tide__reach reach;
    /* Whether the node is the root of a pushed-down subexpression: it can be evaluated for some of
     * the series at a time, while its parent needs all of them (partial_private.h). */
    bool is_pushed_down;
    /* Its reach holds only if the lookup sides of the joins in its lineage are broadcast. Nodes
     * below it are marked as pushed down, for the case that those are too large. */
    bool needs_broadcast;
    /* Why a node outside of all pushed-down subexpressions must be evaluated in one process. A
     * static text, or NULL if a child node is the reason. */
    const char *reason;
    /* ROWS: the selector that all rows come from. */
    const struct tide_selector *selector;
};

/* Returns whether a node is an aggregation that is pushed down with a broadcast. */
static inline bool tide__plan_broadcasts(const struct tide__plan_node *node)
{
    return node->needs_broadcast && node->reach == TIDE__REACH_STATES;
}

/* Fills `nodes`, which has room for all nodes of the query, by node id. */
void tide__plan_query(const struct tide__eval *eval, struct tide__plan_node *nodes);

#endif
