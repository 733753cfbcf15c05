/* Responds with the tree of a query as JSON, for tools that draw or explain it. Source: the
 * responses of Prometheus' /api/v1/parse_query. */
#include "querier_private.h"

#include "tide/base/number.h"

struct tree {
    struct response *response;
    const struct tide_node_plan *plans; /* Plans of all nodes by id, or NULL. */
    const struct tide_node_stats *stats;
};

/* A tree may be deeper than a JSON writer can nest. So each node has a writer of its own, and its
 * parent takes the result as text. */
static void write_node(const struct tree *tree, const struct tide_expr *expr);

static void write_child(struct tide_json *json, const char *key, const struct tide_expr *expr,
                        const struct tree *tree)
{
    tide_json_key_str(json, key);
    if (expr == NULL) {
        tide_json_null(json);
        return;
    }
    tide_json_raw(json, (struct tide_slice){NULL, 0});
    write_node(tree, expr);
}

static void write_names(struct tide_json *json, const char *key, const struct tide_slice *names,
                        size_t count)
{
    tide_json_field_array(json, key);
    for (size_t i = 0; i < count; i++)
        tide_json_string(json, names[i]);
    tide_json_array_end(json);
}

static const char *type_text(enum tide_promql_type type)
{
    static const char *const texts[] = {[TIDE_PROMQL_NONE] = "none",
                                        [TIDE_PROMQL_SCALAR] = "scalar",
                                        [TIDE_PROMQL_VECTOR] = "vector",
                                        [TIDE_PROMQL_MATRIX] = "matrix",
                                        [TIDE_PROMQL_STRING] = "string"};

    return texts[type];
}

static void write_shift(struct tide_json *json, const struct tide_shift *shift)
{
    tide_json_field_i64(json, "offset", shift->offset_ms);
    tide_json_key_str(json, "timestamp");
    if (shift->at == TIDE_AT_TIME)
        tide_json_i64(json, shift->at_ms);
    else
        tide_json_null(json);
    tide_json_key_str(json, "startOrEnd");
    if (shift->at == TIDE_AT_START || shift->at == TIDE_AT_END)
        tide_json_str(json, shift->at == TIDE_AT_START ? "start" : "end");
    else
        tide_json_null(json);
}

static void write_selector(struct tide_json *json, const struct tide_selector *selector)
{
    static const char *const types[] = {[TIDE_MATCH_EQ] = "=",
                                        [TIDE_MATCH_NE] = "!=",
                                        [TIDE_MATCH_RE] = "=~",
                                        [TIDE_MATCH_NRE] = "!~"};

    tide_json_field_string(json, "name", selector->name);
    tide_json_field_array(json, "matchers");
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_matcher *matcher = &selector->matchers[i];

        tide_json_object_begin(json);
        tide_json_field_string(json, "name", matcher->name);
        tide_json_field_string(json, "value", matcher->value);
        tide_json_field_str(json, "type", types[matcher->op]);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    write_shift(json, &selector->shift);
    tide_json_field_bool(json, "anchored", selector->anchored);
    tide_json_field_bool(json, "smoothed", selector->smoothed);
}

static void write_call(struct tide_json *json, const struct tide_call *call,
                       const struct tree *tree)
{
    const struct tide_fn_signature signature = tide_fn_signature(call->fn);

    tide_json_field_object(json, "func");
    tide_json_field_str(json, "name", signature.name);
    tide_json_field_array(json, "argTypes");
    for (int i = 0; i < signature.arg_count; i++)
        tide_json_str(json, type_text(signature.arg_types[i]));
    tide_json_array_end(json);
    tide_json_field_i64(json, "variadic", signature.variadic);
    tide_json_field_str(json, "returnType", type_text(signature.result));
    tide_json_object_end(json);
    tide_json_field_array(json, "args");
    for (size_t i = 0; i < call->arg_count; i++) {
        tide_json_raw(json, (struct tide_slice){NULL, 0});
        write_node(tree, call->args[i]);
    }
    tide_json_array_end(json);
}

static void write_fill(struct tide_json *json, const char *key, bool has, double v)
{
    tide_json_key_str(json, key);
    if (has)
        tide_json_number(json, v);
    else
        tide_json_null(json);
}

