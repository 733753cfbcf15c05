/* Describes the plan of a query, and finds out what it would read. For that the plan is executed:
 * its scans select series as always, but then continue as if there were none. */
#include "query_private.h"

#include "tide/base/number.h"

struct explainer {
    struct tide__eval *eval;
    struct tide_engine_plan *plan;
    struct tide_node_plan *nodes;
    struct tide_plan_operator *operators;
    struct tide_buf text;
};

/* ---- The parameters of an operator as text ---- */

static void print_duration(int64_t ms, struct tide_buf *out)
{
    char text[64];

    tide_buf_add(out, text, tide_duration_format(ms, text));
}

static void print_names(const char *keyword, const struct tide_slice *names, size_t count,
                        struct tide_buf *out)
{
    tide_buf_printf(out, " %s (", keyword);
    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            tide_buf_str(out, ", ");
        tide_buf_slice(out, names[i]);
    }
    tide_buf_byte(out, ')');
}

static void print_scan(const struct tide__node *node, struct tide_buf *out)
{
    struct tide_expr planned = *node->expr;

    planned.u.selector = node->scan->selector;
    tide_promql_print(&planned, out);
    for (const struct tide__matcher_list *g = node->scan->guards; g != NULL; g = g->next) {
        tide_buf_str(out, g == node->scan->guards ? ", if no series has " : " or ");
        tide_buf_slice(out, g->matcher.name);
    }
}

static void print_binary(const struct tide__node *node, struct tide_buf *out)
{
    const struct tide_binary *binary = &node->expr->u.binary;
    const struct tide_matching *matching = &binary->matching;

    tide_buf_str(out, binary->op == TIDE_OP_DIV_OR_NAN ? "/" : tide_binary_op_text(binary->op));
    if (binary->return_bool)
        tide_buf_str(out, " bool");
    if (!binary->has_matching)
        return;
    if (matching->on || matching->label_count > 0)
        print_names(matching->on ? "on" : "ignoring", matching->labels, matching->label_count, out);
    if (matching->card == TIDE_CARD_MANY_TO_ONE || matching->card == TIDE_CARD_ONE_TO_MANY)
        print_names(matching->card == TIDE_CARD_MANY_TO_ONE ? "group_left" : "group_right",
                    matching->include, matching->include_count, out);
    if (node->probe != TIDE__NO_INPUT)
        tide_buf_printf(out, ", filters its %s side", node->probe == 0 ? "left" : "right");
}

static void print_detail(const struct tide__node *node, struct tide_buf *out)
{
    const struct tide_expr *expr = node->expr;
    const struct tide_aggregation *agg = &expr->u.aggregation;

    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        print_scan(node, out);
        break;
    case TIDE_EXPR_MATRIX:
        print_duration(expr->u.matrix.range_ms, out);
        break;
    case TIDE_EXPR_SUBQUERY:
        print_duration(expr->u.subquery.range_ms, out);
        tide_buf_byte(out, ':');
        if (expr->u.subquery.step != NULL)
            print_duration(expr->u.subquery.step_ms, out);
        break;
    case TIDE_EXPR_CALL:
        tide_buf_str(out, tide_fn_signature(expr->u.call.fn).name);
        break;
    case TIDE_EXPR_AGGREGATE:
        tide_buf_str(out, tide_aggregate_text(agg->op));
        if (agg->without || agg->label_count > 0)
            print_names(agg->without ? "without" : "by", agg->labels, agg->label_count, out);
        break;
    case TIDE_EXPR_BINARY:
        print_binary(node, out);
        break;
    case TIDE_EXPR_UNARY:
        tide_buf_str(out, expr->u.unary.negate ? "-" : "+");
        break;
    default:
        tide_promql_print(expr, out);
        break;
    }
}

/* ---- The operators ---- */

static size_t count_nodes(const struct tide__node *node)
{
    size_t count = 1;

    for (uint32_t i = 0; i < node->input_count; i++)
        count += count_nodes(node->inputs[i]);
    return count;
}

