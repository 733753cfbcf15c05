/* The owners of one tenant in one shard, and what each of them uses. An owner is a value of the
 * tenant's label for cost attribution. docs/design/cost-attribution.md has the invariants.
 *
 * The table is part of the replicated state of its shard. Signals find the owners of their items
 * here, and count them. Threads: only the applier. */
#ifndef TIDE_SIGNAL_OWNERS_H
#define TIDE_SIGNAL_OWNERS_H

#include "tide/base/map.h"
#include "tide/signal/catalog.h"
#include "tide/tenant/limits.h"

/* Each table has these two owners: for the items without the label, and for those whose value has
 * no entry. They have Mimir's names. */
#define TIDE_OWNER_MISSING "__missing__"
#define TIDE_OWNER_OVERFLOW "__overflow__"
#define TIDE_SLOT_MISSING 0u
#define TIDE_SLOT_OVERFLOW 1u
/* Slots are below this number, so that one fits into 15 bits after 1 is added to it. */
#define TIDE_OWNER_SLOTS_MAX 32767u
/* A longer value gets no entry. This is more than any name in Kubernetes. */
#define TIDE_OWNER_BYTES_MAX 256u
#define TIDE_OWNER_HOURS 24u

/* What an owner has written. The sum over all shards is its usage. */
struct tide_owner_counters {
    uint64_t new_series;
    uint64_t items[TIDE_SIGNALS]; /* Samples, lines and spans. */
    /* Estimates what is still stored of the items, in a unit that each signal chooses. */
    uint64_t weights[TIDE_SIGNALS];
    uint32_t series_by_hour[TIDE_OWNER_HOURS]; /* A ring: its series when each hour began. */
};

struct tide_owner {
    struct tide_map_node node; /* The key is the name. */
    int64_t idle_ms;           /* For how long it has had neither series nor writes. */
    struct tide_owner_counters counters;
    bool is_confirmed; /* The coordinator has given it an entry in all shards. */

    /* The rest is derived, and is in no checkpoint. */
    bool has_override; /* It has a limit of its own, and always gets an entry. */
    uint32_t slot;     /* Its index in the table. It may differ between replicas. */
    /* The head of metrics keeps these three. */
    uint32_t series, exempt_series;
    uint32_t newest_ref; /* That of the last series that it got. */
};

/* Callers may read all fields. */
struct tide_owners {
    struct tide_cost_attribution rules; /* Borrowed. */
    struct tide_map by_name;
    struct tide_owner **slots; /* NULL: the slot is free. */
    size_t slot_count, slot_capacity;
    uint32_t counted; /* The owners that count towards rules.owners_max. */
};

/* The metric that an owner has created most of its newest series of. */
struct tide_owner_growth {
    struct tide_slice metric; /* Empty: no series was found. */
    struct tide_slice label;  /* The one in which these series differ most. Empty: there is none. */
    uint32_t series;          /* How many of the examined series have this metric. */
};

/* Fills a zeroed table with its two fixed owners. Deinit it also after an error. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_owners_init(struct tide_owners *owners,
                                                 const struct tide_cost_attribution *rules);
void tide_owners_deinit(struct tide_owners *owners);
/* Replaces the rules by others for the same label. No owner loses its entry. */
void tide_owners_rules_set(struct tide_owners *owners, const struct tide_cost_attribution *rules);

/* Returns whether a value can be the name of an owner: short, and UTF-8 without control characters.
 */
bool tide_owner_name_is_valid(struct tide_slice name);
/* Returns the owner of the items with this value of the label, which is empty if they have none. */
struct tide_owner *tide_owners_find(const struct tide_owners *owners, struct tide_slice value);
/* Does the same, but first gives the value an entry if there is room. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_owners_admit(struct tide_owners *owners,
                                                  struct tide_slice value, struct tide_owner **out);
/* Gets the entry with a valid name, and adds it even beyond rules.owners_max. Errors:
 * TIDE_ERR_LIMIT, all slots are in use; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_owners_add(struct tide_owners *owners, struct tide_slice name,
                                                struct tide_owner **out);
/* Frees an owner that is not one of the fixed two. Its series must then be assigned again. */
void tide_owners_remove(struct tide_owners *owners, struct tide_owner *owner);

/* Counts items that were stored. */
static inline void tide_owner_count(struct tide_owner *owner, enum tide_signal_id signal,
                                    uint64_t items, uint64_t weight)
{
    owner->counters.items[signal] += items;
    owner->counters.weights[signal] += weight;
    owner->idle_ms = 0;
}

/* Returns how many series of an owner count towards limits. */
static inline uint32_t tide_owner_limited_series(const struct tide_owner *owner)
{
    return owner->series - owner->exempt_series;
}

/* Looks for the owner among the labels of a log stream or the attributes of a resource, whose names
 * may follow OpenTelemetry. A dot in a name counts as an underscore. If the label is `namespace`
 * and they lack it, `k8s.namespace.name` stands for it. Begin with a zeroed search. */
struct tide_owner_search {
    struct tide_slice value; /* The result so far, borrowed from the pairs. */
    bool is_final;
};
void tide_owner_search_add(struct tide_owner_search *search, struct tide_slice label,
                           struct tide_slice name, struct tide_slice value);

#endif
