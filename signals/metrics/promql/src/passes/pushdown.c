/* Finds the nodes that ingesters evaluate. From the bottom up, it first finds how the value of each
 * node depends on series. The highest nodes that need only some of the series at a time then get
 * the wrapper `remote`, and the places from which these are requested get an `exchange`. */
#include "passes_private.h"

/* The way in which the value of a node is made of series. */
enum reach {
    REACH_NONE,      /* It reads no series. */
    REACH_ROWS,      /* Each row comes from one series. */
    REACH_STATES,    /* Series are combined, and their order and division do not matter. */
    REACH_ALL_SERIES /* It needs all series in one process. */
};

struct need {
    const struct tide_selector *selector; /* ROWS: the selector that all rows come from. */
    enum reach reach;
    /* The reach holds only if the lookup sides of the joins in its lineage are broadcast. Nodes
     * below it are made remote, for the case that those are too large. */
    bool needs_broadcast;
};

struct placer {
    struct tide__planner *planner;
    struct need *needs; /* By tide_expr.id. */
    size_t remote_count;
};

/* ---- What a node needs ---- */

static struct need *need_of(const struct placer *p, const struct tide__node *node)
{
    return &p->needs[node->expr->id];
}

static void needs_all_series(const struct placer *p, struct tide__node *node, const char *reason)
{
    need_of(p, node)->reach = REACH_ALL_SERIES;
    node->reason = reason;
}

/* Combines the inputs of a node that has at most one vector, as all nodes have but joins. */
static void combine_inputs(const struct placer *p, struct tide__node *node)
{
    struct need *need = need_of(p, node);

    for (uint32_t i = 0; i < node->input_count; i++) {
        const struct need *below = need_of(p, node->inputs[i]);

        if (below->reach == REACH_NONE)
            continue;
        if (need->reach != REACH_NONE || below->reach != REACH_ROWS) {
            needs_all_series(p, node, NULL);
            return;
        }
        *need = *below;
    }
}

