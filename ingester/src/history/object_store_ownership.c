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

static enum tide_err check_patiently(const struct tide_ingester *ingester, struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + FOLLOW_MS;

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

enum tide_err tide__ownership_check(struct tide_ingester *ingester, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&ingester->ownership_lock);
    err = check_patiently(ingester, diag);
    pthread_mutex_unlock(&ingester->ownership_lock);
    return err;
}

enum tide_err tide__ownership_renew(struct tide_ingester *ingester, struct tide_diag *diag)
{
    struct tide_objects_claim claim = {.identity = ingester->identity_seed};
    struct tide_objects *store = tide__store(ingester);
    char path[4200];
    enum tide_err err = store == NULL ? TIDE_ERR_CANCELED : TIDE_OK;

    snprintf(path, sizeof(path), "%s/archive/identity", ingester->data_dir);
    pthread_mutex_lock(&ingester->ownership_lock);
    if (err == TIDE_OK)
        err = remember(ingester, 0, &claim.store_id, diag);
    /* The store may have been changed since it was checked. */
    if (err == TIDE_OK)
        err = tide_objects_check_claim(store, &claim, &claim.store_id, diag);
    if (err == TIDE_OK)
        err = tide_objects_claim(store, &claim, path, diag);
    pthread_mutex_unlock(&ingester->ownership_lock);
    return err;
}
