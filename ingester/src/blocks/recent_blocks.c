/* Keeps the blocks that rules read in the disk cache of each replica, so that alerts do not depend
 * on the bucket (docs/design/bucket-reads.md). */
#include "blocks_private.h"
#include "blocks_state_private.h"

#include "tide/base/mem.h"
#include "tide/base/waiter.h"
#include "tide/object/migration.h"

#include <stdio.h>

/* Their pages are marked as used this often, so that queries of old data do not evict them. */
#define ROUND_MS 60000
#define RETRY_MS 5000
/* A round waits so long for further changes, since a flush publishes many shards. */
#define GATHER_MS 100

struct recent_block {
    struct tide_map_node node; /* By its name. */
    uint64_t bytes;
    /* It has been in the cache. If a full disk evicts it, fetching it again would never end. */
    bool is_fetched;
};

struct search {
    enum tide_signal_id signal;
    uint64_t room_bytes;
    struct tide_map found;
};

bool tide__block_is_recent(const struct tide_block_entry *entry)
{
    return entry->signal != TIDE_SIGNAL_TRACES && tide__time_is_recent(entry->max_ms);
}

static void search_shard(void *context, const struct shard_state *state)
{
    struct search *search = context;

    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);
        struct recent_block *block;

        if (entry->signal != search->signal || entry->bytes > search->room_bytes ||
            !tide__block_is_recent(entry) || tide_map_get(&search->found, entry->name) != NULL)
            continue;
        block = tide_map_add(&search->found, entry->name, sizeof(*block));
        if (block == NULL)
            return; /* The next round finds it. */
        block->bytes = entry->bytes;
        search->room_bytes -= entry->bytes;
    }
}

/* Returns the recent blocks that fit. Metrics come first, because logs are larger. */
static struct tide_map find_blocks(struct tide_ingester *ingester, uint64_t room_bytes)
{
    static const enum tide_signal_id signals[] = {TIDE_SIGNAL_METRICS, TIDE_SIGNAL_LOGS};
    struct search search = {.room_bytes = room_bytes};

    for (size_t k = 0; k < sizeof(signals) / sizeof(signals[0]); k++)
        for (uint32_t i = 0; search.room_bytes > 0 && i < ingester->shard_count; i++) {
            struct tide_shard *shard = tide__shard_use(ingester, i);
            struct shard_state *state;

            if (shard == NULL)
                continue;
            state = tide__shard_state(shard);
            search.signal = signals[k];
            tide__state_read(state, search_shard, &search);
            tide__state_unref(state);
            tide__shard_release(shard);
        }
    return search.found;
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

    if (room_bytes == 0 || recent->worker == NULL)
        return TIDE_WORKER_IDLE;
    tide_worker_sleep(recent->worker, GATHER_MS);
    found = find_blocks(ingester, room_bytes);
    (void)tide_waiter_set((struct tide_waiter){.check = check_stop, .context = recent});
    TIDE_MAP_EACH (struct recent_block, block, &found) {
        const struct recent_block *before = tide_map_get(&recent->blocks, block->node.key);
        const bool was_fetched = before != NULL && before->is_fetched;
        struct tide_block_name name;

        snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->node.key));
        const enum tide_err err =
            tide_objects_keep(objects, name.text, block->bytes,
                              was_fetched ? TIDE_KEEP_FROM_NOWHERE : TIDE_KEEP_FROM_STORE, NULL);

        /* No retry helps with a block that is missing or damaged. */
        block->is_fetched =
            was_fetched || err == TIDE_OK || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT;
        has_all = has_all && block->is_fetched;
    }
    tide_map_clear(&recent->blocks, tide_mem_free);
    recent->blocks = found;
    return has_all ? ROUND_MS : RETRY_MS;
}

enum tide_err tide__recent_blocks_start(struct tide_ingester *ingester)
{
    struct tide_worker *worker = NULL;
    const enum tide_err err = tide_worker_new(turn, ingester, 1, &worker);

    ingester->blocks->recent.worker = worker;
    tide_worker_wake(worker);
    return err;
}

void tide__recent_blocks_stop(struct tide_ingester *ingester)
{
    tide_worker_stop(ingester->blocks->recent.worker);
}
