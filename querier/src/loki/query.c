/* The endpoints query, query_range, explain and format_query. */
#include "loki_private.h"

#include "tide/base/ascii.h"
#include "tide/base/metrics.h"

TIDE_HISTOGRAM_SECONDS(logql_seconds, "tide_querier_query_duration_seconds", "kind=\"logql\"",
                       "Duration of query evaluation, excluding sending the response.");

/* ---- Parameters ---- */

static enum tide_err read_log_params(struct call *call, struct tide_logs_params *params)
{
    const struct tide_slice direction = tide__param_text(call, "direction");
    int64_t interval_ms = 0;
    enum tide_err err = tide__param_duration(call, "interval", false, 0, &interval_ms);

    if (err == TIDE_OK && (interval_ms < 0 || interval_ms > INT64_MAX / TIDE_NS_PER_MS))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"interval\": it is negative or too long");
    params->interval_ns = interval_ms * TIDE_NS_PER_MS;
    params->forward = tide_equal_fold_str(direction, "forward");
    if (!params->forward && direction.len > 0 && !tide_equal_fold_str(direction, "backward"))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"direction\": neither forward nor backward");
    return err == TIDE_OK ? tide__loki_entry_limit(call, "limit", params) : err;
}

static enum tide_err read_params(struct call *call, bool instant, struct tide_logs_params *params)
{
    enum tide_err err = tide__loki_params(call, params);

    if (err == TIDE_OK && instant) {
        err = tide__param_time_ns(call, "time", &params->end_ns);
        params->start_ns = params->end_ns;
        params->instant = true;
    } else if (err == TIDE_OK) {
        err = tide__loki_step(call, params);
    }
    if (err == TIDE_OK)
        err = read_log_params(call, params);
    return err == TIDE_OK ? tide__logql_admit(call, params, false) : err;
}

/* ---- query and query_range ---- */

static void write_stats(struct tide_json *json, const struct tide_logs_result *result,
                        int64_t queue_ms)
{
    const struct tide_logs_stats *stats = &result->stats;
    const double seconds = (double)(stats->eval_ns > 1000 ? stats->eval_ns : 1000) / 1e9;

    tide_json_field_object(json, "stats");
    tide_json_field_object(json, "summary");
    tide_json_field_u64(json, "bytesProcessedPerSecond",
                        (uint64_t)((double)stats->bytes / seconds));
    tide_json_field_u64(json, "linesProcessedPerSecond",
                        (uint64_t)((double)stats->lines / seconds));
    tide_json_field_u64(json, "totalBytesProcessed", stats->bytes);
    tide_json_field_u64(json, "totalLinesProcessed", stats->lines);
    tide_json_field_u64(json, "totalPostFilterLines", stats->matches);
    tide_json_field_u64(json, "totalEntriesReturned",
                        result->metric != NULL ? result->metric->series_count : result->hit_count);
    tide_json_field_number(json, "execTime", seconds);
    tide_json_field_number(json, "queueTime", (double)queue_ms / 1000);
    tide_json_object_end(json);
    tide_json_object_end(json);
}

static bool flush_response(void *response)
{
    tide__response_flush(response);
    return true;
}

static void write_result(struct call *call, const struct tide_logs_result *result,
                         const struct streams *streams, int64_t queue_ms)
{
    const struct tide_engine_result *metric = result->metric;
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin(&response, call);
    tide_json_object_begin(json);
    if (metric != NULL) {
        tide__write_result(&response, metric, metric->series_count);
    } else {
        tide_json_field_str(json, "resultType", "streams");
        tide__streams_write(streams, "result", json, flush_response, &response);
    }
    if (!tide__call_is_restricted(call))
        write_stats(json, result, queue_ms);
    tide_json_object_end(json);
    tide__response_end(&response, metric != NULL ? metric->warnings : NULL,
                       metric != NULL ? metric->warning_count : 0, NULL, 0);
}

static enum tide_err query(struct call *call, bool instant)
{
    const int64_t queue_ms = tide_http_waited_ms(call->x);
    struct loki_request request = {.run = tide__loki_run_query};
    struct tide_logs_result *result = NULL;
    struct streams streams;
    enum tide_err err = read_params(call, instant, &request.params);

    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    if (err != TIDE_OK)
        return err;
    tide_metric_observe(&logql_seconds, (double)result->stats.eval_ns / 1e9);
    err = tide__streams_group(call, result, &streams);
    if (err == TIDE_OK)
        write_result(call, result, &streams, queue_ms);
    tide__list_deinit(&streams.entries);
    tide_logs_result_free(result);
    return err;
}

enum tide_err tide__loki_query(struct call *call)
{
    return query(call, true);
}

enum tide_err tide__loki_query_range(struct call *call)
{
    return query(call, false);
}

/* ---- explain ---- */

static enum tide_err run_explain(struct call *call, const struct loki_request *request,
                                 struct tide_logs_result **out, struct tide_diag *diag)
{
    return tide_logs_explain(call->querier->options.logs, &request->params, &call->limits, out,
                             diag);
}

enum tide_err tide__loki_explain(struct call *call)
{
    struct loki_request request = {.run = run_explain};
    struct tide_logs_result *result = NULL;
    struct response response;
    enum tide_err err = read_params(call, tide__param_text(call, "time").len > 0, &request.params);

    call->limits.series_max = 0; /* Queries that read too much can be explained, too. */
    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    if (err != TIDE_OK)
        return err;
    tide__response_begin(&response, call);
    tide_json_array_begin(&response.json);
    for (size_t i = 0; i < result->text_count; i++) {
        tide_json_object_begin(&response.json);
        tide_json_field_string(&response.json, "query", result->texts[i]);
        tide__loki_write_size(&response.json, &result->volumes[i]);
        tide_json_object_end(&response.json);
    }
    tide_json_array_end(&response.json);
    tide__response_end(&response, NULL, 0, NULL, 0);
    tide_logs_result_free(result);
    return TIDE_OK;
}

/* ---- format_query ---- */

/* Unlike the other errors of the API, this one is JSON. */
static void respond_invalid(struct call *call)
{
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "invalid-query");
    tide_json_field_str(&json, "error", call->diag.text);
    tide_json_object_end(&json);
    tide_http_respond(call->x, 400, "application/json", &body);
}

enum tide_err tide__loki_format_query(struct call *call)
{
    struct tide_logql parsed;
    struct tide_buf text = {0};
    struct response response;
    enum tide_err err = tide_logql_parse(tide__param_text(call, "query"), &call->limits,
                                         call->memory.arena, &parsed, &call->diag);

    if (err == TIDE_ERR_INVALID) {
        respond_invalid(call);
        return TIDE_OK;
    }
    if (err != TIDE_OK)
        return err;
    tide_logql_format(parsed.root, &text);
    tide_logql_release(&parsed);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK) {
        tide__response_begin(&response, call);
        tide_json_string(&response.json, tide_buf_view(&text));
        tide__response_end(&response, NULL, 0, NULL, 0);
    }
    tide_buf_deinit(&text);
    return err;
}
