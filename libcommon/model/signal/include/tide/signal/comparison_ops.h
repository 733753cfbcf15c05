/* What a signal does so that an item for a flushed time meets the same rule as one in the head
 * (docs/design/flushed-times.md). Applying a push cannot read blocks. So the leader has the signal
 * compare it with them first, and logs only what is left. */
#ifndef TIDE_SIGNAL_COMPARISON_OPS_H
#define TIDE_SIGNAL_COMPARISON_OPS_H

#include "tide/base/arena.h"
#include "tide/signal/push_sink.h"

struct tide_comparison {
    /* The ingester sets these. */
    struct tide_slice push; /* It has been checked. */
    uint32_t shard;
    int64_t flushed_before_ms; /* No block of the shard has an item from this time on. */
    /* If this has changed, blocks may have items that have never been in the heads of this leader.
     */
    uint32_t surprises;
    bool is_replayed; /* It comes from the WAL archive. */
    struct tide_arena *arena;

    /* `compare` sets these. */
    struct tide_buf rest; /* The push that is to be logged instead. Empty: it has not changed. */
    bool is_empty;        /* Nothing is left of the push. */
    /* The items that `rest` lacks, in their order. The reason is TIDE_OK for a duplicate. */
    struct tide_push_reject *omitted;
    uint32_t omitted_count;
    uint32_t series_count; /* The push names so many series by their labels. */
};

/* Threads: any. */
struct tide_comparison_ops {
    /* Gets the time of the oldest item that is to be compared: INT64_MIN if the push must be
     * compared in any case, and INT64_MAX if never. Returns false if only decoding the push can
     * tell. */
    bool (*peek_oldest)(struct tide_slice push, int64_t *oldest_ms);
    /* May wait for a store. The caller frees comparison->rest, also after an error. Errors:
     * TIDE_ERR_UNAVAILABLE, a block cannot be read now; TIDE_ERR_NOT_LEADER; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*compare)(void *context, struct tide_comparison *comparison);
};

#endif
