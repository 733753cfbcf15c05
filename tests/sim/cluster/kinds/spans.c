/* Spans. The series of a span is its trace, so a client with `choices` sends the spans of a trace
 * in several requests, and some of them after others are in blocks. A span has its weight and its
 * start as attributes, because a search returns whole traces, whatever its time range is. */
#include "../protobuf.h"
#include "kinds.h"

#include <inttypes.h>
#include <stdio.h>

/* A trace id is this prefix and the series. */
#define TRACE_ID_FORMAT "5150000000000000%016" PRIx64
#define TRACE_ID_PREFIX_BYTES 16
#define SERVICES 3

/* ---- Writing ---- */

static void append_span(const struct item *item, size_t index, struct tide_buf *text)
{
    tide_buf_printf(text, "1{ 1{1{1'service.name' 2{1'service-%zu'}}} 2{ 2{", index % SERVICES);
    tide_buf_printf(text, "1x" TRACE_ID_FORMAT " 2x%016zx 5'step' 6u1", item->series, index + 1);
    tide_buf_printf(text, " 7f%" PRId64 "000000 8f%" PRId64 "000000", item->time_ms,
                    item->time_ms + item->weight % WEIGHTS_PER_ITEM);
    tide_buf_printf(text, " 9{1'weight' 2{3u%" PRId64 "}}", item->weight);
    tide_buf_printf(text, " 9{1'start' 2{3u%" PRId64 "}}", item->time_ms);
    tide_buf_str(text, "}}}");
}

static void encode(const struct client *client, size_t first, struct post *out)
{
    *out = (struct post){.path = "/v1/traces", .headers = PROTOBUF_HEADERS};
    for (size_t i = first; i < client->item_count; i++)
        append_span(&client->items[i], i, &out->body);
    protobuf_encode(&out->body);
}

static struct url deletion_url(const struct client *client, const struct deletion *deletion)
{
    struct url url = {"/api/v1/admin/traces/delete"};

    (void)client;
    if (deletion->series >= 0 && sim_one_in(2))
        url_add(&url, "trace_id", TRACE_ID_FORMAT, deletion->series);
    else if (deletion->series >= 0)
        url_add(&url, "query", "{trace:id = \"" TRACE_ID_FORMAT "\"}", deletion->series);
    else if (sim_one_in(2))
        url_add(&url, "query", "{span.weight > 0}");
    url_add_seconds(&url, "start", deletion->min_ms);
    url_add_seconds(&url, "end", deletion->max_ms);
    return url;
}

/* ---- Queries ---- */

/* Sends the TraceQL that selects the spans of the query, followed by a pipeline. */
static json_t *get_by_traceql(struct query *query, struct url *url, const char *pipeline)
{
    char trace[64] = "";

    if (query->series >= 0)
        snprintf(trace, sizeof(trace), " && trace:id = \"" TRACE_ID_FORMAT "\"", query->series);
    url_add(url, "q", "{span.start > %" PRId64 " && span.start <= %" PRId64 "%s} | %s",
            query->from_ms, query->to_ms, trace, pipeline);
    url_add_nanoseconds(url, "start", query->from_ms);
    url_add_nanoseconds(url, "end", query->to_ms + 1);
    return query_get(query, url);
}

/* A search and a lookup give a span in the same form. */
static struct item item_of(const json_t *span, int64_t series)
{
    struct item item = {.series = series};

    item.time_ms = json_whole_number(json_at(span, "startTimeUnixNano")) / 1000000;
    EACH_ELEMENT (attribute, json_at(span, "attributes"))
        if (strcmp(json_text(json_at(attribute, "key")), "weight") == 0)
            item.weight = json_whole_number(json_at(attribute, "value.intValue"));
    return item;
}

static bool list_by_search(struct query *query)
{
    struct url url = {"/tempo/api/search?limit=5000&spss=1000"};
    json_t *response = get_by_traceql(query, &url, "select(span.weight)");

    if (response == NULL)
        return false;
    EACH_ELEMENT (trace, json_at(response, "traces")) {
        const char *id = json_text(json_at(trace, "traceID"));
        const int64_t series =
            strlen(id) > TRACE_ID_PREFIX_BYTES ? strtoll(id + TRACE_ID_PREFIX_BYTES, NULL, 16) : -1;

        EACH_ELEMENT (span, json_at(trace, "spanSets.0.spans")) {
            const struct item item = item_of(span, series);

            query_note(query, item.weight / WEIGHTS_PER_ITEM, &item);
        }
    }
    json_decref(response);
    return true;
}

/* A lookup uses the index of trace ids. It has no time range, so the query is widened. */
static bool list_by_lookup(struct query *query)
{
    struct url url;
    json_t *response;

    query->from_ms = 0;
    query->to_ms = INT64_MAX;
    snprintf(url.text, sizeof(url.text), "/tempo/api/v2/traces/" TRACE_ID_FORMAT, query->series);
    response = query_get(query, &url);
    if (response == NULL)
        return false;
    EACH_ELEMENT (resource, json_at(response, "trace.resourceSpans")) {
        EACH_ELEMENT (span, json_at(resource, "scopeSpans.0.spans")) {
            const struct item item = item_of(span, query->series);

            query_note(query, item.weight / WEIGHTS_PER_ITEM, &item);
        }
    }
    json_decref(response);
    return true;
}

static bool list(struct query *query)
{
    return query->series >= 0 && !sim_one_in(4) ? list_by_lookup(query) : list_by_search(query);
}

static bool sum(struct query *query, int64_t *out)
{
    struct url url = {"/tempo/api/metrics/query"};
    json_t *response =
        get_by_traceql(query, &url,
                       sim_one_in(2) ? "sum_over_time(span.weight)"
                                     : "sum_over_time(span.weight) by (resource.service.name)");

    if (response == NULL)
        return false;
    *out = 0;
    EACH_ELEMENT (series, json_at(response, "series"))
        *out += json_whole_number(json_at(series, "value"));
    json_decref(response);
    return true;
}

const struct item_kind kind_spans = {
    .name = "span",
    .draw_weight = kinds_draw_indexed_weight,
    .encode = encode,
    .deletion_url = deletion_url,
    .list = list,
    .sum = sum,
};
