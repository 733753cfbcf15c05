/* Computes how many samples Prometheus would load for a query, and hold at the same time, from the
 * counts of its nodes. It walks over the tree as Prometheus evaluates it:
 *
 * - A node holds its value until the node above it is done.
 * - An operation goes from step to step. It holds the values of its arguments, the results of all
 *   steps so far, and copies of the arguments' points at the current step.
 * - A range function goes from series to series, and holds the window of one of them.
 * - What a step of a subquery loads counts for each outer step in whose window it is.
 *
 * Prometheus' figure for range functions depends on the order of the series. This one is the
 * highest possible. */
#include "sample_stats_private.h"

struct sum {
    struct tide__eval *eval;
    /* The only step of the node counts for all steps, because its value is always the same. */
    bool is_fixed;
    uint64_t *loaded; /* By step of the query, or of the innermost subquery. */
    size_t step_count;
    uint64_t peak;
};

static void hold(struct sum *sum, uint64_t size)
{
    if (size > sum->peak)
        sum->peak = size;
}

static void load(struct sum *sum, const struct tide__sample_stats *counts)
{
    if (counts == NULL)
        return;
    for (size_t s = 0; s < sum->step_count && (sum->is_fixed || s < counts->step_count); s++)
        sum->loaded[s] += counts->loaded[sum->is_fixed ? 0 : s];
}

/* ---- The value of a node on the current grid ---- */

struct value {
    /* NULL: the node is a scalar, or it was not evaluated. */
    const struct tide__sample_stats *counts;
    bool is_scalar;
    bool is_fixed; /* All steps have the counts of the first. */
};

static struct tide__grid first_step(const struct tide__grid *grid)
{
    struct tide__grid one = *grid;

    one.step_count = one.word_count = 1;
    return one;
}

static struct value value_of(const struct tide__eval *eval, const struct tide_expr *expr)
{
    struct value value = {.is_scalar = expr->type == TIDE_PROMQL_SCALAR};
    struct tide__grid grid = *eval->grid;

    expr = tide_expr_unparen(expr);
    while (expr->kind == TIDE_EXPR_UNARY) /* It has as many points as its operand. */
        expr = tide_expr_unparen(expr->u.unary.expr);
    value.is_fixed = eval->is_fixed[expr->id] && grid.step_count > 1;
    if (value.is_fixed)
        grid = first_step(eval->grid);
    if (!value.is_scalar)
        value.counts = tide__sample_stats_find(eval, expr, &grid);
    return value;
}

static uint64_t points_at(const struct value *value, size_t s)
{
    if (value->counts == NULL)
        return value->is_scalar;
    return value->counts->points[value->is_fixed ? 0 : s];
}

static uint64_t size_at(const struct value *value, size_t s)
{
    if (value->counts == NULL)
        return value->is_scalar;
    return value->counts->sizes[value->is_fixed ? 0 : s];
}

static uint64_t size_of(const struct tide__eval *eval, const struct tide_expr *expr)
{
    const struct value value = value_of(eval, expr);
    uint64_t size = 0;

    for (size_t s = 0; s < eval->grid->step_count; s++)
        size += size_at(&value, s);
    return size;
}

/* ---- Nodes. `held` is the size of what is held before and after the evaluation. ---- */

static enum tide_err add_node(struct sum *sum, const struct tide_expr *expr, uint64_t *held);

/* Adds an operation that has instant vectors and scalars as arguments. */
static enum tide_err add_operation(struct sum *sum, const struct tide_expr *expr, uint64_t *held)
{
    const struct value result = value_of(sum->eval, expr);
    struct value vectors[2];
    size_t vector_count = 0;
    uint64_t scalars = 0, results = 0, arguments = *held;
    const struct tide_expr *child;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++) {
        if (child->type == TIDE_PROMQL_STRING)
            continue;
        err = add_node(sum, child, &arguments);
        if (child->type == TIDE_PROMQL_SCALAR)
            scalars++;
        else if (vector_count < 2)
            vectors[vector_count++] = value_of(sum->eval, child);
    }
    for (size_t s = 0; err == TIDE_OK && s < sum->eval->grid->step_count; s++) {
        uint64_t copies = scalars;

        for (size_t i = 0; i < vector_count; i++)
            copies += points_at(&vectors[i], s);
        results += size_at(&result, s);
        hold(sum, arguments + copies + results);
    }
    *held += results;
    return err;
}

