/* Evaluates the nodes of a syntax tree as scalars or vectors. */
#include "optimizer/optimizer_private.h"
#include "split_by_interval_private.h"
#include "stats/node_stats_private.h"
#include "stats/sample_stats_private.h"

#include "tide/base/assert.h"

/* Sizes of arrays with an element for each step cannot overflow. */
#define STEPS_MAX ((size_t)1 << 32)

enum tide_err tide__grid_new(struct tide__eval *eval, int64_t start_ms, int64_t step_ms,
                             size_t step_count, const struct tide__grid **out)
{
    struct tide__grid *grid;
    int64_t *times;

    if (step_count > STEPS_MAX)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "a query cannot have %zu steps", step_count);
    grid = tide__eval_alloc(eval, sizeof(*grid));
    times = tide__eval_alloc(eval, step_count * sizeof(*times));
    if (grid == NULL || times == NULL)
        return tide__eval_no_memory(eval);
    for (size_t s = 0; s < step_count; s++)
        times[s] = start_ms + (int64_t)s * step_ms;
    *grid = (struct tide__grid){
        .start_ms = start_ms,
        .step_ms = step_ms,
        .step_count = step_count,
        .word_count = tide__word_count(step_count),
        .times_ms = times,
    };
    *out = grid;
    return TIDE_OK;
}

/* ---- Scalars ---- */

static double *scalar_new(struct tide__eval *eval)
{
    return tide__eval_alloc(eval, eval->grid->step_count * sizeof(double));
}

static enum tide_err scalar_fill(struct tide__eval *eval, double v, const double **out)
{
    double *values = scalar_new(eval);

    if (values == NULL)
        return tide__eval_no_memory(eval);
    for (size_t s = 0; s < eval->grid->step_count; s++)
        values[s] = v;
    *out = values;
    return TIDE_OK;
}

static enum tide_err scalar_call(struct tide__eval *eval, const struct tide_expr *expr,
                                 const double **out)
{
    struct tide__call call = {0};
    double *values = scalar_new(eval);
    enum tide_err err;

    if (values == NULL)
        return tide__eval_no_memory(eval);
    err = tide__call_init(eval, expr, false, &call);
    if (err == TIDE_OK)
        tide__function(expr->u.call.fn)->scalar(&call, values);
    tide__call_deinit(&call);
    *out = values;
    return err;
}

static enum tide_err scalar_binary(struct tide__eval *eval, const struct tide_expr *expr,
                                   const double **out)
{
    const struct tide_binary *binary = &expr->u.binary;
    const double *lhs = NULL;
    const double *rhs = NULL;
    double *values = scalar_new(eval);
    enum tide_err err;

    if (values == NULL)
        return tide__eval_no_memory(eval);
    if (binary->op == TIDE_OP_TRIM_UPPER || binary->op == TIDE_OP_TRIM_LOWER)
        return tide__eval_fail(eval, TIDE_ERR_EXECUTION,
                               "operator \"%s\" not allowed for Scalar operations",
                               tide_binary_op_text(binary->op));
    err = tide__eval_scalar(eval, binary->lhs, &lhs);
    if (err == TIDE_OK)
        err = tide__eval_scalar(eval, binary->rhs, &rhs);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(lhs != NULL);
    TIDE_ASSERT(rhs != NULL);
    for (size_t s = 0; s < eval->grid->step_count; s++) {
        bool keep;

        values[s] = tide__binary_number(binary->op, lhs[s], rhs[s], &keep);
        if (tide_binary_op_is_comparison(binary->op))
            values[s] = keep ? 1 : 0;
    }
    *out = values;
    return TIDE_OK;
}

static enum tide_err scalar_unary(struct tide__eval *eval, const struct tide_expr *expr,
                                  const double **out)
{
    const double *inner = NULL;
    double *values;
    enum tide_err err = tide__eval_scalar(eval, expr->u.unary.expr, &inner);

    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(inner != NULL);
    if (!expr->u.unary.negate) {
        *out = inner;
        return TIDE_OK;
    }
    values = scalar_new(eval);
    if (values == NULL)
        return tide__eval_no_memory(eval);
    for (size_t s = 0; s < eval->grid->step_count; s++)
        values[s] = -inner[s];
    *out = values;
    return TIDE_OK;
}

