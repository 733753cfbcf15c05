/* Shares the rate limits of a tenant among its owners, and counts what each owner was refused.
 * docs/design/fair-shares.md has the invariants.
 *
 * An owner is given as a hash of its name, a minute as whole minutes since 1970, and an amount in
 * the unit of its rate. now_ms is from tide_clock_mono_ms(). All functions do nothing for a tenant
 * that the usage does not track. Threads: any. */
#ifndef TIDE_TENANT_OWNER_SHARES_H
#define TIDE_TENANT_OWNER_SHARES_H

#include "tide/tenant/usage.h"

#define TIDE_MINUTE_MS INT64_C(60000)

/* Appends the label that names the owners of a tenant, if it has one. limits may be NULL. */
void tide_limits_owner_label(struct tide_limits *limits, struct tide_slice tenant,
                             struct tide_buf *out);

/* ---- Shares ---- */

/* Finding the owner of an item is costly, so it is done only as far as it is needed. */
enum tide_owners_needed {
    TIDE_OWNERS_OF_NONE,
    TIDE_OWNERS_OF_FIRST, /* This shows over time whether the tenant has several owners. */
    TIDE_OWNERS_OF_ALL    /* The tenant has lately been at its limit. */
};
/* Returns which items of a request need their owners. Call it after tide_usage_admit(). */
enum tide_owners_needed tide_usage_owners_needed(struct tide_usage *usage, struct tide_slice tenant,
                                                 enum tide_rate rate, int64_t now_ms);

/* The items of one owner whose timestamps are in one minute. */
struct tide_owner_minute {
    uint64_t owner;
    int64_t minute; /* Not after now_minute. */
};

enum tide_share_verdict {
    TIDE_SHARE_WITHIN,  /* They are stored, whatever others have used of the limit. */
    TIDE_SHARE_WAITS,   /* They are stored when tide_usage_admit() allows it. */
    TIDE_SHARE_EXCEEDED /* They are refused for good, because waiting would not help. */
};
/* Decides about the items that a request has of an owner and a minute, and notes that the tenant
 * has this owner. now_minute is the present one by the wall clock. */
enum tide_share_verdict tide_usage_judge(struct tide_usage *usage, struct tide_slice tenant,
                                         enum tide_rate rate, struct tide_owner_minute items,
                                         int64_t now_minute, int64_t now_ms);
/* Returns the amount per second that an owner is entitled to in a minute, in all processes. That is
 * the whole limit, unless the owner is above its share. */
double tide_usage_share_per_s(struct tide_usage *usage, struct tide_slice tenant,
                              enum tide_rate rate, struct tide_owner_minute items);

struct tide_owner_demand {
    struct tide_owner_minute items;
    uint64_t stored;
    uint64_t refused; /* Because of this rate limit. */
};
/* Counts the demands of a request for their owners, but not for the tenant. */
void tide_usage_add_demands(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                            const struct tide_owner_demand *demands, size_t count,
                            int64_t now_minute, int64_t now_ms);
/* Does what tide_usage_add() does, but leaves no debt. The shares already limit these items, and a
 * debt would starve those that wait. */
void tide_usage_add_within_shares(struct tide_usage *usage, struct tide_slice tenant,
                                  enum tide_rate rate, uint64_t amount);
/* Takes back an amount that was added, but was not stored after all. */
void tide_usage_refund(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                       uint64_t amount);

/* ---- Refusals ---- */

/* What an owner can be refused: the items above each rate, by enum tide_rate, and the samples of
 * new series for which there is no room. */
#define TIDE_REFUSED_NEW_SERIES TIDE_RATES
#define TIDE_REFUSED_KINDS (TIDE_RATES + 1)

/* Counts refused samples, lines or spans. Only the owners that were refused last are remembered. */
void tide_usage_reject_owner(struct tide_usage *usage, struct tide_slice tenant,
                             struct tide_slice owner, unsigned kind, uint64_t count,
                             int64_t now_ms);

struct tide_owner_refusals {
    struct tide_slice owner; /* Its name. Empty: the items without the label. */
    uint64_t counts[TIDE_REFUSED_KINDS];
    int64_t last_ms;
};

/* ---- What the processes of a cluster tell each other ---- */

/* Its functions get borrowed arguments, and must not call functions of the same usage. */
struct tide_owner_report_sink {
    void *context;
    /* Gets what an owner has sent to this process, for the minutes that are being written. */
    void (*demand)(void *context, enum tide_rate rate, struct tide_owner_minute items,
                   uint64_t amount);
    void (*refusals)(void *context, const struct tide_owner_refusals *refusals);
};
void tide_usage_report_owners(struct tide_usage *usage, struct tide_slice tenant, int64_t now_ms,
                              const struct tide_owner_report_sink *sink);
/* Sets what an owner has sent to all other processes, unless more is known already. */
void tide_usage_demand_elsewhere(struct tide_usage *usage, struct tide_slice tenant,
                                 enum tide_rate rate, struct tide_owner_minute items,
                                 uint64_t amount);

#endif
