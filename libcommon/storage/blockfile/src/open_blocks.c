/* Open blocks, by name. An open block is a small header. It stays open for later queries, because
 * opening takes a request to the object store, and its cached pages go with it. */
#include "tide/blockfile/open_blocks.h"

#include "file/file_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/waiter.h"
#include "tide/base/worker.h"
#include "tide/object/migration.h"
#include "tide/signal/block_name.h"

#include <pthread.h>

/* Unused blocks are closed while the open ones take more than the size of the page cache divided by
 * this. */
#define CACHE_PART 4u
/* Open blocks are checked for deleted files this often. */
#define DELETED_MS 1000
/* The same while there are no queries. */
#define IDLE_MS 5000
/* How long a query retries if blocks are missing from the object store. */
#define MISSED_MS_MAX 2000
#define CONDITIONS 256u

TIDE_GAUGE(open_count, "tide_blockstore_open_blocks", "", "Blocks currently open for queries.");
TIDE_GAUGE(open_bytes, "tide_blockstore_open_bytes", "",
           "Memory used by the headers of open blocks.");
TIDE_COUNTER(opened, "tide_blockstore_blocks_opened_total", "", "Blocks opened for queries.");
TIDE_COUNTER(failures, "tide_blockstore_open_failures_total", "",
             "Failed attempts to open a block.");

struct item {
    struct tide_map_node node;
    struct tide_blockfile *block; /* NULL: it is being opened. */
    int64_t begun_ms;             /* When opening began, by tide_clock_mono_ms(). */
    uint64_t generation;          /* The object store had this generation when opening began. */
    uint64_t bytes;
    struct item *next_closed;
};

struct tide_open_blocks {
    const struct tide_block_format *format;
    struct tide_objects *objects;
    struct tide_block_cache *cache;
    struct tide_memory_cache reclaimable; /* Lets the memory budget shrink the cache. */
    uint64_t bytes_max;
    struct tide_worker *trimmer;

    pthread_mutex_t lock; /* A leaf: guards all below. */
    /* A block was opened, or has failed. By a hash of its name, so that few threads wake. */
    pthread_cond_t opened[CONDITIONS];
    uint64_t bytes;
    struct tide_map items; /* By name, least recently used first. */
    struct item *stale;    /* Removed from items; the next trim frees them. */
    int64_t deleted_ms;    /* The next check for deleted files. */
};

static int64_t trim_turn(void *context)
{
    tide_open_blocks_trim(context);
    return IDLE_MS;
}

static uint64_t cached_bytes(void *cache)
{
    return tide_block_cache_bytes(cache);
}

static void shrink_cache(void *cache, uint64_t bytes_max)
{
    tide_block_cache_shrink(cache, bytes_max);
}

enum tide_err tide_open_blocks_new(const struct tide_block_format *format,
                                   struct tide_objects *objects, uint64_t cache_bytes_max,
                                   struct tide_open_blocks **out)
{
    struct tide_open_blocks *blocks = tide_mem_new(sizeof(*blocks));
    enum tide_err err;

    if (blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_block_cache_new(cache_bytes_max, &blocks->cache);
    if (err != TIDE_OK) {
        tide_mem_free(blocks);
        return err;
    }
    blocks->reclaimable = (struct tide_memory_cache){
        .bytes = cached_bytes, .shrink = shrink_cache, .context = blocks->cache};
    tide_memory_cache_add(&blocks->reclaimable);
    blocks->format = format;
    blocks->objects = objects;
    blocks->bytes_max = cache_bytes_max / CACHE_PART;
    pthread_mutex_init(&blocks->lock, NULL);
    for (size_t i = 0; i < CONDITIONS; i++)
        tide_cond_init(&blocks->opened[i]);
    tide_metrics_register("tide_blockstore_");
    err = tide_worker_new(trim_turn, blocks, 1, &blocks->trimmer);
    if (err != TIDE_OK) {
        tide_open_blocks_free(blocks);
        return err;
    }
    *out = blocks;
    return TIDE_OK;
}

/* Removes an item. The caller frees it without the lock. */
static void item_unlink_locked(struct tide_open_blocks *blocks, struct item *item)
{
    tide_map_remove(&blocks->items, &item->node);
    blocks->bytes -= item->bytes;
    tide_metric_add(&open_count, -1);
    tide_metric_add(&open_bytes, -(int64_t)item->bytes);
}

static void item_free(void *entry)
{
    struct item *item = entry;

    tide_blockfile_unref(item->block);
    tide_mem_free(item);
}

static void items_free(struct item *first)
{
    for (struct item *next; first != NULL; first = next) {
        next = first->next_closed;
        item_free(first);
    }
}

/* Looks an item up. One that was opened before the object store changed is removed, because the
 * store that it reads may be gone. */
static struct item *item_get_locked(struct tide_open_blocks *blocks, struct tide_slice name)
{
    struct item *item = tide_map_get(&blocks->items, name);

