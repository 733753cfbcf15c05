/* Stores the plan of a repair. It begins a new epoch like any writer, with a record that no
 * installation has. So the old writer is fenced, and only a takeover makes a new one. */
#include "offline_private.h"

#include "tide/base/format.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/manifest/backups.h"
#include "tide/tenant/tenant.h"

#include <unistd.h>

#define PATH_BYTES 4200u

struct repair_run {
    struct inventory *inventory;
    struct tide_objects *store; /* That of the inventory, but writable. */
    uint32_t epoch;
    char path[PATH_BYTES];
    /* This was the highest index of all shards before any block was rewritten. */
    uint64_t last_index;
    const struct stored_block *source; /* The block that is being rewritten. */
};

/* ---- Blocks that fit no shard ---- */

/* Implements tide_block_input.open. */
static enum tide_err open_source(void *context, const struct tide_block_entry *entry,
                                 struct tide_blob *out, struct tide_diag *diag)
{
    const struct repair_run *run = context;

    (void)entry;
    return tide_objects_get(run->inventory->objects, run->source->name, out, diag);
}

/* Implements tide_block_output.add. */
static enum tide_err store_rewritten(void *context, const struct tide_block_entry *made,
                                     const char *path, struct tide_diag *diag)
{
    const struct repair_run *run = context;
    struct catalog *live = &run->inventory->shards[made->shard].plan.merged.live;
    struct tide_mover mover = {.signals = &run->inventory->options->signals};
    struct tide_block_entry entry = *made;
    struct tide_block_name name;
    enum tide_err err = tide_block_name_new(&entry, &name, diag);

    if (err == TIDE_OK)
        err = tide_objects_put(run->store, name.text, path, diag);
    (void)unlink(path);
    /* The source will be deleted on the word of this copy, so read it back. */
    if (err == TIDE_OK)
        err = tide_mover_verify(&mover, run->store, name.text, &entry, diag);
    entry.name = tide_slice_str(name.text);
    entry.index = run->last_index + run->source->entry.index;
    if (live->last < entry.index)
        live->last = entry.index;
    return err == TIDE_OK ? tide__catalog_add(live, &entry) : err;
}

/* Writes the data of a block again, by the seed and the shards that the store has now. Like the
 * source of a compaction, the block gets a mark, and the next writer deletes it. */
static enum tide_err rewrite(struct repair_run *run, const struct stored_block *block,
                             struct tide_diag *diag)
{
    struct inventory *inventory = run->inventory;
    struct tide_block_entry entry = block->entry;
    const struct tide_reshard reshard = {
        .input = {.entries = &entry,
                  .count = 1,
                  .context = run,
                  .open = open_source,
                  .identity_seed = inventory->identity_seed},
        .output = {run->path, run, store_rewritten},
        .tenant = entry.tenant,
        .sharding = {inventory->identity_seed, inventory->routing}};
    enum tide_err err;

    run->source = block;
    entry.keys = (struct tide_key_range){0, 0};
    err =
        tide_signals_block_ops(&inventory->options->signals, entry.signal)->reshard(&reshard, diag);
    if (entry.shard >= inventory->routing.shard_count)
        entry.shard = 0;
    return err == TIDE_OK ? tide__catalog_put(&inventory->shards[entry.shard].plan.merged.marked,
                                              &entry, (struct mark){MARK_FINAL, MARK_COMPACTED, 0})
                          : err;
}

static enum tide_err rewrite_all(struct repair_run *run, struct tide_diag *diag)
{
    struct inventory *inventory = run->inventory;
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; id < inventory->routing.shard_count; id++)
        if (run->last_index < inventory->shards[id].plan.merged.live.last)
            run->last_index = inventory->shards[id].plan.merged.live.last;
    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks)
        if (err == TIDE_OK && block->needs_rewrite)
            err = rewrite(run, block, diag);
    return err;
}

/* ---- Snapshots ---- */

/* Returns the settings of a shard, or else those of another one, which are the same. If none are
 * left, the store keeps all of each signal that it has, and a takeover has to begin with that.
 * Returns NULL if there is no memory. */
