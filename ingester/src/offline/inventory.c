/* Reads all that a store says about itself, and goes on where a part of that is lost.
 *
 * If the newest chain of a shard is whole, it says all. Otherwise the shard begins with its newest
 * snapshot that can be read, which may be that of an earlier chain, and applies every later delta
 * that can be read. Each change names the block or tombstone that it is about, so it does not
 * depend on the one before. What a lost delta has added is then an unreferenced block, and what it
 * has removed is a missing one. plan.c deals with both. */
#include "offline_private.h"

#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/manifest/backups.h"
#include "tide/object/migration.h"

#include <inttypes.h>
#include <stdarg.h>

void tide__inventory_damage(struct inventory *inventory, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    vfprintf(inventory->options->out, format, arguments);
    va_end(arguments);
    fputc('\n', inventory->options->out);
    inventory->damage_count++;
}

/* Returns whether an error is about the object, and not about the way to it. */
static bool is_damage(enum tide_err err)
{
    return err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND;
}

/* ---- Blocks ---- */

struct stored_block *tide__inventory_block(const struct inventory *inventory,
                                           struct tide_slice name)
{
    struct stored_block *block = tide_map_get(&inventory->blocks, name);
    struct tide_block_name target;

    /* Only the folder of an ingester has files with the names of links. */
    if (block == NULL && tide_block_name_target(name, &target))
        block = tide_map_get(&inventory->blocks, tide_slice_str(target.text));
    return block;
}

/* Completes the entry from the name, and returns whether the two are of the same block. */
static bool fits_name(struct stored_block *block)
{
    struct tide_block_entry *entry = &block->entry;
    int64_t min_ms, max_ms;

    entry->name = tide_slice_str(block->name);
    entry->bytes = block->bytes;
    if (!tide_block_name_shard(block->name, &entry->shard) ||
        !tide_block_name_times(block->name, &min_ms, &max_ms) ||
        tide_block_name_tenant_hash(block->name) != tide_tenant_hash(entry->tenant))
        return false;
    if (tide_level_resolution_ms(entry->level) > 0) {
        entry->min_ms = min_ms;
        entry->max_ms = max_ms;
    }
    return entry->min_ms == min_ms && entry->max_ms == max_ms;
}

enum tide_err tide__inventory_inspect(struct inventory *inventory, struct stored_block *block,
                                      struct tide_diag *diag)
{
    const uint32_t signal = tide_block_name_signal(block->name);
    const struct tide_block_ops *ops =
        signal < TIDE_SIGNALS ? tide_signals_block_ops(&inventory->options->signals, signal) : NULL;
    struct tide_diag why = {{0}};
    struct tide_blob blob;
    enum tide_err err;

    if (block->has_entry || block->health == OBJECT_DAMAGED)
        return TIDE_OK;
    if (ops == NULL)
        return tide_diag_err(diag, TIDE_ERR_NEWER, "%s is of an unknown signal", block->name);
    err = tide_objects_get(inventory->objects, block->name, &blob, &why);
    /* A block of another seed is described all the same, apart from its keys. */
    if (err == TIDE_OK)
        err = ops->inspect(&blob, inventory->identity_seed, inventory->arena, &block->entry, &why);
    if (err != TIDE_OK && err != TIDE_ERR_INVALID && !is_damage(err))
        return tide_diag_err(diag, err, "%s: %s", block->name, why.text);
    block->entry.signal = (enum tide_signal_id)signal;
    block->has_entry = !is_damage(err) && block->entry.tenant.len > 0 && fits_name(block);
    if (!block->has_entry)
        block->health = OBJECT_DAMAGED;
    else
        block->health = err == TIDE_OK ? OBJECT_INTACT : OBJECT_FOREIGN;
    return TIDE_OK;
}

/* ---- Listing ---- */

struct listing {
    struct inventory *inventory;
    bool wants_only_cold;
    bool has_history;
    bool has_legacy_backups;
    struct tide_objects_claim claim;
    enum tide_err err;
};

