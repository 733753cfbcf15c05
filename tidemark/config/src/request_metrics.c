/* The list services.request_metrics, in which users name the metrics that count the requests of
 * their services. Only the web UI uses it. The UI puts all items into one query, which a single
 * mistake would break for every service, so each item is validated here. */
#include "resolve_private.h"

#include "tide/base/ascii.h"
#include "tide/codec/json.h"
#include "tide/promql/parse.h"

/* Requires a selector that begins with its metric, because the UI appends suffixes to that name. */
static enum tide_err check_selector(struct tide_arena *arena, const struct tide_config_values *item,
                                    const char *key, const char *text, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    struct tide_promql query;
    enum tide_err err;

    if (!tide_is_alnum((uint8_t)text[0]) && text[0] != '_')
        return tide__config_fail(item, key, diag, "the name of a metric must come first");
    err = tide_promql_parse_selector(tide_slice_str(text), arena, &query, &cause);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return tide__config_fail(item, key, diag, "%s", cause.text);
    tide_promql_release(&query);
    return TIDE_OK;
}

static enum tide_err check_regex(struct tide_arena *arena, const struct tide_config_values *item,
                                 const char *text, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    struct tide_matcher matcher;
    const enum tide_err err = tide_matcher_init(&matcher, TIDE_MATCH_RE, TIDE_SLICE("status"),
                                                tide_slice_str(text), arena, &cause);

    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return tide__config_fail(item, "failure_regex", diag, "%s", cause.text);
    tide_matchers_release(&matcher, 1);
    return TIDE_OK;
}

static void write_item(const struct config_request_metric_item *item, struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_str(json, "requests", item->requests);
    if (item->duration != NULL)
        tide_json_field_str(json, "duration", item->duration);
    tide_json_field_bool(json, "inMilliseconds", item->duration_unit == CONFIG_UNIT_MILLISECONDS);
    if (item->service_label != NULL)
        tide_json_field_str(json, "serviceLabel", item->service_label);
    tide_json_field_str(json, "statusLabel", item->status_label);
    tide_json_field_str(json, "failureRegex", item->failure_regex);
    tide_json_object_end(json);
}

static enum tide_err add_item(struct tide_arena *arena, const struct tide_config_values *values,
                              struct tide_json *json, struct tide_diag *diag)
{
    struct config_request_metric_item item = {.requests = NULL};
    enum tide_err err;

    tide__config_values_store(values, 0, &item);
    err = check_selector(arena, values, "requests", item.requests, diag);
    if (err == TIDE_OK && item.duration != NULL)
        err = check_selector(arena, values, "duration", item.duration, diag);
    if (err == TIDE_OK)
        err = check_regex(arena, values, item.failure_regex, diag);
    if (err == TIDE_OK)
        write_item(&item, json);
    return err;
}

enum tide_err tide__config_resolve_request_metrics(struct tide_config *c, struct tide_diag *diag)
{
    const struct tide_config_value *list = c->request_metrics;
    struct tide_buf text = {0};
    struct tide_json json = tide_json(&text);
    enum tide_err err = TIDE_OK;

    tide_json_array_begin(&json);
    for (size_t i = 0; list != NULL && i < list->count && err == TIDE_OK; i++)
        err = add_item(c->arena, &list->items[i], &json, diag);
    tide_json_array_end(&json);
    if (err == TIDE_OK)
        err = tide_buf_ok(&text);
    if (err == TIDE_OK) {
        c->request_metrics_json = tide_arena_copy(c->arena, tide_buf_view(&text));
        if (c->request_metrics_json.ptr == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    tide_buf_deinit(&text);
    return err;
}