    if (item == NULL || item->block == NULL ||
        item->generation == tide_objects_generation(blocks->objects))
        return item;
    item_unlink_locked(blocks, item);
    item->next_closed = blocks->stale;
    blocks->stale = item;
    return NULL;
}

void tide_open_blocks_free(struct tide_open_blocks *blocks)
{
    if (blocks == NULL)
        return;
    tide_memory_cache_remove(&blocks->reclaimable);
    tide_worker_free(blocks->trimmer);
    TIDE_MAP_EACH (struct item, item, &blocks->items) {
        item_unlink_locked(blocks, item);
        item_free(item);
    }
    items_free(blocks->stale);
    tide_block_cache_free(blocks->cache);
    for (size_t i = 0; i < CONDITIONS; i++)
        pthread_cond_destroy(&blocks->opened[i]);
    pthread_mutex_destroy(&blocks->lock);
    tide_mem_free(blocks);
}

static bool is_full(const struct tide_open_blocks *blocks)
{
    return blocks->bytes > blocks->bytes_max || blocks->items.count > tide_knobs.open_blocks_max;
}

/* Returns whether anyone but the cache has a reference. */
static bool is_shared(const struct tide_blockfile *block)
{
    return atomic_load_explicit(&block->refs, memory_order_acquire) > 1;
}

static bool is_deleted(const struct tide_blockfile *block)
{
    return block->blob.is_deleted != NULL && block->blob.is_deleted(block->blob.context);
}

/* Closes the least recently used blocks first. Files that were deleted after a compaction take disk
 * space until they are closed. */
void tide_open_blocks_trim(struct tide_open_blocks *blocks)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct item *closed;
    bool checks_deleted;

    pthread_mutex_lock(&blocks->lock);
    closed = blocks->stale;
    blocks->stale = NULL;
    checks_deleted = now_ms >= blocks->deleted_ms;
    if (checks_deleted)
        blocks->deleted_ms = now_ms + DELETED_MS;
    TIDE_MAP_EACH (struct item, item, &blocks->items) {
        if (!checks_deleted && !is_full(blocks))
            break;
        if (item->block == NULL || is_shared(item->block) ||
            (!is_full(blocks) && !is_deleted(item->block)))
            continue;
        item_unlink_locked(blocks, item);
        item->next_closed = closed;
        closed = item;
    }
    pthread_mutex_unlock(&blocks->lock);
    items_free(closed);
}

static bool may_be_in_bucket(const struct tide_open_blocks *blocks, struct tide_slice name)
{
    return tide_objects_is_cold(blocks->objects, name) ||
           (tide_objects_is_remote(blocks->objects) && !tide_objects_is_peerstore(blocks->objects));
}

static enum tide_err open_one(struct tide_open_blocks *blocks, const struct tide_block_entry *entry,
                              struct tide_blockfile **out, struct tide_diag *diag)
{
    struct tide_blob blob;
    enum tide_err err = tide_objects_get_sized(blocks->objects, (const char *)entry->name.ptr,
                                               entry->bytes, &blob, diag);

    if (err == TIDE_OK)
        err = tide_blockfile_open(blocks->format, &blob, entry, blocks->cache, out, diag);
    if (err == TIDE_OK)
        (*out)->is_in_bucket = blob.remote && may_be_in_bucket(blocks, entry->name);
    tide_metric_add(err == TIDE_OK ? &opened : &failures, 1);
    return err;
}

static struct tide_blockfile *item_use_locked(struct tide_open_blocks *blocks, struct item *item)
{
    tide_map_touch(&blocks->items, &item->node);
    return tide_blockfile_ref(item->block);
}

struct tide_blockfile *tide_open_blocks_find(struct tide_open_blocks *blocks,
                                             struct tide_slice name)
{
    struct tide_blockfile *found = NULL;
    struct item *item;

