/* Reads a chain of manifests into the history that it describes. */
#include "history_private.h"

#include "tide/base/assert.h"

bool tide__stored_manifest_has_rival(const struct tide_manifest_list *manifests,
                                     const History__Manifest *manifest)
{
    struct last_manifest logged = {.id = {manifest->id->number, manifest->id->chain}};

    if (manifest->logged != NULL)
        (void)tide__last_manifest_from_message(manifest->logged, &logged);
    return tide__manifest_has_rival(manifests, &logged);
}

struct reading {
    struct chain *chain;
    const struct tide_manifest_list *manifests;
};

/* Implements tide_manifest_sink. */
static enum tide_err apply(void *context, const History__Manifest *manifest)
{
    const struct reading *reading = context;
    struct chain *chain = reading->chain;
    enum tide_err err = TIDE_OK;

    if (manifest->id->number == chain->last.id.number) {
        chain->has_rival = tide__stored_manifest_has_rival(reading->manifests, manifest);
        chain->tenures =
            tide__tenures_from_message(manifest->logged == NULL ? NULL : manifest->logged->tenures);
    }
    if (manifest->description.len > 0)
        err = tide_manifest_description(manifest, chain->arena, &chain->description);
    return err == TIDE_OK ? tide__history_apply(&chain->history, manifest) : err;
}

enum tide_err tide__chain_read(struct tide_objects *store,
                               const struct tide_manifest_list *manifests,
                               const struct tide_manifest_object *last, struct chain *out,
                               struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct chain){.last = *last, .arena = tide_arena_new(0)};
    if (out->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_manifests_read_chain(store, manifests, last, apply,
                                    &(struct reading){out, manifests}, diag);
    TIDE_ASSERT(err != TIDE_OK || out->description != NULL);
    return err;
}

void tide__chain_deinit(struct chain *chain)
{
    tide__history_deinit(&chain->history);
    tide_arena_free(chain->arena);
    chain->arena = NULL;
}

enum tide_err tide__snapshot_description(struct tide_objects *store,
                                         const struct tide_manifest_object *object,
                                         struct tide_arena *arena, const History__Description **out,
                                         struct tide_diag *diag)
{
    const History__Manifest *snapshot;
    enum tide_err err = tide_manifest_get(store, object, arena, &snapshot, diag);

    if (err == TIDE_OK)
        err = tide_manifest_description(snapshot, arena, out);
    if (err != TIDE_OK)
        tide_diag_set(diag, "the snapshot of shard %u: %s", object->shard, tide_err_text(err));
    return err;
}

void tide__advise_repair(struct tide_diag *diag)
{
    struct tide_diag cause;

    if (diag == NULL)
        return;
    cause = *diag;
    diag->text[0] = '\0';
    tide_diag_set(diag, "the object store is incomplete or damaged, see `tidemark store check`: %s",
                  cause.text);
}
