/* The status endpoints: TSDB statistics, build information, and the version. */
#include "querier_private.h"

/* ---- status/tsdb ---- */

/* Series are counted for this long by default. With churn, counting all that ever existed would
 * take time and memory in proportion to the retention, and say little about the present. */
#define CARDINALITY_MS INT64_C(86400000)

static bool take_stats(void *context, const union tide_source_response *response)
{
    tide_source_stats_add(context, &response->stats);
    return true;
}

static enum tide_err fetch_stats(struct call *call, const struct tide_select *select,
                                 struct tide_source_stats *out)
{
    const struct tide_source *source = call->querier->options.source;
    const struct tide_source_request request = {.kind = TIDE_REQUEST_STATS, .select = *select};

    *out = TIDE_SOURCE_STATS_NONE;
    return source->request(source->context, &request, &call->limits,
                           (struct tide_response_sink){out, take_stats}, &call->diag);
}

enum tide_err tide__cardinality_select(struct call *call, struct tide_select *out)
{
    struct tide_source_stats stats;
    int64_t newest_ms;
    enum tide_err err;

    *out = (struct tide_select){.tenant = call->tenant, .present = true};
    err = tide__param_range(call, true, &out->mint_ms, &out->maxt_ms);
    if (err != TIDE_OK || tide__param_text(call, "start").len > 0)
        return err;
    err = fetch_stats(call, &(struct tide_select){.tenant = call->tenant}, &stats);
    if (tide__call_is_restricted(call)) /* The newest sample of the tenant may be a hidden one. */
        stats.max_ms = call->begun_wall_ms;
    newest_ms = stats.max_ms < call->begun_wall_ms ? stats.max_ms : call->begun_wall_ms;
    newest_ms = newest_ms < out->maxt_ms ? newest_ms : out->maxt_ms;
    if (newest_ms > out->mint_ms + CARDINALITY_MS)
        out->mint_ms = newest_ms - CARDINALITY_MS;
    return err;
}

static bool take_pair(void *context, const union tide_source_response *response)
{
    const struct tide_label *pair = &response->pair.pair;
    const struct tide_pair_count copy = {
        {tide__list_text(context, pair->name), tide__list_text(context, pair->value)},
        response->pair.series};

    return tide__list_add(context, &copy);
}

/* Adds the name of a metric, which is the value of its label __name__, without a value. */
static bool take_metric(void *context, const union tide_source_response *response)
{
    const struct tide_pair_count metric = {{.name = response->pair.pair.value},
                                           response->pair.series};

    return take_pair(context, &(union tide_source_response){.pair = metric});
}

static int compare_pairs(const void *a, const void *b)
{
    const struct tide_label *x = &((const struct tide_pair_count *)a)->pair;
    const struct tide_label *y = &((const struct tide_pair_count *)b)->pair;
    const int order = tide_slice_cmp(x->name, y->name);

    return order != 0 ? order : tide_slice_cmp(x->value, y->value);
}

static int compare_counts(const void *a, const void *b)
{
    const struct tide_pair_count *x = a, *y = b;

    return x->series > y->series ? -1 : x->series < y->series ? 1 : compare_pairs(a, b);
}

/* Adds up the counts of several shards for the same pair, and sorts by count. */
static void merge(struct list *list)
{
    struct tide_pair_count *items;
    size_t kept = 0;

    tide__list_sort(list, compare_pairs, false);
    items = list->items;
    for (size_t i = 1; i < list->count; i++) {
        if (compare_pairs(&items[kept], &items[i]) != 0)
            items[++kept] = items[i];
        else
            items[kept].series += items[i].series;
    }
    list->count = list->count == 0 ? 0 : kept + 1;
    tide__list_sort(list, compare_counts, false);
}

/* The rankings of a response. */
struct top {
    uint64_t limit;
    bool is_cut; /* One of them has more items than that. */
};

/* Writes each pair as name=value, or only the name if there is no value. */
static void write_counted(struct response *response, const char *key, struct list *list,
                          struct top *top)
{
    struct tide_json *json = &response->json;
    const struct tide_pair_count *items;

