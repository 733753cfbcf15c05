/* Requests to the KV stores of the shards on this node. */
#include "service_private.h"

#include "tide/ingester/kv.h"

enum tide_err tide_ingester_kv_put(struct tide_ingester *ingester, uint32_t id,
                                   const Store__Put *put, uint64_t *version, struct tide_diag *diag)
{
    struct tide_shard *shard;
    struct tide_buf item = {0};
    enum tide_err err = TIDE_ERR_NOT_LEADER;

    if (put->key.len == 0 || put->key.len > TIDE_KV_KEY_BYTES_MAX ||
        put->value.len > TIDE_KV_VALUE_BYTES_MAX)
        return tide_diag_err(
            diag, TIDE_ERR_TOO_LARGE,
            "KV entry has a key of %zu bytes and a value of %zu bytes; the limits are %u and %u",
            put->key.len, put->value.len, TIDE_KV_KEY_BYTES_MAX, TIDE_KV_VALUE_BYTES_MAX);
    shard = tide__shard_use(ingester, id);
    if (shard != NULL && tide__shard_proposes(shard)) {
        tide__item_write(TIDE__ITEM_PUT, put, &item);
        err = tide__shard_propose_wait(shard, &item, version);
    }
    if (shard != NULL)
        tide__shard_release(shard);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "shard %u: failed to write a KV entry: %s", id,
                                          tide_err_text(err));
}

/* After a restart without a quorum, a replica has only the state of its last checkpoint. */
static bool was_current(struct tide_shard *shard)
{
    struct tide_raft_group_stats stats;

    tide_raft_group_stats(shard->group, &stats);
    return stats.complete_ms != 0;
}

enum tide_err tide_ingester_kv_list(struct tide_ingester *ingester, uint32_t id,
                                    struct tide_slice prefix, struct tide_slice after,
                                    bool allows_stale, struct tide_arena *arena,
                                    Store__KvEntry ***out, size_t *count)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    enum tide_err err = TIDE_ERR_NOT_LEADER;

    if (shard == NULL)
        return err;
    if (tide__shard_proposes(shard) || (allows_stale && was_current(shard))) {
        struct shard_state *state = tide__shard_state(shard);

        err = tide__state_kv_list(state, prefix, after, arena, out, count);
        tide__state_unref(state);
    }
    tide__shard_release(shard);
    return err;
}
