#include "store_migration.h"

#include "tide/base/random.h"

#include <stdio.h>

/* Limit for each request to the new store. Meanwhile the leader of group 0 decides nothing else. */
#define REQUEST_MS 2000

#define LOCATION_KEYS 4u

/* Returns the keys that say where blocks are, in ascending order. */
static const char *const *location_keys(struct tide_slice settings, bool has_cold_store)
{
    static const char *const of_blocks[LOCATION_KEYS] = {
        "blocks.s3.endpoint", "blocks.s3.path_style", "blocks.s3.region", "blocks.store"};
    static const char *const of_tiering[LOCATION_KEYS] = {
        "tiering.s3.endpoint", "tiering.s3.path_style", "tiering.s3.region", "tiering.store"};

    return tide_settings_get(settings, TIDE_SLICE("tiering.store")).len > 0 && !has_cold_store
               ? of_tiering
               : of_blocks;
}

/* Appends the settings of a map that have these keys. */
static void store_lines(const struct tide_cluster_map *map, struct tide_buf *out)
{
    const struct tide_slice settings = tide_buf_view(&map->settings);
    const char *const *keys = location_keys(settings, map->has_cold_store);

    for (size_t i = 0; i < LOCATION_KEYS; i++) {
        const struct tide_slice value = tide_settings_get(settings, tide_slice_str(keys[i]));

        if (value.len > 0)
            tide_buf_printf(out, "%s=%.*s\n", keys[i], TIDE_SLICE_ARGS(value));
    }
}

/* Checks that the folder for blocks of a cluster's own store is not another store, such as the old
 * one: ingesters remove blocks from it that others have. */
static enum tide_err check_folder(const struct tide_config *own,
                                  const struct tide_objects_claim *claim, struct tide_diag *diag)
{
    char path[4200];
    const struct tide_objects_options options = {.url = path, .skip_check = true};
    struct tide_objects *objects;
    uint64_t found;
    enum tide_err err;

    snprintf(path, sizeof(path), "%s/blocks", own->data_dir);
    err = tide_objects_open(&options, &objects, diag);
    if (err != TIDE_OK)
        return err;
    err = tide_objects_check_claim(objects, claim, &found, NULL);
    tide_objects_close(objects);
    return err == TIDE_ERR_NOT_FOUND ? TIDE_OK
                                     : tide_diag_err(diag, TIDE_ERR_EXISTS,
                                                     "%s is already a block store, but ingesters "
                                                     "need this directory for their local blocks",
                                                     path);
}

enum tide_err store_prepare(const struct tide_config *own, struct tide_slice settings,
                            bool is_read_only, const struct tide_objects_claim *claim,
                            struct tide_diag *diag)
{
    const struct tide_objects_claim anybody = {.identity = claim->identity};
    struct tide_objects_options options;
    struct tide_objects *objects = NULL;
    struct tide_diag cause = {{0}};
    struct tide_config config;
    uint64_t found;
    char path[4200];
    enum tide_err err = tide_config_with_settings(own, settings, &config, diag);

    if (err != TIDE_OK)
        return err;
    options = tide_config_store(&config);
    options.deadline_ms = REQUEST_MS;
    const char *const key = options.keep_ms > 0 ? "tiering.store" : "blocks.store";
    options.is_read_only = is_read_only;
    err = tide_objects_lazy(&objects);
    if (err == TIDE_OK)
        err = tide_objects_lazy_set(objects, &options);
    if (err == TIDE_OK)
        err = tide_objects_is_peerstore(objects)
                  ? check_folder(own, &anybody, &cause)
                  : tide_objects_check_claim(objects, &anybody, &found, &cause);
    /* Without blocks, the store need not be available yet. */
    if (err == TIDE_ERR_NOT_FOUND || (err != TIDE_ERR_EXISTS && claim->store_id == 0)) {
        err = TIDE_OK;
        cause.text[0] = '\0'; /* The first text would hide that of a later error. */
    }
    if (err == TIDE_OK && claim->store_id != 0) {
        snprintf(path, sizeof(path), "%s/archive/new-mark", own->data_dir);
        err = tide_objects_claim(objects, claim, path, &cause);
    }
    tide_objects_close(objects);
    tide_config_deinit(&config);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "%s: not changed: %s", key,
                                          cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

/* Starts a migration from the old store. now and wanted are the settings of the old and of the new
 * store. */
static enum tide_err leave(const struct tide_cluster_map *map, struct tide_slice now,
                           struct tide_slice wanted, struct tide_cluster_map *next,
                           struct tide_diag *diag)
{
    const struct tide_slice previous = tide_buf_view(&map->previous_store);

