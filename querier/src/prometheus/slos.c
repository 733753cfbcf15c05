/* /api/v1/slos: the objectives of a tenant, from the series that their rules record. So every
 * process can respond, also for objectives whose rules another program evaluates. */
#include "querier_private.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define QUERY                                                                                      \
    "{__name__=~\"ALERTS|slo:(objective|error_budget|current_burn_rate|period_burn_rate|"          \
    "period_covered|period_error_budget_remaining):ratio|slo:time_period:days|"                    \
    "slo:latency_(threshold|bucket):seconds|"                                                      \
    "slo:sli_error:ratio_rate.+\",sloth_id!=\"\"}"
#define RATIO_PREFIX "slo:sli_error:ratio_rate"
#define REMAINING "slo:period_error_budget_remaining:ratio"

static const struct {
    const char *key, *metric;
} fields[] = {
    {"objective", "slo:objective:ratio"},
    {"errorBudget", "slo:error_budget:ratio"},
    {"days", "slo:time_period:days"},
    {"budgetRemaining", REMAINING},
    {"currentBurnRate", "slo:current_burn_rate:ratio"},
    {"periodBurnRate", "slo:period_burn_rate:ratio"},
    {"periodCovered", "slo:period_covered:ratio"},
};

static struct tide_slice label_of(const struct tide_result_series *series, const char *name)
{
    return tide_labels_get(series->labels, tide_slice_str(name));
}

static struct tide_slice metric_of(const struct tide_result_series *series)
{
    return label_of(series, TIDE_LABEL_METRIC);
}

/* Compares the objectives to which two series belong. Two tenants may have the same id. */
static int compare_slos(const struct tide_result_series *x, const struct tide_result_series *y)
{
    const int order = tide_slice_cmp(label_of(x, "sloth_id"), label_of(y, "sloth_id"));

    return order != 0 ? order
                      : tide_slice_cmp(label_of(x, "__tenant_id__"), label_of(y, "__tenant_id__"));
}

/* Orders the values of a metric, the worst first. NaN comes last: it has no events. */
static int compare_values(double a, double b, bool least_is_worst)
{
    if (isnan(a) || isnan(b))
        return isnan(a) - isnan(b);
    return least_is_worst ? (a > b) - (a < b) : (a < b) - (a > b);
}

/* Orders by objective, then by metric, then the worst value first: a query may have one result for
 * each cluster, for example. */
static int compare(const void *a, const void *b)
{
    const struct tide_result_series *x = *(const struct tide_result_series *const *)a;
    const struct tide_result_series *y = *(const struct tide_result_series *const *)b;
    int order = compare_slos(x, y);

    if (order == 0)
        order = tide_slice_cmp(metric_of(x), metric_of(y));
    return order != 0 ? order
                      : compare_values(x->values[0], y->values[0],
                                       tide_slice_eq(metric_of(x), TIDE_SLICE(REMAINING)));
}

/* ---- Responses ---- */

static const struct tide_result_series *find(const struct tide_result_series *const *series,
                                             size_t count, const char *metric)
{
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(metric_of(series[i]), tide_slice_str(metric)))
            return series[i];
    return NULL;
}

static void write_labels(struct tide_json *json, struct tide_labels labels)
{
    tide_json_field_object(json, "labels");
    for (size_t i = 0; i < labels.count; i++) {
        const struct tide_slice name = labels.pairs[i].name;

        if (tide_slice_eq(name, TIDE_SLICE(TIDE_LABEL_METRIC)) ||
            tide_slice_starts(name, TIDE_SLICE("sloth_")))
            continue;
        tide_json_key(json, name);
        tide_json_string(json, labels.pairs[i].value);
    }
    tide_json_object_end(json);
}

