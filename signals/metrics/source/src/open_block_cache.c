/* Open blocks, by name. An open block is a small header. It stays open for later queries, because
 * opening takes a request to the object store, and its cached pages go with it. */
#include "storage_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/waiter.h"

#include <pthread.h>

/* Unused blocks are closed while more than this many are open, or while the open ones take more
 * than the size of the page cache divided by this. */
#define OPEN_MAX 16384u
#define CACHE_PART 4u
/* Open blocks are checked for deleted files this often. */
#define DELETED_MS 1000

TIDE_GAUGE(open_count, "tide_blockstore_open_blocks", "", "Blocks currently open for queries.");
TIDE_GAUGE(open_bytes, "tide_blockstore_open_bytes", "",
           "Memory used by the headers of open blocks.");
TIDE_COUNTER(opened, "tide_blockstore_blocks_opened_total", "", "Blocks opened for queries.");
TIDE_COUNTER(failures, "tide_blockstore_open_failures_total", "",
             "Failed attempts to open a block.");

struct item {
    struct tide_map_node node;
    struct tide_block *block; /* NULL: it is being opened. */
    int64_t begun_ms;         /* When opening began, by tide_clock_mono_ms(). */
    uint64_t bytes;
    struct item *next_closed;
};

struct tide__open_blocks {
    struct tide_objects *objects;
    struct tide_block_cache *cache;
    uint64_t bytes_max;

    pthread_mutex_t lock;  /* A leaf: guards all below. */
    pthread_cond_t opened; /* Or failed. */
    uint64_t bytes;
    struct tide_map items; /* By name, least recently used first. */
    int64_t deleted_ms;    /* The next check for deleted files. */
};

enum tide_err tide__open_blocks_new(struct tide_objects *objects, uint64_t cache_bytes_max,
                                    struct tide__open_blocks **out)
{
    struct tide__open_blocks *blocks = tide_mem_new(sizeof(*blocks));
    enum tide_err err;

    if (blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_block_cache_new(cache_bytes_max, &blocks->cache);
    if (err != TIDE_OK) {
        tide_mem_free(blocks);
        return err;
    }
    blocks->objects = objects;
    blocks->bytes_max = cache_bytes_max / CACHE_PART;
    pthread_mutex_init(&blocks->lock, NULL);
    tide_cond_init(&blocks->opened);
    tide_metrics_register("tide_blockstore_");
    *out = blocks;
    return TIDE_OK;
}

/* Removes an item. The caller frees it without the lock. */
static void item_unlink_locked(struct tide__open_blocks *blocks, struct item *item)
{
    tide_map_remove(&blocks->items, &item->node);
    blocks->bytes -= item->bytes;
    tide_metric_add(&open_count, -1);
    tide_metric_add(&open_bytes, -(int64_t)item->bytes);
}

static void item_free(void *entry)
{
    struct item *item = entry;

    tide_block_unref(item->block);
    tide_mem_free(item);
}

void tide__open_blocks_free(struct tide__open_blocks *blocks)
{
    if (blocks == NULL)
        return;
    TIDE_MAP_EACH (struct item, item, &blocks->items) {
        item_unlink_locked(blocks, item);
        item_free(item);
    }
    tide_block_cache_free(blocks->cache);
    pthread_cond_destroy(&blocks->opened);
    pthread_mutex_destroy(&blocks->lock);
    tide_mem_free(blocks);
}

static bool is_full(const struct tide__open_blocks *blocks)
{
    return blocks->bytes > blocks->bytes_max || blocks->items.count > OPEN_MAX;
}

/* Closes the least recently used blocks first. Files that were deleted after a compaction take disk
 * space until they are closed. */
void tide__open_blocks_trim(struct tide__open_blocks *blocks)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct item *closed = NULL;
    bool checks_deleted;

