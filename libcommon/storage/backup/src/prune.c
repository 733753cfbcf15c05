/* Deletes old backups, and the objects that only they need.
 *
 * No age decides which backups stay: they are counted, in the order of their numbers (keep.h). A
 * backup stops counting with its first deleted object, and its other objects go only after that. So
 * after a crash at any point, each backup that is listed is whole.
 *
 * A backup that is still running may rely on a block that no finished one needs. So no block is
 * deleted while it has its lock. It removes that only after it has written its manifests, and the
 * locks are listed before the manifests, so one of the two listings shows it. */
#include "repository_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/manifest/backups.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

#include "backup.pb-c.h"

/* Objects that no backup needs are deleted when they are older than this, so that an interrupted
 * backup can be resumed. The lock of a backup that was killed expires after the same time. */
#define UNUSED_MS (INT64_C(24) * 3600 * 1000)

enum fate {
    FATE_UNUSED, /* No backup that stays needs the object. */
    FATE_NEEDED,
    FATE_SURPLUS, /* It is a manifest of a backup that has just been deleted. */
    FATE_DELETED
};

struct prune {
    struct tide_repository *repository;
    const struct tide_prune_options *options;
    enum fate *fates;  /* One for each object of the repository. */
    int64_t locked_ms; /* When the newest lock was taken. INT64_MIN: there is none. */
    struct tide_backup_rotation rotation; /* Counts the backups of the same source. */
};

static void set_fate(const struct prune *prune, struct tide_slice name, enum fate fate)
{
    const struct tide_repository_object *object = tide_repository_find(prune->repository, name);

    if (object != NULL)
        prune->fates[object - prune->repository->list] = fate;
}

/* Sets the fate of the manifests of all shards but the first. */
static void set_fate_of_manifests(const struct prune *prune, struct tide_manifest_id id,
                                  uint32_t shard_count, enum fate fate)
{
    for (uint32_t shard = 1; shard < shard_count; shard++) {
        const struct tide_manifest_object object = {.shard = shard, .id = id, .is_snapshot = true};
        char name[TIDE_MANIFEST_NAME_BYTES];

        set_fate(prune, tide_slice_str(tide_manifest_name(&object, name)), fate);
    }
}

static void keep_backup(const struct prune *prune, const struct tide_backup_entry *entry,
                        const Backup__Backup *backup)
{
    set_fate(prune, tide_slice_str(entry->object->name), FATE_NEEDED);
    if (!entry->is_legacy)
        set_fate_of_manifests(prune, entry->id, backup->shards, FATE_NEEDED);
    for (size_t i = 0; i < backup->n_blocks; i++)
        set_fate(prune, tide_proto_slice(backup->blocks[i]->name), FATE_NEEDED);
}

/* backup is NULL if it cannot be read. Its other manifests then go when they are old. */
static enum tide_err delete_backup(const struct prune *prune, const struct tide_backup_entry *entry,
                                   const Backup__Backup *backup, struct tide_diag *diag)
{
    const struct tide_prune_options *options = prune->options;

    if (options->deleting != NULL)
        options->deleting(options->context, backup == NULL ? entry->object->name
                                                           : tide_backup_title(entry, backup).text);
    set_fate(prune, tide_slice_str(entry->object->name), FATE_DELETED);
    if (backup != NULL && !entry->is_legacy)
        set_fate_of_manifests(prune, entry->id, backup->shards, FATE_SURPLUS);
    return tide_objects_remove(prune->repository->objects, entry->object->name, diag);
}

/* Returns whether a backup is of the same source as the new one. backup is NULL if it cannot be
 * read. Then only the name of a manifest can tell, which is the same for all copies of an
 * installation. */
static bool has_same_source(const struct prune *prune, const struct tide_backup_entry *entry,
                            const Backup__Backup *backup)
{
    const Backup__Backup *newest = prune->options->backup;

    if (backup != NULL)
        return tide_backups_have_same_source(backup, newest) &&
               tide_timeline_has(prune->options->timeline, backup->serial);
    if (newest->incarnation != 0 || newest->timeline != 0)
        return false;
    return !entry->is_legacy && tide_manifest_is_backup_of(entry->id, newest->identity_seed,
                                                           tide_proto_slice(newest->tenant));
}

/* A backup that cannot be read has no time, so it stays while any rule could want it. */
static bool is_wanted(const struct prune *prune, const Backup__Backup *backup)
{
    const struct tide_backup_keep *left = &prune->rotation.left;

    return backup == NULL ? left->last > 0 || left->weekly > 0 || left->monthly > 0
                          : tide_backup_rotation_keeps(&prune->rotation, backup->taken_ms);
}

/* Deletes or keeps an earlier backup. Sets *damaged to its entry if it stays, and cannot tell which
 * blocks it needs. Such a backup does not count as one of those to keep. */
