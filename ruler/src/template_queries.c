#include "labels_private.h"
#include "template_queries_private.h"

#include "tide/promql/parse.h"

/* Results with more samples are not kept, nor are more results than this. */
#define SAMPLES_MAX 1000u
#define RESULTS_MAX 64u

struct tide__template_result {
    struct tide__template_result *next;
    struct tide_slice expr;
    const struct tide_template_sample *samples;
    size_t count;
};

/* Converts the buckets of one sign, and borrows their counts. Returns false if there is no memory.
 */
static bool buckets_of(const struct tide_bucket_span *spans, size_t span_count,
                       const double *counts, size_t count, struct tide_arena *arena,
                       struct tide_template_buckets *out)
{
    struct tide_template_span *made = tide_arena_new_array(arena, span_count, sizeof(*made));

    for (size_t i = 0; made != NULL && i < span_count; i++)
        made[i] = (struct tide_template_span){spans[i].offset, spans[i].length};
    *out = (struct tide_template_buckets){made, span_count, counts, count};
    return made != NULL;
}

enum tide_err tide__template_histogram_of(const struct tide_result_series *series,
                                          struct tide_arena *arena,
                                          const struct tide_template_histogram **out)
{
    struct tide_template_histogram *made;
    struct tide_buf text = {0};
    struct tide_histogram h;

    *out = NULL;
    if (series->histograms == NULL || series->histograms[0] == NULL)
        return TIDE_OK;
    made = tide_arena_alloc(arena, sizeof(*made));
    if (made == NULL || tide_histogram_copy(arena, series->histograms[0], &h) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    *made = (struct tide_template_histogram){
        .counter_reset_hint = (uint8_t)h.reset,
        .schema = h.schema,
        .uses_custom_buckets = h.schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM,
        .zero_threshold = h.zero_threshold,
        .zero_count = h.zero_count,
        .count = h.count,
        .sum = h.sum,
        .custom_values = h.custom_values,
        .custom_count = h.custom_count,
    };
    tide_promql_print_histogram(&h, &text);
    if (tide__text_keep(&text, arena, &made->text) != TIDE_OK ||
        !buckets_of(h.positive_spans, h.positive_span_count, h.positive, h.positive_count, arena,
                    &made->positive) ||
        !buckets_of(h.negative_spans, h.negative_span_count, h.negative, h.negative_count, arena,
                    &made->negative))
        return TIDE_ERR_NO_MEMORY;
    *out = made;
    return TIDE_OK;
}

static enum tide_err copy_samples(const struct tide_engine_result *result, struct tide_arena *arena,
                                  const struct tide_template_sample **out, size_t *count)
{
    const bool is_scalar = result->kind == TIDE_RESULT_SCALAR;
    struct tide_template_sample *samples =
        tide_arena_new_array(arena, result->series_count + 1, sizeof(*samples));
    enum tide_err err = samples == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (samples != NULL && is_scalar)
        samples[0].value = result->scalar;
    for (size_t i = 0; i < result->series_count && err == TIDE_OK; i++) {
        samples[i].value = result->series[i].values[0];
        err = tide_labels_copy(arena, result->series[i].labels, &samples[i].labels);
        if (err == TIDE_OK)
            err = tide__template_histogram_of(&result->series[i], arena, &samples[i].histogram);
    }
    *out = samples;
    *count = is_scalar ? 1 : result->series_count;
    return err;
}

/* Keeps a result whose samples are in the arena of the responses. */
static enum tide_err keep(struct tide__template_queries *queries, struct tide_slice expr,
                          const struct tide_template_sample *samples, size_t count)
{
    struct tide__template_result *answer = tide_arena_new_array(queries->arena, 1, sizeof(*answer));

    if (answer == NULL)
        return TIDE_ERR_NO_MEMORY;
    *answer = (struct tide__template_result){queries->first, tide_arena_copy(queries->arena, expr),
                                             samples, count};
    if (answer->expr.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    queries->first = answer;
    queries->count++;
    return TIDE_OK;
}

enum tide_err tide__template_query(void *context, struct tide_slice expr, struct tide_arena *arena,
                                   const struct tide_template_sample **out, size_t *count,
                                   struct tide_diag *diag)
{
    struct tide__template_queries *queries = context;
    struct tide_query_limits limits = {0};
    const struct tide_engine_params params = {
        .expr = expr, .tenant = queries->tenant, .instant = true, .start_ms = queries->time_ms};
    struct tide_engine_result *result = NULL;
    enum tide_err err;

    for (const struct tide__template_result *a = queries->first; a != NULL; a = a->next)
        if (tide_slice_eq(a->expr, expr)) {
            *out = a->samples;
            *count = a->count;
            return TIDE_OK;
        }
    err = tide__rule_query(queries->env, &params, &limits, &result, diag);
    if (err == TIDE_OK && result->kind != TIDE_RESULT_SCALAR && result->kind != TIDE_RESULT_VECTOR)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION, "query result is not a vector or scalar");
    if (err == TIDE_OK) {
        const bool keeps = queries->arena != NULL && queries->count < RESULTS_MAX &&
                           result->series_count <= SAMPLES_MAX &&
                           tide_arena_bytes(queries->arena) < TIDE__TEMPLATE_RESULTS_BYTES_MAX / 4;

        err = copy_samples(result, keeps ? queries->arena : arena, out, count);
        if (err == TIDE_OK && keeps)
            err = keep(queries, expr, *out, *count);
    }
    tide__rule_query_end(&limits, result);
    return err;
}
