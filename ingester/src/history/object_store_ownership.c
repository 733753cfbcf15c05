/* Checks that the object store is ours and the one that was used before (tide/object/claim.h).
 * The store ID that proves it is remembered in the data directory, or in the map of a cluster.
 * Without it nothing is put into the store or removed there, and samples stay in memory. */
#include "history_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/random.h"
#include "tide/object/claim.h"
#include "tide/object/migration.h"

#include <stdio.h>

/* When the store of a cluster is changed, this node may hear of it only after others have removed
 * the store ID of the previous store. So a store without the store ID is looked at again for
 * this long. */
#define FOLLOW_MS 2000
#define FOLLOW_POLL_MS 50

/* Gets the remembered store ID, 0 for none. Then proposed is remembered, unless it is 0. */
static enum tide_err remember(const struct tide_ingester *ingester, uint64_t proposed,
                              uint64_t *store_id, struct tide_diag *diag)
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    enum tide_err err;

    if (ingester->replicas != NULL)
        return cluster->store_id(cluster->context, proposed, store_id, diag);
    err = tide_ingester_store_id(ingester, store_id, diag);
    if (err != TIDE_OK || *store_id != 0 || proposed == 0)
        return err;
    *store_id = proposed;
    return tide__store_id_write(ingester, proposed, diag);
}

/* Claims a store that was not used before. It may have a store ID already, if this process or
 * another one of the cluster ended before the store ID was remembered. */
static enum tide_err begin(const struct tide_ingester *ingester, struct tide_objects_claim *claim,
                           uint64_t found, struct tide_diag *diag)
{
    char path[4200];
    enum tide_err err = TIDE_OK;

    if (found == 0 && tide__stores_are_read_only(ingester))
        return tide_diag_err(diag, TIDE_ERR_IO,
                             "the object store lacks its identity, see `tidemark store check`");
    claim->store_id = found;
    if (found == 0) {
        err = tide_random_bytes(&claim->store_id, sizeof(claim->store_id), diag);
        claim->store_id += claim->store_id == 0;
        snprintf(path, sizeof(path), "%s/archive/identity", ingester->data_dir);
        if (err == TIDE_OK)
            err = tide_objects_claim(tide_objects_current(ingester->options.objects), claim, path,
                                     diag);
    }
    return err == TIDE_OK ? remember(ingester, claim->store_id, &claim->store_id, diag) : err;
}

static enum tide_err check_once(const struct tide_ingester *ingester, struct tide_diag *diag)
{
    struct tide_objects *newest = tide_objects_current(ingester->options.objects);
    struct tide_objects_claim claim = {.identity = ingester->identity_seed};
    struct tide_diag unused = {{0}};
    uint64_t found = 0;
    enum tide_err err = remember(ingester, 0, &claim.store_id, diag);

    if (err == TIDE_OK && claim.store_id == 0) {
        err = tide_objects_check_claim(newest, &claim, &found, &unused);
        if (err != TIDE_OK && err != TIDE_ERR_NOT_FOUND)
            return tide_diag_err(diag, err, "%s", unused.text);
        err = begin(ingester, &claim, found, diag);
    }
    return err == TIDE_OK ? tide_objects_check_claim(newest, &claim, &found, diag) : err;
}

static enum tide_err check_hot(const struct tide_ingester *ingester, struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + FOLLOW_MS;

    /* A reader of a cold store alone has an empty hot store of its own, which it cannot claim. */
    if (tide__stores_are_read_only(ingester) && tide__tier_is_private(ingester, TIER_HOT))
        return TIDE_OK;
    while (true) {
        struct tide_diag cause = {{0}};
        const enum tide_err err = check_once(ingester, &cause);

        if (err == TIDE_OK)
            return TIDE_OK;
        if (err != TIDE_ERR_NOT_FOUND)
            return tide_diag_err(diag, err, "%s", cause.text);
        /* The caller did not request an object, so this is not "not found". */
        if (ingester->replicas == NULL || tide_clock_mono_ms() >= until_ms)
            return tide_diag_err(diag, TIDE_ERR_IO, "%s", cause.text);
        tide_clock_sleep_ms(FOLLOW_POLL_MS);
    }
}

/* ---- The cold store ---- */

