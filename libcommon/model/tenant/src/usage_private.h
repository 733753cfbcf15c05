/* The state of a struct tide_usage, for usage.c and owner_shares.c. */
#ifndef TIDE_TENANT_USAGE_PRIVATE_H
#define TIDE_TENANT_USAGE_PRIVATE_H

#include "minute_shares_private.h"

#include <pthread.h>

/* Over about this time rates are averages. */
#define TIDE__AVERAGE_MS 30000.0
/* A tenant counts as being at its limit for this long after the limit has held anything back. That
 * covers the two minutes on which a share depends. */
#define TIDE__AT_LIMIT_MS (2 * TIDE_MINUTE_MS)

/* A token bucket, with the averages of its rate, and its owners. */
struct tide__bucket {
    int64_t seen_ms; /* The averages and `left` are those of this time. */
    double per_s, bytes_per_s;
    double left;        /* So much the tenant may still send now. Below 0 if it has sent more. */
    double share;       /* The fraction of the limit that this process may use. */
    uint64_t per_s_max; /* The limit at the last request. 0: none. */

    int64_t at_limit_until_ms;
    struct tide__minute_shares *shares; /* NULL: none are needed yet, or any more. */
    int64_t first_owner_due_ms;         /* When TIDE_OWNERS_OF_FIRST is returned next. */
    uint64_t last_owner;                /* The one that was seen last. 0: none yet. */
    int64_t several_owners_until_ms;
};

struct tide__tenant_entry {
    struct tide_map_node node; /* The key is the tenant. */
    int64_t seen_ms;
    struct tide__bucket buckets[TIDE_RATES];
    bool is_listed; /* It has one of the slots for tide_usage_list(). */
    uint32_t refusal_count;
    struct tide_rejections *refusals; /* NULL: none yet. */
    struct tide_map refused_owners;   /* By name. The one that was refused last is last. */
};

struct tide_usage {
    pthread_mutex_t lock; /* Guards what follows; taken alone. */
    struct tide_map tenants;
    uint32_t listed_count;
    int64_t swept_ms;
    size_t share_entry_count;   /* See struct tide__minute_shares. */
    size_t refused_owner_count; /* All tenants together have this many refused owners. */
};

/* Returns the entry of a tenant, or NULL if there is no memory or no slot. The lock is held. */
struct tide__tenant_entry *tide__usage_entry(struct tide_usage *usage, struct tide_slice tenant,
                                             int64_t now_ms);
void tide__bucket_forget_shares(struct tide__bucket *bucket);

#endif
