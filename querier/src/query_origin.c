/* Reads the origin of a query from its request. */
#include "query_origin_private.h"

#include "tide/base/text.h"

#include <string.h>

/* Returns an empty slice if the request lacks the parameter. */
static struct tide_slice param_of(const struct tide_http_exchange *x, const char *name)
{
    struct tide_slice value = {NULL, 0};

    (void)tide_http_param_peek(x, name, &value);
    return value;
}

void tide__query_origin_read(const struct tide_http_exchange *x, struct tide__query_origin *out)
{
    const struct tide_slice end = param_of(x, "end");
    const struct tide_slice values[TIDE__ORIGIN_FIELD_COUNT] = {
        [TIDE__ORIGIN_USER] = tide_http_user(x),
        [TIDE__ORIGIN_ADDRESS] = tide_http_peer(x),
        [TIDE__ORIGIN_GRAFANA_USER] = tide_http_header(x, "X-Grafana-User"),
        [TIDE__ORIGIN_DASHBOARD] = tide_http_header(x, "X-Dashboard-Uid"),
        [TIDE__ORIGIN_PANEL] = tide_http_header(x, "X-Panel-Id"),
        [TIDE__ORIGIN_START] = param_of(x, "start"),
        [TIDE__ORIGIN_END] = end.len > 0 ? end : param_of(x, "time"),
        [TIDE__ORIGIN_STEP] = param_of(x, "step")};

    for (size_t i = 0; i < TIDE__ORIGIN_FIELD_COUNT; i++) {
        const struct tide_slice kept = tide_slice_cut_utf8(values[i], TIDE__ORIGIN_VALUE_BYTES_MAX);

        if (kept.len > 0)
            memcpy(out->values[i], kept.ptr, kept.len);
        out->values[i][kept.len] = '\0';
    }
}

void tide__query_origin_write(const struct tide__query_origin *origin, struct tide_json *json)
{
    static const char *const keys[TIDE__ORIGIN_FIELD_COUNT] = {
        [TIDE__ORIGIN_USER] = "user",
        [TIDE__ORIGIN_ADDRESS] = "address",
        [TIDE__ORIGIN_GRAFANA_USER] = "grafanaUser",
        [TIDE__ORIGIN_DASHBOARD] = "dashboardUid",
        [TIDE__ORIGIN_PANEL] = "panelId",
        [TIDE__ORIGIN_START] = "rangeStart",
        [TIDE__ORIGIN_END] = "rangeEnd",
        [TIDE__ORIGIN_STEP] = "step"};

    for (size_t i = 0; i < TIDE__ORIGIN_FIELD_COUNT; i++)
        if (origin->values[i][0] != '\0')
            tide_json_field_str(json, keys[i], origin->values[i]);
}
