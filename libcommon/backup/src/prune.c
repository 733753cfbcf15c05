/* Deletes old backups, and the blocks that only they need. */
#include "tide/backup/repository.h"

#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

#include "backup.pb-c.h"

/* Blocks that no manifest lists are deleted when they are older than this. Younger ones may belong
 * to a backup that is still running. */
#define UNUSED_MS (INT64_C(24) * 3600 * 1000)

/* Sets used[i] for each object of the repository that a manifest lists. */
static void mark_used(const struct tide_repository *repository, const Backup__Backup *manifest,
                      bool *used)
{
    for (size_t i = 0; i < manifest->n_blocks; i++) {
        const struct tide_repository_object *object =
            tide_repository_find(repository, tide_proto_slice(manifest->blocks[i]->name));

        if (object != NULL)
            used[object - repository->list] = true;
    }
}

/* Deletes the surplus manifests, and marks the blocks of the others. The new manifest stays even if
 * a wrong clock makes others look newer. */
static enum tide_err delete_manifests(struct tide_repository *repository,
                                      const Backup__Backup *manifest, const char *name,
                                      int64_t keep, void (*deleting)(const char *title), bool *used,
                                      struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = repository->count; err == TIDE_OK && i-- > 0;) {
        const struct tide_repository_object *object = &repository->list[i];
        Backup__Backup *other = NULL;

        if (!tide_is_manifest(object))
            continue;
        tide_arena_reset(arena);
        err = tide_manifest_read(repository, object->name, arena, &other, diag);
        if (err != TIDE_OK)
            break;
        if (!tide_manifests_have_same_source(other, manifest) || strcmp(object->name, name) == 0 ||
            --keep > 0) {
            mark_used(repository, other, used);
            continue;
        }
        deleting(tide_manifest_title(object->name));
        err = tide_objects_remove(repository->objects, object->name, diag);
    }
    tide_arena_free(arena);
    return err;
}

enum tide_err tide_repository_prune(struct tide_repository *repository,
                                    const Backup__Backup *manifest, const char *name, uint32_t keep,
                                    void (*deleting)(const char *title), struct tide_diag *diag)
{
    enum tide_err err = tide_repository_list(repository, diag);
    bool *used = tide_mem_array(repository->count, sizeof(*used));
    int64_t now_ms = INT64_MIN; /* By the object store's clock: the manifest was just written. */

    if (err == TIDE_OK && used == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) { /* The object store may not list the new manifest yet. */
        mark_used(repository, manifest, used);
        err = delete_manifests(repository, manifest, name, keep, deleting, used, diag);
    }
    for (size_t i = 0; i < repository->count; i++)
        if (repository->list[i].modified_ms > now_ms)
            now_ms = repository->list[i].modified_ms;
    for (size_t i = 0; err == TIDE_OK && i < repository->count; i++) {
        const struct tide_repository_object *object = &repository->list[i];
        uint32_t shard;

        if (!used[i] && !tide_is_manifest(object) && tide_block_name_shard(object->name, &shard) &&
            object->modified_ms < now_ms - UNUSED_MS)
            err = tide_objects_remove(repository->objects, object->name, diag);
    }
    tide_mem_free(used);
    return err;
}
