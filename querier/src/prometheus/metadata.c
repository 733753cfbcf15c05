/* The calls for metadata, exemplars, and the canonical text of a query. */
#include "querier_private.h"

#include "tide/labels/json.h"

/* ---- metadata ---- */

static bool take_metadata(void *context, const union tide_source_response *response)
{
    const struct tide_metadata *m = &response->metadata;
    const struct tide_metadata copy = {.metric = tide__list_text(context, m->metric),
                                       .kind = m->kind,
                                       .help = tide__list_text(context, m->help),
                                       .unit = tide__list_text(context, m->unit)};

    return tide__list_add(context, &copy);
}

static int compare_metadata(const void *a, const void *b)
{
    const struct tide_metadata *x = a, *y = b;
    int order = tide_slice_cmp(x->metric, y->metric);

    if (order == 0)
        order = (int)x->kind - (int)y->kind;
    if (order == 0)
        order = tide_slice_cmp(x->help, y->help);
    return order != 0 ? order : tide_slice_cmp(x->unit, y->unit);
}

static void write_metadata(struct list *list, uint64_t limit, uint64_t per_metric)
{
    const struct tide_metadata *items;
    struct response response;
    struct tide_json *json = &response.json;
    uint64_t metrics = 0;
    size_t i = 0, written = 0;

    tide__list_sort(list, compare_metadata, true); /* Several tenants may have the same. */
    items = list->items;
    tide__response_begin(&response, list->call);
    tide_json_object_begin(json);
    for (; i < list->count && (limit == 0 || metrics < limit); metrics++) {
        const struct tide_slice metric = items[i].metric;
        uint64_t n = 0;

        tide_json_key(json, metric);
        tide_json_array_begin(json);
        for (; i < list->count && tide_slice_eq(items[i].metric, metric); i++, n++) {
            if (per_metric > 0 && n >= per_metric)
                continue;
            written++;
            tide_json_object_begin(json);
            tide_json_field_str(json, "type", tide_metric_kind_text(items[i].kind));
            tide_json_field_string(json, "help", items[i].help);
            tide_json_field_string(json, "unit", items[i].unit);
            tide_json_object_end(json);
        }
        tide_json_array_end(json);
        tide__response_flush(&response);
    }
    tide_json_object_end(json);
    tide__response_end(&response, &TIDE__TRUNCATED, written < list->count, NULL, 0);
}

void tide__handle_metadata(void *context, struct tide_http_exchange *x)
{
    struct call call;
    struct list list = {.call = &call, .item_bytes = sizeof(struct tide_metadata)};
    struct tide_source_request source_request = {
        .kind = TIDE_REQUEST_METADATA, .select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX}};
    uint64_t limit, per_metric;
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    source_request.select.tenant = call.tenant;
    err = tide_http_api_param_limit(x, "limit", &limit, &call.diag);
    if (err == TIDE_OK)
        err = tide_http_api_param_limit(x, "limit_per_metric", &per_metric, &call.diag);
    if (err == TIDE_OK && !tide_http_param(x, "metric", &source_request.name))
        source_request.name = (struct tide_slice){NULL, 0};
    if (err == TIDE_OK) {
        do {
            tide__list_empty(&list);
            err = tide__list_fetch(&list, &source_request, take_metadata);
        } while (tide__call_retry(&call, &err, &call.diag));
    }
    if (err == TIDE_OK)
        write_metadata(&list, limit, per_metric);
    else
        tide__call_fail(&call, err);
    tide__list_deinit(&list);
    tide__call_finish(&call);
}

/* ---- exemplars ---- */

static bool take_exemplar(void *context, const union tide_source_response *response)
{
    const struct list *list = context;
    const struct tide_series_exemplar *before =
        list->count == 0 ? NULL
                         : (const struct tide_series_exemplar *)list->items + list->count - 1;
    struct tide_series_exemplar copy = response->exemplar;

    /* Exemplars of one series come together and share a copy of its labels. */
    copy.series = before != NULL && tide_labels_eq(before->series, copy.series)
                      ? before->series
                      : tide__list_labels(context, copy.series);
    copy.exemplar.labels = tide__list_labels(context, copy.exemplar.labels);
    return tide__list_add(context, &copy);
}

