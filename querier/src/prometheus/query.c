/* The endpoints query, query_range and explain. */
#include "querier_private.h"

#include "tide/base/clock.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/labels/json.h"

TIDE_HISTOGRAM_SECONDS(instant_seconds, "tide_querier_query_duration_seconds", "kind=\"instant\"",
                       "Duration of query evaluation, excluding sending the response.");
TIDE_HISTOGRAM_SECONDS(range_seconds, "tide_querier_query_duration_seconds", "kind=\"range\"",
                       "Duration of query evaluation, excluding sending the response.");
TIDE_COUNTER(samples_read, "tide_querier_samples_read_total", "", "Samples that queries read.");

static bool is_histogram(const struct tide_result_series *series, size_t i)
{
    return series->histograms != NULL && series->histograms[i] != NULL;
}

/* Returns how many points from i on are floats, without a gap. */
static size_t count_floats(const struct tide_result_series *series, size_t i)
{
    size_t end = i;

    while (end < series->count && tide_result_has(series, end) && !is_histogram(series, end))
        end++;
    return end - i;
}

/* Writes the float points of a series, or its histograms. Without any there is no key. */
static void write_points(struct response *response, const struct tide_result_series *series,
                         bool matrix, bool histograms)
{
    struct tide_json *json = &response->json;
    bool any = false;

    for (size_t i = 0, count; i < series->count; i += count) {
        count = 1;
        if (!tide_result_has(series, i) || is_histogram(series, i) != histograms)
            continue;
        if (!any) {
            tide_json_key_str(json, histograms ? (matrix ? "histograms" : "histogram")
                                               : (matrix ? "values" : "value"));
            if (matrix)
                tide_json_array_begin(json);
            any = true;
        }
        if (histograms) {
            tide__json_histogram(json, series->times_ms[i], series->histograms[i]);
        } else {
            count = count_floats(series, i);
            tide_json_samples(json, &series->times_ms[i], &series->values[i], count);
        }
    }
    if (any && matrix)
        tide_json_array_end(json);
}

static void write_series(struct response *response, const struct tide_result_series *series,
                         bool matrix)
{
    struct tide_json *json = &response->json;

    tide_json_object_begin(json);
    tide_json_key_str(json, "metric");
    tide_json_labels(json, series->labels);
    write_points(response, series, matrix, false);
    if (series->histograms != NULL)
        write_points(response, series, matrix, true);
    tide_json_object_end(json);
}

void tide__write_result(struct response *response, const struct tide_engine_result *result,
                        size_t series_count)
{
    static const char *const types[] = {[TIDE_RESULT_SCALAR] = "scalar",
                                        [TIDE_RESULT_STRING] = "string",
                                        [TIDE_RESULT_VECTOR] = "vector",
                                        [TIDE_RESULT_MATRIX] = "matrix"};
    struct tide_json *json = &response->json;

    tide_json_field_str(json, "resultType", types[result->kind]);
    tide_json_key_str(json, "result");
    if (result->kind == TIDE_RESULT_SCALAR) {
        tide_json_sample(json, result->time_ms, result->scalar);
    } else if (result->kind == TIDE_RESULT_STRING) {
        tide_json_array_begin(json);
        tide_json_timestamp(json, result->time_ms);
        tide_json_string(json, result->string);
        tide_json_array_end(json);
    } else {
        tide_json_array_begin(json);
        for (size_t i = 0; i < series_count; i++) {
            write_series(response, &result->series[i], result->kind == TIDE_RESULT_MATRIX);
            tide__response_flush(response);
        }
        tide_json_array_end(json);
    }
}

/* A query and how long it took. */
struct run {
    struct tide_engine_params params;
    uint64_t limit; /* Most series in the response. 0: all. */
    int64_t queue_ns, eval_ns;
};

static void write_result(struct call *call, const struct tide_engine_result *result,
                         const struct run *run)
{
    const size_t count = run->limit > 0 && run->limit < result->series_count ? (size_t)run->limit
                                                                             : result->series_count;
    const struct tide_slice *warnings = result->warnings;
    size_t warning_count = result->warning_count;
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin(&response, call);
    tide_json_object_begin(json);
    tide__write_result(&response, result, count);
    if (run->params.wants_sample_stats)
        tide__write_stats(&response, &run->params, &result->stats, run->queue_ns, run->eval_ns);
    tide_json_object_end(json);
    if (count < result->series_count) {
        struct tide_slice *more =
            tide_arena_new_array(call->memory.arena, warning_count + 1, sizeof(*more));

        if (more != NULL) {
            tide_copy(more, warnings, warning_count * sizeof(*more));
            more[warning_count++] = TIDE__TRUNCATED;
            warnings = more;
        }
    }
    tide__response_end(&response, warnings, warning_count, result->infos, result->info_count);
}

