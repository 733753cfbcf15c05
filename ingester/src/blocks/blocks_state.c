#include "blocks_state_private.h"

#include "tide/base/mem.h"

const size_t tide__blocks_part_bytes = sizeof(struct blocks_part);

static void wake_size_retention(struct tide_ingester *ingester)
{
    tide_worker_wake(ingester->blocks->sizes.worker);
}

static void wake_recent_blocks(const struct tide_ingester *ingester)
{
    tide_worker_wake(ingester->blocks->recent.worker);
}

enum tide_err tide__blocks_new(struct tide_ingester *ingester)
{
    ingester->blocks = tide_mem_new(sizeof(*ingester->blocks));
    if (ingester->blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&ingester->blocks->sizes.lock, NULL);
    pthread_mutex_init(&ingester->blocks->census.lock, NULL);
    ingester->listeners.evicting = tide__census_note_eviction;
    ingester->listeners.retention_applied = wake_size_retention;
    ingester->listeners.blocks_changed = wake_recent_blocks;
    return TIDE_OK;
}

void tide__blocks_free(struct tide_ingester *ingester)
{
    struct blocks_state *blocks = ingester->blocks;

    if (blocks == NULL)
        return;
    tide_worker_free(blocks->recent.worker);
    tide_map_clear(&blocks->recent.blocks, tide_mem_free);
    tide_worker_free(blocks->sizes.worker);
    tide_map_clear(&blocks->sizes.tenant_sizes, tide_mem_free);
    pthread_mutex_destroy(&blocks->sizes.lock);
    pthread_mutex_destroy(&blocks->census.lock);
    tide_mem_free(blocks);
}
