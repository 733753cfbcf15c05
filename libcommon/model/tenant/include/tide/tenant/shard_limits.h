/* The table of the per-tenant limits that shards enforce while they apply their logs.
 *
 * All replicas of a shard must decide alike, so these limits are written into the Raft log, and a
 * shard sees no other limits. The struct below, their way through the log and through checkpoints,
 * and their comparison are made from the rows. ingester/README.md says how to add a limit.
 *
 * type      An unsigned integer type. 0 means that there is no limit.
 * name      The field of struct tide_shard_limits, and of the message.
 * message   In proto/store.proto: SERIES_LIMITS, or COST_ATTRIBUTION, which needs owners.
 * is_quota  The limit counts series in all shards together, and is divided among them
 *           (ingester/src/quota). Idle series then leave the heads sooner, and Tidemark's own
 *           tenant does not inherit it. With false, each shard applies the whole limit by itself.
 * level     The format level (tide/base/format.h) that has introduced it. Until that level is in
 *           force, the log has 0, because older replicas would ignore the limit. */
#ifndef TIDE_TENANT_SHARD_LIMITS_H
#define TIDE_TENANT_SHARD_LIMITS_H

#include <stdint.h>

#define TIDE_SHARD_LIMITS(X)                                                                       \
    /* Limits all series of the tenant that are in memory. */                                      \
    X(uint32_t, series_max, SERIES_LIMITS, true, 6)                                                \
    /* Limits the series of each metric. */                                                        \
    X(uint32_t, series_per_metric_max, SERIES_LIMITS, true, 6)                                     \
    /* Limits the series of each owner that has no override. */                                    \
    X(uint32_t, series_per_owner_max, COST_ATTRIBUTION, true, 8)

struct tide_shard_limits {
#define TIDE__FIELD(type, name, message, is_quota, level) type name;
    TIDE_SHARD_LIMITS(TIDE__FIELD)
#undef TIDE__FIELD
    bool has_owner_overrides; /* Some owners have a series limit of their own. */
};

/* Returns whether any limit counts the series of the tenant. */
bool tide_limits_count_series(const struct tide_shard_limits *limits);
/* Returns whether the limits that are quotas have the same values. */
bool tide_limits_quotas_eq(const struct tide_shard_limits *a, const struct tide_shard_limits *b);
/* Removes the limits that are quotas. */
void tide_limits_quotas_clear(struct tide_shard_limits *limits);

#endif
