/* timestamp() and start_timestamp() of computed values. For a selector, its stream reads the times
 * of the samples instead. */
#include "functions_private.h"

/* Returns the time of each step. */
enum tide_err tide__fn_timestamp(const struct tide__call *call, struct tide__matrix **out)
{
    enum tide_err err;

    *out = call->args[0].matrix;
    err = tide__matrix_merge_named(out);
    if (err == TIDE_OK)
        err = tide__matrix_own(*out, out);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < (*out)->row_count; i++) {
        (*out)->rows[i].drop_name = true;
        (*out)->rows[i].histograms = NULL;
        tide__fn_time(call, (*out)->rows[i].values);
    }
    return TIDE_OK;
}

/* The result is empty, because only samples have a start time. */
enum tide_err tide__fn_start_timestamp(const struct tide__call *call, struct tide__matrix **out)
{
    return tide__matrix_new(call->eval, 0, out);
}
