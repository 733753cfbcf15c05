#include "model.h"

#include "kinds/kinds.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* A request that has failed may still take effect for this long, for example after a pause. */
#define REPEATED_US (3 * SIM_MINUTE)
/* A shard's uptime advances in steps, and each suspension is one. So a mark may seem older. */
#define UPTIME_ERROR_US (40 * SIM_MINUTE)
/* A disaster counts up to three times. */
#define LOSSES_MAX 8

#define EACH_ITEM(item)                                                                            \
    for (struct client *owner = model_clients; owner < model_clients + model_client_count;         \
         owner++)                                                                                  \
        for (struct item *item = owner->items; item < owner->items + owner->item_count; item++)

struct client model_clients[CLIENTS_MAX];
size_t model_client_count;
static int64_t stored_since_us, published_since_us, deletion_delay_us;
/* The changes between these times were only on disks that are gone. */
static struct {
    int64_t from_us, to_us;
} losses[LOSSES_MAX];
static int loss_count;
static int64_t cloned_us = SIM_NEVER;

struct client *model_add_client(struct client client)
{
    TIDE_ASSERT(model_client_count < CLIENTS_MAX);
    model_clients[model_client_count] = client;
    return &model_clients[model_client_count++];
}

static void set(struct item *item, enum presence presence)
{
    item->presence = presence;
    item->changed_us = sim_now();
}

/* Gives up all that is known about an item. */
static void forget(struct item *item)
{
    set(item, ITEM_UNCERTAIN);
    item->stored_us = SIM_NEVER;
    item->restorable_us = 0;
}

enum presence model_expectation(const struct item *item, int64_t since_us)
{
    return item->changed_us >= since_us ? ITEM_UNCERTAIN : item->presence;
}

bool model_is_expired(const struct client *client, const struct item *item)
{
    /* The second is for the error of the clocks. */
    return client->retention_us != 0 &&
           item->time_ms * SIM_MS < sim_wall() + SIM_SECOND - client->retention_us;
}

/* ---- Requests of a client ---- */

void model_add(struct client *client, int64_t series, int64_t time_ms, int64_t weight)
{
    if (tide_mem_grow((void **)&client->items, &client->item_capacity, client->item_count + 1,
                      sizeof(struct item)) != TIDE_OK)
        sim_fail("out of memory");
    client->items[client->item_count++] = (struct item){.time_ms = time_ms,
                                                        .series = series,
                                                        .weight = weight,
                                                        .stored_us = SIM_NEVER,
                                                        .is_in_request = true};
}

static void end_write(struct client *client, size_t first, enum presence presence,
                      bool was_repeated)
{
    for (size_t i = first; i < client->item_count; i++) {
        struct item *item = &client->items[i];

        set(item, presence);
        item->is_in_request = false;
        item->repeated_us = was_repeated ? sim_now() + REPEATED_US : 0;
    }
}

void model_end_write(struct client *client, size_t first, bool was_repeated)
{
    end_write(client, first, ITEM_PRESENT, was_repeated);
}

void model_end_rejected_write(struct client *client, size_t first, bool was_repeated)
{
    end_write(client, first, ITEM_UNCERTAIN, was_repeated);
}

void model_end_refused_write(struct client *client, size_t first)
{
    end_write(client, first, ITEM_ABSENT, false);
}

void model_begin_deletion(struct client *client, size_t count, const struct deletion *deletion)
{
    for (struct item *item = client->items; item < client->items + count; item++) {
        if (item->time_ms < deletion->min_ms || item->time_ms > deletion->max_ms ||
            (deletion->series >= 0 && item->series != deletion->series) ||
            item->presence == ITEM_ABSENT)
            continue;
        /* A deletion by ids misses an item that only the WAL archive has. */
        if (item->presence == ITEM_PRESENT || kind_of(client)->is_metric)
            item->was_undeleted = false;
        if (item->presence == ITEM_PRESENT)
            item->restorable_us = sim_now() + deletion_delay_us - UPTIME_ERROR_US;
        item->was_deleted = client->kind != CLIENT_DASHBOARDS;
        item->is_in_request = true;
        set(item, ITEM_UNCERTAIN);
    }
}

void model_end_deletion(struct client *client, size_t count)
{
    for (struct item *item = client->items; item < client->items + count; item++) {
        if (!item->is_in_request)
            continue;
        item->is_in_request = false;
        if (item->changed_us < item->repeated_us)
            forget(item);
        else
            set(item, ITEM_ABSENT);
    }
}