enum tide_err tide__eval_scalar(struct tide__eval *eval, const struct tide_expr *expr,
                                const double **out)
{
    expr = tide_expr_unparen(expr);
    switch (expr->kind) {
    case TIDE_EXPR_NUMBER:
        return scalar_fill(eval, expr->u.number, out);
    case TIDE_EXPR_UNARY:
        return scalar_unary(eval, expr, out);
    case TIDE_EXPR_BINARY:
        return scalar_binary(eval, expr, out);
    case TIDE_EXPR_CALL:
        return scalar_call(eval, expr, out);
    default:
        TIDE_ASSERT(false); /* The parser's type check excludes all other kinds. */
        return TIDE_ERR_INTERNAL;
    }
}

/* ---- Calls ---- */

enum tide_err tide__call_init(struct tide__eval *eval, const struct tide_expr *expr,
                              bool skip_vectors, struct tide__call *out)
{
    const struct tide_call *call = &expr->u.call;
    struct tide__arg *args = tide__eval_alloc(eval, (call->arg_count + 1) * sizeof(*args));

    if (args == NULL)
        return tide__eval_no_memory(eval);
    memset(args, 0, (call->arg_count + 1) * sizeof(*args));
    *out = (struct tide__call){
        .eval = eval,
        .expr = expr,
        .step_count = eval->grid->step_count,
        .word_count = eval->grid->word_count,
        .step_ms = eval->grid->times_ms,
        .args = args,
        .arg_count = call->arg_count,
    };
    for (size_t i = 0; i < call->arg_count; i++) {
        enum tide_err err = TIDE_OK;

        switch (call->args[i]->type) {
        case TIDE_PROMQL_SCALAR:
            args[i].kind = TIDE__ARG_SCALAR;
            err = tide__eval_scalar(eval, call->args[i], &args[i].scalar);
            break;
        case TIDE_PROMQL_STRING:
            args[i].kind = TIDE__ARG_STRING;
            args[i].string = tide_expr_unparen(call->args[i])->u.string;
            break;
        case TIDE_PROMQL_VECTOR:
            if (skip_vectors)
                break;
            err = tide__eval_vector(eval, call->args[i], &args[i].matrix);
            args[i].kind = TIDE__ARG_MATRIX;
            break;
        default:
            break;
        }
        if (err != TIDE_OK) {
            args[i].kind = TIDE__ARG_NONE;
            return err;
        }
    }
    return TIDE_OK;
}

void tide__call_deinit(struct tide__call *call)
{
    for (size_t i = 0; i < call->arg_count; i++)
        if (call->args[i].kind == TIDE__ARG_MATRIX)
            tide__matrix_free(call->args[i].matrix);
    call->arg_count = 0;
}

static enum tide_err vector_of(struct tide__eval *eval, const double *scalar,
                               struct tide__matrix **out)
{
    enum tide_err err = tide__matrix_new(eval, 1, out);

    if (err != TIDE_OK)
        return err;
    memcpy((*out)->rows[0].values, scalar, (*out)->step_count * sizeof(*scalar));
    for (size_t s = 0; s < (*out)->step_count; s++)
        tide__bit_set((*out)->rows[0].present, s);
    return TIDE_OK;
}

enum tide_err tide__eval_scalar_row(struct tide__eval *eval, const struct tide_expr *expr,
                                    struct tide__matrix **out)
{
    const double *scalar;
    const enum tide_err err = tide__eval_scalar(eval, expr, &scalar);

    return err != TIDE_OK ? err : vector_of(eval, scalar, out);
}

/* Evaluates hour() and similar functions without an argument, which use vector(time()). */
static enum tide_err map_of_time(struct tide__eval *eval, const struct tide_expr *expr,
                                 const struct tide__function *function, struct tide__matrix **out)
{
    double *time = scalar_new(eval);
    struct tide__call call = {0};
    enum tide_err err;

    if (time == NULL)
        return tide__eval_no_memory(eval);
    err = tide__call_init(eval, expr, true, &call);
    if (err == TIDE_OK) {
        tide__fn_time(&call, time);
        err = vector_of(eval, time, out);
    }
    if (err == TIDE_OK)
        function->map(&call, (*out)->rows[0].values, (*out)->rows[0].present);
    tide__call_deinit(&call);
    return err;
}

