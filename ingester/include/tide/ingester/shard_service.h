/* Executes requests to the shards of an ingester (proto/shard.proto), and sends those that
 * ingesters have for each other. */
#ifndef TIDE_INGESTER_SHARD_SERVICE_H
#define TIDE_INGESTER_SHARD_SERVICE_H

#include "tide/ingester/quotas.h"
#include "tide/ingester/readiness.h"
#include "tide/shardrpc/client.h"

struct Shard__CompactorStatus;
struct Store__Quota;

/* Returns a client that executes requests directly in the ingester, for a process without a
 * cluster. Errors of its calls: those of the ingester; TIDE_ERR_CORRUPT for an incomplete request;
 * TIDE_ERR_UNSUPPORTED for an unknown one. */
struct tide_shard_client tide_ingester_shard_client(struct tide_ingester *ingester);

/* ---- The RPC service ---- */

struct tide_shard_service;

/* The compactor of this process. Threads: any. */
struct tide_shard_compactor {
    void *context;
    /* See tide_compactor_merge(). */
    enum tide_err (*compact)(void *context, uint32_t shard, uint64_t *index,
                             struct tide_diag *diag);
    /* Gets its status in arena, or NULL if it only compacts on demand. */
    enum tide_err (*status)(void *context, struct tide_arena *arena,
                            struct Shard__CompactorStatus **out);
};

/* Adds the service to an RPC server. It has its own threads, because some requests take minutes.
 * readiness is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_shard_service_new(struct tide_rpc_server *server,
                       const struct tide_ingester_readiness *readiness,
                       struct tide_shard_service **out);
/* Call it after the RPC server has stopped, and before the ingester closes. NULL is allowed. */
void tide_shard_service_free(struct tide_shard_service *service);
/* Sets the compactor for compaction requests, which is borrowed while RPCs run. Without one,
 * such requests get TIDE_ERR_UNAVAILABLE. */
void tide_shard_service_compactor_set(struct tide_shard_service *service,
                                      const struct tide_shard_compactor *compactor);
/* Returns whether a compactor of another process has listed blocks in the last five minutes. */
bool tide_shard_service_has_compactor(struct tide_shard_service *service);
/* Returns whether the service has run for five minutes and has no such compactor. */
bool tide_shard_service_lacks_compactor(struct tide_shard_service *service);

/* ---- Requests to other ingesters ---- */

/* Implements tide_ingester_cluster.blocks_status. */
TIDE_CHECK_RESULT enum tide_err
tide_shard_blocks_held(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                       const struct tide_block_file *files, size_t count,
                       enum tide_block_presence *claims, struct tide_diag *diag);

/* Implements tide_ingester_cluster.evict. */
TIDE_CHECK_RESULT enum tide_err tide_shard_evict(struct tide_cluster_view *view, uint32_t node,
                                                 bool spares_live, struct tide_diag *diag);

/* Implements tide_ingester_cluster.quotas. */
TIDE_CHECK_RESULT enum tide_err tide_shard_quotas(struct tide_cluster_view *view, uint32_t node,
                                                  bool more, const struct tide_quotas *request,
                                                  struct tide_arena *arena,
                                                  struct tide_quotas *answer,
                                                  struct tide_diag *diag);

/* Adds up the series in the shards of a tenant that count towards a limit (store.Quota). They are
 * shards of ingester, or of the cluster if that is NULL.
 *
 * in_force  Set to whether all shards enforce quota->series_max already.
 * Errors:   with diag: TIDE_ERR_UNAVAILABLE, a shard has no leader or is being split;
 *           TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_shards_quota_used(struct tide_ingester *ingester,
                                                       struct tide_cluster_view *view,
                                                       struct Store__Quota *quota,
                                                       struct tide_arena *arena, uint64_t *series,
                                                       bool *in_force, struct tide_diag *diag);

#endif
