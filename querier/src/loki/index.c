/* The endpoints that read mostly indexes: labels, label values, detected_labels, series, and the
 * statistics and volumes under index/. */
#include "loki_private.h"

#include "tide/labels/json.h"

/* More names than a stream has labels. */
#define TARGET_LABELS_MAX 256

static enum tide_err run_labels(struct call *call, const struct loki_request *request,
                                struct tide_logs_result **out, struct tide_diag *diag)
{
    return tide_logs_labels(call->querier->options.logs, &request->params, request->name,
                            &call->limits, out, diag);
}

static enum tide_err run_volumes(struct call *call, const struct loki_request *request,
                                 struct tide_logs_result **out, struct tide_diag *diag)
{
    return tide_logs_volumes(call->querier->options.logs, &request->params, &request->volume,
                             &call->limits, out, diag);
}

/* ---- Labels ---- */

enum tide_err tide__loki_labels(struct call *call)
{
    struct loki_request request = {.run = run_labels, .name = tide_http_path_arg(call->x)};
    struct tide_logs_result *result = NULL;
    struct response response;
    enum tide_err err = tide__loki_params(call, &request.params);

    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    if (err != TIDE_OK)
        return err;
    tide__response_begin(&response, call);
    tide_json_array_begin(&response.json);
    for (size_t i = 0; i < result->text_count; i++) {
        tide_json_string(&response.json, result->texts[i]);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide__response_end(&response, NULL, 0, NULL, 0);
    tide_logs_result_free(result);
    return TIDE_OK;
}

struct detected_label {
    struct tide_slice name;
    uint64_t cardinality;
};

/* Lists the labels, and asks for the values of each. That takes less memory than all streams. */
static enum tide_err run_detected_labels(struct call *call, const struct loki_request *request,
                                         struct tide_logs_result **out, struct tide_diag *diag)
{
    struct loki_request values = *request;
    struct list *list = request->list;
    struct tide_logs_result *names = NULL, *result = NULL;
    enum tide_err err = run_labels(call, request, &names, diag);

    *out = NULL;
    tide__list_empty(list);
    for (size_t i = 0; err == TIDE_OK && i < names->text_count; i++) {
        values.name = names->texts[i];
        err = run_labels(call, &values, &result, diag);
        if (err != TIDE_OK)
            break;
        (void)tide__list_add(
            list, &(struct detected_label){tide__list_text(list, values.name), result->text_count});
        tide_logs_result_free(result);
        err = list->err;
    }
    tide_logs_result_free(names);
    return err;
}

enum tide_err tide__loki_detected_labels(struct call *call)
{
    struct list list = {.call = call, .item_bytes = sizeof(struct detected_label)};
    struct loki_request request = {.run = run_detected_labels, .list = &list};
    struct tide_logs_result *none;
    struct response response;
    enum tide_err err = tide__loki_params(call, &request.params);

    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &none);
    if (err == TIDE_OK) {
        const struct detected_label *labels = list.items;

        tide__response_begin_bare(&response, call);
        tide_json_field_array(&response.json, "detectedLabels");
        for (size_t i = 0; i < list.count; i++) {
            tide_json_object_begin(&response.json);
            tide_json_field_string(&response.json, "label", labels[i].name);
            tide_json_field_u64(&response.json, "cardinality", labels[i].cardinality);
            tide_json_object_end(&response.json);
        }
        tide_json_array_end(&response.json);
        tide__response_end(&response, NULL, 0, NULL, 0);
    }
    tide__list_deinit(&list);
    return err;
}

/* ---- Series ---- */

static enum tide_err add_streams(struct call *call, const struct loki_request *request,
                                 struct tide_diag *diag)
{
    struct list *list = request->list;
    struct tide_logs_result *result = NULL;
    const enum tide_err err = run_volumes(call, request, &result, diag);

    for (size_t i = 0; err == TIDE_OK && list->err == TIDE_OK && i < result->volume_count; i++) {
        const struct tide_labels labels = tide__list_labels(list, result->volumes[i].labels);

        (void)tide__list_add(list, &labels);
    }
    tide_logs_result_free(result);
    return err == TIDE_OK ? list->err : err;
}

/* Lists the streams of all selectors, or all streams if there is none. logcli sends `match`. */
static enum tide_err run_series(struct call *call, const struct loki_request *request,
                                struct tide_logs_result **out, struct tide_diag *diag)
{
    static const char *const names[] = {"match[]", "match"};
    struct loki_request one = *request;
    enum tide_err err = TIDE_OK;
    bool any = false;

