/* Makes the first plan of a query: chooses an operator for each node of the syntax tree, and finds
 * the properties that no pass changes. */
#include "plan_private.h"

#include "functions/functions_private.h"

#include "tide/base/assert.h"

/* Which parts of a histogram the nodes above a scan use. */
enum use {
    USE_UNKNOWN,
    USE_TOTALS, /* Only count and sum. */
    USE_WHOLE   /* The buckets as well, whatever the nodes below use. */
};

struct builder {
    struct tide__eval *eval;
    struct tide__plan *plan;
    struct tide__node **unused_inputs; /* Each node is the input of at most one other. */
};

/* ---- Operators ---- */

static bool has_vector_argument(const struct tide_call *call)
{
    for (size_t i = 0; i < call->arg_count; i++)
        if (call->args[i]->type == TIDE_PROMQL_VECTOR)
            return true;
    return false;
}

static enum tide__operator operator_of_call(const struct tide_expr *expr)
{
    const struct tide_call *call = &expr->u.call;
    const struct tide_fn_properties *properties = tide_call_properties(expr);
    const struct tide__function *function = tide__function(call->fn);

    if (properties->series == TIDE_SERIES_ABSENT)
        return TIDE__PLAN_ABSENT;
    if (properties->series == TIDE_SERIES_JOINED)
        return TIDE__PLAN_INFO;
    if (properties->depends == TIDE_DEPENDS_LOGS)
        return TIDE__PLAN_LOGS;
    if (properties->reads == TIDE_READS_SAMPLE_TIME ||
        properties->reads == TIDE_READS_SAMPLE_START) {
        const struct tide_expr *arg = tide_expr_unparen(call->args[0]);

        if (arg->kind == TIDE_EXPR_SELECTOR && !arg->u.selector.smoothed)
            return TIDE__PLAN_SAMPLE_TIME;
    }
    if (function->range != NULL)
        return TIDE__PLAN_WINDOW;
    if (function->matrix == NULL && has_vector_argument(call))
        return TIDE__PLAN_MAP;
    return TIDE__PLAN_FUNCTION;
}

static enum tide__operator operator_of(const struct tide_expr *expr)
{
    if (expr->kind == TIDE_EXPR_NUMBER || expr->kind == TIDE_EXPR_STRING)
        return TIDE__PLAN_LITERAL;
    if (expr->type == TIDE_PROMQL_SCALAR)
        return TIDE__PLAN_SCALAR;
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        return TIDE__PLAN_SCAN;
    case TIDE_EXPR_MATRIX:
        return TIDE__PLAN_RANGE;
    case TIDE_EXPR_SUBQUERY:
        return TIDE__PLAN_SUBQUERY;
    case TIDE_EXPR_CALL:
        return operator_of_call(expr);
    case TIDE_EXPR_AGGREGATE:
        return TIDE__PLAN_AGGREGATE;
    case TIDE_EXPR_BINARY:
        return expr->u.binary.has_matching ? TIDE__PLAN_JOIN : TIDE__PLAN_MAP;
    default:
        TIDE_ASSERT(expr->kind == TIDE_EXPR_UNARY);
        return TIDE__PLAN_MAP;
    }
}

/* ---- Properties ---- */

/* Uses Prometheus' rules for which selectors need the buckets of histograms. */
static enum use use_below(const struct tide_expr *expr, enum use use)
{
    if (use == USE_WHOLE || expr->kind == TIDE_EXPR_SUBQUERY)
        return USE_WHOLE;
    if (expr->kind == TIDE_EXPR_BINARY &&
        (expr->u.binary.op == TIDE_OP_TRIM_UPPER || expr->u.binary.op == TIDE_OP_TRIM_LOWER ||
         expr->u.binary.op == TIDE_OP_EQ || expr->u.binary.op == TIDE_OP_NE))
        return USE_WHOLE;
    /* Scans for totals mark each reset, and a sum would report those of one side as a conflict. */
    if (expr->kind == TIDE_EXPR_BINARY &&
        (expr->u.binary.op == TIDE_OP_ADD || expr->u.binary.op == TIDE_OP_SUB))
        return USE_UNKNOWN;
    if (expr->kind == TIDE_EXPR_AGGREGATE && expr->u.aggregation.op == TIDE_AGG_COUNT_VALUES)
        return USE_WHOLE;
    if (expr->kind != TIDE_EXPR_CALL)
        return use;
    switch (tide_call_properties(expr)->histograms) {
    case TIDE_HISTOGRAMS_TOTALS:
        return USE_TOTALS;
    case TIDE_HISTOGRAMS_BUCKETS:
        return USE_WHOLE;
    default:
        return use;
    }
}

static bool is_step_invariant(const struct tide__node *node)
{
    const struct tide_expr *expr = node->expr;
    struct tide_shift shift;

    if (node->op == TIDE__PLAN_SCAN)
        return expr->u.selector.shift.at != TIDE_AT_NONE;
    if (node->op == TIDE__PLAN_SUBQUERY)
        return expr->u.subquery.shift.at != TIDE_AT_NONE;
    if (node->op == TIDE__PLAN_LOGS ||
        (expr->kind == TIDE_EXPR_CALL && tide_call_properties(expr)->depends == TIDE_DEPENDS_STEP))
        return false;
    /* Without an `@`, the step decides which info series are used. */
    if (node->op == TIDE__PLAN_INFO &&
        (!tide__info_shift(expr->u.call.args[0], &shift) || shift.at == TIDE_AT_NONE))
        return false;
    for (uint32_t i = 0; i < node->input_count; i++)
        if (!node->inputs[i]->is_step_invariant)
            return false;
    return true;
}

