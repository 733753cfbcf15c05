/* Keeps the blocks that rules read in the disk cache of each replica, so that alerts do not depend
 * on the bucket (docs/design/bucket-reads.md). With tiering, it keeps all of `tiering.after`. */
#include "blocks_private.h"
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/waiter.h"
#include "tide/object/migration.h"

#include <stdio.h>

/* No page stays in the cache for over a week, so those that have left are fetched this often. */
#define FETCH_MS INT64_C(86400000)
/* If the cache lacks room, blocks of this age come first, and then those of FACTOR times that. */
#define FIRST_AGE_MS INT64_C(43200000)
#define AGE_FACTOR 2
#define RETRY_MS 5000
/* A round waits so long for further changes, since a flush publishes many shards. */
#define GATHER_MS 100

struct recent_block {
    struct tide_map_node node; /* By its name. */
    uint64_t bytes;
    /* Until then it counts as fetched. If a full disk evicts it, fetching it at once would never
     * end. It is by tide_clock_mono_ms(). */
    int64_t fetched_until_ms;
};

struct search {
    enum tide_signal_id signal;
    int64_t keep_ms;
    uint64_t room_bytes;
    struct tide_map found;
};

bool tide__block_is_recent(const struct tide_block_entry *entry, int64_t keep_ms)
{
    return (keep_ms > 0 && entry->max_ms >= tide_clock_wall_ms() - keep_ms) ||
           (entry->signal != TIDE_SIGNAL_TRACES && tide__time_is_recent(entry->max_ms));
}

static void search_shard(void *context, const struct shard_state *state)
{
    struct search *search = context;

    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);
        struct recent_block *block;

        if (entry->signal != search->signal || entry->bytes > search->room_bytes ||
            !tide__block_is_recent(entry, search->keep_ms) ||
            tide_map_get(&search->found, entry->name) != NULL)
            continue;
        block = tide_map_add(&search->found, entry->name, sizeof(*block));
        if (block == NULL)
            return; /* The next round finds it. */
        block->bytes = entry->bytes;
        search->room_bytes -= entry->bytes;
    }
}

/* Metrics come first, because logs and traces are larger. */
static void search_shards(struct tide_ingester *ingester, struct search *search)
{
    for (search->signal = 0; search->signal < TIDE_SIGNALS; search->signal++)
        for (uint32_t i = 0; search->room_bytes > 0 && i < ingester->shard_count; i++) {
            struct tide_shard *shard = tide__shard_use(ingester, i);
            struct shard_state *state;

            if (shard == NULL)
                continue;
            state = tide__shard_state(shard);
            tide__state_read(state, search_shard, search);
            tide__state_unref(state);
            tide__shard_release(shard);
        }
}

/* Returns the recent blocks that fit. */
static struct tide_map find_blocks(struct tide_ingester *ingester, uint64_t room_bytes)
{
    const int64_t keep_ms = tide_objects_keep_ms(ingester->options.objects);
    struct search search = {.room_bytes = room_bytes};

    search_shards(ingester, &search);
    while (search.keep_ms < keep_ms) {
        search.keep_ms =
            tide_min_i64(keep_ms, tide_max_i64(FIRST_AGE_MS, AGE_FACTOR * search.keep_ms));
        search_shards(ingester, &search);
    }
    return search.found;
}

/* The pages are marked as used so often, so that queries of old data do not evict them. */
static int64_t round_ms(struct tide_ingester *ingester)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const int64_t interval_ms = desired->options.cache_interval_ms;

    tide__desired_settings_unref(desired);
    return interval_ms;
}

static enum tide_err check_stop(const void *context, bool)
{
    const struct recent_blocks *recent = context;

    return tide_worker_stopping(recent->worker) ? TIDE_ERR_CANCELED : TIDE_OK;
}

static int64_t turn(void *context)
{
    struct tide_ingester *ingester = context;
    struct recent_blocks *recent = &ingester->blocks->recent;
    struct tide_objects *objects = ingester->options.objects;
    const uint64_t room_bytes = objects == NULL ? 0 : tide_objects_keep_bytes_max(objects);
    struct tide_map found;
    bool has_all = true;

    if (recent->worker == NULL)
        return TIDE_WORKER_IDLE;
    if (room_bytes == 0) /* A migration may give it another store. */
        return tide_max_i64(round_ms(ingester), RETRY_MS);
    if (tide_idle_check() == 0)
        tide_worker_sleep(recent->worker, GATHER_MS);
    found = find_blocks(ingester, room_bytes);
    (void)tide_waiter_set((struct tide_waiter){.check = check_stop, .context = recent});
    TIDE_MAP_EACH (struct recent_block, block, &found) {
        const struct recent_block *before = tide_map_get(&recent->blocks, block->node.key);
        const bool was_fetched = before != NULL && tide_clock_mono_ms() < before->fetched_until_ms;
        struct tide_block_name name;

        snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->node.key));
        const enum tide_err err =
            tide_objects_keep(objects, name.text, block->bytes,
                              was_fetched ? TIDE_KEEP_FROM_NOWHERE : TIDE_KEEP_FROM_STORE, NULL);

        /* No retry helps with a block that is missing or damaged. */
        if (was_fetched)
            block->fetched_until_ms = before->fetched_until_ms;
        else if (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT)
            block->fetched_until_ms = tide_clock_mono_ms() + FETCH_MS;
        else
            has_all = false;
    }
    tide_map_clear(&recent->blocks, tide_mem_free);
    recent->blocks = found;
    return has_all ? round_ms(ingester) : RETRY_MS;
}

enum tide_err tide__recent_blocks_start(struct tide_ingester *ingester)
{
    struct tide_worker *worker = NULL;
    const enum tide_err err = tide_worker_new(turn, ingester, 1, &worker);

    ingester->blocks->recent.worker = worker;
    tide_worker_watch(worker, "caches recent blocks");
    tide_worker_wake(worker);
    return err;
}

void tide__recent_blocks_stop(struct tide_ingester *ingester)
{
    tide_worker_stop(ingester->blocks->recent.worker);
}