    *out = NULL;
    tide__list_empty(request->list);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        size_t at = 0;

        while (err == TIDE_OK && tide_http_param_next(call->x, names[i], &at, &one.params.expr)) {
            err = add_streams(call, &one, diag);
            any = true;
        }
    }
    one.params.expr = TIDE_SLICE("");
    return any ? err : add_streams(call, &one, diag);
}

static int compare_labels(const void *a, const void *b)
{
    return tide_labels_cmp(*(const struct tide_labels *)a, *(const struct tide_labels *)b);
}

enum tide_err tide__loki_series(struct call *call)
{
    struct list list = {.call = call, .item_bytes = sizeof(struct tide_labels)};
    struct loki_request request = {.run = run_series,
                                   .volume = {.key = TIDE_LOGS_BY_STREAM, .lists_only = true},
                                   .list = &list};
    struct tide_logs_result *none;
    struct response response;
    enum tide_err err = tide__loki_params(call, &request.params);

    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &none);
    if (err == TIDE_OK) {
        tide__list_sort(&list, compare_labels, true);
        tide__response_begin(&response, call);
        tide_json_array_begin(&response.json);
        for (size_t i = 0; i < list.count; i++) {
            tide_json_labels(&response.json, ((const struct tide_labels *)list.items)[i]);
            tide__response_flush(&response);
        }
        tide_json_array_end(&response.json);
        tide__response_end(&response, NULL, 0, NULL, 0);
    }
    tide__list_deinit(&list);
    return err;
}

/* ---- Statistics ---- */

void tide__loki_write_size(struct tide_json *json, const struct tide_logs_volume *volume)
{
    tide_json_field_u64(json, "streams", volume->streams);
    tide_json_field_u64(json, "chunks", volume->chunks);
    tide_json_field_u64(json, "entries", volume->entries);
    tide_json_field_u64(json, "bytes", volume->bytes);
}

enum tide_err tide__loki_stats(struct call *call)
{
    struct tide_logs_volume total = {.streams = 0};
    struct loki_request request = {.run = run_volumes, .volume = {.key = TIDE_LOGS_BY_VALUES}};
    struct tide_logs_result *result = NULL;
    struct response response;
    enum tide_err err = tide__loki_params(call, &request.params);

    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    if (err != TIDE_OK)
        return err;
    if (result->volume_count > 0)
        total = result->volumes[0];
    if (tide__call_is_restricted(call))
        total.chunks = 0;
    tide__response_begin_bare(&response, call);
    tide__loki_write_size(&response.json, &total);
    tide__response_end(&response, NULL, 0, NULL, 0);
    tide_logs_result_free(result);
    return TIDE_OK;
}

/* ---- Volumes ---- */

static void add_name(struct list *names, struct tide_slice name)
{
    if (name.len > 0)
        (void)tide__list_add(names, &name);
}

static void add_target_labels(struct list *names, struct tide_slice rest)
{
    for (size_t comma; (comma = tide_slice_find(rest, TIDE_SLICE(","))) != SIZE_MAX;) {
        add_name(names, tide_slice_trim((struct tide_slice){rest.ptr, comma}));
        rest = (struct tide_slice){rest.ptr + comma + 1, rest.len - comma - 1};
    }
    add_name(names, tide_slice_trim(rest));
}

static enum tide_err add_selector_labels(struct list *names, struct tide_slice text)
{
    struct call *call = names->call;
    struct tide_logql query;
    const enum tide_err err = tide_logql_parse_log(text, TIDE_LOGQL_ANY_MATCHERS, &call->limits,
                                                   call->memory.arena, &query, &call->diag);

    for (size_t i = 0; err == TIDE_OK && i < query.root->u.log.matcher_count; i++)
        add_name(names, query.root->u.log.matchers[i].name);
    tide_logql_release(&query);
    return err;
}

