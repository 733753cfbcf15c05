/* The operators that need one series at a time: `scan`, `sample_time`, `window` and `map`. Each
 * opens a stream, or adds an operation to that of its input. */
#include "operators_private.h"

#include "context/interval_private.h"

#include "tide/base/assert.h"

enum tide_err tide__series_scan_open(struct tide__execution *x, struct tide__node *node,
                                     struct tide__stream **out)
{
    return tide__stream_scan(x->storage, node, TIDE__STREAM_INSTANT, out);
}

enum tide_err tide__sample_time_open(struct tide__execution *x, struct tide__node *node,
                                     struct tide__stream **out)
{
    const bool is_start = tide_call_properties(node->expr)->reads == TIDE_READS_SAMPLE_START;

    return tide__stream_scan(x->storage, node->inputs[0],
                             is_start ? TIDE__STREAM_START : TIDE__STREAM_TIMESTAMP, out);
}

/* ---- window ---- */

enum tide_err tide__evaluate_subquery(struct tide__execution *x, struct tide__node *subquery,
                                      const struct tide__grid **grid, struct tide__matrix **out)
{
    struct tide__eval *eval = x->eval;
    const struct tide__grid *outer = eval->grid;
    enum tide_err err = tide__subquery_grid(eval, &subquery->expr->u.subquery, grid);

    if (err != TIDE_OK)
        return err;
    if (*grid == NULL)
        return tide__matrix_new(eval, 0, out);
    eval->splitting.follows_outer =
        outer->step_count >= 2 * TIDE__INTERVAL_STEPS_MIN &&
        ((*grid)->times_ms[(*grid)->step_count - 1] - (*grid)->start_ms) /
                TIDE__INTERVAL_WINDOWS_MIN >=
            subquery->expr->u.subquery.range_ms;
    eval->grid = *grid;
    err = tide__evaluate(x, subquery->inputs[0], out);
    eval->grid = outer;
    return err;
}

static struct tide__node *windows_of(const struct tide__node *node)
{
    uint32_t i = 0;

    while (node->inputs[i]->expr->type != TIDE_PROMQL_MATRIX) {
        i++;
        TIDE_ASSERT(i < node->input_count); /* The parser has checked the types. */
    }
    return node->inputs[i];
}

enum tide_err tide__open_windows(struct tide__execution *x, struct tide__node *node,
                                 const struct tide__function *function, struct tide__stream **out)
{
    struct tide__node *windows = windows_of(node);
    struct tide__stream *stream = NULL;
    const struct tide__grid *grid = NULL;
    struct tide__matrix *rows = NULL;
    enum tide_err err = tide__stream_of_function(x->eval, node, function, &stream);

    if (err == TIDE_OK)
        err = tide__call_init(x, node, true, &stream->call);
    if (err == TIDE_OK && windows->op == TIDE__PLAN_RANGE) {
        err = tide__stream_read_range(stream, x->storage, windows);
    } else if (err == TIDE_OK) {
        err = tide__evaluate_subquery(x, windows, &grid, &rows);
        if (err == TIDE_OK)
            err = tide__stream_read_subquery(stream, &windows->expr->u.subquery, grid, rows);
    }
    if (err != TIDE_OK) {
        tide__stream_close(stream);
        return err;
    }
    *out = stream;
    return TIDE_OK;
}

enum tide_err tide__window_open(struct tide__execution *x, struct tide__node *node,
                                struct tide__stream **out)
{
    return tide__open_windows(x, node, tide__function(node->expr->u.call.fn), out);
}

/* ---- map ---- */

/* Opens a stream of the vector among the inputs of a node, with room for one more operation. */
static enum tide_err open_operand(struct tide__execution *x, struct tide__node *node,
                                  struct tide__stream **out)
{
    struct tide__matrix *m = NULL;
    uint32_t i = 0;
    enum tide_err err;

    while (node->inputs[i]->expr->type != TIDE_PROMQL_VECTOR) {
        i++;
        TIDE_ASSERT(i < node->input_count);
    }
    err = tide__open_rows(x, node->inputs[i], out);
    if (err != TIDE_OK || (*out)->op_count < TIDE__STREAM_OPS_MAX)
        return err;
    err = tide__stream_collect(*out, &m);
    return err == TIDE_OK ? tide__stream_of(x->eval, m, out) : err;
}

static void add_operation(struct tide__stream *stream, const struct tide__row_op *op,
                          bool drops_name)
{
    TIDE_ASSERT(stream->op_count < TIDE__STREAM_OPS_MAX);
    stream->ops[stream->op_count++] = *op;
    if (drops_name)
        stream->drop_name = true;
}

static enum tide_err open_call(struct tide__execution *x, struct tide__node *node,
                               struct tide__stream **out)
{
    const struct tide_expr *expr = node->expr;
    const struct tide__function *function = tide__function(expr->u.call.fn);
    struct tide__row_op op = {.kind = TIDE__ROW_MAP, .expr = expr, .function = function};
    enum tide_err err = open_operand(x, node, out);

    if (err != TIDE_OK)
        return err;
    err = tide__call_init(x, node, true, &op.call);
    if (err == TIDE_OK && function->check != NULL)
        err = function->check(&op.call);
    if (err != TIDE_OK) {
        tide__call_deinit(&op.call);
        tide__stream_close(*out);
        return err;
    }
    add_operation(*out, &op, tide_call_properties(expr)->series != TIDE_SERIES_NAMED);
    return TIDE_OK;
}

static enum tide_err open_binary(struct tide__execution *x, struct tide__node *node,
                                 struct tide__stream **out)
{
    const struct tide_binary *binary = &node->expr->u.binary;
    const bool swapped = binary->lhs->type == TIDE_PROMQL_SCALAR;
    struct tide__row_op op = {.kind = TIDE__ROW_BINARY,
                              .pos = node->expr->pos,
                              .expr = node->expr,
                              .op = binary->op,
                              .return_bool = binary->return_bool,
                              .swapped = swapped};
    enum tide_err err = tide__evaluate_scalar(x, node->inputs[swapped ? 0 : 1], &op.scalar);

    if (err == TIDE_OK)
        err = open_operand(x, node, out);
    /* Comparisons and trim operators only select, so the metric name remains valid. */
    if (err == TIDE_OK)
        add_operation(*out, &op, tide_binary_op_is_arithmetic(binary->op) || binary->return_bool);
    return err;
}

enum tide_err tide__map_open(struct tide__execution *x, struct tide__node *node,
                             struct tide__stream **out)
{
    enum tide_err err;

    if (node->expr->kind == TIDE_EXPR_CALL)
        return open_call(x, node, out);
    if (node->expr->kind == TIDE_EXPR_BINARY)
        return open_binary(x, node, out);
    err = open_operand(x, node, out);
    if (err == TIDE_OK && node->expr->u.unary.negate)
        add_operation(*out, &(struct tide__row_op){.kind = TIDE__ROW_NEGATE, .expr = node->expr},
                      true);
    return err;
}