/* Adds a node whose value is the same at all steps. It is evaluated once and then repeated. */
static enum tide_err add_fixed(struct sum *sum, const struct tide_expr *expr, uint64_t *held)
{
    const struct tide__grid *grid = sum->eval->grid;
    const struct tide__grid one = first_step(grid);
    enum tide_err err;

    sum->is_fixed = true;
    sum->eval->grid = &one;
    err = add_node(sum, expr, held);
    *held += size_of(sum->eval, expr) * (grid->step_count - 1);
    hold(sum, *held);
    sum->eval->grid = grid;
    sum->is_fixed = false;
    return err;
}

/* Adds what the steps of a subquery have loaded to the outer steps. */
static void load_windows(struct sum *sum, const struct tide_subquery *subquery,
                         const struct tide__grid *inner, const uint64_t *loaded)
{
    uint64_t in_window = 0;

    for (size_t s = 0, low = 0, high = 0; s < sum->step_count; s++) {
        const int64_t end_ms =
            tide__shifted(&subquery->shift, sum->eval->grid->times_ms[sum->is_fixed ? 0 : s]);

        while (high < inner->step_count && inner->times_ms[high] <= end_ms)
            in_window += loaded[high++];
        while (low < high && end_ms - inner->times_ms[low] >= subquery->range_ms)
            in_window -= loaded[low++];
        sum->loaded[s] += in_window;
    }
}

/* Adds the inner expression of a subquery, and sets *size to that of its value. */
static enum tide_err add_subquery(struct sum *sum, const struct tide_expr *expr, uint64_t *held,
                                  uint64_t *size)
{
    const struct tide__grid *outer = sum->eval->grid;
    struct tide_query_memory memory = {.limits = sum->eval->limits};
    struct sum own = {.eval = sum->eval};
    const struct tide__grid *inner;
    enum tide_err err = tide__subquery_grid(sum->eval, expr, &inner);

    *size = 0;
    if (err != TIDE_OK || inner == NULL)
        return err;
    own.step_count = inner->step_count;
    own.loaded = tide_query_memory_calloc(&memory, own.step_count, sizeof(*own.loaded), &err);
    if (own.loaded == NULL)
        return err;
    sum->eval->grid = inner;
    err = add_node(&own, expr->u.subquery.expr, held);
    *size = size_of(sum->eval, expr->u.subquery.expr);
    sum->eval->grid = outer;
    hold(sum, own.peak);
    load_windows(sum, &expr->u.subquery, inner, own.loaded);
    tide_query_memory_deinit(&memory);
    return err;
}

static enum tide_err add_range_function(struct sum *sum, const struct tide_expr *expr,
                                        uint64_t *held)
{
    const struct tide_call *call = &expr->u.call;
    const struct tide__sample_stats *counts =
        tide__sample_stats_find(sum->eval, expr, sum->eval->grid);
    uint64_t subquery = 0, results = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < call->arg_count; i++) {
        const struct tide_expr *arg = tide_expr_unparen(call->args[i]);

        if (arg->kind == TIDE_EXPR_SUBQUERY)
            err = add_subquery(sum, arg, held, &subquery);
        else if (arg->kind == TIDE_EXPR_MATRIX)
            load(sum, counts);
        else if (arg->type == TIDE_PROMQL_SCALAR)
            err = add_node(sum, arg, held);
    }
    if (err != TIDE_OK || counts == NULL)
        return err;
    for (size_t s = 0; s < counts->step_count; s++)
        results += counts->sizes[s];
    *held += results;
    hold(sum, *held + counts->window);
    *held -= subquery;
    return TIDE_OK;
}

/* Adds timestamp(selector), which holds no samples, only their times. */
static void add_timestamp(struct sum *sum, const struct tide_expr *selector, uint64_t *held)
{
    /* The selector is evaluated at all steps, even if it has an `@`. */
    const struct value value = {.counts =
                                    tide__sample_stats_find(sum->eval, selector, sum->eval->grid)};

    load(sum, value.counts);
    for (size_t s = 0; s < sum->eval->grid->step_count; s++) {
        *held += points_at(&value, s);
        hold(sum, *held + points_at(&value, s));
    }
}

