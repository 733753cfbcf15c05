/* Float samples. The value of a sample is its weight. */
#include "../protobuf.h"
#include "metrics.h"

#include "tide/codec/compression.h"

#include <inttypes.h>
#include <stdio.h>

/* ---- Writing ---- */

static void encode_text(const struct client *client, size_t first, struct post *out)
{
    *out = (struct post){.path = "/api/v1/import/prometheus", .headers = TEXT_HEADERS};
    for (size_t i = first; i < client->item_count; i++) {
        const struct item *item = &client->items[i];
        const struct tide_slice id = metrics_id(client, item->series);

        tide_buf_printf(&out->body, "%s{id=\"%.*s\"} %" PRId64 " %" PRId64 "\n",
                        metrics_name(client), TIDE_SLICE_ARGS(id), item->weight, item->time_ms);
    }
}

static void encode_remote_write(const struct client *client, size_t first, struct post *out)
{
    struct remote_write write = {.version = sim_one_in(4) ? 2 : 1};

    for (size_t i = first; i < client->item_count; i++) {
        const struct item *item = &client->items[i];
        char sample[64];

        snprintf(sample, sizeof(sample), "1d%" PRId64 " 2u%" PRId64, item->weight, item->time_ms);
        remote_write_add(&write, metrics_name(client), metrics_id(client, item->series), false,
                         tide_slice_str(sample));
    }
    remote_write_finish(&write, out);
}

static void encode(const struct client *client, size_t first, struct post *out)
{
    (client->uses_remote_write ? encode_remote_write : encode_text)(client, first, out);
}

/* ---- Listing ---- */

static bool list_by_promql(struct query *query)
{
    json_t *response = metrics_get_points(query);

    if (response == NULL)
        return false;
    EACH_ELEMENT (series, json_at(response, "data.result")) {
        const json_t *points = json_at(series, "values");
        struct item item = {.series = json_whole_number(json_at(series, "metric.id"))};

        EACH_ELEMENT (point, points) {
            item.time_ms = json_time_ms(json_at(point, "0"));
            item.weight = json_whole_number(json_at(point, "1"));
            query_note(query, item.weight / WEIGHTS_PER_ITEM, &item);
        }
    }
    json_decref(response);
    return true;
}

/* Reads a message TimeSeries. Its labels come first, and the last one is `id`. */
static void note_time_series(struct query *query, struct tide_slice message)
{
    struct tide_reader fields = tide_reader(message);
    struct protobuf_field field;
    struct item item = {0};

    while (protobuf_next(&fields, &field)) {
        if (field.number == 1) {
            const struct tide_slice value = protobuf_find(field.bytes, 2).bytes;

            item.series = 0;
            for (size_t i = 0; i < value.len; i++)
                item.series = 10 * item.series + (value.ptr[i] - '0');
        } else {
            const uint64_t bits = protobuf_find(field.bytes, 1).value;
            double value;

            memcpy(&value, &bits, sizeof(value));
            item.weight = (int64_t)value;
            item.time_ms = (int64_t)protobuf_find(field.bytes, 2).value;
            query_note(query, item.weight / WEIGHTS_PER_ITEM, &item);
        }
    }
}

static void note_read_response(struct query *query, struct tide_slice compressed)
{
    struct tide_buf response = {0};
    struct tide_reader result;
    struct protobuf_field series;

    if (tide_write_decompress(TIDE_ENCODING_SNAPPY, compressed, INT32_MAX, &response, NULL) !=
        TIDE_OK)
        sim_fail("the response to a remote read cannot be decompressed");
    result = tide_reader(protobuf_find(tide_buf_view(&response), 1).bytes);
    while (protobuf_next(&result, &series))
        note_time_series(query, series.bytes);
    tide_buf_deinit(&response);
}

static bool list_by_remote_read(struct query *query)
{
    struct post post = {.path = "/api/v1/read", .headers = PROTOBUF_HEADERS};
    const struct tide_slice id = metrics_id(query->client, query->series);
    struct tide_buf response = {0};
    struct request request;
    bool is_compared;

    tide_buf_printf(&post.body, "1{ 1u%" PRId64 " 2u%" PRId64 " 3{2'__name__' 3'%s'}",
                    query->from_ms + 1, query->to_ms, metrics_name(query->client));
    if (query->series >= 0)
        tide_buf_printf(&post.body, "3{2'id' 3'%.*s'}", TIDE_SLICE_ARGS(id));
    tide_buf_str(&post.body, "}");
    protobuf_encode(&post.body);
    post_compress(&post);
    request = post_request(&post, query->tenant);
    request.into = &response;
    is_compared = query_send(query, request, NULL);
    if (is_compared)
        note_read_response(query, tide_buf_view(&response));
    tide_buf_deinit(&response);
    tide_buf_deinit(&post.body);
    return is_compared;
}

static bool list(struct query *query)
{
    return sim_one_in(3) ? list_by_remote_read(query) : list_by_promql(query);
}

/* ---- Sums ---- */

/* The forms differ in what the ingesters evaluate. In those with two selectors, the second one only
 * decides whether a series counts, so it does not matter that they read at different times. */
static bool sum(struct query *query, int64_t *out)
{
    static const char *const forms[] = {
        "sum(sum_over_time(@))",
        "sum_over_time(@)",
        "sum by (id) (sum_over_time(@))",
        "sum(topk by (id) (1, sum_over_time(@)))",
        "sum(-sum_over_time(@) * -2) / 2",
        "sum by (digit) (label_replace(sum_over_time(@), 'digit', '$1', 'id', '.*(.)'))",
        "sum(sum_over_time(@) * on (id) group_left group by (id) (count_over_time(@)))",
        "sum(sum_over_time(@) and on (id) max_over_time(@) > 0)",
    };

    return metrics_sum(query, forms, sizeof(forms) / sizeof(forms[0]), out);
}

const struct item_kind kind_samples = {
    .name = "sample",
    .is_metric = true,
    .is_downsampled = true,
    .draw_weight = kinds_draw_indexed_weight,
    .encode = encode,
    .deletion_url = metrics_deletion_url,
    .list = list,
    .sum = sum,
    .list_series = metrics_list_series,
};
