/* A reader makes each split of its store itself, in the same order. So each of its shards has the
 * keys of one shard of the store, and goes on adopting that one's manifests.
 *
 * A split begins when the new shard has a snapshot. Until then, the parent keeps its state, even if
 * its next manifest, which lacks the keys of the new shard, has arrived first. If the split comes
 * first, both halves have their parts of the parent's state until their own manifests arrive. */
#include "history_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/mem.h"

/* Gets the split that has created the shard after those of a routing, from a description of that
 * shard. Returns false if its earlier shards are not those of the routing. */
static bool find_next_split(const struct tide_routing *routing,
                            const History__Description *description, struct tide_split *out)
{
    const uint32_t known_count = routing->shard_count - routing->initial_count;
    struct tide_shard_range range;

    if (description->initial_shards != routing->initial_count ||
        description->n_splits <= known_count)
        return false;
    for (uint32_t i = 0; i < known_count; i++) {
        const struct tide_split known = tide_routing_split(routing, routing->initial_count + i);

        if (description->splits[i]->parent != known.parent ||
            description->splits[i]->position != known.position)
            return false;
    }
    *out = (struct tide_split){description->splits[known_count]->parent,
                               description->splits[known_count]->position};
    range = tide_routing_range(routing, out->parent);
    return out->position > range.first && out->position <= range.last;
}

static enum tide_err read_split(const struct tide_ingester *ingester, struct tide_objects *store,
                                const struct tide_routing *routing,
                                const struct tide_manifest_object *snapshot, struct tide_split *out,
                                struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    const History__Description *description;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__snapshot_description(store, snapshot, arena, &description, diag);
    if (err == TIDE_OK && (description->identity_seed != ingester->identity_seed ||
                           !find_next_split(routing, description, out)))
        err = tide_diag_err(diag, TIDE_ERR_EXISTS,
                            "the store has other shards than this installation: start it with "
                            "empty data directories (docs/how-to/disaster-recovery.md)");
    tide_arena_free(arena);
    return err;
}

/* Returns TIDE_END if the store has no snapshot of the shard after those of the routing. */
static enum tide_err find_split(const struct tide_ingester *ingester, struct tide_objects *store,
                                const struct tide_routing *routing, struct tide_split *out,
                                struct tide_diag *diag)
{
    struct tide_manifest_list manifests = {0};
    const struct tide_manifest_object *snapshot = NULL;
    enum tide_err err =
        tide__store_manifests(ingester, store, routing->shard_count, &manifests, diag);

    for (size_t i = 0; err == TIDE_OK && i < manifests.count; i++)
        if (manifests.list[i].is_snapshot)
            snapshot = &manifests.list[i];
    if (snapshot != NULL)
        err = read_split(ingester, store, routing, snapshot, out, diag);
    else if (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND) /* The latter is that of a backup. */
        err = TIDE_END;
    tide_mem_free(manifests.list);
    return err;
}

enum tide_err tide__follow_splits(struct tide_ingester *ingester, struct tide_diag *diag)
{
    struct tide_objects *store = tide__store(ingester);
    enum tide_err err = store == NULL ? TIDE_END : TIDE_OK;

    while (err == TIDE_OK) {
        const struct tide_routing routing = tide_ingester_routing(ingester);
        struct tide_split split = {0, 0};

        if (routing.shard_count == 0) /* This node has no cluster map yet. */
            return TIDE_ERR_CONFLICT;
        err = find_split(ingester, store, &routing, &split, diag);
        if (err != TIDE_OK)
            break;
        TIDE_CODE_PROBE("manifest: a reader finds a split");
        if (ingester->replicas == NULL) {
            err = tide__standalone_split(ingester, split, diag);
        } else {
            tide__split_request(ingester, routing.shard_count, split);
            err = tide_diag_err(diag, TIDE_ERR_CONFLICT,
                                "the cluster has not split shard %u yet, as the store has",
                                split.parent);
        }
    }
    return err == TIDE_END ? TIDE_OK : err;
}