static Store__Settings *settings_of(const struct inventory *inventory, uint32_t id)
{
    struct tide_tenant_retention internal = {.tenant = TIDE_SLICE(TIDE_TENANT_INTERNAL)};
    struct shard_settings *settings = tide_arena_new_array(inventory->arena, 1, sizeof(*settings));
    struct tide_tenant_retention *tenants =
        tide_arena_new_array(inventory->arena, 1, sizeof(internal));

    for (uint32_t i = 0; i < inventory->routing.shard_count; i++) {
        const History__Description *description =
            inventory->shards[(id + i) % inventory->routing.shard_count].description;

        if (description != NULL && description->settings->retention != NULL)
            return description->settings;
    }
    if (settings == NULL || tenants == NULL)
        return NULL;
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        internal.retention.of[signal].time_ms = TIDE__RETENTION_UNKNOWN_MS;
    *tenants = internal;
    *settings = (struct shard_settings){
        .retention = internal.retention, .tenants = tenants, .tenant_count = 1};
    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks) {
        const uint32_t signal = tide_block_name_signal(block->name);

        if (signal < TIDE_SIGNALS &&
            tide_block_name_tenant_hash(block->name) != tide_tenant_hash(internal.tenant))
            settings->retention.of[signal].time_ms = 0;
    }
    return tide__shard_settings_to_message(settings, 1, inventory->arena);
}

/* Returns the number of the last manifest that a writer has stored for a shard, or 0. */
static uint64_t last_written_number(const struct inventory_shard *shard)
{
    const struct tide_manifest_object *newest = tide_manifests_last(&shard->manifests);

    if (!shard->is_damaged && shard->description != NULL && shard->description->repaired != NULL)
        return shard->description->repaired->number; /* The newest one is of an earlier repair. */
    return newest == NULL ? 0 : newest->id.number;
}

/* Appends the description of a shard. */
static void describe(const struct inventory *inventory, uint32_t id, struct tide_buf *out)
{
    const struct tide_shard_range range = tide_routing_range(&inventory->routing, id);
    const History__Description *own = inventory->shards[id].description;
    History__Description description = HISTORY__DESCRIPTION__INIT;
    History__ManifestId repaired = HISTORY__MANIFEST_ID__INIT;

    repaired.number = last_written_number(&inventory->shards[id]);
    if (!inventory->holds_backups && !inventory->is_of_ingester)
        description.repaired = &repaired;
    description.is_of_tiering_store = inventory->options->store.keep_ms > 0;
    description.identity_seed = inventory->identity_seed;
    description.settings = settings_of(inventory, id);
    if (own != NULL)
        description.cluster_settings = own->cluster_settings;
    out->failed = description.settings == NULL;
    tide__description_write(description, &inventory->routing, inventory->routing.shard_count - 1,
                            &range, out);
}

/* In the folder of an ingester, a shard without manifests gets the lowest id. So any manifest that
 * another ingester has of it counts instead. */
static enum tide_err next_id(const struct repair_run *run, uint32_t id,
                             struct tide_manifest_id *out, struct tide_diag *diag)
{
    const struct tide_manifest_object *newest =
        tide_manifests_last(&run->inventory->shards[id].manifests);
    uint32_t random = 0;
    const enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (run->inventory->is_of_ingester)
        *out = (struct tide_manifest_id){newest == NULL ? 1 : newest->id.number + 1, 0};
    else /* Until a promotion is complete, nobody takes a snapshot with this chain for a backup. */
        *out = (struct tide_manifest_id){tide_manifest_first_number(run->epoch),
                                         tide_manifest_backup_chain(run->inventory->identity_seed,
                                                                    TIDE_SLICE(""), true, random)};
    return err;
}

static enum tide_err put_snapshot(const struct repair_run *run, uint32_t id, struct tide_diag *diag)
{
    const struct inventory *inventory = run->inventory;
    struct tide_manifest_object object = {.shard = id, .is_snapshot = true};
    History__ManifestId id_message = HISTORY__MANIFEST_ID__INIT;
    struct history_changes changes = {.catalog_index = 0};
    struct tide_buf description = {0};
    struct coverage_message coverage;
    History__Manifest manifest;
    uint64_t bytes;
    enum tide_err err = next_id(run, id, &object.id, diag);

    describe(inventory, id, &description);
    if (err == TIDE_OK)
        err = tide_buf_ok(&description);
    if (err == TIDE_OK)
        err = tide__history_as_changes(&inventory->shards[id].plan.merged, &changes);
    id_message.number = object.id.number;
    id_message.chain = object.id.chain;
    history__manifest__init(&manifest);
    /* The level of a live store stays if it can, so that the repair does not prevent a downgrade.
     */
    manifest.format_level = inventory->format_level < TIDE_FORMAT_WRITABLE_MIN
                                ? TIDE_FORMAT_WRITABLE_MIN
                                : inventory->format_level;
    manifest.program = (char *)(uintptr_t)tide_format_program_version();
    manifest.shard = id;
    manifest.id = &id_message;
    manifest.description = tide_proto_bytes(tide_buf_view(&description));
    tide__history_changes_to_manifest(&changes, &coverage, &manifest);
    if (err == TIDE_OK)
        err = tide_manifest_put(run->store, &manifest, run->path, &bytes, diag);
    if (err == TIDE_OK && !inventory->is_of_ingester)
        err = tide_manifest_pointer_put(run->store, &object, run->path, diag);
    tide__history_changes_deinit(&changes);
    tide_buf_deinit(&description);
    return err;
}

