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
    TIDE__REACH_WHOLE /* It needs all series at one place. */
};

/* One entry for each node of a query. */
struct tide__plan_node {
    enum tide__reach reach;
    /* Whether the node is a part: a node that is evaluated for some of the series at a time, while
     * the node above it needs all of them (partial_private.h). */
    bool is_part;
    /* Why a node that is neither a part nor within one is evaluated over all series at one place. A
     * static text, or NULL if a node below is the reason. */
    const char *reason;
    /* ROWS: the selector that all rows come from. */
    const struct tide_selector *selector;
};

/* Fills `nodes`, which has room for query->node_count entries, by node id. */
void tide__plan_query(const struct tide_promql *query, struct tide__plan_node *nodes);

#endif
