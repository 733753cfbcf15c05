/* Converts between a backup in memory, which is one message, and the snapshots of its shards.
 *
 * Each snapshot is what the leader of the shard would write: its blocks and tombstones, the rules
 * and dashboards that its KV store has, and a description. So a process can attach to them. What
 * only a restore needs, such as the state of alerts, is a field of the snapshot of shard 0. */
#include "repository_private.h"

#include "tide/backup/store.h"
#include "tide/base/format.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"
#include "tide/signal/kv.h"

#include "backup.pb-c.h"
#include "history.pb-c.h"

#include <stdio.h>

/* The keys of dashboards begin with this. The other KV entries of a backup are rule groups. */
#define DASHBOARD_KEYS "{dashboards}/"

/* ---- Writing ---- */

/* The snapshot of one shard while it is made. */
struct snapshot {
    const Backup__Backup *backup;
    struct tide_routing routing;
    uint32_t shard;
    uint64_t catalog_index; /* The lowest even number that no index of the shard exceeds. */
    struct tide_buf description, live, kv, rest;
};

static void note_index(struct snapshot *snapshot, uint64_t index)
{
    if (snapshot->catalog_index < index)
        snapshot->catalog_index = index + index % 2;
}

/* A catalog lists an object in the folder of another shard as a link. */
static enum tide_err add_block(struct snapshot *snapshot, Store__BlockEntry entry)
{
    History__Changes changes = HISTORY__CHANGES__INIT;
    History__Block block = HISTORY__BLOCK__INIT, *blocks = &block;
    struct tide_block_name object, link;
    uint32_t folder = 0;

    snprintf(object.text, sizeof(object.text), "%.*s",
             TIDE_SLICE_ARGS(tide_proto_slice(entry.name)));
    if (!tide_block_name_shard(object.text, &folder))
        return TIDE_ERR_CORRUPT;
    if (folder != snapshot->shard) {
        if (!tide_block_name_link(tide_slice_str(object.text), snapshot->shard, &link))
            return TIDE_ERR_CORRUPT;
        entry.name = tide_proto_bytes(tide_slice_str(link.text));
    }
    block.entry = &entry;
    changes.n_blocks = 1;
    changes.blocks = &blocks;
    tide_proto_write(&changes, &snapshot->live);
    note_index(snapshot, entry.index);
    return TIDE_OK;
}

static void add_tombstone(struct snapshot *snapshot, Store__Tombstone *tombstone)
{
    History__Changes changes = HISTORY__CHANGES__INIT;
    History__Tombstone message = HISTORY__TOMBSTONE__INIT, *tombstones = &message;

    message.tombstone = tombstone;
    changes.n_tombstones = 1;
    changes.tombstones = &tombstones;
    tide_proto_write(&changes, &snapshot->live);
    note_index(snapshot, tombstone->index);
}

static enum tide_err add_catalog(struct snapshot *snapshot)
{
    const Backup__Backup *backup = snapshot->backup;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < backup->n_blocks; i++)
        if (backup->blocks[i]->shard == snapshot->shard)
            err = add_block(snapshot, *backup->blocks[i]);
    for (size_t i = 0; i < backup->n_tombstones; i++)
        if (backup->tombstones[i]->shard == snapshot->shard)
            add_tombstone(snapshot, backup->tombstones[i]);
    return err;
}

static void add_kv_entries(struct snapshot *snapshot, Store__KvEntry *const *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        History__KvChanges changes = HISTORY__KV_CHANGES__INIT;
        Store__KvEntry entry = *entries[i], *list = &entry;

        if (tide_kv_shard(tide_proto_slice(entry.key), snapshot->routing.initial_count) !=
            snapshot->shard)
            continue;
        entry.version = 0;
        changes.n_entries = 1;
        changes.entries = &list;
        tide_proto_write(&changes, &snapshot->kv);
    }
}

/* Messages that stand one after the other are one, so each split is written by itself. */
static void add_description(struct snapshot *snapshot)
{
    const struct tide_shard_range own = tide_routing_range(&snapshot->routing, snapshot->shard);
    History__Description description = HISTORY__DESCRIPTION__INIT;
    Store__Settings no_settings = STORE__SETTINGS__INIT;
    Store__Range range = STORE__RANGE__INIT;

    range.first = own.first;
    range.last = own.last;
    range.first_key = own.keys.first;
    range.last_key = own.keys.last;
    description.range = &range;
    description.identity_seed = snapshot->backup->identity_seed;
    description.initial_shards = snapshot->routing.initial_count;
    description.settings =
        snapshot->backup->settings != NULL ? snapshot->backup->settings : &no_settings;
    if (snapshot->shard == 0)
        description.cluster_settings = snapshot->backup->cluster_settings;
    tide_proto_write(&description, &snapshot->description);
    for (uint32_t child = snapshot->routing.initial_count; child <= snapshot->shard; child++) {
        History__Description part = HISTORY__DESCRIPTION__INIT;
        History__Split split = HISTORY__SPLIT__INIT, *splits = &split;

        split.parent = tide_routing_split(&snapshot->routing, child).parent;
        split.position = tide_routing_split(&snapshot->routing, child).position;
        part.n_splits = 1;
        part.splits = &splits;
        tide_proto_write(&part, &snapshot->description);
    }
}

