/* The service by which an ingester answers requests about its shards: see proto/shard.proto. */
#ifndef TIDE_MAINTENANCE_SERVICE_H
#define TIDE_MAINTENANCE_SERVICE_H

#include "tide/compactor/compactor.h"
#include "tide/ingester/readiness.h"
#include "tide/rpc/rpc.h"

#include "shard.pb-c.h"

#define TIDE_SHARD_METHOD "/tide.Shard/Ask"

/* Answers a request from the shards of this process, and appends the encoded Shard__Response to
 * response. Blocks.
 *
 * Errors:  those of the ingester's calls. TIDE_ERR_CORRUPT, the request lacks what it needs;
 *          TIDE_ERR_UNSUPPORTED, a later version of Tidemark has such a request. diag says more. */
TIDE_CHECK_RESULT enum tide_err tide_shard_handle(struct tide_ingester *ingester,
                                                  const Shard__Request *request,
                                                  struct tide_buf *response,
                                                  struct tide_diag *diag);

struct tide_shard_service;

/* Adds the service to an RPC server. Some requests take long, so threads of the service answer
 * them. gate is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_shard_service_new(struct tide_rpc_server *server,
                                                       const struct tide_ingester_readiness *gate,
                                                       struct tide_shard_service **out);
/* Call it after the RPC server has stopped, and before the ingester closes. NULL is allowed. */
void tide_shard_service_free(struct tide_shard_service *service);
/* Sets the compactor that merges blocks when somebody asks for it. It must outlive the service.
 * Without one such requests get TIDE_ERR_UNAVAILABLE. */
void tide_shard_service_compactor_set(struct tide_shard_service *service,
                                      struct tide_compactor *compactor);
/* Returns whether a compactor of another process has asked for blocks in the last minutes. */
bool tide_shard_service_has_compactor(struct tide_shard_service *service);
/* Returns whether the service has run for minutes and no compactor has asked for blocks. */
bool tide_shard_service_lacks_compactor(struct tide_shard_service *service);

#endif
