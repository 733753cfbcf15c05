#include "writes.h"

#include "kinds/kinds.h"
#include "requests.h"

#include <inttypes.h>
#include <stdio.h>

/* Returns whether the request was repeated. */
static bool send_change(struct client *client, struct request request)
{
    struct outcome outcome;

    request.tenant = client->tenant;
    request.is_balanced = true;
    client->requests_begun++;
    outcome = requests_send(cluster_entry(), &request);
    client->requests_ended++;
    json_decref(outcome.json);
    return outcome.was_repeated;
}

/* ---- Items with times ---- */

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

void writes_add_item(struct client *client, int64_t time_ms)
{
    const int place = (int)(client->item_count % (size_t)client->series);
    const int64_t series = series_at(client, place, time_ms);

    model_add(client, series, time_ms, kind_of(client)->draw_weight(client));
}

void writes_send_added(struct client *client)
{
    const size_t first_item = client->item_count - (size_t)client->series;
    struct post post;

    kind_of(client)->encode(client, first_item, &post);
    model_end_write(client, first_item, send_change(client, post_request(&post, client->tenant)));
    tide_buf_deinit(&post.body);
}

void writes_send_batch(struct client *client, int64_t time_ms)
{
    for (int place = 0; place < client->series; place++)
        writes_add_item(client, time_ms);
    writes_send_added(client);
}

bool writes_delete(struct client *client, const struct deletion *deletion)
{
    const struct url url = kind_of(client)->deletion_url(client, deletion);
    bool was_repeated;

    sim_log("%s sends %s", client->tenant, url.text);
    model_begin_deletion(client, client->item_count, deletion);
    was_repeated = send_change(client, (struct request){.method = "POST", .path = url.text});
    model_end_deletion(client, client->item_count);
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