/* ---- The store ---- */

/* Fences the writer. Errors: TIDE_ERR_CONFLICT, it has written a manifest since the inventory was
 * taken. */
static enum tide_err fence(const struct repair_run *run, struct tide_diag *diag)
{
    const struct inventory *inventory = run->inventory;
    const struct tide_writer_record record = {true, run->epoch, TIDE_WRITER_REPAIR};
    struct tide_manifest_list now = {0};
    enum tide_err err = tide_writer_record_put(run->store, record, run->path, diag);

    if (err == TIDE_OK && !inventory->holds_backups)
        err = tide_manifests_list(run->store, TIDE_MANIFEST_ALL_SHARDS, &now, diag);
    for (size_t i = 0; err == TIDE_OK && i < now.count; i++) {
        const struct tide_manifest_object *seen =
            tide_manifests_last(&inventory->shards[now.list[i].shard].manifests);

        if (seen == NULL || tide_manifest_id_compare(now.list[i].id, seen->id) > 0)
            err = tide_diag_err(diag, TIDE_ERR_CONFLICT,
                                "the writer has changed the store meanwhile, and is fenced now");
    }
    tide_mem_free(now.list);
    return err;
}

/* Manifests of shards that the store does not have would be taken for a split. */
static enum tide_err set_surplus_aside(const struct repair_run *run, struct tide_diag *diag)
{
    struct tide_manifest_list all = {0};
    size_t first = 0;
    enum tide_err err = tide_manifests_list(run->store, TIDE_MANIFEST_ALL_SHARDS, &all, diag);

    while (first < all.count && all.list[first].shard < run->inventory->routing.shard_count)
        first++;
    if (err == TIDE_OK && first < all.count)
        err = tide__replica_manifests_set_aside(run->store, &all.list[first], all.count - first,
                                                diag);
    tide_mem_free(all.list);
    return err;
}

static enum tide_err claim_store(const struct repair_run *run, struct tide_diag *diag)
{
    const struct inventory *inventory = run->inventory;
    struct tide_objects_claim claim = {inventory->identity_seed, inventory->claim.store_id};
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && claim.store_id == 0)
        err = tide_random_bytes(&claim.store_id, sizeof(claim.store_id), diag);
    return err == TIDE_OK ? tide_objects_claim(run->store, &claim, run->path, diag) : err;
}

static enum tide_err repair_store(struct repair_run *run, struct tide_diag *diag)
{
    const struct inventory *inventory = run->inventory;
    enum tide_err err = fence(run, diag);

    /* The identity keeps a new seed, in case the rest has to be repeated. */
    if (err == TIDE_OK)
        err = claim_store(run, diag);
    if (err == TIDE_OK)
        err = rewrite_all(run, diag);
    /* Children come first, because until then only their parents have their keys. */
    for (uint32_t id = inventory->routing.shard_count; err == TIDE_OK && id-- > 0;)
        err = put_snapshot(run, id, diag);
    if (err == TIDE_OK)
        err = set_surplus_aside(run, diag);
    if (err == TIDE_OK && inventory->holds_backups)
        err = tide_objects_remove(run->store, TIDE_OBJECTS_REPOSITORY, diag);
    return err;
}

static enum tide_err repair_folder(const struct repair_run *run, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < run->inventory->routing.shard_count; id++)
        if (run->inventory->shards[id].is_damaged)
            err = put_snapshot(run, id, diag);
    return err;
}

enum tide_err tide__plan_apply(struct inventory *inventory, struct tide_diag *diag)
{
    const struct tide_offline_options *options = inventory->options;
    struct tide_objects_options place = options->store;
    struct repair_run run = {.inventory = inventory, .epoch = inventory->writer.epoch + 1};
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; id < inventory->routing.shard_count; id++)
        if (inventory->shards[id].plan.merged.live.count > TIDE__BLOCKS_MAX)
            return tide_diag_err(diag, TIDE_ERR_LIMIT, "shard %u would have too many blocks", id);
    if (run.epoch >= TIDE_WRITER_EPOCH_MAX)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "the store has used up its epochs");
    snprintf(run.path, sizeof(run.path), "%s/object", options->temp_dir);
    place.is_read_only = false;
    err = tide_objects_open(&place, &run.store, diag);
    if (err == TIDE_OK)
        err = inventory->is_of_ingester ? repair_folder(&run, diag) : repair_store(&run, diag);
    tide_objects_close(run.store);
    return err;
}
