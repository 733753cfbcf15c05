/* The table of the requests to shards: one row for each value of shard.Request.Method
 * (proto/shard.proto). No other file lists them. The ingester's dispatch, the check of certificates
 * and the client are made from the rows. ingester/README.md says how to add a request.
 *
 * method     The name in the enumeration. A value without a row does not compile.
 * handler    The function in ingester/src/service that executes the request.
 * scope      Which shards a caller addresses: enum tide_method_scope.
 * role       The least role whose certificate may send it (docs/how-to/cluster-security.md):
 *            DISTRIBUTOR, RULER, OTHER, OPERATOR or INGESTER. Each may do all that those before it
 *            may. Queriers and compactors are OTHER.
 * transport  ANY: a process without a cluster executes it, too. RPC_ONLY: its handler needs the
 *            state of the RPC service.
 * waiting    What a caller does when the shard gets a new leader while the old one has not
 *            responded. WAITS: it goes on waiting, because the work may take long. RESENDS: it
 *            turns to the new leader, and gives up early if there has been none for long.
 * audit      AUDITED: a person has asked for this change, so the audit log gets it. ROUTINE: it
 * only reads, or processes send it all the time. */
#ifndef TIDE_SHARDRPC_REQUEST_TABLE_H
#define TIDE_SHARDRPC_REQUEST_TABLE_H

#define TIDE_SHARD_REQUESTS(X)                                                                     \
    X(DIGEST_REQUEST, handle_digest_request, ONE_SHARD, OTHER, ANY, WAITS, ROUTINE)                \
    X(DIGEST, handle_digest, ONE_SHARD, OTHER, ANY, WAITS, ROUTINE)                                \
    X(FLUSH, handle_flush, ALL_SHARDS, OTHER, ANY, WAITS, AUDITED)                                 \
    X(DELETE, handle_delete, ALL_SHARDS, OTHER, ANY, WAITS, AUDITED)                               \
    X(CATALOG, handle_catalog, ALL_SHARDS, OTHER, ANY, WAITS, ROUTINE)                             \
    X(REPLACE, handle_replace, ONE_SHARD, OTHER, ANY, WAITS, ROUTINE)                              \
    X(BLOCKS_STATUS, handle_blocks_status, ONE_SHARD, OTHER, ANY, WAITS, ROUTINE)                  \
    X(COMPACT, handle_compact, ALL_SHARDS, OTHER, RPC_ONLY, WAITS, ROUTINE)                        \
    X(COMPACTOR_STATUS, handle_compactor_status, NODE, OTHER, RPC_ONLY, WAITS, ROUTINE)            \
    X(KV_PUT, handle_kv_put, ONE_SHARD, RULER, ANY, RESENDS, ROUTINE)                              \
    X(KV_LIST, handle_kv_list, ONE_SHARD, RULER, ANY, RESENDS, ROUTINE)                            \
    X(QUOTAS, handle_quotas, NODE, INGESTER, ANY, WAITS, ROUTINE)                                  \
    X(QUOTA_DEMAND, handle_quota_demand, NODE, INGESTER, ANY, WAITS, ROUTINE)                      \
    X(USAGE, tide__handle_usage, NODE, DISTRIBUTOR, RPC_ONLY, WAITS, ROUTINE)                      \
    X(FORGET_BLOCK, handle_forget_block, ONE_SHARD, OTHER, ANY, WAITS, AUDITED)                    \
    X(UNDELETE, handle_undelete, ALL_SHARDS, OTHER, ANY, WAITS, AUDITED)                           \
    X(PURGE, handle_purge, ALL_SHARDS, OTHER, ANY, WAITS, AUDITED)                                 \
    X(PURGE_ARCHIVE, handle_purge_archive, ALL_SHARDS, OTHER, ANY, WAITS, AUDITED)                 \
    X(REMOVE_UNREFERENCED, handle_remove_unreferenced, ONE_SHARD, OTHER, ANY, WAITS, AUDITED)      \
    X(ANNOUNCE_UPLOAD, handle_announce_upload, ONE_SHARD, OTHER, ANY, WAITS, ROUTINE)              \
    X(OWNER_USAGE, tide__handle_owner_usage, ONE_SHARD, DISTRIBUTOR, ANY, WAITS, ROUTINE)          \
    X(OWNER_CHANGES, tide__handle_owner_changes, ONE_SHARD, INGESTER, ANY, WAITS, ROUTINE)         \
    X(AWAIT_ADOPTION, handle_await_adoption, ALL_SHARDS, OTHER, ANY, WAITS, ROUTINE)               \
    X(DRAIN, handle_drain, ALL_SHARDS, OTHER, ANY, WAITS, AUDITED)                                 \
    X(RELEASE, handle_release, ONE_SHARD, OTHER, ANY, WAITS, AUDITED)                              \
    X(EVICT, handle_evict, NODE, INGESTER, ANY, WAITS, ROUTINE)                                    \
    X(CHECK_IDLE, tide__handle_check_idle, NODE, OTHER, ANY, WAITS, ROUTINE)

enum tide_method_scope {
    /* The caller has chosen the shard, and follows its splits itself if it has to. */
    TIDE_METHOD_ONE_SHARD,
    /* The caller wants to reach all data, with tide_shard_call_all(). The response names the last
     * shard that was split from this one, so that the request goes there, too. */
    TIDE_METHOD_ALL_SHARDS,
    /* The request is for the ingester that gets it. Its field `shard` has no meaning. */
    TIDE_METHOD_NODE
};
enum tide_method_transport { TIDE_METHOD_ANY, TIDE_METHOD_RPC_ONLY };
enum tide_method_waiting { TIDE_METHOD_WAITS, TIDE_METHOD_RESENDS };
enum tide_method_audit { TIDE_METHOD_ROUTINE, TIDE_METHOD_AUDITED };

/* The columns of a row that both sides of a call use. */
struct tide_shard_method {
    enum tide_method_scope scope;
    enum tide_method_transport transport;
    enum tide_method_waiting waiting;
    enum tide_method_audit audit;
};

/* Returns the row of a value of shard.Request.Method, which is static. Returns NULL if this program
 * does not know the value. Threads: any. */
const struct tide_shard_method *tide_shard_method_find(int method);

#endif
