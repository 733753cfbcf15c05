#include "queries.h"

#include "manifests.h"
#include "requests.h"

#include "tide/base/assert.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Larger ranges are only checked by their sums. A query of logs returns at most 5,000 lines. */
#define LISTED_ITEMS_MAX 4000
#define HOUR_MS (SIM_HOUR / SIM_MS)

/* A query of the items with from_ms < timestamp <= to_ms. */
struct query {
    struct sim_machine *machine;
    struct client *client;
    int64_t from_ms, to_ms;
    int64_t since_us;       /* See model.h. Sending the query lowers it to the time of that. */
    int64_t published_us;   /* For a reader: the deletions before this time are in its manifests. */
    const char *resolution; /* Of the downsampled data that a sum may use. NULL: none. */
    bool ignores_retention;
    bool teaches_model;
};

static const char *const item_names[] = {
    [CLIENT_SAMPLES] = "sample", [CLIENT_LINES] = "line", [CLIENT_DASHBOARDS] = "dashboard"};
static int64_t expected_since_us;

void queries_expect_results(bool is_expected)
{
    expected_since_us = is_expected ? sim_now() : SIM_NEVER;
}

bool queries_results_are_expected(void)
{
    return expected_since_us != SIM_NEVER;
}

static bool is_selected(const struct query *query, const struct item *item)
{
    return query->client->kind == CLIENT_DASHBOARDS ||
           (item->time_ms > query->from_ms && item->time_ms <= query->to_ms);
}

static enum presence expectation(const struct query *query, const struct item *item)
{
    if (!is_selected(query, item))
        return ITEM_ABSENT;
    if (!query->ignores_retention && model_is_expired(query->client, item))
        return ITEM_UNCERTAIN;
    if (item->presence == ITEM_ABSENT && item->changed_us < query->published_us)
        return ITEM_ABSENT;
    return model_expectation(item, query->since_us);
}

/* Returns the response, which the caller owns, or NULL if it is not to be compared. */
static json_t *send_query(struct query *query, const char *path)
{
    const struct request request = {.tenant = query->client->tenant, .path = path};
    const struct outcome outcome = requests_send(query->machine, &request);

    if (outcome.sent_us < query->since_us)
        query->since_us = outcome.sent_us;
    if (query->machine == READER || outcome.sent_us >= expected_since_us)
        return outcome.json;
    json_decref(outcome.json);
    return NULL;
}

static const json_t *result_of(const json_t *response)
{
    return json_object_get(json_object_get(response, "data"), "result");
}

/* Returns the number with which a string begins, or 0 for NULL. */
static int64_t number_in(const json_t *string)
{
    return string == NULL ? 0 : atoll(json_string_value(string));
}

/* ---- Sums, which are pushed down to the ingesters ---- */

/* Returns false if the result is not to be compared. */
static bool query_sum(struct query *query, int64_t *out)
{
    const int64_t range_ms = query->to_ms - query->from_ms;
    json_t *response;
    char path[256];

    if (query->client->kind == CLIENT_LINES)
        snprintf(path, sizeof(path),
                 "/loki/api/v1/query?query=sum(bytes_over_time({job=\"m\"}[%" PRId64
                 "ms]))&time=%" PRId64 "000000",
                 range_ms, query->to_ms);
    else
        snprintf(path, sizeof(path),
                 "/api/v1/query?query=sum(sum_over_time(m[%" PRId64 "ms]))&time=%" PRId64
                 ".%03d&max_source_resolution=%s",
                 range_ms, query->to_ms / 1000, (int)(query->to_ms % 1000),
                 query->resolution == NULL ? "0" : query->resolution);
    response = send_query(query, path);
    if (response == NULL)
        return false;
    *out = number_in(
        json_array_get(json_object_get(json_array_get(result_of(response), 0), "value"), 1));
    json_decref(response);
    return true;
}

