/* The routes of Loki's API. */
#include "loki_private.h"

#include "tide/base/number.h"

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

const struct endpoint tide__loki_endpoints[] = {
    {"GET,POST", "/loki/api/v1/query", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_query, NULL},
    {"GET,POST", "/loki/api/v1/query_range", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__loki_query_range, NULL},
    {"GET,POST", "/loki/api/v1/explain", TIDE_HTTP_READ, TIDE_HTTP_REFUSES, tide__loki_explain,
     NULL},
    {"GET,POST", "/loki/api/v1/format_query", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_SHARED,
     tide__loki_format_query, NULL},
    {"GET,POST", "/loki/api/v1/labels", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_labels, NULL},
    {"GET,POST", "/loki/api/v1/label", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_labels, NULL},
    {"GET,POST", "/loki/api/v1/label/*/values", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__loki_labels, NULL},
    {"GET,POST", "/loki/api/v1/series", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_series, NULL},
    {"GET,POST", "/loki/api/v1/index/stats", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_stats,
     NULL},
    {"GET,POST", "/loki/api/v1/index/volume", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_volume,
     NULL},
    {"GET,POST", "/loki/api/v1/index/volume_range", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__loki_volume_range, NULL},
    {"GET,POST", "/loki/api/v1/detected_labels", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__loki_detected_labels, NULL},
    {"GET,POST", "/loki/api/v1/detected_fields", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__loki_detected_fields, NULL},
    {"GET,POST", "/loki/api/v1/detected_field/*/values", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__loki_detected_fields, NULL},
    {"GET,POST", "/loki/api/v1/patterns", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_patterns,
     NULL},
    {"GET", "/loki/api/v1/drilldown-limits", TIDE_HTTP_READ, TIDE_HTTP_SHARED, drilldown_limits,
     NULL},
    {"GET", "/loki/api/v1/tail", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__loki_tail, NULL},
    {"GET", "/loki/api/v1/status/buildinfo", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_SHARED, NULL,
     tide__handle_version},
    /* In Loki, max_interval divides the work of a deletion, and does not change its result. */
    {"POST,PUT", "/loki/api/v1/delete?query&start&end&dry_run&max_interval", TIDE_HTTP_ADMIN,
     TIDE_HTTP_REFUSES, NULL, tide__handle_delete_lines},
    {"GET,DELETE", "/loki/api/v1/delete?request_id&force", TIDE_HTTP_ADMIN, TIDE_HTTP_REFUSES, NULL,
     tide__handle_pending_deletions},
    {NULL, NULL, TIDE_HTTP_UNDECLARED, TIDE_HTTP_REFUSES, NULL, NULL},
};
