/* Decides what each shard should list: all intact blocks, and no others.
 *
 * That is the job of a takeover, too, so merge.c does it. The readable manifests play the
 * part of the store, and the unreferenced blocks that of the blocks that only the new writer knows.
 * So these come after all tombstones, a lost block is dropped, and marked blocks that have its data
 * come back. */
#include "offline_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

/* ---- Listed blocks ---- */

static enum tide_err verify(struct inventory *inventory, struct stored_block *block,
                            const struct tide_block_entry *entry, struct tide_diag *diag)
{
    struct tide_mover mover = {.signals = &inventory->options->signals};
    struct tide_diag why = {{0}};
    enum tide_err err = TIDE_OK;

    if (block->bytes != entry->bytes)
        err = tide_diag_err(&why, TIDE_ERR_CORRUPT, "it has %llu bytes instead of %llu",
                            (unsigned long long)block->bytes, (unsigned long long)entry->bytes);
    else if (!inventory->options->is_quick)
        err = tide_mover_verify(&mover, inventory->objects, block->name, entry, &why);
    if (err != TIDE_OK && err != TIDE_ERR_CORRUPT && err != TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "%s", why.text);
    block->health = err == TIDE_OK ? OBJECT_INTACT : OBJECT_DAMAGED;
    if (err != TIDE_OK)
        tide__inventory_damage(inventory, "damaged: %s: %s", block->name, why.text);
    return TIDE_OK;
}

/* A block with a final mark may be gone. It is read only if it could replace a lost one. */
static enum tide_err check_list(struct inventory *inventory, const struct catalog *list,
                                struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < list->count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(list, i);
        const enum mark_state state = list->list[i]->mark.state;
        struct stored_block *block = tide__inventory_block(inventory, entry->name);

        /* A repair would give up all the blocks of a cold store that was left out. */
        if (block == NULL && state == MARK_NONE && tide_block_name_is_cold(entry->name) &&
            inventory->options->cold.url == NULL && inventory->options->store.keep_ms == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "some blocks are in a cold store: name it in tiering.store");
        if (block != NULL)
            block->is_listed = true;
        if (state != MARK_NONE && state != MARK_RESTORABLE)
            continue;
        if (block == NULL)
            tide__inventory_damage(inventory, "missing: %.*s", TIDE_SLICE_ARGS(entry->name));
        else if (block->health == OBJECT_UNREAD)
            err = verify(inventory, block, entry, diag);
    }
    return err;
}

/* ---- Unreferenced blocks ---- */

static bool descends_from(const struct tide_routing *routing, uint32_t shard, uint32_t ancestor)
{
    while (shard > ancestor && shard >= routing->initial_count)
        shard = tide_routing_split(routing, shard).parent;
    return shard == ancestor;
}

/* The raw and the downsampled blocks of one time range. */
struct resolutions {
    struct tide_map_node node;
    bool has_raw_block;
    uint64_t index; /* Downsampled blocks of the same raw block must have the same one. */
};

/* Returns the entry for the tenant, shard and times in the name of a block; NULL without memory. */
static struct resolutions *resolutions_of(struct tide_map *ranges, const struct stored_block *block)
{
    const struct tide_block_entry *entry = &block->entry;
    const int64_t key[] = {tide_tenant_hash(entry->tenant), entry->signal, entry->shard,
                           entry->min_ms, entry->max_ms};
    struct resolutions *range = tide_map_get(ranges, TIDE_MAP_KEY(key));

    return range != NULL ? range : tide_map_add(ranges, TIDE_MAP_KEY(key), sizeof(*range));
}

/* Adds the part of a block that has the keys of a shard to that shard's unreferenced blocks. */
static enum tide_err add_part(struct inventory *inventory, uint32_t id,
                              const struct stored_block *block, uint64_t index)
{
    struct inventory_shard *shard = &inventory->shards[id];
    const uint32_t tenant_hash = tide_tenant_hash(block->entry.tenant);
    const struct tide_routing initial = tide_routing_initial(inventory->routing.initial_count);
    struct catalog_cut cut = {
        .to = tide_routing_range(&inventory->routing, id), .shard = id, .links = true};
    const struct tide_key_range keys = tide_shard_range_keys(&cut.to, tenant_hash);
    struct history whole = {.kv = {0}};
    struct tide_block_entry entry = block->entry;
    enum tide_err err;

    if (tide_keys_count(tide_keys_intersect(keys, entry.keys)) == 0)
        return TIDE_OK;
    /* A block from before a split has keys of other shards, too, and is listed as shared. */
    cut.from =
        tide_keys_contain(keys, entry.keys)
            ? cut.to
            : tide_routing_range(&initial, tide_key_shard(entry.keys.first, initial.initial_count));
    entry.index = index;
    entry.keys = (struct tide_key_range){0, 0};
    err = tide__catalog_add(&whole.live, &entry);
    if (err == TIDE_OK)
        err = tide__catalog_cut(&whole.live, &whole.marked, &cut, &shard->added.live,
                                &shard->added.marked);
    if (shard->added.live.last < index)
        shard->added.live.last = index;
    tide__history_deinit(&whole);
    return err;
}

