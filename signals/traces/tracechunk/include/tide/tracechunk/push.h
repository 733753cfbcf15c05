/* A push of traces: spans of one tenant for one shard, as the distributor sends them and the Raft
 * log stores them. It is a header and a chunk, whose table has the trace ids, so the applier need
 * not decompress anything. Layout: docs/format/trace-chunk.md. Threads: any. */
#ifndef TIDE_TRACECHUNK_PUSH_H
#define TIDE_TRACECHUNK_PUSH_H

#include "tide/signal/signal.h"
#include "tide/tracechunk/builder.h"
#include "tide/tracemodel/span_metrics.h"

/* The kinds of these pushes (TIDE_PUSH_KINDS). The second has more settings for span metrics. */
#define TIDE_TRACES_PUSH_KIND 1u
#define TIDE_TRACES_PUSH_KIND_EXTENDED 3u
/* End a push when its builder has this size. One more span then always fits. */
#define TIDE_TRACES_PUSH_BYTES_TARGET ((size_t)4 << 20)

/* Appends a push with the spans of a builder, which has at least one, and resets the builder.
 * Errors: those of tide_traces_encode(). */
TIDE_CHECK_RESULT enum tide_err
tide_traces_push_encode(struct tide_slice tenant, int64_t clock_ms, uint64_t identity_seed,
                        struct tide_span_metrics_settings span_metrics,
                        struct tide_traces_builder *builder, struct tide_traces_encoder *encoder,
                        struct tide_buf *out);

/* The header of a push. Everything borrows from the push. */
struct tide_traces_push {
    struct tide_slice tenant;   /* Not empty. */
    int64_t clock_ms;           /* The wall clock of the sender. */
    struct tide_key_range keys; /* The lowest and the highest tide_trace_id_key() of its traces. */
    struct tide_span_metrics_settings span_metrics;
    struct tide_traces_chunk chunk;
    struct tide_traces_table table; /* Open, before its first row. Has the counts and times. */
};

/* Reads only the tenant. Returns false if it is unreadable. */
bool tide_traces_push_peek(struct tide_slice push, struct tide_slice *tenant);
/* Reads the header and the start of the table, in constant time.
 * Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_push_read(struct tide_slice push, struct tide_traces_push *out, struct tide_diag *diag);

/* Decodes all of a push, and checks its spans and keys. This is tide_push_ops.check. `decoder` only
 * lends its buffers, and may be NULL.
 * Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. Without diag: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traces_push_check(struct tide_traces_decoder *decoder,
                                                       struct tide_slice push,
                                                       uint64_t identity_seed,
                                                       struct tide_push_summary *out,
                                                       struct tide_diag *diag);
/* Replaces the sender's clock in place. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_traces_push_set_clock(struct tide_buf *push, int64_t clock_ms);

#endif