static void verify_sum(struct query query)
{
    const struct client *client = query.client;
    int64_t found, least = 0, most = 0;

    if (client->kind == CLIENT_DASHBOARDS || !query_sum(&query, &found))
        return;
    for (size_t i = 0; i < client->item_count; i++) {
        const enum presence expected = expectation(&query, &client->items[i]);

        least += expected == ITEM_PRESENT ? client->items[i].weight : 0;
        most += expected != ITEM_ABSENT ? client->items[i].weight : 0;
    }
    if (found >= least && found <= most)
        return;
    manifests_print();
    sim_fail("wrong result at %s: the %ss of %s in (%" PRId64 ", %" PRId64 "] add up to %" PRId64
             ", not %" PRId64 " to %" PRId64 " (resolution %s)",
             query.machine->name, item_names[client->kind], client->tenant, query.from_ms,
             query.to_ms, found, least, most, query.resolution == NULL ? "raw" : query.resolution);
}

/* Downsampled sums are exact for whole hours, but may lack the late samples in heads. */
static void verify_downsampled_sum(struct query query)
{
    if (query.client->kind != CLIENT_SAMPLES || query.client->retention_us != 0 ||
        model_stored_since() == 0)
        return;
    query.resolution = sim_one_in(2) ? "5m" : "1h";
    query.from_ms -= query.from_ms % HOUR_MS;
    query.to_ms += HOUR_MS - query.to_ms % HOUR_MS;
    if (model_stored_since() < query.since_us)
        query.since_us = model_stored_since();
    verify_sum(query);
}

/* ---- Single items, which take another path, through the querier ---- */

static _Noreturn void fail_for_item(const struct query *query, size_t index, const char *what)
{
    const struct item *item = &query->client->items[index];

    manifests_print();
    sim_fail("wrong result at %s: %s %zu of %s %s; series %" PRId64 ", time %" PRId64
             ", last changed at %.3f",
             query->machine->name, item_names[query->client->kind], index, query->client->tenant,
             what, item->series, item->time_ms, (double)item->changed_us / SIM_SECOND);
}

/* Checks that an item of a response was written like this, and notes it in found[]. */
static void note_found(const struct query *query, int64_t index, const struct item *as_found,
                       bool *found)
{
    const struct item *item;

    if (index < 0 || (size_t)index >= query->client->item_count)
        sim_fail("wrong result: %s has an item that was never written", query->client->tenant);
    item = &query->client->items[index];
    if (item->series != as_found->series || item->time_ms != as_found->time_ms ||
        item->weight != as_found->weight)
        fail_for_item(query, (size_t)index, "has another series, time or value");
    if (found[index])
        fail_for_item(query, (size_t)index, "is there twice");
    found[index] = true;
}

static void note_series(const struct query *query, const json_t *series, bool *found)
{
    const bool is_lines = query->client->kind == CLIENT_LINES;
    const json_t *labels = json_object_get(series, is_lines ? "stream" : "metric");
    const json_t *points = json_object_get(series, "values");

    for (size_t i = 0; i < json_array_size(points); i++) {
        const json_t *time = json_array_get(json_array_get(points, i), 0);
        const json_t *value = json_array_get(json_array_get(points, i), 1);
        struct item item = {.series = number_in(json_object_get(labels, "id"))};

        if (is_lines) {
            item.time_ms = number_in(time) / 1000000;
            item.weight = (int64_t)json_string_length(value);
        } else {
            item.time_ms = (int64_t)(json_number_value(time) * 1000 + 0.5);
            item.weight = number_in(value);
        }
        note_found(query, is_lines ? number_in(value) : item.weight / VALUES_PER_ITEM, &item,
                   found);
    }
}

static void note_response(const struct query *query, const json_t *response, bool *found)
{
    const json_t *dashboards = json_object_get(response, "data");

    for (size_t i = 0; i < json_array_size(result_of(response)); i++)
        note_series(query, json_array_get(result_of(response), i), found);
    for (size_t i = 0; i < json_array_size(dashboards); i++) {
        const json_t *dashboard = json_array_get(dashboards, i);
        const struct item item = {.series = number_in(json_object_get(dashboard, "uid"))};

        note_found(query, number_in(json_object_get(dashboard, "title")), &item, found);
    }
}

static json_t *query_items(struct query *query)
{
    char path[256] = "/api/v1/dashboards";

    if (query->client->kind == CLIENT_LINES)
        snprintf(path, sizeof(path),
                 "/loki/api/v1/query_range?query={job=\"m\"}&limit=5000&start=%" PRId64
                 "000000&end=%" PRId64 "000000",
                 query->from_ms + 1, query->to_ms + 1);
    else if (query->client->kind == CLIENT_SAMPLES)
        snprintf(path, sizeof(path), "/api/v1/query?query=m[%" PRId64 "ms]&time=%" PRId64 ".%03d",
                 query->to_ms - query->from_ms, query->to_ms / 1000, (int)(query->to_ms % 1000));
    return send_query(query, path);
}

