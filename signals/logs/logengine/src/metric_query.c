/* Evaluates metric queries. A query is translated to PromQL, whose engine calls back for each leaf
 * through logql(). A PromQL query that calls logql() itself enters here with a whole query. */
#include "engine_private.h"

#include "range/values_private.h"

#include <stdckdint.h>
#include <stdlib.h>

struct evaluation {
    struct tide__query *query;
    /* Each step is this much later than PromQL, which counts milliseconds, has it. */
    int64_t shift_ns;
    /* Metrics have no such labels, so some operators of PromQL drop them and others do not. */
    bool drops_empty_labels;
};

/* ---- Leaves ---- */

static int matchers_by_name(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct tide_matcher *)a)->name,
                          ((const struct tide_matcher *)b)->name);
}

/* Gets the labels of absent_over_time(): those whose only matcher demands one value. */
static enum tide_err absent_labels(const struct tide_logql_log *log,
                                   struct tide_query_memory *memory, struct tide_labels *out)
{
    const size_t count = log->matcher_count;
    enum tide_err err = TIDE_OK;
    struct tide_matcher *m = tide_query_memory_array(memory, count, sizeof(*m), &err);
    struct tide_label *pairs = tide_query_memory_array(memory, count, sizeof(*pairs), &err);

    if (err != TIDE_OK)
        return err;
    memcpy(m, log->matchers, count * sizeof(*m));
    qsort(m, count, sizeof(*m), matchers_by_name);
    *out = (struct tide_labels){pairs, 0};
    for (size_t i = 0; i < count; i++)
        if (m[i].op == TIDE_MATCH_EQ && m[i].value.len > 0 &&
            (i == 0 || !tide_slice_eq(m[i].name, m[i - 1].name)) &&
            (i + 1 == count || !tide_slice_eq(m[i].name, m[i + 1].name)))
            pairs[out->count++] = (struct tide_label){m[i].name, m[i].value};
    return TIDE_OK;
}

static enum tide_err pass_absent(struct tide__values *values, const struct tide_logql_call *call,
                                 struct tide_result_series *out)
{
    struct tide__series *series = tide_map_first(&values->table->series);
    enum tide_err err = series == NULL ? TIDE_OK : tide__values_compute(values, series);

    if (err == TIDE_OK)
        err = absent_labels(&values->range->log, &values->table->memory, &out->labels);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < out->count; i++) {
        values->present[i / 64] ^= UINT64_C(1) << (i % 64);
        values->values[i] = 1;
    }
    return call->take(call->context, out, 1);
}

static enum tide_err pass_all(struct tide__values *values, const struct tide_logql_call *call,
                              struct tide_result_series *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (struct tide__series *series = tide_map_first(&values->table->series);
         err == TIDE_OK && series != NULL; series = tide_map_next(series)) {
        tide_arena_reset(arena);
        err = tide_query_check(call->limits);
        if (err == TIDE_OK)
            err = tide__labels_read(series->node.key, arena, &out->labels);
        if (err == TIDE_OK)
            err = tide__values_compute(values, series);
        tide__series_clear(values->table, series);
        if (err == TIDE_OK)
            err = call->take(call->context, out, values->table->series.count);
    }
    tide_arena_free(arena);
    return err;
}

/* Passes the series of a complete table to PromQL. */
static enum tide_err pass_series(struct tide__range_table *table,
                                 const struct tide_logql_range *range,
                                 const struct tide__windows *windows,
                                 const struct tide_logql_call *call)
{
    struct tide__values values;
    enum tide_err err = tide__values_init(&values, table, range, windows);
    int64_t *times_ms =
        tide_query_memory_array(&table->memory, windows->count, sizeof(int64_t), &err);
    struct tide_result_series series = {.times_ms = times_ms,
                                        .values = values.values,
                                        .present = values.present,
                                        .count = windows->count};

    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < windows->count; i++)
        times_ms[i] = call->start_ms + i * call->step_ms;
    return range->op == TIDE_LOGQL_ABSENT_OVER_TIME ? pass_absent(&values, call, &series)
                                                    : pass_all(&values, call, &series);
}

static enum tide_err evaluate_leaf(const struct evaluation *evaluation,
                                   const struct tide_logql_range *range,
                                   const struct tide_logql_call *call, struct tide_diag *diag)
{
    struct tide__request request = {
        .kind = TIDE__AGGREGATE, .expr = call->expr, .no_cache = call->no_cache};
    struct tide__windows windows;
    struct tide__range_table table;
    struct tide_buf nonempty = {0};
    struct tide__merge merge = {.table = &table,
                                .nonempty = evaluation->drops_empty_labels ? &nonempty : NULL,
                                .diag = diag};
    enum tide_err err;

    if (ckd_mul(&request.start_ns, call->start_ms, TIDE_NS_PER_MS) ||
        ckd_add(&request.start_ns, request.start_ns, evaluation->shift_ns) ||
        ckd_mul(&request.step_ns, call->step_ms, TIDE_NS_PER_MS))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "logs have no times beyond the year 2262");
    err = tide__windows_init(&windows, range, request.start_ns, request.step_ns, call->step_count,
                             diag);
    if (err != TIDE_OK)
        return err;
    request.step_count = windows.count;
    err = tide__range_table_init(&table, range, &windows, call->limits);
    if (err == TIDE_OK)
        err = tide__fetch_records(evaluation->query, &request,
                                  (struct tide_record_sink){tide__merge_take, &merge});
    if (err == TIDE_OK && tide_query_count_series(call->limits, table.series.count) != TIDE_OK)
        err = tide_diag_err(diag, TIDE_ERR_LIMIT, "query exceeded the limit on series");
    if (err == TIDE_OK)
        err = pass_series(&table, range, &windows, call);
    tide__range_table_deinit(&table);
    tide_buf_deinit(&nonempty);
    return err;
}

