#include "writes.h"

#include "queries.h"
#include "requests.h"

#include <inttypes.h>
#include <stdio.h>

#define JSON_HEADERS "Content-Type: application/json\r\n"

/* Returns whether the request was repeated. */
static bool send_change(struct client *client, struct request request)
{
    struct outcome outcome;

    request.tenant = client->tenant;
    client->requests_begun++;
    outcome = requests_send(cluster_entry(), &request);
    client->requests_ended++;
    json_decref(outcome.json);
    return outcome.was_repeated;
}

/* ---- Remote write 1.0 ---- */

/* Appends a field of Protocol Buffers that has bytes. */
static void put_field(struct tide_buf *message, unsigned number, struct tide_slice bytes)
{
    tide_buf_uvarint(message, number << 3 | 2);
    tide_buf_bytes(message, bytes);
}

static void put_label(struct tide_buf *series, const char *name, struct tide_slice value)
{
    struct tide_buf label = {0};

    put_field(&label, 1, tide_slice_str(name));
    put_field(&label, 2, value);
    put_field(series, 1, tide_buf_view(&label));
    tide_buf_deinit(&label);
}

static void put_time_series(struct tide_buf *body, struct tide_slice id, double value,
                            int64_t time_ms)
{
    struct tide_buf series = {0}, sample = {0};
    uint64_t bits;

    memcpy(&bits, &value, sizeof(bits));
    tide_buf_byte(&sample, 1 << 3 | 1); /* Field 1 has 64 bits. */
    tide_buf_u64(&sample, bits);
    tide_buf_byte(&sample, 2 << 3); /* Field 2 is a varint. */
    tide_buf_uvarint(&sample, (uint64_t)time_ms);
    put_label(&series, "__name__", TIDE_SLICE("m"));
    put_label(&series, "id", id);
    put_field(&series, 2, tide_buf_view(&sample));
    put_field(body, 1, tide_buf_view(&series));
    tide_buf_deinit(&sample);
    tide_buf_deinit(&series);
}

/* ---- Samples and lines ---- */

static void append_id(const struct client *client, int64_t series, struct tide_buf *out)
{
    tide_buf_printf(out, "%0*" PRId64, client->kind == CLIENT_SAMPLES ? client->padding_bytes : 0,
                    series);
}

static void add_sample(struct client *client, int64_t series, int64_t time_ms,
                       struct tide_buf *body)
{
    const int64_t value =
        (int64_t)client->item_count * VALUES_PER_ITEM + sim_between(1, VALUES_PER_ITEM - 1);
    struct tide_buf id = {0};

    append_id(client, series, &id);
    if (client->uses_remote_write)
        put_time_series(body, tide_buf_view(&id), (double)value, time_ms);
    else
        tide_buf_printf(body, "m{id=\"%.*s\"} %" PRId64 " %" PRId64 "\n",
                        TIDE_SLICE_ARGS(tide_buf_view(&id)), value, time_ms);
    tide_buf_deinit(&id);
    model_add(client, series, time_ms, value);
}

static void add_line(struct client *client, int64_t stream, int64_t time_ms, struct tide_buf *body)
{
    size_t start;

    tide_buf_printf(body,
                    "%s{\"stream\":{\"job\":\"m\",\"id\":\"%" PRId64 "\"},\"values\":[[\"%" PRId64
                    "000000\",\"",
                    body->len == 0 ? "{\"streams\":[" : ",", stream, time_ms);
    start = body->len;
    tide_buf_printf(body, "%zu", client->item_count);
    for (int64_t left = client->padding_bytes + sim_between(1, 100); left > 0; left--)
        tide_buf_byte(body, (uint8_t)sim_between('a', 'z'));
    model_add(client, stream, time_ms, (int64_t)(body->len - start));
    tide_buf_str(body, "\"]]}");
}

/* Returns the series of the item at a place in the next batch. With choices, series are created in
 * a random order and return after pauses, so a stale series reference would name another one. */
