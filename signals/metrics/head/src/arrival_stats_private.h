/* How samples arrive (tide/model/arrivals.h). */
#ifndef TIDE_HEAD_ARRIVAL_STATS_PRIVATE_H
#define TIDE_HEAD_ARRIVAL_STATS_PRIVATE_H

#include "tide/head/head.h"
#include "tide/model/arrivals.h"

#include <stdatomic.h>

#define TIDE__LATE_NOTES_MAX 1024u

struct tide__late_note {
    struct tide_late_samples samples;
    uint64_t place;  /* The answer that tells it first. */
    int64_t told_ms; /* Monotonic clock: when it did. */
};

struct tide__late_notes {
    uint64_t memory; /* Random. */
    uint64_t place;  /* The place of the next answer. */
    size_t count;
    struct tide__late_note list[TIDE__LATE_NOTES_MAX];
    uint16_t slots[TIDE__LATE_NOTES_MAX]; /* By metric: the index of a note plus 1, or 0. */
};

/* Guarded by the head's lock, except for the fields of the writer. */
struct tide__arrivals {
    struct tide__late_notes *notes; /* NULL: nobody has asked yet. */
    int64_t watched_ms;             /* Rules have read the samples up to this time. */
    /* The time of the oldest sample that tide_head_observe_received() has seen since the last
     * question; INT64_MAX: none. Needs no lock. */
    _Atomic int64_t oldest_ms;

    /* Delays in the current period and in the two before it. Relaxed: statistics. */
    _Atomic uint64_t delays[3];
    int64_t delays_since_ms; /* For the writer alone, like the next one. */
    enum tide_head_origin origin;
};

void tide__arrivals_deinit(struct tide__arrivals *arrivals);
/* Notes a sample that was just stored, with a time that rules have read. */
void tide__late_note(struct tide_head *head, uint32_t ref, int64_t ts_ms);

#endif