    /* Going back is possible at any time, since all blocks are in one of the two. */
    if (map->previous_store_id != 0 && !tide_slice_eq(wanted, previous))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "blocks.store: blocks are still being copied from %.*s: wait for that "
                             "migration to complete, or switch back to that store first",
                             TIDE_SLICE_ARGS(tide_cluster_map_previous_store(map)));
    next->previous_store.len = 0;
    tide_buf_slice(&next->previous_store, now);
    next->previous_store_id = map->store_id;
    /* The previous store lacks the new store ID, unless both addresses lead to the same store. */
    next->store_id = 0;
    while (next->store_id == 0) {
        const enum tide_err err = tide_random_bytes(&next->store_id, sizeof(next->store_id), diag);

        if (err != TIDE_OK)
            return err;
    }
    return tide_buf_ok(&next->previous_store);
}

enum tide_err store_migration_check_requested(const struct tide_cluster_map *map,
                                              const struct tide_cluster_command *command,
                                              struct tide_slice settings, struct tide_diag *diag)
{
    const char *const *keys = location_keys(TIDE_SLICE(""), true);
    const bool has_tiering = tide_settings_get(settings, TIDE_SLICE("tiering.store")).len > 0;
    const char *changed_key = NULL;
    bool is_requested = false;

    for (size_t i = 0; i < LOCATION_KEYS; i++) {
        const struct tide_slice key = tide_slice_str(keys[i]);

        if (command != NULL && tide_settings_get(command->settings, key).len > 0)
            is_requested = true;
        if (!tide_slice_eq(tide_settings_get(tide_buf_view(&map->settings), key),
                           tide_settings_get(settings, key)))
            changed_key = keys[i];
    }
    /* A migration to tiering.store needs no command, but one back to the disks does. */
    if (has_tiering && !map->has_cold_store && map->format.level >= TIDE_FORMAT_0_5)
        changed_key = NULL;
    else if (tide_cluster_map_has_tiering(map) && !map->has_cold_store)
        changed_key = "tiering.store";
    if (command != NULL && command->force &&
        tide_settings_get(command->settings, has_tiering && !map->has_cold_store
                                                 ? TIDE_SLICE("tiering.store")
                                                 : TIDE_SLICE("blocks.store"))
                .len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--force gives up the blocks that the new store lacks, so name that "
                             "store with it: blocks.store=... or tiering.store=...");
    /* A store without a store ID has no blocks. */
    if (changed_key == NULL || is_requested || map->store_id == 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "%s: this change needs a migration of all blocks. Start it after the "
                         "rollout, when all ingesters have the new file, with: "
                         "tidemark cluster set blocks.store=%.*s",
                         changed_key,
                         TIDE_SLICE_ARGS(tide_settings_get(settings, TIDE_SLICE("blocks.store"))));
}

enum tide_err store_migration_plan(const struct tide_config *own,
                                   const struct tide_cluster_map *map, bool force,
                                   struct tide_cluster_map *next, struct tide_diag *diag)
{
    const struct tide_slice store = tide_cluster_map_store(next);
    const bool copied =
        map->store_id != 0 && !force; /* A store without a store ID has no blocks. */
    const bool is_read_only = tide_slice_eq(
        tide_settings_get(tide_buf_view(&next->settings), TIDE_SLICE("blocks.read_only")),
        TIDE_SLICE("true"));
    struct tide_buf now = {0}, wanted = {0};
    enum tide_err err;

    store_lines(map, &now);
    store_lines(next, &wanted);
    err = tide_buf_ok(&now) == TIDE_OK ? tide_buf_ok(&wanted) : TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && !tide_slice_eq(tide_buf_view(&now), tide_buf_view(&wanted))) {
        if (is_read_only && map->has_cold_store) /* Its writer has copied the blocks. */
            next->store_id = 0;
        else if (copied && store.len == 0)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "blocks.store: there are blocks, which would become unreadable; "
                                "--force abandons them");
        else if (copied)
            err = leave(map, tide_buf_view(&now), tide_buf_view(&wanted), next, diag);
        if (err == TIDE_OK && store.len > 0) {
            const struct tide_objects_claim claim = {next->identity_seed, next->store_id};

            /* After other errors the command would be retried. */
            if (store_prepare(own, tide_buf_view(&wanted), is_read_only, &claim, diag) != TIDE_OK)
                err = TIDE_ERR_INVALID;
        }
    }
    tide_buf_deinit(&now);
    tide_buf_deinit(&wanted);
    return err;
}