    merge(list);
    items = list->items;
    tide_json_field_array(json, key);
    top->is_cut = top->is_cut || list->count > top->limit;
    for (size_t i = 0; i < list->count && i < top->limit; i++) {
        struct tide_buf name = {0};

        tide_buf_slice(&name, items[i].pair.name);
        if (items[i].pair.value.len > 0)
            tide_buf_byte(&name, '=');
        tide_buf_slice(&name, items[i].pair.value);
        tide_json_object_begin(json);
        tide_json_field_string(json, "name", tide_buf_view(&name));
        tide_json_field_u64(json, "value", items[i].series);
        tide_json_object_end(json);
        tide_buf_deinit(&name);
    }
    tide_json_array_end(json);
}

/* Writes how many series each metric has, or each label pair. */
static enum tide_err write_pairs(struct response *response, const struct tide_select *select,
                                 const char *key, bool metrics, struct top *top)
{
    struct call *call = response->call;
    struct list list = {.call = call, .item_bytes = sizeof(struct tide_pair_count)};
    struct tide_source_request source_request = {.kind = TIDE_REQUEST_PAIRS, .select = *select};
    enum tide_err err;

    if (metrics)
        source_request.name = TIDE_SLICE(TIDE_LABEL_METRIC);
    err = tide__list_fetch(&list, &source_request, metrics ? take_metric : take_pair);
    if (err == TIDE_OK)
        write_counted(response, key, &list, top);
    tide__list_deinit(&list);
    return err;
}

/* Counts the distinct values of each label name, and their bytes. Several shards have the same
 * values, so the values are gathered, not their numbers added. */
static enum tide_err count_values(struct call *call, const struct tide_select *select,
                                  struct list *counts, struct list *bytes)
{
    struct tide_source_request source_request = {.kind = TIDE_REQUEST_LABELS, .select = *select};
    struct list names = {.call = call, .item_bytes = sizeof(struct tide_slice)};
    enum tide_err err = tide__list_fetch(&names, &source_request, tide__take_text);
    const struct tide_slice *name = tide__list_sort_texts(&names);

    for (size_t i = 0; err == TIDE_OK && i < names.count; i++) {
        struct list values = {.call = call, .item_bytes = sizeof(struct tide_slice)};
        const struct tide_slice *value;
        struct tide_pair_count sum = {.pair.name = name[i]};

        source_request.name = name[i];
        err = tide__list_fetch(&values, &source_request, tide__take_text);
        value = tide__list_sort_texts(&values);
        for (size_t v = 0; v < values.count; v++)
            sum.series += value[v].len;
        if (err == TIDE_OK && !tide__list_add(bytes, &sum))
            err = bytes->err;
        sum.series = values.count;
        if (err == TIDE_OK && !tide__list_add(counts, &sum))
            err = counts->err;
        tide__list_deinit(&values);
    }
    tide__list_deinit(&names);
    return err;
}

static void write_head_stats(struct tide_json *json, const struct tide_source_stats *stats,
                             uint64_t label_pairs)
{
    tide_json_field_object(json, "headStats");
    tide_json_field_u64(json, "numSeries", stats->series);
    tide_json_field_u64(json, "numLabelPairs", label_pairs);
    tide_json_field_u64(json, "numSamples", stats->samples);
    tide_json_field_u64(json, "chunkCount", stats->chunks);
    tide_json_field_i64(json, "minTime", stats->min_ms);
    tide_json_field_i64(json, "maxTime", stats->max_ms);
    tide_json_object_end(json);
}

/* The results that are gathered before the response begins. */
struct tsdb {
    struct tide_select select;
    struct tide_source_stats stats;
    struct list values, bytes; /* Items are struct tide_pair_count, one a label name. */
};

static enum tide_err gather_tsdb(struct call *call, struct tsdb *tsdb)
{
    enum tide_err err = tide__cardinality_select(call, &tsdb->select);

    if (err == TIDE_OK)
        err = fetch_stats(call, &tsdb->select, &tsdb->stats);
    return err == TIDE_OK ? count_values(call, &tsdb->select, &tsdb->values, &tsdb->bytes) : err;
}

