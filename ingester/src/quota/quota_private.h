/* Series limits that hold exactly for the whole cluster, although each shard decides alone which
 * series it creates.
 *
 * A limit is divided among the shards that own keys of its tenant. At first the part of each, which
 * is its quota, follows from the number of these keys. Series are spread evenly over the keys, so
 * nothing else happens until a tenant is close to its limit. Then a shard exceeds its quota. It
 * rejects the series for now, and reports its demand to the leader of the first available shard,
 * which rebalances the quotas of the tenant's shards in a round of two steps:
 *
 *   TAKE  Each shard lowers its quota to the series that it has, and reports their number.
 *   GIVE  The rest of the limit goes to the shards that need it.
 *
 * Both are commands in the shards' Raft logs. A shard accepts only the GIVE of the last round that
 * it has seen, and rounds have increasing numbers. So the quotas together never exceed the limit,
 * whichever node fails, and even if two nodes rebalance at the same time: the node that gives has
 * lowered the quotas of all shards before. If nothing is left, the shards are notified, and reject
 * new series as over the limit.
 *
 * The same mechanism divides the limits of tenants, of metrics and of owners. An owner begins with
 * no quota in any shard, so its first series always needs a round.
 *
 * A split divides each quota between its halves, so their sum stays. A round only gives if each
 * shard has reported the keys that the round expects of it, so it misses no half.
 *
 * shard/series_quota.c has the replicated quotas of a shard. increase_requests.c knows what the
 * shards of this node need, rebalance.c runs the rounds, and rpc.c connects them. */
#ifndef TIDE_INGESTER_QUOTA_QUOTA_PRIVATE_H
#define TIDE_INGESTER_QUOTA_QUOTA_PRIVATE_H

#include "replica/replica_private.h"

/* ---- rpc.c ---- */

/* Returns the node that leads a shard; 0: it is not known. */
uint32_t tide__quotas_leader(const struct tide_ingester *ingester, uint32_t shard);

/* ---- worker.c ---- */

/* Start and stop the thread that requests and rebalances quotas. */
TIDE_CHECK_RESULT enum tide_err tide__quotas_start(struct tide_ingester *ingester);
void tide__quotas_stop(struct tide_ingester *ingester);
void tide__quotas_free(struct tide_ingester *ingester);

#endif
