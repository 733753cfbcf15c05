/* Reads the two stores of versions up to 0.4.0 (docs/design/history.md). blocks.store had the
 * history. tiering.store had the old blocks, and manifests that also list the others. */
#include "history_private.h"

#include "tide/base/format.h"
#include "tide/base/mem.h"
#include "tide/ingester/attach.h"
#include "tide/object/claim.h"
#include "tide/signal/block_name.h"

/* Sets *has_all if the newest snapshot that can be read says that the store has all blocks. */
static enum tide_err has_all_blocks(struct tide_objects *store, bool *has_all,
                                    struct tide_diag *diag)
{
    struct tide_manifest_list manifests = {0};
    struct tide_arena *arena = tide_arena_new(0);
    const History__Description *description = NULL;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY
                      : tide_manifests_list(store, TIDE_MANIFEST_ALL_SHARDS, &manifests, diag);

    for (size_t i = manifests.count; err == TIDE_OK && description == NULL && i-- > 0;) {
        struct tide_diag why = {{0}};

        if (manifests.list[i].is_snapshot)
            err = tide__snapshot_description(store, &manifests.list[i], arena, &description, &why);
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND)
            err = TIDE_OK;
        else if (err != TIDE_OK)
            tide_diag_set(diag, "%s", why.text);
    }
    *has_all = description != NULL && description->is_of_tiering_store;
    tide_mem_free(manifests.list);
    tide_arena_free(arena);
    return err;
}

/* Implements tide_objects_sink. */
static bool note_history(void *context, const char *name, uint64_t, int64_t)
{
    bool *has_history = context;
    uint32_t shard;

    *has_history = tide_block_name_shard(name, &shard) ||
                   tide_slice_starts(tide_slice_str(name), TIDE_SLICE(TIDE_MANIFEST_PREFIX));
    return !*has_history;
}

enum tide_err tide_store_is_cold(struct tide_objects *tiering_store,
                                 struct tide_objects *blocks_store, bool *is_cold,
                                 struct tide_diag *diag)
{
    bool has_all = false;
    const enum tide_err err = has_all_blocks(tiering_store, &has_all, diag);

    *is_cold = false;
    if (err != TIDE_OK || has_all)
        return err;
    return tide_objects_list(blocks_store, "", note_history, is_cold, diag);
}

/* ---- The end of a cold store ---- */

/* A takeover has to end in the store where it has begun. */
static enum tide_err check_taken_over(struct tide_objects *store, uint32_t epoch,
                                      struct tide_diag *diag)
{
    struct tide_manifest_list manifests = {0};
    enum tide_err err =
        epoch == 0 ? TIDE_OK
                   : tide_manifests_list(store, TIDE_MANIFEST_ALL_SHARDS, &manifests, diag);

    for (size_t i = 0; err == TIDE_OK && i < manifests.count; i++) {
        const struct tide_manifest_object *one = &manifests.list[i];
        const bool is_newest = i + 1 == manifests.count || one[1].shard != one->shard;

        if (is_newest && tide_manifest_epoch(one->id) < epoch)
            err = tide_diag_err(diag, TIDE_ERR_BUSY, "shard %u has not taken blocks.store over yet",
                                one->shard);
    }
    tide_mem_free(manifests.list);
    return err;
}

/* A copy may be behind in only the hot store, which alone has had heartbeats and handovers. */
static enum tide_err check_writer(struct tide_ingester *ingester, struct tide_objects *hot,
                                  struct tide_diag *diag)
{
    enum replicas_verdict verdict = REPLICAS_CURRENT;
    enum tide_err err = check_taken_over(hot, tide__take_over_epoch(ingester), diag);

    if (err == TIDE_OK && !tide__store_is_private(ingester))
        err = tide__replicas_compare(ingester, hot, &verdict, diag);
    if (err == TIDE_OK && verdict != REPLICAS_CURRENT)
        return tide_diag_err(diag, TIDE_ERR_BUSY,
                             "it is not known to be the writer of blocks.store");
    return err;
}

static void note_used(void *was_used, const struct shard_state *state)
{
    *(bool *)was_used |= state->cold_manifest.stored_number > 0;
    for (size_t i = 0; i < state->blocks.count; i++)
        *(bool *)was_used |= tide_block_name_is_cold(tide__catalog_at(&state->blocks, i)->name);
}

/* The empty folder where a cold store should be mounted must not take its place. */
static enum tide_err check_mounted(struct tide_ingester *ingester, struct tide_objects *cold,
                                   struct tide_diag *diag)
{
    bool was_used = false;

    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);
        struct shard_state *state;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        tide__state_read(state, note_used, &was_used);
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    return was_used ? tide_objects_check_mounted(cold, diag) : TIDE_OK;
}

enum tide_err tide_ingester_check_cold_store(struct tide_ingester *ingester, struct tide_diag *diag)
{
    struct tide_objects *cold = tide_objects_cold(ingester->options.objects);
    struct tide_objects *hot = tide__store(ingester);
    bool has_all = false;
    enum tide_err err;

    if (tide_format() < TIDE_FORMAT_0_5 || cold == NULL)
        return tide_diag_err(diag, TIDE_ERR_BUSY, "tiering.store waits for the next format level");
    err = check_mounted(ingester, cold, diag);
    if (err != TIDE_OK || hot == NULL)
        return err;
    if (!tide__stores_are_read_only(ingester))
        return check_writer(ingester, hot, diag);
    if (tide__store_is_private(ingester))
        return TIDE_OK;
    err = has_all_blocks(cold, &has_all, diag);
    if (err == TIDE_OK && !has_all)
        return tide_diag_err(diag, TIDE_ERR_BUSY,
                             "its writer has not migrated to tiering.store yet");
    return err;
}

enum tide_err tide_ingester_forget_store_id(struct tide_ingester *ingester, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&ingester->ownership_lock);
    err = tide__store_id_write(ingester, 0, diag);
    pthread_mutex_unlock(&ingester->ownership_lock);
    return err;
}
