/* What the log of a shard has from the cold store of versions up to 0.4.0: the item Move, and a
 * second last manifest. docs/design/history.md says how that store becomes the only one. */
#include "shard_private.h"

#include "tide/signal/block_name.h"

#include <string.h>

struct last_manifest tide__manifest_in_tiering_store(const struct shard_state *state)
{
    struct last_manifest cold = state->cold_manifest;

    /* It has written there since, or has attached to blocks.store, which was ahead of that store.
     * For any other shard without a manifest there, all that it finds are those of another copy. */
    if (cold.id.number == 0 && cold.origin == MANIFEST_RECOVERING)
        return state->manifest;
    if (state->manifest.origin == MANIFEST_FOLLOWED)
        return cold;
    cold.hot_id = state->manifest.id;
    if (tide_manifest_epoch(cold.hot_id) < state->manifest.epoch) /* A split has passed it on. */
        cold.hot_id.number = tide_manifest_first_number(state->manifest.epoch);
    return cold;
}

/* The block keeps its index, and with that its tombstones and its downsampled blocks. */
enum tide_err tide__catalog_move(struct catalog *blocks, const Store__Move *move)
{
    const struct tide_slice name = tide_proto_slice(move->name),
                            cold_name = tide_proto_slice(move->cold_name);
    const struct tide_block_entry *hot = tide__catalog_find(blocks, name);
    struct tide_block_entry cold;
    struct tide_block_name room;
    enum tide_err err;

    if (cold_name.len > TIDE_BLOCK_NAME_BYTES_MAX || !tide_block_name_is_cold(cold_name) ||
        memchr(cold_name.ptr, 0, cold_name.len) != NULL ||
        !tide_slice_eq(tide_block_name_hot(cold_name, &room), name))
        return TIDE_ERR_CORRUPT;
    if (tide__catalog_has(blocks, cold_name))
        return TIDE_OK;
    if (hot == NULL)
        return TIDE_ERR_CONFLICT;
    cold = *hot;
    cold.name = cold_name;
    err = tide__catalog_add(blocks, &cold);
    if (err != TIDE_OK)
        return err;
    tide__catalog_retire(blocks, name, MARK_MOVED);
    return TIDE_OK;
}