static int compare_exemplars(const void *a, const void *b)
{
    const struct tide_series_exemplar *x = a, *y = b;
    const int order = tide_labels_cmp(x->series, y->series);

    return order != 0 ? order : tide_exemplar_cmp(&x->exemplar, &y->exemplar);
}

static void write_exemplar(struct tide_json *json, const struct tide_exemplar *exemplar)
{
    tide_json_object_begin(json);
    tide_json_key_str(json, "labels");
    tide_json_labels(json, exemplar->labels);
    tide_json_key_str(json, "value");
    tide_json_value(json, tide_value(exemplar->bits));
    tide_json_key_str(json, "timestamp");
    tide_json_timestamp(json, exemplar->ts_ms);
    tide_json_object_end(json);
}

/* Writes the series in the order of their labels, and the exemplars of each in the order of time.
 */
static void write_exemplars(struct list *list)
{
    const struct tide_series_exemplar *items;
    struct response response;
    struct tide_json *json = &response.json;

    /* Several selectors of the query may have found the same exemplar. */
    tide__list_sort(list, compare_exemplars, true);
    items = list->items;
    tide__response_begin(&response, list->call);
    tide_json_array_begin(json);
    for (size_t i = 0; i < list->count;) {
        const struct tide_labels series = items[i].series;

        tide_json_object_begin(json);
        tide_json_key_str(json, "seriesLabels");
        tide_json_labels(json, series);
        tide_json_field_array(json, "exemplars");
        for (; i < list->count && tide_labels_eq(items[i].series, series); i++)
            write_exemplar(json, &items[i].exemplar);
        tide_json_array_end(json);
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    tide_json_array_end(json);
    tide__response_end(&response, NULL, 0, NULL, 0);
}

/* Gathers the exemplars of all series that the query selects. */
static enum tide_err gather_exemplars(const struct tide_promql *query, int64_t start_ms,
                                      int64_t end_ms, struct list *list)
{
    enum tide_err err = TIDE_OK;

    tide__list_empty(list);
    for (size_t i = 0; err == TIDE_OK && i < query->selector_count; i++) {
        const struct tide_source_request source_request = {
            .kind = TIDE_REQUEST_EXEMPLARS,
            .select = {.tenant = list->call->tenant,
                       .matchers = query->selectors[i]->u.selector.matchers,
                       .matcher_count = query->selectors[i]->u.selector.matcher_count,
                       .mint_ms = start_ms,
                       .maxt_ms = end_ms}};

        err = tide__list_fetch(list, &source_request, take_exemplar);
    }
    return err;
}

void tide__handle_exemplars(void *context, struct tide_http_exchange *x)
{
    struct tide_promql query = {.root = NULL};
    int64_t start_ms, end_ms;
    struct call call;
    struct list list = {.call = &call, .item_bytes = sizeof(struct tide_series_exemplar)};
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    err = tide__param_range(&call, true, &start_ms, &end_ms);
    if (err == TIDE_OK)
        err = tide__param_query(&call, &query);
    if (err == TIDE_OK) {
        do
            err = gather_exemplars(&query, start_ms, end_ms, &list);
        while (tide__call_retry(&call, &err, &call.diag));
    }
    if (err == TIDE_OK)
        write_exemplars(&list);
    else
        tide__call_fail(&call, err);
    tide__list_deinit(&list);
    tide_promql_release(&query);
    tide__call_finish(&call);
}

/* ---- format_query ---- */

void tide__handle_format(void *context, struct tide_http_exchange *x)
{
    struct tide_promql query = {.root = NULL};
    struct tide_buf formatted = {0};
    struct response response;
    struct call call;
    enum tide_err err;

    if (tide__call_begin(&call, context, x) != TIDE_OK)
        return;
    err = tide__param_query(&call, &query);
    if (err == TIDE_OK) {
        tide_promql_format(query.root, &formatted);
        err = tide_buf_ok(&formatted);
    }
    if (err == TIDE_OK) {
        tide__response_begin(&response, &call);
        tide_json_string(&response.json, tide_buf_view(&formatted));
        tide_buf_deinit(
            &formatted); /* The client may take long, and only the response is charged. */
        tide__response_end(&response, NULL, 0, NULL, 0);
    } else {
        tide__call_fail(&call, err);
    }
    tide_buf_deinit(&formatted);
    tide_promql_release(&query);
    tide__call_finish(&call);
}
