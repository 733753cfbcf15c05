#include "workload.h"

#include "queries.h"
#include "workloads/workloads.h"
#include "writes.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

#define POLL_US (100 * SIM_MS)
#define LAST_BATCHES 8
#define CHANGES_PER_DELETION 20
#define PARTITION_MS (2 * SIM_HOUR / SIM_MS)

/* What the writing thread of a client remembers. */
struct writer {
    struct client *client;
    /* The times of the deletions that were repeated. An attempt that is still on its way would
     * delete late samples there, so none are written. */
    struct tide_buf avoided; /* struct deletion */
    int64_t first_uid;       /* Dashboards below it are left alone, for the same reason. */
    bool must_delete, is_deleting;
};

static struct writer writers[CLIENTS_MAX];
static bool holds_deletions, holds_changes;

static int64_t random_time_ms(const struct client *client)
{
    /* Half of the choices fall on the oldest items, which are far apart, and are in blocks. */
    const int64_t count = (int64_t)client->item_count, oldest = 16 * (int64_t)client->series;

    return client->items[sim_between(0, (sim_one_in(2) && oldest < count ? oldest : count) - 1)]
        .time_ms;
}

/* Returns the oldest time of the last batches. A running flush may have deferred its items. */
static int64_t just_written_time_ms(const struct client *client)
{
    const size_t count = LAST_BATCHES * (size_t)client->series;
    int64_t time_ms = INT64_MAX;

    for (size_t i = tide_excess_u64(client->item_count, count); i < client->item_count; i++)
        time_ms = tide_min_i64(time_ms, client->items[i].time_ms);
    return time_ms;
}

/* Returns the millisecond before or after an item, which is mostly the last one. */
static int64_t neighbour_time_ms(const struct client *client)
{
    const int64_t time_ms =
        sim_one_in(3) ? random_time_ms(client) : client->items[client->item_count - 1].time_ms;

    return time_ms + (sim_one_in(3) ? -1 : 1);
}

/* ---- Changes ---- */

static bool is_free(const struct writer *writer, int64_t time_ms)
{
    const struct deletion *avoided = (const void *)writer->avoided.ptr;

    for (size_t i = 0; i < writer->avoided.len / sizeof(*avoided); i++)
        if (time_ms >= avoided[i].min_ms && time_ms <= avoided[i].max_ms)
            return false;
    for (size_t i = 0; i < writer->client->item_count; i++)
        if (writer->client->items[i].time_ms == time_ms)
            return false;
    return true;
}

/* Returns the present time, or now and then an earlier one: in the heads, or among the blocks. */
static int64_t next_time_ms(const struct writer *writer)
{
    const struct client *client = writer->client;
    const int64_t now_ms = (sim_wall() - client->lag_us) / SIM_MS;
    int64_t late_ms;

    if (client->late_us == 0 || !sim_one_in(6))
        return now_ms;
    late_ms = (sim_one_in(2) ? now_ms : random_time_ms(client)) - sim_between(1, 10000);
    if (sim_one_in(4)) /* Flushes cut at the edges of partitions. */
        late_ms -= late_ms % PARTITION_MS + sim_between(0, 1);
    else if (sim_one_in(4)) /* Many ranges in a head begin or end beside an item. */
        late_ms = tide_min_i64(now_ms, neighbour_time_ms(client));
    return now_ms - late_ms < client->late_us / SIM_MS && is_free(writer, late_ms) ? late_ms
                                                                                   : now_ms;
}

/* Returns how far a deletion reaches beyond its item. Often the item is just at its edge. */
static int64_t random_reach_ms(int64_t span_ms)
{
    return sim_one_in(3) ? 0 : sim_between(0, span_ms);
}

/* Deletes around a random item: mostly its series, and for a second or up to a few days. */
static void delete_items(struct writer *writer)
{
    struct client *client = writer->client;
    const int64_t time_ms = sim_one_in(3) ? just_written_time_ms(client) : random_time_ms(client);
    const int64_t now_ms = sim_wall() / SIM_MS;
    const int64_t span_ms = sim_one_in(3) ? 2 * SIM_DAY / SIM_MS : 10000;
    struct cached_sum cached = {0};
    struct deletion deletion = {-1, time_ms - random_reach_ms(span_ms),
                                time_ms + random_reach_ms(span_ms)};

    if (deletion.max_ms >= now_ms)
        deletion.max_ms = now_ms - 1;
    if (deletion.min_ms > deletion.max_ms)
        deletion.min_ms = deletion.max_ms;
    for (size_t i = 0; span_ms > 10000 && i < client->item_count; i++)
        if (client->items[i].time_ms == time_ms && (deletion.series < 0 || sim_one_in(2)))
            deletion.series = client->items[i].series;
    if (client->choices > 0 && sim_one_in(3)) /* Without blocks, even its head is removed. */
        deletion = (struct deletion){-1, now_ms - 100 * SIM_DAY / SIM_MS, now_ms - 1};
    if (sim_one_in(2))
        queries_cache_sum(client, deletion.min_ms, deletion.max_ms, &cached);
    if (writes_delete(client, &deletion))
        tide_buf_add(&writer->avoided, &deletion, sizeof(deletion));
    if (!queries_verify_cached(&cached))
        queries_verify_some(client, deletion.min_ms, deletion.max_ms);
}