static enum tide_err add_block(struct inventory *inventory, const char *name, uint64_t size,
                               int64_t modified_ms)
{
    struct stored_block *block;

    if (tide_map_get(&inventory->blocks, tide_slice_str(name)) != NULL)
        return TIDE_OK;
    block = tide_map_add(&inventory->blocks, tide_slice_str(name), sizeof(*block));
    if (block == NULL)
        return TIDE_ERR_NO_MEMORY;
    block->name = tide_arena_printf(inventory->arena, "%s", name);
    block->bytes = size;
    block->modified_ms = modified_ms;
    return block->name == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct listing *listing = context;
    const struct tide_slice text = tide_slice_str(name);
    uint32_t shard;

    if (tide_block_name_shard(name, &shard)) {
        if ((listing->wants_only_cold && !tide_block_name_is_cold(text)) ||
            shard >= TIDE_SHARDS_MAX)
            return true;
        listing->has_history = true;
        listing->err = add_block(listing->inventory, name, size, modified_ms);
    } else if (tide_slice_starts(text, TIDE_SLICE(TIDE_MANIFEST_PREFIX))) {
        listing->has_history = true;
    } else if (tide_slice_starts(text, TIDE_SLICE(TIDE_OBJECTS_BACKUPS))) {
        listing->has_legacy_backups = true;
    } else {
        (void)tide_objects_parse_claim(name, &listing->claim);
    }
    return listing->err == TIDE_OK;
}

static enum tide_err list_store(struct tide_objects *store, struct listing *listing,
                                struct tide_diag *diag)
{
    const enum tide_err err = tide_objects_list(store, "", see_object, listing, diag);

    return err == TIDE_OK ? listing->err : err;
}

static enum tide_err list_stores(struct inventory *inventory, struct tide_diag *diag)
{
    struct tide_objects *cold = tide_objects_cold(inventory->objects);
    struct listing listing = {.inventory = inventory};
    enum tide_err err = inventory->options->store.url == NULL
                            ? TIDE_OK
                            : list_store(inventory->store, &listing, diag);

    if (err == TIDE_OK && !listing.has_history)
        return tide_diag_err(
            diag, TIDE_ERR_NOT_FOUND,
            "there are neither manifests nor blocks: is the store named correctly, "
            "and is it mounted?");
    inventory->claim = listing.claim;
    if (err == TIDE_OK)
        err = tide_objects_holds_backups(inventory->store, &inventory->holds_backups, diag);
    if (err == TIDE_OK && !inventory->holds_backups && listing.has_legacy_backups &&
        listing.claim.store_id == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the store holds backups without manifests: use `tidemark restore`");
    if (err == TIDE_OK && cold != NULL)
        err = list_store(cold, &(struct listing){inventory, .wants_only_cold = true}, diag);
    return err;
}

/* ---- Manifests ---- */

/* Reads one manifest, and applies it to the shard's base. Returns TIDE_END if
 * it is damaged. */
static enum tide_err read_one(struct inventory *inventory,
                              const struct tide_manifest_object *object,
                              struct inventory_shard *shard, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    const History__Description *description = NULL;
    const History__Manifest *manifest = NULL;
    struct tide_diag why = {{0}};
    enum tide_err err = arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_manifest_get(inventory->store, object, arena, &manifest, &why);

    if (err == TIDE_OK && object->is_snapshot)
        err = tide_manifest_description(manifest, inventory->arena, &description);
    if (err == TIDE_OK)
        err = tide__history_apply(&shard->base, manifest);
    if (err == TIDE_OK && description != NULL) {
        shard->description = description;
        if (manifest->format_level > inventory->format_level)
            inventory->format_level = manifest->format_level;
    }
    if (err == TIDE_OK && object == tide_manifests_last(&shard->manifests) &&
        !inventory->is_of_ingester &&
        tide__stored_manifest_has_rival(&shard->manifests, manifest)) {
        shard->is_damaged = true;
        tide__inventory_damage(
            inventory, "conflicting: two copies of shard %u have written at once", object->shard);
    }
    tide_arena_free(arena);
    if (is_damage(err))
        return TIDE_END;
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
}

static void note_damaged(struct inventory *inventory, const struct tide_manifest_object *object)
{
    char name[TIDE_MANIFEST_NAME_BYTES];

    inventory->shards[object->shard].is_damaged = true;
    tide__inventory_damage(inventory, "damaged: %s", tide_manifest_name(object, name));
}

/* Reads the newest snapshot that can be read, and sets *next to the position after it. */
static enum tide_err read_snapshot(struct inventory *inventory, struct inventory_shard *shard,
                                   size_t *next, struct tide_diag *diag)
{
    for (*next = shard->manifests.count; *next > 0; (*next)--) {
        const struct tide_manifest_object *object = &shard->manifests.list[*next - 1];
        enum tide_err err;

        if (!object->is_snapshot)
            continue;
        err = read_one(inventory, object, shard, diag);
        if (err != TIDE_END)
            return err;
        note_damaged(inventory, object);
        tide__history_deinit(&shard->base);
        shard->base = (struct history){.kv = {0}};
    }
    return TIDE_OK;
}

/* The names of the manifests show a gap, and the pointer shows the loss of the last one. */
static enum tide_err check_names(struct inventory *inventory, uint32_t id, struct tide_diag *diag)
{
    struct inventory_shard *shard = &inventory->shards[id];
    const struct tide_manifest_object *newest = tide_manifests_last(&shard->manifests);
    struct tide_diag why = {{0}};
    enum tide_err err = TIDE_OK;

