#include "standalone_conversion.h"

#include "standalone_object_store.h"
#include "tide/base/log.h"
#include "tide/cluster/conversion.h"
#include "tide/ingester/data_dir.h"
#include "tide/object/claim.h"

#include <stdio.h>

/* The store that the cluster will use, as far as this node has it. */
struct block_store {
    struct tide_objects *objects; /* NULL: there are no blocks yet. */
    bool is_local;                /* It is DATA/blocks, this node's part of the peer store. */
};

/* Opens the store in the cluster's settings. */
static enum tide_err store_open(const struct tide_config *shared, struct block_store *out,
                                struct tide_diag *diag)
{
    struct tide_objects_options options = tide_config_store(shared);
    char path[4200];

    if (options.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "it has blocks, but blocks.store is none");
    out->is_local = strcmp(options.url, TIDE_OBJECTS_CLUSTER) == 0;
    /* Nothing shows whether other machines have the directory, and they would lead the shards. */
    if (!out->is_local && strstr(options.url, "://") == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "other ingesters may not see the directory of the store: let the "
                             "standalone process migrate its blocks to the default store or to S3");
    snprintf(path, sizeof(path), "%s/blocks", shared->data_dir);
    if (out->is_local)
        options.url = path;
    options.skip_check = true;
    return tide_objects_open(&options, &out->objects, diag);
}

/* Checks that the cluster will find all blocks. */
static enum tide_err store_check(const struct tide_config *config,
                                 const struct tide_objects_claim *claim, struct block_store *out,
                                 struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    struct tide_config shared;
    uint64_t found;
    enum tide_err err =
        tide_config_with_settings(config, tide_buf_view(&config->cluster_settings), &shared, diag);

    if (err != TIDE_OK)
        return err;
    err = store_open(&shared, out, diag);
    if (err == TIDE_OK)
        err = store_standalone_check_settled(&shared, diag);
    tide_config_deinit(&shared);
    if (err != TIDE_OK)
        return err;
    err = tide_objects_check_claim(out->objects, claim, &found, &cause);
    if (err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_EXISTS)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "blocks.store is not the store that has its blocks: %s", cause.text);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
}

static enum tide_err convert(const struct tide_config *c, const struct tide_standalone_dir *dir,
                             struct tide_rpc_env *env, const _Atomic bool *stop,
                             struct tide_diag *diag)
{
    const struct tide_cluster_conversion conversion = {.env = env,
                                                       .data_dir = c->data_dir,
                                                       .advertise = c->advertise,
                                                       .zone = c->zone,
                                                       .seeds = c->seeds.items,
                                                       .seed_count = (uint32_t)c->seeds.count,
                                                       .replication = c->replication,
                                                       .settings =
                                                           tide_buf_view(&c->cluster_settings),
                                                       .shard_count = dir->shard_count,
                                                       .format_level = dir->format_level,
                                                       .identity_seed = dir->identity_seed,
                                                       .store_id = dir->store_id,
                                                       .writer_id = dir->writer_id};
    const struct tide_objects_claim claim = {dir->identity_seed, dir->store_id};
    struct block_store store = {.objects = NULL};
    struct tide_cluster_map *map = NULL;
    enum tide_err err = claim.store_id == 0 ? TIDE_OK : store_check(c, &claim, &store, diag);

    if (err == TIDE_OK)
        err = tide_cluster_convert(&conversion, stop, &map, diag);
    if (err == TIDE_OK)
        err = tide_ingester_convert_dir(c->data_dir, map, diag);
    /* The folder of a peer store has no claim. One that stays only keeps the blocks in
     * it from being removed after a migration. */
    if (err == TIDE_OK && store.is_local &&
        tide_objects_release(store.objects, &claim, NULL) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "tidemark", "failed to remove the claim; remove it by hand",
                 "path=%s/blocks/store", c->data_dir);
    if (store.objects != NULL)
        tide_objects_close(store.objects);
    tide_cluster_map_free(map);
    return err;
}

enum tide_err standalone_convert(const struct tide_config *config, struct tide_rpc_env *env,
                                 const _Atomic bool *stop, struct tide_diag *diag)
{
    struct tide_standalone_dir dir;
    struct tide_diag cause = {{0}};
    enum tide_err err = tide_ingester_inspect_dir(config->data_dir, &dir, diag);

    if (err != TIDE_OK || dir.shard_count == 0)
        return err;
    if (!config->bootstrap)
        err = tide_diag_err(&cause, TIDE_ERR_INVALID, "cluster.bootstrap is false");
    else if (dir.has_splits)
        err = tide_diag_err(&cause, TIDE_ERR_INVALID,
                            "it was attached to a store with split shards: flush and stop it, and "
                            "attach the cluster to that store (docs/how-to/disaster-recovery.md)");
    else
        err = convert(config, &dir, env, stop, &cause);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "tidemark",
                 "converted the directory of a standalone process; it is node 1 of a new cluster",
                 "data_dir=%s shards=%u", config->data_dir, dir.shard_count);
    else if (err != TIDE_ERR_CANCELED)
        tide_diag_set(diag, "%s belongs to a standalone process, and cannot become a cluster: %s",
                      config->data_dir, cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    return err;
}
