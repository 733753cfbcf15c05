/* timestamp() and start_timestamp() of computed values. For a selector, its stream reads the times
 * of the samples instead. */
#include "eval_private.h"

/* Evaluates timestamp() for an argument that is not a selector: returns the time of each step. */
enum tide_err tide__fn_timestamp(struct tide__eval *eval, const struct tide_expr *expr,
                                 struct tide__matrix **out)
{
    struct tide__matrix *m;
    enum tide_err err = tide__eval_vector(eval, expr->u.call.args[0], &m);

    if (err != TIDE_OK)
        return err;
    err = tide__matrix_merge_named(&m);
    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    err = tide__matrix_own(m, out);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < (*out)->row_count; i++) {
        (*out)->rows[i].drop_name = true;
        (*out)->rows[i].histograms = NULL;
        for (size_t s = 0; s < (*out)->step_count; s++)
            (*out)->rows[i].values[s] = (double)eval->grid->times_ms[s] / 1000;
    }
    return TIDE_OK;
}

/* Evaluates start_timestamp() for an argument that is not a selector. The result is empty, because
 * only samples have a start time. */
enum tide_err tide__fn_start_timestamp(struct tide__eval *eval, const struct tide_expr *expr,
                                       struct tide__matrix **out)
{
    struct tide__matrix *m;
    enum tide_err err = tide__eval_vector(eval, expr->u.call.args[0], &m);

    if (err != TIDE_OK)
        return err;
    tide__matrix_free(m);
    return tide__matrix_new(eval, 0, out);
}