    if (!inventory->is_of_ingester)
        err = tide_manifests_check_complete(inventory->store, &shard->manifests, id, &why);
    else if (newest != NULL && tide_manifests_find_snapshot(&shard->manifests, newest) == NULL)
        err = tide_diag_err(&why, TIDE_ERR_NOT_FOUND, "its newest chain has a gap");
    if (!is_damage(err))
        return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
    shard->is_damaged = true;
    tide__inventory_damage(inventory, "incomplete: shard %u: %s", id, why.text);
    return TIDE_OK;
}

static enum tide_err read_shard(struct inventory *inventory, uint32_t id, struct tide_diag *diag)
{
    struct inventory_shard *shard = &inventory->shards[id];
    const struct tide_manifest_object *newest = tide_manifests_last(&shard->manifests);
    size_t next = 0;
    enum tide_err err = check_names(inventory, id, diag);

    if (err == TIDE_OK)
        err = read_snapshot(inventory, shard, &next, diag);
    for (size_t i = next; err == TIDE_OK && i < shard->manifests.count; i++) {
        const struct tide_manifest_object *object = &shard->manifests.list[i];

        if (object->is_snapshot || (!shard->is_damaged && object->id.chain != newest->id.chain))
            continue;
        err = read_one(inventory, object, shard, diag);
        if (err == TIDE_END) {
            note_damaged(inventory, object);
            err = TIDE_OK;
        }
    }
    shard->has_base = shard->description != NULL;
    return err;
}

/* ---- The seed and the shards ---- */

/* The description with the most splits has them all. */
static enum tide_err take_descriptions(struct inventory *inventory, struct tide_diag *diag)
{
    const History__Description *best = NULL;

    for (uint32_t id = 0; id < TIDE_SHARDS_MAX; id++) {
        const History__Description *description = inventory->shards[id].description;

        if (description == NULL)
            continue;
        if (best != NULL && description->identity_seed != best->identity_seed)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "the manifests of shard %u are of another installation than those "
                                 "of the shards before it",
                                 id);
        if (best == NULL || description->n_splits > best->n_splits)
            best = description;
    }
    inventory->has_description = best != NULL;
    if (best == NULL)
        return TIDE_OK;
    inventory->identity_seed = best->identity_seed;
    inventory->routing = (struct tide_routing){inventory->splits, best->initial_shards,
                                               best->initial_shards + (uint32_t)best->n_splits};
    for (uint32_t i = 0; i < best->n_splits; i++)
        tide_split_table_add(
            inventory->splits, best->initial_shards + i,
            (struct tide_split){best->splits[i]->parent, best->splits[i]->position});
    return TIDE_OK;
}