static enum tide_err matrix_call(struct tide__eval *eval, const struct tide_expr *expr,
                                 const struct tide__function *function, struct tide__matrix **out)
{
    struct tide__call call = {0};
    struct tide__matrix *m = NULL;
    enum tide_err err = tide__call_init(eval, expr, false, &call);

    if (err == TIDE_OK && function->check != NULL)
        err = function->check(&call);
    if (err == TIDE_OK)
        err = function->matrix(&call, &m);
    if (m != NULL) /* The result may be an argument that was changed in place. Do not free it. */
        for (size_t i = 0; i < call.arg_count; i++)
            if (call.args[i].kind == TIDE__ARG_MATRIX && call.args[i].matrix == m)
                ((struct tide__arg *)call.args)[i].matrix = NULL;
    tide__call_deinit(&call);
    if (err == TIDE_OK)
        err = tide__matrix_merge_same(m, TIDE__SAME_LABELS);
    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    *out = m;
    return TIDE_OK;
}

static enum tide_err eval_call(struct tide__eval *eval, const struct tide_expr *expr,
                               struct tide__matrix **out)
{
    const struct tide__function *function = tide__function(expr->u.call.fn);

    if (function->node != NULL)
        return function->node(eval, expr, out);
    if (function->matrix != NULL)
        return matrix_call(eval, expr, function, out);
    /* All other calls with a vector argument are streams. */
    TIDE_ASSERT(function->map != NULL);
    return map_of_time(eval, expr, function, out);
}

/* ---- Vectors ---- */

static enum tide_err eval_binary(struct tide__eval *eval, const struct tide_expr *expr,
                                 struct tide__matrix **out)
{
    const struct tide_binary *binary = &expr->u.binary;
    struct tide__matrix *lhs = NULL, *rhs = NULL;
    enum tide_err err;

    if (tide__has_rule(eval, expr, TIDE_OPTIMIZER_DYNAMIC_FILTER) && !eval->explains) {
        err = tide__dynamic_filter_eval(eval, expr, &lhs, &rhs);
    } else {
        err = tide__eval_vector(eval, binary->lhs, &lhs);
        if (err == TIDE_OK)
            err = tide__eval_vector(eval, binary->rhs, &rhs);
    }
    if (err == TIDE_OK)
        err = tide_binary_op_is_set(binary->op) ? tide__binary_set(eval, expr, lhs, rhs, out)
                                                : tide__binary_match(eval, expr, lhs, rhs, out);
    tide__matrix_free(rhs);
    tide__matrix_free(lhs);
    return err;
}

static enum tide_err eval_plain(struct tide__eval *eval, const struct tide_expr *expr,
                                struct tide__matrix **out)
{
    struct tide__stream *stream;
    enum tide_err err = tide__eval_check(eval);

    if (err == TIDE_OK)
        err = tide__interval_check_steps(eval);
    if (err == TIDE_OK)
        err = tide__stream_open(eval, expr, &stream);
    if (err != TIDE_OK)
        return err;
    if (stream != NULL)
        return tide__stream_collect(stream, out);
    switch (expr->kind) {
    case TIDE_EXPR_CALL:
        return eval_call(eval, expr, out);
    case TIDE_EXPR_AGGREGATE:
        return tide__aggregate(eval, expr, out);
    case TIDE_EXPR_BINARY:
        return eval_binary(eval, expr, out);
    case TIDE_EXPR_UNARY: /* Only a plus sign gets here. A minus sign is evaluated as a stream. */
        return tide__eval_vector(eval, expr->u.unary.expr, out);
    default:
        TIDE_ASSERT(false); /* The parser's type check excludes all other kinds. */
        return TIDE_ERR_INTERNAL;
    }
}

static enum tide_err repeat_histogram(struct tide__eval *eval, const struct tide_histogram *h,
                                      struct tide__row *row)
{
    size_t steps = eval->grid->step_count;
    const struct tide_histogram **histograms =
        tide__eval_alloc(eval, steps * sizeof(struct tide_histogram *));

    if (histograms == NULL)
        return tide__eval_no_memory(eval);
    for (size_t s = 0; s < steps; s++)
        histograms[s] = h;
    row->histograms = histograms;
    return TIDE_OK;
}

/* Evaluates an expression at one step and repeats the value at all steps. */
static enum tide_err eval_fixed(struct tide__eval *eval, const struct tide_expr *expr,
                                struct tide__matrix **out)
{
    const struct tide__grid *grid = eval->grid;
    const struct tide__grid *single = NULL;
    struct tide__matrix *one = NULL;
    enum tide_err err = tide__grid_new(eval, grid->start_ms, grid->step_ms, 1, &single);

