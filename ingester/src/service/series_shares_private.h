/* Decides which new series get the memory that is left, and whether the senders of the others
 * should wait. docs/design/series-admission.md has the invariants. The functions read no clock and
 * allocate nothing. Threads: one at a time. */
#ifndef TIDE_INGESTER_SERIES_SHARES_PRIVATE_H
#define TIDE_INGESTER_SERIES_SHARES_PRIVATE_H

#include "blocks/blocks_private.h"

#include "tide/base/memory_policy.h"
#include "tide/signal/admission_ops.h"

/* A shortage is lasting after this time at the latest. */
#define TIDE__SHORTAGE_MS 60000

#define SKETCH_ROWS 2u
#define SKETCH_COLUMNS 2048u
/* Further shortages count as that of the node. */
#define SHORTAGES_MAX 32u
/* Names are cut to this length, so that all of them fit into a response. */
#define SHORTAGE_NAME_BYTES_MAX 64u

/* What the decisions depend on. All times are those of tide_clock_mono_ms(). */
struct shares_facts {
    int64_t now_ms;
    int64_t behind_ms; /* The slowest sender is so far behind. */
    struct tide_memory_decision memory;
    /* The node has so many replicas for each one that it leads. They all grow alike. At least 1. */
    uint32_t replicas_per_leader;
    struct eviction_times eviction;
    bool awaits_evicted; /* Evicted series may still come back, so their memory is not free. */
};

/* Whose growth an account adds up. */
enum account_scope { SCOPE_ORIGIN, SCOPE_METRIC, SCOPE_TENANT, SCOPE_DERIVED, SCOPE_NODE };

enum shortage_state {
    SHORTAGE_NONE,
    SHORTAGE_BEGUN,    /* The sender waits. A running flush or request may be all that it is. */
    SHORTAGE_EVICTING, /* The sender waits, and an eviction was requested for it. */
    SHORTAGE_LASTING,  /* Waiting has not helped, and new series are refused for good. */
};

struct shortage_name {
    uint8_t bytes[SHORTAGE_NAME_BYTES_MAX];
    size_t len;
};

/* An account whose new series have found no room lately. */
struct shortage {
    enum shortage_state state;
    enum account_scope scope;
    uint64_t account;
    int64_t first_ms, last_ms; /* These are the times of its first and its last refusal. */
    int64_t repeated_ms;       /* When it asked to repeat a partial eviction; 0: it has not. */
    /* When the series last used up the reserve during its flood; 0: not lately. */
    int64_t overflowed_ms;
    uint64_t flood_metric; /* The account of a metric that has grown like a flood; 0: none has. */
    uint64_t grown_bytes;  /* The most that the account had at a refusal. */
    /* These are taken from the first series that was refused. */
    struct shortage_name tenant, origin_label, origin, metric;
};

/* A zeroed struct has no growth and no shortages. */
struct series_shares {
    /* A count-min sketch (Cormode and Muthukrishnan, 2005) of the bytes by which accounts have
     * grown. Its size is fixed, because a flood may have any number of origins. */
    uint64_t grown_bytes[SKETCH_ROWS][SKETCH_COLUMNS];
    int64_t aged_ms, evicted_ms;
    struct shortage shortages[SHORTAGES_MAX]; /* The first is that of the node. */
    /* An eviction could end a shortage, or is needed after one. The caller resets this. */
    bool wants_eviction;
};

/* Returns whether a shortage has had a refusal so lately that it is not over. */
bool tide__shortage_is_current(const struct shortage *shortage, int64_t now_ms);
/* Ends the shortages that are over, and forgets old growth. Call it before the next function
 * whenever the facts have changed. */
void tide__shares_update(struct series_shares *shares, const struct shares_facts *facts);
/* Decides about one series. Returns TIDE_OK, and counts its growth; TIDE_ERR_MEMORY_SHORT, its
 * sender should try again; or TIDE_ERR_MEMORY_LIMIT, and sets *cause until the next update. */
enum tide_err tide__shares_admit(struct series_shares *shares, const struct shares_facts *facts,
                                 struct tide_slice tenant,
                                 const struct tide_series_candidate *series,
                                 const struct shortage **cause);

static inline struct tide_slice tide__shortage_name(const struct shortage_name *name)
{
    return (struct tide_slice){name->bytes, name->len};
}

#endif