/* Writes what the query would do. */
static void write_plan(struct call *call, const struct tide_engine_plan *plan)
{
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin(&response, call);
    tide_json_object_begin(json);
    tide_json_field_u64(json, "steps", plan->steps);
    tide_json_field_u64(json, "seriesMax", plan->series);
    tide_json_field_u64(json, "samplesMax", plan->samples);
    tide_json_field_u64(json, "bytesMax", plan->bytes);
    tide_json_key_str(json, "tree");
    tide__write_tree(&response, plan->root, plan->nodes, NULL);
    tide_json_key_str(json, "operators");
    tide__write_operators(&response, plan);
    tide_json_object_end(json);
    tide__response_end(&response, NULL, 0, NULL, 0);
}

enum tide_err tide__promql_run(struct call *call, struct tide_engine_params *params,
                               struct tide_engine_result **out, struct tide_diag *diag)
{
    enum tide_err err;

    params->tenant = call->tenant;
    params->threads_max = tide__call_threads(call);
    do {
        diag->text[0] = '\0';
        err = tide_engine_query(call->querier->options.engine, params,
                                call->querier->options.source, &call->limits, out, diag);
    } while (tide__call_retry(call, &err, diag));
    return err;
}

void tide__serve_fixed_query(struct tide_querier *querier, struct tide_http_exchange *x,
                             const char *query,
                             enum tide_err (*respond)(struct call *call,
                                                      const struct tide_engine_result *result))
{
    struct tide_engine_params params = {.expr = tide_slice_str(query), .instant = true};
    struct tide_engine_result *result = NULL;
    struct call call;
    enum tide_err err;

    if (tide__query_begin(&call, querier, x) != TIDE_OK)
        return;
    err = tide__param_time(&call, "time", false, tide_clock_wall_ms(), &params.start_ms);
    params.end_ms = params.start_ms;
    params.lookback_ms = call.bounds.lookback_ms;
    if (err == TIDE_OK)
        err = tide__promql_run(&call, &params, &result, &call.diag);
    if (err == TIDE_OK)
        err = respond(&call, result);
    if (err != TIDE_OK)
        tide__call_fail(&call, err);
    tide_engine_result_free(result);
    tide__call_finish(&call);
}

static void evaluate(struct call *call, struct run *run)
{
    const int64_t start_ns = tide_clock_mono_ns();
    struct tide_engine_params *params = &run->params;
    struct tide_engine_result *result;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    err = tide__promql_run(call, params, &result, &diag);
    run->eval_ns = tide_clock_mono_ns() - start_ns;
    tide_metric_observe(params->instant ? &instant_seconds : &range_seconds,
                        (double)run->eval_ns / 1e9);
    if (err == TIDE_ERR_INVALID)
        tide_diag_set(&call->diag, "invalid parameter \"query\": %s", diag.text);
    if (err != TIDE_OK) {
        tide__call_fail(call, tide__evaluation_error(call, err, &diag));
        return;
    }
    if (params->explains) {
        write_plan(call, result->plan);
    } else {
        tide_metric_add(&samples_read, (int64_t)result->stats.samples);
        write_result(call, result, run);
    }
    tide_engine_result_free(result);
}

/* Reads how coarse downsampled data may be. The name is that of Thanos, whose clients know it. */
static enum tide_err source_resolution(struct call *call, int64_t *resolution_max_ms)
{
    static const char name[] = "max_source_resolution";
    struct tide_slice text;

    if (tide_http_param(call->x, name, &text) && tide_slice_eq(text, TIDE_SLICE("auto"))) {
        *resolution_max_ms = tide_resolutions_ms[TIDE_RESOLUTIONS - 1];
        return TIDE_OK;
    }
    return tide__param_duration(call, name, false, call->bounds.resolution_max_ms,
                                resolution_max_ms);
}

/* Reads which passes the plan must do without. optimize=false is short for the optimizer's rules.
 */