static enum tide_err add_operator(struct explainer *e, const struct tide__node *node,
                                  uint32_t depth)
{
    struct tide_plan_operator *line = &e->operators[e->plan->operator_count++];
    uint8_t *detail;

    *line = (struct tide_plan_operator){
        .name = tide__operators[node->op].name, .depth = depth, .passes = node->passes};
    if (tide__is_wrapper(node))
        return TIDE_OK;
    line->node = &e->nodes[node->expr->id];
    tide_buf_reset(&e->text);
    print_detail(node, &e->text);
    if (tide_buf_ok(&e->text) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    detail = tide__eval_alloc(e->eval, e->text.len);
    if (detail == NULL)
        return tide__eval_no_memory(e->eval);
    tide_copy(detail, e->text.ptr, e->text.len);
    line->detail = (struct tide_slice){detail, e->text.len};
    return TIDE_OK;
}

static enum tide_err list_operators(struct explainer *e, const struct tide__node *node,
                                    uint32_t depth)
{
    enum tide_err err = TIDE_OK;

    if (!node->is_declined)
        err = add_operator(e, node, depth++);
    for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++)
        err = list_operators(e, node->inputs[i], depth);
    return err;
}

/* ---- The nodes of the syntax tree ---- */

static void add_counts(struct explainer *e, const struct tide__node *node,
                       struct tide_node_plan *out)
{
    struct tide__sample_stats *counts = tide__sample_stats_find_key(e->eval, node->hash);

    if (counts == NULL)
        return;
    out->reads = true;
    out->series = counts->series;
    out->samples = counts->loaded[0];
    out->bytes = counts->bytes;
    if (counts->is_summed[out->is_pushed_down]) /* Each process reads equal nodes once. */
        return;
    counts->is_summed[out->is_pushed_down] = true;
    e->plan->series += out->series;
    e->plan->samples += out->samples;
    e->plan->bytes += out->bytes;
}

/* Describes a node, the parentheses around it, which `syntax` includes, and the nodes below it.
 * `is_pushed_down` is set if the node above is. */
static void describe(struct explainer *e, const struct tide_expr *syntax,
                     const struct tide__node *node, bool is_pushed_down)
{
    struct tide_node_plan *out = &e->nodes[node->expr->id];

    for (; syntax->kind == TIDE_EXPR_PAREN; syntax = syntax->u.paren)
        e->nodes[syntax->id] = (struct tide_node_plan){.is_pushed_down = is_pushed_down};
    for (; tide__is_wrapper(node); node = node->inputs[0])
        if ((node->op == TIDE__PLAN_REMOTE && !node->is_declined) ||
            node->op == TIDE__PLAN_BROADCAST)
            is_pushed_down = true;
    *out = (struct tide_node_plan){
        .rules =
            node->passes & (TIDE_PASSES_OPTIMIZER | TIDE_PASS_BIT(TIDE_PASS_COMMON_SUBEXPRESSION)),
        .is_pushed_down = is_pushed_down,
        .selector = node->op == TIDE__PLAN_SCAN ? &node->scan->selector : NULL};
    if (!is_pushed_down) {
        out->rules &= ~TIDE_PASSES_WIDER_PUSHDOWN;
        out->reason = node->reason;
    }
    add_counts(e, node, out);
    for (uint32_t i = 0; i < node->input_count; i++) {
        const bool is_broadcast =
            tide__has_pass(node, TIDE_PASS_BROADCAST_JOIN) && i != node->lineage;

        describe(e, tide_expr_child(node->expr, i), node->inputs[i],
                 is_pushed_down && !is_broadcast);
    }
}

enum tide_err tide__query_explain(struct tide__query *query, bool is_remote)
{
    struct tide__eval *eval = &query->eval;
    struct tide__node *root = query->plan.root;
    struct explainer e = {
        .eval = eval,
        .plan = tide__eval_alloc(eval, sizeof(*e.plan)),
        .nodes = tide__eval_alloc(eval, query->plan.node_count * sizeof(*e.nodes)),
        .operators = tide__eval_alloc(eval, count_nodes(root) * sizeof(*e.operators)),
    };
    enum tide_err err;

    if (e.plan == NULL || e.nodes == NULL || e.operators == NULL)
        return tide__eval_no_memory(eval);
    *e.plan = (struct tide_engine_plan){.root = query->syntax.root,
                                        .nodes = e.nodes,
                                        .operators = e.operators,
                                        .steps = eval->grid->step_count};
    err = is_remote ? tide__pushdown_explain(&query->execution, root) : tide__query_run(query);
    if (is_remote && (err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE))
        return tide__eval_fail(
            eval, TIDE_ERR_UNSUPPORTED,
            "an ingester cannot explain the query: it runs an older version or is out of memory");
    if (err != TIDE_OK)
        return err;
    describe(&e, query->syntax.root, root, false);
    err = list_operators(&e, root, 0);
    tide_buf_deinit(&e.text);
    query->result.plan = e.plan;
    return err;
}
