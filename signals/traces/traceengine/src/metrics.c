/* Metrics queries on the querier: their steps, and the operators above functions over time. Series
 * have typed labels and exemplars, which is why the PromQL engine does not do this. */
#include "metrics_private.h"

#include <math.h>
#include <stdlib.h>

static enum tide_err evaluate(struct tide__traces_result *result,
                              const struct tide_traceql_node *node, struct tide__series_list *out);

static enum tide_err fetch_metric(struct tide__traces_result *result,
                                  const struct tide_traceql_node *metric,
                                  struct tide__series_list *out)
{
    struct tide__traces_request *request = &result->request;
    struct tide_query_memory memory;
    struct tide_map table = {0};
    struct tide__traces_rows rows = {request, metric->function, &memory,
                                     &table,  result->diag,     NULL};
    enum tide_err err = tide_query_memory_init(&memory, result->memory.limits);

    for (request->metric_index = 0; result->query.metrics[request->metric_index] != metric;)
        request->metric_index++;
    rows.slots = tide_query_memory_array(&memory, request->limit, sizeof(*rows.slots), &err);
    if (err == TIDE_OK)
        err = tide__traces_fetch(result, (struct tide_record_sink){tide__traces_rows_take, &rows});
    if (err == TIDE_OK)
        err = tide__traces_series_of(&rows, metric, &result->memory, out);
    if (err == TIDE_OK && tide_query_count_series(memory.limits, out->count) != TIDE_OK)
        err = tide_diag_err(result->diag, TIDE_ERR_LIMIT, "query exceeded the limit on series");
    tide_map_clear(&table, NULL);
    tide_query_memory_deinit(&memory);
    return err;
}

/* ---- topk and bottomk ---- */

struct candidate {
    double rank; /* The lowest is the best. */
    size_t series;
};

static int compare_candidates(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;

    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    return (x->series > y->series) - (x->series < y->series);
}

static enum tide_err keep_best(struct tide__traces_result *result,
                               const struct tide_traceql_node *node, struct tide__series_list list)
{
    enum tide_err err = TIDE_OK;
    struct candidate *candidates =
        tide_query_memory_array(&result->memory, list.count, sizeof(*candidates), &err);

    for (size_t step = 0; err == TIDE_OK && step < tide__step_count(&result->request); step++) {
        size_t count = 0;

        for (size_t i = 0; i < list.count; i++) {
            const double value = list.items[i].values[step];

            if (!isnan(value))
                candidates[count++] =
                    (struct candidate){node->op == TIDE_TRACEQL_TOPK ? -value : value, i};
        }
        qsort(candidates, count, sizeof(*candidates), compare_candidates);
        for (size_t i = (size_t)node->count; i < count; i++)
            list.items[candidates[i].series].values[step] = NAN;
        err = tide_query_check(result->memory.limits);
    }
    return err;
}

/* ---- Comparisons and arithmetic ---- */

static double operate(enum tide_traceql_op op, double a, double b)
{
    const struct tide_traceql_value value =
        tide_traceql_apply(op, tide_traceql_float(a), tide_traceql_float(b));

    if (tide_traceql_is_comparison(op))
        return value.integer != 0 ? a : (double)NAN;
    return op == TIDE_TRACEQL_DIVIDE && b == 0 ? (double)NAN : value.number;
}

static bool is_ungrouped(struct tide__series_list list)
{
    return list.count == 1 && list.items[0].labels.len == 0;
}

/* Pairs series with equal labels. One without labels, such as a number, is paired with each. */
static enum tide_err combine(struct tide__traces_result *result,
                             const struct tide_traceql_node *node, struct tide__series_list *out)
{
    const size_t step_count = tide__step_count(&result->request);
    struct tide__series_list left = {0}, right = {0}, other;
    enum tide_err err = evaluate(result, node->left, &left);
    bool is_left;
    size_t count = 0;

    if (err == TIDE_OK)
        err = evaluate(result, node->right, &right);
    is_left =
        node->left->op != TIDE_TRACEQL_LITERAL && (is_ungrouped(right) || !is_ungrouped(left));
    *out = is_left ? left : right;
    other = is_left ? right : left;
    for (size_t i = 0; err == TIDE_OK && other.items != NULL && i < out->count; i++) {
        struct tide__traces_series own = out->items[i];
        const struct tide__traces_series *pair =
            is_ungrouped(other)
                ? other.items
                : bsearch(&own, other.items, other.count, sizeof(own), tide__traces_series_compare);

        if (pair == NULL)
            continue;
        for (size_t step = 0; step < step_count; step++)
            own.values[step] = operate(node->inner, (is_left ? &own : pair)->values[step],
                                       (is_left ? pair : &own)->values[step]);
        own.has_span_values = own.has_span_values && tide_traceql_is_comparison(node->inner);
        out->items[count++] = own;
        err = tide_query_check(result->memory.limits);
    }
    out->count = count;
    return err;
}