/* Without any description, the store gets as many shards as the names of its objects suggest. */
static enum tide_err invent_routing(struct inventory *inventory, struct tide_diag *diag)
{
    const struct tide_manifest_object *last = tide_manifests_last(&inventory->manifests);
    uint32_t count = last == NULL ? 1 : last->shard + 1;

    if (inventory->is_of_ingester)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "this ingester has no snapshot that can be read: use another one as "
                             "the first seed");
    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks) {
        uint32_t shard = 0;

        (void)tide_block_name_shard(block->name, &shard);
        count = shard >= count ? shard + 1 : count;
    }
    inventory->routing = tide_routing_initial(count);
    inventory->identity_seed = inventory->claim.identity;
    tide__inventory_damage(inventory,
                           "missing: all snapshots, and with them the retention, the rules and "
                           "the dashboards");
    return inventory->claim.store_id != 0
               ? TIDE_OK
               : tide_random_identity_seed(&inventory->identity_seed, diag);
}

/* Returns the nearest of a shard and its ancestors whose manifests have all of its keys, or NULL.
 */
static const struct inventory_shard *find_source(const struct inventory *inventory, uint32_t id)
{
    const struct tide_shard_range range = tide_routing_range(&inventory->routing, id);

    for (;; id = tide_routing_split(&inventory->routing, id).parent) {
        const History__Description *description = inventory->shards[id].description;

        if (description != NULL)
            return description->range->first <= range.first &&
                           description->range->last >= range.last
                       ? &inventory->shards[id]
                       : NULL;
        if (id < inventory->routing.initial_count || inventory->is_of_ingester)
            return NULL;
    }
}

/* Gives a shard the part of the manifests from before a split that has its keys. */
static enum tide_err cut_base(struct inventory *inventory, uint32_t id)
{
    struct inventory_shard *shard = &inventory->shards[id];
    const struct inventory_shard *source =
        inventory->has_description ? find_source(inventory, id) : NULL;
    const struct tide_shard_range range = tide_routing_range(&inventory->routing, id);
    struct history part = {.kv = {0}};
    enum tide_err err;

    if (source == NULL) {
        if (inventory->has_description && !shard->is_damaged)
            tide__inventory_damage(inventory, "missing: the manifests of shard %u", id);
        shard->is_damaged = true;
        return TIDE_OK;
    }
    shard->has_base = true;
    if (source == shard && source->description->range->last == range.last)
        return TIDE_OK;
    err = tide__history_cut(&source->base, source->description->range, &range, id, &part);
    if (source == shard) { /* The KV store stays in the initial shards. */
        part.kv = shard->base.kv;
        shard->base.kv = (struct kv){0};
    }
    tide__history_deinit(&shard->base);
    shard->base = part;
    return err;
}

/* ---- The other objects below store/ ---- */

static enum tide_err check_pointer(struct inventory *inventory, uint32_t id, struct tide_diag *diag)
{
    const struct tide_manifest_object *newest =
        tide_manifests_last(&inventory->shards[id].manifests);
    struct tide_manifest_object named;
    const enum tide_err err =
        newest == NULL ? TIDE_OK : tide_manifest_pointer_get(inventory->store, id, &named, diag);

    if (err == TIDE_END)
        tide__inventory_damage(inventory, "missing or damaged: " TIDE_MANIFEST_POINTER_PREFIX "%u",
                               id);
    else if (err == TIDE_OK && newest != NULL && named.id.number < newest->id.number)
        tide__inventory_damage(inventory, "outdated: " TIDE_MANIFEST_POINTER_PREFIX "%u", id);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err check_markers(struct inventory *inventory, struct tide_diag *diag)
{
    const struct tide_writer_record record = inventory->writer.record;
    enum tide_err err = TIDE_OK;

    if (inventory->holds_backups || inventory->is_of_ingester)
        return TIDE_OK;
    if (inventory->claim.store_id != 0 && inventory->claim.identity != inventory->identity_seed)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the identity and the manifests are of different installations");
    if (inventory->claim.store_id == 0)
        tide__inventory_damage(inventory, "missing: store/identity-%016" PRIx64 "-…",
                               inventory->identity_seed);
    if (inventory->format_level < TIDE_FORMAT_POINTERS)
        return TIDE_OK;
    if (!record.exists || record.epoch < inventory->writer.epoch)
        tide__inventory_damage(inventory, "missing: " TIDE_WRITER_PREFIX "%06" PRIu32 "-…",
                               inventory->writer.epoch);
    for (uint32_t id = 0; err == TIDE_OK && id < inventory->routing.shard_count; id++)
        err = check_pointer(inventory, id, diag);
    return err;
}

/* ---- The whole ---- */

static enum tide_err open_stores(struct inventory *inventory)
{
    struct tide_objects_options store = inventory->options->store, cold = inventory->options->cold;
    const struct tide_objects_options none = {.url = NULL};
    enum tide_err err = tide_objects_migration(&inventory->objects);