static enum tide_err disabled_passes(struct call *call, unsigned *out)
{
    struct tide_slice names = {NULL, 0};
    bool optimizes = true;
    const enum tide_err err =
        tide_http_api_param_bool(call->x, "optimize", &optimizes, &call->diag);

    if (err != TIDE_OK)
        return err;
    *out = optimizes ? 0 : TIDE_PASSES_OPTIMIZER;
    (void)tide_http_param(call->x, "disable_passes", &names);
    while (names.len > 0) {
        const struct tide_slice name = tide_slice_split(&names, ',');
        enum tide_pass pass;

        if (!tide_pass_find(name, &pass))
            return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                                 "invalid parameter \"disable_passes\": unknown pass \"%.*s\"",
                                 TIDE_SLICE_ARGS(name));
        *out |= TIDE_PASS_BIT(pass);
    }
    return TIDE_OK;
}

static enum tide_err common_params(struct call *call, struct run *run)
{
    struct tide_engine_params *params = &run->params;
    enum tide_err err = tide_http_api_param_limit(call->x, "limit", &run->limit, &call->diag);

    run->queue_ns = tide_http_waited_ms(call->x) * 1000000;
    params->wants_sample_stats = tide__stats_wanted(call) && !tide__call_is_restricted(call);
    params->wants_node_stats = params->wants_sample_stats && tide__stats_all(call);

    if (err == TIDE_OK)
        err = tide__call_partial(call);
    if (err == TIDE_OK)
        err = tide__param_duration(call, "lookback_delta", false, 0, &params->lookback_ms);
    if (err == TIDE_OK)
        err = source_resolution(call, &params->resolution_max_ms);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "nocache", &params->no_cache, &call->diag);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "browse", &call->is_browsing, &call->diag);
    params->is_exploratory = call->is_browsing;
    if (err == TIDE_OK)
        err = disabled_passes(call, &params->disabled_passes);
    if (params->lookback_ms <= 0)
        params->lookback_ms = call->bounds.lookback_ms;
    if (err == TIDE_OK && !tide_http_param(call->x, "query", &params->expr))
        params->expr = (struct tide_slice){NULL, 0};
    return err;
}

static enum tide_err range_params(struct call *call, struct tide_engine_params *params)
{
    enum tide_err err = tide__param_time(call, "start", true, 0, &params->start_ms);

    if (err == TIDE_OK)
        err = tide__param_time(call, "end", true, 0, &params->end_ms);
    if (err == TIDE_OK && params->end_ms < params->start_ms)
        err =
            tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                          "invalid parameter \"end\": end timestamp must not be before start time");
    if (err == TIDE_OK)
        err = tide__param_duration(call, "step", true, 0, &params->step_ms);
    if (err == TIDE_OK)
        err = tide__step_check(call, params->end_ms - params->start_ms, params->step_ms);
    return err;
}

static void handle(struct tide_querier *querier, struct tide_http_exchange *x, struct run *run)
{
    struct tide_engine_params *params = &run->params;
    struct call call;
    enum tide_err err = TIDE_OK;

    if (tide__query_begin(&call, querier, x) != TIDE_OK)
        return;
    if (!params->instant)
        err = range_params(&call, params);
    if (err == TIDE_OK)
        err = common_params(&call, run);
    if (err == TIDE_OK && params->instant) {
        err = tide__param_time(&call, "time", false, tide_clock_wall_ms(), &params->start_ms);
        params->end_ms = params->start_ms;
    }
    if (err == TIDE_OK)
        err = tide__query_admit(&call, params);
    if (params->explains) /* Queries that read too much can be explained, too. */
        call.limits.series_max = call.limits.samples_max = 0;
    if (err == TIDE_OK)
        evaluate(&call, run);
    else
        tide__call_fail(&call, err);
    tide__call_finish(&call);
}

void tide__handle_query(void *context, struct tide_http_exchange *x)
{
    handle(context, x, &(struct run){.params = {.instant = true}});
}

void tide__handle_query_range(void *context, struct tide_http_exchange *x)
{
    handle(context, x, &(struct run){.params = {.instant = false}});
}

void tide__handle_explain(void *context, struct tide_http_exchange *x)
{
    struct tide_slice start;

    handle(context, x,
           &(struct run){
               .params = {.explains = true, .instant = !tide_http_param(x, "start", &start)}});
}
