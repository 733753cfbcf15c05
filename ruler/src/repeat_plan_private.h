/* Decides which evaluations of a group are repeated, and when (docs/design/late-data.md). Pure: no
 * clock, no I/O. Times of evaluations are those of their data, and all others are of the wall
 * clock.
 */
#ifndef TIDE_RULER_REPEAT_PLAN_PRIVATE_H
#define TIDE_RULER_REPEAT_PLAN_PRIVATE_H

#include "tide/signal/arrivals.h"

/* In place of a time from which on evaluations are owed. */
#define TIDE__NOTHING_OWED INT64_MAX
/* A repeat begins when nothing has been found for this long, */
#define TIDE__REPEAT_QUIET_MS 6000
/* or when something has been owed for this long. */
#define TIDE__REPEAT_PATIENCE_MS 60000
/* On average, so many evaluations are repeated for each regular one at most. */
#define TIDE__REPEAT_FACTOR 4

struct tide__repeat_plan {
    /* The state of the group has these. */
    int64_t since_ms;   /* No earlier evaluation may be repeated. */
    int64_t checked_ms; /* The arrivals until then have been checked. */
    int64_t slack_ms;   /* Only an item with a longer delay can have missed an evaluation. */
    int64_t results_ms, alerts_ms; /* The evaluations from then on are owed. */

    int64_t read_ms;       /* When the last evaluation began. */
    int64_t owed_since_ms; /* The wait for a repeat has begun then. */
    int64_t found_ms;      /* The last check that has found something, */
    int64_t open_ms;       /* and the oldest timestamp in it. */
    /* Repeats may cover the time from here to now, multiplied by TIDE__REPEAT_FACTOR. */
    int64_t spent_ms;
};

/* What a group has learned from the shards. */
struct tide__arrival_check {
    const struct tide_arrival *arrivals;
    size_t count;
    int64_t known_ms; /* They have all that has arrived before. */
    unsigned kinds;   /* The kinds that the group reads, as bits. */
    int64_t last_ms;  /* Its last evaluation. */
};

/* Returns the plan of a group whose present version is first evaluated now. */
struct tide__repeat_plan tide__repeat_plan_new(int64_t now_ms);
/* Excludes the evaluations before a time from all repeats. */
void tide__repeat_plan_fence(struct tide__repeat_plan *plan, int64_t since_ms);
/* Call this for each evaluation, with the time at which it began. */
void tide__repeat_plan_evaluated(struct tide__repeat_plan *plan, int64_t data_ms, int64_t read_ms);
/* Makes the evaluations from a time on owed. */
void tide__repeat_plan_owe(struct tide__repeat_plan *plan, int64_t from_ms, int64_t now_ms);
void tide__repeat_plan_check(struct tide__repeat_plan *plan,
                             const struct tide__arrival_check *check);

static inline bool tide__repeat_plan_owes(const struct tide__repeat_plan *plan)
{
    return plan->results_ms != TIDE__NOTHING_OWED || plan->alerts_ms != TIDE__NOTHING_OWED;
}
/* Returns whether a repeat should begin. If so, *complete_ms is the time before which alerts can be
 * judged, or INT64_MAX. */
bool tide__repeat_plan_is_due(struct tide__repeat_plan *plan, int64_t now_ms, int64_t *complete_ms);
/* Call this when a repeat has ended, and has covered so much time. */
void tide__repeat_plan_spend(struct tide__repeat_plan *plan, int64_t covered_ms, int64_t now_ms);

#endif
