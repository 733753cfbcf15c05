/* The operator `aggregate`, and the partial results of nodes. */
#include "operators_private.h"

#include "aggregate/aggregate_private.h"

/* Evaluates the number that an aggregation such as topk takes. *out is NULL if it takes none. */
static enum tide_err evaluate_parameter(struct tide__execution *x, struct tide__node *node,
                                        const double **out)
{
    const struct tide_expr *param = node->expr->u.aggregation.param;

    *out = NULL;
    if (param == NULL || param->type != TIDE_PROMQL_SCALAR)
        return TIDE_OK;
    return tide__evaluate_scalar(x, node->inputs[0], out);
}

static struct tide__node *operand_of(const struct tide__node *node)
{
    return node->inputs[node->input_count - 1];
}

/* Evaluates both inputs of an aggregation that needs all series of a group at once. */
static enum tide_err evaluate_inputs(struct tide__execution *x, struct tide__node *node,
                                     const double **param, struct tide__matrix **m)
{
    enum tide_err err = tide__evaluate(x, operand_of(node), m);

    if (err == TIDE_OK)
        err = evaluate_parameter(x, node, param);
    if (err != TIDE_OK)
        tide__matrix_free(*m);
    return err;
}

/* Passes the unfinished groups of an aggregation for which tide__has_groups() to a sink. */
static enum tide_err evaluate_groups(struct tide__execution *x, struct tide__node *node,
                                     struct tide__groups_sink sink)
{
    struct tide__stream *stream = NULL;
    struct tide__matrix *m = NULL;
    const double *param = NULL;
    enum tide_err err;

    if (node->expr->u.aggregation.op == TIDE_AGG_QUANTILE) {
        err = evaluate_inputs(x, node, &param, &m);
        return err == TIDE_OK ? tide__quantile_groups(x->eval, node->expr, param, m, sink) : err;
    }
    err = tide__open_rows(x, operand_of(node), &stream);
    return err == TIDE_OK ? tide__aggregate_stream(x->eval, node->expr, stream, sink) : err;
}

struct finishing {
    struct tide__eval *eval;
    const struct tide_expr *expr;
    struct tide__matrix **out;
};

static enum tide_err finish_groups(void *context, struct tide__group **groups, size_t count)
{
    const struct finishing *f = context;

    return tide__groups_finish(f->eval, f->expr, NULL, groups, count, f->out);
}

enum tide_err tide__aggregate_evaluate(struct tide__execution *x, struct tide__node *node,
                                       struct tide__matrix **out)
{
    struct finishing finishing = {x->eval, node->expr, out};
    struct tide__matrix *m = NULL;
    const double *param = NULL;
    enum tide_err err;

    if (node->expr->u.aggregation.op < TIDE_AGG_TOPK)
        return evaluate_groups(x, node, (struct tide__groups_sink){&finishing, finish_groups});
    err = evaluate_inputs(x, node, &param, &m);
    return err == TIDE_OK ? tide__aggregate_grouped(x->eval, node->expr, param, m, out) : err;
}

/* ---- Partial results ---- */

const struct tide_expr *tide__aggregation_of(const struct tide__node *node)
{
    return node->expr->kind == TIDE_EXPR_AGGREGATE ? node->expr : NULL;
}

struct writing {
    struct tide__eval *eval;
    const struct tide_expr *expr;
    struct tide__partial_sink sink;
};

static enum tide_err write_groups(void *context, struct tide__group **groups, size_t count)
{
    const struct writing *w = context;

    return tide__groups_write(w->eval, w->expr, groups, count, w->sink);
}

enum tide_err tide__evaluate_partial(struct tide__execution *x, struct tide__node *node,
                                     const struct tide_expr *aggregation,
                                     struct tide__partial_sink sink)
{
    struct writing writing = {x->eval, aggregation, sink};
    struct tide__matrix *m = NULL;
    enum tide_err err;

    if (tide__has_group_states(aggregation)) /* A wrapper has only the finished value. */
        return evaluate_groups(x, tide__unwrap(node),
                               (struct tide__groups_sink){&writing, write_groups});
    err = tide__evaluate(x, node, &m);
    if (err == TIDE_OK)
        err = tide__partial_of_rows(m, sink);
    tide__matrix_free(m);
    return err;
}

enum tide_err tide__finish_partial(struct tide__execution *x, struct tide__node *node,
                                   struct tide__partial *partial, struct tide__matrix **out)
{
    const double *param = NULL;
    enum tide_err err = TIDE_OK;

    node = tide__unwrap(node);
    if (node->op == TIDE__PLAN_AGGREGATE)
        err = evaluate_parameter(x, node, &param);
    return err == TIDE_OK ? tide__partial_finish(partial, param, out) : err;
}