static enum tide_err constant(struct tide__traces_result *result, double value,
                              struct tide__series_list *out)
{
    const size_t step_count = tide__step_count(&result->request);
    enum tide_err err = TIDE_OK;
    struct tide__traces_series *series =
        tide_query_memory_array(&result->memory, 1, sizeof(*series), &err);
    double *values = tide_query_memory_array(&result->memory, step_count, sizeof(*values), &err);

    if (series == NULL || values == NULL)
        return err;
    for (size_t step = 0; step < step_count; step++)
        values[step] = value;
    series->values = values;
    *out = (struct tide__series_list){series, 1};
    return TIDE_OK;
}

static enum tide_err evaluate(struct tide__traces_result *result,
                              const struct tide_traceql_node *node, struct tide__series_list *out)
{
    enum tide_err err;

    switch (node->op) {
    case TIDE_TRACEQL_LITERAL:
        return constant(result, tide_traceql_value_sample(node->value), out);
    case TIDE_TRACEQL_METRIC:
        return fetch_metric(result, node, out);
    case TIDE_TRACEQL_SERIES_OPERATION:
        return combine(result, node, out);
    default:
        err = evaluate(result, node->left, out);
        return err == TIDE_OK ? keep_best(result, node, *out) : err;
    }
}

/* ---- The result ---- */

/* Returns the labels of a series that has none: its function, or the query if it has several. */
static struct tide_slice name_label(struct tide__traces_result *result, enum tide_err *err)
{
    const struct tide_traceql *query = &result->query;
    struct tide_buf label = {0};
    uint8_t *copy;
    size_t len;

    tide_buf_bytes(&label, TIDE_SLICE("__name__"));
    tide_traceql_value_pack(
        &label, tide_traceql_string(
                    query->metric_count > 1
                        ? result->request.expr
                        : tide_slice_str(tide_traceql_metric_names[query->metrics[0]->function])));
    *err = tide_buf_ok(&label);
    len = label.len;
    copy = tide_query_memory_array(&result->memory, len, 1, err);
    if (copy != NULL)
        memcpy(copy, label.ptr, len);
    tide_buf_deinit(&label);
    return (struct tide_slice){copy, len};
}

static enum tide_err finish_series(struct tide__traces_result *result,
                                   const struct tide__traces_series *series,
                                   struct tide_traces_series *out)
{
    const struct tide__traces_request *request = &result->request;
    const size_t step_count = tide__step_count(request);
    size_t sample_count = 0, exemplar_count = 0;
    struct tide_traces_exemplar *exemplars;
    struct tide_traces_sample *samples;
    enum tide_err err = TIDE_OK;

    for (size_t step = 0; step < step_count; step++)
        sample_count += isnan(series->values[step]) ? 0 : 1;
    for (const struct tide__exemplar_node *it = series->exemplars; it != NULL; it = it->next)
        exemplar_count++;
    *out = (struct tide_traces_series){.labels = series->labels.len > 0 ? series->labels
                                                                        : name_label(result, &err)};
    out->samples = samples =
        tide_query_memory_array(&result->memory, sample_count, sizeof(*samples), &err);
    out->exemplars = exemplars =
        tide_query_memory_array(&result->memory, exemplar_count, sizeof(*exemplars), &err);
    if (samples == NULL || exemplars == NULL)
        return err;
    for (size_t step = 0; step < step_count; step++)
        if (!isnan(series->values[step]))
            samples[out->sample_count++] = (struct tide_traces_sample){
                tide_span_ms(request->start_ns + (int64_t)(step + 1) * request->step_ns),
                series->values[step]};
    for (const struct tide__exemplar_node *it = series->exemplars; it != NULL; it = it->next) {
        const double sample = series->values[tide__step_of(request, it->slot.start_ns)];

        if (!isnan(sample))
            exemplars[out->exemplar_count++] =
                (struct tide_traces_exemplar){it->slot.trace_id, tide_span_ms(it->slot.start_ns),
                                              series->has_span_values ? it->slot.value : sample};
    }
    return TIDE_OK;
}

