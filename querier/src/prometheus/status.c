/* The status endpoints: TSDB statistics, build information, and the version. */
#include "querier_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/mem.h"
#include "tide/labels/symbols.h"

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

/* A sum for each text. */
struct sums {
    struct tide_symbols texts;
    uint64_t *of; /* By the number of the text. */
    size_t capacity;
    struct tide_query_memory memory;
};

static enum tide_err sums_add(struct sums *sums, struct tide_slice text, uint64_t amount)
{
    const size_t count = sums->texts.count;
    uint32_t number;
    enum tide_err err =
        tide_mem_grow((void **)&sums->of, &sums->capacity, count + 1, sizeof(*sums->of));

    if (err == TIDE_OK)
        err = tide_symbols_add(&sums->texts, text, &number);
    if (err != TIDE_OK)
        return err;
    sums->of[number] = amount + (number < count ? sums->of[number] : 0);
    return tide_query_memory_hold(&sums->memory, tide_symbols_bytes(&sums->texts) +
                                                     sums->capacity * sizeof(*sums->of));
}

static void sums_deinit(struct sums *sums)
{
    tide_symbols_deinit(&sums->texts);
    tide_mem_free(sums->of);
    tide_query_memory_deinit(&sums->memory);
}

/* All rankings follow from the series of each pair, which several shards may have. */
struct tsdb {
    struct tide_source_stats stats;
    struct sums series;        /* By the name with its length, and the value. */
    struct sums values, bytes; /* By the name. */
    struct tide_buf key;
    enum tide_err err;
};

static bool take_pair(void *context, const union tide_source_response *response)
{
    const struct tide_label *pair = &response->pair.pair;
    struct tsdb *tsdb = context;

    tide_buf_reset(&tsdb->key);
    tide_buf_bytes(&tsdb->key, pair->name);
    tide_buf_slice(&tsdb->key, pair->value);
    if (tsdb->err == TIDE_OK)
        tsdb->err = tide_buf_ok(&tsdb->key);
    if (tsdb->err == TIDE_OK)
        tsdb->err = sums_add(&tsdb->series, tide_buf_view(&tsdb->key), response->pair.series);
    return tsdb->err == TIDE_OK;
}

static struct tide_pair_count pair_at(const struct tsdb *tsdb, size_t i)
{
    struct tide_reader reader = tide_reader(tide_symbols_text(&tsdb->series.texts, i));
    const struct tide_slice name = tide_get_bytes(&reader);

    return (struct tide_pair_count){{name, reader.rest}, tsdb->series.of[i]};
}

/* The pairs of one name mostly stand together. */
static enum tide_err count_values(struct tsdb *tsdb)
{
    const size_t count = tsdb->series.texts.count;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, end = 0; err == TIDE_OK && first < count; first = end) {
        const struct tide_slice name = pair_at(tsdb, first).pair.name;
        struct tide_label pair;
        uint64_t bytes = 0;

        for (; end < count && tide_slice_eq((pair = pair_at(tsdb, end).pair).name, name); end++)
            bytes += pair.value.len;
        err = sums_add(&tsdb->values, name, end - first);
        if (err == TIDE_OK)
            err = sums_add(&tsdb->bytes, name, bytes);
    }
    return err;
}

static enum tide_err gather_tsdb(struct call *call, struct tsdb *tsdb)
{
    const struct tide_source *source = call->querier->options.source;
    struct tide_source_request request = {.kind = TIDE_REQUEST_PAIRS};
    enum tide_err err = tide__cardinality_select(call, &request.select);