    pthread_mutex_lock(&blocks->lock);
    checks_deleted = now_ms >= blocks->deleted_ms;
    if (checks_deleted)
        blocks->deleted_ms = now_ms + DELETED_MS;
    TIDE_MAP_EACH (struct item, item, &blocks->items) {
        if (!checks_deleted && !is_full(blocks))
            break;
        if (item->block == NULL || tide_block_is_shared(item->block) ||
            (!is_full(blocks) && !tide_block_is_deleted(item->block)))
            continue;
        item_unlink_locked(blocks, item);
        item->next_closed = closed;
        closed = item;
    }
    pthread_mutex_unlock(&blocks->lock);
    for (struct item *next; closed != NULL; closed = next) {
        next = closed->next_closed;
        item_free(closed);
    }
}

static enum tide_err open_one(struct tide__open_blocks *blocks,
                              const struct tide_block_entry *entry, struct tide_block **out,
                              struct tide_diag *diag)
{
    struct tide_blob blob;
    enum tide_err err = tide_objects_get_sized(blocks->objects, (const char *)entry->name.ptr,
                                               entry->bytes, &blob, diag);

    if (err == TIDE_OK)
        err = tide_block_open_entry(&blob, entry, blocks->cache, out, diag);
    tide_metric_add(err == TIDE_OK ? &opened : &failures, 1);
    return err;
}

static struct tide_block *item_use_locked(struct tide__open_blocks *blocks, struct item *item)
{
    tide_map_touch(&blocks->items, &item->node);
    return tide_block_ref(item->block);
}

struct tide_block *tide__open_blocks_find(struct tide__open_blocks *blocks, struct tide_slice name)
{
    struct tide_block *found = NULL;
    struct item *item;

    pthread_mutex_lock(&blocks->lock);
    item = tide_map_get(&blocks->items, name);
    if (item != NULL && item->block != NULL)
        found = item_use_locked(blocks, item);
    pthread_mutex_unlock(&blocks->lock);
    return found;
}

/* Opens the block of a new item. Removes the item if that fails. */
static enum tide_err item_open(struct tide__open_blocks *blocks, struct item *item,
                               const struct tide_block_entry *entry, struct tide_block **out,
                               struct tide_diag *diag)
{
    struct tide_block *block = NULL;
    enum tide_err err = open_one(blocks, entry, &block, diag);

    pthread_mutex_lock(&blocks->lock);
    if (err == TIDE_OK) {
        item->bytes = tide_block_memory_bytes(block);
        blocks->bytes += item->bytes;
        tide_metric_add(&open_bytes, (int64_t)item->bytes);
        item->block = block;
        *out = tide_block_ref(block);
    } else {
        item_unlink_locked(blocks, item);
    }
    pthread_cond_broadcast(&blocks->opened);
    pthread_mutex_unlock(&blocks->lock);
    if (err != TIDE_OK)
        tide_mem_free(item);
    return err;
}

enum tide_err tide__open_blocks_get(struct tide__open_blocks *blocks,
                                    const struct tide_block_entry *entry, struct tide_block **out,
                                    struct tide_diag *diag)
{
    const struct tide_slice name = entry->name;
    struct item *item;

    pthread_mutex_lock(&blocks->lock);
    /* Another thread is opening it. */
    while ((item = tide_map_get(&blocks->items, name)) != NULL && item->block == NULL) {
        const bool stalled = tide_clock_mono_ms() - item->begun_ms >= TIDE_WAITER_STALL_MS;
        enum tide_err err;

        pthread_mutex_unlock(&blocks->lock);
        err = tide_waiter_check(stalled);
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "still waiting for the object store");
        pthread_mutex_lock(&blocks->lock);
        item = tide_map_get(&blocks->items, name);
        if (item != NULL && item->block == NULL)
            tide_cond_wait_until(&blocks->opened, &blocks->lock,
                                 tide_clock_mono_ms() + TIDE_WAITER_POLL_MS);
    }
    if (item != NULL) {
        *out = item_use_locked(blocks, item);
        pthread_mutex_unlock(&blocks->lock);
        return TIDE_OK;
    }
    item = tide_map_add(&blocks->items, name, sizeof(*item));
    if (item != NULL) {
        item->begun_ms = tide_clock_mono_ms();
        tide_metric_add(&open_count, 1);
    }
    pthread_mutex_unlock(&blocks->lock);
    return item == NULL ? TIDE_ERR_NO_MEMORY : item_open(blocks, item, entry, out, diag);
}
