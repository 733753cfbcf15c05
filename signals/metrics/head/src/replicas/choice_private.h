/* Chooses among the samples that several HA replicas have sent for one series. These functions are
 * pure. docs/design/ha-deduplication.md has the rules and their reasons. */
#ifndef TIDE_HEAD_REPLICAS_CHOICE_PRIVATE_H
#define TIDE_HEAD_REPLICAS_CHOICE_PRIVATE_H

#include "tide/head/head.h"

/* The samples without a replica label count as one more replica. */
#define TIDE__REPLICAS_MAX (TIDE_HEAD_REPLICAS_MAX + 1)

/* The longest scrape interval that is assumed, unless regular samples prove a longer one. It is the
 * default lookback delta of PromQL, after which a series counts as absent. */
#define TIDE__INTERVAL_MS_MAX INT64_C(300000)
/* The choice at a time depends on so many samples of each replica before and after it, and on none
 * that is more than so many intervals away. */
#define TIDE__CONTEXT_SAMPLES 3
#define TIDE__CONTEXT_MS_MAX (TIDE__CONTEXT_SAMPLES * TIDE__INTERVAL_MS_MAX)
/* A margin that is enough for any time range with such an interval. A sample shortly before the
 * range can have an effect within it, and needs its own context. */
#define TIDE__MARGIN_MS_MAX (TIDE__CONTEXT_MS_MAX + 2 * TIDE__INTERVAL_MS_MAX)
/* The same for the longer intervals. */
#define TIDE__SLOW_MARGIN_MS ((TIDE__CONTEXT_SAMPLES + 2) * TIDE_HEAD_INTERVAL_MS_MAX)

/* Checkpoints have these numbers. All but the first are failures. */
enum tide__point_type { TIDE__POINT_VALUE, TIDE__POINT_DOWN, TIDE__POINT_MARKER };

/* The index of a point whose sample has been flushed. It is never among the chosen ones. */
#define TIDE__POINT_FLUSHED UINT32_MAX

/* What the choice needs to know of a sample. */
struct tide__point {
    int64_t ts_ms;
    double value;   /* For a histogram, its count. */
    uint32_t index; /* The place of the sample among those of its replica. */
    uint8_t type;   /* enum tide__point_type */
    bool is_counter;
    bool leads; /* Its replica had the first place when it was flushed. */
};

struct tide__points {
    const struct tide__point *items; /* By rising time. */
    size_t count;
};

struct tide__choice {
    struct tide__points replicas[TIDE__REPLICAS_MAX]; /* By falling priority. */
    size_t replica_count;
    /* The replica that has the first place. If is_sticky, the choice sets it to each replica that
     * fills a gap, and the points must then reach back to the last flush. */
    size_t leader;
    bool is_sticky;
    /* The time range that is chosen for, both inclusive. The points are all that the replicas have
     * from margin_ms before it until margin_ms after it. */
    int64_t mint_ms, maxt_ms;
    int64_t margin_ms;
    /* The cut of the flush that chooses, or INT64_MIN. A marker before it takes effect before it,
     * because the head does not have it afterwards. */
    int64_t cut_ms;
    /* The time of the newest sample of the head. A query near it cannot wait for a replica that may
     * have stopped. INT64_MAX: a flush chooses. */
    int64_t present_ms;
    /* Flushes of format level 9 know no interval above TIDE__INTERVAL_MS_MAX. */
    bool caps_interval;
};

struct tide__chosen {
    int64_t ts_ms; /* That of its point, unless it is a stale marker that takes effect later. */
    uint32_t index;
    uint8_t replica;
    bool breaks_sequence; /* It follows another sample than it does in its own replica. */
};

/* Gets the chosen samples of the time range, by rising time. `out` has room for all points. Returns
 * false if the result is uncertain because the margin is too short for the scrape interval. That
 * never happens with TIDE__SLOW_MARGIN_MS. */
bool tide__choose(struct tide__choice *choice, struct tide__chosen *out, size_t *count);

/* Returns the scrape interval at a time, from 1 to TIDE_HEAD_INTERVAL_MS_MAX. */
int64_t tide__interval_at(const struct tide__choice *choice, int64_t ts_ms);

/* Returns the longest distance between two samples that is no gap. */
static inline int64_t tide__gap_after(int64_t interval_ms)
{
    return interval_ms + interval_ms / 2;
}

static inline bool tide__is_gap(int64_t distance_ms, int64_t interval_ms)
{
    return distance_ms > tide__gap_after(interval_ms);
}

/* Returns the time from one timestamp to a later one. Any two timestamps are allowed, because the
 * result saturates at 35 years. */
static inline int64_t tide__distance(int64_t from_ms, int64_t to_ms)
{
    const uint64_t distance_ms = (uint64_t)to_ms - (uint64_t)from_ms;

    return distance_ms < UINT64_C(1) << 40 ? (int64_t)distance_ms : INT64_C(1) << 40;
}

/* ---- Open choices ---- */

/* The newest point of a replica. */
struct tide__last_point {
    int64_t ts_ms;     /* INT64_MIN: it has none. */
    uint8_t type;      /* enum tide__point_type */
    bool is_forgotten; /* Only blocks have it, so it would cover no value in a choice. */
};

/* Returns the replica that a series waits for, or `count` if there is none. It is the first one
 * with a point from since_ms on, if a value of a later one would be chosen only because it is
 * behind. A series does not wait if that later one has ended it, because it must be evicted then.
 * Nor does it wait after a failure, which only the samples that follow it can overrule.
 *
 * lasts        By falling priority.
 * interval_ms  A lower bound of the scrape interval. */
size_t tide__find_awaited(const struct tide__last_point *lasts, size_t count, int64_t since_ms,
                          int64_t interval_ms);

/* ---- Series without gaps ---- */

/* A summary of the timestamps of one replica. */
struct tide__spacing {
    size_t count;
    int64_t first_ms, second_ms;     /* The second is INT64_MAX if there is only one. */
    int64_t before_last_ms, last_ms; /* The first is INT64_MIN if there is only one. */
    int64_t distance_min_ms, distance_max_ms;
    bool ends_with_value; /* False also if that is not known. */
};

/* Adds later timestamps to a summary. A zeroed one has none. */
void tide__spacing_add(struct tide__spacing *spacing, const int64_t *times_ms, size_t count);

/* Returns whether tide__choose() would take all samples of the first replica, and no others. That
 * is the usual case, and timestamps are enough to see it. False has no meaning.
 *
 * replicas     By falling priority, without those that have no points. All points of the first one
 *              must be values.
 * choice       Only its time range and margin are used. It is not sticky.
 * interval_ms  Set to a lower bound of the scrape interval if the result is true. */
bool tide__is_steady(const struct tide__spacing *replicas, size_t count,
                     const struct tide__choice *choice, int64_t *interval_ms);

#endif
