/* Calls the code of an operator, and does what all operators have in common: it checks the limits,
 * and counts time and series. A wrapper leaves that to the node below it. */
#include "operators_private.h"

#include "context/interval_private.h"
#include "stats/stats_private.h"

#include "tide/base/assert.h"

enum tide_err tide__open(struct tide__execution *x, struct tide__node *node,
                         struct tide__stream **out)
{
    tide__open_fn *const open = x->operators[node->op].open;
    struct tide_node_stats *before;
    enum tide_err err;

    *out = NULL;
    if (open == NULL)
        return TIDE_OK;
    if (tide__is_wrapper(node))
        return open(x, node, out);
    before = tide__node_enter(x->eval, node->expr);
    err = open(x, node, out);
    if (err == TIDE_OK)
        err = tide__stream_merge_named(out);
    tide__node_leave(x->eval, before);
    return err;
}

enum tide_err tide__open_rows(struct tide__execution *x, struct tide__node *node,
                              struct tide__stream **out)
{
    struct tide__matrix *m = NULL;
    enum tide_err err = tide__open(x, node, out);

    if (err != TIDE_OK || *out != NULL)
        return err;
    err = tide__evaluate(x, node, &m);
    return err == TIDE_OK ? tide__stream_of(x->eval, m, out) : err;
}

static enum tide_err compute(struct tide__execution *x, struct tide__node *node,
                             struct tide__matrix **out)
{
    tide__evaluate_fn *const evaluate = x->operators[node->op].evaluate;
    struct tide__stream *stream = NULL;
    enum tide_err err = tide__eval_check(x->eval);

    if (err == TIDE_OK)
        err = tide__interval_check_steps(x->eval);
    if (err != TIDE_OK)
        return err;
    if (evaluate != NULL)
        return evaluate(x, node, out);
    err = tide__open(x, node, &stream);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(stream != NULL); /* The parser's type check leaves no range here. */
    return tide__stream_collect(stream, out);
}

enum tide_err tide__evaluate(struct tide__execution *x, struct tide__node *node,
                             struct tide__matrix **out)
{
    struct tide__matrix *m = NULL;
    struct tide_node_stats *before;
    enum tide_err err;

    *out = NULL;
    if (tide__is_wrapper(node)) {
        err = x->operators[node->op].evaluate(x, node, &m);
        if (err == TIDE_OK)
            *out = m;
        return err;
    }
    before = tide__node_enter(x->eval, node->expr);
    err = compute(x, node, &m);
    tide__node_leave(x->eval, before);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(m != NULL);
    if (node->expr->type == TIDE_PROMQL_VECTOR)
        tide__node_series(x->eval, node->expr, m);
    /* Functions over values in memory do not check the deadline themselves. */
    err = tide__eval_check(x->eval);
    if (err == TIDE_OK)
        *out = m;
    else
        tide__matrix_free(m);
    return err;
}
