/* What the owners of tenants use in all shards together, and the coordinator that makes the shards
 * agree on these owners (docs/design/cost-attribution.md). All calls block. Threads: any. */
#ifndef TIDE_INGESTER_OWNER_USAGE_H
#define TIDE_INGESTER_OWNER_USAGE_H

#include "tide/shardrpc/client.h"
#include "tide/signal/owners.h"

struct tide_ingester;
struct tide_worker;

struct tide_owner_usage {
    struct tide_slice name;
    uint64_t series;         /* In memory. */
    uint64_t limited_series; /* Those of them that count towards limits. */
    uint64_t series_day_ago;
    uint32_t series_max; /* 0: there is no limit. */
    uint64_t new_series;
    uint64_t items[TIDE_SIGNALS];        /* Samples, lines and spans. */
    uint64_t stored_bytes[TIDE_SIGNALS]; /* An estimate of its part of the tenant's blocks. */
    struct tide_owner_growth growth;     /* Only if it was requested. */
};

struct tide_tenant_owners {
    struct tide_slice tenant, label;
    uint32_t owners_max;
    uint32_t series_max; /* The limit of the tenant; 0: there is none. */
    int64_t since_ms;    /* When the counters began; 0: not known yet. */
    /* Those with the most series come first. The two fixed owners are left out while unused. */
    const struct tide_owner_usage *owners;
    size_t count;
};

/* Gets the owners of a tenant, in arena, which is reset first. The label is empty if it has none.
 *
 * growing_owner  The owner whose growth is wanted. May be empty.
 * Errors:        with diag: TIDE_ERR_UNAVAILABLE and those of tide_shard_call(), a shard has no
 *                leader, or its range or its settings are changing. TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_owner_usage_get(const struct tide_shard_client *client, struct tide_slice tenant,
                     struct tide_slice growing_owner, struct tide_arena *arena,
                     struct tide_tenant_owners *out, struct tide_diag *diag);

/* Returns whether this ingester is the coordinator: some tenant has owners, and it leads the first
 * shard that has a leader. */
bool tide_ingester_coordinates_owners(struct tide_ingester *ingester);

/* Receives the owners of a tenant, which are borrowed during the call. */
typedef void (*tide_tenant_owners_sink)(void *context, const struct tide_tenant_owners *owners);
/* Runs one round of the coordinator, and then passes the tenants with owners to sink. Tenants with
 * a shard that has not responded are left out.
 *
 * worker  The round ends early if it is being stopped. May be NULL.
 * Errors: TIDE_ERR_UNAVAILABLE, a shard has not responded or was not changed; TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_owners_coordinate(const struct tide_shard_client *client,
                                                       const struct tide_worker *worker,
                                                       tide_tenant_owners_sink sink, void *context);

#endif