static void find_need_of_call(const struct placer *p, struct tide__node *node)
{
    combine_inputs(p, node);
    if (node->op == TIDE__PLAN_LOGS)
        needs_all_series(p, node, "the function reads logs, with requests of its own");
    else if (need_of(p, node)->reach == REACH_ROWS && !tide__is_row_function(node) &&
             !tide__has_pass(node, TIDE_PASS_LABEL_FUNCTION_PUSHDOWN))
        needs_all_series(p, node, "the function compares or joins series");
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

/* Joins match all labels but the metric name, unless the query says otherwise. If both sides have
 * the same series of one metric, each series meets only itself. Joins also ignore __type__ and
 * __unit__, so an ingester declines if it has such series: see tide__storage.serves_self_join. */
static void find_need_of_join(const struct placer *p, struct tide__node *node)
{
    const struct tide_binary *binary = &node->expr->u.binary;
    const struct tide_matching *matching = &binary->matching;
    const struct need *lhs = need_of(p, node->inputs[0]);
    const struct need *rhs = need_of(p, node->inputs[1]);
    struct need *need = need_of(p, node);

    if (lhs->reach == REACH_NONE && rhs->reach == REACH_NONE)
        return;
    if (tide__has_pass(node, TIDE_PASS_BROADCAST_JOIN) &&
        need_of(p, tide__input_of(node))->reach == REACH_ROWS) {
        *need = *need_of(p, tide__input_of(node));
        need->needs_broadcast = true;
        return;
    }
    if (lhs->reach != REACH_ROWS || rhs->reach != REACH_ROWS)
        needs_all_series(p, node, NULL);
    else if (!is_same_metric(lhs->selector, rhs->selector))
        needs_all_series(p, node, "the series of both sides may be in different shards");
    else if (binary->op == TIDE_OP_OR || matching->on || matching->label_count > 0 ||
             matching->include_count > 0 || matching->has_fill_left || matching->has_fill_right)
        needs_all_series(p, node, "the operator may match different series");
    else
        *need = (struct need){.reach = REACH_ROWS, .selector = lhs->selector};
}

static void find_needs(const struct placer *p, struct tide__node *node)
{
    struct need *need = need_of(p, node);

    for (uint32_t i = 0; i < node->input_count; i++)
        find_needs(p, node->inputs[i]);
    *need = (struct need){.reach = REACH_NONE};
    if (node->op == TIDE__PLAN_SCAN)
        *need = (struct need){.reach = REACH_ROWS, .selector = &node->scan->selector};
    else if (node->op == TIDE__PLAN_JOIN)
        find_need_of_join(p, node);
    else if (node->expr->kind == TIDE_EXPR_CALL)
        find_need_of_call(p, node);
    else
        combine_inputs(p, node);
    if (node->op == TIDE__PLAN_AGGREGATE && need->reach == REACH_ROWS &&
        node->expr->u.aggregation.op != TIDE_AGG_LIMIT_RATIO)
        need->reach = REACH_STATES;
}

/* ---- Wrappers ---- */

static enum tide_err place_remote(struct placer *p, struct tide__node **place);

/* Does the same as place_remote(), and adds an exchange if there is something to request. */
static enum tide_err place_exchange(struct placer *p, struct tide__node **place, bool is_nested)
{
    const size_t remote_count = p->remote_count;
    enum tide_err err = place_remote(p, place);

    if (err != TIDE_OK || p->remote_count == remote_count)
        return err;
    err = tide__pass_wrap(p->planner, TIDE_PASS_PUSHDOWN, place, TIDE__PLAN_EXCHANGE);
    if (err == TIDE_OK)
        (*place)->is_nested = is_nested;
    return err;
}

static enum tide_err place_below(struct placer *p, struct tide__node *node)
{
    /* The second input of info() only names series. The operator selects them itself. */
    const uint32_t count = node->op == TIDE__PLAN_INFO ? 1 : node->input_count;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        if (node->op == TIDE__PLAN_SUBQUERY) /* It has its own requests if it is split. */
            err = place_exchange(p, &node->inputs[i], node != p->planner->plan->root);
        else if (i == node->probe) /* Its request needs the value of the other side. */
            err = place_exchange(p, &node->inputs[i], false);
        else
            err = place_remote(p, &node->inputs[i]);
    }
    return err;
}

/* Wraps the highest nodes that can be pushed down. Raw samples are not: `x[5m]` is read as series
 * unless it is the input of a function that is pushed down. */
static enum tide_err place_remote(struct placer *p, struct tide__node **place)
{
    struct tide__node *node = *place;
    const struct need *need = need_of(p, node);
    enum tide_err err;

    if (need->reach == REACH_NONE)
        return TIDE_OK;
    if (node->op == TIDE__PLAN_RANGE) {
        node->reason = "the raw samples are needed";
        return TIDE_OK;
    }
    if (node->expr->type == TIDE_PROMQL_VECTOR && need->reach != REACH_ALL_SERIES &&
        !need->needs_broadcast) {
        p->remote_count++;
        err = tide__pass_wrap(p->planner, TIDE_PASS_PUSHDOWN, place, TIDE__PLAN_REMOTE);
    } else {
        err = place_below(p, node);
        if (err != TIDE_OK || !need->needs_broadcast || need->reach != REACH_STATES)
            return err;
        err = tide__pass_wrap(p->planner, TIDE_PASS_BROADCAST_JOIN, place, TIDE__PLAN_BROADCAST);
    }
    if (err == TIDE_OK)
        (*place)->combines_series = need->reach == REACH_STATES;
    return err;
}

enum tide_err tide__place_remote(struct tide__planner *planner)
{
    struct tide__plan *plan = planner->plan;
    struct placer p = {.planner = planner};

    p.needs = tide__eval_alloc(planner->eval, plan->node_count * sizeof(*p.needs));
    if (p.needs == NULL)
        return tide__eval_no_memory(planner->eval);
    find_needs(&p, plan->root);
    if (plan->root->expr->type == TIDE_PROMQL_MATRIX)
        return place_remote(&p, &plan->root);
    return place_exchange(&p, &plan->root, false);
}