/* Adds the parts of the backup for which a manifest has no other field. */
static void add_rest(struct snapshot *snapshot)
{
    Backup__Backup rest = *snapshot->backup;

    rest.n_blocks = rest.n_tombstones = rest.n_rules = rest.n_dashboards = 0;
    rest.settings = NULL;
    rest.cluster_settings.len = 0;
    tide_proto_write(&rest, &snapshot->rest);
}

static enum tide_err put(const struct tide_repository *repository, const struct snapshot *snapshot,
                         struct tide_manifest_id id, struct tide_diag *diag)
{
    History__ManifestId id_message = HISTORY__MANIFEST_ID__INIT;
    History__Manifest manifest;
    uint64_t bytes = 0;

    if (snapshot->description.failed || snapshot->live.failed || snapshot->kv.failed ||
        snapshot->rest.failed)
        return TIDE_ERR_NO_MEMORY;
    id_message.number = id.number;
    id_message.chain = id.chain;
    history__manifest__init(&manifest);
    manifest.format_level = TIDE_FORMAT_WRITABLE_MIN;
    manifest.program = (char *)(uintptr_t)tide_format_program_version();
    manifest.shard = snapshot->shard;
    manifest.id = &id_message;
    manifest.catalog_index = snapshot->catalog_index;
    manifest.description = tide_proto_bytes(tide_buf_view(&snapshot->description));
    manifest.live = tide_proto_bytes(tide_buf_view(&snapshot->live));
    manifest.kv = tide_proto_bytes(tide_buf_view(&snapshot->kv));
    manifest.backup = tide_proto_bytes(tide_buf_view(&snapshot->rest));
    return tide_manifest_put(repository->objects, &manifest, repository->temp_path, &bytes, diag);
}

static enum tide_err write_shard(const struct tide_repository *repository, struct snapshot snapshot,
                                 struct tide_manifest_id id, struct tide_diag *diag)
{
    enum tide_err err = add_catalog(&snapshot);

    add_kv_entries(&snapshot, snapshot.backup->rules, snapshot.backup->n_rules);
    add_kv_entries(&snapshot, snapshot.backup->dashboards, snapshot.backup->n_dashboards);
    add_description(&snapshot);
    if (snapshot.shard == 0)
        add_rest(&snapshot);
    if (err == TIDE_OK)
        err = put(repository, &snapshot, id, diag);
    tide_buf_deinit(&snapshot.description);
    tide_buf_deinit(&snapshot.live);
    tide_buf_deinit(&snapshot.kv);
    tide_buf_deinit(&snapshot.rest);
    return err;
}

/* Returns whether every block and tombstone will be in a snapshot. */
static bool has_only_known_shards(const Backup__Backup *backup, struct tide_routing routing)
{
    for (size_t i = 0; i < backup->n_blocks; i++)
        if (backup->blocks[i]->shard >= routing.shard_count)
            return false;
    for (size_t i = 0; i < backup->n_tombstones; i++)
        if (backup->tombstones[i]->shard >= routing.shard_count)
            return false;
    return backup->shards == routing.shard_count;
}

enum tide_err tide__snapshots_write(const struct tide_repository *repository,
                                    const Backup__Backup *backup, struct tide_manifest_id id,
                                    struct tide_diag *diag)
{
    struct snapshot snapshot = {.backup = backup};
    struct tide_split_table *splits = NULL;
    enum tide_err err = tide_split_table_new(&splits);

    if (err == TIDE_OK)
        err = tide_backup_routing_read(backup, splits, &snapshot.routing);
    if (err == TIDE_OK && !has_only_known_shards(backup, snapshot.routing))
        err = TIDE_ERR_CORRUPT;
    /* Shard 0 comes last, because its snapshot makes the backup count. */
    for (uint32_t shard = snapshot.routing.shard_count; err == TIDE_OK && shard-- > 0;) {
        snapshot.shard = shard;
        err = write_shard(repository, snapshot, id, diag);
    }
    tide_split_table_free(splits);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "the server's list of shards and blocks is inconsistent");
    return err;
}

/* ---- Reading ---- */

/* Appends a Backup with the blocks and tombstones of a snapshot. */
static enum tide_err take_catalog(const History__Manifest *snapshot, struct tide_arena *arena,
                                  struct tide_buf *out)
{
    enum tide_err err = TIDE_OK;
    const History__Changes *live = tide_proto_read(&history__changes__descriptor,
                                                   tide_proto_slice(snapshot->live), arena, &err);