/* In some batches each item has a time of its own, so only a part of a push is late. */
static void write_items(struct writer *writer)
{
    struct client *client = writer->client;
    const int64_t began_us = sim_now();
    const bool has_one_time = !sim_one_in(4);
    struct cached_sum cached = {0};
    int64_t time_ms = next_time_ms(writer);

    if (time_ms < (sim_wall() - client->lag_us) / SIM_MS ? sim_one_in(3) : sim_one_in(16))
        queries_cache_sum(client, time_ms - random_reach_ms(10000),
                          time_ms + random_reach_ms(10000), &cached);
    if (holds_changes || sim_now() - began_us > SIM_SECOND) /* The time may be too old by now. */
        return;
    for (int place = 0; place < client->series; place++)
        writes_add_item(client, has_one_time || place == 0 ? time_ms : next_time_ms(writer));
    writes_send_added(client);
    if (!queries_verify_cached(&cached) && sim_one_in(2)) /* A stale read is most likely now. */
        queries_verify_some(client, time_ms, time_ms);
}

static void change_dashboard(struct writer *writer)
{
    struct client *client = writer->client;
    const int64_t uid = writer->first_uid + sim_between(0, client->series - 1);
    const bool deletes = sim_one_in(4);
    bool was_repeated = deletes && writes_delete_dashboard(client, uid);

    /* An older copy of the disks may say that there is no such dashboard, and adopt it later. */
    if (!deletes || !queries_results_are_expected())
        was_repeated |= writes_put_dashboard(client, uid);
    if (was_repeated)
        writer->first_uid += client->series;
}

static void change(struct writer *writer)
{
    struct client *client = writer->client;
    const bool is_dashboards = client->kind == CLIENT_DASHBOARDS;
    const int rarity =
        client->changes_per_deletion != 0 ? client->changes_per_deletion : CHANGES_PER_DELETION;
    const bool deletes =
        is_dashboards || writer->must_delete || (client->deletes && sim_one_in(rarity));

    if (deletes && !holds_deletions) {
        writer->is_deleting = true;
        (is_dashboards ? change_dashboard : delete_items)(writer);
        writer->is_deleting = writer->must_delete = false;
    } else if (!is_dashboards) {
        write_items(writer);
    }
}

/* ---- Threads ---- */

static void *write_forever(void *context)
{
    for (struct writer *writer = context;;) {
        sim_sleep(sim_between(2 * SIM_MS, 2 * writer->client->interval_us));
        if (!holds_changes)
            change(writer);
    }
    return context;
}

static void *query_forever(void *context)
{
    for (struct client *client = context;;) {
        int64_t time_ms;

        sim_sleep(sim_between(0, 8 * client->interval_us));
        time_ms = random_time_ms(client);
        queries_verify_some(client, time_ms, sim_one_in(2) ? time_ms : sim_wall() / SIM_MS);
    }
    return context;
}

struct client *workload_add(struct client client, int64_t history_us, int history_batches)
{
    struct writer *writer = &writers[model_client_count];

    TIDE_ASSERT(model_client_count < CLIENTS_MAX && history_batches > 0);
    writer->client = model_add_client(client);
    for (int left = history_batches; left > 0; left--) {
        if (client.kind == CLIENT_DASHBOARDS)
            (void)writes_put_dashboard(writer->client, writer->first_uid++);
        else
            writes_send_batch(writer->client,
                              (sim_wall() - history_us / history_batches * left) / SIM_MS);
    }
    sim_spawn(write_forever, writer);
    sim_spawn(query_forever, writer->client);
    return writer->client;
}

void workload_hold_deletions(bool is_held)
{
    holds_deletions = is_held;
    for (size_t i = 0; is_held && i < model_client_count; i++)
        while (writers[i].is_deleting)
            sim_sleep(POLL_US);
}

void workload_hold_changes(bool is_held)
{
    holds_changes = is_held;
}

bool workload_holds_changes(void)
{
    return holds_changes;
}

void workload_await_deletions(void)
{
    TIDE_ASSERT(!holds_deletions);
    for (size_t i = 0; i < model_client_count; i++)
        writers[i].must_delete = model_clients[i].deletes;
    for (size_t i = 0; i < model_client_count; i++)
        while (writers[i].must_delete)
            sim_sleep(POLL_US);
}

void workload_verify(void)
{
    for (size_t i = 0; i < model_client_count; i++) {
        struct client *client = &model_clients[i];

        for (const int64_t begun = client->requests_begun; client->requests_ended < begun;)
            sim_sleep(POLL_US);
        queries_verify_all(client);
    }
    workloads_verify();
}
