/* Checks the chains that are kept so that a repair can fall back on them. Nothing else needs them,
 * and nothing can make them again. So a loss among them is named, but is no fault.
 *
 * Each manifest says which one was the newest in the store before it. The writer deletes the oldest
 * ones first, so that one is lost if the store still has an older one. */
#include "offline_private.h"

#include "tide/base/assert.h"

#include <inttypes.h>

#define NOT_NEEDED "needed only if later manifests are lost"

/* Checks the manifest at a position of a shard's list, and that none is missing just before it. */
static enum tide_err check_one(const struct inventory *inventory,
                               const struct tide_manifest_list *manifests, size_t position,
                               struct tide_diag *diag)
{
    const struct tide_manifest_object *object = &manifests->list[position];
    struct tide_arena *arena = tide_arena_new(0);
    const History__Manifest *manifest = NULL;
    char name[TIDE_MANIFEST_NAME_BYTES];
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_manifest_get(inventory->store, object, arena, &manifest, &why);
    if (err == TIDE_ERR_CORRUPT)
        fprintf(inventory->options->out, "damaged, and " NOT_NEEDED ": %s\n",
                tide_manifest_name(object, name));
    if (err == TIDE_OK && position > 0 && manifest->logged != NULL &&
        manifest->logged->stored_number > manifests->list[position - 1].id.number)
        fprintf(inventory->options->out,
                "missing, and " NOT_NEEDED ": manifest %" PRIu64 ", which came before %s\n",
                manifest->logged->stored_number, tide_manifest_name(object, name));
    tide_arena_free(arena);
    /* A running writer may have deleted it since the listing. */
    if (err == TIDE_OK || err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK;
    return tide_diag_err(diag, err, "%s", why.text);
}

enum tide_err tide__earlier_manifests_check(const struct inventory *inventory,
                                            struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < inventory->routing.shard_count; id++) {
        const struct tide_manifest_list *manifests = &inventory->shards[id].manifests;
        const struct tide_manifest_object *snapshot;

        /* tide__inventory_open() has read the earlier manifests that a damaged shard needs. */
        if (manifests->count == 0 || inventory->shards[id].is_damaged)
            continue;
        snapshot = tide_manifests_find_snapshot(manifests, tide_manifests_last(manifests));
        TIDE_ASSERT(snapshot != NULL); /* Otherwise the shard is damaged. */
        for (size_t i = 0; err == TIDE_OK && &manifests->list[i] <= snapshot; i++)
            err = check_one(inventory, manifests, i, diag);
    }
    return err;
}
