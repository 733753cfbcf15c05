/* Views, and the updates that make the index agree with a catalog. */
#include "index_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* The next tenant gets its turn after blocks with this many fragments. */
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

/* ---- Updating ---- */

static enum tide_err retire_unlisted(struct tide_traces_index_view *view, struct block_set *set,
                                     struct tide_diag *diag)
{
    struct tide_traces_index *index = view->index;
    struct lsm_batch *batch = tide__lsm_batch_new();
    bool has_deleted = false;
    enum tide_err err = TIDE_OK;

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

/* Takes one turn for a tenant, and sets *more if blocks may be left. */
static enum tide_err update(struct tide_traces_index_view *view,
                            const struct tide_traces_catalog *catalog, struct tide_slice tenant,
                            bool *more, struct tide_diag *diag)
{
    struct tide_traces_index *index = view->index;
    struct block_set *set;
    uint64_t fragments = 0;
    enum tide_err err;

    pthread_mutex_lock(&index->lock);
    set = tide__set_locked(index, catalog->shard, tenant, true);
    pthread_mutex_unlock(&index->lock);
    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = list(catalog, tenant, view);
    if (err == TIDE_OK)
        err = retire_unlisted(view, set, diag);
    /* Most searches are for recent times. */
    tide_sort(view->blocks, view->block_count, sizeof(*view->blocks), newest_first);
    for (size_t i = 0; err == TIDE_OK && i < view->block_count; i++) {
        const struct tide_block_entry *entry = &view->blocks[i].entry;
        const struct named_block *named = named_of(set, entry);

        if (fragments >= TURN_FRAGMENTS) {
            *more = true;
            break;
        }
        fragments += named == NULL ? entry->series : 0;
        if (named == NULL || (named->number == 0 && tide_clock_mono_ms() >= named->retry_ms))
            err = tide__index_add_block(index, set, entry, diag);
    }
    pthread_mutex_lock(&index->lock);
    if (set->blocks.count == 0) {
        tide_map_clear(&set->blocks, NULL);
        tide_map_remove(&index->sets, &set->node);
        tide_mem_free(set);
    }
    pthread_mutex_unlock(&index->lock);
    return err;
}

/* ---- Views ---- */

/* Gives the listed blocks their numbers. */
static void resolve_locked(struct tide_traces_index_view *view, const struct block_set *set)
{
    view->ticket = ++view->index->last_ticket;
    for (size_t i = 0; set != NULL && i < view->block_count; i++) {
        const struct named_block *named = named_of(set, &view->blocks[i].entry);

        view->blocks[i].number = named == NULL ? 0 : named->number;
        view->indexed_count += view->blocks[i].number != 0;
    }
}

/* The number 0 wraps around, and so comes last. */
static int by_number(const void *a, const void *b)
{
    const uint64_t x = ((const struct tide_indexed_block *)a)->number - 1,
                   y = ((const struct tide_indexed_block *)b)->number - 1;

    return (x > y) - (x < y);
}

/* Two copies of a shard may each move one block to the cold store, under names of their own, and an
 * adoption or an undelete can then make both live. They have one number, so their traces are not
 * marked as split, and would count twice. This keeps the one that fewer tombstones apply to. */
static void drop_copies(struct tide_traces_index_view *view)
{
    size_t kept = 0;

    for (size_t i = 0; i < view->block_count; i++) {
        const struct tide_indexed_block block = view->blocks[i];

        if (kept == 0 || block.number == 0 || block.number != view->blocks[kept - 1].number)
            view->blocks[kept++] = block;
        else if (block.entry.index > view->blocks[kept - 1].entry.index)
            view->blocks[kept - 1] = block;
    }
    view->indexed_count -= view->block_count - kept;
    view->block_count = kept;
}

enum tide_err tide_traces_index_view_open(struct tide_traces_index *index,
                                          const struct tide_traces_catalog *catalog,
                                          struct tide_slice tenant,
                                          struct tide_traces_index_view *view)
{
    enum tide_err err;

    *view = (struct tide_traces_index_view){.index = NULL};
    err = list(catalog, tenant, view);
    if (err != TIDE_OK || view->block_count == 0 || index == NULL)
        return err;
    err = tide__index_attach(index, view, NULL);
    if (err != TIDE_OK)
        return err == TIDE_ERR_UNAVAILABLE ? TIDE_OK : err;
    view->seed = tide__tenant_seed(index, tenant);
    pthread_mutex_lock(&index->lock);
    resolve_locked(view, tide__set_locked(index, catalog->shard, tenant, false));
    pthread_mutex_unlock(&index->lock);
    qsort(view->blocks, view->block_count, sizeof(*view->blocks), by_number);
    drop_copies(view);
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
