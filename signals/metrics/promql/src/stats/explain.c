#include "explain_private.h"

#include "optimizer/lineage_private.h"
#include "pushdown/planner_private.h"
#include "sample_stats_private.h"

/* Series after which the deadline is checked. */
#define SERIES_AT_ONCE 8192u

enum tide_err tide__explain_reading(struct tide__eval *eval, const struct tide_expr *expr,
                                    struct tide_series_set *set, int64_t mint_ms, int64_t maxt_ms)
{
    struct tide_diag diag = {""};
    struct tide__sample_stats *counts;
    struct tide_read_size all = {0};
    enum tide_err err = tide__sample_stats_get(eval, eval->hashes[expr->id], 1, &counts);

    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        count = set->count - first < SERIES_AT_ONCE ? set->count - first : SERIES_AT_ONCE;
        err = tide__eval_check(eval);
        if (err == TIDE_OK)
            err = set->ops->count == NULL
                      ? TIDE_ERR_UNSUPPORTED
                      : set->ops->count(set, first, count, mint_ms, maxt_ms, &all, &diag);
    }
    if (err == TIDE_OK && tide_query_count_samples(eval->limits, all.samples) != TIDE_OK)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "query exceeded the limit on samples");
    if (err != TIDE_OK)
        return diag.text[0] == '\0' ? err : tide__eval_fail(eval, err, "%s", diag.text);
    counts->points[0] += set->count;
    counts->loaded[0] += all.samples;
    counts->sizes[0] += all.bytes;
    return TIDE_OK;
}

/* Returns whether a node uses the kept value of an operand that occurs several times. Aggregations
 * that stream prefer computing rows again to holding them. */
static bool uses_shared(const struct tide_expr *expr, const struct tide_expr *operand)
{
    if (expr->kind != TIDE_EXPR_AGGREGATE || expr->u.aggregation.op >= TIDE_AGG_TOPK)
        return expr->kind != TIDE_EXPR_MATRIX && expr->kind != TIDE_EXPR_PAREN;
    return operand->kind == TIDE_EXPR_AGGREGATE || tide__is_join(operand) ||
           (operand->kind == TIDE_EXPR_CALL && !tide__is_row_function(operand->u.call.fn));
}

/* Describes a node and those below it. `is_pushed_down` is set if its parent is pushed down. */
static void describe(const struct tide__eval *eval, const struct tide_expr *expr,
                     bool is_pushed_down, struct tide_node_plan *nodes,
                     struct tide_engine_plan *plan)
{
    const struct tide__plan_node *planned = eval->plan == NULL ? NULL : &eval->plan[expr->id];
    struct tide__sample_stats *counts = tide__sample_stats_find_key(eval, eval->hashes[expr->id]);
    struct tide_node_plan *node = &nodes[expr->id];
    const struct tide_expr *child;

    is_pushed_down =
        is_pushed_down ||
        (planned != NULL && (planned->is_pushed_down || tide__plan_broadcasts(planned)));
    *node = (struct tide_node_plan){.rules = tide__optimized_of(eval, expr)->rules,
                                    .is_pushed_down = is_pushed_down};
    if (!is_pushed_down)
        node->rules &=
            ~(1u << TIDE_OPTIMIZER_BROADCAST_JOIN | 1u << TIDE_OPTIMIZER_LABEL_FUNCTION_PUSHDOWN);
    if (planned != NULL && !is_pushed_down)
        node->reason = planned->reason;
    if (counts != NULL && expr->kind != TIDE_EXPR_PAREN) {
        node->reads = true;
        node->series = counts->points[0];
        node->samples = counts->loaded[0];
        node->bytes = counts->sizes[0];
        if (!counts->is_summed[is_pushed_down]) { /* Each process reads equal nodes once. */
            counts->is_summed[is_pushed_down] = true;
            plan->series += node->series;
            plan->samples += node->samples;
            plan->bytes += node->bytes;
        }
    }
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++) {
        const struct tide_expr *operand = tide_expr_unparen(child);
        const bool is_broadcast = tide__has_rule(eval, expr, TIDE_OPTIMIZER_BROADCAST_JOIN) &&
                                  operand == tide__lookup_of(expr);

        describe(eval, child, is_pushed_down && !is_broadcast, nodes, plan);
        if (eval->is_shared[operand->id] && uses_shared(expr, operand))
            nodes[operand->id].rules |= 1u << TIDE_OPTIMIZER_COMMON_SUBEXPRESSION;
    }
}

enum tide_err tide__explain(struct tide__eval *eval, bool uses_pushdown,
                            const struct tide_engine_plan **out)
{
    struct tide_engine_plan *plan = tide__eval_alloc(eval, sizeof(*plan));
    struct tide_node_plan *nodes = tide__eval_alloc(eval, eval->query.node_count * sizeof(*nodes));
    const size_t steps = eval->grid->step_count;
    enum tide_err err;

    if (plan == NULL || nodes == NULL)
        return tide__eval_no_memory(eval);
    err = uses_pushdown ? tide__pushdown_plan(eval) : tide__engine_run(eval);
    if (uses_pushdown && err == TIDE_OK)
        err = tide__pushdown_eval(eval, eval->query.root);
    if (uses_pushdown && (err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE))
        return tide__eval_fail(
            eval, TIDE_ERR_UNSUPPORTED,
            "an ingester cannot explain the query: it runs an older version or is out of memory");
    if (err != TIDE_OK)
        return err;
    *plan = (struct tide_engine_plan){.root = eval->query.root, .nodes = nodes, .steps = steps};
    describe(eval, eval->query.root, false, nodes, plan);
    *out = plan;
    return TIDE_OK;
}