static void write_matching(struct tide_json *json, const struct tide_matching *matching)
{
    static const char *const cards[] = {[TIDE_CARD_ONE_TO_ONE] = "one-to-one",
                                        [TIDE_CARD_MANY_TO_ONE] = "many-to-one",
                                        [TIDE_CARD_ONE_TO_MANY] = "one-to-many",
                                        [TIDE_CARD_MANY_TO_MANY] = "many-to-many"};

    tide_json_object_begin(json);
    tide_json_field_str(json, "card", cards[matching->card]);
    write_names(json, "labels", matching->labels, matching->label_count);
    tide_json_field_bool(json, "on", matching->on);
    write_names(json, "include", matching->include, matching->include_count);
    tide_json_field_object(json, "fillValues");
    write_fill(json, "lhs", matching->has_fill_left, matching->fill_left);
    write_fill(json, "rhs", matching->has_fill_right, matching->fill_right);
    tide_json_object_end(json);
    tide_json_object_end(json);
}

static void write_binary(struct tide_json *json, const struct tide_binary *binary,
                         const struct tree *tree)
{
    tide_json_field_str(json, "op", tide_binary_op_text(binary->op));
    write_child(json, "lhs", binary->lhs, tree);
    write_child(json, "rhs", binary->rhs, tree);
    tide_json_key_str(json, "matching");
    if (binary->has_matching)
        write_matching(json, &binary->matching);
    else
        tide_json_null(json);
    tide_json_field_bool(json, "bool", binary->return_bool);
}

static void write_aggregation(struct tide_json *json, const struct tide_aggregation *aggregation,
                              const struct tree *tree)
{
    tide_json_field_str(json, "op", tide_aggregate_text(aggregation->op));
    write_child(json, "expr", aggregation->expr, tree);
    write_child(json, "param", aggregation->param, tree);
    write_names(json, "grouping", aggregation->labels, aggregation->label_count);
    tide_json_field_bool(json, "without", aggregation->without);
}

/* Returns the selector of a node. That of a plan has the matchers that the optimizer has added. */
static const struct tide_selector *selector_of(const struct tree *tree,
                                               const struct tide_expr *expr)
{
    return tree->plans == NULL ? &expr->u.selector : tree->plans[expr->id].selector;
}

static void write_fields(struct tide_json *json, const struct tide_expr *expr,
                         const struct tree *tree)
{
    char number[TIDE_NUMBER_TEXT_MAX];

    switch (expr->kind) {
    case TIDE_EXPR_NUMBER:
        tide_json_field_string(json, "val",
                               (struct tide_slice){(const uint8_t *)number,
                                                   tide_number_format(expr->u.number, number)});
        break;
    case TIDE_EXPR_STRING:
        tide_json_field_string(json, "val", expr->u.string);
        break;
    case TIDE_EXPR_SELECTOR:
        write_selector(json, selector_of(tree, expr));
        break;
    case TIDE_EXPR_MATRIX:
        tide_json_field_i64(json, "range", expr->u.matrix.range_ms);
        write_selector(json, selector_of(tree, expr->u.matrix.selector));
        break;
    case TIDE_EXPR_SUBQUERY:
        write_child(json, "expr", expr->u.subquery.expr, tree);
        tide_json_field_i64(json, "range", expr->u.subquery.range_ms);
        tide_json_field_i64(json, "step", expr->u.subquery.step_ms);
        write_shift(json, &expr->u.subquery.shift);
        break;
    case TIDE_EXPR_CALL:
        write_call(json, &expr->u.call, tree);
        break;
    case TIDE_EXPR_AGGREGATE:
        write_aggregation(json, &expr->u.aggregation, tree);
        break;
    case TIDE_EXPR_BINARY:
        write_binary(json, &expr->u.binary, tree);
        break;
    case TIDE_EXPR_UNARY:
        tide_json_field_str(json, "op", expr->u.unary.negate ? "-" : "+");
        write_child(json, "expr", expr->u.unary.expr, tree);
        break;
    case TIDE_EXPR_PAREN:
        write_child(json, "expr", expr->u.paren, tree);
        break;
    }
}

static void write_passes(struct tide_json *json, const char *key, unsigned passes)
{
    if (passes == 0)
        return;
    tide_json_field_array(json, key);
    for (enum tide_pass pass = 0; pass < TIDE_PASSES; pass++)
        if ((passes & TIDE_PASS_BIT(pass)) != 0)
            tide_json_str(json, tide_pass_name(pass));
    tide_json_array_end(json);
}

