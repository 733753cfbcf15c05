/* Sends requests to shards (proto/shard.proto), for operators, compactors and the KV store. All
 * calls block. Threads: any. */
#ifndef TIDE_SHARDRPC_CLIENT_H
#define TIDE_SHARDRPC_CLIENT_H

#include "tide/base/hash.h"
#include "tide/cluster/view.h"
#include "tide/signal/catalog.h"
#include "tide/signal/kv.h"

struct Shard__Request;
struct Shard__Response;

#define TIDE_SHARD_METHOD "/tide.Shard/Ask"

/* ---- Requests ----
 * *out is set to the response, which is in arena. Both may be NULL if it is not needed. Errors are
 * described in diag. In a cluster, they include those of tide_waiter_check(). */

/* Sends a request to one node. Errors: TIDE_ERR_UNAVAILABLE if the node does not respond; those of
 * the node. */
TIDE_CHECK_RESULT enum tide_err tide_shard_call_node(struct tide_cluster_view *view, uint32_t node,
                                                     const struct Shard__Request *request,
                                                     int64_t timeout_ms, struct tide_arena *arena,
                                                     struct Shard__Response **out,
                                                     struct tide_diag *diag);
/* Sends a request to the leader of its shard. It is retried while there is no leader or the leader
 * does not respond, even if it may have been executed. The column `waiting` of request_table.h says
 * whether it also follows a new leader while the old one hangs.
 * retry_for_ms  How long to retry. INT64_MAX: until the deadline.
 * deadline_ms   When to give up (tide_clock_mono_ms()), even if a leader is working on it. */
TIDE_CHECK_RESULT enum tide_err
tide_shard_call_leader(struct tide_cluster_view *view, const struct Shard__Request *request,
                       int64_t retry_for_ms, int64_t deadline_ms, struct tide_arena *arena,
                       struct Shard__Response **out, struct tide_diag *diag);

/* Reaches all shards, either in a cluster or in this process. */
struct tide_shard_client {
    struct tide_cluster_view *view; /* NULL without a cluster. The other members are set then. */
    struct tide_routing routing;
    void *context;
    /* Executes a request, and appends the encoded response. */
    enum tide_err (*handle)(void *context, const struct Shard__Request *request,
                            struct tide_buf *response, struct tide_diag *diag);
    /* In a cluster, KV reads go to any replica if the leader is unavailable. Such a read leaves a
     * warning in its diag, although it succeeds. */
    bool allows_stale;
};

/* Returns the newest routing. It has no shards if the cluster map is not known yet. */
struct tide_routing tide_shard_client_routing(const struct tide_shard_client *client);
/* Returns the number of its shards. */
uint32_t tide_shard_client_count(const struct tide_shard_client *client);
/* Returns the number of shards that a loop over all of them must reach after this response:
 * `count`, or more if the shard has been split. A new shard has a higher number than its parent,
 * and inherits what was done to the parent before. So such a loop misses no data. */
uint32_t tide_shard_count_after(const struct Shard__Response *response, uint32_t count);
/* Sends a request to its shard. It waits at most ten seconds for a leader, because a process that
 * shuts down waits for this call. */
TIDE_CHECK_RESULT enum tide_err tide_shard_call(const struct tide_shard_client *client,
                                                const struct Shard__Request *request,
                                                int64_t deadline_ms, struct tide_arena *arena,
                                                struct Shard__Response **out,
                                                struct tide_diag *diag);

struct tide_all_shards_options {
    int64_t deadline_ms;      /* When to give up, by tide_clock_mono_ms(). INT64_MAX: never. */
    int64_t shard_timeout_ms; /* How long each shard may take. 0: until the deadline. */
    unsigned threads;         /* How many shards are called at a time. 0 counts as 1. */
    const _Atomic bool *stop; /* Once it is set, no further shard is called. May be NULL. */
    /* Gets each response, which is valid during the call. Its error ends the request. May be NULL,
     * and must be with several threads. */
    enum tide_err (*take)(void *context, const struct Shard__Response *response);
    void *context;
};
/* Sends a request to each shard, also to those that are split off meanwhile. Its row in
 * request_table.h must have the scope ALL_SHARDS. It stops at the first error, and undoes nothing,
 * so the request must be safe to repeat. Errors: TIDE_ERR_CANCELED, `stop` was set;
 * TIDE_ERR_TIMEOUT; those of tide_shard_call() and of `take`. */
TIDE_CHECK_RESULT enum tide_err tide_shard_call_all(const struct tide_shard_client *client,
                                                    const struct Shard__Request *request,
                                                    const struct tide_all_shards_options *options,
                                                    struct tide_diag *diag);

/* Returns the KV store of the shards. It borrows the client. */
struct tide_kv tide_shard_client_kv(struct tide_shard_client *client);

/* ---- Digests: replicas with the same state have the same digest ---- */

struct tide_replica_digest {
    uint32_t node;
    enum tide_err err; /* Not TIDE_OK: no response, and the rest is not set. */
    uint64_t index;    /* Index in the shard's log. */
    struct tide_hash128 value;
};
/* Appends a digest request to the Raft log of a shard, and gets the digest of every replica at that
 * index.
 *
 * digests  Has room for TIDE_CLUSTER_REPLICAS_MAX; *count are filled.
 * same     Set to whether all replicas have responded with the same digest.
 * Errors:  TIDE_ERR_UNAVAILABLE, TIDE_ERR_NOT_LEADER, TIDE_ERR_TIMEOUT: the request could not be
 *          written; TIDE_ERR_NOT_FOUND, no such shard. diag says more. */
TIDE_CHECK_RESULT enum tide_err tide_shard_digests(struct tide_cluster_view *view, uint32_t shard,
                                                   int64_t timeout_ms,
                                                   struct tide_replica_digest *digests,
                                                   uint32_t *count, bool *same,
                                                   struct tide_diag *diag);

/* ---- Blocks ---- */

struct tide_cluster_catalog {
    struct tide_cluster_view *view; /* Borrowed. */
    uint64_t compactor; /* Shard__Request.compactor: 0 if the caller is no compactor and wants all
                           blocks. */
};
/* Returns the blocks of all shards of a cluster. The catalog borrows `from`, which must outlive
 * it. */
struct tide_catalog tide_cluster_catalog(struct tide_cluster_catalog *from);
/* Does what its `list` does, and gets the routing epoch that the shard had afterwards. marks,
 * unless it is NULL, gets the marked blocks whose objects the shard still needs. */
TIDE_CHECK_RESULT enum tide_err
tide_cluster_catalog_list(const struct tide_cluster_catalog *catalog, uint32_t shard,
                          const struct tide_catalog_sink *sink,
                          const struct tide_catalog_sink *marks, uint64_t *index,
                          uint32_t *routing_epoch, struct tide_diag *diag);

#endif