    store.is_read_only = cold.is_read_only = true;
    if (err == TIDE_OK)
        err = tide_objects_migration_set(inventory->objects, &store, &none, 0);
    if (err == TIDE_OK)
        inventory->store = tide_objects_current(inventory->objects);
    return err == TIDE_OK ? tide_objects_migration_set_cold(inventory->objects, &cold) : err;
}

static enum tide_err read_manifests(struct inventory *inventory, struct tide_diag *diag)
{
    const struct tide_backup_choice choice = {.title = inventory->options->backup_title};
    enum tide_err err = tide_manifests_list_chosen(
        inventory->store, choice, TIDE_MANIFEST_ALL_SHARDS, &inventory->manifests, diag);

    /* Otherwise the blocks of a flush since the first listing would seem to be missing. */
    if (err == TIDE_OK && inventory->writer.may_be_running) {
        tide_map_clear(&inventory->blocks, tide_mem_free);
        err = list_stores(inventory, diag);
    }
    for (uint32_t id = 0; err == TIDE_OK && id < TIDE_SHARDS_MAX; id++) {
        inventory->shards[id].manifests = tide_manifests_of_shard(&inventory->manifests, id);
        if (inventory->shards[id].manifests.count > 0)
            err = read_shard(inventory, id, diag);
    }
    if (err == TIDE_OK)
        err = take_descriptions(inventory, diag);
    if (err == TIDE_OK && !inventory->has_description)
        err = invent_routing(inventory, diag);
    /* Children come first, because they may need all that their parents have. */
    for (uint32_t id = inventory->routing.shard_count; err == TIDE_OK && id-- > 0;) {
        if (inventory->shards[id].manifests.count == 0)
            err = check_names(inventory, id, diag);
        if (err == TIDE_OK)
            err = cut_base(inventory, id);
    }
    return err;
}

enum tide_err tide__inventory_open(const struct tide_offline_options *options,
                                   struct inventory *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    *out = (struct inventory){.options = options,
                              .is_of_ingester = options->is_of_ingester,
                              .arena = tide_arena_new(0),
                              .shards = tide_mem_array(TIDE_SHARDS_MAX, sizeof(*out->shards))};
    if (out->arena != NULL && out->shards != NULL)
        err = tide_split_table_new(&out->splits);
    if (err == TIDE_OK)
        err = open_stores(out);
    if (err == TIDE_OK)
        err = list_stores(out, diag);
    if (err == TIDE_OK)
        err = tide_writer_status_read(out->store, &out->writer, diag);
    if (err == TIDE_OK)
        err = read_manifests(out, diag);
    return err == TIDE_OK ? check_markers(out, diag) : err;
}

void tide__inventory_close(struct inventory *inventory)
{
    for (uint32_t id = 0; inventory->shards != NULL && id < TIDE_SHARDS_MAX; id++) {
        tide__history_deinit(&inventory->shards[id].base);
        tide__history_deinit(&inventory->shards[id].added);
        tide__merge_deinit(&inventory->shards[id].plan);
    }
    tide_mem_free(inventory->shards);
    tide_mem_free(inventory->manifests.list);
    tide_map_clear(&inventory->blocks, tide_mem_free);
    tide_split_table_free(inventory->splits);
    tide_objects_close(inventory->objects);
    tide_arena_free(inventory->arena);
}
