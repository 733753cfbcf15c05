/* Where pushes go. A push is the part of a write request that belongs to one shard, encoded by its
 * signal. It becomes an item of the shard's Raft log. */
#ifndef TIDE_SIGNAL_PUSH_SINK_H
#define TIDE_SIGNAL_PUSH_SINK_H

#include "tide/signal/routing.h"

/* References have 31 bits. If this bit is set in a reference column, the other bits are an index
 * into the push's new series. */
#define TIDE_PUSH_NEW 0x80000000u

/* This byte precedes an abbreviated push, which has hashes in place of labels. A leader that lacks
 * one of the series stores nothing, and responds with TIDE_ERR_NOT_FOUND. Format level 8. */
#define TIDE_PUSH_ABBREVIATED 0x80u

/* Longest encoded push: it must fit into one log entry and one frame. */
#define TIDE_PUSH_BYTES_MAX (32u << 20)

/* A rejected sample. */
struct tide_push_reject {
    /* Index in the push. Histograms follow the samples: the first has index sample_count. */
    uint32_t index;
    /* DUPLICATE_TIMESTAMP, TOO_OLD, TOO_NEW or LIMIT. NOT_FOUND: the shard does not know the
     * reference, so send the labels. EXISTS: see `replaces`. */
    enum tide_err why;
};

/* Compares two struct tide_push_reject by their index, for tide_sort(). */
static inline int tide_push_reject_compare(const void *a, const void *b)
{
    const struct tide_push_reject *x = a, *y = b;

    return (x->index > y->index) - (x->index < y->index);
}

/* Returns whether a sample was rejected for good, because a limit has no room for its series. */
static inline bool tide_push_is_series_limit(enum tide_err why)
{
    return why == TIDE_ERR_SERIES_LIMIT || why == TIDE_ERR_METRIC_LIMIT ||
           why == TIDE_ERR_MEMORY_LIMIT;
}

/* The outcome of one push. Valid during the callback only. */
struct tide_push_result {
    /* TIDE_OK: the push is applied and durable. Otherwise it may or may not be stored, and sending
     * all of it again is safe. */
    enum tide_err err;
    /* References of the new series, series_count of them. TIDE_PUSH_NEW marks a series that was
     * rejected (limit). */
    const uint32_t *new_refs;
    uint32_t new_ref_count;
    const struct tide_push_reject *rejects; /* Sorted by index. */
    uint32_t reject_count;
    uint32_t exemplar_reject_count;
    uint32_t duplicate_count; /* Items that the shard had already. Only for statistics. */
    /* A sentence for the sender about the first reject of a series limit, which names the limit and
     * whose series have reached it. Empty: there is none. */
    struct tide_slice refusal;
    bool is_owner_limit; /* That limit is the owner's. Its rejects have TIDE_ERR_SERIES_LIMIT. */
    uint64_t index; /* Its index in the Raft log of the shard; 0: unknown, or it was not stored. */
    /* NULL, or the encoded push, which was not stored: the callback may take ownership of it to
     * retry. */
    struct tide_buf *rest;
};
typedef void (*tide_push_done)(void *context, const struct tide_push_result *result);

/* Takes pushes: the shards of this process, or a client of other processes. */
struct tide_push_sink {
    void *context;
    /* Returns the newest routing. A shard rejects a push with TIDE_ERR_STALE_ROUTING if it has been
     * split, and no longer owns the tenant or the keys that the push states. The routing then
     * changes as soon as the new shard has a leader. */
    struct tide_routing (*routing)(void *context);
    /* Takes ownership of bytes. Calls done exactly once, from any thread, possibly before it
     * returns. If too much is queued, it calls done with TIDE_ERR_UNAVAILABLE. */
    void (*push)(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context);
    /* Call this after one or more calls of push, unless it is NULL. Until then the sink may hold
     * pushes back, to send those for one destination together. */
    void (*flush)(void *context);
};

#endif
