/* What all calls of Loki's API share: their routes, the limits of tenants, and retries. */
#include "loki_private.h"

#include "tide/base/number.h"

/* ---- Limits ---- */

/* Checks the time ranges that the leaves of an expression read. */
static enum tide_err check_ranges(struct call *call, const struct tide_logql_expr *expr)
{
    enum tide_err err;

    switch (expr->kind) {
    case TIDE_LOGQL_RANGE:
        return tide__range_check(call, tide_logs_ms(expr->u.range.range_ns));
    case TIDE_LOGQL_AGGREGATION:
        return check_ranges(call, expr->u.aggregation.expr);
    case TIDE_LOGQL_LABEL_REPLACE:
        return check_ranges(call, expr->u.label_replace.expr);
    case TIDE_LOGQL_BINARY:
        err = check_ranges(call, expr->u.binary.lhs);
        return err == TIDE_OK ? check_ranges(call, expr->u.binary.rhs) : err;
    default:
        return TIDE_OK;
    }
}

static enum tide_err check_limit(struct call *call, uint32_t limit)
{
    const uint64_t max = call->bounds.entries_max;

    if (max == 0 || limit <= max)
        return TIDE_OK;
    call->refused_by = "max_entries_limit_per_query";
    return tide_diag_err(
        &call->diag, TIDE_ERR_LIMIT,
        "max entries limit per query exceeded: the query asks for %u entries, and "
        "the limit is %llu (max_entries_limit_per_query in logs or limits.tenants)",
        limit, (unsigned long long)max);
}

static enum tide_err check_blocked(struct call *call, struct tide_slice text,
                                   const struct tide_logql_expr *root)
{
    struct tide_buf printed = {0};
    enum tide_err err;

    if (!tide__blocks_some(call))
        return TIDE_OK;
    tide_logql_print(root, &printed);
    err = tide_buf_ok(&printed);
    if (err == TIDE_OK)
        err = tide__blocked_check(call, tide_buf_view(&printed));
    tide_buf_deinit(&printed);
    return err == TIDE_OK ? tide__blocked_check(call, text) : err;
}

enum tide_err tide__loki_admit(struct call *call, const struct tide_logs_params *params,
                               bool needs_lines)
{
    struct tide_logql query;
    enum tide_err err =
        tide_logql_parse(params->expr, &call->limits, call->memory.arena, &query, &call->diag);

    if (err != TIDE_OK)
        return err;
    if (query.root->kind == TIDE_LOGQL_LOG)
        err = check_limit(call, params->limit);
    else if (needs_lines)
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "this endpoint needs a log query, not a metric query");
    if (err == TIDE_OK)
        err = check_ranges(call, query.root);
    if (err == TIDE_OK)
        err = check_blocked(call, params->expr, query.root);
    tide_logql_release(&query);
    return err;
}

static void write_duration(struct tide_json *json, const char *key, int64_t ms)
{
    char text[64];

    tide_json_field_string(
        json, key, (struct tide_slice){(const uint8_t *)text, tide_duration_format(ms, text)});
}

/* Tells Logs Drilldown which of its features work. It compares the version with those of Loki. */
static enum tide_err drilldown_limits(struct call *call)
{
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin_bare(&response, call);
    tide_json_field_object(json, "limits");
    tide_json_field_u64(json, "max_entries_limit_per_query", call->bounds.entries_max);
    tide_json_field_u64(json, "max_query_series", call->limits.series_max);
    write_duration(json, "max_query_length", call->bounds.range_max_ms);
    tide_json_field_bool(json, "metric_aggregation_enabled", false);
    tide_json_field_bool(json, "pattern_persistence_enabled", false);
    tide_json_field_bool(json, "volume_enabled", true);
    tide_json_object_end(json);
    tide_json_field_bool(json, "pattern_ingester_enabled", true);
    tide_json_field_str(json, "version", "unknown");
    tide__response_end(&response, NULL, 0, NULL, 0);
    return TIDE_OK;
}

