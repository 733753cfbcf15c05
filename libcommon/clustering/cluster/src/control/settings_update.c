/* Makes the next map from a declaration or from `cluster set` (docs/design/settings.md). All
 * functions are pure, except for what the validator does. */
#include "control_private.h"

#include "tide/base/integer.h"

#include "cluster.pb-c.h"

/* ---- The rule for disagreement ---- */

bool tide__ingesters_agree(const struct tide_cluster_map *map,
                           const struct tide_placement_node *known, uint64_t declaration_hash)
{
    /* The survivor of a recovery is the only member, but must not decide alone. */
    uint64_t members_min = tide_min_u64(map->replication, map->next_node - 1);
    uint64_t members = 0, agreeing = 0;

    for (uint32_t i = 0; i < map->node_count; i++) {
        /* A node that is being removed keeps its old file, and its drain may wait for a lower
         * replication factor in the new one. So the others decide as if it had never been there. */
        if (map->nodes[i].state == TIDE_NODE_DRAINING) {
            members_min -= members_min > 0;
            continue;
        }
        if (!tide_cluster_node_declares(&map->nodes[i]))
            continue;
        members++;
        if (!known[i].alive)
            continue;
        if (known[i].report->declaration_hash != declaration_hash)
            return false;
        agreeing++;
    }
    return 2 * agreeing > tide_max_u64(members, members_min);
}

enum tide_err tide__settings_check_early_store(const struct tide_cluster_map *map,
                                               struct tide_slice declaration,
                                               struct tide_slice changes, struct tide_diag *diag)
{
    struct tide_slice effective = tide_buf_view(&map->settings);
    struct tide_setting_pair pair;

    /* If the map has this declaration, it differs only in overrides, which are meant. */
    if (tide_declaration_hash(declaration) == map->declared_hash)
        return TIDE_OK;
    while (tide_settings_next_difference(&effective, &declaration, &pair))
        if (tide_slice_starts(pair.key, TIDE_SLICE("blocks.s3.")) &&
            tide_settings_get(changes, pair.key).len == 0)
            return tide_diag_err(
                diag, TIDE_ERR_INVALID,
                "blocks.store: the file with this store also changes %.*s, but not "
                "all ingesters have it yet; run this command after the rollout",
                TIDE_SLICE_ARGS(pair.key));
    return TIDE_OK;
}

/* ---- The next map ---- */

/* Appends the changes of a command as a patch. An empty value stands for the declared one. */
static void write_patch(struct tide_slice changes, struct tide_slice declared, struct tide_buf *out)
{
    struct tide_setting_pair pair;

    while (tide_settings_next_pair(&changes, &declared, &pair))
        if (pair.left.ptr != NULL)
            tide_settings_patch_add(pair.key, pair.left.len > 0 ? pair.left : pair.right, out);
}

/* Applies a command to the effective settings of next. declared is empty if it is not known. */
static enum tide_err apply_command(const struct tide_cluster_command *command,
                                   struct tide_slice declared, struct tide_cluster_map *next,
                                   struct tide_diag *diag)
{
    struct tide_buf before = {0}, patch = {0}, after = {0};
    enum tide_err err = tide_declaration_check_changes(declared, command->settings, diag);

    if (err != TIDE_OK)
        return err;
    tide_cluster_map_effective(next, &before);
    write_patch(command->settings, declared, &patch);
    tide_settings_patch(tide_buf_view(&before), tide_buf_view(&patch), &after);
    err = before.failed || patch.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&after);
    if (err == TIDE_OK)
        err = tide_cluster_map_set_effective(next, tide_buf_view(&after));
    tide_buf_deinit(&before);
    tide_buf_deinit(&patch);
    tide_buf_deinit(&after);
    if (command->replication > 0)
        next->replication = command->replication;
    if (err == TIDE_ERR_INVALID ||
        (next->replication >= TIDE_CLUSTER_REPLICAS_MAX || next->replication % 2 == 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the replication factor must be 1, 3, 5 or 7");
    if (command->force) {
        next->store_id = next->previous_store_id = 0;
        next->previous_store.len = 0;
    }
    return err;
}

/* Gives next the effective settings that follow from a declaration. */
static enum tide_err apply_declaration(const struct tide_cluster_map *map,
                                       struct tide_slice declaration, struct tide_cluster_map *next)
{
    struct tide_buf effective = {0};
    enum tide_err err = tide_cluster_map_preview(map, declaration, &effective);

    if (err == TIDE_OK)
        err = tide_cluster_map_set_effective(next, tide_buf_view(&effective));
    tide_buf_deinit(&effective);
    return err;
}

static bool has_same_settings(const struct tide_cluster_map *a, const struct tide_cluster_map *b)
{
    return a->replication == b->replication && a->store_id == b->store_id &&
           a->has_cold_store == b->has_cold_store && a->previous_store_id == b->previous_store_id &&
           a->declared_hash == b->declared_hash &&
           tide_slice_eq(tide_buf_view(&a->settings), tide_buf_view(&b->settings)) &&
           tide_slice_eq(tide_buf_view(&a->declared_patch), tide_buf_view(&b->declared_patch));
}

/* tiering.store becomes the store in a change of its own, which may have to wait. But if it
 * replaces blocks.store in the files, there is no store for that time. */
static bool has_cold_store(const struct tide_cluster_map *map, const struct tide_cluster_map *next)
{
    const struct tide_slice key = TIDE_SLICE("blocks.store");

    if (!tide_cluster_map_has_tiering(next))
        return false;
    if (tide_cluster_map_has_tiering(map))
        return map->has_cold_store;
    return map->format.level < TIDE_FORMAT_0_5 ||
           tide_slice_eq(tide_settings_get(tide_buf_view(&map->settings), key),
                         tide_settings_get(tide_buf_view(&next->settings), key));
}

/* Changes next, a copy of map. declared is the declaration of next; empty: it is not known. */
static enum tide_err update(const struct tide_cluster_map *map,
                            const struct tide__settings_change *change, struct tide_slice declared,
                            struct tide_cluster_map *next, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (change->declaration.len > 0)
        err = apply_declaration(map, change->declaration, next);
    if (err == TIDE_OK && change->command != NULL)
        err = apply_command(change->command, declared, next, diag);
    next->has_cold_store = !change->ends_cold_store && has_cold_store(map, next);
    if (err == TIDE_OK && change->validate != NULL)
        err = change->validate(change->context, map, change->command, next, diag);
    if (err == TIDE_OK && !tide_settings_valid(tide_buf_view(&next->settings)))
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the settings take more than %zu KiB",
                            TIDE_SETTINGS_BYTES_MAX >> 10);
    if (err == TIDE_OK && declared.len > 0)
        err = tide_cluster_map_set_declared(next, declared, diag);
    return err;
}

enum tide_err tide__settings_apply(const struct tide_cluster_map *map,
                                   const struct tide__settings_change *change,
                                   struct tide_cluster_map **out, struct tide_diag *diag)
{
    struct tide_cluster_map *next = NULL;
    struct tide_buf current = {0};
    enum tide_err err = tide_cluster_map_declared(map, &current);
    const struct tide_slice declared =
        change->declaration.len > 0 ? change->declaration : tide_buf_view(&current);

    if (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND)
        err = tide_cluster_map_copy(map, &next);
    if (err == TIDE_OK) {
        next->version++;
        err = update(map, change, declared, next, diag);
    }
    tide_buf_deinit(&current);
    if (err != TIDE_OK || has_same_settings(map, next)) {
        tide_cluster_map_free(next);
        next = NULL;
    }
    if (err == TIDE_OK)
        *out = next;
    return err;
}