void model_observe(struct item *item, bool is_present, int64_t since_us)
{
    if (item->presence == ITEM_UNCERTAIN && !item->is_in_request && item->changed_us < since_us &&
        item->repeated_us < since_us)
        set(item, is_present ? ITEM_PRESENT : ITEM_ABSENT);
}

/* ---- The installation ---- */

void model_store(int64_t since_us)
{
    stored_since_us = since_us;
    EACH_ITEM (item)
        if (model_expectation(item, since_us) == ITEM_PRESENT && item->stored_us == SIM_NEVER)
            item->stored_us = sim_now();
}

int64_t model_stored_since(void)
{
    return stored_since_us;
}

void model_publish_deletions(int64_t since_us)
{
    published_since_us = since_us;
}

int64_t model_published_since(void)
{
    return published_since_us;
}

void model_set_deletion_delay(int64_t delay_us)
{
    deletion_delay_us = delay_us;
}

void model_begin_undelete(void)
{
    EACH_ITEM (item)
        /* An item that was lost with the disks may be in an older block, which comes back, too. */
        if (item->presence != ITEM_PRESENT && owner->kind != CLIENT_DASHBOARDS)
            set(item, ITEM_UNCERTAIN);
}

void model_end_undelete(void)
{
    EACH_ITEM (item) {
        if (!item->was_deleted || item->presence == ITEM_PRESENT)
            continue;
        item->was_undeleted = sim_now() >= item->restorable_us;
        if (sim_now() < item->restorable_us)
            set(item, ITEM_PRESENT);
        else
            forget(item);
        item->restorable_us = 0;
    }
}

void model_forget_restorable(void)
{
    EACH_ITEM (item)
        item->restorable_us = 0;
}

void model_undelete_expired(struct client *client)
{
    for (struct item *item = client->items; item < client->items + client->item_count; item++) {
        /* An earlier undelete may have been lost with the disks, so that queries have found its
         * items absent. Nobody has deleted those, and this one rightly brings them back. */
        const bool stays_absent = item->was_deleted || loss_count == 0;

        if (!model_is_expired(client, item) || (item->presence == ITEM_ABSENT && stays_absent))
            continue;
        if (item->stored_us == SIM_NEVER)
            forget(item);
        item->changed_us = sim_now();
    }
    client->retention_us = 0;
}

static bool is_in_store(const struct item *item)
{
    return item->changed_us < stored_since_us ||
           model_expectation(item, published_since_us) == ITEM_ABSENT;
}

/* The other changes reach the store in manifests. */
static bool is_archived(const struct client *client, const struct item *item, int64_t archived_us)
{
    return client->kind != CLIENT_DASHBOARDS && !item->was_deleted &&
           model_expectation(item, archived_us) == ITEM_PRESENT;
}

static void note_loss(int64_t archived_us)
{
    TIDE_ASSERT(loss_count < LOSSES_MAX);
    losses[loss_count].from_us = archived_us > stored_since_us ? archived_us : stored_since_us;
    losses[loss_count++].to_us = sim_now();
    /* The WAL archive may still have what was deleted in a head. The operator has wanted it back.
     */
    EACH_ITEM (item)
        if (item->presence == ITEM_ABSENT && item->was_undeleted)
            forget(item);
}

int model_loss_count(void)
{
    return loss_count;
}

bool model_may_have_lost(int64_t from_us, int64_t to_us)
{
    for (int i = 0; i < loss_count; i++)
        if (from_us <= losses[i].to_us && to_us >= losses[i].from_us)
            return true;
    return false;
}

void model_clone(void)
{
    cloned_us = sim_now();
}

bool model_was_cloned(int64_t from_us, int64_t to_us)
{
    return from_us <= cloned_us && cloned_us <= to_us;
}

void model_lose_disks(int64_t archived_us)
{
    note_loss(archived_us);
    EACH_ITEM (item)
        if (!is_in_store(item) && !is_archived(owner, item, archived_us))
            forget(item);
}

void model_roll_back(int64_t snapshot_us, int64_t archived_us, bool gets_late_writes)
{
    note_loss(0);
    EACH_ITEM (item) {
        /* The heads keep all from the time of such a write on, even if it was deleted since. */
        const bool was_on_disks = gets_late_writes && item->stored_us >= snapshot_us;
        const bool may_be_back = item->presence != ITEM_PRESENT && was_on_disks;

        if (item->changed_us >= snapshot_us && (!is_in_store(item) || may_be_back) &&
            !is_archived(owner, item, archived_us))
            forget(item);
    }
}
