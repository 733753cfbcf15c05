/* Encodes and decodes the messages of "/tide.Read/Stream". They are described in proto/read.proto,
 * and label sets and samples in docs/format/read-rpc.md. */
#ifndef TIDE_SHARDRPC_READ_WIRE_PRIVATE_H
#define TIDE_SHARDRPC_READ_WIRE_PRIVATE_H

#include "tide/labels/label_table.h"
#include "tide/model/source.h"
#include "tide/proto/proto.h"
#include "tide/raft/read_vote.h"

#include "read.pb-c.h"

/* The first byte of a server's message says what follows and in which layout. A new layout gets a
 * new number. */
enum tide__read_kind {
    TIDE__READ_PACKED,   /* One of the next two, compressed by tide__compress(). */
    TIDE__READ_FOUND,    /* read.Found messages, each behind its length. */
    TIDE__READ_LABELS,   /* Label sets of series of a selection, in order. */
    TIDE__READ_SELECTED, /* Nothing: all label sets were sent. */
    TIDE__READ_SAMPLES,
    /* A whole selection: FOUND messages behind their common length, then label sets. Only for
     * clients that ask for votes. */
    TIDE__READ_SMALL
};

/* The part of a request that is neither question nor limit. */
struct tide__read_call_options {
    uint64_t timeout_ms;
    uint64_t memory_bytes_max; /* The ingester's part of the memory of the query; 0: no limit. */
    bool votes;                /* The ingester adds its votes, and proves nothing. */
    bool anywhere;             /* It need not lead. */
};
/* Appends the read.Request for a question. limits may be NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__read_request_write(const struct tide_source_request *question,
                         const struct tide_query_limits *limits,
                         const struct tide__read_call_options *call_options, struct tide_buf *out);
/* Reads a request into arena and fills in *question, except select.catalog. On TIDE_OK the caller
 * releases the matchers later. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY; with diag
 * TIDE_ERR_INVALID, a pattern, and TIDE_ERR_UNSUPPORTED, a question that this version does not
 * know. */
TIDE_CHECK_RESULT enum tide_err tide__read_request_read(struct tide_slice bytes,
                                                        struct tide_arena *arena,
                                                        struct tide_source_request *question,
                                                        const Read__Request **out,
                                                        struct tide_diag *diag);

/* Gets how recent the data must be. Its token is in arena. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_freshness(const Read__Request *request,
                                                     struct tide_arena *arena,
                                                     struct tide_read_consistency *out);

/* Appends an answer to ask as a read.Found behind its length. arena is only used during the call.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__read_response_write(enum tide_request_kind ask, const union tide_source_response *response,
                          struct tide_arena *arena, struct tide_buf *out);
/* Fills in *out with the answer to ask in found; it borrows from found and arena. Errors:
 * TIDE_ERR_CORRUPT: it answers something else; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_response_of(enum tide_request_kind ask,
                                                       const Read__Found *found,
                                                       struct tide_arena *arena,
                                                       union tide_source_response *out);

/* Appends a vote as a read.Found behind its length. */
void tide__read_vote_write(const struct tide_raft_read_vote *vote, struct tide_buf *out);
/* Returns false if the vote has too many voters. */
bool tide__read_vote_of(const Read__Vote *from, struct tide_raft_read_vote *out);

/* ---- Samples ---- */

/* A message holds at most this many samples, unless a single series has more. */
#define TIDE__READ_BATCH_SAMPLES ((size_t)2 << 20)

/* Appends the answer to range id with the first series of batch, and sets *done to their number. */
TIDE_CHECK_RESULT enum tide_err tide__read_batch_encode(uint64_t id, const struct tide_batch *batch,
                                                        struct tide_buf *out, size_t *done);
struct tide__read_samples {
    uint64_t id;
    size_t series_count; /* At least one. */
    struct tide_slice rest;
};
/* Reads what follows the first byte: the head alone. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__read_samples_open(struct tide_slice bytes,
                                                        struct tide__read_samples *out);
/* Decodes the series_count series to out. Their arrays are in arena. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_samples_decode(const struct tide__read_samples *response,
                                                          struct tide_arena *arena,
                                                          struct tide_series_samples *out);

#endif
