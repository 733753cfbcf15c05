/* The memory that the managed groups of one tenant may have in a ruler, and the share that each
 * of its owners has of that. */
#ifndef TIDE_RULER_TENANT_MEMORY_QUOTA_PRIVATE_H
#define TIDE_RULER_TENANT_MEMORY_QUOTA_PRIVATE_H

#include "tide/base/map.h"
#include "tide/model/source.h"

/* The quota of a tenant, or of one of its owners. */
struct tide__quota {
    struct tide_map_node node;  /* The key is the tenant, or the owner. */
    struct tide_map *map;       /* The one that has it. */
    struct tide__quota *tenant; /* For an owner. It is charged as well. NULL for a tenant. */
    struct tide_map owners;     /* For a tenant. */
    size_t uses;

    struct tide_query_budget queries;
    uint64_t bytes_max;     /* That of the tenant, for alerts and for the series of results. */
    _Atomic uint64_t bytes; /* Relaxed: it orders nothing. */
};

/* The quotas of all tenants. It begins zeroed. Threads: one at a time. */
struct tide__quotas {
    struct tide_map tenants;
};

/* Returns the quota of an owner with one more user, or that of the tenant if `owner` is empty.
 * Returns NULL if there is no memory. A new tenant gets bytes_max, and three quarters of the budget
 * that all queries share. The queries of an owner get three quarters of that. */
struct tide__quota *tide__quota_ref(struct tide__quotas *quotas, struct tide_slice tenant,
                                    struct tide_slice owner, uint64_t bytes_max,
                                    struct tide_query_budget *all);
void tide__quota_unref(struct tide__quota *quota); /* NULL is allowed. */

/* The part of a quota that one rule uses. It begins zeroed. Threads: any, for different charges. */
struct tide__charge {
    struct tide__quota *quota; /* NULL: there is no limit. */
    uint64_t bytes;
};

/* Raises a charge to at least `bytes`. Returns false and changes nothing if the tenant would then
 * have more than `percent` of its quota, or the owner more than its fair share of that. */
bool tide__charge_raise(struct tide__charge *charge, uint64_t bytes, unsigned percent);
/* Lowers a charge to at most `bytes`. */
void tide__charge_lower(struct tide__charge *charge, uint64_t bytes);

/* Returns about how much memory a label set takes as an alert or a series. */
uint64_t tide__labels_bytes(struct tide_labels labels);

#endif