static uint32_t lineage_of_join(const struct tide_binary *binary)
{
    const struct tide_matching *matching = &binary->matching;

    if (binary->op == TIDE_OP_OR || matching->has_fill_left || matching->has_fill_right)
        return TIDE__NO_INPUT;
    for (size_t i = 0; i < matching->include_count; i++)
        if (tide__is_metadata_label(matching->include[i]))
            return TIDE__NO_INPUT;
    return matching->card == TIDE_CARD_ONE_TO_MANY ? 1 : 0;
}

static bool call_has_lineage(const struct tide__node *node)
{
    if (tide__is_label_function(node))
        return !tide__is_metadata_label(node->inputs[1]->expr->u.string);
    return tide__is_row_function(node) || tide__is_bucket_function(node);
}

/* No lineage passes `or` or a node that sets the metric name. So either all rows of a node are
 * marked to lose their names or none, and tide__matrix_merge_named() cannot fail. */
static uint32_t lineage_of(const struct tide__node *node)
{
    const struct tide_expr *expr = node->expr;

    if (node->op == TIDE__PLAN_JOIN)
        return lineage_of_join(&expr->u.binary);
    if (node->op == TIDE__PLAN_AGGREGATE && expr->u.aggregation.op == TIDE_AGG_COUNT_VALUES)
        return TIDE__NO_INPUT;
    if (expr->kind == TIDE_EXPR_CALL && !call_has_lineage(node))
        return TIDE__NO_INPUT;
    for (uint32_t i = 0; i < node->input_count; i++) {
        const enum tide_promql_type type = node->inputs[i]->expr->type;

        if (type == TIDE_PROMQL_VECTOR || type == TIDE_PROMQL_MATRIX)
            return i;
    }
    return TIDE__NO_INPUT;
}

/* ---- Nodes ---- */

static enum tide_err add_scan(struct tide__eval *eval, struct tide__node *node, enum use use)
{
    node->scan = tide__eval_alloc(eval, sizeof(*node->scan));
    if (node->scan == NULL)
        return tide__eval_no_memory(eval);
    *node->scan = (struct tide__scan){.finds_resets = use == USE_TOTALS};
    if (node->op == TIDE__PLAN_SCAN)
        node->scan->selector = node->expr->u.selector;
    return TIDE_OK;
}

static enum tide_err build_node(struct builder *b, const struct tide_expr *syntax, enum use use,
                                struct tide__node **out)
{
    const struct tide_expr *expr = tide_expr_unparen(syntax);
    const enum use below = use_below(expr, use);
    struct tide__node *node = &b->plan->nodes[expr->id];

    node->op = operator_of(expr);
    node->expr = expr;
    node->probe = TIDE__NO_INPUT;
    while (tide_expr_child(expr, node->input_count) != NULL)
        node->input_count++;
    node->inputs = b->unused_inputs;
    b->unused_inputs += node->input_count;
    for (uint32_t i = 0; i < node->input_count; i++) {
        const enum tide_err err = build_node(b, tide_expr_child(expr, i), below, &node->inputs[i]);

        if (err != TIDE_OK)
            return err;
    }
    node->is_step_invariant = is_step_invariant(node);
    node->lineage = lineage_of(node);
    if (node->op == TIDE__PLAN_SUBQUERY)
        b->plan->has_subqueries = true;
    *out = node;
    if (node->op == TIDE__PLAN_SCAN || node->op == TIDE__PLAN_INFO)
        return add_scan(b->eval, node, use);
    return TIDE_OK;
}

enum tide_err tide__plan_build(struct tide__eval *eval, const struct tide_promql *query,
                               const struct tide__plan_options *options, struct tide__plan *out)
{
    const size_t count = query->node_count;
    struct builder b = {.eval = eval, .plan = out};
    enum tide_err err;

    *out = (struct tide__plan){.node_count = query->node_count, .options = *options};
    out->nodes = tide__eval_alloc(eval, count * sizeof(*out->nodes));
    b.unused_inputs = tide__eval_alloc(eval, count * sizeof(struct tide__node *));
    if (out->nodes == NULL || b.unused_inputs == NULL)
        return tide__eval_no_memory(eval);
    memset(out->nodes, 0, count * sizeof(*out->nodes));
    err = build_node(&b, query->root, USE_UNKNOWN, &out->root);
    return err == TIDE_OK ? tide__plan_hash(out) : err;
}

enum tide_err tide__plan_wrap(struct tide__eval *eval, struct tide__node **place,
                              enum tide__operator op)
{
    struct tide__node *input = *place;
    struct wrapper {
        struct tide__node node;
        struct tide__node *input;
    } *wrapper = tide__eval_alloc(eval, sizeof(*wrapper));

    if (wrapper == NULL)
        return tide__eval_no_memory(eval);
    wrapper->input = input;
    wrapper->node = (struct tide__node){.op = op,
                                        .input_count = 1,
                                        .inputs = &wrapper->input,
                                        .expr = input->expr,
                                        .hash = input->hash,
                                        .lineage = TIDE__NO_INPUT,
                                        .probe = TIDE__NO_INPUT,
                                        .is_step_invariant = input->is_step_invariant};
    TIDE_ASSERT(tide__is_wrapper(&wrapper->node));
    *place = &wrapper->node;
    return TIDE_OK;
}
