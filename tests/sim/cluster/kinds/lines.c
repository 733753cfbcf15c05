/* Log lines. A line is its index, followed by random letters. Its weight is its length, and its
 * series is the stream {job="m", id="N"}. */
#include "../protobuf.h"
#include "kinds.h"

#include <inttypes.h>
#include <stdio.h>

/* ---- Writing ---- */

static int64_t draw_weight(const struct client *client)
{
    return snprintf(NULL, 0, "%zu", client->item_count) + client->padding_bytes +
           sim_between(1, 100);
}

static void append_line(const struct client *client, size_t index, struct tide_buf *out)
{
    const size_t end = out->len + (size_t)client->items[index].weight;

    tide_buf_printf(out, "%zu", index);
    while (out->len < end)
        tide_buf_byte(out, (uint8_t)sim_between('a', 'z'));
}

static void encode_json(const struct client *client, size_t first, struct post *out)
{
    out->headers = JSON_HEADERS;
    for (size_t i = first; i < client->item_count; i++) {
        tide_buf_str(&out->body, i == first ? "{\"streams\":[" : ",");
        tide_buf_printf(&out->body, "{\"stream\":{\"job\":\"m\",\"id\":\"%" PRId64 "\"},",
                        client->items[i].series);
        tide_buf_printf(&out->body, "\"values\":[[\"%" PRId64 "000000\",\"",
                        client->items[i].time_ms);
        append_line(client, i, &out->body);
        tide_buf_str(&out->body, "\"]]}");
    }
    tide_buf_str(&out->body, "]}");
}

static void encode_protobuf(const struct client *client, size_t first, struct post *out)
{
    out->headers = PROTOBUF_HEADERS;
    for (size_t i = first; i < client->item_count; i++) {
        const struct item *item = &client->items[i];

        tide_buf_printf(&out->body, "1{ 1'{job=\"m\",id=\"%" PRId64 "\"}'", item->series);
        tide_buf_printf(&out->body, " 2{ 1{1u%" PRId64 " 2u%" PRId64 "} 2'", item->time_ms / 1000,
                        item->time_ms % 1000 * 1000000);
        append_line(client, i, &out->body);
        tide_buf_str(&out->body, "'}}");
    }
    protobuf_encode(&out->body);
    post_compress(out);
}

static void encode(const struct client *client, size_t first, struct post *out)
{
    *out = (struct post){.path = "/loki/api/v1/push"};
    (sim_one_in(2) ? encode_json : encode_protobuf)(client, first, out);
}

/* ---- Queries ---- */

struct selector {
    char text[64];
};

static struct selector selector_of(int64_t series)
{
    struct selector selector = {"{job=\"m\"}"};

    if (series >= 0)
        snprintf(selector.text, sizeof(selector.text), "{job=\"m\",id%s%" PRId64 "\"}",
                 sim_one_in(2) ? "=~\"x*" : "=\"", series);
    return selector;
}

/* Returns stages that keep all lines as they are. */
static const char *random_pipeline(void)
{
    static const char *const pipelines[] = {
        "", "", "", " != \"!\"", " |~ \"^[0-9]+[a-z]\"", " | id >= 0", " | regexp \"(?P<n>[a-z])\"",
    };

    return pipelines[sim_between(0, sizeof(pipelines) / sizeof(pipelines[0]) - 1)];
}

static struct url deletion_url(const struct client *client, const struct deletion *deletion)
{
    struct url url = {"/loki/api/v1/delete"};
    const struct selector selector = selector_of(deletion->series);

    (void)client;
    /* With most pipelines, the tombstones have the lines instead of the request. */
    url_add(&url, "query", "%s%s", selector.text, random_pipeline());
    url_add_seconds(&url, "start", deletion->min_ms);
    url_add_seconds(&url, "end", deletion->max_ms);
    return url;
}

static json_t *get_range(struct query *query, struct url *url)
{
    url_add_nanoseconds(url, "start", query->from_ms + 1);
    url_add_nanoseconds(url, "end", query->to_ms + 1);
    return query_get(query, url);
}

static bool list(struct query *query)
{
    struct url url = {"/loki/api/v1/query_range?limit=5000"};
    const struct selector selector = selector_of(query->series);
    json_t *response;

    url_add(&url, "query", "%s%s", selector.text, random_pipeline());
    url_add(&url, "direction", sim_one_in(2) ? "forward" : "backward");
    response = get_range(query, &url);
    if (response == NULL)
        return false;
    EACH_ELEMENT (stream, json_at(response, "data.result")) {
        const json_t *entries = json_at(stream, "values");
        struct item item = {.series = json_whole_number(json_at(stream, "stream.id"))};

        EACH_ELEMENT (entry, entries) {
            item.time_ms = json_whole_number(json_at(entry, "0")) / 1000000;
            item.weight = (int64_t)json_string_length(json_at(entry, "1"));
            query_note(query, json_whole_number(json_at(entry, "1")), &item);
        }
    }
    json_decref(response);
    return true;
}

static json_t *list_series(struct query *query)
{
    const bool lists_values = sim_one_in(2);
    struct url url = lists_values ? (struct url){"/loki/api/v1/label/id/values"}
                                  : (struct url){"/loki/api/v1/series"};

    url_add(&url, lists_values ? "query" : "match[]", "%s", selector_of(query->series).text);
    return get_range(query, &url);
}

static bool sum(struct query *query, int64_t *out)
{
    const int64_t step_ms = query_choose_step_ms(query);
    const int64_t range_ms = step_ms == 0 ? query->to_ms - query->from_ms : step_ms;
    const struct selector selector = selector_of(query->series);
    const char *grouping = sim_one_in(2) ? "" : " by (id) ";
    struct url url = step_ms == 0 ? (struct url){"/loki/api/v1/query"}
                                  : (struct url){"/loki/api/v1/query_range"};

    url_add(&url, "query", "sum%s(bytes_over_time(%s%s[%" PRId64 "ms]))", grouping, selector.text,
            random_pipeline(), range_ms);
    if (step_ms == 0) {
        url_add_nanoseconds(&url, "time", query->to_ms);
    } else {
        url_add_nanoseconds(&url, "start", query->from_ms + step_ms);
        url_add_nanoseconds(&url, "end", query->to_ms);
        url_add_seconds(&url, "step", step_ms);
    }
    return query_add_up(query, &url, out);
}

const struct item_kind kind_lines = {
    .name = "line",
    .draw_weight = draw_weight,
    .encode = encode,
    .deletion_url = deletion_url,
    .list = list,
    .sum = sum,
    .list_series = list_series,
};