/* Writes a warning if the histogram of a latency objective has no bucket at its threshold. */
static void write_warning(struct tide_json *json, const struct tide_result_series *const *series,
                          size_t count)
{
    const struct tide_result_series *threshold =
        find(series, count, "slo:latency_threshold:seconds");
    const struct tide_result_series *bucket = find(series, count, "slo:latency_bucket:seconds");
    char text[256];

    if (threshold == NULL || bucket == NULL || !(bucket->values[0] < threshold->values[0]))
        return;
    if (bucket->values[0] > 0)
        (void)snprintf(text, sizeof(text),
                       "No bucket ends at %.15g, so the next lower one is used: events above %.15g "
                       "count as too slow.",
                       threshold->values[0], bucket->values[0]);
    else
        (void)snprintf(text, sizeof(text),
                       "The histogram has series without a bucket at or below %.15g. Their events "
                       "are not counted, and cause no alert.",
                       threshold->values[0]);
    tide_json_field_str(json, "warning", text);
}

/* Writes the objective to which all of these series belong. */
static void write_slo(struct tide_json *json, const struct tide_result_series *const *series,
                      size_t count)
{
    const struct tide_result_series *about = find(series, count, "slo:objective:ratio");

    if (about == NULL) /* The rules were removed, or are not complete. */
        return;
    tide_json_object_begin(json);
    tide_json_field_string(json, "id", label_of(about, "sloth_id"));
    tide_json_field_string(json, "service", label_of(about, "sloth_service"));
    tide_json_field_string(json, "name", label_of(about, "sloth_slo"));
    write_labels(json, about->labels);
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        const struct tide_result_series *found = find(series, count, fields[i].metric);

        tide_json_key_str(json, fields[i].key);
        if (found == NULL)
            tide_json_null(json);
        else
            tide_json_number(json, found->values[0]);
    }
    tide_json_field_object(json, "errorRatios");
    for (size_t i = 0; i < count; i++) {
        const struct tide_slice metric = metric_of(series[i]);
        const size_t skip = strlen(RATIO_PREFIX);

        if (!tide_slice_starts(metric, TIDE_SLICE(RATIO_PREFIX)) ||
            (i > 0 && tide_slice_eq(metric, metric_of(series[i - 1]))))
            continue;
        tide_json_key(json, (struct tide_slice){metric.ptr + skip, metric.len - skip});
        tide_json_number(json, series[i]->values[0]);
    }
    tide_json_object_end(json);
    tide_json_field_array(json, "alerts");
    for (size_t i = 0; i < count; i++) {
        if (!tide_slice_eq(label_of(series[i], "alertstate"), TIDE_SLICE("firing")))
            continue;
        tide_json_object_begin(json);
        tide_json_field_string(json, "name", label_of(series[i], "alertname"));
        tide_json_field_string(json, "severity", label_of(series[i], "sloth_severity"));
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    write_warning(json, series, count);
    tide_json_object_end(json);
}

static void write_slos(struct call *call, const struct tide_result_series **series, size_t count)
{
    struct response response;

    tide__response_begin(&response, call);
    tide_json_object_begin(&response.json);
    tide_json_field_array(&response.json, "slos");
    for (size_t start = 0, end; start < count; start = end) {
        for (end = start + 1; end < count; end++)
            if (compare_slos(series[start], series[end]) != 0)
                break;
        write_slo(&response.json, series + start, end - start);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide_json_object_end(&response.json);
    tide__response_end(&response, NULL, 0, NULL, 0);
}

/* ---- The call ---- */

/* Sorts the series and responds. */
static enum tide_err respond(struct call *call, const struct tide_engine_result *result)
{
    const size_t item_bytes = sizeof(struct tide_result_series *);
    const struct tide_result_series **series =
        tide_arena_new_array(call->memory.arena, result->series_count + 1, item_bytes);
    enum tide_err err;

    if (series == NULL)
        return tide__call_over_memory(call);
    err = tide__call_charged(call, tide_query_memory_charge(&call->memory, 0));
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < result->series_count; i++)
        series[i] = &result->series[i];
    qsort(series, result->series_count, item_bytes, compare);
    write_slos(call, series, result->series_count);
    return TIDE_OK;
}

void tide__handle_slos(void *context, struct tide_http_exchange *x)
{
    tide__serve_fixed_query(context, x, QUERY, respond);
}