    pthread_mutex_lock(&blocks->lock);
    item = item_get_locked(blocks, name);
    if (item != NULL && item->block != NULL)
        found = item_use_locked(blocks, item);
    pthread_mutex_unlock(&blocks->lock);
    return found;
}

static pthread_cond_t *opened_of(struct tide_open_blocks *blocks, struct tide_slice name)
{
    return &blocks->opened[tide_hash64(name, 0) % CONDITIONS];
}

/* Opens the block of a new item. Removes the item if that fails. */
static enum tide_err item_open(struct tide_open_blocks *blocks, struct item *item,
                               const struct tide_block_entry *entry, struct tide_blockfile **out,
                               struct tide_diag *diag)
{
    struct tide_blockfile *block = NULL;
    enum tide_err err = open_one(blocks, entry, &block, diag);

    pthread_mutex_lock(&blocks->lock);
    if (err == TIDE_OK) {
        item->bytes = block->memory_bytes;
        blocks->bytes += item->bytes;
        tide_metric_add(&open_bytes, (int64_t)item->bytes);
        item->block = block;
        *out = tide_blockfile_ref(block);
    } else {
        item_unlink_locked(blocks, item);
    }
    pthread_cond_broadcast(opened_of(blocks, entry->name));
    pthread_mutex_unlock(&blocks->lock);
    if (err != TIDE_OK)
        tide_mem_free(item);
    return err;
}

enum tide_err tide_open_blocks_get(struct tide_open_blocks *blocks,
                                   const struct tide_block_entry *entry,
                                   struct tide_blockfile **out, struct tide_diag *diag)
{
    const struct tide_slice name = entry->name;
    struct item *item;

    pthread_mutex_lock(&blocks->lock);
    /* Another thread is opening it. */
    while ((item = item_get_locked(blocks, name)) != NULL && item->block == NULL) {
        const bool stalled = tide__file_has_stalled(item->begun_ms);
        enum tide_err err;

        pthread_mutex_unlock(&blocks->lock);
        if (may_be_in_bucket(blocks, name))
            tide_waiter_yield();
        err = tide_waiter_check(stalled);
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "still waiting for the object store");
        pthread_mutex_lock(&blocks->lock);
        item = tide_map_get(&blocks->items, name);
        if (item != NULL && item->block == NULL)
            tide_cond_wait_until(opened_of(blocks, name), &blocks->lock,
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
        item->generation = tide_objects_generation(blocks->objects);
        tide_metric_add(&open_count, 1);
    }
    pthread_mutex_unlock(&blocks->lock);
    return item == NULL ? TIDE_ERR_NO_MEMORY : item_open(blocks, item, entry, out, diag);
}

/* ---- Failures ---- */

/* Returns whether the block caused the error, not the call. */
static bool is_of_block(enum tide_err err)
{
    return err != TIDE_ERR_NO_MEMORY && err != TIDE_ERR_LIMIT && err != TIDE_ERR_TIMEOUT &&
           err != TIDE_ERR_CANCELED;
}

/* Returns the error for a missing block. At first the query should retry, because the block may
 * have been replaced by now. Later the error says that blocks are lost or their folder is not
 * mounted, which further retries would not change. */
static enum tide_err block_missed(struct tide_query_limits *limits)
{
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t first_ms = 0;

    if (limits == NULL ||
        atomic_compare_exchange_strong(&limits->block_missed_ms, &first_ms, now_ms))
        return TIDE_ERR_UNAVAILABLE;
    return now_ms - first_ms < MISSED_MS_MAX ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_IO;
}

enum tide_err tide_block_failure(const struct tide_block_entry *entry, enum tide_err err,
                                 const char *why, struct tide_query_limits *limits,
                                 struct tide_diag *diag)
{
    struct tide_diag text = {""};

    if (err == TIDE_ERR_NOT_FOUND)
        err = block_missed(limits);
    tide_diag_set(&text, "block %.*s of tenant %.*s, shard %u: %s", TIDE_SLICE_ARGS(entry->name),
                  TIDE_SLICE_ARGS(entry->tenant), (unsigned)entry->shard,
                  why[0] != '\0' ? why : tide_err_text(err));
    if (!is_of_block(err) || limits == NULL || limits->missing == NULL)
        return tide_diag_err(diag, err, "%s", text.text);
    limits->missing(limits->missing_context, entry->shard, err, text.text);
    return TIDE_OK;
}
