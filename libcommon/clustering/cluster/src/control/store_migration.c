/* Ends a change of the object store, once nothing is left in the previous store. */
#include "control_private.h"

/* Returns the report of the shard's leader, NULL if none is known. */
static const Cluster__ShardReport *leader_of(const struct tide_cluster_map *map,
                                             const struct tide_placement_node *known,
                                             uint32_t shard)
{
    const Cluster__ShardReport *leader = NULL;

    for (uint32_t i = 0; i < map->node_count; i++) {
        const Cluster__ShardReport *report =
            known[i].alive ? tide_report_find_shard(known[i].report, shard) : NULL;

        if (report != NULL && report->leads && (leader == NULL || report->term > leader->term))
            leader = report;
    }
    return leader;
}

enum tide_err tide__store_migration_decide(const struct tide_cluster_map *map,
                                           const struct tide_placement_node *known,
                                           struct tide_cluster_map **out)
{
    enum tide_err err;

    if (map->previous_store_id == 0)
        return TIDE_OK;
    for (uint32_t shard = 0; shard < map->shard_count; shard++) {
        const Cluster__ShardReport *leader = leader_of(map, known, shard);

        if (leader == NULL || leader->previous_store_id != map->previous_store_id ||
            !leader->store_done)
            return TIDE_OK;
    }
    err = tide_cluster_map_copy(map, out);
    if (err != TIDE_OK)
        return err;
    (*out)->version++;
    (*out)->previous_store_id = 0;
    (*out)->previous_store.len = 0;
    return TIDE_OK;
}
