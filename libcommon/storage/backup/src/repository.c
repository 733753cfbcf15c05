#include "repository_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/manifest/backups.h"
#include "tide/object/backend.h"
#include "tide/object/claim.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

#include "backup.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* The claims of a running Tidemark's store begin with this: see tide/object/claim.h. */
#define IDENTITY_PREFIX "store/identity-"

/* ---- Opening and closing ---- */

/* The name is random, because processes in different containers may have the same id. */
static enum tide_err choose_temp_in(struct tide_repository *repository, const char *dir,
                                    struct tide_diag *diag)
{
    uint64_t random = 0;
    const enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (err == TIDE_OK)
        snprintf(repository->temp_path, sizeof(repository->temp_path),
                 "%s/tidemark-backup-%016" PRIx64, dir, random);
    return err;
}

enum tide_err tide_repository_open(const struct tide_repository_options *options,
                                   struct tide_repository *repository, struct tide_diag *diag)
{
    struct tide_objects_options store = options->store;
    const char *shared_dir = getenv("TMPDIR");
    enum tide_err err;

    *repository = (struct tide_repository){.url = store.url, .arena = tide_arena_new(0)};
    if (repository->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    store.skip_check = true;
    err = tide_objects_open(&store, &repository->objects, diag);
    if (err != TIDE_OK)
        return err;
    if (options->temp_dir == NULL)
        return choose_temp_in(repository, shared_dir == NULL ? "/tmp" : shared_dir, diag);
    /* With a constant name, the next backup replaces what a crash has left. */
    snprintf(repository->temp_path, sizeof(repository->temp_path), "%s/backup-object",
             options->temp_dir);
    return TIDE_OK;
}

/* A lock that cannot be removed expires. */
static void unlock(struct tide_repository *repository)
{
    if (repository->lock_name[0] != '\0')
        (void)!tide_objects_remove(repository->objects, repository->lock_name, NULL);
    repository->lock_name[0] = '\0';
}

void tide_repository_close(struct tide_repository *repository)
{
    unlock(repository);
    if (repository->temp_path[0] != '\0')
        (void)unlink(repository->temp_path);
    tide_objects_close(repository->objects);
    tide_mem_free(repository->list);
    tide_arena_free(repository->arena);
}

/* ---- Listing ---- */

static bool take_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct tide_repository *repository = context;
    const char *copy = tide_arena_printf(repository->arena, "%s", name);

    if (copy == NULL ||
        tide_mem_grow((void **)&repository->list, &repository->capacity, repository->count + 1,
                      sizeof(*repository->list)) != TIDE_OK) {
        repository->count = SIZE_MAX;
        return false;
    }
    repository->list[repository->count++] =
        (struct tide_repository_object){copy, size, modified_ms};
    return true;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct tide_repository_object *)a)->name,
                  ((const struct tide_repository_object *)b)->name);
}

static int by_id(const void *a, const void *b)
{
    const struct tide_backup_entry *x = a, *y = b;
    const int order = tide_manifest_id_compare(x->id, y->id);

    return order != 0 ? order : strcmp(x->object->name, y->object->name);
}

/* Returns whether an object is the one that completes a backup, and then describes that. */
static bool parse_entry(const struct tide_repository_object *object, struct tide_backup_entry *out)
{
    struct tide_manifest_object manifest;

    *out = (struct tide_backup_entry){.object = object};
    out->is_legacy = tide__legacy_parse_name(object->name, &out->id.number);
    if (out->is_legacy)
        return true;
    if (!tide_manifest_parse_name(object->name, &manifest))
        return false;
    out->id = manifest.id;
    return manifest.shard == 0 && manifest.is_snapshot;
}

static enum tide_err find_backups(struct tide_repository *repository)
{
    struct tide_backup_entry entry;
    size_t count = 0;

    for (size_t i = 0; i < repository->count; i++)
        count += parse_entry(&repository->list[i], &entry);
    repository->backups = tide_arena_new_array(repository->arena, count + 1, sizeof(entry));
    if (repository->backups == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < repository->count; i++)
        if (parse_entry(&repository->list[i], &entry))
            repository->backups[repository->backup_count++] = entry;
    tide_sort(repository->backups, repository->backup_count, sizeof(entry), by_id);
    return TIDE_OK;
}

enum tide_err tide_repository_list(struct tide_repository *repository, struct tide_diag *diag)
{
    enum tide_err err;

