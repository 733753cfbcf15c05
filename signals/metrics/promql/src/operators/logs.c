/* The operator `logs`, for logql(), whose value comes from the engine for logs. */
#include "operators_private.h"

#include "context/interval_private.h"

#include "tide/base/assert.h"

/* The rows count as dense, whatever their points, because splitting reads the logs again. */
static enum tide_err check_size(struct tide__matrix *m, size_t rows)
{
    return tide__interval_check(
        m->eval, &(struct tide__size){.step_count = m->step_count,
                                      .rows = rows,
                                      .points = rows * m->step_count,
                                      .step_bytes = rows * m->step_count * sizeof(double),
                                      .done = 1});
}

/* Implements tide_logql_call.take; context is the matrix. */
static enum tide_err add_row(void *context, const struct tide_result_series *series, size_t count)
{
    struct tide__matrix *m = context;
    struct tide__eval *eval = m->eval;
    const struct tide__grid *grid = eval->grid;
    struct tide__row row = {0};
    void *memory;
    enum tide_err err = m->row_count == 0 ? check_size(m, count) : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_labels_copy(eval->memory.arena, series->labels, &row.labels);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&eval->memory, 0);
    memory =
        tide_query_memory_calloc(&m->memory, m->word_count + m->step_count, sizeof(double), &err);
    if (memory == NULL)
        return err;
    row.present = memory;
    row.values = (double *)memory + m->word_count;
    for (size_t i = 0; i < series->count; i++) {
        size_t step;

        if (!tide_result_has(series, i))
            continue;
        step = (size_t)((series->times_ms[i] - grid->start_ms) / grid->step_ms);
        TIDE_ASSERT(step < m->step_count);
        row.values[step] = series->values[i];
        tide__bit_set(row.present, step);
    }
    return tide__matrix_append(m, &row, 1);
}

enum tide_err tide__logs_evaluate(struct tide__execution *x, struct tide__node *node,
                                  struct tide__matrix **out)
{
    struct tide__eval *eval = x->eval;
    struct tide_logql_call call = {.expr = node->inputs[0]->expr->u.string,
                                   .tenant = eval->settings.tenant,
                                   .start_ms = eval->grid->start_ms,
                                   .step_ms = eval->grid->step_ms,
                                   .step_count = eval->grid->step_count,
                                   .threads_max = eval->slot_count,
                                   .no_cache = eval->settings.no_cache || eval->splitting.depth > 0,
                                   .limits = eval->limits,
                                   .take = add_row};
    struct tide_diag diag = {""};
    struct tide__matrix *m;
    enum tide_err err;

    if (eval->settings.explains)
        return tide__matrix_new(eval, 0, out);
    if (x->logql.evaluate == NULL)
        return tide__eval_fail(eval, TIDE_ERR_UNSUPPORTED, "function logql is not available here");
    err = tide__matrix_new(eval, 0, &m);
    if (err != TIDE_OK)
        return err;
    call.context = m;
    err = x->logql.evaluate(x->logql.context, &call, &diag);
    if (err == TIDE_OK) {
        *out = m;
        return TIDE_OK;
    }
    tide__matrix_free(m);
    return diag.text[0] == '\0' ? err : tide__eval_fail(eval, err, "%s", diag.text);
}
