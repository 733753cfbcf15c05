/* The operator `function`: a function that gets the whole values of its arguments. */
#include "operators_private.h"

#include "tide/base/assert.h"

/* Computes hour() or a similar function without an argument, which uses vector(time()). */
static enum tide_err map_of_time(const struct tide__call *call,
                                 const struct tide__function *function, struct tide__matrix **out)
{
    double *time = tide__eval_alloc(call->eval, call->step_count * sizeof(*time));
    enum tide_err err;

    TIDE_ASSERT(function->map != NULL);
    if (time == NULL)
        return tide__eval_no_memory(call->eval);
    tide__fn_time(call, time);
    err = tide__matrix_of_scalar(call->eval, time, out);
    if (err == TIDE_OK)
        function->map(call, (*out)->rows[0].values, (*out)->rows[0].present);
    return err;
}

enum tide_err tide__function_evaluate(struct tide__execution *x, struct tide__node *node,
                                      struct tide__matrix **out)
{
    const struct tide__function *function = tide__function(node->expr->u.call.fn);
    struct tide__call call;
    struct tide__matrix *m = NULL;
    enum tide_err err = tide__call_init(x, node, false, &call);

    if (err == TIDE_OK && function->check != NULL)
        err = function->check(&call);
    if (err == TIDE_OK)
        err = function->matrix != NULL ? function->matrix(&call, &m)
                                       : map_of_time(&call, function, &m);
    /* The result may be an argument that was changed in place. Do not free it. */
    for (size_t i = 0; m != NULL && i < call.arg_count; i++)
        if (call.args[i].matrix == m)
            ((struct tide__arg *)call.args)[i].matrix = NULL;
    tide__call_deinit(&call);
    if (err == TIDE_OK && !function->keeps_rows_distinct)
        err = tide__matrix_merge_same(m, TIDE__SAME_LABELS);
    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    *out = m;
    return TIDE_OK;
}