/* Returns whether a shard may have made a block that only its child lists, after its base. A base
 * from after the split knows that block, and lacks it only if the shard has rewritten its part. */
static bool may_have_flushed_since(const struct inventory *inventory, uint32_t id,
                                   const struct stored_block *block)
{
    const struct inventory_shard *shard = &inventory->shards[id];
    const struct tide_slice name = tide_slice_str(block->name);
    struct tide_shard_range range = tide_routing_range(&inventory->routing, id);

    if (!shard->is_damaged || shard->description == NULL ||
        shard->description->range->last == range.last ||
        tide__catalog_has(&shard->base.live, name) || tide__catalog_has(&shard->base.marked, name))
        return false;
    /* A block from before an earlier split has keys that the base had given away already. */
    range.last = shard->description->range->last;
    return !block->has_entry ||
           tide_keys_contain(tide_shard_range_keys(&range, tide_tenant_hash(block->entry.tenant)),
                             block->entry.keys);
}

/* Returns whether a shard may be missing a block. One that has lost all of its manifests may also
 * have had a part of any block of its ancestors, and of its own ones that a child lists. One that
 * has lost only its newest manifests may still lack one of the latter. */
static bool may_lack(const struct inventory *inventory, uint32_t id,
                     const struct stored_block *block)
{
    const struct inventory_shard *shard = &inventory->shards[id];
    uint32_t origin = 0;

    (void)tide_block_name_shard(block->name, &origin);
    if (inventory->is_of_ingester) /* Each shard has its own name for a file there. */
        return id == origin && !block->is_listed;
    if (id == origin && block->is_listed && shard->has_base)
        return may_have_flushed_since(inventory, id, block);
    return descends_from(&inventory->routing, id, origin) &&
           (!block->is_listed || !shard->has_base);
}

static bool is_wanted(const struct inventory *inventory, const struct stored_block *block)
{
    for (uint32_t id = 0; block->is_listed && id < inventory->routing.shard_count; id++)
        if ((!inventory->shards[id].has_base || inventory->shards[id].is_damaged) &&
            may_lack(inventory, id, block))
            return true;
    return !block->is_listed;
}

/* Returns whether a raw block with the same times is live, or will be. */
static bool has_raw_block(const struct inventory *inventory, const struct resolutions *range,
                          const struct tide_block_entry *entry)
{
    const struct catalog *live = &inventory->shards[entry->shard].base.live;

    for (size_t i = 0; !range->has_raw_block && i < live->count; i++) {
        const struct tide_block_entry *raw = tide__catalog_at(live, i);
        const struct stored_block *block;

        if (tide_level_resolution_ms(raw->level) > 0 || raw->min_ms != entry->min_ms ||
            raw->max_ms != entry->max_ms || !tide__blocks_overlap(raw, entry))
            continue;
        block = tide__inventory_block(inventory, raw->name);
        if (block != NULL && block->health == OBJECT_INTACT)
            return true;
    }
    return range->has_raw_block;
}

/* Returns why an unreferenced block is not taken in, or NULL if it is. */
static const char *reason_to_leave(const struct inventory *inventory,
                                   const struct stored_block *block,
                                   const struct resolutions *range)
{
    if (block->health == OBJECT_DAMAGED)
        return "it is damaged";
    if (block->health == OBJECT_FOREIGN && inventory->has_description)
        return "it is of another installation";
    if (tide_level_resolution_ms(block->entry.level) > 0 &&
        has_raw_block(inventory, range, &block->entry))
        return "it is made again from its raw block";
    if (inventory->is_of_ingester && !inventory->shards[block->entry.shard].is_damaged)
        return "other ingesters may have newer manifests of its shard";
    return NULL;
}

static enum tide_err take_in(struct inventory *inventory, struct stored_block *block,
                             struct resolutions *range, uint64_t *last_index)
{
    const char *reason = reason_to_leave(inventory, block, range);
    enum tide_err err = TIDE_OK;
    uint64_t index;

    if (reason != NULL) {
        if (!block->is_listed)
            fprintf(inventory->options->out, "unreferenced, and left alone: %s: %s\n", block->name,
                    reason);
        return TIDE_OK;
    }
    if (!block->is_listed)
        tide__inventory_damage(inventory, "unreferenced: %s", block->name);
    if (tide_level_resolution_ms(block->entry.level) > 0 && range->index == 0)
        range->index = (*last_index += 2);
    index = tide_level_resolution_ms(block->entry.level) > 0 ? range->index : (*last_index += 2);
    block->entry.index = index;
    block->needs_rewrite =
        !inventory->has_description || block->entry.shard >= inventory->routing.shard_count;
    for (uint32_t id = 0;
         err == TIDE_OK && !block->needs_rewrite && id < inventory->routing.shard_count; id++)
        if (may_lack(inventory, id, block))
            err = add_part(inventory, id, block, index);
    return err;
}

