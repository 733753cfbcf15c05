/* Where a cluster keeps its blocks. */
#include "tide/cluster/map.h"

#include "tide/cluster/settings.h"

#define BLOCKS_STORE TIDE_SLICE("blocks.store")
#define TIERING_STORE TIDE_SLICE("tiering.store")

static struct tide_slice store_in(const struct tide_buf *settings, bool has_cold_store)
{
    const struct tide_slice tiering = tide_settings_get(tide_buf_view(settings), TIERING_STORE);
    const struct tide_slice blocks = tide_settings_get(tide_buf_view(settings), BLOCKS_STORE);

    if (tiering.len > 0 && !has_cold_store)
        return tiering;
    return tide_slice_eq(blocks, TIDE_SLICE("none")) ? (struct tide_slice){NULL, 0} : blocks;
}

struct tide_slice tide_cluster_map_store(const struct tide_cluster_map *map)
{
    return store_in(&map->settings, map->has_cold_store);
}

struct tide_slice tide_cluster_map_previous_store(const struct tide_cluster_map *map)
{
    return store_in(&map->previous_store, false);
}

bool tide_cluster_map_has_tiering(const struct tide_cluster_map *map)
{
    return tide_settings_get(tide_buf_view(&map->settings), TIERING_STORE).len > 0;
}