    if (live == NULL)
        return err;
    for (size_t i = 0; i < live->n_blocks; i++) {
        Backup__Backup part = BACKUP__BACKUP__INIT;
        Store__BlockEntry entry, *blocks = &entry;
        struct tide_block_name object;

        if (live->blocks[i]->entry == NULL)
            return TIDE_ERR_CORRUPT;
        entry = *live->blocks[i]->entry;
        (void)tide_block_name_target(tide_proto_slice(entry.name), &object);
        entry.name = tide_proto_bytes(tide_slice_str(object.text));
        part.n_blocks = 1;
        part.blocks = &blocks;
        tide_proto_write(&part, out);
    }
    for (size_t i = 0; i < live->n_tombstones; i++) {
        Backup__Backup part = BACKUP__BACKUP__INIT;

        if (live->tombstones[i]->tombstone == NULL)
            return TIDE_ERR_CORRUPT;
        part.n_tombstones = 1;
        part.tombstones = &live->tombstones[i]->tombstone;
        tide_proto_write(&part, out);
    }
    return TIDE_OK;
}

/* Appends a Backup with the rule groups and dashboards of a snapshot. */
static enum tide_err take_kv_entries(const History__Manifest *snapshot, struct tide_arena *arena,
                                     struct tide_buf *out)
{
    enum tide_err err = TIDE_OK;
    const History__KvChanges *kv = tide_proto_read(&history__kv_changes__descriptor,
                                                   tide_proto_slice(snapshot->kv), arena, &err);

    for (size_t i = 0; kv != NULL && i < kv->n_entries; i++) {
        Backup__Backup part = BACKUP__BACKUP__INIT;

        part.rules = part.dashboards = &kv->entries[i];
        if (tide_slice_starts(tide_proto_slice(kv->entries[i]->key), TIDE_SLICE(DASHBOARD_KEYS)))
            part.n_dashboards = 1;
        else
            part.n_rules = 1;
        tide_proto_write(&part, out);
    }
    return err;
}

/* Appends the part of the backup that the snapshot of shard 0 has beside its own catalog. */
static enum tide_err take_rest(const History__Manifest *snapshot, struct tide_arena *arena,
                               uint32_t *shard_count, struct tide_buf *out)
{
    enum tide_err err = TIDE_OK;
    const Backup__Backup *rest = tide_proto_read(&backup__backup__descriptor,
                                                 tide_proto_slice(snapshot->backup), arena, &err);

    if (rest == NULL)
        return err;
    if (rest->shards == 0 || rest->shards > TIDE_SHARDS_MAX)
        return TIDE_ERR_CORRUPT;
    *shard_count = rest->shards;
    tide_buf_slice(out, tide_proto_slice(snapshot->backup));
    return TIDE_OK;
}

/* Appends the shard's part of the backup, or nothing after an error. Shard 0 sets *shard_count. */
static enum tide_err read_shard(struct tide_objects *objects,
                                const struct tide_manifest_object *object, uint32_t *shard_count,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const size_t start = out->len;
    struct tide_arena *arena = tide_arena_new(0);
    const History__Manifest *snapshot = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_manifest_get(objects, object, arena, &snapshot, diag);
    if (err == TIDE_OK && object->shard == 0)
        err = take_rest(snapshot, arena, shard_count, out);
    if (err == TIDE_OK)
        err = take_catalog(snapshot, arena, out);
    if (err == TIDE_OK)
        err = take_kv_entries(snapshot, arena, out);
    if (err != TIDE_OK)
        out->len = start;
    tide_arena_free(arena);
    return err;
}

static void note_damaged(uint32_t shard, struct tide_buf *out)
{
    Backup__Backup part = BACKUP__BACKUP__INIT;

    part.n_damaged_shards = 1;
    part.damaged_shards = &shard;
    tide_proto_write(&part, out);
}

enum tide_err tide__snapshots_read(struct tide_objects *objects, struct tide_manifest_id id,
                                   struct tide_arena *arena, Backup__Backup **out,
                                   struct tide_diag *diag)
{
    struct tide_manifest_object object = {.shard = 0, .id = id, .is_snapshot = true};
    struct tide_buf parts = {0};
    uint32_t shard_count = 0;
    enum tide_err err = read_shard(objects, &object, &shard_count, &parts, diag);

    for (object.shard = 1; err == TIDE_OK && object.shard < shard_count; object.shard++) {
        struct tide_diag cause = {""};

        err = read_shard(objects, &object, &shard_count, &parts, &cause);
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND) {
            note_damaged(object.shard, &parts);
            err = TIDE_OK;
        } else if (err != TIDE_OK) {
            tide_diag_set(diag, "%s", cause.text);
        }
    }
    if (err == TIDE_OK)
        err = tide_buf_ok(&parts);
    if (err == TIDE_OK)
        *out = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&parts), arena, &err);
    tide_buf_deinit(&parts);
    return err;
}
