/* How samples arrive (tide/model/arrivals.h). */
#ifndef TIDE_HEAD_ARRIVAL_STATS_PRIVATE_H
#define TIDE_HEAD_ARRIVAL_STATS_PRIVATE_H

#include "tide/head/head.h"
#include "tide/model/arrivals.h"

#include <stdatomic.h>

#define TIDE__LATE_ARRIVALS_MAX 1024u

struct tide__late_arrival {
    struct tide_late_samples samples;
    uint64_t place;      /* The cursor of the first response that reports it. */
    int64_t reported_ms; /* Monotonic clock: when it did. */
};

struct tide__late_arrivals {
    uint64_t memory; /* Random. */
    uint64_t place;  /* The cursor of the next response. */
    size_t count;
    struct tide__late_arrival list[TIDE__LATE_ARRIVALS_MAX];
    uint16_t slots[TIDE__LATE_ARRIVALS_MAX]; /* By metric: the index of an entry plus 1, or 0. */
};

/* Guarded by the head's lock, except for the fields of the writer. */
struct tide__arrivals {
    struct tide__late_arrivals *late_arrivals; /* NULL until the first request. */
    int64_t evaluated_ms;                      /* Rules have read the samples up to this time. */
    /* The time of the oldest sample that tide_head_observe_received() has seen since the last
     * request; INT64_MAX: none. Needs no lock. */
    _Atomic int64_t oldest_ms;

    /* Delays in the current period and in the two before it. Relaxed: statistics. */
    _Atomic uint64_t delays[3];
    int64_t delays_since_ms; /* For the writer alone, like the next one. */
    enum tide_head_origin origin;
};

void tide__arrivals_deinit(struct tide__arrivals *arrivals);
/* Tracks a sample that was just stored, with a time for which rules have been evaluated. */
void tide__late_arrival(struct tide_head *head, uint32_t ref, int64_t ts_ms);

#endif
