/* The plan of a query: which nodes of its syntax tree are evaluated where the samples are. It
 * depends on the tree alone. */
#ifndef TIDE_PROMQL_PUSHDOWN_PLANNER_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_PLANNER_PRIVATE_H

#include "tide/promql/ast.h"
#include "tide/promql/parse.h"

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
    /* Why a node outside of all pushed-down subexpressions must be evaluated in one process. A
     * static text, or NULL if a child node is the reason. */
    const char *reason;
    /* ROWS: the selector that all rows come from. */
    const struct tide_selector *selector;
};

/* Fills `nodes`, which has room for query->node_count entries, by node id. */
void tide__plan_query(const struct tide_promql *query, struct tide__plan_node *nodes);

#endif