static enum tide_err visit(struct prune *prune, const struct tide_backup_entry *entry,
                           struct tide_arena *arena, const struct tide_backup_entry **damaged,
                           struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    Backup__Backup *backup = NULL;
    const enum tide_err err = tide_backup_read(prune->repository, entry, arena, &backup, &cause);

    if (err != TIDE_OK && err != TIDE_ERR_CORRUPT)
        return tide_diag_err(diag, err, "%s", cause.text);
    if (has_same_source(prune, entry, backup) && !is_wanted(prune, backup))
        return delete_backup(prune, entry, backup, diag);
    if (backup == NULL || backup->n_damaged_shards > 0) {
        *damaged = entry;
        return TIDE_OK;
    }
    /* An earlier backup may have the only copy of a block that this one lacks. */
    if (backup->n_missing_blocks == 0 && has_same_source(prune, entry, backup))
        tide_backup_rotation_count(&prune->rotation, backup->taken_ms);
    keep_backup(prune, entry, backup);
    return TIDE_OK;
}

/* Visits all backups but the new one, the newest first. */
static enum tide_err delete_backups(struct prune *prune, const struct tide_backup_entry *newest,
                                    struct tide_diag *diag)
{
    const struct tide_repository *repository = prune->repository;
    const struct tide_backup_entry *damaged = NULL;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = repository->backup_count; err == TIDE_OK && i-- > 0;) {
        tide_arena_reset(arena);
        if (&repository->backups[i] != newest)
            err = visit(prune, &repository->backups[i], arena, &damaged, diag);
    }
    tide_arena_free(arena);
    if (err == TIDE_OK && damaged != NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "no block was deleted, because the backup %s/%s is damaged. Delete "
                             "that object to give it up",
                             repository->url, damaged->object->name);
    return err;
}

/* Returns whether backups write objects with such a name. Other files may be in the place, too. */
static bool is_written_by_backups(const char *name)
{
    struct tide_manifest_object manifest;
    uint32_t shard;

    return tide_block_name_shard(name, &shard) || tide_manifest_parse_name(name, &manifest) ||
           tide_slice_starts(tide_slice_str(name), TIDE_SLICE(TIDE__LOCKS_PREFIX));
}

/* now_ms is the time by the clock of the object store, which has also dated the objects. */
static enum tide_err delete_objects(const struct prune *prune, int64_t now_ms,
                                    struct tide_diag *diag)
{
    const struct tide_repository *repository = prune->repository;
    const bool is_locked = prune->locked_ms >= now_ms - UNUSED_MS;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < repository->count; i++) {
        const struct tide_repository_object *object = &repository->list[i];
        const bool is_garbage = !is_locked && prune->fates[i] == FATE_UNUSED &&
                                is_written_by_backups(object->name) &&
                                object->modified_ms < now_ms - UNUSED_MS;

        if (is_garbage || prune->fates[i] == FATE_SURPLUS)
            err = tide_objects_remove(repository->objects, object->name, diag);
    }
    return err;
}

static const struct tide_backup_entry *find_backup(const struct tide_repository *repository,
                                                   struct tide_manifest_id id)
{
    for (size_t i = 0; i < repository->backup_count; i++)
        if (tide_manifest_id_compare(repository->backups[i].id, id) == 0)
            return &repository->backups[i];
    return NULL;
}

static bool note_lock(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct prune *prune = context;

    (void)name, (void)size;
    if (modified_ms > prune->locked_ms)
        prune->locked_ms = modified_ms;
    return true;
}

enum tide_err tide_repository_prune(struct tide_repository *repository,
                                    const struct tide_prune_options *options,
                                    struct tide_diag *diag)
{
    struct prune prune = {.repository = repository,
                          .options = options,
                          .locked_ms = INT64_MIN,
                          .rotation.left = options->keep};
    const struct tide_backup_entry *newest;
    enum tide_err err =
        tide_objects_list(repository->objects, TIDE__LOCKS_PREFIX, note_lock, &prune, diag);

    TIDE_ASSERT(options->keep.last > 0);
    if (err == TIDE_OK)
        err = tide_repository_list(repository, diag);
    if (err != TIDE_OK)
        return err;
    newest = find_backup(repository, options->id);
    if (newest == NULL) /* A listing that lacks the new backup may lack others, too. */
        return TIDE_OK;
    prune.fates = tide_mem_array(repository->count, sizeof(*prune.fates));
    if (prune.fates == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_backup_rotation_count(&prune.rotation, options->backup->taken_ms);
    keep_backup(&prune, newest, options->backup);
    err = delete_backups(&prune, newest, diag);
    if (err == TIDE_OK)
        err = delete_objects(&prune, newest->object->modified_ms, diag);
    tide_mem_free(prune.fates);
    return err;
}
