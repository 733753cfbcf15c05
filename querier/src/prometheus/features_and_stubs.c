/* Endpoints for features that Tidemark does not have. They return the empty responses
 * of Prometheus. Also the list of features, for clients that check for a feature before they use
 * it. */
#include "querier_private.h"

#include "tide/base/assert.h"

static void respond_json(struct call *call, const char *data)
{
    struct response response;

    tide__response_begin(&response, call);
    tide_json_raw(&response.json, tide_slice_str(data));
    tide__response_end(&response, NULL, 0, NULL, 0);
}

void tide__handle_unused(void *context, struct tide_http_exchange *x)
{
    static const struct {
        const char *path;
        const char *data;
    } answers[] = {
        {"/api/v1/notifications", "[]"},
        /* The log was replayed before the port opened. */
        {"/api/v1/status/walreplay", "{\"min\":0,\"max\":0,\"current\":0}"},
    };
    struct call call;
    size_t i;

    if (tide__call_begin(&call, context, x) != TIDE_OK)
        return;
    for (i = 0; !tide_slice_eq(tide_http_path(x), tide_slice_str(answers[i].path)); i++)
        TIDE_ASSERT(i + 1 < sizeof(answers) / sizeof(answers[0])); /* Each route has a response. */
    respond_json(&call, answers[i].data);
    tide__call_finish(&call);
}

/* mimirtool shows the error to its user. */
void tide__handle_unsupported(void *context, struct tide_http_exchange *x)
{
    const bool is_alertmanager = tide_slice_eq(tide_http_path(x), TIDE_SLICE("/api/v1/alerts"));

    (void)context;
    tide__respond_error(x, TIDE_ERR_INVALID,
                        is_alertmanager ? "Tidemark has no Alertmanager of its own: configure "
                                          "those that it sends alerts to"
                                        : "blocks cannot be uploaded: `tidemark import` sends "
                                          "their samples");
}

/* ---- features ---- */

struct feature {
    const char *name;
    bool there;
};

static void write_features(struct tide_json *json, const char *category,
                           const struct feature *features, size_t count)
{
    tide_json_field_object(json, category);
    for (size_t i = 0; i < count; i++) {
        tide_json_field_bool(json, features[i].name, features[i].there);
    }
    tide_json_object_end(json);
}

static void write_language(struct tide_json *json)
{
    tide_json_field_object(json, "promql_functions");
    for (int fn = 0; fn < TIDE_FN_COUNT; fn++)
        tide_json_field_bool(json, tide_fn_signature((enum tide_fn)fn).name, true);
    tide_json_object_end(json);
    tide_json_field_object(json, "promql_operators");
    for (int op = 0; op < TIDE_OP_COUNT; op++)
        tide_json_field_bool(json, tide_binary_op_text((enum tide_binary_op)op), true);
    tide_json_field_bool(json, "=~", true);
    tide_json_field_bool(json, "!~", true);
    tide_json_field_bool(json, "@", true);
    for (int op = 0; op < TIDE_AGG_OPERATORS; op++)
        tide_json_field_bool(json, tide_aggregate_text((enum tide_aggregate)op), true);
    tide_json_object_end(json);
}

static void write_all_features(const struct tide_querier *querier, struct tide_json *json)
{
    static const struct feature api[] = {
        {"admin", false},           {"exclude_alerts", true},        {"label_values_match", true},
        {"lifecycle", false},       {"otlp_write_receiver", true},   {"query_stats", true},
        {"query_warnings", true},   {"remote_write_receiver", true}, {"time_range_labels", false},
        {"time_range_series", true}};
    static const struct feature promql[] = {{"anchored", true},
                                            {"at_modifier", true},
                                            {"bool", true},
                                            {"by", true},
                                            {"delayed_name_removal", true},
                                            {"duration_expr", true},
                                            {"fill", true},
                                            {"fill_left", true},
                                            {"fill_right", true},
                                            {"group_left", true},
                                            {"group_right", true},
                                            {"ignoring", true},
                                            {"negative_offset", true},
                                            {"offset", true},
                                            {"on", true},
                                            {"per_query_lookback_delta", true},
                                            {"per_step_stats", true},
                                            {"smoothed", true},
                                            {"subqueries", true},
                                            {"type_and_unit_labels", false},
                                            {"without", true}};
    static const struct feature tsdb[] = {{"exemplar_storage", true}, {"native_histograms", true}};

    (void)querier;
    write_features(json, "api", api, sizeof(api) / sizeof(api[0]));
    write_features(json, "promql", promql, sizeof(promql) / sizeof(promql[0]));
    write_language(json);
    write_features(json, "tsdb", tsdb, sizeof(tsdb) / sizeof(tsdb[0]));
}

void tide__handle_features(void *context, struct tide_http_exchange *x)
{
    tide__respond_object(context, x, write_all_features);
}
