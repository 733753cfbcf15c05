#ifndef TIDE_SPANMETRICS_STATE_PRIVATE_H
#define TIDE_SPANMETRICS_STATE_PRIVATE_H

#include "counts_private.h"
#include "window_private.h"

#include "tide/spanmetrics/state.h"

/* How old a time may be at each stage. Each leaves the one before a margin for delays.
 * A span that has ended earlier counts when it arrives. */
#define TIDE__LATE_MS (5 * TIDE__MINUTE_MS)
/* Older counts of a batch that an outage has delayed are added at this age. */
#define TIDE__DELAYED_MS (7 * TIDE__MINUTE_MS)
/* No older sample is written. */
#define TIDE__WRITTEN_MS (9 * TIDE__MINUTE_MS)
/* Older cells of the totals lose their times. */
#define TIDE__FOLDED_MS (10 * TIDE__MINUTE_MS)

#define TIDE__WARNING_INTERVAL_MS (60 * TIDE__MINUTE_MS)

/* Bounds the memory that a push can ask for. */
#define TIDE__SPANS_REMEMBERED_MAX 100000000u

/* What happens to a label set that gains nothing for so long: its series get no more samples; it
 * gives way to another one if the tenant is at its limit; it is forgotten. */
#define TIDE__IDLE_MS (30 * TIDE__MINUTE_MS)
#define TIDE__EVICTED_MS (60 * TIDE__MINUTE_MS)
#define TIDE__FORGOTTEN_MS (TIDE__MINUTE_MS * 60 * 24)

struct tide_span_metrics {
    struct tide_slice tenant;
    pthread_mutex_t lock; /* Level 4 in docs/design/locks.md. Guards the rest. */

    /* In every shard. */
    uint32_t interval_ms, label_sets_max; /* The last push of spans had these settings. */
    /* The last push with extended settings had these. 0: there was none. */
    uint32_t service_label_sets_max, spans_remembered;
    struct window spans, calls;
    struct tide_buf deferred; /* Ends of calls that are paired later: calls.c. */
    struct counts pending;    /* Since the last batch was sealed. */
    struct tide_buf batch;    /* Encoded counts that wait for their acknowledgement, or empty. */
    /* The number of the last batch: the clock when it was sealed, or one more than the number
     * before. So numbers rise even if an idle head was removed in between. */
    int64_t sequence;

    /* Only in the tenant's aggregating shard. */
    uint32_t totals_interval_ms; /* The last batch had this interval. */
    struct counts totals;
    /* Cells up to this time were folded early, for lack of memory. Older samples are final. */
    int64_t folded_ms;
    int64_t *added; /* For each shard, the number of its last batch in the totals. */
    size_t added_count;
};

/* Returns a clock within the times that a state can have, with room for all ages and intervals. */
static inline int64_t tide__clock_clamp(int64_t clock_ms)
{
    const int64_t min_ms = TIDE__FORGOTTEN_MS, max_ms = TIDE__TIME_MS_MAX / 2;

    return clock_ms < min_ms ? min_ms : clock_ms > max_ms ? max_ms : clock_ms;
}

/* Returns the key whose shard is the tenant's aggregating shard. */
static inline uint32_t tide__aggregating_key(struct tide_slice tenant, uint64_t identity_seed)
{
    return (uint32_t)tide_hash64(tenant, identity_seed);
}

/* Returns the end of the last interval whose counts are due to be sealed at a time. */
static inline int64_t tide__last_due(int64_t time_ms, int64_t interval_ms)
{
    return (time_ms - tide_span_metrics_wait_ms(interval_ms)) / interval_ms * interval_ms;
}

enum move_cause { MOVED_BY_OUTAGE, MOVED_BY_FAILED_WRITES, MOVED_BY_LIMIT, MOVE_CAUSES };
/* Logs that spans count at another time than their own, once an hour for a tenant and cause.
 * Threads: any. */
void tide__warn_of_moved_counts(struct tide_slice tenant, enum move_cause cause);

/* ---- deletion.c ---- */

/* What a COMMAND_FORGET names. */
struct fingerprints {
    struct tide_slice sorted; /* Little-endian u64, of single labels or of whole series. */
    uint64_t seed;
};

bool tide__fingerprints_have_label(struct fingerprints fingerprints, struct tide_label label);
void tide__forget_locked(struct tide_span_metrics *state, struct fingerprints fingerprints);

/* ---- commands.c ---- */

/* These numbers are stored. */
enum command_kind {
    COMMAND_SEAL,        /* Makes the pending counts the next batch, unless one still waits. */
    COMMAND_ADD,         /* Adds a batch to the totals, unless it has been added. */
    COMMAND_ACKNOWLEDGE, /* Drops the batch that has been added. */
    COMMAND_FORGET       /* Drops label sets. From format level 7 on. */
};

struct command {
    struct tide_slice tenant;
    int64_t clock_ms;
    enum command_kind kind;
    int64_t sequence; /* The batch has this number. Not for COMMAND_SEAL. */
    /* Only for COMMAND_ADD: */
    uint32_t source; /* The shard that numbers the batch: source_of() in generator.c. */
    uint32_t interval_ms, label_sets_max, service_label_sets_max;
    struct tide_slice batch;
    bool keeps_old_times;           /* From format level 10 on. */
    struct tide_slice fingerprints; /* Only for COMMAND_FORGET. */
};

void tide__span_command_write(const struct command *command, struct tide_buf *out);

#endif
