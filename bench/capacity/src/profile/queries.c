#include "profiler_private.h"

#include "tide/base/number.h"
#include "tide/base/unicode.h"

#include <ctype.h>
#include <math.h>

enum tide_err tide__profiler_read_list(struct profiler *profiler, const char *key, json_t **out)
{
    const struct tide_buf *text = &profiler->api.answer;
    json_t *root = json_loadb((const char *)text->ptr, text->len, JSON_ALLOW_NUL, NULL);
    json_t *data = json_object_get(root, "data");
    json_t *list = key != NULL ? json_object_get(data, key) : data;
    enum tide_err err = TIDE_OK;

    if (json_is_true(json_object_get(root, "isPartial"))) /* Of a VictoriaMetrics cluster. */
        err = tide_diag_err(profiler->diag, TIDE_ERR_INVALID,
                            "a response is partial, because a part of the store is down");
    else if (json_is_array(list) || json_is_null(list)) /* Go writes an empty list as null. */
        *out = json_incref(list);
    else
        err = tide_diag_err(profiler->diag, TIDE_ERR_INVALID,
                            "a response is not that of Prometheus' API; check --query-url");
    json_decref(root);
    return err;
}

enum tide_err tide__profiler_ask(struct profiler *profiler, double ago_s, json_t **out)
{
    const struct tide_api_range at = {.end_s = profiler->at_s - ago_s};
    struct tide_api *api = &profiler->api;
    enum tide_err err;

    tide_buf_byte(&profiler->query, '\0');
    err = tide_buf_ok(&profiler->query);
    if (err == TIDE_OK)
        err = tide_api_query(api, (const char *)profiler->query.ptr, &at, true, profiler->diag);
    tide_buf_reset(&profiler->query);
    return err == TIDE_OK ? tide__profiler_read_list(profiler, "result", out) : err;
}

enum tide_err tide__profiler_count(struct profiler *profiler, double ago_s, double *out)
{
    json_t *result = NULL;
    enum tide_err err = tide__profiler_ask(profiler, ago_s, &result);

    if (err == TIDE_OK)
        *out = json_array_size(result) == 0 ? 0 : tide__result_count(json_array_get(result, 0));
    json_decref(result);
    return err;
}

const char *tide__result_label(const json_t *series, const char *name)
{
    const char *value = json_string_value(json_object_get(json_object_get(series, "metric"), name));

    return value == NULL ? "" : value;
}

uint32_t tide__result_count(const json_t *series)
{
    const char *text = json_string_value(json_array_get(json_object_get(series, "value"), 1));
    double count;

    if (text == NULL || !tide_number_parse(tide_slice_str(text), &count))
        return 1;
    return (uint32_t)fmin(fmax(count, 1), UINT32_MAX);
}

void tide__query_add_name(struct tide_buf *query, const char *name)
{
    bool plain = !isdigit((unsigned char)name[0]);

    for (const char *at = name; *at != '\0'; at++)
        plain = plain && (isalnum((unsigned char)*at) || *at == '_');
    if (plain) /* Prometheus 2 accepts no quoted names. */
        tide_buf_str(query, name);
    else
        tide_unicode_quote(tide_slice_str(name), false, query);
}

void tide__query_add_matcher(struct tide_buf *query, const char *name, const char *value)
{
    tide__query_add_name(query, name);
    tide_buf_byte(query, '=');
    tide_unicode_quote(tide_slice_str(value), false, query);
    tide_buf_byte(query, ',');
}