static void verify_items(struct query query)
{
    json_t *response = query_items(&query);
    struct client *client = query.client;
    bool *found;

    if (response == NULL)
        return;
    found = calloc(client->item_count + 1, sizeof(*found));
    TIDE_ASSERT(found != NULL);
    note_response(&query, response, found);
    for (size_t i = 0; i < client->item_count; i++) {
        struct item *item = &client->items[i];
        const enum presence expected = expectation(&query, item);

        if (expected == (found[i] ? ITEM_ABSENT : ITEM_PRESENT))
            fail_for_item(&query, i, found[i] ? "must not be there" : "is missing");
        if (query.teaches_model && is_selected(&query, item) && !model_is_expired(client, item))
            model_observe(item, found[i], query.since_us);
    }
    free(found);
    json_decref(response);
}

/* Returns whether the items of a query are few and small enough to be listed. */
static bool can_list(const struct query *query, size_t count_max)
{
    size_t count = 0;

    for (size_t i = 0; i < query->client->item_count; i++)
        count += is_selected(query, &query->client->items[i]);
    return query->client->kind == CLIENT_DASHBOARDS ||
           (count <= count_max && query->client->padding_bytes < 1000);
}

/* ---- Choosing queries ---- */

/* Leaves out what has expired, because downsampled data may stand in for it. */
static struct query query_of(struct client *client, int64_t min_ms, int64_t max_ms)
{
    const int64_t kept_ms = (sim_wall() - client->retention_us) / SIM_MS;
    struct query query = {cluster_entry(), client, min_ms - 1, max_ms, .since_us = SIM_NEVER};

    if (client->retention_us != 0 && query.from_ms < kept_ms)
        query.from_ms = kept_ms;
    if (query.to_ms <= query.from_ms)
        query.to_ms = query.from_ms + 1;
    return query;
}

static struct query query_of_all(struct client *client)
{
    int64_t min_ms = sim_wall() / SIM_MS;

    for (size_t i = 0; i < client->item_count; i++)
        if (client->items[i].time_ms < min_ms)
            min_ms = client->items[i].time_ms;
    return query_of(client, min_ms, sim_wall() / SIM_MS);
}

void queries_verify_some(struct client *client, int64_t min_ms, int64_t max_ms)
{
    const struct query query = query_of(client, min_ms, max_ms);

    if (sim_one_in(2) && can_list(&query, 300))
        verify_items(query);
    else
        verify_sum(query);
}

static void verify_in_each_way(struct query query)
{
    if (can_list(&query, LISTED_ITEMS_MAX))
        verify_items(query);
    verify_sum(query);
    verify_downsampled_sum(query);
}

void queries_verify_all(struct client *client)
{
    struct query query = query_of_all(client);

    query.teaches_model = true;
    verify_in_each_way(query);
}

void queries_verify_reader(int64_t stored_since_us, int64_t published_since_us)
{
    for (size_t i = 0; i < model_client_count; i++) {
        struct query query = query_of_all(&model_clients[i]);

        query.machine = READER;
        query.since_us = stored_since_us;
        query.published_us = published_since_us;
        verify_in_each_way(query);
    }
}

void queries_verify_range(struct client *client, int64_t from_ms, int64_t to_ms)
{
    verify_sum((struct query){cluster_entry(), client, from_ms, to_ms, .since_us = SIM_NEVER,
                              .ignores_retention = true});
}

void queries_verify_expired(struct client *client, int64_t age_us)
{
    struct query query = {cluster_entry(), client, client->items[0].time_ms - 1,
                          (sim_wall() - age_us) / SIM_MS, .since_us = SIM_NEVER};
    int64_t found;

    TIDE_ASSERT(query.from_ms < query.to_ms);
    if (query_sum(&query, &found) && found != 0)
        sim_fail("%s has items that are older than %" PRId64 " days", client->tenant,
                 age_us / SIM_DAY);
}