/* Moves the range of a request to the edges of its steps. */
static enum tide_err set_steps(struct tide__traces_request *request,
                               const struct tide_traces_metrics *metrics, struct tide_diag *diag)
{
    /* Below this, the sum of a time and two steps cannot overflow. */
    const int64_t step_max_ns = (INT64_MAX - request->end_ns) / 2 - TIDE_NS_PER_MS;
    const int64_t length_ns = request->end_ns - request->start_ns;
    int64_t step_ns = metrics->step_ns;

    if (metrics->instant) {
        request->step_ns = length_ns;
        return length_ns > 0
                   ? TIDE_OK
                   : tide_diag_err(diag, TIDE_ERR_INVALID, "the end must be after the start");
    }
    if (step_ns <= 0 || step_ns > step_max_ns)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the step must be above 0, and end before the year 2262");
    step_ns = (step_ns + TIDE_NS_PER_MS - 1) / TIDE_NS_PER_MS * TIDE_NS_PER_MS;
    if (length_ns / step_ns >= TIDE_TRACES_STEPS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the query has more than %u steps: use a larger step",
                             TIDE_TRACES_STEPS_MAX - 1);
    request->step_ns = step_ns;
    request->start_ns = request->start_ns / step_ns * step_ns - step_ns + 1;
    request->end_ns = (request->end_ns + step_ns - 1) / step_ns * step_ns + 1;
    return TIDE_OK;
}

static enum tide_err run(struct tide__traces_result *result,
                         const struct tide_traces_metrics *metrics)
{
    struct tide__traces_request *request = &result->request;
    struct tide__series_list list = {0};
    struct tide_traces_series *series;
    int64_t exemplars_max;
    enum tide_err err;

    if (request->start_ns < 0 || request->end_ns < request->start_ns)
        return tide_diag_err(result->diag, TIDE_ERR_INVALID,
                             "the start must not be before 1970, nor the end before the start");
    err = tide__traces_parse(result, request->expr, result->diag);
    if (err == TIDE_OK && result->query.metric_count == 0)
        return tide_diag_err(result->diag, TIDE_ERR_INVALID,
                             "this is no metrics query: end it with a function such as | rate()");
    request->fine_quantiles = true;
    request->extrapolates = result->query.extrapolates;
    exemplars_max =
        result->query.exemplars_max >= 0 ? result->query.exemplars_max : metrics->exemplars_max;
    request->limit =
        exemplars_max < TIDE_TRACES_LIMIT_MAX ? (uint32_t)exemplars_max : TIDE_TRACES_LIMIT_MAX;
    if (err == TIDE_OK)
        err = set_steps(request, metrics, result->diag);
    if (err == TIDE_OK)
        err = evaluate(result, result->query.root, &list);
    result->base.series = series =
        tide_query_memory_array(&result->memory, list.count, sizeof(*series), &err);
    for (size_t i = 0; err == TIDE_OK && i < list.count; i++) {
        err = finish_series(result, &list.items[i], &series[result->base.series_count]);
        result->base.series_count += series[result->base.series_count].sample_count > 0;
    }
    return err;
}

enum tide_err tide_traces_metrics(struct tide_traces_engine *engine,
                                  const struct tide_traces_params *params,
                                  const struct tide_traces_metrics *metrics,
                                  struct tide_query_limits *limits, struct tide_traces_result **out,
                                  struct tide_diag *diag)
{
    struct tide__traces_result *result;
    const enum tide_err err =
        tide__traces_begin(engine, params, TIDE__METRIC, limits, &result, diag);

    return err == TIDE_OK ? tide__traces_end(result, run(result, metrics), out) : err;
}
