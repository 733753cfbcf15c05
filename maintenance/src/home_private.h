/* Requests to shards, which are in this process or in a cluster. */
#ifndef TIDE_MAINTENANCE_HOME_PRIVATE_H
#define TIDE_MAINTENANCE_HOME_PRIVATE_H

#include "tide/maintenance/documents.h"

#include "shard.pb-c.h"

/* Sends a request to the shard that it names; in a cluster to its leader. Waits up to ten seconds
 * for a leader, because a process that stops waits for this call.
 *
 * arena, out  *out is set to the response in arena. Both may be NULL if it is not wanted.
 * Errors:     those of tide_shard_handle() and tide_shard_call_leader(). */
TIDE_CHECK_RESULT enum tide_err tide_shard_call(const struct tide_shard_client *client,
                                                const Shard__Request *request, int64_t deadline_ms,
                                                struct tide_arena *arena, Shard__Response **out,
                                                struct tide_diag *diag);

#endif