static enum tide_err add_call(struct sum *sum, const struct tide_expr *expr, uint64_t *held)
{
    const struct tide_call *call = &expr->u.call;
    const struct tide_expr *first;
    enum tide_err err;

    for (size_t i = 0; i < call->arg_count; i++)
        if (call->args[i]->type == TIDE_PROMQL_MATRIX)
            return add_range_function(sum, expr, held);
    if (call->arg_count == 0)
        return add_operation(sum, expr, held);
    first = tide_expr_unparen(call->args[0]);
    if (tide_call_properties(expr)->reads == TIDE_READS_SAMPLE_TIME &&
        first->kind == TIDE_EXPR_SELECTOR) {
        add_timestamp(sum, first, held);
        return TIDE_OK;
    }
    switch (tide_call_properties(expr)->series) {
    case TIDE_SERIES_RELABELED:
        return add_node(sum, first, held);
    case TIDE_SERIES_JOINED: /* The counts of the call are those of the info series. */
        err = add_node(sum, first, held);
        load(sum, tide__sample_stats_find(sum->eval, expr, sum->eval->grid));
        *held += size_of(sum->eval, expr);
        hold(sum, *held + size_of(sum->eval, first));
        return err;
    default:
        return add_operation(sum, expr, held);
    }
}

static enum tide_err add_aggregation(struct sum *sum, const struct tide_expr *expr, uint64_t *held)
{
    const struct tide_aggregation *aggregation = &expr->u.aggregation;
    uint64_t arguments = *held;
    enum tide_err err = TIDE_OK;

    if (aggregation->op == TIDE_AGG_COUNT_VALUES)
        return add_operation(sum, expr, held);
    if (aggregation->param != NULL)
        err = add_node(sum, aggregation->param, &arguments);
    if (err == TIDE_OK)
        err = add_node(sum, aggregation->expr, &arguments);
    *held += size_of(sum->eval, expr);
    hold(sum, *held);
    return err;
}

static enum tide_err add_node(struct sum *sum, const struct tide_expr *expr, uint64_t *held)
{
    /* Equal nodes were evaluated once, but are added each time, which may take longer. */
    enum tide_err err = tide__eval_check(sum->eval);
    uint64_t size;

    if (err != TIDE_OK)
        return err;
    expr = tide_expr_unparen(expr);
    if (expr->kind != TIDE_EXPR_NUMBER && expr->type != TIDE_PROMQL_MATRIX &&
        sum->eval->is_fixed[expr->id] && sum->eval->grid->step_count > 1)
        return add_fixed(sum, expr, held);
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
    case TIDE_EXPR_MATRIX:
        load(sum, tide__sample_stats_find(sum->eval, expr, sum->eval->grid));
        *held += size_of(sum->eval, expr);
        hold(sum, *held);
        return TIDE_OK;
    case TIDE_EXPR_SUBQUERY:
        return add_subquery(sum, expr, held, &size);
    case TIDE_EXPR_CALL:
        return add_call(sum, expr, held);
    case TIDE_EXPR_AGGREGATE:
        return add_aggregation(sum, expr, held);
    case TIDE_EXPR_UNARY:
        return add_node(sum, expr->u.unary.expr, held);
    case TIDE_EXPR_STRING:
        return TIDE_OK;
    default:
        return add_operation(sum, expr, held);
    }
}

enum tide_err tide__sample_stats_sum(struct tide__eval *eval, struct tide_engine_stats *out)
{
    const size_t steps = eval->grid->step_count;
    struct sum sum = {.eval = eval,
                      .step_count = steps,
                      .loaded = tide__eval_alloc(eval, steps * sizeof(uint64_t))};
    uint64_t held = 0;
    enum tide_err err;

    if (sum.loaded == NULL)
        return tide__eval_no_memory(eval);
    memset(sum.loaded, 0, steps * sizeof(*sum.loaded));
    err = add_node(&sum, eval->query.root, &held);
    if (err != TIDE_OK)
        return err;
    out->loaded_steps = sum.loaded;
    out->loaded_peak = sum.peak;
    out->loaded = 0;
    for (size_t s = 0; s < steps; s++)
        out->loaded += sum.loaded[s];
    return TIDE_OK;
}
