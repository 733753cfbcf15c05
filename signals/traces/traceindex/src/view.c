/* Views, and the updates that make the index agree with a catalog. Queries and the background
 * thread update in the same way, so a query never depends on that thread. */
#include "index_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* In the background, the next tenant gets its turn after blocks with this many fragments. */
#define TURN_FRAGMENTS 100000u

/* ---- Listing ---- */

struct listing {
    struct tide_traces_index_view *view;
    struct tide_slice tenant;
};

static void list_block(void *context, const struct tide_block_entry *entry)
{
    const struct listing *listing = context;
    struct tide_traces_index_view *view = listing->view;
    const char *name = tide_arena_printf(view->names, "%.*s", TIDE_SLICE_ARGS(entry->name));
    struct tide_indexed_block block = {.entry = *entry};

    block.entry.tenant = listing->tenant;
    block.entry.name.ptr = (const uint8_t *)name;
    if (name != NULL && tide_mem_grow((void **)&view->blocks, &view->block_capacity,
                                      view->block_count + 1, sizeof(block)) == TIDE_OK)
        view->blocks[view->block_count++] = block;
    else
        view->failed = true;
}

static void list_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct tide_traces_index_view *view = ((const struct listing *)context)->view;
    struct tide_slice ids;

    if (tombstone->matcher_count > 0) /* It asks compactions to sample. */
        return;
    ids = tide_arena_copy(view->names, tombstone->item_ids);
    if (ids.len == tombstone->item_ids.len &&
        tide_mem_grow((void **)&view->tombstones, &view->tombstone_capacity,
                      view->tombstone_count + 1, sizeof(*tombstone)) == TIDE_OK)
        view->tombstones[view->tombstone_count++] =
            (struct tide_tombstone){.index = tombstone->index,
                                    .min_ms = tombstone->min_ms,
                                    .max_ms = tombstone->max_ms,
                                    .item_ids = ids};
    else
        view->failed = true;
}

static enum tide_err list(const struct tide_traces_catalog *catalog, struct tide_slice tenant,
                          struct tide_traces_index_view *view)
{
    struct listing listing = {view, tenant};

