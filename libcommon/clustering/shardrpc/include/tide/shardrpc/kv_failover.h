/* A KV store for soft state, which its owners write again and again, such as that of rule groups.
 * While the home shard of a key is unavailable, a standby shard on other ingesters takes its place:
 *
 * - Versions of its entries have the bit TIDE_KV_STANDBY. For a write there, a version without this
 *   bit means that the standby must not have the key.
 * - get() of a key that the standby lacks reads any replica of the home shard. If none responds,
 * the key does not exist; but in the first 20 s that is an error, since the cluster may be
 * starting.
 * - list() has only the entries of the standby.
 *
 * Nothing is copied back. When the home shard returns, the next write of each owner has a conflict
 * with the old entry there, and the owner decides. The standby's entries are removed a minute
 * later. Processes switch at slightly different times, so two may briefly both win a
 * compare-and-swap.
 *
 * Source: the sloppy quorum of Dynamo (DeCandia et al. 2007, section 4.6). Threads: any. */
#ifndef TIDE_SHARDRPC_KV_FAILOVER_H
#define TIDE_SHARDRPC_KV_FAILOVER_H

#include "tide/cluster/view.h"
#include "tide/signal/kv.h"

struct tide_kv_failover;

/* The view has a map, and is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_kv_failover_new(struct tide_cluster_view *view,
                                                     struct tide_kv_failover **out);
void tide_kv_failover_free(struct tide_kv_failover *failover); /* NULL is allowed. */
/* Returns the store, which lives as long as failover. */
const struct tide_kv *tide_kv_failover_kv(const struct tide_kv_failover *failover);

#endif