static int64_t series_at(const struct client *client, int place, int64_t time_ms)
{
    const int64_t batches = (int64_t)client->item_count / client->series;

    if (client->choices > 0)
        return (batches / 4 + sim_between(0, client->choices - 1)) * client->series + place;
    if (client->lifetime_us > 0)
        return time_ms * SIM_MS / (client->lifetime_us / client->series) + place;
    return place;
}

void writes_send_batch(struct client *client, int64_t time_ms)
{
    const size_t first_item = client->item_count;
    struct request request = {.method = "POST"};
    struct tide_buf body = {0};

    for (int place = 0; place < client->series; place++)
        (client->kind == CLIENT_LINES ? add_line : add_sample)(
            client, series_at(client, place, time_ms), time_ms, &body);
    if (client->kind == CLIENT_LINES) {
        tide_buf_str(&body, "]}");
        request.path = "/loki/api/v1/push";
        request.headers = JSON_HEADERS;
    } else if (client->uses_remote_write) {
        request.path = "/api/v1/write";
        request.headers = "Content-Type: application/x-protobuf\r\nContent-Encoding: identity\r\n";
    } else {
        request.path = "/api/v1/import/prometheus";
        request.headers = "Content-Type: text/plain\r\n";
    }
    request.body = tide_buf_view(&body);
    model_end_write(client, first_item, send_change(client, request));
    tide_buf_deinit(&body);
}

bool writes_delete(struct client *client, const struct deletion *deletion)
{
    struct tide_buf path = {0};
    bool was_repeated;

    tide_buf_str(&path, client->kind == CLIENT_LINES
                            ? "/loki/api/v1/delete?query={job=\"m\""
                            : "/api/v1/admin/tsdb/delete_series?match[]={__name__=\"m\"");
    if (deletion->series >= 0) {
        /* A deletion with a regular expression takes several entries of the log. */
        tide_buf_str(&path, client->padding_bytes == 0 && sim_one_in(2) ? ",id=~\"x*" : ",id=\"");
        append_id(client, deletion->series, &path);
        tide_buf_byte(&path, '"');
    }
    tide_buf_printf(&path, "}&start=%" PRId64 ".%03d&end=%" PRId64 ".%03d", deletion->min_ms / 1000,
                    (int)(deletion->min_ms % 1000), deletion->max_ms / 1000,
                    (int)(deletion->max_ms % 1000));
    tide_buf_byte(&path, '\0');
    sim_log("%s sends %s", client->tenant, (const char *)path.ptr);
    model_begin_deletion(client, client->item_count, deletion);
    was_repeated =
        send_change(client, (struct request){.method = "POST", .path = (char *)path.ptr});
    model_end_deletion(client, client->item_count);
    tide_buf_deinit(&path);
    return was_repeated;
}

/* ---- Dashboards. A new version replaces the items of the earlier ones. ---- */

bool writes_put_dashboard(struct client *client, int64_t uid)
{
    const size_t index = client->item_count;
    struct request request = {
        .method = "POST", .path = "/api/v1/dashboards", .headers = JSON_HEADERS};
    char body[128];
    bool was_repeated;

    snprintf(body, sizeof(body), "{\"uid\":\"%" PRId64 "\",\"title\":\"%zu\",\"panels\":[]}", uid,
             index);
    request.body = tide_slice_str(body);
    model_begin_deletion(client, index, &(struct deletion){.series = uid});
    model_add(client, uid, 0, 0);
    was_repeated = send_change(client, request);
    model_end_deletion(client, index);
    model_end_write(client, index, was_repeated);
    return was_repeated;
}

bool writes_delete_dashboard(struct client *client, int64_t uid)
{
    char path[64];
    bool was_repeated;

    snprintf(path, sizeof(path), "/api/v1/dashboards/%" PRId64, uid);
    model_begin_deletion(client, client->item_count, &(struct deletion){.series = uid});
    was_repeated = send_change(client, (struct request){.method = "DELETE", .path = path});
    model_end_deletion(client, client->item_count);
    return was_repeated;
}
