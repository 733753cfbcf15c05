/* Requests to the KV store of one shard. Errors are those of tide_kv. */
#ifndef TIDE_SHARDRPC_KV_CLIENT_PRIVATE_H
#define TIDE_SHARDRPC_KV_CLIENT_PRIVATE_H

#include "tide/shardrpc/client.h"

struct tide__kv_target {
    const struct tide_shard_client *client;
    uint32_t shard;
    int64_t timeout_ms; /* For one request, which includes the wait for a new leader. */
    bool is_stale;      /* Reads go to any replica. */
};

/* Writes an entry, or removes it if value is NULL. version may be NULL. */
TIDE_CHECK_RESULT enum tide_err tide__kv_change(struct tide__kv_target target,
                                                struct tide_slice key,
                                                const struct tide_slice *value, uint64_t seen,
                                                uint64_t *version, struct tide_diag *diag);
/* Reads the entry with this key, or with is_prefix all that begin with it. */
TIDE_CHECK_RESULT enum tide_err tide__kv_scan(struct tide__kv_target target, struct tide_slice key,
                                              bool is_prefix, tide_kv_sink sink, void *context,
                                              struct tide_diag *diag);
/* Gets the shards that may have such entries, from *first to below *end. Errors:
 * TIDE_ERR_UNAVAILABLE, there is no map yet. */
TIDE_CHECK_RESULT enum tide_err tide__kv_shards(const struct tide_shard_client *client,
                                                struct tide_slice key, bool is_prefix,
                                                uint32_t *first, uint32_t *end,
                                                struct tide_diag *diag);

/* Returns whether an error is one of the shard, and not of the request. */
static inline bool tide__kv_is_outage(enum tide_err err)
{
    return err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_TIMEOUT ||
           err == TIDE_ERR_DISK_FULL || err == TIDE_ERR_IO;
}

#endif
