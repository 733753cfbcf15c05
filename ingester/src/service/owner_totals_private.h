/* Adds up what shards report about owners, and decides which owners are listed. It sends nothing.
 * Threads: one at a time. */
#ifndef TIDE_INGESTER_OWNER_TOTALS_PRIVATE_H
#define TIDE_INGESTER_OWNER_TOTALS_PRIVATE_H

#include "tide/ingester/owner_usage.h"

#include "shard.pb-c.h"

/* The sums of one tenant. */
struct tenant_totals {
    struct tide_map_node node;        /* The key is the tenant. */
    struct tide_tenant_owners result; /* Its list is set by tide__tenant_totals_finish(). */
    struct tide_map owners;           /* Its entries are struct owner_total. */
    uint64_t stored_bytes[TIDE_SIGNALS];
    bool has_other_label; /* Its shards disagree, because the settings are changing. */
    /* Set by tide__tenant_totals_finish(): what its shards should change. NULL: nothing. */
    Store__TenantOwnerChanges *changes;
    size_t changes_bytes; /* About its size. */
};

/* Begins with its arena and an empty map. */
struct owner_totals {
    struct tide_arena *arena; /* Holds all entries and results. */
    struct tide_map tenants;  /* Its entries are struct tenant_totals. */
};
/* Frees what is not in the arena. */
void tide__owner_totals_deinit(struct owner_totals *totals);

/* Adds the report of one shard, and borrows nothing from it. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__owner_totals_add(struct owner_totals *totals,
                                                       const Shard__TenantOwners *report);
/* Ranks the owners of a tenant, after all its shard_count shards have been added. Call it once.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_totals_finish(struct tenant_totals *tenant,
                                                           uint32_t shard_count,
                                                           struct tide_arena *arena);

#endif
