/* A push of logs: the entries of one tenant for one shard, as the distributor sends them and the
 * Raft log stores them. Its header describes the streams, so the applier never decompresses the
 * chunk. Stream i of the header is run i of the chunk, and has the stream number i there.
 * Layout: docs/format/log-chunk.md. Threads: any. */
#ifndef TIDE_LOGCHUNK_PUSH_H
#define TIDE_LOGCHUNK_PUSH_H

#include "tide/logchunk/chunk.h"
#include "tide/signal/signal.h"

/* The newest kind of push, for tide_push_ops.push_kind_last. */
#define TIDE_LOGS_PUSH_KIND 1u

struct tide_logs_push_stream {
    uint32_t key;             /* Decides the shard: the upper 32 bits of tide_labels_identity(). */
    struct tide_slice labels; /* From tide_labels_pack(); at least one pair. */
    /* Encoding ignores the following, and takes them from the entries. */
    uint32_t count;         /* Above 0. */
    uint32_t bytes;         /* The lines and their packed metadata have this size. */
    int64_t min_ns, max_ns; /* Both inclusive. */
};

/* Appends a push with the entries of a builder, and resets the builder. `streams` is indexed by the
 * stream numbers of the entries; streams without entries are left out.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logs_push_encode(struct tide_slice tenant, int64_t clock_ms,
                                                      const struct tide_logs_push_stream *streams,
                                                      struct tide_logs_builder *builder,
                                                      struct tide_buf *out);

/* The header of a push. Everything borrows from the push. */
struct tide_logs_push {
    struct tide_slice tenant; /* Not empty. */
    int64_t clock_ms;         /* The wall clock of the sender. */
    size_t stream_count;
    struct tide_slice streams; /* For tide_logs_push_next_stream(). */
    struct tide_slice chunk;
    /* Over all streams. Without streams, the keys are empty and min_ns is above max_ns. */
    struct tide_key_range keys;
    uint64_t count, bytes;
    int64_t min_ns, max_ns;
};

/* Reads only the tenant. Returns false if it is unreadable. */
bool tide_logs_push_peek(struct tide_slice push, struct tide_slice *tenant);
/* Reads and checks the header, including the labels. It neither allocates nor reads the chunk.
 * Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_push_read(struct tide_slice push, struct tide_logs_push *out, struct tide_diag *diag);
/* Does the same for a push of a head, whose labels have been checked before. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_push_reread(struct tide_slice push, struct tide_logs_push *out, struct tide_diag *diag);
/* Reads the next stream from a tide_reader() of `streams`. Returns false at the end. */
bool tide_logs_push_next_stream(struct tide_reader *streams, struct tide_logs_push_stream *out);

/* Decodes all of a push, and checks that the header agrees with the chunk. This is
 * tide_push_ops.check. `decoder` only lends its buffers, and may be NULL.
 * Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. Without diag: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logs_push_check(struct tide_logs_decoder *decoder,
                                                     struct tide_slice push,
                                                     struct tide_push_summary *out,
                                                     struct tide_diag *diag);
/* Replaces the sender's clock in place. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_logs_push_set_clock(struct tide_buf *push, int64_t clock_ms);

#endif