    repository->count = repository->backup_count = 0;
    tide_arena_reset(repository->arena);
    err = tide_objects_list(repository->objects, "", take_object, repository, diag);
    if (repository->count == SIZE_MAX) {
        repository->count = 0;
        err = TIDE_ERR_NO_MEMORY;
    }
    if (err != TIDE_OK)
        return err;
    tide_sort(repository->list, repository->count, sizeof(*repository->list), by_name);
    for (size_t i = 0; i < repository->count; i++)
        if (tide_slice_starts(tide_slice_str(repository->list[i].name),
                              TIDE_SLICE(IDENTITY_PREFIX)))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "%s is the block store of a Tidemark: choose another location",
                                 repository->url);
    return find_backups(repository);
}

const struct tide_repository_object *tide_repository_find(const struct tide_repository *repository,
                                                          struct tide_slice name)
{
    char text[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    const struct tide_repository_object key = {.name = text};

    if (repository->count == 0 || name.len >= sizeof(text))
        return NULL;
    snprintf(text, sizeof(text), "%.*s", TIDE_SLICE_ARGS(name));
    return bsearch(&key, repository->list, repository->count, sizeof(*repository->list), by_name);
}

/* ---- Claiming ---- */

/* Returns whether the place has blocks or manifests, but no sign that backups have put them there.
 * The folder of an ingester has no identity, and a lifecycle rule may have removed that of a
 * bucket.
 */
static bool may_be_live(const struct tide_repository *repository)
{
    bool has_data = false;

    if (tide_repository_find(repository, TIDE_SLICE(TIDE_OBJECTS_REPOSITORY)) != NULL)
        return false;
    for (size_t i = 0; i < repository->backup_count; i++)
        if (repository->backups[i].is_legacy)
            return false;
    for (size_t i = 0; i < repository->count && !has_data; i++) {
        struct tide_manifest_object manifest;
        uint32_t shard;

        has_data = tide_block_name_shard(repository->list[i].name, &shard) ||
                   tide_manifest_parse_name(repository->list[i].name, &manifest);
    }
    return has_data;
}

/* Files that are written next to the objects of a folder need not be copied. */
static enum tide_err move_temp_into_folder(struct tide_repository *repository,
                                           struct tide_diag *diag)
{
    char dir[TIDE_OBJECT_PATH_BYTES + sizeof("/" TIDE_OBJECT_UNFINISHED)];
    enum tide_err err;

    snprintf(dir, sizeof(dir), "%s/" TIDE_OBJECT_UNFINISHED, repository->url);
    err = tide_file_mkdirs(dir, diag);
    return err == TIDE_OK ? choose_temp_in(repository, dir, diag) : err;
}

static enum tide_err put_bytes(const struct tide_repository *repository, const char *name,
                               struct tide_slice bytes, struct tide_diag *diag)
{
    enum tide_err err = tide_file_save(repository->temp_path, bytes, diag);

    if (err == TIDE_OK)
        err = tide_objects_put(repository->objects, name, repository->temp_path, diag);
    (void)unlink(repository->temp_path);
    return err;
}

/* Each backup writes the marker again, so that it outlasts all blocks under a lifecycle rule. A
 * bucket with a retention policy refuses to replace it, and then the old one serves. */
static enum tide_err write_marker(const struct tide_repository *repository, struct tide_diag *diag)
{
    const bool exists =
        tide_repository_find(repository, TIDE_SLICE(TIDE_OBJECTS_REPOSITORY)) != NULL;
    struct tide_diag why = {""};
    const enum tide_err err =
        put_bytes(repository, TIDE_OBJECTS_REPOSITORY,
                  TIDE_SLICE("This store holds backups. They are in store/manifests.\n"), &why);

    if (err == TIDE_OK || (err == TIDE_ERR_IO && exists))
        return TIDE_OK;
    return tide_diag_err(diag, err, "%s", why.text);
}

static enum tide_err lock(struct tide_repository *repository, struct tide_diag *diag)
{
    uint64_t random = 0;
    const enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (err != TIDE_OK)
        return err;
    unlock(repository);
    snprintf(repository->lock_name, sizeof(repository->lock_name), TIDE__LOCKS_PREFIX "%016" PRIx64,
             random);
    return put_bytes(repository, repository->lock_name,
                     TIDE_SLICE("A backup is running, or was killed.\n"), diag);
}

enum tide_err tide_repository_claim(struct tide_repository *repository, struct tide_diag *diag)
{
    enum tide_err err = tide_repository_list(repository, diag);

