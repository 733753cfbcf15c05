/* The operators `literal` and `scalar`, and the arguments of calls. A scalar has no wrapper unless
 * it is the whole query, so it is evaluated here and not through the table of operators. */
#include "operators_private.h"

#include "tide/base/assert.h"

static enum tide_err compute_call(struct tide__execution *x, struct tide__node *node,
                                  double *values)
{
    struct tide__call call;
    const enum tide_err err = tide__call_init(x, node, false, &call);

    if (err == TIDE_OK)
        tide__function(node->expr->u.call.fn)->scalar(&call, values);
    tide__call_deinit(&call);
    return err;
}

static enum tide_err compute_binary(struct tide__execution *x, struct tide__node *node,
                                    double *values)
{
    const enum tide_binary_op op = node->expr->u.binary.op;
    const double *lhs = NULL, *rhs = NULL;
    enum tide_err err;

    if (tide__is_trim(op))
        return tide__eval_fail(x->eval, TIDE_ERR_EXECUTION,
                               "operator \"%s\" not allowed for Scalar operations",
                               tide_binary_op_text(op));
    err = tide__evaluate_scalar(x, node->inputs[0], &lhs);
    if (err == TIDE_OK)
        err = tide__evaluate_scalar(x, node->inputs[1], &rhs);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(lhs != NULL);
    TIDE_ASSERT(rhs != NULL);
    for (size_t s = 0; s < x->eval->grid->step_count; s++) {
        bool keep;

        values[s] = tide__binary_number(op, lhs[s], rhs[s], &keep);
        if (tide_binary_op_is_comparison(op))
            values[s] = keep ? 1 : 0;
    }
    return TIDE_OK;
}

static enum tide_err compute_unary(struct tide__execution *x, struct tide__node *node,
                                   double *values)
{
    const double *inner = NULL;
    const enum tide_err err = tide__evaluate_scalar(x, node->inputs[0], &inner);

    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(inner != NULL);
    for (size_t s = 0; s < x->eval->grid->step_count; s++)
        values[s] = node->expr->u.unary.negate ? -inner[s] : inner[s];
    return TIDE_OK;
}

enum tide_err tide__evaluate_scalar(struct tide__execution *x, struct tide__node *node,
                                    const double **out)
{
    const size_t step_count = x->eval->grid->step_count;
    double *values = tide__eval_alloc(x->eval, step_count * sizeof(*values));

    TIDE_ASSERT(node->op == TIDE__PLAN_LITERAL || node->op == TIDE__PLAN_SCALAR);
    if (values == NULL)
        return tide__eval_no_memory(x->eval);
    *out = values;
    switch (node->expr->kind) {
    case TIDE_EXPR_UNARY:
        return compute_unary(x, node, values);
    case TIDE_EXPR_BINARY:
        return compute_binary(x, node, values);
    case TIDE_EXPR_CALL:
        return compute_call(x, node, values);
    default:
        TIDE_ASSERT(node->expr->kind == TIDE_EXPR_NUMBER);
        for (size_t s = 0; s < step_count; s++)
            values[s] = node->expr->u.number;
        return TIDE_OK;
    }
}

enum tide_err tide__scalar_evaluate(struct tide__execution *x, struct tide__node *node,
                                    struct tide__matrix **out)
{
    const double *scalar = NULL;
    const enum tide_err err = tide__evaluate_scalar(x, node, &scalar);

    return err == TIDE_OK ? tide__matrix_of_scalar(x->eval, scalar, out) : err;
}

/* ---- Calls ---- */

static enum tide_err evaluate_argument(struct tide__execution *x, struct tide__node *input,
                                       bool skip_vectors, struct tide__arg *out)
{
    switch (input->expr->type) {
    case TIDE_PROMQL_SCALAR:
        out->kind = TIDE__ARG_SCALAR;
        return tide__evaluate_scalar(x, input, &out->scalar);
    case TIDE_PROMQL_STRING:
        out->kind = TIDE__ARG_STRING;
        out->string = input->expr->u.string;
        return TIDE_OK;
    case TIDE_PROMQL_VECTOR:
        if (skip_vectors)
            return TIDE_OK;
        out->kind = TIDE__ARG_MATRIX;
        return tide__evaluate(x, input, &out->matrix);
    default:
        return TIDE_OK;
    }
}

enum tide_err tide__call_init(struct tide__execution *x, struct tide__node *node, bool skip_vectors,
                              struct tide__call *out)
{
    const struct tide__grid *grid = x->eval->grid;
    const size_t bytes = (node->input_count + 1) * sizeof(struct tide__arg);
    struct tide__arg *args = tide__eval_alloc(x->eval, bytes);
    enum tide_err err = TIDE_OK;

    *out = (struct tide__call){
        .eval = x->eval,
        .expr = node->expr,
        .step_count = grid->step_count,
        .word_count = grid->word_count,
        .step_ms = grid->times_ms,
        .is_step_invariant = node->is_step_invariant,
    };
    if (args == NULL)
        return tide__eval_no_memory(x->eval);
    memset(args, 0, bytes);
    out->args = args;
    out->arg_count = node->input_count;
    for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++)
        err = evaluate_argument(x, node->inputs[i], skip_vectors, &args[i]);
    return err;
}
