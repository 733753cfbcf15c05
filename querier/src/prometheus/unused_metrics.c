/* Lists metrics by the day of their last query, and then by their number of series, so that users
 * find expensive metrics that are unused. */
#include "metric_usage_private.h"
#include "querier_private.h"

#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include <stdlib.h>
#include <time.h>

#define DAY_S 86400

struct metric {
    struct tide_slice pattern; /* Its name after TIDE__USE_NAME. */
    uint64_t series;
    uint32_t day; /* 0: there was no query. */
};

/* The metrics of one tenant. */
struct uses {
    const Usage__Metrics *metrics;
    struct tide_matcher *regexes;
    uint32_t *days; /* One for each regular expression. */
    size_t regex_count;
};

static int compare_use(const void *key, const void *item)
{
    const Usage__Use *const *use = item;

    return tide_slice_cmp(*(const struct tide_slice *)key, tide_proto_slice((*use)->pattern));
}

/* Returns the last day of a query for the metric. */
static uint32_t last_day(const struct uses *uses, struct tide_slice pattern)
{
    const struct tide_slice name = {pattern.ptr + 1, pattern.len - 1};
    Usage__Use *const *use = uses->metrics->n_uses == 0
                                 ? NULL
                                 : bsearch(&pattern, uses->metrics->uses, uses->metrics->n_uses,
                                           sizeof(Usage__Use *), compare_use);
    uint32_t day = use == NULL ? 0 : (*use)->day;

    for (size_t i = 0; i < uses->regex_count; i++)
        if (uses->days[i] > day && tide_matcher_match(&uses->regexes[i], name))
            day = uses->days[i];
    return day;
}

static void release_regexes(const struct uses *uses)
{
    tide_matchers_release(uses->regexes, uses->regex_count);
}

/* Compiles the regular expressions. The caller releases them, also after an error. */
static enum tide_err compile(struct call *call, struct uses *uses)
{
    const Usage__Metrics *metrics = uses->metrics;

    uses->regexes =
        tide_arena_new_array(call->memory.arena, metrics->n_uses, sizeof(*uses->regexes));
    uses->days = tide_arena_new_array(call->memory.arena, metrics->n_uses, sizeof(*uses->days));
    if (uses->regexes == NULL || uses->days == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < metrics->n_uses; i++) {
        const struct tide_slice pattern = tide_proto_slice(metrics->uses[i]->pattern);
        enum tide_err err = tide_query_check(&call->limits);

        if (err != TIDE_OK)
            return err;
        if (pattern.len < 2 || pattern.ptr[0] != TIDE__USE_REGEX)
            continue;
        err = tide_matcher_init(
            &uses->regexes[uses->regex_count], TIDE_MATCH_RE, TIDE_SLICE(TIDE_LABEL_METRIC),
            (struct tide_slice){pattern.ptr + 1, pattern.len - 1}, call->memory.arena, &call->diag);
        if (err != TIDE_OK)
            return err;
        uses->days[uses->regex_count++] = metrics->uses[i]->day;
    }
    return TIDE_OK;
}

/* Finds the last query of each metric of one tenant, and since when queries are noted. */
static enum tide_err look_up(struct call *call, struct tide_slice tenant, struct list *metrics,
                             int64_t *since_ms)
{
    struct metric *items = metrics->items;
    struct uses uses = {0};
    enum tide_err err;

    uses.metrics = tide__metric_usage_read(call->querier->options.usage, tenant, call->memory.arena,
                                           &err, &call->diag);
    if (uses.metrics == NULL) {
        if (err == TIDE_OK) { /* This tenant has had no queries yet. */
            if (metrics->count > 0 && tenant.len == call->tenant.len)
                tide__metric_usage_begin(call->querier->options.usage, tenant);
            *since_ms = call->begun_wall_ms;
        }
        return err;
    }
    if (uses.metrics->since_ms > *since_ms)
        *since_ms = uses.metrics->since_ms;
    err = compile(call, &uses);
    for (size_t i = 0; i < metrics->count && err == TIDE_OK; i++) {
        const uint32_t day = last_day(&uses, items[i].pattern);

        if (day > items[i].day)
            items[i].day = day;
        err = tide_query_check(&call->limits);
    }
    release_regexes(&uses);
    return err;
}

