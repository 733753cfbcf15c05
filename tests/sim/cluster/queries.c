#include "queries.h"

#include "kinds/kinds.h"
#include "manifests.h"

#include "tide/base/assert.h"

#include <inttypes.h>
#include <stdlib.h>

/* Larger ranges are only checked by their sums. A query of logs returns at most 5,000 lines. */
#define LISTED_ITEMS_MAX 4000
#define HOUR_MS (SIM_HOUR / SIM_MS)

static int64_t expected_since_us;

void queries_expect_results(bool is_expected)
{
    expected_since_us = is_expected ? sim_now() : SIM_NEVER;
}

bool queries_results_are_expected(void)
{
    return expected_since_us != SIM_NEVER;
}

bool queries_were_expected_since(int64_t time_us)
{
    return time_us >= expected_since_us;
}

static bool is_selected(const struct query *query, const struct item *item)
{
    if (query->series >= 0 && item->series != query->series)
        return false;
    if (query->user != NULL && item->series != query->visible_series)
        return false;
    return query->client->kind == CLIENT_DASHBOARDS ||
           (item->time_ms > query->from_ms && item->time_ms <= query->to_ms);
}

static enum presence expectation(const struct query *query, const struct item *item)
{
    if (!is_selected(query, item))
        return ITEM_ABSENT;
    if (!query->ignores_retention && model_is_expired(query->client, item))
        return ITEM_UNCERTAIN;
    /* The WAL archive may still have what was deleted in a head. The operator has wanted it back.
     */
    if (query->machine == READER && item->presence == ITEM_ABSENT && item->was_undeleted)
        return ITEM_UNCERTAIN;
    if (item->presence == ITEM_ABSENT && item->changed_us < query->published_us)
        return ITEM_ABSENT;
    return model_expectation(item, query->since_us);
}

/* ---- Sums, which are pushed down to the ingesters ---- */

static void compare_sum(struct query query, int64_t found)
{
    const struct client *client = query.client;
    const struct item_kind *kind = kind_of(client);
    int64_t least = 0, most = 0;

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
             query.machine->name, kind->name, query.tenant, query.from_ms, query.to_ms, found,
             least, most, query.resolution == NULL ? "raw" : query.resolution);
}

/* Returns the query with the times that it was widened to. */
static struct query verify_sum(struct query query)
{
    const struct item_kind *kind = kind_of(query.client);
    int64_t found;

    if (kind->sum != NULL && kind->sum(&query, &found))
        compare_sum(query, found);
    return query;
}