/* Reads by what the volumes are aggregated. *labels_min is how many labels each must have. */
static enum tide_err read_aggregation(struct list *names, struct loki_request *request,
                                      size_t *labels_min)
{
    struct call *call = names->call;
    const struct tide_slice by = tide__param_text(call, "aggregateBy");
    const bool by_name = tide_slice_eq(by, TIDE_SLICE("labels"));
    bool has_targets;
    enum tide_err err = TIDE_OK;

    if (!by_name && by.len > 0 && !tide_slice_eq(by, TIDE_SLICE("series")))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"aggregateBy\": neither series nor labels");
    add_target_labels(names, tide__param_text(call, "targetLabels"));
    has_targets = names->count > 0;
    if (!has_targets && !by_name)
        err = add_selector_labels(names, request->params.expr);
    request->volume.names = tide__list_sort_texts(names);
    request->volume.name_count = names->count;
    request->volume.key = by_name            ? TIDE_LOGS_BY_NAME
                          : names->count > 0 ? TIDE_LOGS_BY_VALUES
                                             : TIDE_LOGS_BY_STREAM;
    *labels_min = has_targets && !by_name ? names->count : 0;
    if (err == TIDE_OK && names->count > TARGET_LABELS_MAX)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "volumes can be aggregated by at most %d labels", TARGET_LABELS_MAX);
    return err == TIDE_OK ? names->err : err;
}

/* The largest comes first. */
static int compare_volumes(const void *a, const void *b)
{
    const struct tide_logs_volume *x = a, *y = b;

    return x->bytes != y->bytes ? (x->bytes < y->bytes ? 1 : -1)
                                : tide_labels_cmp(x->labels, y->labels);
}

/* Like the result of a range aggregation, the bytes of a step have the time of its end. */
static void write_steps(struct tide_json *json, const struct tide_logs_volume *volume,
                        const struct tide_logs_params *params)
{
    const int64_t end_ms = tide_logs_ms(params->end_ns);
    int64_t time_ms = tide_logs_ms(params->start_ns);

    tide_json_field_array(json, "values");
    for (size_t i = 0; i < volume->step_count; i++) {
        time_ms += tide_logs_ms(params->step_ns);
        if (volume->step_bytes[i] > 0)
            tide_json_sample(json, time_ms < end_ms ? time_ms : end_ms,
                             (double)volume->step_bytes[i]);
    }
    tide_json_array_end(json);
}

static void write_volumes(const struct list *list, const struct loki_request *request)
{
    const struct tide_logs_volume *volumes = list->items;
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin(&response, list->call);
    tide_json_object_begin(json);
    tide_json_field_str(json, "resultType", request->volume.has_steps ? "matrix" : "vector");
    tide_json_field_array(json, "result");
    for (size_t i = 0; i < list->count && i < request->params.limit; i++) {
        tide_json_object_begin(json);
        tide_json_key_str(json, "metric");
        tide_json_labels(json, volumes[i].labels);
        if (request->volume.has_steps) {
            write_steps(json, &volumes[i], &request->params);
        } else {
            tide_json_key_str(json, "value");
            tide_json_sample(json, tide_logs_ms(request->params.end_ns), (double)volumes[i].bytes);
        }
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    tide_json_array_end(json);
    tide_json_object_end(json);
    tide__response_end(&response, &TIDE__TRUNCATED, list->count > request->params.limit, NULL, 0);
}

static enum tide_err volume(struct call *call, bool has_steps)
{
    struct list names = {.call = call, .item_bytes = sizeof(struct tide_slice)};
    struct list volumes = {.call = call, .item_bytes = sizeof(struct tide_logs_volume)};
    struct loki_request request = {.run = run_volumes, .volume = {.has_steps = has_steps}};
    struct tide_logs_result *result = NULL;
    size_t labels_min = 0;
    enum tide_err err = tide__loki_params(call, &request.params);

    request.params.limit = TIDE__LOKI_LIMIT_DEFAULT;
    if (err == TIDE_OK && !tide_slice_eq(tide__param_text(call, "limit"), TIDE_SLICE("0")))
        err = tide__param_count(call, "limit", &request.params.limit);
    if (err == TIDE_OK && has_steps)
        err = tide__loki_step(call, &request.params);
    if (err == TIDE_OK)
        err = read_aggregation(&names, &request, &labels_min);
    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    for (size_t i = 0; err == TIDE_OK && i < result->volume_count; i++)
        if (result->volumes[i].labels.count >= labels_min &&
            !tide__list_add(&volumes, &result->volumes[i]))
            err = volumes.err;
    if (err == TIDE_OK) {
        tide__list_sort(&volumes, compare_volumes, false);
        write_volumes(&volumes, &request);
    }
    tide_logs_result_free(result);
    tide__list_deinit(&volumes);
    tide__list_deinit(&names);
    return err;
}

enum tide_err tide__loki_volume(struct call *call)
{
    return volume(call, false);
}

enum tide_err tide__loki_volume_range(struct call *call)
{
    return volume(call, true);
}