    if (err == TIDE_OK && may_be_live(repository))
        err =
            tide_diag_err(diag, TIDE_ERR_INVALID,
                          "%s has blocks, but no backup has marked it with " TIDE_OBJECTS_REPOSITORY
                          ". It may be the block store of a Tidemark: choose another location",
                          repository->url);
    if (err == TIDE_OK && strstr(repository->url, "://") == NULL)
        err = move_temp_into_folder(repository, diag);
    if (err == TIDE_OK)
        err = write_marker(repository, diag);
    return err == TIDE_OK ? lock(repository, diag) : err;
}

/* ---- Backups ---- */

struct tide_backup_title tide_backup_title(const struct tide_backup_entry *entry,
                                           const Backup__Backup *backup)
{
    const time_t seconds = (time_t)(backup->taken_ms / 1000);
    struct tide_backup_title title;
    char when[32] = "";
    struct tm parts;

    if (entry->is_legacy) {
        snprintf(title.text, sizeof(title.text), "%s",
                 entry->object->name + strlen(TIDE_OBJECTS_BACKUPS));
        return title;
    }
    if (gmtime_r(&seconds, &parts) != NULL)
        strftime(when, sizeof(when), "%Y-%m-%dT%H%M%S", &parts);
    snprintf(title.text, sizeof(title.text), "%s.%03dZ-%08" PRIx32, when,
             (int)(backup->taken_ms % 1000), (uint32_t)entry->id.chain);
    return title;
}

/* The identity seed is random and never changes, but it protects hash tables from chosen keys, so
 * only its hash is shown. */
uint64_t tide_backup_installation(const Backup__Backup *backup)
{
    return tide_hash64(TIDE_SLICE("installation"),
                       backup->identity_seed ^ backup->incarnation ^ backup->timeline);
}

bool tide_backups_have_same_source(const Backup__Backup *a, const Backup__Backup *b)
{
    return tide_backup_installation(a) == tide_backup_installation(b) &&
           tide_slice_eq(tide_proto_slice(a->tenant), tide_proto_slice(b->tenant));
}

enum tide_err tide_backup_read(struct tide_repository *repository,
                               const struct tide_backup_entry *entry, struct tide_arena *arena,
                               Backup__Backup **out, struct tide_diag *diag)
{
    const char *name = entry->object->name;
    struct tide_diag cause = {""};
    const enum tide_err err =
        entry->is_legacy ? tide__legacy_read(repository->objects, name, arena, out, &cause)
                         : tide__snapshots_read(repository->objects, entry->id, arena, out, &cause);

    if (err == TIDE_OK)
        return TIDE_OK;
    if (err == TIDE_ERR_CORRUPT)
        return tide_diag_err(diag, err, "%s/%s is damaged", repository->url, name);
    return tide_diag_err(diag, err, "%s/%s: %s", repository->url, name,
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

/* Another backup may have pruned a block since this one found or copied it. */
static enum tide_err check_blocks_exist(const struct tide_repository *repository,
                                        const Backup__Backup *backup, struct tide_diag *diag)
{
    for (size_t i = 0; i < backup->n_blocks; i++) {
        const struct tide_slice name = tide_proto_slice(backup->blocks[i]->name);

        if (tide_repository_find(repository, name) == NULL)
            return tide_diag_err(diag, TIDE_ERR_CONFLICT,
                                 "%s/%.*s was deleted during the backup, perhaps by another one. "
                                 "The next backup copies it again",
                                 repository->url, TIDE_SLICE_ARGS(name));
    }
    return TIDE_OK;
}

/* Returns the number of a new backup. It is the time, by which legacy backups are ordered, too,
 * but is above all others even if a clock was wrong. */
static uint64_t next_number(const struct tide_repository *repository)
{
    const uint64_t now_ms = (uint64_t)tide_max_i64(tide_clock_wall_ms(), 1);
    const uint64_t last = repository->backup_count == 0
                              ? 0
                              : repository->backups[repository->backup_count - 1].id.number;

    return now_ms > last ? now_ms : last + 1;
}

enum tide_err tide_backup_write(struct tide_repository *repository, const Backup__Backup *backup,
                                struct tide_manifest_id *id, struct tide_diag *diag)
{
    uint32_t random = 0;
    enum tide_err err = tide_repository_list(repository, diag);

    if (err == TIDE_OK)
        err = check_blocks_exist(repository, backup, diag);
    if (err == TIDE_OK)
        err = tide_random_bytes(&random, sizeof(random), diag);
    if (err != TIDE_OK)
        return err;
    id->number = next_number(repository);
    id->chain = tide_manifest_backup_chain(backup->identity_seed, tide_proto_slice(backup->tenant),
                                           backup->n_missing_blocks > 0, random);
    err = tide__snapshots_write(repository, backup, *id, diag);
    unlock(repository);
    return err;
}
