/* Finds the subexpressions to push down, from the bottom up: first how the value of each node
 * depends on series, then the highest nodes that need only some of the series at a time. */
#include "planner_private.h"

#include "optimizer/lineage_private.h"

/* ---- What a node needs ---- */

static bool has_value(const struct tide__plan_node *node)
{
    return node->reach != TIDE__REACH_NONE;
}

static void needs_all_series(struct tide__plan_node *node, const char *reason)
{
    node->reach = TIDE__REACH_ALL_SERIES;
    node->reason = reason;
}

/* Combines the children of a node that has at most one vector, as all nodes have but operators
 * between vectors. */
static void join_children(const struct tide_expr *expr, struct tide__plan_node *nodes)
{
    struct tide__plan_node *node = &nodes[expr->id];
    const struct tide_expr *child;

    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++) {
        const struct tide__plan_node *below = &nodes[child->id];

        if (!has_value(below))
            continue;
        if (has_value(node) || below->reach != TIDE__REACH_ROWS) {
            needs_all_series(node, NULL);
            return;
        }
        node->reach = TIDE__REACH_ROWS;
        node->selector = below->selector;
        node->needs_broadcast = below->needs_broadcast;
    }
}

static void plan_call(const struct tide__eval *eval, const struct tide_expr *expr,
                      struct tide__plan_node *nodes)
{
    struct tide__plan_node *node = &nodes[expr->id];

    join_children(expr, nodes);
    if (tide_call_properties(expr)->depends == TIDE_DEPENDS_LOGS)
        needs_all_series(node, "the function reads logs, with requests of its own");
    else if (node->reach == TIDE__REACH_ROWS && !tide__is_row_function(expr->u.call.fn) &&
             !tide__has_rule(eval, expr, TIDE_OPTIMIZER_LABEL_FUNCTION_PUSHDOWN))
        needs_all_series(node, "the function compares or joins series");
}

static void plan_aggregation(const struct tide_expr *expr, struct tide__plan_node *nodes)
{
    const struct tide_aggregation *agg = &expr->u.aggregation;
    struct tide__plan_node *node = &nodes[expr->id];

    join_children(expr, nodes);
    if (node->reach != TIDE__REACH_ROWS || agg->op == TIDE_AGG_LIMIT_RATIO)
        return;
    node->reach = TIDE__REACH_STATES;
}

/* Returns true if both select the same series of one metric. Their times may differ. */
static bool is_same_metric(const struct tide_selector *a, const struct tide_selector *b)
{
    if (a->name.len == 0 || a->matcher_count != b->matcher_count)
        return false;
    for (size_t i = 0; i < a->matcher_count; i++)
        if (!tide__is_same_matcher(&a->matchers[i], &b->matchers[i]))
            return false;
    return true;
}

/* Operators between vectors match all labels but the metric name, unless the query says otherwise.
 * If both sides have the same series of one metric, each series meets only itself. */
static void plan_operator(const struct tide__eval *eval, const struct tide_expr *expr,
                          struct tide__plan_node *nodes)
{
    const struct tide_binary *binary = &expr->u.binary;
    const struct tide_matching *matching = &binary->matching;
    const struct tide__plan_node *lhs = &nodes[binary->lhs->id];
    const struct tide__plan_node *rhs = &nodes[binary->rhs->id];
    struct tide__plan_node *node = &nodes[expr->id];

    if (!binary->has_matching) {
        join_children(expr, nodes);
        return;
    }
    if (!has_value(lhs) && !has_value(rhs))
        return;
    if (tide__has_rule(eval, expr, TIDE_OPTIMIZER_BROADCAST_JOIN) &&
        nodes[tide__input_of(expr)->id].reach == TIDE__REACH_ROWS) {
        *node = nodes[tide__input_of(expr)->id];
        node->needs_broadcast = true;
        return;
    }
    if (lhs->reach != TIDE__REACH_ROWS || rhs->reach != TIDE__REACH_ROWS)
        needs_all_series(node, NULL);
    else if (!is_same_metric(lhs->selector, rhs->selector))
        needs_all_series(node, "the series of both sides may be in different shards");
    else if (binary->op == TIDE_OP_OR || matching->on || matching->label_count > 0 ||
             matching->include_count > 0 || matching->has_fill_left || matching->has_fill_right)
        needs_all_series(node, "the operator may match different series");
    else
        *node = (struct tide__plan_node){.reach = TIDE__REACH_ROWS, .selector = lhs->selector};
}

static void plan_node(const struct tide__eval *eval, const struct tide_expr *expr,
                      struct tide__plan_node *nodes)
{
    struct tide__plan_node *node = &nodes[expr->id];
    const struct tide_expr *child;

    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        plan_node(eval, child, nodes);
    *node = (struct tide__plan_node){.reach = TIDE__REACH_NONE};
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        node->reach = TIDE__REACH_ROWS;
        node->selector = &expr->u.selector;
        break;
    case TIDE_EXPR_CALL:
        plan_call(eval, expr, nodes);
        break;
    case TIDE_EXPR_AGGREGATE:
        plan_aggregation(expr, nodes);
        break;
    case TIDE_EXPR_BINARY:
        plan_operator(eval, expr, nodes);
        break;
    default:
        join_children(expr, nodes);
        break;
    }
}

/* ---- Marking ---- */

/* Marks the highest nodes that can be pushed down. Raw samples are not: `x[5m]` is read as series
 * unless it is the argument of a function that is pushed down. */
static void mark_pushdowns(const struct tide_expr *expr, struct tide__plan_node *nodes)
{
    struct tide__plan_node *node = &nodes[expr->id];
    const struct tide_expr *child;

    if (!has_value(node))
        return;
    if (expr->kind == TIDE_EXPR_MATRIX) {
        node->reason = "the raw samples are needed";
        return;
    }
    if (expr->kind != TIDE_EXPR_PAREN && expr->type == TIDE_PROMQL_VECTOR &&
        node->reach != TIDE__REACH_ALL_SERIES && !node->needs_broadcast) {
        node->is_pushed_down = true;
        return;
    }
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++) {
        /* The second argument of info() only names series; the function selects them itself. */
        if (expr->kind == TIDE_EXPR_CALL &&
            tide_call_properties(expr)->series == TIDE_SERIES_JOINED && i > 0)
            break;
        mark_pushdowns(child, nodes);
    }
}

void tide__plan_query(const struct tide__eval *eval, struct tide__plan_node *nodes)
{
    const struct tide_promql *query = &eval->query;

    memset(nodes, 0, query->node_count * sizeof(*nodes));
    plan_node(eval, query->root, nodes);
    mark_pushdowns(query->root, nodes);
}
