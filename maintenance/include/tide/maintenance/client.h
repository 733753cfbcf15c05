/* Sends requests about shards to the ingesters of a cluster, for operators and compactors. All
 * calls block. */
#ifndef TIDE_MAINTENANCE_CLIENT_H
#define TIDE_MAINTENANCE_CLIENT_H

#include "tide/base/hash.h"
#include "tide/cluster/view.h"
#include "tide/ingester/ingester.h"
#include "tide/ingester/quotas.h"
#include "tide/signal/catalog.h"

#include "shard.pb-c.h"

/* Asks one node about a shard.
 *
 * arena, out  *out is set to the response in arena. Both may be NULL if it is not wanted.
 * Errors:     TIDE_ERR_UNAVAILABLE, the node does not answer; else what it answers. */
TIDE_CHECK_RESULT enum tide_err tide_shard_call_node(struct tide_cluster_view *view, uint32_t node,
                                                     const Shard__Request *request,
                                                     int64_t timeout_ms, struct tide_arena *arena,
                                                     Shard__Response **out, struct tide_diag *diag);
/* Asks the leader of the shard. While there is none, or it does not answer, this asks again, even
 * if the request may have been carried out.
 *
 * retry_for_ms  For how long to ask again; INT64_MAX: until the deadline.
 * deadline_ms  When to give up (tide_clock_mono_ms()), even if a leader works on the request. */
TIDE_CHECK_RESULT enum tide_err
tide_shard_call_leader(struct tide_cluster_view *view, const Shard__Request *request,
                       int64_t retry_for_ms, int64_t deadline_ms, struct tide_arena *arena,
                       Shard__Response **out, struct tide_diag *diag);

/* Implements tide_ingester_cluster.blocks_status. */
TIDE_CHECK_RESULT enum tide_err
tide_shard_blocks_held(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                       const struct tide_block_file *files, size_t count,
                       enum tide_block_presence *claims, struct tide_diag *diag);

/* Implements tide_ingester_cluster.quotas. */
TIDE_CHECK_RESULT enum tide_err tide_shard_quotas(struct tide_cluster_view *view, uint32_t node,
                                                  bool more, const struct tide_quotas *request,
                                                  struct tide_arena *arena,
                                                  struct tide_quotas *answer,
                                                  struct tide_diag *diag);

/* Adds up how many series all shards have of a limit (store.Quota). The shards are those of
 * ingester, or of the cluster if that is NULL.
 *
 * in_force  Set to whether all shards go by quota->series_max already.
 * Errors:   with diag: TIDE_ERR_UNAVAILABLE, a shard has no leader; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_shards_quota_used(struct tide_ingester *ingester,
                                                       struct tide_cluster_view *view,
                                                       Store__Quota *quota,
                                                       struct tide_arena *arena, uint64_t *series,
                                                       bool *in_force, struct tide_diag *diag);

/* ---- Digests: replicas with the same state have the same digest ---- */

struct tide_replica_digest {
    uint32_t node;
    enum tide_err err; /* Not TIDE_OK: no answer, and the rest is not set. */
    uint64_t index;    /* Index in the shard's log. */
    struct tide_hash128 value;
};
/* Puts a mark into the log of a shard, and asks every replica for its digest at that mark.
 *
 * digests  Has room for TIDE_CLUSTER_REPLICAS_MAX; *count are filled.
 * same     Set to whether all replicas have answered with the same digest.
 * Errors:  TIDE_ERR_UNAVAILABLE, TIDE_ERR_NOT_LEADER, TIDE_ERR_TIMEOUT: the mark could not be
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
/* Returns the blocks of all shards of a cluster. The catalog borrows from, which must outlive it.
 */
struct tide_catalog tide_cluster_catalog(struct tide_cluster_catalog *from);

#endif
