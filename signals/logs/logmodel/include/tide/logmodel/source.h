/* The interface through which queries read the log entries of this process: heads and blocks. */
#ifndef TIDE_LOGMODEL_SOURCE_H
#define TIDE_LOGMODEL_SOURCE_H

#include "tide/labels/matcher.h"
#include "tide/logmodel/entry.h"
#include "tide/signal/changes.h"
#include "tide/signal/query_limits.h"

/* Everything is borrowed until the read ends. */
struct tide_logs_select {
    struct tide_slice tenant;
    const uint32_t *shards; /* NULL: all. A stream is in one shard. */
    size_t shard_count;
    const struct tide_matcher *matchers; /* For the labels of streams. */
    size_t matcher_count;
    int64_t start_ns, end_ns; /* The start is inclusive, the end is not. */
    bool backward;            /* Scans: the newest entries first. */
    /* Scans for live tail; 0 otherwise. Heads leave out the entries that they received before this
     * time of their wall clock. Blocks leave out the entries with an earlier timestamp. */
    int64_t received_from_ms;
    /* Unless this is NULL, such a scan sets it if a flush has moved late entries out of its reach.
     */
    bool *misses_late_entries;
    /* For `streams`: the numbers are needed for each step of this length. 0: they are not needed.
     * The first step begins at steps_from_ns, which is not after start_ns. */
    int64_t step_ns, steps_from_ns;
    /* Scans: a part ends as soon as it can after this many selected bytes. 0: the usual size. */
    uint64_t part_bytes;
    struct tide_logs_hints hints;
    /* A deletion must also find what a longer retention would show again. */
    bool reads_expired;
    struct tide_query_limits *limits; /* May be NULL. */
};

/* A part of a scan that is read at once: a few MiB of entries, of any number of streams. */
struct tide_logs_part {
    /* No entry of this part or of a later one is before this time, or after it if the scan is
     * backward. So a query with a limit knows when to stop. */
    int64_t bound_ns;
    int64_t last_ns;  /* The other end of its own time. Both are within the selected time. */
    uint64_t entries; /* An estimate, above 0. */
    uint64_t bytes;   /* An estimate of its uncompressed size. */
    void *state;
};

/* The selected entries. Each is in exactly one part, without duplicates and deleted entries. Parts
 * are found as they are requested, so a scan that ends early does not open all blocks. */
struct tide_logs_scan {
    void *state;
    /* Gets the next part, or returns TIDE_END. Pass each part to `read`. Threads: one at a time. */
    enum tide_err (*next)(void *state, struct tide_logs_part *out, struct tide_diag *diag);
    /* Passes the entries of a part to sink, and releases the part. With a NULL sink it only does
     * the latter. A stream may have several batches, in any order, and they may overlap in time.
     * *scratch is NULL at first, and keeps the buffers of one thread between reads. Threads:
     * several may read at once, and while another calls `next`. */
    enum tide_err (*read)(void *state, struct tide_logs_part *part, void **scratch,
                          tide_logs_batch_sink sink, void *context, struct tide_diag *diag);
    void (*scratch_free)(void *scratch); /* NULL is allowed. */
    void (*close)(void *state);
};

/* Some selected entries of a stream, and the times of the first and the last. */
struct tide_logs_stream_stats {
    struct tide_labels stream;
    int64_t min_ns, max_ns;
    uint64_t chunks, entries, bytes; /* `bytes` counts lines and metadata, uncompressed. */
};

/* Receives statistics, which are borrowed during the call. An error ends the read. */
typedef enum tide_err (*tide_logs_stream_sink)(void *context,
                                               const struct tide_logs_stream_stats *stats);

/* Errors of all operations, with diag: those of tide_ingester_pin(), of tide_query_check() and
 * query_memory.h, of the object store and of sinks; TIDE_ERR_CORRUPT; TIDE_ERR_UNAVAILABLE,
 * the query must start again. Threads: any. */
struct tide_logs_source {
    void *context;
    enum tide_err (*scan)(void *context, const struct tide_logs_select *select,
                          struct tide_logs_scan *out, struct tide_diag *diag);
    /* Passes exactly the streams of which a scan would return entries, some of them several times.
     * With a step, each of the statistics is within one step, and they add up to what a scan would
     * return. Without one, all but their `stream` may be 0. */
    enum tide_err (*streams)(void *context, const struct tide_logs_select *select,
                             tide_logs_stream_sink sink, void *sink_context,
                             struct tide_diag *diag);
    /* Passes the values of a label in these streams, or all label names if `name` is empty.
     * A text may be passed several times. */
    enum tide_err (*labels)(void *context, const struct tide_logs_select *select,
                            struct tide_slice name, tide_string_sink sink, void *sink_context,
                            struct tide_diag *diag);
    /* Passes the time ranges whose entries may have changed after the epoch `since`. It uses the
     * tenant, the shards, the times and the limits of the selection. NULL: the source does not
     * track changes, and no result is cached. */
    enum tide_err (*changes)(void *context, const struct tide_logs_select *select, uint64_t since,
                             const struct tide_changes_sink *sink, struct tide_diag *diag);
};

#endif