static void write_bounds(struct tide_json *json, const struct tide_node_plan *plan)
{
    if (!plan->reads)
        return;
    tide_json_field_u64(json, "seriesMax", plan->series);
    tide_json_field_u64(json, "samplesMax", plan->samples);
    tide_json_field_u64(json, "bytesMax", plan->bytes);
}

static void write_plan(struct tide_json *json, const struct tide_node_plan *plan)
{
    tide_json_field_object(json, "plan");
    tide_json_field_str(json, "evaluatedBy", plan->is_pushed_down ? "ingesters" : "querier");
    if (plan->reason != NULL)
        tide_json_field_str(json, "reason", plan->reason);
    write_passes(json, "rules", plan->rules);
    write_bounds(json, plan);
    tide_json_object_end(json);
}

static void write_stats(struct tide_json *json, const struct tide_node_stats *stats)
{
    tide_json_field_object(json, "stats");
    tide_json_field_u64(json, "series", stats->series);
    tide_json_field_u64(json, "samplesRead", stats->samples);
    tide_json_field_u64(json, "bytesRead", stats->bytes);
    tide_json_field_number(json, "evalTime", (double)stats->own_ns / 1e9);
    tide_json_object_end(json);
}

static void write_node(const struct tree *tree, const struct tide_expr *expr)
{
    static const char *const types[] = {
        [TIDE_EXPR_NUMBER] = "numberLiteral",    [TIDE_EXPR_STRING] = "stringLiteral",
        [TIDE_EXPR_SELECTOR] = "vectorSelector", [TIDE_EXPR_MATRIX] = "matrixSelector",
        [TIDE_EXPR_SUBQUERY] = "subquery",       [TIDE_EXPR_CALL] = "call",
        [TIDE_EXPR_AGGREGATE] = "aggregation",   [TIDE_EXPR_BINARY] = "binaryExpr",
        [TIDE_EXPR_UNARY] = "unaryExpr",         [TIDE_EXPR_PAREN] = "parenExpr"};
    struct tide_json json = tide_json(&tree->response->buf);

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "type", types[expr->kind]);
    if (tree->plans != NULL)
        write_plan(&json, &tree->plans[expr->id]);
    if (tree->stats != NULL && tree->stats[expr->id].counted)
        write_stats(&json, &tree->stats[expr->id]);
    write_fields(&json, expr, tree);
    tide_json_object_end(&json);
    tide__response_flush(
        tree->response); /* A tree is more than a hundred times as long as its query. */
}

void tide__write_tree(struct response *response, const struct tide_expr *root,
                      const struct tide_node_plan *plans, const struct tide_node_stats *stats)
{
    tide_json_raw(&response->json, (struct tide_slice){NULL, 0});
    write_node(&(struct tree){response, plans, stats}, root);
}

/* The list is flat, because a plan may be deeper than the JSON parsers of clients can nest. */
void tide__write_operators(struct response *response, const struct tide_engine_plan *plan)
{
    struct tide_json *json = &response->json;

    tide_json_array_begin(json);
    for (size_t i = 0; i < plan->operator_count; i++) {
        const struct tide_plan_operator *line = &plan->operators[i];

        tide_json_object_begin(json);
        tide_json_field_u64(json, "depth", line->depth);
        tide_json_field_str(json, "operator", line->name);
        if (line->detail.len > 0)
            tide_json_field_string(json, "detail", line->detail);
        write_passes(json, "passes", line->passes);
        if (line->node != NULL)
            write_bounds(json, line->node);
        tide_json_object_end(json);
        tide__response_flush(response);
    }
    tide_json_array_end(json);
}

void tide__handle_parse(void *context, struct tide_http_exchange *x)
{
    struct tide_promql query = {.root = NULL};
    struct response response;
    struct call call;
    enum tide_err err;

    if (tide__call_begin(&call, context, x) != TIDE_OK)
        return;
    err = tide__param_query(&call, &query);
    if (err == TIDE_OK) {
        tide__response_begin(&response, &call);
        tide__write_tree(&response, query.root, NULL, NULL);
        tide__response_end(&response, NULL, 0, NULL, 0);
    } else {
        tide__call_fail(&call, err);
    }
    tide_promql_release(&query);
    tide__call_finish(&call);
}