    if (err != TIDE_OK)
        return err;
    eval->grid = single;
    err = tide__eval_vector(eval, expr, &one);
    eval->grid = grid;
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(one != NULL);
    *out = NULL;
    err = tide__interval_check(
        eval, &(struct tide__size){.step_count = grid->step_count,
                                   .rows = one->row_count,
                                   .points = one->row_count * grid->step_count,
                                   .step_bytes = one->row_count * grid->step_count * sizeof(double),
                                   .done = 1});
    if (err == TIDE_OK)
        err = tide__matrix_new(eval, one->row_count, out);
    for (size_t i = 0; err == TIDE_OK && i < one->row_count; i++) {
        struct tide__row *row = &(*out)->rows[i];

        row->labels = one->rows[i].labels;
        row->drop_name = one->rows[i].drop_name;
        if (!tide__bit(one->rows[i].present, 0))
            continue;
        memset(row->present, 0xff, grid->word_count * sizeof(*row->present));
        row->present[grid->word_count - 1] = tide__last_word_mask(grid->step_count);
        for (size_t s = 0; s < grid->step_count; s++)
            row->values[s] = one->rows[i].values[0];
        if (one->rows[i].histograms != NULL)
            err = repeat_histogram(eval, one->rows[i].histograms[0], row);
    }
    tide__matrix_free(one);
    if (err != TIDE_OK)
        tide__matrix_free(*out);
    return err;
}

struct tide_hash128 tide__node_key(const struct tide__eval *eval, const struct tide_expr *expr,
                                   const struct tide__grid *grid)
{
    struct {
        struct tide_hash128 hash;
        int64_t start_ms;
        int64_t step_ms;
        uint64_t step_count;
    } key = {eval->hashes[expr->id], grid->start_ms, grid->step_ms, grid->step_count};

    return tide_hash128((struct tide_slice){(const uint8_t *)&key, sizeof(key)}, 0);
}

enum tide_err tide__shared_add(struct tide__eval *eval, struct tide_hash128 key,
                               struct tide__matrix *m)
{
    struct tide__shared *shared = tide__eval_alloc(eval, sizeof(*shared));

    if (shared == NULL) {
        tide__matrix_free(m);
        return tide__eval_no_memory(eval);
    }
    *shared = (struct tide__shared){.key = key, .matrix = m, .next = eval->shared};
    eval->shared = shared;
    m->cached = true;
    return TIDE_OK;
}

struct tide__matrix *tide__shared_find(const struct tide__eval *eval, struct tide_hash128 key)
{
    for (const struct tide__shared *shared = eval->shared; shared != NULL; shared = shared->next)
        if (tide_hash128_eq(shared->key, key))
            return shared->matrix;
    return NULL;
}

enum tide_err tide__eval_keep(struct tide__eval *eval, const struct tide_expr *expr,
                              struct tide__matrix *m)
{
    eval->is_shared[expr->id] = true;
    return tide__shared_add(eval, tide__node_key(eval, expr, eval->grid), m);
}

struct tide__matrix *tide__eval_kept(const struct tide__eval *eval, const struct tide_expr *expr)
{
    return eval->is_shared[expr->id]
               ? tide__shared_find(eval, tide__node_key(eval, expr, eval->grid))
               : NULL;
}

enum tide_err tide__eval_vector(struct tide__eval *eval, const struct tide_expr *expr,
                                struct tide__matrix **out)
{
    struct tide_node_stats *before;
    enum tide_err err;

    expr = tide_expr_unparen(expr);
    err = tide__pushdown_broadcast(eval, expr);
    *out = err == TIDE_OK ? tide__eval_kept(eval, expr) : NULL;
    if (err != TIDE_OK || *out != NULL)
        return err;
    before = tide__node_enter(eval, expr);
    if (eval->is_fixed[expr->id] && eval->grid->step_count > 1)
        err = eval_fixed(eval, expr, out);
    else
        err = eval_plain(eval, expr, out);
    tide__node_leave(eval, before);
    if (err != TIDE_OK) {
        *out = NULL;
        return err;
    }
    TIDE_ASSERT(*out != NULL);
    tide__node_series(eval, expr, *out);
    /* Functions over values in memory do not check the deadline themselves. */
    err = tide__eval_check(eval);
    if (err == TIDE_OK)
        err = tide__sample_stats_of_value(eval, expr, *out);
    if (err != TIDE_OK) {
        tide__matrix_free(*out);
        *out = NULL;
        return err;
    }
    /* If the matrix is already kept, it came from an inner node and is stored under that node's
     * key. */
    if (eval->is_shared[expr->id] && !(*out)->cached)
        err = tide__eval_keep(eval, expr, *out);
    if (err != TIDE_OK)
        *out = NULL;
    return err;
}
