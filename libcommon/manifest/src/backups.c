#include "tide/manifest/backups.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/object/owner.h"

#include "history.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

uint64_t tide_manifest_backup_chain(uint64_t identity_seed, struct tide_slice tenant,
                                    uint32_t random)
{
    return tide_hash64(tenant, identity_seed) >> 32 << 32 | random;
}

bool tide_manifest_is_backup_of(struct tide_manifest_id id, uint64_t identity_seed,
                                struct tide_slice tenant)
{
    return id.chain == tide_manifest_backup_chain(identity_seed, tenant, (uint32_t)id.chain);
}

/* A title ends with the random half of the chain. */
static bool has_title(struct tide_manifest_id id, const char *title)
{
    char end[sizeof("-01234567")];

    snprintf(end, sizeof(end), "-%08" PRIx32, (uint32_t)id.chain);
    return tide_slice_ends(tide_slice_str(title), tide_slice_str(end));
}

static enum tide_err read_identity(struct tide_objects *store,
                                   const struct tide_manifest_object *object,
                                   uint64_t *identity_seed, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    const History__Description *description = NULL;
    const History__Manifest *snapshot = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_manifest_get(store, object, arena, &snapshot, diag);
    if (err == TIDE_OK)
        err = tide_manifest_description(snapshot, arena, &description);
    if (err == TIDE_OK)
        *identity_seed = description->identity_seed;
    tide_arena_free(arena);
    return err;
}

/* Sets *matches to whether a manifest of shard 0 is that of a backup which fits the choice. */
static enum tide_err match(struct tide_objects *store, struct tide_backup_choice choice,
                           const struct tide_manifest_object *object, bool *matches,
                           struct tide_diag *diag)
{
    uint64_t identity_seed = 0;
    enum tide_err err = TIDE_OK;

    if (choice.title != NULL) {
        *matches = has_title(object->id, choice.title);
        return TIDE_OK;
    }
    if (choice.identity_seed != NULL)
        identity_seed = *choice.identity_seed;
    else
        err = read_identity(store, object, &identity_seed, diag);
    *matches = tide_manifest_is_backup_of(object->id, identity_seed, TIDE_SLICE(""));
    return err;
}

/* Gets the id of the newest complete backup that fits the choice. */
static enum tide_err choose(struct tide_objects *store, struct tide_backup_choice choice,
                            struct tide_manifest_id *out, struct tide_diag *diag)
{
    struct tide_manifest_list complete = {0};
    bool matches = false;
    enum tide_err err = tide_manifests_list(store, 0, &complete, diag);

    for (size_t i = complete.count; err == TIDE_OK && !matches && i-- > 0;) {
        err = match(store, choice, &complete.list[i], &matches, diag);
        *out = complete.list[i].id;
    }
    tide_mem_free(complete.list);
    if (err != TIDE_OK || matches)
        return err;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the store has no complete backup %s",
                         choice.title != NULL ? choice.title : "of all tenants");
}

enum tide_err tide_manifests_list_chosen(struct tide_objects *store,
                                         struct tide_backup_choice choice, uint32_t shard,
                                         struct tide_manifest_list *out, struct tide_diag *diag)
{
    struct tide_manifest_id id = {0, 0};
    bool holds_backups = false;
    size_t kept = 0;
    enum tide_err err = TIDE_OK;

    if (tide_objects_is_read_only(store))
        err = tide_objects_holds_backups(store, &holds_backups, diag);
    /* The choice comes first, so that the listing has all that was written before its shard 0. */
    if (err == TIDE_OK && holds_backups)
        err = choose(store, choice, &id, diag);
    if (err == TIDE_OK)
        err = tide_manifests_list(store, shard, out, diag);
    if (err != TIDE_OK || !holds_backups)
        return err;
    for (size_t i = 0; i < out->count; i++)
        if (tide_manifest_id_compare(out->list[i].id, id) == 0)
            out->list[kept++] = out->list[i];
    out->count = kept;
    if (kept == 0) /* An empty list would be taken for a shard without data. */
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the backup lacks the manifest of shard %" PRIu32, shard);
    return TIDE_OK;
}