static enum tide_err write_tsdb(struct call *call, struct tsdb *tsdb, uint64_t limit)
{
    const struct tide_pair_count *values = tsdb->values.items;
    struct top top = {.limit = limit};
    uint64_t label_pairs = 0;
    struct response response;
    enum tide_err err;

    for (size_t i = 0; i < tsdb->values.count; i++)
        label_pairs += values[i].series;
    tide__response_begin(&response, call);
    tide_json_object_begin(&response.json);
    write_head_stats(&response.json, &tsdb->stats, label_pairs);
    err = write_pairs(&response, &tsdb->select, "seriesCountByMetricName", true, &top);
    write_counted(&response, "labelValueCountByLabelName", &tsdb->values, &top);
    write_counted(&response, "memoryInBytesByLabelName", &tsdb->bytes, &top);
    if (err == TIDE_OK)
        err = write_pairs(&response, &tsdb->select, "seriesCountByLabelValuePair", false, &top);
    tide_json_object_end(&response.json);
    if (err == TIDE_OK)
        tide__response_end(&response, &TIDE__TRUNCATED, top.is_cut, NULL, 0);
    else
        tide_buf_deinit(&response.buf);
    return err;
}

/* Responds, unless it returns an error. */
static enum tide_err respond_tsdb(struct call *call, uint64_t limit)
{
    const struct list none = {.call = call, .item_bytes = sizeof(struct tide_pair_count)};
    struct tsdb tsdb = {.values = none, .bytes = none};
    enum tide_err err = gather_tsdb(call, &tsdb);

    if (err == TIDE_OK)
        err = write_tsdb(call, &tsdb, limit);
    tide__list_deinit(&tsdb.values);
    tide__list_deinit(&tsdb.bytes);
    return err;
}

void tide__handle_tsdb(void *context, struct tide_http_exchange *x)
{
    struct tide_slice text;
    uint64_t limit;
    struct call call;
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    /* The series of a restricted user are selected only to be counted. For other users the index
     * has the counts, and this limit does not apply either. That on memory does. */
    call.limits.series_max = 0;
    err = tide_http_api_param_limit(x, "limit", &limit, &call.diag);
    if (err == TIDE_OK && limit == 0 && tide_http_param(x, "limit", &text) && text.len > 0)
        err = tide_diag_err(&call.diag, TIDE_ERR_INVALID, "limit must be a positive number");
    if (err == TIDE_OK) {
        do
            err = respond_tsdb(&call, limit == 0 ? 10 : limit);
        while (tide__call_retry(&call, &err, &call.diag));
    }
    if (err != TIDE_OK)
        tide__call_fail(&call, err);
    tide__call_finish(&call);
}

/* ---- What is the same for every tenant ---- */

static void write_buildinfo(const struct tide_querier *querier, struct tide_json *json)
{
    tide_json_field_str(json, "application", "Tidemark");
    tide_json_field_str(json, "version", querier->options.version);
    tide_json_field_str(json, "revision", querier->options.revision);
    tide_json_field_str(json, "branch", "");
    tide_json_field_str(json, "buildUser", "");
    tide_json_field_str(json, "buildDate", querier->options.build_date);
    tide_json_field_str(json, "goVersion", "");
    /* Grafana offers to edit rules if it finds this. Every querier process also serves the routes
     * of the ruler. All values must be strings. */
    tide_json_field_object(json, "features");
    tide_json_field_str(json, "ruler_config_api", "true");
    tide_json_field_str(json, "alertmanager_config_api", "false");
    tide_json_field_str(json, "logs_and_traces", querier->options.logs != NULL ? "true" : "false");
    tide_json_object_end(json);
}

void tide__handle_buildinfo(void *context, struct tide_http_exchange *x)
{
    tide__respond_object(context, x, write_buildinfo);
}

/* Responds without the envelope, as Prometheus does at this path. */
void tide__handle_version(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    tide_json_object_begin(&json);
    write_buildinfo(context, &json);
    tide_json_object_end(&json);
    tide_http_respond(x, 200, "application/json", &body);
}