static void note_cold(void *context, const struct tide_block_entry *block)
{
    if (tide_block_name_is_cold(block->name))
        *(bool *)context = true;
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

/* Sets *found if any shard lists a cold block. Errors: TIDE_ERR_NOT_LEADER, this node does not lead
 * shard 0; those of listing. */
static enum tide_err find_cold_block(struct tide_ingester *ingester, bool *found)
{
    const struct tide_catalog_sink sink = {found, note_cold, skip_tombstone};
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    enum tide_err err = TIDE_OK;

    if (ingester->replicas != NULL && cluster->leader(cluster->context, 0) != cluster->node)
        return TIDE_ERR_NOT_LEADER;
    for (uint32_t i = 0; err == TIDE_OK && !*found && i < ingester->shard_count; i++) {
        struct tide_diag unused = {{0}};
        uint32_t epoch;

        err = tide__history_list_blocks(ingester, i, &sink, NULL, &epoch, &unused);
    }
    return err;
}

/* A store can have manifests and the WAL archive long before its first block. So the file
 * `cold-mark` remembers the folder in which the claim was last seen, and its empty mount point is
 * not claimed again. Returns whether the file names the folder. If not, `remembers` makes it. */
static bool is_known_folder(const struct tide_ingester *ingester, struct tide_objects *cold,
                            bool remembers)
{
    char folder[TIDE_OBJECT_PATH_BYTES], line[32], known[TIDE__TEXT_BYTES];

    if (!tide_objects_folder(cold, folder))
        return false;
    snprintf(line, sizeof(line), "folder %016llx\n",
             (unsigned long long)tide_hash64(tide_slice_str(folder), 0));
    if (tide__text_read(ingester->data_dir, "cold-mark", known, NULL) == TIDE_OK &&
        tide_slice_starts(tide_slice_str(known), tide_slice_str(line)))
        return true;
    if (remembers) /* On a full disk, the next check tries again. */
        (void)!tide__text_write(ingester->data_dir, "cold-mark", line, NULL);
    return false;
}

/* Only one node claims the store, so that no other uses a directory that they do not share. */
static enum tide_err check_cold(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const struct tide_objects_claim claim = {ingester->identity_seed, TIDE__COLD_STORE_ID};
    const uint64_t generation = tide_objects_generation(ingester->options.objects);
    struct tide_objects *cold = tide_objects_cold(ingester->options.objects);
    struct tide_diag why = {{0}};
    bool was_used = false;
    char path[4200];
    uint64_t store_id;
    enum tide_err err;

    if (cold == NULL)
        return tide_diag_err(diag, TIDE_ERR_IO, "tiering.store is not set");
    err = tide_objects_check_claim(cold, &claim, &store_id, &why);
    if (err == TIDE_OK) {
        /* Otherwise the folder may be another one than was just checked. */
        if (generation == tide_objects_generation(ingester->options.objects))
            (void)is_known_folder(ingester, cold, true);
        return TIDE_OK;
    }
    if (err == TIDE_ERR_NOT_FOUND && is_known_folder(ingester, cold, false))
        return tide_diag_err(diag, TIDE_ERR_IO, "tiering.store: %s", why.text);
    if (err == TIDE_ERR_NOT_FOUND)
        err = find_cold_block(ingester, &was_used);
    if (err != TIDE_OK || was_used)
        return tide_diag_err(diag, was_used ? TIDE_ERR_IO : err, "tiering.store: %s", why.text);
    if (generation != tide_objects_generation(ingester->options.objects))
        return tide_diag_err(diag, TIDE_ERR_CANCELED, "tiering.store has just been changed");
    snprintf(path, sizeof(path), "%s/archive/cold-identity", ingester->data_dir);
    err = tide_objects_claim(cold, &claim, path, diag);
    return err == TIDE_OK ? tide_objects_check_claim(cold, &claim, &store_id, diag) : err;
}

/* ---- Both ---- */

enum tide_err tide__ownership_check(struct tide_ingester *ingester, enum tier tier,
                                    struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&ingester->ownership_locks[tier]);
    err = tier == TIER_HOT ? check_hot(ingester, diag) : check_cold(ingester, diag);
    pthread_mutex_unlock(&ingester->ownership_locks[tier]);
    return err;
}

enum tide_err tide__ownership_renew(struct tide_ingester *ingester, enum tier tier,
                                    struct tide_diag *diag)
{
    struct tide_objects_claim claim = {ingester->identity_seed, TIDE__COLD_STORE_ID};
    struct tide_objects *store = tide__tier_store(ingester, tier);
    char path[4200];
    enum tide_err err = store == NULL ? TIDE_ERR_CANCELED : TIDE_OK;

    snprintf(path, sizeof(path), "%s/archive/%s", ingester->data_dir,
             tier == TIER_HOT ? "identity" : "cold-identity");
    pthread_mutex_lock(&ingester->ownership_locks[tier]);
    if (err == TIDE_OK && tier == TIER_HOT)
        err = remember(ingester, 0, &claim.store_id, diag);
    /* The store may have been changed since it was checked. */
    if (err == TIDE_OK)
        err = tide_objects_check_claim(store, &claim, &claim.store_id, diag);
    if (err == TIDE_OK)
        err = tide_objects_claim(store, &claim, path, diag);
    pthread_mutex_unlock(&ingester->ownership_locks[tier]);
    return err;
}
