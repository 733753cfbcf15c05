/* Applies a rate limit to one request: that of its tenant, and the shares of its owners. It also
 * counts what each owner is refused. docs/design/fair-shares.md has the invariants.
 *
 * The request passes it the items whose owner it needs while they are decoded, and at its end how
 * much was stored. An amount is in the unit of the rate. Threads: one at a time. */
#ifndef TIDE_DISTRIBUTOR_OWNER_METER_PRIVATE_H
#define TIDE_DISTRIBUTOR_OWNER_METER_PRIVATE_H

#include "tide/base/map.h"
#include "tide/tenant/owner_shares.h"

#define TIDE__NO_ITEM UINT32_MAX

/* A series with its samples, a log entry or a span. */
struct tide__metered_item {
    uint32_t
        index; /* For tide__owner_meter_reject(); it never falls. TIDE__NO_ITEM: it has none. */
    uint32_t count; /* A series has this many samples. It is 1 for the others. */
    uint64_t amount;
    int64_t time_ms;
    bool spans_minutes; /* No single minute can be charged for it, so it waits. */
};

/* The caller sets the fields up to the blank line, and zeroes the others. */
struct tide__owner_meter {
    struct tide_usage *usage;
    struct tide_limits *limits; /* May be NULL. */
    struct tide_slice tenant;
    enum tide_rate rate;

    enum tide_owners_needed needed; /* Callers may read it. */
    uint64_t per_s_max;             /* 0: no limit applies. */
    bool has_tokens;
    bool has_read_label;
    struct tide_buf label;
    int64_t now_ms, now_minute;
    struct tide_map accounts; /* It has one account for each owner and minute. */
    struct tide__owner_meter_account *last;
    struct tide_buf key;
    struct tide_buf items;    /* The account of each index. */
    uint64_t within, waiting; /* The amounts with these verdicts. */
};

/* Counts a request with a body of body_bytes, which is subject to the limit per_s_max of `limits`.
 * Returns false if it has to wait, whatever it contains. Without this call, the meter only counts
 * refusals. */
bool tide__owner_meter_begin(struct tide__owner_meter *meter,
                             const struct tide_tenant_limits *limits, uint64_t per_s_max,
                             size_t body_bytes, int64_t now_ms);
/* Returns the label that names the owners of the tenant. It is empty if there is none. */
struct tide_slice tide__owner_meter_label(struct tide__owner_meter *meter);
/* Counts an item of an owner. Returns false if it is refused for good, and then says why unless
 * `why` has a text. All items of an owner and a minute get the same answer. */
bool tide__owner_meter_admit(struct tide__owner_meter *meter, struct tide_slice owner,
                             const struct tide__metered_item *item, struct tide_diag *why);
/* Forgets the items, because the body is decoded again. They will get the same answers. */
void tide__owner_meter_restart(struct tide__owner_meter *meter);
/* Returns whether the request has to wait, after all its items were counted. */
bool tide__owner_meter_must_wait(const struct tide__owner_meter *meter);
/* Notes that a shard has not stored a sample of the series with an index. has_no_room: it was
 * refused for good, because there is no room for the series. */
void tide__owner_meter_reject(struct tide__owner_meter *meter, uint32_t index, bool has_no_room);
/* Charges the amount that was stored, and frees the meter. is_final: the sender will not repeat the
 * request, so what was refused is lost. */
void tide__owner_meter_end(struct tide__owner_meter *meter, uint64_t stored, bool is_final);

#endif