    if (view->names == NULL && (view->names = tide_arena_new(0)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_arena_reset(view->names);
    view->block_count = view->tombstone_count = 0;
    catalog->list(catalog->context, tenant,
                  &(struct tide_catalog_sink){&listing, list_block, list_tombstone});
    return view->failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* A block keeps its entries when it moves to the cold store. */
static struct named_block *named_of(const struct block_set *set,
                                    const struct tide_block_entry *entry)
{
    struct tide_block_name room;

    return tide_map_get(&set->blocks, tide_block_name_is_cold(entry->name)
                                          ? tide_block_name_hot(entry->name, &room)
                                          : entry->name);
}

static bool needs_block(const struct tide_traces_catalog *catalog,
                        const struct tide_block_entry *entry)
{
    return catalog->end_ns == 0 ||
           tide_traces_block_is_near(entry, catalog->start_ns, catalog->end_ns);
}

/* Gives the listed blocks their numbers, or failures that are not due for a retry. Returns whether
 * each that is needed has one. */
static bool resolve_locked(struct tide_traces_index_view *view,
                           const struct tide_traces_catalog *catalog, const struct block_set *set)
{
    const int64_t now_ms = tide_clock_mono_ms();
    bool is_complete = true;

    view->ticket = ++view->index->last_ticket;
    for (size_t i = 0; i < view->block_count; i++) {
        struct tide_indexed_block *block = &view->blocks[i];
        const struct named_block *named = set == NULL ? NULL : named_of(set, &block->entry);

        block->number = named == NULL ? 0 : named->number;
        block->failure = named == NULL ? TIDE_OK : named->failure;
        if (block->number == 0 && needs_block(catalog, &block->entry) &&
            (block->failure == TIDE_OK || now_ms >= named->retry_ms))
            is_complete = false;
    }
    return is_complete;
}

/* ---- Updating ---- */

/* Gets the set for this thread alone. For a query, returns TIDE_END as soon as another thread has
 * added the blocks that it needs. */
static enum tide_err set_take(struct tide_traces_index_view *view,
                              const struct tide_traces_catalog *catalog, struct tide_slice tenant,
                              bool is_query, struct block_set **out)
{
    struct tide_traces_index *index = view->index;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&index->lock);
    view->ticket = 0; /* It will list the catalog again. */
    while (err == TIDE_OK &&
           (*out = tide__set_locked(index, catalog->shard, tenant, true)) != NULL &&
           (*out)->is_busy) {
        if (is_query && resolve_locked(view, catalog, *out)) {
            err = TIDE_END;
            break;
        }
        view->ticket = 0;
        err = tide__index_wait_locked(index);
    }
    if (err == TIDE_OK && *out == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        (*out)->is_busy = true;
    pthread_mutex_unlock(&index->lock);
    return err;
}

static void set_release_locked(struct tide_traces_index *index, struct block_set *set)
{
    TIDE_ASSERT(set->is_busy); /* Only the thread that took the set may free it. */
    set->is_busy = false;
    if (set->blocks.count == 0) {
        tide_map_clear(&set->blocks, NULL);
        tide_map_remove(&index->sets, &set->node);
        tide_mem_free(set);
    }
    pthread_cond_broadcast(&index->changed);
}

static enum tide_err retire_unlisted(struct tide_traces_index_view *view, struct block_set *set,
                                     struct tide_diag *diag)
{
    struct tide_traces_index *index = view->index;
    struct lsm_batch *batch = tide__lsm_batch_new();
    bool has_deleted = false;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(set->is_busy); /* So its blocks can be read without the lock. */
    TIDE_MAP_EACH (struct named_block, named, &set->blocks)
        named->is_listed = false;
    for (size_t i = 0; i < view->block_count; i++) {
        struct named_block *named = named_of(set, &view->blocks[i].entry);

        if (named != NULL)
            named->is_listed = true;
    }
    TIDE_MAP_EACH (struct named_block, named, &set->blocks) {
        const struct key key = tide__block_key(named->number);

        if (named->is_listed || named->number == 0)
            continue;
        tide__lsm_delete(batch, tide__key_view(&key));
        has_deleted = true;
    }
    if (has_deleted)
        err = tide__index_write(index, batch, diag);
    tide__lsm_batch_free(batch);
    if (err != TIDE_OK)
        return err;

    pthread_mutex_lock(&index->lock);
    TIDE_MAP_EACH (struct named_block, named, &set->blocks) {
        if (named->is_listed)
            continue;
        if (named->number != 0) {
            tide__number_retire_locked(index, named->number);
            set->digest -= tide__name_hash(named->node.key);
        }
        tide_map_remove(&set->blocks, &named->node);
        tide_mem_free(named);
    }
    pthread_mutex_unlock(&index->lock);
    return TIDE_OK;
}

static int newest_first(const void *a, const void *b)
{
    const int64_t x = ((const struct tide_indexed_block *)a)->entry.max_ms,
                  y = ((const struct tide_indexed_block *)b)->entry.max_ms;

    return (x < y) - (x > y);
}

/* Lists the catalog while it has the set, so that an older list never undoes a newer one. Unless
 * `more` is NULL, it takes only one turn, and sets *more if blocks may be left. */
static enum tide_err update(struct tide_traces_index_view *view,
                            const struct tide_traces_catalog *catalog, struct tide_slice tenant,
                            bool *more, struct tide_diag *diag)
{
    struct tide_traces_index *index = view->index;
    struct block_set *set = NULL;
    uint64_t fragments = 0;
    enum tide_err err = set_take(view, catalog, tenant, more == NULL, &set);

    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    err = list(catalog, tenant, view);
    if (err == TIDE_OK)
        err = retire_unlisted(view, set, diag);
    /* Most searches are for recent times. */
    tide_sort(view->blocks, view->block_count, sizeof(*view->blocks), newest_first);
    for (size_t i = 0; err == TIDE_OK && i < view->block_count; i++) {
        const struct tide_block_entry *entry = &view->blocks[i].entry;
        const struct named_block *named = named_of(set, entry);

        if (more != NULL && fragments >= TURN_FRAGMENTS) {
            *more = true;
            break;
        }
        if (!needs_block(catalog, entry))
            continue;
        fragments += named == NULL ? entry->series : 0;
        if (named == NULL || (named->number == 0 && tide_clock_mono_ms() >= named->retry_ms))
            err = tide__index_add_block(index, set, entry, diag);
    }
    pthread_mutex_lock(&index->lock);
    (void)resolve_locked(view, catalog, set);
    set_release_locked(index, set);
    pthread_mutex_unlock(&index->lock);
    return err;
}

/* ---- Views ---- */

static int by_number(const void *a, const void *b)
{
    const uint64_t x = ((const struct tide_indexed_block *)a)->number,
                   y = ((const struct tide_indexed_block *)b)->number;

    return (x > y) - (x < y);
}

enum tide_err tide_traces_index_view_open(struct tide_traces_index *index,
                                          const struct tide_traces_catalog *catalog,
                                          struct tide_slice tenant, enum tide_traces_index_use use,
                                          struct tide_traces_index_view *view,
                                          struct tide_diag *diag)
{
    const bool completes = use == TIDE_TRACES_INDEX_COMPLETE;
    bool is_complete;
    enum tide_err err;

    *view = (struct tide_traces_index_view){.index = NULL};
    err = list(catalog, tenant, view);
    if (err != TIDE_OK || view->block_count == 0 || use == TIDE_TRACES_INDEX_UNUSED)
        return err;
    err = tide__index_attach(index, view, completes ? diag : NULL);
    if (err != TIDE_OK)
        return err == TIDE_ERR_UNAVAILABLE && !completes ? TIDE_OK : err;
    view->seed = tide__tenant_seed(index, tenant);
    pthread_mutex_lock(&index->lock);
    is_complete =
        resolve_locked(view, catalog, tide__set_locked(index, catalog->shard, tenant, false));
    pthread_mutex_unlock(&index->lock);
    if (completes && !is_complete)
        err = update(view, catalog, tenant, NULL, diag);
    qsort(view->blocks, view->block_count, sizeof(*view->blocks), by_number);
    return err;
}

void tide_traces_index_view_close(struct tide_traces_index_view *view)
{
    tide__index_detach(view);
    tide_mem_free(view->blocks);
    tide_mem_free(view->tombstones);
    tide_arena_free(view->names);
    *view = (struct tide_traces_index_view){.index = NULL};
}

/* ---- All tenants of a shard ---- */

struct tenant {
    struct tide_map_node node;
    uint64_t difference; /* Between the digests of its blocks in the catalog and in the index. */
};

struct tenants {
    struct tide_map map;
    bool failed;
};

static void tenants_add(struct tenants *tenants, struct tide_slice name, uint64_t digest)
{
    struct tenant *tenant = tide_map_get(&tenants->map, name);

    if (tenant == NULL)
        tenant = tide_map_add(&tenants->map, name, sizeof(*tenant));
    if (tenant != NULL)
        tenant->difference += digest;
    tenants->failed = tenants->failed || tenant == NULL;
}

static void digest_block(void *context, const struct tide_block_entry *entry)
{
    struct tide_block_name room;

    tenants_add(context, entry->tenant, tide__name_hash(tide_block_name_hot(entry->name, &room)));
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context;
    (void)tombstone;
}

enum tide_err tide_traces_index_update(struct tide_traces_index *index,
                                       const struct tide_traces_catalog *catalog,
                                       struct tide_diag *diag)
{
    struct tide_traces_index_view view = {.index = NULL};
    struct tenants tenants = {.failed = false};
    enum tide_err err = TIDE_OK;
    bool is_needed, more = false;

    catalog->list(catalog->context, TIDE_SLICE(""),
                  &(struct tide_catalog_sink){&tenants, digest_block, skip_tombstone});
    pthread_mutex_lock(&index->lock);
    is_needed = tenants.map.count > 0 || index->state != INDEX_CLOSED;
    pthread_mutex_unlock(&index->lock);
    if (is_needed)
        err = tide__index_attach(index, &view, diag);
    pthread_mutex_lock(&index->lock);
    TIDE_MAP_EACH (struct block_set, set, &index->sets)
        if (view.index != NULL && set->shard == catalog->shard)
            tenants_add(&tenants, tide__set_tenant(set), 0 - set->digest);
    pthread_mutex_unlock(&index->lock);
    if (tenants.failed)
        err = TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (struct tenant, tenant, &tenants.map)
        if (err == TIDE_OK && view.index != NULL && tenant->difference != 0)
            err = update(&view, catalog, tenant->node.key, &more, diag);
    tide_traces_index_view_close(&view);
    tide_map_clear(&tenants.map, tide_mem_free);
    return err == TIDE_OK && more ? TIDE_ERR_BUSY : err;
}