static bool take_metric(void *list, const union tide_source_response *response)
{
    struct list *metrics = list;
    struct tide_buf pattern = {0};
    struct metric metric = {.series = response->pair.series};

    tide_buf_byte(&pattern, TIDE__USE_NAME);
    tide_buf_slice(&pattern, response->pair.pair.value);
    if (tide_buf_ok(&pattern) == TIDE_OK)
        metric.pattern = tide__list_text(metrics, tide_buf_view(&pattern));
    else
        metrics->err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&pattern);
    return metrics->err == TIDE_OK && tide__list_add(metrics, &metric);
}

static int compare_names(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct metric *)a)->pattern, ((const struct metric *)b)->pattern);
}

static int compare_needs(const void *a, const void *b)
{
    const struct metric *x = a, *y = b;

    if (x->day != y->day)
        return x->day < y->day ? -1 : 1;
    return x->series > y->series ? -1 : x->series < y->series ? 1 : compare_names(a, b);
}

/* Adds up the series that several shards have of a metric. */
static void merge(struct list *metrics)
{
    struct metric *items;
    size_t kept = 0;

    tide__list_sort(metrics, compare_names, false);
    items = metrics->items;
    for (size_t i = 1; i < metrics->count; i++) {
        if (compare_names(&items[kept], &items[i]) != 0)
            items[++kept] = items[i];
        else
            items[kept].series += items[i].series;
    }
    metrics->count = metrics->count == 0 ? 0 : kept + 1;
}

static enum tide_err gather(struct call *call, struct list *metrics, int64_t *since_ms)
{
    struct tide_source_request source_request = {.kind = TIDE_REQUEST_PAIRS,
                                                 .name = TIDE_SLICE(TIDE_LABEL_METRIC)};
    struct tide_slice tenants = call->tenant, tenant;
    enum tide_err err = tide__cardinality_select(call, &source_request.select);

    tide__list_empty(metrics);
    if (err == TIDE_OK)
        err = tide__list_fetch(metrics, &source_request, take_metric);
    merge(metrics);
    while (err == TIDE_OK && tide_tenant_next(&tenants, &tenant))
        err = look_up(call, tenant, metrics, since_ms);
    tide__list_sort(metrics, compare_needs, false);
    return err;
}

static void write_metrics(struct call *call, const struct list *metrics, uint64_t limit,
                          int64_t since_ms)
{
    const struct metric *items = metrics->items;
    const size_t count = limit > 0 && limit < metrics->count ? (size_t)limit : metrics->count;
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin(&response, call);
    tide_json_object_begin(json);
    tide_json_key_str(json, "since");
    tide_json_timestamp(json, since_ms);
    tide_json_field_array(json, "metrics");
    for (size_t i = 0; i < count; i++) {
        const time_t last = (time_t)items[i].day * DAY_S;
        char day[32];
        struct tm tm;

        tide_json_object_begin(json);
        tide_json_field_string(
            json, "name", (struct tide_slice){items[i].pattern.ptr + 1, items[i].pattern.len - 1});
        tide_json_field_u64(json, "series", items[i].series);
        if (last > 0 && gmtime_r(&last, &tm) != NULL &&
            strftime(day, sizeof(day), "%Y-%m-%d", &tm) > 0)
            tide_json_field_str(json, "lastQuery", day);
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    tide_json_array_end(json);
    tide_json_object_end(json);
    tide__response_end(&response, &TIDE__TRUNCATED, count < metrics->count ? 1 : 0, NULL, 0);
}

void tide__handle_unused_metrics(void *context, struct tide_http_exchange *x)
{
    struct call call;
    struct list metrics = {.call = &call, .item_bytes = sizeof(struct metric)};
    int64_t since_ms = 0;
    uint64_t limit = 0;
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    err = tide_http_api_param_limit(x, "limit", &limit, &call.diag);
    if (err == TIDE_OK) {
        do
            err = gather(&call, &metrics, &since_ms);
        while (tide__call_retry(&call, &err, &call.diag));
    }
    if (err == TIDE_OK)
        write_metrics(&call, &metrics, limit, since_ms);
    else
        tide__call_fail(&call, err);
    tide__list_deinit(&metrics);
    tide__call_finish(&call);
}