    if (err == TIDE_OK)
        err = fetch_stats(call, &request.select, &tsdb->stats);
    if (err == TIDE_OK)
        err = source->request(source->context, &request, &call->limits,
                              (struct tide_response_sink){tsdb, take_pair}, &call->diag);
    if (err != TIDE_OK)
        return err;
    return tide__call_charged(call, tsdb->err == TIDE_OK ? count_values(tsdb) : tsdb->err);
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

/* The largest counts among those that were offered. The list grows to twice the limit, and is then
 * sorted and cut. So most of millions of pairs cost one comparison, and no memory. */
struct ranking {
    struct list list; /* struct tide_pair_count */
    uint64_t limit;
    bool is_cut; /* More than the limit were offered, and the last item within it is a bound. */
};

static void ranking_cut(struct ranking *ranking)
{
    tide__list_sort(&ranking->list, compare_counts, false);
    if (ranking->list.count <= ranking->limit)
        return;
    ranking->list.count = ranking->limit;
    ranking->is_cut = true;
}

static void ranking_offer(struct ranking *ranking, struct tide_pair_count item)
{
    const struct tide_pair_count *items = ranking->list.items;

    TIDE_ASSERT(ranking->limit > 0 && (!ranking->is_cut || ranking->list.count >= ranking->limit));
    if (ranking->is_cut && compare_counts(&item, &items[ranking->limit - 1]) > 0)
        return;
    if (tide__list_add(&ranking->list, &item) && ranking->list.count / 2 > ranking->limit)
        ranking_cut(ranking);
}

enum { METRICS, VALUES, BYTES, PAIRS, RANKINGS };

static enum tide_err rank(const struct tsdb *tsdb, struct ranking rankings[RANKINGS])
{
    for (size_t i = 0; i < tsdb->series.texts.count; i++) {
        const struct tide_pair_count item = pair_at(tsdb, i);

        ranking_offer(&rankings[PAIRS], item);
        if (tide_slice_eq(item.pair.name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            ranking_offer(&rankings[METRICS],
                          (struct tide_pair_count){{.name = item.pair.value}, item.series});
    }
    for (size_t i = 0; i < tsdb->values.texts.count; i++) {
        const struct tide_label name = {.name = tide_symbols_text(&tsdb->values.texts, i)};

        ranking_offer(&rankings[VALUES], (struct tide_pair_count){name, tsdb->values.of[i]});
        ranking_offer(&rankings[BYTES], (struct tide_pair_count){name, tsdb->bytes.of[i]});
    }
    for (size_t i = 0; i < RANKINGS; i++) {
        if (rankings[i].list.err != TIDE_OK)
            return rankings[i].list.err;
        ranking_cut(&rankings[i]);
    }
    return TIDE_OK;
}

/* Writes each pair as name=value, or only the name if there is no value. */
static void write_ranking(struct tide_json *json, const char *key, const struct list *list)
{
    const struct tide_pair_count *items = list->items;

    tide_json_field_array(json, key);
    for (size_t i = 0; i < list->count; i++) {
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

static void write_tsdb(struct call *call, const struct tsdb *tsdb,
                       const struct ranking rankings[RANKINGS])
{
    static const char *const keys[RANKINGS] = {
        "seriesCountByMetricName", "labelValueCountByLabelName", "memoryInBytesByLabelName",
        "seriesCountByLabelValuePair"};
    struct response response;
    bool is_cut = false;

    tide__response_begin(&response, call);
    tide_json_object_begin(&response.json);
    write_head_stats(&response.json, &tsdb->stats, tsdb->series.texts.count);
    for (size_t i = 0; i < RANKINGS; i++) {
        write_ranking(&response.json, keys[i], &rankings[i].list);
        is_cut = is_cut || rankings[i].is_cut;
    }
    tide_json_object_end(&response.json);
    tide__response_end(&response, &TIDE__TRUNCATED, is_cut, NULL, 0);
}

/* Responds, unless it returns an error. */
static enum tide_err respond_tsdb(struct call *call, uint64_t limit)
{
    const struct sums none = {.memory.limits = &call->limits};
    struct tsdb tsdb = {.series = none, .values = none, .bytes = none};
    struct ranking rankings[RANKINGS];
    enum tide_err err = gather_tsdb(call, &tsdb);

    for (size_t i = 0; i < RANKINGS; i++)
        rankings[i] = (struct ranking){
            .list = {.call = call, .item_bytes = sizeof(struct tide_pair_count)}, .limit = limit};
    if (err == TIDE_OK)
        err = rank(&tsdb, rankings);
    if (err == TIDE_OK)
        write_tsdb(call, &tsdb, rankings);
    for (size_t i = 0; i < RANKINGS; i++)
        tide__list_deinit(&rankings[i].list);
    sums_deinit(&tsdb.series);
    sums_deinit(&tsdb.values);
    sums_deinit(&tsdb.bytes);
    tide_buf_deinit(&tsdb.key);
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