/* The blocks that a running writer has stored last are not in its manifests yet. */
static bool may_be_on_its_way(const struct inventory *inventory, const struct stored_block *block)
{
    uint32_t shard = 0;

    (void)tide_block_name_shard(block->name, &shard);
    return inventory->spares_recent && inventory->writer.may_be_running &&
           !inventory->shards[shard].is_damaged &&
           block->modified_ms > tide_clock_wall_ms() - TIDE_BLOCK_UNREFERENCED_MS;
}

static enum tide_err take_in_all(struct inventory *inventory, struct tide_diag *diag)
{
    struct tide_map ranges = {0};
    uint64_t last_index = 0;
    enum tide_err err = TIDE_OK;

    /* All raw blocks have to be known before any downsampled one is judged. */
    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks) {
        block->is_wanted = is_wanted(inventory, block);
        if (block->is_wanted && may_be_on_its_way(inventory, block)) {
            fprintf(inventory->options->out,
                    "not listed yet, but new, and the writer may be running: %s\n", block->name);
            block->is_wanted = false;
        }
        if (err == TIDE_OK && block->is_wanted)
            err = tide__inventory_inspect(inventory, block, diag);
        if (err == TIDE_OK && block->is_wanted && block->has_entry &&
            tide_level_resolution_ms(block->entry.level) == 0) {
            struct resolutions *range = resolutions_of(&ranges, block);

            if (range == NULL)
                err = TIDE_ERR_NO_MEMORY;
            else
                range->has_raw_block = true;
        }
    }
    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks) {
        struct resolutions *range;

        if (err != TIDE_OK || !block->is_wanted)
            continue;
        range = resolutions_of(&ranges, block);
        err = range == NULL ? TIDE_ERR_NO_MEMORY : take_in(inventory, block, range, &last_index);
    }
    tide_map_clear(&ranges, tide_mem_free);
    return err;
}

/* ---- The plan of a shard ---- */

struct lookup {
    struct inventory *inventory;
    struct tide_diag *diag;
};

/* Implements merge.exists: a damaged block counts as lost. */
static enum tide_err is_usable(void *context, struct tide_slice name, bool *out)
{
    const struct lookup *lookup = context;
    struct stored_block *block = tide__inventory_block(lookup->inventory, name);
    enum tide_err err = TIDE_OK;

    if (block != NULL && block->health == OBJECT_UNREAD)
        err = tide__inventory_inspect(lookup->inventory, block, lookup->diag);
    /* The other ingesters may have what this one lacks. */
    *out = (block != NULL && block->health == OBJECT_INTACT) || lookup->inventory->is_of_ingester;
    return err;
}

/* Drops the restorable marks whose blocks cannot be restored. */
static void drop_lost_marks(const struct inventory *inventory, struct catalog *marked)
{
    for (size_t i = marked->count; !inventory->is_of_ingester && i-- > 0;) {
        const struct tide_slice name = tide__catalog_at(marked, i)->name;
        const struct stored_block *block = tide__inventory_block(inventory, name);

        if (marked->list[i]->mark.state == MARK_RESTORABLE &&
            (block == NULL || block->health != OBJECT_INTACT))
            (void)tide__catalog_remove(marked, name);
    }
}

static enum tide_err plan_shard(struct inventory *inventory, struct inventory_shard *shard,
                                struct tide_diag *diag)
{
    struct lookup lookup = {inventory, diag};
    enum tide_err err;

    shard->plan = (struct merge){
        .own = &shard->added, .foreign = &shard->base, .exists = is_usable, .context = &lookup};
    err = tide__merge_as_repair(&shard->plan);
    shard->plan.context = NULL;
    drop_lost_marks(inventory, &shard->plan.merged.marked);
    shard->plan.merged.kv = shard->base.kv;
    shard->base.kv = (struct kv){0};
    return err;
}

enum tide_err tide__plan_make(struct inventory *inventory, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < inventory->routing.shard_count; id++) {
        struct inventory_shard *shard = &inventory->shards[id];

        /* Deltas without any description may be of other shards than those that there will be. */
        if (!inventory->has_description) {
            tide__catalog_deinit(&shard->base.live);
            tide__catalog_deinit(&shard->base.marked);
            shard->base.live = shard->base.marked = (struct catalog){.count = 0};
            shard->base.coverage = (struct coverage){.purged_index = 0};
        }
        err = check_list(inventory, &shard->base.live, diag);
        if (err == TIDE_OK)
            err = check_list(inventory, &shard->base.marked, diag);
    }
    /* Beside a backup, there are the blocks of all the others. */
    if (err == TIDE_OK && !inventory->holds_backups)
        err = take_in_all(inventory, diag);
    for (uint32_t id = 0; err == TIDE_OK && id < inventory->routing.shard_count; id++)
        err = plan_shard(inventory, &inventory->shards[id], diag);
    return err;
}
