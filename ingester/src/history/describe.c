/* Finds out whose store it is, and how it is sharded, before any shard exists. */
#include "tide/ingester/attach.h"

#include "history_private.h"

#include "tide/base/mem.h"
#include "tide/manifest/backups.h"
#include "tide/object/claim.h"

#include <stdio.h>

/* Returns the newest snapshot of the highest shard that is not above shard_max, or NULL. */
static const struct tide_manifest_object *find_snapshot(const struct tide_manifest_list *manifests,
                                                        uint32_t shard_max)
{
    for (size_t i = manifests->count; i-- > 0;)
        if (manifests->list[i].is_snapshot && manifests->list[i].shard <= shard_max)
            return &manifests->list[i];
    return NULL;
}

static enum tide_err take_routing(const History__Description *from,
                                  struct tide_store_description *out)
{
    tide_mem_free(out->splits);
    out->splits = tide_mem_array(from->n_splits, sizeof(*out->splits));
    if (out->splits == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < from->n_splits; i++)
        out->splits[i] = (struct tide_split){from->splits[i]->parent, from->splits[i]->position};
    out->identity_seed = from->identity_seed;
    out->initial_count = from->initial_shards;
    out->shard_count = from->initial_shards + (uint32_t)from->n_splits;
    return TIDE_OK;
}

/* The last shard knows all splits, and the first one has the settings. */
static enum tide_err describe_listed(struct tide_objects *store,
                                     const struct tide_manifest_list *manifests,
                                     struct tide_arena *arena, struct tide_store_description *out,
                                     struct tide_diag *diag)
{
    const struct tide_manifest_object *last = find_snapshot(manifests, TIDE_SHARDS_MAX);
    const struct tide_manifest_object *first = find_snapshot(manifests, 0);
    const History__Description *description;
    enum tide_err err;

    if (last == NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the store has manifests, but no snapshot");
    err = tide__snapshot_description(store, last, arena, &description, diag);
    if (err == TIDE_OK)
        err = take_routing(description, out);
    if (err != TIDE_OK || first == NULL)
        return err;
    if (first != last)
        err = tide__snapshot_description(store, first, arena, &description, diag);
    if (err != TIDE_OK)
        return err;
    tide_buf_slice(&out->cluster_settings, tide_proto_slice(description->cluster_settings));
    return tide_buf_ok(&out->cluster_settings);
}

/* Checks that a shard is of the same installation, and takes its splits if it knows more: the last
 * shards may be missing. Gets the positions that its manifests have. */
static enum tide_err check_snapshot(struct tide_objects *store,
                                    const struct tide_manifest_object *snapshot,
                                    struct tide_store_description *out, uint64_t *last_position,
                                    struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    const History__Description *description = NULL;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY
                      : tide__snapshot_description(store, snapshot, arena, &description, diag);

    if (err == TIDE_OK && description->identity_seed != out->identity_seed)
        err = tide_diag_err(
            diag, TIDE_ERR_EXISTS,
            "the newest manifests of shard %u and of the last shard are of different installations",
            snapshot->shard);
    if (err == TIDE_OK && description->initial_shards + description->n_splits > out->shard_count)
        err = take_routing(description, out);
    if (err == TIDE_OK)
        *last_position = description->range->last;
    tide_arena_free(arena);
    return err;
}

/* Checks that each key is in a manifest, because a shard without one would begin empty. A shard
 * that was just split off has its keys in that of its parent, which has not written one since. That
 * does not count in the folder of an ingester, where the manifests of a shard may outlive its keys.
 */
static enum tide_err check_complete(struct tide_objects *store,
                                    const struct tide_manifest_list *manifests, bool is_of_ingester,
                                    struct tide_store_description *out, struct tide_diag *diag)
{
    /* For each shard: the last position in the manifest that has its keys. */
    uint64_t *last_positions = tide_mem_array(TIDE_SHARDS_MAX, sizeof(*last_positions));
    enum tide_err err = last_positions == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t shard = 0; err == TIDE_OK && shard < out->shard_count; shard++) {
        const struct tide_manifest_object *snapshot = find_snapshot(manifests, shard);
        const struct tide_split *split =
            shard < out->initial_count ? NULL : &out->splits[shard - out->initial_count];

        /* The folder of an ingester may have a part of the newest chain of another one. */
        if (!is_of_ingester)
            err = tide_manifests_check_complete(store, manifests, shard, diag);
        if (err != TIDE_OK)
            break;
        if (snapshot != NULL && snapshot->shard == shard)
            err = check_snapshot(store, snapshot, out, &last_positions[shard], diag);
        else if (!is_of_ingester && split != NULL &&
                 last_positions[split->parent] >= split->position)
            last_positions[shard] = last_positions[split->parent];
        else
            err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "it has no manifest of shard %u", shard);
    }
    tide_mem_free(last_positions);
    return err;
}

static bool note_history(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct tide_block_name *found = context;
    uint32_t shard;

    (void)size, (void)modified_ms;
    if (!tide_block_name_shard(name, &shard) &&
        !tide_slice_starts(tide_slice_str(name), TIDE_SLICE(TIDE_MANIFEST_POINTER_PREFIX)))
        return true;
    snprintf(found->text, sizeof(found->text), "%s", name);
    return false;
}

/* Returns TIDE_END if a store without manifests is new. It may instead be a copy that has got only
 * as far as the blocks. */
static enum tide_err check_new(struct tide_objects *store, struct tide_diag *diag)
{
    struct tide_block_name found = {""};
    const enum tide_err err = tide_objects_list(store, "", note_history, &found, diag);

    if (err != TIDE_OK || found.text[0] == '\0')
        return err == TIDE_OK ? TIDE_END : err;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "it has no manifests, but %s", found.text);
}

/* A store without an identity is claimed again at the first check. */
static enum tide_err find_mark(struct tide_objects *store, struct tide_store_description *out,
                               struct tide_diag *diag)
{
    const struct tide_objects_claim claim = {.identity = out->identity_seed};
    struct tide_diag why = {{0}};
    const enum tide_err err = tide_objects_check_claim(store, &claim, &out->store_id, &why);

    return err == TIDE_OK || err == TIDE_ERR_NOT_FOUND ? TIDE_OK
                                                       : tide_diag_err(diag, err, "%s", why.text);
}

enum tide_err tide_store_describe(struct tide_objects *store, const char *backup_title,
                                  struct tide_store_description *out,
                                  struct tide_writer_status *writer, struct tide_diag *diag)
{
    struct tide_manifest_list manifests = {0};
    struct tide_arena *arena;
    enum tide_err err;

    *out = (struct tide_store_description){.shard_count = 0};
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_manifests_list_chosen(store, (struct tide_backup_choice){.title = backup_title},
                                     TIDE_MANIFEST_ALL_SHARDS, &manifests, diag);
    if (err == TIDE_OK) {
        err = manifests.count == 0 ? check_new(store, diag)
                                   : describe_listed(store, &manifests, arena, out, diag);
        if (err == TIDE_OK)
            err = find_mark(store, out, diag);
        if (err == TIDE_OK)
            err = check_complete(store, &manifests,
                                 out->store_id == 0 && !tide_objects_is_remote(store), out, diag);
        if (err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT)
            tide__advise_repair(diag);
    }
    if (err == TIDE_OK)
        err = tide_writer_status_read(store, writer, diag);
    if (err != TIDE_OK)
        tide_store_description_deinit(out);
    tide_mem_free(manifests.list);
    tide_arena_free(arena);
    return err;
}