/* ---- Requests to the engine ---- */

enum tide_err tide__loki_run_query(struct call *call, const struct loki_request *request,
                                   struct tide_logs_result **out, struct tide_diag *diag)
{
    return tide_logs_query(call->querier->options.logs, &request->params, &call->limits, out, diag);
}

enum tide_err tide__loki_run(struct call *call, const struct loki_request *request,
                             struct tide_logs_result **out)
{
    struct tide_diag diag = {{0}};
    enum tide_err err =
        tide__range_check(call, tide_logs_ms(request->params.end_ns - request->params.start_ns));

    if (err != TIDE_OK)
        return err;
    do {
        diag.text[0] = '\0';
        err = request->run(call, request, out, &diag);
    } while (tide__call_retry(call, &err));
    return err == TIDE_OK ? TIDE_OK : tide__evaluation_error(call, err, &diag);
}

/* ---- Routes ---- */

const struct endpoint tide__loki_endpoints[] = {
    {"GET,POST", "/loki/api/v1/query", TIDE_HTTP_READ, tide__loki_query, NULL},
    {"GET,POST", "/loki/api/v1/query_range", TIDE_HTTP_READ, tide__loki_query_range, NULL},
    {"GET,POST", "/loki/api/v1/explain", TIDE_HTTP_READ, tide__loki_explain, NULL},
    {"GET,POST", "/loki/api/v1/format_query", TIDE_HTTP_AUTHENTICATED, tide__loki_format_query,
     NULL},
    {"GET,POST", "/loki/api/v1/labels", TIDE_HTTP_READ, tide__loki_labels, NULL},
    {"GET,POST", "/loki/api/v1/label", TIDE_HTTP_READ, tide__loki_labels, NULL},
    {"GET,POST", "/loki/api/v1/label/*/values", TIDE_HTTP_READ, tide__loki_labels, NULL},
    {"GET,POST", "/loki/api/v1/series", TIDE_HTTP_READ, tide__loki_series, NULL},
    {"GET,POST", "/loki/api/v1/index/stats", TIDE_HTTP_READ, tide__loki_stats, NULL},
    {"GET,POST", "/loki/api/v1/index/volume", TIDE_HTTP_READ, tide__loki_volume, NULL},
    {"GET,POST", "/loki/api/v1/index/volume_range", TIDE_HTTP_READ, tide__loki_volume_range, NULL},
    {"GET,POST", "/loki/api/v1/detected_labels", TIDE_HTTP_READ, tide__loki_detected_labels, NULL},
    {"GET,POST", "/loki/api/v1/detected_fields", TIDE_HTTP_READ, tide__loki_detected_fields, NULL},
    {"GET,POST", "/loki/api/v1/detected_field/*/values", TIDE_HTTP_READ, tide__loki_detected_fields,
     NULL},
    {"GET,POST", "/loki/api/v1/patterns", TIDE_HTTP_READ, tide__loki_patterns, NULL},
    {"GET", "/loki/api/v1/drilldown-limits", TIDE_HTTP_READ, drilldown_limits, NULL},
    {"GET", "/loki/api/v1/tail", TIDE_HTTP_READ, tide__loki_tail, NULL},
    {"GET", "/loki/api/v1/status/buildinfo", TIDE_HTTP_AUTHENTICATED, NULL, tide__handle_version},
    /* In Loki, max_interval divides the work of a deletion, and does not change its result. */
    {"POST,PUT", "/loki/api/v1/delete?query&start&end&dry_run&max_interval", TIDE_HTTP_ADMIN, NULL,
     tide__handle_delete_lines},
    {"GET,DELETE", "/loki/api/v1/delete?request_id&force", TIDE_HTTP_ADMIN, NULL,
     tide__handle_pending_deletions},
    {NULL, NULL, TIDE_HTTP_UNDECLARED, NULL, NULL},
};