/* Downsampled sums are exact for whole hours, but may lack the late samples in heads. */
static void verify_downsampled_sum(struct query query)
{
    if (!kind_of(query.client)->is_downsampled || query.client->retention_us != 0 ||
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

/* Returns for each item of the client whether the listing has it. The caller frees that. */
static bool *flags_of_found(const struct query *query)
{
    const size_t *indexes = (const void *)query->found.ptr;
    bool *found = calloc(query->client->item_count + 1, sizeof(*found));

    TIDE_ASSERT(found != NULL);
    for (size_t i = 0; i < query->found.len / sizeof(*indexes); i++) {
        if (found[indexes[i]])
            query_fail(query, indexes[i], "is there twice");
        found[indexes[i]] = true;
    }
    return found;
}

static void verify_items(struct query query)
{
    struct client *client = query.client;
    bool *found;

    if (!kind_of(client)->list(&query))
        return;
    found = flags_of_found(&query);
    for (size_t i = 0; i < client->item_count; i++) {
        struct item *item = &client->items[i];
        const enum presence expected = expectation(&query, item);

        if (expected == (found[i] ? ITEM_ABSENT : ITEM_PRESENT))
            query_fail(&query, i, found[i] ? "must not be there" : "is missing");
        if (query.teaches_model && is_selected(&query, item) && !model_is_expired(client, item))
            model_observe(item, found[i], query.since_us);
    }
    free(found);
    tide_buf_deinit(&query.found);
}

/* ---- Lists of series, which come from the indexes ---- */

/* An element of such a list is a set of labels, or the value of one. */
static int64_t series_of(const json_t *element)
{
    return json_whole_number(json_is_object(element) ? json_at(element, "id") : element);
}

static size_t times_listed(const json_t *list, int64_t series)
{
    size_t count = 0;

    EACH_ELEMENT (element, list)
        count += series_of(element) == series;
    return count;
}

static bool has_selected_item(const struct query *query, int64_t series)
{
    for (size_t i = 0; i < query->client->item_count; i++)
        if (query->client->items[i].series == series &&
            is_selected(query, &query->client->items[i]))
            return true;
    return false;
}

/* A list may still have a series whose items were deleted: see docs/reference/deletion.md. */
static void verify_series(struct query query)
{
    const struct client *client = query.client;
    const struct item_kind *kind = kind_of(client);
    json_t *response = kind->list_series == NULL ? NULL : kind->list_series(&query);
    const json_t *list = json_at(response, "data");

    if (response == NULL)
        return;
    for (size_t i = 0; i < client->item_count; i++)
        if (expectation(&query, &client->items[i]) == ITEM_PRESENT &&
            times_listed(list, client->items[i].series) != 1)
            query_fail(&query, i, "is in a series that is not listed once");
    EACH_ELEMENT (element, list)
        if (!client->deletes && !has_selected_item(&query, series_of(element)))
            sim_fail("wrong result at %s: series %" PRId64
                     " of %s is listed, but has no %s in (%" PRId64 ", %" PRId64 "]",
                     query.machine->name, series_of(element), query.tenant, kind->name,
                     query.from_ms, query.to_ms);
    json_decref(response);
}

/* ---- Choosing queries ---- */

/* Returns whether the items of a query are few and small enough to be listed. */
static bool can_list(const struct query *query, size_t count_max)
{
    size_t count = 0;

    for (size_t i = 0; i < query->client->item_count; i++)
        count += is_selected(query, &query->client->items[i]);
    return query->client->kind == CLIENT_DASHBOARDS ||
           (count <= count_max && query->client->padding_bytes < 1000);
}

static struct query query_between(struct client *client, int64_t from_ms, int64_t to_ms)
{
    return (struct query){.machine = cluster_entry(),
                          .tenant = client->tenant,
                          .client = client,
                          .from_ms = from_ms,
                          .to_ms = to_ms,
                          .series = -1,
                          .since_us = SIM_NEVER};
}

/* Leaves out what has expired, because downsampled data may stand in for it. */
static struct query query_of(struct client *client, int64_t min_ms, int64_t max_ms)
{
    const int64_t kept_ms = (sim_wall() - client->retention_us) / SIM_MS;
    struct query query = query_between(client, min_ms - 1, max_ms);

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

static void verify_in_random_way(struct query query)
{
    if (sim_one_in(2) || !can_list(&query, 300))
        verify_sum(query);
    else if (sim_one_in(5))
        verify_series(query);
    else
        verify_items(query);
}

void queries_verify_some(struct client *client, int64_t min_ms, int64_t max_ms)
{
    struct query query = query_of(client, min_ms, max_ms);
    const struct item *item = &client->items[sim_between(0, (int64_t)client->item_count - 1)];

    if (sim_one_in(4))
        query.series = (sim_one_in(2) ? item : &client->items[client->item_count - 1])->series;
    verify_in_random_way(query);
}

void queries_cache_sum(struct client *client, int64_t min_ms, int64_t max_ms,
                       struct cached_sum *out)
{
    struct query query = query_of(client, min_ms, max_ms);

    query.sum_url = &out->url;
    out->query = verify_sum(query);
}

bool queries_verify_cached(const struct cached_sum *cached)
{
    struct query query = cached->query;
    int64_t found;

    /* A part of the range may have expired meanwhile: see query_of(). */
    if (cached->url.text[0] == '\0' || query.client->retention_us != 0)
        return false;
    query.since_us = SIM_NEVER;
    query.sum_url = NULL;
    if (query_add_up(&query, &cached->url, &found))
        compare_sum(query, found);
    return true;
}

void queries_verify_restricted(struct client *client, const char *user, int64_t visible_series)
{
    struct query query = query_of_all(client);

    query.user = user;
    query.visible_series = visible_series;
    verify_in_random_way(query);
}

static void verify_in_each_way(struct query query)
{
    if (can_list(&query, LISTED_ITEMS_MAX))
        verify_items(query);
    verify_sum(query);
    verify_downsampled_sum(query);
}

void queries_verify_time(struct client *client, int64_t time_ms)
{
    const struct query query = query_of(client, time_ms, time_ms);

    verify_items(query);
    verify_series(query);
}

void queries_verify_all(struct client *client)
{
    struct query query = query_of_all(client);

    query.teaches_model = true;
    verify_in_each_way(query);
}

void queries_learn(struct client *client, int64_t time_ms)
{
    struct query query = query_of(client, time_ms, time_ms);

    query.teaches_model = true;
    verify_items(query);
}

void queries_verify_copy(const char *tenant, const char *copy, int64_t since_us,
                         int64_t restored_us)
{
    for (size_t i = 0; i < model_client_count; i++) {
        struct query query = query_of_all(&model_clients[i]);

        query.tenant = copy;
        query.since_us = since_us;
        query.restored_us = restored_us;
        if (strcmp(model_clients[i].tenant, tenant) == 0)
            verify_in_each_way(query);
    }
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
    struct query query = query_between(client, from_ms, to_ms);

    query.ignores_retention = true;
    verify_sum(query);
}

void queries_verify_expired(struct client *client, int64_t age_us)
{
    struct query query =
        query_between(client, client->items[0].time_ms - 1, (sim_wall() - age_us) / SIM_MS);
    int64_t found;

    TIDE_ASSERT(query.from_ms < query.to_ms);
    query.ignores_retention = true;
    if (kind_of(client)->sum(&query, &found) && found != 0)
        sim_fail("%s has items that are older than %" PRId64 " days", client->tenant,
                 age_us / SIM_DAY);
}
