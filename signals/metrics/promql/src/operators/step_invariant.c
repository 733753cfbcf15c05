/* The operator `step_invariant`: evaluates its input at one step, and repeats the value at all
 * steps. */
#include "operators_private.h"

#include "context/interval_private.h"

#include "tide/base/assert.h"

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

enum tide_err tide__step_invariant_evaluate(struct tide__execution *x, struct tide__node *node,
                                            struct tide__matrix **out)
{
    struct tide__eval *eval = x->eval;
    const struct tide__grid *grid = eval->grid;
    const struct tide__grid *single = NULL;
    struct tide__matrix *one = NULL;
    enum tide_err err;

    if (grid->step_count == 1)
        return tide__evaluate(x, node->inputs[0], out);
    err = tide__grid_new(eval, grid->start_ms, grid->step_ms, 1, &single);
    if (err != TIDE_OK)
        return err;
    eval->grid = single;
    err = tide__evaluate(x, node->inputs[0], &one);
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
