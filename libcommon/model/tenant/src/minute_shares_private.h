/* Divides one rate limit of one tenant among its owners, for each minute of their timestamps.
 * It reads no clock. Threads: one at a time. */
#ifndef TIDE_TENANT_MINUTE_SHARES_PRIVATE_H
#define TIDE_TENANT_MINUTE_SHARES_PRIVATE_H

#include "tide/base/map.h"
#include "tide/tenant/owner_shares.h"

/* Three are for the latest minutes, and the others for senders that are behind. */
#define TIDE__MINUTES_MAX 12u

struct tide__minute {
    int64_t minute;
    int64_t used_ms;        /* When a demand was last added here. */
    struct tide_map owners; /* By hash. Empty: this place is free. */
    uint64_t demand;        /* The sum over the owners, in all processes. */
    uint64_t stored; /* The sum in this process. Each owner counts with at most the capacity. */
    uint64_t share;
    uint64_t share_capacity; /* `share` is of this capacity. 0: the demands have changed since. */
};

/* The caller sets the first two fields, and zeroes the rest. */
struct tide__minute_shares {
    uint64_t capacity;   /* The limit for one minute, in all processes. It may change. */
    size_t *entry_count; /* Counts the owners in the minutes of all tenants, which have a limit. */
    struct tide__minute minutes[TIDE__MINUTES_MAX];
};

void tide__minute_shares_deinit(struct tide__minute_shares *shares);
/* These do what the functions of owner_shares.h do, for a tenant with several owners. */
enum tide_share_verdict tide__minute_shares_judge(struct tide__minute_shares *shares,
                                                  struct tide_owner_minute items,
                                                  int64_t now_minute);
/* Returns the share of an owner that is above it, or else the capacity. */
uint64_t tide__minute_shares_of(struct tide__minute_shares *shares, struct tide_owner_minute items);
void tide__minute_shares_add(struct tide__minute_shares *shares,
                             const struct tide_owner_demand *demand, int64_t now_minute,
                             int64_t now_ms);
void tide__minute_shares_elsewhere(struct tide__minute_shares *shares,
                                   struct tide_owner_minute items, uint64_t amount);
void tide__minute_shares_report(const struct tide__minute_shares *shares, enum tide_rate rate,
                                int64_t now_ms, const struct tide_owner_report_sink *sink);

#endif