/* ---- Operators ---- */

static enum tide_err evaluate(void *context, const struct tide_logql_call *call,
                              struct tide_diag *diag);

/* Sets the text and the tenant of `params`, and runs the query. */
static enum tide_err run_promql(struct evaluation *evaluation, const struct tide_logql_expr *expr,
                                bool allows_approx_topk, struct tide_engine_params *params,
                                struct tide_engine_result **out, struct tide_diag *diag)
{
    const struct tide__query *query = evaluation->query;
    struct tide_buf text = {0};
    enum tide_err err = tide__translate(expr, allows_approx_topk, NULL, &text, diag);

    params->expr = tide_buf_view(&text);
    params->tenant = query->tenant;
    params->threads_max = query->threads_max;
    if (err == TIDE_OK)
        err = tide_engine_query_logs(query->engine->options.promql, params,
                                     (struct tide_logql_evaluator){evaluate, evaluation},
                                     query->limits, out, diag);
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err evaluate_operators(struct evaluation *evaluation,
                                        const struct tide_logql_expr *expr,
                                        const struct tide_logql_call *call, struct tide_diag *diag)
{
    struct tide_engine_params params = {.start_ms = call->start_ms,
                                        .end_ms = call->start_ms +
                                                  (int64_t)(call->step_count - 1) * call->step_ms,
                                        .step_ms = call->step_ms,
                                        .no_cache = call->no_cache};
    struct tide_engine_result *result = NULL;
    enum tide_err err = run_promql(evaluation, expr, true, &params, &result, diag);

    for (size_t i = 0; err == TIDE_OK && i < result->series_count; i++)
        err = call->take(call->context, &result->series[i], result->series_count);
    tide_engine_result_free(result);
    return err;
}

/* Implements tide_logql_evaluator.evaluate. It recurses at most once, because a translation calls
 * logql() only with leaves. */
static enum tide_err evaluate(void *context, const struct tide_logql_call *call,
                              struct tide_diag *diag)
{
    struct evaluation *evaluation = context;
    struct tide_diag *outer_diag = evaluation->query->diag;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_logql parsed = {0};
    struct tide__leaf leaf;
    enum tide_err err = arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_logql_parse(call->expr, call->limits, arena, &parsed, diag);

    /* PromQL may try again with fewer steps, so the message must not reach the caller yet. */
    evaluation->query->diag = diag;
    if (err == TIDE_OK)
        err = tide__leaf_of(parsed.root, &leaf)
                  ? evaluate_leaf(evaluation, leaf.range, call, diag)
                  : evaluate_operators(evaluation, parsed.root, call, diag);
    evaluation->query->diag = outer_diag;
    if (err == TIDE_ERR_LIMIT)
        tide_diag_set(diag, "query exceeded the memory limit");
    tide_logql_release(&parsed);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__evaluate_for_promql(void *context, const struct tide_logql_call *call,
                                        struct tide_diag *diag)
{
    struct tide__query query = {.engine = context,
                                .tenant = call->tenant,
                                .threads_max = call->threads_max,
                                .limits = call->limits};
    struct evaluation evaluation = {.query = &query, .drops_empty_labels = true};
    struct tide_diag why = {""};
    const enum tide_err err = evaluate(&evaluation, call, &why);

    if (why.text[0] == '\0')
        return err;
    return tide_diag_err(diag, err, "%s%s", err == TIDE_ERR_INVALID ? "in logql(): " : "",
                         why.text);
}

enum tide_err tide__metric_steps(const struct tide_logs_params *params, int64_t *step_ns,
                                 uint64_t *count, struct tide_diag *diag)
{
    *step_ns = params->instant ? TIDE_NS_PER_MS : params->step_ns;
    if (*step_ns <= 0 || *step_ns % TIDE_NS_PER_MS != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the step must be a positive number of whole milliseconds");
    *count = params->instant ? 1 : (uint64_t)((params->end_ns - params->start_ns) / *step_ns) + 1;
    return TIDE_OK;
}

enum tide_err tide__metric_query(struct tide__query *query, const struct tide_logql_expr *expr,
                                 const struct tide_logs_params *params,
                                 struct tide_engine_result **out)
{
    struct tide__leaf leaf;
    struct evaluation evaluation = {.query = query,
                                    .shift_ns = params->start_ns % TIDE_NS_PER_MS,
                                    .drops_empty_labels = !tide__leaf_of(expr, &leaf)};
    struct tide_engine_params promql = {.instant = params->instant,
                                        .start_ms = tide_logs_ms(params->start_ns),
                                        .no_cache = params->no_cache};
    int64_t step_ns;
    uint64_t count = 0;
    const enum tide_err err = tide__metric_steps(params, &step_ns, &count, query->diag);

    if (err != TIDE_OK)
        return err;
    promql.step_ms = tide_logs_ms(step_ns);
    promql.end_ms = promql.start_ms + (int64_t)(count - 1) * promql.step_ms;
    return run_promql(&evaluation, expr, params->instant, &promql, out, query->diag);
}
