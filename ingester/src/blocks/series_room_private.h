/* Decides which new series get the memory that is left, and whether the senders of the others
 * should wait. docs/design/series-admission.md has the invariants. The functions read no clock and
 * allocate nothing. Threads: one at a time. */
#ifndef TIDE_INGESTER_BLOCKS_SERIES_ROOM_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_SERIES_ROOM_PRIVATE_H

#include "tide/base/memory_policy.h"
#include "tide/signal/admission_ops.h"

/* Under high pressure a census is taken this often, and a new series counts as unseen for one to
 * two such periods. The sender of a flood waits so long for each part of its share. */
#define CENSUS_PERIOD_MS 250

/* A series that goes on gets a sample within this time. Prometheus advises against scrape intervals
 * of more than two minutes. */
#define TIDE__ACTIVE_MS 150000

/* A set that shares its counter with a flood in each row is taken for it. */
#define SKETCH_ROWS 3u
#define SKETCH_COLUMNS 2048u
/* Further refused sets are not named. */
#define NAMED_SETS_MAX 32u

/* The sets that a series belongs to, from the narrowest on. */
enum set_scope {
    SCOPE_ORIGIN_METRIC,
    SCOPE_TARGET,
    SCOPE_ORIGIN,
    SCOPE_METRIC,
    SCOPE_TENANT,
    SCOPE_NODE
};

/* A count-min sketch (Cormode and Muthukrishnan, 2005) of the bytes that sets take. Its size is
 * fixed, because a flood may have any number of them. */
struct set_sizes {
    uint64_t bytes[SKETCH_ROWS][SKETCH_COLUMNS];
};

/* What a census has found. */
struct census {
    uint64_t live_series;
    uint64_t live_bytes, ended_bytes, sample_bytes; /* The heads take these. */
    uint64_t overhead_bytes;
    uint64_t rise_bytes; /* The overhead has been so much higher for a moment, and may stay so. */
    /* The node has so many replicas for each one that it leads. They all grow alike. */
    uint32_t replicas_per_leader;
};

/* A set whose new series have been refused for good. */
struct refusal {
    enum set_scope scope;
    uint64_t set;
    int64_t first_ms, last_ms; /* last_ms is 0 if the place is free. */
    char labels[768];          /* Those of its metric. room_report.c sets them. */
};

/* A zeroed struct is that of a node without series. */
struct series_room {
    struct census census;
    struct set_sizes sizes;
    /* What was admitted in this period and in the one before. A census may lack it. */
    int64_t admitted_period;
    uint64_t admitted_bytes, admitted_before_bytes;
    /* These are from the last census that has found the live memory below the reserve. */
    struct set_sizes sizes_before;
    uint64_t live_bytes_before;
    struct refusal refusals[NAMED_SETS_MAX]; /* The first is that of the node. */
};

struct room_facts {
    int64_t now_ms; /* It is monotonic, and above 0. */
    struct tide_memory_decision memory;
    bool awaits_evicted; /* Live series have been evicted, and may still come back. */
};

/* Adds bytes to all sets of a series. */
void tide__set_sizes_add(struct set_sizes *sizes, struct tide_slice tenant,
                         const struct tide_series_profile *series, uint64_t bytes);
/* Takes over a census, and the sizes of the sets of its live series. */
void tide__room_update(struct series_room *room, const struct room_facts *facts,
                       const struct census *census, const struct set_sizes *sizes);
/* Decides about one series. Returns TIDE_OK, and counts it as admitted; TIDE_ERR_MEMORY_SHORT, its
 * sender should try again; or TIDE_ERR_MEMORY_LIMIT, and sets *cause until the next call. */
enum tide_err tide__room_admit(struct series_room *room, const struct room_facts *facts,
                               struct tide_slice tenant, const struct tide_series_candidate *series,
                               struct refusal **cause);
/* Returns how many live series like the present ones a node has room to replace all at once. */
uint64_t tide__series_capacity(const struct census *census, uint64_t write_limit_bytes);

/* A flood is refused only once in each of its scrapes. */
static inline bool tide__refusal_is_current(const struct refusal *refusal, int64_t now_ms)
{
    return refusal->last_ms != 0 && now_ms - refusal->last_ms < TIDE__ACTIVE_MS;
}

#endif
