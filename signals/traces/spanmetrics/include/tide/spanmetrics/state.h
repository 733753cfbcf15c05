/* The replicated state of span metrics for one tenant in one shard: a part of a head of traces.
 * Design and layout: docs/format/span-metrics.md.
 *
 * Every shard counts its spans. Once in an interval these counts are sealed as a numbered batch,
 * which is added to the totals in the tenant's aggregating shard. These steps are commands: pushes
 * that the generator (generator.h) sends.
 *
 * Threads: the functions that change a state run on the applier, and are deterministic. After
 * TIDE_ERR_NO_MEMORY from one of them, the state can only be freed. */
#ifndef TIDE_SPANMETRICS_STATE_H
#define TIDE_SPANMETRICS_STATE_H

#include "tide/signal/signal.h"
#include "tide/tracemodel/span.h"
#include "tide/tracemodel/span_metrics.h"

struct tide_span_metrics;

/* Returns an empty state, or NULL if there is no memory. tenant is borrowed until it is freed. */
struct tide_span_metrics *tide_span_metrics_new(struct tide_slice tenant);
void tide_span_metrics_free(struct tide_span_metrics *state); /* NULL is allowed. */
/* Threads: any, for both. */
bool tide_span_metrics_is_empty(struct tide_span_metrics *state);
uint64_t tide_span_metrics_bytes(struct tide_span_metrics *state);
/* Drops what is too old at this time of the Raft log. */
void tide_span_metrics_expire(struct tide_span_metrics *state, int64_t now_ms);
/* Makes the totals begin at 0, and drops the counts before a time that they do not have yet. */
void tide_span_metrics_restart(struct tide_span_metrics *state, int64_t counted_before_ms);

/* Keeps the part for one half of a shard that is split at a key, as in tide_head_ops.split. The
 * lower half keeps the counts that are not in the totals yet, and the half with the tenant's
 * aggregating key the totals. Both remember all spans, because retries and the ends of calls cross
 * a split. */
void tide_span_metrics_split(struct tide_span_metrics *state, uint64_t identity_seed, uint32_t key,
                             bool upper);

/* ---- Spans ---- */

/* What is the same for all spans of a push. */
struct tide_span_arrival {
    struct tide_span_metrics_settings settings; /* The interval is above 0. */
    int64_t clock_ms;                           /* The clock in the push. */
    uint64_t identity_seed;
    struct tide_span_dimensions dimensions;
    unsigned columns; /* The set of tide_span_column that the spans must have. */
};

/* The arrival borrows the dimensions of the settings. */
void tide_span_arrival_init(struct tide_span_arrival *arrival,
                            const struct tide_span_metrics_settings *settings, int64_t clock_ms,
                            uint64_t identity_seed);

/* Counts the spans of a trace that the state has not seen lately, and the calls that they complete.
 * They may be in any order. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_span_metrics_add(struct tide_span_metrics *state,
                                                      const struct tide_span_arrival *arrival,
                                                      const struct tide_trace *trace);

/* ---- Commands ---- */

/* Commands are the pushes of traces of these kinds. The second begins with format level 7. */
#define TIDE_SPAN_COMMAND_KIND 2u
#define TIDE_SPAN_COMMAND_KIND_EXTENDED 4u

static inline bool tide_span_command_is(struct tide_slice push)
{
    return push.len > 0 &&
           (push.ptr[0] == TIDE_SIGNAL_TRACES * TIDE_PUSH_KINDS + TIDE_SPAN_COMMAND_KIND ||
            push.ptr[0] == TIDE_SIGNAL_TRACES * TIDE_PUSH_KINDS + TIDE_SPAN_COMMAND_KIND_EXTENDED);
}

/* Reads only the tenant, which borrows from the push. Returns false if it is unreadable. Threads:
 * any, as for the next two. */
bool tide_span_command_peek(struct tide_slice push, struct tide_slice *tenant);
/* Checks a whole command. It has no items. One that adds a batch states the tenant's aggregating
 * key, and the others no key. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_span_command_check(struct tide_slice push,
                                                        uint64_t identity_seed,
                                                        struct tide_push_summary *out);
/* Replaces the sender's clock. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_span_command_set_clock(struct tide_buf *push,
                                                            int64_t clock_ms);
/* Applies a command that has passed the check. Repeating it has no effect. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_span_metrics_apply(struct tide_span_metrics *state,
                                                        struct tide_slice push,
                                                        uint64_t identity_seed);

/* ---- Checkpoints ---- */

/* Appends the state. All replicas get the same bytes. Check tide_buf_ok() afterwards. */
void tide_span_metrics_write(struct tide_span_metrics *state, struct tide_buf *out);
/* Fills an empty state with what tide_span_metrics_write() wrote. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_span_metrics_read(struct tide_span_metrics *state,
                                                       struct tide_slice bytes);

#endif
